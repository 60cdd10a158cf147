//! The records that are written to a pipe and not read yet. If the reader ends, the next run continues at the first of them.

use std::collections::VecDeque;

use netchan::{ChannelName, ChannelPositions, Holder, Offset, Position};

/// Maps the number of bytes that the reader has read to positions. It holds no more records than the pipe and one write.
#[derive(Debug, Default)]
pub(super) struct InPipe {
    /// The reader has all records before these.
    read: ChannelPositions,
    /// The positions after the last write, and the bytes up to there. They also pass losses, and records that were left out.
    written: Option<(u64, ChannelPositions)>,
    batches: VecDeque<Batch>,
}

#[derive(Debug)]
struct Batch {
    holder: Option<Holder>,
    channel: ChannelName,
    /// Has the log and the epoch of all its records.
    position: Position,
    /// For each record, the number of bytes up to its end, and its offset.
    ends: VecDeque<(u64, Offset)>,
}

impl InPipe {
    pub(super) fn new(read: ChannelPositions) -> InPipe {
        InPipe { read, ..InPipe::default() }
    }

    pub(super) fn begin_batch(&mut self, holder: Option<Holder>, channel: ChannelName, position: Position) {
        // A filter may leave out any number of batches between two writes.
        self.batches.pop_back_if(|last| last.ends.is_empty());
        self.batches.push_back(Batch { holder, channel, position, ends: VecDeque::new() });
    }

    /// A record of the last batch ends after so many bytes of the output.
    #[inline]
    pub(super) fn push(&mut self, end: u64, offset: Offset) {
        if let Some(batch) = self.batches.back_mut() {
            batch.ends.push_back((end, offset));
        }
    }

    /// All records before these positions are in the first `bytes` of the output.
    pub(super) fn set_written(&mut self, bytes: u64, positions: ChannelPositions) {
        self.written = Some((bytes, positions));
    }

    /// The reader has read so many bytes. Returns the positions after the records in them.
    pub(super) fn pass(&mut self, bytes: u64) -> &ChannelPositions {
        if let Some((written, positions)) = self.written.take_if(|(written, _)| *written <= bytes) {
            self.pass_records(written);
            self.read = positions;
        }
        self.pass_records(bytes);
        &self.read
    }

    fn pass_records(&mut self, bytes: u64) {
        while let Some(batch) = self.batches.front_mut() {
            let count = batch.ends.partition_point(|(end, _)| *end <= bytes);
            if let Some((_, last)) = batch.ends.drain(..count).next_back() {
                let after = Position { offset: last.plus(1), ..batch.position };
                self.read.set_on(batch.holder.clone(), batch.channel.clone(), after);
            }
            // The last batch may get more records.
            if !batch.ends.is_empty() || self.batches.len() == 1 {
                return;
            }
            self.batches.pop_front();
        }
    }
}
