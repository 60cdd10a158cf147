//! The disk log: appending, and finding a record by its offset and by its time.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use criterion::{Criterion, Throughput, criterion_group};
use netchan_proto::{AsRecord, ChannelName, Durability, Offset, Start, Timestamp};
use netchan_store::disk::{Disk, RealDisk};
use netchan_store::{AppendError, Log, LogOptions, Store, StoreOptions};

const PAYLOAD: &[u8] = &[b'x'; 100];
const RECORDS: u64 = 100_000;

fn log(dir: &tempfile::TempDir) -> (Store, Log) {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new(dir.path()).expect("the directory is writable"));
    let store = Store::open(disk, StoreOptions::default()).expect("the store opens");
    let name = ChannelName::new("orders").expect("the name is valid");
    let options = LogOptions { durability: Durability::Os, ..LogOptions::default() };
    let log = store.create_or_open(&name, &options).expect("the log opens");
    (store, log)
}

/// Appends a record. Waits while the queue is full, as it is whenever the disk is slower than this thread.
fn append_one(log: &Log) -> Offset {
    loop {
        match log.append_blocking(&PAYLOAD.as_record()) {
            Err(AppendError::Full) => std::thread::yield_now(),
            appended => return appended.expect("the log takes records"),
        }
    }
}

/// Nanoseconds since 1970.
fn now() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is past 1970");
    i64::try_from(now.as_nanos()).expect("the clock is before 2262")
}

fn append(criterion: &mut Criterion) {
    let dir = tempfile::tempdir().expect("there is a temporary directory");
    let (_store, log) = log(&dir);
    let mut group = criterion.benchmark_group("log");
    group.throughput(Throughput::Elements(1)).measurement_time(Duration::from_secs(2));
    group.bench_function("append 100 B", |bencher| {
        bencher.iter(|| append_one(&log));
    });
    group.finish();
}

fn seek(criterion: &mut Criterion) {
    let dir = tempfile::tempdir().expect("there is a temporary directory");
    let (_store, log) = log(&dir);
    let begin = now();
    for _ in 0..RECORDS {
        append_one(&log);
    }
    log.sync().expect("the log syncs");
    let duration = now() - begin;
    let mut group = criterion.benchmark_group("log of 100,000 records");
    let mut offset = 0;
    group.bench_function("read at an offset", |bencher| {
        bencher.iter(|| {
            offset = (offset + 7_919_777) % RECORDS;
            log.read(Offset(offset), 1).expect("the record is there")
        });
    });
    let mut time = 0;
    group.bench_function("find a time", |bencher| {
        bencher.iter(|| {
            time = (time + 7_919_777) % duration;
            log.resolve(&Start::Time(Timestamp(begin + time))).expect("the log has records")
        });
    });
    group.finish();
}

criterion_group!(benches, append, seek);
