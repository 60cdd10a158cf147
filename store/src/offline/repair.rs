//! Repairs a data directory that no store has open: sets damage aside, keeps what is intact, and declares the rest lost.
//!
//! Nothing is destroyed: before bytes are removed from where they were, a durable copy is made in a file `*.bad` beside it. After a
//! power cut at any moment the damage is as it was or repaired, and the next repair continues. No record is lost that could be read
//! before.

use std::collections::BTreeSet;

use netchan_proto::{ChannelName, LogId, Offset, Timestamp};

use super::close_notes::close_notes;
use super::files::{check_formats, segment_bytes};
use super::repair_log::{Repair, RepairReport, RepairStep};
use super::repair_segments::LogRepair;
use super::verify::stands_for;
use super::verify_report::VerifyProgress;
use crate::disk::{Disk, Open};
use crate::journal::{self, Damage, Journal, Overlay};
use crate::link::repaired;
use crate::log::segment::{identity_of_segment, is_segment};
use crate::meta::{self, Meta, failed, join};
use crate::store::directory::is_marked;
use crate::store::lock_directory;
use crate::{StoreError, quarantine, run_mark};

/// Repairs the logs of the channels `names`; or, if it is empty, all logs, the state log and the node's identity. A dry run changes
/// nothing and reports the same. Calls `each` with the report of every log, and `progress` while it reads.
///
/// ```
/// use netchan_store::disk::SimDisk;
/// use netchan_store::{Store, StoreOptions, repair};
/// # use std::sync::Arc;
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let disk = SimDisk::new(1);
/// let store = Store::open(Arc::new(disk.clone()), StoreOptions::default())?;
/// store.close();
/// repair(&disk, &[], false, |log| assert!(log.is_clean()), |_| ())?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// [`StoreError::Locked`] while a store has the directory, and [`StoreError::NoChannel`] if no channel has one of the names: nothing
/// was changed. [`StoreError::Io`]: finished steps stay, and another repair continues.
pub fn repair(
    disk: &dyn Disk,
    names: &[ChannelName],
    is_dry_run: bool,
    mut each: impl FnMut(RepairReport),
    mut progress: impl FnMut(VerifyProgress<'_>),
) -> Result<(), StoreError> {
    let _lock = lock_directory(disk)?;
    if meta::is_renewing(disk)? {
        return Err(StoreError::Renewing);
    }
    let mut found = journal::salvage(disk)?;
    run_mark::check(disk)?;
    let damage = std::mem::take(&mut found.damage);
    let overlay = is_dry_run.then(|| Overlay::new(disk, std::mem::take(&mut found)));
    let disk = overlay.as_ref().map_or(disk, |overlay| overlay);
    let mut logs = find_logs(disk)?;
    for name in names {
        if !logs.iter().flat_map(|log| &log.name).any(|log| stands_for(name, log)) {
            return Err(StoreError::NoChannel { name: name.clone() });
        }
    }
    for damage in damage {
        each(set_journal_aside(disk, &damage, is_dry_run)?);
    }
    if !is_dry_run {
        // Holes that the journal fills are no damage, and its entries would be out of place in a repaired segment.
        Journal::replay(disk, found)?;
    }
    if names.is_empty() {
        if let Some(node) = repair_node(disk, is_dry_run)? {
            each(node);
        }
    } else {
        let is_named = |log: &ChannelName| names.iter().any(|name| stands_for(name, log));
        logs.retain(|log| log.name.as_ref().is_some_and(is_named));
    }
    // Before the state log is repaired, which may lose some of the notes.
    let notes = close_notes(disk).map_err(failed("reading", "state"))?;
    let total = logs.iter().map(|log| segment_bytes(disk, &log.dir)).sum();
    let (mut read, mut seen) = (0, BTreeSet::new());
    for log in logs {
        let shown = log.name.as_ref().map_or_else(|| log.dir.clone(), ToString::to_string);
        let mut progress = |bytes: u64| {
            read += bytes;
            progress(VerifyProgress { log: &shown, read: read.min(total), total });
        };
        let report = RepairReport { name: log.name.clone(), dir: log.dir.clone(), ..RepairReport::default() };
        let mut repair = Repair { is_dry_run, progress: &mut progress, report };
        if let Some(name) = log.name
            && !seen.insert(name)
        {
            repair.leave(
                &log.dir,
                "an older channel has the same name, and this one is ignored; move its directory away",
            );
        }
        match log.meta {
            Err(what) => repair.leave(&log.dir, what),
            Ok(meta) => {
                if !log.has_meta {
                    recreate_meta(disk, &log.dir, &meta, &mut repair)?;
                }
                let closed = notes.get(&log.dir).copied().unwrap_or_default();
                LogRepair { disk, dir: &log.dir, meta: &meta, closed, repair: &mut repair }.run()?;
            }
        }
        each(repair.report);
    }
    if is_dry_run { Ok(()) } else { repaired::forget_mend(disk).map_err(failed("clearing", "replica")) }
}

/// Repairs one log, whose records before `durable` were durable. The caller has locked the data directory.
pub(crate) fn repair_durable(
    disk: &dyn Disk,
    dir: &str,
    meta: &Meta,
    durable: Offset,
) -> Result<RepairReport, StoreError> {
    let mut closed = close_notes(disk).map_err(failed("reading", "state"))?.remove(dir).unwrap_or_default();
    closed.durable = closed.durable.max(durable);
    let mut repair = Repair { is_dry_run: false, progress: &mut |_| (), report: RepairReport::default() };
    LogRepair { disk, dir, meta, closed, repair: &mut repair }.run()?;
    Ok(repair.report)
}

/// A log of the data directory.
struct FoundLog {
    dir: String,
    /// `None` for the state log, and if it is not known.
    name: Option<ChannelName>,
    /// Its meta; if that is damaged, what the head of a segment says. An error says why the log cannot be repaired.
    meta: Result<Meta, &'static str>,
    has_meta: bool,
}

/// The channels in the order of their names, and of their age if two have the same; then those without a name; then the state log.
fn find_logs(disk: &dyn Disk) -> Result<Vec<FoundLog>, StoreError> {
    let mut logs = Vec::new();
    for entry in disk.list("channels").map_err(failed("listing", "channels"))? {
        let Some(id) = entry.parse::<LogId>().ok().filter(|&id| !is_marked(disk, id)) else { continue };
        logs.extend(find_log(disk, join("channels", &entry), Some(id))?);
    }
    logs.sort_by_key(|log: &FoundLog| {
        let age = log.meta.as_ref().ok().map(|meta| (meta.created, meta.id));
        (log.name.is_none(), log.name.clone(), age, log.dir.clone())
    });
    logs.extend(find_log(disk, "state".to_owned(), None)?);
    Ok(logs)
}

/// The log in a directory, if there is one. `id` is that of a channel's directory; the state log's is only in its files.
fn find_log(disk: &dyn Disk, dir: String, id: Option<LogId>) -> Result<Option<FoundLog>, StoreError> {
    check_formats(disk, &dir)?;
    let bytes = meta::read_small(disk, &join(&dir, "meta"))?;
    let meta = bytes.as_deref().and_then(Meta::decode).filter(|meta| id.is_none_or(|id| meta.id == id));
    let has_meta = meta.is_some();
    let mut segments = match disk.list(&dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        names => names.map_err(failed("listing", &dir))?,
    };
    segments.retain(|name| is_segment(name));
    segments.sort_unstable();
    let heads = identities(disk, &dir, &segments, id)?;
    let meta = match (meta, heads.first()) {
        (Some(meta), Some(_)) if id.is_none() && heads.iter().all(|(other, ..)| *other != meta.id) => {
            Err("its meta belongs to another log than its segments: restore the one that belongs to them")
        }
        (Some(meta), _) => Ok(meta),
        (None, Some(_)) if heads.windows(2).any(|two| two[0].0 != two[1].0) => {
            Err("its meta is damaged, and its segments are of several logs: restore the meta")
        }
        (None, Some((id, name, created))) => Ok(Meta::from_head(name.clone(), *id, *created)),
        (None, None) if !segments.is_empty() => Err(
            "its meta and the heads of all segments are damaged, so nothing says which log it is: restore its meta, and repair again",
        ),
        // Opening the store removes the directory, or creates the state log.
        (None, None) => return Ok(None),
    };
    // The state log's name is not that of a channel.
    let name = meta.as_ref().ok().filter(|_| id.is_some()).map(|meta| meta.name.clone());
    Ok(Some(FoundLog { dir, name, meta, has_meta }))
}

/// What intact heads of the segments say of their log. For a channel the first that belongs to it is enough.
fn identities(
    disk: &dyn Disk,
    dir: &str,
    segments: &[String],
    id: Option<LogId>,
) -> Result<Vec<(LogId, ChannelName, Timestamp)>, StoreError> {
    let mut heads = Vec::new();
    for name in segments {
        let path = join(dir, name);
        let file = disk.open(&path, Open::Read).map_err(failed("opening", &path))?;
        let head = identity_of_segment(&*file).map_err(failed("reading", &path))?;
        heads.extend(head.filter(|head| id.is_none_or(|id| id == head.0)));
        if !heads.is_empty() && id.is_some() {
            break;
        }
    }
    Ok(heads)
}

/// Creates a log's meta file again, and sets a damaged one aside.
fn recreate_meta(disk: &dyn Disk, dir: &str, meta: &Meta, repair: &mut Repair<'_>) -> Result<(), StoreError> {
    let path = join(dir, "meta");
    if let Some(bytes) = meta::read_small(disk, &path)? {
        let to = quarantine::free_path(disk, dir, "meta").map_err(failed("listing", dir))?;
        repair.add_step(RepairStep::SetAside { path: path.clone(), to, bytes: bytes.len() as u64 });
        if !repair.is_dry_run {
            quarantine::set_aside(disk, dir, "meta").map_err(failed("setting aside", &path))?;
        }
    }
    repair.add_step(RepairStep::Meta { path });
    if repair.is_dry_run { Ok(()) } else { meta::replace(disk, dir, "meta", &meta.encode()) }
}

/// Sets the node's identity aside if it is damaged. Opening the store creates another one.
fn repair_node(disk: &dyn Disk, is_dry_run: bool) -> Result<Option<RepairReport>, StoreError> {
    let damaged = meta::read_small(disk, "node")?.filter(|bytes| meta::decode_node(bytes).is_none());
    let Some(bytes) = damaged else { return Ok(None) };
    let to = quarantine::free_path(disk, "", "node").map_err(failed("listing", "the data directory"))?;
    if !is_dry_run {
        quarantine::set_aside(disk, "", "node").map_err(failed("setting aside", "node"))?;
    }
    let step = RepairStep::SetAside { path: "node".to_owned(), to, bytes: bytes.len() as u64 };
    Ok(Some(RepairReport { steps: vec![step], ..RepairReport::default() }))
}

fn set_journal_aside(disk: &dyn Disk, damage: &Damage, is_dry_run: bool) -> Result<RepairReport, StoreError> {
    let to = if is_dry_run { quarantine::free_path(disk, "", damage.path) } else { damage.keep_copy(disk) };
    let (path, to) = (damage.path.to_owned(), to.map_err(failed("copying", damage.path))?);
    let step = RepairStep::SetAside { path, to, bytes: damage.contents.len() as u64 };
    Ok(RepairReport { dir: Damage::DIR.to_owned(), steps: vec![step], ..RepairReport::default() })
}
