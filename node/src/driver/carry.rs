//! Carries datagrams between members over connections, where UDP does not pass.

use std::io;
use std::net::SocketAddr;
use std::sync::Weak;
use std::time::Duration;

use netchan_proto::wire::{Datagrams, Request};

use crate::core::cluster::Cluster;
use crate::driver::waiting::{pause, within};
use crate::driver::{NodeRuntime, Runtime};
use crate::target::Remote;

/// Collects datagrams for one connection.
const COLLECT_TIME: Duration = Duration::from_millis(20);
/// The pause after a failure. What accumulates meanwhile is dropped but for the newest datagrams.
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// How long a connection may take. It keeps the node open.
const TIME_LIMIT: Duration = Duration::from_secs(2);

/// Carries what waits for this address, until nothing is left.
pub(super) async fn carry<Rt: Runtime>(node: Weak<NodeRuntime<Rt>>, cluster: Cluster, to: SocketAddr) {
    let remote = Remote { host: to.ip().to_string(), port: to.port() };
    while let Some(runtime) = node.upgrade() {
        let mut timer = runtime.runtime().timer();
        let advertised = runtime.settings.joining.advertised.first().copied();
        let port = advertised.or(runtime.local_addr()).map_or(0, |address| address.port());
        let datagrams = cluster.take_carried(to);
        if datagrams.is_empty() {
            return;
        }
        let request = Request::Datagrams(Datagrams { port, datagrams });
        let carrying = runtime.request(request, Some(remote.clone()));
        let carried =
            within(&mut timer, TIME_LIMIT, async { carrying.await.map_err(io::Error::other) }).await;
        let mut next = COLLECT_TIME;
        if let Err(error) = carried {
            if cluster.has_left() {
                return;
            }
            let is_alone = cluster.with(|members, _| members.members().count() == 0);
            if is_alone && node.upgrade().is_some_and(|runtime| runtime.warns_about_members()) {
                tracing::warn!(%to, %error, "cannot join the cluster through this node; trying again");
            }
            tracing::debug!(%to, %error, "a member is reached neither by datagrams nor over a connection");
            next = FAILURE_PAUSE;
        }
        pause(timer, next).await;
    }
}
