//! Enters places into this machine's lists of sent files, once the records before them are acknowledged.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use netchan::{AckFuture, LogId};
use netchan_proto::ProducerId;

use super::logs::{MAX_TAILS, saved_place};
use super::sender::Channel;
use crate::input::follow::{Place, ReadFile, Rows, SentLog};

/// A place with its sequence, after a gap or not.
struct Pending {
    durable: AckFuture,
    is_after_gap: bool,
    entry: (u64, Place, Rows),
}

struct Open {
    list: SentLog,
    pending: VecDeque<Pending>,
    is_in_gap: bool,
}

/// The lists of a command's files, by the numbers of their senders.
#[derive(Default)]
pub(super) struct SentFiles {
    open: BTreeMap<usize, Open>,
    /// The first files that were read to their ends without `--resume` and `--follow`.
    once: Vec<ReadFile>,
}

impl SentFiles {
    pub(super) fn open(&mut self, at: usize, list: SentLog) {
        if self.open.is_empty() {
            list.limit_all();
        }
        self.open.insert(at, Open { list, pending: VecDeque::new(), is_in_gap: false });
    }

    /// Lines of a log were reported as lost.
    pub(super) fn add_gap(&mut self, at: usize) {
        self.open.entry(at).and_modify(|open| open.is_in_gap = true);
    }

    /// The record with a sequence begins at a place. Those before it are acknowledged when `durable` is ready.
    pub(super) fn add(&mut self, at: usize, entry: (u64, Place, Rows), durable: AckFuture) {
        let Some(open) = self.open.get_mut(&at) else { return };
        open.pending.push_back(Pending { durable, is_after_gap: std::mem::take(&mut open.is_in_gap), entry });
        if open.enter_durable() {
            open.list.save_if_due();
        }
    }

    pub(super) fn add_once(&mut self, file: ReadFile) {
        if self.once.len() < MAX_TAILS {
            self.once.push(file);
        }
    }

    pub(super) fn close(&mut self, at: usize) {
        self.open.remove(&at).iter_mut().for_each(Open::save);
    }

    /// Saves the lists of logs, with all that is acknowledged.
    pub(super) fn save(&mut self) {
        self.open.values_mut().for_each(Open::save);
    }

    pub(super) fn has_once(&self) -> bool {
        !self.once.is_empty()
    }

    /// Saves the lists of the other files. All their records must be acknowledged.
    pub(super) fn save_once(&mut self, channel: Channel<'_>, id: LogId, producer: (Option<ProducerId>, u64)) {
        let list = |file: ReadFile| {
            Some(SentLog::once(saved_place(&file.path, channel.args, channel.target)?, id, producer, file))
        };
        let mut lists: Vec<SentLog> = self.once.drain(..).filter_map(list).collect();
        lists.iter_mut().for_each(SentLog::save);
        lists.first().into_iter().for_each(SentLog::limit_all);
    }
}

impl Open {
    /// Returns whether there was such a place.
    fn enter_durable(&mut self) -> bool {
        let (mut context, count) = (Context::from_waker(Waker::noop()), self.pending.len());
        while let Some(first) = self.pending.front_mut()
            && let Poll::Ready(result) = Pin::new(&mut first.durable).poll(&mut context)
        {
            let Some(Pending { is_after_gap, entry: (sequence, place, rows), .. }) =
                self.pending.pop_front().filter(|_| result.is_ok())
            else {
                self.pending.clear();
                break;
            };
            if is_after_gap {
                self.list.add_gap();
            }
            self.list.add(sequence, place, rows);
        }
        self.pending.len() < count
    }

    fn save(&mut self) {
        self.enter_durable();
        self.list.save();
    }
}
