//! What a receiver by pattern knows about each channel.

use std::collections::VecDeque;

use netchan_proto::wire::StreamId;
use netchan_proto::{ChannelName, Instant, LogId, Offset, Position, Record, Start};

use crate::client::payloads::Payloads;
use crate::client::receiver::subscription::ChannelSubscription;

/// A channel that matches.
#[derive(Debug)]
pub(super) struct MatchingChannel {
    pub(super) log: LogId,
    pub(super) state: ChannelState,
    /// The channel was deleted and created again, as this log; the end of the old one was not seen yet.
    pub(super) recreated: Option<LogId>,
    /// [`Event::Joined`](crate::Event::Joined) was reported.
    pub(super) has_joined: bool,
    /// The node listed it since the last WATCH.
    pub(super) is_listed: bool,
    /// [`Event::Unavailable`](crate::Event::Unavailable) was reported, and it could not be opened since.
    pub(super) is_unavailable: bool,
    /// It existed when the node first listed channels.
    pub(super) is_initial: bool,
    /// The connection on which it ended at a seal, counted from 1. A node that comes back may have been restored to a time before that.
    pub(super) sealed_on: Option<u64>,
    /// The subscription while it has no slot, if there is a cursor that may have to be moved.
    pub(super) paused: Option<Box<ChannelSubscription>>,
    /// Where it ends, if the node has announced that since the last WATCH_ENDS.
    pub(super) end: Option<End>,
    pub(super) was_idle: bool,
    /// Another log in which its cursor was found, until that is reported as deleted.
    pub(super) log_of_cursor: Option<LogId>,
    /// The round of deletions that has to be reported before its first record.
    pub(super) round: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct End {
    pub(super) position: Position,
    pub(super) is_sealed: bool,
}

#[derive(Debug)]
pub(super) enum ChannelState {
    /// It is read, in this slot.
    Active(usize),
    /// It waits for a slot, to be read from there.
    Queued(Start),
    /// It has no stream until the node announces another end than this.
    Idle(Position),
    /// It is not read any more; this is where reading ended.
    Done(Option<Position>),
}

impl MatchingChannel {
    pub(super) fn queued(log: LogId, start: Start, round: u64) -> MatchingChannel {
        MatchingChannel {
            log,
            state: ChannelState::Queued(start),
            recreated: None,
            has_joined: false,
            is_listed: false,
            is_unavailable: false,
            is_initial: false,
            sealed_on: None,
            paused: None,
            end: None,
            was_idle: false,
            log_of_cursor: None,
            round,
        }
    }
}

/// A channel that is read.
#[derive(Debug)]
pub(super) struct ActiveChannel {
    pub(super) name: ChannelName,
    pub(super) subscription: ChannelSubscription,
    /// The last stream on which OPENED has arrived over this connection.
    pub(super) opened: Option<StreamId>,
    /// Its codec, as of the last OPENED.
    pub(super) payloads: Payloads,
    /// Where reading was to begin.
    pub(super) start: Start,
    /// It is in the queue to be asked for records, and there may be some.
    pub(super) is_ready: bool,
    pub(super) has_data: bool,
    /// Its stream failed, and is opened again at a later turn.
    pub(super) retry_pending: bool,
    /// Since when it has its slot, or waits for the retry.
    pub(super) since: Instant,
    pub(super) last_record: Instant,
    pub(super) was_idle: bool,
    pub(super) merge: MergeState,
}

impl ActiveChannel {
    /// Where to resume: before the record that waits to be merged.
    pub(super) fn position(&self) -> Option<Position> {
        let position = self.subscription.position()?;
        let head = self.merge.head.as_ref().map(|head| head.record.offset);
        Some(Position { offset: head.unwrap_or(position.offset), ..position })
    }

    /// Whether records that existed when it was opened have not arrived yet.
    pub(super) fn has_initial_records(&self) -> bool {
        let position = self.subscription.position().map(|position| position.offset);
        let end = self.merge.initial_end;
        end > Offset::ZERO && position.is_none_or(|position| position < end)
    }
}

/// What merging needs of one channel.
#[derive(Debug)]
pub(super) struct MergeState {
    pub(super) head: Option<Head>,
    /// The end of the records that existed when the channel was first opened; [`Offset::NONE`] before it is known.
    initial_end: Offset,
    /// Byte totals of the channel's stream, and when each was reached.
    arrivals: VecDeque<(u64, Instant)>,
}

/// The next record of a channel.
#[derive(Debug)]
pub(super) struct Head {
    pub(super) record: Record,
    pub(super) arrived: Instant,
}

impl MergeState {
    /// `is_initial`: the channel's existing records are to be merged exactly.
    pub(super) fn new(is_initial: bool) -> MergeState {
        let initial_end = if is_initial { Offset::NONE } else { Offset::ZERO };
        MergeState { head: None, initial_end, arrivals: VecDeque::new() }
    }

    /// When the stream's bytes up to `total` had arrived.
    pub(super) fn arrived_at(&mut self, total: u64, now: Instant) -> Instant {
        while self.arrivals.front().is_some_and(|(reached, _)| *reached < total) {
            self.arrivals.pop_front();
        }
        self.arrivals.front().map_or(now, |(_, at)| *at)
    }

    /// The stream was opened, and the channel ends at `end`.
    pub(super) fn on_opened(&mut self, end: Offset) {
        self.arrivals.clear(); // a new stream counts its bytes from 0
        // Records that were rolled back since will not arrive.
        self.initial_end = self.initial_end.min(end);
    }

    /// The stream has received so many bytes in all.
    pub(super) fn on_received(&mut self, total: u64, now: Instant) {
        if self.arrivals.back().is_none_or(|(reached, _)| *reached < total) {
            self.arrivals.push_back((total, now));
        }
    }
}
