//! The members of a cluster as JSON, which the program prints too.

use std::time::Duration;

use netchan::{Error, MemberInfo, MemberState, Node};
use netchan_formats::time::rfc3339;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

/// How long members get to say that they have a channel.
pub const ANSWER_TIME: Duration = Duration::from_secs(1);
/// How often to look for their answers.
pub const ANSWER_PAUSE: Duration = Duration::from_millis(50);

/// The members that have the channel. Waits a moment for their answers.
pub async fn holders(node: &Node, name: &str) -> Result<Vec<MemberInfo>, Error> {
    let mut until = None;
    loop {
        let found = node.list_members(format!("./{name}")).await?;
        // The first reply comes before those of the members that were asked because of it.
        let until = *until.get_or_insert_with(|| Instant::now() + ANSWER_TIME);
        if !found.is_empty() || Instant::now() >= until {
            return Ok(found);
        }
        sleep(ANSWER_PAUSE).await;
    }
}

/// A node for programs.
pub fn json(member: &MemberInfo) -> Value {
    json!({
        "node": member.node.to_string(),
        "name": member.name,
        "state": state(member.state),
        "since": rfc3339(member.since),
        "addresses": member.addresses.iter().map(ToString::to_string).collect::<Vec<_>>(),
    })
}

/// A word for people.
pub fn state(state: MemberState) -> &'static str {
    match state {
        MemberState::Failed => "failed",
        MemberState::Left => "left",
        _ => "member",
    }
}
