//! Fuzz targets: functions that take any bytes and must not panic.
//!
//! `fuzz/run` runs them with libFuzzer; `fuzz/tests/replay.rs` replays the committed corpora in every test
//! run.

mod address;
mod bucket;
mod commit_journal;
mod connection;
mod csv;
mod encoding;
mod files;
mod filter;
mod formats;
mod http;
mod jobs;
mod json;
mod key_file;
mod members;
mod pattern;
mod pipes;
mod position;
mod publishing;
mod recovery;
mod relay;
mod retirement;
mod subscription;
mod template;
mod time;
mod tls;

use std::borrow::Cow;
use std::io::{self, Read};

pub use address::address;
pub use bucket::bucket;
pub use commit_journal::commit_journal;
pub use connection::{connection, handshake};
pub use csv::csv;
pub use encoding::encoding;
pub use files::{file_alignment, file_journal};
pub use filter::filter;
pub use formats::{batch, batch_stream, compressed, frame, message};
pub use http::{http_access, http_head, http_protocol, http_records};
pub use jobs::{group, job_messages};
pub use json::json_fields;
pub use key_file::key_file;
pub use members::members;
pub use pattern::pattern;
pub use position::position_file;
pub use publishing::publishing;
pub use recovery::recovery;
pub use relay::relay;
pub use retirement::retirement;
pub use subscription::subscription;
pub use template::template;
pub use time::time_formats;
pub use tls::tls_detection;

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
    ("publishing", publishing),
    ("recovery", recovery),
    ("key_file", key_file),
    ("commit_journal", commit_journal),
    ("filter", filter),
    ("pattern", pattern),
    ("members", members),
    ("job_messages", job_messages),
    ("group", group),
    ("csv", csv),
    ("bucket", bucket),
    ("json_fields", json_fields),
    ("encoding", encoding),
    ("time_formats", time_formats),
    ("template", template),
    ("position_file", position_file),
    ("retirement", retirement),
    ("file_journal", file_journal),
    ("file_alignment", file_alignment),
    ("address", address),
    ("relay", relay),
    ("tls_detection", tls_detection),
    ("http_access", http_access),
    ("http_head", http_head),
    ("http_protocol", http_protocol),
    ("http_records", http_records),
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

    pub(crate) fn rest(&mut self) -> &'a [u8] {
        self.bytes(usize::MAX)
    }

    /// The size of reads, from 1 to 256.
    pub(crate) fn step(&mut self) -> usize {
        usize::from(self.byte()) + 1
    }

    /// The text up to the next newline, which is dropped.
    pub(crate) fn line(&mut self) -> Cow<'a, str> {
        String::from_utf8_lossy(self.raw_line())
    }

    pub(crate) fn raw_line(&mut self) -> &'a [u8] {
        let line = self.bytes(self.rest.iter().take_while(|byte| **byte != b'\n').count());
        self.byte();
        line
    }
}

/// A reader that gives at most so many bytes at a time.
pub(crate) struct Trickle<R>(R, usize);

impl<R: Read> Read for Trickle<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let most = into.len().min(self.1);
        self.0.read(&mut into[..most])
    }
}
