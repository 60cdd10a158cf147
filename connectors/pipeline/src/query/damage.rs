//! Damaged records that a search for current values has met.

use netchan::{ChannelName, Error, ErrorKind, GapReason, Offset, Position};

use crate::source::Source;

pub(super) struct Damage {
    pub(super) channel: ChannelName,
    /// A receiver that begins here is told the gap.
    pub(super) first: Position,
    end: Offset,
    pub(super) error: Error,
}

impl Damage {
    /// `None` unless the gap that `source` has just returned is one of damaged records.
    pub(super) fn of(gap: &Error, source: &Source) -> Option<Damage> {
        let ErrorKind::Gap { from, to, why: GapReason::Damaged } = gap.kind() else { return None };
        let channel = gap.channel()?.clone();
        let after = source.positions().get_in(&channel, gap.log()?)?;
        Some(Damage { channel, first: Position { offset: from, ..after }, end: to, error: gap.clone() })
    }

    /// Returns true if one of these records may have replaced that at `position`.
    pub(super) fn may_replace(&self, position: Position) -> bool {
        position.log == self.first.log && position.offset < self.end
    }
}
