//! Tells a gap after the end of a selection from a loss. The node reports both, since only the receiver knows its end time.

use netchan::{Error, ErrorKind, Node, Offset, Start, Timestamp, unless_silent};

use crate::selection::Selection;

impl Selection {
    /// Returns true if all records of `gap` are known to be from [`until`](Self::until) on.
    #[doc(hidden)]
    pub async fn ends_before(&self, node: &Node, gap: &Error) -> bool {
        let Some(until) = self.until else { return false };
        let Some(target) = self.target_of_removal(gap) else { return false };
        matches!(unless_silent(None, is_after(node, &target, gap, until)).await, Some(Ok(true)))
    }
}

async fn is_after(node: &Node, target: &str, gap: &Error, time: Timestamp) -> Result<bool, Error> {
    let (ErrorKind::Gap { from, .. }, Some(log)) = (gap.kind(), gap.log()) else { return Ok(false) };
    // A node also answers with offset 0 if it no longer knows the times of the records (NC-POS-037).
    if from == Offset::ZERO {
        let info = node.info(target).await?;
        return Ok(info.id == log && info.created >= time);
    }
    let later =
        node.receiver(target).from(Start::Time(time)).until(time).follow(false).wait(false).open().await?;
    Ok(later.position().is_some_and(|at| at.log == log && Offset::ZERO < at.offset && at.offset <= from))
}
