//! Connects to a channel that was given by its name alone, wherever it is: on this machine, or else on a member of the cluster.
//!
//! Once a client has opened a log, all its connections lead to that log. [`questions`] asks the holders of the name, [`moves`] finds the
//! log again, [`vacancy`] chooses for a sender, and [`locate`] tells a program the choice.

mod locate;
mod moves;
mod questions;
mod vacancy;

use std::collections::BTreeSet;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use netchan_proto::limits::MAX_LOOK_UPS;
use netchan_proto::wire::{MemberInfo, Reply, Request};
use netchan_proto::{ChannelName, CursorName, Holder, Instant, LogId, NodeId};
use netchan_store::ClusterFile;

pub use self::locate::Located;
use super::choice::{Holding, Place};
use crate::client::chosen_log::{ChosenLog, Expected};
use crate::client::request::PendingRequest;
use crate::driver::client_driver::drive;
use crate::driver::{Connected, Connector, NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::event::{Event, Events};
use crate::machine::DisconnectReason;
use crate::sync::Mutex;
use crate::target::Remote;
use crate::wake::lock;

/// How long a receiver that does not wait for its channel looks for it on other members.
const PATIENCE: Duration = Duration::from_millis(400);
/// The same if the nodes of the local network have to be found first.
const LAN_PATIENCE: Duration = Duration::from_secs(3);
/// How long a node without channels of its own looks for one before it says that there is none yet.
const LONG_PATIENCE: Duration = Duration::from_secs(60);
/// The pause between two looks: at first, at most, and while there is no cluster.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);
/// The longest one for programs that connect to other nodes for each look.
const REMOTE_PAUSE: Duration = Duration::from_secs(1);
const IDLE_PAUSE: Duration = Duration::from_secs(2);
/// The longest pause between two looks for other holders of the name.
const OTHERS_PAUSE: Duration = Duration::from_secs(10);

/// Cloned for each client of this program that looks for other holders. They leave most of a node's look-ups to those that have no
/// channel yet.
static LOOKING_FOR_OTHERS: LazyLock<Arc<()>> = LazyLock::new(Arc::default);

/// The channel that a client wants.
#[derive(Debug)]
pub(crate) struct ByName {
    pub(crate) name: ChannelName,
    pub(crate) if_missing: IfMissing,
    /// The client receives the channel's partitions by a pattern, and so reports no log.
    pub(crate) is_pattern: bool,
    /// It looks on other members before it waits here: a node also stores the cursors of channels that it does not have yet.
    pub(crate) looks_first: bool,
    /// The log of its position.
    pub(crate) log: Option<LogId>,
    /// Its cursor or group.
    pub(crate) cursor: Option<CursorName>,
    /// Gets [`Event::OtherHolder`].
    pub(crate) events: Option<Events>,
}

impl ByName {
    /// For a client that looks once, and has neither a position nor a cursor.
    pub(crate) fn new(name: ChannelName) -> ByName {
        ByName {
            name,
            if_missing: IfMissing::Stays,
            is_pattern: false,
            looks_first: true,
            log: None,
            cursor: None,
            events: None,
        }
    }

    fn searches(&self) -> bool {
        self.if_missing == IfMissing::Searches
    }
}

/// A client's behaviour if no node has its channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IfMissing {
    /// It ends with an error.
    Fails,
    /// It stays with this machine's node. Without one, it looks again.
    Stays,
    /// It looks for the channel until a node has it.
    Searches,
}

/// Finds the channel of one client, for each of its connections.
pub(super) struct Finder<Rt: Runtime> {
    runtime: Arc<NodeRuntime<Rt>>,
    wanted: ByName,
    chosen: ChosenLog,
    /// The place where the client begins, if it has no choice.
    start: Option<Place>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Where the last connection led.
    place: Option<Place>,
    /// The holders that were found while the client waited elsewhere.
    found: Vec<MemberInfo>,
    /// Members that were reported to have another log.
    others: BTreeSet<NodeId>,
    /// Searches in a row that have not found its log.
    failures: u32,
}

impl<Rt: Runtime> Finder<Rt> {
    pub(super) fn new(runtime: &Arc<NodeRuntime<Rt>>, wanted: ByName, chosen: &ChosenLog) -> Arc<Finder<Rt>> {
        let (runtime, chosen) = (Arc::clone(runtime), chosen.clone());
        Arc::new(Finder { runtime, wanted, chosen, start: None, state: Mutex::default() })
    }

    /// For a client that begins at a member's IP address, or without one on this machine, and then follows the log that it finds
    /// there. `None` if the node knows no cluster, or has that log itself.
    pub(super) fn starting_at(
        runtime: &Arc<NodeRuntime<Rt>>,
        remote: Option<&Remote>,
        name: ChannelName,
        chosen: &ChosenLog,
    ) -> Option<Arc<Finder<Rt>>> {
        let start = Some(match remote {
            Some(Remote { host, port }) => Place::Member {
                addresses: vec![SocketAddr::new(host.parse().ok()?, *port)],
                node: NodeId::NONE,
            },
            None => Place::Here,
        });
        let wanted = ByName::new(name);
        let (runtime, chosen) = (Arc::clone(runtime), chosen.clone());
        let finder = Finder { runtime, wanted, chosen, start, state: Mutex::default() };
        let may_move = if remote.is_some() { finder.is_in_cluster() } else { finder.is_guest_in_cluster() };
        may_move.then(|| Arc::new(finder))
    }

    /// Makes connections to the node that has the channel.
    ///
    /// # Errors
    /// The node has neither a data directory nor a cluster.
    pub(super) fn connector(self: &Arc<Self>) -> Result<Connector<Rt::Stream>, Error> {
        let joining = &self.runtime.settings.joining;
        let may_ask = self.runtime.node().cluster().is_some() || joining.lan || !joining.seeds.is_empty();
        if !self.runtime.has_storage() && !may_ask {
            return self.runtime.connector(None);
        }
        let (finder, mut patience) = (Arc::clone(self), self.patience());
        Ok(Box::new(move || {
            let until = finder.runtime.now().plus(patience);
            if !finder.runtime.has_storage() {
                patience = if patience < PATIENCE { PATIENCE } else { LONG_PATIENCE };
            }
            Box::pin(Arc::clone(&finder).connect(until))
        }))
    }

    pub(super) fn no_holder(&self) -> Error {
        let text = match self.is_in_cluster() {
            true => "no member of the cluster has this channel",
            false => "there is no such channel, and this node knows no cluster",
        };
        Error::new(ErrorKind::NoChannel, text).of(&self.wanted.name)
    }

    /// Whether the client begins to wait here at once, and looks further meanwhile.
    fn begins_here(&self) -> bool {
        self.wanted.searches() && !self.wanted.looks_first
    }

    fn patience(&self) -> Duration {
        match self.begins_here() {
            true => Duration::ZERO,
            false if self.runtime.settings.joining.lan => LAN_PATIENCE,
            false => PATIENCE,
        }
    }

    async fn connect(self: Arc<Self>, until: Instant) -> Result<Connected<Rt::Stream>, DisconnectReason> {
        let last = lock(&self.state).place.clone();
        let place = match (self.chosen.get().zip(last), &self.start) {
            (Some((opened, last)), _) => self.where_now(opened.log, last).await.map_err(io::Error::other)?,
            (None, Some(start)) => match self.learn_log(start).await {
                true => lock(&self.state).place.clone().unwrap_or_else(|| start.clone()),
                false => start.clone(),
            },
            (None, None) => self.first_place(until).await?.ok_or_else(|| {
                if self.wanted.if_missing == IfMissing::Fails {
                    return DisconnectReason::Failed(self.no_holder());
                }
                let what = format!("no member of the cluster has the channel {} yet", self.wanted.name);
                io::Error::new(io::ErrorKind::NotFound, what).into()
            })?,
        };
        lock(&self.state).place = Some(place.clone());
        let may_move = place != Place::Here || self.is_guest_in_cluster();
        let learns = self.start.is_some() || (self.wanted.is_pattern && may_move);
        if learns && self.start.is_none() {
            self.learn_log(&place).await;
        }
        let connected = match &place {
            Place::Here => {
                self.chosen.expect(Expected::ThisMachine);
                let connector = self.runtime.connector(None);
                connector.map_err(|error| DisconnectReason::Final(error.to_string()))?().await?
            }
            Place::Member { addresses, node } => {
                self.chosen.expect(if *node == NodeId::NONE {
                    Expected::Unknown
                } else {
                    Expected::Node(*node)
                });
                self.runtime.dial_member(addresses.clone()).await?
            }
        };
        let replaced = may_move.then(|| self.replaced(place.clone()));
        let moved = async move {
            if self.start.is_none() && self.is_elsewhere(&place).await {
                return;
            }
            let mut pause = FIRST_PAUSE;
            while learns && !self.learn_log(&place).await {
                self.runtime.pause(pause).await;
                pause = (pause * 2).min(IDLE_PAUSE);
            }
            self.report_others().await;
            pending::<()>().await;
        };
        Ok(Connected { moved: Some(Box::pin(moved)), ..connected.until_replaced(replaced) })
    }

    /// Where a client connects to that has opened no log yet. Without a holder that is this machine's node, which says that there is
    /// no such channel, or waits for it.
    async fn first_place(self: &Arc<Self>, until: Instant) -> Result<Option<Place>, DisconnectReason> {
        let (name, waits) = (&self.wanted.name, self.wanted.searches());
        let mut holders = std::mem::take(&mut lock(&self.state).found);
        if holders.is_empty() {
            if self.is_here().await {
                return self.here_or_with_position().await.map(Some).map_err(DisconnectReason::Failed);
            }
            holders = match self.runtime.find_elsewhere(name, Some(until)).await {
                Ok(holders) => holders,
                Err(error) if !waits => return Err(DisconnectReason::Failed(error.for_good())),
                Err(error) if !self.runtime.has_storage() => {
                    return Err(DisconnectReason::Io(error.to_string()));
                }
                Err(_) => Vec::new(),
            };
        }
        match self.choose(&holders).await {
            Ok(Some(holding)) => Ok(Some(holding.place())),
            // A pattern forgets its positions at a node that lacks their channels.
            Ok(None) if self.wanted.is_pattern && self.wanted.log.is_some() && self.is_in_cluster() => {
                Ok(None)
            }
            Ok(None) => Ok(self.runtime.has_storage().then_some(Place::Here)),
            Err(error) if error.is_retryable() || (waits && error.kind() == ErrorKind::OtherLog) => {
                Err(DisconnectReason::Io(error.to_string()))
            }
            Err(error) => Err(DisconnectReason::Failed(error.of(name))),
        }
    }

    /// Returns true if the client begins with this machine's node. A node that cannot be asked says why when it is connected to.
    async fn is_here(&self) -> bool {
        self.runtime.has_storage()
            && !self.is_refused_here().await
            && (self.begins_here() || self.runtime.has_channel(&self.wanted.name).await.unwrap_or(true))
    }

    /// This machine's channel comes first, unless the client's position is in the log of another member.
    async fn here_or_with_position(self: &Arc<Self>) -> Result<Place, Error> {
        let Some(log) = self.wanted.log else { return Ok(Place::Here) };
        if self.runtime.node().store().is_some() && !self.knows_cluster() {
            return Ok(Place::Here);
        }
        let here = Arc::clone(&self.runtime).request(Request::Stat(self.wanted.name.clone()), None).await;
        if !matches!(here.as_deref(), Ok([Reply::Stat(info)]) if info.id != log) {
            return Ok(Place::Here);
        }
        match self.choose_by_log(log, &[]).await {
            Ok(found) => Ok(found.as_ref().map_or(Place::Here, Holding::place)),
            // A pattern goes on with a channel that was created again.
            Err(_) if self.wanted.is_pattern => Ok(Place::Here),
            Err(error) => Err(error.of(&self.wanted.name)),
        }
    }

    /// True if this machine's node serves no channels now, while another member may: it follows that one.
    async fn is_refused_here(&self) -> bool {
        self.is_guest_in_cluster() && self.ask(Vec::new()).await.is_err_and(|error| error.is_retryable())
    }

    /// True if another program has this machine's channels, from which a member may take them over.
    fn is_guest_in_cluster(&self) -> bool {
        self.runtime.has_storage() && self.runtime.node().store().is_none() && self.is_in_cluster()
    }

    fn is_in_cluster(&self) -> bool {
        let settings = &self.runtime.settings;
        // The program that holds the data directory may be a member.
        let remembers = |dir| !ClusterFile::Members.read(dir).is_empty();
        settings.joining.lan || self.knows_cluster() || settings.data_dir.as_deref().is_some_and(remembers)
    }

    fn knows_cluster(&self) -> bool {
        self.runtime.node().cluster().is_some() || !self.runtime.other_nodes().is_empty()
    }

    /// Looks further while the client waits at a node without the channel. That may be a member whose answer was outdated, or another
    /// node at its address. Returns true when the client has to move, and false when it stays for good.
    async fn is_elsewhere(self: &Arc<Self>, place: &Place) -> bool {
        let name = &self.wanted.name;
        while self.chosen.get().is_none() {
            match place {
                Place::Here if !self.wanted.searches() || self.runtime.has_here(name).await => return false,
                Place::Here => {}
                Place::Member { .. } => self.runtime.pause(REMOTE_PAUSE).await,
            }
            if self.chosen.get().is_some()
                || (self.wanted.is_pattern && *place != Place::Here && self.learn_log(place).await)
            {
                break;
            }
            let found = self.runtime.find_elsewhere(name, None).await.unwrap_or_default();
            let is_missing = match place {
                Place::Here if found.is_empty() => return false,
                Place::Here => true,
                Place::Member { addresses, .. } => {
                    found.first().is_none_or(|first| first.addresses != *addresses)
                        && self.ask(addresses.clone()).await.is_ok_and(|holding| holding.log.is_none())
                }
            };
            if is_missing && self.chosen.get().is_none() {
                lock(&self.state).found = found;
                return true;
            }
        }
        false
    }

    /// Reports each member once that has another log of the name. Returns if there is no cluster.
    async fn report_others(self: &Arc<Self>) {
        let (Some(events), looking) = (&self.wanted.events, Arc::clone(&LOOKING_FOR_OTHERS)) else { return };
        let is_alone = self.runtime.node().store().is_some() && !self.knows_cluster();
        if (is_alone && !self.runtime.settings.joining.lan) || Arc::strong_count(&looking) > MAX_LOOK_UPS / 4
        {
            return;
        }
        let mut pause = LONGEST_PAUSE;
        loop {
            self.runtime.pause(pause).await;
            pause = (pause * 2).min(OTHERS_PAUSE);
            let Some(opened) = self.chosen.get() else { continue };
            let mut holders = match self.holders().await {
                Err(error) if !error.is_retryable() && !self.runtime.settings.joining.lan => return,
                holders => holders.unwrap_or_default(),
            };
            holders.retain(|holder| {
                holder.node != opened.node && !lock(&self.state).others.contains(&holder.node)
            });
            for holding in
                self.ask_all(&holders, |_| false).await.into_iter().flat_map(|answer| answer.holding)
            {
                let listed = holders.iter().find(|holder| holder.node == holding.node);
                if let Some(listed) = listed
                    && let Some(&address) = listed.addresses.first()
                    && holding.log.is_some_and(|log| log != opened.log)
                    && lock(&self.state).others.insert(holding.node)
                {
                    events
                        .push(Event::OtherHolder { holder: Holder::new(listed.node, &listed.name), address });
                }
            }
        }
    }

    /// The members that are known to have the channel.
    async fn holders(&self) -> Result<Vec<MemberInfo>, Error> {
        self.runtime.list_members(None, Some(&self.wanted.name)).await.map(reachable)
    }
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// The members of the cluster that have the channel. Looks until there is one, or until a look that began after `until`. None if
    /// this machine has the channel by then, and with `until` also if there is no cluster.
    ///
    /// # Errors
    /// Only with `until`: no member could be asked.
    async fn find_elsewhere(
        self: &Arc<Self>,
        name: &ChannelName,
        until: Option<Instant>,
    ) -> Result<Vec<MemberInfo>, Error> {
        let (mut pause, mut asked_at) = (FIRST_PAUSE, None);
        let has_lan = self.settings.joining.lan;
        // Without a cluster of its own, each look connects to other nodes.
        let connects =
            self.node().cluster().is_none() && (has_lan || !self.settings.joining.seeds.is_empty());
        loop {
            let began = self.now();
            let since = *asked_at.get_or_insert(began);
            let found = self.list_holders(None, name, since).await;
            // A node that is off can take up all the time, while the answers of others arrive.
            let mut looked_at = began;
            if found.is_err() {
                (asked_at, looked_at) = (None, self.now());
            }
            let mut failed = None;
            match found {
                Ok(members) => match reachable(members) {
                    found if found.is_empty() => {
                        pause = (pause * 2).min(if connects { REMOTE_PAUSE } else { LONGEST_PAUSE })
                    }
                    found if until.is_some() || !self.has_here(name).await => return Ok(found),
                    _ => return Ok(Vec::new()),
                },
                // Another program of this machine may join a cluster later, and the local network takes a moment.
                Err(error) if error.kind() == ErrorKind::Unsupported && self.other_nodes().is_empty() => {
                    match until {
                        None => {
                            while self.other_nodes().is_empty() {
                                self.pause(if has_lan { LONGEST_PAUSE } else { IDLE_PAUSE }).await;
                            }
                            pause = FIRST_PAUSE;
                        }
                        Some(_) if has_lan => pause = LONGEST_PAUSE,
                        Some(_) => return Ok(Vec::new()),
                    }
                }
                Err(error) if until.is_some() && !error.is_retryable() && !has_lan => return Err(error),
                Err(error) => {
                    if self.warns_about_members() {
                        tracing::warn!(channel = %name, %error, "the cluster cannot be asked for the channel; trying again");
                    }
                    pause = IDLE_PAUSE;
                    failed = Some(error);
                }
            }
            if until.is_some_and(|until| looked_at >= until) {
                return failed.map_or(Ok(Vec::new()), Err);
            }
            self.pause(pause).await;
            if self.has_here(name).await {
                return Ok(Vec::new());
            }
        }
    }

    async fn has_here(self: &Arc<Self>, name: &ChannelName) -> bool {
        if let Some(store) = self.node().store() {
            return store.has_channel(name);
        }
        // Asks once: a follower would refuse again and again.
        let Ok(connector) = self.connector(None) else { return false };
        let request = PendingRequest::new(&self.node(), Request::Stat(name.clone()), "this machine");
        let reply = drive(Arc::clone(self), request, connector, PendingRequest::take_replies).await;
        reply.err().is_none_or(|error| error.partitions().is_some())
    }
}

/// The members that can be connected to, by ascending id. A node on this machine that replied has no address: whether it has the
/// channel is known before.
fn reachable(mut members: Vec<MemberInfo>) -> Vec<MemberInfo> {
    members.retain(|member| member.state.is_running() && !member.addresses.is_empty());
    members
}
