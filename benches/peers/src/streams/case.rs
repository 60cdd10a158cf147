//! The work that each system does.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The key of each record in [`Variant::Keys`].
pub const KEY: &[u8] = b"12345678";
/// The key that a filter passes.
pub const WANTED_KEY: usize = 42;
/// The longest time for which a backlog is sent, or delays are measured. Neither depends on writeback.
pub const SHORT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Work {
    /// Send and receive at once
    Stream,
    /// Send without a receiver, until all records are acknowledged
    Publish,
    /// Receive stored records
    CatchUp,
    /// Time each record at an even rate
    Delay,
    /// Stream to 100 receivers of one channel
    FanOut,
    /// Stream through 1,000 channels in rotation
    Channels,
    /// Catch up with a filter that passes one key of 100
    Filter,
}

impl Work {
    /// True if the receiver starts after the sender has finished.
    pub fn reads_backlog(self) -> bool {
        matches!(self, Work::CatchUp | Work::Filter)
    }

    pub fn needs_storage(self) -> bool {
        self == Work::Publish || self.reads_backlog()
    }
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Variant {
    /// Records without keys, over loopback
    Plain,
    /// Each record has a key of 8 bytes
    Keys,
    /// The receiver is 50 ms away, or the sender if there is no receiver
    Distant,
}

#[derive(Serialize)]
pub struct Case {
    pub title: &'static str,
    pub work: Work,
    pub variant: Variant,
    /// Bytes of a payload.
    pub size: usize,
    /// Records a second, if the sender is paced.
    pub pace: Option<u64>,
}

impl Case {
    const fn new(title: &'static str, work: Work, size: usize) -> Case {
        Case { title, work, variant: Variant::Plain, size, pace: None }
    }

    /// True if the sender can be so much faster than the receivers that it must not send for the whole duration.
    pub fn needs_calibration(&self) -> bool {
        self.work == Work::FanOut || (self.work, self.variant) == (Work::Stream, Variant::Distant)
    }
}

pub const CASES: &[Case] = &[
    Case::new("Stream, 100 B", Work::Stream, 100),
    Case { variant: Variant::Keys, ..Case::new("Stream, 100 B with keys", Work::Stream, 100) },
    Case::new("Stream, 1 KiB", Work::Stream, 1024),
    Case { variant: Variant::Distant, ..Case::new("Stream at 50 ms, 1 KiB", Work::Stream, 1024) },
    Case::new("Publish, 100 B", Work::Publish, 100),
    Case::new("Publish, 1 KiB", Work::Publish, 1024),
    Case { variant: Variant::Distant, ..Case::new("Publish at 50 ms, 1 KiB", Work::Publish, 1024) },
    Case::new("Catch-up, 100 B", Work::CatchUp, 100),
    Case { variant: Variant::Keys, ..Case::new("Catch-up, 100 B with keys", Work::CatchUp, 100) },
    Case::new("Catch-up, 1 KiB", Work::CatchUp, 1024),
    Case { pace: Some(1000), ..Case::new("Delay at 1,000 records/s, 100 B", Work::Delay, 100) },
    Case { pace: Some(10_000), ..Case::new("Delay at 10,000 records/s, 100 B", Work::Delay, 100) },
    Case::new("100 receivers together, 100 B", Work::FanOut, 100),
    Case::new("1,000 channels together, 100 B", Work::Channels, 100),
    Case::new("Examined by a filter that passes 1 %, 100 B", Work::Filter, 100),
];

/// The parameters of one measurement, which sender and receiver share.
#[derive(Clone, Serialize, Deserialize)]
pub struct Setup {
    pub work: Work,
    pub variant: Variant,
    pub size: usize,
    pub pace: Option<u64>,
    pub duration: Duration,
    /// If set, the sender stops after this many records, and not after `duration`.
    pub records: Option<u64>,
    /// The server's address. In a system without a server the sender listens on it.
    pub address: SocketAddr,
    /// Set if `address` is that of a proxy: where that connects to.
    pub behind_proxy: Option<SocketAddr>,
    /// The sender's directory. It is empty, except that many channels remain from round to round.
    pub dir: PathBuf,
}

impl Setup {
    pub fn sending_time(&self) -> Duration {
        if self.work.reads_backlog() { self.duration.min(SHORT) } else { self.duration }
    }

    /// Each receiver has a connection of its own.
    pub fn receivers(&self) -> usize {
        if self.work == Work::FanOut { 100 } else { 1 }
    }

    pub fn channels(&self) -> usize {
        if self.work == Work::Channels { 1000 } else { 1 }
    }

    pub fn keys(&self) -> usize {
        if self.work == Work::Filter { 100 } else { 1 }
    }

    /// The sender rotates through this many topics: the channels, or the keys of the only channel.
    pub fn topics(&self) -> usize {
        self.channels() * self.keys()
    }

    /// True if each record must leave at once, without waiting for a batch to fill.
    pub fn is_paced(&self) -> bool {
        self.pace.is_some()
    }

    /// The most unacknowledged records, for a system that is fastest with `at_full_rate`. A paced sender reads its
    /// acknowledgements sooner, so that they do not fill the socket's buffer.
    pub fn window(&self, at_full_rate: usize) -> usize {
        if self.is_paced() { 256 } else { at_full_rate }
    }
}
