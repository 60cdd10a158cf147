//! Runs a worker in the background: that of one channel, or one of many logs with all its connections in one task.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use netchan_proto::{Instant, NodeId, Roles};

use crate::client::chosen_log::ChosenLog;
use crate::client::holders::{Listed, ends_search};
use crate::client::jobs::JobClient;
use crate::client::jobs::pool::link::Link;
use crate::client::jobs::pool::logs::Logs;
use crate::client::jobs::pool::selection::Selection;
use crate::client::jobs::worker::{WorkQueue, WorkerRole};
use crate::client::reconnect::{GiveUp, Reconnect};
use crate::driver::client_driver::{ClientLink, drive};
use crate::driver::route::{Roster, SharedConnector};
use crate::driver::{Connector, NodeRuntime, Runtime, Timer};
use crate::error::Error;
use crate::machine::Machine;

/// The pause before a member is tried again that has refused the worker.
const REFUSED_PAUSE: Duration = Duration::from_secs(30);

/// The nodes whose logs a worker takes.
pub(crate) enum Reach<Rt: Runtime> {
    /// One node. With a chosen log, that of one channel.
    One(SharedConnector<Rt>, Option<ChosenLog>),
    All(Roster<Rt>),
}

impl<Rt: Runtime> Reach<Rt> {
    fn connector(&self, node: NodeId) -> Connector<Rt::Stream> {
        match self {
            Reach::One(shared, _) => shared.connector(),
            Reach::All(roster) => roster.connector(node),
        }
    }
}

/// Where a worker looks for its logs.
pub(crate) struct Search<Rt: Runtime> {
    pub(crate) runtime: Arc<NodeRuntime<Rt>>,
    pub(crate) reach: Reach<Rt>,
    pub(crate) selection: Selection,
    /// Whether it waits if there is none.
    pub(crate) waits: bool,
    pub(crate) give_up: Option<GiveUp>,
}

impl<Rt: Runtime> Search<Rt> {
    /// Starts the worker. Returns the queue of a single channel, whose place the pool of `logs` takes if it has partitions.
    pub(crate) fn start(self, logs: Logs) -> Option<Arc<WorkQueue>> {
        let runtime = Arc::clone(&self.runtime);
        runtime.drain_at_shutdown(&logs.pool);
        let Reach::One(_, chosen @ Some(_)) = &self.reach else {
            runtime.spawn_worker(self.run_pool(logs));
            return None;
        };
        let (options, name) = (&logs.options, logs.options.work.name.clone());
        let queue = WorkQueue::new(name.clone(), options.number);
        runtime.drain_at_shutdown(&queue);
        let role = WorkerRole { work: options.work.clone(), queue: Arc::clone(&queue) };
        let client = JobClient::new(&runtime.node(), role, name, options.content.clone(), self.give_up);
        let client = client.keeping_to(chosen.clone()).of_program(logs.events.clone(), options.follows);
        let (connector, single) = (self.reach.connector(NodeId::NONE), Arc::clone(&queue));
        runtime.spawn_worker(async move {
            drive(Arc::clone(&self.runtime), client, connector, |client| client.is_over().then_some(()))
                .await;
            if single.has_partitions() {
                self.run_pool(logs).await;
            }
        });
        Some(queue)
    }

    async fn run_pool(self, logs: Logs) {
        let timer = self.runtime.runtime().timer();
        let mut nodes = BTreeMap::new();
        if matches!(self.reach, Reach::One(..)) {
            nodes.insert(NodeId::NONE, NodeLinks::new(None));
        }
        let knows_nodes = !nodes.is_empty();
        let mut driver = PoolDriver { nodes, knows_nodes, search: self, logs, timer };
        let outcome = poll_fn(|cx| driver.poll(cx)).await;
        driver.logs.pool.finish(outcome);
    }

    /// Adds a connection to a node.
    fn add_link(&self, node: &mut NodeLinks<Rt>, logs: &Logs, now: Instant) {
        let mut after = self.give_up.map(|give_up| give_up.after);
        let mut reconnect = Reconnect::new(&self.runtime.node(), Roles::RECEIVES);
        if let Some(listed) = &node.listed {
            reconnect.only_to(node.id());
            if after.is_none() {
                reconnect.finish_attempts();
            }
            after = after.or(Some(listed.patience())).filter(|_| !logs.options.follows);
        }
        let reconnect = reconnect.giving_up(after.map(|after| GiveUp { after, since: now }));
        let chosen = if let Reach::One(_, chosen) = &self.reach { chosen.clone() } else { None };
        let mut link =
            Link::new(reconnect, self.selection.clone(), logs.events.clone(), chosen, node.links.is_empty());
        node.listed.iter().for_each(|listed| link.set_member(listed));
        node.links.push(link);
        node.connections.push(ClientLink::new(Arc::clone(&self.runtime), self.reach.connector(node.id())));
    }
}

/// The connections to one node.
struct NodeLinks<Rt: Runtime> {
    /// Set if it is one of all members.
    listed: Option<Listed>,
    /// The first one watches. Each has its entry in `connections`.
    links: Vec<Link>,
    connections: Vec<ClientLink<Rt>>,
    /// When to connect, while there is no link.
    retry_at: Instant,
}

impl<Rt: Runtime> NodeLinks<Rt> {
    fn new(listed: Option<Listed>) -> NodeLinks<Rt> {
        NodeLinks { listed, links: Vec::new(), connections: Vec::new(), retry_at: Instant(0) }
    }

    fn id(&self) -> NodeId {
        self.listed.as_ref().map_or(NodeId::NONE, |listed| listed.holder.node())
    }

    /// Closes all links. Their logs are parked.
    fn close(&mut self, logs: &mut Logs, now: Instant) -> Result<(), Error> {
        self.connections.clear();
        logs.close_links(std::mem::take(&mut self.links), now)
    }
}

struct PoolDriver<Rt: Runtime> {
    nodes: BTreeMap<NodeId, NodeLinks<Rt>>,
    /// The cluster has answered, or there is only one node.
    knows_nodes: bool,
    search: Search<Rt>,
    logs: Logs,
    timer: Rt::Timer,
}

impl<Rt: Runtime> PoolDriver<Rt> {
    /// Gives each connection one turn, so that a busy one holds up no other.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        let now = self.timer.now();
        let demand_ends = self.logs.pool.share(cx.waker(), now);
        self.poll_roster(cx, now)?;
        for node in self.nodes.values_mut() {
            for (link, connection) in node.links.iter_mut().zip(&mut node.connections) {
                link.work(now, cx.waker());
                if connection.poll_step(link, now, cx).is_ready() {
                    cx.waker().wake_by_ref();
                }
                self.logs.take_released(link, now);
            }
        }
        for node in self.nodes.values_mut().filter(|node| node.links.iter().any(Link::is_over)) {
            node.retry_at = now.plus(REFUSED_PAUSE);
            node.close(&mut self.logs, now)?;
        }
        if self.assign_logs(now) {
            cx.waker().wake_by_ref();
        }
        if !self.logs.pool.is_closing() && self.is_finished() {
            self.logs.pool.close_by_itself();
        }
        let deadline = self.logs.check_parked(now).into_iter().chain(demand_ends).min();
        if self.logs.pool.is_closing() && self.logs.is_empty() {
            return Poll::Ready(self.logs.outcome());
        }
        self.logs.pool.wake_taker();
        if self.timer.poll(deadline, cx).is_ready() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }

    /// Whether nodes and channels are still wanted that appear from now on.
    fn wants_more(&self) -> bool {
        self.logs.options.follows || !self.knows_nodes || (self.search.waits && !self.logs.has_found())
    }

    fn poll_roster(&mut self, cx: &mut Context<'_>, now: Instant) -> Result<(), Error> {
        let Reach::All(roster) = &mut self.search.reach else { return Ok(()) };
        let Poll::Ready((all, error)) = roster.poll_next(cx) else { return Ok(()) };
        cx.waker().wake_by_ref();
        self.nodes.retain(|id, node| {
            let stays = node.links.iter().any(Link::is_ready) || all.iter().any(|it| it.holder.node() == *id);
            if !stays {
                let _ = node.close(&mut self.logs, now); // only a node that is no member ends the worker
            }
            stays
        });
        let wants_more = self.wants_more();
        for listed in all {
            match self.nodes.get_mut(&listed.holder.node()) {
                Some(node) if node.listed.as_ref() != Some(&listed) => {
                    for link in &mut node.links {
                        link.set_member(&listed);
                    }
                    (node.listed, node.retry_at) = (Some(listed), now);
                }
                None if wants_more => {
                    drop(self.nodes.insert(listed.holder.node(), NodeLinks::new(Some(listed))))
                }
                _ => {}
            }
        }
        let Some(why) = error.filter(|_| !self.knows_nodes) else {
            self.knows_nodes = true;
            return Ok(());
        };
        if ends_search(&why, self.search.give_up, self.search.waits, now) {
            return Err(why);
        }
        self.logs.on_unanswered(why);
        Ok(())
    }

    /// Takes on new logs, and finds a link for each that has none. Returns whether a link has something to do.
    fn assign_logs(&mut self, now: Instant) -> bool {
        let (wants_more, mut has_changed) = (self.wants_more(), false);
        for node in self.nodes.values_mut() {
            let mut needs_link = node.links.is_empty() && node.retry_at <= now;
            if let Some(first) = node.links.first_mut() {
                first.set_follows(wants_more || self.logs.options.is_one_channel);
                self.logs.take_announced(first, now);
                let has_logs = self.logs.attach(&mut node.links, now);
                needs_link = has_logs && node.links.iter().all(Link::is_full);
                has_changed |= has_logs;
            }
            if needs_link {
                self.search.add_link(node, &self.logs, now);
                has_changed = true;
            }
        }
        has_changed
    }

    /// Whether there will be no more jobs.
    fn is_finished(&mut self) -> bool {
        if self.logs.options.is_one_channel {
            return self.logs.is_channel_over();
        }
        if !self.wants_more() {
            self.nodes.retain(|_, node| node.links.first().is_some_and(|first| !first.is_exhausted()));
        }
        let has_answered = |node: &NodeLinks<Rt>| node.links.first().is_none_or(Link::is_settled);
        if self.search.waits || self.logs.has_found() {
            return !self.wants_more() && self.nodes.is_empty();
        }
        let is_missing = self.knows_nodes
            && (self.nodes.is_empty()
                || (self.logs.options.follows && self.nodes.values().all(has_answered)));
        if is_missing {
            self.logs.on_missing(&self.search.selection);
        }
        is_missing
    }
}
