//! Child processes, and their use of CPU and memory as Linux reports it.

use std::fs;
use std::process::{Child, Command};

use anyhow::{Context, Result};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// `USER_HZ`, the unit of the times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

/// A child process that is killed when it is dropped.
pub struct Process(pub Child);

impl Process {
    pub fn spawn(command: &mut Command) -> Result<Process> {
        command.spawn().map(Process).with_context(|| format!("cannot start {:?}", command.get_program()))
    }

    fn path(&self, file: &str) -> String {
        format!("/proc/{}/{file}", self.0.id())
    }

    /// User and system time of all threads so far, and of the children that have ended.
    pub fn cpu_seconds(&self) -> Result<f64> {
        cpu_seconds(self.0.id())
    }

    /// The most resident memory since [`Process::reset_peak`].
    pub fn peak_mib(&self) -> Result<f64> {
        self.mib("VmHWM:")
    }

    /// The memory that is resident now.
    #[cfg(feature = "http")]
    pub fn resident_mib(&self) -> Result<f64> {
        self.mib("VmRSS:")
    }

    fn mib(&self, field: &str) -> Result<f64> {
        let status = fs::read_to_string(self.path("status"))?;
        let size = status.lines().find_map(|line| line.strip_prefix(field)?.strip_suffix("kB"));
        Ok(size.context("a process has ended early")?.trim().parse::<f64>()? / 1024.0)
    }

    pub fn reset_peak(&self) -> Result<()> {
        fs::write(self.path("clear_refs"), "5").context("cannot reset a process's peak memory")
    }
}

/// [`Process::cpu_seconds`] of any process.
pub fn cpu_seconds(id: u32) -> Result<f64> {
    let stat = fs::read_to_string(format!("/proc/{id}/stat"))?;
    // The second field is the name, which may contain spaces. The times are fields 14 to 17.
    let (_, fields) = stat.rsplit_once(')').context("unexpected process statistics")?;
    let ticks = fields.split_whitespace().skip(11).take(4).map(str::parse::<f64>);
    Ok(ticks.sum::<Result<f64, _>>()? / TICKS_PER_SECOND)
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Lets this process and its children open enough files for 1,000 channels.
pub fn raise_file_limit() -> Result<()> {
    // Erlang sizes a table by the limit, so a huge one would count against RabbitMQ's memory.
    const ENOUGH: u64 = 16_384;
    let maximum = getrlimit(Resource::Nofile).maximum;
    let current = Some(maximum.unwrap_or(ENOUGH).min(ENOUGH));
    Ok(setrlimit(Resource::Nofile, Rlimit { current, maximum })?)
}
