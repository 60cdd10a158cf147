//! Signs of life on slow links, and longer heartbeats on metered ones (spec/03-frames.md).

use std::time::Duration;

use super::Connection;
use crate::limits::{MAX_HEARTBEAT, PING_INTERVAL, SIGN_OF_LIFE};
use crate::types::Instant;
use crate::wire::{FRAME_HEADER_LEN, Message, StreamId};

/// The token of a PONG that answers no PING. Those of PINGs are times.
const UNASKED: u64 = u64::MAX;
/// The bytes of PING or PONG.
const PING_LEN: usize = FRAME_HEADER_LEN + size_of::<u64>();

#[derive(Debug, Default)]
pub(super) struct Liveness {
    /// The silence before a PING on an idle connection, if one side has asked for a longer one.
    heartbeat: Option<Duration>,
    /// The owner has yet to take it.
    is_new: bool,
    /// This side has asked for it.
    is_own: bool,
    /// The first time since the last input at which this side has sent something that gets an answer.
    pub(super) expects_since: Option<Instant>,
    /// The time since which parts of frames have arrived while this side has sent nothing, and its number of frames by then.
    silent_since: Option<(Instant, u64)>,
    last_progress: Instant,
    /// The time of the first bytes within TLS.
    pub(super) secured: Option<Instant>,
}

impl Connection {
    /// Sends PING on an idle connection only after this much silence, at most [`MAX_HEARTBEAT`], and asks the peer to do likewise. Call it
    /// after the handshake.
    pub fn set_heartbeat(&mut self, silence: Duration) {
        let silence = silence.clamp(PING_INTERVAL, MAX_HEARTBEAT);
        self.send(StreamId::CONNECTION, &Message::Heartbeat(silence.as_secs()));
        self.liveness = Liveness { heartbeat: Some(silence), is_new: true, is_own: true, ..self.liveness };
    }

    /// The peer goes first, so that only one side sends PING.
    pub(super) fn on_heartbeat(&mut self, seconds: u64) {
        let silence = Duration::from_secs(seconds).min(MAX_HEARTBEAT) + PING_INTERVAL;
        self.liveness = Liveness { heartbeat: Some(silence), is_new: true, ..self.liveness };
    }

    /// Returns the heartbeat once after either side has set it. The byte stream should then send no probes of its own any sooner.
    pub fn take_heartbeat(&mut self) -> Option<Duration> {
        self.liveness.heartbeat.filter(|_| std::mem::take(&mut self.liveness.is_new))
    }

    /// The connection is not idle, so a longer heartbeat must not hide that it is dead.
    #[doc(hidden)]
    pub fn expect_answer(&mut self) {
        if self.liveness.is_own {
            self.liveness.expects_since.get_or_insert(self.now);
        }
    }

    pub(super) fn next_ping(&self) -> Instant {
        let usual = PING_INTERVAL.min(self.config.peer_timeout).saturating_sub(self.ping_lead);
        let idle = self.last_received.plus(self.liveness.heartbeat.unwrap_or(usual));
        self.liveness.expects_since.map_or(idle, |since| idle.min(since.plus(usual)))
    }

    /// Tells the connection that its transport has received bytes which it cannot pass on yet, such as a part of a TLS record.
    pub fn received_part(&mut self, now: Instant) {
        self.note_input(now);
        self.liveness.last_progress = now;
        self.show_life(now);
    }

    pub(super) fn note_input(&mut self, now: Instant) {
        (self.last_received, self.busy) = (now, true);
        (self.pinged, self.liveness.expects_since) = (None, None);
    }

    /// A frame arrives slowly, and the peer's PING waits behind it.
    pub(super) fn show_life(&mut self, now: Instant) {
        match self.liveness.silent_since.filter(|(_, frames)| *frames == self.traffic.frames_out) {
            Some((since, _)) if now < since.plus(SIGN_OF_LIFE) => return,
            Some(_) if self.is_ready() && !self.has_outbound() => {
                self.send(StreamId::CONNECTION, &Message::Pong(UNASKED));
            }
            _ => {}
        }
        self.liveness.silent_since = Some((now, self.traffic.frames_out));
    }

    /// A read of exactly a PING, a PONG or both is taken for those. Another frame of that size is whole too, so nobody waits for its rest.
    pub(super) fn note_progress(&mut self, count: usize, now: Instant) {
        if count != PING_LEN && count != 2 * PING_LEN {
            self.liveness.last_progress = now;
        }
    }

    /// The time of the last bytes other than heartbeats, which a node sends even while its disk hangs.
    #[doc(hidden)]
    pub fn last_progress(&self) -> Instant {
        self.liveness.last_progress
    }

    /// The time of the last bytes from the peer.
    #[doc(hidden)]
    pub fn last_received(&self) -> Instant {
        self.last_received
    }
}
