//! Requests about a stream.
//!
//! The JetStream layer of async-nats resumes by itself after an outage. A bridge must first check what the stream has lost.

use async_nats::RequestErrorKind;
use base64::prelude::{BASE64_STANDARD, Engine};
use netchan::Timestamp;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::config::{Config, or_all};
use crate::bridge::{Bridge, Outage};
use crate::connection::{Nats, Session};
use crate::error::{Error, Result};
use crate::message::is_header_name;
use crate::subject;

const TEMPORARILY_UNAVAILABLE: u32 = 10008;
/// The account or the server has used up its storage.
const NO_RESOURCES: [u32; 4] = [10002, 10023, 10028, 10047];
const TOO_MANY_CONSUMERS: u32 = 10026;
const TOO_LARGE: [u32; 2] = [10054, 10097];
/// Only the description tells the cause.
const STORE_FAILED: u32 = 10077;
const NO_MESSAGE: u32 = 10037;
const NO_STREAM: u32 = 10059;
const WRONG_LAST_SEQUENCE: [u32; 2] = [10071, 10164];
const DUPLICATE_IN_PROCESS: u32 = 10158;
const SUBJECT_IN_PROCESS: u32 = 10163;
/// The only server with the stream or the consumer is away from its cluster.
const OFFLINE: [u32; 2] = [10118, 10119];
const TOO_MANY_REQUESTS: u32 = 10167;

/// The acknowledgement of a message. Every other answer has its `error` too.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Ack {
    pub(super) error: Option<ApiError>,
    stream: String,
    domain: String,
    pub(super) seq: u64,
    pub(super) duplicate: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct ApiError {
    err_code: u32,
    pub(super) description: String,
}

impl Ack {
    /// Returns false for the answer of another stream with the same subject. A refusal does not name its domain.
    pub(super) fn is_from(&self, stream: &str, domain: &str) -> bool {
        self.stream == stream && (self.domain == domain || self.error.is_some())
    }

    /// Returns true if the stream knows the message's ID, and has not stored it.
    pub(super) fn is_id_reserved(&self) -> bool {
        self.error.as_ref().map_or(self.seq == 0, |error| error.err_code == DUPLICATE_IN_PROCESS)
    }
}

impl ApiError {
    pub(super) fn is_temporary(&self) -> bool {
        matches!(self.err_code, TEMPORARILY_UNAVAILABLE | SUBJECT_IN_PROCESS | TOO_MANY_REQUESTS)
            || OFFLINE.contains(&self.err_code)
    }

    pub(super) fn is_full(&self) -> bool {
        NO_RESOURCES.contains(&self.err_code)
            || (self.err_code == STORE_FAILED && self.description.starts_with("maximum "))
    }

    pub(super) fn is_too_large(&self) -> bool {
        TOO_LARGE.contains(&self.err_code)
            || (self.err_code == STORE_FAILED && self.description.ends_with(" large"))
    }

    pub(super) fn is_conflict(&self) -> bool {
        WRONG_LAST_SEQUENCE.contains(&self.err_code)
    }
}

#[derive(Deserialize)]
pub(super) struct Info {
    pub(super) config: Config,
    pub(super) state: State,
    #[serde(default)]
    pub(super) domain: String,
    created: String,
    cluster: Option<Value>,
}

impl Info {
    pub(super) fn created(&self) -> Timestamp {
        self.created.parse().unwrap_or_default()
    }

    /// Returns false during an election.
    pub(super) fn has_leader(&self) -> bool {
        self.cluster.as_ref().is_none_or(|cluster| cluster["leader"].is_string())
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct State {
    pub(super) messages: u64,
    pub(super) bytes: u64,
    pub(super) first_ts: String,
    pub(super) first_seq: u64,
    pub(super) last_seq: u64,
    /// Deleted messages after the first one.
    pub(super) num_deleted: u64,
}

/// A message in a stream.
#[derive(Deserialize)]
pub(super) struct Stored {
    pub(super) seq: u64,
    pub(super) subject: String,
    time: String,
    #[serde(default)]
    hdrs: String,
}

impl Stored {
    pub(super) fn time(&self) -> Option<Timestamp> {
        self.time.parse().ok()
    }

    /// Returns `None` for headers on which async-nats would drop its connection.
    pub(super) fn headers(&self) -> Option<Vec<(String, String)>> {
        let text = String::from_utf8(BASE64_STANDARD.decode(&self.hdrs).ok()?).ok()?;
        let lines = text.lines().skip(1).filter(|line| line.starts_with(|c: char| !c.is_whitespace()));
        let headers = lines.map(|line| line.split_once(':').filter(|(name, _)| is_header_name(name)));
        headers.map(|header| header.map(|(name, value)| (name.into(), value.trim().into()))).collect()
    }
}

/// A stream, up to the next outage.
#[derive(Clone, Copy)]
pub(super) struct Stream<'a> {
    pub(super) session: Session<'a>,
    pub(super) name: &'a str,
    domain: Option<&'a str>,
    /// The stream has answered before, so a missing JetStream is an outage, such as that of a leaf node.
    is_known: bool,
}

impl<'a> Stream<'a> {
    pub(super) fn new(bridge: &'a Bridge, nats: &'a Nats, name: &'a str) -> Result<Stream<'a>> {
        let domain = bridge.domain.as_deref();
        for (kind, name) in [("stream", name)].into_iter().chain(domain.map(|name| ("domain", name))) {
            if subject::check(name).is_err() || name.contains('.') {
                return Err(Error::Invalid(format!("invalid {kind} name {name:?}")));
            }
        }
        Ok(Stream { session: nats.session()?, name, domain, is_known: true })
    }

    /// Returns the stream after the outages so far. Its requests wait for the connection.
    pub(super) fn successor(self) -> Self {
        Stream { session: self.session.successor(), ..self }
    }

    pub(super) fn subject(self, api: &str) -> String {
        match self.domain {
            Some(domain) => format!("$JS.{domain}.API.{api}.{}", self.name),
            None => format!("$JS.API.{api}.{}", self.name),
        }
    }

    fn no_jetstream(self) -> Error {
        let why = match self.domain {
            Some(domain) => format!("the JetStream domain {domain} does not answer"),
            None => "JetStream is not enabled: start the server with -js, or name the stream's domain".into(),
        };
        if self.is_known { self.session.unavailable(why) } else { self.session.refused(why) }
    }

    pub(super) async fn request<T: DeserializeOwned>(self, api: &str, body: Value) -> Result<T> {
        let Stream { session, name, .. } = self;
        let request = async {
            match session.client.request(self.subject(api), body.to_string().into()).await {
                Err(error) if error.kind() == RequestErrorKind::NoResponders => Ok(None),
                answer => answer.map(Some),
            }
        };
        let answer = session.ask(request).await?.ok_or_else(|| self.no_jetstream())?;
        let invalid = |why| session.refused(format!("invalid answer to {api}: {why}"));
        match serde_json::from_slice::<Ack>(&answer.payload).map_err(invalid)?.error {
            None | Some(ApiError { err_code: NO_MESSAGE, .. }) => {
                serde_json::from_slice(&answer.payload).map_err(invalid)
            }
            Some(ApiError { err_code: NO_STREAM, .. }) => {
                Err(session
                    .refused(format!("there is no stream {name}: create it first, or name its domain")))
            }
            Some(ApiError { err_code: TOO_MANY_CONSUMERS, .. }) => Err(session.refused(format!(
                "the bridge needs a consumer: raise max_consumers of the stream {name} or of its account"
            ))),
            Some(error) if error.is_temporary() => Err(session.unavailable(error.description)),
            Some(error) => Err(session.refused(format!("stream {name}: {}", error.description))),
        }
    }

    pub(super) async fn info(self) -> Result<Info> {
        self.request("STREAM.INFO", json!({})).await
    }

    /// Returns true if a consumer takes some subject that matches `pattern`, or if they are too many for one list.
    pub(super) async fn has_consumer(self, pattern: &str) -> Result<bool> {
        let list: Value = self.request("CONSUMER.LIST", json!({})).await?;
        let consumers = list["consumers"].as_array().map_or(&[][..], Vec::as_slice);
        let matches = |filter: &Value| subject::overlap(or_all(filter.as_str().unwrap_or_default()), pattern);
        let takes = |consumer: &Value| match consumer["config"]["filter_subjects"].as_array() {
            Some(filters) => filters.iter().any(matches),
            None => matches(&consumer["config"]["filter_subject"]),
        };
        Ok(list["total"] != consumers.len() || list["missing"].is_array() || consumers.iter().any(takes))
    }

    pub(super) async fn get(self, which: Value) -> Result<Option<Stored>> {
        #[derive(Deserialize)]
        struct Answer {
            message: Option<Stored>,
        }
        Ok(self.request::<Answer>("STREAM.MSG.GET", which).await?.message)
    }

    /// Returns the first message after a sequence that matches `pattern`.
    pub(super) async fn next(self, after: u64, pattern: &str) -> Result<Option<Stored>> {
        self.get(json!({ "seq": after.saturating_add(1), "next_by_subj": pattern })).await
    }
}

impl Bridge {
    /// Asks for the stream, and passes it to `check`, until the server has answered. Returns `None` after a stop.
    pub(super) async fn open_stream<'a, F: Future<Output = Result<Info>>>(
        &'a self,
        nats: &'a Nats,
        name: &'a str,
        check: impl Fn(Stream<'a>, Info) -> F,
    ) -> Result<Option<Info>> {
        let mut outage = Outage::default();
        loop {
            let opening = async {
                let stream = Stream { is_known: false, ..Stream::new(self, nats, name)? };
                check(stream, stream.info().await?).await
            };
            let error = match opening.await {
                Ok(info) => return Ok(Some(info)),
                Err(error) => error,
            };
            if !outage.retries(self, error).await? {
                return Ok(None);
            }
        }
    }
}
