//! `--current` after a roll-back: the values that the lost records had replaced count again.

use anyhow::Result;
use netchan::{Error, ErrorKind, Node};

use super::Receiving;
use crate::args;
use crate::commands::recv::last::{self, Bound};
use crate::commands::recv::source::with_losses;

impl Receiving<'_> {
    /// If `loss` is a roll-back, writes the current values of its channel again, and then all its new records.
    pub(super) async fn renew_current(&mut self, node: &Node, args: &args::Recv, loss: &Error) -> Result<()> {
        let (ErrorKind::Truncated { .. }, Some(channel), Some(log)) =
            (loss.kind(), loss.channel(), loss.log())
        else {
            return Ok(());
        };
        let mut positions = self.export.source().positions();
        let Some(end) = positions.get_in(channel, log) else { return Ok(()) };
        if let Some(wanted) = self.wanted_keys() {
            wanted.roll_back(channel, end);
        }
        // A cursor decides by itself where receiving goes on.
        if !args.searches_current() || args.cursor.is_some() || self.records.left == Some(0) {
            return Ok(());
        }
        let found = tokio::select! {
            found = last::find_current(node, args, &mut self.timeout, self.status) => found?,
            exit = self.stop.wait() => {
                self.stopped(exit);
                return Ok(());
            }
        };
        let Some((first, Bound::Only { wanted: found, .. })) = found else { return Ok(()) };
        let Some(first) = first.get_in(channel, log) else { return Ok(()) };
        self.status.warn_often(
            "current",
            format_args!(
                "{channel}: all current values follow again, and a key that is not among them has none"
            ),
        );
        if let Some(wanted) = self.wanted_keys() {
            wanted.replace(channel, log, found);
        }
        positions.set(channel.clone(), first);
        Ok(self.export.reopen_source_at(node, with_losses(args), Some(positions)).await?)
    }
}
