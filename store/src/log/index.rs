//! Where the batches of a segment begin: one location per 32 KiB, and those at which recent reads ended.
//!
//! The index is derived from the batches and never written. It covers the segment from its start to `known`. Reads that continue
//! there extend it, and a seek beyond it reads the headers in between first.

use netchan_proto::batch::BatchHeader;
use netchan_proto::{Offset, Timestamp};

use super::scan::Location;

/// Bytes between two indexed locations.
const INTERVAL: u64 = 32 << 10;
/// The most ends of recent reads that are remembered.
const MAX_ENDS: usize = 4;

#[derive(Debug)]
struct Entry {
    at: Location,
    time: Timestamp,
}

/// Records that are damaged on disk. The next intact batch begins with `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Damage {
    pub(super) from: Offset,
    pub(super) to: Offset,
    /// A time that is later than all of theirs, if one is known.
    until: Option<Timestamp>,
}

#[derive(Debug)]
pub(super) struct Index {
    entries: Vec<Entry>,
    known: Location,
    damage: Vec<Damage>,
    /// Where recent reads ended, the latest last: their readers continue there.
    ends: Vec<Location>,
}

impl Index {
    pub(super) fn new(base: Offset) -> Index {
        let known = Location { offset: base, pos: 0 };
        Index { entries: Vec::new(), known, damage: Vec::new(), ends: Vec::new() }
    }

    /// Notes where the first batch begins, once the head was read.
    pub(super) fn start_at(&mut self, data_start: u64) {
        self.known.pos = self.known.pos.max(data_start);
    }

    /// The end of the indexed part. Its byte is 0 until the head was read.
    pub(super) fn known(&self) -> Location {
        self.known
    }

    /// Adds a batch, if it is the next one.
    pub(super) fn note(&mut self, header: &BatchHeader, pos: u64) {
        if pos != self.known.pos || header.base_offset != self.known.offset {
            return;
        }
        if self.entries.last().is_none_or(|last| pos - last.at.pos >= INTERVAL) {
            self.entries.push(Entry { at: self.known, time: header.base_time });
        }
        self.known = self.known.after(header);
    }

    /// Notes that nothing is intact from `at` to `next`, where a batch of `time` begins if there is one. `at` may be within the
    /// indexed part, because batches can be damaged after they were read.
    pub(super) fn note_damage(&mut self, at: Location, next: Location, time: Option<Timestamp>) {
        if at.offset > self.known.offset || next.offset <= at.offset || self.damage_at(at.offset).is_some() {
            return;
        }
        self.damage.push(Damage { from: at.offset, to: next.offset, until: time });
        self.entries.retain(|entry| entry.at.offset < at.offset || entry.at.offset >= next.offset);
        self.ends.clear();
        if next.offset > self.known.offset {
            self.known = next;
        }
        // There has to be a location right after the damage, so that no search for a batch crosses it.
        let after = self.entries.partition_point(|entry| entry.at.offset < next.offset);
        if let Some(time) = time
            && self.entries.get(after).is_none_or(|entry| entry.at.offset > next.offset)
        {
            self.entries.insert(after, Entry { at: next, time });
        }
    }

    pub(super) fn has_damage(&self) -> bool {
        !self.damage.is_empty()
    }

    pub(super) fn damage_at(&self, offset: Offset) -> Option<Damage> {
        self.damage.iter().copied().find(|damage| damage.from <= offset && offset < damage.to)
    }

    /// The first of the damaged records right before `offset` that may have `time` or a later one; without any, `offset`.
    pub(super) fn before_damage(&self, mut offset: Offset, time: Timestamp) -> Offset {
        while let Some(damage) = self.damage.iter().find(|damage| damage.to == offset)
            && damage.until.is_none_or(|until| until > time)
        {
            offset = damage.from;
        }
        offset
    }

    /// Where the first known damage at or after `offset` begins, or `end`.
    pub(super) fn intact_until(&self, offset: Offset, end: Offset) -> Offset {
        let later = self.damage.iter().map(|damage| damage.from).filter(|&from| from >= offset);
        later.min().map_or(end, |from| from.min(end))
    }

    /// Notes that a read ended at `at`, where a batch begins.
    pub(super) fn note_end(&mut self, at: Location) {
        if at.offset < self.known.offset && !self.ends.contains(&at) {
            if self.ends.len() == MAX_ENDS {
                self.ends.remove(0);
            }
            self.ends.push(at);
        }
    }

    /// The nearest known location at or before `offset`.
    pub(super) fn before(&self, offset: Offset) -> Location {
        if offset >= self.known.offset {
            return self.known;
        }
        if let Some(at) = self.ends.iter().find(|at| at.offset == offset) {
            return *at;
        }
        let after = self.entries.partition_point(|entry| entry.at.offset <= offset);
        after.checked_sub(1).map_or(self.known, |index| self.entries[index].at)
    }

    /// The nearest indexed location at or before `offset`, and its time, if it is known.
    pub(super) fn near(&self, offset: Offset) -> (Location, Option<Timestamp>) {
        let after = self.entries.partition_point(|entry| entry.at.offset <= offset);
        match after.checked_sub(1).map(|index| &self.entries[index]) {
            Some(entry) if offset < self.known.offset => (entry.at, Some(entry.time)),
            _ => (self.known, None),
        }
    }

    /// The nearest known location at or before the byte `pos`.
    pub(super) fn before_pos(&self, pos: u64) -> Option<Location> {
        if (1..=pos).contains(&self.known.pos) {
            return Some(self.known);
        }
        let after = self.entries.partition_point(|entry| entry.at.pos <= pos);
        after.checked_sub(1).map(|index| self.entries[index].at)
    }

    /// The nearest indexed location before which every record is older than `time`.
    pub(super) fn before_time(&self, time: Timestamp) -> Location {
        let after = self.entries.partition_point(|entry| entry.time <= time);
        let index = after.saturating_sub(1);
        self.entries.get(index).map_or(self.known, |entry| entry.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(base: u64, count: u32, body: u32, time: i64) -> BatchHeader {
        BatchHeader {
            base_offset: Offset(base),
            offset_span: count,
            record_count: count,
            body_len: body,
            base_time: Timestamp(time),
            ..BatchHeader::default()
        }
    }

    #[test]
    fn the_location_found_is_at_or_before_the_offset_or_time() {
        let mut index = Index::new(Offset(100));
        index.start_at(4096);
        let mut pos = 4096;
        for n in 0..100u64 {
            let header = header(100 + n * 10, 10, 16_320, n as i64 * 1000);
            index.note(&header, pos);
            pos += header.stored_len() as u64;
        }
        assert_eq!(index.known(), Location { offset: Offset(1100), pos });
        for offset in 100..1100 {
            let at = index.before(Offset(offset));
            assert!(at.offset.0 <= offset && offset - at.offset.0 < 30);
            let time = Timestamp((offset as i64 - 100) * 100);
            assert!(index.before_time(time).offset.0 <= offset);
        }
        assert_eq!(index.before(Offset(2000)).offset, Offset(1100));
    }

    #[test]
    fn ends_of_recent_reads_are_known_exactly_until_damage_is_found() {
        let mut index = Index::new(Offset(0));
        index.start_at(4096);
        let mut locations = vec![Location { offset: Offset(0), pos: 4096 }];
        for n in 0..20 {
            index.note(&header(n * 10, 10, 1000, 0), locations.last().unwrap().pos);
            locations.push(index.known());
        }
        let before = index.before(Offset(30));
        assert_eq!(before, locations[0]);
        for &at in &locations[2..=6] {
            index.note_end(at);
            index.note_end(at);
        }
        assert_eq!(index.before(locations[2].offset), locations[0], "the oldest is forgotten");
        for &at in &locations[3..=6] {
            assert_eq!(index.before(at.offset), at);
            assert_eq!(index.before(at.offset.plus(1)), locations[0], "no read ended there");
        }
        index.note_damage(locations[1], locations[2], None);
        assert_eq!(index.before(locations[6].offset), locations[0]);
        index.note_end(index.known());
        assert!(index.ends.is_empty(), "the end of the index is not stored twice");
    }

    #[test]
    fn damage_is_remembered_and_skipped() {
        let mut index = Index::new(Offset(0));
        index.start_at(4096);
        index.note(&header(0, 5, 8, 0), 4096);
        let known = index.known();
        index.note_damage(known, Location { offset: Offset(9), pos: 8192 }, Some(Timestamp(7)));
        index.note(&header(9, 1, 8, 7), 8192);
        assert_eq!(
            index.damage_at(Offset(5)),
            Some(Damage { from: Offset(5), to: Offset(9), until: Some(Timestamp(7)) })
        );
        assert_eq!(index.damage_at(Offset(9)), None);
        assert_eq!(index.before(Offset(9)), Location { offset: Offset(9), pos: 8192 });
    }

    #[test]
    fn damage_within_the_indexed_part_is_skipped_too() {
        let mut index = Index::new(Offset(0));
        index.start_at(4096);
        let locations: Vec<Location> = (0..10)
            .map(|n| {
                let at = index.known();
                index.note(&header(n, 1, 40, n as i64), at.pos);
                at
            })
            .collect();
        let known = index.known();
        index.note_damage(locations[3], locations[4], Some(Timestamp(4)));
        index.note_damage(locations[3], locations[4], Some(Timestamp(4)));
        assert_eq!(
            index.damage_at(Offset(3)),
            Some(Damage { from: Offset(3), to: Offset(4), until: Some(Timestamp(4)) })
        );
        assert_eq!((index.before(Offset(2)), index.before(Offset(4))), (locations[0], locations[4]));
        assert_eq!((index.before(Offset(9)), index.known()), (locations[4], known));
    }

    /// An index of ten batches with one record each, and where they begin.
    fn ten(body: u32) -> (Index, Vec<Location>) {
        let mut index = Index::new(Offset(0));
        index.start_at(4096);
        let locations = (0..10).map(|n| {
            let at = index.known();
            index.note(&header(n, 1, body, n as i64), at.pos);
            at
        });
        let locations = locations.collect();
        (index, locations)
    }

    #[test]
    fn only_the_next_batch_is_added_and_one_location_per_interval_is_stored() {
        let (mut index, locations) = ten(10_000);
        let known = index.known();
        index.note(&header(11, 1, 8, 0), known.pos);
        index.note(&header(10, 1, 8, 0), known.pos + 8);
        assert_eq!((known.offset, index.known()), (Offset(10), known));
        let kept: Vec<Location> = index.entries.iter().map(|entry| entry.at).collect();
        assert_eq!(kept, [locations[0], locations[4], locations[8]]);
    }

    #[test]
    fn times_are_known_within_the_indexed_part_only() {
        let (index, locations) = ten(40_000);
        for n in 0..10 {
            assert_eq!(index.near(Offset(n)), (locations[n as usize], Some(Timestamp(n as i64))));
        }
        let known = index.known();
        assert_eq!((index.near(Offset(10)), index.near(Offset(11))), ((known, None), (known, None)));
    }

    #[test]
    fn no_location_before_damage_is_used_for_offsets_after_it() {
        let (mut index, locations) = ten(40_000);
        let known = index.known();
        index.note_damage(locations[3], locations[5], Some(Timestamp(5)));
        let before = [0, 1, 2, 2, 2, 5, 6, 7, 8, 9].map(|n: usize| locations[n]);
        assert_eq!([0, 1, 2, 3, 4, 5, 6, 7, 8, 9].map(|n| index.before(Offset(n))), before);
        assert_eq!(index.near(Offset(5)), (locations[5], Some(Timestamp(5))));
        assert_eq!((index.entries.len(), index.known()), (8, known));
        // The location after the damage is added if it was not indexed.
        let (mut index, locations) = ten(10_000);
        index.note_damage(locations[1], locations[2], Some(Timestamp(2)));
        let before = [0, 0, 2, 2, 4].map(|n: usize| locations[n]);
        assert_eq!([0, 1, 2, 3, 4].map(|n| index.before(Offset(n))), before);
        // Damage that reaches beyond the indexed part extends it.
        let beyond = Location { offset: Offset(12), pos: 200_000 };
        index.note_damage(locations[9], beyond, None);
        assert_eq!((index.known(), index.before(Offset(13))), (beyond, beyond));
    }

    #[test]
    fn known_or_empty_damage_and_damage_beyond_the_index_is_ignored() {
        let (mut index, locations) = ten(40_000);
        let known = index.known();
        index.note_damage(
            Location { offset: Offset(20), pos: 0 },
            Location { offset: Offset(25), pos: 0 },
            None,
        );
        index.note_damage(locations[3], locations[3], None);
        assert_eq!(
            (index.damage_at(Offset(20)), index.intact_until(Offset(0), Offset(9))),
            (None, Offset(9))
        );
        index.note_damage(locations[3], locations[5], None);
        index.note_damage(locations[4], locations[6], None);
        assert_eq!((index.damage_at(Offset(5)), index.known()), (None, known));
        assert_eq!(index.intact_until(Offset(0), Offset(9)), Offset(3));
    }
}
