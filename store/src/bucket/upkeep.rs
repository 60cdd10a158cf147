//! An owner's periodic work: evicts segments, and cleans the bucket up. Both begin by joining short extents, from the disk.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::bucket::{Chain, FileName, Manifest};
use netchan_proto::{Instant, LogId};

use super::options::BucketOptions;
use super::unpin::Unpin;
use super::upload::Upload;
use crate::disk::{Disk, if_found};
use crate::link::Tracker;

/// The time between two looks for work.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The longest time between two clean-ups.
const CLEAN_UP_INTERVAL: Duration = Duration::from_secs(600);
/// A checkpoint waits for one more entry for so many extents, so that large ones do not outweigh the records.
const EXTENTS_PER_ENTRY: usize = 64;
/// Eviction also keeps one in so many bytes of the volume free: more than the share at which appends stop by default.
const FREE_PART: u64 = 10;

/// The step that follows when the joins are in the bucket.
enum Job {
    Evict(Vec<FileName>),
    CleanUp,
}

pub(super) struct Upkeep {
    disk: Arc<dyn Disk>,
    tracker: Arc<Tracker>,
    job: Option<Job>,
    pub(super) unpin: Unpin,
    next_check: Instant,
    /// The first clean-up is due at once: a program may never run for long.
    next_clean_up: Instant,
    extra_entries: u64,
}

impl Upkeep {
    pub(super) fn new(disk: Arc<dyn Disk>, tracker: Arc<Tracker>, now: Instant) -> Upkeep {
        Upkeep {
            disk,
            tracker,
            job: None,
            unpin: Unpin::default(),
            next_check: now,
            next_clean_up: now,
            extra_entries: 0,
        }
    }

    pub(super) fn is_busy(&self) -> bool {
        self.job.is_some()
    }

    pub(super) fn step(
        &mut self,
        options: &BucketOptions,
        upload: &mut Upload,
        chain: &mut Chain,
        now: Instant,
    ) {
        if self.job.is_none() && upload.has_caught_up && now >= self.next_check {
            self.next_check = now.plus(CHECK_INTERVAL);
            let is_due = now >= self.next_clean_up
                || chain.entries_since_checkpoint() >= options.checkpoint_entries + self.extra_entries;
            let files = match is_due {
                true => self.tracker.lock().local.keys().copied().collect(),
                false => self.choose_evictions(chain.manifest()),
            };
            if !files.is_empty() {
                let purged = if is_due { chain.objects_to_purge() } else { BTreeSet::new() };
                let joins = chain.manifest().joins(&files, options.extent_len, &purged);
                upload.joins.extend(joins.into_iter().map(|join| (join, None)));
                if is_due {
                    let evicted: Vec<_> = self.tracker.lock().evicted.keys().copied().collect();
                    self.unpin.begin(chain.manifest(), &evicted, &purged);
                }
                self.job = Some(if is_due { Job::CleanUp } else { Job::Evict(files) });
            }
        }
        let is_fetched = self.unpin.step(upload, chain, now);
        match self.job.take_if(|_| is_fetched && !upload.is_joining()) {
            Some(Job::Evict(files)) => files.into_iter().for_each(|file| self.evict(file, chain.manifest())),
            Some(Job::CleanUp) => {
                chain.clean_up(now);
                let extents: usize = chain.manifest().segments.values().map(Vec::len).sum();
                self.extra_entries = (extents / EXTENTS_PER_ENTRY) as u64;
                self.next_clean_up = now.plus(CLEAN_UP_INTERVAL);
            }
            None => {}
        }
    }

    /// The closed segments that have to go: those with the most bytes of their log after them.
    fn choose_evictions(&self, manifest: &Manifest) -> Vec<FileName> {
        let Some(limit) = self.tracker.local_size else { return Vec::new() };
        let shortfall =
            self.disk.space().map_or(0, |space| (space.total / FREE_PART).saturating_sub(space.free));
        let tracked = self.tracker.lock();
        let mut excess = tracked.status.local_bytes.saturating_sub(limit).max(shortfall);
        let (mut candidates, mut log, mut after) = (Vec::new(), LogId::NONE, 0);
        for (&file, &(len, _)) in
            tracked.local.iter().rev().take_while(|(file, _)| excess > 0 && file.log != LogId::NONE)
        {
            after = if std::mem::replace(&mut log, file.log) == file.log { after + len } else { len };
            if manifest.is_closed(file) && manifest.len_of(file) == len {
                candidates.push((Reverse(after), file, len));
            }
        }
        drop(tracked);
        candidates.sort_unstable();
        let needed = candidates.into_iter().map_while(|(_, file, len)| {
            let is_needed = excess > 0;
            excess = excess.saturating_sub(len);
            is_needed.then_some(file)
        });
        needed.collect()
    }

    fn evict(&self, file: FileName, manifest: &Manifest) {
        {
            let mut tracked = self.tracker.lock();
            if !tracked.local.contains_key(&file) {
                return; // retention was first
            }
            tracked.evict(file, manifest.len_of(file));
        }
        match if_found(self.disk.remove_file(&file.to_string())) {
            Ok(_) => tracing::debug!(%file, "evicted a segment"),
            Err(error) => tracing::warn!(%file, %error, "cannot remove an evicted segment"),
        }
    }
}
