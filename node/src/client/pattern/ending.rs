//! Why a receiver that follows its channels ends all the same: its end time is over, or all partitions of its channel are sealed.

use std::time::Duration;

use netchan_proto::{Instant, Partitions};

use super::channel_table::ChannelTable;
use super::options::PatternOptions;
use super::slots::Slots;
use super::state::ChannelState;
use crate::client::receiver::subscription::ChannelSubscription;
use crate::client::reconnect::Reconnect;

/// Channels that ask at once whether their end time is over, and the time until the next ones do.
const END_CHECKS: usize = 128;
const END_CHECK_PAUSE: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(super) struct Ending {
    /// Channels that are created from now on have nothing that is wanted.
    is_time_over: bool,
    /// No channel asks about its end time before this.
    checks_from: Instant,
    /// How many partitions there are, if the pattern means those of one channel and one of them was read to its end.
    partitions: Option<Partitions>,
}

impl Ending {
    pub(super) fn new() -> Ending {
        Ending { is_time_over: false, checks_from: Instant(0), partitions: None }
    }

    pub(super) fn is_time_over(&self) -> bool {
        self.is_time_over
    }

    pub(super) fn set_time_over(&mut self) {
        self.is_time_over = true;
    }

    pub(super) fn on_channel_ended(&mut self, subscription: &ChannelSubscription, options: &PatternOptions) {
        self.is_time_over |= subscription.receiver.is_end_time_over();
        self.partitions =
            subscription.receiver.partitions().filter(|_| options.partitioned_channel().is_some());
    }

    /// Returns true if all selected partitions of one channel are sealed and received. No others will be created.
    pub(super) fn is_every_partition_over(&self, channels: &ChannelTable, options: &PatternOptions) -> bool {
        let Some(count) = self.partitions else { return false };
        channels.len() == options.selected_of(count)
            && channels.values().all(|channel| matches!(channel.state, ChannelState::Done(_)))
    }

    /// When to ask the node next whether the end time is over, and for which slot.
    pub(super) fn next_check(&self, slots: &Slots) -> Option<(Instant, usize)> {
        slots.index().end_checks.first().map(|&(at, slot)| (at.max(self.checks_from), slot))
    }

    /// That time is over in all channels at once, so the questions are spread out.
    pub(super) fn check_times(&mut self, slots: &mut Slots, reconnect: &mut Reconnect, now: Instant) {
        for _ in 0..END_CHECKS {
            let Some((_, slot)) = self.next_check(slots).filter(|(at, _)| *at <= now) else { return };
            if let Some(channel) = slots.get_mut(slot) {
                channel.subscription.check_end_time(reconnect, now);
            }
            slots.reindex(slot);
        }
        self.checks_from = now.plus(END_CHECK_PAUSE);
    }
}
