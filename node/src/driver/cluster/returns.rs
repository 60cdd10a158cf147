//! Cancels the retirement of a node that runs again, so that collectors miss it when it next stops (NC-HST-024).

use std::sync::{Arc, Weak};
use std::time::Duration;

use netchan_proto::NodeId;
use netchan_proto::members::Members;
use netchan_proto::retirement::{self, Notice, State};

use super::remembered::next_change;
use crate::core::cluster::Cluster;
use crate::driver::notices::Notices;
use crate::driver::waiting::pause;
use crate::driver::{NodeRuntime, Runtime};
use crate::error::Error;

/// The pause after the notices could not be read or written.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// Compares the members with this machine's notices whenever they change, until this node leaves.
pub(super) async fn note_returns<Rt: Runtime>(node: Weak<NodeRuntime<Rt>>, cluster: Cluster) {
    let running = |members: &Members| members.members().map(|member| (member.node, member.epoch)).collect();
    let (mut notices, mut compared) = (Notices::default(), Vec::new());
    while let Some(members) = next_change(&cluster, &compared, running).await {
        let Some(runtime) = node.upgrade() else { return };
        let timer = runtime.runtime().timer();
        match compare(runtime, &mut notices, &members).await {
            Ok(true) => compared = members,
            Ok(false) | Err(_) => pause(timer, RETRY_PAUSE).await,
        }
    }
}

/// Returns false if not all notices could be read.
async fn compare<Rt: Runtime>(
    runtime: Arc<NodeRuntime<Rt>>,
    notices: &mut Notices,
    members: &[(NodeId, u64)],
) -> Result<bool, Error> {
    if !runtime.has_channel(&retirement::channel()).await? {
        return Ok(true);
    }
    let is_read = notices.read(&runtime, NodeId::NONE, runtime.connector(None)?).await;
    for &(node, epoch) in members {
        if is_read && notices.known.is_outdated(node, epoch) {
            tracing::info!(%node, "a node that had retired runs again");
            runtime.append_notice(None, &Notice { node, state: State::Back { epoch } }).await?;
        }
    }
    Ok(is_read)
}
