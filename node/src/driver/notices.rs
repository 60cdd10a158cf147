//! Reads and appends the notices in `netchan.retired` (spec/30-fleets.md).

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use netchan_proto::retirement::{self, Notice, Retirements};
use netchan_proto::wire::MemberInfo;
use netchan_proto::{AsRecord, Durability, NodeId, Position, ProducerId, Start};

use crate::client::GiveUp;
use crate::client::chosen_log::ChosenLog;
use crate::client::locate::{ByName, Locate, Locator, Peer};
use crate::client::publisher::{PublisherOptions, PublisherStream};
use crate::client::receiver::{Next, ReceiverCore, ReceiverOptions};
use crate::driver::client_driver::ClientDriver;
use crate::driver::unless_silent;
use crate::driver::{Connector, NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::event::Event;
use crate::target::Remote;

/// The time for which a node that is to store a notice may be unreachable.
const NOTICE_TIME: Duration = Duration::from_secs(10);

/// The notices of some nodes, as far as they were read.
#[derive(Debug, Default)]
pub(super) struct Notices {
    pub(super) known: Arc<Retirements>,
    read: BTreeMap<NodeId, Position>,
}

impl Notices {
    /// Reads the new notices of `keeper` over one connection. Returns false if there may be more.
    pub(super) async fn read<Rt: Runtime>(
        &mut self,
        runtime: &Arc<NodeRuntime<Rt>>,
        keeper: NodeId,
        connector: Connector<Rt::Stream>,
    ) -> bool {
        let start = self.read.get(&keeper).map_or(Start::Earliest, |position| Start::Resume(*position));
        let options = ReceiverOptions {
            start,
            wait: false,
            follow: false,
            ..ReceiverOptions::new(retirement::channel())
        };
        let mut driver =
            ClientDriver::new(ReceiverCore::new(&runtime.node(), options), Arc::clone(runtime), connector);
        let reading = poll_fn(|cx| {
            loop {
                match driver.machine.next(driver.now) {
                    Next::Record(record) => {
                        if let Some(notice) = Notice::parse(&record.payload) {
                            Arc::make_mut(&mut self.known).apply(notice, record.timestamp);
                        }
                        self.read.extend(driver.machine.position().map(|position| (keeper, position)));
                    }
                    Next::Error(error) => match error.kind() {
                        kind if kind.is_loss() => {}
                        ErrorKind::OtherLog if self.read.remove(&keeper).is_some() => {
                            driver.machine.seek(Start::Earliest)
                        }
                        _ => return Poll::Ready(Err(io::Error::other(error))),
                    },
                    Next::Over => return Poll::Ready(Ok(())),
                    Next::Idle => match driver.machine.poll_event() {
                        Some(Event::Lost { why, .. }) => return Poll::Ready(Err(io::Error::other(why))),
                        Some(_) => {}
                        None => ready!(driver.poll_step(cx)),
                    },
                }
            }
        });
        let read = unless_silent(runtime.runtime().timer(), None, reading).await;
        let read = read.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()));
        read.inspect_err(|error| tracing::debug!(%keeper, %error, "cannot read which nodes have retired"))
            .is_ok()
    }
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// The notices of this machine, and of the members that can be asked now.
    pub(super) async fn retirements(self: &Arc<Self>) -> Arc<Retirements> {
        let channel = retirement::channel();
        // A first list would lack the members that have not answered yet, and this search waits for them.
        let locator = Locator::new(ByName::new(channel.clone()), &ChosenLog::default());
        let mut locate = Locate::new(None, &locator);
        let _ = self.search(move |cx| locate.poll(cx, &locator)).await;
        let keepers = self.list_members(None, Some(&channel)).await.unwrap_or_default();
        let mut keepers: Vec<_> = keepers.into_iter().map(|it| (it.node, Peer::at(it.addresses))).collect();
        if keepers.is_empty() && self.has_storage() {
            keepers.push((NodeId::NONE, Peer::Here));
        }
        let mut notices = Notices::default();
        for (keeper, peer) in keepers {
            let Ok(connector) = self.connector_to(peer) else { continue };
            notices.read(self, keeper, connector).await;
        }
        notices.known
    }

    /// Of members that cannot be asked, those that may have channels: they have not retired, and are not this machine's node.
    pub(crate) async fn still_missing(self: &Arc<Self>, mut members: Vec<MemberInfo>) -> Vec<MemberInfo> {
        // The directory behind a relay is listed itself once that has stopped.
        members.retain(|it| {
            if it.state.is_running() { it.node.serves_directory() } else { !it.node.is_temporary() }
        });
        if !members.is_empty()
            && self.has_storage()
            && let Ok(here) = self.status_here().await
        {
            members.retain(|member| member.node != here.node);
        }
        if !members.is_empty() {
            let notices = self.retirements().await;
            members.retain(|member| !notices.has_ended(member.node));
        }
        members
    }

    /// Stores a notice durably on `keeper`, or without one on this machine.
    pub(super) async fn append_notice(
        self: &Arc<Self>,
        keeper: Option<Remote>,
        notice: &Notice,
    ) -> Result<(), Error> {
        let options = PublisherOptions {
            durability: Some(Durability::Sync),
            give_up: Some(GiveUp { after: NOTICE_TIME, since: self.now() }),
            ..PublisherOptions::new(retirement::channel(), ProducerId(self.node().nonce()))
        };
        let (stream, publisher) = PublisherStream::new(&self.node(), options);
        // A new queue takes any record that is not too large.
        let queued = publisher.queue().push(&notice.to_string().as_record(), None);
        queued.map_err(|_| {
            Error::new(ErrorKind::TooLarge, "the node has too many channels to list them in a record")
        })?;
        self.publish(stream, self.target_connector(keeper)?, None);
        publisher.flush().await
    }
}
