//! Cleans a *map*, which is a log that keeps only the newest record of each key. No segment is ever rewritten.
//!
//! A record is *live* if it is the newest of its key, and no deletion. While the log is larger than twice its live bytes and two segments,
//! the cleaner empties the oldest segment:
//!
//! | step | after a crash before the next step |
//! |---|---|
//! | 1. The live records of a piece are [moved](super::moves): they are appended again. | Some of the moves may be there. Each repeats the current value of its key. |
//! | 2. The moves become durable, and the next piece follows. | The cleaner has saved nothing, and begins with the segment again. It finds that the moved records are no longer live. |
//! | 3. All else that the log shows becomes durable. | The same. Each record of the segment is now a deletion, or has a durable successor. |
//! | 4. The segment is removed, and the removal is synced. | The segment is there or not. Either way the newest record of each key has its current value. |
//!
//! Durable means what it does for a sender's record: it is in a synced segment or in the commit journal. With a bucket in safe mode, that
//! has it too. The journal never brings a removed segment back.
//!
//! A deletion is never moved, and yet no deleted value returns. All earlier records of its key are in the same segment or in older ones,
//! and [a segment is removed](LogCore::remove_oldest) only after the removal of all older ones is durable.
//!
//! Senders wait while the log is above a *ceiling*, which is a margin above the size at which cleaning begins. A log may be larger already,
//! after a cursor has held it or many keys were deleted. Its ceiling then begins at its size, and senders may add a quarter of what is
//! cleaned. At most half of the log is live, so it gets smaller on the whole, and nobody waits until all of it is cleaned.
//!
//! Near the end of a volume, the cleaner works for much less gain, since the log could otherwise be full for good.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use netchan_proto::Offset;

use super::live::Estimate;
use super::moves::{Piece, move_piece};
use super::search::{Search, Stop};
use super::state::Cleaner;
use crate::LogError;
use crate::log::gate::Cause;
use crate::log::handle::{Log, LogCore};
use crate::log::segment::Segment;
use crate::sync::locked;

/// The margin below the ceiling is so many segments, or a quarter if that is more. With less, senders would wait in each burst.
const MARGIN: u64 = 8;
/// The cleaning waits for a [pass](super::pass) until the log has so many times the size at which it is cleaned. A reader at half the
/// senders' rate needs two and a half.
const HELD_FOR_PASS: u64 = 4;
/// A volume is *short* if it would refuse so many further segments. With fewer, senders would be refused before a cleaning has freed any.
const SHORT_SEGMENTS: u64 = 4;
/// On a short volume, the old records may be this part of the live ones. With more, senders would wait for ever more moves.
const SHORT_PART: u64 = 8;

/// The result of one step of the cleaning.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Nothing is left to do until a further segment is closed.
    Done,
    More,
    /// A cursor or a reader needs the oldest records, or the volume has no room to move them.
    Held,
}

/// The segment that is to be emptied.
struct Oldest {
    segment: Arc<Segment>,
    /// The first offset of the log.
    first: Offset,
    /// The first offset of the next segment.
    end: Offset,
}

/// The sizes by which the cleaner decides.
#[derive(Clone, Copy)]
struct Sizes {
    log: u64,
    segment: u64,
    is_volume_short: bool,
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
        let mut cleaner = locked(&self.keys.cleaner);
        // It is cleared before the step, so that a segment that is closed meanwhile makes it due again.
        if !self.keys.is_cleaning_due.swap(false, Ordering::Relaxed) {
            return false;
        }
        let visible = log.visible();
        let step = cleaner.step(&log).unwrap_or_else(|stop| self.step_after(stop));
        match step {
            Step::Done => self.keys.cleaned_at.store(visible.0, Ordering::Relaxed),
            Step::More | Step::Held => self.keys.is_cleaning_due.store(true, Ordering::Relaxed),
        }
        // Senders must not wait for a cleaner that does not work.
        if step != Step::More {
            cleaner.ceiling = None;
        }
        step == Step::More
    }

    /// Decides how to go on after a step that has not reached its end. Such a step has removed nothing.
    fn step_after(&self, stop: Stop) -> Step {
        match stop {
            Stop::Later => Step::More,
            // The cleaning is resumed when the log tries again to write.
            Stop::Failed(LogError::Stalled { .. }) => Step::Held,
            Stop::Failed(error @ (LogError::Damaged { .. } | LogError::Io { .. })) => {
                tracing::error!(channel = %self.name, %error, "cannot remove the old records of keys; run `netchan verify`");
                Step::Done
            }
            Stop::Failed(_) => Step::Done,
        }
    }

    /// `None` if the log has one segment only, or is sealed and so takes no moves.
    fn oldest_to_clean(&self) -> Option<Oldest> {
        let state = locked(&self.state);
        let [oldest, next, ..] = &state.segments[..] else { return None };
        if state.sealed_at.is_some() {
            return None;
        }
        Some(Oldest { segment: Arc::clone(oldest), first: state.first(), end: next.base })
    }
}

impl Cleaner {
    fn step(&mut self, log: &Log) -> Result<Step, Stop> {
        let core = &*log.0;
        let search = Search::new(core, true);
        let writer = locked(&core.writer);
        let retention = writer.options.retention;
        let segment_len = writer.segment_limit();
        drop(writer);
        let Some(oldest) = core.oldest_to_clean() else { return Ok(Step::Done) };
        let sizes = Sizes {
            log: core.bytes(),
            segment: segment_len,
            is_volume_short: core.env.volume_shortfall(SHORT_SEGMENTS * segment_len) > 0,
        };

        // A segment that is begun is finished, since its moves have only made the log larger so far.
        let is_begun = self.next > oldest.first;
        if !is_begun && !self.plan(&search, sizes)? {
            return Ok(Step::Done);
        }
        // `log::gate` decides whether a cursor or a reader still needs the segment. Moves would be in vain then, so it is asked first.
        let may_wait = !sizes.is_volume_short && sizes.log <= HELD_FOR_PASS * self.target;
        let cause = || Cause::Cleaning { bytes: sizes.log, may_wait };
        if !core.ask_gate(&retention, oldest.end, cause()).may_remove() {
            return Ok(Step::Held);
        }
        // After a hold it may go on in the middle of a segment, without a plan.
        self.ceiling.get_or_insert(sizes.log);

        if self.next < oldest.end {
            let from = self.next.max(oldest.first);
            let Some(piece) = move_piece(log, &search, &oldest.segment, from)? else { return Ok(Step::Held) };
            self.note_moved(&piece);
        }
        if self.next < oldest.end {
            return Ok(Step::More);
        }
        remove(log, &oldest, cause())
    }

    /// Returns true if another segment is worth cleaning, and then sets the ceiling.
    fn plan(&mut self, search: &Search<'_>, sizes: Sizes) -> Result<bool, Stop> {
        if sizes.log <= 2 * sizes.segment && !sizes.is_volume_short {
            return Ok(false);
        }
        let Estimate { total, live } = search.estimate(&search.view()?, &mut self.samples)?;
        self.target = 2 * (live + sizes.segment);
        let limit = if sizes.is_volume_short { live + live / SHORT_PART } else { self.target };
        if total <= limit {
            return Ok(false);
        }
        let mut ceiling = self.ceiling.unwrap_or(sizes.log);
        // A short volume has no room for a margin.
        if !sizes.is_volume_short {
            let margin = (MARGIN * sizes.segment).max(self.target / 4);
            ceiling = ceiling.max(self.target + margin);
        }
        self.ceiling = Some(ceiling);
        Ok(true)
    }

    /// Lowers the ceiling by what the piece will free, less its moves and the senders' share.
    fn note_moved(&mut self, piece: &Piece) {
        self.next = piece.end;
        let added = piece.live_bytes + piece.bytes / 4;
        self.ceiling = self.ceiling.map(|ceiling| (ceiling + added).saturating_sub(piece.bytes));
    }
}

/// Removes a segment that has no live record any more.
fn remove(log: &Log, oldest: &Oldest, cause: Cause<'_>) -> Result<Step, Stop> {
    // A record that was not moved has a successor among the visible ones. Those of a map are normally durable, but a log that was opened
    // on a full disk also shows others. Without this, a power cut could take both the record and its successor.
    log.sync()?;
    let core = &*log.0;
    let writer = locked(&core.writer);
    if writer.is_stopped {
        return Ok(Step::Done);
    }
    // A reader or a cursor may have come during the moves.
    let verdict = core.ask_gate(&writer.options.retention, oldest.end, cause);
    if !verdict.may_remove() {
        return Ok(Step::Held);
    }
    core.warn_if_needed(verdict, oldest.end);
    Ok(if core.remove_oldest(&oldest.segment) { Step::More } else { Step::Held })
}
