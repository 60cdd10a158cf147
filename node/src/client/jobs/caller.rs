//! A caller: jobs that it sends to workers, and results that it waits for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use netchan_proto::batch::known_headers::{CALL, CallId};
use netchan_proto::conn::{Connection, Full};
use netchan_proto::groups::MessageFlow;
use netchan_proto::groups::message::JobMessage;
use netchan_proto::limits::MAX_CALLS;
use netchan_proto::wire::{Call, Roles, StreamId};
use netchan_proto::{AsRecord, ChannelName, Instant, NewRecord, Offset, Record, RecordRef};

use super::{Closing, Role};
use crate::error::{Error, ErrorKind};
use crate::event::Source;
use crate::reply::Reply;
use crate::sync::Mutex;
use crate::wake::lock;

/// Queued bytes at which further calls wait.
const MAX_QUEUED: usize = 256 << 10;

/// The result of a call.
pub type CallReply = Reply<Result<Record, Error>>;

/// What a caller's handles share with its driver.
#[derive(Debug)]
pub struct CallQueue {
    name: ChannelName,
    /// A random number, by which the node finds its calls after a lost connection.
    caller: u64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    last_number: u64,
    /// Calls to be sent and stored, by number. So those that may have been sent on an earlier stream come first.
    to_store: BTreeMap<u64, NewCall>,
    /// Calls to be sent that are not stored, by number.
    in_memory: BTreeMap<u64, NewCall>,
    /// How many stored calls were sent and have no result.
    open: usize,
    /// Calls without a result, by number.
    waiting: BTreeMap<u64, WaitingCall>,
    /// Calls whose time begins when the driver sees them.
    untimed: Vec<(u64, Duration)>,
    deadlines: BTreeSet<(Instant, u64)>,
    /// Stored calls whose results have come on this stream, and wait for the program.
    untaken: BTreeSet<u64>,
    /// `Cancel` or `Taken` for each call that the program is done with, to be sent.
    farewells: Vec<JobMessage>,
    /// How many workers there are; `None` while that is unknown.
    workers: Option<u64>,
    /// Calls that are sent now are stored at this offset or later.
    next: Offset,
    waiting_for_workers: Vec<Waker>,
    /// How many streams were lost, and whether the node of the next one is to be told.
    lost: u32,
    is_back: bool,
    is_closing: bool,
    ended: Option<Error>,
    driver: Option<Waker>,
}

#[derive(Clone, Debug)]
struct NewCall {
    record: Record,
    timeout: Option<Duration>,
    is_stored: bool,
    /// It was sent on a stream that was lost, first at this time, and is not stored before this offset.
    sent: Option<(Instant, Offset)>,
}

impl NewCall {
    /// Whether the node can find it, so that it can be sent again.
    fn can_be_found(&self) -> bool {
        self.is_stored && self.record.headers().call().is_some_and(|call| call.number == self.record.offset.0)
    }
}

#[derive(Debug)]
struct WaitingCall {
    reply: Arc<CallReply>,
    deadline: Option<Instant>,
    is_stored: bool,
    is_sent: bool,
    /// What to send if the connection is lost before the result comes.
    again: Option<NewCall>,
}

impl State {
    /// Takes the next call to be sent. The node keeps the results of only so many stored ones for the caller: others wait here.
    fn take_new(&mut self) -> Option<NewCall> {
        let stored = self.to_store.keys().next().filter(|_| self.open < MAX_CALLS);
        let in_memory = self.in_memory.keys().next();
        let is_stored = stored.is_some_and(|stored| in_memory.is_none_or(|other| stored < other));
        let calls = if is_stored { &mut self.to_store } else { &mut self.in_memory };
        calls.pop_first().map(|(_, call)| call)
    }

    /// Takes a call away that needs no result any more.
    fn take(&mut self, number: u64) -> Option<WaitingCall> {
        let call = self.waiting.remove(&number)?;
        self.open -= usize::from(call.is_stored && call.is_sent);
        if let Some(deadline) = call.deadline {
            self.deadlines.remove(&(deadline, number));
        }
        Some(call)
    }

    /// Takes a call away without a result.
    fn cancel(&mut self, number: u64) -> Option<WaitingCall> {
        let call = self.take(number)?;
        if call.is_sent {
            self.farewells.push(JobMessage::Cancel(number));
        } else {
            self.to_store.remove(&number);
            self.in_memory.remove(&number);
        }
        Some(call)
    }
}

impl CallQueue {
    /// The queue of a caller with the random number `caller`.
    #[must_use]
    pub fn new(name: ChannelName, caller: u64) -> Arc<CallQueue> {
        Arc::new(CallQueue { name, caller, state: Mutex::default() })
    }

    /// Calls the workers with `record`. Returns the call's number, and the reply to wait for.
    pub fn call(&self, record: Record, timeout: Option<Duration>, is_stored: bool) -> (u64, Arc<CallReply>) {
        let reply = Arc::new(CallReply::default());
        let mut state = lock(&self.state);
        state.last_number += 1;
        let number = state.last_number;
        if let Some(error) = &state.ended {
            reply.send(Err(error.clone()));
            return (number, reply);
        }
        let call = CallId { caller: self.caller, number };
        let mut record = if is_stored { with_header(&record, CALL, &call.to_string()) } else { record };
        record.offset.0 = number;
        let calls = if is_stored { &mut state.to_store } else { &mut state.in_memory };
        calls.insert(number, NewCall { record, timeout, is_stored, sent: None });
        state.untimed.extend(timeout.map(|timeout| (number, timeout)));
        let (deadline, is_sent, again) = (None, false, None);
        let waiting = WaitingCall { reply: Arc::clone(&reply), deadline, is_stored, is_sent, again };
        state.waiting.insert(number, waiting);
        let driver = state.driver.take();
        drop(state);
        wake(driver);
        (number, reply)
    }

    /// The program is done with a call. Unless it `has_result`, the node stores that.
    pub fn finish(&self, number: u64, has_result: bool) {
        let mut state = lock(&self.state);
        state.cancel(number);
        if state.untaken.remove(&number) {
            let farewell = if has_result { JobMessage::Taken } else { JobMessage::Cancel };
            state.farewells.push(farewell(number));
        }
        if state.farewells.is_empty() && !state.is_closing {
            return;
        }
        let driver = state.driver.take();
        drop(state);
        wake(driver);
    }

    /// Whether it takes no more calls.
    pub fn has_ended(&self) -> bool {
        lock(&self.state).ended.is_some()
    }

    /// Ready when there are at least `count` workers; returns how many.
    pub fn poll_workers(&self, count: u64, waker: &Waker) -> Poll<Result<u64, Error>> {
        let mut state = lock(&self.state);
        if let Some(error) = &state.ended {
            return Poll::Ready(Err(error.clone()));
        }
        if let Some(workers) = state.workers.filter(|workers| *workers >= count) {
            return Poll::Ready(Ok(workers));
        }
        state.waiting_for_workers.push(waker.clone());
        Poll::Pending
    }

    /// Fails all calls, also later ones. The first reason holds.
    pub(crate) fn end(&self, why: &Error) {
        let mut state = lock(&self.state);
        state.ended.get_or_insert_with(|| why.clone());
        state.to_store.clear();
        state.in_memory.clear();
        let calls = std::mem::take(&mut state.waiting);
        let waiting = std::mem::take(&mut state.waiting_for_workers);
        drop(state);
        calls.into_values().for_each(|call| call.reply.send(Err(why.clone())));
        waiting.into_iter().for_each(Waker::wake);
    }

    fn finish_call(&self, number: u64, result: Result<Record, Error>) {
        let mut state = lock(&self.state);
        let Some(call) = state.take(number) else { return };
        if call.is_stored && result.is_ok() {
            state.untaken.insert(number);
        }
        drop(state);
        call.reply.send(result);
    }
}

impl Closing for CallQueue {
    fn begin_close(&self) {
        let mut state = lock(&self.state);
        state.is_closing = true;
        let driver = state.driver.take();
        drop(state);
        wake(driver);
    }
}

/// The job with another header before its own. Without room for it, the job is more important.
pub(crate) fn with_header(job: &Record, name: &str, value: &str) -> Record {
    let header = NewRecord::default().header(name, value);
    let record = job.as_ref();
    let headers = [header.as_record().headers, record.headers].concat();
    let record = RecordRef { headers: &headers, ..record };
    if record.check().is_ok() { Record::copied(job.offset, job.timestamp, &record) } else { job.clone() }
}

fn wake(waker: Option<Waker>) {
    if let Some(waker) = waker {
        waker.wake();
    }
}

/// The role of a caller.
#[derive(Debug)]
pub struct CallerRole {
    /// The group that it calls.
    pub call: Call,
    /// What the program calls.
    pub queue: Arc<CallQueue>,
}

impl CallerRole {
    /// Ends the calls whose time is over.
    fn check_deadlines(&self, now: Instant) {
        let mut over = Vec::new();
        let mut state = lock(&self.queue.state);
        for (number, timeout) in std::mem::take(&mut state.untimed) {
            let deadline = now.plus(timeout);
            if let Some(call) = state.waiting.get_mut(&number) {
                call.deadline = Some(deadline);
                state.deadlines.insert((deadline, number));
            }
        }
        while let Some((deadline, number)) = state.deadlines.first().copied()
            && deadline <= now
        {
            state.deadlines.pop_first();
            over.extend(state.cancel(number));
        }
        drop(state);
        for call in over {
            let error = Error::new(ErrorKind::TimedOut, "no worker has answered in time");
            call.reply.send(Err(error.of(&self.queue.name)));
        }
    }
}

impl Role for CallerRole {
    const ROLES: Roles = Roles::PUBLISHES;
    const SOURCE: Source = Source::Caller;

    fn open(&self, connection: &mut Connection) -> Result<StreamId, Full> {
        connection.call(&self.call)
    }

    fn set_driver(&self, waker: &Waker) {
        lock(&self.queue.state).driver = Some(waker.clone());
    }

    fn work(&mut self, flow: Option<&mut MessageFlow>, now: Instant) {
        self.check_deadlines(now);
        let Some(flow) = flow else { return };
        let mut state = lock(&self.queue.state);
        state.farewells.drain(..).for_each(|farewell| flow.push(&farewell));
        if state.workers.is_some() && state.is_back {
            state.is_back = false;
            flow.push(&JobMessage::Back { caller: self.queue.caller, lost: state.lost });
        }
        let next = state.next;
        // Until it is known, the calls could not be found again.
        while state.workers.is_some()
            && flow.queued() < MAX_QUEUED
            && let Some(call) = state.take_new()
        {
            let Some(waiting) = state.waiting.get_mut(&call.record.offset.0) else { continue };
            waiting.is_sent = true;
            // After a power failure the log can end earlier than before.
            let (first, from) = call.sent.map_or((now, next), |(first, from)| (first, from.min(next)));
            waiting.again =
                call.can_be_found().then(|| NewCall { sent: Some((first, from)), ..call.clone() });
            let NewCall { record, timeout, is_stored, .. } = call;
            state.open += usize::from(is_stored);
            flow.push(&match call.sent {
                Some(_) => JobMessage::CallAgain { from, age: now.since(first), record },
                None => JobMessage::Call { timeout: timeout.unwrap_or_default(), is_stored, record },
            });
        }
    }

    fn on_message(&mut self, message: JobMessage, _: Instant) -> Result<(), &'static str> {
        match message {
            JobMessage::Answer(record) => self.queue.finish_call(record.offset.0, Ok(record)),
            JobMessage::Refused(number, why) => {
                let error = Error::new(ErrorKind::JobFailed, why).of(&self.queue.name);
                self.queue.finish_call(number, Err(error));
            }
            JobMessage::Workers { count, next } => {
                let mut state = lock(&self.queue.state);
                (state.workers, state.next) = (Some(count), next);
                let waiting = std::mem::take(&mut state.waiting_for_workers);
                drop(state);
                waiting.into_iter().for_each(Waker::wake);
            }
            _ => return Err("a node does not send this message to a caller"),
        }
        Ok(())
    }

    fn lost(&mut self, why: &Error, _: bool) {
        let mut state = lock(&self.queue.state);
        state.workers = None;
        (state.lost, state.is_back) = (state.lost.saturating_add(1), true);
        state.untaken.clear();
        state.farewells.clear();
        state.open = 0;
        let (mut again, mut lost) = (Vec::new(), Vec::new());
        for (number, call) in &mut state.waiting {
            if std::mem::take(&mut call.is_sent) {
                match call.again.take() {
                    Some(call) => again.push((*number, call)),
                    None => lost.push(*number),
                }
            }
        }
        state.to_store.extend(again);
        let lost: Vec<_> = lost.into_iter().filter_map(|number| state.take(number)).collect();
        drop(state);
        for call in lost {
            let text =
                format!("the connection was lost, and whether a worker has done the job is unknown: {why}");
            call.reply.send(Err(Error::new(ErrorKind::Unreachable, text)));
        }
    }

    fn finish(&mut self, why: Option<Error>) {
        let why = why.unwrap_or_else(|| Error::new(ErrorKind::Closed, "the caller has ended"));
        self.queue.end(&why);
    }

    fn is_done(&self) -> bool {
        let state = lock(&self.queue.state);
        state.is_closing && state.waiting.is_empty() && state.farewells.is_empty()
    }

    fn deadline(&self) -> Option<Instant> {
        lock(&self.queue.state).deadlines.first().map(|(deadline, _)| *deadline)
    }
}
