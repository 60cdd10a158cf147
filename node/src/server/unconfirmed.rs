//! The results of one worker that are on their way to their callers.
//!
//! Such a job stays open, and its answer unsettled, until the caller has confirmed the result or `NAME.results` has it.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use netchan_proto::Instant;
use netchan_proto::limits::{CONFIRM_TIME, MAX_UNCONFIRMED_RESULTS};

use super::work::StoredResult;
use crate::core::groups::{Receipt, size_of};

/// The end of the wait for a caller.
pub(super) enum Fate {
    Confirmed(StoredResult),
    ToStore(StoredResult),
}

#[derive(Debug)]
struct Sent {
    result: StoredResult,
    receipt: Receipt,
    deadline: Instant,
}

/// In the order of the worker's answers.
#[derive(Debug, Default)]
pub(super) struct Unconfirmed {
    sent: VecDeque<Sent>,
    bytes: usize,
}

impl Unconfirmed {
    pub(super) fn push(&mut self, result: StoredResult, receipt: Receipt, now: Instant) {
        self.bytes += size_of(&result.result);
        self.sent.push_back(Sent { result, receipt, deadline: now.plus(CONFIRM_TIME) });
    }

    /// The number of the first answer that cannot be settled yet.
    pub(super) fn first_answer(&self) -> Option<u64> {
        self.sent.front().map(|sent| sent.result.answer)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.sent.front().map(|sent| sent.deadline)
    }

    /// Takes the first result if its wait is over, or has `waker` woken when its caller ends it.
    pub(super) fn take(&mut self, now: Instant, may_wait: bool, waker: &Waker) -> Option<Fate> {
        let first = self.sent.front_mut()?;
        let may_wait = may_wait && now < first.deadline && self.bytes <= MAX_UNCONFIRMED_RESULTS;
        let fate = match Pin::new(&mut first.receipt).poll(&mut Context::from_waker(waker)) {
            Poll::Ready(Ok(())) => Fate::Confirmed,
            Poll::Pending if may_wait => return None,
            Poll::Ready(Err(_)) | Poll::Pending => Fate::ToStore,
        };
        let Sent { result, .. } = self.sent.pop_front()?;
        self.bytes -= size_of(&result.result);
        Some(fate(result))
    }
}
