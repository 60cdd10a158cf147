//! The machine and the length of a run, with which each report begins.

use std::time::Duration;
use std::{fmt, fs};

use anyhow::{Result, ensure};
use serde::Serialize;

/// The type of a tmpfs, as `statfs` returns it.
const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;

#[derive(Serialize)]
pub struct Conditions {
    pub runs: usize,
    pub seconds: f64,
    pub cores: usize,
    processor: String,
    /// The load average of the minute before the run.
    load: f64,
    data_in_memory: bool,
}

impl Conditions {
    pub fn new(runs: usize, duration: Duration) -> Result<Conditions> {
        let cpus = fs::read_to_string("/proc/cpuinfo")?;
        let model = cpus.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "));
        Ok(Conditions {
            runs,
            seconds: duration.as_secs_f64(),
            cores: std::thread::available_parallelism()?.get(),
            processor: model.map_or("unknown processor", |(_, name)| name).into(),
            load: fs::read_to_string("/proc/loadavg")?.split(' ').next().unwrap_or_default().parse()?,
            data_in_memory: rustix::fs::statfs(std::env::temp_dir())?.f_type == TMPFS_MAGIC,
        })
    }
}

impl fmt::Display for Conditions {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let Conditions { runs, seconds, cores, processor, load, .. } = self;
        writeln!(f, "{cores} cores ({processor}), load {load} before the run.")?;
        writeln!(f, "Medians (lowest to highest) of {runs} × {seconds} s. Ratios are taken within a round.")?;
        if self.data_in_memory {
            writeln!(f, "**The data directory is in memory, so syncs are free.** Set TMPDIR to use a disk.")?;
        }
        Ok(())
    }
}

pub fn parse_seconds(text: &str) -> Result<Duration> {
    let seconds = text.parse()?;
    ensure!((0.01..=600.0).contains(&seconds), "expected 0.01 to 600");
    Ok(Duration::from_secs_f64(seconds))
}
