//! How the state of a group is stored with its cursor (spec/08-disk.md).
//!
//! Everything before the cursor's position is finished, and so is what lies between the open records after it. So the state is as
//! long as what is open, however much was done.

use std::time::Duration;

use super::moment::{Moment, Steady};
use super::open::{Loss, Open};
use super::{Group, UNSTORED};
use crate::limits::{BACKOFF_MAX, KEY_CONTACT_TIME, RETURN_TIME};
use crate::types::{Instant, Offset, Timestamp};
use crate::wire::Assign;

/// The first byte.
const VERSION: u8 = 1;

/// When a group is restored.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoredAt {
    /// The time.
    pub now: Instant,
    /// The time by the clock.
    pub wall: Timestamp,
    /// The time by the steady clock, if the node has one.
    pub steady: Option<Steady>,
    /// Since when the node runs. Workers could not come back before.
    pub uptime: Duration,
    /// When the last of its workers was lost that had jobs, if that was since. See [`Group::lost_at`].
    pub lost: Option<Instant>,
    /// The time until which the jobs of those workers are [kept](Group::set_keep). See [`Group::kept_until`].
    pub kept_until: Instant,
    /// The group is only listed, so its jobs do not wait for workers that may come back.
    pub is_listed: bool,
}

/// Open records that follow each other and are alike.
struct Run {
    from: u64,
    end: u64,
    attempts: Attempts,
    /// Milliseconds until they are handed out. 0: their last attempt has begun, or there was none.
    delay: u64,
}

/// The attempts at a record.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Attempts {
    count: u32,
    /// How many before the last one have failed.
    failures: u32,
    /// The last one has failed, or may have.
    has_failed: bool,
}

impl Attempts {
    /// A run means this unless it says otherwise.
    fn all_failed(count: u32) -> Attempts {
        Attempts { count, failures: count.saturating_sub(1), has_failed: count > 0 }
    }

    /// The value of the note [`FAILURES`], if a run needs one.
    fn note(self) -> Option<u64> {
        (self != Attempts::all_failed(self.count))
            .then(|| u64::from(self.failures) << 1 | u64::from(self.has_failed))
    }

    fn noted(count: u32, note: Option<u64>) -> Attempts {
        let Some(note) = note else { return Attempts::all_failed(count) };
        Attempts { count, failures: u32::try_from(note >> 1).unwrap_or(count), has_failed: note & 1 == 1 }
    }
}

/// The delay of records that are ready, and were handed out before.
const READY: u64 = 1;
/// The delay of records whose last attempt has begun beside other jobs.
const SHARED: u64 = 2;

// The kinds of notes. A note has the form of a run without records, so releases that know no notes pass over it.
/// The [boot](Steady::boot) in which the group was saved.
const BOOT: u32 = 1;
/// The steady time at which it was saved, in milliseconds.
const STEADY: u32 = 2;
/// The milliseconds for which the following jobs are [kept](Group::set_keep).
const KEEP_TIME: u32 = 3;
/// The distance of such a job from the group's position.
const KEPT_JOB: u32 = 4;
/// The attempts at the next run, if not all have failed.
const FAILURES: u32 = 5;

impl Group {
    /// Encodes the state that has to survive a restart, besides the [position](Self::position). `moment` must not be before `now`.
    #[must_use]
    pub fn save(&self, now: Instant, moment: impl Into<Moment>) -> Vec<u8> {
        let Moment { wall, steady } = moment.into();
        let mut end = self.position().0;
        let mut out = vec![VERSION];
        // The delays count from the time of saving: the clock may be set back later.
        for number in [millis(wall), self.next().0 - end, self.done, self.failed] {
            put(number, &mut out);
        }
        let mut last: Option<Run> = None;
        for (range, Open { attempts, failures, has_failed, loss, until }) in self.open.runs() {
            let delay = match until {
                _ if loss == Some(Loss::Alone) || attempts == 0 => 0,
                _ if loss == Some(Loss::Shared) => SHARED,
                Some(until) => millis_until(until, now),
                None => READY,
            };
            let attempts = Attempts { count: attempts, failures, has_failed: has_failed || loss.is_some() };
            match &mut last {
                // They are to be handed out at almost the same time.
                Some(run) if run.end == range.start && (run.attempts, run.delay) == (attempts, delay) => {
                    run.end = range.end;
                }
                _ => {
                    let run = Run { from: range.start, end: range.end, attempts, delay };
                    put_run(last.replace(run), &mut end, &mut out);
                }
            }
        }
        put_run(last, &mut end, &mut out);
        self.put_notes(steady, &mut out);
        out
    }

    fn put_notes(&self, steady: Option<Steady>, out: &mut Vec<u8>) {
        let mut note = |kind: u32, value| [0, 0, kind.into(), value].into_iter().for_each(|it| put(it, out));
        if let Some(Steady { boot, time }) = steady {
            note(BOOT, boot);
            note(STEADY, whole_millis(time));
        }
        for worker in self.workers.keeping() {
            note(KEEP_TIME, whole_millis(worker.keep()));
            for number in worker.begun().chain(worker.queued()).filter(|number| *number < UNSTORED) {
                note(KEPT_JOB, number.saturating_sub(self.position().0));
            }
        }
    }

    /// A group as it was [saved](Self::save). Workers may still work on what they were given then, and [keep](Self::working) it if
    /// they are back soon. `None` if this version cannot read it.
    #[must_use]
    pub fn restore(assign: Assign, position: Offset, saved: &[u8], at: RestoredAt) -> Option<Group> {
        let mut group = Group::new(assign, position);
        if !saved.is_empty() {
            group.read(saved, at)?;
            group.look_again();
        }
        Some(group)
    }

    /// Reads what a new group has to know.
    fn read(&mut self, mut bytes: &[u8], at: RestoredAt) -> Option<()> {
        if bytes.split_off_first() != Some(&VERSION) {
            return None;
        }
        let wall = Timestamp(i64::try_from(take(&mut bytes)?).unwrap_or(i64::MAX).saturating_mul(1_000_000));
        let mut end = self.next;
        self.seen = end.checked_add(take(&mut bytes)?).filter(|seen| *seen < UNSTORED)?;
        self.done = take(&mut bytes)?;
        self.failed = take(&mut bytes)?;
        let mut runs = Vec::new();
        let mut notes = Vec::new();
        let mut exception = None;
        while !bytes.is_empty() {
            let from = end.checked_add(take(&mut bytes)?)?;
            end = from.checked_add(take(&mut bytes)?).filter(|end| *end <= self.seen)?;
            let attempts = u32::try_from(take(&mut bytes)?).ok()?;
            let delay = take(&mut bytes)?;
            if from == end {
                exception = (attempts == FAILURES).then_some(delay);
                notes.push((attempts, delay));
            } else {
                runs.push(Run { from, end, attempts: Attempts::noted(attempts, exception.take()), delay });
            }
        }
        let note = |kind| notes.iter().find(|(found, _)| *found == kind).map(|(_, value)| *value);
        let steady = note(BOOT).zip(note(STEADY));
        let steady = steady.map(|(boot, millis)| Steady { boot, time: Duration::from_millis(millis) });
        self.open_runs(runs, Moment { wall, steady }, at);
        self.keep_jobs(&notes, at);
        Some(())
    }

    fn open_runs(&mut self, runs: Vec<Run>, saved: Moment, at: RestoredAt) {
        let now = Moment { wall: at.wall, steady: at.steady };
        let waited = if at.is_listed { Duration::MAX } else { at.uptime };
        // The longer the node was away, the later its workers try again.
        let away = saved.until(now).min(BACKOFF_MAX);
        let back = at.now.plus((RETURN_TIME + away).saturating_sub(waited));
        let back = at.lost.map_or(back, |lost| lost.plus(RETURN_TIME).max(back));
        self.restart_fence = at.now.plus((KEY_CONTACT_TIME + RETURN_TIME).saturating_sub(waited));
        for Run { from, end, attempts, delay } in runs {
            let Attempts { count: attempts, failures, has_failed } = attempts;
            let loss = match (attempts, delay) {
                (1.., 0) => Some(Loss::Alone),
                (1.., SHARED) => Some(Loss::Shared),
                _ => None,
            };
            let left = match delay {
                0..=SHARED => Duration::ZERO,
                _ => saved.left_of(Duration::from_millis(delay), now, at.uptime),
            };
            let until = (attempts > 0).then(|| at.now.plus(left).max(back));
            let has_failed = has_failed && loss.is_none() && attempts > 0;
            self.open.set(from..end, Open { attempts, failures, has_failed, loss, until });
        }
    }

    /// A lease may have been renewed until the node stopped, which was not stored. So its whole time counts from the start, or from
    /// a later loss of its worker.
    fn keep_jobs(&mut self, notes: &[(u32, u64)], at: RestoredAt) {
        let mut until = at.now;
        for &(kind, value) in notes {
            if kind == KEEP_TIME {
                let time = Duration::from_millis(value).saturating_add(RETURN_TIME);
                // The longest time may be that of an earlier worker, whose jobs are not these.
                let after_loss = at.kept_until.min(at.now.plus(time));
                until = at.now.plus(time.saturating_sub(at.uptime)).max(after_loss);
            } else if kind == KEPT_JOB
                && let Some(number) = self.next.checked_add(value)
                && let Some(mut open) = self.open.get(number)
            {
                // A job with a loss would be saved without its time.
                open.loss = None;
                open.until = open.until.max(Some(until));
                self.open.set(number..number + 1, open);
            }
        }
    }
}

fn put_run(run: Option<Run>, before: &mut u64, out: &mut Vec<u8>) {
    if let Some(Run { from, end, attempts, delay }) = run {
        if let Some(note) = attempts.note() {
            for number in [0, 0, FAILURES.into(), note] {
                put(number, out);
            }
        }
        for number in [from - *before, end - from, attempts.count.into(), delay] {
            put(number, out);
        }
        *before = end;
    }
}

fn millis_until(until: Instant, now: Instant) -> u64 {
    match whole_millis(until.since(now)) {
        0 => READY,
        millis => millis.max(SHARED + 1),
    }
}

/// Rounds up, so that no job is early.
fn whole_millis(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

fn millis(time: Timestamp) -> u64 {
    u64::try_from(time.0 / 1_000_000).unwrap_or(0)
}

/// Appends a number in groups of seven bits, the lowest first.
fn put(mut number: u64, out: &mut Vec<u8>) {
    while let rest @ 1.. = number >> 7 {
        out.push(0x80 | number.to_le_bytes()[0]);
        number = rest;
    }
    out.push(number.to_le_bytes()[0]);
}

fn take(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0u64;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first()?;
        let bits = u64::from(byte & 0x7f);
        if (bits << shift) >> shift != bits {
            return None;
        }
        number |= bits << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}
