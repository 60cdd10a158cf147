//! How the state of a group is stored with its cursor (spec/08-disk.md).
//!
//! Everything before the cursor's position is finished, and so is what lies between the open records after it. So the state is as
//! long as what is open, however much was done.

use std::time::Duration;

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
    /// Since when the node runs. Workers could not come back before.
    pub uptime: Duration,
    /// When the last of its workers was lost that had jobs, if that was since. See [`Group::lost_at`].
    pub lost: Option<Instant>,
}

/// Open records that follow each other and are alike.
struct Run {
    from: u64,
    end: u64,
    attempts: u32,
    /// Milliseconds until they are handed out. 0: their last attempt has begun, or there was none.
    delay: u64,
}

/// The delay of records that are ready, and were handed out before.
const READY: u64 = 1;
/// The delay of records whose last attempt has begun beside other jobs.
const SHARED: u64 = 2;

impl Group {
    /// What has to survive a restart, besides the [position](Self::position). `wall` is the time by the clock.
    #[must_use]
    pub fn save(&self, now: Instant, wall: Timestamp) -> Vec<u8> {
        let mut end = self.position().0;
        let mut out = vec![VERSION];
        // The delays count from the time of saving: the clock may be set back later.
        for number in [millis(wall), self.next().0 - end, self.done, self.failed] {
            put(number, &mut out);
        }
        let mut last: Option<Run> = None;
        for (range, Open { attempts, loss, until }) in self.open.runs() {
            let delay = match until {
                _ if loss == Some(Loss::Alone) || attempts == 0 => 0,
                _ if loss == Some(Loss::Shared) => SHARED,
                Some(until) => millis_until(until, now),
                None => READY,
            };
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
        out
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
        let passed = millis(at.wall).saturating_sub(take(&mut bytes)?);
        // The longer the node was away, the later its workers try again.
        let away = Duration::from_millis(passed).min(BACKOFF_MAX);
        let back = at.now.plus((RETURN_TIME + away).saturating_sub(at.uptime));
        let back = at.lost.map_or(back, |lost| lost.plus(RETURN_TIME).max(back));
        let until = |delay: u64| at.now.plus(Duration::from_millis(delay.saturating_sub(passed))).max(back);
        self.restart_fence = at.now.plus((KEY_CONTACT_TIME + RETURN_TIME).saturating_sub(at.uptime));
        let mut end = self.next;
        self.seen = end.checked_add(take(&mut bytes)?).filter(|seen| *seen < UNSTORED)?;
        (self.done, self.failed) = (take(&mut bytes)?, take(&mut bytes)?);
        while !bytes.is_empty() {
            let from = end.checked_add(take(&mut bytes)?)?;
            end = from.checked_add(take(&mut bytes)?)?;
            let attempts = u32::try_from(take(&mut bytes)?).ok()?;
            let delay = take(&mut bytes)?;
            if end > self.seen {
                return None;
            }
            let loss = match (attempts, delay) {
                (1.., 0) => Some(Loss::Alone),
                (1.., SHARED) => Some(Loss::Shared),
                _ => None,
            };
            let until = (attempts > 0).then(|| until(delay));
            self.open.set(from..end, Open { attempts, loss, until });
        }
        Some(())
    }
}

fn put_run(run: Option<Run>, before: &mut u64, out: &mut Vec<u8>) {
    if let Some(Run { from, end, attempts, delay }) = run {
        for number in [from - *before, end - from, attempts.into(), delay] {
            put(number, out);
        }
        *before = end;
    }
}

fn millis_until(until: Instant, now: Instant) -> u64 {
    let millis = u64::try_from(until.since(now).as_millis()).unwrap_or(u64::MAX);
    if millis <= SHARED { READY } else { millis }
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
