//! Cleans a log that keeps only the newest record of each key. No segment is ever rewritten.
//!
//! While the log is larger than twice its live bytes and two segments, the cleaner appends the live records of the oldest segment again,
//! and removes that segment once all that was queued is durable. So a crash leaves at most repeats. A deletion is never moved: all earlier
//! records of its key are in the same segment or were removed before.
//!
//! Senders wait while the log is above a *ceiling*, which is a margin above the size at which cleaning begins. A log may be larger already,
//! after a cursor has held it or many keys were deleted. Its ceiling then begins at its size, and senders may add a quarter of what is
//! cleaned. At most half of the log is live, so each pass makes it smaller, and nobody waits for a whole pass.
//!
//! Near the end of a volume, the cleaner works for much less gain, since the log could otherwise be full for good.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use netchan_proto::batch::known_headers::MOVED;
use netchan_proto::batch::{Batch, BatchSpan};
use netchan_proto::keys::index_hash;
use netchan_proto::limits::MAX_HEADERS;
use netchan_proto::{AsRecord, NewRecord, Offset, Record, RecordRef};

use super::build::check_codec;
use super::live::{Samples, weight};
use super::recent::MOVED_LEN;
use super::search::{Search, Stop};
use crate::LogError;
use crate::log::gate::Cause;
use crate::log::handle::{Log, LogCore};
use crate::log::segment::Segment;
use crate::log::state::Refusal;
use crate::sync::locked;
use crate::table_sizes::table_sizes;

/// Records that are moved, and new keys that are compared, while senders wait for the state's lock.
const AT_ONCE: usize = 256;
/// The margin below the ceiling is so many segments, or a quarter if that is more. With less, senders would wait in each burst.
const MARGIN: u64 = 8;
/// The cleaning waits for a [pass](super::pass) until the log has so many times the size at which it is cleaned. A reader at half the
/// senders' rate needs two and a half.
const HELD_FOR_PASS: u64 = 4;
/// A volume is *short* if it would refuse so many further segments. With fewer, senders would be refused before a cleaning has freed any.
const SHORT_SEGMENTS: u64 = 4;
/// On a short volume, the old records may be this part of the live ones. With more, senders would wait for ever more moves.
const SHORT_PART: u64 = 8;
/// The bytes that moves leave on a full volume. Keys can then still be deleted, whose records need no move.
const ROOM_FOR_DELETIONS: u64 = 256 << 10;

#[derive(Default)]
pub(super) struct Cleaner {
    /// No record before this is live any more.
    next: Offset,
    /// The bytes of the log above which senders wait. There is none while the cleaner rests.
    ceiling: Option<u64>,
    /// The bytes of the log above which it is cleaned, by the last estimate.
    target: u64,
    samples: Samples,
}

/// A piece of the oldest segment whose live records were moved.
struct Cleaned {
    end: Offset,
    bytes: u64,
    /// The share of `bytes` that was live.
    moved: u64,
}

impl LogCore {
    /// Returns true if senders are faster than the cleaner, so that the log would grow without a bound.
    pub(super) fn is_cleaning_behind(&self) -> bool {
        let ceiling = locked(&self.keys.cleaner).ceiling;
        ceiling.is_some_and(|ceiling| self.bytes() > ceiling)
    }

    /// Cleans the next piece of the log, if that is due. Returns true if there may be more to do now.
    pub(super) fn clean(&self) -> bool {
        let Some(log) = self.this.upgrade().map(Log) else { return false };
        let (mut cleaner, is_due) = (locked(&self.keys.cleaner), &self.keys.is_cleaning_due);
        // A segment that is closed from here on makes it due again.
        if !is_due.swap(false, Ordering::Relaxed) {
            return false;
        }
        let visible = log.visible();
        let (has_more, stays_due) = match cleaner.step(&log) {
            Ok(Step::Done) => (false, false),
            Ok(Step::More) | Err(Stop::Later) => (true, true),
            // The log is trimmed again when a cursor has moved, or when it tries again to write.
            Ok(Step::Held) | Err(Stop::Failed(LogError::Stalled { .. })) => (false, true),
            Err(Stop::Failed(error @ (LogError::Damaged { .. } | LogError::Io { .. }))) => {
                tracing::error!(channel = %self.name, %error, "cannot remove the old records of keys; run `netchan verify`");
                (false, false)
            }
            Err(Stop::Failed(_)) => (false, false),
        };
        is_due.fetch_or(stays_due, Ordering::Relaxed);
        if !stays_due {
            self.keys.cleaned_at.store(visible.0, Ordering::Relaxed);
        }
        if !has_more {
            cleaner.ceiling = None;
        }
        has_more
    }
}

enum Step {
    Done,
    More,
    /// A cursor or a reader needs the oldest records, or the volume has no room to move them.
    Held,
}

impl Cleaner {
    fn step(&mut self, log: &Log) -> Result<Step, Stop> {
        let (core, search) = (&*log.0, Search::new(&log.0, true));
        let (retention, segment_len) = {
            let writer = locked(&core.writer);
            (writer.options.retention, writer.segment_limit())
        };
        let (oldest, end, first) = {
            let state = locked(&core.state);
            // A sealed log can take no moved records.
            let [oldest, next, ..] = &state.segments[..] else { return Ok(Step::Done) };
            if state.sealed_at.is_some() {
                return Ok(Step::Done);
            }
            (Arc::clone(oldest), next.base, state.first())
        };
        let bytes = core.bytes();
        let is_short = core.env.volume_shortfall(SHORT_SEGMENTS * segment_len) > 0;
        if self.next <= first {
            if bytes <= 2 * segment_len && !is_short {
                return Ok(Step::Done);
            }
            let (total, live) = search.live_bytes(&search.view()?, &mut self.samples)?;
            let target = 2 * (live + segment_len);
            self.target = target;
            if total <= if is_short { live + live / SHORT_PART } else { target } {
                return Ok(Step::Done);
            }
            let usual = if is_short { 0 } else { target + (MARGIN * segment_len).max(target / 4) };
            self.ceiling = Some(self.ceiling.unwrap_or(bytes).max(usual));
        }
        // Asked first, since moving records that cannot go would only make the log larger.
        let may_wait = !is_short && bytes <= HELD_FOR_PASS * self.target;
        let cause = || Cause::Cleaning { bytes, may_wait };
        if !core.may_remove(&retention, end, cause()) {
            return Ok(Step::Held);
        }
        // After a hold it may go on in the middle of a segment, without an estimate.
        self.ceiling.get_or_insert(bytes);
        if self.next < end {
            let Some(piece) = move_piece(log, &search, &oldest, self.next.max(first))? else {
                return Ok(Step::Held);
            };
            let lower = |ceiling: u64| (ceiling + piece.moved + piece.bytes / 4).saturating_sub(piece.bytes);
            (self.next, self.ceiling) = (piece.end, self.ceiling.map(lower));
        }
        if self.next < end {
            return Ok(Step::More);
        }
        // Each record that was left behind has a visible successor, and only a sync makes sure that this is durable.
        log.sync()?;
        let writer = locked(&core.writer);
        if writer.is_stopped {
            return Ok(Step::Done);
        }
        let may_go = core.may_remove(&writer.options.retention, end, cause());
        Ok(if may_go && core.remove_oldest(&oldest) { Step::More } else { Step::Held })
    }
}

/// Appends the live records of the next piece of a segment again. Returns `None` if the volume has no room for them.
fn move_piece(
    log: &Log,
    search: &Search<'_>,
    segment: &Segment,
    from: Offset,
) -> Result<Option<Cleaned>, Stop> {
    let is_lost =
        || segment.head(&*log.0.env.disk).is_ok_and(|head| head.is_some_and(|head| head.lost_to.is_some()));
    let piece = match log.read(from, table_sizes().cleaned_bytes) {
        Err(LogError::Damaged { to, .. }) if is_lost() => {
            return Ok(Some(Cleaned { end: to, bytes: 0, moved: 0 }));
        }
        piece => piece?,
    };
    let (mut records, mut rest, mut next, mut bytes) = (Vec::new(), piece.bytes.clone(), from, 0);
    // Compressed records may take far more memory than their batches.
    while !rest.is_empty() && bytes < table_sizes().cleaned_bytes {
        let read = Batch::verify(rest.split_to(BatchSpan::at(&rest).len), &log.id().0).and_then(|batch| {
            next = batch.header().next_offset();
            batch.records().try_for_each(|record| {
                let record = record?;
                bytes += weight(&record);
                records.push(record);
                Ok(())
            })
        });
        if let Err(error) = read {
            check_codec(error).map_err(|error| log.0.read_error(segment, error))?;
            return Err(LogError::Damaged {
                log: log.id(),
                path: segment.path.clone(),
                from,
                to: piece.next,
            }
            .into());
        }
    }
    records.retain(|record| record.offset >= from);
    let mut live = None;
    // A hash among the recent ones only hints at a newer record. The next round asks the index, which compares the keys.
    while !records.is_empty() {
        let held = Held::new(&log.0);
        let view = search.view()?;
        search.retain_live(&view, &mut records)?;
        let size = records.iter().map(weight).sum::<usize>();
        live.get_or_insert(size);
        if !records.is_empty() {
            let needed = (size + records.len() * MOVED_LEN) as u64 + ROOM_FOR_DELETIONS;
            if log.0.env.volume_shortfall(needed) > 0
                && log.0.env.free_bytes().is_some_and(|free| free < needed)
            {
                return Ok(None);
            }
            records = log.0.append_moved(records, view.end.offset)?;
            drop(held);
            log.sync()?;
        }
    }
    let stored = (piece.bytes.len() - rest.len()) as u64;
    let moved = stored * live.unwrap_or(0) as u64 / bytes.max(1) as u64;
    Ok(Some(Cleaned { end: next, bytes: stored, moved }))
}

/// Keeps the recent keys from the visible end on, until it is dropped.
struct Held<'a>(&'a LogCore);

impl Held<'_> {
    fn new(log: &LogCore) -> Held<'_> {
        let mut state = locked(&log.state);
        let visible = state.visible();
        state.recent.iter_mut().for_each(|recent| recent.held_from = Some(visible));
        Held(log)
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        locked(&self.0.state).recent.iter_mut().for_each(|recent| recent.held_from = None);
    }
}

impl LogCore {
    /// Queues the records again whose keys have no record from `checked` on, and returns those that may have one.
    fn append_moved(&self, records: Vec<Record>, mut checked: Offset) -> Result<Vec<Record>, LogError> {
        let hash_of = |(at, record): (usize, &Record)| Some((index_hash(self.id, record.key()?), at));
        let mut hashes: Vec<(u64, usize)> = records.iter().enumerate().filter_map(hash_of).collect();
        hashes.sort_unstable();
        let mut is_doubtful = vec![false; records.len()];
        let doubt = |newer: &[u64], is_doubtful: &mut [bool]| {
            for hash in newer {
                let from = hashes.partition_point(|(known, _)| known < hash);
                hashes[from..]
                    .iter()
                    .take_while(|(known, _)| known == hash)
                    .for_each(|(_, at)| is_doubtful[*at] = true);
            }
        };
        let (clock, mut left) = (&*self.env.options.clock, Vec::new());
        for (number, chunk) in records.chunks(AT_ONCE).enumerate() {
            let headers: Vec<Vec<u8>> = chunk.iter().map(moved_headers).collect();
            let mut state = loop {
                let state = locked(&self.state);
                let newer = state.recent.as_ref().and_then(|recent| recent.since(checked));
                let newer: Vec<u64> = newer.ok_or(LogError::NoIndex)?.collect();
                checked = state.queued;
                // The last look keeps the lock, so that no sender comes between it and the move.
                let state = Some(state).filter(|_| newer.len() <= AT_ONCE);
                doubt(&newer, &mut is_doubtful);
                if let Some(state) = state {
                    break state;
                }
            };
            match &state.refusal {
                // A volume that is nearly full still has room for the moves that will free some.
                None | Some(Refusal::NoSpace(_)) => state.begin_epoch(clock),
                Some(Refusal::Stalled(why)) => return Err(LogError::Stalled { why: Arc::clone(why) }),
                Some(_) => return Err(LogError::Closed),
            }
            for ((record, headers), is_doubtful) in
                chunk.iter().zip(&headers).zip(&is_doubtful[number * AT_ONCE..])
            {
                match is_doubtful {
                    true => left.push(record.clone()),
                    false => state.push(&RecordRef { headers, ..record.as_ref() }, None, clock),
                }
            }
            checked = state.queued;
        }
        Ok(left)
    }
}

/// The headers of a record once it is moved. Only an earlier release can have stored one without room for another.
fn moved_headers(record: &Record) -> Vec<u8> {
    let own = record.as_ref().headers;
    let was_moved = record.headers().last().is_some_and(|(name, _)| name == MOVED);
    if was_moved || own.len() + MOVED_LEN > MAX_HEADERS {
        return own.to_vec();
    }
    [own, NewRecord::default().header(MOVED, record.timestamp.to_rfc3339()).as_record().headers].concat()
}
