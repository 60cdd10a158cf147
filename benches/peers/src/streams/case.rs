//! The work that each system does.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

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

#[derive(Serialize)]
pub struct Case {
    pub title: &'static str,
    pub work: Work,
    /// Bytes of a payload.
    pub size: usize,
    /// Records a second, if the sender is paced.
    pub pace: Option<u64>,
}

pub const CASES: &[Case] = &[
    Case { title: "Stream, 100 B", work: Work::Stream, size: 100, pace: None },
    Case { title: "Stream, 1 KiB", work: Work::Stream, size: 1024, pace: None },
    Case { title: "Publish, 100 B", work: Work::Publish, size: 100, pace: None },
    Case { title: "Publish, 1 KiB", work: Work::Publish, size: 1024, pace: None },
    Case { title: "Catch-up, 100 B", work: Work::CatchUp, size: 100, pace: None },
    Case { title: "Catch-up, 1 KiB", work: Work::CatchUp, size: 1024, pace: None },
    Case { title: "Delay at 1,000 records/s, 100 B", work: Work::Delay, size: 100, pace: Some(1000) },
    Case { title: "Delay at 10,000 records/s, 100 B", work: Work::Delay, size: 100, pace: Some(10_000) },
    Case { title: "100 receivers together, 100 B", work: Work::FanOut, size: 100, pace: None },
    Case { title: "1,000 channels together, 100 B", work: Work::Channels, size: 100, pace: None },
    Case { title: "Examined by a filter that passes 1 %, 100 B", work: Work::Filter, size: 100, pace: None },
];

/// The parameters of one measurement, which sender and receiver share.
#[derive(Clone, Serialize, Deserialize)]
pub struct Setup {
    pub work: Work,
    pub size: usize,
    pub pace: Option<u64>,
    pub duration: Duration,
    /// If set, the sender stops after this many records, and not after `duration`.
    pub records: Option<u64>,
    /// The server's address. In a system without a server the sender listens on it.
    pub address: SocketAddr,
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
