//! One node's side of the protocol: reads the chain, claims it, appends to it, and cleans up.
//!
//! ```text
//! Reading <-> CaughtUp -> Claiming -> Idle <-> Appending -> Ended (replaced)
//!    ^-----------------------' another node was first, or the claim is void
//! ```
//!
//! Clocks only decide when to claim. Who owns the bucket is decided by who creates an entry first.
//!
//! This file claims and appends. `reading` catches up with the entries of others, and `cleaning` deletes what is no longer needed.

mod cleaning;
mod reading;

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest, Sha256};

use self::cleaning::{Cleaner, Cleaning};
pub use self::reading::Wanted;
use self::reading::{Reader, Reading};
use super::entry::{Change, Entry, EntryKind};
use super::history::{Search, Stamp};
use super::manifest::Manifest;
use super::names::Object;
use super::requests::{Reply, Request, RequestId, Requests};
use super::status::{BucketError, BucketStatus};
use crate::types::{Instant, Timestamp};

/// The state of a [`Chain`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// It reads entries, and the manifest changes.
    Reading,
    /// It found no further entry, and waits for [`read`](Chain::read) or [`claim`](Chain::claim).
    CaughtUp,
    /// Its claim is on its way, or is being checked.
    Claiming,
    /// It is the owner as far as it knows, and waits for [`append`](Chain::append).
    Idle,
    /// An entry is on its way.
    Appending,
    /// It has [failed](Event::Failed).
    Ended,
}

/// A notice from a [`Chain`] to its caller.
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
    /// The bytes of a [`fetch`](Chain::fetch); `None` if the object does not exist.
    Fetched(RequestId, Option<Bytes>),
    /// Nothing follows.
    Failed(BucketError),
}

#[derive(Debug)]
enum Purpose {
    Probe {
        is_second: bool,
    },
    Read(Reading),
    Clean(Cleaning),
    /// Reads the hash in the candidate of a search, and then, with that, its entry.
    Date(Search, Option<Bytes>),
    Create(Entry, [u8; 32]),
    CheckClaim(Entry, [u8; 32]),
    Store(u64),
    Fetch,
}

/// The chain in a bucket, as one node sees it. The caller sends its requests, passes in the replies, and handles its events.
#[derive(Debug)]
pub struct Chain {
    writer: [u8; 16],
    stage: Stage,
    /// The start of the stage.
    since: Instant,
    manifest: Manifest,
    requests: Requests<Purpose>,
    events: VecDeque<Event>,
    created: u64,
    /// The stamp of the manifest's entry.
    stamp: Option<Stamp>,
    /// The history that this node is to keep. `None` for that of the previous owner.
    history: Option<Duration>,
    /// The stamp that this node made last, and what the steady clock showed then.
    own_stamp: Option<(Stamp, Option<Duration>)>,
    clock: Timestamp,
    steady: Option<Duration>,
    reader: Reader,
    cleaner: Cleaner,
}

impl Chain {
    /// Begins to read a bucket. A node that may claim it passes a random `writer`, and first tests the server.
    #[must_use]
    pub fn new(writer: Option<[u8; 16]>, now: Instant) -> Chain {
        let Some(writer) = writer else { return Chain::restoring(Wanted::default(), now) };
        let mut chain = Chain::empty(writer, None, now);
        chain.probe(false, now);
        chain
    }

    /// Begins to read one state of a bucket. It does not go on to entries that are created meanwhile.
    #[must_use]
    pub fn restoring(wanted: Wanted, now: Instant) -> Chain {
        let mut chain = Chain::empty([0; 16], Some(wanted), now);
        chain.reload(now);
        chain
    }

    fn empty(writer: [u8; 16], wanted: Option<Wanted>, now: Instant) -> Chain {
        Chain {
            writer,
            stage: Stage::Reading,
            since: now,
            manifest: Manifest::default(),
            requests: Requests::new(),
            events: VecDeque::new(),
            created: 0,
            stamp: None,
            history: None,
            own_stamp: None,
            clock: Timestamp::MIN,
            steady: None,
            reader: Reader::new(wanted, now),
            cleaner: Cleaner::default(),
        }
    }

    /// Sets how long this node keeps earlier states as the owner. With `None` it does as the previous owner.
    pub fn set_history(&mut self, history: Option<Duration>) {
        self.history = history;
    }

    /// Sets the time of day, and that of a clock which nobody sets, if there is one. A history goes by them.
    pub fn set_time(&mut self, clock: Timestamp, steady: Option<Duration>) {
        self.clock = clock;
        self.steady = steady;
    }

    /// The owner's stamp for this moment, if it keeps a history.
    fn current_stamp(&self) -> Option<Stamp> {
        let (stamp, then) = self.own_stamp.as_ref()?;
        let passed = self.steady.zip(*then).map(|(now, then)| now.saturating_sub(then));
        Some(stamp.later(self.clock, passed, stamp.history))
    }

    /// The stamp of a claim, if this node is to keep a history.
    fn first_stamp(&self) -> Option<Stamp> {
        let history = self.history.or(self.stamp.as_ref().map(|stamp| stamp.history))?;
        match &self.stamp {
            _ if history.is_zero() => None,
            Some(previous) => Some(previous.later(self.clock, None, history)),
            None => Some(Stamp::new(self.clock, history)),
        }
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

    /// The names between which a listing is needed, if not all are.
    #[must_use]
    pub fn names_wanted(&self, id: RequestId) -> Option<Range<String>> {
        match self.requests.purpose(id)? {
            Purpose::Read(Reading::Entries { checkpoint } | Reading::Newest { checkpoint }) => {
                Some(Object::Entry(*checkpoint).to_string()..Object::Entry(u64::MAX).to_string())
            }
            Purpose::Clean(Cleaning::ListGarbage { end: Some(end), .. }) => {
                Some(format!("{}/", end.folder())..end.to_string())
            }
            _ => None,
        }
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
        self.requests.trouble(now).or_else(|| Some(self.cleaner.missing?.damaged("it is missing")))
    }

    /// Fills in the counts of entries and requests.
    pub fn count(&self, status: &mut BucketStatus) {
        (status.entry, status.journal_puts) = (self.manifest.number, self.created);
        self.requests.count(status);
    }

    /// Tries to become the owner of the chain with this identity, when it is caught up.
    pub fn claim(&mut self, chain: [u8; 16], takeover: Option<Duration>, now: Instant) {
        debug_assert_eq!(self.stage, Stage::CaughtUp);
        self.enter(Stage::Claiming, now);
        self.create(Entry { chain, ..self.next(EntryKind::Claim, takeover) }, now);
    }

    /// Appends an entry, when it is idle. The data objects that it names must be stored.
    pub fn append(&mut self, changes: Vec<Change>, data: Bytes, takeover: Option<Duration>, now: Instant) {
        debug_assert_eq!(self.stage, Stage::Idle);
        self.enter(Stage::Appending, now);
        self.create(Entry { changes, data, ..self.next(EntryKind::Changes, takeover) }, now);
    }

    /// Appends the last entry, when it is idle: a follower or a restored directory may take over at once.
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
            self.fail(error, now);
        }
    }

    fn fail(&mut self, error: BucketError, now: Instant) {
        self.enter(Stage::Ended, now);
        self.requests.cancel(|_| true);
        self.events.push_back(Event::Failed(error));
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
            Purpose::Read(reading) => self.handle_read(reading, outcome, now)?,
            Purpose::Clean(cleaning) => self.handle_cleaned(cleaning, outcome, now)?,
            Purpose::Date(search, None) => {
                let entry = Object::Entry(search.candidate().unwrap_or_default());
                self.get(Purpose::Date(search, Some(bytes(outcome).unwrap_or_default())), entry, now);
            }
            Purpose::Date(mut search, Some(hash)) => {
                search.date(entry_with_hash(outcome, &hash).as_ref());
                self.search(search, now)?;
            }
            Purpose::Create(entry, hash) => {
                // Either attempt decides for both.
                self.requests.cancel(|purpose| matches!(purpose, Purpose::Create(..)));
                match (entry.kind, is_created) {
                    (EntryKind::Claim, true) => {
                        let list = Request::List { folder: "checkpoint" };
                        self.requests.add(Purpose::CheckClaim(entry, hash), list, now);
                    }
                    (EntryKind::Claim, false) => self.read(now),
                    (_, true) => self.confirm(entry, hash, Event::Appended, now)?,
                    (_, false) => return Err(BucketError::Replaced),
                }
            }
            // The number may have been free only because its entry was deleted.
            Purpose::CheckClaim(claim, _) if newest(&outcome) > claim.number => self.reload(now),
            Purpose::CheckClaim(claim, hash) => self.confirm(claim, hash, Event::Claimed, now)?,
            Purpose::Store(number) if is_created => self.events.push_back(Event::Stored(number)),
            Purpose::Store(number) => {
                let object = Object::Data { term: self.manifest.term(), number };
                return Err(object.damaged("it exists with other contents"));
            }
            Purpose::Fetch => self.events.push_back(Event::Fetched(id, bytes(outcome))),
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

    /// Takes the next step of a search for a checkpoint: that of a restore, or of the owner's clean-up.
    fn search(&mut self, search: Search, now: Instant) -> Result<(), BucketError> {
        match search.candidate() {
            Some(number) => {
                let (name, range) = (Object::Checkpoint(number).to_string(), Some(Manifest::HASH_RANGE));
                self.requests.add(Purpose::Date(search, None), Request::Get { name, range }, now);
            }
            None if self.stage == Stage::Reading => self.go_back_to(&search, now)?,
            None => self.clean_up_before(search.found, now),
        }
        Ok(())
    }

    fn next(&self, kind: EntryKind, takeover: Option<Duration>) -> Entry {
        let Manifest { number, chain, hash, .. } = self.manifest;
        Entry {
            number: number + 1,
            chain,
            writer: self.writer,
            previous: hash,
            kind,
            takeover,
            ..Entry::default()
        }
    }

    fn create(&mut self, mut entry: Entry, now: Instant) {
        let stamp = if entry.kind == EntryKind::Claim { self.first_stamp() } else { self.current_stamp() };
        if let Some(stamp) = &stamp {
            entry.data = stamp.after(&entry.data);
        }
        self.own_stamp = stamp.map(|stamp| (stamp, self.steady));
        let bytes = entry.encode();
        let hash = Sha256::digest(&bytes).into();
        let request = Request::Create { name: Object::Entry(entry.number).to_string(), bytes };
        // A connection that hangs would time out only after a follower has taken over. The first attempt goes on, since it may
        // only be slow. An idle owner has been silent for one fifth already, which leaves two fifths for the second attempt.
        if let Some(takeover) = entry.takeover {
            let due = now.plus(takeover * 2 / 5);
            self.requests.add(Purpose::Create(entry.clone(), hash), request.clone(), due);
        }
        self.requests.add(Purpose::Create(entry, hash), request, now);
    }

    fn confirm(
        &mut self,
        entry: Entry,
        hash: [u8; 32],
        event: Event,
        now: Instant,
    ) -> Result<(), BucketError> {
        self.stamp = Stamp::of(&entry);
        self.reader.drop_entries();
        self.cleaner.has_changes |= entry.kind == EntryKind::Claim || !entry.changes.is_empty();
        self.apply_entry(entry, hash)?;
        self.created += 1;
        self.enter(Stage::Idle, now);
        self.events.push_back(event);
        Ok(())
    }
}

fn bytes(outcome: Reply) -> Option<Bytes> {
    if let Reply::Bytes(bytes) = outcome { Some(bytes) } else { None }
}

/// The entry that a checkpoint belongs to. A void claim may have its number.
fn entry_with_hash(outcome: Reply, hash: &[u8]) -> Option<Entry> {
    Entry::decode(&bytes(outcome).filter(|bytes| Sha256::digest(bytes)[..] == *hash)?).ok()
}

fn objects(listing: &Reply) -> impl Iterator<Item = Object> {
    let names = if let Reply::Names(names) = listing { &names[..] } else { &[] };
    names.iter().filter_map(|name| Object::parse(name))
}

/// The numbers in a listing of entries or checkpoints.
fn numbers(listing: &Reply) -> impl Iterator<Item = u64> {
    objects(listing).filter_map(|object| match object {
        Object::Entry(number) | Object::Checkpoint(number) => Some(number),
        Object::Data { .. } => None,
    })
}

/// The highest of them; 0 if there is none.
fn newest(listing: &Reply) -> u64 {
    numbers(listing).max().unwrap_or(0)
}
