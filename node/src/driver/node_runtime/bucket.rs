//! A node with a bucket: one task follows the role of its replica, and opens and closes the store.
//!
//! ```text
//! starting -> follower -> owner <-> cut off
//!    ^                      |          |
//!    +---- a new replica ---+-replaced-+      in backup mode the node goes on serving instead
//! ```
//!
//! The node has a new [`NodeCore`] for each replica, and another when the store is open. Connections ask theirs whether it is
//! [out of service](NodeCore::out_of_service), so nothing that they send depends on how soon this task runs.

use std::future::poll_fn;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::task::{Poll, Wake};
use std::time::Duration;

use netchan_store::StoreError;
use netchan_store::bucket::{BucketError, BucketRole, Replica};

use super::{repeat, was_shut_down};
use crate::core::node::NodeCore;
use crate::driver::tasks::Waiters;
use crate::driver::{NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::sync::Mutex;
use crate::wake::lock;

/// The least time for which a node that stops waits for a bucket that does not answer.
const PATIENCE: Duration = Duration::from_secs(5);
/// Pause while another program has locked the data directory, only to find that it needs the bucket.
const LOCKED_PAUSE: Duration = Duration::from_millis(50);

/// The progress of the task, for those that wait for it.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// `None` until the node is owner or follower for the first time. An error: it will never be the owner again.
    outcome: Mutex<Option<Result<(), Error>>>,
    waiters: Arc<Waiters>,
    replica: Mutex<Weak<Replica>>,
}

impl Progress {
    fn set(&self, outcome: Result<(), Error>) {
        *lock(&self.outcome) = Some(outcome);
        self.waiters.wake_by_ref();
    }

    /// Ends the waits for a role, and limits those for the bucket.
    pub(super) fn stop(&self, deadline: Duration) {
        let replica = lock(&self.replica).upgrade();
        replica.inspect(|replica| replica.give_up_after(deadline.max(PATIENCE)));
        self.waiters.wake_by_ref();
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.stop(Duration::ZERO);
    }
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// Takes the data directory for a replica, and listens. `false`: another program has it. Blocks; the caller has the turn.
    pub(super) fn take_for_bucket(self: &Arc<Self>, dir: &Path) -> Result<bool, Error> {
        let Some(replica) = self.start_replica()? else { return Ok(false) };
        let prepared = self.new_node(None).and_then(|node| Ok((node, self.listeners(dir)?)));
        let (node, listeners) = prepared.inspect_err(|_| {
            replica.give_up_after(PATIENCE);
            let _ = replica.close();
        })?;
        self.set_replica(node, &replica);
        self.begin_holding(dir, listeners);
        let runtime = Arc::downgrade(self);
        self.spawn_until_shutdown(async move {
            let Err(error) = supervise(&runtime, replica).await;
            runtime.upgrade().inspect(|runtime| runtime.bucket.set(Err(error)));
        });
        Ok(true)
    }

    fn set_replica(&self, node: NodeCore, replica: &Arc<Replica>) {
        *lock(&self.bucket.replica) = Arc::downgrade(replica);
        self.replace_node(&node.with_replica(Arc::clone(replica)));
    }

    /// Returns `None` if another program has the data directory. Blocks; the caller has the turn.
    fn start_replica(&self) -> Result<Option<Arc<Replica>>, Error> {
        let bucket = self.settings.bucket.as_ref().filter(|_| !self.is_closing());
        Rt::start_replica(self.data_dir()?, bucket.ok_or_else(was_shut_down)?)
    }

    /// Starts the next replica. Pending while another program has the data directory. Blocks.
    fn follow_again(self: Arc<Self>) -> Poll<Result<Arc<Replica>, Error>> {
        let _turn = lock(&self.directory.turn);
        let Some(replica) = self.start_replica()? else { return Poll::Pending };
        self.set_replica(self.new_node(None)?, &replica);
        Poll::Ready(Ok(replica))
    }

    /// Waits until a node whose replica has started is owner or follower. Shuts it down if it can be neither.
    pub(super) async fn wait_for_role(self: &Arc<Self>) -> Result<(), Error> {
        if self.node().replica().is_none() {
            return Ok(());
        }
        match self.wait_for(|| true).await {
            Err(error) if self.node().store().is_none() => {
                let _ = Arc::clone(self).shut_down(Duration::ZERO).await;
                Err(error)
            }
            _ => Ok(()),
        }
    }

    /// See [`Node::wait_until_owner`](crate::Node::wait_until_owner).
    pub(crate) async fn wait_until_owner(&self) -> Result<(), Error> {
        if self.settings.bucket.is_none() {
            return Err(Error::new(ErrorKind::Config, "this node has no bucket"));
        }
        self.wait_for(|| self.node().served_store().is_some()).await
    }

    async fn wait_for(&self, is_ready: impl Fn() -> bool) -> Result<(), Error> {
        poll_fn(|cx| {
            self.bucket.waiters.add(cx.waker());
            let outcome = lock(&self.bucket.outcome).clone();
            match outcome {
                Some(Err(error)) => Poll::Ready(Err(error)),
                _ if self.is_closing() => Poll::Ready(Err(was_shut_down())),
                Some(Ok(())) if is_ready() => Poll::Ready(Ok(())),
                _ => Poll::Pending,
            }
        })
        .await
    }
}

/// The task holds its node only for moments, so that dropping the node ends it.
fn alive<Rt: Runtime>(runtime: &Weak<NodeRuntime<Rt>>) -> Result<Arc<NodeRuntime<Rt>>, Error> {
    runtime.upgrade().filter(|runtime| !runtime.is_closing()).ok_or_else(was_shut_down)
}

/// Runs one replica after the other, until the node cannot become the owner any more.
async fn supervise<Rt: Runtime>(
    runtime: &Weak<NodeRuntime<Rt>>,
    mut replica: Arc<Replica>,
) -> Result<!, Error> {
    loop {
        let ended = follow_roles(runtime, &replica).await;
        let (node, cause) = (alive(runtime)?.node(), replica.error());
        let has_started = lock(&alive(runtime)?.bucket.outcome).is_some();
        let may_follow = match &cause {
            Some(StoreError::Bucket { source: BucketError::Unavailable(_), .. }) => true,
            _ => replica.role() == BucketRole::Replaced,
        };
        let error = cause.map_or(ended, Error::from);
        if node.served_store().is_some() {
            return Err(error);
        }
        node.shut_down(Duration::ZERO);
        replica.give_up_after(PATIENCE);
        // Nothing that is missing in the bucket was acknowledged as durable.
        let _ = Rt::spawn_blocking(move || node.close()).await?;
        if !(has_started && may_follow) {
            return Err(error);
        }
        tracing::info!(%error, "following the bucket again");
        replica = repeat(runtime.clone(), Duration::ZERO, LOCKED_PAUSE, NodeRuntime::follow_again).await??;
    }
}

/// Acts on each role of a replica. Returns why that has ended.
async fn follow_roles<Rt: Runtime>(runtime: &Weak<NodeRuntime<Rt>>, replica: &Arc<Replica>) -> Error {
    let mut role = BucketRole::Starting;
    loop {
        role = poll_fn(|cx| replica.poll_role(role, cx)).await;
        if let Err(error) = take_role(runtime, replica, role).await {
            return error;
        }
    }
}

async fn take_role<Rt: Runtime>(
    runtime: &Weak<NodeRuntime<Rt>>,
    replica: &Arc<Replica>,
    role: BucketRole,
) -> Result<(), Error> {
    let node = alive(runtime)?.node();
    node.wake_connections();
    match role {
        BucketRole::Starting | BucketRole::CutOff => return Ok(()),
        BucketRole::Owner if node.store().is_some() => {}
        BucketRole::Owner => {
            let (runtime, replica) = (runtime.clone(), Arc::clone(replica));
            Rt::spawn_blocking(move || open_store(&runtime, replica)).await??;
        }
        BucketRole::Follower => {
            let runtime = alive(runtime)?;
            let join = move || {
                let _turn = lock(&runtime.directory.turn);
                if runtime.is_closing() { Ok(()) } else { runtime.join_cluster(&node) }
            };
            Rt::spawn_blocking(join).await??;
        }
        _ => return Err(was_shut_down()),
    }
    alive(runtime)?.bucket.set(Ok(()));
    Ok(())
}

/// Opens the store of an owner, and serves it. Blocks, in safe mode for as long as the bucket is away.
fn open_store<Rt: Runtime>(runtime: &Weak<NodeRuntime<Rt>>, replica: Arc<Replica>) -> Result<(), Error> {
    let turn = Arc::clone(&alive(runtime)?.directory.turn);
    let _turn = lock(&turn);
    let options = alive(runtime)?.settings.store.clone();
    let store = Rt::open_owned_store(&replica, options)?;
    let prepared = alive(runtime).and_then(|runtime| Ok((runtime.new_node(Some(store.clone()))?, runtime)));
    let (node, runtime) = prepared.inspect_err(|_| store.close())?;
    let (node, follower) = (node.with_replica(replica), runtime.node());
    runtime.replace_node(&node);
    // Its connections would be refused for ever.
    follower.shut_down(Duration::ZERO);
    runtime.join_cluster(&node)
}
