//! Events of a load that do not end it.

use std::time::Duration;

use netchan::{Error, Received};

use super::{Loaded, Resumed};

/// Something has happened in [`Loader::run`](super::Loader::run), which goes on.
#[derive(Debug)]
#[non_exhaustive]
pub enum Event<'a> {
    /// A transaction is committed.
    #[non_exhaustive]
    Loaded {
        /// Its records. There may be none.
        records: &'a [Received],
        /// The result for each of them.
        loaded: Loaded,
        /// An earlier event had these records as [held](super::Outcome::Held).
        were_held: bool,
    },
    /// Nothing has come for a second, for the first time since receiving began.
    CaughtUp,
    /// Records are lost: there is a gap or a roll-back, or a node has retired with some. The table keeps what was rolled back.
    Loss(Error),
    /// One of several channels or nodes has failed. The others continue.
    Failed(Error),
    /// An event of the connection.
    Connection(netchan::Event),
    /// The database was restored or deleted, or another loader has moved its position. Loading continues at that position.
    Moved(Resumed),
    /// Another program has had the database locked for so long. It comes about once a second.
    Locked(Duration),
    /// The database is no longer locked.
    Unlocked,
}
