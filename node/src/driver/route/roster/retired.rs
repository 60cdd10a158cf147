//! Leaves the nodes out of the roster that have retired and stopped (NC-HST-023).
//!
//! A node's notice is stored before it stops, so the notices are read whenever the running members have changed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::retirement::{self, Retirements};
use netchan_proto::wire::{MemberInfo, MemberState};
use netchan_proto::{Instant, NodeId};

use super::{Search, connector};
use crate::driver::Runtime;
use crate::driver::member_list::ANSWER_TIME;
use crate::driver::notices::Notices;
use crate::driver::unless_silent;
use crate::target::Remote;
use crate::wake::lock;

/// The time after which the notices are read without such a change: a node may have been declared gone.
const REFRESH: Duration = Duration::from_secs(5);

/// The notices of a cluster, and when they were read.
pub(super) struct Reading {
    notices: Notices,
    /// The time of the last reading, and the members that were running then.
    last: Option<(Instant, BTreeSet<NodeId>)>,
    /// The client may have positions on nodes that are not listed.
    resumes: bool,
}

impl Reading {
    pub(super) fn new(resumes: bool) -> Reading {
        Reading { notices: Notices::default(), last: None, resumes }
    }

    pub(super) fn known(&self) -> Arc<Retirements> {
        Arc::clone(&self.notices.known)
    }
}

impl<Rt: Runtime> Search<Rt> {
    pub(super) async fn leave_out_retired(&mut self, members: &[MemberInfo]) {
        let running = members.iter().filter(|member| member.state.is_running()).map(|member| member.node);
        let running: BTreeSet<NodeId> = running.chain(self.here).collect();
        self.leave_out(&running);
        let now = self.runtime.now();
        if self.reading.last.as_ref().is_some_and(|(at, then)| now.since(*at) < REFRESH && *then == running) {
            return;
        }
        let mut keepers = self.keepers(members).await;
        let may_miss_one =
            self.reading.resumes || members.iter().any(|member| !running.contains(&member.node));
        if keepers.is_empty() && self.reading.last.is_none() && may_miss_one {
            // The node that was asked has only now asked the others.
            self.runtime.pause(ANSWER_TIME).await;
            keepers = self.keepers(members).await;
        }
        for keeper in keepers {
            let connector = connector(Arc::clone(&self.runtime), Arc::clone(&self.nodes), keeper);
            self.reading.notices.read(&self.runtime, keeper, connector).await;
        }
        self.leave_out(&running);
        self.reading.last = Some((self.runtime.now(), running));
    }

    fn leave_out(&self, running: &BTreeSet<NodeId>) {
        let known = &self.reading.notices.known;
        lock(&self.nodes).retain(|node, _| running.contains(node) || !known.has_ended(*node));
    }

    /// The nodes that have notices, as the one knows them that has listed the `members`.
    async fn keepers(&self, members: &[MemberInfo]) -> Vec<NodeId> {
        let Some(replied) = members.iter().find(|member| member.state == MemberState::Replies) else {
            return self.here.into_iter().collect();
        };
        let is_here = Some(replied.node) == self.here || replied.node == self.runtime.node().id();
        let address = replied.addresses.first().filter(|_| !is_here);
        let remote = address.map(|address| Remote { host: address.ip().to_string(), port: address.port() });
        let channel = retirement::channel();
        let asking = self.runtime.list_members(remote, Some(&channel));
        let found = unless_silent(self.runtime.runtime().timer(), None, asking).await;
        let found = found.and_then(Result::ok).unwrap_or_default();
        found.iter().filter(|member| member.state.is_running()).map(|member| member.node).collect()
    }
}
