//! Settings of a sender into a channel with partitions.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use netchan_proto::Partitions;

use crate::api::handles::Handles;
use crate::api::sender::PartitionSenders;
use crate::api::time_limit::RunInTime;
use crate::api::{PartitionedSender, SenderBuilder};
use crate::client::receiver::Wanted;
use crate::driver::Runtime;
use crate::error::{Error, ErrorKind};

/// Settings of a sender into a channel with partitions. Made by [`SenderBuilder::partitions`] and
/// [`SenderBuilder::partitioned`].
///
/// # Examples
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// node.sender("orders").partitions(4).open().await?;
///
/// // A later sender need not know the number.
/// let orders = node.sender("orders").partitioned().open().await?;
/// assert_eq!(orders.count().get(), 4);
/// # Ok(()) }
/// ```
#[must_use = "nothing happens before open()"]
pub struct PartitionedBuilder<Rt: Runtime> {
    builder: SenderBuilder<Rt>,
    count: Result<Option<Partitions>, Error>,
}

impl<Rt: Runtime> SenderBuilder<Rt> {
    /// Sends into a channel with this number of partitions, 1 to 1,024, which is created if it does not
    /// exist. The channel's settings apply to each partition.
    pub fn partitions(self, count: u16) -> PartitionedBuilder<Rt> {
        let count = Partitions::new(count).map(Some);
        let count = count.map_err(|error| Error::new(ErrorKind::Config, error.to_string()));
        PartitionedBuilder { builder: self, count }
    }

    /// Sends into an existing channel with partitions, however many it has.
    pub fn partitioned(self) -> PartitionedBuilder<Rt> {
        PartitionedBuilder { builder: self, count: Ok(None) }
    }
}

impl<Rt: Handles> PartitionedBuilder<Rt> {
    /// Opens the channel, with a [`Sender`](crate::Sender) for each partition. For a channel of another node, each has its
    /// own connection, made in the background: records wait for it.
    ///
    /// # Errors
    /// Like [`SenderBuilder::open`]; [`ErrorKind::Partitioned`] if the channel has another number of
    /// partitions, [`ErrorKind::Exists`] if it has none. After [`partitioned`](SenderBuilder::partitioned):
    /// [`ErrorKind::NoChannel`] if it does not exist; [`ErrorKind::Config`] if it has no partitions; errors of the
    /// other node. After [`partitions`](SenderBuilder::partitions), `send` returns errors of the other node.
    ///
    /// # Cancel safety
    /// Cancel safe, except that the channel may have been created.
    pub fn open(self) -> Rt::Output<Result<PartitionedSender<Rt>, Error>> {
        Rt::try_run(self.opened())
    }

    pub(crate) async fn opened(self) -> Result<PartitionedSender<Rt>, Error> {
        let PartitionedBuilder { builder, count } = self;
        let (name, count) = (builder.target.clone()?.name, count?);
        let route = builder.route().await?;
        let count = if count.is_some() { count } else { route.partitions(&name).await? };
        let count =
            count.ok_or_else(|| Error::new(ErrorKind::Config, "the channel has no partitions").of(&name))?;
        let first = builder.runtime.node().seed();
        let mut senders = Vec::with_capacity(count.get().into());
        for number in count.all() {
            let partition = name.with_partition(number).map_err(|error| Error::from(error).of(&name))?;
            let route = route.to_partition(partition.clone()).await?;
            senders.push(builder.of_partition(partition, count).opened_on(route).await?);
        }
        let first = usize::try_from(first >> 33).unwrap_or(0);
        let of = Arc::new(PartitionSenders::new(name, count, senders, first)?);
        Ok(PartitionedSender { of, handles: PhantomData })
    }
}

impl<Rt: Runtime> PartitionedBuilder<Rt> {
    /// Changes the settings of the senders.
    pub(crate) fn map(self, change: impl FnOnce(SenderBuilder<Rt>) -> SenderBuilder<Rt>) -> Self {
        PartitionedBuilder { builder: change(self.builder), ..self }
    }

    pub(crate) fn sending(self, content: Wanted) -> Self {
        self.map(|builder| builder.sending(content))
    }
}

impl<Rt: Handles> fmt::Debug for PartitionedBuilder<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PartitionedBuilder").field("partitions", &self.count).finish_non_exhaustive()
    }
}
