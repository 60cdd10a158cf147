//! Runs the links of a node's publishers, each in a task of its own.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use crate::client::publisher::{Link, Pool, PublisherStream};
use crate::driver::client_driver::drive;
use crate::driver::{Connector, NodeRuntime, Runtime};
use crate::machine::Machine;
use crate::sync::Mutex;
use crate::target::Remote;
use crate::wake::lock;

/// An address, the version of this node's tokens, and an executor. The address counts as it was written, since TLS trusts a name.
type Key = (Remote, u64, u64);

#[derive(Debug, Default)]
pub(super) struct Pools(Mutex<HashMap<Key, Weak<Pool>>>);

impl<Rt: Runtime> NodeRuntime<Rt> {
    fn pool_key(&self, remote: &Remote) -> Key {
        (remote.clone(), self.tokens.version(), Rt::executor_id())
    }

    /// The links to a node, if there are any.
    pub(super) fn pool(&self, remote: &Remote) -> Option<Arc<Pool>> {
        lock(&self.pools.0).get(&self.pool_key(remote))?.upgrade()
    }

    fn pool_or_new(&self, remote: &Remote) -> Arc<Pool> {
        let (mut pools, key) = (lock(&self.pools.0), self.pool_key(remote));
        pools.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let pool = Arc::default();
            pools.retain(|_, pool| pool.strong_count() > 0);
            pools.insert(key, Arc::downgrade(&pool));
            pool
        })
    }

    /// Runs a publisher in the background until it ends. If `connector` always leads to one `address`, it shares its connection with
    /// the others to there. A shutdown tells it to finish.
    pub(crate) fn publish(
        self: &Arc<Self>,
        stream: PublisherStream,
        connector: Connector<Rt::Stream>,
        address: Option<&Remote>,
    ) {
        let queue = Arc::clone(&stream.queue);
        let link = match address {
            Some(address) => self.pool_or_new(address).place(&self.node(), stream, false, self.now()),
            None => Some(Link::new(&self.node(), stream)),
        };
        if let Some(link) = link {
            self.run_link(link, connector, address.cloned());
        }
        self.deliver_at_shutdown(&queue);
    }

    fn run_link(self: &Arc<Self>, link: Link, connector: Connector<Rt::Stream>, address: Option<Remote>) {
        let runtime = Arc::clone(self);
        self.spawn_link(drive(Arc::clone(self), link, connector, move |link| {
            // Only a link with an address spawns others, and an address always has a connector.
            while let Some(spawned) = link.spawned.pop()
                && let Ok(connector) = runtime.target_connector(address.clone())
            {
                runtime.run_link(spawned, connector, address.clone());
            }
            link.is_over().then_some(())
        }));
    }
}
