//! Takes the data directory and returns it, as [`Custody`](crate::core::custody::Custody) decides.
//!
//! A store is opened before the custody says that the node has it, and closed after the custody says that it is being returned. Both
//! happen within one turn, so the next thread that gets the turn finds the store and the custody in agreement.
//!
//! After a return the node's handles reconnect as after any change of the holder, and its port passes connections on.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::task::{Poll, ready};
use std::time::Duration;

use netchan_store::Store;

use super::listening::TrustedListener;
use super::{POLL_PAUSE, Settings, Stage, repeat, was_shut_down};
use crate::core::custody::{self, Look, Role, Seek, Taken};
use crate::core::held;
use crate::core::location::{self, Location};
use crate::core::node::NodeCore;
use crate::driver::{NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::wake::lock;

/// A node that starts tries the directory this often. A dropped node closes it within milliseconds, and the program waits meanwhile.
const START_PAUSE: Duration = Duration::from_millis(2);
/// A node looks this often for a standby or for the end of the holder, since a locked file wakes nobody. Each look wakes an idle program.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// Connections may take this long to finish before a return. With the time that is left to the standby, it stays below the time that
/// requests wait.
const DRAIN_TIME: Duration = Duration::from_secs(1);
/// A node that has failed to take over tries again after this time. Each try locks the directory, and may recover it.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);

impl Settings {
    pub(super) fn role(&self) -> Role {
        match self {
            Settings { guest: true, .. } => Role::Guest,
            Settings { bucket: Some(_), .. } => Role::Bucket,
            Settings { standby: true, .. } => Role::Standby,
            Settings { shared: true, .. } => Role::Borrower,
            _ => Role::Exclusive,
        }
    }

    pub(crate) fn borrows(&self) -> bool {
        self.role() == Role::Borrower
    }

    /// Returns true if the node was told to listen, and passes connections on for as long as another program holds the directory.
    pub(in crate::driver) fn may_only_relay(&self) -> bool {
        self.must_listen && self.role().may_relay()
    }

    /// Returns true if the node is a member under a temporary id only while it passes connections on. A borrower stays one when it has
    /// returned the directory, and a node that joins at once may never listen.
    pub(super) fn joins_as_relay(&self) -> bool {
        self.role() == Role::Standby && self.joining.as_holder
    }

    /// Returns true if the node serves peers or a bucket, and so needs the directory even while it has no handle. A standby's
    /// program asks for the directory itself.
    pub(super) fn takes_over_unasked(&self) -> bool {
        self.shared && !self.guest && !self.standby && (self.must_listen || self.bucket.is_some())
    }
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// Holds the data directory, or finds that another program does and may. Waits for a node of this program that
    /// was dropped and is still writing.
    pub(super) async fn open_directory(self: &Arc<Self>) -> Result<(), Error> {
        let began = self.now();
        let attempt = move |runtime: Arc<Self>| {
            if ready!(runtime.take_directory()?).is_none() || runtime.settings.shared {
                return Poll::Ready(Ok(()));
            }
            let dir = runtime.data_dir()?;
            match custody::refusal(held::holder(dir), runtime.now().since(began)) {
                Some(what) => Poll::Ready(Err(Error::new(ErrorKind::Locked, what).about(dir.display()))),
                None => Poll::Pending,
            }
        };
        repeat(Arc::downgrade(self), Duration::ZERO, START_PAUSE, attempt).await?
    }

    /// The socket of the program that holds the data directory, or `None` if this one does.
    pub(in crate::driver) async fn find(self: &Arc<Self>) -> Result<Option<PathBuf>, Error> {
        // These answers must not wait for the turn, which is taken for as long as a bucket is away.
        if self.is_closing() {
            return Err(was_shut_down());
        }
        if self.keeps_directory() {
            return Ok(None);
        }
        self.data_dir()?;
        let attempt = |runtime: Arc<Self>| runtime.take_directory()?.map(Ok);
        repeat(Arc::downgrade(self), Duration::ZERO, POLL_PAUSE, attempt).await?
    }

    /// Has a task take the directory when its holder ends.
    pub(super) fn take_over_later(self: &Arc<Self>) {
        if !self.keeps_directory() {
            self.spawn_until_shutdown(take_when_free(Arc::downgrade(self)));
        }
    }

    /// See [`Node::check_directory`](crate::Node::check_directory).
    pub(crate) async fn check_directory(&self) -> Result<(), Error> {
        let Some(store) = self.node().store().cloned() else { return Ok(()) };
        let checked = Rt::spawn_blocking(move || store.check_owner()).await?;
        checked.map_err(|error| Error::new(ErrorKind::Locked, error.to_string()))
    }

    /// Returns true if this program has the directory, and is not just returning it.
    pub(super) fn keeps_directory(&self) -> bool {
        self.directory.custody(|custody| custody.keeps_directory())
    }

    /// Tries to hold the data directory, and returns the holder's socket if that fails. Pending while it changes hands. Blocks.
    fn take_directory(self: &Arc<Self>) -> Result<Poll<Option<PathBuf>>, Error> {
        let _turn = lock(&self.directory.turn);
        let (dir, role) = (self.data_dir()?, self.settings.role());
        let standby_waits = role.gives_way() && self.node().standby().is_waiting();
        let (now, is_closing) = (self.now(), self.is_closing());
        let action = self.directory.custody(|custody| custody.seek(role, now, standby_waits, is_closing));
        let open = if self.settings.only_reads { location::find_for_reading } else { Rt::open_directory };
        Ok(Poll::Ready(match action {
            Seek::Fail => return Err(was_shut_down()),
            Seek::Wait => return Ok(Poll::Pending),
            Seek::Serve => None,
            Seek::Connect => Some(location::socket_path(dir)),
            Seek::StartReplica => (!self.take_for_bucket(dir)?).then(|| location::socket_path(dir)),
            Seek::Open | Seek::Probe => match open(dir, self.settings.store.clone())? {
                Location::Socket(socket) => Some(socket),
                Location::Owned(store) if action == Seek::Probe => {
                    store.close();
                    let now = self.now();
                    self.directory.custody(|custody| custody.gave_way(now));
                    return Ok(Poll::Pending);
                }
                Location::Owned(store) => self.serve_store(dir, &store).map(|()| None)?,
            },
        }))
    }

    /// Serves a store that was just opened, or closes it again. Blocks; the caller has the turn.
    fn serve_store(self: &Arc<Self>, dir: &Path, store: &Store) -> Result<(), Error> {
        // The socket may be that of a writer on another machine.
        let is_onlooker = self.settings.only_reads && store.is_read_only();
        let listeners = || if is_onlooker { Ok(Vec::new()) } else { self.listeners(dir) };
        let prepared = self.new_node(Some(store.clone())).and_then(|node| Ok((node, listeners()?)));
        let (node, listeners) = prepared.inspect_err(|_| store.close())?;
        self.replace_node(&node);
        self.begin_holding(dir, listeners);
        if self.stage() == Stage::Running { self.join_cluster(&node) } else { Ok(()) }
    }

    /// Reports that the directory is taken, and accepts connections. Blocks; the caller has the turn.
    pub(super) fn begin_holding(self: &Arc<Self>, dir: &Path, listeners: Vec<TrustedListener<Rt>>) {
        held::hold(dir, &self.directory);
        let action = self.directory.custody(|custody| custody.taken(self.settings.role()));
        // A return ends the task of the socket, so that task must exist before one can begin.
        listeners.into_iter().for_each(|listener| self.accept(listener));
        match action {
            Taken::Keep => {}
            Taken::Succeed(claim) => {
                drop(claim);
                self.listen_when_free();
            }
            Taken::Watch => self.spawn_until_shutdown(return_when_wanted(Arc::downgrade(self))),
        }
    }

    /// Becomes the standby of the data directory, unless there is one. Blocks.
    pub(super) fn claim_directory(&self) {
        let (_turn, node) = (lock(&self.directory.turn), self.node());
        if !self.directory.custody(|custody| custody.may_claim()) {
            return;
        }
        match node.standby().claim(&self.settings.defaults) {
            Ok(Some(claim)) => self.directory.custody(|custody| custody.claimed(claim)),
            Ok(None) => {}
            // On a full disk it serves all the same, and tries again with the next call.
            Err(error) => tracing::debug!(%error, "cannot become the standby"),
        }
    }

    /// Blocks.
    fn is_return_due(&self) -> bool {
        let node = self.node();
        let (standby_waits, now) = (node.standby().is_waiting(), self.now());
        match self.directory.custody(|custody| custody.look(now, standby_waits)) {
            Look::Keep => false,
            Look::ReturnUnlessStalled => node.store().is_some_and(|store| !store.is_stalled()),
        }
    }

    /// Carries out a return that has begun.
    async fn return_directory(self: Arc<Self>) -> Result<(), Error> {
        tracing::info!("giving the data directory to the node that waits for it");
        let node = self.node();
        node.shut_down(DRAIN_TIME);
        // The standby binds the socket, and perhaps the same port, as soon as it has the lock.
        self.spare_port.lend();
        self.socket_task.end(self.now(), self.runtime.timer()).await;
        let is_quiet = || node.connections().is_zero() && self.spare_port.listeners.is_zero();
        self.poll_until(self.now().plus(DRAIN_TIME), is_quiet).await;
        Rt::spawn_blocking(move || self.release(&node)).await?
    }

    /// Closes the store of `holder`, and goes on without one. Blocks.
    fn release(self: &Arc<Self>, holder: &NodeCore) -> Result<(), Error> {
        let _turn = lock(&self.directory.turn);
        let is_closing = self.is_closing();
        if !self.directory.custody(|custody| custody.may_release(is_closing)) {
            return Ok(());
        }
        let node = self.new_node(None)?;
        held::release(self.data_dir()?);
        let closed = holder.close().inspect_err(|error| drop(self.lost_at_return.set(error.clone())));
        let now = self.now();
        self.replace_node(&node);
        self.directory.custody(|custody| custody.returned(now));
        // The id belongs to the directory, so a member goes on under another one.
        closed.and(self.join_cluster(&node))
    }
}

/// Ends once the node has had the directory. By then it listens, and each peer makes it look for the holder.
async fn take_when_free<Rt: Runtime>(weak: Weak<NodeRuntime<Rt>>) {
    let attempt = |runtime: Arc<NodeRuntime<Rt>>| match runtime.stage() {
        Stage::Running => match ready!(runtime.take_directory()?) {
            Some(_holder) => {
                runtime.retry_port()?;
                Poll::Pending
            }
            None => Poll::Ready(Ok::<(), Error>(())),
        },
        _ => Poll::Ready(Ok(())),
    };
    let mut delay = LOOK_INTERVAL;
    while let Ok(Err(error)) = repeat(weak.clone(), delay, LOOK_INTERVAL, attempt).await {
        // The node with the bucket may be restarting, and this one has no bucket to take its place.
        if error.kind() != ErrorKind::NeedsBucket {
            tracing::warn!(%error, "cannot take over the data directory or the port; retrying");
        }
        delay = FAILURE_PAUSE;
    }
}

/// The task holds its node only for moments, so that dropping the node ends it.
async fn return_when_wanted<Rt: Runtime>(weak: Weak<NodeRuntime<Rt>>) {
    let look = |runtime: Arc<NodeRuntime<Rt>>| match runtime.is_return_due() {
        true => Poll::Ready(runtime),
        false => Poll::Pending,
    };
    while weak.strong_count() > 0 {
        let Ok(runtime) = repeat(weak.clone(), LOOK_INTERVAL, LOOK_INTERVAL, look).await else { continue };
        // A busy program keeps the directory for many short moments, so one try might always miss.
        let begin = || runtime.directory.begin_return(runtime.stage() != Stage::Running);
        if runtime.poll_until(runtime.now().plus(LOOK_INTERVAL), begin).await {
            if let Err(error) = runtime.return_directory().await {
                tracing::error!(%error, "returning the data directory has failed");
            }
            return;
        }
    }
}
