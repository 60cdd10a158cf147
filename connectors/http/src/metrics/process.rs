//! Metrics of this process from the operating system, with the names that Prometheus' own client libraries use.
//!
//! A number that the system does not have is left out.

use std::fmt;
use std::fs;

use netchan::Timestamp;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::registry::Unit;
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

use super::gauge::{encode_gauge, unix_seconds};

/// The state of this process at one moment.
#[derive(Debug)]
pub(super) struct Process {
    started: Option<f64>,
    cpu_seconds: f64,
    resident: Option<u64>,
    virtual_memory: Option<u64>,
    threads: Option<u64>,
    descriptors: Option<u64>,
    descriptors_limit: Option<u64>,
}

impl Process {
    /// Reads the state. The process was started at `started`.
    pub(super) fn read(started: Timestamp) -> Process {
        let cpu = clock_gettime(ClockId::ProcessCPUTime);
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        let kilobytes = |name| number(&status, name).map(|kilobytes| kilobytes << 10);
        // One of them is that of the directory being read.
        let descriptors =
            fs::read_dir("/proc/self/fd").ok().map(|open| open.count().saturating_sub(1) as u64);
        #[expect(clippy::cast_precision_loss, reason = "microseconds are enough")]
        let cpu_seconds = cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9;
        Process {
            started: unix_seconds(started),
            cpu_seconds,
            resident: kilobytes("VmRSS:"),
            virtual_memory: kilobytes("VmSize:"),
            threads: number(&status, "Threads:"),
            descriptors,
            descriptors_limit: getrlimit(Resource::Nofile).current,
        }
    }
}

/// The number after `name` at the beginning of a line.
fn number(status: &str, name: &str) -> Option<u64> {
    let rest = status.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

impl Collector for Process {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Processor time used by the process, in user and kernel mode.";
        let seconds = Some(Unit::Seconds);
        let counter = encoder.encode_descriptor("cpu", help, seconds.as_ref(), MetricType::Counter)?;
        ConstCounter::new(self.cpu_seconds).encode(counter)?;
        if let Some(started) = self.started {
            let help = "Time when the node was started, since 1970.";
            encode_gauge(&mut encoder, "start_time", help, Some(Unit::Seconds), started)?;
        }
        let mut gauge = |name, help, unit: Option<Unit>, value: Option<u64>| match value {
            Some(value) => encode_gauge(&mut encoder, name, help, unit, value),
            None => Ok(()),
        };
        gauge("resident_memory", "Resident memory of the process.", Some(Unit::Bytes), self.resident)?;
        gauge("virtual_memory", "Virtual memory of the process.", Some(Unit::Bytes), self.virtual_memory)?;
        gauge("threads", "Threads of the process.", None, self.threads)?;
        gauge("open_fds", "Open file descriptors of the process.", None, self.descriptors)?;
        gauge("max_fds", "Limit of open file descriptors.", None, self.descriptors_limit)
    }
}
