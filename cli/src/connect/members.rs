//! The nodes of a cluster, and those that have a channel, as a node tells.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, bail};
use netchan::{Error, ErrorKind, MemberInfo, Node, Remote, parse_names, unless_silent};
use netchan_http::members::ANSWER_PAUSE;
pub(crate) use netchan_http::members::{ANSWER_TIME, json, state};
use netchan_proto::{ChannelName, CursorName};
use tokio::time::{Instant, sleep};

use crate::args::Cluster;
use crate::terminal::events::warn_of_holders;
use crate::terminal::status::Status;

/// How long nodes of the local network may take to be found.
const LAN_TIME: Duration = Duration::from_secs(3);

/// The members that have the channel. Waits a moment for their answers.
pub(crate) async fn holders(node: &Node, cluster: &Cluster, name: &str) -> Result<Vec<MemberInfo>> {
    let found = list(node, cluster, Some(name)).await?;
    Ok(if found.is_empty() { netchan_http::members::holders(node, name).await? } else { found })
}

/// Where a command finds a channel that is given by its name alone.
pub(crate) enum Found {
    /// This machine has it, or no node does.
    Here,
    /// Another member has it.
    At(Remote),
    /// There is no cluster, or none of its nodes can be asked.
    NoCluster(anyhow::Error),
}

/// Finds the channel that a receiver or worker with this cursor or group would use. Warns if there are several.
///
/// # Errors
/// A holder cannot be asked.
pub(crate) async fn locate(
    node: &Node,
    name: &ChannelName,
    cursor: Option<&CursorName>,
    status: Status,
) -> Result<Found, Error> {
    let located = match cursor {
        Some(cursor) => node.locate_cursor(format!("./{name}"), cursor.as_str()).await,
        None => node.locate(format!("./{name}")).await,
    };
    // The local network has had its time.
    let members = async { list(node, &Cluster::default(), None).await };
    match located {
        Ok(located) => {
            if !located.others.is_empty() {
                let all: Vec<_> =
                    [&located.target].into_iter().chain(&located.others).map(ToString::to_string).collect();
                warn_of_holders(name.as_str(), &all.join(" or "), status);
            }
            Ok(located.target.remote.map_or(Found::Here, Found::At))
        }
        Err(error) if error.kind() == ErrorKind::NoChannel => {
            Ok(members.await.map_or_else(Found::NoCluster, |_| Found::Here))
        }
        Err(error) => match unless_silent(None, members).await {
            Some(Ok(_)) => Err(error),
            Some(Err(why)) => Ok(Found::NoCluster(why)),
            None => Ok(Found::NoCluster(error.into())),
        },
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

pub(crate) fn label(member: &MemberInfo) -> String {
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
