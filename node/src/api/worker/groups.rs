//! The depths of queues, and the groups of a node's own channels.

use std::sync::Arc;

use netchan_proto::ChannelName;
use netchan_proto::wire::{Cursors, GroupInfo, QueueInfo, Reply, Request};

use crate::api::Node;
use crate::api::time_limit::RunInTime;
use crate::driver::Runtime;
use crate::error::{Error, ErrorKind};
use crate::target::parse_channels;

impl<Rt: Runtime> Node<Rt> {
    /// Lists how much work there is, as an autoscaler needs it. `place` is as for [`groups`](Self::groups).
    ///
    /// Unlike that, it counts delayed jobs apart, leaves deleted ones out, and has the group `workers` for a queue that has none yet. The node reads
    /// each waiting job once to find its delay, up to 64 MiB for every 24 queues of a call, and counts the others as due. So does a node of version 0.1.1 with all.
    ///
    /// # Errors
    /// Fails if `place` is invalid or its node cannot be reached.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn queues(&self, place: impl AsRef<str>) -> Rt::Output<Result<Vec<QueueInfo>, Error>> {
        let (runtime, place) = (Arc::clone(&self.0), parse_channels(place.as_ref()));
        Rt::try_run(async move {
            let (remote, channel) = place?;
            let asked = Cursors { channel, after: None };
            let pages =
                match Arc::clone(&runtime).request(Request::Queues(asked.clone()), remote.clone()).await {
                    Err(error) if error.kind() == ErrorKind::Unsupported => {
                        runtime.request(Request::Groups(asked), remote).await
                    }
                    pages => pages,
                };
            let queues = |page| match page {
                Reply::Queues(page) => page.queues,
                Reply::Groups(page) => {
                    page.groups.into_iter().map(|group| QueueInfo::new(group, 0)).collect()
                }
                _ => Vec::new(),
            };
            Ok(pages?.into_iter().flat_map(queues).collect())
        })
    }

    /// Like [`queues`](Self::queues), but of this node's own data directory, without a connection that the metrics would count. Blocks.
    #[doc(hidden)]
    pub fn own_queues(&self) -> Result<Vec<QueueInfo>, Error> {
        let mut all: Vec<QueueInfo> = Vec::new();
        loop {
            let after = all.last().map(|queue| queue.key.clone());
            let page = self.0.node().list_queues(&Cursors { channel: None, after })?;
            let is_last = !page.more || page.queues.is_empty();
            all.extend(page.queues);
            if is_last {
                return Ok(all);
            }
        }
    }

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
