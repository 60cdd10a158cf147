//! Keeps records out of a channel in which they would be taken for values that they are not.

use anyhow::{Result, bail};
use netchan::{Description, ErrorKind, Keys, Node, Target};

use crate::args;

/// Almost any bytes decode to some value in these codecs.
const BINARY_CODECS: [&str; 3] = ["postcard", "messagepack", "cbor"];

/// Fails if the input is text, and a channel of this machine has values in a binary codec. Asking another node would slow each command down.
pub(super) async fn refuse_text(node: &Node, args: &args::Send, target: &Target) -> Result<()> {
    let is_text = !args.whole && !args.json && args.cutting.delimiter.is_none() && args.delete_key.is_empty();
    if !is_text || args.is_remote(target) || args.is_indirect() {
        return Ok(());
    }
    match describe(node, target).await.and_then(|it| it.content) {
        Some(codec) if BINARY_CODECS.contains(&codec.as_str()) => bail!(
            "{target} has values in {codec}, so text would decode to wrong ones: send encoded bytes with --whole or --json. Nothing was sent"
        ),
        _ => Ok(()),
    }
}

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
