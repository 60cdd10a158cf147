//! Events of an export that do not end it.

use std::path::PathBuf;
use std::sync::Arc;

use netchan::ChannelName;

/// A file or a channel was not as expected. The export goes on.
///
/// The events about channels and connections come only from [`run`](super::run()).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The last run was killed, and what it had written after its saved position is removed. Those records are received again.
    #[non_exhaustive]
    Truncated {
        /// The output.
        path: PathBuf,
        /// How much is removed.
        bytes: u64,
        /// A file with these bytes, in case another program had added some.
        kept: Option<PathBuf>,
    },
    /// The last run was killed, and the output was edited since. Its last records may come twice.
    Edited(PathBuf),
    /// The last run was killed, and the output is new or empty. The old one may have some of the next records too.
    Rotated(PathBuf),
    /// The output of the last run is gone. A new one gets the records after the saved position.
    Missing(PathBuf),
    /// The output has content, and no position is saved. If an earlier run wrote that, records come twice.
    NotEmpty(PathBuf),
    /// Another export saves its position in this output, and may remove these records after a kill.
    Shared(PathBuf),
    /// The open output was replaced by another file, which may lack the last records.
    Replaced(PathBuf),
    /// The open output was deleted, and is created again.
    Deleted(PathBuf),
    /// The position file was deleted, and is created again.
    PositionDeleted(PathBuf),
    /// The position file belonged to output files, and is [taken over](super::Options::takes_over).
    TakenOver(PathBuf),
    /// Records are lost: there is a gap or a roll-back, or a node has retired with some. The output keeps what was rolled back.
    Loss(netchan::Error),
    /// One of several channels or nodes has failed. The others continue.
    Failed(netchan::Error),
    /// A node or a channel cannot be reached, and is tried again.
    Retrying(netchan::Error),
    /// A channel of the pattern was deleted, with any records that were not read yet.
    ChannelDeleted(ChannelName),
    /// The cursor was set to another position, where the export continues.
    CursorMoved(netchan::Error),
}

/// The callback that gets the events.
#[derive(Clone, Default, derive_more::Debug)]
pub(crate) struct Events(#[debug(skip)] Option<Arc<dyn Fn(Event) + Send + Sync>>);

impl Events {
    pub(super) fn new(listener: impl Fn(Event) + Send + Sync + 'static) -> Events {
        Events(Some(Arc::new(listener)))
    }

    pub(super) fn report(&self, event: Event) {
        if let Some(listener) = &self.0 {
            listener(event);
        }
    }
}
