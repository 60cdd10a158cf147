//! Handlers of CURSOR_TAKE, CURSOR_COMMIT and CURSOR_SET.
//!
//! Owns where a new cursor begins, and how errors are reported. The rules for moving a cursor are the store's.

use netchan_proto::wire::{CursorCommit, CursorInfo, CursorSet, CursorTake, ErrorFrame};
use netchan_proto::{ChannelName, Positions, Timestamp};
use netchan_store::{CursorError, Log, LogError, Store, StoreError};

use super::error_frame::error_frame;

/// Takes a cursor over, and creates it if the peer asked for that and there is none.
pub(super) fn take(
    store: &Store,
    take: &CursorTake,
    by_pattern: bool,
    now: Timestamp,
) -> Result<CursorInfo, ErrorFrame> {
    let (cursors, key) = (store.cursors(), &take.key);
    let mine = (take.mine != 0).then_some(take.mine);
    let taken = match cursors.take(key, mine, None, now) {
        Err(CursorError::NoCursor(_)) if take.make && mine.is_none() => {
            let position = match store.open_existing(&key.channel).map_err(error_frame)? {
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

/// Commits a position.
pub(super) fn commit(store: &Store, commit: &CursorCommit, now: Timestamp) -> Result<CursorInfo, ErrorFrame> {
    let CursorCommit { key, generation, position } = commit;
    let log = existing(store, &key.channel)?;
    match store.cursors().commit(&log, key, *generation, position, now) {
        // A log that has failed does not grow. Once it is opened again, it may have the committed records.
        Err(CursorError::Log(LogError::BeyondEnd { .. })) if log.poisoned().is_some() => {
            Err(error_frame(LogError::Poisoned { why: log.poisoned().unwrap_or_default() }))
        }
        committed => committed.map_err(cursor_error_frame),
    }
}

/// Moves a cursor to any position.
pub(super) fn set(store: &Store, set: &CursorSet, now: Timestamp) -> Result<CursorInfo, ErrorFrame> {
    let cursors = store.cursors();
    let log = existing(store, &set.key.channel)?;
    let position = cursors.resolve(&log, &set.start).map_err(|error| cursor_error_frame(error.into()))?;
    cursors.set(&set.key, &position, set.make, now).map_err(cursor_error_frame)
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
