//! One stream of a caller: jobs that come from it, and the results that go back.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use netchan_proto::groups::MessageFlow;
use netchan_proto::groups::message::JobMessage;
use netchan_proto::limits::{MAX_OPEN_CALLS, SMALL_WINDOW};
use netchan_proto::wire::{Call, CursorKey, ErrorFrame, ReaderKind, StreamId};
use netchan_proto::{ErrorCode, Permissions, Record};
use netchan_store::AppendError;

use super::call_finder::{CallAgain, CallFinder, Found, FoundCalls};
use super::deletion;
use super::job_result::JobResult;
use super::shared::{Shared, Step};
use super::work_stream::{group_ended, open_group, opened};
use crate::core::groups::{CallMemoryShare, JobGroup, Replies, size_of};
use crate::core::stats::ListedStream;
use crate::wake::Ready;

/// Queued bytes at which no more calls are taken in: their caller does not read the answers.
const MAX_QUEUED: usize = 256 << 10;
/// Bytes of results at which no more calls are taken in: they come faster than their caller reads them.
const MAX_UNREAD: usize = 1 << 20;
/// What a call in memory takes besides its content, in bytes.
const CALL_COST: usize = 256;
/// Messages that one turn handles.
const TURN_MESSAGES: usize = 4096;

/// A stream of a caller.
#[derive(Debug)]
pub(super) struct CallStream {
    call: Call,
    flow: MessageFlow,
    calling: Option<Calling>,
    /// Calls to be stored: those for which the log had no room, or that an earlier stream had not sent.
    postponed: VecDeque<Record>,
    /// Calls that an earlier stream may have sent, to be found at these offsets or later.
    again: Vec<CallAgain>,
    /// What came after them, and waits, so that jobs are stored in the order in which they were sent.
    next: Option<JobMessage>,
    search: Search,
    waiting: WaitingCalls,
    /// The random number of the caller, if it has said that.
    caller: Option<u64>,
    ready: Arc<Ready>,
    waker: Waker,
    _listed: ListedStream,
}

/// The calls without an answer.
#[derive(Debug)]
struct WaitingCalls {
    /// By the caller's number: what each takes of `memory`. Nothing for those that are stored.
    sizes: BTreeMap<u64, usize>,
    memory: CallMemoryShare,
}

impl WaitingCalls {
    fn add(&mut self, number: u64, size: usize) -> Result<(), ErrorFrame> {
        if self.sizes.contains_key(&number) {
            let text = format!("call {number} has no answer yet: another one needs a number of its own");
            return Err(ErrorFrame::new(ErrorCode::PROTOCOL, text));
        }
        self.sizes.insert(number, size);
        self.memory.take(size);
        Ok(())
    }

    fn remove(&mut self, number: u64) {
        self.memory.release(self.sizes.remove(&number).unwrap_or(0));
    }

    /// Sends a reply to the caller. If it answers a call, that one waits no more.
    fn reply(&mut self, flow: &mut MessageFlow, reply: &JobMessage) {
        match reply {
            JobMessage::Refused(number, _) => self.remove(*number),
            JobMessage::Answer(record) => self.remove(record.offset.0),
            _ => {}
        }
        flow.push(reply);
    }
}

/// The search for calls that an earlier stream had sent.
#[derive(Debug)]
enum Search {
    /// There are none, or no more.
    Unneeded,
    /// A job searches.
    Running,
    /// For those that come later.
    Idle(Box<CallFinder>),
}

#[derive(Debug)]
struct Calling {
    group: Arc<JobGroup>,
    id: u64,
    replies: Arc<Replies>,
}

impl Drop for Calling {
    fn drop(&mut self) {
        self.group.remove_caller(self.id);
    }
}

impl Drop for CallStream {
    fn drop(&mut self) {
        let Some(calling) = &self.calling else { return };
        deletion::forget(calling.group.log(), &self.waker);
        // A caller that ends confirms its last result right before it closes.
        while let Ok(Some(message)) = self.flow.next_message() {
            if let JobMessage::Taken(number) = message {
                calling.group.confirm(calling.id, number);
            }
        }
    }
}

impl CallStream {
    pub(super) fn new(id: StreamId, call: Call, shared: &mut Shared) -> CallStream {
        shared.connection.measure_round_trip();
        let ready = Ready::new(&shared.driver);
        let node = shared.node.clone();
        let at = node.job_clock().restored_at(shared.now);
        let memory = node.groups().call_memory().share();
        let key = CursorKey { channel: call.name.clone(), cursor: call.group.clone() };
        // The operator may have meant the cursor for a receiver, so the right to publish is not enough to make it a group.
        let may_take = shared.rights().on(&call.name).has(Permissions::WORK);
        shared.jobs.push(id, move || JobResult::Group(open_group(&node, &key, at, may_take)));
        CallStream {
            flow: MessageFlow::new(id, SMALL_WINDOW, 0),
            calling: None,
            postponed: VecDeque::new(),
            again: Vec::new(),
            next: None,
            search: Search::Unneeded,
            waiting: WaitingCalls { sizes: BTreeMap::new(), memory },
            caller: None,
            waker: Waker::from(Arc::clone(&ready)),
            ready,
            _listed: shared.list_stream(ReaderKind::Publishes, &call.name),
            call,
        }
    }

    pub(super) fn id(&self) -> StreamId {
        self.flow.id()
    }

    pub(super) fn held(&self) -> usize {
        let again = self.again.iter().map(|call| &call.record);
        self.flow.held() + self.postponed.iter().chain(again).map(size_of).sum::<usize>()
    }

    /// Those of them that are to be sent.
    pub(super) fn queued(&self) -> usize {
        self.flow.queued()
    }

    /// Whether all results that there are were sent.
    pub(super) fn is_drained(&self) -> bool {
        self.flow.queued() == 0 && self.calling.as_ref().is_none_or(|calling| calling.replies.is_empty())
    }

    pub(super) fn on_data(&mut self, data: Bytes) {
        self.flow.received(data);
        self.ready.set();
    }

    pub(super) fn wake(&self) {
        self.ready.set();
    }

    /// The job is done that opens the group.
    pub(super) fn on_group(
        &mut self,
        group: Result<Option<Arc<JobGroup>>, ErrorFrame>,
        shared: &mut Shared,
    ) -> Result<Step, ErrorFrame> {
        let Some(group) = group? else {
            let text = format!("there is no channel {}", self.call.name);
            return Err(ErrorFrame::new(ErrorCode::NO_CHANNEL, text));
        };
        shared.connection.opened(self.id(), &opened(group.log(), group.next(), &shared.node));
        let (id, replies) = group.add_caller(&shared.driver);
        self.calling = Some(Calling { group, id, replies });
        self.ready.set();
        Ok(Step::Moved)
    }

    /// Does what it can.
    pub(super) fn turn(&mut self, shared: &mut Shared) -> Result<Step, ErrorFrame> {
        let Some(calling) = &self.calling else { return Ok(Step::Idle) };
        if let Some(why) = calling.group.ended() {
            return Err(group_ended(why));
        }
        let mut has_moved = false;
        // A caller that reads its answers is not held up by further ones.
        let may_take_in = self.flow.queued() < MAX_QUEUED
            && calling.replies.unread() < MAX_UNREAD
            && self.waiting.sizes.len() < MAX_OPEN_CALLS;
        while self.flow.queued() < MAX_QUEUED
            && let Some(reply) = calling.replies.take()
        {
            self.waiting.reply(&mut self.flow, &reply);
            has_moved = true;
        }
        if may_take_in && self.ready.take() {
            // No worker would answer the calls of a deleted channel.
            if let Some(error) = deletion::watch(calling.group.log(), &mut Context::from_waker(&self.waker)) {
                return Err(error);
            }
            self.take_in()?;
            self.search(shared);
            has_moved = true;
        }
        has_moved |= self.flow.send(&mut shared.connection);
        shared.grant_messages(&mut self.flow);
        Ok(if has_moved { Step::Moved } else { Step::Idle })
    }

    /// Has a job find the calls that an earlier stream may have sent.
    fn search(&mut self, shared: &mut Shared) {
        let Some(calling) = &self.calling else { return };
        let Some(first) = self.again.first().cloned() else { return };
        let asked = self.again.iter().map(|call| call.id.number).collect();
        let id = calling.id;
        let (group, node) = (Arc::clone(&calling.group), shared.node.clone());
        let (again, search) =
            (std::mem::take(&mut self.again), std::mem::replace(&mut self.search, Search::Running));
        shared.jobs.push(self.id(), move || {
            let find = || {
                let finder = match search {
                    Search::Idle(finder) if finder.has_all(&first, &asked) => finder,
                    _ => Box::new(CallFinder::new(&node, &group, &first, &asked)?),
                };
                finder.find_all(&node, &group, id, again)
            };
            JobResult::FoundCalls(find())
        });
    }

    /// The job is done that finds calls.
    pub(super) fn on_found(&mut self, found: Result<FoundCalls, ErrorFrame>) -> Result<Step, ErrorFrame> {
        let FoundCalls { finder, found, left } = found?;
        self.search = Search::Idle(finder);
        self.again = left;
        for found in found {
            match found {
                Found::Nothing(call) => self.postponed.push_back(call),
                Found::Waiting => {}
                Found::Result(result) => self.waiting.reply(&mut self.flow, &JobMessage::Answer(result)),
                Found::Refused(number, why) => {
                    self.waiting.reply(&mut self.flow, &JobMessage::Refused(number, why));
                }
            }
        }
        self.ready.set();
        Ok(Step::Moved)
    }

    fn take_in(&mut self) -> Result<(), ErrorFrame> {
        // Calls are left that an earlier stream had sent: they are searched before more are read.
        let has_left = !self.again.is_empty();
        for _ in 0..TURN_MESSAGES {
            if matches!(self.search, Search::Running) {
                return Ok(());
            }
            if let Some(record) = self.postponed.pop_front() {
                if !self.store(record) {
                    return Ok(());
                }
                continue;
            }
            if has_left {
                return Ok(());
            }
            let message = match self.next.take() {
                Some(message) => Ok(Some(message)),
                None => self.flow.next_message(),
            };
            let message =
                message.map_err(|error| ErrorFrame::new(ErrorCode::MALFORMED, error.to_string()))?;
            let (Some(message), Some(calling)) = (message, &self.calling) else { return Ok(()) };
            let is_again = matches!(message, JobMessage::CallAgain { .. });
            if !is_again && !self.again.is_empty() {
                self.next = Some(message);
                return Ok(());
            }
            if matches!(message, JobMessage::Call { .. }) {
                self.search = Search::Unneeded; // those from before come first
            }
            match message {
                JobMessage::CallAgain { from, age, record } => {
                    let Some(id) = record.headers().call() else {
                        let text = "a call is only sent again with the header `call`";
                        return Err(ErrorFrame::new(ErrorCode::PROTOCOL, text));
                    };
                    self.waiting.add(record.offset.0, 0)?;
                    self.again.push(CallAgain { id, from, age, record });
                }
                JobMessage::Back { caller, lost } => {
                    if *self.caller.get_or_insert(caller) != caller {
                        let text = "a caller has only one random number";
                        return Err(ErrorFrame::new(ErrorCode::PROTOCOL, text));
                    }
                    calling.group.take_over(caller, lost, calling.id);
                }
                JobMessage::Call { is_stored: true, record, .. } => {
                    self.waiting.add(record.offset.0, 0)?;
                    self.postponed.push_back(record);
                }
                JobMessage::Call { record, .. } => {
                    let (number, size) = (record.offset.0, CALL_COST + size_of(&record));
                    if !self.waiting.memory.has_room(size) {
                        let text = "too many calls wait in the node's memory for their results".to_owned();
                        self.flow.push(&JobMessage::Refused(number, text));
                        continue;
                    }
                    self.waiting.add(number, size)?;
                    // Without a log there is nothing that could fail.
                    let _ = calling.group.call(calling.id, record.detach(), false);
                }
                JobMessage::Taken(number) => calling.group.confirm(calling.id, number),
                JobMessage::Cancel(number) => {
                    // Otherwise its answer is on the way.
                    if calling.group.cancel(calling.id, number) {
                        self.waiting.remove(number);
                    }
                }
                _ => {
                    return Err(ErrorFrame::new(ErrorCode::PROTOCOL, "a caller does not send this message"));
                }
            }
        }
        self.ready.set();
        Ok(())
    }

    /// Stores a call in the channel. `false`: the log has no room yet.
    fn store(&mut self, record: Record) -> bool {
        let Some(calling) = &self.calling else { return false };
        let number = record.offset.0;
        match calling.group.call(calling.id, record.clone(), true) {
            Ok(()) => true,
            Err(AppendError::Full) => {
                self.postponed.push_front(record);
                let mut context = Context::from_waker(&self.waker);
                calling.group.log().poll_capacity(&mut context) == Poll::Ready(())
            }
            Err(error) => {
                self.waiting.reply(&mut self.flow, &JobMessage::Refused(number, error.to_string()));
                true
            }
        }
    }
}
