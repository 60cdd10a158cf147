//! Tasks that wait until a number is reached. Each has one entry, however often it polls.

use std::collections::BTreeMap;
use std::task::Waker;

/// The entry of a waiting task, to be removed when it stops waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket {
    number: u64,
    id: u64,
}

/// Waiting tasks, by the number that they wait for, then by when they came.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    wakers: BTreeMap<Ticket, Waker>,
    last_id: u64,
}

impl Waiters {
    /// Waits until `number` is passed. `ticket` is the task's entry, created by its first call.
    pub(super) fn wait(&mut self, number: u64, ticket: &mut Option<Ticket>, waker: &Waker) {
        let ticket = ticket.get_or_insert_with(|| {
            self.last_id += 1;
            Ticket { number, id: self.last_id }
        });
        // It changes only after all entries were taken, when refused records have left the queue.
        ticket.number = number;
        self.wakers.entry(*ticket).or_insert_with(|| waker.clone()).clone_from(waker);
    }

    pub(super) fn leave(&mut self, ticket: Ticket) {
        self.wakers.remove(&ticket);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.wakers.is_empty()
    }

    /// Moves the wakers of tasks that wait for a number below `reached` to `woken`.
    pub(super) fn take_below(&mut self, reached: u64, woken: &mut Vec<Waker>) {
        let rest = self.wakers.split_off(&Ticket { number: reached, id: 0 });
        woken.extend(std::mem::replace(&mut self.wakers, rest).into_values());
    }

    /// Moves all wakers to `woken`.
    pub(super) fn take_all(&mut self, woken: &mut Vec<Waker>) {
        woken.extend(std::mem::take(&mut self.wakers).into_values());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tasks_below_the_reached_number_are_woken() {
        let mut waiters = Waiters::default();
        let mut tickets = [None; 4];
        for (number, ticket) in tickets.iter_mut().enumerate() {
            waiters.wait(number as u64, ticket, Waker::noop());
            waiters.wait(number as u64, ticket, Waker::noop());
        }
        waiters.leave(tickets[1].unwrap());
        let mut woken = Vec::new();
        waiters.take_below(3, &mut woken);
        assert_eq!(woken.len(), 2);
        waiters.take_all(&mut woken);
        assert_eq!(woken.len(), 3);
        assert!(waiters.is_empty());
    }
}
