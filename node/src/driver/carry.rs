//! Carries datagrams between members over connections, where UDP does not pass.

use std::net::SocketAddr;
use std::sync::Weak;
use std::time::Duration;

use netchan_proto::wire::{Datagrams, Request};

use crate::client::locate::DIAL_TIME;
use crate::core::cluster::Cluster;
use crate::driver::waiting::pause;
use crate::driver::{NodeRuntime, Runtime, unless_silent};
use crate::error::{Error, ErrorKind};
use crate::target::Remote;

/// Collects datagrams for one connection.
const COLLECT_TIME: Duration = Duration::from_millis(20);
/// The pause after a failure. What accumulates meanwhile is dropped but for the newest datagrams.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// Carries what waits for this address, until nothing is left.
pub(super) async fn carry<Rt: Runtime>(node: Weak<NodeRuntime<Rt>>, cluster: Cluster, to: SocketAddr) {
    let remote = Remote { host: to.ip().to_string(), port: to.port() };
    while let Some(runtime) = node.upgrade() {
        let [timer, pausing] = [(); 2].map(|()| runtime.runtime().timer());
        let advertised = runtime.settings.joining.advertised.first().copied();
        let port = advertised.or(runtime.local_addr()).map_or(0, |address| address.port());
        let datagrams = cluster.take_carried(to);
        if datagrams.is_empty() {
            return;
        }
        let request = Request::Datagrams(Datagrams { port, datagrams });
        let carrying = runtime.request(request, Some(remote.clone()));
        // The request keeps the node open, so a silent member gets no more time than it takes to tell it from a distant one.
        let carried = unless_silent(timer, Some(DIAL_TIME), carrying).await;
        let carried = carried.unwrap_or_else(|| Err(Error::new(ErrorKind::Unreachable, "it is silent")));
        let mut next = COLLECT_TIME;
        if let Err(error) = carried {
            if cluster.has_left() {
                return;
            }
            let is_alone = !cluster.has_members();
            if is_alone && node.upgrade().is_some_and(|runtime| runtime.warns_about_members()) {
                tracing::warn!(%to, %error, "cannot join the cluster through this node; trying again");
            }
            tracing::debug!(%to, %error, "a member is reached neither by datagrams nor over a connection");
            next = FAILURE_PAUSE;
        }
        pause(pausing, next).await;
    }
}
