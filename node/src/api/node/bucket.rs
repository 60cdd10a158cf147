//! The methods of a node that are about buckets.

use std::sync::Arc;

use netchan_proto::wire::{FrameType, Reply, Request};
use netchan_store::bucket::BucketStatus;

use super::{Node, first, unexpected};
use crate::api::time_limit::RunInTime;
use crate::driver::Runtime;
use crate::error::Error;
use crate::target::parse_node;

impl<Rt: Runtime> Node<Rt> {
    /// This node's role in its [bucket](crate::NodeBuilder::bucket), its lag, and the current error. `None` without a bucket, and
    /// while another program holds the data directory.
    pub fn own_bucket_status(&self) -> Option<BucketStatus> {
        self.0.node().bucket_status()
    }

    /// Like [`own_bucket_status`](Self::own_bucket_status), of any node: `place` is as for [`status`](Self::status). Also `None` if
    /// the token has the right to the status of some channels only.
    ///
    /// # Errors
    /// Fails if `place` is invalid or the node cannot be reached.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn bucket_status(&self, place: impl AsRef<str>) -> Rt::Output<Result<Option<BucketStatus>, Error>> {
        let (runtime, remote) = (Arc::clone(&self.0), parse_node(place.as_ref()));
        Rt::try_run(async move {
            let remote = remote?;
            // An older node would take the request for a violation of the protocol.
            let status = Arc::clone(&runtime).request(Request::Status, remote.clone()).await?;
            if !matches!(&status[..], [Reply::Status(status)] if status.counters.bucket_owner().is_some()) {
                return Ok(None);
            }
            let status = first(runtime.request(Request::Bucket, remote).await?, |reply| match reply {
                Reply::Bucket(status) => Ok(Some(*status)),
                reply => Err(reply),
            });
            status.map_err(|reply| unexpected(FrameType::BUCKET, &reply))
        })
    }

    /// Waits until this node owns its [bucket](crate::NodeBuilder::bucket) and serves the channels. A follower takes over by itself,
    /// also without this call.
    ///
    /// # Errors
    /// The reason why this node will never be the owner again, mostly [`ErrorKind::Bucket`](crate::ErrorKind::Bucket);
    /// [`ErrorKind::Closed`](crate::ErrorKind::Closed) after a shutdown; [`ErrorKind::Config`](crate::ErrorKind::Config) without a
    /// bucket.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn wait_until_owner(&self) -> Rt::Output<Result<(), Error>> {
        let runtime = Arc::clone(&self.0);
        Rt::try_run(async move { runtime.wait_until_owner().await })
    }
}
