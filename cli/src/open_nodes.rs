//! The nodes that this command has started, so that a data directory is closed cleanly on whichever path the command ends.
//!
//! A directory that is only dropped keeps its commit journal, and the next command has to recover its channels.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use netchan::{Error, ErrorKind, Node, NodeBuilder};

/// How often to look whether the nodes still have their data directory. They refuse records meanwhile.
const DIRECTORY_INTERVAL: Duration = Duration::from_secs(1);

static NODES: Mutex<Vec<Node>> = Mutex::new(Vec::new());

fn nodes() -> MutexGuard<'static, Vec<Node>> {
    NODES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts a node that may open a data directory. It runs until it is shut down, or the command ends.
pub(crate) async fn start(builder: NodeBuilder) -> Result<Node, Error> {
    let node = builder.start().await?;
    let mut nodes = nodes();
    nodes.retain(|node| !node.is_shutting_down());
    nodes.push(node.clone());
    Ok(node)
}

fn holders() -> Vec<Node> {
    nodes().iter().filter(|node| node.is_holder() && !node.is_shutting_down()).cloned().collect()
}

/// Ready when a node has lost its data directory. A supervisor then starts the command again. Cancel safe.
pub(crate) async fn lost_directory() -> Error {
    loop {
        tokio::time::sleep(DIRECTORY_INTERVAL).await;
        for node in holders() {
            match node.check_directory().await {
                Err(error) if error.kind() == ErrorKind::Locked => return error,
                _ => {}
            }
        }
    }
}

/// Shuts down the node of a command whose records are not lost if they are left: their source keeps them, or their sender got no
/// acknowledgement.
pub(crate) async fn shut_down(node: &Node, deadline: Duration) -> Result<(), Error> {
    match node.shutdown(deadline).await {
        Err(error) if error.shutdown_report().is_none() => Err(error),
        _ => Ok(()),
    }
}

/// Shuts the nodes down that still have a data directory. Returns the first error.
pub(crate) async fn close() -> Result<(), Error> {
    let mut closed = Ok(());
    for node in holders() {
        // The command has waited for all that it wants to wait for.
        closed = closed.and(shut_down(&node, Duration::ZERO).await);
    }
    closed
}

/// A number that grows while the shutdown of a node advances. `None` if none has begun.
pub(crate) fn shutdown_progress() -> Option<u64> {
    nodes()
        .iter()
        .filter(|node| node.is_shutting_down())
        .map(Node::storage_progress)
        .reduce(u64::wrapping_add)
}
