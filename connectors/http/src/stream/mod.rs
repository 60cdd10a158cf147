//! `/v1/stream/NAME`: channels in the Durable Streams protocol (spec/31-http.md).
//!
//! Reads and named producers use the node's gateway. While another program has the data directory open, they use receivers and senders.
//!
//! | file | contents |
//! |---|---|
//! | `headers`, `query`, `upload` | the parts of a request |
//! | `notes`, `writer` | the protocol's state, which is stored in notes of producers |
//! | `lookups` | the lookup handle of a log, which stays open between requests |
//! | `valid_json` | which records need no check before they go into an array |
//! | `channel`, `registry` | that state in memory, and the order of writes |
//! | `disk` | the threads for calls that block |
//! | `source`, `filter`, `chunk`, `reader`, `memory` | the records of a read |
//! | `read`, `backlog`, `events`, `text` | GET and HEAD |
//! | `create`, `append` | PUT and POST, and `/v1/records/NAME` |
//! | `key`, `cursor` | the routes `/v1/key/NAME` and `/v1/cursor/NAME`, which share all that state |
//! | `fuzzing` | entry points for the fuzz targets |

mod append;
mod backlog;
mod channel;
mod chunk;
mod create;
mod cursor;
mod disk;
mod events;
mod filter;
pub mod fuzzing;
mod headers;
mod key;
mod lookups;
mod memory;
mod notes;
mod query;
mod read;
mod reader;
mod registry;
mod source;
mod text;
mod upload;
mod valid_json;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use netchan::{ChannelName, Node, Permissions};
use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use self::append::Append;
use self::channel::Channel;
pub(crate) use self::channel::PATIENCE;
use self::create::Create;
pub(crate) use self::headers::EXPOSED;
use self::query::Query;
use self::read::Reads;
use self::registry::Registry;
pub(crate) use self::upload::{Payload, Upload, discard};
use crate::access::Client;
use crate::fields::Parameters;
use crate::limits::{BODY_MEMORY, TIMEOUT, VALUE_MEMORY};
use crate::response::{Refusal, Response, empty};

#[derive(Debug)]
pub(crate) struct Streams {
    registry: Arc<Registry>,
    reads: Reads,
    body_memory: Arc<Semaphore>,
    value_memory: Arc<Semaphore>,
}

impl Streams {
    pub(crate) fn new(node: &Node, long_poll: Duration, live_reads: Gauge) -> Streams {
        Streams {
            registry: Registry::start(node),
            reads: Reads::new(long_poll, live_reads),
            body_memory: Arc::new(Semaphore::new(BODY_MEMORY)),
            value_memory: Arc::new(Semaphore::new(VALUE_MEMORY)),
        }
    }

    pub(crate) fn end_live_reads(&self) {
        self.reads.stop();
    }

    pub(crate) async fn respond(
        &self,
        client: Client,
        name: ChannelName,
        request: &Parts,
        body: &mut Upload,
    ) -> Result<Response, Refusal> {
        refuse_unsupported(&name, request)?;
        let open = |needed| client.require(needed, &name).and_then(|()| self.registry.get(&name));
        let read_body = |body| {
            Payload::read(request, body, &self.body_memory, || client.require(Permissions::PUBLISH, &name))
        };
        // The large futures are boxed, so that each append need not copy their room.
        match request.method {
            Method::HEAD => Box::pin(read::head(&*open(Permissions::READ)?)).await,
            Method::GET => {
                let channel = open(Permissions::READ)?;
                Box::pin(self.reads.get(channel, Query::parse(request)?, client)).await
            }
            Method::PUT => {
                let create = Create::parse(request)?;
                let (channel, payload) = (open(create.needs())?, read_body(body).await?);
                to_the_end(async move { create.run(&channel, &payload).await }).await
            }
            Method::POST => {
                let append = Append::parse(request)?;
                let (channel, payload) = (open(append.needs())?, read_body(body).await?);
                store(append, channel, payload).await
            }
            Method::DELETE => {
                let channel = open(Permissions::DELETE)?;
                to_the_end(async move { Ok(channel.delete().await.map(|()| empty(StatusCode::NO_CONTENT))?) })
                    .await
            }
            _ => Err(Refusal::method("GET, HEAD, PUT, POST, DELETE")),
        }
    }

    /// An append whose body has whole records. With a parameter of the stream, an earlier release would store that body as a payload.
    pub(crate) async fn append_records(
        &self,
        client: Client,
        name: ChannelName,
        request: &Parts,
        body: &mut Upload,
    ) -> Result<Response, Refusal> {
        if request.method != Method::POST {
            return Err(Refusal::method("POST"));
        }
        refuse_unsupported(&name, request)?;
        Parameters::parse(request, &[])?;
        let append = Append::parse(request)?;
        client.require(append.needs(), &name)?;
        let permit = || client.require(Permissions::PUBLISH, &name);
        let payload = Payload::read(request, body, &self.body_memory, permit).await?;
        store(append, self.registry.get(&name)?, payload.into_whole_records()?).await
    }

    pub(crate) async fn respond_for_cursor(
        &self,
        client: Client,
        name: ChannelName,
        request: &Parts,
        body: &mut Upload,
    ) -> Result<Response, Refusal> {
        client.require(cursor::needs(request)?, &name)?;
        let (channel, payload) = (self.registry.get(&name)?, self.read_body(request, body).await?);
        in_time(cursor::respond(&channel, request, payload.text())).await
    }

    /// Reads the body of a request that has its rights.
    pub(crate) async fn read_body(&self, request: &Parts, body: &mut Upload) -> Result<Payload, Refusal> {
        Payload::read(request, body, &self.body_memory, || Ok(())).await
    }

    pub(crate) fn check_in_service(&self) -> Result<(), Refusal> {
        self.registry.check_in_service()
    }
}

async fn store(append: Append, channel: Arc<Channel>, payload: Payload) -> Result<Response, Refusal> {
    match in_time(append.try_plain(&channel, &payload)).await? {
        Some(response) => Ok(response),
        None => to_the_end(async move { append.run(&channel, &payload).await }).await,
    }
}

fn refuse_unsupported(name: &ChannelName, request: &Parts) -> Result<(), Refusal> {
    let message = if name.as_str().split('/').next() == Some("__ds") {
        "subscriptions are not supported, and the protocol reserves the names below __ds for them"
    } else if request.headers.keys().any(|name| name.as_str().starts_with("stream-fork")) {
        "forks are not supported"
    } else {
        return Ok(());
    };
    // Clients would try again for ever after a 501.
    Err(Refusal::new(StatusCode::BAD_REQUEST, "unsupported", message))
}

/// Runs a write of several steps, which a client that disconnects must not interrupt. Its jobs on other threads would go on without its
/// locks, and one that claims a producer would take that away from the client's next request.
fn to_the_end(
    write: impl Future<Output = Result<Response, Refusal>> + Send + 'static,
) -> impl Future<Output = Result<Response, Refusal>> {
    let task = tokio::spawn(in_time(Box::pin(write)));
    async { task.await.map_err(Refusal::unavailable)? }
}

async fn in_time<T>(write: impl Future<Output = Result<T, Refusal>>) -> Result<T, Refusal> {
    let late = |_| {
        Refusal::unavailable(
            "the write has not finished in time, and may or may not be stored; the channel may be full",
        )
    };
    timeout(TIMEOUT, write).await.map_err(late)?
}
