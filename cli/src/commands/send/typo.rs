//! Says when the first record of a channel goes to a name that looks like a misspelling of another channel's.

use std::time::Duration;

use netchan::{Node, Offset, Sent, Target};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::args;
use crate::terminal::status::Status;

/// How long the end of the command waits for the names of the node's channels.
const ANSWER_TIME: Duration = Duration::from_millis(500);
/// Shorter words differ by one letter on purpose, as in `rack-a` and `rack-b`.
const MIN_WORD: usize = 4;

/// The comparison, which runs while records are sent.
pub(super) struct Check(JoinHandle<Option<()>>);

impl Check {
    /// Begins when the first record of the run is given to the returned sender. It asks the node only if that record is the channel's first.
    pub(super) fn begin(
        node: &Node,
        args: &args::Send,
        target: &Target,
        status: Status,
    ) -> (Check, oneshot::Sender<Sent>) {
        let (give, first) = oneshot::channel::<Sent>();
        let (node, target) = (node.clone(), target.clone());
        let can_ask = !args.is_indirect() && args.partitions.is_none() && !status.is_quiet();
        let task = tokio::spawn(async move {
            let first = first.await.ok().filter(|_| can_ask)?;
            first.written().await.ok()?;
            first.offset().filter(|offset| *offset == Offset::ZERO)?;
            let all = target.remote.as_ref().map_or_else(|| "**".to_owned(), |remote| format!("{remote}/**"));
            let channels = node.channels(&all).await.ok()?;
            // The others may be misspelt too.
            let near = channels.iter().filter(|other| is_near(other.name.as_str(), target.name.as_str()));
            let meant = near.max_by_key(|other| {
                (other.name.as_str().eq_ignore_ascii_case(target.name.as_str()), other.next)
            })?;
            status
                .tell(format_args!("{target} is a new channel. Did you mean {}, which exists?", meant.name));
            Some(())
        });
        (Check(task), give)
    }

    /// Gives the node time to answer, if little was sent.
    pub(super) async fn finish(self) {
        let _ = timeout(ANSWER_TIME, self.0).await;
    }
}

/// Returns true if the names differ only in case and punctuation, or by one letter of one word.
fn is_near(one: &str, other: &str) -> bool {
    let words = |name: &str| -> Vec<String> {
        name.split(|c: char| !c.is_alphanumeric()).map(str::to_lowercase).collect()
    };
    let (own, others) = (words(one), words(other));
    let differing: Vec<_> = own.iter().zip(&others).filter(|(own, other)| own != other).collect();
    let is_slip = |one: &str, other: &str| {
        one.len().max(other.len()) >= MIN_WORD
            && !one.chars().chain(other.chars()).any(char::is_numeric)
            && strsim::osa_distance(one, other) == 1
    };
    one != other
        && own.len() == others.len()
        && match differing[..] {
            [] => true,
            [(one, other)] => is_slip(one, other),
            _ => false,
        }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_a_series_are_no_misspellings() {
        for (one, other) in
            [("orders", "ordres"), ("shop/orders", "shop/order"), ("a/b", "A.b"), ("tmp/a", "temp/a")]
        {
            assert!(is_near(one, other), "{one} {other}");
        }
        for (one, other) in [("x", "x"), ("node1", "node2"), ("rack-a", "rack-b"), ("orders", "orders/new")] {
            assert!(!is_near(one, other), "{one} {other}");
        }
    }
}
