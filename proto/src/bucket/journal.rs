//! One node's side of the protocol: reads the journal, claims it, appends to it, and cleans up.
//!
//! ```text
//! Reading <-> CaughtUp -> Claiming -> Idle <-> Appending -> Ended (replaced)
//!    ^-----------------------' another node was first, or the claim is void
//! ```
//!
//! Clocks only decide when to claim. Who owns the bucket is decided by who creates an entry first.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::cleanup::Garbage;
use super::entry::{Change, Entry, EntryKind};
use super::manifest::Manifest;
use super::names::Object;
use super::requests::{Reply, Request, RequestId, Requests};
use super::status::{BucketError, BucketStatus};
use crate::types::Instant;

/// Listed entries that are read at a time.
const READ_AHEAD: u64 = 16;
/// The most names in one request to delete.
const MAX_DELETED: usize = 1000;

/// The state of a [`Journal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// It reads entries, and the manifest changes.
    Reading,
    /// It found no further entry, and waits for [`read`](Journal::read) or [`claim`](Journal::claim).
    CaughtUp,
    /// Its claim is on its way, or is being checked.
    Claiming,
    /// It is the owner as far as it knows, and waits for [`append`](Journal::append).
    Idle,
    /// An entry is on its way.
    Appending,
    /// It has [failed](Event::Failed).
    Ended,
}

/// A notice from a [`Journal`] to its caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The manifest is that of the newest entry.
    CaughtUp,
    /// This node is the owner.
    Claimed,
    /// The bucket has the entry, and so has the manifest.
    Appended,
    /// The bucket has the data object with this number.
    Stored(u64),
    /// The bytes of a [`fetch`](Journal::fetch); `None` if the object does not exist.
    Fetched(RequestId, Option<Bytes>),
    /// Nothing follows.
    Failed(BucketError),
}

#[derive(Debug)]
enum Purpose {
    Probe {
        is_second: bool,
    },
    ListEntries,
    /// Without a newer checkpoint, the error holds.
    ListCheckpoints(Option<BucketError>),
    ReadCheckpoint(u64),
    ReadEntry(u64),
    Create(Entry, [u8; 32]),
    CheckClaim(Entry, [u8; 32]),
    Store(u64),
    Fetch,
    WriteCheckpoint(Garbage),
    /// With the objects that the listing must have.
    ListGarbage(BTreeSet<Object>),
    /// With the names to delete next.
    Delete(Vec<String>),
}

/// The journal in a bucket, as one node sees it. The caller sends its requests, passes in the replies, and handles its events.
#[derive(Debug)]
pub struct Journal {
    writer: [u8; 16],
    stage: Stage,
    /// The start of the stage.
    since: Instant,
    manifest: Manifest,
    requests: Requests<Purpose>,
    events: VecDeque<Event>,
    created: u64,

    /// The newest entry in the last listing, and the newest that was asked for.
    listed: u64,
    asked: u64,
    /// Entries that arrived before their turn; `None` for absent ones.
    arrived: BTreeMap<u64, Option<Bytes>>,
    /// Since when the owner has been silent, and whether an outage of the bucket has moved that time.
    silent_since: Instant,
    is_excused: bool,

    /// The newest checkpoint that this node knows of.
    checkpoint: u64,
    /// The garbage of that checkpoint. It is deleted by the next clean-up, so that readers of older ones can finish.
    garbage: Option<Garbage>,
    deleting: Garbage,
    /// An object that the last clean-up did not find.
    missing: Option<Object>,
}

impl Journal {
    /// Begins to read a bucket. A node that may claim it passes a random `writer`, and first tests the server.
    #[must_use]
    pub fn new(writer: Option<[u8; 16]>, now: Instant) -> Journal {
        let mut journal = Journal {
            writer: writer.unwrap_or_default(),
            stage: Stage::Reading,
            since: now,
            manifest: Manifest::default(),
            requests: Requests::new(),
            events: VecDeque::new(),
            created: 0,
            listed: 0,
            asked: 0,
            arrived: BTreeMap::new(),
            silent_since: now,
            is_excused: false,
            checkpoint: 0,
            garbage: None,
            deleting: Garbage::default(),
            missing: None,
        };
        match writer {
            Some(_) => journal.probe(false, now),
            None => journal.reload(now),
        }
        journal
    }

    /// The files after the newest known entry.
    #[must_use]
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The current stage.
    #[must_use]
    pub fn stage(&self) -> Stage {
        self.stage
    }

    /// The start of the current stage.
    #[must_use]
    pub fn since(&self) -> Instant {
        self.since
    }

    /// The next request to send. Each needs one reply.
    pub fn poll_request(&mut self, now: Instant) -> Option<(RequestId, Request)> {
        self.requests.poll(now)
    }

    /// The next event.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// The time when [`poll_request`](Self::poll_request) has something again.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.requests.deadline()
    }

    /// The reason why a request is still being tried, or that somebody has deleted an object.
    #[must_use]
    pub fn trouble(&self, now: Instant) -> Option<BucketError> {
        self.requests.trouble(now).or_else(|| Some(self.missing?.damaged("it is missing")))
    }

    /// Fills in the counts of entries and requests.
    pub fn count(&self, status: &mut BucketStatus) {
        (status.entry, status.journal_puts) = (self.manifest.number, self.created);
        self.requests.count(status);
    }

    /// Reads the entries that are new since it was caught up.
    pub fn read(&mut self, now: Instant) {
        self.enter(Stage::Reading, now);
        self.asked = self.manifest.number;
        self.read_ahead(now);
    }

    /// As [`read`](Self::read), but from the newest checkpoint if that is ahead: the next entry may have been deleted.
    pub fn reload(&mut self, now: Instant) {
        self.enter(Stage::Reading, now);
        self.requests.add(Purpose::ListEntries, Request::List { folder: "journal" }, now);
    }

    /// True if the owner allows a takeover, and had stopped or been silent for long enough when this node caught up.
    #[must_use]
    pub fn is_vacant(&self) -> bool {
        let has_stopped = self.manifest.kind == EntryKind::Release;
        self.manifest.takeover.is_some_and(|time| has_stopped || self.since.since(self.silent_since) >= time)
    }

    /// Tries to become the owner of the journal with this identity, when it is caught up.
    pub fn claim(&mut self, journal: [u8; 16], takeover: Option<Duration>, now: Instant) {
        debug_assert_eq!(self.stage, Stage::CaughtUp);
        self.enter(Stage::Claiming, now);
        self.create(Entry { journal, ..self.next(EntryKind::Claim, takeover) }, now);
    }

    /// Appends an entry, when it is idle. The data objects that it names must be stored.
    pub fn append(&mut self, changes: Vec<Change>, data: Bytes, takeover: Option<Duration>, now: Instant) {
        debug_assert_eq!(self.stage, Stage::Idle);
        self.enter(Stage::Appending, now);
        self.create(Entry { changes, data, ..self.next(EntryKind::Changes, takeover) }, now);
    }

    /// Appends the last entry, when it is idle: a follower may take over at once.
    pub fn release(&mut self, now: Instant) {
        debug_assert_eq!(self.stage, Stage::Idle);
        self.enter(Stage::Appending, now);
        self.create(self.next(EntryKind::Release, self.manifest.takeover), now);
    }

    /// Uploads a data object of the owner's term. Entries must name them in the order of their numbers.
    pub fn store(&mut self, number: u64, bytes: Bytes, now: Instant) {
        let name = Object::Data { term: self.manifest.term(), number }.to_string();
        self.requests.add(Purpose::Store(number), Request::Create { name, bytes }, now);
    }

    /// Reads a part of an object.
    pub fn fetch(&mut self, object: Object, range: Range<u64>, now: Instant) -> RequestId {
        self.requests.add(Purpose::Fetch, Request::Get { name: object.to_string(), range: Some(range) }, now)
    }

    /// The number of entries after the newest checkpoint.
    #[must_use]
    pub fn entries_since_checkpoint(&self) -> u64 {
        self.manifest.number - self.checkpoint
    }

    /// Deletes what the last checkpoint has made garbage, and writes the next one. Only the owner does so.
    pub fn clean_up(&mut self, now: Instant) {
        let is_deleting =
            self.requests.has(|purpose| matches!(purpose, Purpose::ListGarbage(_) | Purpose::Delete(_)));
        if let Some(garbage) = self.garbage.take_if(|_| !is_deleting) {
            (self.deleting, self.missing) = (garbage, None);
            let mut data = self.manifest.needed();
            let entries = data.split_off(&Object::Entry(0));
            for (folder, needed) in [("journal", entries), ("data", data), ("checkpoint", BTreeSet::new())] {
                self.requests.add(Purpose::ListGarbage(needed), Request::List { folder }, now);
            }
        }
        if self.entries_since_checkpoint() > 0 {
            self.checkpoint = self.manifest.number;
            let (name, bytes) = (Object::Checkpoint(self.checkpoint).to_string(), self.manifest.encode());
            self.requests.cancel(|purpose| matches!(purpose, Purpose::WriteCheckpoint(_)));
            let purpose = Purpose::WriteCheckpoint(Garbage::before(&self.manifest));
            self.requests.add(purpose, Request::Create { name, bytes }, now);
        }
    }

    /// True if any request has no outcome yet.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.requests.has(|_| true)
    }

    /// Handles the reply to a request.
    pub fn handle_reply(&mut self, id: RequestId, reply: Reply, now: Instant) {
        if let Some((purpose, outcome)) = self.requests.handle(id, reply, now)
            && let Err(error) = self.handle_outcome(id, purpose, outcome, now)
        {
            self.enter(Stage::Ended, now);
            self.requests.cancel(|_| true);
            self.events.push_back(Event::Failed(error));
        }
    }

    fn handle_outcome(
        &mut self,
        id: RequestId,
        purpose: Purpose,
        outcome: Reply,
        now: Instant,
    ) -> Result<(), BucketError> {
        let is_created = outcome == Reply::Done;
        match purpose {
            Purpose::Probe { is_second: false } if is_created => self.probe(true, now),
            Purpose::Probe { .. } if is_created => return Err(BucketError::IgnoresConditions),
            Purpose::Probe { .. } => self.reload(now),
            Purpose::ListEntries => {
                self.listed = newest(&outcome);
                self.list_checkpoints(None, now);
            }
            Purpose::ListCheckpoints(suspected) => match newest(&outcome) {
                number if number > self.manifest.number => {
                    self.get(Purpose::ReadCheckpoint(number), Object::Checkpoint(number), now);
                }
                _ => suspected.map_or(Ok(()), Err).map(|()| self.read(now))?,
            },
            Purpose::ReadCheckpoint(number) => match bytes(outcome) {
                Some(bytes) => self.load(number, &bytes, now)?,
                None => self.list_checkpoints(None, now),
            },
            Purpose::ReadEntry(number) => {
                self.arrived.insert(number, bytes(outcome));
                self.apply_arrived(now)?;
            }
            Purpose::Create(entry, hash) => match (entry.kind, is_created) {
                (EntryKind::Claim, true) => {
                    self.requests.add(
                        Purpose::CheckClaim(entry, hash),
                        Request::List { folder: "checkpoint" },
                        now,
                    );
                }
                (EntryKind::Claim, false) => self.read(now),
                (_, true) => self.confirm(entry, hash, Event::Appended, now)?,
                (_, false) => return Err(BucketError::Replaced),
            },
            // The number may have been free only because its entry was deleted.
            Purpose::CheckClaim(claim, _) if newest(&outcome) > claim.number => self.reload(now),
            Purpose::CheckClaim(claim, hash) => self.confirm(claim, hash, Event::Claimed, now)?,
            Purpose::Store(number) if is_created => self.events.push_back(Event::Stored(number)),
            Purpose::Store(number) => {
                let object = Object::Data { term: self.manifest.term(), number };
                return Err(object.damaged("it exists with other contents"));
            }
            Purpose::Fetch => self.events.push_back(Event::Fetched(id, bytes(outcome))),
            Purpose::WriteCheckpoint(garbage) => self.garbage = is_created.then_some(garbage),
            Purpose::ListGarbage(needed) => {
                self.missing =
                    self.missing.or(needed.difference(&objects(&outcome).collect()).next().copied());
                let garbage = objects(&outcome).filter(|object| self.deleting.has(*object));
                self.delete(garbage.map(|object| object.to_string()).collect(), now);
            }
            Purpose::Delete(rest) => self.delete(rest, now),
        }
        Ok(())
    }

    fn enter(&mut self, stage: Stage, now: Instant) {
        (self.stage, self.since) = (stage, now);
    }

    /// Creates one name, each time with other bytes, which must not succeed twice.
    fn probe(&mut self, is_second: bool, now: Instant) {
        let bytes = self.writer.into_iter().chain([u8::from(is_second)]).collect();
        self.requests.add(
            Purpose::Probe { is_second },
            Request::Create { name: "probe".to_owned(), bytes },
            now,
        );
    }

    fn get(&mut self, purpose: Purpose, object: Object, now: Instant) {
        self.requests.add(purpose, Request::Get { name: object.to_string(), range: None }, now);
    }

    fn list_checkpoints(&mut self, suspected: Option<BucketError>, now: Instant) {
        self.requests.cancel(|purpose| matches!(purpose, Purpose::ReadEntry(_)));
        self.arrived.clear();
        self.requests.add(Purpose::ListCheckpoints(suspected), Request::List { folder: "checkpoint" }, now);
    }

    fn load(&mut self, number: u64, checkpoint: &[u8], now: Instant) -> Result<(), BucketError> {
        let object = Object::Checkpoint(number);
        self.manifest = Manifest::decode(checkpoint).map_err(|what| object.damaged(what))?;
        if self.manifest.number != number {
            return Err(object.damaged("it belongs to another entry"));
        }
        (self.checkpoint, self.garbage) = (number, Some(Garbage::before(&self.manifest)));
        (self.silent_since, self.is_excused) = (now, false);
        self.read(now);
        Ok(())
    }

    fn read_ahead(&mut self, now: Instant) {
        let last = self.listed.clamp(self.manifest.number + 1, self.manifest.number + READ_AHEAD);
        while self.asked < last {
            self.asked += 1;
            self.get(Purpose::ReadEntry(self.asked), Object::Entry(self.asked), now);
        }
    }

    fn apply_arrived(&mut self, now: Instant) -> Result<(), BucketError> {
        while let Some((number, found)) = self.arrived.remove_entry(&(self.manifest.number + 1)) {
            let damaged = |what| Object::Entry(number).damaged(what);
            let Some(bytes) = found else {
                if number > self.listed {
                    self.catch_up(now);
                } else {
                    self.list_checkpoints(Some(damaged("it is missing")), now);
                }
                return Ok(());
            };
            let entry = Entry::decode(&bytes).map_err(damaged)?;
            if !self.manifest.is_next(&entry) {
                // One of the two may be a void claim.
                self.list_checkpoints(Some(damaged("it does not follow the entry before it")), now);
                return Ok(());
            }
            self.manifest.apply(entry, Sha256::digest(&bytes).into()).map_err(damaged)?;
            (self.since, self.silent_since, self.is_excused) = (now, now, false);
        }
        self.read_ahead(now);
        Ok(())
    }

    fn catch_up(&mut self, now: Instant) {
        // The bucket was away, perhaps for the owner too. Only once, or a slow bucket would prevent every takeover.
        if !self.is_excused && self.manifest.takeover.is_some_and(|time| now.since(self.since) >= time / 2) {
            (self.silent_since, self.is_excused) = (now, true);
        }
        self.enter(Stage::CaughtUp, now);
        self.events.push_back(Event::CaughtUp);
    }

    fn next(&self, kind: EntryKind, takeover: Option<Duration>) -> Entry {
        let Manifest { number, journal, hash, .. } = self.manifest;
        Entry {
            number: number + 1,
            journal,
            writer: self.writer,
            previous: hash,
            kind,
            takeover,
            ..Entry::default()
        }
    }

    fn create(&mut self, entry: Entry, now: Instant) {
        let (name, bytes) = (Object::Entry(entry.number).to_string(), entry.encode());
        self.requests.add(
            Purpose::Create(entry, Sha256::digest(&bytes).into()),
            Request::Create { name, bytes },
            now,
        );
    }

    fn confirm(
        &mut self,
        entry: Entry,
        hash: [u8; 32],
        event: Event,
        now: Instant,
    ) -> Result<(), BucketError> {
        let object = Object::Entry(entry.number);
        self.manifest.apply(entry, hash).map_err(|what| object.damaged(what))?;
        self.created += 1;
        self.enter(Stage::Idle, now);
        self.events.push_back(event);
        Ok(())
    }

    fn delete(&mut self, mut rest: Vec<String>, now: Instant) {
        let names = rest.split_off(rest.len().saturating_sub(MAX_DELETED));
        if !names.is_empty() {
            self.requests.add(Purpose::Delete(rest), Request::Delete { names }, now);
        }
    }
}

fn bytes(outcome: Reply) -> Option<Bytes> {
    if let Reply::Bytes(bytes) = outcome { Some(bytes) } else { None }
}

fn objects(listing: &Reply) -> impl Iterator<Item = Object> {
    let names = if let Reply::Names(names) = listing { &names[..] } else { &[] };
    names.iter().filter_map(|name| Object::parse(name))
}

/// The highest number in a listing of entries or checkpoints; 0 if it is empty.
fn newest(listing: &Reply) -> u64 {
    match objects(listing).max() {
        Some(Object::Entry(number) | Object::Checkpoint(number)) => number,
        _ => 0,
    }
}
