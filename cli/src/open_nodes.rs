//! The nodes that this command has started, so that a data directory is closed cleanly on whichever path the command ends.
//!
//! A directory that is only dropped keeps its commit journal, and the next command has to recover its channels.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use netchan::{Error, Node, NodeBuilder};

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

/// Shuts the nodes down that still have a data directory. Returns the first error.
pub(crate) async fn close() -> Result<(), Error> {
    let open: Vec<Node> =
        nodes().iter().filter(|node| node.is_holder() && !node.is_shutting_down()).cloned().collect();
    let mut closed = Ok(());
    for node in open {
        // The command has waited for all that it wants to wait for.
        closed = closed.and(node.shutdown(Duration::ZERO).await.map(drop));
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
