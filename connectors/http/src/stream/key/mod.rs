//! `/v1/key/NAME?key=KEY`: the value of a key, with positions as ETags (spec/31-http.md).
//!
//! The key is in the query, since browsers and proxies rewrite paths: a key such as `../../stream/a` there could turn its deletion into that
//! of a channel. The path is not that of the stream, whose DELETE ignores the query.

mod read;
mod request;
mod write;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use hyper::body::Body as _;
use hyper::header::CONTENT_LENGTH;
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use netchan::{ChannelName, Error, ErrorKind, Partitions, Position};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use self::request::Action;
pub(super) use self::request::KeyRequest;
use super::channel::{Channel, REPLACED, State};
use super::headers::CLOSED;
use super::registry::Registry;
use super::upload::{Payload, Upload};
use super::{Streams, refuse_unsupported, to_the_end};
use crate::access::Client;
use crate::limits::TIMEOUT;
use crate::response::{Body, Refusal, Response, WithHeaders};

/// One attempt may find a wrong number of partitions, the next learns the right one, and the third goes to the key's partition.
const MAX_ATTEMPTS: usize = 3;

impl Streams {
    pub(crate) async fn respond_for_key(
        &self,
        client: Client,
        name: ChannelName,
        request: &Parts,
        body: &mut Upload,
    ) -> Result<Response, Refusal> {
        refuse_unsupported(&name, request)?;
        let asked = KeyRequest::parse(request)?;
        let needs = asked.needs();
        let permit = || client.require(needs, &name);
        permit()?;
        let (registry, memory) = (Arc::clone(&self.registry), Arc::clone(&self.value_memory));
        if !asked.is_read() {
            let payload = Payload::read(request, body, &self.body_memory, permit).await?;
            let call = Call { asked, payload: Some(payload), registry, memory };
            return to_the_end(async move { call.run(&name).await }).await;
        }
        let call = Call { asked, payload: None, registry, memory };
        let late =
            |_| Refusal::unavailable("the lookup has not finished in time; the index may still be built");
        let answer = timeout(TIMEOUT, call.run(&name)).await.map_err(late)?;
        // The token may have ended while the lookup waited.
        permit()?;
        answer.map(|response| match response.status() {
            StatusCode::OK if request.method == Method::HEAD => {
                let length = response.body().size_hint().lower();
                response.map(|_| Body::whole("")).with(CONTENT_LENGTH, length)
            }
            _ => response,
        })
    }
}

/// A request that has its rights, and its body if it is a write.
struct Call {
    asked: KeyRequest,
    payload: Option<Payload>,
    registry: Arc<Registry>,
    memory: Arc<Semaphore>,
}

/// A key in a channel that exists, or in its partition.
struct Key<'a> {
    key: &'a [u8],
    channel: &'a Channel,
    state: &'a State,
}

enum Failure {
    Refused(Refusal),
    /// Nothing was stored, and the reason may be that the state in memory is that of an earlier log.
    Doubtful(Refusal),
    Partitioned(Partitions),
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        Failure::Refused(refusal)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        match error.kind() {
            ErrorKind::Partitioned { count } => {
                Partitions::new(count).map_or_else(|_| Failure::Refused(error.into()), Failure::Partitioned)
            }
            ErrorKind::NoChannel | ErrorKind::Deleted => {
                Failure::Doubtful(Refusal::not_found("this machine has no such channel"))
            }
            ErrorKind::OtherLog => Failure::Doubtful(error.into()),
            ErrorKind::Sealed => Failure::Doubtful(
                Refusal::new(StatusCode::CONFLICT, "closed", "the channel is closed").with(CLOSED, true),
            ),
            // Clients would repeat these two for ever after a 503.
            ErrorKind::Damaged => Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, "damaged", error).into(),
            ErrorKind::Unsupported => Refusal::new(StatusCode::BAD_REQUEST, "unsupported", error).into(),
            _ => Failure::Refused(error.into()),
        }
    }
}

impl Call {
    async fn run(&self, name: &ChannelName) -> Result<Response, Refusal> {
        let whole = self.registry.get(name)?;
        let mut partitions = Partitions::new(whole.partitions.load(Ordering::Relaxed)).ok();
        for attempt in 1..=MAX_ATTEMPTS {
            let channel = match partitions {
                None => Arc::clone(&whole),
                Some(count) => {
                    let partition = name.with_partition(count.of_key(&self.asked.key));
                    self.registry.get(&partition.map_err(Refusal::invalid)?)?
                }
            };
            // Checking the state would take a connection to the program that has the data directory. The kept handles notice a new log too.
            let trusts_state = attempt == 1 && !channel.node.is_holder();
            partitions = match self.attempt(&channel, partitions, trusts_state).await {
                Ok(response) => return Ok(response),
                Err(Failure::Partitioned(count)) => Some(count),
                Err(Failure::Doubtful(_)) if attempt == 1 => None,
                Err(Failure::Doubtful(refusal) | Failure::Refused(refusal)) => return Err(refusal),
            };
            whole.partitions.store(partitions.map_or(0, Partitions::get), Ordering::Relaxed);
        }
        Err(replaced())
    }

    async fn attempt(
        &self,
        channel: &Channel,
        partitions: Option<Partitions>,
        trusts_state: bool,
    ) -> Result<Response, Failure> {
        let cached = || channel.cached().filter(|_| trusts_state);
        // Like an append, a write must not come between the steps of a request that sets the channel up or closes it.
        let (_shared, state) = match self.asked.is_read() {
            true => match cached() {
                Some(state) => (None, state),
                None => (None, channel.find().await?.state),
            },
            false => {
                let shared = channel.turn.read().await;
                match cached() {
                    Some(state) => (Some(shared), state),
                    None => {
                        drop(shared);
                        channel.share().await.map(|(shared, found)| (Some(shared), found.state))?
                    }
                }
            }
        };
        if partitions.is_some_and(|count| count.get() != state.partitions) {
            return Err(Failure::Doubtful(replaced()));
        }
        channel.touch();
        let key = Key { key: &self.asked.key, channel, state: &state };
        match (&self.asked.action, &self.payload) {
            (Action::Get { if_none_match }, _) => key.get(if_none_match, &self.memory).await,
            (Action::History, _) => key.history(&self.memory).await,
            (Action::Put(media_type, condition), Some(payload)) => {
                let value = key.value(media_type.as_ref(), payload).map_err(Failure::Doubtful)?;
                key.write(Some(value), *condition).await
            }
            (Action::Delete(condition), Some(payload)) if payload.is_empty() => {
                key.write(None, *condition).await
            }
            _ => Err(Refusal::invalid("only a PUT can have a body").into()),
        }
    }
}

impl Key<'_> {
    /// Fails if another log has answered, whose type may be another.
    fn in_own_log(&self, position: Position) -> Result<Position, Error> {
        match position.log == self.state.log {
            true => Ok(position),
            false => Err(Error::new(ErrorKind::OtherLog, REPLACED)),
        }
    }
}

fn replaced() -> Refusal {
    Refusal::unavailable(REPLACED)
}
