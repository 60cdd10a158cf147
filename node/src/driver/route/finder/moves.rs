//! Finds a client's log again: on the same node, wherever that is now, or on another one that has taken over.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::wire::MemberInfo;
use netchan_proto::{LogId, NodeId};
use netchan_store::ClusterFile;

use super::{Finder, Holding, Place, reachable};
use crate::client::chosen_log::{ServedLog, address_taken};
use crate::driver::Runtime;
use crate::driver::client_driver::Replaced;
use crate::driver::dial::search::{Probe, first_found, patience};
use crate::driver::waiting::within;
use crate::error::{Error, ErrorKind};
use crate::wake::lock;

/// The time that one look at the other members may take. Frozen ones would take the time of a handshake.
const LOOK_TIME: Duration = Duration::from_secs(4);
/// The part of it that this machine's node gets. A request to one that was killed is repeated for longer.
const OWN_NODE_TIME: Duration = Duration::from_secs(1);
/// The most nodes that are asked in place of this machine's.
const MAX_INFORMANTS: usize = 4;

impl<Rt: Runtime> Finder<Rt> {
    /// Finds the place that serves a log now, beginning with the `last` one.
    ///
    /// # Errors
    /// It is not found now.
    pub(super) async fn where_now(self: &Arc<Self>, log: LogId, last: Place) -> Result<Place, Error> {
        if last == Place::Here && !self.is_guest_in_cluster() {
            return Ok(last);
        }
        let failures = lock(&self.state).failures;
        let found = self.search(log, &last, patience(failures)).await;
        lock(&self.state).failures = if found.is_ok() { 0 } else { failures.saturating_add(1) };
        // A refusal, as of the token, is left to the client: it meets the same on its own connection.
        found.or_else(|why| if why.is_retryable() && last != Place::Here { Err(why) } else { Ok(last) })
    }

    /// Tells whether the log has left `place`.
    pub(super) fn replaced(self: &Arc<Self>, place: Place) -> Replaced {
        let finder = Arc::clone(self);
        Box::new(move || {
            let (finder, place) = (Arc::clone(&finder), place.clone());
            Box::pin(async move {
                let Some(opened) = finder.chosen.get() else { return false };
                let Ok(found) = finder.search(opened.log, &place, Duration::ZERO).await else { return false };
                let has_moved = found.node() != place.node();
                lock(&finder.state).place = Some(found);
                has_moved
            })
        })
    }

    /// Chooses the log that is at `place` now, for a client that does not report its own. Returns false if it may come later.
    pub(super) async fn learn_log(&self, place: &Place) -> bool {
        if self.chosen.get().is_some() {
            return true;
        }
        let Ok(holding) = self.ask(place.addresses()).await else { return false };
        let Some(log) = holding.log else { return false };
        if self.chosen.set(ServedLog { node: holding.node, log }, &self.wanted.name).is_ok() {
            lock(&self.state).place = Some(holding.place());
        }
        true
    }

    /// The error is that of the `last` place.
    async fn search(self: &Arc<Self>, log: LogId, last: &Place, patience: Duration) -> Result<Place, Error> {
        let (finder, place) = (Arc::clone(self), last.clone());
        let same: Probe<Place> = Box::new(move || Box::pin(Arc::clone(&finder).still_at(log, place.clone())));
        let (finder, place) = (Arc::clone(self), last.clone());
        let other: Probe<Place> =
            Box::new(move || Box::pin(Arc::clone(&finder).moved_from(log, place.clone())));
        let found = first_found(vec![same, other], patience, self.runtime.runtime().timer()).await;
        found.map_err(|errors| errors.into_iter().next().unwrap_or_else(not_found))
    }

    async fn still_at(self: Arc<Self>, log: LogId, last: Place) -> Result<Place, Error> {
        let holding = self.ask(last.addresses()).await?;
        if holding.log == Some(log) {
            return Ok(holding.place());
        }
        if last.node().is_some_and(|node| node != holding.node && node != NodeId::NONE) {
            return Err(address_taken());
        }
        // If it has not moved, it was deleted, which the client learns there.
        Ok(self.moved_from(log, last).await.unwrap_or_else(|_| holding.place()))
    }

    /// The holders of the name. If this machine's node was the `last` one, or does not answer, the members that it knew are asked.
    async fn holders_beyond(&self, last: &Place) -> Result<Vec<MemberInfo>, Error> {
        if *last != Place::Here {
            if !self.is_guest_in_cluster() {
                return self.holders().await;
            }
            let asked = async { self.holders().await.map_err(io::Error::other) };
            if let Ok(holders) = within(&mut self.runtime.runtime().timer(), OWN_NODE_TIME, asked).await {
                return Ok(holders);
            }
        }
        let dir = self.runtime.data_dir()?.to_owned();
        let text = Rt::spawn_blocking(move || ClusterFile::Members.read(&dir)).await?;
        let mut nodes = self.runtime.other_nodes();
        for node in text.lines().filter_map(|line| line.split_once(' ')?.1.parse().ok()) {
            if nodes.len() < MAX_INFORMANTS && !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        self.runtime.ask_others(nodes, Ok(Vec::new()), Some(&self.wanted.name), None).await.map(reachable)
    }

    async fn moved_from(self: Arc<Self>, log: LogId, last: Place) -> Result<Place, Error> {
        let has_log = |holding: &Holding| holding.log == Some(log) || Some(holding.node) == last.node();
        let look = async {
            if last != Place::Here
                && self.runtime.has_storage()
                && self.runtime.has_here(&self.wanted.name).await
                && self.ask(Vec::new()).await.is_ok_and(|here| here.log == Some(log))
            {
                return Ok(Some(Place::Here));
            }
            let mut holders = self.holders_beyond(&last).await.unwrap_or_default();
            holders.retain(|holder| match Some(holder.node) == last.node() {
                true => holder.addresses != last.addresses(),
                false => !lock(&self.state).others.contains(&holder.node),
            });
            let answers = self.ask_all(&holders, has_log).await;
            Ok::<_, io::Error>(
                answers
                    .into_iter()
                    .flat_map(|answer| answer.holding)
                    .find(has_log)
                    .map(|found| found.place()),
            )
        };
        within(&mut self.runtime.runtime().timer(), LOOK_TIME, look)
            .await
            .ok()
            .flatten()
            .ok_or_else(not_found)
    }
}

fn not_found() -> Error {
    Error::new(ErrorKind::Unreachable, "no member of the cluster has the channel now")
}
