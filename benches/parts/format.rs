//! The formats: batches as the log and the wire have them, checksums, frames.

use std::hint::black_box;

use bytes::Bytes;
use criterion::{Criterion, Throughput, criterion_group};
use netchan_proto::batch::{Batch, BatchBuilder, Stamp};
use netchan_proto::crc::crc32c;
use netchan_proto::wire::{FRAME_HEADER_LEN, FrameHeader, Message, Open, StreamId};
use netchan_proto::{AsRecord, ChannelName, Epoch, Offset, Start, Timestamp};

const RECORDS: i64 = 500;
const PAYLOAD: &[u8] = &[b'x'; 100];
const LOG: [u8; 16] = [7; 16];

/// A batch of [`RECORDS`] records.
fn encode(buffer: Vec<u8>) -> Bytes {
    let mut batch = BatchBuilder::reusing(buffer, Offset(0), None);
    for time in 0..RECORDS {
        batch.push(Timestamp(time), &PAYLOAD.as_record());
    }
    let stamp = Stamp { seed: &LOG, epoch: Epoch(1), durable_offset: Offset(0), previous_crc: 0 };
    batch.finish(stamp).1
}

fn batches(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("batch of 500 records of 100 B");
    group.throughput(Throughput::Elements(RECORDS.unsigned_abs()));
    group.bench_function("encode", |bencher| {
        bencher.iter(|| encode(Vec::with_capacity(64 << 10)));
    });
    let stored = encode(Vec::new());
    group.bench_function("decode", |bencher| {
        bencher.iter(|| {
            let batch = Batch::verify(stored.clone(), &LOG).expect("the batch is valid");
            batch.records().map(|record| record.expect("the record is valid").payload.len()).sum::<usize>()
        });
    });
    group.finish();
}

fn checksums(criterion: &mut Criterion) {
    let bytes = vec![b'x'; 64 << 10];
    let mut group = criterion.benchmark_group("checksum");
    group.throughput(Throughput::Bytes(bytes.len() as u64));
    group.bench_function("CRC-32C of 64 KiB", |bencher| bencher.iter(|| crc32c(black_box(&bytes))));
    group.finish();
}

fn frames(criterion: &mut Criterion) {
    let name = ChannelName::new("plant/orders").expect("the name is valid");
    let open = Open { name, start: Start::Earliest, wait: false, credit: 1 << 20, filter: None };
    let open = Message::Open(open);
    let mut group = criterion.benchmark_group("frame");
    let mut out = Vec::new();
    group.bench_function("encode OPEN", |bencher| {
        bencher.iter(|| {
            out.clear();
            black_box(&open).encode(StreamId(1), &mut out);
        });
    });
    let encoded = Bytes::copy_from_slice(&out);
    group.bench_function("decode OPEN", |bencher| {
        bencher.iter(|| {
            let header = encoded.first_chunk::<FRAME_HEADER_LEN>().expect("a frame has a header");
            let header = FrameHeader::decode(header).expect("the header is valid");
            Message::decode(&header, encoded.slice(FRAME_HEADER_LEN..)).expect("the frame is valid")
        });
    });
    group.finish();
}

criterion_group!(benches, batches, checksums, frames);
