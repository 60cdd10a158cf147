//! Decides whether the collectors and groups that a retiring node waits for have all that they read (NC-HST-022).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use netchan_proto::wire::{Cursors, Reply, Request};
use netchan_proto::{ChannelName, CursorName, LogInfo, Pattern, retirement};

use crate::client::jobs::pool::selection::Selection;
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
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    pub(super) async fn check_cursors(
        self: &Arc<Self>,
        logs: &[LogInfo],
        pattern: &Pattern,
        collectors: &[Collector],
    ) -> Result<(), Error> {
        let is_meant = meant_by(pattern);
        if !logs.is_empty() && !logs.iter().any(|log| is_meant(&log.name)) {
            return Err(Error::new(ErrorKind::NoChannel, format!("no channel matches {pattern}")));
        }
        let (mut positions, mut groups) = (BTreeMap::new(), BTreeSet::new());
        for request in [Request::Cursors, Request::Groups] {
            for page in
                Arc::clone(self).request(request(Cursors { channel: None, after: None }), None).await?
            {
                match page {
                    Reply::Cursors(page) => positions.extend(
                        page.cursors
                            .into_iter()
                            .map(|it| ((it.key.channel, it.key.cursor), it.position.only())),
                    ),
                    Reply::Groups(page) => groups.extend(page.groups.into_iter().map(|it| it.key.cursor)),
                    _ => {}
                }
            }
        }
        let matchers: Vec<_> = collectors.iter().map(|it| (it, meant_by(&it.reads))).collect();
        for log in logs.iter().filter(|log| log.first < log.next) {
            let mut named = matchers.iter().filter(|(_, matches)| matches(&log.name)).peekable();
            if named.peek().is_none() && is_meant(&log.name) && log.name.as_str() != retirement::CHANNEL {
                let text = "the pattern of no cursor matches it, so nothing would collect it";
                return Err(Error::new(ErrorKind::Config, text).of(&log.name));
            }
            for (Collector { cursor, reads }, _) in named {
                let position = positions.get(&(log.name.clone(), cursor.clone())).copied().flatten();
                let text = match position.filter(|position| position.log == log.id) {
                    Some(position) if position.offset == log.next => continue,
                    Some(position) => format!(
                        "the cursor {cursor} is at offset {}, and the channel ends at {}",
                        position.offset, log.next
                    ),
                    None if is_passed_over(&log.name, reads, groups.contains(cursor)) => continue,
                    None => format!("no collector has read it with the cursor {cursor}"),
                };
                return Err(Error::new(ErrorKind::TimedOut, text).of(&log.name));
            }
        }
        Ok(())
    }
}

/// Returns true if a channel matches a pattern, and is not read all the same.
fn is_passed_over(name: &ChannelName, pattern: &Pattern, is_group: bool) -> bool {
    name.as_str() == retirement::CHANNEL || (is_group && !Selection::Pattern(pattern.clone()).has_jobs(name))
}
