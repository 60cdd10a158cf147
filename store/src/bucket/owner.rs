//! A node after its claim: uploads, serves evicted segments, keeps the bucket tidy, and hands over when it stops.

use std::sync::Arc;

use bytes::Bytes;
use netchan_proto::Instant;
use netchan_proto::bucket::{BucketError, BucketStatus, Chain, EntryKind, Manifest, RequestId, Stage};

use super::files::{self, failed};
use super::options::BucketOptions;
use super::reads::Reads;
use super::upkeep::Upkeep;
use super::upload::Upload;
use crate::disk::Disk;
use crate::link::{Tracker, Update, tombstones};

/// Tells the tracker of all files, before a store is opened. The first cut is thus the whole directory, and its upload the difference.
pub(super) fn track_files(
    disk: &dyn Disk,
    tracker: &Tracker,
    manifest: &Manifest,
) -> Result<(), BucketError> {
    let local = files::list(disk)?;
    for &file in manifest.segments.keys().filter(|file| !local.contains(file)) {
        tracker.lock().evict(file, manifest.len_of(file));
    }
    // A removal may have been interrupted.
    tombstones::withdraw(disk, |file| local.contains(file)).map_err(failed("clearing", "replica"))?;
    for file in tombstones::list(disk).map_err(failed("listing", "replica"))? {
        tracker.report(file, Update::Removed);
    }
    for &file in &local {
        if !file.is_segment() {
            if let Some(bytes) = files::read_small(disk, file)? {
                tracker.report(file, Update::Replaced(bytes));
            }
            continue;
        }
        let size = disk.size(&file.to_string()).map_err(failed("reading", file))?;
        let is_closed = local.range(file.and_later()).nth(1).is_some();
        if is_closed || size > 0 && size == manifest.len_of(file) {
            tracker.report(file, Update::Grown(size));
        } else {
            tracker.lock().unrecovered.push(file.log);
        }
    }
    // The part that the bucket lacks is known when the cut is taken.
    tracker.lock().next_cut.bytes = 0;
    Ok(())
}

pub(super) struct Owner {
    tracker: Arc<Tracker>,
    options: BucketOptions,
    pub(super) upload: Upload,
    pub(super) reads: Reads,
    upkeep: Upkeep,
}

impl Owner {
    pub(super) fn new(
        disk: &Arc<dyn Disk>,
        tracker: &Arc<Tracker>,
        options: &BucketOptions,
        chain: &Chain,
        now: Instant,
    ) -> Result<Owner, BucketError> {
        Ok(Owner {
            tracker: Arc::clone(tracker),
            options: options.clone(),
            upload: Upload::new(Arc::clone(disk), Arc::clone(tracker), options.clone(), chain)?,
            reads: Reads::default(),
            upkeep: Upkeep::new(Arc::clone(disk), Arc::clone(tracker), now),
        })
    }

    /// With `hurries` the node is stopping, and with `may_end` the bucket has all changes of its store. Says whether it has ended.
    pub(super) fn step(
        &mut self,
        chain: &mut Chain,
        hurries: bool,
        may_end: bool,
        now: Instant,
    ) -> Result<bool, BucketError> {
        if chain.manifest().kind == EntryKind::Release {
            return Ok(true);
        }
        self.reads.step(&self.tracker, chain, now);
        if hurries {
            self.upkeep.unpin.stop();
        }
        self.upkeep.step(&self.options, &mut self.upload, chain, now);
        let is_tidy = !self.upkeep.is_busy() && !chain.is_busy();
        let has_trouble = may_end && chain.trouble(now).is_some();
        if may_end && (is_tidy || has_trouble) {
            // A backup is whole without its release, so that is not worth a wait.
            if has_trouble && !self.options.is_safe() {
                return Ok(true);
            }
            if chain.stage() == Stage::Idle {
                chain.release(now);
            }
        }
        self.upload.step(chain, hurries, now).map(|()| false)
    }

    pub(super) fn handle_fetched(&mut self, id: RequestId, reply: Option<Bytes>) {
        self.upkeep.unpin.handle_fetched(id, reply.as_deref());
        self.reads.handle_fetched(&self.tracker, id, reply);
    }

    /// True if a follower may have taken over.
    pub(super) fn is_cut_off(&self, chain: &Chain, now: Instant) -> bool {
        self.options.is_safe() && now.since(chain.since()) >= self.options.takeover_time()
    }

    pub(super) fn describe(&self, status: &mut BucketStatus, now: Instant) {
        let (bytes, since) = self.upload.lag();
        (status.lag_bytes, status.lag) = (bytes, now.since(since.unwrap_or(now)));
        status.fetched_bytes = self.reads.bytes_fetched;
    }
}
