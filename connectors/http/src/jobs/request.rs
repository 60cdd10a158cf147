//! The requests of a worker. Each answer is checked by itself, so that a bad one costs only its own job.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use hyper::http::request::Parts;
use netchan::workers::Job;
use netchan::{AsRecord, CursorName, NewRecord};
use netchan_formats::json;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer};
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
    /// Returns true if the job is dead when this attempt fails.
    pub(super) fn is_last(&self, job: &Job) -> bool {
        self.attempts > 0 && job.failures() >= self.attempts - 1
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
    /// An invalid answer has none, unless only its result is invalid. That fails the attempt.
    pub(super) action: Option<Action>,
    pub(super) fault: Option<Refusal>,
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
    Later(Duration),
    Reject { reason: String },
    Return,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body<'a> {
    #[serde(borrow)]
    answers: Vec<&'a RawValue>,
}

#[derive(Default, Deserialize)]
struct Receipt {
    receipt: String,
}

/// A text in which half of a character is replaced. JavaScript cuts texts between the halves of an emoji, also in its own errors.
struct Reason(String);

impl<'de> Deserialize<'de> for Reason {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Reason, D::Error> {
        deserializer.deserialize_bytes(Reason(String::new()))
    }
}

impl Visitor<'_> for Reason {
    type Value = Reason;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Reason, E> {
        Ok(Reason(String::from_utf8_lossy(bytes).into_owned()))
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object with a receipt and an action")]
struct Fields<'a> {
    receipt: String,
    action: String,
    #[serde(borrow)]
    result: Option<&'a RawValue>,
    reason: Option<Reason>,
    delay: Option<f64>,
    lease: Option<f64>,
}

impl Answer {
    pub(crate) fn parse_all(body: &[u8]) -> Result<Vec<Answer>, Refusal> {
        let Body { answers } = fields::body(body)?;
        if answers.len() > MAX_JOBS as usize {
            return Err(Refusal::wrong("answers", format!("a request has at most {MAX_JOBS}")));
        }
        let answers: Vec<_> = answers.into_iter().enumerate().map(Answer::parse).collect();
        match answers.first().and_then(|first| first.fault.clone()) {
            Some(fault) if answers.iter().all(|answer| answer.action.is_none()) => Err(fault),
            _ => Ok(answers),
        }
    }

    fn parse((index, text): (usize, &RawValue)) -> Answer {
        let text = text.get().as_bytes();
        let mut answer = fields::body(text).and_then(Fields::check).unwrap_or_else(|fault| {
            let Receipt { receipt } = serde_json::from_slice(text).unwrap_or_default();
            Answer { receipt, action: None, fault: Some(fault) }
        });
        answer.fault = answer.fault.map(|fault| fault.within(&format!("answers[{index}]")));
        answer
    }
}

impl Fields<'_> {
    fn check(mut self) -> Result<Answer, Refusal> {
        let seconds = |field, value: Option<f64>, range| {
            value.map(|value| fields::seconds(field, value, range)).transpose()
        };
        let mut reason =
            || self.reason.take().map_or_else(|| "the worker has given no reason".to_owned(), |it| it.0);
        let mut fault = None;
        let action = match &*self.action {
            "renew" => Action::Renew(seconds("lease", self.lease.take(), LEASES)?),
            "done" => Action::Settle(match self.result.take().map(record).transpose() {
                Ok(result) => Outcome::Done(result),
                Err(why) => {
                    fault = Some(Refusal::wrong("result", &why));
                    Outcome::Retry { reason: format!("the result is invalid: {why}"), delay: None }
                }
            }),
            "retry" => {
                let delay = seconds("delay", self.delay.take(), DELAYS)?;
                Action::Settle(Outcome::Retry { reason: reason(), delay })
            }
            "later" => {
                let delay = seconds("delay", self.delay.take(), DELAYS)?;
                let missing = || Refusal::wrong("delay", "the action later needs one");
                Action::Settle(Outcome::Later(delay.ok_or_else(missing)?))
            }
            "reject" => Action::Settle(Outcome::Reject { reason: reason() }),
            "return" => Action::Settle(Outcome::Return),
            _ => {
                return Err(Refusal::wrong(
                    "action",
                    "it must be done, retry, later, reject, return or renew",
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
            Some((field, _)) => Err(Refusal::wrong(field, format!("the action {} has none", self.action))),
            None => Ok(Answer { receipt: self.receipt, action: Some(action), fault }),
        }
    }
}

fn record(result: &RawValue) -> Result<NewRecord, String> {
    let record = json::read(result.get().as_bytes())?;
    record.as_record().check().map_err(|error| error.to_string())?;
    Ok(record)
}
