//! The limits that a user can set on what peers use.

use netchan_proto::limits::{MAX_CONNECTIONS, MAX_HANDSHAKES, MAX_MEMORY, MAX_NODE_JOBS, MAX_PER_ADDRESS};

use crate::error::{Error, ErrorKind};

/// A connection gets an eighth of the free memory, which must hold a frame.
const MIN_MEMORY: usize = 1 << 20;

/// Limits on what all peers of a node together may use (spec/12-limits.md). The defaults suit a node that can spare some
/// tens of MiB for its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Connections at once. Those through the socket in the data directory are counted apart, up to the same number, so
    /// that remote peers cannot keep out programs on this machine. Default 4096.
    pub connections: usize,
    /// Connections at once whose handshake is not done. One more closes the oldest of them. Default 256.
    pub unproven: usize,
    /// Connections at once from one address. Default 2048.
    pub per_address: usize,
    /// Bytes that connections hold, beyond 8 KiB each: their streams, what was received and is not in a log yet, and what
    /// was read for them and is not sent yet. Batches larger than any window may add 16 MiB. Default 16 MiB.
    pub memory: usize,
    /// Disk jobs that run for peers at once. Each runs on a thread that keeps some memory. Default 8.
    pub jobs: usize,
}

impl Limits {
    /// Refuses values with which a node could not serve.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let Limits { connections, unproven, per_address, memory, jobs } = *self;
        for (name, value, least) in [
            ("connections", connections, 1),
            ("unproven", unproven, 1),
            ("per_address", per_address, 1),
            ("memory", memory, MIN_MEMORY),
            ("jobs", jobs, 1),
        ] {
            if value < least {
                let what = format!("the limit `{name}` is {value}, but must be at least {least}");
                return Err(Error::new(ErrorKind::Config, what));
            }
        }
        Ok(())
    }
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            connections: MAX_CONNECTIONS,
            unproven: MAX_HANDSHAKES,
            per_address: MAX_PER_ADDRESS,
            memory: MAX_MEMORY,
            jobs: MAX_NODE_JOBS,
        }
    }
}
