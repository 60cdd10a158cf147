//! Runs a [`Census`], reads the notices that it asks for, and connects to its nodes.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use netchan_proto::retirement::Retirements;
use netchan_proto::{Instant, NodeId};

use crate::client::holders::Listed;
use crate::client::locate::Census;
use crate::driver::notices::Notices;
use crate::driver::{BoxFuture, Connector, NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::machine::DisconnectReason;
use crate::sync::Mutex;
use crate::target::Remote;
use crate::wake::lock;

/// Dials of a node that has stopped, after which it gets one in each [`STOPPED_PAUSE`].
const STOPPED_DIALS: u32 = 8;
const STOPPED_PAUSE: Duration = Duration::from_secs(60);

/// The nodes of a cluster, this machine's among them.
pub(crate) struct Roster<Rt: Runtime> {
    runtime: Arc<NodeRuntime<Rt>>,
    census: Arc<Mutex<Census>>,
    retirements: Arc<Retirements>,
    looking: BoxFuture<(Notices, Option<Error>)>,
}

impl<Rt: Runtime> Roster<Rt> {
    /// Those of the cluster of `remote`; without one, of this node or this machine.
    ///
    /// # Errors
    /// The node has neither a data directory nor a cluster.
    pub(super) fn new(
        runtime: &Arc<NodeRuntime<Rt>>,
        remote: Option<Remote>,
        resumes: bool,
    ) -> Result<Roster<Rt>, Error> {
        let joining = &runtime.settings.joining;
        if remote.is_none() && !runtime.facts().has_cluster() && !runtime.has_storage() {
            let text = "this node has no data directory, and knows no cluster: see NodeBuilder::find_through";
            return Err(Error::new(ErrorKind::Config, text));
        }
        let census =
            Arc::new(Mutex::new(Census::new(remote, &joining.name, runtime.settings.guest, resumes)));
        let looking = Box::pin(look(Arc::clone(runtime), Arc::clone(&census), Notices::default()));
        Ok(Roster { runtime: Arc::clone(runtime), census, retirements: Arc::default(), looking })
    }

    /// Ready after each look, with all nodes, and with the reason if no member could be asked.
    pub(crate) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<(Vec<Listed>, Option<Error>)> {
        let (notices, error) = ready!(self.looking.as_mut().poll(cx));
        self.retirements = Arc::clone(&notices.known);
        self.looking = Box::pin(look(Arc::clone(&self.runtime), Arc::clone(&self.census), notices));
        Poll::Ready((lock(&self.census).nodes().cloned().collect(), error))
    }

    /// The notices that the last look has gone by.
    pub(crate) fn retirements(&self) -> Arc<Retirements> {
        Arc::clone(&self.retirements)
    }

    /// Connects to where the node was last listed. Another node may be there by now.
    pub(crate) fn connector(&self, node: NodeId) -> Connector<Rt::Stream> {
        connector(Arc::clone(&self.runtime), Arc::clone(&self.census), node)
    }
}

async fn look<Rt: Runtime>(
    runtime: Arc<NodeRuntime<Rt>>,
    census: Arc<Mutex<Census>>,
    mut notices: Notices,
) -> (Notices, Option<Error>) {
    let looked = runtime.search(|cx| lock(&census).poll(cx, &notices.known)).await;
    if let Ok(Some(keepers)) = &looked {
        for &keeper in keepers {
            notices
                .read(&runtime, keeper, connector(Arc::clone(&runtime), Arc::clone(&census), keeper))
                .await;
        }
        lock(&census).on_notices_read(&notices.known, runtime.now());
    }
    (notices, looked.err())
}

fn connector<Rt: Runtime>(
    runtime: Arc<NodeRuntime<Rt>>,
    census: Arc<Mutex<Census>>,
    node: NodeId,
) -> Connector<Rt::Stream> {
    let (mut attempts, mut dials) = (0, Dials::default());
    Box::new(move || {
        let listed = lock(&census).node(node).cloned();
        let may_dial = listed.as_ref().is_some_and(|listed| dials.allow(listed.is_running, runtime.now()));
        let (runtime, attempt) = (Arc::clone(&runtime), attempts);
        attempts += usize::from(may_dial);
        Box::pin(async move {
            let mut addresses =
                listed.ok_or_else(|| io::Error::other("it is no longer in the cluster"))?.addresses;
            let Some(&first) = addresses.first() else {
                return runtime.connector(None).map_err(DisconnectReason::Failed)?().await;
            };
            if !may_dial {
                return Err(DisconnectReason::Io(format!(
                    "{first} cannot be reached: it has failed or left"
                )));
            }
            // Each comes first in turn: a stranger may answer at one of them.
            let turn = attempt % addresses.len();
            addresses.rotate_left(turn);
            runtime.dial_any(None, addresses).await.map_err(|lost| match lost {
                DisconnectReason::Io(error) => {
                    DisconnectReason::Io(format!("{first} cannot be reached: {error}"))
                }
                lost => lost,
            })
        })
    })
}

/// The dials of a node since it has stopped. The cluster tells when it runs again, so they need not be many.
#[derive(Default)]
struct Dials {
    count: u32,
    last: Instant,
}

impl Dials {
    /// Counts a dial, or returns false if it is too soon for one.
    fn allow(&mut self, is_running: bool, now: Instant) -> bool {
        let is_allowed = is_running || self.count < STOPPED_DIALS || now.since(self.last) >= STOPPED_PAUSE;
        if is_allowed {
            *self = Dials { count: if is_running { 0 } else { self.count.saturating_add(1) }, last: now };
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // NC-HST-026
    #[test]
    fn a_stopped_node_is_dialled_eight_times_then_once_a_minute_and_at_once_when_it_runs() {
        let (mut dials, at) = (Dials::default(), |second| Instant(0).plus(Duration::from_secs(second)));
        let allowed: Vec<u64> = (0..150).filter(|second| dials.allow(false, at(*second))).collect();
        assert_eq!(allowed, [0, 1, 2, 3, 4, 5, 6, 7, 67, 127]);
        assert!(dials.allow(true, at(150)) && dials.allow(false, at(151)));
    }
}
