//! Turns the changes of a store into data objects and entries.
//!
//! ```text
//! tracker -- cut --> tasks -- read from the files --> data objects, several at a time -- draft --> one entry at a time
//! ```
//!
//! An entry holds whole cuts, so the bucket always has a directory that a power failure could leave. A small cut needs no data object.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netchan_proto::bucket::{BucketError, Chain, Change, Extent, FileName, Join, Object, Stage};
use netchan_proto::{Instant, LogId};

use super::files::{self, failed};
use super::first_upload::FirstUpload;
use super::options::BucketOptions;
use crate::disk::{Disk, DiskFile, Open};
use crate::error::is_short_of_files;
use crate::link::{Cut, Ticket, Tracker, Update, repaired, tombstones};

/// Extents of the largest size that fill a data object.
const EXTENTS_PER_OBJECT: usize = 8;
/// An entry holds up to this part of such an extent itself. A larger one would keep its number taken for long if its writer froze.
const INLINE_PART: usize = 4;
/// Data objects that are on their way at a time.
const PARALLEL: usize = 4;
/// Entries that may follow each other without the interval in safe mode, after a pause.
const BURST: u32 = 20;
/// An idle owner in safe mode writes this many entries in the takeover time.
const HEARTBEATS: u32 = 5;

/// Segments that are kept open so that retention cannot take them.
const MAX_HELD: usize = 128;
/// The object of an extent whose bytes are still in the buffer.
const BUFFERED: Object = Object::Entry(0);

/// Changes that go into one entry.
#[derive(Default)]
struct Draft {
    changes: Vec<Change>,
    /// Its data objects have lower numbers than this.
    objects_end: u64,
    /// The end of its cut; `None` for joins.
    ticket: Option<Ticket>,
    removed: Vec<FileName>,
    /// Segments that it replaces as a whole.
    repaired: Vec<FileName>,
    /// Logs of which a segment was removed before it was read.
    outrun: BTreeSet<LogId>,
    /// By how much it makes segments grow, and when the first of its changes was seen.
    bytes: u64,
    since: Option<Instant>,
}

pub(super) struct Upload {
    disk: Arc<dyn Disk>,
    tracker: Arc<Tracker>,
    options: BucketOptions,
    /// The files as they are after all drafts.
    lens: BTreeMap<FileName, u64>,
    small: BTreeMap<FileName, Bytes>,

    /// The time when the tracker was first seen to have changes.
    changed_since: Option<Instant>,
    /// The draft that is being made, and the segments that it has yet to read, with their lengths.
    draft: Draft,
    tasks: BTreeMap<FileName, u64>,
    /// A segment was removed before it was read. The draft is only whole with the next cut, which has that removal.
    needs_next_cut: bool,
    /// The segments of such logs in that cut. Otherwise no draft would end while retention is faster than the upload.
    held: BTreeMap<FileName, Arc<dyn DiskFile>>,
    /// The bytes of the next object, and the first change of the draft that is about them.
    buffer: Vec<u8>,
    first_buffered: usize,
    next_object: u64,
    storing: BTreeSet<u64>,
    first: Option<FirstUpload>,
    /// Finished drafts, of which the first `appending` are in the entry on its way.
    drafts: VecDeque<Draft>,
    appending: usize,
    /// With their bytes if the disk does not have them.
    pub(super) joins: VecDeque<(Join, Option<Vec<u8>>)>,

    /// Each entry with a cut moves this on by the interval.
    paid_until: Instant,
    /// The bucket has had the whole directory.
    pub(super) has_caught_up: bool,
    /// The reason why a file cannot be read at the moment.
    pub(super) trouble: Option<BucketError>,
    unreadable_since: Option<Instant>,
}

impl Upload {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        tracker: Arc<Tracker>,
        options: BucketOptions,
        chain: &Chain,
    ) -> Result<Upload, BucketError> {
        let manifest = chain.manifest();
        let mut lens: BTreeMap<_, _> =
            manifest.segments.keys().map(|file| (*file, manifest.len_of(*file))).collect();
        // The first cut has all files, so one entry removes a repaired segment and appends it again.
        let mut draft = Draft::default();
        for file in repaired::list(&*disk).map_err(failed("listing", "replica"))? {
            draft.changes.extend(lens.remove(&file).map(|_| Change::Remove(file)));
            draft.repaired.push(file);
        }
        repaired::forget_mend(&*disk).map_err(failed("clearing", "replica"))?;
        let first = FirstUpload::resume(&disk, chain);
        Ok(Upload {
            disk,
            tracker,
            options,
            lens,
            small: manifest.small.clone(),
            changed_since: None,
            draft,
            tasks: BTreeMap::new(),
            needs_next_cut: false,
            held: BTreeMap::new(),
            buffer: Vec::new(),
            first_buffered: 0,
            next_object: first.as_ref().map_or(0, |first| first.first_object),
            first,
            storing: BTreeSet::new(),
            drafts: VecDeque::new(),
            appending: 0,
            joins: VecDeque::new(),
            paid_until: Instant(0),
            has_caught_up: false,
            trouble: None,
            unreadable_since: None,
        })
    }

    /// Starts the requests that are due. With `hurries`, small changes do not wait for the interval.
    pub(super) fn step(&mut self, chain: &mut Chain, hurries: bool, now: Instant) -> Result<(), BucketError> {
        if hurries {
            self.paid_until = self.paid_until.min(now);
        }
        self.trouble = None;
        while self.storing.len() < PARALLEL && self.trouble.is_none() {
            if let Some((&file, &len)) = self.tasks.first_key_value() {
                self.read(file, len, chain, now);
            } else if self.draft.ticket.is_some() && !self.needs_next_cut {
                self.finish_draft(chain, now);
            } else if !self.needs_next_cut && !self.joins.is_empty() && !self.has_drafted_joins() {
                self.draft_joins(chain, now);
            } else if let Some(cut) = self.take_cut(chain, now) {
                self.add_cut(cut)?;
            } else {
                break;
            }
        }
        match (&self.trouble, self.unreadable_since) {
            // Nothing can be acknowledged here any more, but by a follower.
            (Some(error), Some(since))
                if self.options.is_safe() && now.since(since) >= self.options.takeover_time() =>
            {
                return Err(error.clone());
            }
            (Some(_), _) => {}
            (None, _) => self.unreadable_since = None,
        }
        if chain.stage() == Stage::Idle {
            let stored = self.storing.first().copied().unwrap_or(u64::MAX);
            let ready = self.drafts.iter().take_while(|draft| draft.objects_end <= stored).count();
            if ready > 0 || chain.needs_entry() || self.heartbeat(chain).is_some_and(|due| due <= now) {
                self.append(ready, Bytes::new(), chain, now);
            }
        }
        Ok(())
    }

    /// The time when an entry is due without another event.
    pub(super) fn deadline(&self, chain: &Chain) -> Option<Instant> {
        [self.heartbeat(chain), self.changed_since.map(|_| self.next_turn())].into_iter().flatten().min()
    }

    fn heartbeat(&self, chain: &Chain) -> Option<Instant> {
        self.options.is_safe().then(|| chain.since().plus(self.options.takeover_time() / HEARTBEATS))
    }

    /// The time when the interval allows the next cut.
    fn next_turn(&self) -> Instant {
        let credit =
            if self.options.is_safe() { self.options.entry_interval() * BURST } else { Duration::ZERO };
        Instant(self.paid_until.0.saturating_sub(Instant(0).plus(credit).0))
    }

    fn object_len(&self) -> usize {
        self.options.extent_len as usize * EXTENTS_PER_OBJECT
    }

    fn take_cut(&mut self, chain: &Chain, now: Instant) -> Option<Cut> {
        let mut tracked = self.tracker.lock();
        if !tracked.is_recovered || tracked.next_cut.updates.is_empty() {
            return None;
        }
        self.changed_since.get_or_insert(now);
        let is_free = chain.stage() == Stage::Idle && self.drafts.iter().all(|draft| draft.ticket.is_none());
        // Senders wait in safe mode, and have only so much on its way.
        let is_worth_an_object = match self.options.is_safe() {
            true => tracked.next_cut.bytes >= self.options.extent_len.into(),
            false => tracked.next_cut.bytes >= self.object_len() as u64,
        };
        if !is_worth_an_object && !self.needs_next_cut {
            if !is_free || now < self.next_turn() {
                return None;
            }
            self.paid_until = self.paid_until.max(now).plus(self.options.entry_interval());
        }
        Some(tracked.take_cut())
    }

    fn add_cut(&mut self, cut: Cut) -> Result<(), BucketError> {
        let draft = &mut self.draft;
        (draft.ticket, draft.since) = (Some(cut.ticket), draft.since.or(self.changed_since.take()));
        self.needs_next_cut = false;
        for (file, update) in cut.updates {
            match update {
                Update::Replaced(bytes) => {
                    if self.small.insert(file, bytes.clone()).is_none_or(|before| before != bytes) {
                        draft.changes.push(Change::Replace(file, bytes));
                    }
                }
                Update::Grown(len) => {
                    let more = len.checked_sub(self.lens.get(&file).copied().unwrap_or(0));
                    let more = more.ok_or_else(|| BucketError::Diverged { path: file.to_string() })?;
                    draft.bytes += more;
                    self.tasks.extend((more > 0).then_some((file, len)));
                    if more > 0 && draft.outrun.contains(&file.log) && self.held.len() < MAX_HELD {
                        self.held
                            .extend(self.disk.open(&file.to_string(), Open::Read).map(|open| (file, open)));
                    }
                }
                Update::Removed => {
                    draft.removed.push(file);
                    if file.remove_from(&mut self.lens).len() + file.remove_from(&mut self.small).len() > 0 {
                        draft.changes.push(Change::Remove(file));
                    }
                }
            }
        }
        Ok(())
    }

    /// Adds the next extent of a segment that has `len` bytes to the draft.
    fn read(&mut self, file: FileName, len: u64, chain: &mut Chain, now: Instant) {
        let pos = self.lens.get(&file).copied().unwrap_or(0);
        let end = len.min(pos + u64::from(self.options.extent_len));
        let open =
            self.held.get(&file).cloned().map_or_else(|| self.disk.open(&file.to_string(), Open::Read), Ok);
        match open.and_then(|open| files::read_open(&*open, pos, (end - pos) as usize)) {
            Ok(bytes) => {
                let stored = self.first.as_mut().and_then(|first| first.take(file, pos, &bytes));
                let extent = stored.unwrap_or_else(|| self.buffer(pos, &bytes));
                self.draft.changes.push(Change::Append(file, extent));
                self.lens.insert(file, extent.end());
                if extent.end() == len {
                    self.tasks.remove(&file);
                    self.held.remove(&file);
                }
                if self.buffer.len() >= self.object_len() {
                    self.store(chain, now);
                }
            }
            Err(_) if !self.tracker.lock().local.contains_key(&file) => {
                self.tasks.remove(&file);
                self.held.remove(&file);
                self.draft.outrun.insert(file.log);
                self.needs_next_cut = true;
            }
            // On Windows a deletion closes the held file, and may then fail.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound && self.held.contains_key(&file) => {
                self.held.remove(&file);
            }
            Err(error) => {
                self.unreadable_since =
                    self.unreadable_since.or(Some(now)).filter(|_| !is_short_of_files(&error));
                self.trouble = Some(failed("reading", file)(error));
            }
        }
    }

    pub(super) fn is_joining(&self) -> bool {
        !self.joins.is_empty() || self.has_drafted_joins()
    }

    fn has_drafted_joins(&self) -> bool {
        self.drafts.iter().any(|draft| draft.ticket.is_none())
    }

    /// Makes a draft of the joins that fit one object.
    fn draft_joins(&mut self, chain: &mut Chain, now: Instant) {
        while self.buffer.len() < self.object_len()
            && let Some((Join { file, extents }, fetched)) = self.joins.pop_front()
        {
            let (Some(first), Some(last)) = (extents.first(), extents.last()) else { continue };
            let read = || files::read(&*self.disk, file, first.pos, (last.end() - first.pos) as usize).ok();
            // The segment may be gone by now.
            let Some(bytes) = fetched.or_else(read).filter(|_| self.lens.contains_key(&file)) else {
                continue;
            };
            let part = |extent: &Extent| &bytes[(extent.pos - first.pos) as usize..][..extent.len as usize];
            if extents.iter().all(|extent| extent.matches(part(extent))) {
                let extent = self.buffer(first.pos, &bytes);
                self.draft.changes.push(Change::Move(file, extent));
            } else {
                tracing::error!(%file, "a segment is damaged on disk; a repair mends it from the bucket");
            }
        }
        if !self.buffer.is_empty() {
            self.finish_draft(chain, now);
        }
    }

    /// Adds bytes to the next object. [`take_buffer`](Self::take_buffer) tells their extent which one that is.
    fn buffer(&mut self, pos: u64, bytes: &[u8]) -> Extent {
        let (offset, len) = (self.buffer.len() as u32, bytes.len() as u32);
        self.buffer.extend_from_slice(bytes);
        Extent { pos, len, hash: Extent::hash_of(bytes), object: BUFFERED, offset, object_len: 0 }
    }

    fn take_buffer(&mut self, object: Object) -> Bytes {
        for change in &mut self.draft.changes[self.first_buffered..] {
            if let Change::Append(_, extent) | Change::Move(_, extent) = change
                && extent.object == BUFFERED
            {
                (extent.object, extent.object_len) = (object, self.buffer.len() as u32);
            }
        }
        self.first_buffered = self.draft.changes.len();
        std::mem::take(&mut self.buffer).into()
    }

    fn store(&mut self, chain: &mut Chain, now: Instant) {
        let number = self.next_object;
        let object = Object::Data { term: chain.manifest().term(), number };
        let first_change = self.first_buffered;
        chain.store(number, self.take_buffer(object), now);
        if let Some(first) = &mut self.first {
            first.handle_sent(object, number, &self.draft.changes[first_change..]);
        }
        self.storing.insert(number);
        self.next_object += 1;
    }

    fn finish_draft(&mut self, chain: &mut Chain, now: Instant) {
        let is_next = chain.stage() == Stage::Idle && self.storing.is_empty() && self.draft.ticket.is_some();
        let is_small = self.buffer.len() <= self.options.extent_len as usize / INLINE_PART;
        let inline =
            (is_next && is_small).then(|| self.take_buffer(Object::Entry(chain.manifest().number + 1)));
        if !self.buffer.is_empty() {
            self.store(chain, now);
        }
        self.drafts.push_back(Draft { objects_end: self.next_object, ..std::mem::take(&mut self.draft) });
        self.first_buffered = 0;
        if let Some(data) = inline {
            self.append(self.drafts.len(), data, chain, now);
        }
    }

    /// Appends an entry with the first `count` drafts.
    fn append(&mut self, count: usize, data: Bytes, chain: &mut Chain, now: Instant) {
        let changes =
            self.drafts.range_mut(..count).flat_map(|draft| std::mem::take(&mut draft.changes)).collect();
        // Until the first cut, the bucket may lack records that were acknowledged without it.
        let is_whole = count > 0 || chain.manifest().takeover.is_some();
        chain.append(
            changes,
            data,
            (self.options.is_safe() && is_whole).then_some(self.options.takeover_time()),
            now,
        );
        self.appending = count;
    }

    pub(super) fn handle_stored(&mut self, number: u64) {
        self.storing.remove(&number);
        if let Some(first) = &mut self.first {
            first.handle_stored(number);
        }
    }

    /// Says whether the entry was more than a heartbeat.
    pub(super) fn handle_appended(&mut self) -> bool {
        let count = std::mem::take(&mut self.appending);
        for draft in self.drafts.drain(..count) {
            if let Some(first) = self.first.take() {
                first.finish();
            }
            for file in draft.repaired {
                // A mark that stays costs another upload.
                let _ = repaired::remove(&*self.disk, file);
            }
            self.tracker.confirm(draft.ticket.unwrap_or_default());
            draft.removed.into_iter().for_each(|file| tombstones::forget(&*self.disk, file));
            self.has_caught_up = true;
        }
        count > 0
    }

    /// The bytes of the cuts that the bucket lacks, and when the oldest change that it lacks was seen.
    pub(super) fn lag(&self) -> (u64, Option<Instant>) {
        let mut drafts = self.drafts.iter().chain([&self.draft]);
        (
            drafts.clone().map(|draft| draft.bytes).sum(),
            drafts.find_map(|draft| draft.since).or(self.changed_since),
        )
    }
}
