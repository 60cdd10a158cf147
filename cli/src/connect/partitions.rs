//! Commands on a channel with partitions, named without a partition number: they apply to each partition.
//!
//! Only `delete` of the library applies to all partitions. Otherwise its error says that the channel has some.

use anyhow::Result;
use netchan::{Error, LogInfo, Node, Target};

/// Whether the error says that `target` names a channel with partitions. It does not if `target` names a partition, which
/// does not exist then.
pub(crate) fn has_partitions(error: &Error, target: &Target) -> bool {
    error.partitions().is_some() && target.name.partition().is_none()
}

/// Applies `act` to the channel or, if it has partitions, to each of them. Returns the results.
///
/// # Errors
/// The first error. Partitions before it are done.
pub(crate) async fn apply<T>(
    node: &Node,
    target: &Target,
    act: impl AsyncFn(&Target) -> Result<T>,
) -> Result<Vec<T>> {
    match act(target).await {
        Err(error) if error.downcast_ref().is_some_and(|error| has_partitions(error, target)) => {
            let mut results = Vec::new();
            for info in partitions(node, target).await? {
                let partition = Target { remote: target.remote.clone(), name: info.name };
                results.push(act(&partition).await?);
            }
            Ok(results)
        }
        result => Ok(vec![result?]),
    }
}

/// The channel, or each of its partitions in the order of their numbers.
///
/// # Errors
/// There is none, or the node cannot be asked.
pub(crate) async fn infos(node: &Node, target: &Target) -> Result<Vec<LogInfo>> {
    match node.info(target.to_string()).await {
        Err(error) if has_partitions(&error, target) => partitions(node, target).await,
        info => Ok(vec![info?]),
    }
}

/// The partitions of a channel, in the order of their numbers.
///
/// # Errors
/// The node cannot be asked.
pub(crate) async fn partitions(node: &Node, target: &Target) -> Result<Vec<LogInfo>> {
    let mut infos = node.channels(format!("{target}@")).await?;
    infos.sort_by_key(|info| info.name.partition());
    Ok(infos)
}
