//! The headers by which a record says that its sender may have missed lines before it.

use std::borrow::Cow;

use netchan_proto::{Record, Timestamp};

use crate::headers::{AFTER_LOSS, LOST_SINCE};
use crate::time::{self, in_message};

const SECOND: i64 = 1_000_000_000;
/// Nanoseconds by which lost lines may be older or newer than their mark says.
const MARGIN: i64 = 3_600 * SECOND;
/// Nanoseconds for which a logger may hold a line back.
const LAG: i64 = 300 * SECOND;

/// A loss, as the headers of the record after it describe it.
#[derive(Debug)]
#[doc(hidden)]
pub struct Loss<'a> {
    record: &'a Record,
    file: &'a [u8],
    /// About when the last line before them was written.
    since: Option<Timestamp>,
}

impl<'a> Loss<'a> {
    /// `None` for any other record.
    #[inline]
    pub fn before(record: &'a Record) -> Option<Loss<'a>> {
        let file = record.headers().get(AFTER_LOSS)?;
        let since =
            record.headers().get(LOST_SINCE).and_then(|time| std::str::from_utf8(time).ok()?.parse().ok());
        // It is the time of a file, and says nothing about a log that was copied or is written late.
        let is_live =
            |since: &Timestamp| record.event_time().is_none_or(|time| time >= since.plus_nanos(-LAG));
        Some(Loss { record, file, since: since.and_then(time::from_jiff).filter(is_live) })
    }

    /// Returns whether lost lines may have been written in this range of time, which `is_of_events` or of sending.
    pub fn may_be_in(&self, from: Option<Timestamp>, until: Option<Timestamp>, is_of_events: bool) -> bool {
        // A time from before the gap may be inherited, or that of a late line.
        let is_after_gap =
            |time: &Timestamp| self.since.is_some_and(|since| since.plus_nanos(MARGIN) < *time);
        let event = self.record.event_time().filter(|time| is_of_events && is_after_gap(time));
        let sent = self.record.timestamp;
        let end = event.map_or(sent, |time| time.plus_nanos(MARGIN).min(sent));
        from.is_none_or(|from| from <= end)
            && self.since.zip(until).is_none_or(|(since, until)| since.plus_nanos(-MARGIN) <= until)
    }

    pub fn file(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self.file)
    }

    /// Says which lines may be missing.
    pub fn text(&self) -> String {
        let Loss { record, since, .. } = self;
        let in_seconds = |time: Timestamp| in_message(Timestamp(time.0 / SECOND * SECOND));
        let until = record
            .event_time()
            .filter(|time| *since < Some(*time))
            .unwrap_or(record.timestamp)
            .min(record.timestamp);
        let since = since.map(|time| format!("after about {} and ", in_seconds(time))).unwrap_or_default();
        format!(
            "lines of {} may be missing before offset {} (written {since}before {})",
            self.file(),
            record.offset,
            in_seconds(until.plus_nanos(SECOND))
        )
    }
}
