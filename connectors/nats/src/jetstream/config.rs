//! A stream's settings, and their meaning for a bridge.

use std::fmt::Display;
use std::time::Duration;

use serde::Deserialize;

use crate::error::{Error, Result};
use crate::message::Message;
use crate::subject::{covers, overlap};

/// The server deletes the consumer of a killed bridge after this time.
const INACTIVE: Duration = Duration::from_secs(30);
/// With less time, the server could delete each consumer before its first pull.
const MIN_INACTIVE: Duration = Duration::from_secs(1);
/// The bytes that a server adds to each message with headers when it stores it.
const FILE_OVERHEAD: usize = 34;
const MEMORY_OVERHEAD: usize = 16;

/// Durations are in nanoseconds. A limit of 0 or less is no limit.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Config {
    pub(super) duplicate_window: u64,
    pub(super) republish: Option<serde::de::IgnoredAny>,
    name: String,
    /// The subjects to publish to. A mirror has none.
    subjects: Vec<String>,
    subject_transform: Option<Transform>,
    mirror: Option<Upstream>,
    sources: Vec<Upstream>,
    retention: String,
    storage: String,
    discard: String,
    discard_new_per_subject: bool,
    max_bytes: i64,
    max_msgs_per_subject: i64,
    first_seq: u64,
    no_ack: bool,
    sealed: bool,
    allow_msg_counter: bool,
    consumer_limits: ConsumerLimits,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ConsumerLimits {
    inactive_threshold: i64,
}

/// Another stream, from which the server copies messages.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Upstream {
    filter_subject: String,
    subject_transforms: Vec<Transform>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Transform {
    src: String,
    dest: String,
}

impl Config {
    /// Returns true if reading deletes messages.
    pub(super) fn is_queue(&self) -> bool {
        self.retention != "limits"
    }

    /// Returns true if the stream drops the messages that have no consumer.
    pub(super) fn needs_consumer(&self) -> bool {
        self.retention == "interest"
    }

    /// Returns the last sequence of a stream that has never had a message.
    pub(super) fn base(&self) -> u64 {
        self.first_seq.saturating_sub(1)
    }

    /// Returns true for a mirror that leaves out the sequences of some subjects.
    pub(super) fn skips_sequences(&self) -> bool {
        self.mirror.as_ref().is_some_and(|mirror| {
            or_all(&mirror.filter_subject) != ">"
                || mirror.subject_transforms.iter().any(|transform| or_all(&transform.src) != ">")
        })
    }

    pub(super) fn check_readable(&self) -> Result<()> {
        if self.is_queue() {
            return Err(self.refusal(format_args!(
                "has the retention policy `{}`, which deletes messages that are read; a bridge needs `limits`",
                self.retention
            )));
        }
        self.inactive_threshold().map(drop)
    }

    pub(super) fn check_writable(&self, pattern: &str) -> Result<()> {
        let why = match self {
            Config { mirror: Some(_), .. } => "is a mirror: publish to the stream that it copies",
            Config { sealed: true, .. } => "is sealed, and takes no more messages",
            Config { no_ack: true, .. } => "sends no acknowledgements: turn off its no_ack",
            Config { allow_msg_counter: true, .. } => "has allow_msg_counter, and takes only increments",
            _ => return self.check_subject(pattern),
        };
        Err(self.refusal(why))
    }

    /// Checks that the stream would take the message if it were empty.
    pub(super) fn check_message(&self, message: &Message) -> Result<()> {
        if let Some(most) = limit(self.max_bytes).filter(|most| self.stored_size(message) > *most) {
            return Err(self.refusal(format_args!("is too small for it: its max_bytes is {most}")));
        }
        self.check_subject(&message.subject)
    }

    fn check_subject(&self, pattern: &str) -> Result<()> {
        if self.subjects.iter().any(|own| overlap(own, pattern)) {
            return Ok(());
        }
        Err(self.refusal(format_args!(
            "has the subjects {:?}, not {pattern}; if the server has a mapping for it, use the mapped subject",
            self.subjects
        )))
    }

    /// Checks that new messages can be stored under a subject that matches `pattern`.
    pub(super) fn check_stores(&self, pattern: &str) -> Result<()> {
        let copied: Vec<_> = self.mirror.iter().chain(&self.sources).flat_map(Upstream::subjects).collect();
        let mut arriving = self.subjects.iter().chain(&copied).filter(|own| overlap(own, pattern));
        if let Some(transform) = &self.subject_transform {
            let (from, to) = (or_all(&transform.src), transform.subjects());
            if overlap(&to, pattern) || (!covers(from, pattern) && arriving.any(|own| !covers(from, own))) {
                return Ok(());
            }
            Err(self.refusal(format_args!(
                "stores nothing under {pattern}: its subject_transform turns {from} into {to}"
            )))
        } else if copied.is_empty() {
            self.check_subject(pattern)
        } else if arriving.next().is_some() {
            Ok(())
        } else {
            Err(self.refusal(format_args!(
                "stores nothing under {pattern}: the filter_subject or subject_transforms of what it copies leave {copied:?}"
            )))
        }
    }

    /// Returns true if `pattern` matches all that the stream takes at present.
    pub(super) fn is_covered_by(&self, pattern: &str) -> bool {
        self.sources.is_empty()
            && !self.subjects.is_empty()
            && self.subjects.iter().all(|own| covers(pattern, own))
    }

    pub(super) fn has_transform(&self) -> bool {
        self.subject_transform.is_some()
    }

    /// Returns the size at which the stream refuses all new messages. One that replaces a subject's messages has no such size.
    pub(super) fn capacity(&self) -> Option<u64> {
        let replaces = self.max_msgs_per_subject > 0 && !self.discard_new_per_subject;
        limit(self.max_bytes).filter(|_| self.discard == "new" && !replaces)
    }

    pub(super) fn stored_size(&self, message: &Message) -> u64 {
        let overhead = if self.storage == "memory" { MEMORY_OVERHEAD } else { FILE_OVERHEAD };
        (message.size() + message.subject.len() + overhead) as u64
    }

    /// Returns the time after which the server is to delete an unused consumer of the bridge.
    pub(super) fn inactive_threshold(&self) -> Result<Duration> {
        match limit(self.consumer_limits.inactive_threshold).map_or(INACTIVE, Duration::from_nanos) {
            time if time < MIN_INACTIVE => Err(self.refusal(format_args!(
                "deletes consumers too soon: raise the inactive_threshold of its consumer_limits to {MIN_INACTIVE:?}"
            ))),
            time => Ok(time.min(INACTIVE)),
        }
    }

    pub(super) fn refusal(&self, why: impl Display) -> Error {
        Error::Invalid(format!("the stream {} {why}", self.name))
    }
}

impl Upstream {
    /// Returns patterns that match all copies.
    fn subjects(&self) -> Vec<String> {
        match &self.subject_transforms[..] {
            [] => vec![or_all(&self.filter_subject).to_owned()],
            transforms => transforms.iter().map(Transform::subjects).collect(),
        }
    }
}

impl Transform {
    /// Returns a pattern that matches all results.
    fn subjects(&self) -> String {
        if self.dest.is_empty() {
            return or_all(&self.src).to_owned();
        }
        let mut parts = Vec::new();
        for part in self.dest.split('.') {
            let function = part.split_once("{{").map(|(_, call)| call.trim().to_lowercase());
            match function {
                Some(call) if call.starts_with("wildcard") || call.starts_with("partition") => {
                    parts.push("*")
                }
                // Other functions, such as `split`, can make several parts.
                Some(_) => {
                    parts.push(">");
                    break;
                }
                None if part.strip_prefix('$').is_some_and(|n| n.parse::<u32>().is_ok()) => parts.push("*"),
                None => parts.push(part),
            }
        }
        parts.join(".")
    }
}

fn limit(setting: i64) -> Option<u64> {
    (setting > 0).then_some(setting.cast_unsigned())
}

/// Returns the pattern of a filter, which matches everything if it is empty.
pub(super) fn or_all(filter: &str) -> &str {
    if filter.is_empty() { ">" } else { filter }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transform_has_a_pattern_for_its_results() {
        for (dest, expected) in [
            ("", "a.*"),
            ("$KV.$1", "$KV.*"),
            ("b.{{ Wildcard(1) }}.{{partition(3,1)}}.c", "b.*.*.c"),
            ("b.{{split(1,-)}}.c", "b.>"),
        ] {
            assert_eq!(Transform { src: "a.*".into(), dest: dest.into() }.subjects(), expected);
        }
    }
}
