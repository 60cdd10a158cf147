//! Allocations and time for a record, as its channel grows: `cargo bench -p netchan-benches --bench records`.
//!
//! At each size, records are sent until they are durable, and then received over loopback TCP. Allocations are those of all threads,
//! of both nodes. They are made for batches, and the bench fails if they come near one for a record. Needs 2 GB of disk space.

use std::alloc::{GlobalAlloc, Layout, System};
use std::error::Error;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use netchan_tokio::{NewRecord, Node, Offset, Start};

type Outcome<T> = Result<T, Box<dyn Error>>;

/// Records of one measurement.
const RECORDS: u64 = 100_000;
const MAX_ALLOCATIONS: f64 = 0.5;

static ALLOCATIONS: AtomicU64 = AtomicU64::new(0);

/// The system's allocator, with a counter.
struct Counting;

#[allow(unsafe_code, reason = "allocations cannot be counted otherwise")]
// SAFETY: every call goes to `System` with the arguments it came with.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Ordering::Relaxed);
        // SAFETY: the caller keeps `alloc`'s contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        // SAFETY: `at` came from `System` by `alloc`, with this layout.
        unsafe { System.dealloc(at, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// The costs of one record, in each measurement.
#[derive(Default)]
struct Costs {
    nanos: Vec<f64>,
    allocations: Vec<f64>,
}

impl Costs {
    async fn measure(&mut self, work: impl Future<Output = Outcome<()>>) -> Outcome<()> {
        let (began, before) = (Instant::now(), ALLOCATIONS.load(Ordering::Relaxed));
        work.await?;
        self.nanos.push(began.elapsed().as_nanos() as f64 / RECORDS as f64);
        self.allocations.push((ALLOCATIONS.load(Ordering::Relaxed) - before) as f64 / RECORDS as f64);
        Ok(())
    }

    /// Prints the medians, and returns that of the allocations.
    fn report(mut self, case: &str, size: u64) -> f64 {
        self.nanos.sort_by(f64::total_cmp);
        self.allocations.sort_by(f64::total_cmp);
        let last = self.nanos.len() - 1;
        let [low, median, high] = [0, last / 2, last].map(|index| self.nanos[index]);
        let allocations = self.allocations[last / 2];
        println!(
            "{case} after {size:>9} records: {median:.0} ns ({low:.0} to {high:.0}), {allocations:.3} allocations"
        );
        allocations
    }
}

#[tokio::main]
async fn main() -> Outcome<()> {
    // Without `cargo bench`, only a check that it works.
    let is_bench = std::env::args().any(|argument| argument == "--bench");
    let (sizes, runs): (&[u64], _) =
        if is_bench { (&[100_000, 1_000_000, 10_000_000, 100_000_000], 9) } else { (&[100], 1) };
    // Not in /tmp, which may be in memory.
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR"))?;
    let node = Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").start().await?;
    let (address, other) = (node.local_addr().ok_or("not listening")?, Node::builder().start().await?);
    let mut channels = Vec::new();
    for &size in sizes {
        let sender = node.sender(format!("of-{size}")).open().await?;
        sender.send_batch((0..size).map(u64::to_le_bytes)).await?;
        sender.flush().await?;
        channels.push((size, sender, Costs::default(), Costs::default()));
    }
    for run in 0..runs {
        for (size, sender, sending, receiving) in &mut channels {
            let send = async {
                for _ in 0..RECORDS {
                    sender.send([b'x'; 100]).await?;
                }
                Ok(sender.flush().await?)
            };
            sending.measure(send).await?;
            let start = Start::Offset(Offset(*size + run * RECORDS));
            let mut receiver = other.receiver(format!("{address}/of-{size}")).from(start).open().await?;
            let receive = async {
                for _ in 0..RECORDS {
                    receiver.recv().await?.ok_or("a record is missing")?;
                }
                Ok(())
            };
            receiving.measure(receive).await?;
        }
    }
    // Each of these would need an allocation of its own from `recv`.
    let (tagged, record) =
        (node.sender("tagged").open().await?, NewRecord::new("x").key("k").header("h", "v"));
    for _ in 0..RECORDS / 1000 {
        tagged.append(std::iter::repeat_n(&record, 1000)).await?;
    }
    let mut receiver = other.receiver(format!("{address}/tagged")).from(Start::Earliest).open().await?;
    let (mut borrowing, mut left) = (Costs::default(), RECORDS as usize);
    let borrow = async {
        while left > 0 {
            left -= receiver.recv_borrowed(left).await?.ok_or("a record is missing")?.iter().count();
        }
        Ok(())
    };
    borrowing.measure(borrow).await?;
    assert!(borrowing.report("recv_borrowed", 0) < MAX_ALLOCATIONS);
    for (size, _, sending, receiving) in channels {
        let most = sending.report("send", size).max(receiving.report("recv", size));
        // A slow build fills its batches less.
        assert!(!is_bench || most < MAX_ALLOCATIONS, "{most} allocations for a record");
    }
    Ok(())
}
