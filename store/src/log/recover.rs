//! Opens a log: creates it, or recovers it after a crash.
//!
//! After a power cut any subset of the sectors written to a file since its last sync may be on disk, and any subset of the
//! operations on a directory since its last sync. So the newest segment is read from its start, up to the first batch that is not
//! intact. What is known to have been durable decides what that means. If nothing after this point was durable, it is a torn tail:
//! the log ends here, and the tail is set aside and cut, as soon as there is disk space for that. If something was, records are
//! damaged: that is reported, and nothing is cut. Everything found is synced before it is served.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, OnceLock};

use netchan_proto::batch::{BatchHeader, BatchKind, HEADER_LEN, PRODUCER_PREFIX, header_crc};
use netchan_proto::{Digest, LogId, Offset, Timestamp};

use super::cache::{CountedBytes, Usage};
use super::closed::CloseNote;
use super::epochs::Epochs;
use super::handle::{Env, LogCore};
use super::idle::IdleLog;
use super::keys::state::KeyIndex;
use super::log_clock::{self, ClockFile, LogClock, Reading};
use super::pins::PinnedLog;
use super::producers::Producers;
use super::scan::{Checked, Location, Window, check, search};
use super::segment::{self, HEAD_LEN, NewHead, Segment, SegmentHead};
use super::segment_size::max_record;
use super::state::{Opened, Refusal, State};
use super::torn_tail::{PendingTail, TornTail};
use super::uncertain::Uncertain;
use super::writer::{Encoded, Writer, retryable};
use crate::disk::read::read_exactly;
use crate::disk::{DiskFile, Open, READ_ONLY};
use crate::error::is_shortage;
use crate::link::Ticket;
use crate::meta::{Meta, check_format, failed, partition_count};
use crate::reserve::STATE_DIR;
use crate::sync::{Mutex, locked};
use crate::{LogOptions, StoreError, quarantine};

/// Bytes read at a time while the newest segment is checked.
const CHUNK: usize = 1 << 20;

/// The end of a log, as found in its newest segment.
struct LogEnd {
    /// Where the next batch goes.
    at: Location,
    previous_crc: u32,
    last_time: Timestamp,
    epochs: Epochs,
    producers: Producers,
    /// Where the last batch of records begins; 0 without one.
    last_batch: u64,
    /// Where the seal is, if there is one.
    seal: Option<u64>,
    /// The digest of all batches, if it is known. For a sealed log, that of the seal.
    digest: Option<Digest>,
    /// The highest offset known to have been durable.
    durable: Offset,
    /// Set if the rest of the segment is gone with durable records: their end.
    lost_to: Option<Offset>,
    /// A torn tail that there is no disk space to set aside.
    pending_tail: Option<PendingTail>,
    /// The end of the newest segment, if it could not be written again.
    uncertain: Option<Uncertain>,
    /// The sync of the directory is left to the first write.
    must_sync_dir: bool,
}

impl LogEnd {
    /// The end of a log whose newest segment has no batch yet.
    fn at_start(at: Location, before: Before) -> LogEnd {
        LogEnd {
            at,
            previous_crc: before.previous_crc,
            last_time: before.last_time,
            epochs: before.epochs,
            producers: before.producers,
            last_batch: 0,
            seal: None,
            digest: before.digest,
            durable: at.offset,
            lost_to: None,
            pending_tail: None,
            uncertain: None,
            must_sync_dir: false,
        }
    }

    /// Returns true if the file has neither a torn tail nor reserved space.
    fn is_end_of(&self, file: &dyn DiskFile) -> bool {
        file.size().is_ok_and(|size| size == self.at.pos)
    }

    /// Returns true if nothing can follow the last batch: the rest is lost, or the log was closed as sealed and the seal is damaged.
    fn is_certain(&self) -> bool {
        self.lost_to.is_some() || self.seal == Some(self.at.pos)
    }
}

/// All that a segment's head says of the records before it.
struct Before {
    previous_crc: u32,
    last_time: Timestamp,
    epochs: Epochs,
    producers: Producers,
    digest: Option<Digest>,
}

/// The newest segment's file, and the end of the log in it.
struct Recovered {
    file: Arc<dyn DiskFile>,
    end: LogEnd,
}

/// The knowledge of a log that its own files lack.
#[derive(Clone, Copy, Default)]
pub(crate) struct Past<'a> {
    /// The state log's note of how it ended when it was last closed.
    pub(crate) closed: CloseNote,
    /// Set if this store has closed it for being idle.
    pub(crate) idle: Option<&'a IdleLog>,
    /// An earlier look at the clock. Changes of the clock since then make no record older.
    pub(crate) clock: Option<Reading>,
    /// The look at the clock with which the store was opened. It takes the place of `clock` for a log with delayed jobs.
    pub(crate) started: Option<Reading>,
}

/// Opens the log in `dir`, and creates its first segment if there is none.
pub(crate) fn open(
    env: &Arc<Env>,
    dir: &str,
    meta: &Meta,
    past: Past<'_>,
) -> Result<Arc<LogCore>, StoreError> {
    let closed = past.closed;
    let disk = &*env.disk;
    let names = disk.list(dir).map_err(failed("listing", dir))?;
    let mut bases: Vec<Offset> = names.iter().filter_map(|name| segment::base_of(name)).collect();
    bases.sort_unstable();
    let has_clock = names.iter().any(|name| name == log_clock::FILE);
    let clock_changes = if has_clock { log_clock::load(disk, dir)? } else { ClockFile::default() };
    let is_new = bases.is_empty() && closed.durable == Offset::ZERO;
    let segments = bases.into_iter().map(|base| Arc::new(Segment::new(dir, base))).collect();

    let mut recovery = Recovery { env, dir, meta, past, segments, clock_changes };
    let mut recovered = recovery.find_end()?;
    // On a read-only file system the log ends before the records that are lost.
    if let Some(lost_to) = recovered.end.lost_to.filter(|_| !env.is_read_only) {
        // Readers may have got the lost records, so their offsets are not used again.
        let LogEnd { previous_crc, last_time, epochs, producers, .. } = recovered.end;
        recovered =
            recovery.begin(lost_to, Before { previous_crc, last_time, epochs, producers, digest: None })?;
    }
    Ok(recovery.finish(recovered, is_new))
}

struct Recovery<'a> {
    env: &'a Arc<Env>,
    dir: &'a str,
    meta: &'a Meta,
    past: Past<'a>,
    segments: Vec<Arc<Segment>>,
    clock_changes: ClockFile,
}

impl Recovery<'_> {
    /// Recovers the newest segment that was ever complete, or creates one if there is none.
    fn find_end(&mut self) -> Result<Recovered, StoreError> {
        while let Some(newest) = self.segments.last().cloned() {
            if let Some(recovered) = self.recover(&newest)? {
                return Ok(recovered);
            }
            // Its head never became durable, so no batch in it can have been.
            tracing::warn!(channel = %self.meta.name, path = newest.path, "setting aside a segment without a head or batches");
            if !self.env.is_read_only {
                let name = segment::file_name(newest.base);
                quarantine::set_aside(&*self.env.disk, self.dir, &name)
                    .map_err(failed("setting aside", &newest.path))?;
            }
            self.segments.pop();
        }
        // A log whose files are gone goes on after the records that it is known to have had.
        let base = self.past.closed.durable;
        let before = Before {
            previous_crc: 0,
            last_time: Timestamp::MIN,
            epochs: Epochs::default(),
            producers: Producers::unknown_before(base),
            digest: (base == Offset::ZERO).then_some(Digest::START),
        };
        self.begin(base, before)
    }

    /// The log as this store has closed it, if its files still end there.
    fn idle(&self, end: &LogEnd) -> Option<&IdleLog> {
        let is_same =
            |idle: &&IdleLog| idle.info.next == end.at.offset && idle.info.epoch == end.epochs.last();
        self.past.idle.filter(|_| end.lost_to.is_none()).filter(is_same)
    }

    /// Returns true if the newest segment has just the batches that were durable when the log was closed, so that it needs no sync.
    fn is_as_closed(&self, end: &LogEnd) -> bool {
        let found =
            CloseNote { durable: end.at.offset, last_batch: end.last_batch, is_sealed: end.seal.is_some() };
        found == self.past.closed && end.last_batch > 0 && end.lost_to.is_none()
    }

    fn times(&self, end: &LogEnd) -> LogClock {
        if let Some(idle) = self.idle(end) {
            let mut times = idle.times.clone();
            times.tick_to(end.last_time); // a seal has a time too, but is no record
            return times;
        }
        let is_partition = partition_count(&self.meta.options).is_some();
        let mut times = LogClock::new(end.last_time, self.clock_changes.clone(), is_partition);
        // After a reboot the clock is believed as it was at the start, so that setting it since has made no job due.
        let started = self.past.started.filter(|started| {
            times.is_anchored_before(*started) && !started.is_ahead_of(&*self.env.options.clock)
        });
        self.past.clock.or(started).into_iter().for_each(|earlier| times.see(earlier));
        times
    }

    /// Creates a new segment.
    fn begin(&mut self, base: Offset, before: Before) -> Result<Recovered, StoreError> {
        let head = NewHead {
            log: self.meta.id,
            name: &self.meta.name,
            base,
            previous_crc: before.previous_crc,
            previous_time: before.last_time,
            created: self.env.options.clock.now(),
            epochs: &before.epochs,
            producers: &before.producers,
            digest: before.digest,
            lost_to: None,
        };
        let (segment, file, pos) = segment::create(&*self.env.disk, self.dir, &head, false)
            .map_err(|failure| failed("creating a segment in", self.dir)(failure.source))?;
        self.env.upload(&segment, pos).map_err(failed("uploading", &segment.path))?;
        let mut end = LogEnd::at_start(Location { offset: base, pos }, before);
        self.restore_seal(&segment, &mut end);
        self.segments.push(Arc::new(segment));
        Ok(Recovered { file, end })
    }

    /// Reads the newest segment, and makes what it finds durable. `None` if it has neither a head nor batches.
    fn recover(&self, segment: &Arc<Segment>) -> Result<Option<Recovered>, StoreError> {
        let io = |action| failed(action, &segment.path);
        let how = if self.env.is_read_only { Open::Read } else { Open::Write };
        let file = self.env.disk.open(&segment.path, how).map_err(io("opening"))?;
        let head = self.read_head(segment, &*file)?;
        if head.is_none() && self.never_had_records(segment, &*file).map_err(io("reading"))? {
            return Ok(None);
        }
        segment.set_open_file(Some(Arc::clone(&file)));
        let mut end = self.end_before(segment, head.as_ref(), &*file).map_err(io("reading"))?;
        self.read_batches(segment, &*file, &mut end).map_err(io("reading"))?;
        self.restore_seal(segment, &mut end);

        if let Some(idle) = self.idle(&end).filter(|_| end.is_end_of(&*file)) {
            // This store has synced all of it.
            end.must_sync_dir = idle.must_sync_dir;
        } else if self.env.is_read_only {
            end.uncertain = (!end.is_certain()).then(|| self.uncertain(segment, &end));
            sync_read_only(&*file).map_err(io("syncing"))?;
        } else if self.is_as_closed(&end) && end.is_end_of(&*file) {
            end.must_sync_dir = true;
            self.env.upload(segment, end.at.pos).map_err(io("uploading"))?;
        } else {
            self.make_durable(segment, &*file, &mut end)?;
        }
        Ok(Some(Recovered { file, end }))
    }

    /// `None` if the head is damaged or missing.
    fn read_head(&self, segment: &Segment, file: &dyn DiskFile) -> Result<Option<SegmentHead>, StoreError> {
        let path = &segment.path;
        let bytes = read_exactly(file, 0, HEAD_LEN).map_err(failed("reading the head of", path))?;
        check_format(path, &bytes)?;
        let head = SegmentHead::decode(&bytes).filter(|head| head.base == segment.base);
        if head.as_ref().is_some_and(|head| head.log != self.meta.id) {
            return Err(StoreError::Damaged { path: path.clone(), what: "it belongs to another log" });
        }
        Ok(head)
    }

    /// Tells a segment whose creation was cut short from one whose head was damaged later.
    fn never_had_records(&self, segment: &Segment, file: &dyn DiskFile) -> io::Result<bool> {
        if self.past.closed.durable > segment.base {
            return Ok(false);
        }
        let batch = search(file, &self.meta.id.0, 0, u64::MAX, |header| header.base_offset >= segment.base)?;
        Ok(batch.is_none())
    }

    /// What was read after a kill may be in memory only. Nobody may see it before it is on the disk, or a power cut would take it back.
    fn make_durable(
        &self,
        segment: &Segment,
        file: &dyn DiskFile,
        end: &mut LogEnd,
    ) -> Result<(), StoreError> {
        let io = |action| failed(action, &segment.path);
        let seed = &self.meta.id.0;
        let mut rewritten = None;
        if !end.is_certain() {
            end.pending_tail = self.cut_torn_tail(segment, file, end.at)?;
            // If the earlier process was told of a failed sync, the system takes these pages for written, and a sync alone skips them.
            let uncertain = self.uncertain(segment, end);
            match uncertain.rewrite(file, seed) {
                Ok(()) => rewritten = Some(uncertain),
                // Reading must be possible on a full disk, and some file systems need space to write a byte again.
                Err(error) if is_shortage(&error) => end.uncertain = Some(uncertain),
                Err(error) => return Err(io("rewriting")(error)),
            }
        }
        let sync = || self.env.journal.sync_segment(self.meta.id, file).map_err(io("syncing"));
        sync()?;
        if let Some(rewritten) = rewritten
            && rewritten.confirm(file, seed).map_err(io("rewriting"))?
        {
            sync()?;
        }
        // The earlier process may have been killed between creating or removing a segment and syncing its name.
        self.env.disk.sync_dir(self.dir).map_err(failed("syncing", self.dir))?;
        self.env.upload(segment, end.at.pos).map_err(io("uploading"))
    }

    /// The batches that may not be durable, and the seal: it comes after all records, so no later batch confirms that it is.
    fn uncertain(&self, segment: &Segment, end: &LogEnd) -> Uncertain {
        let is_durable = end.durable >= end.at.offset;
        let from = match end.seal {
            Some(pos) if is_durable => Location { offset: end.at.offset, pos },
            None if is_durable => end.at,
            _ => {
                let index = segment.index();
                let durable = end.durable.max(segment.base);
                // Where durable records are damaged, the batches after the damage are checked.
                index.before(index.damage_at(durable).map_or(durable, |damage| damage.to))
            }
        };
        let is_unproven = !is_durable || end.seal.is_some() && !self.past.closed.is_sealed;
        let start = if end.durable > segment.base { from.pos } else { 0 };
        Uncertain { from, start, end: end.at.pos, is_unproven }
    }

    /// What is known before the segment's first batch: from its head or, if that is damaged, from older segments.
    fn end_before(
        &self,
        segment: &Segment,
        head: Option<&SegmentHead>,
        file: &dyn DiskFile,
    ) -> io::Result<LogEnd> {
        let oldest = self.segments.first().map_or(segment.base, |first| first.base);
        let before = Before {
            previous_crc: head.map_or(0, |head| head.previous_crc),
            last_time: head.map_or(Timestamp::MIN, |head| head.previous_time),
            epochs: head.map_or_else(Epochs::default, |head| head.epochs.clone()),
            producers: Producers::unknown_before(oldest),
            digest: head.and_then(|head| head.digest),
        };
        let start = Location { offset: segment.base, pos: head.map_or(0, |head| head.data_start) };
        let mut end = LogEnd::at_start(start, before);
        end.durable = self.past.closed.durable.max(head.and_then(|head| head.lost_to).unwrap_or_default());
        if let Some(head) = head {
            segment.index().start_at(head.data_start);
            if let Some(producers) = head.producers(file)? {
                end.producers = producers;
                return Ok(end);
            }
        }
        tracing::error!(channel = %self.meta.name, path = segment.path, "the segment's head is damaged");
        // Begin at the newest older segment with an intact head, and read all batches after it.
        let older = &self.segments[..self.segments.len() - 1];
        let mut first = older.len();
        while first > 0 {
            first -= 1;
            let (file, _) = older[first].open(&*self.env.disk)?;
            if let Some(head) = older[first].head(&*self.env.disk)?
                && let Some(producers) = head.producers(&*file)?
            {
                end.producers = producers;
                end.digest = head.digest;
                if end.epochs.pairs().is_empty() {
                    end.epochs = head.epochs.clone();
                }
                break;
            }
        }
        for older in &older[first..] {
            let (file, _) = older.open(&*self.env.disk)?;
            replay(&self.meta.id, &*file, older.base, &mut end)?;
            older.set_open_file(None);
        }
        Ok(end)
    }

    /// Reads batch after batch, up to the end of the log.
    fn read_batches(&self, segment: &Segment, file: &dyn DiskFile, end: &mut LogEnd) -> io::Result<()> {
        let seed = &self.meta.id.0;
        let mut window = Window::new(file, CHUNK);
        // The first batch after damage need not continue the chain of header CRCs.
        let mut is_chained = end.at.pos > 0;
        loop {
            let at = end.at;
            let checked = check(&mut window, seed, at)?;
            if let Checked::Whole(header, crc) = checked
                && end.seal.is_none()
                && (!is_chained || header.previous_crc == end.previous_crc)
                && header.epoch >= end.epochs.last()
            {
                let bytes = window.get(at.pos, HEADER_LEN + PRODUCER_PREFIX)?;
                self.pass(&header, crc, bytes, end);
                segment.index().note(&header, at.pos);
                is_chained = true;
                continue;
            }
            // A damaged body is not searched for batches: it may contain bytes that look like some.
            let from = match checked {
                Checked::Header(header) | Checked::Whole(header, _) => at.after(&header).pos,
                Checked::Nothing => at.pos + 8,
            };
            let next = next_intact(file, seed, from, at, &mut end.durable)?;
            if end.durable <= at.offset && at.pos > 0 {
                // Nothing from here on is known to have been acknowledged as durable, so this is a torn tail.
                return Ok(());
            }
            match next {
                Some((next, _)) if at.pos == 0 && next.offset == at.offset => {
                    segment.index().start_at(next.pos);
                    end.at = next;
                }
                Some((next, header)) => {
                    self.log_damage(segment, at, next.offset);
                    segment.index().note_damage(at, next, Some(header.base_time));
                    end.at = next;
                }
                None => {
                    let to = end.durable.max(at.offset);
                    self.log_damage(segment, at, to);
                    segment.index().note_damage(at, Location { offset: to, pos: u64::MAX }, None);
                    end.lost_to = Some(to);
                    return Ok(());
                }
            }
            is_chained = false;
            end.digest = end.digest.filter(|_| end.at.offset == at.offset);
        }
    }

    /// Moves the end past an intact batch, of which `bytes` has the header and the producer prefix.
    fn pass(&self, header: &BatchHeader, crc: u32, bytes: &[u8], end: &mut LogEnd) {
        end.producers.note_batch(header, bytes);
        end.epochs.note(header.epoch, header.base_offset);
        end.durable = end.durable.max(header.durable_offset);
        if header.kind == BatchKind::Seal {
            end.seal = Some(end.at.pos);
            end.digest = self.digest_of_seal(end.digest, header, bytes);
        } else {
            end.last_batch = end.at.pos;
            end.last_time = end.last_time.max(header.last_time());
            end.digest = end.digest.map(|digest| digest.with(header, bytes));
        }
        end.previous_crc = crc;
        end.at = end.at.after(header);
    }

    /// The digest in the seal, also where `computed` differs: the seal has a checksum of its own.
    fn digest_of_seal(&self, computed: Option<Digest>, header: &BatchHeader, bytes: &[u8]) -> Option<Digest> {
        let sealed = Digest::of_seal(header, bytes);
        if let (Some(computed), Some(sealed)) = (computed, sealed)
            && computed != sealed
        {
            tracing::error!(channel = %self.meta.name, %computed, %sealed, "the log's digest differs from that in its seal");
        }
        sealed
    }

    /// A log that was closed as sealed stays sealed, even if its seal or the whole segment is damaged. What is in the seal's place is
    /// not a torn tail then.
    fn restore_seal(&self, segment: &Segment, end: &mut LogEnd) {
        if self.past.closed.is_sealed && end.seal.is_none() && end.lost_to.is_none() {
            tracing::error!(
                channel = %self.meta.name, path = segment.path, pos = end.at.pos, "the seal is damaged or missing"
            );
            end.seal = Some(end.at.pos);
            end.digest = None;
        }
    }

    fn log_damage(&self, segment: &Segment, at: Location, to: Offset) {
        tracing::error!(
            channel = %self.meta.name, path = segment.path, pos = at.pos, from = at.offset.0, to = to.0,
            "durable records are damaged on disk"
        );
    }

    /// Sets aside and cuts what follows the end, unless it is the zeros of reserved space. If there is no disk space for that, the
    /// writer does it later.
    fn cut_torn_tail(
        &self,
        segment: &Segment,
        file: &dyn DiskFile,
        end: Location,
    ) -> Result<Option<PendingTail>, StoreError> {
        let path = &segment.path;
        let Some(mut tail) = TornTail::find(file, segment.base, end.pos).map_err(failed("reading", path))?
        else {
            return Ok(None);
        };
        tracing::warn!(
            channel = %self.meta.name, path, offset = end.offset.0, bytes = tail.len(), aside = tail.stem(),
            "setting aside a torn tail"
        );
        match tail.set_aside(&*self.env.disk, self.dir, file) {
            Ok(()) => Ok(None),
            Err(error) if is_shortage(&error) => Ok(Some(PendingTail { tail, error })),
            Err(error) => Err(failed("setting aside", tail.stem())(error)),
        }
    }

    /// Builds the log from what was found.
    fn finish(self, Recovered { file, end }: Recovered, is_new: bool) -> Arc<LogCore> {
        let options = self.meta.options;
        let newest = self.segments.last().map_or_else(
            || Arc::new(Segment::new(self.dir, Offset::ZERO)), // unreachable: `begin` and `recover` leave at least one
            Arc::clone,
        );
        let head = newest.head(&*self.env.disk).ok().flatten();
        let data_start = head.map_or(0, |head| head.data_start);
        let created = head.map_or(self.meta.created, |head| head.created);
        let size = file.size();
        let times = self.times(&end);
        let has_own_epoch = self.idle(&end).is_some_and(|idle| idle.has_own_epoch);
        // Closed segments are durable, and so was what was truncated.
        let durable = match &end.uncertain {
            Some(_) => end.durable.max(newest.base).max(self.meta.start).min(end.at.offset),
            None => end.at.offset,
        };
        let (torn_tail, shortage) = end.pending_tail.map(|pending| (pending.tail, pending.error)).unzip();
        let writer = Writer {
            options,
            segment_size: self.env.segment_size(&options),
            segment: newest,
            created,
            data_start,
            last_batch: end.last_batch,
            pos: end.at.pos,
            allocated: size.unwrap_or(end.at.pos).max(end.at.pos),
            zeroed: 0,
            bytes_since_idle: 0,
            file: Some(file),
            durable,
            ticket: Ticket::default(),
            written: end.at.offset,
            last_time: end.last_time,
            previous_crc: end.previous_crc,
            digest: end.digest,
            producers: end.producers.clone(),
            synced_epoch: end.epochs.last(),
            unsynced_since: None,
            timer: None,
            is_stopped: self.env.is_read_only,
            stalled: self.env.is_read_only.then(|| READ_ONLY.into()),
            retry_at: None,
            trim_at: None,
            unwritten: Encoded::default(),
            must_roll: false,
            must_sync_dir: end.must_sync_dir,
            torn_tail,
            uncertain: end.uncertain,
        };
        let opened = Opened {
            segments: self.segments,
            durable,
            end: end.at.offset,
            end_pos: end.at.pos,
            times,
            has_own_epoch,
            epochs: end.epochs,
            producers: end.producers,
            is_sealed: end.seal.is_some(),
            durability: options.durability,
            retention: options.retention,
            compression: options.compression,
            start: self.meta.start,
            digest: end.digest,
            created_before: (!is_new).then_some(self.meta.created),
            partition: self.meta.name.partition().zip(partition_count(&options)),
        };
        // Busy channels must not slow the commits of cursors down.
        let is_state_log = self.dir == STATE_DIR;
        let backlog = if is_state_log { CountedBytes::default() } else { self.env.cache.backlog_counter() };
        let mut state = State::new(opened, &self.env.options, self.env.cache.tail_counter(), backlog);
        state.update_key_rules();
        if self.env.is_read_only {
            state.refuse(Refusal::Stalled(READ_ONLY.into()), &mut Vec::new());
        }
        let log = Arc::new_cyclic(|this| LogCore {
            this: this.clone(),
            env: Arc::clone(self.env),
            name: self.meta.name.clone(),
            id: self.meta.id,
            created: self.meta.created,
            unsealable: options.unsealable,
            partitions: partition_count(&options),
            content: self.meta.content.clone().map_or_else(OnceLock::new, OnceLock::from),
            dir: self.dir.to_owned(),
            max_record: max_record(&*self.env.disk),
            state: Mutex::new(state),
            writer: Mutex::new(writer),
            open_segments: Mutex::new(VecDeque::new()),
            unremoved: Mutex::default(),
            usage: Usage::default(),
            keys: KeyIndex::default(),
        });
        if options.retention.is_latest() {
            log.begin_index();
            locked(&log.writer).segment_size = log.segment_size(&options);
        }
        if self.env.is_read_only {
            log.enter_cache();
            return log;
        }
        log.resume_upkeep(&options, shortage);
        if self.past.idle.is_none() {
            log.tell_opened();
        }
        log.enter_cache();
        // A truncation saves the new start before it removes segments, and may have been cut short.
        if self.meta.start > Offset::ZERO {
            log.remove_before(self.meta.start);
        }
        log
    }
}

impl LogCore {
    /// Sets the timers and limits of a log that was just opened. `shortage` is the reason why its torn tail is still there.
    fn resume_upkeep(&self, options: &LogOptions, shortage: Option<io::Error>) {
        let now = self.now();
        if !self.is_state_log() {
            self.env.committer.set_deadline(&self.name, now, self.env.options.until_idle_look(now));
        }
        self.see_clock(now);

        let mut writer = locked(&self.writer);
        writer.trim_if_too_many(self, now);
        writer.refuse_if_full(self);
        writer.arm_timer(self, now);
        // Somebody may wait for the records to be durable. The state log keeps the disk space that is left for changes.
        if writer.is_unproven() && !self.is_state_log() {
            writer.retry_later(self, now);
        }
        drop(writer);

        let room = self.room(&options.retention);
        locked(&self.state).queue.set_room(room);
        if options.retention.hold_cursors.is_some() {
            // Cursors may have released records before the log was closed, or have to be waited for from now on.
            self.trim_soon();
        }
        if let Some(error) = shortage {
            // Nothing can be written before there is space to set the torn tail aside.
            let failure = retryable("setting aside the torn tail of")(error);
            locked(&self.writer).fail(self, &failure, now);
        }
    }

    fn tell_opened(&self) {
        let state = locked(&self.state);
        tracing::info!(
            channel = %self.name, path = self.dir, first = state.first().0, next = state.queued.0,
            epoch = state.epochs.last().0, segments = state.segments.len(), sealed = state.sealed_at.is_some(),
            durability = %state.durability, "opened a log"
        );
    }

    /// Notes whether the clock was changed. Without records since then, nothing else tells when that was.
    pub(super) fn see_clock(&self, now: Timestamp) {
        let changes = {
            let mut state = locked(&self.state);
            state.queue.times.see(Reading::after(now, &*self.env.options.clock));
            state.queue.times.unsaved()
        };
        if let Some(Err(failure)) = changes.map(|changes| self.save_clock(changes)) {
            // The next commit tries again.
            tracing::debug!(channel = %self.name, error = %failure.source, "cannot save the changes of the clock");
        }
    }
}

/// The file system may have become read-only because of an error, with bytes in memory only. Some file systems never need a sync, and
/// refuse it.
fn sync_read_only(file: &dyn DiskFile) -> io::Result<()> {
    match file.sync() {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
        synced => synced,
    }
}

/// The first intact batch header from byte `from` on that comes after `at`. Reads on to the end of the file, and raises `durable` to the
/// highest offset that any header there says was durable.
fn next_intact(
    file: &dyn DiskFile,
    seed: &[u8; 16],
    mut from: u64,
    at: Location,
    durable: &mut Offset,
) -> io::Result<Option<(Location, BatchHeader)>> {
    let fits = |header: &BatchHeader| header.base_offset > at.offset || at.pos == 0;
    let mut first = None;
    while let Some((next, header)) = search(file, seed, from, u64::MAX, fits)? {
        *durable = (*durable).max(header.durable_offset);
        from = next.after(&header).pos;
        first = first.or(Some((next, header)));
    }
    Ok(first)
}

/// Reads the headers of a closed segment for epochs, producers and times.
fn replay(id: &LogId, file: &dyn DiskFile, base: Offset, end: &mut LogEnd) -> io::Result<()> {
    let mut window = Window::new(file, 8 << 10);
    let mut pos = HEAD_LEN as u64;
    let mut next = base;
    loop {
        let bytes = window.get(pos, HEADER_LEN + PRODUCER_PREFIX)?;
        let Some(chunk) = bytes.first_chunk::<HEADER_LEN>() else { return Ok(()) };
        if let Ok(header) = BatchHeader::decode(chunk, &id.0) {
            end.previous_crc = header_crc(chunk);
            end.digest = end.digest.filter(|_| header.base_offset == next);
            end.digest = end.digest.map(|digest| digest.with(&header, bytes));
            next = header.next_offset();
            end.producers.note_batch(&header, bytes);
            end.epochs.note(header.epoch, header.base_offset);
            end.last_time = end.last_time.max(header.last_time());
            pos += header.stored_len() as u64;
            continue;
        }
        match search(file, &id.0, pos + 8, u64::MAX, |_| true)? {
            Some((found, _)) => pos = found.pos,
            None => return Ok(()),
        }
    }
}
