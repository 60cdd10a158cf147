//! The nodes of a cluster, and those that have a channel, as a node tells.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, bail};
use netchan::{ErrorKind, MemberInfo, MemberState, Node, Remote, parse_names};
use netchan_formats::time;
use netchan_proto::{ChannelName, CursorName};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use crate::args::Cluster;
use crate::connect::existing;
use crate::terminal::events::warn_of_holders;
use crate::terminal::status::Status;

/// How long members get to say that they have a channel, and how often to look.
pub(crate) const ANSWER_TIME: Duration = Duration::from_secs(1);
const ANSWER_PAUSE: Duration = Duration::from_millis(50);
/// How long nodes of the local network may take to be found.
const LAN_TIME: Duration = Duration::from_secs(3);

/// The members that have the channel. Waits a moment for their answers.
pub(crate) async fn holders(node: &Node, cluster: &Cluster, name: &str) -> Result<Vec<MemberInfo>> {
    let mut until = None;
    loop {
        let found = list(node, cluster, Some(name)).await?;
        // The first reply comes before those of the members that were asked because of it.
        let until = *until.get_or_insert_with(|| Instant::now() + ANSWER_TIME);
        if !found.is_empty() || Instant::now() >= until {
            return Ok(found);
        }
        sleep(ANSWER_PAUSE).await;
    }
}

/// The address of a member that has the channel, if this machine does not have it. Warns if there are several.
///
/// # Errors
/// Those of [`list`].
pub(crate) async fn elsewhere(
    node: &Node,
    cluster: &Cluster,
    name: &ChannelName,
    status: Status,
) -> Result<Option<Remote>> {
    with_cursor(node, cluster, name, None, status).await
}

/// Like [`elsewhere`], but of several members the one that has had the cursor or group for longest, as receivers and workers choose.
///
/// # Errors
/// Those of [`list`].
pub(crate) async fn with_cursor(
    node: &Node,
    cluster: &Cluster,
    name: &ChannelName,
    cursor: Option<&CursorName>,
    status: Status,
) -> Result<Option<Remote>> {
    match node.info(format!("./{name}")).await {
        Err(error) if existing::is_elsewhere(&error) => {}
        // This machine's node may be the follower of the holder.
        Err(error) if error.is_retryable() && list(node, cluster, None).await.is_ok() => {}
        _ => return Ok(None),
    }
    let found = holders(node, cluster, name.as_str()).await?;
    if found.len() > 1 {
        warn_of_namesakes(node, name, &found, status).await;
    }
    let mut created = Vec::new();
    for at in found.iter().filter(|_| found.len() > 1 && cursor.is_some()).filter_map(address) {
        let cursors = node.cursors(format!("{at}/{name}")).await.unwrap_or_default();
        created.extend(cursors.iter().find(|it| Some(&it.key.cursor) == cursor).map(|it| (it.created, at)));
    }
    let oldest = created.into_iter().min().map(|(_, at)| at);
    Ok(oldest.or_else(|| found.iter().find_map(address)).map(|address| address.parse()).transpose()?)
}

/// Warns if the `holders` of a name have different channels.
async fn warn_of_namesakes(node: &Node, name: &ChannelName, holders: &[MemberInfo], status: Status) {
    let find = async {
        let mut logs = Vec::new();
        for at in holders.iter().filter(|member| member.state.is_running()).filter_map(address) {
            let channel = format!("{at}/{name}");
            // Two members may serve the same data directory.
            if let Ok(info) = node.info(&channel).await
                && logs.iter().all(|(id, _)| *id != info.id)
            {
                logs.push((info.id, channel));
            }
        }
        logs.into_iter().map(|(_, channel)| channel).collect::<Vec<_>>()
    };
    if let Ok(channels) = timeout(ANSWER_TIME, find).await
        && channels.len() > 1
    {
        warn_of_holders(name.as_str(), &channels.join(" or "), status);
    }
}

/// Says that the prefix or pattern `names` is not looked up in the cluster, if the command names one.
pub(crate) fn mention_local_only(cluster: &Cluster, names: &str, status: Status) {
    if cluster.is_given() && matches!(parse_names(names), Ok((None, _))) {
        status.tell(format_args!(
            "only this machine's channels are shown: netchan ls --all {} lists those of the cluster",
            cluster.options()
        ));
    }
}

/// Why a channel may be missing, if this machine's node is a member of a cluster, or the command names one.
pub(crate) async fn explain_missing(node: &Node, cluster: &Cluster) -> Option<String> {
    let members = list(node, cluster, None).await.ok()?;
    let gone = gone(&members);
    let running = members.iter().filter(|member| member.state.is_running());
    if gone.is_empty() && running.count() < 2 {
        return None;
    }
    let mut text = "netchan ls --all lists the channels of the cluster".to_owned();
    if !gone.is_empty() {
        text.push_str(&format!(", without those of nodes that are gone: {}", gone.join(", ")));
    }
    Some(text)
}

/// The members that failed or left, for people. One without an address, or whose address another node has by now, is not missed.
pub(crate) fn gone(members: &[MemberInfo]) -> Vec<String> {
    let running = || members.iter().filter(|member| member.state.is_running());
    let is_replaced = |member: &MemberInfo| running().any(|other| address(other) == address(member));
    let gone = members
        .iter()
        .filter(|member| !member.state.is_running() && !member.addresses.is_empty() && !is_replaced(member));
    // A node that ran several times is there once for each.
    gone.map(label).collect::<BTreeSet<_>>().into_iter().collect()
}

fn label(member: &MemberInfo) -> String {
    let address = address(member).map(|address| format!("{address}, ")).unwrap_or_default();
    format!("{} ({address}{})", member.name, state(member.state))
}

pub(crate) fn address(member: &MemberInfo) -> Option<String> {
    member.addresses.first().map(ToString::to_string)
}

/// The nodes of the cluster, or those that have a channel. Nodes of the local network get a moment to be found.
///
/// # Errors
/// There is no cluster, or none of its nodes can be asked.
pub(crate) async fn list(node: &Node, cluster: &Cluster, channel: Option<&str>) -> Result<Vec<MemberInfo>> {
    let until = Instant::now() + if cluster.lan { LAN_TIME } else { Duration::ZERO };
    let place = channel.map(|name| format!("./{name}")).unwrap_or_default();
    loop {
        match node.list_members(&place).await {
            Ok(members) => return Ok(members),
            Err(error) if Instant::now() >= until => match error.kind() {
                // Without a data directory there is no such node.
                ErrorKind::Unsupported | ErrorKind::Config => bail!(
                    "this machine's node has joined no cluster: start it with netchan serve --join ADDR, or name a node of the \
                     cluster with --join ADDR"
                ),
                _ => return Err(error.into()),
            },
            Err(_) => sleep(ANSWER_PAUSE).await,
        }
    }
}

/// A node for programs.
pub(crate) fn json(member: &MemberInfo) -> Value {
    json!({
        "node": member.node.to_string(),
        "name": member.name,
        "state": state(member.state),
        "since": time::rfc3339(member.since),
        "addresses": member.addresses.iter().map(ToString::to_string).collect::<Vec<_>>(),
    })
}

/// A word for people.
pub(crate) fn state(state: MemberState) -> &'static str {
    match state {
        MemberState::Failed => "failed",
        MemberState::Left => "left",
        _ => "member",
    }
}
