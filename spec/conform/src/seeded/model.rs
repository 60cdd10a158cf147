//! The interface between the schedule and the server of a role.

use fastrand::Rng;

use super::crossing::Fault;
use super::network::{Network, StreamId};
use crate::Options;
use crate::value::{Item, Value};

pub(super) const CHANNEL: &str = "conform/0";
/// A payload of this size spans several frames, and blocks a driver that prints it while the kit does not read.
const LARGE_PAYLOAD: usize = 140_000;
/// The payloads before the last power failure stay below the 1 MiB that a strict publisher keeps (NC-MIN-005).
const MAX_LARGE_PAYLOADS: usize = 6;

/// A server for one role, which also judges the client. An error is the reason for a failure.
///
/// Printed lines and frames arrive in any order, so a model may not expect a line before the frame that follows it.
pub(super) trait Model {
    /// Returns the driver's arguments after the address.
    fn arguments(&self) -> Vec<&'static str>;

    /// Returns true once input and faults may begin.
    fn is_ready(&self, _: &mut World<'_>) -> Result<bool, String> {
        Ok(true)
    }

    /// Adds work for which the client needs a connection.
    fn feed(&mut self, world: &mut World<'_>);

    /// Adds more work than fits the queues and windows of a usual client. Returns false if the role has none to fill.
    fn flood(&mut self, _: &mut World<'_>) -> bool {
        false
    }

    /// Arranges that the next connection has this frame, if it would not come by itself.
    fn prepare(&mut self, _frame: &str, _: &mut World<'_>) {}

    /// Has a fault while the client is not connected. Every correct client survives [`Fault::Rollback`].
    fn suffer(&mut self, _: Fault, _: &mut World<'_>) {}

    /// Adds the last work, and ends the input.
    fn finish(&mut self, world: &mut World<'_>);

    /// Handles an item of the client. Returns false if the role has no use for it.
    fn on_item(&mut self, id: StreamId, item: &Item, world: &mut World<'_>) -> Result<bool, String>;

    /// Learns that the client may have read this frame.
    fn on_delivered(&mut self, _: &Item) -> Result<(), String> {
        Ok(())
    }

    /// Learns that the client has read this frame.
    fn on_confirmed(&mut self, _: &Item) -> Result<(), String> {
        Ok(())
    }

    /// Sends what is due.
    fn advance(&mut self, world: &mut World<'_>) -> Result<(), String>;

    fn on_line(&mut self, words: &[&str]) -> Result<(), String>;

    /// Describes the work that has not arrived. The text changes with any progress.
    fn missing(&self) -> Option<String>;

    /// Returns false if the driver goes on after the last work.
    fn exits(&self) -> bool {
        true
    }

    /// Returns true if the server has given the client a reason to end with an error.
    fn may_fail(&self) -> bool {
        false
    }

    /// Returns true if a new process continues the work of a killed one.
    fn survives_kills(&self) -> bool {
        false
    }

    /// Judges a process that has ended or was killed, after its last line.
    fn on_exit(&mut self) -> Result<(), String> {
        Ok(())
    }
}

/// The things that a model acts on.
pub(super) struct World<'a> {
    pub(super) options: &'a Options,
    pub(super) network: Network,
    pub(super) random: Rng,
    /// The schedule writes these lines to the driver.
    pub(super) lines: Vec<String>,
    /// The server puts off its syncs, and gives little credit.
    pub(super) is_slow: bool,
    pub(super) wants_large_payload: bool,
    pub(super) asks_for_tls: bool,
    /// The driver's lines have keys and headers.
    pub(super) shows_tags: bool,
    /// The driver's `flush` waits until the records are durable, and not only written.
    pub(super) flushes_durably: bool,
    payloads: usize,
    large_payloads: usize,
}

impl World<'_> {
    pub(super) fn new(options: &Options, random: Rng) -> World<'_> {
        World {
            options,
            network: Network::new(),
            random,
            lines: Vec::new(),
            is_slow: false,
            wants_large_payload: false,
            asks_for_tls: false,
            shows_tags: false,
            flushes_durably: false,
            payloads: 0,
            large_payloads: 0,
        }
    }

    pub(super) fn one_in(&mut self, times: u32) -> bool {
        self.random.u32(..times) == 0
    }

    /// Returns one to `most` payloads that are unique in the run.
    pub(super) fn payloads(&mut self, most: usize) -> Vec<String> {
        (0..self.random.usize(1..=most)).map(|_| self.payload()).collect()
    }

    fn payload(&mut self) -> String {
        let is_wanted = std::mem::take(&mut self.wants_large_payload) || self.one_in(150);
        let is_large = is_wanted && self.large_payloads < MAX_LARGE_PAYLOADS;
        self.large_payloads += usize::from(is_large);
        let padding = if is_large { LARGE_PAYLOAD } else { self.random.usize(..9) };
        self.padded(padding)
    }

    /// Returns payloads that have about so many bytes together.
    pub(super) fn bulk(&mut self, bytes: usize) -> Vec<String> {
        (0..bytes / LARGE_PAYLOAD).map(|_| self.padded(LARGE_PAYLOAD)).collect()
    }

    fn padded(&mut self, padding: usize) -> String {
        self.payloads += 1;
        format!("p{}{}", self.payloads, "x".repeat(padding))
    }

    pub(super) fn grant(&mut self, id: StreamId) {
        self.network.grant(id, if self.is_slow { 300 } else { 4 << 20 });
    }
}

/// Quotes a payload, and cuts a long one.
pub(super) fn shown(payload: &str) -> Value {
    payload.into()
}

pub(super) fn text(item: &Item, field: &str) -> Result<String, String> {
    Ok(String::from_utf8_lossy(item.bytes(field)?).into_owned())
}

pub(super) fn number(word: &str) -> Result<u64, String> {
    word.parse().map_err(|_| format!("the driver printed {} instead of a number", shown(word)))
}

pub(super) fn unexpected(words: &[&str]) -> String {
    format!("the driver printed the unexpected line {}", shown(&words.join(" ")))
}

/// Checks that `payload` is the one that follows the first `stored` of the `given` payloads.
pub(super) fn ensure_next(given: &[String], stored: usize, payload: &str) -> Result<(), String> {
    let found = shown(payload);
    match given.iter().position(|other| other == payload) {
        None => Err(format!("wrong: {found} was stored, but the input does not ask for that")),
        Some(index) if index < stored => Err(format!("doubled: {found} was stored twice")),
        Some(index) if index > stored => {
            Err(format!("lost: {} was not stored before {found}", shown(&given[stored])))
        }
        Some(_) => Ok(()),
    }
}
