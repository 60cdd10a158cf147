//! The counters of a node (spec/13-status.md).
//!
//! The number of a counter is never reused for another meaning. Receivers skip unknown numbers.

use std::fmt;
use std::time::Duration;

use nom::number::complete::{le_u16, le_u64};

use super::parse::{Parsed, Put, invalid};
use crate::limits::MAX_COUNTERS;

/// Whether a value only increases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CounterKind {
    /// A total since the node was started. It only increases.
    Counter,
    /// A current value.
    Gauge,
}

impl fmt::Display for CounterKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            CounterKind::Counter => "counter",
            CounterKind::Gauge => "gauge",
        })
    }
}

/// The unit of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum CounterUnit {
    /// A number of events or things.
    Count,
    /// Bytes.
    Bytes,
    /// Nanoseconds.
    Nanos,
}

impl fmt::Display for CounterUnit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            CounterUnit::Count => "count",
            CounterUnit::Bytes => "bytes",
            CounterUnit::Nanos => "ns",
        })
    }
}

/// A counter of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Counter(u16);

macro_rules! counters {
    ($($name:ident $small:ident = $number:literal, $kind:ident, $unit:ident, $meaning:literal;)*) => {
        impl Counter {
            $(#[doc = $meaning] pub const $name: Counter = Counter($number);)*

            /// All counters, ordered by number.
            pub const ALL: &'static [Counter] = &[$(Counter($number),)*];

            /// The counter with this number.
            #[must_use]
            pub const fn from_number(number: u16) -> Option<Counter> {
                match number {
                    $($number => Some(Counter($number)),)*
                    _ => None,
                }
            }

            const fn entry(self) -> (&'static str, CounterKind, CounterUnit, &'static str) {
                match self.0 {
                    $($number => (stringify!($small), CounterKind::$kind, CounterUnit::$unit, $meaning),)*
                    _ => ("", CounterKind::Gauge, CounterUnit::Count, ""), // unreachable: every constant has an entry
                }
            }
        }

        /// One method for each counter. It returns `None` if the node did not report it.
        impl Counters {
            $(
                #[doc = $meaning]
                #[must_use]
                pub fn $small(&self) -> Option<u64> {
                    self.get(Counter::$name)
                }
            )*
        }
    };
}

counters! {
    CONNECTIONS_OPEN connections_open = 0x0001, Gauge, Count, "Connections that are open.";
    CONNECTIONS_UNPROVEN connections_unproven = 0x0002, Gauge, Count, "Open connections whose handshake is not complete.";
    CONNECTIONS_ACCEPTED connections_accepted = 0x0003, Counter, Count, "Connections accepted.";
    TURNED_AWAY_FULL turned_away_full = 0x0004, Counter, Count, "Connections refused because too many were open.";
    TURNED_AWAY_UNPROVEN turned_away_unproven = 0x0005, Counter, Count, "Connections refused because too many handshakes were in progress.";
    TURNED_AWAY_ADDRESS turned_away_address = 0x0006, Counter, Count, "Connections refused because too many were open from the same address.";
    ACCEPTS_FAILED accepts_failed = 0x0007, Counter, Count, "Failures of the operating system to accept a connection.";
    HANDSHAKES_DONE handshakes_done = 0x0010, Counter, Count, "Handshakes that succeeded.";
    HANDSHAKES_DENIED handshakes_denied = 0x0011, Counter, Count, "Handshakes that failed because of a missing or wrong token or certificate, or for lack of TLS.";
    HANDSHAKES_FOREIGN handshakes_foreign = 0x0012, Counter, Count, "Handshakes that failed because the peer used another protocol or version.";
    HANDSHAKES_LATE handshakes_late = 0x0013, Counter, Count, "Handshakes that timed out.";
    HANDSHAKES_LEFT handshakes_left = 0x0014, Counter, Count, "Handshakes during which the peer closed the connection.";
    PEERS_AT_FAULT peers_at_fault = 0x0018, Counter, Count, "Connections closed after the handshake because the peer violated the protocol or a limit.";
    PEERS_SILENT peers_silent = 0x0019, Counter, Count, "Connections closed after the handshake because the peer stopped answering.";
    READERS readers = 0x0020, Gauge, Count, "Streams that receive from a channel or wait for one.";
    PUBLISHERS publishers = 0x0021, Gauge, Count, "Streams that publish to a channel.";
    READERS_OPENED readers_opened = 0x0022, Counter, Count, "Streams opened to receive from a channel.";
    PUBLISHERS_OPENED publishers_opened = 0x0023, Counter, Count, "Streams opened to publish to a channel.";
    REQUESTS requests = 0x0024, Counter, Count, "Requests received, for example to list or delete channels.";
    REFUSALS refusals = 0x0025, Counter, Count, "Streams and requests answered with an error.";
    GAPS_TOLD gaps_told = 0x0026, Counter, Count, "Gaps reported to receivers.";
    TRUNCATIONS_TOLD truncations_told = 0x0027, Counter, Count, "Roll-backs of a log reported to receivers.";
    BYTES_IN bytes_in = 0x0030, Counter, Bytes, "Bytes received on connections.";
    BYTES_OUT bytes_out = 0x0031, Counter, Bytes, "Bytes sent on connections.";
    FRAMES_IN frames_in = 0x0032, Counter, Count, "Frames received on connections.";
    FRAMES_OUT frames_out = 0x0033, Counter, Count, "Frames sent on connections.";
    RECORDS_APPENDED records_appended = 0x0038, Counter, Count, "Records written to logs, from any source.";
    BYTES_APPENDED bytes_appended = 0x0039, Counter, Bytes, "Bytes of batches written to logs.";
    RECORDS_DELIVERED records_delivered = 0x003A, Counter, Count, "Records sent to receivers.";
    BYTES_DELIVERED bytes_delivered = 0x003B, Counter, Bytes, "Bytes of batches sent to receivers.";
    RECORDS_PUBLISHED records_published = 0x003C, Counter, Count, "Records received from publishers and appended, without duplicates.";
    WRITES writes = 0x0040, Counter, Count, "Writes to logs, each of one or more batches.";
    SYNCS syncs = 0x0041, Counter, Count, "Syncs of logs.";
    SYNC_TIME sync_time = 0x0042, Counter, Nanos, "Total duration of all syncs of logs.";
    LOGS_FAILED logs_failed = 0x0043, Counter, Count, "Logs that failed because of a write or sync error.";
    JOURNAL_ROUNDS journal_rounds = 0x0044, Counter, Count, "Syncs of the commit journal, each of which serves the logs that were due.";
    JOURNAL_CHECKPOINTS journal_checkpoints = 0x0045, Counter, Count, "Checkpoints that have synced the segments with records in the commit journal.";
    DISK_WAIT disk_wait = 0x0046, Gauge, Nanos, "Time for which the oldest unfinished write or sync has been waiting for the disk, in whole seconds.";
    CHANNELS channels = 0x0050, Gauge, Count, "Channels of the node.";
    LOGS_OPEN logs_open = 0x0051, Gauge, Count, "Channels whose log is open.";
    BYTES_ON_DISK bytes_on_disk = 0x0052, Gauge, Bytes, "Disk space used by the channels.";
    VOLUME_FREE volume_free = 0x0053, Gauge, Bytes, "Free bytes on the volume with the data directory.";
    VOLUME_TOTAL volume_total = 0x0054, Gauge, Bytes, "Size of the volume with the data directory.";
    CURSORS cursors = 0x0055, Gauge, Count, "Cursors and groups of existing channels.";
    CURSORS_LIMIT cursors_limit = 0x0056, Gauge, Count, "Limit for the cursors and groups of existing channels.";
    CURSORS_ORPHANED cursors_orphaned = 0x0057, Gauge, Count, "Cursors and groups whose channel does not exist.";
    MEMORY_HELD memory_held = 0x0058, Gauge, Bytes, "Memory used for peers: data read for them and data waiting to be sent.";
    MEMORY_HELD_LIMIT memory_held_limit = 0x0059, Gauge, Bytes, "Limit for the memory used for peers.";
    MEMORY_TAILS memory_tails = 0x005A, Gauge, Bytes, "Memory used to cache the newest batches of logs.";
    MEMORY_TAILS_LIMIT memory_tails_limit = 0x005B, Gauge, Bytes, "Limit for the memory used to cache the newest batches of logs.";
    MEMORY_QUEUED memory_queued = 0x005C, Gauge, Bytes, "Memory used by records that are queued and not yet written.";
    BUCKET_OWNER bucket_owner = 0x0060, Gauge, Count, "1 while the node owns its bucket and serves the channels, otherwise 0.";
    BUCKET_FOLLOWER bucket_follower = 0x0061, Gauge, Count, "1 while the node follows the owner of its bucket, otherwise 0.";
    BUCKET_ERROR bucket_error = 0x0062, Gauge, Count, "1 while the node has an error with its bucket, otherwise 0.";
    BUCKET_LAG bucket_lag = 0x0063, Gauge, Nanos, "Time for which changes have been waiting to be uploaded or fetched.";
    BUCKET_LAG_BYTES bucket_lag_bytes = 0x0064, Gauge, Bytes, "Bytes that are still to be uploaded or fetched.";
    BUCKET_ENTRY bucket_entry = 0x0065, Gauge, Count, "Number of the newest entry of the bucket's chain that the node has.";
    BUCKET_LOCAL bucket_local = 0x0066, Gauge, Bytes, "Bytes of segments on the disk of the bucket owner.";
    BUCKET_EVICTED bucket_evicted = 0x0067, Gauge, Bytes, "Bytes of segments that only the bucket has.";
    BUCKET_UPLOADED bucket_uploaded = 0x0068, Counter, Bytes, "Bytes uploaded to the bucket.";
    BUCKET_FETCHED bucket_fetched = 0x0069, Counter, Bytes, "Bytes fetched from the bucket.";
    BUCKET_JOURNAL_PUTS bucket_journal_puts = 0x006A, Counter, Count, "Entries written to the bucket's chain.";
    BUCKET_REQUESTS bucket_requests = 0x006B, Counter, Count, "Requests to the bucket.";
    BUCKET_FAILURES bucket_failures = 0x006C, Counter, Count, "Requests to the bucket that failed.";
    VOLUME_INODES_FREE volume_inodes_free = 0x0070, Gauge, Count, "Free inodes on the volume with the data directory.";
    VOLUME_INODES_LIMIT volume_inodes_limit = 0x0071, Gauge, Count, "All inodes of the volume with the data directory.";
    CHANNEL_CURSORS_MAX channel_cursors_max = 0x0072, Gauge, Count, "Cursors and groups of the channel that has the most.";
    GROUP_FILL_PERCENT group_fill_percent = 0x0073, Gauge, Count, "Share of its limits for unfinished jobs that the fullest group with workers or callers uses.";
    PATTERN_STREAMS pattern_streams = 0x0074, Gauge, Count, "Streams of patterns that count towards their common limit.";
    PATTERN_STREAMS_LIMIT pattern_streams_limit = 0x0075, Gauge, Count, "Limit for those streams of patterns.";
    STATE_SIZE state_size = 0x0076, Gauge, Bytes, "Size of all cursors and notes, which the node keeps in memory.";
    SYNCS_64US syncs_64us = 0x0100, Counter, Count, "Syncs that took at most 64 microseconds; each of the following counters includes those before it.";
    SYNCS_128US syncs_128us = 0x0101, Counter, Count, "Syncs that took at most 128 microseconds.";
    SYNCS_256US syncs_256us = 0x0102, Counter, Count, "Syncs that took at most 256 microseconds.";
    SYNCS_512US syncs_512us = 0x0103, Counter, Count, "Syncs that took at most 512 microseconds.";
    SYNCS_1MS syncs_1ms = 0x0104, Counter, Count, "Syncs that took at most 1.024 milliseconds.";
    SYNCS_2MS syncs_2ms = 0x0105, Counter, Count, "Syncs that took at most 2.048 milliseconds.";
    SYNCS_4MS syncs_4ms = 0x0106, Counter, Count, "Syncs that took at most 4.096 milliseconds.";
    SYNCS_8MS syncs_8ms = 0x0107, Counter, Count, "Syncs that took at most 8.192 milliseconds.";
    SYNCS_16MS syncs_16ms = 0x0108, Counter, Count, "Syncs that took at most 16.384 milliseconds.";
    SYNCS_33MS syncs_33ms = 0x0109, Counter, Count, "Syncs that took at most 32.768 milliseconds.";
    SYNCS_66MS syncs_66ms = 0x010A, Counter, Count, "Syncs that took at most 65.536 milliseconds.";
    SYNCS_131MS syncs_131ms = 0x010B, Counter, Count, "Syncs that took at most 131.072 milliseconds.";
    SYNCS_262MS syncs_262ms = 0x010C, Counter, Count, "Syncs that took at most 262.144 milliseconds.";
    SYNCS_524MS syncs_524ms = 0x010D, Counter, Count, "Syncs that took at most 524.288 milliseconds.";
    SYNCS_1049MS syncs_1049ms = 0x010E, Counter, Count, "Syncs that took at most 1048.576 milliseconds.";
}

impl Counter {
    /// The counters of the sync duration histogram, each with its upper bound in nanoseconds.
    pub fn sync_steps() -> impl Iterator<Item = (Counter, u64)> {
        let first = Counter::SYNCS_64US.0;
        (0..).zip(first..=Counter::SYNCS_1049MS.0).map(|(step, number)| (Counter(number), 64_000 << step))
    }

    /// The counter's number in frames.
    #[must_use]
    pub fn number(self) -> u16 {
        self.0
    }

    /// The counter's name: lower case letters, digits and underscores.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.entry().0
    }

    /// Whether the counter only increases.
    #[must_use]
    pub fn kind(self) -> CounterKind {
        self.entry().1
    }

    /// The unit.
    #[must_use]
    pub fn unit(self) -> CounterUnit {
        self.entry().2
    }

    /// A description in one sentence.
    #[must_use]
    pub fn meaning(self) -> &'static str {
        self.entry().3
    }
}

/// The values of a node's counters, ordered by [`Counter`].
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Counters(Vec<(Counter, u64)>);

impl Counters {
    /// The value of `counter`; `None` if the node did not report it.
    #[must_use]
    pub fn get(&self, counter: Counter) -> Option<u64> {
        let at = self.0.binary_search_by_key(&counter, |(counter, _)| *counter).ok()?;
        Some(self.0[at].1)
    }

    /// Sets the value of `counter`.
    pub fn set(&mut self, counter: Counter, value: u64) {
        match self.0.binary_search_by_key(&counter, |(counter, _)| *counter) {
            Ok(at) => self.0[at].1 = value,
            Err(at) => self.0.insert(at, (counter, value)),
        }
    }

    /// All reported counters with their values, in order.
    pub fn iter(&self) -> impl Iterator<Item = (Counter, u64)> {
        self.0.iter().copied()
    }

    /// The increase of each counter since `earlier`, and the current gauges. If a value is lower than in
    /// `earlier`, the node was restarted, and all of it counts as increase.
    #[must_use]
    pub fn since(&self, earlier: &Counters) -> Counters {
        let grown = |&(counter, value): &(Counter, u64)| {
            let before = earlier.get(counter).filter(|_| counter.kind() == CounterKind::Counter);
            (counter, value.checked_sub(before.unwrap_or(0)).unwrap_or(value))
        };
        Counters(self.0.iter().map(grown).collect())
    }

    /// An upper bound for the duration of this `share` (0 to 1) of all syncs, rounded up to the histogram's
    /// next step. `None` if there were no syncs or the duration exceeds the last step.
    #[must_use]
    pub fn sync_quantile(&self, share: f64) -> Option<Duration> {
        let syncs = self.get(Counter::SYNCS).filter(|syncs| *syncs > 0)?;
        #[expect(clippy::cast_precision_loss)] // a share does not need to be exact
        let within = |counter| self.get(counter).is_some_and(|count| count as f64 >= syncs as f64 * share);
        let step = Counter::sync_steps().find(|(counter, _)| within(*counter));
        step.map(|(_, nanos)| Duration::from_nanos(nanos))
    }

    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Counters> {
        let (mut input, count) = le_u16(input)?;
        if usize::from(count) > MAX_COUNTERS {
            return invalid("count");
        }
        let mut counters = Vec::with_capacity(usize::from(count).min(input.len() / 10));
        let mut last = None;
        for _ in 0..count {
            let (number, value);
            (input, number) = le_u16(input)?;
            (input, value) = le_u64(input)?;
            if last.replace(number).is_some_and(|last| last >= number) {
                return invalid("order");
            }
            counters.extend(Counter::from_number(number).map(|counter| (counter, value)));
        }
        Ok((input, Counters(counters)))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.u16(u16::try_from(self.0.len()).unwrap_or(u16::MAX)); // there are at most MAX_COUNTERS
        for (counter, value) in &self.0 {
            out.u16(counter.0);
            out.u64(*value);
        }
    }
}

impl FromIterator<(Counter, u64)> for Counters {
    fn from_iter<I: IntoIterator<Item = (Counter, u64)>>(counters: I) -> Counters {
        let mut all = Counters::default();
        counters.into_iter().for_each(|(counter, value)| all.set(counter, value));
        all
    }
}

impl fmt::Debug for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl fmt::Display for Counter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Debug for Counter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
