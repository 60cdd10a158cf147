//! Gives the data directory back to `netchan serve`. A `recv` opens it while no other program does, and would otherwise serve all channels
//! for as long as somebody watches one.

use std::future::pending;
use std::time::Duration;

use netchan::{ChannelPositions, Node, Pattern};
use netchan_formats::time;
use netchan_store::Standby;
use tokio::time::{Instant, sleep_until};

use super::notices::has_exact_start;
use crate::args;

/// How often to look for a waiting `serve`.
const INTERVAL: Duration = Duration::from_secs(1);

/// Watches for a `serve` that waits for the data directory of this command's node.
pub(super) struct Handover {
    /// `None` if the command ends by itself, opens no data directory, or has a start that positions cannot stand for.
    watched: Option<(Node, Standby)>,
    target: String,
    is_of_all: bool,
    look_at: Instant,
}

impl Handover {
    pub(super) fn new(node: &Node, args: &args::Recv, is_remote: bool) -> Handover {
        let is_local = !is_remote && args.via.is_none();
        // These also hold for records and channels that are still to come.
        let now = time::now();
        let has_lasting_start =
            has_exact_start(args) || args.start.since.is_some_and(|since| since.at(now) > now);
        let dir = args.home.data_dir().ok().filter(|_| is_local && !args.no_follow && !has_lasting_start);
        let watched = dir.map(|dir| (node.clone(), Standby::of(Some(&dir))));
        Handover {
            watched,
            target: args.target.clone(),
            is_of_all: args.all,
            look_at: Instant::now() + INTERVAL,
        }
    }

    /// Ready when the node has the directory open, and `serve` waits for it. Cancel safe.
    pub(super) async fn due(&mut self) {
        let Some((node, standby)) = &self.watched else { return pending().await };
        loop {
            sleep_until(self.look_at).await;
            self.look_at = Instant::now() + INTERVAL;
            if node.is_holder() && standby.is_waiting() {
                return;
            }
        }
    }

    /// Returns whether every channel has a position. One that is not open yet would be received from its first record.
    pub(super) async fn can_continue_at(&self, positions: &ChannelPositions) -> bool {
        match &self.watched {
            Some((node, _)) if Pattern::is_meant(&self.target) && !positions.is_empty() => {
                let channels = node.channels(&self.target).await;
                channels.is_ok_and(|all| {
                    all.iter().all(|channel| positions.get_in(&channel.name, channel.id).is_some())
                })
            }
            _ => self.is_of_all || !positions.is_empty(),
        }
    }
}
