//! The history of a run: a hash of all events, and optional output.

use netchan_proto::Instant;

/// The events of one run.
#[derive(Debug)]
pub(crate) struct Trace {
    hash: u64,
    prints: bool,
}

impl Trace {
    /// With `prints`, events are printed to stdout.
    pub(crate) fn new(prints: bool) -> Trace {
        Trace { hash: 0xcbf2_9ce4_8422_2325, prints }
    }

    /// Records an event.
    pub(crate) fn note(&mut self, now: Instant, what: &str) {
        self.mix(now.0);
        for eight in what.as_bytes().chunks(8) {
            let mut word = [0; 8];
            word[..eight.len()].copy_from_slice(eight);
            self.mix(u64::from_le_bytes(word));
        }
        if self.prints {
            println!("{:>14.6} {what}", now.0 as f64 / 1e9);
        }
    }

    /// The hash of all events so far.
    pub(crate) fn hash(&self) -> u64 {
        self.hash
    }

    /// Adds a number to the hash.
    pub(crate) fn mix(&mut self, word: u64) {
        // The mixing function of wyhash.
        let wide = u128::from(self.hash ^ 0x9e37_79b9_7f4a_7c15) * u128::from(word ^ 0xe703_7ed1_a0b4_28db);
        self.hash = (wide as u64) ^ ((wide >> 64) as u64) ^ word.rotate_left(17);
    }
}
