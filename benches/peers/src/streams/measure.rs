//! One measurement: starts the processes, checks that every record arrived, and computes the figures.

use std::collections::BTreeMap;
use std::fs::File;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde::Serialize;
use tempfile::TempDir;

use super::case::{Case, KEY, SHORT, Setup, Variant, Work};
use super::client::{Client, Side, Summary};
use super::distance::Proxy;
use super::systems::System;
use crate::process::Process;
use crate::server::{Program, Server, free_address};

/// The most trial runs that look for the number of records to send.
const MAX_TRIALS: usize = 6;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Metric {
    MillionRecordsPerS,
    MbPerS,
    CpuSPerGb,
    P50Us,
    P99Us,
    P99FromDueUs,
    PeakMib,
}

pub type Figures = BTreeMap<Metric, f64>;

/// The measurements of one system in one case.
pub struct Series<'a> {
    system: &'static dyn System,
    case: &'static Case,
    duration: Duration,
    /// See [`Setup::records`].
    records: Option<u64>,
    /// The sender's directory of the last round, if it has many channels: creating and deleting them takes long.
    dir: Option<TempDir>,
    /// The server of the last measurement, if it starts too slowly to have a new one each time.
    server: &'a mut Option<Server>,
}

impl<'a> Series<'a> {
    pub fn new(
        system: &'static dyn System,
        case: &'static Case,
        duration: Duration,
        server: &'a mut Option<Server>,
    ) -> Series<'a> {
        let records = case.pace.map(|pace| (pace as f64 * duration.min(SHORT).as_secs_f64()) as u64);
        Series { system, case, duration, records, dir: None, server }
    }

    pub fn measure(&mut self) -> Result<Figures> {
        if self.case.needs_calibration() && self.records.is_none() {
            self.calibrate()?;
        }
        Ok(self.sample()?.figures(self.case))
    }

    /// Finds the number of records that are delivered in about `duration`. A sender that ran for that long could
    /// keep 100 receivers busy for a minute.
    fn calibrate(&mut self) -> Result<()> {
        self.records = Some(20);
        for _ in 0..MAX_TRIALS {
            let factor = self.duration.as_secs_f64() / self.sample()?.seconds;
            self.records = self.records.map(|records| (records as f64 * factor).ceil() as u64);
            if factor < 2.0 {
                break;
            }
        }
        Ok(())
    }

    fn sample(&mut self) -> Result<Sample> {
        let program = self.system.about().server;
        let server = match self.server.take() {
            Some(server) => Some(server),
            None => program.map(Program::start).transpose()?,
        };
        let dir = self.dir.take().map_or_else(tempfile::tempdir, Ok)?;
        // The other systems have no keys, and get the same bytes as a part of the payload.
        let pads = self.case.variant == Variant::Keys && !self.system.about().is_netchan();
        let setup = Setup {
            work: self.case.work,
            variant: self.case.variant,
            size: self.case.size + if pads { KEY.len() } else { 0 },
            pace: self.case.pace,
            duration: self.duration,
            records: self.records,
            address: server.as_ref().map_or_else(free_address, |server| Ok(server.address))?,
            behind_proxy: None,
            dir: dir.path().into(),
        };
        let sample = run(self.system, &setup, server.as_ref().map(|server| &server.process))?;
        self.dir = (setup.channels() > 1).then_some(dir);
        *self.server = server.filter(|_| program.is_some_and(Program::starts_slowly));
        Ok(sample)
    }
}

fn run(system: &dyn System, setup: &Setup, server: Option<&Process>) -> Result<Sample> {
    let proxy = (setup.variant == Variant::Distant).then(|| Proxy::to(setup.address)).transpose()?;
    let start = |side| match &proxy {
        Some(Proxy { address, .. }) if matches!(side, Side::Receiver) || setup.work == Work::Publish => {
            let setup = Setup { address: *address, behind_proxy: Some(setup.address), ..setup.clone() };
            Client::start(system.clients(), side, &setup)
        }
        _ => Client::start(system.clients(), side, setup),
    };
    let sender = start(Side::Sender)?;
    // No system should pay for the writes and deletions that the one before it left to the kernel.
    rustix::fs::syncfs(File::open(&setup.dir)?)?;
    let sample = if setup.work == Work::Publish || !system.has_receiver() {
        let meter = Meter::start(server.into_iter().chain([&sender.process]))?;
        sender.resume()?;
        meter.stop(sender.summary()?)?
    } else if setup.work.reads_backlog() {
        sender.resume()?;
        let sent = sender.summary()?;
        let receiver = start(Side::Receiver)?;
        let meter = Meter::start([server.unwrap_or(&sender.process), &receiver.process])?;
        receiver.resume()?;
        meter.stop(verified(&sent, receiver.summary()?, setup.keys())?)?
    } else {
        let receiver = start(Side::Receiver)?;
        let meter = Meter::start(server.into_iter().chain([&sender.process, &receiver.process]))?;
        receiver.resume()?;
        sender.resume()?;
        let sent = sender.summary()?;
        let received = verified(&sent, receiver.summary()?, setup.keys())?;
        ensure!(received.counts.len() == setup.receivers(), "a receiver is missing");
        meter.stop(Summary { began: sent.began, ended: sent.ended.max(received.ended), ..received })?
    };
    if server.is_some() {
        sender.finish()?;
    }
    Ok(sample)
}

/// Checks that each receiver got all records of one of `keys` keys. The result counts the records that were examined.
fn verified(sent: &Summary, mut received: Summary, keys: usize) -> Result<Summary> {
    let sent: u64 = sent.counts.iter().sum();
    let expected = sent / keys as u64;
    for count in &mut received.counts {
        ensure!(*count == expected, "received {count} of {expected} records");
        *count = sent;
    }
    Ok(received)
}

/// Measures the CPU time and memory of some processes together.
struct Meter<'a> {
    processes: Vec<&'a Process>,
    cpu_before: f64,
}

impl<'a> Meter<'a> {
    fn start(processes: impl IntoIterator<Item = &'a Process>) -> Result<Meter<'a>> {
        let mut meter = Meter { processes: processes.into_iter().collect(), cpu_before: 0.0 };
        meter.processes.iter().try_for_each(|process| process.reset_peak())?;
        meter.cpu_before = meter.sum(Process::cpu_seconds)?;
        Ok(meter)
    }

    fn sum(&self, read: fn(&Process) -> Result<f64>) -> Result<f64> {
        self.processes.iter().copied().map(read).sum()
    }

    fn stop(self, summary: Summary) -> Result<Sample> {
        Ok(Sample {
            seconds: (summary.ended - summary.began) as f64 / 1e9,
            cpu_seconds: self.sum(Process::cpu_seconds)? - self.cpu_before,
            peak_mib: self.sum(Process::peak_mib)?,
            summary,
        })
    }
}

struct Sample {
    summary: Summary,
    seconds: f64,
    cpu_seconds: f64,
    peak_mib: f64,
}

impl Sample {
    fn figures(&self, case: &Case) -> Figures {
        let Summary { counts, from_send, from_due, .. } = &self.summary;
        let mut figures = Figures::from([(Metric::PeakMib, self.peak_mib)]);
        if case.work == Work::Delay {
            figures.extend(percentile(from_send, 50).map(|delay| (Metric::P50Us, delay)));
            figures.extend(percentile(from_send, 99).map(|delay| (Metric::P99Us, delay)));
            figures.extend(percentile(from_due, 99).map(|delay| (Metric::P99FromDueUs, delay)));
        } else {
            let records = counts.iter().sum::<u64>() as f64;
            let bytes = records * case.size as f64;
            figures.insert(Metric::MillionRecordsPerS, records / 1e6 / self.seconds);
            figures.insert(Metric::MbPerS, bytes / 1e6 / self.seconds);
            figures.insert(Metric::CpuSPerGb, self.cpu_seconds / (bytes / 1e9));
        }
        figures
    }
}

/// A percentile in microseconds. The first quarter of the delays is warm-up.
fn percentile(nanos: &[u64], percent: usize) -> Option<f64> {
    let mut sorted = nanos[nanos.len() / 4..].to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() * percent / 100).map(|&nanos| nanos as f64 / 1e3)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted(counts: &[u64]) -> Summary {
        Summary { counts: counts.to_vec(), ..Summary::default() }
    }

    #[test]
    fn a_duplicate_at_one_receiver_does_not_hide_a_loss_at_another() {
        assert!(verified(&counted(&[200]), counted(&[200, 200]), 1).is_ok());
        assert!(verified(&counted(&[200]), counted(&[199, 201]), 1).is_err());
    }

    #[test]
    fn a_filter_must_pass_exactly_one_key() {
        assert_eq!(verified(&counted(&[200]), counted(&[2]), 100).unwrap().counts, [200]);
        assert!(verified(&counted(&[200]), counted(&[200]), 100).is_err());
    }
}
