//! The end of `work --no-follow`: the group has finished the jobs that the channel had at the start.
//!
//! A worker without a job cannot tell that: jobs may wait for their next attempt, or come back from another worker. So it asks the node.

use anyhow::{Context, Result};
use netchan::{CursorName, GroupInfo, Node, Offset, Target};
use tokio::time::sleep;

use super::LOOK_PAUSE;
use crate::args;

/// The jobs of a group before an offset.
#[derive(Debug)]
pub(super) struct Backlog {
    channel: String,
    group: CursorName,
    end: Offset,
}

impl Backlog {
    /// The jobs that the channel has now.
    ///
    /// # Errors
    /// Its node cannot be asked.
    pub(super) async fn now(node: &Node, target: &Target, args: &args::Work) -> Result<Backlog> {
        let channel = target.to_string();
        let info = node.info(&channel).await.context("--no-follow cannot find the end of the channel")?;
        Ok(Backlog { channel, group: args.group.clone(), end: info.next })
    }

    /// Waits until each of the jobs is done, or has failed for the last time.
    ///
    /// # Errors
    /// The node refuses to list its groups.
    pub(super) async fn finished(&self, node: &Node) -> Result<()> {
        loop {
            let groups = node.groups(&self.channel).await;
            // Also after the last reply: the worker may be told of a gap at the same time, over another connection.
            sleep(LOOK_PAUSE).await;
            match groups {
                Ok(groups) if groups.iter().any(|group| self.is_finished_by(group)) => return Ok(()),
                Err(error) if !error.is_retryable() => return Err(error.into()),
                // The worker gives up if the node stays away.
                _ => {}
            }
        }
    }

    fn is_finished_by(&self, group: &GroupInfo) -> bool {
        // After a rollback the channel may end before `end`.
        group.key.cursor == self.group && (group.position >= self.end || group.open + group.waiting == 0)
    }
}
