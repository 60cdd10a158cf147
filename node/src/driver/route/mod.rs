//! Decides which node a client connects to. A [`Destination`] and a [`Wish`] give a [`Route`] to one node, or the [`Roster`] of all.
//!
//! The program's own streams come first, then the address in the target. For a name alone, a [`Locator`] decides.

mod finder;
mod roster;

use std::sync::Arc;

use netchan_proto::wire::Request;
use netchan_proto::{ChannelName, CursorName, Partitions, Side};

use self::finder::Finder;
pub(crate) use self::roster::Roster;
use crate::client::chosen_log::ChosenLog;
use crate::client::locate::{ByName, Chosen, Locate, Located, Locator, SameMember, Vacancy, may_be_on};
use crate::client::request::PendingRequest;
use crate::core::groups::DEFAULT_GROUP;
use crate::driver::client_driver::drive;
use crate::driver::{ConnectWith, Connected, Connector, NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::sync::Mutex;
use crate::target::Remote;
use crate::wake::lock;

/// The node of a client, as the program has given it.
pub(crate) struct Destination<Rt: Runtime> {
    pub(crate) runtime: Arc<NodeRuntime<Rt>>,
    /// The target as the program wrote it.
    pub(crate) text: Arc<str>,
    /// The address in the target.
    pub(crate) remote: Option<Remote>,
    /// Set if the program makes the connections.
    pub(crate) streams: Option<SharedConnector<Rt>>,
}

/// The node or channel that a client looks for.
pub(crate) enum Wish {
    /// The node at the address, or else this machine's. Nothing is searched.
    Node,
    /// A channel to receive from or to work on, which is searched when the client connects.
    Receive(ByName),
    /// A channel to send to. It is searched at once, since the sender creates a missing one.
    Send(ChannelName),
}

impl<Rt: Runtime> Destination<Rt> {
    /// The route to one node.
    ///
    /// # Errors
    /// The address has no port, or the search for a sender has failed.
    pub(crate) async fn route(self, wish: Wish) -> Result<Route<Rt>, Error> {
        let (Destination { runtime, text, remote, streams }, chosen) = (self, ChosenLog::default());
        if let Some(streams) = streams {
            return Ok(Route { runtime, way: Way::Streams(streams), chosen });
        }
        runtime.require_port(&text).await?;
        let way = match wish {
            Wish::Receive(wanted) if remote.is_none() => {
                Way::Found(Finder::new(&runtime, Locator::new(wanted, &chosen)))
            }
            Wish::Receive(ByName { name, is_pattern: true, .. }) => {
                Way::following(&runtime, remote, name, &chosen).await
            }
            Wish::Node | Wish::Receive(_) => Way::Node(remote, None),
            Wish::Send(name) if remote.is_some() => Way::following(&runtime, remote, name, &chosen).await,
            Wish::Send(name) => {
                // Of several holders, it takes the one that workers choose.
                let wanted = ByName {
                    cursor: Some(CursorName::new(DEFAULT_GROUP)?),
                    may_create: true,
                    ..ByName::new(name.clone())
                };
                let (finder, mut vacancy) =
                    (Finder::new(&runtime, Locator::new(wanted, &chosen)), Vacancy::default());
                match finder.search(move |cx, locator| vacancy.poll(cx, locator)).await? {
                    Chosen::Member => Way::Found(finder),
                    Chosen::Here { unanswered } => {
                        // A second channel here would hide that member's for good.
                        if let Some(error) = may_be_on(&runtime.still_missing(unanswered).await) {
                            return Err(error.of(&name));
                        }
                        Way::following(&runtime, None, name, &chosen).await
                    }
                }
            }
        };
        Ok(Route { runtime, way, chosen })
    }

    /// The nodes of the cluster: of the node in the target, if that has an address. A client that `resumes` may have positions on nodes that
    /// are not listed.
    ///
    /// # Errors
    /// The address has no port, there is no cluster, or the program makes the connections itself.
    pub(crate) async fn roster(self, resumes: bool) -> Result<Roster<Rt>, Error> {
        if self.streams.is_some() {
            let text = "all holders cannot be reached over one connection";
            return Err(Error::new(ErrorKind::Config, text).about(&self.text));
        }
        self.runtime.require_port(&self.text).await?;
        Roster::new(&self.runtime, self.remote, resumes)
    }

    /// See [`Node::locate`](crate::Node::locate).
    pub(crate) async fn locate(self, wanted: ByName) -> Result<Located, Error> {
        self.runtime.require_port(&self.text).await?;
        let locator = Locator::new(wanted, &ChosenLog::default());
        let mut locate = Locate::new(self.remote, &locator);
        self.runtime.search(move |cx| locate.poll(cx, &locator)).await
    }
}

/// Leads the connections of a client to its node.
pub(crate) struct Route<Rt: Runtime> {
    runtime: Arc<NodeRuntime<Rt>>,
    way: Way<Rt>,
    /// The log that the client keeps to.
    pub(crate) chosen: ChosenLog,
}

enum Way<Rt: Runtime> {
    /// The program makes the connections.
    Streams(SharedConnector<Rt>),
    /// They lead to an address, or to this machine. A finder follows the log from there to a member that takes over.
    Node(Option<Remote>, Option<Arc<Finder<Rt>>>),
    /// They lead to a holder of the name.
    Found(Arc<Finder<Rt>>),
}

impl<Rt: Runtime> Way<Rt> {
    /// Begins at `remote` or on this machine, with a finder if a member may take over from there.
    async fn following(
        runtime: &Arc<NodeRuntime<Rt>>,
        remote: Option<Remote>,
        name: ChannelName,
        chosen: &ChosenLog,
    ) -> Way<Rt> {
        let Some(locator) = Locator::starting_at(remote.as_ref(), name, chosen) else {
            return Way::Node(remote, None);
        };
        let finder = Finder::new(runtime, locator);
        let may_move = finder.search(|cx, locator| locator.poll_may_move(cx)).await;
        Way::Node(remote, may_move.then_some(finder))
    }
}

impl<Rt: Runtime> Route<Rt> {
    /// # Errors
    /// The route leads to this machine, and the node has no channels.
    pub(crate) fn connector(&self) -> Result<Connector<Rt::Stream>, Error> {
        match &self.way {
            Way::Streams(streams) => Ok(streams.connector()),
            Way::Node(remote, None) => self.runtime.target_connector(remote.clone()),
            Way::Node(_, Some(finder)) | Way::Found(finder) => finder.connector(),
        }
    }

    /// Returns true if a sender's channel is on this machine.
    pub(crate) fn is_here(&self) -> bool {
        matches!(self.way, Way::Node(None, _))
    }

    /// The address to which all connections lead, if there is one.
    pub(crate) fn address(&self) -> Option<&Remote> {
        if let Way::Node(remote, None) = &self.way { remote.as_ref() } else { None }
    }

    /// Returns true if the route follows the chosen log to other members.
    pub(crate) fn follows(&self) -> bool {
        matches!(self.way, Way::Node(_, Some(_)) | Way::Found(_))
    }

    /// Asks for the number of partitions of the route's channel.
    pub(crate) async fn partitions(&self, name: &ChannelName) -> Result<Option<Partitions>, Error> {
        let (runtime, request) = (Arc::clone(&self.runtime), Request::Stat(name.clone()));
        let reply = match &self.way {
            Way::Node(remote, _) => runtime.request(request, remote.clone()).await,
            Way::Streams(_) | Way::Found(_) => {
                let request = PendingRequest::new(&runtime.node(), request, "the channel's node");
                drive(runtime, request, self.connector()?, PendingRequest::take_replies).await
            }
        };
        reply.err().map(|error| error.partitions().ok_or(error)).transpose()
    }

    /// The route of a sender into one partition, on the node that was chosen for the whole channel.
    pub(crate) async fn to_partition(&self, name: ChannelName) -> Result<Route<Rt>, Error> {
        let (runtime, chosen) = (Arc::clone(&self.runtime), ChosenLog::default());
        let way = match &self.way {
            Way::Streams(streams) => Way::Streams(streams.clone()),
            Way::Node(remote, None) => Way::Node(remote.clone(), None),
            Way::Node(remote, Some(_)) => Way::following(&runtime, remote.clone(), name, &chosen).await,
            Way::Found(whole) => {
                let locator = Locator::new(ByName::new(name), &chosen);
                let mut same = SameMember::new(&lock(&whole.locator), &locator);
                let finder = Finder::new(&runtime, locator);
                finder.search(move |cx, locator| same.poll(cx, locator)).await?;
                Way::Found(finder)
            }
        };
        Ok(Route { runtime, way, chosen })
    }
}

/// A connector that makes the connections of several clients.
pub(crate) struct SharedConnector<Rt: Runtime>(Arc<Mutex<Connector<Rt::Stream>>>);

impl<Rt: Runtime> SharedConnector<Rt> {
    pub(crate) fn new(connector: Connector<Rt::Stream>) -> SharedConnector<Rt> {
        SharedConnector(Arc::new(Mutex::new(connector)))
    }

    /// Dials over the streams that a program's closure makes.
    pub(crate) fn through<C>(connect: impl FnMut() -> C + Send + 'static) -> SharedConnector<Rt>
    where
        Rt: ConnectWith<C>,
    {
        let mut connect = Rt::connector(connect);
        SharedConnector::new(Box::new(move || {
            let stream = connect();
            Box::pin(async move { Ok(Connected::new(stream.await?, Side::Dialler)) })
        }))
    }

    /// The connector for one more client.
    pub(crate) fn connector(&self) -> Connector<Rt::Stream> {
        let shared = Arc::clone(&self.0);
        Box::new(move || lock(&shared)())
    }
}

impl<Rt: Runtime> Clone for SharedConnector<Rt> {
    fn clone(&self) -> SharedConnector<Rt> {
        SharedConnector(Arc::clone(&self.0))
    }
}
