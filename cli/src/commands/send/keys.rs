//! Asks a channel what it does with keys.

use netchan::{Description, ErrorKind, Keys, Node, Target};

/// Returns what the channel does with keys, as far as its node tells.
pub(super) async fn keys_of(node: &Node, target: &Target) -> Keys {
    describe(node, target).await.and_then(|it| it.settings.key_mode()).unwrap_or_default()
}

/// Describes the channel, or its first partition. Sending reports the failures that matter.
async fn describe(node: &Node, target: &Target) -> Option<Description> {
    match node.settings(target.to_string()).await {
        Err(error) if matches!(error.kind(), ErrorKind::Partitioned { .. }) => {
            node.settings(format!("{target}@0")).await.ok()
        }
        described => described.ok(),
    }
}
