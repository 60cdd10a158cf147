//! Bytes of evicted segments in memory, and the places that readers wait for. A block is an extent of the bucket.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use netchan_proto::bucket::{BucketError, Extent, FileName};

/// The most bytes in memory, with `OVERHEAD` for each block.
const MAX_BYTES: u64 = 32 << 20;
const OVERHEAD: u64 = 4 << 10;
/// Shorter reads look at heads and headers, and start no read-ahead.
const MIN_STREAMING_READ: usize = 16 << 10;

/// A byte of a segment.
pub(crate) type Place = (FileName, u64);

struct Block {
    len: u64,
    bytes: Result<Bytes, BucketError>,
    last_use: u64,
    /// True if a read of it has asked for the blocks after it.
    has_read_ahead: bool,
}

#[derive(Default)]
pub(crate) struct Blocks {
    blocks: BTreeMap<Place, Block>,
    bytes: u64,
    uses: u64,
    /// Places that readers wait for.
    pub(crate) wanted: BTreeSet<Place>,
    /// Places from which readers will go on.
    pub(crate) ahead: BTreeSet<Place>,
    /// The bucket does not answer, and readers do not wait for it.
    pub(crate) is_stalled: bool,
}

impl Blocks {
    /// Up to `len` bytes at a place. If they are not in memory, it is wanted.
    pub(super) fn read(&mut self, (file, pos): Place, len: usize) -> Option<Result<Bytes, BucketError>> {
        let before = self.blocks.range_mut((file, 0)..=(file, pos)).next_back();
        let Some((&(_, start), block)) = before.filter(|((_, start), block)| pos < start + block.len) else {
            self.wanted.insert((file, pos));
            return None;
        };
        self.uses += 1;
        block.last_use = self.uses;
        if len >= MIN_STREAMING_READ && !std::mem::replace(&mut block.has_read_ahead, true) {
            self.ahead.insert((file, pos));
        }
        let from = (pos - start) as usize;
        let read = block.bytes.clone().map(|bytes| bytes.slice(from..bytes.len().min(from + len)));
        if read.is_err() {
            self.remove((file, start)); // somebody may put the object back
        }
        Some(read)
    }

    pub(crate) fn has(&self, start: Place) -> bool {
        self.blocks.contains_key(&start)
    }

    pub(crate) fn insert(&mut self, file: FileName, extent: &Extent, bytes: Result<Bytes, BucketError>) {
        self.remove((file, extent.pos));
        self.uses += 1;
        let block = Block { len: extent.len.into(), bytes, last_use: self.uses, has_read_ahead: false };
        self.bytes += block.len + OVERHEAD;
        self.blocks.insert((file, extent.pos), block);
        while self.bytes > MAX_BYTES
            && let Some((&oldest, _)) = self.blocks.iter().min_by_key(|(_, block)| block.last_use)
        {
            self.remove(oldest);
        }
    }

    fn remove(&mut self, start: Place) {
        self.bytes -= self.blocks.remove(&start).map_or(0, |block| block.len + OVERHEAD);
    }
}
