//! The oracle for records. Each record's payload is its id. The disks say which log has it, and all readers must agree with them.

use std::collections::{BTreeMap, BTreeSet};

use netchan_proto::{LogId, Position, Record};

use super::Cluster;
use super::plan::{JOBS, Plan, Role, TWINS};
use crate::audit::read_all;

/// The name of each log, and the ids of its records by offset.
pub(super) type Stored = BTreeMap<LogId, (String, Vec<usize>)>;

#[derive(Default)]
pub(super) struct Records {
    /// The sender of each record. The index is the record's id.
    senders: Vec<usize>,
    /// The channel of each sender.
    channels: Vec<&'static str>,
    acknowledged: BTreeSet<usize>,
    /// The record that receivers have got at each place.
    seen: BTreeMap<(LogId, u64), usize>,
    /// The receivers of one log, by the index of their role.
    readers: BTreeMap<usize, Reader>,
    /// The records that the open handle of the collector has returned.
    collected: BTreeSet<usize>,
    /// The last offset that this handle has returned from each sender.
    last_collected: BTreeMap<usize, u64>,
    done: BTreeSet<usize>,
}

#[derive(Default)]
struct Reader {
    /// The log of its open handle, and the offset that must come next.
    at: Option<(LogId, u64)>,
    /// The position that it has stored, for a receiver that keeps one.
    saved: Option<Position>,
    /// For each log, the lowest and the highest offset at which its cursor can be.
    cursors: BTreeMap<LogId, (u64, u64)>,
}

pub(super) fn id_of(record: &Record) -> Option<usize> {
    str::from_utf8(&record.payload).ok()?.parse().ok()
}

impl Records {
    pub(super) fn new_sender(&mut self, channel: &'static str) -> usize {
        self.channels.push(channel);
        self.channels.len() - 1
    }

    pub(super) fn new_record(&mut self, sender: usize) -> usize {
        self.senders.push(sender);
        self.senders.len() - 1
    }

    pub(super) fn acknowledge(&mut self, ids: &[usize]) {
        self.acknowledged.extend(ids);
    }

    pub(super) fn acknowledged_in(&self, channel: &str) -> BTreeSet<usize> {
        self.acknowledged.iter().copied().filter(|id| self.channels[self.senders[*id]] == channel).collect()
    }

    fn reader(&mut self, index: usize) -> &mut Reader {
        self.readers.entry(index).or_default()
    }

    /// Notes that a role opens a receiver, and returns the position that it has stored.
    pub(super) fn open(&mut self, index: usize) -> Option<Position> {
        self.reader(index).at = None;
        self.reader(index).saved
    }

    /// Checks the place at which a receiver begins: its position, its cursor in that log, or else the first record.
    pub(super) fn began(&mut self, index: usize, log: LogId, offset: u64) -> Result<(), String> {
        let reader = self.reader(index);
        reader.at = Some((log, offset));
        let (lowest, highest) = match reader.saved {
            Some(saved) if saved.log != log => {
                return Err(format!("resumes in {log} with a position in {}", saved.log));
            }
            Some(saved) => (saved.offset.0, saved.offset.0),
            None => reader.cursors.get(&log).copied().unwrap_or_default(),
        };
        if (lowest..=highest).contains(&offset) {
            return Ok(());
        }
        Err(format!("begins at {offset} of {log}, and not within {lowest}..={highest}"))
    }

    /// Checks that a record of `log` is the next one of the receiver's log.
    pub(super) fn arrived(&mut self, index: usize, log: LogId, record: &Record) -> Result<(), String> {
        let place = (log, record.offset.0);
        let expected = self.reader(index).at.replace((log, place.1 + 1));
        if expected != Some(place) {
            return Err(format!("gets {place:?} in place of {expected:?}"));
        }
        let id = id_of(record).ok_or("gets a record that nobody has sent")?;
        let earlier = *self.seen.entry(place).or_insert(id);
        if earlier == id { Ok(()) } else { Err(format!("gets #{id} at {place:?}, where #{earlier} was")) }
    }

    pub(super) fn save(&mut self, index: usize, position: Position) {
        self.reader(index).saved = Some(position);
    }

    /// Notes a commit. One that `is_confirmed` has moved the cursor, and any other may have.
    pub(super) fn commit(&mut self, index: usize, position: Position, is_confirmed: bool) {
        let (lowest, highest) = self.reader(index).cursors.entry(position.log).or_default();
        *highest = position.offset.0.max(*highest);
        if is_confirmed {
            *lowest = position.offset.0;
        }
    }

    /// The end of each log, as far as receivers have seen it.
    pub(super) fn seen_ends(&self) -> BTreeMap<LogId, u64> {
        self.seen.keys().map(|(log, offset)| (*log, offset + 1)).collect()
    }

    pub(super) fn open_collector(&mut self) {
        self.collected.clear();
        self.last_collected.clear();
    }

    pub(super) fn collect(&mut self, record: &Record) -> Result<(), String> {
        let id = id_of(record).ok_or("gets a record that nobody has sent")?;
        // A sender keeps to one log, so the offsets of its records grow.
        let before = self.last_collected.insert(self.senders[id], record.offset.0);
        if self.collected.insert(id) && before < Some(record.offset.0) {
            return Ok(());
        }
        Err(format!("gets #{id} twice or out of order"))
    }

    pub(super) fn finish_job(&mut self, record: &Record) {
        self.done.extend(id_of(record));
    }

    /// Describes a stored record that has not yet reached a role which must get it.
    pub(super) fn missing(&self, plan: &Plan, stored: &Stored) -> Option<String> {
        let lacks = |name: &str, got: &BTreeSet<usize>| {
            let mut ids = stored.values().filter(|(it, _)| it == name).flat_map(|(_, ids)| ids);
            ids.find(|id| !got.contains(id)).map(|id| format!("does not get #{id}"))
        };
        plan.roles.iter().enumerate().find_map(|(index, who)| {
            let complaint = match who.0 {
                Role::Receiver(..) => match self.readers.get(&index).and_then(|reader| reader.at) {
                    None => Some("finds no log".to_owned()),
                    Some((log, next)) => {
                        let end = stored.get(&log).map_or(0, |(_, ids)| ids.len() as u64);
                        (next < end).then(|| format!("stays at {next} of {log}, which ends at {end}"))
                    }
                },
                Role::Worker => lacks(JOBS, &self.done),
                Role::WorkerOfAll => lacks(TWINS, &self.done),
                Role::Collector => lacks(TWINS, &self.collected),
                _ => None,
            };
            Some(format!("{who:?} {}", complaint?))
        })
    }

    /// Checks the logs against what senders were told, and against what receivers have got.
    pub(super) fn compare(&self, stored: &Stored) -> Result<(), String> {
        let (mut places, mut latest) = (BTreeMap::new(), BTreeMap::new());
        for (log, (_, ids)) in stored {
            for (offset, id) in ids.iter().enumerate() {
                if let Some(other) = places.insert(*id, (*log, offset as u64)) {
                    return Err(format!("#{id} is stored at {other:?}, and at {offset} of {log}"));
                }
                let before = latest.insert(self.senders[*id], (log, id));
                if before.is_some_and(|(other, earlier)| other != log || earlier > id) {
                    return Err(format!(
                        "#{id} in {log} is out of order, or its sender has changed logs: {before:?}"
                    ));
                }
            }
        }
        if let Some(id) = self.acknowledged.iter().find(|id| !places.contains_key(id)) {
            return Err(format!("#{id} was acknowledged, and is in no log"));
        }
        match self.seen.iter().find(|(place, id)| places.get(id) != Some(place)) {
            Some((place, id)) => Err(format!("#{id} was received from {place:?}, and is not stored there")),
            None => Ok(()),
        }
    }
}

impl Cluster {
    /// Reads all logs from copies of the members' disks, so that no search has a part in it.
    pub(super) fn read_disks(&self) -> Stored {
        let (sites, mut stored) = (self.state().sites.clone(), Stored::new());
        for store in sites.into_iter().map(|(machine, _)| machine.copy_of_store()) {
            for (id, name) in store.names() {
                let log = store.open_existing(&name).ok().flatten().expect("a listed log opens");
                match read_all(&log, id_of) {
                    Ok(ids) => drop(stored.insert(id, (name.to_string(), ids))),
                    Err(violation) => self.state().judge(Err(violation)),
                }
            }
        }
        stored
    }
}
