//! Warns when a new channel of this machine has the name of a channel elsewhere in the cluster, which may have been meant.

use std::time::Duration;

use netchan::{ErrorKind, Node, Remote, Target};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::args;
use crate::connect::members::address;
use crate::terminal::status::Status;

/// How long this machine's node may take to say whether it has the channel.
const INFO_TIMEOUT: Duration = Duration::from_secs(1);
/// How long members get to say that they have the channel, and how often to look.
const ANSWER_TIME: Duration = Duration::from_millis(500);
const ANSWER_PAUSE: Duration = Duration::from_millis(50);

/// The search for a channel of the same name, which runs while records are sent.
pub(super) struct Search(Option<JoinHandle<()>>);

impl Search {
    /// Begins to look, if the command is about to create a channel and names a cluster, or this machine's node is in one.
    pub(super) async fn begin(node: &Node, args: &args::Send, target: &Target, status: Status) -> Search {
        if !args.cluster.is_given() && node.is_holder() || args.is_remote(target) {
            return Search(None);
        }
        match timeout(INFO_TIMEOUT, node.info(target.to_string())).await {
            Ok(Err(error)) if error.kind() == ErrorKind::NoChannel => {}
            _ => return Search(None),
        }
        if !args.cluster.is_given()
            && !matches!(timeout(INFO_TIMEOUT, node.list_members("")).await, Ok(Ok(members)) if members.len() > 1)
        {
            return Search(None);
        }
        let (node, target, join) = (node.clone(), target.clone(), args.cluster.join.clone());
        Search(Some(tokio::spawn(async move {
            if let Some(at) = find(&node, &join, &target).await {
                status.warn(format_args!(
                    "{target} is a new channel on this machine, but {at} has a channel of that name too: to send to that one, \
                     use netchan send {at}/{}",
                    target.name
                ));
            }
        })))
    }

    /// Gives the members time to answer, if little was sent.
    pub(super) async fn finish(self) {
        if let Some(search) = self.0 {
            let _ = timeout(ANSWER_TIME, search).await;
        }
    }
}

/// The address of a member with a channel of this name, apart from this machine's node.
async fn find(node: &Node, join: &[Remote], target: &Target) -> Option<String> {
    let own = node.status("").await.ok()?.node;
    // This node may not have joined yet, but the others have.
    let mut places: Vec<String> = join.iter().map(|remote| format!("{remote}/{}", target.name)).collect();
    places.push(format!("./{}", target.name));
    let until = Instant::now() + ANSWER_TIME;
    loop {
        for place in &places {
            let members = node.list_members(place).await.unwrap_or_default();
            let others = members.iter().filter(|member| member.node != own && member.state.is_running());
            for found in others.filter_map(address) {
                if !is_here(node, &found, target).await {
                    return Some(found);
                }
            }
        }
        if Instant::now() >= until {
            return None;
        }
        sleep(ANSWER_PAUSE).await;
    }
}

/// Whether the member at this address passes connections on to this machine's node, so that its channel is the same one.
async fn is_here(node: &Node, at: &str, target: &Target) -> bool {
    let there = node.info(format!("{at}/{}", target.name)).await;
    let here = node.info(target.to_string()).await;
    matches!((here, there), (Ok(here), Ok(there)) if here.id == there.id)
}
