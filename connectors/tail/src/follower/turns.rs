//! Gives the logs their turns and their scans. The cost of both is bounded, however many logs rest.

use std::ops::Bound;

use super::{Follower, Turn};
use crate::disk::{MILLISECOND, MINUTE, SECOND, Time, between};
use crate::event::{Error, ErrorKind, EventKind};
use crate::ledger::Key;
use crate::log::{Context, Duty, Log, MAX_HELD_BYTES, Progress};

const SCAN_INTERVAL: Time = 90 * MILLISECOND;

/// Logs that may run while they are idle, and logs of the queue whose files are kept open.
pub(super) const MAX_OPEN: usize = 256;

/// Logs that run though they have not grown for a minute. The sender of the newest one notices a restored channel.
const MAX_QUIET: usize = 32;

/// Logs of the queue that have a sender.
const LOOKAHEAD: usize = 8;

/// Generations of a running log that each scan looks at, and files of all other logs together.
const SCAN_DEPTH: usize = 3;
const SWEPT_FILES: usize = 100;

/// A channel that is within reach answers sooner.
const STALL_TIME: Time = 500 * MILLISECOND;

/// The time for which a run that does not follow waits for the end of a record.
const MAX_WAIT: Time = 5 * SECOND;

impl Follower {
    /// Works on a log. If that fails, a run that does not follow leaves the log out, and `None` is returned.
    pub(super) fn with<T>(
        &mut self,
        key: Key,
        work: impl FnOnce(&mut Log, &mut Context) -> Result<T, ErrorKind>,
    ) -> Result<Option<T>, Error> {
        let Some(log) = self.logs.get_mut(&key) else { return Ok(None) };
        let outcome = work(log, &mut self.cx);
        if std::mem::take(&mut log.sight.has_changed) {
            self.index.add(key, &log.ledger);
            self.uncompared.insert(key);
            self.discovery.changed.insert(key);
        }
        outcome.map(Some).or_else(|kind| {
            let error = Error::new(&self.logs[&key].ledger.path, kind);
            self.refuse(key, error).map(|()| None)
        })
    }

    pub(super) fn refuse(&mut self, key: Key, error: Error) -> Result<(), Error> {
        let Some(log) = self.logs.get_mut(&key) else { return Ok(()) };
        let is_wanted = match log.terms.duty {
            Duty::None => false,
            Duty::SendIfBegun => self.begun_links.contains(log.name()),
            Duty::Observe | Duty::Send => true,
        };
        if is_wanted && (self.cx.options.follows || self.cx.options.seals || !log.is_settled()) {
            return Err(error);
        }
        // Its ledger stays as it was, so the user can undo the change.
        log.terms.duty = Duty::None;
        log.rest(&mut self.cx);
        if is_wanted {
            self.cx.report(&error.path, EventKind::Refused(error.kind));
        }
        Ok(())
    }

    pub(super) fn enqueue(&mut self, key: Key) {
        if self.awake.insert(key) {
            self.queue.push_back(key);
        }
    }

    pub(super) fn wake_if_needed(&mut self, key: Key) {
        if !self.awake.contains(&key) && self.logs[&key].has_work(&self.cx.options) {
            self.enqueue(key);
        }
    }

    /// Scans the files if that is due. Call it instead of [`poll`](Self::poll) while the channel takes no steps: files that are deleted meanwhile are then still sent, or reported.
    ///
    /// # Errors
    /// As for `poll`.
    pub fn watch(&mut self) -> Result<(), Error> {
        if between(self.cx.disk.now(), self.scanned_at) < SCAN_INTERVAL {
            return Ok(());
        }
        if self.cx.options.follows {
            self.scan()?;
        } else if let Some(&key) =
            self.queue.front().filter(|_| self.turn.is_some_and(|turn| turn.is_waiting))
        {
            // Otherwise it is not looked at again, or a busy log would never end.
            self.with(key, Log::look)?;
        }
        self.scanned_at = self.cx.disk.now();
        Ok(())
    }

    fn open_logs(&self) -> Vec<Key> {
        self.running.iter().chain(self.queue.iter().take(MAX_OPEN)).copied().collect()
    }

    fn scan(&mut self) -> Result<(), Error> {
        for key in self.open_logs() {
            self.with(key, |log, cx| log.glance(cx, SCAN_DEPTH))?;
        }
        self.sweep()?;
        self.discover()?;
        self.hand_over()?;
        self.hold(false);
        self.retire();
        self.tidy_if_due();
        Ok(())
    }

    /// Keeps files open, and saves ledgers. A queue that moves saves each one in its turn, unless it `saves_all`.
    pub(super) fn hold(&mut self, saves_all: bool) {
        let (open, now) = (self.open_logs(), self.cx.disk.now());
        if self.cx.senders.values().all(|key| self.logs[key].is_answered() && self.logs[key].is_settled()) {
            self.heard_at = now;
        }
        let is_stalled = between(now, self.heard_at) >= STALL_TIME;
        let mut room =
            MAX_HELD_BYTES.saturating_sub(open.iter().map(|key| self.logs[key].held_bytes()).sum());
        for (at, key) in open.iter().enumerate() {
            let Some(log) = self.logs.get_mut(key) else { continue };
            log.hold(&mut self.cx, &mut room, is_stalled);
            if saves_all {
                log.save(&mut self.cx);
            } else if is_stalled || at < self.running.len() + LOOKAHEAD {
                log.save_if_due(&mut self.cx);
            }
        }
    }

    /// Looks at the next few of all logs, with all their files.
    fn sweep(&mut self) -> Result<(), Error> {
        let next = self
            .logs
            .range((Bound::Excluded(self.swept), Bound::Unbounded))
            .chain(self.logs.range(..=self.swept));
        let (mut keys, mut files) = (Vec::new(), 0);
        for (key, log) in next.filter(|(_, log)| log.sends()) {
            keys.push(*key);
            files += log.ledger.generations.iter().filter(|it| it.has_file).count().max(1);
            if files >= SWEPT_FILES {
                break;
            }
        }
        for key in keys {
            self.swept = key;
            self.with(
                key,
                |log, cx| if log.sight.has_others { log.look(cx) } else { log.glance(cx, usize::MAX) },
            )?;
            self.wake_if_needed(key);
        }
        Ok(())
    }

    /// Lets the idle logs rest that have been quiet for longest.
    fn retire(&mut self) {
        if self.running.len() <= MAX_QUIET {
            return;
        }
        let now = self.cx.disk.now();
        let rank = |log: &Log| {
            let is_lively = between(now, log.grown_at) < MINUTE || self.cx.inputs.is_named(&log.ledger.path);
            (is_lively, log.acknowledged_at.max(log.ledger.written()), log.key)
        };
        let logs =
            self.running.iter().filter(|key| !self.uncompared.contains(key)).map(|key| &*self.logs[key]);
        let mut idle: Vec<_> = logs.filter(|log| log.can_rest(&self.cx)).map(rank).collect();
        idle.sort_unstable();
        let quiet = idle.iter().filter(|(is_lively, ..)| !is_lively).count();
        for (.., key) in idle
            .into_iter()
            .take(quiet.saturating_sub(MAX_QUIET).max(self.running.len().saturating_sub(MAX_OPEN)))
        {
            self.running.retain(|other| *other != key);
            self.rest(key);
        }
    }

    fn rest(&mut self, key: Key) {
        self.awake.remove(&key);
        if let Some(log) = self.logs.get_mut(&key) {
            log.rest(&mut self.cx);
            self.index.add(key, &log.ledger);
        }
    }

    /// Returns false if no log can do anything now.
    pub(super) fn advance(&mut self) -> Result<bool, Error> {
        while self.queue.len() < LOOKAHEAD
            && let Some(key) = self.unchecked.pop_front()
        {
            self.enqueue(key);
        }
        for key in self.queue.iter().take(LOOKAHEAD).copied().collect::<Vec<_>>() {
            if self.logs[&key].terms.duty != Duty::None {
                self.ask(key);
            }
        }
        let has_moved = match self.queue.front() {
            Some(&key) if self.cx.options.follows => self.begin_to_follow(key)?,
            Some(&key) => self.send_to_end(key)?,
            None => false,
        };
        for _ in 0..self.running.len() {
            self.running.rotate_right(1);
            if self.work(self.running[0])? == Progress::Busy {
                return Ok(true);
            }
        }
        Ok(has_moved)
    }

    /// Asks the channel about a log, unless that takes the producer from another sender. Returns true while the answer is to come.
    pub(super) fn ask(&mut self, key: Key) -> bool {
        let Some(log) = self.logs.get_mut(&key).filter(|log| !log.is_answered()) else { return false };
        let cx = &mut self.cx;
        let ledger = &log.ledger;
        // Earlier releases have given some logs one producer.
        let is_taken =
            ledger.producer.and_then(|producer| cx.senders.get(&producer)).is_some_and(|other| *other != key);
        let is_unknown = ledger.producer.is_none() && (log.terms.duty == Duty::None || ledger.directory == 0);
        if is_unknown
            || is_taken
            || !log.sends() && cx.is_followed_by_other(ledger)
            || log.terms.duty != Duty::None && !log.has_looked()
        {
            return false;
        }
        log.ask(cx);
        true
    }

    /// The next log gets its turn when all is acknowledged that this one had at first: each has a connection of its own, which may be faster.
    fn begin_to_follow(&mut self, key: Key) -> Result<bool, Error> {
        let log = &self.logs[&key];
        let progress = if log.has_caught_up { Progress::Waiting } else { self.work(key)? };
        let is_over = matches!(progress, Progress::Waiting | Progress::Idle) && self.logs[&key].is_settled();
        if is_over {
            self.running.extend(self.queue.pop_front());
            self.retire();
        }
        Ok(is_over || progress == Progress::Busy)
    }

    fn send_to_end(&mut self, key: Key) -> Result<bool, Error> {
        if self.turn.is_none() && self.logs[&key].terms.duty != Duty::None {
            self.with(key, |log, cx| log.look(cx).map(|()| log.hold(cx, &mut { MAX_HELD_BYTES }, false)))?;
        }
        let (progress, now) = (self.work(key)?, self.cx.disk.now());
        if self.queue.front() != Some(&key) {
            self.turn = None;
            return Ok(true);
        }
        let (log, turn) = (&self.logs[&key], self.turn.get_or_insert_with(Turn::default));
        turn.is_waiting = progress == Progress::Waiting;
        let is_over = match progress {
            Progress::Waiting if !log.sight.is_stale && log.is_settled() => {
                // A busy log always has an open record. The one that was the last at first is sent, and the next run goes on.
                let (since, sequence) = *turn.waits.get_or_insert((now, log.ledger.sequence));
                let is_late = between(now, since) > MAX_WAIT;
                if is_late {
                    self.cx.report(&log.ledger.path, EventKind::Unfinished { open_row: None });
                }
                is_late || sequence != log.ledger.sequence && log.grown_at > since
            }
            progress => progress == Progress::Idle,
        };
        if is_over {
            self.queue.pop_front();
            self.turn = None;
            self.rest(key);
        }
        Ok(is_over || progress == Progress::Busy)
    }

    fn work(&mut self, key: Key) -> Result<Progress, Error> {
        if self.logs[&key].terms.duty == Duty::None {
            return Ok(Progress::Idle);
        }
        if self.ask(key) {
            return Ok(Progress::Blocked);
        }
        let log = &self.logs[&key];
        if log.sight.is_stale && log.is_settled() {
            return Ok(Progress::Waiting);
        }
        if log.sends() && !log.is_answered() {
            return Ok(Progress::Idle);
        }
        if self.uncompared.contains(&key) && !log.sight.is_stale {
            return self.compare(key);
        }
        if !log.sends() {
            return Ok(Progress::Idle);
        }
        let had_rest = log.has_rest();
        let progress = self.with(key, Log::step)?.unwrap_or(Progress::Idle);
        if self.cx.options.follows && self.cx.options.is_complete && !had_rest && self.logs[&key].has_rest() {
            // The export may be overwritten before its last row is due.
            self.hold(false);
        }
        Ok(progress)
    }

    /// Adopts what other ledgers have sent of a log's files. The first time, this also says how the log begins.
    fn compare(&mut self, key: Key) -> Result<Progress, Error> {
        if !self.adopt(key)? {
            return Ok(Progress::Blocked);
        }
        self.uncompared.remove(&key);
        if !self.logs[&key].ledger.generations.is_empty() && self.unannounced.remove(&key) {
            self.announce(key);
            if !self.cx.options.follows
                && let Err(error) = self.add_backlog(key)
            {
                self.refuse(key, error)?;
            }
        }
        Ok(Progress::Busy)
    }
}
