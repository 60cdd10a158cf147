//! Record headers with a common meaning: `event-time`, `content-type` (spec/16-values.md), `deadline`, `call` and
//! `job-delay` (spec/23-workers.md), and `netchan-deleted` and `netchan-moved` (spec/33-keys.md).
//!
//! Nodes store and forward them like any other header.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest, Sha256};
use twox_hash::XxHash64;

use super::borrowed::BorrowedRecord;
use super::record::{Headers, NewRecord, Record};
use crate::types::Timestamp;

/// The header for the time of the event that a record describes, if that differs from the record's timestamp.
pub const EVENT_TIME: &str = "event-time";
/// The header for the time until which a caller waits for the result of a job.
pub const DEADLINE: &str = "deadline";
/// The header that tells apart the jobs of callers; see [`CallId`].
pub const CALL: &str = "call";
/// The header for the milliseconds after a record's timestamp at which its job is due.
pub const JOB_DELAY: &str = "job-delay";
/// The headers that the node puts before those of a dead job. A delay after all three is one that the job has had.
const DEAD_LABELS: [&str; 3] = ["job", "attempts", "reason"];
/// The header for the payload's MIME type.
pub const CONTENT_TYPE: &str = "content-type";
/// The header with a hash of the fields of a postcard value. Its name is short, since each such record has it.
pub const SHAPE: &str = "nc-shape";

/// The header of a record that deletes its key. Its value means nothing.
pub const DELETED: &str = "netchan-deleted";
/// The last header of a record that was moved by the cleaning of its channel. It has the record's original time.
pub const MOVED: &str = "netchan-moved";

/// Which call a job belongs to: the value of its header [`CALL`].
///
/// ```
/// use netchan_proto::batch::known_headers::CallId;
/// let call = CallId { caller: 0x2a, number: 7 };
/// assert_eq!(call.to_string(), "000000000000002a-7");
/// assert_eq!("000000000000002a-7".parse(), Ok(call));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId {
    /// A random number of the caller. A stored job has a hash in its place.
    pub caller: u64,
    /// The caller's number for the call.
    pub number: u64,
}

impl CallId {
    /// The header's value in a stored job, from which readers cannot learn the caller's number (NC-WRK-055).
    #[doc(hidden)]
    #[must_use]
    pub fn concealed(self) -> String {
        let [a, b, c, d, e, f, g, h, ..]: [u8; 32] = Sha256::digest(self.to_string()).into();
        // One digit less than a caller sends, so that nobody can send the stored value.
        format!("{:015x}-{}", u64::from_be_bytes([a, b, c, d, e, f, g, h]) >> 4, self.number)
    }
}

impl fmt::Display for CallId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{}", self.caller, self.number)
    }
}

/// The text is not a [`CallId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this does not identify a call")]
pub struct InvalidCallId;

impl FromStr for CallId {
    type Err = InvalidCallId;

    fn from_str(text: &str) -> Result<CallId, InvalidCallId> {
        let (caller, number) = text.split_once('-').ok_or(InvalidCallId)?;
        let caller = u64::from_str_radix(caller, 16).map_err(|_| InvalidCallId)?;
        Ok(CallId { caller, number: number.parse().map_err(|_| InvalidCallId)? })
    }
}

impl NewRecord {
    /// A record that deletes `key`: lookups then find neither it nor the key's earlier records. Receivers get it like any other.
    ///
    /// ```
    /// use netchan_proto::NewRecord;
    /// assert!(NewRecord::deletion("ann").headers().is_deletion());
    /// ```
    #[must_use]
    pub fn deletion(key: impl Into<Bytes>) -> NewRecord {
        NewRecord::default().key(key).header(DELETED, "")
    }

    /// Sets the header [`EVENT_TIME`]: when the event that the record describes happened. The log adds its
    /// own timestamp in any case. Filters can use the header: `header.event-time >= 2026-01-01T00:00:00Z`.
    ///
    /// ```
    /// use netchan_proto::{AsRecord, NewRecord, Timestamp};
    /// let record = NewRecord::new("21.5").event_time(Timestamp(0)).content_type("text/plain");
    /// assert_eq!(record.headers().event_time(), Some(Timestamp(0)));
    /// assert_eq!(record.headers().content_type(), Some("text/plain"));
    /// ```
    #[must_use]
    pub fn event_time(self, time: Timestamp) -> NewRecord {
        self.header(EVENT_TIME, time.to_rfc3339())
    }

    /// Sets the header [`JOB_DELAY`]: workers get the job this long after the log has taken it. Receivers get it at once.
    /// To put a dead job back with a delay, call this after copying its headers.
    #[must_use]
    pub fn delay(self, delay: Duration) -> NewRecord {
        self.delay_header(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX).to_string())
    }

    /// Adds the header [`JOB_DELAY`] with this value, at a place where it has an effect.
    #[doc(hidden)]
    #[must_use]
    pub fn delay_header(self, value: impl AsRef<[u8]>) -> NewRecord {
        if self.headers().is_of_dead_job() {
            self.first_header(JOB_DELAY, value)
        } else {
            self.header(JOB_DELAY, value)
        }
    }

    /// Sets the header [`CONTENT_TYPE`], a MIME type such as `application/json`. It is not validated.
    #[must_use]
    pub fn content_type(self, content_type: &str) -> NewRecord {
        self.header(CONTENT_TYPE, content_type)
    }
}

impl<'a> Headers<'a> {
    /// Returns true if there is a header [`DELETED`].
    #[must_use]
    pub fn is_deletion(&self) -> bool {
        self.get(DELETED).is_some()
    }

    fn first_time(&self) -> Option<Timestamp> {
        std::str::from_utf8(self.get(MOVED)?).ok().and_then(Timestamp::from_rfc3339)
    }

    /// The time in the first [`DEADLINE`] header. `None` if there is none or it is not a valid time.
    #[must_use]
    pub fn deadline(&self) -> Option<Timestamp> {
        std::str::from_utf8(self.get(DEADLINE)?).ok().and_then(Timestamp::from_rfc3339)
    }

    /// The time in the first [`JOB_DELAY`] header. `None` if there is none, if it is not a number, or if it is the former delay of a dead job.
    #[must_use]
    pub fn delay(&self) -> Option<Duration> {
        let millis = self.get(JOB_DELAY)?;
        if self.is_of_dead_job() {
            return None;
        }
        std::str::from_utf8(millis).ok()?.parse().ok().map(Duration::from_millis)
    }

    /// Returns true if these are the headers of a dead job that has got no new delay (NC-WRK-086).
    #[doc(hidden)]
    #[must_use]
    pub fn is_of_dead_job(&self) -> bool {
        let before_delay = self.clone().map(|(name, _)| name).take_while(|name| *name != JOB_DELAY);
        DEAD_LABELS.iter().all(|label| before_delay.clone().any(|name| name == *label))
    }

    /// The call in the first [`CALL`] header. `None` if there is none, or it has another meaning.
    #[must_use]
    pub fn call(&self) -> Option<CallId> {
        std::str::from_utf8(self.get(CALL)?).ok()?.parse().ok()
    }

    /// The time in the first [`EVENT_TIME`] header. `None` if there is none or it is not a valid time
    /// ([`Timestamp::from_rfc3339`]).
    #[must_use]
    pub fn event_time(&self) -> Option<Timestamp> {
        std::str::from_utf8(self.get(EVENT_TIME)?).ok().and_then(Timestamp::from_rfc3339)
    }

    /// The MIME type in the first [`CONTENT_TYPE`] header. `None` if there is none or it is not UTF-8.
    #[must_use]
    pub fn content_type(&self) -> Option<&'a str> {
        std::str::from_utf8(self.get(CONTENT_TYPE)?).ok()
    }
}

/// The effect of a record on its key. Code that keeps values matches on this, so that it has to decide on deletions and moves too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Effect {
    /// It is a new value, or has no key.
    Value,
    /// It repeats a value that was first stored at this time. That is news only to a reader that has missed the original.
    Move(Timestamp),
    /// It deletes the key, and has no value.
    Deletion,
}

impl Effect {
    fn of(has_key: bool, headers: Headers<'_>) -> Effect {
        if has_key && headers.is_deletion() {
            return Effect::Deletion;
        }
        headers.first_time().map_or(Effect::Value, Effect::Move)
    }
}

impl BorrowedRecord<'_> {
    /// The effect of the record on its key.
    #[doc(hidden)]
    #[must_use]
    pub fn effect(&self) -> Effect {
        Effect::of(self.key().is_some(), self.headers())
    }

    /// Tells a value from all others of its key, and stays the same in a move. It is `None` for a deletion.
    ///
    /// The first time alone would not do: a program that changes a value may send its headers back as it has read them.
    #[doc(hidden)]
    #[must_use]
    pub fn value_id(&self) -> Option<u64> {
        let first_time = match self.effect() {
            Effect::Value => self.timestamp,
            Effect::Move(first_time) => first_time,
            Effect::Deletion => return None,
        };
        let headers = self.headers().filter(|(name, _)| *name != MOVED);
        let parts = headers.flat_map(|(name, value)| [name.as_bytes(), value]).chain([self.payload]);
        Some(parts.fold(first_time.0.cast_unsigned(), XxHash64::oneshot))
    }
}

impl Record {
    /// The effect of the record on its key.
    #[doc(hidden)]
    #[must_use]
    pub fn effect(&self) -> Effect {
        Effect::of(self.key().is_some(), self.headers())
    }

    /// Returns true if the record [deletes its key](NewRecord::deletion).
    #[must_use]
    pub fn is_deletion(&self) -> bool {
        self.key().is_some() && self.headers().is_deletion()
    }

    /// The time at which the log first took the record. It is earlier than [`timestamp`](Record::timestamp) if a channel that keeps only
    /// the [latest](crate::Keys::Latest) records has moved it.
    #[must_use]
    pub fn first_timestamp(&self) -> Timestamp {
        self.headers().first_time().unwrap_or(self.timestamp)
    }

    /// The time of the event that the record describes, if its sender set it ([`NewRecord::event_time`]).
    /// `None` if the header is missing or invalid. The log's own time is [`timestamp`](Record::timestamp).
    #[must_use]
    pub fn event_time(&self) -> Option<Timestamp> {
        self.headers().event_time()
    }

    /// The payload's MIME type, if its sender set it ([`NewRecord::content_type`]). `None` if the header is
    /// missing or not UTF-8.
    #[must_use]
    pub fn content_type(&self) -> Option<&str> {
        self.headers().content_type()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::batch::record::AsRecord;

    fn headers(record: &NewRecord) -> Headers<'_> {
        Headers::decode(record.as_record().headers)
    }

    // NC-VAL-013, NC-VAL-014
    #[test]
    fn event_time_and_content_type_are_encoded_as_headers() {
        let record = NewRecord::new("").event_time(Timestamp(1)).content_type("application/json");
        let found: Vec<_> = headers(&record).collect();
        let time = &b"1970-01-01T00:00:00.000000001Z"[..];
        assert_eq!(found, [("event-time", time), ("content-type", &b"application/json"[..])]);
        for (nanos, text) in [
            (i64::MIN, "1677-09-21T00:12:43.145224192Z"),
            (-1, "1969-12-31T23:59:59.999999999Z"),
            (951_782_400_000_000_000, "2000-02-29T00:00:00.000000000Z"),
            (i64::MAX, "2262-04-11T23:47:16.854775807Z"),
        ] {
            assert_eq!(Timestamp(nanos).to_rfc3339(), text);
        }
    }

    // NC-VAL-015
    #[test]
    fn only_the_first_header_counts_and_an_invalid_one_is_ignored() {
        for (text, expected) in [
            ("2026-01-01T01:00:00.5+01:00", Some(1_767_225_600_500_000_000)),
            ("2026-01-01t00:00:00z", Some(1_767_225_600_000_000_000)),
            ("2262-04-11T23:47:16.854775807Z", Some(i64::MAX)),
            ("2262-04-11T23:47:16.854775808Z", None),
            ("1677-09-21T00:12:43.145224191Z", None),
            ("9999-01-01T00:00:00Z", None),
            ("2026-01-01", None),
            ("2026-01-01T00:00:00", None),
            ("2026-01-01T00:00:00Z ", None),
            ("1767225600", None),
            ("", None),
        ] {
            let record = NewRecord::new("").header(EVENT_TIME, text).event_time(Timestamp(7));
            assert_eq!(headers(&record).event_time(), expected.map(Timestamp), "{text:?}");
        }
        let record =
            NewRecord::new("").header(EVENT_TIME, [0xff]).header(CONTENT_TYPE, [0xff]).content_type("b");
        assert_eq!((headers(&record).event_time(), headers(&record).content_type()), (None, None));
        let record = NewRecord::new("").content_type("a").content_type("b");
        assert_eq!(headers(&record).content_type(), Some("a"));
        assert_eq!(headers(&NewRecord::new("")).event_time(), None);
    }

    proptest! {
        // NC-VAL-014, NC-VAL-015
        #[test]
        fn formatted_times_can_be_parsed(nanos: i64) {
            let text = Timestamp(nanos).to_rfc3339();
            prop_assert_eq!(text.len(), 30);
            prop_assert_eq!(Timestamp::from_rfc3339(&text), Some(Timestamp(nanos)));
        }

        // NC-VAL-014: one form, so that texts are in the order of their times
        #[test]
        fn texts_sort_like_their_times(a: i64, b: i64) {
            let (first, second) = (Timestamp(a).to_rfc3339(), Timestamp(b).to_rfc3339());
            prop_assert_eq!(a.cmp(&b), first.cmp(&second));
        }
    }
}
