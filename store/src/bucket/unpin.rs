//! Fetches the extents of evicted segments that keep a mostly unused object from being deleted, so that they can be uploaded again.
//!
//! Each keeps its bounds, by which readers have cached it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use netchan_proto::Instant;
use netchan_proto::bucket::{Chain, Extent, FileName, Join, Manifest, Object, RequestId};

use super::upload::Upload;

/// Extents that are fetched at a time, and then uploaded together.
const BATCH: usize = 16;
/// Extents that one clean-up moves. No segment is evicted meanwhile.
const MAX_MOVED: usize = 256;

#[derive(Default)]
pub(super) struct Unpin {
    waiting: VecDeque<(FileName, Extent)>,
    asked: BTreeMap<RequestId, (FileName, Extent)>,
    fetched: Vec<(Join, Option<Vec<u8>>)>,
}

impl Unpin {
    /// Chooses the extents of the `evicted` segments, object by object.
    pub(super) fn begin(&mut self, manifest: &Manifest, evicted: &[FileName], purged: &BTreeSet<Object>) {
        let mut extents: Vec<_> = manifest.pinning(evicted, purged).collect();
        extents.sort_by_key(|(_, extent)| extent.object);
        self.waiting = extents.into_iter().take(MAX_MOVED).collect();
    }

    /// Asks for no further extent.
    pub(super) fn stop(&mut self) {
        self.waiting.clear();
    }

    /// Returns true once `upload` has got all extents.
    pub(super) fn step(&mut self, upload: &mut Upload, chain: &mut Chain, now: Instant) -> bool {
        if self.asked.is_empty() && upload.joins.is_empty() {
            upload.joins.extend(self.fetched.drain(..));
            for (file, extent) in self.waiting.drain(..BATCH.min(self.waiting.len())) {
                self.asked.insert(chain.fetch(extent.object, extent.range(), now), (file, extent));
            }
        }
        self.waiting.is_empty() && self.asked.is_empty() && self.fetched.is_empty()
    }

    pub(super) fn handle_fetched(&mut self, id: RequestId, reply: Option<&[u8]>) {
        let Some((file, extent)) = self.asked.remove(&id) else { return };
        match reply.filter(|bytes| extent.matches(bytes)) {
            Some(bytes) => self.fetched.push((Join { file, extents: vec![extent] }, Some(bytes.to_vec()))),
            None => {
                tracing::error!(%file, object = %extent.object, "evicted records are missing or damaged in the bucket")
            }
        }
    }
}
