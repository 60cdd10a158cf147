//! How large a log's segments may grow.
//!
//! Disk space is freed in whole segments, so a log with a small limit needs small ones: otherwise it would keep many times what was
//! asked for, or reach its size limit with nothing to remove. Logs without such limits have large segments, which cost least.

use std::ops::RangeInclusive;

use netchan_proto::limits::MAX_PRODUCERS;

use super::producers::ENTRY_LEN;
use super::segment::HEAD_LEN;
use crate::disk::Disk;
use crate::options::{MAX_SEGMENT_BYTES, MIN_SEGMENT_BYTES};
use crate::{LogOptions, Retention};

/// The number of segments into which a limit on a log's size is divided.
const PARTS: u64 = 8;
/// The number of segments that would fill the volume.
const PARTS_OF_VOLUME: u64 = 32;
/// The number of segments that the disk keeps if older ones are evicted to a bucket.
const PARTS_OF_LOCAL_SIZE: u64 = 16;
/// Only a channel's maximum size, and the largest possible file, ask for smaller segments than this: each new one costs several syncs.
const MIN_PART: u64 = 512 << 10;
/// Segments end at multiples of this if a file cannot be larger.
const PAGE: u64 = 4096;
/// The largest head, with all producers.
const MAX_HEAD: u64 = (HEAD_LEN + MAX_PRODUCERS * ENTRY_LEN) as u64;

/// When a log begins its next segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SegmentSize {
    bytes: u64,
    /// A segment with this many records is full at [`MIN_PART`].
    records: Option<u64>,
    /// The most that a file can have.
    file: u64,
}

/// The most bytes of a record that a file of this disk can hold, beside a segment's head.
pub(super) fn max_record(disk: &dyn Disk) -> usize {
    let Some(len) = disk.max_file_len() else { return usize::MAX };
    // A small limit leaves no space for the largest heads anyway.
    let most = len.saturating_sub(MAX_HEAD).max(len / 2).saturating_sub(2 * PAGE);
    usize::try_from(most).unwrap_or(usize::MAX)
}

/// The largest segment of a queue, whose finished jobs stay until their segment is closed.
const QUEUE_SEGMENT: u64 = 16 << 20;

/// The segments of a log that keeps the latest records. Small ones keep a small log small. A large log gets larger ones, since the cleaner
/// asks each segment about each key that it moves.
const LATEST_SEGMENTS: RangeInclusive<u64> = 4 << 20..=64 << 20;
const PARTS_OF_LATEST: u64 = 16;

/// The segment size that the options alone ask for.
pub(super) fn part_of_limits(options: &LogOptions) -> u64 {
    let Retention { max_bytes, hold_cursors, ceiling, .. } = options.retention;
    let parts = [max_bytes, hold_cursors].into_iter().flatten().map(|bytes| (bytes / PARTS).max(MIN_PART));
    let parts = parts.chain(options.retention.is_queue().then_some(QUEUE_SEGMENT));
    parts.chain(ceiling.map(|bytes| bytes / PARTS)).fold(options.segment_bytes, u64::min)
}

impl SegmentSize {
    /// The size for a log with these options on this disk.
    pub(super) fn of(options: &LogOptions, disk: &dyn Disk) -> SegmentSize {
        let volume = disk.space().map_or(u64::MAX, |space| (space.total / PARTS_OF_VOLUME).max(MIN_PART));
        let file = disk.max_file_len().map_or(u64::MAX, |len| len / PAGE * PAGE).max(MIN_SEGMENT_BYTES);
        let least = part_of_limits(options).min(volume).min(file);
        SegmentSize {
            bytes: least.clamp(MIN_SEGMENT_BYTES, MAX_SEGMENT_BYTES),
            records: options.retention.max_records.map(|records| records / PARTS),
            file,
        }
    }

    /// This size, or a smaller one if the disk is to keep only `local_size` bytes of all logs.
    pub(super) fn evictable(self, local_size: Option<u64>) -> SegmentSize {
        let part = local_size.map_or(u64::MAX, |bytes| (bytes / PARTS_OF_LOCAL_SIZE).max(MIN_PART));
        SegmentSize { bytes: self.bytes.min(part), ..self }
    }

    /// This size, or a smaller one for a log of `bytes` bytes that keeps the latest records.
    pub(super) fn of_latest(self, bytes: u64) -> SegmentSize {
        let part = (bytes / PARTS_OF_LATEST).clamp(*LATEST_SEGMENTS.start(), *LATEST_SEGMENTS.end());
        SegmentSize { bytes: self.bytes.min(part), ..self }
    }

    /// The bytes at which a segment with `records` records and a head of `head` bytes is full. A head takes at most half of it.
    #[inline]
    pub(super) fn limit(self, records: u64, head: u64) -> u64 {
        let bytes = match self.records {
            Some(most) if records >= most => self.bytes.min(MIN_PART),
            _ => self.bytes,
        };
        bytes.max(2 * head).min(self.file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::SimDisk;

    fn size(retention: Retention) -> SegmentSize {
        SegmentSize::of(&LogOptions { retention, ..LogOptions::default() }, &SimDisk::new(1))
    }

    #[test]
    fn segments_are_large_unless_a_limit_asks_for_small_ones() {
        let none = Retention::default();
        assert_eq!(size(none).limit(u64::MAX, 0), 256 << 20);
        let max_bytes = |bytes| size(Retention { max_bytes: Some(bytes), ..none }).limit(0, 0);
        assert_eq!((max_bytes(1 << 40), max_bytes(80 << 20)), (256 << 20, 10 << 20));
        assert_eq!(max_bytes(1 << 20), MIN_PART);
        let ceiling = |bytes| size(Retention { ceiling: Some(bytes), ..none }).limit(0, 0);
        assert_eq!((ceiling(1 << 20), ceiling(1)), (128 << 10, MIN_SEGMENT_BYTES));
    }

    #[test]
    fn a_segment_with_many_of_the_records_to_keep_ends_early() {
        let size = size(Retention { max_records: Some(80), ..Retention::default() });
        assert_eq!((size.limit(9, 0), size.limit(10, 0)), (256 << 20, MIN_PART));
    }

    #[test]
    fn a_head_takes_at_most_half_of_a_segment_unless_files_cannot_be_that_large() {
        let size = size(Retention { ceiling: Some(256 << 10), ..Retention::default() });
        assert_eq!((size.limit(0, 4 << 10), size.limit(0, 36 << 10)), (32 << 10, 72 << 10));
        assert_eq!(SegmentSize { file: 64 << 10, ..size }.limit(0, 36 << 10), 64 << 10);
    }

    #[test]
    fn a_small_volume_gets_small_segments() {
        let disk = SimDisk::new(1);
        disk.set_capacity(64 << 20);
        assert_eq!(SegmentSize::of(&LogOptions::default(), &disk).limit(0, 0), 2 << 20);
    }
}
