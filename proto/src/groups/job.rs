//! A job that is handed out, or next in line.

use super::ANSWERED;
use super::open::{Loss, Open};
use super::workers::WorkerId;
use crate::types::Instant;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// In the ready set of a worker, or of all.
    Ready,
    /// An earlier job with its key is not finished.
    Behind,
    /// To be ready again.
    Delayed(Instant),
    /// Its worker has lost the connection, and may come back. To be ready again.
    Lost(Instant),
    Held {
        by: WorkerId,
        since: Instant,
        /// The end of its lease. `None`: the worker got it beyond its room, and has not begun it.
        until: Option<Instant>,
    },
    Dead,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Job {
    /// The number of times that it was handed out.
    pub(super) attempts: u32,
    /// How many attempts before the last one have failed. The last one is added only with the next, since its worker may come back and
    /// keep the job, or repeat its answer.
    pub(super) failures: u32,
    /// Its worker has said that the last attempt has failed.
    pub(super) has_failed: bool,
    /// The hash of its key, if that is known.
    pub(super) key: Option<u64>,
    pub(super) state: State,
    /// Set if the worker that worked on it was lost. The next worker's limit decides if that was its last attempt.
    pub(super) loss: Option<Loss>,
    /// Its worker has held other jobs during this attempt.
    pub(super) has_neighbours: bool,
    /// Its worker has said that no attempt is to follow this one.
    pub(super) is_rejected: bool,
    /// The random number of the worker that got it last, if that is known.
    pub(super) holder: Option<u64>,
    /// Its worker holds it and has said that it has not begun it: the last attempt does not count yet.
    pub(super) is_waiting: bool,
}

impl Job {
    pub(super) fn new(key: Option<u64>, before: Open) -> Job {
        Job {
            attempts: before.attempts,
            failures: before.failures,
            has_failed: before.has_failed,
            key,
            state: State::Behind,
            loss: before.loss,
            has_neighbours: false,
            is_rejected: false,
            holder: None,
            is_waiting: false,
        }
    }

    /// Returns true if its result waits for a home. The job is not to blame if its worker is lost then.
    pub(super) fn is_answered(&self) -> bool {
        matches!(self.state, State::Held { until: Some(ANSWERED), .. })
    }

    /// The kind of its loss, if its worker is lost now.
    pub(super) fn loss_now(&self) -> Loss {
        if self.has_neighbours { Loss::Shared } else { Loss::Alone }
    }

    /// The part of it that is stored. A node that crashes loses its workers.
    pub(super) fn open(&self) -> Open {
        if self.is_waiting {
            return Open {
                attempts: self.attempts.saturating_sub(1),
                failures: self.failures,
                ..Open::default()
            };
        }
        let (loss, until) = match self.state {
            State::Held { .. } if self.is_answered() => (None, None),
            State::Held { until, .. } => (until.map(|_| self.loss_now()), None),
            State::Dead => (Some(Loss::Alone), None),
            State::Delayed(until) | State::Lost(until) => (self.loss, Some(until)),
            State::Ready | State::Behind => (self.loss, None),
        };
        Open { attempts: self.attempts, failures: self.failures, has_failed: self.has_failed, loss, until }
    }
}
