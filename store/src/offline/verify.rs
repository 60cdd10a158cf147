//! Reads a data directory and reports what is damaged.
//!
//! Takes no lock, opens files read-only and changes nothing, so it may run beside the store that writes there. It checks every
//! checksum and every order that spec/08-disk.md promises: heads, batches, records, offsets, times, epochs, the chain of header
//! CRCs, and the small files. Bytes after the last intact batch of a newest segment are no damage unless records there were durable:
//! they are being written at the moment, or are a torn tail that is cut when the log is opened. Memory is limited by the largest
//! batch.

use std::collections::BTreeMap;
use std::io;

use netchan_proto::{ChannelName, LogId, Offset};

use super::close_notes::close_notes;
use super::files::{file_exists, has_entries, read_decoded, segment_bytes, segments};
use super::verify_report::{VerifyProgress, VerifyReport};
use super::verify_segment::{Chain, SegmentCheck};
use crate::disk::{Disk, Open, if_found};
use crate::journal::{self, Damage, Overlay};
use crate::link::Link;
use crate::log::CloseNote;
use crate::log::segment::identity_of_segment;
use crate::meta::{self, Meta, join};
use crate::store::directory::is_marked;
use crate::{StoreError, run_mark};

/// Reads and checks the logs of the channels `names`, or all logs and the state log if it is empty. Calls `each` with the report of
/// every log, and `progress` while it reads. The name of a channel stands for its partitions too.
///
/// ```
/// use netchan_store::disk::SimDisk;
/// use netchan_store::{Store, StoreOptions, verify};
/// # use std::sync::Arc;
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let disk = SimDisk::new(1);
/// let store = Store::open(Arc::new(disk.clone()), StoreOptions::default())?;
/// verify(&disk, &[], |log| assert!(log.is_intact()), |_| ())?;
/// # store.close();
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// The disk's error if files cannot be read, and [`io::ErrorKind::NotFound`] if no channel has one of the names.
pub fn verify(
    disk: &dyn Disk,
    names: &[ChannelName],
    mut each: impl FnMut(VerifyReport),
    mut progress: impl FnMut(VerifyProgress<'_>),
) -> io::Result<()> {
    if meta::is_renewing(disk).map_err(io::Error::other)? {
        return Err(io::Error::other(StoreError::Renewing));
    }
    let (damaged_journal, disk) = with_journal(disk).map_err(io::Error::other)?;
    let disk = &disk;
    run_mark::check(disk).map_err(io::Error::other)?;
    let logs = find_logs(disk, names)?;
    let notes = close_notes(disk)?;
    let total = logs.iter().map(|(_, dir)| segment_bytes(disk, dir)).sum();
    if names.is_empty() {
        verify_node(disk)?.into_iter().chain(damaged_journal).for_each(&mut each);
    }
    // A damaged link may be that of a directory that evicts.
    let evicts = Link::load(disk).map_or(true, |link| link.is_some_and(|link| link.evicts));
    let mut read = 0;
    for (name, dir) in logs {
        let log = name.as_ref().map_or_else(|| dir.clone(), ToString::to_string);
        let mut progress = |bytes| {
            read += bytes;
            progress(VerifyProgress { log: &log, read: read.min(total), total });
        };
        let closed = notes.get(&dir).copied().unwrap_or_default();
        if let Some(report) = verify_log(disk, &dir, name, closed, evicts, &mut progress)? {
            each(report);
        }
    }
    Ok(())
}

/// A report if the commit journal is damaged, and the disk with the records that only the journal has.
fn with_journal(disk: &dyn Disk) -> Result<(Option<VerifyReport>, Overlay<&dyn Disk>), StoreError> {
    let found = journal::salvage(disk)?;
    let mut report = VerifyReport { dir: Damage::DIR.to_owned(), ..VerifyReport::default() };
    // Rounds that are written during the reading look like damage, but not twice at the same place.
    let again = if found.damage.is_empty() { Vec::new() } else { journal::salvage(disk)?.damage };
    for Damage { path, byte, .. } in &found.damage {
        if again.iter().any(|again| (again.path, again.byte) == (*path, *byte)) {
            report.add_problem(path, *byte, None, Damage::WHAT);
        }
    }
    Ok(((!report.is_intact()).then_some(report), Overlay::new(disk, found)))
}

/// The directories of the channels `names`; or of all channels in the order of names, then those without a name, then the state log.
fn find_logs(disk: &dyn Disk, names: &[ChannelName]) -> io::Result<Vec<(Option<ChannelName>, String)>> {
    let mut dirs = BTreeMap::new();
    let mut nameless = Vec::new();
    for entry in disk.list("channels")? {
        let Some(id) = entry.parse::<LogId>().ok().filter(|&id| !is_marked(disk, id)) else { continue };
        let dir = join("channels", &entry);
        let meta = read_decoded(disk, &join(&dir, "meta"), Meta::decode)?.filter(|meta| meta.id == id);
        match meta {
            Some(meta) => {
                dirs.insert(meta.name, dir);
            }
            None if has_entries(disk, &dir) => match name_in_segments(disk, &dir, id)? {
                Some(name) if !dirs.contains_key(&name) => {
                    dirs.insert(name, dir);
                }
                _ => nameless.push(dir),
            },
            None => {} // deleted in the meantime
        }
    }
    if names.is_empty() {
        let named = dirs.into_iter().map(|(name, dir)| (Some(name), dir));
        let others = nameless.into_iter().chain(["state".to_owned()]).map(|dir| (None, dir));
        return Ok(named.chain(others).collect());
    }
    let mut found = Vec::new();
    for name in names {
        let before = found.len();
        let own = dirs.iter().filter(|(log, _)| stands_for(name, log));
        found.extend(own.map(|(log, dir)| (Some(log.clone()), dir.clone())));
        if found.len() == before {
            return Err(io::Error::new(io::ErrorKind::NotFound, format!("there is no channel {name}")));
        }
    }
    Ok(found)
}

/// Returns true if `log` is the channel `name`, or one of its partitions.
pub(super) fn stands_for(name: &ChannelName, log: &ChannelName) -> bool {
    log == name || log.base() == *name
}

/// The channel's name in the head of a segment, for a channel without an intact meta file.
fn name_in_segments(disk: &dyn Disk, dir: &str, id: LogId) -> io::Result<Option<ChannelName>> {
    for (path, _) in segments(disk, dir)? {
        let Ok(file) = disk.open(&path, Open::Read) else { continue };
        if let Some((log, name, _)) = identity_of_segment(&*file)?
            && log == id
        {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

/// A report if the file with the node's identity is damaged.
fn verify_node(disk: &dyn Disk) -> io::Result<Option<VerifyReport>> {
    if read_decoded(disk, "node", meta::decode_node)?.is_some() || !file_exists(disk, "node") {
        return Ok(None);
    }
    let mut report = VerifyReport::default();
    let what = "its checksum is wrong, and no node opens the directory; removing the file gives the node a new identity";
    report.add_problem("node", 0, None, what);
    Ok(Some(report))
}

/// Checks one log. `None` if it was deleted in the meantime.
fn verify_log(
    disk: &dyn Disk,
    dir: &str,
    name: Option<ChannelName>,
    closed: CloseNote,
    evicts: bool,
    progress: &mut dyn FnMut(u64),
) -> io::Result<Option<VerifyReport>> {
    read_decoded(disk, &join(dir, "clock"), |_| Some(()))?; // for its format
    let mut report = VerifyReport { name, dir: dir.to_owned(), ..VerifyReport::default() };
    let path = join(dir, "meta");
    let meta = read_decoded(disk, &path, Meta::decode)?;
    if meta.is_none() {
        let what = "it is missing or damaged; a node creates it again, with durability sync and no retention";
        report.add_problem(&path, 0, None, what);
    }
    let start = meta.as_ref().map(|meta| meta.start);
    let mut chain = Chain::new(meta.map(|meta| meta.id), closed.durable);
    let segments = segments(disk, dir)?;
    if evicts && report.name.is_some() {
        let oldest = segments.first().map(|(_, base)| *base);
        report.unchecked = start.zip(oldest).filter(|(start, oldest)| start < oldest);
    }
    if segments.is_empty() && closed.durable > Offset::ZERO && has_entries(disk, dir) {
        report.add_problem(dir, 0, Some((Offset::ZERO, closed.durable)), "there is no segment");
    }
    for (index, (path, base)) in segments.iter().enumerate() {
        let file = match disk.open(path, Open::Read) {
            // Trimmed, or deleted with its channel, since the directory was listed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                chain.forget();
                continue;
            }
            file => file?,
        };
        report.segments += 1;
        let check = SegmentCheck {
            file: &*file,
            path,
            base: *base,
            end: segments.get(index + 1).map(|(_, base)| *base),
            chain: &mut chain,
            report: &mut report,
            progress,
        };
        // On Windows a segment may become unreadable when it is trimmed.
        if if_found(check.run())?.is_none() {
            chain.forget();
        }
    }
    if closed.is_sealed && !report.sealed && has_entries(disk, dir) {
        let newest = segments.last().map_or(dir, |(path, _)| path);
        report.add_problem(newest, 0, None, "the channel was sealed, and its seal is damaged or missing");
    }
    if let (Some((first, next)), Some(start)) = (report.offsets, start) {
        report.offsets = Some((first.max(start).min(next), next));
    }
    Ok((has_entries(disk, dir) || !segments.is_empty()).then_some(report))
}
