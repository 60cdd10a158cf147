//! Requests about a stream.
//!
//! The JetStream layer of async-nats resumes by itself after an outage. A bridge must first check what the stream has lost.

use async_nats::RequestErrorKind;
use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::bridge::{Bridge, Outage};
use crate::connection::{Nats, Session};
use crate::error::{Error, Result};
use crate::message::is_header_name;
use crate::subject;

const TEMPORARILY_UNAVAILABLE: u32 = 10008;
const NO_MESSAGE: u32 = 10037;
const NO_STREAM: u32 = 10059;
const WRONG_LAST_SEQUENCE: [u32; 2] = [10071, 10164];
const DUPLICATE_IN_PROCESS: u32 = 10158;
const SUBJECT_IN_PROCESS: u32 = 10163;
const TOO_MANY_REQUESTS: u32 = 10167;

/// The acknowledgement of a message. Every other answer has its `error` too.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Ack {
    pub(super) error: Option<ApiError>,
    pub(super) stream: String,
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
    /// Returns true if the stream knows the message's ID, and has not stored it.
    pub(super) fn is_id_reserved(&self) -> bool {
        self.error.as_ref().map_or(self.seq == 0, |error| error.err_code == DUPLICATE_IN_PROCESS)
    }
}

impl ApiError {
    pub(super) fn is_temporary(&self) -> bool {
        matches!(self.err_code, TEMPORARILY_UNAVAILABLE | SUBJECT_IN_PROCESS | TOO_MANY_REQUESTS)
    }

    pub(super) fn is_conflict(&self) -> bool {
        WRONG_LAST_SEQUENCE.contains(&self.err_code)
    }
}

#[derive(Deserialize)]
pub(super) struct Info {
    pub(super) config: Config,
    pub(super) state: State,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Config {
    /// Empty for a mirror.
    pub(super) subjects: Vec<String>,
    pub(super) sources: Vec<Value>,
    pub(super) no_ack: bool,
    /// In nanoseconds.
    pub(super) duplicate_window: u64,
    name: String,
    retention: String,
}

impl Config {
    /// Returns true if reading deletes messages.
    pub(super) fn is_queue(&self) -> bool {
        self.retention != "limits"
    }

    pub(super) fn require_subject(&self, pattern: &str) -> Result<()> {
        if self.subjects.iter().any(|own| subject::overlap(own, pattern)) {
            return Ok(());
        }
        Err(Error::Invalid(format!(
            "the stream {} has the subjects {:?}, not {pattern}",
            self.name, self.subjects
        )))
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct State {
    pub(super) messages: u64,
    pub(super) first_seq: u64,
    pub(super) last_seq: u64,
    /// Deleted messages after the first one.
    pub(super) num_deleted: u64,
}

/// A message in a stream.
#[derive(Deserialize)]
pub(super) struct Stored {
    pub(super) seq: u64,
    pub(super) time: String,
    #[serde(default)]
    hdrs: String,
}

impl Stored {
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
}

impl<'a> Stream<'a> {
    pub(super) fn new(nats: &'a Nats, name: &'a str) -> Result<Stream<'a>> {
        if subject::check(name).is_err() || name.contains('.') {
            return Err(Error::Invalid(format!("invalid stream name {name:?}")));
        }
        Ok(Stream { session: nats.session()?, name })
    }

    pub(super) async fn request<T: DeserializeOwned>(self, api: &str, body: Value) -> Result<T> {
        let Stream { session, name } = self;
        let request = async {
            match session.client.request(format!("$JS.API.{api}.{name}"), body.to_string().into()).await {
                Err(error) if error.kind() == RequestErrorKind::NoResponders => Ok(None),
                answer => answer.map(Some),
            }
        };
        let answer = session.ask(request).await?;
        let answer =
            answer.ok_or_else(|| session.refused("JetStream is not enabled: start the server with -js"))?;
        let invalid = |why| session.refused(format!("invalid answer to {api}: {why}"));
        match serde_json::from_slice::<Ack>(&answer.payload).map_err(invalid)?.error {
            None | Some(ApiError { err_code: NO_MESSAGE, .. }) => {
                serde_json::from_slice(&answer.payload).map_err(invalid)
            }
            Some(ApiError { err_code: NO_STREAM, .. }) => {
                Err(session.refused(format!("there is no stream {name}: create it first")))
            }
            Some(error) if error.is_temporary() => Err(session.unavailable(error.description)),
            Some(error) => Err(session.refused(format!("stream {name}: {}", error.description))),
        }
    }

    pub(super) async fn info(self) -> Result<Info> {
        self.request("STREAM.INFO", json!({})).await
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
    /// Asks for the stream until the server answers. Returns `None` after a stop.
    pub(super) async fn stream_info(&self, nats: &Nats, name: &str) -> Result<Option<Info>> {
        let mut outage = Outage::default();
        loop {
            let error = match async { Stream::new(nats, name)?.info().await }.await {
                Ok(info) => return Ok(Some(info)),
                Err(error) => error,
            };
            if !outage.retries(self, error).await? {
                return Ok(None);
            }
        }
    }
}
