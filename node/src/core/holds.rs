//! Lists the cursors that pattern cursors stand in for (NC-REM-021, NC-REM-024).

use std::collections::BTreeSet;

use netchan_proto::wire::{CursorInfo, CursorKey};
use netchan_proto::{ChannelName, Positions, Timestamp};

use super::node::NodeCore;
use crate::error::Error;

/// CURSORS with this name asks for them. Older nodes answer that it has no cursors.
pub(crate) const CHANNEL: &str = "netchan.holds";
/// The same for the cursors that have yet to be told of a deleted channel.
pub(crate) const UNTOLD: &str = "netchan.untold";

/// The first `limit` cursors after `after` that a pattern cursor is going to create in a visible channel. Blocks.
pub(crate) fn awaited_cursors(
    node: &NodeCore,
    after: Option<&CursorKey>,
    limit: usize,
    is_visible: impl Fn(&ChannelName) -> bool,
) -> Result<Vec<CursorInfo>, Error> {
    let Some(cursors) = node.store().map(|store| store.cursors()) else { return Ok(Vec::new()) };
    let holds = cursors.holds();
    let holds: Vec<_> = holds.iter().map(|(cursor, pattern)| (cursor, pattern.matcher())).collect();
    let is_held = |name: &ChannelName| {
        after.is_none_or(|after| *name >= after.channel)
            && is_visible(name)
            && holds.iter().any(|(_, matcher)| matcher.covers(name))
    };
    let logs = node.entries(None, usize::MAX, is_held)?;
    let keys = logs.iter().flatten().flat_map(|log| {
        let matching = holds.iter().filter(|(_, matcher)| matcher.covers(&log.name));
        let names: BTreeSet<_> = matching.map(|(cursor, _)| *cursor).collect();
        names.into_iter().map(|cursor| CursorKey { channel: log.name.clone(), cursor: cursor.clone() })
    });
    let awaited = keys.filter(|key| Some(key) > after && cursors.get(key).is_none());
    Ok(awaited.take(limit).map(describe).collect())
}

/// The first `limit` cursors after `after` that have yet to be told of the unread records of a visible, deleted channel.
pub(crate) fn untold_cursors(
    node: &NodeCore,
    after: Option<&CursorKey>,
    limit: usize,
    is_visible: impl Fn(&ChannelName) -> bool,
) -> Vec<CursorInfo> {
    let untold = node.store().map(|store| store.cursors().untold()).unwrap_or_default();
    let later = untold.into_iter().filter(|key| Some(key) > after && is_visible(&key.channel));
    later.take(limit).map(describe).collect()
}

fn describe(key: CursorKey) -> CursorInfo {
    let never = Timestamp(0);
    CursorInfo { key, generation: 0, taken: 0, created: never, moved: never, position: Positions::default() }
}
