//! Decides which node a client connects to.

use std::sync::Arc;

use crate::driver::{Connector, Runtime};
use crate::sync::Mutex;
use crate::wake::lock;

/// A connector that makes the connections of several clients.
pub(crate) struct SharedConnector<Rt: Runtime>(Arc<Mutex<Connector<Rt::Stream>>>);

impl<Rt: Runtime> SharedConnector<Rt> {
    pub(crate) fn new(connector: Connector<Rt::Stream>) -> SharedConnector<Rt> {
        SharedConnector(Arc::new(Mutex::new(connector)))
    }

    /// The connector for one more client.
    pub(crate) fn connector(&self) -> Connector<Rt::Stream> {
        let shared = Arc::clone(&self.0);
        Box::new(move || lock(&shared)())
    }
}

impl<Rt: Runtime> Clone for SharedConnector<Rt> {
    fn clone(&self) -> SharedConnector<Rt> {
        SharedConnector(Arc::clone(&self.0))
    }
}
