//! Places within a chunk. A run that ends at an invalid line saves the place of that line, so that it can be corrected.

use super::place::{Hash, Place, WINDOW};

/// The place of a chunk's first record, with the bytes before it.
#[derive(Debug)]
pub(crate) struct ChunkStart {
    pub(super) place: Place,
    pub(super) before: Vec<u8>,
}

impl ChunkStart {
    /// The place after the chunk's first `bytes`, which are so many `lines`. It depends on nothing that follows them. `None` at the
    /// start of the file, where nothing would be left to know the file by.
    pub(crate) fn after(self, bytes: &[u8], lines: u64) -> Option<Place> {
        let ChunkStart { mut place, before: mut sent } = self;
        sent.extend_from_slice(bytes);
        if place.offset < WINDOW as u64 {
            let head = &sent[..sent.len().min(WINDOW)];
            place.head = (head.len() as u64, Hash::of(head));
        }
        place.tail = Hash::of(&sent[sent.len().saturating_sub(WINDOW)..]);
        place.offset += bytes.len() as u64;
        place.line += lines;
        (place.offset > 0).then_some(place)
    }
}
