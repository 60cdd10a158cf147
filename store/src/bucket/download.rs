//! Makes a directory match the bucket, in rounds: compares its files with the manifest, and fetches what they lack.
//!
//! Only synced bytes are uploaded, and segments only grow. So where a directory lacks bytes of the bucket, it is behind or damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use netchan_proto::bucket::{BucketError, Chain, Extent, FileName, Manifest, Object, RequestId};
use netchan_proto::{Instant, LogId};

use super::files::{self, disk_error, failed};
use crate::disk::{Disk, Open, if_found};
use crate::link::{repaired, tombstones};
use crate::log::segment::HEAD_LEN;
use crate::{StoreOptions, meta, parallel};

/// Objects that are fetched at a time, and the bytes on their way from which no further one is asked for.
const PARALLEL: usize = 64;
const MAX_ASKED: u64 = 64 << 20;
/// A quick comparison reads this much at the end of a log, where recovery would take damage for a torn tail.
const TAIL: u64 = 16 << 20;

/// Extents of one object, each with its file.
type Pieces = Vec<(FileName, Extent)>;

/// The way in which a directory is compared with the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    /// It has nothing of its own, and becomes equal to the bucket.
    Copy,
    /// It keeps what it has beyond the bucket, and what it has removed stays removed.
    Full,
    /// As `Full`, but reads only the ends of logs, and believes the lengths of closed segments.
    Quick,
}

/// Which closed segments of channels the disk has after a download.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Closed {
    All,
    /// Those that it had before.
    Present,
    None,
}

/// The work of a round.
#[derive(Default)]
pub(super) struct Plan {
    remove: Vec<FileName>,
    replace: Vec<(FileName, Bytes)>,
    fetch: Vec<(FileName, Extent)>,
    /// Segments with intact batches where they differ from the bucket, and where those end. While there are any, a round changes
    /// nothing: it finds out whether they are other records.
    suspects: BTreeMap<FileName, u64>,
}

impl Plan {
    pub(super) fn writes_segments(&self) -> bool {
        self.suspects.is_empty() && !self.fetch.is_empty()
    }

    /// A segment that lacks bytes of the bucket.
    pub(super) fn first_lacking(&self) -> Option<FileName> {
        self.fetch.first().map(|(file, _)| *file)
    }
}

/// The outcome of a round.
pub(super) enum Round {
    /// The directory matches the manifest.
    Done,
    /// Another one is needed, with the newest manifest.
    Again,
}

pub(super) struct Download {
    disk: Arc<dyn Disk>,
    pub(super) comparison: Comparison,
    closed: Closed,
    /// The files on the disk. With a segment, how many of its bytes are known to be those of the bucket.
    local: BTreeMap<FileName, u64>,
    /// Segments that are to replace the bucket's.
    repaired: BTreeSet<FileName>,
    /// The bucket's small files when they were last compared.
    small: BTreeMap<FileName, Bytes>,
    unsynced: BTreeSet<FileName>,
    has_cleared_suspects: bool,

    suspects: BTreeMap<FileName, u64>,
    wanted: BTreeMap<Object, Pieces>,
    /// With the range of the object that the reply has.
    asked: BTreeMap<RequestId, (Range<u64>, Pieces)>,
    /// The objects that this round has newly found missing, and earlier ones. The owner may have moved their bytes.
    missing: BTreeSet<Object>,
    was_missing: BTreeSet<Object>,
    /// Set for a salvage, which takes what an object has, and zeros for the rest: the damaged objects of this round, with their files.
    pub(super) damage: Option<BTreeSet<(Object, FileName)>>,
    pub(super) bytes_left: u64,
    pub(super) bytes_fetched: u64,
}

impl Download {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        comparison: Comparison,
        closed: Closed,
    ) -> Result<Download, BucketError> {
        let files = files::list(&*disk)?;
        let mut repaired = BTreeSet::new();
        for file in repaired::list(&*disk).map_err(failed("listing", "replica"))? {
            if comparison != Comparison::Copy && files.contains(&file) {
                repaired.insert(file);
            } else {
                repaired::remove(&*disk, file).map_err(failed("clearing", "replica"))?;
            }
        }
        Ok(Download {
            repaired,
            disk,
            comparison,
            closed,
            local: files.iter().map(|file| (*file, 0)).collect(),
            small: BTreeMap::new(),
            // An earlier download may have been killed.
            unsynced: if comparison == Comparison::Quick { BTreeSet::new() } else { files },
            has_cleared_suspects: false,
            suspects: BTreeMap::new(),
            wanted: BTreeMap::new(),
            asked: BTreeMap::new(),
            missing: BTreeSet::new(),
            was_missing: BTreeSet::new(),
            damage: None,
            bytes_left: 0,
            bytes_fetched: 0,
        })
    }

    fn is_evicted(&self, manifest: &Manifest, file: FileName) -> bool {
        let is_left_out = match self.closed {
            Closed::All => false,
            // Eviction begins with the oldest. A repair would take a later hole for a loss.
            Closed::Present if self.comparison == Comparison::Full => {
                !self.local.range(file.meta()..=file).any(|(local, _)| manifest.segments.contains_key(local))
            }
            Closed::Present => !self.local.contains_key(&file),
            Closed::None => true,
        };
        is_left_out && file.log != LogId::NONE && manifest.is_closed(file)
    }

    /// Compares the directory with the manifest, and changes nothing.
    pub(super) fn plan(&mut self, manifest: &Manifest) -> Result<Plan, BucketError> {
        let is_copy = self.comparison == Comparison::Copy;
        let is_unwanted = |file: &FileName| {
            let is_known = manifest.small.contains_key(file) || manifest.segments.contains_key(file);
            is_copy && !is_known || files::is_trimmed(manifest, *file) || self.is_evicted(manifest, *file)
        };
        let mut plan =
            Plan { remove: self.local.keys().copied().filter(is_unwanted).collect(), ..Plan::default() };
        for (&file, bytes) in
            manifest.small.iter().filter(|(file, bytes)| self.small.get(file) != Some(bytes))
        {
            if files::read_small(&*self.disk, file)?.is_none_or(|own| is_copy && own != bytes) {
                plan.replace.push((file, bytes.clone()));
            }
        }
        for &file in manifest.segments.keys() {
            if self.repaired.contains(&file) {
                continue;
            }
            // The owner has replaced it after a repair.
            if let Some(known) = self.local.get_mut(&file).filter(|known| **known > manifest.len_of(file)) {
                *known = 0;
                self.unsynced.insert(file);
            }
            if !self.is_evicted(manifest, file) && self.local.get(&file) != Some(&manifest.len_of(file)) {
                self.compare(manifest, file, &mut plan)?;
            }
        }
        // Last, since a store may be removing files meanwhile.
        let removed = tombstones::list(&*self.disk).map_err(failed("listing", "replica"))?;
        let stays = |file: &FileName| !removed.contains(file) && !removed.contains(&file.meta());
        plan.replace.retain(|(file, _)| stays(file));
        plan.fetch.retain(|(file, _)| stays(file));
        self.was_missing.append(&mut self.missing);
        let needed = plan.fetch.iter().map(|(_, extent)| extent.object);
        self.was_missing = needed.filter(|object| self.was_missing.contains(object)).collect();
        match (&mut self.damage, self.was_missing.first()) {
            (None, Some(object)) => return Err(object.damaged("it is missing")),
            (damage, _) => damage.iter_mut().for_each(BTreeSet::clear),
        }
        Ok(plan)
    }

    fn compare(&mut self, manifest: &Manifest, file: FileName, plan: &mut Plan) -> Result<(), BucketError> {
        let (disk, len, is_closed) = (&*self.disk, manifest.len_of(file), manifest.is_closed(file));
        let size = if_found(disk.size(&file.to_string())).map_err(failed("reading", file))?.unwrap_or(0);
        let from = match self.comparison {
            Comparison::Quick if size >= len => len.saturating_sub(if is_closed { 0 } else { TAIL }),
            _ => self.local.get(&file).copied().unwrap_or(0),
        };
        let lacking =
            files::lacking(disk, file, manifest.extents_from(file, from)).map_err(failed("reading", file))?;
        let same = lacking.first().map_or(len, |extent| extent.pos);
        let may_differ = same < len || is_closed && size > len;
        if may_differ && self.comparison != Comparison::Copy && !self.has_cleared_suspects {
            let intact = files::intact_len(disk, file);
            if intact > len && same == len {
                return Err(BucketError::Diverged { path: file.to_string() });
            }
            plan.suspects.extend((intact > same).then_some((file, intact)));
        }
        self.local.entry(file).and_modify(|known| *known = same);
        plan.fetch.extend(lacking.into_iter().map(|extent| (file, extent)));
        Ok(())
    }

    /// Begins a round.
    pub(super) fn begin(&mut self, mut plan: Plan, manifest: &Manifest) -> Result<(), BucketError> {
        if plan.suspects.is_empty() {
            for file in plan.remove {
                self.remove(file, manifest).map_err(failed("removing", file))?;
            }
            for (file, bytes) in plan.replace {
                self.write_small(file, &bytes)?;
            }
            self.small.clone_from(&manifest.small);
        } else {
            plan.fetch
                .retain(|(file, extent)| plan.suspects.get(file).is_some_and(|intact| extent.pos < *intact));
        }
        self.suspects = plan.suspects;
        self.bytes_left = plan.fetch.iter().map(|(_, extent)| u64::from(extent.len)).sum();
        for (file, extent) in plan.fetch {
            self.wanted.entry(extent.object).or_default().push((file, extent));
        }
        Ok(())
    }

    /// Asks for more objects, or says how the round has ended.
    pub(super) fn poll(&mut self, chain: &mut Chain, now: Instant) -> Result<Option<Round>, BucketError> {
        while self.asked.len() < PARALLEL
            && self.asked.values().map(|(range, _)| range.end - range.start).sum::<u64>() < MAX_ASKED
            && let Some((object, extents)) = self.wanted.pop_first()
        {
            if let Some(entry) = chain.kept(object) {
                self.take(extents, 0, Some(entry))?;
                continue;
            }
            let ranges = extents.iter().map(|(_, extent)| extent.range());
            let range = ranges.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end)).unwrap_or_default();
            self.asked.insert(chain.fetch(object, range.clone(), now), (range, extents));
        }
        if !self.asked.is_empty() {
            return Ok(None);
        }
        if !self.missing.is_empty() || !self.suspects.is_empty() {
            self.has_cleared_suspects |= self.missing.is_empty();
            return Ok(Some(Round::Again));
        }
        self.local.iter_mut().for_each(|(file, same)| *same = chain.manifest().len_of(*file));
        Ok(Some(Round::Done))
    }

    pub(super) fn handle_fetched(&mut self, id: RequestId, reply: Option<&[u8]>) -> Result<(), BucketError> {
        self.asked.remove(&id).map_or(Ok(()), |(range, extents)| self.take(extents, range.start, reply))
    }

    /// Takes extents from the bytes of their object, which begin at `start`.
    fn take(
        &mut self,
        extents: Vec<(FileName, Extent)>,
        start: u64,
        reply: Option<&[u8]>,
    ) -> Result<(), BucketError> {
        for (file, extent) in extents {
            self.bytes_left -= u64::from(extent.len);
            if reply.is_none() && !self.was_missing.contains(&extent.object) {
                self.missing.insert(extent.object);
                continue;
            }
            let rest = reply
                .and_then(|reply| reply.get((extent.range().start - start) as usize..))
                .unwrap_or_default();
            let bytes = &rest[..rest.len().min(extent.len as usize)];
            if !extent.matches(bytes) {
                let damage =
                    self.damage.as_mut().ok_or_else(|| extent.object.damaged("its checksum is wrong"))?;
                damage.insert((extent.object, file));
                // Each batch has checksums of its own.
                let padded = [bytes, &vec![0; extent.len as usize - bytes.len()]].concat();
                self.write(file, extent.pos, &padded).map_err(failed("writing", file))?;
                continue;
            }
            match self.suspects.get(&file) {
                Some(intact) => {
                    self.check(file, extent.pos, &bytes[..bytes.len().min((intact - extent.pos) as usize)])?
                }
                None => self.write(file, extent.pos, bytes).map_err(failed("writing", file))?,
            }
        }
        Ok(())
    }

    /// Fails if the intact bytes at `pos` are not the bucket's.
    fn check(&self, file: FileName, pos: u64, bytes: &[u8]) -> Result<(), BucketError> {
        let own = files::read(&*self.disk, file, pos, bytes.len()).map_err(failed("reading", file))?;
        // Padding is zero, and has no checksum. Other batches have other checksums in their headers.
        let mut pairs = own.iter().zip(bytes).skip(HEAD_LEN.saturating_sub(pos as usize));
        match pairs.any(|(own, other)| own != other && *other != 0) {
            true => Err(BucketError::Diverged { path: file.to_string() }),
            false => Ok(()),
        }
    }

    /// Notes that a file is about to be written, and says whether it is new.
    fn add(&mut self, file: FileName) -> io::Result<bool> {
        self.unsynced.insert(file);
        let is_new = !self.local.contains_key(&file);
        if is_new {
            self.disk.create_dir("channels")?;
            self.disk.create_dir(&file.dir())?;
            self.local.insert(file, 0);
        }
        Ok(is_new)
    }

    fn write(&mut self, file: FileName, pos: u64, bytes: &[u8]) -> io::Result<()> {
        let how = if self.add(file)? { Open::CreateNew } else { Open::Write };
        self.bytes_fetched += bytes.len() as u64;
        self.disk.open(&file.to_string(), how)?.write_all_at(&[IoSlice::new(bytes)], pos)
    }

    fn write_small(&mut self, file: FileName, bytes: &[u8]) -> Result<(), BucketError> {
        // No store opens a copy before all of it is synced, and the next download replaces a torn file.
        if self.comparison == Comparison::Copy && !self.local.contains_key(&file) {
            return self.write(file, 0, bytes).map_err(failed("writing", file));
        }
        self.add(file).map_err(failed("creating", file))?;
        self.bytes_fetched += bytes.len() as u64;
        meta::replace(&*self.disk, &file.dir(), &file.kind.to_string(), bytes).map_err(disk_error)
    }

    fn remove(&mut self, file: FileName, manifest: &Manifest) -> io::Result<()> {
        self.local.remove(&file);
        self.unsynced.remove(&file);
        self.disk.remove_file(&file.to_string())?;
        let dir = file.dir();
        self.disk.sync_dir(&dir)?;
        let is_last = self.local.range(file.meta().and_later()).next().is_none();
        if is_last && file.log != LogId::NONE && !manifest.small.contains_key(&file.meta()) {
            self.disk
                .list(&dir)?
                .iter()
                .try_for_each(|name| self.disk.remove_file(&meta::join(&dir, name)))?;
            self.disk.remove_dir(&dir)?;
        }
        Ok(())
    }

    /// Makes all rounds durable.
    pub(super) fn sync(&mut self, manifest: &Manifest) -> Result<(), BucketError> {
        let unsynced = Vec::from_iter(std::mem::take(&mut self.unsynced));
        let logs: Vec<_> = unsynced.chunk_by(|a, b| a.log == b.log).collect();
        let threads = parallel::few_threads(StoreOptions::default().commit, logs.len());
        let synced = parallel::map(threads, &logs, |files| self.sync_log(files, manifest));
        synced.into_iter().collect::<Result<(), _>>()?;
        self.sync_dir("channels")?;
        self.sync_dir("")
    }

    /// Syncs files of one log, and their directory.
    fn sync_log(&self, files: &[FileName], manifest: &Manifest) -> Result<(), BucketError> {
        for &file in files {
            let open = self.disk.open(&file.to_string(), Open::Write).map_err(failed("opening", file))?;
            if self.comparison == Comparison::Copy && file.is_segment() {
                open.set_len(manifest.len_of(file)).map_err(failed("cutting", file))?;
            }
            open.sync().map_err(failed("syncing", file))?;
        }
        files.first().map_or(Ok(()), |file| self.sync_dir(&file.dir()))
    }

    fn sync_dir(&self, dir: &str) -> Result<(), BucketError> {
        if_found(self.disk.sync_dir(dir)).map(drop).map_err(failed("syncing", dir))
    }
}
