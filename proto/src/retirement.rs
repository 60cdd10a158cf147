//! The records that say which nodes have ended for good (spec/30-fleets.md). This is no public API.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use crate::limits::MAX_MEMBERS;
use crate::{ChannelName, LogId, NodeId, Offset, Timestamp};

/// The name of the channel that has them.
pub const CHANNEL: &str = "netchan.retired";

/// The channel that has them.
#[must_use]
pub fn channel() -> ChannelName {
    ChannelName::new(CHANNEL).expect("the name is valid")
}

/// One such record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    pub node: NodeId,
    pub state: State,
}

/// The state that a notice gives its node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// It has retired with these logs, `at` so many milliseconds since 1970 by its own clock.
    Retired { at: u64, logs: Arc<[LastRecords]> },
    /// It has vanished, and the ends of its logs are unknown.
    Gone,
    /// It runs again, as a member with this epoch.
    Back { epoch: u64 },
}

/// The offsets that a log had when its node retired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastRecords {
    pub log: LogId,
    pub first: Offset,
    pub end: Offset,
    pub channel: ChannelName,
}

impl Notice {
    /// Returns `None` for any other record, which may be one of a later version.
    #[must_use]
    pub fn parse(payload: &[u8]) -> Option<Notice> {
        let mut lines = str::from_utf8(payload).ok()?.split('\n');
        let (node, state) = match lines.next()?.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["retired1", node, at] => {
                let logs = lines.map(LastRecords::parse).collect::<Option<_>>()?;
                (node, State::Retired { at: at.parse().ok()?, logs })
            }
            ["gone1", node] => (node, State::Gone),
            ["back1", node, epoch] => (node, State::Back { epoch: epoch.parse().ok()? }),
            _ => return None,
        };
        Some(Notice { node: node.parse().ok()?, state })
    }
}

impl LastRecords {
    fn parse(line: &str) -> Option<LastRecords> {
        let mut words = line.splitn(4, ' ');
        Some(LastRecords {
            log: words.next()?.parse().ok()?,
            first: Offset(words.next()?.parse().ok()?),
            end: Offset(words.next()?.parse().ok()?),
            channel: ChannelName::new(words.next()?).ok()?,
        })
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.state {
            State::Retired { at, logs } => {
                write!(f, "retired1 {} {at}", self.node)?;
                logs.iter()
                    .try_for_each(|it| write!(f, "\n{} {} {} {}", it.log, it.first.0, it.end.0, it.channel))
            }
            State::Gone => write!(f, "gone1 {}", self.node),
            State::Back { epoch } => write!(f, "back1 {} {epoch}", self.node),
        }
    }
}

/// The states of the last [`MAX_MEMBERS`] nodes that had a notice.
#[derive(Clone, Debug, Default)]
pub struct Retirements {
    nodes: BTreeMap<NodeId, Stored>,
    /// The same nodes, by the time of their notices.
    by_age: BTreeSet<(Timestamp, NodeId)>,
}

/// The notice that holds for a node. Each node that keeps a copy gives it a time of its own.
#[derive(Clone, Debug)]
struct Stored {
    state: State,
    first: Timestamp,
    last: Timestamp,
}

impl Retirements {
    /// Applies a notice that was stored at `time`.
    pub fn apply(&mut self, Notice { node, state }: Notice, time: Timestamp) {
        let mut first = time;
        if let Some(known) = self.nodes.get_mut(&node) {
            if known.state == state {
                known.first = known.first.min(time);
                first = known.first;
            }
            let says_less = match (&known.state, &state) {
                (State::Retired { .. }, State::Gone) => true,
                (State::Retired { at, .. }, State::Back { epoch }) => epoch <= at,
                _ => false,
            };
            if says_less || time < known.last {
                return;
            }
            self.by_age.remove(&(known.last, node));
        }
        self.nodes.insert(node, Stored { state, first, last: time });
        self.by_age.insert((time, node));
        if self.nodes.len() > MAX_MEMBERS
            && let Some((_, oldest)) = self.by_age.pop_first()
        {
            self.nodes.remove(&oldest);
        }
    }

    /// The state of a node that has ever retired.
    #[must_use]
    pub fn get(&self, node: NodeId) -> Option<&State> {
        self.nodes.get(&node).map(|stored| &stored.state)
    }

    /// The states of all such nodes.
    pub fn states(&self) -> impl Iterator<Item = &State> {
        self.nodes.values().map(|stored| &stored.state)
    }

    /// The time of the first copy of a node's notice.
    #[must_use]
    pub fn since(&self, node: NodeId) -> Option<Timestamp> {
        self.nodes.get(&node).map(|stored| stored.first)
    }

    /// The nodes whose notices have no copy from `time` or before.
    pub fn after(&self, time: Timestamp) -> impl Iterator<Item = NodeId> {
        let later = self.by_age.range((time, NodeId::NONE)..).map(|(_, node)| *node);
        later.filter(move |node| self.since(*node) > Some(time))
    }

    /// The time of the last copy of any notice.
    #[must_use]
    pub fn newest(&self) -> Option<Timestamp> {
        self.by_age.last().map(|(time, _)| *time)
    }

    /// Returns true if the node has retired or is gone, and has not come back.
    #[must_use]
    pub fn has_ended(&self, node: NodeId) -> bool {
        matches!(self.get(node), Some(State::Retired { .. } | State::Gone))
    }

    /// Returns true if a running member with this epoch was started after its notice, and so needs [`State::Back`].
    #[must_use]
    pub fn is_outdated(&self, node: NodeId, epoch: u64) -> bool {
        match self.get(node) {
            Some(State::Retired { at, .. }) => epoch > *at,
            state => state == Some(&State::Gone),
        }
    }
}
