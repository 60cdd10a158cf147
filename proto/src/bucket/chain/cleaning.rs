//! The owner's clean-up: writes a checkpoint, and deletes the garbage of an earlier one.
//!
//! That is the one before the newest stored checkpoint. Readers of older ones can thus finish, and the bucket survives damage to
//! either of the two. With a history it is the newest one from before the history.

use std::collections::BTreeSet;

use super::{Chain, Purpose, bytes, numbers, objects};
use crate::bucket::cleanup::Garbage;
use crate::bucket::history::Search;
use crate::bucket::{BucketError, Change, Entry, Manifest, Object, Reply, Request};
use crate::types::{Instant, LogId, Timestamp};

/// The most names in one request to delete.
const MAX_DELETED: usize = 1000;

/// The purpose of a request of a clean-up.
#[derive(Debug)]
pub(super) enum Cleaning {
    WriteCheckpoint(Garbage),
    /// Lists the checkpoints up to `last`, to find the one with which the history begins at `start`.
    ListHistory {
        start: Timestamp,
        last: u64,
    },
    ReadOldest,
    /// Lists a folder up to `end`. It must have the `needed` objects.
    ListGarbage {
        needed: BTreeSet<Object>,
        end: Option<Object>,
    },
    /// With the names to delete next.
    Delete(Vec<String>),
}

#[derive(Debug, Default)]
pub(super) struct Cleaner {
    /// The newest checkpoint that this node knows of. It may still be on its way.
    checkpoint: u64,
    /// The garbage of the newest stored checkpoint, which stays until another one is stored.
    newest: Option<Garbage>,
    /// The garbage of the checkpoint before that.
    garbage: Option<Garbage>,
    /// This node has changed or moved files since `checkpoint`, or has claimed.
    pub(super) has_changes: bool,
    /// Such changes led to `checkpoint`, so it has garbage that is worth another one.
    needs_successor: bool,
    /// The garbage that is being deleted, or was deleted last.
    deleting: Garbage,
    /// Data objects before this one may have deleted records. A manifest does not say whose the unused bytes of an object were.
    purge_before: Option<Object>,
    /// An object that the last clean-up did not find.
    pub(super) missing: Option<Object>,
}

impl Cleaner {
    /// Begins anew with a checkpoint that was read.
    pub(super) fn begin_at(&mut self, checkpoint: &Manifest) {
        self.checkpoint = checkpoint.number;
        self.newest = Some(Garbage::before(checkpoint));
    }
}

impl Chain {
    /// Applies the next entry to the manifest, and notes if it deletes records.
    pub(super) fn apply_entry(&mut self, entry: Entry, hash: [u8; 32]) -> Result<(), BucketError> {
        let object = Object::Entry(entry.number);
        let deletes = |change: &Change| matches!(change, Change::Remove(file) if file.log != LogId::NONE);
        let has_deleted = entry.changes.iter().any(deletes);
        self.manifest.apply(entry, hash).map_err(|what| object.damaged(what))?;
        if has_deleted {
            let next = Object::Data { term: self.manifest.term(), number: self.manifest.next_data };
            self.cleaner.purge_before = Some(next);
        }
        Ok(())
    }

    /// The data objects that the next clean-up is to empty, since they may have deleted records.
    pub fn objects_to_purge(&mut self) -> BTreeSet<Object> {
        let Some(end) = self.cleaner.purge_before else { return BTreeSet::new() };
        let objects = self.manifest.partly_used_before(end);
        if objects.is_empty() {
            self.cleaner.purge_before = None;
        }
        objects
    }

    /// True if the owner should append an entry even without changes. The next checkpoint needs one, and without that checkpoint
    /// deleted records would stay in an idle bucket for ever.
    #[must_use]
    pub fn needs_entry(&self) -> bool {
        self.cleaner.needs_successor && self.entries_since_checkpoint() == 0
    }

    /// The number of entries after the newest checkpoint.
    #[must_use]
    pub fn entries_since_checkpoint(&self) -> u64 {
        self.manifest.number - self.cleaner.checkpoint
    }

    /// Writes a checkpoint if there are new entries, and then deletes what earlier ones have made garbage. Only the owner does so.
    pub fn clean_up(&mut self, now: Instant) {
        if self.entries_since_checkpoint() == 0 {
            return self.find_garbage(now);
        }
        self.cleaner.checkpoint = self.manifest.number;
        self.cleaner.needs_successor = std::mem::take(&mut self.cleaner.has_changes);
        self.requests.cancel(|purpose| matches!(purpose, Purpose::Clean(Cleaning::WriteCheckpoint(_))));
        let purpose = Purpose::Clean(Cleaning::WriteCheckpoint(Garbage::before(&self.manifest)));
        let name = Object::Checkpoint(self.manifest.number).to_string();
        self.requests.add(purpose, Request::Create { name, bytes: self.manifest.encode() }, now);
    }

    fn find_garbage(&mut self, now: Instant) {
        if self.requests.has(|purpose| matches!(purpose, Purpose::Clean(_) | Purpose::Date(..))) {
            return;
        }
        let Some(stamp) = self.current_stamp() else {
            return self
                .cleaner
                .garbage
                .take()
                .into_iter()
                .for_each(|garbage| self.list_garbage(garbage, now));
        };
        let last = self.cleaner.garbage.as_ref().map_or(0, |garbage| garbage.checkpoint);
        if last > self.cleaner.deleting.checkpoint {
            let purpose = Purpose::Clean(Cleaning::ListHistory { start: stamp.start(), last });
            self.requests.add(purpose, Request::List { folder: "checkpoint" }, now);
        }
    }

    /// Deletes the garbage of the checkpoint with which the history begins, if that is a new one.
    pub(super) fn clean_up_before(&mut self, checkpoint: Option<u64>, now: Instant) {
        if let Some(number) = checkpoint {
            self.get(Purpose::Clean(Cleaning::ReadOldest), Object::Checkpoint(number), now);
        }
    }

    fn list_garbage(&mut self, garbage: Garbage, now: Instant) {
        let all_needed = self.manifest.needed();
        for end in garbage.ends() {
            // The objects of a history are too many to list each time.
            let (folder, end) = (end.folder(), self.stamp.is_some().then_some(end));
            let is_listed =
                |object: &Object| object.folder() == folder && end.is_none_or(|end| *object < end);
            let needed = all_needed.iter().copied().filter(is_listed).collect();
            self.requests.add(
                Purpose::Clean(Cleaning::ListGarbage { needed, end }),
                Request::List { folder },
                now,
            );
        }
        (self.cleaner.deleting, self.cleaner.missing) = (garbage, None);
    }

    pub(super) fn handle_cleaned(
        &mut self,
        cleaning: Cleaning,
        outcome: Reply,
        now: Instant,
    ) -> Result<(), BucketError> {
        let cleaner = &mut self.cleaner;
        match cleaning {
            Cleaning::WriteCheckpoint(garbage) if outcome == Reply::Done => {
                cleaner.garbage = cleaner.newest.replace(garbage);
                self.find_garbage(now);
            }
            Cleaning::WriteCheckpoint(_) => {}
            Cleaning::ListHistory { start, last } => {
                let uncleaned = cleaner.deleting.checkpoint + 1..=last;
                self.search(
                    Search::new(start, numbers(&outcome).filter(|number| uncleaned.contains(number))),
                    now,
                )?;
            }
            Cleaning::ReadOldest => {
                // The garbage of a damaged one goes with that of the next.
                if let Some(Ok(oldest)) = bytes(outcome).map(|bytes| Manifest::decode(&bytes)) {
                    self.list_garbage(Garbage::before(&oldest), now);
                }
            }
            Cleaning::ListGarbage { needed, .. } => {
                cleaner.missing =
                    cleaner.missing.or(needed.difference(&objects(&outcome).collect()).next().copied());
                let garbage = objects(&outcome).filter(|object| cleaner.deleting.has(*object));
                let names = garbage.map(|object| object.to_string()).collect();
                self.delete(names, now);
            }
            Cleaning::Delete(rest) => self.delete(rest, now),
        }
        Ok(())
    }

    fn delete(&mut self, mut rest: Vec<String>, now: Instant) {
        let names = rest.split_off(rest.len().saturating_sub(MAX_DELETED));
        if !names.is_empty() {
            self.requests.add(Purpose::Clean(Cleaning::Delete(rest)), Request::Delete { names }, now);
        }
    }
}
