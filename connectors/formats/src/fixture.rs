//! Records as a receiver gets them, for tests of what is written and read.

use netchan_proto::batch::{Batch, BatchBuilder, Stamp};
use netchan_proto::{AsRecord, Epoch, NewRecord, Offset, Record, Timestamp};

/// The records after they were sent and received. The first has offset 7; their times are 300 ms apart.
pub fn received(sent: &[NewRecord]) -> Vec<Record> {
    let mut builder = BatchBuilder::new(Offset(7), None);
    for (at, record) in sent.iter().enumerate() {
        builder.push(Timestamp(1_795_245_300_900_000_042 + at as i64 * 300_000_000), &record.as_record());
    }
    let stamp = Stamp { seed: &[1; 16], epoch: Epoch(1), durable_offset: Offset(0), previous_crc: 0 };
    let batch = Batch::verify(builder.finish(stamp).1, &[1; 16]);
    batch.iter().flat_map(|batch| batch.records().flatten()).collect()
}
