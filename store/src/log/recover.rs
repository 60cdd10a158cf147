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
use super::keys::KeyIndex;
use super::log_clock::{self, ClockChange, LogClock, Reading};
use super::pins::PinnedLog;
use super::producers::Producers;
use super::scan::{Checked, Location, Window, check, search};
use super::segment::{self, HEAD_LEN, NewHead, Segment, SegmentHead};
use super::segment_size::max_record;
use super::state::{Opened, Refusal, State};
use super::torn_tail::{PendingTail, TornTail};
use super::uncertain::Uncertain;
use super::writer::{Writer, retryable};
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

type Recovered = (Arc<dyn DiskFile>, LogEnd);

/// The knowledge of a log that its own files lack.
#[derive(Clone, Copy, Default)]
pub(crate) struct Past<'a> {
    /// The state log's note of how it ended when it was last closed.
    pub(crate) closed: CloseNote,
    /// Set if this store has closed it for being idle.
    pub(crate) idle: Option<&'a IdleLog>,
    /// An earlier look at the clock. Changes of the clock since then make no record older.
    pub(crate) clock: Option<Reading>,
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
    let clock_changes = if has_clock { log_clock::load(disk, dir)? } else { Vec::new() };
    let is_new = bases.is_empty() && closed.durable == Offset::ZERO;
    let segments = bases.into_iter().map(|base| Arc::new(Segment::new(dir, base))).collect();

    let mut recovery = Recovery { env, dir, meta, past, segments, clock_changes };
    let (file, end) = loop {
        let Some(newest) = recovery.segments.last().cloned() else {
            let digest = (closed.durable == Offset::ZERO).then_some(Digest::START);
            let (epochs, producers) = (Epochs::default(), Producers::unknown_before(closed.durable));
            break recovery.begin(closed.durable, Timestamp::MIN, 0, epochs, producers, digest)?;
        };
        if let Some(recovered) = recovery.recover(&newest)? {
            break recovered;
        }
        // Its head never became durable, so no batch in it can have been.
        tracing::warn!(channel = %meta.name, path = newest.path, "setting aside a segment without a head or batches");
        if !env.is_read_only {
            let name = segment::file_name(newest.base);
            quarantine::set_aside(disk, dir, &name).map_err(failed("setting aside", &newest.path))?;
        }
        recovery.segments.pop();
    };
    let (file, end) = match end.lost_to {
        // On a read-only file system the log ends before the records that are lost.
        _ if env.is_read_only => (file, end),
        None => (file, end),
        Some(to) => recovery.begin(to, end.last_time, end.previous_crc, end.epochs, end.producers, None)?,
    };
    Ok(recovery.finish(meta.options, file, end, is_new))
}

struct Recovery<'a> {
    env: &'a Arc<Env>,
    dir: &'a str,
    meta: &'a Meta,
    past: Past<'a>,
    segments: Vec<Arc<Segment>>,
    clock_changes: Vec<ClockChange>,
}

impl Recovery<'_> {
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
        self.past.clock.into_iter().for_each(|earlier| times.see(earlier));
        times
    }

    /// Creates a new segment.
    fn begin(
        &mut self,
        base: Offset,
        previous_time: Timestamp,
        previous_crc: u32,
        epochs: Epochs,
        producers: Producers,
        digest: Option<Digest>,
    ) -> Result<Recovered, StoreError> {
        let head = NewHead {
            log: self.meta.id,
            name: &self.meta.name,
            base,
            previous_crc,
            previous_time,
            created: self.env.options.clock.now(),
            epochs: &epochs,
            producers: &producers,
            digest,
            lost_to: None,
        };
        let (segment, file, pos) = segment::create(&*self.env.disk, self.dir, &head, false)
            .map_err(|failure| failed("creating a segment in", self.dir)(failure.source))?;
        self.env.upload(&segment, pos).map_err(failed("uploading", &segment.path))?;
        let mut end = LogEnd {
            at: Location { offset: base, pos },
            previous_crc,
            last_time: previous_time,
            epochs,
            producers,
            last_batch: 0,
            seal: None,
            digest,
            durable: base,
            lost_to: None,
            pending_tail: None,
            uncertain: None,
            must_sync_dir: false,
        };
        self.restore_seal(&segment, &mut end);
        self.segments.push(Arc::new(segment));
        Ok((file, end))
    }

    /// Reads the newest segment. `None` if it has neither a head nor batches.
    fn recover(&self, segment: &Arc<Segment>) -> Result<Option<Recovered>, StoreError> {
        let path = &segment.path;
        let io = |action| failed(action, path);
        let how = if self.env.is_read_only { Open::Read } else { Open::Write };
        let file = self.env.disk.open(path, how).map_err(io("opening"))?;
        let head = read_exactly(&*file, 0, HEAD_LEN).map_err(io("reading the head of"))?;
        check_format(path, &head)?;
        let head = SegmentHead::decode(&head).filter(|head| head.base == segment.base);
        let seed = &self.meta.id.0;
        if let Some(head) = &head
            && head.log != self.meta.id
        {
            return Err(StoreError::Damaged { path: path.clone(), what: "it belongs to another log" });
        }
        if head.is_none()
            && self.past.closed.durable <= segment.base
            && search(&*file, seed, 0, u64::MAX, |header| header.base_offset >= segment.base)
                .map_err(io("reading"))?
                .is_none()
        {
            return Ok(None);
        }
        segment.set_open_file(Some(Arc::clone(&file)));
        let mut end = self.end_before(segment, head.as_ref(), &*file).map_err(io("reading"))?;
        self.read_batches(segment, &*file, &mut end).map_err(io("reading"))?;
        self.restore_seal(segment, &mut end);
        if let Some(idle) = self.idle(&end)
            && file.size().is_ok_and(|size| size == end.at.pos)
        {
            end.must_sync_dir = idle.must_sync_dir;
            return Ok(Some((file, end))); // this store has synced all of it
        }
        let is_certain = end.lost_to.is_some() || end.seal == Some(end.at.pos);
        if self.env.is_read_only {
            end.uncertain = (!is_certain).then(|| self.uncertain(segment, &end));
            // The file system may have become read-only because of an error, with bytes in memory only. Some never need a sync.
            return match file.sync() {
                Err(error) if error.kind() != io::ErrorKind::InvalidInput => Err(io("syncing")(error)),
                _ => Ok(Some((file, end))),
            };
        }
        if self.is_as_closed(&end) && file.size().is_ok_and(|size| size == end.at.pos) {
            end.must_sync_dir = true;
            self.env.upload(segment, end.at.pos).map_err(io("uploading"))?;
            return Ok(Some((file, end)));
        }
        let mut rewritten = None;
        if !is_certain {
            end.pending_tail = self.cut_torn_tail(segment, &*file, end.at)?;
            let uncertain = self.uncertain(segment, &end);
            match uncertain.rewrite(&*file, seed) {
                // Reading must be possible on a full disk, and some file systems need space to write a byte again.
                Err(error) if is_shortage(&error) => end.uncertain = Some(uncertain),
                Err(error) => return Err(io("rewriting")(error)),
                Ok(()) => rewritten = Some(uncertain),
            }
        }
        // What was read may be in memory only. Nobody may see it before it is on disk.
        let sync = || self.env.journal.sync_segment(self.meta.id, &*file).map_err(io("syncing"));
        sync()?;
        if let Some(rewritten) = rewritten
            && rewritten.confirm(&*file, seed).map_err(io("rewriting"))?
        {
            sync()?;
        }
        self.env.disk.sync_dir(self.dir).map_err(failed("syncing", self.dir))?;
        self.env.upload(segment, end.at.pos).map_err(io("uploading"))?;
        Ok(Some((file, end)))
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
        let mut end = LogEnd {
            at: Location { offset: segment.base, pos: head.map_or(0, |head| head.data_start) },
            previous_crc: head.map_or(0, |head| head.previous_crc),
            last_time: head.map_or(Timestamp::MIN, |head| head.previous_time),
            epochs: head.map_or_else(Epochs::default, |head| head.epochs.clone()),
            producers: Producers::unknown_before(
                self.segments.first().map_or(segment.base, |first| first.base),
            ),
            last_batch: 0,
            seal: None,
            digest: head.and_then(|head| head.digest),
            durable: self.past.closed.durable.max(head.and_then(|head| head.lost_to).unwrap_or_default()),
            lost_to: None,
            pending_tail: None,
            uncertain: None,
            must_sync_dir: false,
        };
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
                return Ok(()); // what follows is a torn tail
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

    fn finish(self, options: LogOptions, file: Arc<dyn DiskFile>, end: LogEnd, is_new: bool) -> Arc<LogCore> {
        let newest = self.segments.last().map_or_else(
            || Arc::new(Segment::new(self.dir, Offset::ZERO)), // unreachable: `begin` and `recover` leave at least one
            Arc::clone,
        );
        let head = newest.head(&*self.env.disk).ok().flatten();
        let data_start = head.map_or(0, |head| head.data_start);
        let created = head.map_or(self.meta.created, |head| head.created);
        let size = file.size();
        let (times, has_own_epoch) =
            (self.times(&end), self.idle(&end).is_some_and(|idle| idle.has_own_epoch));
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
            unwritten: (Vec::new(), 0),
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
            is_partition: partition_count(&options).is_some(),
        };
        // Busy channels must not slow the commits of cursors down.
        let is_state_log = self.dir == STATE_DIR;
        let backlog = if is_state_log { CountedBytes::default() } else { self.env.cache.backlog_counter() };
        let mut state = State::new(opened, &self.env.options, self.env.cache.tail_counter(), backlog);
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
        let now = log.now();
        if self.env.is_read_only {
            log.enter_cache();
            return log;
        }
        if !is_state_log {
            self.env.committer.set_deadline(&log.name, now, self.env.options.until_idle_look(now));
        }
        log.see_clock(now);
        {
            let mut writer = locked(&log.writer);
            writer.trim_if_too_many(&log, now);
            writer.refuse_if_full(&log);
            writer.arm_timer(&log, now);
            // Somebody may wait for the records to be durable. The state log keeps the disk space that is left for changes.
            if writer.is_unproven() && !log.is_state_log() {
                writer.retry_later(&log, now);
            }
        }
        let room = log.room(&options.retention);
        locked(&log.state).queue.set_room(room);
        if options.retention.hold_cursors.is_some() {
            // Cursors may have released records before the log was closed, or have to be waited for from now on.
            log.trim_soon();
        }
        if let Some(error) = shortage {
            // Nothing can be written before there is space to set the torn tail aside.
            let failure = retryable("setting aside the torn tail of")(error);
            locked(&log.writer).fail(&log, &failure, now);
        }
        if self.past.idle.is_none() {
            let state = locked(&log.state);
            tracing::info!(
                channel = %log.name, path = log.dir, first = state.first().0, next = state.queued.0,
                epoch = state.epochs.last().0, segments = state.segments.len(), sealed = state.sealed_at.is_some(),
                durability = %state.durability, "opened a log"
            );
        }
        log.enter_cache();
        if self.meta.start > Offset::ZERO {
            log.remove_before(self.meta.start);
        }
        log
    }
}

impl LogCore {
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
    let (mut pos, mut next) = (HEAD_LEN as u64, base);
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
