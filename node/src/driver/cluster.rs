//! Runs this node as a member of a cluster: its UDP socket, the names of the seeds, and the answers to members that look for
//! a channel.

mod remembered;
mod returns;
mod upload;

use std::collections::BTreeSet;
use std::future::{pending, poll_fn};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

use netchan_proto::limits::{MAX_MEMBER_DATAGRAM, MAX_SEEDS};
use netchan_proto::members::{Config, InvalidConfig, Members, Timing};
use netchan_proto::wire::{ListMembers, MemberState, Reply, Request};
use netchan_proto::{ChannelName, Instant, NodeId};

use crate::core::cluster::Cluster;
use crate::core::node::NodeCore;
use crate::driver::carry::carry;
use crate::driver::lan::{Lan, with_scopes};
use crate::driver::node_runtime::repeat;
use crate::driver::own_user::OwnUser;
use crate::driver::waiting::{pause, within};
use crate::driver::{Datagrams, NodeRuntime, Runtime, Timer};
use crate::error::{Error, ErrorKind};
use crate::target::Remote;
use crate::wake::lock;

/// Datagrams that the task handles before it lets others run.
const TURNS: usize = 64;
/// How often the names of seeds are resolved, and how often if that failed for one.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(30);
const RESOLVE_RETRY: Duration = Duration::from_secs(2);
/// The longest time for resolving a name.
const RESOLVE_TIME: Duration = Duration::from_secs(10);
/// How often to look whether a channel exists that a member looks for.
const CHANNEL_INTERVAL: Duration = Duration::from_millis(200);
/// The pause before the holder of the data directory is asked for its id again. It is mostly just starting or stopping.
const HOLDER_RETRY: Duration = Duration::from_secs(1);
/// How long the first answer of another member may take before the user is told what to check.
const JOIN_TIME: Duration = Duration::from_secs(5);
/// Ports to try if the system may choose one: it must be free for TCP and UDP.
const PORTS: u32 = 20;
/// How long to wait for the socket for datagrams on a given port, and how often to try: the node that had it may still be leaving its cluster.
const PORT_TIME: Duration = Duration::from_secs(1);
const PORT_PAUSE: Duration = Duration::from_millis(50);

/// In a data directory: nodes of the cluster that a program has joined which does not hold the directory.
const SEEDS_FILE: &str = "seeds";
/// How long the file counts after its last write. The program that writes it does so again after [`RESOLVE_INTERVAL`], and cannot remove
/// it if it is killed.
const SEEDS_LIFETIME: Duration = Duration::from_secs(120);

/// Whether another program has the socket for datagrams on this node's port.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum LateDatagrams {
    #[default]
    Unknown,
    Awaited,
    GivenUp,
}

/// How a node finds its cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Joining {
    /// Nodes at which to look for the cluster.
    pub(crate) seeds: Vec<Remote>,
    /// Whether to be a member, also without seeds.
    pub(crate) is_member: bool,
    /// Whether to become one only when this program holds the data directory, or listens.
    pub(crate) as_holder: bool,
    /// Whether to look for nodes of the local network.
    pub(crate) lan: bool,
    /// The addresses at which others reach the port that this node listens on, if they are not its own.
    pub(crate) advertised: Vec<SocketAddr>,
    pub(crate) name: String,
    pub(crate) timing: Timing,
}

/// Listens on the first free of these addresses for TCP connections, and for datagrams on the same port, unless another program has that. May
/// block.
pub(super) fn listen_for_both<Rt: Runtime>(
    addresses: &[SocketAddr],
) -> io::Result<(Rt::Listener, SocketAddr, Option<Arc<Datagrams>>)> {
    let may_choose = addresses.iter().all(|address| address.port() == 0);
    let mut tries = if may_choose { PORTS } else { 1 };
    loop {
        let (listener, address) = Rt::listen(addresses)?;
        tries -= 1;
        match Rt::datagrams(address) {
            Ok(socket) => return Ok((listener, address, Some(socket.into()))),
            Err(_) if tries == 0 => return Ok((listener, address, None)),
            Err(_) => {}
        }
    }
}

/// A socket for a node that listens nowhere. Without a token it reaches this machine only.
fn any_port<Rt: Runtime>(may_reach_others: bool) -> io::Result<Datagrams> {
    if !may_reach_others {
        return Rt::datagrams((Ipv4Addr::LOCALHOST, 0).into());
    }
    Rt::datagrams((Ipv6Addr::UNSPECIFIED, 0).into())
        .or_else(|_| Rt::datagrams((Ipv4Addr::UNSPECIFIED, 0).into()))
}

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// Joins the cluster as `node`, if the settings name one and no member has asked this node to leave. It takes the place of
    /// the member that `node` was before. May block.
    ///
    /// # Errors
    /// The settings are invalid, or there is no socket.
    pub(super) fn join_cluster(self: &Arc<Self>, node: &NodeCore) -> Result<(), Error> {
        let joining = &self.settings.joining;
        if !joining.is_member {
            if joining.lan && !self.looks_around() {
                self.spawn_until_shutdown(find_seeds(Arc::downgrade(self), None));
            }
            return Ok(());
        }
        let before = node.cluster();
        if before.as_ref().is_some_and(Cluster::has_left) {
            return Ok(());
        }
        if self.waits_for_datagrams() {
            return Ok(());
        }
        let failed = |error: io::Error| Error::new(ErrorKind::Io, format!("cannot join a cluster: {error}"));
        let may_reach_others = self.has_main_token() || self.settings.insecure;
        // Without a secret everybody who reaches the socket could become a member.
        let is_allowed = |socket: &Arc<Datagrams>| may_reach_others || socket.address.ip().is_loopback();
        let socket = match self.datagrams().filter(is_allowed) {
            Some(socket) => socket,
            None => Arc::new(any_port::<Rt>(may_reach_others).map_err(failed)?),
        };

        let clock = std::sync::Mutex::new(self.runtime().timer());
        let now = move || clock.lock().unwrap_or_else(std::sync::PoisonError::into_inner).now();
        let address = self.local_addr().filter(|address| !address.ip().is_unspecified());
        let (tokens, _) = node.tokens().get();
        let config = Config {
            node: node.id(),
            epoch: u64::try_from(node.clock().0 / 1_000_000).unwrap_or(0),
            name: joining.name.clone(),
            addresses: address.into_iter().collect(),
            token: tokens.main.clone(),
            timing: joining.timing,
            seed: [node.nonce(), node.nonce()].concat().try_into().unwrap_or_default(),
        };
        let invalid = |error: InvalidConfig| Error::new(ErrorKind::Config, error.to_string());
        let mut members = Members::new(config, now()).map_err(invalid)?;
        if self.local_addr().is_some() {
            members.advertise(now(), &joining.advertised).map_err(invalid)?;
        }
        members.set_tokens(tokens.main.as_ref(), tokens.with_all_rights());
        let remembers = node.store().is_some() || self.local_addr().is_some();
        // This comes before any list, which would otherwise lack the members that are down.
        if remembers && let Some(dir) = &self.settings.data_dir {
            remembered::recall(&mut members, now(), dir, &joining.seeds);
        }
        let cluster = Cluster::new(members, self.local_addr().is_some(), Box::new(now));
        before.iter().for_each(|before| cluster.take_over(before));
        node.set_cluster(cluster.clone());

        let own_user = self.own_user_of_datagrams(socket.address);
        self.spawn(exchange(Arc::downgrade(self), cluster.clone(), socket, own_user, self.runtime().timer()));
        self.spawn_until_shutdown(find_seeds(Arc::downgrade(self), Some(cluster.clone())));
        self.spawn_until_shutdown(warn_if_alone(
            Arc::downgrade(self),
            cluster.clone(),
            self.runtime().timer(),
        ));
        self.spawn_until_shutdown(remembered::forget_retired(Arc::downgrade(self), cluster.clone()));
        let Some(dir) = &self.settings.data_dir else { return Ok(()) };
        if node.store().is_some() {
            self.spawn_until_shutdown(remembered::report_clones::<Rt>(cluster.clone(), dir.clone()));
        }
        if remembers {
            let (seeds, timer) = (joining.seeds.clone(), self.runtime().timer());
            self.spawn_until_shutdown(remembered::remember_members::<Rt>(
                cluster.clone(),
                dir.clone(),
                seeds,
                timer,
            ));
        }
        if self.local_addr().is_some() {
            if node.store().is_none() && self.settings.may_only_relay() {
                self.spawn_until_shutdown(name_directory(Arc::downgrade(self), cluster.clone()));
            }
            self.spawn_until_shutdown(returns::note_returns(Arc::downgrade(self), cluster.clone()));
            self.spawn_until_shutdown(answer(Arc::downgrade(self), cluster));
        }
        Ok(())
    }

    /// See [`Members::add_seed`](crate::api::Members::add_seed).
    pub(crate) fn add_seed(&self, seed: Remote) -> Result<(), Error> {
        let mut seeds = lock(&self.seeds);
        if !seeds.contains(&seed) {
            if seeds.len() >= MAX_SEEDS {
                return Err(Error::new(ErrorKind::Config, format!("a node has at most {MAX_SEEDS} seeds"))
                    .about(seed));
            }
            seeds.push(seed);
        }
        drop(seeds);
        self.node().cluster().inspect(Cluster::wake_waiting);
        Ok(())
    }

    /// Whether another program still has the socket for datagrams on this node's port. Joins once it is free, or after [`PORT_TIME`] with
    /// another port.
    fn waits_for_datagrams(self: &Arc<Self>) -> bool {
        let Some(address) = self.local_addr().filter(|_| self.datagrams().is_none()) else { return false };
        {
            let mut late = lock(&self.late_datagrams);
            match *late {
                LateDatagrams::Unknown => *late = LateDatagrams::Awaited,
                LateDatagrams::Awaited => return true,
                LateDatagrams::GivenUp => return false,
            }
        }
        let (node, until) = (Arc::downgrade(self), self.now().plus(PORT_TIME));
        let bind = move |runtime: Arc<Self>| match Rt::datagrams(address) {
            Err(_) if runtime.now() < until => Poll::Pending,
            found => Poll::Ready(found),
        };
        self.spawn_until_shutdown(async move {
            let found = repeat(node.clone(), Duration::ZERO, PORT_PAUSE, bind).await;
            let Some(runtime) = node.upgrade() else { return };
            match found {
                Ok(Ok(socket)) => runtime.set_datagrams(socket.into()),
                Ok(Err(error)) => {
                    tracing::warn!(%address, %error, "other members cannot look for the cluster here: no datagrams");
                }
                Err(_) => return,
            }
            *lock(&runtime.late_datagrams) = LateDatagrams::GivenUp;
            if let Err(error) = runtime.join_cluster(&runtime.node()) {
                tracing::warn!(%error, "this node is no member of its cluster");
            }
        });
        true
    }

    /// Whether other machines reach this node as a member, whose main token keeps strangers out.
    pub(super) fn has_public_member(&self) -> bool {
        let is_public = self.datagrams().is_none_or(|socket| !socket.address.ip().is_loopback());
        self.settings.joining.is_member && !self.settings.insecure && self.has_main_token() && is_public
    }

    /// Leaves a file with nodes of the cluster, if another program holds the data directory: that one may have joined none. This
    /// node comes first, since the seeds may be off, and the first node of a cluster has none. One that `is_alone` has nothing to tell.
    fn tell_this_machine(&self, seeds: &[SocketAddr], is_alone: bool) {
        let Some(file) = self.settings.data_dir.as_ref().map(|dir| dir.join(SEEDS_FILE)) else { return };
        let nodes = self.local_addr().map(from_this_machine).into_iter().chain(seeds.iter().copied());
        // Without the file, other programs of this machine find less.
        let _ = match self.node().store() {
            None if !is_alone => {
                std::fs::write(&file, nodes.map(|node| format!("{node}\n")).collect::<String>())
                    .inspect(|()| netchan_store::files::inherit_owner(&file))
            }
            None => Ok(()),
            Some(_) => std::fs::remove_file(file),
        };
    }

    /// Removes that file.
    pub(super) fn forget_seeds(&self) {
        if let Some(dir) = self.settings.data_dir.as_ref().filter(|_| self.settings.joining.is_member) {
            let _ = std::fs::remove_file(dir.join(SEEDS_FILE));
        }
    }

    /// The nodes of the cluster that [another program](Self::tell_this_machine) on this machine has joined, unless this one is a
    /// member itself.
    pub(super) fn seeds_of_this_machine(&self) -> Vec<Remote> {
        let dir = self.settings.data_dir.as_ref().filter(|_| self.node().cluster().is_none());
        let Some(file) = dir.map(|dir| dir.join(SEEDS_FILE)) else { return Vec::new() };
        let written = file.metadata().and_then(|file| file.modified());
        if !written.is_ok_and(|at| at.elapsed().is_ok_and(|age| age < SEEDS_LIFETIME)) {
            return Vec::new();
        }
        let text = std::fs::read_to_string(file).unwrap_or_default();
        text.lines().filter_map(|line| line.parse().ok()).take(MAX_SEEDS).collect()
    }

    fn look_around(&self) -> Option<Lan> {
        let listens = |address: &SocketAddr| self.settings.joining.is_member && !address.ip().is_loopback();
        let port = self.local_addr().filter(listens).map(|address| address.port());
        let lan = self.settings.joining.lan.then(|| Lan::start(self.node().id(), port))?;
        lan.inspect_err(|error| tracing::warn!(%error, "other nodes have to be named")).ok()
    }

    /// Which of these channels this machine has, without those that another member answers for.
    pub(super) async fn existing(
        self: &Arc<Self>,
        cluster: &Cluster,
        names: BTreeSet<ChannelName>,
    ) -> BTreeSet<ChannelName> {
        let holds = self.node().store().is_some();
        let mut existing = BTreeSet::new();
        for name in names {
            if self.has_channel(&name).await.unwrap_or(false) {
                existing.insert(name);
            }
        }
        if !holds && !existing.is_empty() && self.holder_answers(cluster).await {
            existing.clear();
        }
        existing
    }

    /// Whether the program that holds the data directory tells members itself which channels it has: it is one of them, and
    /// accepts connections from as far away as this program.
    async fn holder_answers(self: &Arc<Self>, cluster: &Cluster) -> bool {
        let asked = Request::Members(ListMembers { after: NodeId::NONE, channel: None });
        let pages = Arc::clone(self).request(asked, None).await.unwrap_or_default();
        let mut members = pages.into_iter().flat_map(|page| match page {
            Reply::Members(page) => page.members,
            _ => Vec::new(),
        });
        let Some(holder) = members.find(|member| member.state == MemberState::Replies) else { return false };
        let is_remote =
            |addresses: &[SocketAddr]| addresses.iter().any(|address| !address.ip().is_loopback());
        cluster.with(|members, _| {
            members.members().any(|member| member.node == holder.node)
                && !holder.addresses.is_empty()
                && (is_remote(&holder.addresses) || !is_remote(&members.me().addresses))
        })
    }

    /// Whether this machine has the channel, which may have partitions.
    ///
    /// # Errors
    /// The program that holds the data directory cannot be asked.
    pub(super) async fn has_channel(self: &Arc<Self>, name: &ChannelName) -> Result<bool, Error> {
        let node = self.node();
        if node.has_directory() {
            return Ok(node.served_store().is_some_and(|store| store.has_channel(name)));
        }
        match Arc::clone(self).request(Request::Stat(name.clone()), None).await {
            Ok(_) => Ok(true),
            Err(error) if error.partitions().is_some() => Ok(true),
            Err(error) if error.kind() == ErrorKind::NoChannel => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// Receives and sends the datagrams of a member until it has left.
async fn exchange<Rt: Runtime>(
    node: Weak<NodeRuntime<Rt>>,
    cluster: Cluster,
    socket: Arc<Datagrams>,
    mut own_user: Option<OwnUser>,
    mut timer: impl Timer,
) {
    // A longer datagram is cut, and so not authentic.
    let mut buffer = vec![0; MAX_MEMBER_DATAGRAM + 1];
    poll_fn(move |cx| {
        cluster.set_driver(cx.waker());
        let mut turns = 0;
        // The node may be a member again under another id, with the same socket.
        while turns < TURNS && !cluster.has_left() {
            match (socket.receive)(&mut buffer, cx) {
                Poll::Ready(Ok((len, from))) => {
                    match own_user.as_mut().map(|own_user| own_user.check(from)) {
                        Some(Err(why)) => {
                            tracing::debug!(%from, %why, "dropped a datagram: the node has no token")
                        }
                        _ => cluster.received(from, &buffer[..len]),
                    }
                }
                Poll::Ready(Err(error)) if crate::os::concerns_one_datagram(&error) => {}
                // Tried again at the next deadline, which is near.
                Poll::Ready(Err(error)) => {
                    tracing::debug!(%error, "receiving a datagram failed");
                    break;
                }
                Poll::Pending => break,
            }
            turns += 1;
        }
        loop {
            let step = cluster.step();
            for datagram in step.datagrams {
                // Lost datagrams are sent again, as those that the network loses.
                for to in with_scopes(seen_from(socket.address.is_ipv6(), datagram.to)) {
                    if let Err(error) = (socket.send)(&datagram.bytes, to) {
                        tracing::debug!(to = %datagram.to, %error, "sending a datagram failed");
                    }
                }
                if cluster.sent(&datagram)
                    && let Some(runtime) = node.upgrade()
                {
                    runtime.spawn(carry(node.clone(), cluster.clone(), datagram.to));
                }
            }
            for long in step.uploads {
                if let Some(runtime) = node.upgrade() {
                    runtime.spawn(upload::upload(Arc::clone(&runtime), cluster.clone(), long));
                }
            }
            let Some(deadline) = step.deadline else { return Poll::Ready(()) };
            if timer.poll(Some(deadline), cx).is_pending() {
                break;
            }
        }
        if turns == TURNS {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    })
    .await;
}

/// Where programs of this machine reach a listener with this address.
fn from_this_machine(mut address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(ip) if ip.is_unspecified() => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    address
}

/// The address as a socket of this family writes it: an IPv6 socket reaches IPv4 addresses in their mapped form.
fn seen_from(is_ipv6: bool, address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(ip) if is_ipv6 => (ip.to_ipv6_mapped(), address.port()).into(),
        _ => address,
    }
}

/// Resolves the seeds' names again and again, since their addresses may change, and looks for nodes of the local network.
/// Without a cluster, the node only asks them for channels.
async fn find_seeds<Rt: Runtime>(node: Weak<NodeRuntime<Rt>>, cluster: Option<Cluster>) {
    let mut has_warned = false;
    let mut lan = node.upgrade().and_then(|runtime| runtime.look_around());
    let (mut resolved, mut resolve_at) = (Vec::new(), Instant::default());
    let mut seeds = Vec::new();
    while let Some(runtime) = node.upgrade().filter(|_| !cluster.as_ref().is_some_and(Cluster::has_left)) {
        let mut timer = runtime.runtime().timer();
        let (named, neighbours) = (Arc::clone(&runtime.seeds), runtime.neighbours());
        // A node that is dropped while this waits is closed at once.
        drop(runtime);
        if timer.now() >= resolve_at || *lock(&named) != seeds {
            seeds.clone_from(&lock(&named));
            let mut pause = RESOLVE_INTERVAL;
            resolved.clear();
            for seed in &seeds {
                let Some(resolving) = node.upgrade().map(|runtime| runtime.resolve(seed.clone())) else {
                    return;
                };
                match within(&mut timer, RESOLVE_TIME, resolving).await {
                    Ok(found) => resolved.extend(found),
                    Err(error) => {
                        pause = RESOLVE_RETRY;
                        if !std::mem::replace(&mut has_warned, true) {
                            tracing::warn!(%seed, %error, "the address of a node to join is unknown; trying again");
                        }
                    }
                }
            }
            resolve_at = timer.now().plus(pause);
        }
        let Some(runtime) = node.upgrade() else { return };
        let mut addresses = resolved.clone();
        match &lan {
            Some(lan) => {
                // A member would be greeted again and again at those of its addresses that it does not use.
                let ids = |members: &mut Members, _| members.members().map(|member| member.node).collect();
                let members: BTreeSet<_> =
                    cluster.as_ref().map(|cluster| cluster.with(ids)).unwrap_or_default();
                addresses.extend(lan.addresses(&members));
                runtime.set_neighbours(lan.addresses(&BTreeSet::new()));
            }
            None => addresses.extend(neighbours),
        }
        let mut is_alone = false;
        if let Some(cluster) = &cluster {
            cluster.with(|members, now| members.set_seeds(now, &addresses));
            let has_others = cluster.with(|members, _| members.members().next().is_some());
            is_alone = addresses.is_empty() && !has_others;
            runtime.tell_this_machine(&addresses, is_alone);
        }
        drop(runtime);
        let mut changed = pin!(async {
            match &mut lan {
                Some(lan) => lan.changed().await,
                None => pending().await,
            }
        });
        poll_fn(|cx| {
            let news = |members: &mut Members| {
                (is_alone && members.members().next().is_some() || *lock(&named) != seeds).then_some(())
            };
            if cluster.as_ref().is_some_and(|cluster| cluster.poll(cx, news).is_ready()) {
                return Poll::Ready(());
            }
            match changed.as_mut().poll(cx) {
                Poll::Pending => timer.poll(Some(resolve_at), cx),
                ready => ready,
            }
        })
        .await;
    }
}

/// Says what to check if the settings name other nodes and none is a member after [`JOIN_TIME`]. Lost datagrams cause no error.
async fn warn_if_alone<Rt: Runtime>(node: Weak<NodeRuntime<Rt>>, cluster: Cluster, timer: impl Timer) {
    pause(timer, JOIN_TIME).await;
    let Some(runtime) = node.upgrade().filter(|_| !cluster.has_left()) else { return };
    let is_alone = cluster.with(|members, _| members.members().next().is_none());
    if is_alone && !runtime.settings.joining.seeds.is_empty() {
        tracing::warn!(
            "no other member of the cluster has answered yet; trying again. If this is not the first one, check that the nodes to join \
             run with the same token, and that they and this node reach each other: over UDP, or over TCP at the address that each \
             listens on"
        );
    }
}

/// Tells the members which data directory this node serves, so that they miss it when this node is gone.
async fn name_directory<Rt: Runtime>(node: Weak<NodeRuntime<Rt>>, cluster: Cluster) {
    while let Some(runtime) = node.upgrade()
        && !cluster.has_left()
    {
        if let Ok(holder) = runtime.status_here().await {
            return cluster.with(|members, now| members.relay_to(now, holder.node));
        }
        let timer = runtime.runtime().timer();
        drop(runtime);
        pause(timer, HOLDER_RETRY).await;
    }
}

/// Tells members which of the channels that they look for exist here, at once and when that changes.
async fn answer<Rt: Runtime>(node: Weak<NodeRuntime<Rt>>, cluster: Cluster) {
    let mut existing = BTreeSet::new();
    while let Some(runtime) = node.upgrade().filter(|_| !cluster.has_left()) {
        let mut timer = runtime.runtime().timer();
        let (questions, wanted) = cluster.take_questions();
        let is_asked = !wanted.is_empty();
        let holds = runtime.node().store().is_some();
        let now_existing = runtime.existing(&cluster, wanted).await;
        drop(runtime);
        for (member, names) in questions {
            let found: Vec<_> = names.intersection(&now_existing).cloned().collect();
            cluster.with(|members, now| members.answer(now, member, &found));
        }
        for name in now_existing.difference(&existing) {
            cluster.with(|members, now| members.created(now, name));
        }
        for name in existing.difference(&now_existing) {
            cluster.with(|members, now| members.deleted(now, name));
        }
        existing = now_existing;
        let interval = if holds { CHANNEL_INTERVAL } else { CHANNEL_INTERVAL * 3 };
        let next = is_asked.then(|| timer.now().plus(interval));
        poll_fn(|cx| if cluster.has_questions(cx.waker()) { Poll::Ready(()) } else { timer.poll(next, cx) })
            .await;
    }
}
