//! Addresses at which the cluster is looked for.

use std::net::SocketAddr;
use std::time::Duration;

use rand::RngExt;

use crate::limits::MAX_SEEDS;
use crate::types::Instant;

/// The addresses, each with the time of its next attempt.
#[derive(Debug, Default)]
pub(super) struct Seeds(Vec<Seed>);

#[derive(Debug)]
struct Seed {
    address: SocketAddr,
    next: Instant,
    pause: Duration,
}

impl Seeds {
    /// Replaces the addresses. New ones are tried at once.
    pub(super) fn set(&mut self, addresses: impl Iterator<Item = SocketAddr>, now: Instant, first: Duration) {
        let mut before = std::mem::take(&mut self.0);
        for address in addresses {
            if self.0.len() < MAX_SEEDS && self.0.iter().all(|seed| seed.address != address) {
                let known = before.iter().position(|seed| seed.address == address);
                let new = || Seed { address, next: now, pause: first };
                self.0.push(known.map_or_else(new, |at| before.swap_remove(at)));
            }
        }
    }

    pub(super) fn contains(&self, address: SocketAddr) -> bool {
        self.0.iter().any(|seed| seed.address == address)
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.0.iter().map(|seed| seed.next).min()
    }

    /// The addresses to try now, apart from those of members. The pause after each attempt grows up to `longest`;
    /// it varies, so that nodes that started together do not keep asking together.
    pub(super) fn due(
        &mut self,
        now: Instant,
        longest: Duration,
        is_member: impl Fn(SocketAddr) -> bool,
        rng: &mut impl RngExt,
    ) -> Vec<SocketAddr> {
        let mut due = Vec::new();
        for seed in self.0.iter_mut().filter(|seed| seed.next <= now) {
            if is_member(seed.address) {
                seed.pause = longest;
            } else {
                due.push(seed.address);
            }
            seed.next = now.plus(seed.pause / 2 + seed.pause.mul_f64(rng.random::<f64>() / 2.0));
            seed.pause = (seed.pause * 2).min(longest);
        }
        due
    }
}
