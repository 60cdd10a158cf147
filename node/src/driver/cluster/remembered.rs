//! The files in which a member keeps what it knows of its cluster: other members for its next start, and its clones for the operator
//! (spec/22-members.md).

use std::fmt::Write;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use netchan_proto::NodeId;
use netchan_proto::members::Members;
use netchan_store::ClusterFile;

use crate::core::cluster::Cluster;
use crate::driver::{NodeRuntime, Runtime, Timer};
use crate::error::Error;
use crate::target::Remote;

/// The least time between two writes.
const WRITE_PAUSE: Duration = Duration::from_millis(100);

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

/// Recalls the members of the earlier run, and keeps the file up to date until this node leaves. `seeds` are those of the settings.
pub(super) async fn remember_members<Rt: Runtime>(
    cluster: Cluster,
    dir: PathBuf,
    seeds: Vec<Remote>,
    mut timer: Rt::Timer,
) {
    let path = dir.clone();
    let text = Rt::spawn_blocking(move || ClusterFile::Members.read(&path)).await;
    let mut nodes = parse(&text.unwrap_or_default(), &seeds);
    cluster.with(|members, now| members.recall(now, &nodes));
    let sorted = |members: &Members| {
        let mut nodes = members.to_remember();
        nodes.sort_unstable();
        nodes
    };
    // The first write also brings the seeds up to date.
    nodes.clear();
    while let Some(changed) = next_change(&cluster, &nodes, sorted).await {
        nodes = changed;
        let mut text = String::new();
        for seed in &seeds {
            let _ = writeln!(text, "seed {seed}");
        }
        for (node, address) in &nodes {
            let _ = writeln!(text, "{node} {address}");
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

/// The members in the file. There are none if it names none of the `seeds`: the node was moved to another cluster, and would unite the two.
fn parse(text: &str, seeds: &[Remote]) -> Vec<(NodeId, SocketAddr)> {
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    let is_seed = |(_, address): (_, &str)| address.parse().is_ok_and(|address| seeds.contains(&address));
    if !seeds.is_empty() && !lines.clone().any(is_seed) {
        return Vec::new();
    }
    lines.filter_map(|(node, address)| Some((node.parse().ok()?, address.parse().ok()?))).collect()
}

async fn save<Rt: Runtime>(file: ClusterFile, dir: &Path, text: String) {
    let dir = dir.to_owned();
    if let Ok(Err(error)) = Rt::spawn_blocking(move || file.write(&dir, &text)).await {
        tracing::info!(?file, %error, "cannot save what this node knows of its cluster");
    }
}
