//! Follows each log on the disks. Records are taken from the writes themselves, since retention may remove one in the step that writes it.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use netchan_proto::batch::Batch;
use netchan_proto::settings::Setting;
use netchan_proto::{
    ChannelName, Durability, Epoch, Instant, Keys, LogId, LogOptions, Record, Settings, Timestamp, WhenFull,
};
use netchan_store::{Log, Store};

use super::answers::Timeline;
use super::cleaning::is_moved;
use super::excuses::before_recovery;
use super::removals::Removal;
use super::{Cause, Ledger};
use crate::life::families::{Family, Giver};
use crate::life::{Coverage, SECOND};
use crate::process_disk::{Changes, Write};
use crate::runtime::{Machine, note, now, wall_time};

/// The size of a segment without records.
pub(super) const HEAD: u64 = 4096;

/// The bytes of a batch.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Extent {
    pub(super) segment: Arc<str>,
    pub(super) bytes: Range<u64>,
}

/// A record in a log. A record has several places if it was copied, or lost and sent again.
pub(super) struct Place {
    pub(super) id: usize,
    pub(super) log: usize,
    pub(super) offset: u64,
    pub(super) time: Timestamp,
    pub(super) epoch: Epoch,
    pub(super) record: Record,
    /// The place that its log had before it. That stays so after a roll-back.
    pub(super) previous: Option<usize>,
    pub(super) written: Instant,
    /// What the clock has shown then.
    pub(super) clock: Timestamp,
    /// The bytes of the batch and of the segment's head that begin with it.
    pub(super) bytes: u64,
    pub(super) begins_segment: bool,
    pub(super) batch: Extent,
    pub(super) is_damaged: bool,
    /// The roll-back that has taken it away.
    pub(super) lost: Option<(Instant, Removal)>,
}

/// All that is known of one log.
pub(super) struct History {
    pub(super) name: ChannelName,
    pub(super) id: LogId,
    pub(super) family: Family,
    pub(super) directory: String,
    /// The file of the last batch.
    segment: Arc<str>,
    pub(super) created: Instant,
    pub(super) gone: Option<(Instant, Removal)>,
    /// A restore has undone its deletion, or has made a reader take it for deleted.
    pub(super) has_returned: bool,
    /// The place at each offset, also of removed records.
    pub(super) places: Vec<usize>,
    pub(super) first: u64,
    pub(super) firsts: Timeline<u64>,
    /// The highest first offset and the highest end that it has had, before restores and roll-backs.
    pub(super) highest: (u64, u64),
    pub(super) rolled_back: Option<Instant>,
    /// A write or sync has failed, and the log has not been seen at work since.
    pub(super) is_in_doubt: bool,
    /// The time at which its seal was acknowledged.
    pub(super) sealed: Option<Instant>,
    /// `None` until the log has been open.
    pub(super) options: Option<LogOptions>,
    pub(super) expiry: Settings,
    /// Its size when that was last seen, and all that was written since.
    bytes: u64,
    /// The last time at which it may have refused records.
    refused: Option<Instant>,
    pub(super) keys: Timeline<Keys>,
    /// The time at which the last lookup began that it has answered.
    pub(super) looked_up: Option<Instant>,
    /// A file of its index was spoiled.
    pub(super) is_spoiled: bool,
    /// The most bytes that the current values of its keys have had.
    pub(super) most_live: u64,
    pub(super) settings_seen: BTreeSet<Setting>,
    pub(super) removals_seen: BTreeSet<Removal>,
}

impl History {
    pub(super) fn end(&self) -> u64 {
        self.places.len() as u64
    }

    fn begin_at(&mut self, first: u64) {
        (self.first, self.highest.0) = (first, self.highest.0.max(first));
        self.firsts.set(first);
    }

    pub(super) fn has_existed_since(&self, time: Instant) -> bool {
        self.gone.is_none_or(|(at, _)| at >= time)
    }

    /// Returns true if records were removed, lost or deleted since this time.
    pub(super) fn has_removed_since(&self, time: Instant) -> bool {
        self.firsts.since(time).any(|first| first != self.first) || self.rolled_back >= Some(time)
    }

    pub(super) fn may_have_refused_since(&self, time: Instant) -> bool {
        self.refused >= Some(before_recovery(time)) || (self.may_refuse() && self.has_existed_since(time))
    }

    /// Returns true if it is close to its ceiling, and may be unable to make room.
    fn may_refuse(&self) -> bool {
        let retention = self.options.unwrap_or_default().retention;
        let keeps = retention.is_queue() || retention.keep_records.or(retention.keep_bytes).is_some();
        self.is_nearly_full() && (keeps || retention.when_full != WhenFull::TrimOldest)
    }

    pub(super) fn is_on(&self, machine: Machine) -> bool {
        self.gone.is_none() && self.family.machine() == machine
    }

    /// Returns true if it may count as full, which it does from an eighth below its ceiling on.
    fn is_nearly_full(&self) -> bool {
        self.options
            .and_then(|it| it.retention.ceiling)
            .is_some_and(|ceiling| self.bytes + ceiling / 8 + 2 * HEAD >= ceiling)
    }
}

impl Ledger {
    /// Follows a step in which the holder of a directory has changed its disk. Without a `store`, that holder has died in it.
    pub(in crate::life) fn changed(&mut self, machine: Machine, store: Option<&Store>, changes: Changes) {
        let copy = store.is_none().then(|| opened_copy(machine));
        let Some(store) = store.or(copy.as_ref()) else { return };
        if changes.entries.iter().any(|path| path == "journal.0") {
            self.report.count("journals");
        }
        // An expiry is changed by a mere write to the state log.
        let must_look = !changes.entries.is_empty()
            || copy.is_some()
            || self.is_happening(|cause| matches!(cause, Cause::Change(_)))
            || !changes.failures.is_empty()
            || self.logs.iter().any(|log| log.is_in_doubt && log.is_on(machine));
        let listed = must_look.then(|| self.list(store));
        for path in &changes.failures {
            self.disk_failed(machine, path);
        }
        for write in changes.writes {
            self.written(write);
        }
        if let Some(listed) = listed {
            self.look(machine, store, &listed, &changes.entries, None);
        }
        if copy.is_some() {
            self.find_roll_backs(machine, store, Removal::Kill);
            self.check_values();
        }
    }

    /// Follows a power cut, or the restore of a disk that was `copied` at that time.
    pub(in crate::life) fn rebooted(&mut self, machine: Machine, copied: Option<Instant>) {
        let (store, cause) =
            (opened_copy(machine), if copied.is_some() { Removal::Restore } else { Removal::PowerCut });
        if machine.disk().contents("journal.0").is_some() {
            self.report.count("reboots with a journal");
        }
        let listed = self.list(&store);
        if let Some(copied) = copied {
            self.go_back(machine, copied);
            self.note_restore(machine, &store);
        }
        self.find_roll_backs(machine, &store, cause);
        self.look(machine, &store, &listed, &[], Some(cause));
        self.check_values();
    }

    /// Returns the logs of a store, and begins the histories of new ones.
    fn list(&mut self, store: &Store) -> BTreeSet<usize> {
        let mut index_of = |(id, name): (LogId, ChannelName)| {
            let index = self.log_with(id).unwrap_or_else(|| {
                note(&format!("{name} is created as {id}"));
                self.logs.push(History {
                    family: Family::of(name.as_str()),
                    expiry: store.expiry(&name),
                    name,
                    id,
                    directory: format!("channels/{id}/"),
                    segment: "".into(),
                    created: now(),
                    gone: None,
                    has_returned: false,
                    places: Vec::new(),
                    first: 0,
                    firsts: Timeline::default(),
                    highest: (0, 0),
                    rolled_back: None,
                    is_in_doubt: false,
                    sealed: None,
                    options: None,
                    bytes: 0,
                    refused: None,
                    keys: Timeline::default(),
                    looked_up: None,
                    is_spoiled: false,
                    most_live: 0,
                    settings_seen: BTreeSet::new(),
                    removals_seen: BTreeSet::new(),
                });
                self.logs.len() - 1
            });
            // A restore brings deleted logs back.
            if self.logs[index].gone.take().is_some() {
                self.logs[index].has_returned = true;
                // A reader may have dropped its position at the deletion, and then begins the log again.
                for reader in self.readers.values_mut() {
                    reader.forget_commits(|place| self.places[place].log == index);
                }
            }
            index
        };
        store.names().into_iter().map(&mut index_of).collect()
    }

    pub(super) fn log_with(&self, id: LogId) -> Option<usize> {
        self.logs.iter().rposition(|log| log.id == id)
    }

    fn written(&mut self, Write { path, at, bytes }: Write) {
        let Some(index) = self.logs.iter().rposition(|log| path.starts_with(&log.directory)) else { return };
        let log = &mut self.logs[index];
        let mut size = bytes.len() as u64;
        let extent = Extent { segment: Arc::clone(&path), bytes: at..at + size };
        let Ok(batch) = Batch::verify(bytes, &log.id.0) else { return };
        let records: Vec<Record> = batch.records().flatten().collect();
        // Recovery writes batches again that may not have been synced, and so does a checkpoint of the journal.
        let is_known = |record: &Record| {
            let place = log.places.get(record.offset.0 as usize).map(|place| &self.places[*place]);
            place.is_some_and(|place| place.epoch == batch.header().epoch && place.is(record))
        };
        if records.iter().all(is_known) {
            return;
        }
        let is_new_segment = std::mem::replace(&mut log.segment, Arc::clone(&path)) != path;
        if is_new_segment {
            size += HEAD;
        }
        log.bytes += size;
        if log.may_refuse() {
            log.refused = Some(now());
        }
        let cause = if log.is_in_doubt { Removal::Failure } else { Removal::Kill };
        self.roll_back(index, batch.header().base_offset.0, cause);
        self.check_appends(index, &records);
        for (number, record) in records.into_iter().enumerate() {
            let is_first = number == 0;
            self.add_place(Place {
                id: self.identify(&record),
                log: index,
                offset: record.offset.0,
                time: record.timestamp,
                epoch: batch.header().epoch,
                record,
                previous: self.logs[index].places.last().copied(),
                written: now(),
                clock: wall_time(),
                bytes: if is_first { size } else { 0 },
                begins_segment: is_first && is_new_segment,
                batch: extent.clone(),
                is_damaged: false,
                lost: None,
            });
        }
        self.check_sum(index);
        if is_new_segment {
            self.check_size(index);
        }
    }

    fn add_place(&mut self, place: Place) {
        let Place { id, log, offset, .. } = place;
        let index = self.places.len();
        let name = &self.logs[log].name;
        assert_eq!(self.logs[log].end(), offset, "a write to {name} was missed");
        note(&format!("#{id} is written to {name} at {offset}"));
        if self.logs[log].sealed.is_some() {
            self.violate(format!("#{id} is written to {name} after its seal"));
        }
        if is_moved(&place.record) {
            self.check_move(id, log, &place.record);
        } else {
            self.check_duplicate(id, log);
            self.check_sequence(id, log, index);
            self.check_condition(id, log);
            self.check_partition(id, log, &place.record);
        }
        let history = &mut self.logs[log];
        history.places.push(index);
        history.highest.1 = history.highest.1.max(offset + 1);
        self.sent[id].places.push(index);
        self.places.push(place);
        self.copied(id, log);
    }

    /// Judges what has gone from the logs of a machine. After a `reboot`, that is the cause for which logs are missing.
    fn look(
        &mut self,
        machine: Machine,
        store: &Store,
        listed: &BTreeSet<usize>,
        entries: &[String],
        reboot: Option<Removal>,
    ) {
        for index in 0..self.logs.len() {
            if listed.contains(&index) {
                let history = &mut self.logs[index];
                history.expiry = store.expiry(&history.name);
                if let Some(log) = store.get_open(&history.name) {
                    self.look_at(index, store, &log);
                } else if entries.iter().any(|path| path.starts_with(&history.directory)) {
                    self.look_at_closed(index, store);
                }
            } else if self.logs[index].is_on(machine) {
                let cause = match reboot {
                    Some(cause) => self.roll_back(index, 0, cause),
                    None => self.judge_deletion(index, store),
                };
                note(&format!("{} is gone: {cause:?}", self.logs[index].name));
                self.logs[index].gone = Some((now(), cause));
                self.note_deleted_queue(index);
            }
        }
    }

    fn look_at(&mut self, index: usize, store: &Store, log: &Log) {
        self.settle_doubt(index, log);
        let Ok(options) = log.settings().map(|settings| settings.options) else { return };
        if self.logs[index].may_refuse() {
            self.logs[index].refused = Some(now());
        }
        let (first, earlier) = (log.first().0, self.logs[index].options.replace(options));
        if earlier.is_none() {
            self.check_new_settings(index, &options, log.keys());
        }
        self.look_at_keys(index, log.keys());
        if first > self.logs[index].first {
            self.logs[index].bytes = log.info().bytes;
            self.judge_trim(
                index,
                store,
                first,
                self.logs[index].bytes,
                [options, earlier.unwrap_or(options)],
            );
        }
        let history = &mut self.logs[index];
        history.begin_at(first);
        if options.retention.ceiling.is_some() {
            history.bytes = log.info().bytes;
            history.refused = history.may_refuse().then(now).or(history.refused);
        }
        if earlier != Some(options) || history.expiry.expires() {
            let plain = Settings::from(&LogOptions::default()).expire_idle(None).expire_at(None);
            let all = Settings::from(&options);
            let chosen = all
                .iter()
                .chain(history.expiry.iter())
                .filter(|(setting, value)| plain.get(*setting) != Some(*value));
            history.settings_seen.extend(chosen.map(|(setting, _)| setting));
        }
    }

    /// Upkeep may open, trim and close a log in one step.
    fn look_at_closed(&mut self, index: usize, store: &Store) {
        let History { name, first, options, .. } = &self.logs[index];
        let info = store.list_where(None, 1, |it| it == name).pop().and_then(|(_, info)| info.ok());
        let info = info.filter(|info| info.first.0 > *first);
        if let Some((info, options)) = info.zip(*options) {
            self.judge_trim(index, store, info.first.0, info.bytes, [options; 2]);
            self.logs[index].begin_at(info.first.0);
        }
    }

    fn check_new_settings(&mut self, index: usize, options: &LogOptions, keys: Keys) {
        let History { name, family, expiry, created, .. } = &self.logs[index];
        // Results take after their queue, and a partition that was missing after the others.
        let has_elders = self.logs.iter().any(|log| log.family == *family && log.created < *created);
        if *family == Family::Results || (*family == Family::Parts && has_elders) {
            return;
        }
        let setup = &self.plan.families[family];
        let given = setup.given_by(if setup.giver == Giver::Node { Giver::Node } else { Giver::Creator });
        let has_options = given.apply_to(options) == *options && given.key_mode().unwrap_or_default() == keys;
        if *created == now() && !(has_options && given.expires_idle() == expiry.expires_idle()) {
            self.violate(format!(
                "{name} is created with {options:?}, {keys:?} and {expiry:?} instead of {given:?}"
            ));
        }
    }

    /// Makes each log of a machine what it was at that time.
    fn go_back(&mut self, machine: Machine, time: Instant) {
        let is_meant = |log: &History| log.family.machine() == machine;
        for log in self.logs.iter_mut().filter(|log| is_meant(log)) {
            log.places.clear();
            log.sealed.take_if(|at| *at > time);
        }
        for index in 0..self.places.len() {
            let place = &mut self.places[index];
            if !is_meant(&self.logs[place.log]) {
                continue;
            }
            if place.written > time {
                self.lose(index, Removal::Restore);
            } else if place.lost.is_none_or(|(at, _)| at > time) {
                place.lost = None;
                self.logs[place.log].places.push(index);
            }
        }
        self.forget_progress(machine, time);
    }

    fn find_roll_backs(&mut self, machine: Machine, store: &Store, cause: Removal) {
        for index in 0..self.logs.len() {
            let log = store.get_open(&self.logs[index].name).filter(|log| log.id() == self.logs[index].id);
            if let Some(log) = log.filter(|_| self.logs[index].is_on(machine)) {
                let has_failed = std::mem::take(&mut self.logs[index].is_in_doubt) && cause == Removal::Kill;
                self.roll_back(index, log.written().0, if has_failed { Removal::Failure } else { cause });
                if self.logs[index].sealed.is_some() && !log.is_sealed() {
                    self.violate(format!("{} has lost its seal", self.logs[index].name));
                }
            }
        }
    }

    /// Takes the records from `end` on out of a log, and returns the `cause`.
    pub(super) fn roll_back(&mut self, log: usize, end: u64, cause: Removal) -> Removal {
        while self.logs[log].end() > end
            && let Some(place) = self.logs[log].places.pop()
        {
            self.lose(place, cause);
        }
        cause
    }

    fn lose(&mut self, place: usize, cause: Removal) {
        let Place { id, log, .. } = self.places[place];
        let syncs = self.logs[log].options.is_some_and(|options| options.durability == Durability::Sync);
        let was_visible = self.readers.values().any(|reader| reader.arrivals.contains_key(&place));
        if syncs && was_visible && cause != Removal::Restore {
            self.violate(format!("#{id} was received from a channel that syncs, and is lost by {cause:?}"));
        }
        let Place { id, log, lost, .. } = &mut self.places[place];
        let history = &mut self.logs[*log];
        note(&format!("#{id} is lost from {}: {cause:?}", history.name));
        lost.get_or_insert((now(), cause));
        history.rolled_back = Some(now());
        history.removals_seen.insert(cause);
        if self.sent[*id].family == history.family {
            self.senders[self.sent[*id].sender].lost.push(*id);
        }
    }

    pub(super) fn names_where(
        &self,
        machine: Machine,
        is_meant: impl Fn(&History) -> bool,
    ) -> Vec<ChannelName> {
        self.logs
            .iter()
            .filter(|log| log.is_on(machine) && is_meant(log))
            .map(|log| log.name.clone())
            .collect()
    }

    /// The channels that wait for the operator to give them their settings.
    pub(in crate::life) fn unset(&self, machine: Machine) -> Vec<ChannelName> {
        self.names_where(machine, |log| {
            self.plan.families[&log.family].giver == Giver::Operator
                && !self.happened(
                    log.created,
                    now(),
                    |cause| matches!(cause, Cause::Change(name) if *name == log.name),
                )
        })
    }

    /// The channels that are at their ceiling, and may be unable to make room.
    pub(in crate::life) fn full(&self, machine: Machine) -> Vec<ChannelName> {
        self.names_where(machine, |log| {
            let retention = log.options.unwrap_or_default().retention;
            // A queue removes only closed segments, so it may stay full after its jobs are finished.
            let is_stuck =
                log.places.last().is_none_or(|place| now().since(self.places[*place].written) > 20 * SECOND);
            let keeps = (retention.is_queue() && is_stuck)
                || retention.keep_records.or(retention.keep_bytes).is_some();
            log.is_nearly_full() && (keeps || retention.when_full != WhenFull::TrimOldest)
        })
    }

    pub(in crate::life) fn add_pairs(&self, coverage: &mut Coverage) {
        for (role, _) in &self.plan.roles {
            let logs = || self.logs.iter().filter(|log| log.highest.1 > 0 && role.uses(log.family));
            let settings: BTreeSet<_> = logs().flat_map(|log| &log.settings_seen).collect();
            coverage.settings.extend(settings.into_iter().map(|setting| (setting.name(), role.name())));
            let read = logs().filter(|log| role.flow().is_some_and(|flow| flow.source() == log.family));
            let removals: BTreeSet<_> = read.flat_map(|log| &log.removals_seen).collect();
            coverage
                .removals
                .extend(removals.into_iter().map(|removal| (format!("{removal:?}"), role.name())));
        }
    }
}

/// Returns a copy of a machine's store in which all logs are open.
fn opened_copy(machine: Machine) -> Store {
    let store = machine.copy_of_store();
    for (_, name) in store.names() {
        store.open_existing(&name).expect("a log opens after a crash");
    }
    store
}
