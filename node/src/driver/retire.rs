//! Retires a node: waits for its collectors, and tells the cluster (spec/30-fleets.md).

mod collectors;

use std::future::poll_fn;
use std::path::Path;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use netchan_proto::retirement::{LastRecords, Notice, State};
use netchan_proto::wire::{MemberState, NamePrefix, NodeStatus, ReaderKind, Readers, Reply, Request};
use netchan_proto::{ChannelName, LogInfo, NodeId, Pattern, Timestamp};
use netchan_store::ClusterFile;

pub(crate) use self::collectors::Collector;
use crate::core::node::NodeCore;
use crate::driver::{NodeRuntime, Runtime, Timer};
use crate::error::{Error, ErrorKind};
use crate::target::{Remote, meant_by};

/// The pause between two looks at the cursors.
const INTERVAL: Duration = Duration::from_millis(200);
/// The time for storing a notice. A silent seed is given up sooner, so this is for one whose disk hangs, and allows for ten long round trips.
const ANNOUNCE_TIME: Duration = Duration::from_secs(60);
/// The same during a shutdown, which must fit the time that a container gets.
const CORRECTION_TIME: Duration = Duration::from_secs(10);
/// The least time that a further seed gets once one has the notice. It gets as long as that one took, since it may be as far away.
const SPARE_TIME: Duration = Duration::from_secs(2);

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// See [`Node::retire`](crate::Node::retire).
    pub(crate) async fn retire(
        self: &Arc<Self>,
        pattern: &Pattern,
        cursors: &[Collector],
        wait: Duration,
    ) -> Result<(), Error> {
        let until = self.now().plus(wait);
        loop {
            match self.try_to_retire(pattern, cursors).await {
                Err(error) if error.is_retryable() && self.now() < until => self.pause(INTERVAL).await,
                done => return done,
            }
        }
    }

    async fn try_to_retire(self: &Arc<Self>, pattern: &Pattern, cursors: &[Collector]) -> Result<(), Error> {
        // In this order, the logs have the last records of a sender that has just ended.
        self.check_senders(pattern, cursors).await?;
        // A group that is at its end has stored its results and dead jobs, so only a later list is sure to have them.
        let cursors_now = self.stored_cursors().await?;
        let entries = Arc::clone(self).channels(NamePrefix::default().into(), None).await?;
        // Collectors take a log that the notice lacks for deleted, so even a channel outside of the pattern must be readable.
        let logs = entries.into_iter().collect::<Result<Vec<_>, _>>()?;
        // After the list, so that no channel is deleted between the two.
        self.check_deletions(pattern, cursors).await?;
        cursors_now.check(&logs, pattern, cursors)?;

        let seeds = self.named_seeds().await?;
        if seeds.is_empty() && self.is_alone().await? {
            return Ok(());
        }
        let NodeStatus { node, now, .. } = self.status_here().await?;
        let text = format!("{}\n{}\n", now.0, sum_of_ends(&logs));
        let text = seeds.iter().fold(text, |text, seed| format!("{text}{seed}\n"));
        let told = self.announce(seeds, retired(node, now, logs), ANNOUNCE_TIME).await;
        told.map_err(|error| error.about("all records are collected, but the cluster was not told"))?;
        let Some(dir) = self.settings.data_dir.clone() else { return Ok(()) };
        if let Err(error) = Rt::spawn_blocking(move || ClusterFile::Retired.write(&dir, &text)).await? {
            tracing::warn!(%error, "cannot note the retirement; collectors will not learn of later records");
        }
        Ok(())
    }

    /// At the shutdown of a member that has retired: tells the true ends of logs that have grown since (NC-HST-027).
    pub(super) async fn correct_retirement(self: &Arc<Self>) {
        let node = self.node();
        let Some(dir) = self.settings.data_dir.clone().filter(|_| node.served_store().is_some()) else {
            return;
        };
        let is_retired = node.cluster().is_some() && ClusterFile::Retired.exists(&dir);
        if is_retired
            && let Ok(Some((seeds, notice))) = Rt::spawn_blocking(move || correction(&node, &dir)).await
        {
            match self.announce(seeds, notice, CORRECTION_TIME).await {
                Ok(()) => tracing::warn!(
                    "records were sent after this node retired; collectors report those that they lack"
                ),
                Err(error) => {
                    tracing::error!(%error, "records were sent after this node retired, and may be lost")
                }
            }
        }
    }

    async fn check_senders(self: &Arc<Self>, pattern: &Pattern, cursors: &[Collector]) -> Result<(), Error> {
        let matchers: Vec<_> = cursors.iter().map(|it| &it.reads).chain([pattern]).map(meant_by).collect();
        let is_meant = |name: &ChannelName| matchers.iter().any(|matches| matches(name));
        for page in
            Arc::clone(self).request(Request::Readers(Readers { after: 0, channel: None }), None).await?
        {
            let Reply::Readers(page) = page else { continue };
            if let Some(sender) =
                page.readers.iter().find(|it| it.kind == ReaderKind::Publishes && is_meant(&it.channel))
            {
                let text = "a sender is still connected; stop it first";
                return Err(Error::new(ErrorKind::TimedOut, text).of(&sender.channel));
            }
        }
        Ok(())
    }

    /// See [`Node::retire_gone`](crate::Node::retire_gone).
    pub(crate) async fn retire_gone(self: &Arc<Self>, node: NodeId) -> Result<(), Error> {
        if self
            .list_members(None, None)
            .await?
            .iter()
            .any(|member| member.node == node && member.state.is_running())
        {
            let text = format!("the node {node} is running; retire it on its own machine");
            return Err(Error::new(ErrorKind::Denied, text));
        }
        let (seeds, notice) = (self.named_seeds().await?, Notice { node, state: State::Gone });
        match seeds.is_empty() && self.has_storage() {
            // This machine has the first node of the cluster.
            true => self.append_notice(None, &notice).await,
            false => self.announce(seeds, notice, ANNOUNCE_TIME).await,
        }
    }

    /// Stores the notice on all seeds that answer. One is enough, since collectors read all.
    async fn announce(
        self: &Arc<Self>,
        seeds: Vec<Remote>,
        notice: Notice,
        time: Duration,
    ) -> Result<(), Error> {
        let mut telling: Vec<_> = seeds.into_iter().map(|seed| Box::pin(self.tell(seed, &notice))).collect();
        let mut told =
            Err(Error::new(ErrorKind::Config, "name another, permanent node of the cluster to join"));
        let (mut timer, began) = (self.runtime().timer(), self.now());
        let mut until = began.plus(time);
        poll_fn(|cx| {
            telling.retain_mut(|telling| {
                let Poll::Ready(stored) = telling.as_mut().poll(cx) else { return true };
                match stored {
                    Ok(true) => {
                        let now = timer.now();
                        (told, until) = (Ok(()), until.min(now.plus(SPARE_TIME.max(now.since(began)))));
                    }
                    Err(error) if told.is_err() => told = Err(error),
                    _ => {}
                }
                false
            });
            if telling.is_empty() { Poll::Ready(()) } else { timer.poll(Some(until), cx) }
        })
        .await;
        match told {
            Err(_) if !telling.is_empty() => {
                Err(Error::new(ErrorKind::Unreachable, "no node to join has answered"))
            }
            told => told,
        }
    }

    /// Returns false if the seed is the node that retires, with which the notice would end.
    async fn tell(self: &Arc<Self>, seed: Remote, notice: &Notice) -> Result<bool, Error> {
        let members = self.list_members(Some(seed.clone()), None).await?;
        if members.iter().any(|member| member.state == MemberState::Replies && member.node == notice.node) {
            return Ok(false);
        }
        self.append_notice(Some(seed), notice).await.map(|()| true)
    }

    async fn is_alone(self: &Arc<Self>) -> Result<bool, Error> {
        match self.list_members(None, None).await {
            Err(error) if error.kind() == ErrorKind::Unsupported => Ok(true),
            members => Ok(members?.iter().all(|member| member.state == MemberState::Replies)),
        }
    }

    pub(super) async fn status_here(self: &Arc<Self>) -> Result<NodeStatus, Error> {
        match Arc::clone(self).request(Request::Status, None).await?.pop() {
            Some(Reply::Status(status)) => Ok(status),
            reply => Err(Error::new(ErrorKind::Protocol, format!("unexpected reply: {reply:?}"))),
        }
    }
}

fn retired(node: NodeId, at: Timestamp, logs: Vec<LogInfo>) -> Notice {
    let last =
        |info: LogInfo| LastRecords { log: info.id, first: info.first, end: info.next, channel: info.name };
    let at = u64::try_from(at.0 / 1_000_000).unwrap_or(0);
    Notice { node, state: State::Retired { at, logs: logs.into_iter().map(last).collect() } }
}

fn sum_of_ends(logs: &[LogInfo]) -> u64 {
    logs.iter().fold(0, |sum, log| sum.wrapping_add(log.next.0))
}

/// The seeds and a new notice, if the node has retired in this run and its logs have changed since. Blocks.
fn correction(node: &NodeCore, dir: &Path) -> Option<(Vec<Remote>, Notice)> {
    let text = ClusterFile::Retired.read(dir);
    let mut lines = text.lines();
    let (at, ends) = (Timestamp(lines.next()?.parse().ok()?), lines.next()?.parse::<u64>().ok()?);
    let logs = node.entries(None, usize::MAX, |_| true).ok()?.into_iter().flatten().collect::<Vec<_>>();
    let is_outdated = at >= node.status().started && ends != sum_of_ends(&logs);
    is_outdated.then(|| (lines.filter_map(|seed| seed.parse().ok()).collect(), retired(node.id(), at, logs)))
}
