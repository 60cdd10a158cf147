//! Keeps the places of the newest N records that it is given.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use netchan::{ChannelName, ChannelPositions, Epoch, LogId, Offset, Position, Timestamp};

/// The time of each record, its channel's number, its offset and epoch. The oldest is on top.
type Ranking = BinaryHeap<Reverse<(Timestamp, usize, Offset, Epoch)>>;

/// The newest records of several channels.
pub(super) struct Newest {
    count: usize,
    is_per_channel: bool,
    /// One for all channels, or one per channel. Each has at most `count` records.
    rankings: Vec<Ranking>,
    channels: Vec<Seen>,
    numbers: BTreeMap<LogId, usize>,
    /// Where receiving ended.
    pub(super) ends: ChannelPositions,
}

/// What was received of one channel.
struct Seen {
    channel: ChannelName,
    records: usize,
    oldest: Timestamp,
}

impl Newest {
    pub(super) fn new(count: u64, is_per_channel: bool) -> Newest {
        Newest {
            count: usize::try_from(count).unwrap_or(usize::MAX),
            is_per_channel,
            rankings: Vec::new(),
            channels: Vec::new(),
            numbers: BTreeMap::new(),
            ends: ChannelPositions::default(),
        }
    }

    pub(super) fn push(
        &mut self,
        channel: &ChannelName,
        time: Timestamp,
        Position { log, epoch, offset }: Position,
    ) {
        let number = match self.numbers.get(&log) {
            Some(number) => *number,
            None => {
                if self.is_per_channel || self.rankings.is_empty() {
                    self.rankings.push(Ranking::new());
                }
                self.channels.push(Seen { channel: channel.clone(), records: 0, oldest: time });
                self.numbers.insert(log, self.channels.len() - 1);
                self.channels.len() - 1
            }
        };
        self.channels[number].records += 1;
        let ranking = &mut self.rankings[if self.is_per_channel { number } else { 0 }];
        ranking.push(Reverse((time, number, offset, epoch)));
        if ranking.len() > self.count {
            ranking.pop();
        }
    }

    /// Whether no earlier record of the channel is among the newest.
    pub(super) fn has_all_of(&self, log: LogId) -> bool {
        let Some(seen) = self.numbers.get(&log).map(|number| &self.channels[*number]) else {
            return false;
        };
        let shared =
            self.rankings.first().filter(|ranking| !self.is_per_channel && ranking.len() == self.count);
        let oldest = shared.and_then(Ranking::peek);
        seen.records >= self.count || oldest.is_some_and(|Reverse((time, ..))| seen.oldest <= *time)
    }

    /// The first of these records in each channel; of a channel without any, the end.
    pub(super) fn first_positions(&self) -> ChannelPositions {
        let mut firsts = vec![None; self.channels.len()];
        for Reverse((_, number, offset, epoch)) in self.rankings.iter().flatten() {
            let first = firsts[*number].get_or_insert((*offset, *epoch));
            *first = (*first).min((*offset, *epoch));
        }
        let mut positions = self.ends.clone();
        for (&log, number) in &self.numbers {
            if let Some((offset, epoch)) = firsts[*number] {
                positions.set(self.channels[*number].channel.clone(), Position { log, epoch, offset });
            }
        }
        positions
    }
}
