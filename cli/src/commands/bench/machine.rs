//! Describes the machine and measures its limits.

use std::fs::File;
use std::hint::black_box;
use std::io::{IoSlice, Write};
use std::path::Path;

use anyhow::Result;
use netchan_store::disk::{Disk, Open, RealDisk};
use serde::Serialize;

use super::clock;
use super::figures::{Done, Figures, median};

const MIB: usize = 1 << 20;
/// Bytes that are copied to measure memcpy: more than any cache holds.
const COPIED: usize = 128 * MIB;
/// Bytes that a busy log writes between two syncs.
const GROUP: usize = 4 * MIB;
/// Most MiB that are written with a sync for each.
const MAX_WRITTEN: usize = 512;
/// Bytes written before each sync.
const BLOCK: usize = 4096;
const MAX_SYNCS: usize = 400;
/// Load average from which the machine counts as busy.
const BUSY: f64 = 0.5;

/// Description of the machine and the build.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Machine {
    pub(crate) processors: usize,
    pub(crate) system: String,
    pub(crate) version: &'static str,
    pub(crate) directory: String,
    pub(crate) in_memory: bool,
    /// Load average of the last minute before the benchmark, if the system reports it.
    pub(crate) load: Option<f64>,
    /// The program was built without optimisation, so its figures are meaningless.
    pub(crate) unoptimised: bool,
}

impl Machine {
    pub(crate) fn describe(dir: &Path) -> Machine {
        let uname = rustix::system::uname();
        let text = |part: &std::ffi::CStr| part.to_string_lossy().into_owned();
        Machine {
            processors: std::thread::available_parallelism().map_or(1, usize::from),
            system: format!("{} {}", text(uname.sysname()), text(uname.release())),
            version: env!("CARGO_PKG_VERSION"),
            directory: dir.display().to_string(),
            in_memory: is_in_memory(dir),
            load: load(),
            unoptimised: cfg!(debug_assertions),
        }
    }
}

impl Machine {
    /// Whether other programs disturb the measurement.
    pub(crate) fn is_busy(&self) -> bool {
        self.load.is_some_and(|load| load > BUSY)
    }
}

fn load() -> Option<f64> {
    std::fs::read_to_string("/proc/loadavg").ok()?.split_whitespace().next()?.parse().ok()
}

/// Whether the file system is in memory, where a sync does nothing.
#[cfg(target_os = "linux")]
fn is_in_memory(dir: &Path) -> bool {
    const TMPFS: i64 = 0x0102_1994;
    const RAMFS: i64 = 0x8584_58f6;
    #[allow(clippy::unnecessary_cast, reason = "its type differs between machines")]
    rustix::fs::statfs(dir).is_ok_and(|stat| [TMPFS, RAMFS].contains(&(stat.f_type as i64)))
}

#[cfg(not(target_os = "linux"))]
fn is_in_memory(_: &Path) -> bool {
    false
}

/// Measures a copy in memory by one thread.
pub(crate) fn copy() -> Done {
    let from = vec![1u8; COPIED];
    let mut to = vec![0u8; COPIED];
    let once = |to: &mut Vec<u8>| {
        let begin = clock::now();
        to.copy_from_slice(black_box(&from));
        black_box(to.last());
        clock::now() - begin
    };
    once(&mut to); // not counted: the first access is slower
    let times: Vec<f64> = (0..3).map(|_| once(&mut to) as f64).collect();
    let figures = Figures::default().with("mb_per_s", COPIED as f64 / median(&times) * 1000.0);
    Done { figures, ..Done::default() }
}

/// Measures writing 1 MiB and fdatasync, repeatedly for about these seconds.
pub(crate) fn write_sync(dir: &Path, seconds: f64) -> Result<Done> {
    let (times, took) = sync_times(dir, MIB, MAX_WRITTEN, seconds)?;
    let figures = Figures::default().with("mb_per_s", (times.len() * MIB) as f64 / took as f64 * 1000.0);
    Ok(Done { figures, ..Done::default() })
}

/// Measures the limit of a log's rate: groups of its size, into reserved space, for as long as a stream runs.
pub(crate) fn group_sync(dir: &Path, seconds: f64) -> Result<Done> {
    let (disk, group) = (RealDisk::existing(dir)?, vec![b'x'; GROUP]);
    let file = disk.open("limit", Open::CreateNew)?;
    let (begin, mut len, mut took) = (clock::now(), 0, 0);
    while took <= clock::from_seconds(seconds) {
        // Not every file system can.
        let _ = file.allocate(len + GROUP as u64);
        file.write_all_at(&[IoSlice::new(&group)], len)?;
        file.sync()?;
        (len, took) = (len + GROUP as u64, clock::now() - begin);
    }
    disk.remove_file("limit")?;
    let figures = Figures::default().with("mb_per_s", len as f64 / took as f64 * 1000.0);
    Ok(Done { figures, ..Done::default() })
}

/// Measures appending 4 KiB and fdatasync for about these seconds: the cost of a record with its own sync.
pub(crate) fn sync_alone(dir: &Path, seconds: f64) -> Result<Done> {
    let (mut times, took) = sync_times(dir, BLOCK, MAX_SYNCS, seconds)?;
    let rate = clock::rate(times.len() as u64, took);
    times.sort_by(f64::total_cmp);
    let at = |hundredths: usize| times[(times.len() * hundredths / 100).min(times.len() - 1)];
    let figures = Figures::default().with("per_s", rate).with("p50_us", at(50)).with("p99_us", at(99));
    Ok(Done { figures, ..Done::default() })
}

/// Appends blocks of `size` bytes to a new file until `seconds` are over, at least one and at most `max`. Returns how long each sync
/// took, in microseconds, and the nanoseconds of all.
fn sync_times(dir: &Path, size: usize, max: usize, seconds: f64) -> Result<(Vec<f64>, u64)> {
    let block = vec![b'x'; size];
    let path = dir.join("limit");
    let mut file = File::create_new(&path)?;
    let mut times = Vec::new();
    let begin = clock::now();
    let took = loop {
        file.write_all(&block)?;
        let before = clock::now();
        file.sync_data()?;
        let now = clock::now();
        times.push((now - before) as f64 / 1000.0);
        if times.len() == max || (now - begin) as f64 >= seconds * 1e9 {
            break now - begin;
        }
    };
    drop(file);
    std::fs::remove_file(path)?;
    Ok((times, took))
}
