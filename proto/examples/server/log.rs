//! A channel's log in memory. It keeps batches in the form in which receivers get them.

use std::collections::BTreeMap;
use std::time::SystemTime;

use netchan_proto::batch::{Batch, BatchBuilder, BatchError, Stamp, header_crc};
use netchan_proto::wire::{AckLevel, ErrorFrame, Note, Opened, PublishAck};
use netchan_proto::{Durability, Epoch, ErrorCode, LogId, Offset, ProducerId, Start, Timestamp};

/// The only epoch, since a log ends with the process. Its successor has another id, which clients notice.
pub(super) const EPOCH: Epoch = Epoch(1);

#[derive(Default)]
pub(super) struct Producer {
    pub(super) next_sequence: u64,
    pub(super) note: Note,
}

pub(super) struct Log {
    pub(super) id: LogId,
    batches: Vec<Batch>,
    producers: BTreeMap<ProducerId, Producer>,
}

pub(super) fn clock() -> Timestamp {
    SystemTime::now().into()
}

impl Log {
    pub(super) fn new(id: LogId) -> Log {
        Log { id, batches: Vec::new(), producers: BTreeMap::new() }
    }

    pub(super) fn end(&self) -> Offset {
        self.batches.last().map_or(Offset::ZERO, |batch| batch.header().next_offset())
    }

    pub(super) fn producer(&mut self, id: ProducerId) -> &mut Producer {
        self.producers.entry(id).or_default()
    }

    /// The batch with this record. The receiver skips the records before it.
    pub(super) fn batch_at(&self, offset: Offset) -> Option<&Batch> {
        self.batches.get(self.batches.partition_point(|batch| batch.header().next_offset() <= offset))
    }

    /// Appends the records of a published batch that the log lacks. Returns the acknowledgements of repeated and of new ones.
    pub(super) fn append(
        &mut self,
        producer: ProducerId,
        published: &Batch,
    ) -> Result<impl Iterator<Item = PublishAck> + use<>, BatchError> {
        // The offsets in a published batch are the producer's sequence numbers.
        let (first, end) = (published.header().base_offset.0, published.header().next_offset().0);
        let first_new = self.producer(producer).next_sequence.clamp(first, end);
        let (offset, last) = (self.end(), self.batches.last());
        let mut time = last.map_or(Timestamp::MIN, |last| last.header().last_time()).max(clock());
        let mut batch = BatchBuilder::new(offset, None);
        for record in published.records() {
            let record = record?;
            if record.offset.0 >= first_new {
                time = time.plus_nanos(1);
                batch.push(time, &record.as_ref());
            }
        }
        if !batch.is_empty() {
            let previous_crc = last.map_or(0, |last| header_crc(last.stored()));
            let stamp = Stamp { seed: &self.id.0, epoch: EPOCH, durable_offset: offset, previous_crc };
            self.batches.push(Batch::verify(batch.finish(stamp).1, &self.id.0)?);
            self.producer(producer).next_sequence = end;
        }
        // A real server syncs its disk before it says "durable".
        let ack = |first_sequence, count, first_offset| PublishAck {
            level: AckLevel::Durable,
            epoch: EPOCH,
            first_sequence,
            count,
            first_offset,
        };
        let acks = [ack(first, first_new - first, None), ack(first_new, end - first_new, Some(offset))];
        Ok(acks.into_iter().filter(|ack| ack.count > 0))
    }

    /// Resolves a receiver's start.
    pub(super) fn open(&self, start: Start) -> Result<Opened, ErrorFrame> {
        let (next, clock) = (self.end(), clock());
        let first_with = |is_wanted: &dyn Fn(Timestamp) -> bool| {
            let mut records = self.batches.iter().flat_map(Batch::records).flatten();
            records.find(|record| is_wanted(record.timestamp)).map_or(next, |record| record.offset)
        };
        let start = match start {
            Start::Earliest => Offset::ZERO,
            Start::Latest => next,
            Start::Offset(offset) => offset,
            Start::Last(count) => Offset(next.0.saturating_sub(count)),
            Start::Time(from) => first_with(&|time| time >= from),
            Start::Ago(age) => first_with(&|time| clock.since(time) <= age),
            Start::Resume(position) if position.log == self.id => position.offset,
            Start::Resume(_) => return Err(ErrorFrame::new(ErrorCode::OTHER_LOG, "this is a new log")),
            _ => return Err(ErrorFrame::new(ErrorCode::UNSUPPORTED, "unknown kind of start")),
        };
        if start > next {
            return Err(ErrorFrame::new(ErrorCode::OFFSET_BEYOND_END, format!("the log ends at {next}")));
        }
        Ok(Opened {
            log: self.id,
            epoch: EPOCH,
            durability: Durability::Sync,
            sealed: false,
            first: Offset::ZERO,
            next,
            start,
            clock,
            content: None,
            partitions: None,
        })
    }
}
