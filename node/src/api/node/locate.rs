//! The methods of a node that find a channel.

use std::sync::Arc;

use netchan_proto::{CursorName, LogId, Position};

use super::Node;
use crate::api::time_limit::RunInTime;
use crate::client::locate::ByName;
use crate::driver::route::Destination;
use crate::driver::{Located, Runtime};
use crate::error::Error;
#[cfg(doc)]
use crate::error::ErrorKind;
use crate::target::Target;

impl<Rt: Runtime> Node<Rt> {
    /// Finds the channel that a [receiver](Self::receiver) of `target` would read, and creates nothing. For a name alone, that is
    /// this machine's channel, or else that of the member of the cluster with the lowest id.
    ///
    /// Requests such as [`info`](Self::info) and [`delete`](Self::delete) never search. Give them [`Located::target`].
    ///
    /// # Errors
    /// [`ErrorKind::NoChannel`] if no member says within a second that it has the channel, or within three in a
    /// local network; [`ErrorKind::Unreachable`] if the cluster or the holder cannot be asked; [`ErrorKind::Target`] for an invalid target.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn locate(&self, target: impl AsRef<str>) -> Rt::Output<Result<Located, Error>> {
        self.locate_with(target.as_ref(), None, None)
    }

    /// Like [`locate`](Self::locate), for a receiver with this cursor or a worker of this group. Of several other members, it finds the
    /// one that has had the cursor for longest. The cursor need not exist.
    ///
    /// # Errors
    /// Those of [`locate`](Self::locate). It also fails if a holder does not answer and no other has the cursor.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn locate_cursor(
        &self,
        target: impl AsRef<str>,
        cursor: impl AsRef<str>,
    ) -> Rt::Output<Result<Located, Error>> {
        self.locate_with(target.as_ref(), Some(cursor.as_ref()), None)
    }

    /// Like [`locate`](Self::locate), for a receiver that resumes at `position`. It finds the member with that log, even if this machine
    /// has the name too. For a position in a partition, name that partition. If the channel was created again, [`Located::log`]
    /// differs from the position's.
    ///
    /// # Errors
    /// Those of [`locate`](Self::locate). If the log is not found, it also fails when a holder does not answer, and with
    /// [`ErrorKind::OtherLog`] when a member is gone.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn locate_position(
        &self,
        target: impl AsRef<str>,
        position: Position,
    ) -> Rt::Output<Result<Located, Error>> {
        self.locate_with(target.as_ref(), None, Some(position.log))
    }

    fn locate_with(
        &self,
        target: &str,
        cursor: Option<&str>,
        log: Option<LogId>,
    ) -> Rt::Output<Result<Located, Error>> {
        let (runtime, text) = (Arc::clone(&self.0), Arc::<str>::from(target));
        let cursor = cursor.map(CursorName::new).transpose();
        Rt::try_run(async move {
            let Target { remote, name } = Target::parse(&text)?;
            let wanted = ByName { cursor: cursor?, log, ..ByName::new(name) };
            Destination { runtime, text, remote, streams: None }.locate(wanted).await
        })
    }
}
