//! Reads the chain: from a checkpoint to the newest entry, or to the last one before a time.
//!
//! A follower asks for entries that may not exist yet, and for more of them while it finds some. It thus keeps up with a busy owner from afar. Such an
//! entry may have been created by the time that it is found absent, but then a claim finds its number taken.

use std::collections::BTreeMap;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::{Chain, Event, Purpose, Stage, bytes, entry_with_hash, newest, numbers};
use crate::bucket::history::{Search, Stamp};
use crate::bucket::{BucketError, Change, Entry, EntryKind, Manifest, Object, Reply, Request};
use crate::types::{Instant, Timestamp};

/// Entries that are read at a time.
const READ_AHEAD: u64 = 64;
/// Bytes of entries that are kept until the next read, so that their bytes of segments need no second request.
const MAX_KEPT: usize = 32 << 20;
/// Entries that are tried for the stamp of a checkpoint. Without one, the next owner would delete the history.
const STAMP_TRIES: u64 = 8;

/// The state of a bucket that a restore reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// That of this time, or else the newest.
    pub at: Option<Timestamp>,
    /// It ends before a damaged entry.
    pub salvages: bool,
}

/// The purpose of a request of a reader.
#[derive(Debug)]
pub(super) enum Reading {
    /// With an error that holds unless there is a newer checkpoint.
    Checkpoints(Option<BucketError>),
    /// Lists the entries after a checkpoint, which is 0 if there is none.
    Entries {
        checkpoint: u64,
    },
    /// Lists the same entries, of which the newest says how the clock was set.
    Newest {
        checkpoint: u64,
    },
    /// Reads that entry, or one before it down to `last`.
    Shifts {
        number: u64,
        last: u64,
    },
    Checkpoint(u64),
    /// Reads the entry of the checkpoint, or one before it.
    Stamp(u64),
    Entry(u64),
}

#[derive(Debug, Default)]
pub(super) struct Reader {
    /// `None` for a node that follows the chain.
    wanted: Option<Wanted>,
    /// The wanted time as the chain's time, once the newest stamp is known.
    chain_time: Option<Timestamp>,
    /// The newest entry that is known to exist, and the newest that was asked for.
    listed: u64,
    asked: u64,
    /// The entries that the previous read has found, and this one so far.
    found: (u64, u64),
    /// Entries that arrived before their turn; `None` for absent ones.
    arrived: BTreeMap<u64, Option<Bytes>>,
    /// Entries of this read, and the sum of their sizes.
    kept: BTreeMap<Object, Bytes>,
    kept_len: usize,
    /// By how much this read has made segments grow.
    appended: u64,
    /// Since when the owner has been silent, and whether an outage of the bucket has moved that time.
    silent_since: Instant,
    is_excused: bool,
    /// The damaged checkpoints, each with its error. An earlier one and the entries since have the same files.
    passed_over: BTreeMap<u64, BucketError>,
    /// The entry before which a salvage has ended.
    cut_off_at: Option<Object>,
}

impl Reader {
    pub(super) fn new(wanted: Option<Wanted>, now: Instant) -> Reader {
        Reader { wanted, silent_since: now, ..Reader::default() }
    }

    pub(super) fn drop_entries(&mut self) {
        (self.kept, self.kept_len, self.appended) = Default::default();
    }

    fn at(&self) -> Option<Timestamp> {
        self.chain_time.or(self.wanted?.at)
    }

    fn salvages(&self) -> bool {
        self.wanted.is_some_and(|wanted| wanted.salvages)
    }
}

impl Chain {
    /// Reads the entries that are new since it was caught up.
    pub fn read(&mut self, now: Instant) {
        self.enter(Stage::Reading, now);
        let reader = &mut self.reader;
        reader.drop_entries();
        (reader.asked, reader.found, reader.cut_off_at) = (self.manifest.number, (reader.found.1, 0), None);
        self.read_ahead(now);
    }

    /// As [`read`](Self::read), but from the newest checkpoint if that is ahead: the next entry may have been deleted.
    pub fn reload(&mut self, now: Instant) {
        self.enter(Stage::Reading, now);
        match self.reader.at() {
            Some(_) if self.manifest.number > 0 => self.catch_up(now),
            _ => self.list_checkpoints(None, now),
        }
    }

    /// True if the owner allows a takeover, and had stopped or been silent for long enough when this node caught up.
    #[must_use]
    pub fn is_vacant(&self) -> bool {
        let has_stopped = self.manifest.kind == EntryKind::Release;
        self.manifest
            .takeover
            .is_some_and(|time| has_stopped || self.since.since(self.reader.silent_since) >= time)
    }

    /// The bytes of an entry of the last read, if they were kept.
    #[must_use]
    pub fn kept(&self, object: Object) -> Option<&Bytes> {
        self.reader.kept.get(&object)
    }

    /// By how many bytes the last read has made segments grow.
    #[must_use]
    pub fn appended(&self) -> u64 {
        self.reader.appended
    }

    /// The time of the newest known entry, if its owner keeps a history.
    #[must_use]
    pub fn uploaded_at(&self) -> Option<Timestamp> {
        self.stamp.as_ref().map(Stamp::clock)
    }

    /// The damaged entry before which a salvage has ended. All later changes are lost.
    #[must_use]
    pub fn cut_off_at(&self) -> Option<Object> {
        self.reader.cut_off_at
    }

    /// The damaged checkpoints that it has done without.
    pub fn passed_over(&self) -> impl Iterator<Item = Object> {
        self.reader.passed_over.keys().copied().map(Object::Checkpoint)
    }

    pub(super) fn handle_read(
        &mut self,
        reading: Reading,
        outcome: Reply,
        now: Instant,
    ) -> Result<(), BucketError> {
        match reading {
            Reading::Checkpoints(suspected) => {
                let usable = numbers(&outcome).filter(|number| !self.reader.passed_over.contains_key(number));
                let usable: Vec<u64> = usable.collect();
                let checkpoint = usable.iter().copied().max().unwrap_or(0);
                match (suspected, self.reader.at()) {
                    (None, Some(_)) if self.reader.chain_time.is_none() => {
                        let list = Request::List { folder: "journal" };
                        self.requests.add(Purpose::Read(Reading::Newest { checkpoint }), list, now);
                    }
                    (None, Some(time)) => self.search(Search::new(time, usable.into_iter()), now)?,
                    (None, None) => self.list_entries(checkpoint, now),
                    (Some(_), None) if checkpoint > self.manifest.number => self.begin_at(checkpoint, now),
                    (Some(_), _) if self.reader.salvages() => {
                        let next = Object::Entry(self.manifest.number + 1);
                        if self.manifest.changed == 0 {
                            let needed = self.passed_over().last().unwrap_or(next);
                            return Err(
                                needed.damaged("no whole checkpoint is left, so nothing can be salvaged")
                            );
                        }
                        self.reader.cut_off_at = Some(next);
                        self.catch_up(now);
                    }
                    (Some(error), _) => {
                        // The entries before a checkpoint may be deleted, so the fault is with that.
                        let needed = self.reader.passed_over.range(self.manifest.number + 1..).next_back();
                        return Err(needed.map_or(error, |(_, damage)| damage.clone()));
                    }
                }
            }
            Reading::Entries { checkpoint } => {
                self.reader.listed = self.reader.passed_over.keys().copied().fold(newest(&outcome), u64::max);
                self.begin_at(checkpoint, now);
            }
            Reading::Newest { checkpoint } => {
                let number = newest(&outcome).max(checkpoint);
                self.read_shifts(number, number.saturating_sub(STAMP_TRIES), now);
            }
            Reading::Shifts { number, last } => {
                match bytes(outcome).and_then(|bytes| Entry::decode(&bytes).ok()) {
                    None if number > last => self.read_shifts(number - 1, last, now),
                    entry => {
                        let stamp = entry.as_ref().and_then(Stamp::of);
                        self.reader.chain_time =
                            self.reader.at().map(|at| stamp.map_or(at, |stamp| stamp.time_at(at)));
                        self.list_checkpoints(None, now);
                    }
                }
            }
            Reading::Checkpoint(number) => match bytes(outcome).map(|bytes| decode(number, &bytes)) {
                Some(Ok(manifest)) => self.load(manifest, now),
                Some(Err(error)) => {
                    self.reader.passed_over.insert(number, error);
                    self.list_checkpoints(None, now);
                }
                None => self.list_checkpoints(None, now),
            },
            Reading::Stamp(number) => {
                let entry = match number == self.manifest.number {
                    true => entry_with_hash(outcome, &self.manifest.hash),
                    false => bytes(outcome).and_then(|bytes| Entry::decode(&bytes).ok()),
                };
                self.stamp = entry.as_ref().and_then(Stamp::of);
                match entry {
                    None if number > 1 && self.manifest.number - number + 1 < STAMP_TRIES => {
                        self.read_stamp(number - 1, now);
                    }
                    _ => self.read(now),
                }
            }
            Reading::Entry(number) => {
                self.reader.arrived.insert(number, bytes(outcome));
                self.apply_arrived(now)?;
            }
        }
        Ok(())
    }

    fn list_checkpoints(&mut self, suspected: Option<BucketError>, now: Instant) {
        self.cancel_entries();
        self.requests.add(
            Purpose::Read(Reading::Checkpoints(suspected)),
            Request::List { folder: "checkpoint" },
            now,
        );
    }

    fn list_entries(&mut self, checkpoint: u64, now: Instant) {
        self.requests.add(
            Purpose::Read(Reading::Entries { checkpoint }),
            Request::List { folder: "journal" },
            now,
        );
    }

    fn cancel_entries(&mut self) {
        self.requests.cancel(|purpose| matches!(purpose, Purpose::Read(Reading::Entry(_))));
        self.reader.arrived.clear();
    }

    /// Begins at the checkpoint that a search has found for the wanted time.
    pub(super) fn go_back_to(&mut self, search: &Search, now: Instant) -> Result<(), BucketError> {
        match (search.found, search.later) {
            (None, Some((_, start))) => return Err(BucketError::BeforeHistory(start)),
            (Some(checkpoint), Some((later, _))) => {
                self.reader.listed = later;
                self.begin_at(checkpoint, now);
            }
            (checkpoint, None) => self.list_entries(checkpoint.unwrap_or(0), now),
        }
        Ok(())
    }

    fn begin_at(&mut self, checkpoint: u64, now: Instant) {
        match checkpoint > self.manifest.number {
            true => {
                self.get(Purpose::Read(Reading::Checkpoint(checkpoint)), Object::Checkpoint(checkpoint), now)
            }
            false => self.read(now),
        }
    }

    fn load(&mut self, checkpoint: Manifest, now: Instant) {
        self.cleaner.begin_at(&checkpoint);
        (self.reader.silent_since, self.reader.is_excused) = (now, false);
        self.read_stamp(checkpoint.number, now);
        self.manifest = checkpoint;
    }

    fn read_stamp(&mut self, number: u64, now: Instant) {
        self.get(Purpose::Read(Reading::Stamp(number)), Object::Entry(number), now);
    }

    fn read_shifts(&mut self, number: u64, last: u64, now: Instant) {
        self.get(Purpose::Read(Reading::Shifts { number, last }), Object::Entry(number), now);
    }

    fn read_ahead(&mut self, now: Instant) {
        let (Reader { wanted, listed, found, .. }, number) = (&self.reader, self.manifest.number);
        let last = match wanted {
            Some(_) if number >= *listed => return self.catch_up(now),
            Some(_) => *listed,
            // It expects as many as last time, and reaches further ahead once there are more.
            None => (number + 1 + found.0.abs_diff(found.1)).max(*listed),
        };
        while self.reader.asked < last.min(number + READ_AHEAD) {
            self.reader.asked += 1;
            self.get(Purpose::Read(Reading::Entry(self.reader.asked)), Object::Entry(self.reader.asked), now);
        }
    }

    fn apply_arrived(&mut self, now: Instant) -> Result<(), BucketError> {
        while let Some((number, found)) = self.reader.arrived.remove_entry(&(self.manifest.number + 1)) {
            if found.is_none() && number > self.reader.listed {
                self.catch_up(now);
                return Ok(());
            }
            let (entry, bytes) = match self.decode_next(found) {
                Ok(next) => next,
                Err(what) => {
                    self.list_checkpoints(Some(Object::Entry(number).damaged(what)), now);
                    return Ok(());
                }
            };
            if let Some(later) =
                Stamp::of(&entry).filter(|stamp| self.reader.at().is_some_and(|at| stamp.time > at))
            {
                if self.stamp.is_none() {
                    return Err(BucketError::BeforeHistory(later.clock()));
                }
                self.catch_up(now);
                return Ok(());
            }
            self.apply(entry, bytes, now)?;
        }
        self.read_ahead(now);
        Ok(())
    }

    fn decode_next(&self, found: Option<Bytes>) -> Result<(Entry, Bytes), &'static str> {
        let bytes = found.ok_or("it is missing")?;
        // One of the two may be a void claim.
        let entry = Some(Entry::decode(&bytes)?).filter(|entry| self.manifest.is_next(entry));
        Ok((entry.ok_or("it does not follow the entry before it")?, bytes))
    }

    fn apply(&mut self, entry: Entry, bytes: Bytes, now: Instant) -> Result<(), BucketError> {
        let object = Object::Entry(entry.number);
        for change in &entry.changes {
            if let Change::Append(_, extent) = change {
                self.reader.appended += u64::from(extent.len);
            }
        }
        self.stamp = Stamp::of(&entry);
        self.apply_entry(entry, Sha256::digest(&bytes).into())?;
        let reader = &mut self.reader;
        if reader.kept_len + bytes.len() <= MAX_KEPT {
            reader.kept_len += bytes.len();
            // A copy, since the reply may be a part of a larger buffer.
            reader.kept.insert(object, Bytes::copy_from_slice(&bytes));
        }
        reader.found.1 += 1;
        (self.since, reader.silent_since, reader.is_excused) = (now, now, false);
        Ok(())
    }

    fn catch_up(&mut self, now: Instant) {
        self.cancel_entries();
        if self.reader.at().is_some() && self.stamp.is_none() && self.manifest.number > 0 {
            return self.fail(BucketError::NoHistory, now);
        }
        // The bucket was away, perhaps for the owner too. Only once, or a slow bucket would prevent every takeover.
        if !self.reader.is_excused
            && self.manifest.takeover.is_some_and(|time| now.since(self.since) >= time / 2)
        {
            (self.reader.silent_since, self.reader.is_excused) = (now, true);
        }
        self.enter(Stage::CaughtUp, now);
        self.events.push_back(Event::CaughtUp);
    }
}

fn decode(number: u64, checkpoint: &[u8]) -> Result<Manifest, BucketError> {
    match Manifest::decode(checkpoint) {
        Ok(manifest) if manifest.number == number => Ok(manifest),
        decoded => {
            Err(Object::Checkpoint(number).damaged(decoded.err().unwrap_or("it belongs to another entry")))
        }
    }
}
