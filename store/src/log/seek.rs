//! Resolves starts: offsets, times, and positions of earlier readers.

use std::sync::Arc;

use netchan_proto::batch::{Batch, BatchHeader};
use netchan_proto::{Epoch, Offset, Position, Start, Timestamp};

use super::epochs::is_after;
use super::handle::{Log, LogCore};
use super::log_clock::Reading;
use super::read::Extent;
use super::results::{Resolved, RolledBack};
use super::scan::Location;
use super::segment::Segment;
use crate::LogError;
use crate::disk::DiskFile;
use crate::disk::read::read_exactly;
use crate::sync::locked;

impl Log {
    /// Resolves a start by this log's clock and records. Blocks on the disk where a time is searched.
    ///
    /// # Errors
    /// [`LogError::BeyondEnd`], [`LogError::OtherLog`], [`LogError::Io`].
    pub fn resolve(&self, start: &Start) -> Result<Resolved, LogError> {
        let (first, visible) = {
            let state = locked(&self.0.state);
            (state.first(), state.visible())
        };
        let at = |start| Resolved { start, gap_from: None, rolled_back: None };
        let or_first = |offset: Offset, rolled_back| {
            if offset < first {
                Resolved { start: first, gap_from: Some(offset), rolled_back }
            } else {
                Resolved { start: offset, gap_from: None, rolled_back }
            }
        };
        match *start {
            Start::Earliest => Ok(at(first)),
            Start::Latest => Ok(at(visible)),
            Start::Offset(offset) if offset > visible => {
                Err(LogError::BeyondEnd { asked: offset, end: visible })
            }
            Start::Offset(offset) => Ok(or_first(offset, None)),
            Start::Last(records) => Ok(at(Offset(visible.0.saturating_sub(records)).max(first))),
            Start::Time(time) => Ok(or_first(self.0.first_noted(time)?, None)),
            Start::Ago(ago) => {
                let ago = i64::try_from(ago.as_nanos()).unwrap_or(i64::MAX);
                let since = self.0.time_since(self.0.now().plus_nanos(ago.saturating_neg()));
                Ok(or_first(self.0.first_at(since)?, None))
            }
            Start::Resume(position) if position.log != self.id() => {
                Err(LogError::OtherLog { theirs: position.log, ours: self.id() })
            }
            Start::Resume(position) if let Some(cursor) = position.before_restore() => {
                let end = self.0.common_end(&cursor)?.min(cursor.offset);
                // The receiver may have got records of epochs that this log has never had.
                Ok(or_first(end, Some(RolledBack { epoch: Epoch(u32::MAX), end })))
            }
            Start::Resume(position) => {
                let end = self.0.common_end(&position)?;
                if position.offset > end {
                    Ok(or_first(end, Some(RolledBack { epoch: position.epoch, end })))
                } else {
                    Ok(or_first(position.offset, None))
                }
            }
            _ => Ok(at(visible)),
        }
    }
}

impl LogCore {
    /// Up to where the records before `position` are also in this log. If not all are, the log was rolled back to there.
    ///
    /// An epoch is durable before its records are visible. So if the log does not have that of the position, the position is from
    /// another copy of the log, and the two have different records from some offset on. A log that was replaced by an older copy of
    /// itself has that copy's records, and then those of later epochs.
    ///
    /// # Errors
    /// [`LogError::OtherLog`] if this copy also has records of its own before the position's epoch began: where the two part is
    /// unknown then.
    fn common_end(&self, position: &Position) -> Result<Offset, LogError> {
        let Position { epoch, offset, .. } = *position;
        let (end, has_forgotten, is_older_process) = {
            let state = locked(&self.state);
            let end = state.epochs.end_of(epoch, state.visible());
            if epoch == Epoch(0) || offset == Offset::ZERO || state.epochs.contains(epoch) {
                return Ok(end);
            }
            let began_before = state.has_own_epoch() && epoch > state.epochs.last();
            (end, state.epochs.has_forgotten(epoch), began_before)
        };
        let Some(last) = self.header_before(offset.min(end))? else { return Ok(end) };
        let is_unclear = if offset > end {
            is_older_process || last.epoch > epoch || is_after(last.last_time(), self.created, epoch)
        } else {
            last.epoch > epoch || (last.epoch < epoch && !has_forgotten)
        };
        if is_unclear {
            return Err(LogError::OtherLog { theirs: position.log, ours: self.id });
        }
        Ok(end)
    }

    /// The header of the batch with the record before `offset`; `None` if that record is trimmed or damaged.
    pub(super) fn header_before(&self, offset: Offset) -> Result<Option<BatchHeader>, LogError> {
        let find = || {
            let Some(last) = offset.0.checked_sub(1).map(Offset) else { return Ok(None) };
            let extent = self.extent(last)?;
            let file = self.open_segment(&extent.segment)?;
            self.index_start(&extent, &*file)?;
            let at = extent.segment.index().before(last);
            self.find_header(&extent, &*file, at, |header| header.next_offset() > last)
        };
        match find() {
            Ok(found) => Ok(found.map(|(_, header)| header)),
            Err(LogError::Trimmed { .. } | LogError::Damaged { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// All records that were sent at `from` or later by the clock have this time or a later one.
    pub(super) fn time_since(&self, from: Timestamp) -> Timestamp {
        let mut state = locked(&self.state);
        // Read under the lock: compared with a time from before the newest record, the clock would seem to be set back.
        let now = Reading::new(&*self.env.options.clock);
        state.queue.times.time_since(from, now)
    }

    /// As [`first_at`](Self::first_at), for the records that were sent at or after `noted` by the clock.
    pub(super) fn first_noted(&self, noted: Timestamp) -> Result<Offset, LogError> {
        let time = {
            let mut state = locked(&self.state);
            let now = Reading::new(&*self.env.options.clock);
            state.queue.times.time_noted(noted, now)
        };
        self.first_at(time)
    }

    /// The offset of the first visible record whose time is `time` or later, or the visible end. It is before the log's first record
    /// if such records were removed, and 0 if their segment is gone, since nothing tells then how many they were. Damaged records
    /// count as such records unless they are known to be older.
    fn first_at(&self, time: Timestamp) -> Result<Offset, LogError> {
        loop {
            match self.try_first_at(time) {
                // A segment was trimmed during the search: search those that are left.
                Err(LogError::Trimmed { .. }) => {}
                done => return done,
            }
        }
    }

    fn try_first_at(&self, time: Timestamp) -> Result<Offset, LogError> {
        let (segments, first, visible) = {
            let state = locked(&self.state);
            (state.segments.clone(), state.first(), state.visible())
        };
        // The last segment that comes after a record older than `time`.
        let mut low = 0;
        let mut high = segments.len();
        while high - low > 1 {
            let middle = low + (high - low) / 2;
            if self.previous_time(&segments[middle])? < time {
                low = middle;
            } else {
                high = middle;
            }
        }
        let mut found = visible;
        let mut batch_time = Timestamp(i64::MAX);
        for segment in &segments[low..] {
            // The first segment may begin with truncated records.
            if let Some((offset, header)) = self.first_in(&self.extent(segment.base.max(first))?, time)? {
                found = offset;
                batch_time = header.base_time;
                break;
            }
        }
        if batch_time > time {
            found = self.before_damage(&segments, low, found, time)?;
        }
        if found > first || first == Offset::ZERO {
            return Ok(found);
        }
        let oldest = self.extent(first)?.segment;
        let began_earlier = found <= oldest.base && self.previous_time(&oldest)? >= time;
        Ok(if began_earlier { Offset::ZERO } else { found })
    }

    /// Moves `found` back over the damaged records that may have `time` or a later one. The heads show that the segments before the
    /// index `searched` are older, but a repair writes heads without knowing the times of the records that it declares lost.
    fn before_damage(
        &self,
        segments: &[Arc<Segment>],
        searched: usize,
        mut found: Offset,
        time: Timestamp,
    ) -> Result<Offset, LogError> {
        let earlier = segments.partition_point(|segment| segment.base < found);
        for (index, segment) in segments[..earlier].iter().enumerate().rev() {
            let head = segment.head(&*self.env.disk).map_err(|error| self.read_error(segment, error))?;
            if head.is_some_and(|head| head.lost_to.is_some()) {
                found = segment.base;
            } else if index >= searched {
                found = segment.index().before_damage(found, time);
            }
            if found > segment.base {
                break;
            }
        }
        Ok(found)
    }

    /// The time of the record before a segment's first. If the segment's head is damaged, one that makes the search go to older
    /// segments.
    fn previous_time(&self, segment: &Arc<Segment>) -> Result<Timestamp, LogError> {
        let head = segment.head(&*self.env.disk).map_err(|error| self.read_error(segment, error))?;
        Ok(head.map_or(Timestamp(i64::MAX), |head| head.previous_time))
    }

    /// The first intact record at or after `time`, and the header of its batch.
    fn first_in(&self, extent: &Extent, time: Timestamp) -> Result<Option<(Offset, BatchHeader)>, LogError> {
        let file = self.open_segment(&extent.segment)?;
        self.index_start(extent, &*file)?;
        let mut at = extent.segment.index().before_time(time);
        loop {
            match self.find_header(extent, &*file, at, |header| header.last_time() >= time) {
                Ok(Some((at, header))) => {
                    let stored = read_batch(extent, &*file, at, &header)?;
                    return Ok(Some((first_in_batch(header, stored, time), header)));
                }
                Ok(None) => return Ok(None),
                Err(LogError::Damaged { to, .. }) => {
                    // Continue right after the damage, which may be far before the end of the index.
                    let next = extent.segment.index().before(to);
                    if next.offset <= at.offset {
                        return Ok(None);
                    }
                    at = next;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// The time of the record at `first`; `Timestamp::MIN` if `next` is the same, or the record cannot be read.
    pub(super) fn first_time(&self, first: Offset, next: Offset) -> Timestamp {
        if first == next {
            return Timestamp::MIN;
        }
        if let Some((_, time)) = locked(&self.state).first_time.filter(|(offset, _)| *offset == first) {
            return time;
        }
        let find = || -> Result<Timestamp, LogError> {
            let extent = self.extent(first)?;
            let file = self.open_segment(&extent.segment)?;
            self.index_start(&extent, &*file)?;
            let at = extent.segment.index().before(first);
            match self.find_header(&extent, &*file, at, |header| header.next_offset() > first)? {
                Some((_, header)) if header.base_offset == first => Ok(header.base_time),
                Some((at, header)) => {
                    Ok(time_in_batch(header, read_batch(&extent, &*file, at, &header)?, first))
                }
                None => Ok(Timestamp::MIN),
            }
        };
        find().inspect(|time| locked(&self.state).first_time = Some((first, *time))).unwrap_or(Timestamp::MIN)
    }
}

fn read_batch(
    extent: &Extent,
    file: &dyn DiskFile,
    at: Location,
    header: &BatchHeader,
) -> Result<Vec<u8>, LogError> {
    read_exactly(file, at.pos, header.stored_len())
        .map_err(|error| LogError::Io { path: extent.segment.path.clone(), source: Arc::new(error) })
}

/// The first record at or after `time` in a batch that has one.
fn first_in_batch(header: BatchHeader, stored: Vec<u8>, time: Timestamp) -> Offset {
    if header.base_time >= time {
        return header.base_offset;
    }
    let Ok(batch) = Batch::verify_body(header, stored.into()) else {
        return header.base_offset; // reading the batch reports the damage
    };
    batch
        .records()
        .map_while(Result::ok)
        .find(|record| record.timestamp >= time)
        .map_or(header.base_offset, |record| record.offset)
}

/// The time of the record at `offset`, which is in the batch; of the batch's first record if it cannot be read.
fn time_in_batch(header: BatchHeader, stored: Vec<u8>, offset: Offset) -> Timestamp {
    let batch = Batch::verify_body(header, stored.into()).ok();
    let records = batch.iter().flat_map(Batch::records).map_while(Result::ok);
    let mut at = records.filter(|record| record.offset == offset);
    at.next().map_or(header.base_time, |record| record.timestamp)
}
