//! The callers of a group: which job each waits for, and the answers that they have not read yet.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use netchan_proto::groups::message::JobMessage;
use netchan_proto::limits::{MAX_CALLS, MAX_OPEN_CALLS};
use netchan_proto::{Offset, Record, Timestamp};

use super::call_memory::{CallMemory, CallMemoryShare};
use super::receipts::{Receipt, Receipts};
use crate::sync::{AtomicUsize, Mutex};
use crate::wake::{DriverWaker, Mailbox, lock};

/// Callers that have come back, beyond which those are forgotten that are gone.
const MAX_RETURNED: usize = 4096;
/// Records after which the callers are told again where the log ends, so that calls are found without reading much.
const TELL_RECORDS: u64 = 1 << 16;

/// The messages for one stream of a caller.
#[derive(Debug)]
pub(crate) struct Replies {
    messages: Mailbox<JobMessage>,
    /// How many workers there are, and where the log ends, if that is new.
    news: Mutex<Option<JobMessage>>,
    driver: Arc<DriverWaker>,
    /// What the results in it take.
    unread: CallMemoryShare,
    /// How many stored jobs the caller waits for.
    stored: AtomicUsize,
}

impl Replies {
    fn post(&self, message: JobMessage) {
        self.unread.take(size(&message));
        self.messages.post(message);
    }

    /// Only the newest counts, however many there are before the caller reads one.
    fn tell(&self, news: JobMessage) {
        *lock(&self.news) = Some(news);
        self.driver.wake();
    }

    /// Takes the oldest message.
    pub(crate) fn take(&self) -> Option<JobMessage> {
        let news = lock(&self.news).take();
        if news.is_some() {
            return news;
        }
        let message = self.messages.take()?;
        self.unread.release(size(&message));
        Some(message)
    }

    /// Bytes of results that were not taken.
    pub(crate) fn unread(&self) -> usize {
        self.unread.taken()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }
}

fn size(message: &JobMessage) -> usize {
    if let JobMessage::Answer(result) = message { size_of(result) } else { 0 }
}

/// The bytes of a job or a result.
pub(crate) fn size_of(record: &Record) -> usize {
    let record = record.as_ref();
    record.payload.len() + record.headers.len() + record.key.map_or(0, <[u8]>::len)
}

/// A job whose caller waits for the result.
#[derive(Debug)]
struct Call {
    /// The caller's stream.
    caller: u64,
    /// The caller's number for it.
    number: u64,
    /// The record, if it is not stored.
    record: Option<Record>,
}

/// The callers of a group, and the jobs that they wait for.
#[derive(Debug, Default)]
pub(super) struct Callers {
    /// Their streams, by an id of their own.
    streams: BTreeMap<u64, Arc<Replies>>,
    last_id: u64,
    /// The number of workers and the end of the log that they were told.
    workers: usize,
    next: Offset,
    /// The newest stream of each caller that has lost some before, by the caller's random number, and how many it has lost.
    newest: BTreeMap<u64, (u32, u64)>,
    /// By the job's number.
    calls: BTreeMap<u64, Call>,
    receipts: Receipts,
    memory: CallMemory,
}

impl Callers {
    pub(super) fn new(memory: &CallMemory) -> Callers {
        Callers { memory: memory.clone(), ..Callers::default() }
    }

    /// A caller begins. The log ends at `next`.
    pub(super) fn add(
        &mut self,
        driver: &Arc<DriverWaker>,
        workers: usize,
        next: Offset,
    ) -> (u64, Arc<Replies>) {
        self.last_id += 1;
        let replies = Arc::new(Replies {
            messages: Mailbox::new(driver),
            news: Mutex::new(Some(count(workers, next))),
            driver: Arc::clone(driver),
            unread: self.memory.share(),
            stored: AtomicUsize::new(0),
        });
        self.streams.insert(self.last_id, Arc::clone(&replies));
        (self.last_id, replies)
    }

    /// A caller is gone. Returns the jobs that nobody waits for any more.
    pub(super) fn remove(&mut self, caller: u64) -> Vec<u64> {
        self.streams.remove(&caller);
        self.receipts.remove(caller);
        // It may come back for the stored ones, and then needs a result also of those that are done without one.
        let keeps_stored = self.calls.len() <= MAX_OPEN_CALLS;
        let is_over = |call: &Call| call.caller == caller && (call.record.is_some() || !keeps_stored);
        self.calls.extract_if(.., |_, call| is_over(call)).map(|(job, _)| job).collect()
    }

    /// Returns true if a caller wants the result of one of these stored jobs, or may come back for it.
    pub(super) fn wants(&self, jobs: Range<u64>) -> bool {
        self.calls.range(jobs).next().is_some()
    }

    pub(super) fn confirm(&mut self, caller: u64, number: u64) {
        if let Some(receipt) = self.receipts.take(caller, number) {
            receipt.send(());
        }
    }

    /// The caller with this random number has lost so many streams before it has opened `caller`. What it has sent on those may
    /// come later.
    pub(super) fn take_over(&mut self, number: u64, lost: u32, caller: u64) {
        if self.newest.len() >= MAX_RETURNED {
            self.newest.retain(|_, (_, caller)| self.streams.contains_key(caller));
        }
        let newest = self.newest.entry(number).or_insert((lost, caller));
        *newest = (lost, caller).max(*newest);
    }

    /// Whether the caller has come back on a newer stream, so that this one has nothing more to say.
    pub(super) fn is_superseded(&self, caller: u64, call: &Record) -> bool {
        let newest = call.headers().call().and_then(|call| self.newest.get(&call.caller));
        newest.is_some_and(|(_, newest)| *newest != caller)
    }

    /// `caller` waits for the job, which it knows as `number`. `record`: the job, if it is not stored. A caller that is gone does not
    /// wait, and one that waits for too many stored jobs is told that it does not.
    pub(super) fn wait(&mut self, caller: u64, number: u64, job: u64, record: Option<Record>) {
        let Some(replies) = self.streams.get(&caller).cloned() else { return };
        self.take(job); // it was that of an earlier stream
        if record.is_none() && replies.stored.fetch_add(1, Ordering::Relaxed) >= MAX_CALLS {
            replies.stored.fetch_sub(1, Ordering::Relaxed);
            return replies.post(JobMessage::Refused(number, TOO_MANY.to_owned()));
        }
        self.calls.insert(job, Call { caller, number, record });
    }

    /// Nobody waits for the job any more.
    fn take(&mut self, job: u64) -> Option<Call> {
        let call = self.calls.remove(&job)?;
        if call.record.is_none()
            && let Some(replies) = self.streams.get(&call.caller)
        {
            replies.stored.fetch_sub(1, Ordering::Relaxed);
        }
        Some(call)
    }

    /// Nobody waits for a call any more. Returns its job.
    pub(super) fn cancel(&mut self, caller: u64, number: u64) -> Option<u64> {
        if self.receipts.take(caller, number).is_some() {
            return None;
        }
        let is_it = |call: &Call| call.caller == caller && call.number == number;
        let job = self.calls.iter().find(|(_, call)| is_it(call)).map(|(job, _)| *job)?;
        self.take(job);
        Some(job)
    }

    /// The record of a job that is not stored.
    pub(super) fn record(&self, job: u64) -> Option<&Record> {
        self.calls.get(&job)?.record.as_ref()
    }

    /// Gives a result to the caller that waits for its job. Returns it if there is none, or if that one reads so slowly that there is
    /// no room for it; then the caller is told.
    pub(super) fn deliver(&mut self, mut result: Record) -> Option<Record> {
        let job = result.offset.0;
        let Some(call) = self.calls.get(&job) else { return Some(result) };
        let Some(caller) = self.streams.get(&call.caller) else {
            self.take(job);
            return Some(result);
        };
        if !caller.unread.has_room(size_of(&result)) {
            let is_stored = call.record.is_none();
            let what = if is_stored { "goes to the channel with results" } else { "is lost" };
            self.refuse(job, &format!("the caller has not read its earlier results, so this one {what}"));
            return Some(result);
        }
        self.reply(job, |number| {
            result.offset = Offset(number);
            JobMessage::Answer(result)
        });
        None
    }

    /// Like [`deliver`](Self::deliver), for a stored job. Returns `None` if the caller's confirmation is not worth waiting for.
    pub(super) fn deliver_with_receipt(&mut self, result: Record) -> Option<Receipt> {
        let &Call { caller, number, .. } = self.calls.get(&result.offset.0)?;
        match self.deliver(result) {
            None => self.receipts.expect(caller, number),
            Some(_) => None,
        }
    }

    /// A job was done without a result.
    pub(super) fn done(&mut self, job: u64) {
        self.reply(job, |number| {
            JobMessage::Answer(Record::new(Offset(number), Timestamp(0), bytes::Bytes::new()))
        });
    }

    /// There will be no result, for this reason.
    pub(super) fn refuse(&mut self, job: u64, why: &str) {
        self.reply(job, |number| JobMessage::Refused(number, why.to_owned()));
    }

    /// The records before `first` are gone.
    pub(super) fn refuse_before(&mut self, first: Offset) {
        let gone: Vec<u64> = self.calls.range(..first.0).map(|(job, _)| *job).collect();
        gone.into_iter().for_each(|job| self.refuse(job, GONE));
    }

    /// Tells all how many workers there are, and where the log ends, if the number is new or the end is far from what they know.
    pub(super) fn tell(&mut self, workers: usize, next: Offset) {
        if workers != self.workers || next.0 >= self.next.0.saturating_add(TELL_RECORDS) {
            (self.workers, self.next) = (workers, next);
            self.streams.values().for_each(|caller| caller.tell(count(workers, next)));
        }
    }

    /// Has all look at the group.
    pub(super) fn wake(&self) {
        self.streams.values().for_each(|caller| caller.driver.wake());
    }

    fn reply(&mut self, job: u64, message: impl FnOnce(u64) -> JobMessage) {
        if let Some(Call { caller, number, .. }) = self.take(job)
            && let Some(caller) = self.streams.get(&caller)
        {
            caller.post(message(number));
        }
    }
}

/// Why a caller does not wait for a stored job.
const TOO_MANY: &str = "the caller waits for too many results, so this one goes to the channel with results";

/// Why there is no result of a job whose record was deleted or damaged.
pub(super) const GONE: &str = "the record is gone; a worker that had fetched it may still do the job";

fn count(workers: usize, next: Offset) -> JobMessage {
    JobMessage::Workers { count: workers as u64, next }
}

#[cfg(test)]
mod tests {
    use netchan_proto::limits::MAX_CALL_MEMORY;

    use super::*;

    fn result(job: u64, size: usize) -> Record {
        Record::new(Offset(job), Timestamp(0), vec![0; size].into())
    }

    #[test]
    fn a_caller_that_reads_nothing_is_told_the_last_number_of_workers() {
        let mut callers = Callers::default();
        let (_, replies) = callers.add(&Arc::default(), 0, Offset(5));
        (1..4).for_each(|workers| callers.tell(workers, Offset(6)));
        assert_eq!(replies.take(), Some(count(3, Offset(6))));
        callers.tell(3, Offset(7));
        assert_eq!(replies.take(), None, "it knows that");
        callers.tell(3, Offset(6 + TELL_RECORDS));
        assert_eq!(replies.take(), Some(count(3, Offset(6 + TELL_RECORDS))));
    }

    #[test]
    fn a_caller_that_reads_nothing_gets_a_limited_number_of_bytes() {
        let mut callers = Callers::default();
        let (id, replies) = callers.add(&Arc::default(), 0, Offset::ZERO);
        (0..4).for_each(|job| callers.wait(id, 10 + job, job, None));
        assert!(replies.take().is_some_and(|message| matches!(message, JobMessage::Workers { .. })));
        assert_eq!(callers.deliver(result(0, 2 * MAX_CALL_MEMORY)), None, "there is always room for one");
        assert!(callers.deliver(result(1, 1)).is_some());
        assert!(matches!(replies.take(), Some(JobMessage::Answer(answer)) if answer.offset == Offset(10)));
        assert!(matches!(replies.take(), Some(JobMessage::Refused(11, _))));
        assert_eq!(callers.deliver(result(2, MAX_CALL_MEMORY - 1)), None);
        assert_eq!(callers.deliver(result(3, 1)), None);
        assert_eq!(callers.deliver(result(4, 1)), Some(result(4, 1)), "nobody waits for it");
    }
}
