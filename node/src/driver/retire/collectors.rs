//! Decides whether all records of a retiring node have been read, by every cursor and group (NC-HST-022).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use netchan_proto::wire::{Cursors, Reply, Request};
use netchan_proto::{ChannelName, CursorName, LogInfo, Pattern, Position, retirement};

use crate::client::jobs::pool::selection::{Selection, jobs_of};
use crate::core::holds;
use crate::driver::{NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::target::{meant_by, parse_pattern};

/// A cursor, and the channels that are read with it.
#[derive(Debug)]
pub(crate) struct Collector {
    cursor: CursorName,
    pub(super) reads: Pattern,
}

impl Collector {
    /// Parses `CURSOR=PATTERN`, or the name of a cursor that reads `all`.
    pub(crate) fn parse(text: &str, all: &Pattern) -> Result<Collector, Error> {
        let Some((cursor, reads)) = text.split_once('=') else {
            return Ok(Collector { cursor: CursorName::new(text)?, reads: all.clone() });
        };
        let (None, reads) = parse_pattern(reads)? else {
            return Err(
                Error::new(ErrorKind::Target, "give the pattern of a cursor without an address").about(text)
            );
        };
        Ok(Collector { cursor: CursorName::new(cursor)?, reads })
    }

    /// Returns true if it is one of the `groups`, and takes no jobs from this channel although that matches.
    fn passes_over(&self, name: &ChannelName, groups: &BTreeSet<CursorName>) -> bool {
        groups.contains(&self.cursor) && !Selection::Pattern(self.reads.clone()).has_jobs(name)
    }
}

/// The cursors of one channel.
type Positions = BTreeMap<CursorName, Option<Position>>;

/// The cursors of this machine, with those that a pattern cursor has yet to create.
#[derive(Default)]
pub(super) struct Stored {
    positions: BTreeMap<ChannelName, Positions>,
    /// The names of those that are groups of workers.
    groups: BTreeSet<CursorName>,
}

impl Stored {
    pub(super) fn check(
        self,
        logs: &[LogInfo],
        pattern: &Pattern,
        collectors: &[Collector],
    ) -> Result<(), Error> {
        let is_meant = meant_by(pattern);
        if !logs.is_empty() && !logs.iter().any(|log| is_meant(&log.name)) {
            return Err(Error::new(ErrorKind::NoChannel, format!("no channel matches {pattern}")));
        }
        let Stored { positions, groups } = self;
        let matchers: Vec<_> = collectors.iter().map(|it| (it, meant_by(&it.reads))).collect();
        let is_selected =
            |name: &ChannelName| is_meant(name) || matchers.iter().any(|(_, matches)| matches(name));
        let selected: BTreeSet<_> =
            logs.iter().filter(|log| is_selected(&log.name)).map(|log| log.name.base()).collect();
        // The results and dead jobs of a channel go with the disk too, whatever the pattern says.
        let is_covered = |name: &ChannelName| {
            is_selected(name)
                || std::iter::successors(jobs_of(name), jobs_of).any(|jobs| selected.contains(&jobs))
        };
        let no_cursors = BTreeMap::new();
        for log in logs {
            if log.first >= log.next || log.name.as_str() == retirement::CHANNEL || !is_covered(&log.name) {
                continue;
            }
            let named = matchers
                .iter()
                .filter(|(it, matches)| matches(&log.name) && !it.passes_over(&log.name, &groups));
            let named: Vec<_> = named.map(|(it, _)| &it.cursor).collect();
            check_log(log, &named, positions.get(&log.name).unwrap_or(&no_cursors))
                .map_err(|error| error.of(&log.name))?;
        }
        Ok(())
    }
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    pub(super) async fn stored_cursors(self: &Arc<Self>) -> Result<Stored, Error> {
        let mut stored = Stored::default();
        let of_all = Cursors::default();
        let awaited = Cursors { channel: Some(ChannelName::new(holds::CHANNEL)?), after: None };
        // In this order, a cursor that is created meanwhile is in one of the lists, and has its position.
        for request in [Request::Cursors(awaited), Request::Cursors(of_all.clone()), Request::Groups(of_all)]
        {
            for page in Arc::clone(self).request(request, None).await? {
                match page {
                    Reply::Cursors(page) => {
                        for it in page.cursors {
                            let of_channel = stored.positions.entry(it.key.channel).or_default();
                            of_channel.insert(it.key.cursor, it.position.only());
                        }
                    }
                    Reply::Groups(page) => {
                        stored.groups.extend(page.groups.into_iter().map(|it| it.key.cursor))
                    }
                    _ => {}
                }
            }
        }
        Ok(stored)
    }

    /// Succeeds if each collector knows of its unread records in deleted channels. Only this node can tell it of them.
    pub(super) async fn check_deletions(
        self: &Arc<Self>,
        pattern: &Pattern,
        collectors: &[Collector],
    ) -> Result<(), Error> {
        let matchers: Vec<_> = collectors.iter().map(|it| &it.reads).chain([pattern]).map(meant_by).collect();
        let is_meant = |name: &ChannelName| {
            name.as_str() != retirement::CHANNEL && matchers.iter().any(|matches| matches(name))
        };
        let untold = Cursors { channel: Some(ChannelName::new(holds::UNTOLD)?), after: None };
        for page in Arc::clone(self).request(Request::Cursors(untold), None).await? {
            let Reply::Cursors(page) = page else { continue };
            if let Some(key) = page.cursors.iter().map(|it| &it.key).find(|key| is_meant(&key.channel)) {
                let text = format!(
                    "it was deleted with unread records, and the collector with the cursor {} has not been told yet",
                    key.cursor
                );
                return Err(Error::new(ErrorKind::TimedOut, text).of(&key.channel));
            }
        }
        Ok(())
    }
}

/// Succeeds if the log has a cursor, and if all its cursors and the `named` ones are at its end.
fn check_log(log: &LogInfo, named: &[&CursorName], positions: &Positions) -> Result<(), Error> {
    if named.is_empty() && positions.is_empty() {
        return Err(match jobs_of(&log.name) {
            Some(_) => Error::new(
                ErrorKind::TimedOut,
                "nobody has read these results or dead jobs; read them with a cursor, or delete the channel",
            ),
            None => Error::new(
                ErrorKind::Config,
                "the pattern of no cursor matches it, so nothing would collect it",
            ),
        });
    }
    for cursor in named.iter().copied().chain(positions.keys()) {
        let mut text =
            match positions.get(cursor).copied().flatten().filter(|position| position.log == log.id) {
                Some(position) if position.offset == log.next => continue,
                Some(position) => format!(
                    "the cursor {cursor} is at offset {}, and the channel ends at {}",
                    position.offset, log.next
                ),
                None => format!("no collector has read it with the cursor {cursor}"),
            };
        if !named.contains(&cursor) {
            text.push_str("; delete that cursor if it is no longer needed");
        }
        return Err(Error::new(ErrorKind::TimedOut, text));
    }
    Ok(())
}
