//! The limit of the disk: appends to a new file, each followed by `fdatasync`.

use std::fs::File;
use std::io::Write;

use anyhow::{Result, bail};
use rustix::fs::{FallocateFlags, fallocate};

use super::{About, Case, Setup, Sink, Source, System, Tally, Work};
use crate::streams::client::now;

/// Bytes of a write at full rate, as in a busy log. It counts as the records whose payloads fit into it.
const BLOCK: usize = 4 << 20;
/// Bytes of the write for a paced record.
const PAGE: usize = 4 << 10;

pub struct Disk;

impl System for Disk {
    fn about(&self) -> About {
        About { id: "disk", name: "write + fdatasync", durability: "fdatasync", server: None }
    }

    fn lacks(&self, case: &Case) -> Option<&'static str> {
        if case.variant == super::Variant::Distant {
            return Some("has no network");
        }
        (!matches!(case.work, Work::Stream | Work::Publish | Work::Delay)).then_some("only writes one file")
    }

    fn has_receiver(&self) -> bool {
        false
    }

    fn send(&self, setup: &Setup, source: &mut Source) -> Result<()> {
        let mut file = File::create(setup.dir.join("log"))?;
        let (len, records) = if setup.is_paced() { (PAGE, 1) } else { (BLOCK, BLOCK / setup.size) };
        let block = vec![b'x'; len];
        let mut delays = Vec::new();
        source.ready()?;
        while source.skip(records as u64) {
            let began = now();
            if !setup.is_paced() {
                // Not every file system can.
                let _ = fallocate(&file, FallocateFlags::empty(), (delays.len() * len) as u64, len as u64);
            }
            file.write_all(&block)?;
            file.sync_data()?;
            delays.push(now() - began);
        }
        source.finish_with(delays)
    }

    fn receive(&self, _: &Setup, _: &Sink) -> Result<Vec<Tally>> {
        bail!("a file has no receiver")
    }
}
