//! Takes the lookups of one handle to their channel: to this node's own store, or through a session in the background.

use std::sync::Arc;
use std::time::Duration;

use netchan_proto::wire::{Lookup, LookupReply};

use crate::client::GiveUp;
use crate::client::lookups::{Asked, LookupQueue, LookupSession};
use crate::core::node::NodeCore;
use crate::driver::client_driver::drive;
use crate::driver::route::Route;
use crate::driver::{NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::machine::Machine;
use crate::reply::oneshot;
use crate::sync::Mutex;
use crate::wake::lock;

pub(crate) struct LookupDriver<Rt: Runtime> {
    pub(crate) runtime: Arc<NodeRuntime<Rt>>,
    pub(crate) route: Route<Rt>,
    /// The target is a name alone, so the channel may be this node's.
    may_be_here: bool,
    give_up_after: Option<Duration>,
    session: Mutex<Option<Arc<LookupQueue>>>,
}

impl<Rt: Runtime> LookupDriver<Rt> {
    pub(crate) fn new(
        runtime: Arc<NodeRuntime<Rt>>,
        route: Route<Rt>,
        may_be_here: bool,
        give_up_after: Option<Duration>,
    ) -> LookupDriver<Rt> {
        LookupDriver { runtime, route, may_be_here, give_up_after, session: Mutex::default() }
    }

    pub(crate) fn give_up(&self) -> Option<GiveUp> {
        self.give_up_after.map(|after| GiveUp { after, since: self.runtime.now() })
    }

    /// Returns one page.
    pub(crate) async fn ask(&self, asked: &Lookup) -> Result<LookupReply, Error> {
        // It is decided for each lookup, since the data directory may change hands.
        while let Some(node) = self.own_node() {
            if let Some(reply) = node.try_lookup(asked) {
                return Ok(reply);
            }
            if !node.served_store().is_some_and(|store| store.has_channel(&asked.name)) {
                break;
            }
            let asked = asked.clone();
            match Rt::spawn_blocking(move || node.lookup(&asked)).await? {
                Ok(Some(reply)) => return Ok(reply),
                Ok(None) => {}
                Err(error) if error.kind() == ErrorKind::Closed => break,
                Err(error) => return Err(error),
            }
        }
        let (sender, reply) = oneshot();
        self.queue((asked.clone(), sender))?;
        reply.await?
    }

    /// This node, unless the handle has found its channel on another.
    fn own_node(&self) -> Option<NodeCore> {
        let node = self.may_be_here.then(|| self.runtime.node())?;
        self.route.chosen.get().is_none_or(|chosen| chosen.node == node.id()).then_some(node)
    }

    fn queue(&self, asked: Asked) -> Result<(), Error> {
        let mut session = lock(&self.session);
        let asked = match session.as_ref() {
            Some(queue) => match queue.push(asked) {
                Ok(()) => return Ok(()),
                Err(asked) => *asked,
            },
            None => asked,
        };
        self.runtime.check_running()?;
        let (runtime, connector) = (Arc::clone(&self.runtime), self.route.connector()?);
        let (machine, queue) =
            LookupSession::new(&runtime.node(), self.route.chosen.clone(), self.give_up(), asked);
        *session = Some(queue);
        self.runtime
            .spawn_until_shutdown(drive(runtime, machine, connector, |it| it.is_over().then_some(())));
        Ok(())
    }
}

impl<Rt: Runtime> Drop for LookupDriver<Rt> {
    fn drop(&mut self) {
        if let Some(queue) = lock(&self.session).take() {
            queue.close();
        }
    }
}
