//! Counts and times the records that a system delivers.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, anyhow};
use tokio::runtime::Builder;

use super::case::{Setup, Work};
use super::client::{Summary, now, stop_with};
use super::source::{DUE, LAST, MARK, SENT};

pub struct Sink<'a> {
    setup: &'a Setup,
}

impl Sink<'_> {
    /// Runs the receivers of a measurement, and reports what they got.
    pub fn run(setup: &Setup, receive: impl Fn(&Sink) -> Result<Vec<Tally>>) -> Result<()> {
        // A backlog flows as soon as a receiver subscribes, so the clock has to start before that.
        if setup.work.reads_backlog() {
            stop_with(&())?;
        }
        let mut summary = Summary { began: now(), ..Summary::default() };
        loop {
            for tally in receive(&Sink { setup })? {
                summary.ended = summary.ended.max(tally.ended);
                summary.counts.push(tally.count);
                summary.from_send.extend(tally.from_send);
                summary.from_due.extend(tally.from_due);
            }
            // Reading is faster than writing, so one pass over a backlog can be too short to time.
            if !setup.work.reads_backlog() || Duration::from_nanos(now() - summary.began) >= setup.duration {
                break;
            }
        }
        if setup.work == Work::Channels {
            // A system may spread the channels of its one receiver over several connections.
            summary.counts = vec![summary.counts.iter().sum()];
        }
        stop_with(&summary)
    }

    /// Reports that all receivers have subscribed, and blocks until the measurement starts.
    pub fn ready(&self) -> Result<()> {
        if self.setup.work.reads_backlog() { Ok(()) } else { stop_with(&()) }
    }

    /// Runs async receivers. Many of them use all cores, as those [on threads](on_threads) do.
    pub fn on_tokio(&self, receivers: impl Future<Output = Result<Vec<Tally>>>) -> Result<Vec<Tally>> {
        let mut runtime = if self.setup.receivers() > 1 {
            Builder::new_multi_thread()
        } else {
            Builder::new_current_thread()
        };
        runtime.enable_all().build()?.block_on(receivers)
    }

    /// A tally for a connection that receives this many channels.
    pub fn tally(&self, channels: usize) -> Tally {
        Tally { size: self.setup.size, is_paced: self.setup.is_paced(), open: channels, ..Tally::default() }
    }
}

/// Runs a blocking receiver for each connection, each on a thread of its own.
pub fn on_threads<C: Send>(
    connections: Vec<C>,
    receive: impl Fn(C) -> Result<Tally> + Sync,
) -> Result<Vec<Tally>> {
    std::thread::scope(|scope| {
        let threads: Vec<_> = connections.into_iter().map(|each| scope.spawn(|| receive(each))).collect();
        threads.into_iter().map(|thread| thread.join().map_err(|_| anyhow!("a receiver panicked"))?).collect()
    })
}

/// The records of one connection.
#[derive(Default)]
pub struct Tally {
    size: usize,
    is_paced: bool,
    /// Channels whose last record has not arrived.
    open: usize,
    count: u64,
    ended: u64,
    from_send: Vec<u64>,
    from_due: Vec<u64>,
}

impl Tally {
    #[inline]
    pub fn expects_more(&self) -> bool {
        self.open > 0
    }

    /// Counts a record. Panics if it has the wrong length, which fails the measurement.
    #[inline]
    pub fn add(&mut self, payload: &[u8]) {
        assert!(payload.len() == self.size, "received a record of the wrong length");
        self.count += 1;
        if self.is_paced {
            self.time(payload);
        }
        if payload[LAST] == MARK {
            self.open -= 1;
            self.ended = now();
        }
    }

    fn time(&mut self, payload: &[u8]) {
        let now = now();
        let since =
            |field: Range<usize>| now - u64::from_le_bytes(payload[field].try_into().expect("8 bytes"));
        self.from_send.push(since(SENT));
        self.from_due.push(since(DUE));
    }
}
