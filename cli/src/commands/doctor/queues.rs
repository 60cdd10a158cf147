//! Checks that the results and the dead jobs of a node's unfinished jobs can be stored.

use std::collections::BTreeSet;

use netchan::{Node, Target, parse_names};

use super::Finding;
use crate::commands::companions::{Obstacle, has_jobs, obstacles};

/// Finds nothing at a node that has no groups, or does not show them to the token.
pub(super) async fn check(node: &Node, address: &str) -> Vec<Finding> {
    let Ok((remote, _)) = parse_names(address) else { return Vec::new() };
    let groups = node.groups(address).await.unwrap_or_default();
    let names: BTreeSet<_> =
        groups.iter().filter(|group| has_jobs(group)).map(|group| group.key.channel.base()).collect();
    let mut all = Vec::new();
    for name in names {
        let found = obstacles(node, &Target { remote: remote.clone(), name }).await;
        all.extend(found.into_iter().map(|Obstacle { what, help }| Finding::problem("jobs", what, help)));
    }
    all
}
