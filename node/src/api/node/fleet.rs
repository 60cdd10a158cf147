//! The methods for nodes that cannot be dialled, or that end for good.

use std::sync::Arc;
use std::time::Duration;

use netchan_proto::NodeId;
use netchan_proto::wire::MemberInfo;

use super::Node;
use crate::api::PushBuilder;
use crate::api::time_limit::RunInTime;
use crate::driver::Runtime;
use crate::driver::retire::Collector;
use crate::error::{Error, ErrorKind};
use crate::target::parse_pattern;

impl<Rt: Runtime> Node<Rt> {
    /// Copies the channels that match `pattern` to another node, each record once. `to` ends with `/`, and is put before each name:
    /// with `hub:4747/hosts/web1/`, the copy of `logs/app` is `hosts/web1/logs/app` on the hub.
    ///
    /// This node makes all connections, so it need not listen.
    pub fn push(&self, pattern: impl AsRef<str>, to: impl AsRef<str>) -> PushBuilder<Rt> {
        PushBuilder::new(Arc::clone(&self.0), pattern.as_ref(), to.as_ref())
    }

    /// Waits until each of these cursors or groups is at the end of this machine's channels that match `pattern`, and then tells the cluster
    /// that this node will not return. Once it stops, [receivers of all nodes](crate::PatternBuilder::all) forget it, and its disk can go.
    ///
    /// It also waits for every other cursor that these channels have or whose pattern matches them, and until a cursor has read their results and dead jobs. For a cursor
    /// that reads other channels, or only some of these, write `CURSOR=PATTERN`, as in `"archive=logs/**"`.
    ///
    /// Flush and close this program's senders first; those of other programs are waited for. The notice is stored on the nodes that
    /// this one has joined, so these must be permanent. It is cancelled if the node is started again. Without a cluster, the call only waits.
    ///
    /// Nothing waits for records that are sent afterwards. A shutdown takes up to ten more seconds to tell collectors of them, which then report the loss.
    ///
    /// # Errors
    /// [`ErrorKind::TimedOut`] if a cursor is still missing or behind after `wait`, or a sender is still connected;
    /// [`ErrorKind::NoChannel`] if there are channels, and none matches; [`ErrorKind::Config`] for a channel without a cursor to wait for, or without a node to store the
    /// notice on; the error of that node, or of a channel that cannot be opened.
    ///
    /// # Cancel safety
    /// Cancel safe, except that the cluster may have been told.
    pub fn retire(
        &self,
        pattern: impl AsRef<str>,
        cursors: impl IntoIterator<Item = impl AsRef<str>>,
        wait: Duration,
    ) -> Rt::Output<Result<(), Error>> {
        let (runtime, pattern) = (Arc::clone(&self.0), parse_pattern(pattern.as_ref()));
        let cursors: Vec<String> = cursors.into_iter().map(|text| text.as_ref().to_owned()).collect();
        Rt::try_run(async move {
            let (None, pattern) = pattern? else {
                return Err(Error::new(
                    ErrorKind::Target,
                    "a node retires on its own machine: give the pattern without an address",
                ));
            };
            if cursors.is_empty() {
                return Err(Error::new(ErrorKind::Config, "name the cursor of at least one collector"));
            }
            let collectors: Result<Vec<_>, _> =
                cursors.iter().map(|text| Collector::parse(text, &pattern)).collect();
            runtime.retire(&pattern, &collectors?, wait).await
        })
    }

    /// Tells the cluster that a node has vanished without [retiring](Self::retire). Receivers of all nodes forget it, and return
    /// [`ErrorKind::Retired`] once, with the offsets from which records may be lost.
    ///
    /// # Errors
    /// [`ErrorKind::Denied`] if the node is a running member; the cluster cannot be asked, or cannot store the notice.
    ///
    /// # Cancel safety
    /// Cancel safe, except that the cluster may have been told.
    pub fn retire_gone(&self, node: NodeId) -> Rt::Output<Result<(), Error>> {
        let runtime = Arc::clone(&self.0);
        Rt::try_run(async move { runtime.retire_gone(node).await })
    }

    /// Adds to a [list of members](Self::list_members) the nodes that only other members know.
    ///
    /// # Errors
    /// [`ErrorKind::Unreachable`] if this machine has never reached the cluster that it is to join.
    ///
    /// # Cancel safety
    /// Cancel safe.
    #[doc(hidden)]
    pub fn complete_members(&self, members: Vec<MemberInfo>) -> Rt::Output<Result<Vec<MemberInfo>, Error>> {
        let runtime = Arc::clone(&self.0);
        Rt::try_run(async move { runtime.complete_members(members).await })
    }

    /// Returns those of the `members` that have not retired, and are not this machine's node.
    ///
    /// # Errors
    /// Fails if the runtime is shutting down.
    ///
    /// # Cancel safety
    /// Cancel safe.
    #[doc(hidden)]
    pub fn still_missing(&self, members: Vec<MemberInfo>) -> Rt::Output<Result<Vec<MemberInfo>, Error>> {
        let runtime = Arc::clone(&self.0);
        Rt::try_run(async move { Ok(runtime.still_missing(members).await) })
    }
}
