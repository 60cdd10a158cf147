//! A receiver by pattern over all nodes of a cluster (spec/25-holders.md).
//!
//! Each node has a [`PatternCore`] and a connection of its own. This module owns which nodes are read, where reading begins on each, and
//! whose record comes next.
//!
//! | file | owns |
//! |---|---|
//! | `nodes` | nodes that come, fail and return |
//! | `records` | the turns of the nodes, and merging by time |
//! | `commits` | cursors on several nodes |
//! | `retired` | nodes that have ended for good |

mod commits;
mod nodes;
mod records;
mod retired;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::Waker;

use netchan_proto::{ChannelName, CursorName, Holder, Instant, NodeId, Pattern, Position, Start, Timestamp};

use self::commits::Commit;
pub use self::nodes::Listed;
use self::nodes::Part;
pub(crate) use self::nodes::ends_search;
use self::retired::Ended;
use crate::client::pattern::{ChannelPositions, Logs, PatternCore, PatternOptions};
use crate::core::node::NodeCore;
use crate::error::Error;
use crate::event::{Event, Events, Source};
use crate::machine::Machine;
use crate::sync::Mutex;
use crate::wake::lock;

/// A receiver of all holders, without a runtime.
///
/// Its driver tells it [the nodes of the cluster](Self::set_nodes) again and again, connects each of its [`machines`](Self::machines) to
/// their node, and asks for the [`next`](Self::next) record after anything has happened, and at the [`deadline`](Self::deadline).
#[derive(Debug)]
pub struct HoldersCore {
    node: NodeCore,
    options: PatternOptions,
    trailing_cursor: Option<CursorName>,
    reports_deletions: bool,
    /// It continues at the positions of an earlier run.
    resumes: bool,
    /// Nodes that have retired and stopped, and whose notices are not handled yet, in the order of those.
    to_forget: BTreeMap<(Timestamp, NodeId), Ended>,
    events: Events,
    logs: Arc<Mutex<Logs>>,
    /// The size of the table of logs at which deleted ones are removed.
    sweep_at: usize,
    parts: Vec<Part>,
    /// The part whose turn it is, and the records that it has given in it.
    turn: usize,
    given_in_turn: usize,
    /// When the nodes were first told.
    began: Option<Instant>,
    /// When the cluster was first asked in vain, before that.
    unanswered: Option<Instant>,
    /// Where reading begins on the nodes that were known at first. `None` until their cursors are known.
    start: Option<Start>,
    /// It ends with the records that exist, and so does not wait for nodes.
    is_closing: bool,
    /// A channel has matched, or a node could not be asked.
    may_have_matched: bool,
    has_ended: bool,
    /// To be given out before anything else.
    errors: VecDeque<Error>,
    /// The error that ends it, after those.
    failure: Option<Error>,
    commit: Option<Commit>,
    /// Nodes that are not read any more, and whose cursors may be behind.
    uncommitted: BTreeSet<NodeId>,
    merge_deadline: Option<Instant>,
    /// The time of the last call that had one.
    now: Instant,
}

impl HoldersCore {
    /// A receiver that connects as `node`. It knows no other node yet.
    pub fn new(node: &NodeCore, mut options: PatternOptions) -> HoldersCore {
        let saved = options.resume.take().filter(|_| options.cursor.is_none());
        if let Some(saved) = &saved {
            let is_first_run = saved.is_of_first_run() && options.start != Start::ZERO;
            options.start = if is_first_run { Start::Earliest } else { Start::ZERO };
        }
        HoldersCore {
            node: node.clone(),
            trailing_cursor: None,
            reports_deletions: false,
            resumes: saved.is_some(),
            to_forget: BTreeMap::new(),
            events: Events::new(&options.pattern, Source::Receiver),
            logs: Arc::new(Mutex::new(Logs::new(saved.unwrap_or_default()))),
            sweep_at: 0,
            parts: Vec::new(),
            turn: 0,
            given_in_turn: 0,
            began: None,
            unanswered: None,
            start: options.cursor.is_none().then_some(options.start),
            is_closing: !options.follow,
            may_have_matched: false,
            has_ended: false,
            errors: VecDeque::new(),
            failure: None,
            commit: None,
            uncommitted: BTreeSet::new(),
            merge_deadline: None,
            now: Instant(0),
            options,
        }
    }

    /// Sets the cursor that commits move, and that does not decide where reading begins.
    pub(crate) fn trailing(self, trailing_cursor: Option<CursorName>) -> HoldersCore {
        HoldersCore { trailing_cursor, ..self }
    }

    /// Has it also report the deletions that have lost nothing, if `reports_deletions` is true.
    pub(crate) fn reporting(self, reports_deletions: bool) -> HoldersCore {
        HoldersCore { reports_deletions, ..self }
    }

    /// See [`PatternCore::confirm_report`].
    pub(crate) fn confirm_report(&mut self, now: Instant) {
        // A node whose record waits to be merged has given out no report since.
        let parts = self.parts.iter_mut().filter(|part| part.head.is_none());
        parts.filter_map(|part| part.core.as_mut()).for_each(|core| core.confirm_report(now));
    }

    /// The machines to drive, each with its node. Close the byte stream of one that is no longer among them.
    pub fn machines(&mut self) -> impl Iterator<Item = (NodeId, &mut PatternCore)> {
        self.parts.iter_mut().filter_map(|part| Some((part.listed.holder.node(), part.core.as_deref_mut()?)))
    }

    /// Handles frames, as far as credit reaches. Not needed while [`next`](Self::next) is called.
    pub fn work(&mut self, now: Instant, waker: &Waker) {
        self.machines().for_each(|(_, core)| core.work(now, waker));
        self.tend(now);
    }

    /// When to call [`next`](Self::next) or [`work`](Self::work). The machines have deadlines of their own.
    pub fn deadline(&self) -> Option<Instant> {
        let own =
            [self.merge_deadline, self.patience_ends(), self.commit.as_ref().map(|commit| commit.until)];
        let retries = self.parts.iter().map(|part| part.retry_at);
        own.into_iter().chain(retries).flatten().filter(|at| *at > self.now).min()
    }

    /// The position after the last record given out, for each log in which this receiver has begun, or the one that it resumes.
    pub fn positions(&self) -> ChannelPositions {
        let mut positions = lock(&self.logs).saved.clone();
        self.parts.iter().for_each(|part| part.add_positions(&mut positions));
        positions
    }

    /// The position in the channel of one node.
    pub fn position(&self, holder: &Holder, channel: &ChannelName) -> Option<Position> {
        let part = self.parts.iter().find(|part| part.node() == holder.node());
        let position = part.and_then(|part| part.position(channel));
        position.or_else(|| lock(&self.logs).saved.get_on(Some(holder), channel))
    }

    /// Continues from `start` in all logs, also after the end or an error.
    pub fn seek(&mut self, start: Start, now: Instant) {
        lock(&self.logs).forget_all();
        (self.options.start, self.start) = (start, Some(start));
        (self.is_closing, self.has_ended, self.failure) = (!self.options.follow, false, None);
        self.errors.retain(Error::is_deletion_report);
        for index in 0..self.parts.len() {
            let mut core =
                self.parts[index].core.take().unwrap_or_else(|| self.core_for(&self.parts[index].listed));
            core.seek(start, now);
            self.parts[index] = Part::new(self.parts[index].listed.clone(), core, true);
        }
    }

    /// The name or the pattern.
    pub fn pattern(&self) -> &Pattern {
        &self.options.pattern
    }

    /// The oldest event that was not taken yet.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.try_next()
    }

    /// Whether the outcome of the first attempt is known, for the cluster and for each node that is waited for.
    pub fn is_settled(&self) -> bool {
        match self.began {
            // A node that answers later is read from when the wait began.
            Some(_) if self.patience_ends() <= Some(self.now) => {
                !self.parts.iter().any(|part| part.is_connected() && self.waits_for(part))
            }
            Some(_) => !self.parts.iter().any(|part| self.waits_for(part)),
            None => self.unanswered.is_some(),
        }
    }

    /// Ends the receiver with an error. Returns false if it is over already.
    pub(crate) fn end(&mut self, why: Error) -> bool {
        if self.is_over() {
            return false;
        }
        self.unanswered.get_or_insert(self.now);
        self.failure = Some(why);
        true
    }

    /// Returns true if it has ended, or only has errors left to give out.
    pub(crate) fn is_over(&self) -> bool {
        self.has_ended || self.failure.is_some()
    }

    /// Whether [`next`](Self::next) has given the end, or the error that ended it.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }
}
