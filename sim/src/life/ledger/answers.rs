//! Compares each answer about keys with a full scan of the records that its log had at the answer's position.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use netchan_proto::settings::Setting;
use netchan_proto::{ChannelName, Instant, Keys, Position, Record};

use super::excuses::{File, Span};
use super::logs::{History, Place};
use super::removals::Removal;
use super::{Cause, Ledger};
use crate::life::families::Family;
use crate::life::plan::{Fault, Program};
use crate::runtime::{Machine, note, now, random};

#[derive(Clone, Copy, Debug)]
pub(in crate::life) enum Question<'a> {
    Get(&'a str),
    History(&'a str),
    EachKey,
    /// A receiver with a filter for this key has read to the end, and was told of these gaps.
    Filter(&'a str, &'a [Range<u64>]),
}

pub(in crate::life) struct Answer<'a> {
    pub(in crate::life) question: Question<'a>,
    /// The time at which it was asked for.
    pub(in crate::life) since: Instant,
    pub(in crate::life) records: Vec<Record>,
    pub(in crate::life) position: Position,
}

/// The values that something has had, each with the time from which on it had it.
#[derive(Default)]
pub(super) struct Timeline<T>(Vec<(Instant, T)>);

impl<T: Copy + PartialEq> Timeline<T> {
    /// Returns the value before, if that is another one.
    pub(super) fn set(&mut self, value: T) -> Option<T> {
        let before = self.0.last().map(|(_, before)| *before);
        self.0.extend((before != Some(value)).then(|| (now(), value)));
        before.filter(|before| *before != value)
    }

    /// Before the first value was set, it had the default.
    pub(super) fn since(&self, time: Instant) -> impl Iterator<Item = T>
    where
        T: Default,
    {
        let (earlier, later) = self.0.split_at(self.0.partition_point(|(at, _)| *at < time));
        let then = earlier.last().map(|(_, value)| *value).unwrap_or_default();
        later.iter().map(|(_, value)| *value).chain([then])
    }
}

impl Place {
    pub(super) fn has_key(&self, key: &str) -> bool {
        self.record.key().is_some_and(|own| own == key.as_bytes())
    }

    pub(super) fn is(&self, record: &Record) -> bool {
        let parts = |it: &Record| (it.offset, it.timestamp, it.key().cloned(), it.payload.clone());
        parts(&self.record) == parts(record) && self.record.as_ref().headers == record.as_ref().headers
    }
}

impl Ledger {
    /// Draws a channel of this machine, and a key that it has had. Now and then one of them does not exist.
    pub(in crate::life) fn any_key(&self, machine: Machine) -> Option<(ChannelName, String)> {
        let may_be_gone = random(|rng| rng.percent(5));
        let is_meant =
            |log: &&History| log.family.machine() == machine && (may_be_gone || log.gone.is_none());
        let logs: Vec<&History> = self.logs.iter().filter(is_meant).collect();
        random(|rng| {
            // The many rooms would otherwise get most of the lookups.
            let families: Vec<Family> =
                logs.iter().map(|log| log.family).collect::<BTreeSet<_>>().into_iter().collect();
            let family = (!families.is_empty()).then(|| rng.pick(&families))?;
            let log = rng.pick(&logs.into_iter().filter(|log| log.family == family).collect::<Vec<_>>());
            let place = (!log.places.is_empty() && rng.percent(95)).then(|| rng.pick(&log.places));
            let key = place.and_then(|place| self.places[place].record.key());
            Some((
                log.name.clone(),
                key.map_or("absent".into(), |key| String::from_utf8_lossy(key).into_owned()),
            ))
        })
    }

    pub(in crate::life) fn spoiled(&mut self, path: &str, what: &'static str) {
        self.report.count(what);
        self.logs
            .iter_mut()
            .filter(|log| path.starts_with(&log.directory))
            .for_each(|log| log.is_spoiled = true);
    }

    /// Notes what a log does with its keys now. Only an order or a restore may change that.
    pub(super) fn look_at_keys(&mut self, index: usize, keys: Keys) {
        let log = &mut self.logs[index];
        log.settings_seen.extend((keys != Keys::None).then_some(Setting::KEYS));
        let Some(before) = log.keys.set(keys) else { return };
        let (name, machine) = (log.name.clone(), log.family.machine());
        note(&format!("{name} has the keys {keys}"));
        self.report.count(if keys == Keys::None { "removed indexes" } else { "added indexes" });
        let is_cause = |cause: &Cause| {
            matches!(cause, Cause::Change(of) if *of == name)
                || *cause == Cause::Fault(Fault::Restore, machine)
        };
        // A change that has failed may take effect when the log is opened again.
        let has_failed = |order: &Span| {
            matches!(&order.cause, Cause::Change(of) if *of == name)
                && order.to >= self.logs[index].created
                && self.happened(order.from, order.to, |cause| *cause == Cause::Failed(machine, File::State))
        };
        if !(self.is_happening(is_cause) || self.spans.iter().any(has_failed))
            || [before, keys].contains(&Keys::Latest)
        {
            self.violate(format!("the keys of {name} change from {before} to {keys} by themselves"));
        }
    }

    /// The place `last` and all that were before it in its log, the newest first.
    pub(super) fn back_from(&self, last: Option<usize>) -> impl Iterator<Item = &Place> {
        let place = |index: Option<usize>| index.map(|index| &self.places[index]);
        std::iter::successors(place(last), move |later| place(later.previous))
    }

    /// The newest record of each key up to the place `last`, the newest first.
    pub(super) fn newest_of_each_key(&self, last: Option<usize>) -> impl Iterator<Item = &Place> {
        let mut keys = BTreeSet::new();
        self.back_from(last).filter(move |place| place.record.key().is_some_and(|key| keys.insert(key)))
    }

    pub(in crate::life) fn answered(&mut self, program: Program, name: &ChannelName, answer: &Answer<'_>) {
        let Answer { question, since, position, .. } = *answer;
        let offsets: Vec<u64> = answer.records.iter().map(|record| record.offset.0).collect();
        let text = format!("{program:?} gets {offsets:?} at {position} for {question:?} of {name}");
        note(&text);
        let Some(index) = self.log_with(position.log).filter(|log| self.logs[*log].name == *name) else {
            return self.violate(format!("{text}, which never had this log"));
        };
        if let Err(why) = self.check_age(index, answer).and_then(|()| self.check_records(index, answer)) {
            self.violate(format!("{text}, but {why}"));
        }
        if !matches!(question, Question::Filter(..)) {
            self.logs[index].looked_up = self.logs[index].looked_up.max(Some(since));
        }
        self.count_crossings(program, index, answer);
    }

    /// An answer includes every record that was acknowledged before it was asked for.
    fn check_age(&self, index: usize, answer: &Answer<'_>) -> Result<(), String> {
        let (log, since) = (&self.logs[index], answer.since);
        if log.gone.is_some_and(|(at, _)| at < since) && !log.has_returned {
            return Err("that log was gone before".to_owned());
        }
        let is_acknowledged = |place: &&Place| {
            let sent = &self.sent[place.id];
            sent.family == log.family && sent.acknowledged.is_some_and(|at| place.written <= at && at < since)
        };
        let later = log.places.iter().skip(answer.position.offset.0 as usize);
        // A restore can bring back a record that a power cut had taken.
        let is_restore = |cause: &Cause| *cause == Cause::Fault(Fault::Restore, log.family.machine());
        match later.map(|place| &self.places[*place]).filter(|place| !place.is_moved()).find(is_acknowledged)
        {
            Some(place) if !self.happened(since, now(), is_restore) => {
                Err(format!("#{} at {} was acknowledged before", place.id, place.offset))
            }
            _ => Ok(()),
        }
    }

    fn check_records(&self, index: usize, answer: &Answer<'_>) -> Result<(), String> {
        let (log, Answer { question, since, position, .. }) = (&self.logs[index], answer);
        let firsts = || log.firsts.since(*since);
        let firsts = firsts().min().unwrap_or(0)..=firsts().max().unwrap_or(0);
        let compare = |last| self.compare(log, last, &firsts, answer);
        let Some(offset) = position.offset.0.checked_sub(1) else { return compare(None) };
        // After a gap, a receiver does not know the epoch of the record before it.
        let is_after_gap =
            matches!(question, Question::Filter(_, gaps) if gaps.iter().any(|gap| gap.end > offset));
        let is_last = |place: &Place| {
            (place.log, place.offset) == (index, offset)
                && (place.epoch == position.epoch || is_after_gap)
                && place.lost.is_none_or(|(at, _)| at >= *since)
        };
        let lasts = (0..self.places.len()).filter(|place| is_last(&self.places[*place]));
        let verdict = lasts.map(|last| compare(Some(last))).reduce(Result::or);
        verdict.unwrap_or_else(|| Err("the log had no such position meanwhile".to_owned()))
    }

    /// Compares an answer with the records up to the place `last`, in a log that has begun at one of `firsts` meanwhile.
    fn compare(
        &self,
        log: &History,
        last: Option<usize>,
        firsts: &RangeInclusive<u64>,
        answer: &Answer<'_>,
    ) -> Result<(), String> {
        let of_key = |key| self.back_from(last).filter(move |place| place.has_key(key));
        let is_value = |place: &&Place| !place.record.is_deletion();
        let scanned: Vec<&Place> = match answer.question {
            Question::Get(key) => of_key(key).take(1).filter(is_value).collect(),
            Question::History(key) => of_key(key).take_while(is_value).collect(),
            Question::EachKey => self.newest_of_each_key(last).collect(),
            Question::Filter(key, gaps) => {
                if let Some(gap) = gaps.iter().find(|gap| gap.end > *firsts.end()) {
                    return Err(format!("the records of the gap {gap:?} are not removed"));
                }
                of_key(key).filter(|place| !gaps.iter().any(|gap| gap.contains(&place.offset))).collect()
            }
        };
        let mut records = answer.records.iter().rev();
        let (found, missing) = scanned.split_at(answer.records.len().min(scanned.len()));
        let is_right = |place: &&Place| {
            records.next().is_some_and(|record| place.is(record)) && place.offset >= *firsts.start()
        };
        // Only the oldest records can have been removed, and cleaning removes no current value.
        let may_be_missing = match answer.question {
            Question::Filter(..) => missing.is_empty(),
            Question::EachKey if log.is_latest() => !missing.iter().any(is_value),
            _ => missing.is_empty() || !(log.is_latest() && found.is_empty()),
        };
        let is_removed = |place: &&Place| place.offset < *firsts.end();
        if found.iter().all(is_right)
            && records.next().is_none()
            && may_be_missing
            && missing.iter().all(is_removed)
        {
            return Ok(());
        }
        let offsets: Vec<u64> = scanned.iter().rev().map(|place| place.offset).collect();
        Err(format!("a scan finds {offsets:?}, and the log has begun in {firsts:?}"))
    }

    /// Counts what the answer has met, so that a test can name what its seeds leave out.
    fn count_crossings(&mut self, program: Program, index: usize, answer: &Answer<'_>) {
        let log = &self.logs[index];
        if answer.records.is_empty() || log.keys.since(now()).all(|keys| keys == Keys::None) {
            return self.report.count("empty or unindexed answers");
        }
        let (machine, is_remote) = (log.family.machine(), matches!(program, Program::App(_)));
        let after = |fault, on| self.affected(answer.since, |cause| *cause == Cause::Fault(fault, on));
        let has_lost = |removals: &[Removal]| removals.iter().any(|it| log.removals_seen.contains(it));
        let has_expired = |other: &History| {
            other.name == log.name && matches!(other.gone, Some((_, Removal::Idle | Removal::Date)))
        };
        let kind = match answer.question {
            Question::Get(_) => "answers of get",
            Question::History(_) => "answers of history",
            Question::EachKey => "answers of each_key",
            Question::Filter(..) => "answers of filters",
        };
        let crossings = [
            (kind, true),
            (if is_remote { "remote answers" } else { "local answers" }, true),
            ("answers after retention", has_lost(&[Removal::Age, Removal::Size, Removal::Count])),
            ("answers after truncations", has_lost(&[Removal::Truncate])),
            ("answers after cleanings", has_lost(&[Removal::Cleaning])),
            ("answers after expiry", self.logs.iter().any(has_expired)),
            ("answers of copies", log.family == Family::Copies),
            ("answers of queues", log.family == Family::Jobs),
            ("answers after restores", has_lost(&[Removal::Restore])),
            ("answers after power cuts", after(Fault::PowerCut, machine)),
            ("answers after kills", after(Fault::Kill, machine)),
            ("answers after full disks", after(Fault::FullDisk, machine)),
            ("answers over slow links", is_remote && after(Fault::SlowLink, program.machine())),
            ("answers after spoiled index files", log.is_spoiled),
            (
                "large remote answers",
                is_remote && answer.records.iter().any(|it| it.payload.len() > 60 << 10),
            ),
        ];
        crossings.into_iter().filter(|(_, is_met)| *is_met).for_each(|(what, _)| self.report.count(what));
    }
}
