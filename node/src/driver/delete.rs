//! Deletes a channel, with all its partitions. A node deletes one log for each request.

use std::sync::Arc;

use netchan_proto::wire::Request;

use super::{NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::target::Target;

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// See [`Node::delete`](crate::Node::delete).
    pub(crate) async fn delete(self: Arc<Self>, Target { remote, name }: Target) -> Result<(), Error> {
        let delete = |name| Arc::clone(&self).request(Request::Delete(name), remote.clone());
        let Err(error) = delete(name.clone()).await else { return Ok(()) };
        // The same error answers a partition that the channel does not have.
        let count = error.partitions().filter(|_| name.partition().is_none()).ok_or(error)?;
        for number in count.all() {
            let Ok(partition) = name.with_partition(number) else { continue };
            match delete(partition).await {
                Err(error) if error.kind() != ErrorKind::NoChannel => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}
