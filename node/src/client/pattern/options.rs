//! Options of a receiver by pattern, and received records.

use std::time::Duration;

use netchan_proto::limits::CREDIT_WINDOW;
use netchan_proto::{ChannelName, CursorName, Filter, Partitions, Pattern, Record, Start, Timestamp};

use super::positions::ChannelPositions;
use crate::client::receiver::options::Wanted;
use crate::client::reconnect::GiveUp;
use crate::core::node::NodeCore;

/// The default time that a record waits for earlier records of other channels when they are merged by time.
pub const MERGE_WINDOW: Duration = Duration::from_millis(100);

/// A record, and the channel it was received from.
#[derive(Clone, Debug)]
pub struct Received {
    /// The channel.
    pub channel: ChannelName,
    /// The record. With [all holders](crate::PatternBuilder::all), it has its [node](Record::holder).
    pub record: Record,
}

/// Which channels to receive, and how.
#[derive(Clone, Debug)]
pub struct PatternOptions {
    /// The pattern that channel names must match.
    pub pattern: Pattern,
    /// Where to begin in each channel that exists. A channel created later is read from its first record on, unless this is a
    /// time or an offset, which then applies to it too. Default: with the next record to come.
    pub start: Start,
    /// Positions to resume from, in place of `start`. A channel that is not among them is read from its first record on.
    pub resume: Option<ChannelPositions>,
    /// The flow control window of each of the first eight channels: bytes that may be in flight. At least 64 KiB; default 1 MiB.
    /// Other channels have 64 KiB, and 8 MiB together unless they are merged. One channel at a time may receive a batch that is larger.
    /// With the default, the windows grow over a long round trip, and so does their total.
    pub window: u64,
    /// Whether to continue past the records and channels that exist at the first connection. Default: yes.
    pub follow: bool,
    /// In each channel, ends before the first record at or after this time. Default: none.
    pub until: Option<Timestamp>,
    /// What the payloads of each channel must be. Default: anything.
    pub content: Option<Wanted>,
    /// Only records that match; the sender applies the filter. Default: all.
    pub filter: Option<Filter>,
    /// The cursor to take and to begin at in each channel. If no channel has it, it is created at `start`; otherwise a channel
    /// without it is read from its first record on. Default: none.
    pub cursor: Option<CursorName>,
    /// Merges the records of all channels by the time at which their logs took them; records of the same time come in the order
    /// of channel names. The order is exact for records that exist when the receiver opens. Later records are in order as long as
    /// they arrive at most this long after records that were sent after them, see [`MERGE_WINDOW`]. Default: channels take turns.
    pub merge: Option<Duration>,
    /// Only partitions with these numbers. Default: all channels that match.
    pub partitions: Option<Vec<u16>>,
    /// When to stop trying to reach the node. Default: never.
    pub give_up: Option<GiveUp>,
}

impl PatternOptions {
    /// The defaults, for channels that match `pattern`.
    pub fn new(pattern: Pattern) -> PatternOptions {
        PatternOptions {
            pattern,
            start: Start::Latest,
            resume: None,
            window: CREDIT_WINDOW,
            follow: true,
            until: None,
            content: None,
            filter: None,
            cursor: None,
            merge: None,
            partitions: None,
            give_up: None,
        }
    }

    /// Whether a channel that matches is one of the selected partitions.
    pub(crate) fn selects(&self, name: &ChannelName) -> bool {
        let is_one = |numbers: &Vec<u16>| name.partition().is_some_and(|number| numbers.contains(&number));
        self.partitions.as_ref().is_none_or(is_one)
    }

    /// Where reading begins in a log that appears later.
    pub(crate) fn later_start(&self) -> Start {
        match (self.start, &self.resume) {
            (Start::Earliest | Start::Latest | Start::Last(_) | Start::Resume(_), _) | (_, Some(_)) => {
                Start::ZERO
            }
            (start, None) => start,
        }
    }

    /// The time from which it wants records, by the clock of `node`. `None` if it has another start, or ends before that time.
    pub(super) fn start_time(&self, node: &NodeCore) -> Option<Timestamp> {
        let time = match (self.start, &self.resume) {
            (Start::Time(time), None) => time,
            (Start::Ago(ago), None) => {
                node.clock().plus_nanos(-i64::try_from(ago.as_nanos()).unwrap_or(i64::MAX))
            }
            _ => return None,
        };
        self.until.is_none_or(|until| time < until).then_some(time)
    }

    /// Returns true if it means any number of channels, and not one with its partitions.
    pub(super) fn has_wildcard(&self) -> bool {
        Pattern::is_meant(self.pattern.as_str()) && self.partitioned_channel().is_none()
    }

    /// How many of a channel's partitions are selected.
    pub(super) fn selected_of(&self, count: Partitions) -> usize {
        let is_selected =
            |number: &u16| self.partitions.as_ref().is_none_or(|numbers| numbers.contains(number));
        (0..count.get()).filter(is_selected).count()
    }

    /// The pattern of its pattern cursor. A receiver of some partitions has that of its first one: it would hold the others for ever,
    /// and pass their deletions for their own receivers.
    pub(super) fn held_pattern(&self) -> Option<Pattern> {
        let Some(numbers) = &self.partitions else { return Some(self.pattern.clone()) };
        let first = numbers.iter().min()?;
        let channels = self.pattern.as_str().split('@').next()?;
        // No partition can follow `**`.
        let last_level = if channels.ends_with("**") { "/*" } else { "" };
        Pattern::new(&format!("{channels}{last_level}@{first}")).ok()
    }

    /// The channel, if the pattern means the partitions of one.
    pub(super) fn partitioned_channel(&self) -> Option<&str> {
        self.pattern.as_str().strip_suffix("@*").filter(|name| !Pattern::is_meant(name))
    }

    /// A name that the pattern [covers](Self::covers), for its cursor while no channel matches: `logs/_` for `logs/*`.
    pub(super) fn placeholder(&self) -> Option<ChannelName> {
        let pattern = self.partitioned_channel().unwrap_or(self.pattern.as_str());
        ChannelName::new(&pattern.replace("@*", "@0").replace('*', "_")).ok()
    }

    /// Whether a cursor of this channel tells that the pattern was received before. Before a channel with partitions exists, its
    /// cursor is that of the name without a partition.
    pub(super) fn covers(&self, name: &ChannelName) -> bool {
        self.pattern.matches(name) || self.partitioned_channel() == Some(name.as_str())
    }
}
