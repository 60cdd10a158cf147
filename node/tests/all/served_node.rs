//! A served node at the other end of the wire.

use std::sync::Arc;
use std::task::Waker;

use netchan_node::{Machine, Served};
use netchan_proto::conn::Connection;
use netchan_proto::wire::Serves;
use netchan_proto::{Instant, Side};

use crate::test_node::TestNode;
use crate::wire::{NodeEnd, WakeCount};

/// A node on a simulated disk, at the other end of the wire.
pub(crate) struct ServedNode {
    pub node: Arc<TestNode>,
    pub served: Option<Served>,
    /// It announces neither appends nor streams for watched channels, like an earlier release.
    pub is_old: bool,
    /// It announces this instead while it is old.
    pub old_serves: Serves,
    must_announce: bool,
    woken: Arc<WakeCount>,
    waker: Waker,
}

impl ServedNode {
    pub(crate) fn new(node: impl Into<Arc<TestNode>>) -> ServedNode {
        let (woken, waker) = WakeCount::new();
        ServedNode {
            node: node.into(),
            served: None,
            is_old: false,
            old_serves: Serves::default(),
            must_announce: false,
            woken,
            waker,
        }
    }
}

impl NodeEnd for ServedNode {
    fn accept(&mut self, now: Instant) {
        self.served = Some(Served::new(&self.node.core, Side::Listener, false, now));
        let is_old = self.is_old;
        self.must_announce = is_old;
        self.connection().unwrap().stop_when_ready(is_old);
    }

    fn disconnect(&mut self) {
        self.served = None;
    }

    fn turn(&mut self, now: Instant) -> bool {
        let Some(served) = &mut self.served else { return false };
        let mut moved = false;
        loop {
            let before = self.woken.count();
            served.work(now, &self.waker);
            let connection = served.connection().unwrap();
            if connection.is_ready() && std::mem::take(&mut self.must_announce) {
                connection.announce(self.old_serves.clone());
                connection.stop_when_ready(false);
            }
            let mut worked = false;
            while let Some(job) = served.take_job() {
                job.run();
                worked = true;
            }
            self.node.commit();
            if !worked && self.woken.count() == before {
                break;
            }
            moved = true;
        }
        moved | served.connection().is_some_and(|connection| connection.has_outbound())
    }

    fn connection(&mut self) -> Option<&mut Connection> {
        self.served.as_mut().and_then(Served::connection)
    }
}
