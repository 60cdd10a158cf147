//! Tells the cleaning of a map from a loss. Both come as a gap, but the values of a map follow again.

use std::time::Duration;

use netchan::{Error, ErrorKind, GapReason, Keys, Node, Offset, parse_pattern, unless_silent};
use tokio::time::sleep;

use crate::selection::Selection;

/// A node that restarts just then is asked so often, with this pause.
const ATTEMPTS: u32 = 20;
const PAUSE: Duration = Duration::from_millis(500);

impl Selection {
    /// If `gap` is known to be the cleaning of a map, returns an end before which all its keys come again.
    #[doc(hidden)]
    pub async fn end_of_pass(&self, node: &Node, gap: &Error) -> Option<Offset> {
        let is_removal = matches!(gap.kind(), ErrorKind::Gap { why: GapReason::Retention, .. });
        // A request would go to another node than the receiver's.
        if !is_removal || self.is_of_all || self.connects_itself() {
            return None;
        }
        let (remote, _) = parse_pattern(&self.target).ok()?;
        let place = remote.map_or(".".to_owned(), |remote| remote.to_string());
        let target = format!("{place}/{}", gap.channel()?);
        for _ in 0..ATTEMPTS {
            match unless_silent(None, end_of_map(node, &target, gap)).await? {
                Err(error) if error.is_retryable() => sleep(PAUSE).await,
                end => return end.ok()?,
            }
        }
        None
    }
}

async fn end_of_map(node: &Node, target: &str, gap: &Error) -> Result<Option<Offset>, Error> {
    if node.settings(target).await?.settings.key_mode() != Some(Keys::Latest) {
        return Ok(None);
    }
    let info = node.info(target).await?;
    Ok((gap.log() == Some(info.id)).then_some(info.next))
}
