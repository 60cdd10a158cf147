//! Commits to the cursors of several nodes. A node that is down does not hold up the others.

use std::collections::BTreeMap;

use netchan_proto::limits::PEER_TIMEOUT;
use netchan_proto::{Holder, Instant, NodeId, Position};

use super::HoldersCore;
use crate::client::pattern::ChannelPositions;
use crate::error::{Error, ErrorKind};
use crate::machine::Machine;
use crate::wake::lock;

/// A commit without an outcome.
#[derive(Debug)]
pub(super) struct Commit {
    began: Instant,
    /// The time at which the next unanswered node has been silent for too long.
    pub(super) until: Instant,
    /// With whether a cursor is to move there. If not, the commit only finds out whether one was taken or moved.
    unanswered: Vec<(Holder, bool)>,
    errors: Vec<Error>,
}

impl HoldersCore {
    pub(super) fn has_cursor(&self) -> bool {
        self.options.cursor.is_some() || self.trailing_cursor.is_some()
    }

    /// Moves the cursors of these logs; [`take_outcome`](Self::take_outcome) says when that is done. A node that is down gets its commit
    /// when it is back.
    pub fn commit(&mut self, positions: &ChannelPositions, now: Instant) {
        let mut commit =
            Commit { began: now, until: now.plus(PEER_TIMEOUT), unanswered: Vec::new(), errors: Vec::new() };
        let mut by_node = BTreeMap::<NodeId, ChannelPositions>::new();
        let logs = lock(&self.logs);
        for (channel, position) in positions.iter() {
            if let Some(node) = logs.read_at.get(&position.log) {
                by_node.entry(*node).or_default().set(channel.clone(), *position);
            }
        }
        for (node, place) in positions.places() {
            by_node.entry(node).or_default().set_place(node, Some(place));
        }
        let unread = logs
            .saved
            .entries()
            .filter(|(_, channel, position)| positions.get_in(channel, position.log).is_some());
        let behind =
            unread.filter_map(|(holder, ..)| holder).find(|holder| self.uncommitted.contains(&holder.node()));
        commit.errors.extend(behind.map(unreachable));
        drop(logs);
        for part in &mut self.parts {
            if let (Some(positions), Some(core)) = (by_node.get(&part.node()), &mut part.core) {
                commit.unanswered.push((part.listed.holder.clone(), !core.is_committed(positions)));
                core.commit(positions, now);
            }
        }
        self.commit = Some(commit);
    }

    /// The outcome of the last [`commit`](Self::commit), once. An error if the receiver has no cursor.
    pub fn take_outcome(&mut self) -> Option<Result<(), Error>> {
        if !self.has_cursor() {
            let error = Error::new(ErrorKind::Config, "this receiver has no cursor to commit to");
            return Some(Err(error.of(&self.options.pattern)));
        }
        let Some(Commit { began, until, unanswered, errors }) = &mut self.commit else { return Some(Ok(())) };
        *until = self.now.plus(PEER_TIMEOUT);
        unanswered.retain(|(holder, moves)| {
            let part = self.parts.iter_mut().find(|part| part.node() == holder.node());
            let Some((core, head, losses)) =
                part.and_then(|part| Some((part.core.as_mut()?, &mut part.head, part.losses)))
            else {
                errors.extend(moves.then(|| unreachable(holder)));
                return false;
            };
            // The answer may wait behind a window of records.
            let heard = core.connection().map_or(*began, |connection| connection.last_progress().max(*began));
            match core.take_outcome() {
                Some(Err(error)) if error.kind() == ErrorKind::CursorMoved => {
                    head.take_if(|head| {
                        let after =
                            head.before.map(|before| Position { offset: before.offset.plus(1), ..before });
                        core.position(&head.received.channel) != after
                    });
                    self.has_ended = false;
                    errors.push(error.of(holder));
                }
                Some(outcome) => errors.extend(outcome.err().map(|error| error.of(holder))),
                // The first loss may be that of an idle connection.
                None if losses < 2 && self.now.since(heard) < PEER_TIMEOUT => {
                    *until = heard.plus(PEER_TIMEOUT).min(*until);
                    return true;
                }
                None => errors.extend(moves.then(|| unreachable(holder))),
            }
            false
        });
        let errors = self.commit.take_if(|commit| commit.unanswered.is_empty())?.errors;
        let gravest = errors.into_iter().min_by_key(|error| match error.kind() {
            ErrorKind::CursorTaken => 0,
            ErrorKind::BeyondEnd => 2,
            ErrorKind::Unreachable => 3,
            _ => 1,
        });
        Some(gravest.map_or(Ok(()), Err))
    }
}

fn unreachable(holder: &Holder) -> Error {
    let text =
        "its cursors are not committed, since it cannot be reached; its last records may be received again";
    Error::new(ErrorKind::Unreachable, text).of(holder)
}
