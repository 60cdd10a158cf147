//! Fuzz targets: functions that take any bytes and must not panic.
//!
//! `fuzz/run` runs them with libFuzzer; `fuzz/tests/replay.rs` replays the committed corpora in every test
//! run.

mod bucket;
mod connection;
mod csv;
mod filter;
mod formats;
mod jobs;
mod members;
mod pattern;
mod recovery;
mod subscription;

pub use bucket::bucket;
pub use connection::{connection, handshake};
pub use csv::csv;
pub use filter::filter;
pub use formats::{batch, batch_stream, compressed, frame, message};
pub use jobs::{group, job_messages};
pub use members::members;
pub use pattern::pattern;
pub use recovery::recovery;
pub use subscription::subscription;

/// The name of a target, which is also the folder of its corpus, and its function.
pub type Target = (&'static str, fn(&[u8]));

/// All targets.
pub const TARGETS: &[Target] = &[
    ("frame", frame),
    ("message", message),
    ("batch", batch),
    ("compressed", compressed),
    ("batch_stream", batch_stream),
    ("connection", connection),
    ("handshake", handshake),
    ("subscription", subscription),
    ("recovery", recovery),
    ("filter", filter),
    ("pattern", pattern),
    ("members", members),
    ("job_messages", job_messages),
    ("group", group),
    ("csv", csv),
    ("bucket", bucket),
];

/// An input that is read as a list of numbers and byte strings. After its end, all of them are zero or empty.
#[derive(Debug)]
pub(crate) struct Operations<'a> {
    rest: &'a [u8],
}

impl<'a> Operations<'a> {
    pub(crate) fn new(rest: &'a [u8]) -> Operations<'a> {
        Operations { rest }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(crate) fn byte(&mut self) -> u8 {
        self.bytes(1).first().copied().unwrap_or(0)
    }

    pub(crate) fn word(&mut self) -> u16 {
        u16::from(self.byte()) | u16::from(self.byte()) << 8
    }

    pub(crate) fn long(&mut self) -> u64 {
        (0..8).fold(0, |long, index| long | u64::from(self.byte()) << (8 * index))
    }

    pub(crate) fn bytes(&mut self, count: usize) -> &'a [u8] {
        let (taken, rest) = self.rest.split_at(count.min(self.rest.len()));
        self.rest = rest;
        taken
    }
}
