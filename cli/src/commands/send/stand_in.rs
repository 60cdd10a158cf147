//! Serves this machine's channels while no other program does, and gives the data directory back to `netchan serve`.
//!
//! A node keeps its directory until it is shut down. So the records go through a second node, a guest, whose senders reconnect to whichever
//! program has the directory.

use std::future::pending;
use std::time::Duration;

use anyhow::{Error, Result};
use netchan::{ErrorKind, Node, NodeBuilder, Target};
use netchan_store::Standby;
use tokio::spawn;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::connections::Connections;
use crate::args;
use crate::settings::{node, reload, tokens};
use crate::terminal::status::Status;

/// How long a node may take to close its connections.
pub(super) const SHUTDOWN: Duration = Duration::from_secs(2);
/// How often to look for a waiting `serve`, and for a free directory while the connection is lost.
const INTERVAL: Duration = Duration::from_millis(250);
/// How long to keep the directory if `serve` waits for it and has not taken it: it may be suspended. The time doubles with each try.
const MIN_PAUSE: Duration = Duration::from_secs(15);
const MAX_PAUSE: Duration = Duration::from_secs(600);
/// A command that gives up sooner must not depend on how fast the directory changes hands.
const MIN_WAIT: Duration = Duration::from_secs(10);

/// Starts a node for the channels of this machine.
///
/// # Errors
/// The directory cannot be opened, or the address of `--listen` is not free.
pub(super) async fn start_node(args: &args::Send, status: Status) -> Result<Node> {
    // Records are not held up by a grant that is meant for `serve`.
    let grant = tokens::without_ended(&args.home, args.listen.grant.clone(), |warning| status.tell(warning));
    let node = node::start(&args.home, &args::Listen { grant, ..args.listen.clone() }, &args.cluster).await?;
    spawn(reload::keep_current(node.clone(), args.home.clone(), status));
    Ok(node)
}

/// The task with the node that may have the directory, if the command sends through a guest.
pub(super) struct StandIn(Option<Task>);

struct Task {
    stop: oneshot::Sender<()>,
    ended: JoinHandle<Result<()>>,
}

impl StandIn {
    /// Returns the node to send through. That is `node` itself if the command was asked to serve, or writes to the log without a connection.
    ///
    /// # Errors
    /// The guest cannot be started.
    pub(super) async fn start(
        node: Node,
        (args, target): (&args::Send, &Target),
        connections: &Connections,
        status: Status,
    ) -> Result<(Node, StandIn)> {
        let listen = &args.listen;
        let serves = args.serve
            || args.cluster.is_given()
            || listen.metrics.is_some()
            || listen.address().is_some() && !listen.is_shared;
        let is_local = !args.is_remote(target);
        let is_direct = node.is_holder() && !args.follow;
        if !is_local || serves || is_direct || args.wait.is_some_and(|wait| wait < MIN_WAIT) {
            return Ok((node, StandIn(None)));
        }
        let guest = without_tokens(args)?.guest(true).start().await?;
        let (stop, stopped) = oneshot::channel();
        let ended = spawn(run(node, args.clone(), connections.clone(), stopped, status));
        Ok((guest, StandIn(Some(Task { stop, ended }))))
    }

    pub(super) fn has_guest(&self) -> bool {
        self.0.is_some()
    }

    /// Ready if the directory is free and cannot be opened. Cancel safe.
    pub(super) async fn failed(&mut self) -> Error {
        let Some(task) = &mut self.0 else { return pending().await };
        let ended = (&mut task.ended).await;
        self.0 = None;
        match ended {
            Ok(Ok(())) => pending().await,
            Ok(Err(error)) => error,
            Err(error) => error.into(),
        }
    }

    /// Shuts its node down. The guest must be shut down before.
    ///
    /// # Errors
    /// A log could not be closed.
    pub(super) async fn finish(self) -> Result<()> {
        let Some(Task { stop, ended }) = self.0 else { return Ok(()) };
        drop(stop);
        ended.await?
    }
}

async fn run(
    mut node: Node,
    args: args::Send,
    connections: Connections,
    mut stopped: oneshot::Receiver<()>,
    status: Status,
) -> Result<()> {
    let standby = Standby::of(Some(&args.home.data_dir()?));
    let mut pause = Duration::ZERO;
    loop {
        let goes_on = tokio::select! {
            held = hold_until_wanted(&node, &standby, &connections, pause) => held.map(|()| true)?,
            _ = &mut stopped => false,
        };
        node.shutdown(SHUTDOWN).await?;
        if !goes_on {
            return Ok(());
        }
        status.say("giving the data directory to netchan serve");
        // It lets the waiting program go first.
        node = match start_node(&args, status).await {
            Ok(node) => node,
            Err(error) => {
                status.tell(format_args!(
                    "{error:#}: while serve is down, this command serves only this machine"
                ));
                without_tokens(&args)?.start().await?
            }
        };
        let is_back = node.is_holder() && standby.is_waiting();
        pause = if is_back { (pause * 2).clamp(MIN_PAUSE, MAX_PAUSE) } else { Duration::ZERO };
    }
}

/// A node that does not listen. A file with a token may be gone by now, or be a pipe.
fn without_tokens(args: &args::Send) -> Result<NodeBuilder> {
    Ok(Node::builder().data_dir(args.home.data_dir()?).shared(true))
}

/// Ready when `node` has the directory, and `serve` waits for it, but not before `pause`.
async fn hold_until_wanted(
    node: &Node,
    standby: &Standby,
    connections: &Connections,
    pause: Duration,
) -> Result<()> {
    sleep(pause).await;
    while !node.is_holder() {
        connections.lost().await;
        // Any request takes a free directory.
        if let Ok(Err(error)) = timeout(SHUTDOWN, node.status("")).await
            && !error.is_retryable()
            && !matches!(error.kind(), ErrorKind::Unreachable | ErrorKind::Closed)
        {
            return Err(error.into());
        }
        sleep(INTERVAL).await;
    }
    while !standby.is_waiting() {
        sleep(INTERVAL).await;
    }
    Ok(())
}
