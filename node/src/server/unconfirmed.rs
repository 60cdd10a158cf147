//! The results of one worker that are on their way to their callers.
//!
//! Such a job stays open, and its answer unsettled, until the caller has confirmed the result or `NAME.results` has it.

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
    sent: Vec<Sent>,
    bytes: usize,
}

impl Unconfirmed {
    pub(super) fn push(&mut self, result: StoredResult, receipt: Receipt, now: Instant) {
        self.bytes += size_of(&result.result);
        self.sent.push(Sent { result, receipt, deadline: now.plus(CONFIRM_TIME) });
    }

    /// The number of the first answer that cannot be settled yet.
    pub(super) fn first_answer(&self) -> Option<u64> {
        self.sent.first().map(|sent| sent.result.answer)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.sent.first().map(|sent| sent.deadline)
    }

    /// Takes the results whose wait is over, and has `waker` woken when a caller ends that of another.
    pub(super) fn take(&mut self, now: Instant, may_wait: bool, waker: &Waker) -> Vec<Fate> {
        let mut fates = Vec::new();
        let mut context = Context::from_waker(waker);
        for mut sent in std::mem::take(&mut self.sent) {
            let may_wait = may_wait && now < sent.deadline && self.bytes <= MAX_UNCONFIRMED_RESULTS;
            let fate = match Pin::new(&mut sent.receipt).poll(&mut context) {
                Poll::Pending if may_wait => {
                    self.sent.push(sent);
                    continue;
                }
                Poll::Ready(Ok(())) => Fate::Confirmed,
                Poll::Ready(Err(_)) | Poll::Pending => Fate::ToStore,
            };
            self.bytes -= size_of(&sent.result.result);
            fates.push(fate(sent.result));
        }
        fates
    }
}
