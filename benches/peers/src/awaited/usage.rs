//! Resource usage per record: processor time, and I/O on the disk of the temporary directory.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::time::Instant;

use anyhow::Result;
use rustix::fs::{major, minor};
use serde::{Deserialize, Serialize};

use crate::process::cpu_seconds;
use crate::spread::{Spread, rounded};

const SECTOR: f64 = 512.0;

/// The writes of all processes to a disk.
#[derive(Clone, Copy, Deserialize, Serialize)]
pub struct DiskWork {
    pub requests: f64,
    pub flushes: f64,
    pub bytes: f64,
}

impl DiskWork {
    /// `None` if the file system has no block device of its own, like tmpfs and btrfs.
    fn so_far() -> Option<DiskWork> {
        let device = fs::metadata(std::env::temp_dir()).ok()?.dev();
        let stat =
            fs::read_to_string(format!("/sys/dev/block/{}:{}/stat", major(device), minor(device))).ok()?;
        let field = |index| stat.split_whitespace().nth(index)?.parse::<f64>().ok();
        Some(DiskWork { requests: field(4)?, flushes: field(15)?, bytes: field(6)? * SECTOR })
    }
}

/// The counters at the beginning of a measurement.
pub struct Meter {
    server: u32,
    began: Instant,
    server_seconds: f64,
    own_seconds: f64,
    disk: Option<DiskWork>,
}

/// The result of a measurement. All but the rate are for one record.
#[derive(Clone, Copy, Deserialize, Serialize)]
pub struct Cost {
    pub rate: f64,
    pub server_micros: f64,
    pub client_micros: f64,
    pub disk: Option<DiskWork>,
}

impl Meter {
    /// `server` is the id of a process.
    pub fn start(server: u32) -> Result<Meter> {
        Ok(Meter {
            server,
            began: Instant::now(),
            server_seconds: cpu_seconds(server)?,
            own_seconds: cpu_seconds(std::process::id())?,
            disk: DiskWork::so_far(),
        })
    }

    /// The cost of each of the records that were written since the start.
    pub fn finish(self, records: u64) -> Result<Cost> {
        let (now, records) = (Meter::start(self.server)?, records as f64);
        let disk = self.disk.zip(now.disk).map(|(before, after)| DiskWork {
            requests: (after.requests - before.requests) / records,
            flushes: (after.flushes - before.flushes) / records,
            bytes: (after.bytes - before.bytes) / records,
        });
        Ok(Cost {
            rate: records / (now.began - self.began).as_secs_f64(),
            server_micros: (now.server_seconds - self.server_seconds) * 1e6 / records,
            client_micros: (now.own_seconds - self.own_seconds) * 1e6 / records,
            disk,
        })
    }
}

/// The costs of each round.
#[derive(Default)]
pub struct Rounds(pub Vec<Cost>);

impl Rounds {
    fn values(&self, figure: fn(&Cost) -> f64) -> Vec<f64> {
        self.0.iter().map(figure).collect()
    }

    /// A table's cell with one figure.
    pub fn cell(&self, figure: fn(&Cost) -> f64) -> String {
        Spread::cell(Spread::of(&self.values(figure)))
    }

    /// A table's cell with the ratio of that figure to the one of `other`.
    pub fn ratio(&self, other: Option<&Rounds>, figure: fn(&Cost) -> f64) -> String {
        Spread::cell(other.and_then(|other| Spread::of_ratios(&self.values(figure), &other.values(figure))))
    }

    /// Three cells: the medians of the disk's requests, flushes and bytes.
    pub fn disk_cells(&self) -> String {
        let median = |figure: fn(DiskWork) -> f64| {
            let values: Vec<_> = self.0.iter().filter_map(|cost| cost.disk.map(figure)).collect();
            Spread::of(&values).map_or_else(String::new, |spread| rounded(spread.median))
        };
        [median(|disk| disk.requests), median(|disk| disk.flushes), median(|disk| disk.bytes)].join(" | ")
    }
}
