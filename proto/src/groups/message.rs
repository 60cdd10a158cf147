//! What workers, callers and the node of a channel tell each other on a stream of jobs (spec/23-workers.md).
//!
//! The messages follow each other in the ranges of DATA frames, which may split them anywhere. All have the same fields.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Buf, Bytes};

use super::{Assigned, KEEP};
use crate::ErrorCode;
use crate::batch::record::{NO_KEY, Record, RecordRef, Tags};
use crate::limits::{MAX_HEADERS, MAX_KEY, MAX_PAYLOAD, MAX_REASON};
use crate::types::{Offset, Timestamp};
use crate::wire::cut;

/// Bytes before key, headers and payload.
pub const MESSAGE_PREFIX: usize = 36;
/// Bytes of the longest message.
pub const MAX_MESSAGE: usize = MESSAGE_PREFIX + MAX_KEY + MAX_HEADERS + MAX_PAYLOAD;
/// The payload that makes Later a [`JobMessage::Postponed`].
const POSTPONED: &[u8] = &[1];

/// A message on a stream of jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JobMessage {
    /// Node to worker: work on this. The record's offset is the job's number.
    Job {
        /// How often the job was handed out, with this time.
        attempt: u32,
        /// The record.
        record: Record,
    },
    /// Node to worker: so many of its answers have taken effect since the stream began, and survive a power failure.
    Settled(u64),
    /// Node to worker: its answer to this job came too late, because the job was given to another worker. The second number is
    /// that of the answer on its stream, from 1, or 0 if the node does not say. The answer counts as settled.
    Late(u64, u64),
    /// Node to worker: the records from the first offset up to the second are gone, and were not all done.
    Gone(u64, u64),

    /// Worker: the job is done.
    Done(u64),
    /// Worker: the job is done, and this is its result. The record's offset is the job's number.
    Result(Record),
    /// Worker: this attempt at the job has failed, for this reason.
    Failed(u64, u32, String),
    /// Worker: this attempt has failed; hand the job out again after this time.
    Later(u64, u32, Duration),
    /// Worker: this attempt was not begun; hand the job out again, without counting it.
    Returned(u64, u32),
    /// Worker: it still works on the job, which gets a new lease. No answer. The second number is that of the attempt if it got the job
    /// on a stream that was lost, or else 0.
    Working(u64, u32),
    /// Worker: it works on so many jobs at the same time.
    Room(u64),
    /// Worker: hand out no more jobs, and end the stream once all answers are settled.
    Drain,

    /// Caller: work on this, and return the result. The record's offset is the caller's number for it.
    Call {
        /// The time in which the caller wants the result.
        timeout: Duration,
        /// Whether the job is to be stored in the channel.
        is_stored: bool,
        /// The record.
        record: Record,
    },
    /// Caller: the same for a job that it has sent before, on a stream that was lost. The node does not store it again.
    CallAgain {
        /// If the channel has it, its offset is this one or a later one.
        from: Offset,
        /// The time since it was first sent, or zero if the caller does not say.
        age: Duration,
        /// The record, with the same header [`CALL`](crate::batch::known_headers::CALL).
        record: Record,
    },
    /// Caller, and worker: who it is. It has lost other streams before this one. Calls that it has sent on those are not stored any
    /// more, and jobs that it got on them are its own if it says that it is [working](JobMessage::Working) on them.
    Back {
        /// Its random number.
        caller: u64,
        /// How many.
        lost: u32,
    },
    /// Caller: it no longer waits for the result.
    Cancel(u64),
    /// Node to caller: the result. The record's offset is the caller's number.
    Answer(Record),
    /// Node to caller: there will be no result, for this reason.
    Refused(u64, String),
    /// Node to caller: how many workers are in the group.
    Workers {
        /// Their number.
        count: u64,
        /// Calls that the caller sends from now on are stored at this offset or later.
        next: Offset,
    },

    /// Worker: it has not begun the job, which gets a new lease. The attempt counts only from the next
    /// [`Working`](JobMessage::Working) on. Older nodes take it for that message.
    Waiting(u64),
    /// Worker: this attempt at the job has failed, for this reason, and no other is to follow. Older nodes take it for
    /// [`Failed`](JobMessage::Failed).
    Rejected(u64, u32, String),
    /// Worker: this attempt is over, and has not failed; hand the job out again after this time. Older nodes take it for
    /// [`Later`](JobMessage::Later).
    Postponed(u64, u32, Duration),
    /// Node to worker, right before a job: so many of its earlier attempts have not failed. Older workers take it
    /// for a [`Settled`](JobMessage::Settled) without effect.
    Excused(u32),
    /// Caller: its program has the result of this stored call. Older nodes take it for [`Cancel`](JobMessage::Cancel).
    Taken(u64),
    /// Worker: its jobs may run for this time after it is lost or the node has restarted. It counts as an answer. Older nodes take it for
    /// [`Later`](JobMessage::Later) with a job that does not exist.
    Keep(Duration),

    /// Node to worker: an operator has deleted the records before this offset, so begin none of those jobs. Older workers take it for
    /// a [`Settled`](JobMessage::Settled) without effect.
    Truncated(Offset),
    /// Node to worker: a dead job cannot be stored, for this reason. The stream goes on. Older workers ignore it in the same way.
    Warning(ErrorCode, String),
    /// Node to worker: the result of this job, in the answer with this number, cannot be stored, so the job is dead. Older workers take
    /// it for [`Late`](JobMessage::Late).
    ResultRefused(u64, u64, String),
}

/// Why a message cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a message about jobs is malformed: {0}")]
pub struct MessageError(&'static str);

/// The fields that all messages have.
struct Fields<'a> {
    kind: u8,
    detail: u32,
    number: u64,
    time: Timestamp,
    record: RecordRef<'a>,
}

impl<'a> Fields<'a> {
    fn new(kind: u8, number: u64) -> Fields<'a> {
        Fields { kind, detail: 0, number, time: Timestamp(0), record: RecordRef::default() }
    }

    fn told(kind: u8, number: u64, text: &'a str) -> Fields<'a> {
        let record = RecordRef { payload: cut(text, MAX_REASON).as_bytes(), ..RecordRef::default() };
        Fields { record, ..Fields::new(kind, number) }
    }

    fn with(kind: u8, detail: u32, record: &'a Record) -> Fields<'a> {
        let (number, time) = (record.offset.0, record.timestamp);
        Fields { kind, detail, number, time, record: record.as_ref() }
    }
}

impl JobMessage {
    fn fields(&self) -> Fields<'_> {
        match self {
            JobMessage::Job { attempt, record } => Fields::with(1, *attempt, record),
            JobMessage::Settled(count) => Fields::new(2, *count),
            JobMessage::Late(number, answer) => {
                Fields { time: Timestamp(answer.cast_signed()), ..Fields::new(3, *number) }
            }
            JobMessage::Truncated(start) => {
                Fields { detail: 1, time: Timestamp(start.0.cast_signed()), ..Fields::new(2, 0) }
            }
            JobMessage::Warning(code, text) => {
                Fields { detail: 2, time: Timestamp(code.0.into()), ..Fields::told(2, 0, text) }
            }
            JobMessage::ResultRefused(number, answer, why) => {
                Fields { detail: 1, time: Timestamp(answer.cast_signed()), ..Fields::told(3, *number, why) }
            }
            JobMessage::Gone(from, to) => {
                Fields { time: Timestamp(to.cast_signed()), ..Fields::new(4, *from) }
            }
            JobMessage::Done(number) => Fields::new(16, *number),
            JobMessage::Result(record) => Fields::with(17, 0, record),
            JobMessage::Failed(number, attempt, why) => {
                Fields { detail: *attempt, ..Fields::told(18, *number, why) }
            }
            JobMessage::Rejected(number, attempt, why) => {
                Fields { detail: *attempt, time: Timestamp(1), ..Fields::told(18, *number, why) }
            }
            JobMessage::Later(number, attempt, delay) => {
                let time = Timestamp(i64::from(*attempt));
                Fields { detail: to_millis(*delay), time, ..Fields::new(19, *number) }
            }
            JobMessage::Postponed(number, attempt, delay) => {
                let time = Timestamp(i64::from(*attempt));
                let record = RecordRef { payload: POSTPONED, ..RecordRef::default() };
                Fields { detail: to_millis(*delay), time, record, ..Fields::new(19, *number) }
            }
            JobMessage::Excused(count) => {
                Fields { detail: 3, time: Timestamp((*count).into()), ..Fields::new(2, 0) }
            }
            JobMessage::Keep(time) => Fields { detail: to_millis(*time), ..Fields::new(19, KEEP) },
            JobMessage::Returned(number, attempt) => Fields { detail: *attempt, ..Fields::new(20, *number) },
            JobMessage::Working(number, attempt) => Fields { detail: *attempt, ..Fields::new(21, *number) },
            JobMessage::Waiting(number) => Fields { time: Timestamp(1), ..Fields::new(21, *number) },
            JobMessage::Drain => Fields::new(22, 0),
            JobMessage::Room(room) => Fields::new(23, *room),
            JobMessage::Call { timeout, is_stored, record } => {
                Fields::with(if *is_stored { 33 } else { 32 }, to_millis(*timeout), record)
            }
            JobMessage::Cancel(number) => Fields::new(34, *number),
            JobMessage::Taken(number) => Fields { detail: 1, ..Fields::new(34, *number) },
            JobMessage::Back { caller, lost } => Fields { detail: *lost, ..Fields::new(36, *caller) },
            JobMessage::Answer(record) => Fields::with(48, 0, record),
            JobMessage::Refused(number, why) => Fields::told(49, *number, why),
            JobMessage::CallAgain { from, age, record } => {
                Fields { time: Timestamp(from.0.cast_signed()), ..Fields::with(35, to_millis(*age), record) }
            }
            JobMessage::Workers { count, next } => {
                Fields { time: Timestamp(next.0.cast_signed()), ..Fields::new(50, *count) }
            }
        }
    }
}

fn to_millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}

impl JobMessage {
    /// Appends the encoded message.
    pub fn put(&self, out: &mut Vec<u8>) {
        let Fields { kind, detail, number, time, record } = self.fields();
        put_message(kind, detail, number, time, &record, out);
    }

    /// The job that a worker's answer is about. `None` if it is none that the node settles.
    #[must_use]
    pub fn answers(&self) -> Option<u64> {
        match self {
            JobMessage::Done(number)
            | JobMessage::Failed(number, ..)
            | JobMessage::Rejected(number, ..)
            | JobMessage::Later(number, ..)
            | JobMessage::Postponed(number, ..)
            | JobMessage::Returned(number, _) => Some(*number),
            JobMessage::Result(record) => Some(record.offset.0),
            JobMessage::Keep(_) => Some(KEEP),
            _ => None,
        }
    }

    /// Appends a [`JobMessage::Job`] without owning its record, after [`JobMessage::Excused`] if `excused` is not 0.
    pub fn put_job(job: Assigned, excused: u32, time: Timestamp, record: &RecordRef<'_>, out: &mut Vec<u8>) {
        if excused > 0 {
            JobMessage::Excused(excused).put(out);
        }
        put_message(1, job.attempt, job.number, time, record, out);
    }

    fn parse(mut bytes: Bytes) -> Result<JobMessage, MessageError> {
        let mut prefix = bytes.get(4..MESSAGE_PREFIX).ok_or(MessageError("length"))?;
        let kind = u8::try_from(prefix.get_u32_le()).map_err(|_| MessageError("reserved"))?;
        let (detail, number, time) =
            (prefix.get_u32_le(), prefix.get_u64_le(), Timestamp(prefix.get_i64_le()));
        let (key_len, headers_len) = (prefix.get_u32_le(), prefix.get_u32_le() as usize);
        bytes.advance(MESSAGE_PREFIX);
        let key_bytes = if key_len == NO_KEY { 0 } else { key_len as usize };
        if key_bytes > MAX_KEY || headers_len > MAX_HEADERS || key_bytes + headers_len > bytes.len() {
            return Err(MessageError("length"));
        }
        let key = (key_len != NO_KEY).then(|| bytes.split_to(key_bytes));
        let tags = (headers_len > 0).then(|| Tags::of(bytes.split_to(headers_len)));
        if bytes.len() > MAX_PAYLOAD {
            return Err(MessageError("length"));
        }
        let record = Record { offset: Offset(number), timestamp: time, payload: bytes, key, tags };
        let delay = Duration::from_millis(detail.into());
        Ok(match kind {
            1 => JobMessage::Job { attempt: detail, record },
            2 if number == 0 && detail == 3 => JobMessage::Excused(u32::try_from(time.0).unwrap_or(0)),
            2 if number == 0 && detail == 1 => JobMessage::Truncated(Offset(time.0.cast_unsigned())),
            2 if number == 0 && detail == 2 => {
                let code = u16::try_from(time.0).map_or(ErrorCode::INTERNAL, ErrorCode);
                JobMessage::Warning(code, text(&record.payload))
            }
            2 => JobMessage::Settled(number),
            3 if detail == 1 && time.0 != 0 => {
                JobMessage::ResultRefused(number, time.0.cast_unsigned(), text(&record.payload))
            }
            3 => JobMessage::Late(number, time.0.cast_unsigned()),
            4 => JobMessage::Gone(number, time.0.cast_unsigned()),
            16 => JobMessage::Done(number),
            17 => JobMessage::Result(record),
            18 if time.0 == 1 => JobMessage::Rejected(number, detail, text(&record.payload)),
            18 => JobMessage::Failed(number, detail, text(&record.payload)),
            19 if number == KEEP => JobMessage::Keep(delay),
            19 if record.payload == POSTPONED => {
                JobMessage::Postponed(number, u32::try_from(time.0).unwrap_or(0), delay)
            }
            19 => JobMessage::Later(number, u32::try_from(time.0).unwrap_or(0), delay),
            20 => JobMessage::Returned(number, detail),
            21 if time.0 == 1 && detail == 0 => JobMessage::Waiting(number),
            21 => JobMessage::Working(number, detail),
            22 => JobMessage::Drain,
            23 => JobMessage::Room(number),
            32 | 33 => JobMessage::Call { timeout: delay, is_stored: kind == 33, record },
            34 if detail == 1 => JobMessage::Taken(number),
            34 => JobMessage::Cancel(number),
            35 => JobMessage::CallAgain {
                from: Offset(time.0.cast_unsigned()),
                age: delay,
                record: Record { timestamp: Timestamp(0), ..record },
            },
            36 => JobMessage::Back { caller: number, lost: detail },
            48 => JobMessage::Answer(record),
            49 => JobMessage::Refused(number, text(&record.payload)),
            50 => JobMessage::Workers { count: number, next: Offset(time.0.cast_unsigned()) },
            _ => return Err(MessageError("kind")),
        })
    }
}

fn put_message(
    kind: u8,
    detail: u32,
    number: u64,
    time: Timestamp,
    record: &RecordRef<'_>,
    out: &mut Vec<u8>,
) {
    let RecordRef { payload, key, headers } = *record;
    let key_len = key.map_or(NO_KEY, |key| length(key.len()));
    let len = MESSAGE_PREFIX - 4 + key.map_or(0, <[u8]>::len) + headers.len() + payload.len();
    out.reserve(4 + len);
    out.extend_from_slice(&length(len).to_le_bytes());
    out.extend_from_slice(&[kind, 0, 0, 0]);
    out.extend_from_slice(&detail.to_le_bytes());
    out.extend_from_slice(&number.to_le_bytes());
    out.extend_from_slice(&time.0.to_le_bytes());
    out.extend_from_slice(&key_len.to_le_bytes());
    out.extend_from_slice(&length(headers.len()).to_le_bytes());
    out.extend_from_slice(key.unwrap_or_default());
    out.extend_from_slice(headers);
    out.extend_from_slice(payload);
}

/// A length within the limits of a record.
fn length(len: usize) -> u32 {
    u32::try_from(len).unwrap_or(u32::MAX)
}

/// Text of a peer, for people.
fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_REASON)]).into_owned()
}

/// Assembles messages from ranges that were split at arbitrary positions.
#[derive(derive_more::Debug, Default)]
pub struct JobMessages {
    #[debug("{} ranges", ranges.len())]
    ranges: VecDeque<Bytes>,
    /// A message that spans several ranges, as far as it has arrived.
    #[debug("{} bytes", partial.len())]
    partial: Vec<u8>,
    buffered: usize,
    /// Bytes of the messages that were returned.
    consumed: u64,
    /// Why nothing more can be read.
    error: Option<MessageError>,
}

impl JobMessages {
    /// Appends the next range.
    pub fn push(&mut self, range: Bytes) {
        if self.error.is_some() {
            return;
        }
        self.buffered += range.len();
        if !range.is_empty() {
            self.ranges.push_back(range);
        }
    }

    /// The next message; `None` until more bytes arrive.
    ///
    /// # Errors
    /// [`MessageError`]: no later message can be read.
    pub fn next_message(&mut self) -> Result<Option<JobMessage>, MessageError> {
        if let Some(error) = self.error {
            return Err(error);
        }
        self.read().inspect_err(|error| {
            *self = JobMessages { consumed: self.consumed, error: Some(*error), ..JobMessages::default() };
        })
    }

    fn read(&mut self) -> Result<Option<JobMessage>, MessageError> {
        loop {
            if self.partial.is_empty()
                && let Some(range) = self.ranges.front_mut()
                && let Some(len) = message_len(range)?
                && len <= range.len()
            {
                let message = range.split_to(len);
                if range.is_empty() {
                    self.ranges.pop_front();
                }
                return self.take(message);
            }
            let Some(range) = self.ranges.front_mut() else { return Ok(None) };
            let wanted = message_len(&self.partial)?.unwrap_or(4);
            let count = (wanted - self.partial.len()).min(range.len());
            self.partial.extend_from_slice(&range.split_to(count));
            if range.is_empty() {
                self.ranges.pop_front();
            }
            if message_len(&self.partial)? == Some(self.partial.len()) {
                let message = std::mem::take(&mut self.partial).into();
                return self.take(message);
            }
        }
    }

    fn take(&mut self, message: Bytes) -> Result<Option<JobMessage>, MessageError> {
        self.buffered -= message.len().min(self.buffered);
        self.consumed += message.len() as u64;
        JobMessage::parse(message).map(Some)
    }

    /// Bytes of the messages that were returned. The peer may send a window beyond them.
    pub fn consumed(&self) -> u64 {
        self.consumed
    }

    /// The length of the message that has partly arrived, if that is known. The peer needs at least this much credit.
    pub fn partial_len(&self) -> usize {
        message_len(&self.partial).ok().flatten().unwrap_or(0)
    }

    /// Memory in use, in bytes.
    pub fn held(&self) -> usize {
        self.buffered + self.partial.capacity()
    }
}

/// The length of the message at the beginning of `bytes`, if that has arrived.
fn message_len(bytes: &[u8]) -> Result<Option<usize>, MessageError> {
    let Some(len) = bytes.first_chunk() else { return Ok(None) };
    let len = 4 + u32::from_le_bytes(*len) as usize;
    if (MESSAGE_PREFIX..=MAX_MESSAGE).contains(&len) { Ok(Some(len)) } else { Err(MessageError("length")) }
}
