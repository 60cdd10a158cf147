//! The nodes that are read: they come, fail and return.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::limits::{BACKOFF_MAX, HANDSHAKE_TIMEOUT};
use netchan_proto::{ChannelName, Holder, Instant, NodeId, Position};

use super::HoldersCore;
use crate::client::GiveUp;
use crate::client::pattern::{ChannelPositions, Logs, PatternCore, PatternOptions, Received};
use crate::error::{Error, ErrorKind};
use crate::event::Event;
use crate::wake::lock;

/// The time for which a node that is unlikely to answer may refuse, and for which it holds up the start of a receiver that follows. More
/// would delay every run in a cluster with a stopped member. It never ends an attempt, since a member may be seconds away.
const PATIENCE: Duration = Duration::from_secs(2);
/// The pause before the follower of a bucket is asked again, which may have taken over.
const FOLLOWER_PAUSE: Duration = Duration::from_secs(1);
/// Failed attempts in a row after which a receiver that does not follow gives a node up, unless it has a time for that.
const ATTEMPTS: u32 = 3;

/// A node as its cluster lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listed {
    /// Its id and its name.
    pub holder: Holder,
    /// Whether it is a member, and has neither failed nor left.
    pub is_running: bool,
    /// Where it was last seen. Empty for the node of this machine.
    pub addresses: Vec<SocketAddr>,
}

impl Listed {
    /// A node with these fields.
    #[must_use]
    pub fn new(holder: Holder, is_running: bool, addresses: Vec<SocketAddr>) -> Listed {
        Listed { holder, is_running, addresses }
    }

    /// Returns true if it will probably answer. Most members without a data directory accept no connection.
    fn is_likely(&self) -> bool {
        self.is_running && self.holder.node().serves_directory()
    }

    /// The time for which a receiver or worker that does not follow makes new attempts at it, unless the program has set one.
    pub(crate) fn patience(&self) -> Duration {
        if self.is_likely() { HANDSHAKE_TIMEOUT } else { PATIENCE }
    }
}

/// Returns true if a receiver or worker ends, because no member has answered yet and the last one has failed with `why`.
pub(crate) fn ends_search(why: &Error, give_up: Option<GiveUp>, waits: bool, now: Instant) -> bool {
    let is_late = give_up.map_or(!waits, |GiveUp { after, since }| now.since(since) >= after);
    // A node may join a cluster later.
    is_late || !(why.is_retryable() || why.kind() == ErrorKind::Unsupported)
}

/// The next record of a node, while it waits to be merged.
#[derive(Debug)]
pub(super) struct Head {
    pub(super) received: Received,
    /// The position at which it comes again.
    pub(super) before: Option<Position>,
    pub(super) arrived: Instant,
}

/// One node, and its receiver.
#[derive(Debug)]
pub(super) struct Part {
    pub(super) listed: Listed,
    /// `None` after it has failed. Its positions are among the saved ones then.
    pub(super) core: Option<Box<PatternCore>>,
    /// When it gets another receiver.
    pub(super) retry_at: Option<Instant>,
    pub(super) head: Option<Head>,
    /// It was known at the start, and this is its first receiver.
    pub(super) is_initial: bool,
    /// Connections that were lost or could not be made, since the last one that worked.
    pub(super) losses: u32,
    is_reported_lost: bool,
    /// It has been the follower of a bucket, without logs or cursors of its own.
    was_follower: bool,
    /// The kind of the error with which it has failed last. Repeats are not reported.
    failed_with: Option<ErrorKind>,
}

impl Part {
    pub(super) fn new(listed: Listed, core: Box<PatternCore>, is_initial: bool) -> Part {
        let core = Some(core);
        Part {
            listed,
            core,
            retry_at: None,
            head: None,
            is_initial,
            losses: 0,
            is_reported_lost: false,
            was_follower: false,
            failed_with: None,
        }
    }

    pub(super) fn node(&self) -> NodeId {
        self.listed.holder.node()
    }

    pub(super) fn is_connected(&self) -> bool {
        self.core.as_ref().is_some_and(|core| core.is_connected())
    }

    /// Whether records may be missed without this node.
    pub(super) fn matters(&self) -> bool {
        self.core.as_ref().is_some_and(|core| match !self.node().serves_directory() || self.was_follower {
            true => core.logs().next().is_some(),
            false => !core.has_no_channels(),
        })
    }

    pub(super) fn position(&self, channel: &ChannelName) -> Option<Position> {
        let head = self.head.as_ref().filter(|head| head.received.channel == *channel);
        head.and_then(|head| head.before).or_else(|| self.core.as_ref()?.position(channel))
    }

    pub(super) fn add_positions(&self, positions: &mut ChannelPositions) {
        let own = self.core.as_ref().map(|core| core.positions()).unwrap_or_default();
        let head = self.head.as_ref().and_then(|head| Some((&head.received.channel, head.before.as_ref()?)));
        for (channel, position) in own.iter().chain(head) {
            positions.set_on(Some(self.listed.holder.clone()), channel.clone(), *position);
        }
        own.places().for_each(|(node, place)| positions.set_place(node, Some(place)));
    }
}

impl HoldersCore {
    /// Sets the nodes of the cluster, with those that have failed or left. `unanswered` says why no member could be asked.
    pub fn set_nodes(&mut self, nodes: &[Listed], unanswered: Option<Error>, now: Instant) {
        self.now = now;
        let is_first = self.began.is_none();
        if is_first {
            if let Some(why) = unanswered {
                return self.on_unanswered(why, now);
            }
            let node = nodes.first().map_or(NodeId::NONE, |listed| listed.holder.node());
            self.events.forward(Event::Connected { node });
        }
        for listed in nodes {
            match self.parts.iter_mut().find(|part| part.node() == listed.holder.node()) {
                Some(part) if part.listed == *listed => {}
                Some(part) => {
                    part.listed = listed.clone();
                    part.core.iter_mut().filter(|_| listed.is_running).for_each(|core| core.retry_now());
                }
                None if self.is_closing && !is_first => {}
                None => self.parts.push(Part::new(listed.clone(), self.core_for(listed), is_first)),
            }
        }
        self.began.get_or_insert(now);
        self.find_retired(nodes);
        for index in (0..self.parts.len()).rev() {
            let part = &self.parts[index];
            if !self.is_closing
                && !self.is_to_forget(part.node())
                && !part.is_connected()
                && nodes.iter().all(|listed| listed.holder.node() != part.node())
            {
                self.drop_receiver(index, now);
                self.parts.remove(index);
            }
        }
        if let Some(since) = self.unanswered.take() {
            self.machines().for_each(|(_, core)| core.set_waiting_since(since));
        }
        if is_first && self.is_closing {
            self.report_unlisted();
        }
        self.forget_deleted_logs();
        self.forget_places(nodes);
        self.tend(now);
    }

    /// No member has ever answered.
    fn on_unanswered(&mut self, why: Error, now: Instant) {
        if ends_search(&why, self.options.give_up, !self.is_closing, now) {
            self.failure.get_or_insert(why);
        } else if self.unanswered.is_none() {
            self.events.push(Event::Lost { why, retry_in: Duration::ZERO });
        }
        self.unanswered.get_or_insert(now);
    }

    pub(super) fn core_for(&self, listed: &Listed) -> Box<PatternCore> {
        let default = self.is_closing.then(|| listed.patience());
        let after = self
            .options
            .give_up
            .map(|give_up| give_up.after)
            .filter(|_| listed.holder.node().serves_directory());
        let give_up = after.or(default).map(|after| GiveUp { after, since: self.now });
        let options = PatternOptions { give_up, ..self.options.clone() };
        let (holder, logs) = (listed.holder.clone(), Arc::clone(&self.logs));
        let is_of_first_run = !self.resumes && self.began.is_none();
        let mut core = PatternCore::of_holder(&self.node, options, holder, logs, is_of_first_run);
        if after.is_none() {
            core.finish_attempts();
        }
        let saved = &lock(&self.logs).saved;
        let saved = Some(saved).filter(|saved| self.resumes || !saved.is_of_first_run());
        Box::new(
            core.trailing(self.trailing_cursor.clone()).resuming(saved).reporting(self.reports_deletions),
        )
    }

    /// Acts on what has happened to the connections.
    pub(super) fn tend(&mut self, now: Instant) {
        self.now = now;
        for index in 0..self.parts.len() {
            self.take_events(index, now);
            if !self.is_closing && self.parts[index].retry_at.take_if(|at| *at <= now).is_some() {
                self.parts[index].core = Some(self.core_for(&self.parts[index].listed));
            }
        }
        self.use_spares(now);
        self.find_start();
        let Some(start) = self.start else { return };
        for part in &mut self.parts {
            let start = if part.is_initial { start } else { self.options.later_start() };
            part.core.iter_mut().for_each(|core| core.release(start, now));
        }
    }

    fn take_events(&mut self, index: usize, now: Instant) {
        let part = &mut self.parts[index];
        let mut lost = None;
        while let Some(event) = part.core.as_mut().and_then(|core| core.poll_event()) {
            match event {
                Event::Lost { why, .. } => (part.losses, lost) = (part.losses.saturating_add(1), Some(why)),
                Event::Connected { .. } | Event::GoingAway { .. } => {}
                Event::Unavailable { channel, why } => {
                    self.events.forward(Event::Unavailable { channel, why: why.of(&part.listed.holder) });
                }
                event => {
                    self.may_have_matched = true;
                    self.events.forward(event);
                }
            }
        }
        if part.core.as_ref().is_some_and(|core| core.is_at_follower()) {
            part.was_follower = true;
            match lost.filter(|_| self.is_closing) {
                // It may have been replaced while its logs were read.
                Some(why) => self.on_failed(index, why, now),
                None if self.is_closing => return,
                None => self.drop_receiver(index, now),
            }
            self.parts[index].retry_at = Some(now.plus(FOLLOWER_PAUSE));
        } else if part.is_connected() {
            part.losses = 0;
            part.failed_with.take_if(|kind| *kind == ErrorKind::Unreachable);
            if std::mem::take(&mut part.is_reported_lost) {
                self.events.push(Event::HolderBack { holder: part.listed.holder.clone() });
            }
        } else if let Some(why) = lost.filter(|_| part.core.as_ref().is_some_and(|core| !core.has_ended())) {
            let is_patient = !self.is_closing || (self.options.give_up.is_some() && part.matters());
            if !is_patient && part.losses >= ATTEMPTS {
                self.on_failed(index, why, now);
            } else if is_patient && part.matters() && !std::mem::replace(&mut part.is_reported_lost, true) {
                self.events.push(Event::HolderLost { holder: part.listed.holder.clone(), why });
            }
        } else if self.is_known_down(&self.parts[index]) {
            let part = &mut self.parts[index];
            part.is_reported_lost = true;
            let why = Error::new(ErrorKind::Unreachable, "it has failed or left");
            self.events.push(Event::HolderLost { holder: part.listed.holder.clone(), why });
        }
    }

    /// Returns true if a stopped node is to be reported although no attempt has failed. One at a machine that is off takes long.
    fn is_known_down(&self, part: &Part) -> bool {
        !self.is_closing
            && !part.listed.is_running
            && !part.is_reported_lost
            && part.matters()
            && !self.waits_for(part)
            && !self.is_to_forget(part.node())
    }

    /// The receiver of a node has ended with an error. The others go on.
    pub(super) fn on_failed(&mut self, index: usize, error: Error, now: Instant) {
        let part = &mut self.parts[index];
        let error = error.of(&part.listed.holder);
        if error.kind() == ErrorKind::CursorTaken {
            self.failure.get_or_insert(error);
        } else if (part.matters() || error.kind() == ErrorKind::Auth)
            && part.failed_with.replace(error.kind()) != Some(error.kind())
        {
            self.may_have_matched = true;
            self.errors.push_back(error);
        }
        self.drop_receiver(index, now);
    }

    /// Drops the receiver of a node, and keeps its positions for whichever node announces its logs next.
    pub(super) fn drop_receiver(&mut self, index: usize, now: Instant) {
        let part = &mut self.parts[index];
        let node = part.node();
        if part
            .core
            .as_mut()
            .is_some_and(|core| core.stays_connected() && !core.is_committed(&core.positions()))
        {
            self.uncommitted.insert(node);
        }
        let mut logs = lock(&self.logs);
        part.add_positions(&mut logs.saved);
        (part.core, part.head, part.is_initial) = (None, None, false);
        part.retry_at = Some(now.plus(BACKOFF_MAX));
        logs.read_at.retain(|_, at| *at != node);
        for part in self.parts.iter_mut() {
            if logs.spares.contains(&(node, part.node())) {
                part.core.iter_mut().for_each(|core| core.list_again(now));
            }
        }
        logs.spares.retain(|(first, second)| *first != node && *second != node);
    }

    /// Hands the logs of a node that is lost to another one that serves them too.
    fn use_spares(&mut self, now: Instant) {
        let index_of = |node| self.parts.iter().position(|part| part.node() == node);
        let lost = lock(&self.logs).spares.iter().find_map(|&(first, second)| {
            let (first, second) = (index_of(first)?, index_of(second)?);
            (self.parts[first].losses > 0 && self.parts[second].is_connected()).then_some(first)
        });
        if let Some(index) = lost.filter(|_| !self.is_closing) {
            self.drop_receiver(index, now);
        }
    }

    /// If the cursor was used on any node, or may have been, a log without it is new.
    fn find_start(&mut self) {
        if self.start.is_some() || self.began.is_none() {
            return;
        }
        let had_cursor = |part: &Part| part.core.as_ref()?.had_cursor();
        let unknown = || self.parts.iter().filter(|part| had_cursor(part).is_none());
        let was_used = self.parts.iter().any(|part| had_cursor(part) == Some(true));
        if was_used || !unknown().any(|part| self.waits_for(part)) {
            let is_unsure = unknown().any(|part| part.node().serves_directory() && !part.was_follower);
            self.start =
                Some(if was_used || is_unsure { self.options.later_start() } else { self.options.start });
        }
    }

    /// Whether the start waits for the outcome of the first attempt at this node.
    pub(super) fn waits_for(&self, part: &Part) -> bool {
        // A receiver that does not follow cannot end before that outcome, so it gains nothing by guessing the start or the order.
        let is_needed = self.is_closing || part.is_connected() || part.listed.is_likely();
        part.is_initial
            && (is_needed || self.patience_ends().is_some_and(|at| self.now < at))
            && part.core.as_ref().is_some_and(|core| !core.is_settled())
    }

    pub(super) fn patience_ends(&self) -> Option<Instant> {
        self.began.map(|began| began.plus(PATIENCE))
    }

    /// Drops the places of the nodes that are gone and have left no position, since short-lived nodes would add up.
    fn forget_places(&mut self, nodes: &[Listed]) {
        let saved = &mut lock(&self.logs).saved;
        let holders =
            saved.entries().filter_map(|(holder, ..)| holder).chain(nodes.iter().map(|it| &it.holder));
        let retired = self.to_forget.keys().map(|(_, node)| *node);
        let known: BTreeSet<NodeId> = holders.map(Holder::node).chain(retired).collect();
        saved.retain_places(|node| known.contains(&node));
    }

    fn forget_deleted_logs(&mut self) {
        let Logs { read_at, .. } = &mut *lock(&self.logs);
        if read_at.len() > self.sweep_at {
            read_at.clear();
            for part in &self.parts {
                read_at.extend(part.core.iter().flat_map(|core| core.logs()).map(|log| (log, part.node())));
            }
            self.sweep_at = 2 * read_at.len();
        }
    }

    /// An error for each node with a saved position that the cluster does not list.
    fn report_unlisted(&mut self) {
        let mut seen: Vec<NodeId> =
            self.parts.iter().map(Part::node).chain(self.to_forget.keys().map(|(_, node)| *node)).collect();
        for (holder, channel, _) in lock(&self.logs).saved.entries() {
            if let Some(holder) =
                holder.filter(|holder| !holder.node().is_temporary() && !seen.contains(&holder.node()))
            {
                seen.push(holder.node());
                self.may_have_matched = true;
                let text = format!(
                    "{holder}: a position in its channel {channel} is saved, but it is not in the cluster; its id is {}",
                    holder.node()
                );
                self.errors.push_back(Error::new(ErrorKind::Unreachable, text));
            }
        }
    }
}
