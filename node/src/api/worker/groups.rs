//! The groups of a node's own channels.

use netchan_proto::ChannelName;
use netchan_proto::wire::{Cursors, GroupInfo};

use crate::api::Node;
use crate::api::time_limit::RunInTime;
use crate::driver::Runtime;
use crate::error::Error;

impl<Rt: Runtime> Node<Rt> {
    /// The delayed jobs that a group of this node's channel has come across since its workers began.
    #[doc(hidden)]
    #[must_use]
    pub fn postponed_jobs(&self, channel: &ChannelName, group: &str) -> usize {
        self.0.node().groups().postponed(channel, group)
    }

    /// Like [`groups`](Self::groups), but of the channels in this node's own data directory, without a connection. May wait
    /// for the disk.
    ///
    /// # Errors
    /// Fails if the node holds no data directory, or the runtime is shutting down.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn own_groups(&self) -> Rt::Output<Result<Vec<GroupInfo>, Error>> {
        let node = self.0.node();
        Rt::try_run(async move {
            let list = move || {
                let mut all: Vec<GroupInfo> = Vec::new();
                loop {
                    let after = all.last().map(|group| group.key.clone());
                    let page = node.list_groups(&Cursors { channel: None, after })?;
                    let is_last = !page.more || page.groups.is_empty();
                    all.extend(page.groups);
                    if is_last {
                        return Ok(all);
                    }
                }
            };
            Rt::spawn_blocking(list).await?
        })
    }
}
