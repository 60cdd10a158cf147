//! Runs the clients of a node: requests, within the calling task, and callers, in the background.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::wire::{List, ListMembers, MemberInfo, NamePrefix, Reply, Request};
use netchan_proto::{ChannelName, LogInfo, NodeId};

use crate::client::jobs::{Closing, JobClient, Role};
use crate::client::locate::{Peer, Reached};
use crate::client::request::{MAX_READERS, PendingRequest, about, listed_channels, next_page, only_reads};
use crate::driver::client_driver::drive;
use crate::driver::{Connector, NodeRuntime, Runtime};
use crate::error::{Error, ErrorCause, ErrorKind};
use crate::machine::Machine;
use crate::sync::Mutex;
use crate::target::{Names, Remote, host_without_port, missing_port};
use crate::wake::lock;

/// How long a request waits until some program holds this machine's data directory.
const OWNER_TIMEOUT: Duration = Duration::from_secs(5);

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// Sends a request to `remote`, or without one to the owner of this machine's data directory. Returns the
    /// reply, or all pages of it.
    pub(crate) async fn request(
        self: Arc<Self>,
        request: Request,
        remote: Option<Remote>,
    ) -> Result<Vec<Reply>, Error> {
        if remote.is_none()
            && let Some(reply) = self.own_reply(&request).await?
        {
            return Ok(vec![reply]);
        }
        if let Some(remote) = &remote
            && let Some(replies) = self.request_over_link(&request, remote).await
        {
            return replies.map_err(|error| error.with_channel(request.channel()));
        }
        let connector = self.target_connector(remote.clone())?;
        let request = self.pending(request, remote.as_ref());
        drive(self, request, connector, PendingRequest::take_replies).await
    }

    fn pending(&self, request: Request, remote: Option<&Remote>) -> PendingRequest {
        // The owner of the data directory may be changing.
        let waits = remote.is_none() && !self.settings.guest;
        let patience = if waits { OWNER_TIMEOUT } else { Duration::ZERO };
        let to = remote.map_or_else(|| "this machine".into(), Remote::to_string);
        PendingRequest::new(&self.node(), request, to).wait_until(self.now().plus(patience))
    }

    /// Uses the connection of this node's senders to `remote`. `None` if there is none that can take the request.
    async fn request_over_link(
        &self,
        request: &Request,
        remote: &Remote,
    ) -> Option<Result<Vec<Reply>, Error>> {
        let pool = self.pool(remote)?;
        let (mut next, mut pages, mut items) = (Some(request.clone()), Vec::new(), 0);
        while let Some(request) = next {
            let page = match pool.request(request.clone(), about(&request, remote), self.now()).await? {
                Ok(page) => page,
                // A node that loses its bucket closes the connections of senders, and still answers on new ones.
                Err(error) if error.is_retryable() && only_reads(&request) => return None,
                Err(error) => return Some(Err(error)),
            };
            next = next_page(&request, &page, &mut items);
            pages.push(page);
        }
        Some(Ok(pages))
    }

    /// Tries a request once. Returns the replies, and the node with the address at which it was reached: it may have others too.
    pub(super) async fn request_once(
        self: Arc<Self>,
        request: Request,
        peer: Peer,
    ) -> Result<(Option<Reached>, Result<Vec<Reply>, Error>), Error> {
        let (request, reached) =
            (PendingRequest::new(&self.node(), request, peer.to_string()), Arc::new(Mutex::new(None)));
        let (mut connect, address, mut node) = (self.connector_to(peer)?, Arc::clone(&reached), None);
        let connector: Connector<Rt::Stream> = Box::new(move || {
            let (connecting, address) = (connect(), Arc::clone(&address));
            Box::pin(async move {
                let connected = connecting.await?;
                *lock(&address) = connected.address.socket;
                Ok(connected)
            })
        });
        let replies = drive(self, request, connector, |request| {
            node = node.or_else(|| Some(request.connection()?.peer()?.node));
            request.take_replies()
        });
        let replies = replies.await;
        let address = *lock(&reached);
        Ok((node.map(|node| Reached { node, address }), replies))
    }

    /// The nodes as `remote` or this machine's node knows them, and the address at which `remote` was reached.
    pub(super) async fn ask_for_members(
        self: Arc<Self>,
        remote: Option<Remote>,
        channel: Option<ChannelName>,
    ) -> Result<(Vec<MemberInfo>, Option<SocketAddr>), Error> {
        let mut asked = ListMembers { after: NodeId::NONE, channel };
        let (node, mut members) = (self.node(), Vec::new());
        while remote.is_none()
            && let Ok(reply) = node.members(&asked)
        {
            members.extend(reply.members);
            match members.last().filter(|_| reply.more) {
                Some(last) => asked.after = last.node,
                None => return Ok((members, None)),
            }
        }
        let (pages, replied) = match remote {
            Some(remote) => {
                let (reached, pages) =
                    self.request_once(Request::Members(asked), Peer::Named(remote)).await?;
                (pages?, reached.and_then(|reached| reached.address))
            }
            None => (self.request(Request::Members(asked), None).await?, None),
        };
        for page in pages {
            match page {
                Reply::Members(page) => members.extend(page.members),
                reply => return Err(Error::new(ErrorKind::Protocol, format!("unexpected reply: {reply:?}"))),
            }
        }
        Ok((members, replied))
    }

    /// This node's own state, if it owns the data directory. A connection to itself would change what it reports.
    async fn own_reply(self: &Arc<Self>, request: &Request) -> Result<Option<Reply>, Error> {
        if !matches!(request, Request::Status | Request::Readers(_)) || !self.serves_channels().await? {
            return Ok(None);
        }
        let (node, request) = (self.node(), request.clone());
        Rt::spawn_blocking(move || match request {
            Request::Status => Some(Reply::Status(node.status())),
            Request::Readers(asked) => {
                Some(Reply::Readers(node.all_readers(asked.channel.as_ref(), MAX_READERS)))
            }
            _ => None,
        })
        .await
    }

    /// The channels of `remote`, or of this machine, that `names` selects, in order of their names. One that cannot be opened is an error
    /// in its place.
    pub(crate) async fn channels(
        self: Arc<Self>,
        names: Names,
        remote: Option<Remote>,
    ) -> Result<Vec<Result<LogInfo, Error>>, Error> {
        let _kept = remote.is_none().then(|| self.directory.keep());
        if remote.is_none() && self.serves_channels().await? {
            let node = self.node();
            return Rt::spawn_blocking(move || node.entries(None, usize::MAX, names.test())).await?;
        }
        let request = Request::List(List { after: None, prefix: names.prefix() });
        let (pages, mut unreadable) = match Arc::clone(&self).request(request.clone(), remote.clone()).await {
            Err(error) if error.why() == Some(ErrorCause::Unreadable) => {
                let connector = self.target_connector(remote.clone())?;
                let request = self.pending(request, remote.as_ref()).past_unreadable();
                let (pages, unreadable) = drive(Arc::clone(&self), request, connector, |request| {
                    Some((request.take_replies()?, request.take_unreadable()))
                })
                .await;
                (pages?, unreadable)
            }
            pages => (pages?, Vec::new()),
        };
        let matches = names.test();
        unreadable.retain(|error| error.channel().is_some_and(&matches));
        let readable = listed_channels(pages, &names).into_iter().map(Ok);
        let mut entries: Vec<_> = readable.chain(unreadable.into_iter().map(Err)).collect();
        entries.sort_by(|a, b| name_of(a).cmp(&name_of(b)));
        Ok(entries)
    }

    /// Refuses an address without its port, which would name a new channel of this machine; see
    /// [`target`](crate::target).
    ///
    /// # Errors
    /// [`ErrorKind::Target`](crate::ErrorKind::Target), and errors of asking for this machine's channels.
    pub(crate) async fn require_port(self: &Arc<Self>, text: &str) -> Result<(), Error> {
        let Some(host) = host_without_port(text) else { return Ok(()) };
        let below = NamePrefix::new(&format!("{host}/")).map_err(|_| missing_port(text))?;
        let has_channels =
            self.has_storage() && !Arc::clone(self).channels(below.into(), None).await?.is_empty();
        if has_channels { Ok(()) } else { Err(missing_port(text)) }
    }

    /// Runs a caller in the background until it ends. A shutdown has it finish what it has.
    pub(crate) fn run_client<R: Role + 'static>(
        self: &Arc<Self>,
        client: JobClient<R>,
        connector: Connector<Rt::Stream>,
        queue: &Arc<impl Closing + 'static>,
    ) {
        self.close_caller_at_shutdown(queue);
        self.spawn(drive(Arc::clone(self), client, connector, |client| client.is_over().then_some(())));
    }
}

fn name_of(entry: &Result<LogInfo, Error>) -> Option<&ChannelName> {
    entry.as_ref().map_or_else(Error::channel, |info| Some(&info.name))
}
