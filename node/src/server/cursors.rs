//! Handlers of CURSOR_TAKE, CURSOR_COMMIT and CURSOR_SET.
//!
//! Owns where a new cursor begins, and how errors are reported. The rules for moving a cursor are the store's.

use netchan_proto::wire::{
    CursorCommit, CursorInfo, CursorKey, CursorSet, CursorTake, ErrorFrame, Reply, Request, StreamId,
};
use netchan_proto::{ChannelName, Positions, Start, Timestamp};
use netchan_store::{CursorError, Cursors, Log, LogError, Store, StoreError};

use super::error_frame::{error_frame, stopping};
use super::job_result::JobResult;
use super::shared::Shared;
use crate::core::node::NodeCore;

#[derive(Debug)]
enum Change {
    Take { take: CursorTake, by_pattern: bool },
    Commit(CursorCommit),
    Set(CursorSet),
}

/// The requests that have arrived together. They wait for one sync.
#[derive(Debug, Default)]
pub(super) struct CursorChanges(Vec<(StreamId, Change)>);

impl CursorChanges {
    /// Adds a request, or returns it if it is of another kind.
    pub(super) fn add(&mut self, stream: StreamId, request: Request, by_pattern: bool) -> Option<Request> {
        let change = match request {
            Request::CursorTake(take) => Change::Take { take, by_pattern },
            Request::CursorCommit(commit) => Change::Commit(commit),
            Request::CursorSet(set) => Change::Set(set),
            other => return Some(other),
        };
        self.0.push((stream, change));
        None
    }

    /// Starts a job that handles the requests so far.
    pub(super) fn start(&mut self, shared: &mut Shared) {
        if self.0.is_empty() {
            return;
        }
        let (node, changes) = (shared.node.clone(), std::mem::take(self));
        shared.jobs.push_shared(changes.refused(), move || changes.handle(&node));
    }

    fn refused(&self) -> JobResult {
        JobResult::Replies(self.0.iter().map(|(stream, _)| (*stream, Err(stopping()))).collect())
    }

    fn handle(self, node: &NodeCore) -> JobResult {
        let Some(store) = node.store() else { return self.refused() };
        let mut outcomes = Vec::new();
        let synced = store.cursors().with_one_sync(|cursors| {
            outcomes.extend(self.0.iter().map(|(_, change)| match change {
                Change::Take { take: asked, by_pattern } => {
                    take(store, cursors, asked, *by_pattern, node.clock())
                }
                Change::Commit(asked) => commit(store, cursors, asked, node.clock()),
                Change::Set(asked) => set(store, cursors, asked, node.clock()),
            }));
        });
        let reply = |change: Change, cursor: CursorInfo| {
            synced.clone().map_err(cursor_error_frame)?;
            if matches!(change, Change::Set(_)) {
                node.groups().restart(&cursor.key);
            }
            Ok(Reply::Cursor(cursor))
        };
        let changes = self.0.into_iter().zip(outcomes);
        JobResult::Replies(
            changes
                .map(|((stream, change), outcome)| (stream, outcome.and_then(|cursor| reply(change, cursor))))
                .collect(),
        )
    }
}

/// Takes a cursor over, and creates it if the peer asked for that and there is none.
fn take(
    store: &Store,
    cursors: &Cursors,
    take: &CursorTake,
    by_pattern: bool,
    now: Timestamp,
) -> Result<CursorInfo, ErrorFrame> {
    let key = &take.key;
    let mine = (take.mine != 0).then_some(take.mine);
    let taken = match cursors.take(key, mine, None, now) {
        Err(CursorError::NoCursor(_)) if take.make && mine.is_none() => {
            let position = match store.open_existing(&key.channel).map_err(error_frame)? {
                // A receiver by pattern finds the cursors of the partitions by itself.
                Some(_) if !by_pattern && let Some(earlier) = position_in_partitions(cursors, key) => earlier,
                Some(log) => {
                    let start = cursors.start_of_new(&log, &key.cursor, take.start, by_pattern);
                    cursors.resolve(&log, &start).map_err(|error| cursor_error_frame(error.into()))?
                }
                None if take.wait => Positions::default(),
                None => return Err(error_frame(StoreError::NoChannel { name: key.channel.clone() })),
            };
            cursors.take(key, None, Some(&position), now)
        }
        taken => taken,
    };
    taken.map_err(cursor_error_frame)
}

/// The position that a cursor of this name has in an earlier channel with partitions. A new cursor inherits it, so that its receiver
/// learns that the channel was created again (NC-CUR-040).
fn position_in_partitions(cursors: &Cursors, key: &CursorKey) -> Option<Positions> {
    let first = CursorKey { channel: key.channel.with_partition(0).ok()?, cursor: key.cursor.clone() };
    cursors.get(&first).map(|cursor| cursor.position).filter(|position| !position.is_empty())
}

/// Commits a position.
fn commit(
    store: &Store,
    cursors: &Cursors,
    commit: &CursorCommit,
    now: Timestamp,
) -> Result<CursorInfo, ErrorFrame> {
    let CursorCommit { key, generation, position } = commit;
    let log = existing(store, &key.channel)?;
    match cursors.commit(&log, key, *generation, position, now) {
        // A log that has failed does not grow. Once it is opened again, it may have the committed records.
        Err(CursorError::Log(LogError::BeyondEnd { .. })) if log.poisoned().is_some() => {
            Err(error_frame(LogError::Poisoned { why: log.poisoned().unwrap_or_default() }))
        }
        committed => committed.map_err(cursor_error_frame),
    }
}

/// Moves a cursor to any position.
fn set(store: &Store, cursors: &Cursors, set: &CursorSet, now: Timestamp) -> Result<CursorInfo, ErrorFrame> {
    let log = existing(store, &set.key.channel)?;
    let position = cursors.resolve(&log, &set.start).map_err(|error| cursor_error_frame(error.into()))?;
    let moved = match set.start {
        // Receivers of all releases commit a position this way, and operators choose an offset or a time.
        Start::Resume(_) => cursors.trail(&set.key, &position, set.make, now),
        _ => cursors.set(&set.key, &position, set.make, now),
    };
    moved.map_err(cursor_error_frame)
}

fn existing(store: &Store, name: &ChannelName) -> Result<Log, ErrorFrame> {
    let log = store.open_existing(name).map_err(error_frame)?;
    log.ok_or_else(|| error_frame(StoreError::NoChannel { name: name.clone() }))
}

/// The ERROR frame for a cursor's error, with the offset that it is about.
pub(super) fn cursor_error_frame(error: CursorError) -> ErrorFrame {
    let at = match &error {
        CursorError::Back { at } => Some(*at),
        CursorError::Log(LogError::BeyondEnd { end, .. }) => Some(*end),
        _ => None,
    };
    ErrorFrame { at, ..error_frame(error) }
}
