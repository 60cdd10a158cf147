//! Finds out why the results or the dead jobs of a channel cannot be stored, for `netchan info` and `doctor`.
//!
//! It looks at the two channels, and not at a worker's last error. So it also knows after that worker has ended.

use netchan::{ChannelName, ErrorKind, GroupInfo, Keys, Node, Target, WhenFull};

use super::retention;
use crate::terminal::units::bytes;

/// A channel refuses records once less than this is left below its ceiling, or less than an eighth of that.
const LEAST_ROOM: u64 = 64 << 10;

/// A channel that refuses results or dead jobs.
#[derive(Debug)]
pub(super) struct Obstacle {
    pub(super) what: String,
    pub(super) help: String,
}

impl Obstacle {
    pub(super) fn line(&self) -> String {
        format!("{}: {}", self.what, self.help)
    }
}

pub(super) fn has_jobs(group: &GroupInfo) -> bool {
    group.open > 0 || group.waiting > 0
}

/// The obstacles for the jobs of a channel. A channel that the token may not see has none.
pub(super) async fn obstacles(node: &Node, jobs: &Target) -> Vec<Obstacle> {
    let mut all = Vec::new();
    for (ending, records) in [("results", "results"), ("dead", "dead jobs")] {
        let Ok(name) = ChannelName::new(&format!("{}.{ending}", jobs.name.base())) else { continue };
        let companion = Target { remote: jobs.remote.clone(), name };
        all.extend(obstacle(node, &companion, records).await);
    }
    all
}

async fn obstacle(node: &Node, target: &Target, records: &str) -> Option<Obstacle> {
    let replace = |why: &str| Obstacle {
        what: format!("{target} {why}"),
        help: format!(
            "keep its records with `netchan copy {target} NEW`, and delete it with `netchan rm {target}`"
        ),
    };
    // A bare name would also be looked for on other members.
    let place = if target.remote.is_some() { target.to_string() } else { format!("./{target}") };
    let info = match node.info(&place).await {
        Err(error) if matches!(error.kind(), ErrorKind::Partitioned { .. }) => {
            return Some(replace(&format!("has partitions, so it takes no {records}")));
        }
        info => info.ok()?,
    };
    if info.sealed {
        return Some(replace(&format!("is sealed, so it takes no {records}")));
    }
    let settings = node.settings(&place).await.ok()?.settings;
    let retention = retention::retention(&settings);
    if let Some(ceiling) = retention.ceiling
        && retention.when_full != WhenFull::TrimOldest
        && info.bytes.saturating_add(LEAST_ROOM.min(ceiling / 8)) > ceiling
    {
        return Some(Obstacle {
            what: format!("{target} has reached its ceiling of {}, so it takes no {records}", bytes(ceiling)),
            help: format!("raise it with `netchan set {target} --ceiling SIZE`"),
        });
    }
    // Results may be a map, since a job whose result it refuses becomes a dead one.
    let is_map_of_dead =
        target.name.as_str().ends_with(".dead") && retention::keys(&settings) == Keys::Latest;
    is_map_of_dead
        .then(|| replace("keeps the latest record of each key, so it takes no dead job without a key"))
}
