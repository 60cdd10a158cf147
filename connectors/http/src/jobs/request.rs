//! The requests of a worker. A body is checked whole before any of its answers takes effect.

use std::ops::RangeInclusive;
use std::time::Duration;

use hyper::http::request::Parts;
use netchan::{AsRecord, CursorName, NewRecord};
use netchan_formats::json;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::fields::{self, Parameters};
use crate::limits::MAX_JOBS;
use crate::response::Refusal;

/// The defaults are those of native workers.
const DEFAULT_GROUP: &str = "workers";
const DEFAULT_LEASE: Duration = Duration::from_secs(30);
const DEFAULT_ATTEMPTS: u32 = 5;
/// A vanished client must not keep a job for more than half a day.
const LEASES: RangeInclusive<u32> = 1..=43_200;
/// The wire has 32 bits of milliseconds for a delay, which are 49 days.
const DELAYS: RangeInclusive<u32> = 0..=49 * 86_400;

/// How a group distributes its jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Assign {
    Any,
    ByKey,
    InTurn,
}

/// Takes of one channel that agree in these share a native worker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Settings {
    pub(super) group: String,
    pub(super) assign: Assign,
}

#[derive(Debug)]
pub(crate) struct Take {
    pub(super) settings: Settings,
    pub(super) max: usize,
    pub(super) wait: Option<Duration>,
    pub(super) lease: Duration,
    /// 0 for no limit.
    attempts: u32,
}

impl Take {
    /// Returns true if a job is dead when this attempt fails.
    pub(super) fn is_last(&self, attempt: u32) -> bool {
        self.attempts > 0 && attempt >= self.attempts
    }

    pub(crate) fn parse(request: &Parts) -> Result<Take, Refusal> {
        let given = Parameters::parse(request, &["max", "wait", "lease", "group", "assign", "attempts"])?;
        let assign = match given.get("assign") {
            None | Some("any") => Assign::Any,
            Some("by_key") => Assign::ByKey,
            Some("in_turn") => Assign::InTurn,
            Some(_) => return Err(Refusal::wrong("assign", "it must be any, by_key or in_turn")),
        };
        let group = given.cursor("group")?.as_ref().map_or(DEFAULT_GROUP, CursorName::as_str).to_owned();
        Ok(Take {
            settings: Settings { group, assign },
            attempts: given.number("attempts", 0..=u32::MAX)?.unwrap_or(DEFAULT_ATTEMPTS),
            max: given.number("max", 1..=MAX_JOBS)?.unwrap_or(1) as usize,
            wait: given.seconds("wait", 0..=3600)?,
            lease: given.seconds("lease", LEASES)?.unwrap_or(DEFAULT_LEASE),
        })
    }
}

#[derive(Debug)]
pub(crate) struct Answer {
    pub(super) receipt: String,
    pub(super) action: Action,
}

#[derive(Debug)]
pub(super) enum Action {
    Renew(Option<Duration>),
    Settle(Outcome),
}

#[derive(Debug)]
pub(super) enum Outcome {
    Done(Option<NewRecord>),
    Retry { reason: String, delay: Option<Duration> },
    Reject { reason: String },
    Return,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body<'a> {
    #[serde(borrow)]
    answers: Vec<Fields<'a>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with a receipt and an action")]
struct Fields<'a> {
    receipt: String,
    action: String,
    #[serde(borrow)]
    result: Option<&'a RawValue>,
    reason: Option<String>,
    delay: Option<f64>,
    lease: Option<f64>,
}

impl Answer {
    pub(crate) fn parse_all(body: &[u8]) -> Result<Vec<Answer>, Refusal> {
        let Body { answers } = fields::body(body)?;
        if answers.len() > MAX_JOBS as usize {
            return Err(Refusal::wrong("answers", format!("a request has at most {MAX_JOBS}")));
        }
        answers.into_iter().enumerate().map(|(index, fields)| fields.check(index)).collect()
    }
}

impl Fields<'_> {
    fn check(mut self, index: usize) -> Result<Answer, Refusal> {
        let path = |field: &str| format!("answers[{index}].{field}");
        let seconds = |field, value: Option<f64>, range| {
            value.map(|value| fields::seconds(&path(field), value, range)).transpose()
        };
        let mut reason = || self.reason.take().unwrap_or_else(|| "the worker has given no reason".to_owned());
        let action = match &*self.action {
            "renew" => Action::Renew(seconds("lease", self.lease.take(), LEASES)?),
            "done" => {
                let result = self.result.take().map(record).transpose();
                Action::Settle(Outcome::Done(result.map_err(|why| Refusal::wrong(&path("result"), why))?))
            }
            "retry" => {
                let delay = seconds("delay", self.delay.take(), DELAYS)?;
                Action::Settle(Outcome::Retry { reason: reason(), delay })
            }
            "reject" => Action::Settle(Outcome::Reject { reason: reason() }),
            "return" => Action::Settle(Outcome::Return),
            _ => {
                return Err(Refusal::wrong(
                    &path("action"),
                    "it must be done, retry, reject, return or renew",
                ));
            }
        };
        let unused = [
            ("result", self.result.is_some()),
            ("reason", self.reason.is_some()),
            ("delay", self.delay.is_some()),
            ("lease", self.lease.is_some()),
        ];
        match unused.into_iter().find(|(_, is_given)| *is_given) {
            Some((field, _)) => {
                Err(Refusal::wrong(&path(field), format!("the action {} has none", self.action)))
            }
            None => Ok(Answer { receipt: self.receipt, action }),
        }
    }
}

fn record(result: &RawValue) -> Result<NewRecord, String> {
    let record = json::read(result.get().as_bytes())?;
    record.as_record().check().map_err(|error| error.to_string())?;
    Ok(record)
}
