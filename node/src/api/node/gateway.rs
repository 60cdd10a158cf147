//! The methods for programs that serve a node's channels by another protocol.

use netchan_proto::wire::{CursorCommit, CursorInfo, Note, Reply, Request};
use std::time::Duration;

use netchan_proto::{ChannelName, LogInfo, Permissions, ProducerId, Rights, Settings, Token};
use netchan_store::Store;

use super::Node;
use crate::api::time_limit::RunInTime;
use crate::core::tokens::Tokens;
use crate::driver::Runtime;
use crate::error::{Error, ErrorKind};
use crate::server::gateway::Gateway;

impl<Rt: Runtime> Node<Rt> {
    /// Returns the rights that this node gives a client with this token now, or `None` if it refuses the client. A node without
    /// tokens gives all rights to any client that you ask about, unless it [requires certificates](crate::NodeBuilder::tls_authorities).
    /// Tokens are compared in constant time.
    pub fn rights(&self, token: Option<&[u8]>) -> Option<Rights> {
        let (tokens, _) = self.0.node().tokens().get();
        if !self.0.knows_its_peers(&tokens) {
            return Some(Permissions::ALL.into());
        }
        tokens.rights_of_bearer(&Token::new(token?).ok()?)
    }

    /// Like [`set_tokens`](Self::set_tokens), but if that fails, the tokens that `tokens` lacks are revoked all the same.
    ///
    /// # Errors
    /// As `set_tokens`.
    #[doc(hidden)]
    pub fn set_tokens_or_revoke(&self, tokens: Tokens) -> Result<(), Error> {
        self.0.replace_or_revoke_tokens(tokens)
    }

    /// Returns true if the node has a bucket, which it cannot use while another program holds the data directory.
    #[doc(hidden)]
    pub fn bucket_waits(&self) -> bool {
        self.0.settings.bucket.is_some() && !self.0.node().has_directory()
    }

    /// Returns true once a shutdown has begun. A worker that ends then may have left jobs.
    #[doc(hidden)]
    pub fn is_shutting_down(&self) -> bool {
        self.0.is_draining()
    }

    /// A number that grows while the node writes to its disk or its bucket. It tells a slow shutdown from one that hangs.
    #[doc(hidden)]
    pub fn storage_progress(&self) -> u64 {
        let node = self.0.node();
        let uploaded = node.bucket_status().map_or(0, |status| status.uploaded_bytes);
        node.store().map_or(0, Store::disk_operations) + uploaded
    }

    /// The time for which a write or sync has been waiting, if the disk counts as stalled.
    #[doc(hidden)]
    pub fn disk_stall(&self) -> Option<Duration> {
        self.0.node().store()?.disk_stall()
    }

    /// This node's own channels that can be described without their recovery, and without a wait for another use of them.
    ///
    /// # Errors
    /// Fails if the runtime is shutting down.
    ///
    /// # Cancel safety
    /// Cancel safe.
    #[doc(hidden)]
    pub fn ready_channels(&self) -> Rt::Output<Result<Vec<LogInfo>, Error>> {
        let node = self.0.node();
        Rt::try_run(Rt::spawn_blocking(move || node.store().map(Store::list_ready).unwrap_or_default()))
    }

    /// Direct access to the logs, while this node serves them itself.
    #[doc(hidden)]
    pub fn gateway(&self) -> Option<Gateway> {
        Gateway::new(self.0.node())
    }

    /// Returns a listed cursor of this machine as its receiver would get it, if it was restored. It asks with a commit that changes
    /// nothing (NC-CUR-045), since taking the cursor would end its receiver.
    ///
    /// # Errors
    /// [`ErrorKind::BeyondEnd`] if it is not restored; [`ErrorKind::NoCursor`] if it has no position; those of any commit.
    ///
    /// # Cancel safety
    /// Cancel safe.
    #[doc(hidden)]
    pub fn restored_cursor(&self, listed: &CursorInfo) -> Rt::Output<Result<CursorInfo, Error>> {
        let request = listed.position.only().map(|position| {
            let position = position.restored().into();
            let commit = CursorCommit { key: listed.key.clone(), generation: listed.generation, position };
            (None, Request::CursorCommit(commit))
        });
        let request = request.ok_or_else(|| Error::new(ErrorKind::NoCursor, "the cursor has no position"));
        self.request(request, |reply| match reply {
            Reply::Cursor(info) => Ok(info),
            reply => Err(reply),
        })
    }

    /// Gives each channel of this node that never had an expiry the one that `decode` finds in a producer's note.
    ///
    /// # Errors
    /// As [`own_notes`](Self::own_notes), and errors of the disk.
    ///
    /// # Cancel safety
    /// Cancel safe.
    #[doc(hidden)]
    pub fn import_expiry(
        &self,
        producer: ProducerId,
        decode: fn(&Note) -> Option<Settings>,
    ) -> Rt::Output<Result<(), Error>> {
        let node = self.0.node();
        let import = move || {
            let store = node.served_store().ok_or_else(no_directory)?;
            let notes = store.state().notes_of(producer);
            // A program that serves the channels is no visitor.
            store.apply_time_limits();
            Ok(store.import_expiry(|log| decode(notes.get(&log)?))?)
        };
        Rt::try_run(async move { Rt::spawn_blocking(import).await? })
    }

    /// Lists the channels of this node's own data directory in which a producer has a note. If that producer's last append had a
    /// note, this may be the one before, or an empty one. [`Sender::producer`](crate::Sender::producer) is exact.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if the node does not hold a data directory.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn own_notes(&self, producer: ProducerId) -> Rt::Output<Result<Vec<(ChannelName, Note)>, Error>> {
        let node = self.0.node();
        let list = move || {
            let store = node.served_store().ok_or_else(no_directory)?;
            let mut notes = store.state().notes_of(producer);
            Ok(store
                .names()
                .into_iter()
                .filter_map(|(log, name)| Some((name, notes.remove(&log)?)))
                .collect())
        };
        Rt::try_run(async move { Rt::spawn_blocking(list).await? })
    }
}

fn no_directory() -> Error {
    Error::new(ErrorKind::Config, "this node holds no data directory")
}
