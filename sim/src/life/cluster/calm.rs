//! Decides whether the cluster is calm.
//!
//! Only a fault ends a calm time. Members that lose sight of each other without one excuse nothing.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::Instant;
use netchan_proto::members::Member;

use crate::runtime::{note, now};

/// The cluster as one running member sees it.
pub(super) struct View {
    pub(super) me: Arc<Member>,
    pub(super) address: SocketAddr,
    pub(super) others: Vec<Arc<Member>>,
}

#[derive(Default)]
pub(super) struct Calm {
    views: BTreeMap<usize, View>,
    faults_under_way: usize,
    /// The time from which the cluster is calm, which may be in the near future.
    from: Option<Instant>,
    /// The beginning of the first calm time that a fault has ended.
    first: Option<Instant>,
}

impl View {
    fn knows(&self, other: &View) -> bool {
        let is_current = |member: &Arc<Member>| {
            member.session == other.me.session && member.addresses.first() == Some(&other.address)
        };
        self.me.node == other.me.node || self.others.iter().any(is_current)
    }
}

impl Calm {
    pub(super) fn begin_fault(&mut self) {
        self.faults_under_way += 1;
        self.first = self.first.or(self.from.filter(|from| *from <= now()));
        self.from = None;
    }

    pub(super) fn end_fault(&mut self) {
        self.faults_under_way -= 1;
    }

    /// Notes what a member knows now, or with `None` that it has stopped.
    pub(super) fn set_view(&mut self, member: usize, view: Option<View>) {
        self.views.remove(&member);
        self.views.extend(view.map(|view| (member, view)));
    }

    /// Begins a calm time once all `members` have known each other for `settling`. A suspicion that a fault has raised can end in a
    /// failure until then.
    pub(super) fn update(&mut self, members: usize, settling: Duration) {
        if self.is_calm_since(now()) {
            return;
        }
        let is_whole = self.faults_under_way == 0 && self.stranger(members).is_none();
        if is_whole && self.from.is_none() {
            note(&format!("CALM in {settling:?}"));
        }
        self.from = is_whole.then(|| self.from.unwrap_or(now().plus(settling)));
    }

    /// Returns true if the cluster has been calm from `since` until now.
    pub(super) fn is_calm_since(&self, since: Instant) -> bool {
        self.from.is_some_and(|from| from <= since)
    }

    /// Returns true if all members have known each other at some time. Nobody can miss one that has never joined.
    pub(super) fn has_formed(&self) -> bool {
        self.first.is_some() || self.is_calm_since(now())
    }

    /// Says why the cluster is not calm now.
    pub(super) fn complaint(&self, members: usize) -> Option<String> {
        let unsteady = || "members go on losing sight of each other".to_owned();
        (!self.is_calm_since(now())).then(|| self.stranger(members).unwrap_or_else(unsteady))
    }

    fn stranger(&self, members: usize) -> Option<String> {
        if let Some(member) = (0..members).find(|member| !self.views.contains_key(member)) {
            return Some(format!("member {member} does not start"));
        }
        self.views.iter().find_map(|(member, view)| {
            let (other, _) = self.views.iter().find(|(_, other)| !view.knows(other))?;
            Some(format!("member {member} does not know member {other} as it is now"))
        })
    }
}
