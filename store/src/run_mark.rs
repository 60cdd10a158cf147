//! Notices an older copy of the data directory that was unpacked over a newer one.
//!
//! Each opening and closing gives the empty file `run.<n>` a higher number, and then writes that to the file `run`. Unpacking replaces
//! `run` and brings its mark back, but leaves the newer mark in place. A crash never leaves two marks, so nothing is synced for them.

use std::io::{self, IoSlice};

use crate::StoreError;
use crate::disk::read::read_exactly;
use crate::disk::{Disk, Open};

const FILE: &str = "run";

fn mark(number: u64) -> String {
    format!("{FILE}.{number}")
}

/// The numbers of the marks, in order.
fn marks(disk: &dyn Disk) -> io::Result<Vec<u64>> {
    let number =
        |name: &String| name.strip_prefix("run.")?.parse().ok().filter(|number| mark(*number) == *name);
    let mut numbers: Vec<u64> = disk.list("")?.iter().filter_map(number).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

fn current(disk: &dyn Disk) -> Option<u64> {
    let bytes = read_exactly(&*disk.open(FILE, Open::Read).ok()?, 0, 8).ok()?;
    Some(u64::from_le_bytes(*bytes.first_chunk()?))
}

/// Fails if the directory has files of a later run than the rest. May run beside a store.
pub(crate) fn check(disk: &dyn Disk) -> Result<(), StoreError> {
    let Some(current) = current(disk) else { return Ok(()) };
    match marks(disk).unwrap_or_default().last() {
        // Asked after the listing, in which a mark that a store renames meanwhile can appear twice.
        Some(&newest) if newest > current && disk.size(&mark(current)).is_ok() => {
            Err(StoreError::Mixed { mark: mark(newest) })
        }
        _ => Ok(()),
    }
}

/// Gives the mark the next number. The last renaming must be durable. A failure only lets a mixture pass.
pub(crate) fn advance(disk: &dyn Disk) -> io::Result<()> {
    let mut marks = marks(disk)?;
    let newest = marks.pop();
    // A backup that is updated without deletions collects them.
    marks.into_iter().try_for_each(|older| disk.remove_file(&mark(older)))?;
    let next = newest.map_or(1, |newest| newest.saturating_add(1));
    match newest {
        Some(newest) => disk.rename(&mark(newest), &mark(next))?,
        None => drop(disk.open(&mark(next), Open::CreateNew)?),
    }
    let file = disk.open(FILE, Open::Write).or_else(|_| disk.open(FILE, Open::CreateNew))?;
    file.write_all_at(&[IoSlice::new(&next.to_le_bytes())], 0)
}
