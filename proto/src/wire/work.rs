//! The frames that open streams of jobs: for workers, and for callers (spec/23-workers.md).
//!
//! What both sides then send each other is in [`crate::groups::message`].

use std::ops::Deref;
use std::time::Duration;

use nom::number::complete::{le_u8, le_u16, le_u32, le_u64};

use super::LogInfo;
use super::cursor::{CursorInfo, CursorKey};
use super::params::params;
use super::parse::{Parsed, Put, bytes8, flag, invalid, millis, name, offset, text, timestamp, zeros};
use crate::cursor::CursorName;
use crate::limits::{MAX_CURSORS, MAX_ROOM, MAX_WORKER_NAME};
use crate::types::{ChannelName, Offset, Timestamp};

/// How the jobs of a group are distributed among its workers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Assign {
    /// To whichever worker has room.
    #[default]
    Any,
    /// In strict turn: of `n` workers in the order of their names, number `offset mod n`.
    InTurn,
    /// By key: the same worker for all jobs with a key, one at a time and in order.
    ByKey,
}

impl Assign {
    fn code(self) -> u8 {
        match self {
            Assign::Any => 0,
            Assign::InTurn => 1,
            Assign::ByKey => 2,
        }
    }

    fn parse(input: &[u8]) -> Parsed<'_, Assign> {
        match le_u8(input)? {
            (input, 0) => Ok((input, Assign::Any)),
            (input, 1) => Ok((input, Assign::InTurn)),
            (input, 2) => Ok((input, Assign::ByKey)),
            _ => invalid("assign"),
        }
    }
}

/// WORK: asks for jobs, which are the records of a channel that no worker of the group has finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Work {
    /// The channel's name.
    pub name: ChannelName,
    /// The group's name, which is also that of its cursor.
    pub group: CursorName,
    /// The worker's name. Jobs are assigned by it, so it should be unique in the group and survive reconnections.
    pub worker: String,
    /// How jobs are distributed. All workers of a group must agree.
    pub assign: Assign,
    /// Whether to wait for the channel if it does not exist.
    pub wait: bool,
    /// How many jobs the worker may have at the same time, at most [`MAX_ROOM`].
    pub room: u32,
    /// The number of attempts after which a job that fails is moved to the channel `NAME.dead`; 0 for never.
    pub max_attempts: u32,
    /// The time within which the worker answers a job, or says that it still works on it.
    pub lease: Duration,
    /// Total number of bytes that the node may send in DATA frames.
    pub credit: u64,
}

impl Work {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Work> {
        let (input, assign) = Assign::parse(input)?;
        let (input, wait) = flag(input, "wait")?;
        let (input, ()) = zeros::<2>(input)?;
        let (input, room) = le_u32(input)?;
        if room > MAX_ROOM {
            return invalid("room");
        }
        let (input, max_attempts) = le_u32(input)?;
        let (input, lease) = millis(input)?;
        if lease.is_zero() {
            return invalid("lease");
        }
        let (input, credit) = le_u64(input)?;
        let (input, name) = name(input)?;
        let (input, group) = group(input)?;
        let (input, worker) = bytes8(input)?;
        if worker.is_empty() || worker.len() > MAX_WORKER_NAME {
            return invalid("worker");
        }
        let worker = text(worker, "worker")?.to_owned();
        let (input, ()) = params(input)?;
        Ok((input, Work { name, group, worker, assign, wait, room, max_attempts, lease, credit }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.u8(self.assign.code());
        out.u8(self.wait.into());
        out.zeros::<2>();
        out.u32(self.room);
        out.u32(self.max_attempts);
        out.millis(self.lease);
        out.u64(self.credit);
        out.bytes8(self.name.as_str().as_bytes());
        out.bytes8(self.group.as_str().as_bytes());
        out.text8(&self.worker, MAX_WORKER_NAME);
    }
}

/// CALL: asks to send jobs whose results come back on the same stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The channel's name.
    pub name: ChannelName,
    /// The group whose workers answer.
    pub group: CursorName,
    /// Total number of bytes that the node may send in DATA frames.
    pub credit: u64,
}

impl Call {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Call> {
        let (input, credit) = le_u64(input)?;
        let (input, name) = name(input)?;
        let (input, group) = group(input)?;
        let (input, ()) = params(input)?;
        Ok((input, Call { name, group, credit }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.u64(self.credit);
        out.bytes8(self.name.as_str().as_bytes());
        out.bytes8(self.group.as_str().as_bytes());
    }
}

fn group(input: &[u8]) -> Parsed<'_, CursorName> {
    let (input, bytes) = bytes8(input)?;
    match CursorName::new(text(bytes, "group")?) {
        Ok(group) => Ok((input, group)),
        Err(_) => invalid("group"),
    }
}

/// A group of workers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupInfo {
    /// Its channel and name, which are also those of its cursor.
    pub key: CursorKey,
    /// The workers that are connected.
    pub workers: u64,
    /// Jobs that workers have.
    pub open: u64,
    /// Jobs that no worker has, and that are not done.
    pub waiting: u64,
    /// Jobs that are done, since the group began.
    pub done: u64,
    /// Jobs that have failed too often, since the group began.
    pub failed: u64,
    /// The first record that is not done.
    pub position: Offset,
    /// The time of that record; [`Timestamp::MIN`] if there is none, or it is not known.
    pub oldest: Timestamp,
}

impl GroupInfo {
    /// The shortest encoding.
    const MIN_LEN: usize = 4 + 7 * 8;

    fn parse(input: &[u8]) -> Parsed<'_, GroupInfo> {
        let (input, key) = CursorKey::parse(input)?;
        let (input, workers) = le_u64(input)?;
        let (input, open) = le_u64(input)?;
        let (input, waiting) = le_u64(input)?;
        let (input, done) = le_u64(input)?;
        let (input, failed) = le_u64(input)?;
        let (input, position) = offset(input)?;
        let (input, oldest) = timestamp(input)?;
        Ok((input, GroupInfo { key, workers, open, waiting, done, failed, position, oldest }))
    }

    fn put(&self, out: &mut Vec<u8>) {
        self.key.put(out);
        for number in [self.workers, self.open, self.waiting, self.done, self.failed] {
            out.u64(number);
        }
        out.offset(self.position);
        out.timestamp(self.oldest);
    }
}

/// GROUPS_REPLY: a page of groups, ordered by channel and name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupsReply {
    /// Whether there are more groups after these.
    pub more: bool,
    /// At most 24 groups in ascending order. Further ones are not sent.
    pub groups: Vec<GroupInfo>,
}

impl GroupsReply {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, GroupsReply> {
        let (input, (more, groups)) = parse_page(input, GroupInfo::parse, |group| &group.key)?;
        Ok((input, GroupsReply { more, groups }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_page(self.more, &self.groups, GroupInfo::put, out);
    }
}

/// The jobs of a group, with those that are due later counted apart. It dereferences to the [`GroupInfo`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueInfo {
    /// Here `waiting` has only the jobs that are due, and `oldest` is the time since which the first of those or of the open ones is due.
    pub group: GroupInfo,
    /// Jobs whose delay is not over.
    pub delayed: u64,
}

impl QueueInfo {
    /// Makes one of its parts.
    #[doc(hidden)]
    #[must_use]
    pub fn new(group: GroupInfo, delayed: u64) -> QueueInfo {
        QueueInfo { group, delayed }
    }

    fn parse(input: &[u8]) -> Parsed<'_, QueueInfo> {
        let (input, group) = GroupInfo::parse(input)?;
        let (input, delayed) = le_u64(input)?;
        Ok((input, QueueInfo { group, delayed }))
    }

    fn put(&self, out: &mut Vec<u8>) {
        self.group.put(out);
        out.u64(self.delayed);
    }
}

impl Deref for QueueInfo {
    type Target = GroupInfo;

    fn deref(&self) -> &GroupInfo {
        &self.group
    }
}

impl CursorInfo {
    /// Like [`behind`](Self::behind), but the cursor of a group is behind only by the jobs that are due and not finished. It points at the
    /// first unfinished job, so one delayed job would make all later ones count. `groups` are sorted, as a node lists them.
    #[must_use]
    pub fn backlog(&self, channel: &LogInfo, groups: &[QueueInfo]) -> Option<u64> {
        let behind = self.behind(channel)?;
        let group =
            groups.binary_search_by(|group| group.key.cmp(&self.key)).ok().and_then(|at| groups.get(at));
        // A queue without a group lists one that begins at its first job, and a receiver's cursor may have that name.
        Some(group.map_or(behind, |group| behind.min(group.open.saturating_add(group.waiting))))
    }
}

/// QUEUES_REPLY: a page of groups with their delayed jobs, ordered by channel and name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueuesReply {
    /// Whether there are more after these.
    pub more: bool,
    /// At most 24 in ascending order. Further ones are not sent.
    pub queues: Vec<QueueInfo>,
}

impl QueuesReply {
    /// Makes one of its parts.
    #[must_use]
    pub fn new(more: bool, queues: Vec<QueueInfo>) -> QueuesReply {
        QueuesReply { more, queues }
    }

    pub(super) fn parse(input: &[u8]) -> Parsed<'_, QueuesReply> {
        let (input, (more, queues)) = parse_page(input, QueueInfo::parse, |queue| &queue.group.key)?;
        Ok((input, QueuesReply { more, queues }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_page(self.more, &self.queues, QueueInfo::put, out);
    }
}

/// Parses whether more follow, and the groups of a page.
fn parse_page<T>(
    input: &[u8],
    parse: fn(&[u8]) -> Parsed<'_, T>,
    key: fn(&T) -> &CursorKey,
) -> Parsed<'_, (bool, Vec<T>)> {
    let (input, more) = flag(input, "more")?;
    let (mut input, count) = le_u16(input)?;
    let count = usize::from(count);
    if count > MAX_CURSORS || (more && count == 0) {
        return invalid("count");
    }
    let mut groups: Vec<T> = Vec::with_capacity(count.min(input.len() / GroupInfo::MIN_LEN));
    for _ in 0..count {
        let group;
        (input, group) = parse(input)?;
        if groups.last().is_some_and(|before| key(before) >= key(&group)) {
            return invalid("order");
        }
        groups.push(group);
    }
    Ok((input, (more, groups)))
}

fn put_page<T>(more: bool, all: &[T], put: fn(&T, &mut Vec<u8>), out: &mut Vec<u8>) {
    let groups = &all[..all.len().min(MAX_CURSORS)];
    out.u8((more || groups.len() < all.len()).into());
    out.u16(u16::try_from(groups.len()).unwrap_or(u16::MAX));
    groups.iter().for_each(|group| put(group, out));
}
