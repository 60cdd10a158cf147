//! Tells the cleaning of a map from a loss. Both come as a gap, but the values of a map follow again.

use std::time::Duration;

use netchan::{Error, Keys, Node, Offset, unless_silent};
use tokio::time::sleep;

use crate::selection::Selection;

/// A node that restarts just then is asked so often, with this pause.
const ATTEMPTS: u32 = 20;
const PAUSE: Duration = Duration::from_millis(500);

impl Selection {
    /// If `gap` is known to be the cleaning of a map, returns an end before which all its keys come again.
    #[doc(hidden)]
    pub async fn end_of_pass(&self, node: &Node, gap: &Error) -> Option<Offset> {
        let target = self.target_of_removal(gap)?;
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
