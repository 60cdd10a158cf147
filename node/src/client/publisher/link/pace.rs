//! The three rates of a link: of its data, of its control frames, and of probes to a node that refuses records.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use netchan_proto::Instant;
use netchan_proto::conn::Connection;
use netchan_proto::limits::{BACKOFF_MAX, MAX_CONTROL_RATE, MAX_DATA};

/// The data of this time may be on its way. A request, or a record of a quiet publisher, waits behind it.
const FLIGHT_TIME: Duration = Duration::from_secs(2);
/// More than one frame, so that the link stays busy while a PING is answered.
const MIN_FLIGHT: usize = MAX_DATA * 3 / 2;
const MAX_FLIGHT: usize = 64 << 20;

/// Keeps data out of the buffers of a slow link. PING confirms what has arrived: a channel that stalls acknowledges nothing.
#[derive(Debug, Default)]
pub(super) struct Pacer {
    /// The bytes that were last confirmed within [`FLIGHT_TIME`].
    measured: usize,
    unconfirmed: usize,
    /// The part of those that the next PONG confirms.
    asked: Option<usize>,
    /// The time since which they are on their way.
    since: Instant,
}

impl Pacer {
    pub(super) fn on_sent(&mut self, bytes: usize, now: Instant) {
        if self.unconfirmed == 0 {
            self.since = now;
        }
        self.unconfirmed += bytes;
    }

    pub(super) fn has_room(&mut self, connection: &mut Connection, now: Instant) -> bool {
        self.take_pong(connection, now);
        let window = self.measured.clamp(MIN_FLIGHT, MAX_FLIGHT);
        if self.unconfirmed >= window / 2 {
            self.confirm(connection, now);
        }
        self.unconfirmed < window
    }

    /// Makes sure that a PONG is due.
    pub(super) fn confirm(&mut self, connection: &mut Connection, now: Instant) {
        self.take_pong(connection, now);
        if self.asked.is_none() {
            self.asked = Some(self.unconfirmed);
            connection.ping(now);
        }
    }

    fn take_pong(&mut self, connection: &Connection, now: Instant) {
        if let Some(bytes) = self.asked.take_if(|_| !connection.awaits_pong()) {
            let measured = bytes as u128 * FLIGHT_TIME.as_nanos() / now.since(self.since).as_nanos().max(1);
            self.measured = usize::try_from(measured).unwrap_or(usize::MAX);
            (self.unconfirmed, self.since) = (self.unconfirmed - bytes, now);
        }
    }
}

/// The nanoseconds between two control frames at four fifths of a node's limit.
const CONTROL_GAP: u64 = 1_250_000_000 / MAX_CONTROL_RATE as u64;
/// The time of half the burst that a node allows. The other half is for frames that the network has bunched.
const CONTROL_BURST: Duration = Duration::from_millis(2500);

/// The time by which all control frames so far would have been sent at their rate. Only the link changes it.
#[derive(Debug, Default)]
pub(super) struct ControlRate(AtomicU64);

impl ControlRate {
    pub(super) fn count(&self, frames: u32, now: Instant) {
        if frames > 0 {
            self.0.store(now.plus(self.lead(now)).0 + u64::from(frames) * CONTROL_GAP, Ordering::Relaxed);
        }
    }

    fn lead(&self, now: Instant) -> Duration {
        Instant(self.0.load(Ordering::Relaxed)).since(now)
    }

    pub(super) fn paused_until(&self, now: Instant) -> Option<Instant> {
        Some(now.plus(self.lead(now).saturating_sub(CONTROL_BURST))).filter(|until| *until > now)
    }

    /// Returns true if newcomers should take another link.
    pub(super) fn is_busy(&self, now: Instant) -> bool {
        self.lead(now) > CONTROL_BURST / 2
    }
}

/// The pause for each byte of a refused probe, which makes 6 KB a minute.
const PAUSE_PER_BYTE: Duration = Duration::from_millis(10);
/// About the bytes of the frames before a probe's record.
const PROBE_FRAMES: usize = 256;
const MAX_PROBE_PAUSE: Duration = Duration::from_secs(600);

/// Lets metered publishers probe one after another. A success frees the next one at once.
#[derive(Debug, Default)]
pub(super) struct Probes {
    pub(super) next: Instant,
}

impl Probes {
    pub(super) fn on_begun(&mut self, now: Instant) {
        self.next = now.plus(BACKOFF_MAX);
    }

    pub(super) fn on_refused(&mut self, bytes: usize, now: Instant) {
        let pause = PAUSE_PER_BYTE * u32::try_from(PROBE_FRAMES + bytes).unwrap_or(u32::MAX);
        self.next = now.plus(pause.min(MAX_PROBE_PAUSE));
    }
}
