//! Takes the data directory, and returns it.
//!
//! There is one rule: a shared node that is no standby and has no bucket only borrows the directory, and returns it when a standby
//! waits. Its handles then reconnect as after any change of the holder, and its port passes connections on.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

use netchan_proto::Instant;

use super::listening::TrustedListener;
use super::{POLL_PAUSE, Settings, Stage, was_shut_down};
use crate::core::held::{self, Holder};
use crate::core::location::{self, Location};
use crate::core::node::NodeCore;
use crate::driver::waiting::pause;
use crate::driver::{NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::wake::lock;

/// How long a new node waits for a dropped one of this program to close the same data directory, and how often it looks.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(10);
const CLOSING_PAUSE: Duration = Duration::from_millis(2);
/// How often a borrower looks for a standby. That is only a locked file, which wakes nobody.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// How long connections may take to finish before a return. With [`GIVE_WAY_TIME`], it stays below the time that requests wait.
const DRAIN_TIME: Duration = Duration::from_secs(1);
/// How long a free directory is left to the standby (NC-DSK-115). Nothing is served meanwhile, and the standby may be suspended.
const GIVE_WAY_TIME: Duration = Duration::from_secs(2);
/// How long a borrower keeps the directory after the standby has failed to take it. The time doubles with each try.
const MIN_BACKOFF: Duration = Duration::from_secs(15);
const MAX_BACKOFF: Duration = Duration::from_secs(600);

/// This node's attempts to leave the directory to the standby that waits now.
#[derive(Debug, Default)]
pub(super) struct Offers {
    last: Option<Instant>,
    backoff: Duration,
}

impl Settings {
    pub(crate) fn borrows(&self) -> bool {
        self.shared && !self.standby && self.bucket.is_none()
    }
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// Holds the data directory, or finds that another program does and may. Waits for a node of this program that
    /// was dropped and is still writing.
    pub(super) async fn open_directory(self: &Arc<Self>, dir: &Path) -> Result<(), Error> {
        let until = self.now().plus(CLOSING_TIMEOUT);
        while self.find().await?.is_some() && !self.settings.shared {
            let path = dir.to_owned();
            let what = match Rt::spawn_blocking(move || held::holder(&path)).await? {
                Holder::Closing if self.now() < until => {
                    self.pause(CLOSING_PAUSE).await;
                    continue;
                }
                Holder::OtherProgram => "another program holds this data directory",
                Holder::ThisProgram | Holder::Closing => {
                    "this program still holds this data directory: drop the earlier Node and all its senders and \
                     receivers, or call its shutdown(), which closes the directory for all of them"
                }
            };
            return Err(Error::new(ErrorKind::Locked, what).about(dir.display()));
        }
        Ok(())
    }

    /// The socket of the program that holds the data directory, or `None` if this one does.
    pub(in crate::driver) async fn find(self: &Arc<Self>) -> Result<Option<PathBuf>, Error> {
        while !self.is_closing() {
            if self.keeps_directory() {
                return Ok(None);
            }
            let (runtime, dir) = (Arc::clone(self), self.data_dir()?.to_path_buf());
            match Rt::spawn_blocking(move || runtime.take_directory(&dir)).await?? {
                Poll::Ready(socket) => return Ok(socket),
                Poll::Pending => self.pause(POLL_PAUSE).await,
            }
        }
        Err(was_shut_down())
    }

    /// See [`Node::check_directory`](crate::Node::check_directory).
    pub(crate) async fn check_directory(&self) -> Result<(), Error> {
        let Some(store) = self.node().store().cloned() else { return Ok(()) };
        let checked = Rt::spawn_blocking(move || store.check_owner()).await?;
        checked.map_err(|error| Error::new(ErrorKind::Locked, error.to_string()))
    }

    /// Returns true if this program has the directory, and is not just returning it.
    pub(super) fn keeps_directory(&self) -> bool {
        !self.loan.is_returning() && self.node().has_directory()
    }

    /// Tries to hold the data directory, one thread at a time. Pending while that changes hands. Blocks.
    fn take_directory(self: &Arc<Self>, dir: &Path) -> Result<Poll<Option<PathBuf>>, Error> {
        let _turn = lock(&self.finding);
        if self.is_closing() || self.loan.is_returning() {
            return Ok(Poll::Pending);
        }
        if self.node().has_directory() {
            return Ok(Poll::Ready(None));
        }
        if self.settings.guest {
            return Ok(Poll::Ready(Some(location::socket_path(dir))));
        }
        if let Some(bucket) = &self.settings.bucket {
            return Ok(Poll::Ready(
                (!self.take_for_bucket(dir, bucket)?).then(|| location::socket_path(dir)),
            ));
        }
        let is_wanted = !self.settings.standby && self.is_wanted();
        let offered = lock(&self.offers).last.map_or(Duration::MAX, |at| self.now().since(at));
        if offered < GIVE_WAY_TIME {
            return Ok(Poll::Pending);
        }
        let open = if self.settings.only_reads { location::find_for_reading } else { Rt::open_directory };
        let store = match open(dir, self.settings.store.clone())? {
            Location::Socket(socket) => return Ok(Poll::Ready(Some(socket))),
            // Only opening tells that the directory is free.
            Location::Owned(store) if is_wanted && offered >= MIN_BACKOFF => {
                store.close();
                lock(&self.offers).last = Some(self.now());
                return Ok(Poll::Pending);
            }
            Location::Owned(store) => store,
        };
        // The socket may be that of a writer on another machine.
        let is_onlooker = self.settings.only_reads && store.is_read_only();
        let listeners = || if is_onlooker { Ok(Vec::new()) } else { self.listeners(dir) };
        let prepared = self.new_node(Some(store.clone())).and_then(|node| Ok((node, listeners()?)));
        let (node, listeners) = prepared.inspect_err(|_| store.close())?;
        self.replace_node(&node);
        self.begin_holding(dir, listeners);
        if self.stage() == Stage::Running {
            self.join_cluster(&node)?;
        }
        Ok(Poll::Ready(None))
    }

    pub(super) fn begin_holding(self: &Arc<Self>, dir: &Path, listeners: Vec<TrustedListener<Rt>>) {
        *lock(&self.holding) = Some(held::hold(dir));
        // Only now that the port is bound: a borrower takes its own back as soon as no standby waits.
        if lock(&self.standing_by).take().is_some() {
            self.listen_when_free();
        }
        listeners.into_iter().for_each(|listener| self.accept(listener));
        if self.settings.borrows() {
            self.spawn_until_shutdown(return_when_wanted(Arc::downgrade(self)));
        }
    }

    /// Returns true if a standby waits. Otherwise it forgets the offers, since the next standby is another one. Blocks.
    fn is_wanted(&self) -> bool {
        let is_wanted = self.node().standby().is_waiting();
        if !is_wanted {
            *lock(&self.offers) = Offers::default();
        }
        is_wanted
    }

    /// Blocks.
    fn is_return_due(&self) -> bool {
        let is_time =
            |Offers { last, backoff }: &Offers| last.is_none_or(|at| self.now().since(at) >= *backoff);
        // Closing the store would lose the records that wait for space.
        self.is_wanted()
            && is_time(&lock(&self.offers))
            && self.node().store().is_some_and(|store| !store.is_stalled())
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
        let _turn = lock(&self.finding);
        if self.is_closing() {
            return Ok(());
        }
        let node = self.new_node(None)?;
        held::release(self.data_dir()?);
        let closed = holder.close().inspect_err(|error| drop(self.lost_at_return.set(error.clone())));
        let mut offers = lock(&self.offers);
        *offers =
            Offers { last: Some(self.now()), backoff: (offers.backoff * 2).clamp(MIN_BACKOFF, MAX_BACKOFF) };
        drop(offers);
        self.replace_node(&node);
        self.loan.end_return();
        // The id belongs to the directory, so a member goes on under another one.
        closed.and(self.join_cluster(&node))
    }
}

/// The task holds its node only for moments, so that dropping the node ends it.
async fn return_when_wanted<Rt: Runtime>(runtime: Weak<NodeRuntime<Rt>>) {
    while let Some(timer) = runtime.upgrade().map(|runtime| runtime.runtime.timer()) {
        pause(timer, LOOK_INTERVAL).await;
        let looking = Weak::clone(&runtime);
        let due =
            Rt::spawn_blocking(move || looking.upgrade().filter(|runtime| runtime.is_return_due())).await;
        let Ok(Some(runtime)) = due else { continue };
        // A busy program keeps the directory for many short moments, so one try might always miss.
        let begin = || runtime.stage() == Stage::Running && runtime.loan.begin_return();
        if runtime.poll_until(runtime.now().plus(LOOK_INTERVAL), begin).await {
            if let Err(error) = runtime.return_directory().await {
                tracing::error!(%error, "returning the data directory has failed");
            }
            return;
        }
    }
}
