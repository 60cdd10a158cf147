//! Repairs the logs that were fetched from damaged objects, and says which records are lost.
//!
//! A repair alone would take damage at the end of a log for a torn write. All bytes of a bucket were durable, so here it is a loss.

use std::collections::BTreeSet;
use std::io;

use netchan_proto::bucket::{BucketStatus, Chain, FileKind, FileName, Manifest, Object};
use netchan_proto::{ChannelName, LogId, Offset, Settings, Timestamp};

use crate::disk::read::read_exactly;
use crate::disk::{Disk, Open};
use crate::log::scan::{Checked, Location, Window, check, search};
use crate::log::segment::{HEAD_LEN, SegmentHead};
use crate::meta::{Meta, failed};
use crate::offline::repair::repair_durable;
use crate::{Retention, StoreError};

/// The result of a [`Restore`](super::Restore).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// The entry that was restored, and the bytes that were fetched.
    pub status: BucketStatus,
    /// The time of that entry, if the restore had an option and the bucket keeps a history.
    pub uploaded_at: Option<Timestamp>,
    /// The names of the missing and damaged objects that it has met. Without a salvage they are checkpoints, which cost no record.
    pub damaged: Vec<String>,
    /// The records that a salvage has not brought back, by channel and offset.
    pub lost: Vec<LostRecords>,
    /// Cursors, groups and the notes of senders may be missing or outdated.
    pub lacks_state: bool,
    /// The salvage has ended before a damaged entry of the chain. All later changes are lost, also new channels.
    pub is_cut_short: bool,
    /// The channels whose limits a restore of an [earlier time](super::Restore::at) has lifted, each with the retention that it had.
    pub lifted: Vec<(ChannelName, Retention)>,
    /// The channels whose [expiry](Settings::expire_idle) such a restore has lifted, each with the one that it had.
    pub lifted_expiry: Vec<(ChannelName, Settings)>,
}

impl Restored {
    /// Returns true if nothing is known to be lost.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.lost.is_empty() && !self.lacks_state
    }
}

/// Consecutive records that a salvage has not brought back.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct LostRecords {
    /// Their channel.
    pub channel: ChannelName,
    /// The offset of the first one.
    pub from: Offset,
    /// The offset after the last one. `None` if that is unknown: any record from `from` on may be lost.
    pub to: Option<Offset>,
}

/// Repairs those of the `files` on the disk that have `damage`.
pub(super) fn salvage(
    disk: &dyn Disk,
    chain: &Chain,
    files: &Manifest,
    damage: &BTreeSet<(Object, FileName)>,
) -> Result<Restored, StoreError> {
    let objects =
        damage.iter().map(|(object, _)| *object).chain(chain.passed_over()).chain(chain.cut_off_at());
    let damaged = BTreeSet::from_iter(objects).iter().map(Object::to_string).collect();
    let is_cut_short = chain.cut_off_at().is_some();
    let mut restored =
        Restored { uploaded_at: chain.uploaded_at(), damaged, is_cut_short, ..Restored::default() };
    let damaged_logs: BTreeSet<LogId> = damage.iter().map(|(_, file)| file.log).collect();

    // The state log comes last: it says how the others ended.
    for (&file, bytes) in files.small.iter().rev().filter(|(file, _)| file.kind == FileKind::Meta) {
        let is_damaged = damaged_logs.contains(&file.log);
        let Some(meta) = Meta::decode(bytes).filter(|_| is_damaged || is_cut_short) else { continue };
        let mut segments = files.segments.range(file.and_later()).map(|(segment, _)| *segment);
        let first = segments.clone().next().map_or(meta.start, |oldest| base_of(oldest).max(meta.start));
        let (end, is_open) = match segments.next_back() {
            Some(newest) => {
                let end = known_end(disk, newest, meta.id).map_err(failed("reading", &newest.to_string()))?;
                (end.offset, is_cut_short || end.pos < files.len_of(newest))
            }
            None => (first, is_cut_short),
        };
        let mut ranges = Vec::from_iter(is_open.then_some((end, None)));
        if is_damaged {
            let report = repair_durable(disk, &file.dir(), &meta, end)?;
            ranges.extend(report.lost().map(|(from, to)| (from, Some(to))));
            if !report.unrepaired.is_empty() || report.more_steps > 0 {
                ranges.push((first, None));
            }
        }
        match file.log {
            LogId::NONE => restored.lacks_state = !ranges.is_empty(),
            _ => restored.lost.extend(merged(&meta.name, first, ranges)),
        }
    }
    restored.lost.sort_unstable();
    Ok(restored)
}

fn base_of(segment: FileName) -> Offset {
    if let FileKind::Segment(base) = segment.kind { base } else { Offset::ZERO }
}

/// The place after the last batch of a segment whose header is intact.
fn known_end(disk: &dyn Disk, segment: FileName, log: LogId) -> io::Result<Location> {
    let file = disk.open(&segment.to_string(), Open::Read)?;
    let head = SegmentHead::decode(&read_exactly(&*file, 0, HEAD_LEN)?);
    let mut window = Window::new(&*file, 1 << 20);
    let mut end = Location { offset: base_of(segment), pos: head.map_or(0, |head| head.data_start) };
    loop {
        end = match check(&mut window, &log.0, end)? {
            Checked::Whole(header, _) | Checked::Header(header) => end.after(&header),
            Checked::Nothing => match search(&*file, &log.0, end.pos + 8, u64::MAX, |header| {
                header.base_offset >= end.offset
            })? {
                Some((next, header)) => next.after(&header),
                None => return Ok(end),
            },
        };
    }
}

/// Joins ranges that touch, and leaves out the offsets before `first`, which the channel no longer had.
fn merged(
    channel: &ChannelName,
    first: Offset,
    mut ranges: Vec<(Offset, Option<Offset>)>,
) -> Vec<LostRecords> {
    ranges.retain(|(_, to)| to.is_none_or(|to| to > first));
    ranges.sort_unstable();
    let mut lost: Vec<LostRecords> = Vec::new();
    for (from, to) in ranges {
        match lost.last_mut() {
            Some(last) if last.to.is_none_or(|end| from <= end) => {
                last.to = last.to.zip(to).map(|(a, b)| a.max(b))
            }
            _ => lost.push(LostRecords { channel: channel.clone(), from: from.max(first), to }),
        }
    }
    lost
}
