//! Gives the data directory back to `netchan serve`. A `recv` opens it while no other program does, and would otherwise serve all channels
//! for as long as somebody watches one.

use std::future::pending;
use std::time::Duration;

use netchan::Node;
use netchan_store::Standby;
use tokio::time::{Instant, sleep_until};

use crate::args;

/// How often to look for a waiting `serve`.
const INTERVAL: Duration = Duration::from_secs(1);

/// Watches for a `serve` that waits for the data directory of this command's node.
pub(super) struct Handover {
    /// `None` if the command ends by itself, or opens no data directory.
    watched: Option<(Node, Standby)>,
    look_at: Instant,
}

impl Handover {
    pub(super) fn new(node: &Node, args: &args::Recv, is_remote: bool) -> Handover {
        let is_local = !is_remote && args.via.is_none();
        let dir = args.home.data_dir().ok().filter(|_| is_local && !args.no_follow);
        Handover {
            watched: dir.map(|dir| (node.clone(), Standby::of(Some(&dir)))),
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
}
