//! Which addresses datagrams do not reach, and what waits to be carried there over a connection.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;

use crate::limits::{MAX_CARRIED, MAX_MEMBERS};
use crate::types::Instant;

/// Unanswered questions in a row after which an address is taken to be out of reach.
const UNANSWERED: u32 = 3;
/// The time between two tests whether UDP reaches an address again.
const TEST_PAUSE: Duration = Duration::from_secs(1);
/// How long a test that has succeeded counts more than that the other node carries its datagrams.
const TEST_LIFETIME: Duration = Duration::from_secs(10);

/// The addresses to which something was sent and not answered, and the datagrams to carry there over a connection.
#[derive(Debug, Default)]
pub struct Routes(BTreeMap<SocketAddr, Route>);

#[derive(Debug, Default)]
struct Route {
    unanswered: u32,
    /// To be carried; the oldest are dropped.
    waiting: VecDeque<Bytes>,
    /// A task carries them.
    is_carrying: bool,
    /// When the last test was sent, and when the last answer to one arrived.
    tested: Option<Instant>,
    reached: Option<Instant>,
}

impl Route {
    fn is_blocked(&self) -> bool {
        self.unanswered >= UNANSWERED
    }
}

impl Routes {
    /// Whether datagrams do not reach the address.
    pub fn is_blocked(&self, address: SocketAddr) -> bool {
        self.0.get(&address).is_some_and(Route::is_blocked)
    }

    /// A member's datagram came from this address over UDP. That does not say that UDP passes in the other direction. Returns
    /// whether to test that.
    pub fn heard(&mut self, from: SocketAddr, now: Instant) -> bool {
        let Some(route) = self.0.get_mut(&from) else { return false };
        if route.is_blocked() {
            let is_due = route.tested.is_none_or(|at| now.since(at) >= TEST_PAUSE);
            route.tested = if is_due { Some(now) } else { route.tested };
            return is_due;
        }
        route.unanswered = 0;
        if route.reached.is_none() {
            self.0.remove(&from);
        }
        false
    }

    /// A test has shown that UDP reaches this address.
    pub fn reached(&mut self, address: SocketAddr, now: Instant) {
        let route = self.entry(address);
        (route.unanswered, route.reached) = (0, Some(now));
    }

    /// A datagram from this address was carried here, so others may be needed in the other direction.
    pub fn carried(&mut self, from: SocketAddr, now: Instant) {
        let route = self.entry(from);
        if route.reached.is_none_or(|at| now.since(at) >= TEST_LIFETIME) {
            route.unanswered = UNANSWERED;
        }
    }

    /// A datagram was sent to this address. Returns whether a task is needed that carries it too.
    pub fn sent(&mut self, to: SocketAddr, datagram: &Bytes, is_question: bool) -> bool {
        if !is_question && !self.0.contains_key(&to) {
            return false;
        }
        let route = self.entry(to);
        route.unanswered += u32::from(is_question);
        if !route.is_blocked() {
            return false;
        }
        if route.waiting.len() == MAX_CARRIED {
            route.waiting.pop_front();
        }
        route.waiting.push_back(datagram.clone());
        !std::mem::replace(&mut route.is_carrying, true)
    }

    /// What is to be carried to this address next. Without anything the task ends.
    pub fn take(&mut self, to: SocketAddr) -> Vec<Bytes> {
        let Some(route) = self.0.get_mut(&to) else { return Vec::new() };
        let waiting: Vec<Bytes> = route.waiting.drain(..).collect();
        route.is_carrying = !waiting.is_empty();
        waiting
    }

    fn entry(&mut self, address: SocketAddr) -> &mut Route {
        if self.0.len() >= MAX_MEMBERS && !self.0.contains_key(&address) {
            self.0.retain(|_, route| route.is_carrying);
        }
        self.0.entry(address).or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // NC-MEM-080, NC-MEM-081
    #[test]
    fn datagrams_are_carried_after_three_unanswered_questions_until_a_test_succeeds() {
        let (mut routes, to) = (Routes::default(), "10.0.0.1:1".parse().unwrap());
        let datagram = Bytes::from_static(b"x");
        assert!(!routes.sent(to, &datagram, false), "news are not answered");
        assert!(!routes.sent(to, &datagram, true) && !routes.sent(to, &datagram, true));
        assert!(routes.sent(to, &datagram, true), "the first one starts the task");
        assert!(!routes.sent(to, &datagram, false) && routes.is_blocked(to));
        assert_eq!(routes.take(to).len(), 2);
        assert_eq!(routes.take(to).len(), 0);
        assert!(routes.sent(to, &datagram, false), "the task has ended");
        for _ in 0..100 {
            routes.sent(to, &datagram, false);
        }
        assert_eq!(routes.take(to).len(), MAX_CARRIED);
        let at = |seconds| Instant::default().plus(Duration::from_secs(seconds));
        assert!(routes.heard(to, at(1)) && !routes.heard(to, at(1)), "one test a second");
        assert!(routes.heard(to, at(2)) && routes.is_blocked(to));
        routes.reached(to, at(2));
        assert!(!routes.is_blocked(to) && !routes.sent(to, &datagram, true));
        routes.carried(to, at(3));
        assert!(!routes.is_blocked(to), "the other one has not noticed yet");
        routes.carried(to, at(12));
        assert!(routes.is_blocked(to), "it cannot be reached otherwise");
    }
}
