//! Settings of a sender into a channel with partitions.

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use netchan_proto::Partitions;
use netchan_proto::wire::Request;

use crate::api::handles::Handles;
use crate::api::sender::PartitionSenders;
use crate::api::time_limit::RunInTime;
use crate::api::{PartitionedSender, SenderBuilder};
use crate::client::receiver::Wanted;
use crate::driver::{Connector, Runtime};
use crate::error::{Error, ErrorKind};
use crate::sync::Mutex;
use crate::target::Target;
use crate::wake::lock;

/// Settings of a sender into a channel with partitions. Made by [`SenderBuilder::partitions`] and
/// [`SenderBuilder::partitioned`].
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
    /// [`ErrorKind::NoChannel`] if it does not exist; [`ErrorKind::Config`] if it has no partitions, or with
    /// [`connect_with`](SenderBuilder::connect_with); errors of the other node. After
    /// [`partitions`](SenderBuilder::partitions), `send` returns errors of the other node.
    ///
    /// # Cancel safety
    /// Cancel safe, except that the channel may have been created.
    pub fn open(self) -> Rt::Output<Result<PartitionedSender<Rt>, Error>> {
        Rt::try_run(self.opened())
    }

    pub(crate) async fn opened(self) -> Result<PartitionedSender<Rt>, Error> {
        let PartitionedBuilder { builder, count } = self;
        let Target { remote, name } = builder.target.clone()?;
        let count = match count? {
            Some(count) => count,
            None if builder.way.is_some() => {
                let text = "connect_with needs the number of partitions: call partitions(count)";
                return Err(Error::new(ErrorKind::Config, text).about(name));
            }
            None => {
                let request = Request::Stat(name.clone());
                match Arc::clone(&builder.runtime).request(request, remote.clone()).await {
                    Err(error) => error.partitions().ok_or(error)?,
                    Ok(_) => {
                        return Err(
                            Error::new(ErrorKind::Config, "the channel has no partitions").about(name)
                        );
                    }
                }
            }
        };
        let first = builder.runtime.node().seed();
        let mut builders = vec![builder];
        if let Some(way) = builders[0].way.take() {
            // One closure makes the streams of all.
            let shared = Arc::new(Mutex::new(way));
            builders[0].way = Some(shares::<Rt>(&shared));
            builders.extend(
                (1..count.get()).map(|_| builders[0].again(Some(shares::<Rt>(&shared)))).collect::<Vec<_>>(),
            );
        } else {
            builders.extend((1..count.get()).map(|_| builders[0].again(None)).collect::<Vec<_>>());
        }
        let mut senders = Vec::with_capacity(builders.len());
        for (number, builder) in count.all().zip(builders) {
            senders.push(builder.of_partition(&name, number, count)?.opened().await?);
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

fn shares<Rt: Runtime>(way: &Arc<Mutex<Connector<Rt::Stream>>>) -> Connector<Rt::Stream> {
    let way = Arc::clone(way);
    Box::new(move || (lock(&way))())
}

impl<Rt: Handles> fmt::Debug for PartitionedBuilder<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PartitionedBuilder").field("partitions", &self.count).finish_non_exhaustive()
    }
}
