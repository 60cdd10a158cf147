//! Makes the connections of a client that was given a channel's name, to wherever its [`Locator`] says.

use std::future::pending;
use std::sync::Arc;
use std::task::Poll;

use crate::client::locate::{Connect, Locator, Peer, Step, Successor, Way};
use crate::driver::client_driver::Replaced;
use crate::driver::{Connected, Connector, NodeRuntime, Runtime};
use crate::error::Error;
use crate::machine::DisconnectReason;
use crate::sync::Mutex;
use crate::wake::lock;

/// A locator, shared by the searches before and beside each connection of its client.
pub(super) struct Finder<Rt: Runtime> {
    runtime: Arc<NodeRuntime<Rt>>,
    pub(super) locator: Mutex<Locator>,
}

impl<Rt: Runtime> Finder<Rt> {
    pub(super) fn new(runtime: &Arc<NodeRuntime<Rt>>, locator: Locator) -> Arc<Finder<Rt>> {
        Arc::new(Finder { runtime: Arc::clone(runtime), locator: Mutex::new(locator) })
    }

    /// Drives a search that needs the locator.
    pub(super) fn search<T, S: FnMut(&mut Step<'_>, &mut Locator) -> Poll<T> + Send>(
        self: &Arc<Self>,
        mut search: S,
    ) -> impl Future<Output = T> + Send + use<Rt, T, S> {
        let finder = Arc::clone(self);
        self.runtime.search(move |cx| search(cx, &mut lock(&finder.locator)))
    }

    /// # Errors
    /// The node has neither a data directory nor a cluster.
    pub(super) fn connector(self: &Arc<Self>) -> Result<Connector<Rt::Stream>, Error> {
        if !self.runtime.has_storage() && !self.runtime.facts().has_cluster() {
            return self.runtime.connector(None);
        }
        let finder = Arc::clone(self);
        Ok(Box::new(move || Box::pin(Arc::clone(&finder).connect())))
    }

    async fn connect(self: Arc<Self>) -> Result<Connected<Rt::Stream>, DisconnectReason> {
        let mut connect = Connect::default();
        let Way { place, may_move, mut watch } =
            self.search(move |cx, locator| connect.poll(cx, locator)).await?;
        let connector = self.runtime.connector_to(Peer::at(place.addresses()));
        let connected = connector.map_err(|error| DisconnectReason::Final(error.to_string()))?().await?;
        let watching = self.search(move |cx, locator| watch.poll(cx, locator));
        let moved = async move {
            if !watching.await {
                pending::<()>().await;
            }
        };
        let replaced: Replaced = Box::new(move || {
            let mut successor = Successor::new(place.clone());
            Box::pin(self.search(move |cx, locator| successor.poll(cx, locator)))
        });
        Ok(Connected {
            moved: Some(Box::pin(moved)),
            ..connected.until_replaced(may_move.then_some(replaced))
        })
    }
}
