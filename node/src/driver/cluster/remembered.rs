//! The files in which a member keeps what it knows of its cluster: other members for its next start, and its clones for the operator
//! (spec/22-members.md).

use std::fmt::Write;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Weak;
use std::time::Duration;

use netchan_proto::members::{KnownNode, Members};
use netchan_proto::{Instant, NodeId};
use netchan_store::ClusterFile;

use crate::core::cluster::Cluster;
use crate::driver::waiting::pause;
use crate::driver::{NodeRuntime, Runtime, Timer};
use crate::error::Error;
use crate::target::Remote;

/// The least time between two writes.
const WRITE_PAUSE: Duration = Duration::from_millis(100);
/// The time that the members of the earlier run get to answer. Otherwise each restart would read the notices of retirement.
const MEETING_TIME: Duration = Duration::from_secs(10);
/// The pause between two readings of these notices. Clients read them too, so a retired node does no harm while it is still listed.
const NOTICE_PAUSE: Duration = Duration::from_secs(3600);

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// The seeds of the settings, or else those with which this machine's member has run last.
    pub(in crate::driver) async fn named_seeds(&self) -> Result<Vec<Remote>, Error> {
        let seeds = &self.settings.joining.seeds;
        let Some(dir) = self.settings.data_dir.clone().filter(|_| seeds.is_empty()) else {
            return Ok(seeds.clone());
        };
        let text = Rt::spawn_blocking(move || ClusterFile::Members.read(&dir)).await?;
        Ok(text.lines().filter_map(|line| line.strip_prefix("seed ")?.parse().ok()).collect())
    }
}

/// Recalls the members of the earlier run. `seeds` are those of the settings. Blocks.
pub(super) fn recall(members: &mut Members, now: Instant, dir: &Path, seeds: &[Remote]) {
    let text = ClusterFile::Members.read(dir);
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    let is_seed = |(_, address): (_, &str)| address.parse().is_ok_and(|address| seeds.contains(&address));
    // The node was moved to another cluster, and would unite the two.
    let is_moved = !seeds.is_empty() && !lines.clone().any(is_seed);
    if is_moved || lines.clone().all(|(kind, _)| kind == "seed") {
        // Other programs of this machine learn from these lines that it has a cluster, also if no seed ever answers.
        let only_seeds = seed_lines(seeds);
        if only_seeds != text
            && let Err(error) = ClusterFile::Members.write(dir, &only_seeds)
        {
            tracing::info!(%error, "cannot save the seeds of this node");
        }
        return;
    }
    let nodes: Vec<(NodeId, SocketAddr)> =
        lines.filter_map(|(node, address)| Some((node.parse().ok()?, address.parse().ok()?))).collect();
    members.recall(now, &nodes);
    // The files of earlier releases have only these lines.
    let unnamed =
        nodes.into_iter().rev().map(|(node, address)| KnownNode { node, address, name: String::new() });
    members.add_known(now, unnamed.chain(text.lines().filter_map(KnownNode::parse)));
}

fn seed_lines(seeds: &[Remote]) -> String {
    seeds.iter().map(|seed| format!("seed {seed}\n")).collect()
}

/// Forgets the absent nodes that have retired, until this node leaves. Short-lived hosts would add up otherwise.
pub(super) async fn forget_retired<Rt: Runtime>(node: Weak<NodeRuntime<Rt>>, cluster: Cluster) {
    let has_absent = |members: &Members| members.absent().next().is_some();
    let timer = || node.upgrade().map(|runtime| runtime.runtime().timer());
    while next_change(&cluster, &false, has_absent).await.is_some() {
        let Some(meeting) = timer() else { return };
        pause(meeting, MEETING_TIME).await;
        if cluster.has_left() || !cluster.with(|members, _| has_absent(members)) {
            continue;
        }
        let Some(runtime) = node.upgrade() else { return };
        let notices = runtime.retirements().await;
        drop(runtime);
        cluster.with(|members, _| members.forget_absent(|node| notices.has_ended(node)));
        cluster.wake_waiting();
        let Some(resting) = timer() else { return };
        pause(resting, NOTICE_PAUSE).await;
    }
}

/// Keeps the file up to date until this node leaves. `seeds` are those of the settings.
pub(super) async fn remember_members<Rt: Runtime>(
    cluster: Cluster,
    dir: PathBuf,
    seeds: Vec<Remote>,
    mut timer: Rt::Timer,
) {
    let sorted = |members: &Members| {
        let mut nodes = members.to_remember();
        nodes.sort_unstable();
        (nodes, members.known())
    };
    // The first write also brings the seeds up to date.
    let mut saved = (Vec::new(), Vec::new());
    while let Some(changed) = next_change(&cluster, &saved, sorted).await {
        saved = changed;
        let (nodes, known) = &saved;
        let mut text = seed_lines(&seeds);
        for (node, address) in nodes {
            let _ = writeln!(text, "{node} {address}");
        }
        for node in known {
            let _ = writeln!(text, "{node}");
        }
        save::<Rt>(ClusterFile::Members, &dir, text).await;
        let until = timer.now().plus(WRITE_PAUSE);
        poll_fn(|cx| timer.poll(Some(until), cx)).await;
    }
}

/// Warns of each clone, and lists those that run in a file, until this node leaves.
pub(super) async fn report_clones<Rt: Runtime>(cluster: Cluster, dir: PathBuf) {
    let describe = |(name, address): (&str, Option<SocketAddr>)| {
        let name = if name.is_empty() { "a node" } else { name };
        address
            .map_or_else(|| format!("{name} at an unknown address"), |address| format!("{name} at {address}"))
    };
    let mut clones: Vec<String> = Vec::new();
    loop {
        save::<Rt>(ClusterFile::Clones, &dir, clones.join("\n")).await;
        let changed =
            next_change(&cluster, &clones, |members| members.clones().map(describe).collect()).await;
        let Some(changed) = changed else { return };
        for clone in changed.iter().filter(|clone| !clones.contains(clone)) {
            tracing::warn!(
                "{clone} has the same id as this node, so members mistake one for the other: the data directory was copied. Stop the \
                 copy, and run `netchan repair --new-id` there"
            );
        }
        clones = changed;
    }
}

/// Waits until `look` finds something other than `known`. Returns `None` once this node leaves.
pub(super) async fn next_change<T: PartialEq>(
    cluster: &Cluster,
    known: &T,
    look: impl Fn(&Members) -> T,
) -> Option<T> {
    let changed = |members: &mut Members| match cluster.has_left() {
        true => Some(None),
        false => Some(look(members)).filter(|found| found != known).map(Some),
    };
    poll_fn(|cx| cluster.poll(cx, changed)).await
}

async fn save<Rt: Runtime>(file: ClusterFile, dir: &Path, text: String) {
    let dir = dir.to_owned();
    if let Ok(Err(error)) = Rt::spawn_blocking(move || file.write(&dir, &text)).await {
        tracing::info!(?file, %error, "cannot save what this node knows of its cluster");
    }
}
