//! The rules by which a channel refuses a record (spec/10-publish.md). A node enforces them, and tells them to publishers, so that a
//! refused record fails before it is queued.

use crate::batch::known_headers::MOVED;
use crate::batch::record::Headers;
use crate::filter::is_strict_json;
use crate::limits::{MAX_FILTER_JSON_DEPTH, MAX_HEADERS, MAX_LOOKUP_KEY};
use crate::{Content, Partitions, RecordRef};

/// The bytes that a move adds to a record's headers: two lengths, the name and a time.
#[doc(hidden)]
pub const MOVED_LEN: usize = 6 + MOVED.len() + 30;

/// Almost any bytes decode to some value in these codecs.
const BINARY_CODECS: [&str; 3] = ["postcard", "messagepack", "cbor"];

/// The demands that a log makes of each new record. The default demands nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// The log keeps the latest record of each key, so a record needs a key, and room for the header of a move.
    pub needs_key: bool,
    /// The log has an index, so a key must be short enough for a lookup.
    pub limits_key: bool,
    /// A key must belong to this partition, of so many.
    pub partition: Option<(u16, Partitions)>,
    /// What the payloads must be.
    pub payload: PayloadRule,
}

/// What a channel's content demands of payloads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PayloadRule {
    /// Nothing.
    #[default]
    Any,
    /// Each is a JSON text.
    Json,
    /// They are binary, compressed or encrypted. Their bytes do not show whether they are values, so only their sender can tell.
    Encoded,
}

/// What a sender knows about its payloads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Sends {
    /// Nothing.
    #[default]
    Bytes,
    /// They are in the channel's content.
    Values,
    /// Another log has them. That may have stored them before it had rules, and its copy must still get past them.
    Copies,
    /// As [`Copies`](Self::Copies), but that log is not the same partition, so nobody has sorted its keys for this one.
    UnsortedCopies,
}

/// The rule that a record breaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BrokenRule {
    /// It has no key.
    #[error("the channel keeps the latest record of each key, so each record needs a key")]
    NoKey,
    /// Its headers leave no room for that of a move.
    #[error(
        "the channel keeps the latest record of each key, and needs {MOVED_LEN} bytes of a record's headers for that"
    )]
    LongHeaders,
    /// Its key could not be looked up.
    #[error(
        "the key has {len} bytes, but the channel's index finds only keys of up to {MAX_LOOKUP_KEY}: use a shorter key"
    )]
    LongKey {
        /// The key's length in bytes.
        len: usize,
    },
    /// Its key belongs to another partition.
    #[error("the key belongs to partition {right}, not to partition {wrong}: send it to that partition")]
    OtherPartition {
        /// The partition of the key.
        right: u16,
        /// The partition that it was sent to.
        wrong: u16,
    },
    /// Its payload is not JSON.
    #[error(
        "the channel needs JSON, and the payload is not one valid JSON value of at most {MAX_FILTER_JSON_DEPTH} levels"
    )]
    NotJson,
    /// Its sender has only bytes.
    #[error(
        "the channel has binary, compressed or encrypted values, so plain bytes would decode to wrong ones or not at all"
    )]
    NotEncoded,
}

impl PayloadRule {
    /// The rule of a channel with this content.
    #[inline]
    #[must_use]
    pub fn of(content: Option<&Content>) -> PayloadRule {
        match content.map(Content::as_str) {
            Some("json") => PayloadRule::Json,
            Some(name) if BINARY_CODECS.contains(&name) || name.contains('+') => PayloadRule::Encoded,
            _ => PayloadRule::Any,
        }
    }

    /// The part of the rule that holds for such a sender.
    #[inline]
    #[must_use]
    pub fn for_sender(self, sends: Sends) -> PayloadRule {
        match (self, sends) {
            (_, Sends::Copies | Sends::UnsortedCopies) | (PayloadRule::Encoded, Sends::Values) => {
                PayloadRule::Any
            }
            _ => self,
        }
    }

    /// Checks a record's payload.
    ///
    /// # Errors
    /// The rule that it breaks.
    #[inline]
    pub fn check(self, record: &RecordRef<'_>) -> Result<(), BrokenRule> {
        match self {
            PayloadRule::Any => Ok(()),
            _ if record.payload.is_empty() && is_deletion(record) => Ok(()),
            PayloadRule::Json if is_strict_json(record.payload) => Ok(()),
            PayloadRule::Json => Err(BrokenRule::NotJson),
            PayloadRule::Encoded => Err(BrokenRule::NotEncoded),
        }
    }
}

impl Rules {
    /// Returns true if every record passes.
    #[inline]
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Rules::default()
    }

    /// The rules that hold for such a sender.
    #[must_use]
    pub fn for_sender(self, sends: Sends) -> Rules {
        let payload = self.payload.for_sender(sends);
        match sends {
            Sends::Bytes | Sends::Values => Rules { payload, ..self },
            Sends::UnsortedCopies => Rules { payload, limits_key: false, ..self },
            Sends::Copies => Rules { payload, limits_key: false, partition: None, ..self },
        }
    }

    /// Checks a record.
    ///
    /// # Errors
    /// The first rule that it breaks.
    pub fn check(&self, record: &RecordRef<'_>) -> Result<(), BrokenRule> {
        match record.key {
            Some(key) => self.check_key(key, record)?,
            None if self.needs_key => return Err(BrokenRule::NoKey),
            None => {}
        }
        self.payload.check(record)
    }

    fn check_key(&self, key: &[u8], record: &RecordRef<'_>) -> Result<(), BrokenRule> {
        if self.needs_key && record.headers.len() > MAX_HEADERS - MOVED_LEN {
            return Err(BrokenRule::LongHeaders);
        }
        // The log may have got such a key before its index.
        if self.limits_key && key.len() > MAX_LOOKUP_KEY && !is_deletion(record) {
            return Err(BrokenRule::LongKey { len: key.len() });
        }
        let Some((own, count)) = self.partition else { return Ok(()) };
        let right = count.of_key(key);
        if right == own { Ok(()) } else { Err(BrokenRule::OtherPartition { right, wrong: own }) }
    }
}

fn is_deletion(record: &RecordRef<'_>) -> bool {
    record.key.is_some() && Headers::decode(record.headers).is_deletion()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{AsRecord, NewRecord};

    fn of_content(name: &str) -> Rules {
        Rules { payload: PayloadRule::of(Some(&Content::new(name).unwrap())), ..Rules::default() }
    }

    // NC-PUB-061
    #[test]
    fn json_is_what_every_reader_can_parse() {
        let check = |payload: &[u8]| of_content("json").check(&RecordRef { payload, ..RecordRef::default() });
        for good in ["1", " \"é\"\n", r#"{"a":[null,-0.5e3]}"#] {
            assert_eq!(check(good.as_bytes()), Ok(()), "{good}");
        }
        for bad in [&b""[..], b"dark", b"1 2", b"[NaN]", b"-inf", b"\"\xff\"", b"\xef\xbb\xbf1"] {
            assert_eq!(check(bad), Err(BrokenRule::NotJson), "{}", bad.escape_ascii());
        }
    }

    // NC-PUB-061
    #[test]
    fn a_deletion_needs_no_value_and_may_have_a_long_key() {
        let deletion = NewRecord::deletion(vec![b'k'; MAX_LOOKUP_KEY + 1]);
        for content in ["json", "postcard"] {
            let rules = Rules { needs_key: true, limits_key: true, ..of_content(content) };
            assert_eq!(rules.check(&deletion.as_record()), Ok(()));
        }
    }

    // NC-PUB-063, NC-PUB-066
    #[test]
    fn the_rule_for_payloads_depends_on_the_sender() {
        let passes = |content| {
            [Sends::Bytes, Sends::Values, Sends::Copies]
                .map(|sends| of_content(content).for_sender(sends).check(&"text".as_record()).is_ok())
        };
        assert_eq!(passes("json"), [false, false, true]);
        for content in ["postcard", "cbor", "messagepack", "json+lz4", "raw+xchacha20poly1305"] {
            assert_eq!(passes(content), [false, true, true], "{content}");
        }
        assert_eq!([passes("raw"), passes("tenths")], [[true; 3]; 2]);
    }
}
