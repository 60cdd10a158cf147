//! The oracle. Each record's payload is its id. In safe mode, nothing that was acknowledged or received is ever taken back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use netchan_proto::{ChannelName, Instant, Record};
use netchan_store::bucket::restore;
use netchan_store::disk::SimDisk;
use netchan_store::{Commit, Store, StoreOptions};

use super::programs::{JOBS, ORDERS, RECEIVERS};
use crate::audit::read_all;
use crate::runtime::{bucket, now};

struct Sent {
    channel: &'static str,
    /// Each sender has a key of its own.
    key: usize,
    /// The number of the handle that has sent it.
    handle: usize,
    acknowledged: Option<Instant>,
}

#[derive(Default)]
struct Reader {
    /// The offset that its open handle must return next.
    next: Option<u64>,
    /// The lowest and the highest offset at which its cursor can be.
    cursor: (u64, u64),
}

#[derive(Default)]
pub(super) struct Records {
    /// The index is a record's id.
    sent: Vec<Sent>,
    handles: usize,
    /// The order that a receiver or a lookup has got from each offset.
    seen: BTreeMap<u64, usize>,
    readers: [Reader; RECEIVERS],
    /// The jobs whose work has ended, and those whose answer is acknowledged.
    worked: BTreeSet<usize>,
    done: BTreeSet<usize>,
}

fn id_of(record: &Record) -> Option<usize> {
    str::from_utf8(&record.payload).ok()?.trim_end().parse().ok()
}

impl Records {
    pub(super) fn new_handle(&mut self) -> usize {
        self.handles += 1;
        self.handles
    }

    pub(super) fn new_record(&mut self, channel: &'static str, key: usize, handle: usize) -> usize {
        self.sent.push(Sent { channel, key, handle, acknowledged: None });
        self.sent.len() - 1
    }

    pub(super) fn acknowledge(&mut self, id: usize) {
        self.sent[id].acknowledged = Some(now());
    }

    fn see(&mut self, record: &Record) -> Result<usize, String> {
        let id = id_of(record).ok_or("a record arrives that nobody has sent")?;
        let earlier = *self.seen.entry(record.offset.0).or_insert(id);
        if earlier == id {
            Ok(id)
        } else {
            Err(format!("#{id} is at {}, where #{earlier} was", record.offset))
        }
    }

    /// The offset after the newest order that anybody has got.
    pub(super) fn seen_end(&self) -> u64 {
        self.seen.last_key_value().map_or(0, |(offset, _)| offset + 1)
    }

    pub(super) fn open_receiver(&mut self, reader: usize) {
        self.readers[reader].next = None;
    }

    pub(super) fn arrived(&mut self, reader: usize, record: &Record) -> Result<(), String> {
        let offset = record.offset.0;
        let Reader { next, cursor } = &mut self.readers[reader];
        let (lowest, highest) = next.replace(offset + 1).map_or(*cursor, |next| (next, next));
        if !(lowest..=highest).contains(&offset) {
            return Err(format!(
                "receiver {reader} gets the offset {offset} in place of {lowest}..={highest}"
            ));
        }
        self.see(record).map(drop)
    }

    /// Notes a commit of all that has arrived. One that `is_confirmed` has moved the cursor, and any other may have.
    pub(super) fn commit(&mut self, reader: usize, is_confirmed: bool) {
        let Reader { next, cursor: (lowest, highest) } = &mut self.readers[reader];
        *highest = next.unwrap_or(0).max(*highest);
        if is_confirmed {
            *lowest = next.unwrap_or(*lowest);
        }
    }

    /// Checks that a lookup which began at `since` has every record of its key that was acknowledged before.
    pub(super) fn looked_up(
        &mut self,
        key: usize,
        since: Instant,
        newest: Option<&Record>,
    ) -> Result<(), String> {
        let found = newest.map(|record| self.see(record)).transpose()?;
        let is_due = |sent: &Sent| {
            sent.channel == ORDERS && sent.key == key && sent.acknowledged.is_some_and(|at| at < since)
        };
        let Some(due) = self.sent.iter().rposition(is_due) else { return Ok(()) };
        // A record of a handle that has failed may be stored after those of the next one.
        let is_current = |id: usize| {
            id >= due || self.sent[id].acknowledged.is_none() && self.sent[id].handle != self.sent[due].handle
        };
        if found.is_some_and(is_current) {
            Ok(())
        } else {
            Err(format!("a lookup finds {found:?}, but #{due} was acknowledged before"))
        }
    }

    pub(super) fn begin_job(&mut self, job: &Record) -> Result<(), String> {
        let id = id_of(job).ok_or("a job arrives that nobody has sent")?;
        if self.done.contains(&id) {
            Err(format!("#{id} runs again after its answer was acknowledged"))
        } else {
            Ok(())
        }
    }

    pub(super) fn end_job(&mut self, job: &Record, is_acknowledged: bool) {
        self.worked.extend(id_of(job));
        self.done.extend(id_of(job).filter(|_| is_acknowledged));
    }

    pub(super) fn has_acknowledged(&self, channel: &str, before: Instant) -> bool {
        self.acknowledged(channel).any(|id| self.sent[id].acknowledged < Some(before))
    }

    fn acknowledged(&self, channel: &str) -> impl Iterator<Item = usize> {
        (0..self.sent.len())
            .filter(move |id| self.sent[*id].channel == channel && self.sent[*id].acknowledged.is_some())
    }

    /// Describes an acknowledged record that has not yet reached all who must get it.
    pub(super) fn missing(&self) -> Option<String> {
        if let Some(id) = self.acknowledged(JOBS).find(|id| !self.worked.contains(id)) {
            return Some(format!("the job #{id} does not run"));
        }
        let end = self.readers.iter().map(|reader| reader.next.unwrap_or(reader.cursor.1)).min().unwrap_or(0);
        let received: BTreeSet<usize> = self.seen.range(..end).map(|(_, id)| *id).collect();
        let id = self.acknowledged(ORDERS).find(|id| !received.contains(id))?;
        Some(format!("#{id} does not reach both receivers"))
    }

    /// Restores the bucket, and checks that against what senders were told and what receivers have got.
    pub(super) fn compare_with_bucket(&self) -> Result<(), String> {
        let disk = Arc::new(SimDisk::new(0));
        restore(disk.clone(), bucket(), &mut |_| ())
            .map_err(|error| format!("the restore fails: {error}"))?;
        let options = StoreOptions { commit: Commit::Manual, seed: Some(0), ..StoreOptions::default() };
        let store = Store::open(disk, options)
            .map_err(|error| format!("the restored store does not open: {error}"))?;
        for channel in [ORDERS, JOBS] {
            let name = ChannelName::new(channel).expect("it is a valid name");
            let log =
                store.open_existing(&name).ok().flatten().ok_or(format!("the bucket lacks {channel}"))?;
            self.compare(channel, &read_all(&log, id_of)?)?;
        }
        Ok(())
    }

    fn compare(&self, channel: &str, stored: &[usize]) -> Result<(), String> {
        let mut latest = BTreeMap::new();
        for id in stored {
            if latest.insert(self.sent[*id].handle, id).is_some_and(|earlier| earlier >= id) {
                return Err(format!("#{id} is stored twice or out of order"));
            }
        }
        if let Some(id) = self.acknowledged(channel).find(|id| !stored.contains(id)) {
            return Err(format!("#{id} was acknowledged, and is not in the bucket"));
        }
        let mut seen = self.seen.iter().filter(|_| channel == ORDERS);
        match seen.find(|(offset, id)| stored.get(**offset as usize) != Some(id)) {
            Some((offset, id)) => {
                Err(format!("#{id} was received from {offset}, and is not there in the bucket"))
            }
            None => Ok(()),
        }
    }
}
