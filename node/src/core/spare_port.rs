//! The port that a node listens on only because it was free. It gives the port up when another program of its machine needs it.

use std::task::{Context, Poll, Waker};

use crate::core::tally::Tally;
use crate::sync::Mutex;
use crate::wake::lock;

/// Stands for whichever port is spare.
pub(crate) const ANY_PORT: u16 = 0;

/// That port, if there is one.
#[derive(Debug, Default)]
pub(crate) struct SparePort {
    state: Mutex<State>,
    /// The port is closed once this is zero.
    pub(crate) listeners: Tally,
}

#[derive(Debug, Default)]
struct State {
    port: Option<u16>,
    listener: Option<Waker>,
    is_lent: bool,
}

impl SparePort {
    /// The node listens on this port, and does not have to.
    pub(crate) fn set(&self, port: u16) {
        lock(&self.state).port = Some(port);
    }

    /// Has the node stop listening on this port. `false`: it does not listen there, or was told to.
    pub(crate) fn free(&self, port: u16) -> bool {
        let mut state = lock(&self.state);
        let is_freed = state.port.take_if(|spare| *spare == port || port == ANY_PORT).is_some();
        let listener = state.listener.take_if(|_| is_freed);
        drop(state);
        listener.into_iter().for_each(Waker::wake);
        is_freed
    }

    /// Frees the port although nobody has asked for it.
    pub(crate) fn lend(&self) {
        if self.free(ANY_PORT) {
            lock(&self.state).is_lent = true;
        }
    }

    /// Returns true once after the port was [lent](Self::lend).
    pub(crate) fn take_lent(&self) -> bool {
        std::mem::take(&mut lock(&self.state).is_lent)
    }

    /// Ready when the port was given up.
    pub(crate) fn poll_freed(&self, cx: &mut Context<'_>) -> Poll<()> {
        let mut state = lock(&self.state);
        if state.port.is_none() {
            return Poll::Ready(());
        }
        state.listener = Some(cx.waker().clone());
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_port_that_is_spare_is_given_up() {
        let spare = SparePort::default();
        assert!(!spare.free(4747));
        spare.set(4747);
        let mut cx = Context::from_waker(Waker::noop());
        assert!(!spare.free(4748) && spare.poll_freed(&mut cx).is_pending());
        assert!(spare.free(4747) && spare.poll_freed(&mut cx).is_ready());
        assert!(!spare.free(4747));
    }
}
