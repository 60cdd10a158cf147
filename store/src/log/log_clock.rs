//! The clock of a log, by which it gives records their times.
//!
//! Times increase from record to record, so that they can be searched. When the clock is set back, they are ahead of it. Nothing tells
//! then whether the clock was ahead before or is behind now. So the log's times go on after that of the newest record, but slowly: if
//! the clock is behind, it is right again before the log has moved by more than a moment; if it was ahead, each time still tells when
//! the record was sent.
//!
//! What the clock did is a list of [`ClockChange`]s, forward and back. With them the age of a record is the time that has passed, and
//! not what the clock was set by. The list is stored in the channel's directory before any record that has its time by it.
//!
//! A log with delayed jobs also stores an [`Anchor`]. With that it measures a change that happened while it was not open.

use std::time::Duration;

use netchan_proto::Timestamp;

use crate::StoreError;
use crate::clock::{Clock, nanos};
use crate::disk::Disk;
use crate::meta::{self, failed, join, seal, unseal};

/// The file in a channel's directory.
pub(super) const FILE: &str = "clock";
const MAGIC: [u8; 8] = meta::CLOCK_MAGIC;
const CHANGE_LEN: usize = 40;
const FIRST_MAGIC: [u8; 8] = *b"NCCLOCK1";
const FIRST_CHANGE_LEN: usize = 24;

const SECOND: i64 = 1_000_000_000;
/// The clock was not changed if it differs by less, in nanoseconds, from what is expected. Records get the next possible time.
const TOLERANCE: i64 = SECOND;
/// A clock that is adjusted without a jump gains or loses less than this part of the time.
const MAX_DRIFT: i64 = 1000;
/// The clock is compared with the steady one at least this often, so that drifts do not add up.
const CHECK_INTERVAL: i64 = 60 * SECOND;
/// Delayed jobs within this time share one comparison of the clocks.
const BURST_TIME: Duration = Duration::from_millis(1);
/// Several changes that differ by less in all, in nanoseconds, have led back to the same clock.
const SAME: i64 = 10 * SECOND;
/// The longest time without a record that is believed if no steady clock has measured it. Beyond that the clock was set.
const MAX_PAUSE: i64 = 365 * 86_400 * SECOND;
/// While times are ahead of the clock, they take so many nanoseconds for one. That is enough for 15 million records a second.
const SLOWNESS: u32 = 64;
/// The same in files of the first version.
const FIRST_SLOWNESS: u32 = 2;
/// The most that partitions go further ahead so that their times agree, in nanoseconds: about an hour.
const MAX_STEP: i128 = 1 << 42;
/// The most changes that are remembered. Searches from before the oldest one go by the times that records have.
const MAX_CHANGES: usize = 64;
const _: () = assert!(MAGIC.len() + MAX_CHANGES * CHANGE_LEN + 4 < meta::SMALL_MAX, "the file is read whole");
/// An anchor is replaced when the clocks have drifted from it by more than this, in nanoseconds. Drifts would add up to a change otherwise.
const ANCHOR_TOLERANCE: i64 = SECOND / 4;
/// An anchor is stored as a change after a record with this time. No log has one, so releases without anchors ignore it.
const ANCHOR_MARK: Timestamp = Timestamp(i64::MAX);
/// 2200-01-01. A clock that is further ahead leaves no later times for the records after it.
const LATEST: Timestamp = Timestamp(7_258_118_400 * SECOND);

/// What the clocks show at a moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    clock: Timestamp,
    /// By the steady clock, if there is one.
    steady: Option<Duration>,
    boot: Option<u64>,
}

/// How the clock is set against the steady clock of one boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Anchor {
    boot: u64,
    /// The time of the clock at which the steady clock was zero.
    origin: Timestamp,
}

impl Anchor {
    fn is_like(self, other: Anchor) -> bool {
        self.boot == other.boot && self.origin.0.abs_diff(other.origin.0) <= ANCHOR_TOLERANCE.unsigned_abs()
    }
}

/// The contents of [`FILE`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ClockFile {
    changes: Vec<ClockChange>,
    /// The clock's setting after all changes.
    anchor: Option<Anchor>,
}

impl Reading {
    pub(crate) fn new(clock: &dyn Clock) -> Reading {
        Reading::after(clock.now(), clock)
    }

    pub(crate) fn time(self) -> Timestamp {
        self.clock
    }

    /// The time that has passed since this reading, by the steady clock if there is one.
    pub(crate) fn elapsed(self, clock: &dyn Clock) -> Duration {
        clock
            .steady()
            .zip(self.steady)
            .map_or_else(|| clock.now().since(self.clock), |(now, then)| now.saturating_sub(then))
    }

    /// Returns true if the clock has been set back since this reading.
    pub(crate) fn is_ahead_of(self, clock: &dyn Clock) -> bool {
        let now = Reading::new(clock);
        let passed =
            now.steady.zip(self.steady).map_or(Duration::ZERO, |(now, then)| now.saturating_sub(then));
        now.clock.plus_nanos(TOLERANCE).since(self.clock) <= passed
    }

    /// Reads the steady clock too. `now` was just read, and is read again unless that was at the same moment.
    pub(crate) fn after(mut now: Timestamp, clock: &dyn Clock) -> Reading {
        let mut steady = clock.steady();
        // The thread may be suspended between the two. That is no change of the clock.
        for _ in 0..8 {
            let Some(before) = steady else { break };
            now = clock.now();
            steady = clock.steady();
            if steady.is_some_and(|after| after.saturating_sub(before) < Duration::from_millis(10)) {
                break;
            }
        }
        Reading { clock: now.min(LATEST), steady, boot: clock.boot() }
    }

    fn anchor(self) -> Option<Anchor> {
        Some(Anchor { boot: self.boot?, origin: self.clock.plus_nanos(-nanos(self.steady?)) })
    }
}

/// A moment at which the clock was set, or at which it caught up with the times of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ClockChange {
    /// The time of the newest record before the change.
    newest: Timestamp,
    /// What the clock would have shown without the change, or an earlier time.
    before: Timestamp,
    /// What the clock showed after the change.
    clock: Timestamp,
    /// The log's time at that moment: `clock`, or one after `newest` if that is later.
    time: Timestamp,
    /// Nanoseconds of the clock for one of the log. 1 if `time` is that of the clock.
    slowness: u32,
    /// Whether a steady clock has measured `before`.
    is_measured: bool,
}

impl ClockChange {
    /// The log's time when the clock shows `clock`.
    fn time_at(&self, clock: Timestamp) -> Timestamp {
        self.time.plus_nanos(clock.0.saturating_sub(self.clock.0) / i64::from(self.slowness))
    }

    /// What the clock shows when the log's time is `time`.
    fn clock_at(&self, time: Timestamp) -> Timestamp {
        let passed = time.0.saturating_sub(self.time.0).max(0);
        self.clock.plus_nanos(passed.saturating_mul(i64::from(self.slowness)))
    }

    /// What the clock would have shown without the change when it showed `clock`.
    fn undone(&self, clock: Timestamp) -> Timestamp {
        self.before.plus_nanos(clock.0.saturating_sub(self.clock.0))
    }
}

#[derive(Clone, Debug)]
pub(super) struct LogClock {
    /// The time of the newest record.
    newest: Timestamp,
    /// Oldest first.
    changes: Vec<ClockChange>,
    /// Set from the first delayed job on.
    anchor: Option<Anchor>,
    saved: ClockFile,
    /// The clock and the steady clock when they were last compared.
    compared: Option<(Timestamp, Duration)>,
    /// Until the clock shows this, it is not compared if it goes on from the newest record. `MIN` while times are ahead of the clock.
    compare_at: Timestamp,
    is_partition: bool,
}

impl LogClock {
    /// The clock of a log whose newest record has the time `newest`, with the changes on disk.
    pub(super) fn new(newest: Timestamp, saved: ClockFile, is_partition: bool) -> LogClock {
        // Changes after records that a crash has taken do not count. The anchor goes back before them, so that they are measured again.
        let kept = saved.changes.iter().take_while(|change| change.newest <= newest).count();
        let changes = saved.changes[..kept].to_vec();
        let undo =
            |origin| saved.changes[kept..].iter().rfold(origin, |origin, change| change.undone(origin));
        let anchor = saved.anchor.map(|anchor| Anchor { origin: undo(anchor.origin), ..anchor });
        LogClock { newest, changes, anchor, saved, compared: None, compare_at: Timestamp::MIN, is_partition }
    }

    /// Returns true if the log has had delayed jobs, and was last opened in another boot than that of `reading`.
    pub(super) fn is_anchored_before(&self, reading: Reading) -> bool {
        self.anchor.is_some_and(|anchor| Some(anchor.boot) != reading.boot)
    }

    /// The time of the newest record.
    #[inline]
    pub(super) fn newest(&self) -> Timestamp {
        self.newest
    }

    /// The time of the next record, without a look at the clock.
    #[inline]
    pub(super) fn tick(&mut self) -> Timestamp {
        self.newest = self.newest.plus_nanos(1);
        self.newest
    }

    /// Notes that records have got the times up to `last`, as if by [`tick`](Self::tick).
    pub(super) fn tick_to(&mut self, last: Timestamp) {
        self.newest = last;
    }

    /// The time of the next record.
    #[inline]
    pub(super) fn read(&mut self, clock: &dyn Clock) -> Timestamp {
        let now = clock.now();
        if now <= self.newest || now >= self.newest.plus_nanos(TOLERANCE) || now >= self.compare_at {
            return self.read_compared(Reading::after(now, clock));
        }
        self.newest = now;
        now
    }

    /// The time of the next record, which is a delayed job. The shortcut of [`read`](Self::read) can miss that the clock was set back, which
    /// would make the job seem older.
    #[cold]
    pub(super) fn read_for_delay(&mut self, clock: &dyn Clock) -> Timestamp {
        // In a burst, one reading of the steady clock tells what the clock would show.
        if self.anchor.is_some()
            && let Some((shown, then)) = self.compared
            && let Some(passed) = clock.steady().and_then(|steady| steady.checked_sub(then))
            && passed < BURST_TIME
        {
            return self.advance_to(shown.plus_nanos(nanos(passed)));
        }
        let now = Reading::new(clock);
        self.see_for_delay(now);
        self.advance_to(now.clock)
    }

    /// Like [`see`](Self::see), in a log that has a delayed job.
    pub(super) fn see_for_delay(&mut self, now: Reading) {
        self.see(now);
        self.anchor = self.anchor.or(now.anchor());
    }

    #[cold]
    fn read_compared(&mut self, now: Reading) -> Timestamp {
        self.see(now);
        self.advance_to(now.clock)
    }

    /// The time of the next record, for which the clock shows `clock`.
    fn advance_to(&mut self, clock: Timestamp) -> Timestamp {
        let time = self.changes.last().map_or(clock, |change| change.time_at(clock));
        self.newest = time.max(self.newest.plus_nanos(1));
        self.newest
    }

    /// Notes whether the clock was changed.
    pub(super) fn see(&mut self, now: Reading) {
        if self.newest > Timestamp::MIN {
            self.compare(now);
        }
        self.compared = now.steady.map(|steady| (now.clock, steady));
        if self.anchor.is_some_and(|anchor| !now.anchor().is_some_and(|new| new.is_like(anchor))) {
            self.anchor = now.anchor();
        }
        let is_ahead = self.changes.last().is_some_and(|change| change.slowness > 1);
        self.compare_at = match now.steady {
            _ if is_ahead => Timestamp::MIN,
            Some(_) => now.clock.plus_nanos(CHECK_INTERVAL).min(LATEST),
            None => LATEST,
        };
    }

    fn compare(&mut self, Reading { clock: now, steady, boot }: Reading) {
        let last = self.changes.last();
        let sent = last.map_or(self.newest, |change| change.clock_at(self.newest));
        // The anchor was still right at the newest record, so only the time since then can have added a drift.
        let anchored = self.anchor.filter(|anchor| Some(anchor.boot) == boot).zip(steady);
        let anchored = anchored.map(|(Anchor { origin, .. }, steady)| {
            let then = sent.since(origin).min(steady);
            (origin.plus_nanos(nanos(then)), then)
        });
        let measured = self.compared.or(anchored).zip(steady).map(|((clock, before), steady)| {
            let passed = i64::try_from(steady.saturating_sub(before).as_nanos()).unwrap_or(i64::MAX);
            (clock.plus_nanos(passed), TOLERANCE + passed / MAX_DRIFT)
        });
        let (before, is_changed) = match measured {
            Some((expected, tolerance)) => (expected, now.0.abs_diff(expected.0) > tolerance.unsigned_abs()),
            None => (sent, now.plus_nanos(TOLERANCE) < sent || now > sent.plus_nanos(MAX_PAUSE)),
        };
        let has_caught_up = last.is_some_and(|change| change.slowness > 1) && now > self.newest;
        let is_of_first_version = last.is_some_and(|change| change.slowness == FIRST_SLOWNESS);
        if is_changed || has_caught_up || is_of_first_version {
            self.change(before, now, measured.is_some());
        }
    }

    /// Adds a change of the clock from `before` to `now`.
    fn change(&mut self, mut before: Timestamp, now: Timestamp, mut is_measured: bool) {
        if let Some(last) = self.changes.last_mut() {
            // The clock goes on as if the last change had not been: then it was wrong since, and tells how long the pause before was.
            let pause = now.0.saturating_sub(last.undone(before).0);
            if !last.is_measured && (0..=MAX_PAUSE).contains(&pause) {
                last.before = last.before.plus_nanos(pause);
            }
            if last.newest == self.newest {
                // No record was sent since: the two changes are one.
                before = last.undone(before);
                is_measured &= last.is_measured;
                self.changes.pop();
            }
        }
        let was = self.changes.last().map_or(1, |change| change.slowness);
        let slowness = if now > self.newest { 1 } else { SLOWNESS };
        if slowness == was && before.0.abs_diff(now.0) <= TOLERANCE.unsigned_abs() {
            return; // undone without a record
        }
        let next = self.newest.plus_nanos(1);
        let time = match slowness {
            1 => now,
            _ if self.is_partition && was == 1 => common_time(next, now),
            _ => next,
        };
        if self.changes.len() == MAX_CHANGES {
            self.changes.remove(0);
        }
        let newest = self.newest;
        self.changes.push(ClockChange { newest, before, clock: now, time, slowness, is_measured });
    }

    /// All records that were sent at `from` or later, by the clock as it is set at `now`, have this time or a later one.
    pub(super) fn time_since(&mut self, from: Timestamp, now: Reading) -> Timestamp {
        self.see(now);
        if from > now.clock {
            return from; // the clock never showed it: it is the time of a record
        }
        // The same moment by the clock as it was set before each change.
        let mut moment = from;
        let mut is_measured = true;
        let mut end = Timestamp(i64::MAX);
        for change in self.changes.iter().rev() {
            // The clock was right before the changes too, or may have been if nothing has measured them.
            let is_same = (0..SAME).contains(&moment.0.saturating_sub(from.0));
            if is_same || !is_measured && from >= change.clock {
                moment = moment.min(from);
            }
            if moment >= change.clock {
                return change.time_at(moment).min(end);
            }
            moment = change.undone(moment);
            is_measured &= change.is_measured;
            end = change.newest.plus_nanos(1);
        }
        let is_same = moment.0.saturating_sub(from.0) < SAME;
        if is_same || !is_measured { moment.min(from).min(end) } else { moment.min(end) }
    }

    /// As [`time_since`](Self::time_since), for a time that somebody has noted. If the clock showed it, or it is the time of a record,
    /// that counts, and not how long ago it is by the clock as it is set now.
    pub(super) fn time_noted(&mut self, noted: Timestamp, now: Reading) -> Timestamp {
        self.see(now);
        if noted > now.clock {
            return noted;
        }
        let (mut end, mut shown) = (Timestamp(i64::MAX), now.clock);
        for change in self.changes.iter().rev() {
            if (change.clock..=shown).contains(&noted) {
                return change.time_at(noted).min(end);
            }
            if (change.time..=end).contains(&noted) {
                return noted;
            }
            (end, shown) = (change.newest.plus_nanos(1), change.before);
        }
        if noted <= end { noted } else { self.time_since(noted, now) }
    }

    /// When the record with the time `time` was sent, by the clock as it is set now. An estimate for records from before a change.
    pub(super) fn sent_at(&self, time: Timestamp) -> Timestamp {
        self.sent_despite(time, |_| true)
    }

    /// Like [`sent_at`](Self::sent_at), but it believes a pause of any length. To doubt one protects records, and would strand a job.
    pub(super) fn job_sent_at(&self, time: Timestamp) -> Timestamp {
        self.sent_despite(time, |change| {
            change.is_measured || change.clock <= change.before.plus_nanos(MAX_PAUSE)
        })
    }

    fn sent_despite(&self, time: Timestamp, counts: impl Fn(&ClockChange) -> bool) -> Timestamp {
        let later = self.changes.partition_point(|change| change.newest < time);
        let shown = later.checked_sub(1).map_or(time, |at| self.changes[at].clock_at(time));
        let mut is_measured = true;
        self.changes[later..].iter().filter(|change| counts(change)).fold(shown, |sent, change| {
            let ago = change.before.0.saturating_sub(sent.0).max(0);
            is_measured &= change.is_measured;
            let sent = change.clock.plus_nanos(ago.saturating_neg());
            if !is_measured && shown <= change.clock { sent.max(shown) } else { sent }
        })
    }

    pub(super) fn is_saved(&self) -> bool {
        self.changes == self.saved.changes && self.anchor == self.saved.anchor
    }

    /// The file's new contents, if they differ from those on disk.
    pub(super) fn unsaved(&self) -> Option<ClockFile> {
        (!self.is_saved()).then(|| ClockFile { changes: self.changes.clone(), anchor: self.anchor })
    }

    pub(super) fn set_saved(&mut self, file: ClockFile) {
        self.saved = file;
    }
}

/// A time at or after `next` from which on a log's times pass slowly while the clock shows `now`. Partitions whose newest records have
/// similar times get the same time for the same moment, so that their records stay in order.
fn common_time(next: Timestamp, now: Timestamp) -> Timestamp {
    let passed = i128::from(now.0 / i64::from(SLOWNESS));
    let ahead = next.0.abs_diff(now.0);
    let step = i128::from((ahead / 16).max(1).next_power_of_two()).min(MAX_STEP);
    let begin = i128::from(next.0) - passed;
    let common = (begin + step - 1).div_euclid(step) * step + passed;
    i64::try_from(common).map_or(next, Timestamp)
}

/// The changes in the log's directory; none if the file is missing or damaged.
pub(super) fn load(disk: &dyn Disk, dir: &str) -> Result<ClockFile, StoreError> {
    let bytes = meta::read_small(disk, &join(dir, FILE))?;
    let mut changes = bytes.as_deref().and_then(decode).unwrap_or_default();
    let anchor = changes.pop_if(|last| last.newest == ANCHOR_MARK);
    let anchor = anchor.map(|entry| Anchor { boot: entry.time.0.cast_unsigned(), origin: entry.clock });
    Ok(ClockFile { changes, anchor })
}

/// Replaces the changes in the log's directory, durably.
pub(super) fn save(disk: &dyn Disk, dir: &str, file: &ClockFile) -> Result<(), StoreError> {
    let mut entries = file.changes.clone();
    entries.extend(file.anchor.map(|Anchor { boot, origin }| ClockChange {
        newest: ANCHOR_MARK,
        before: origin,
        clock: origin,
        time: Timestamp(boot.cast_signed()),
        slowness: 1,
        is_measured: false,
    }));
    if !entries.is_empty() {
        return meta::replace(
            disk,
            dir,
            FILE,
            &encode(&entries[entries.len().saturating_sub(MAX_CHANGES)..]),
        );
    }
    let path = join(dir, FILE);
    match disk.remove_file(&path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(failed("removing", &path)(error)),
        _ => disk.sync_dir(dir).map_err(failed("syncing", dir)),
    }
}

/// How far the times of new records in the log's directory are ahead of the clock that shows `now`; zero if they are not.
pub(crate) fn time_ahead(disk: &dyn Disk, dir: &str, now: Timestamp) -> Result<Duration, StoreError> {
    let changes = load(disk, dir)?.changes;
    let ahead = changes.last().filter(|change| change.slowness > 1 && change.time > now);
    Ok(ahead.map_or(Duration::ZERO, |change| change.time_at(now.max(change.clock)).since(now)))
}

fn encode(changes: &[ClockChange]) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    for change in changes {
        let times = [change.newest, change.before, change.clock, change.time];
        bytes.extend(times.iter().flat_map(|time| time.0.to_le_bytes()));
        bytes.extend(change.slowness.to_le_bytes());
        bytes.extend(u32::from(change.is_measured).to_le_bytes());
    }
    seal(bytes)
}

fn decode(bytes: &[u8]) -> Option<Vec<ClockChange>> {
    if bytes.starts_with(&FIRST_MAGIC) {
        return decode_first(bytes);
    }
    let (changes, rest) = unseal(bytes, MAGIC)?[MAGIC.len()..].as_chunks::<CHANGE_LEN>();
    if !rest.is_empty() || changes.len() > MAX_CHANGES {
        return None;
    }
    let change = |bytes: &[u8; CHANGE_LEN]| {
        let slowness = u32::from_le_bytes(*bytes[32..].first_chunk()?);
        let is_measured = u32::from_le_bytes(*bytes[36..].first_chunk()?) == 1;
        Some(ClockChange {
            newest: time(bytes, 0)?,
            before: time(bytes, 8)?,
            clock: time(bytes, 16)?,
            time: time(bytes, 24)?,
            slowness: Some(slowness).filter(|&slowness| slowness > 0)?,
            is_measured,
        })
    };
    changes.iter().map(change).collect()
}

/// Decodes a file of the first version. All of its changes left the clock behind the newest record.
fn decode_first(bytes: &[u8]) -> Option<Vec<ClockChange>> {
    let (encoded, rest) = unseal(bytes, FIRST_MAGIC)?[FIRST_MAGIC.len()..].as_chunks::<FIRST_CHANGE_LEN>();
    if !rest.is_empty() || encoded.len() > MAX_CHANGES {
        return None;
    }
    let mut changes: Vec<ClockChange> = Vec::with_capacity(encoded.len());
    for bytes in encoded {
        let newest = time(bytes, 0)?;
        changes.push(ClockChange {
            newest,
            before: changes.last().map_or(newest, |last| last.clock_at(newest)),
            clock: time(bytes, 8)?,
            time: time(bytes, 16)?,
            slowness: FIRST_SLOWNESS,
            is_measured: false,
        });
    }
    Some(changes)
}

fn time(bytes: &[u8], at: usize) -> Option<Timestamp> {
    Some(Timestamp(i64::from_le_bytes(*bytes.get(at..)?.first_chunk()?)))
}
