//! Sends a batch outside the stream's turn, on the thread that has committed it.

use bytes::Bytes;
use netchan_proto::batch::BatchHeader;
use netchan_store::TailRead;

use super::LogSender;
use crate::core::stats::SentBatches;
use crate::server::run::BytePosition;
use crate::server::shared::Shared;

/// A larger batch is part of a stream, whose commits should not wait for a socket.
const MAX_BYTES: usize = 4 << 10;

impl LogSender {
    /// The batch that it has waited for, if that is small and can be sent as it is.
    pub(in crate::server) fn newest(&self, shared: &mut Shared) -> Option<(Bytes, BatchHeader)> {
        if !self.at_tail
            || self.filter.is_some()
            || self.next.skip > 0
            || !shared.connection.has_shared_credit()
        {
            return None;
        }
        let TailRead::Batch(bytes, header) = self.log.read_tail(self.next.offset) else { return None };
        let fits = bytes.len() <= MAX_BYTES.min(shared.connection.room(self.stream));
        (fits && self.readable.has(header.compression)).then_some((bytes, header))
    }

    /// Sends what [`newest`](Self::newest) has returned.
    pub(in crate::server) fn send_newest(&mut self, bytes: Bytes, header: &BatchHeader, shared: &mut Shared) {
        self.next = BytePosition::start_of(header.next_offset());
        let done = SentBatches { records: header.record_count.into(), next: Some(self.next.offset) };
        self.progress.add_sent(&shared.stats, bytes.len(), done);
        shared.connection.data(self.stream, bytes);
    }
}
