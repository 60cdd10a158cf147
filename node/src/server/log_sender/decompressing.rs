//! Serves a receiver that cannot read every compression (NC-STR-050).
//!
//! A channel's setting says nothing about its older batches, so each batch is looked at. The receiver gets them as they are
//! stored, which is fastest, up to the first one that it cannot read. From there on, they pass through a filter that decompresses.

use netchan_proto::batch::BatchSpan;
use netchan_proto::batch::compression::Readable;
use netchan_proto::{Compression, Filter, Offset};
use netchan_store::{Batches, Part};

use super::LogSender;
use crate::server::filtering::FilterState;

impl LogSender {
    /// Cuts `part` before the first batch that the receiver cannot read. `None`: it begins with one.
    pub(super) fn readable_beginning(&self, part: Part) -> Option<Part> {
        let can_read = |bytes: &[u8]| self.readable.has(BatchSpan::compression_at(bytes));
        match part {
            Part::OfBatch { at: 0, ref bytes, .. } if !can_read(bytes) => None,
            Part::Batches(batches) if self.readable != Readable::ALL => {
                let (mut len, mut next) = (0, None);
                while len < batches.bytes.len() {
                    if !can_read(&batches.bytes[len..]) {
                        return Some(Part::Batches(Batches {
                            bytes: batches.bytes.slice(..len),
                            next: next?,
                            ..batches
                        }));
                    }
                    let batch = BatchSpan::at(&batches.bytes[len..]);
                    (len, next) = (len + batch.len, batch.next);
                }
                Some(Part::Batches(batches))
            }
            part => Some(part),
        }
    }

    /// Has the batches from the next one on decompressed. A filter of the receiver's own does that already.
    pub(super) fn begin_decompressing(&mut self) {
        if self.filter.is_none() {
            let (log, next) = (self.log.id(), self.next.offset);
            let filter = Filter::for_receiver(None, self.readable);
            self.filter = filter.map(|filter| FilterState::new(filter, log, next, next));
        }
    }

    /// Returns true if the receiver may have got a decompressed batch, on this stream or on an earlier one.
    pub(super) fn may_have_decompressed(&self) -> bool {
        let is_needed = |compression: Compression| compression.is_known() && !self.readable.has(compression);
        let may_now = self.filter.as_ref().is_some_and(|filter| filter.filter().may_decompress());
        (may_now || self.first > Offset::ZERO)
            && [Compression::Lz4, Compression::Zstd].into_iter().any(is_needed)
    }
}
