//! The limit of the disk: appends to a new file, each followed by `fdatasync`.

use std::fs::File;
use std::io::Write;
use std::num::NonZero;

use anyhow::{Result, bail};
use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};

use super::{About, Case, Setup, Sink, Source, System, Tally, Work};
use crate::streams::client::now;

/// Bytes of a write at full rate, as in a busy log. It counts as the records whose payloads fit into it.
const BLOCK: usize = 4 << 20;
/// The disk begins on each such piece of a write while the next is copied, as for a busy log.
const PIECE: usize = 512 << 10;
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
            if setup.is_paced() {
                file.write_all(&block)?;
            } else {
                write_in_pieces(&mut file, &block, (delays.len() * len) as u64)?;
            }
            file.sync_data()?;
            delays.push(now() - began);
        }
        source.finish_with(delays)
    }

    fn receive(&self, _: &Setup, _: &Sink) -> Result<Vec<Tally>> {
        bail!("a file has no receiver")
    }
}

fn write_in_pieces(file: &mut File, block: &[u8], start: u64) -> Result<()> {
    // Not every file system can.
    let _ = fallocate(&*file, FallocateFlags::empty(), start, block.len() as u64);
    for (at, piece) in (start..).step_by(PIECE).zip(block.chunks(PIECE)) {
        file.write_all(piece)?;
        // On Linux this starts the writeback, and does not wait for it.
        fadvise(&*file, at, NonZero::new(piece.len() as u64), Advice::DontNeed)?;
    }
    Ok(())
}
