//! Finds a channel that was given by its name alone, wherever it is: on this machine, or else on a member of the cluster.
//!
//! ```text
//!                 Connect                      Watch: the channel is elsewhere
//!   no place ------------------> waiting at a place ------------------+
//!       ^                            |                                |
//!       +----------------------------|--------------------------------+
//!                                    | the client opens a log
//!                                    v
//!                             keeping to that log <---+  Connect after a loss, or Successor during
//!                                    +----------------+  a silence: the same log, wherever it is now
//! ```
//!
//! A [`Locator`] is what one client remembers. Each search is a state machine that takes responses, the time and [`Facts`] about this
//! machine through an [`Exchange`]. It asks questions, waits until a time, or ends with the place to connect to or with an error.
//!
//! | file | decides |
//! |---|---|
//! | `exchange`, `facts`, `shared` | how long a question may take, and what is known without asking |
//! | `listing`, `holders` | who is asked for the members, and when all holders of a name have answered |
//! | `completion` | who is asked for the nodes that one list lacks |
//! | `inquiry`, `race` | what a holder is asked, and in which order candidates are tried |
//! | `search` | when to look again, and when a channel is missing |
//! | `choice`, `first` | the holder at which a client begins |
//! | `moves` | where an opened log is now |
//! | `connect`, `watch` | what happens before each connection, and beside it |
//! | `vacancy`, `located` | the member for a sender, and the answer to [`Node::locate`](crate::Node::locate) |
//! | `census` | the nodes to which a client of all holders connects |

mod census;
mod choice;
mod completion;
mod connect;
mod exchange;
mod facts;
mod first;
mod holders;
mod inquiry;
mod listing;
mod located;
mod moves;
mod race;
mod search;
mod shared;
#[cfg(test)]
mod tests;
mod vacancy;
mod watch;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::task::Poll;
use std::time::Duration;

use netchan_proto::wire::MemberInfo;
use netchan_proto::{ChannelName, CursorName, LogId, NodeId};

pub(crate) use self::census::Census;
use self::choice::Holding;
use self::choice::Place;
pub(crate) use self::completion::Completion;
pub(crate) use self::connect::{Connect, Way};
pub(crate) use self::exchange::{DIAL_TIME, Exchange, Peer, Question, Reached, Response, Step, Task};
pub(crate) use self::facts::{Facts, Files};
use self::holders::ANSWER_TIME;
pub(crate) use self::holders::Holders;
use self::inquiry::Inquiry;
pub(crate) use self::listing::Listing;
pub(crate) use self::located::Locate;
pub use self::located::Located;
pub(crate) use self::moves::Successor;
pub(crate) use self::race::{Race, patience};
pub(crate) use self::shared::Shared;
pub(crate) use self::vacancy::{Chosen, SameMember, Vacancy, may_be_on};
use self::watch::Watch;
use crate::client::chosen_log::{ChosenLog, ServedLog};
use crate::error::{Error, ErrorKind};
use crate::event::Events;
use crate::target::Remote;

/// How long a client that does not wait for its channel looks for it among near members. Less would miss an answer whose datagram had to
/// be sent again, and more would delay each report of a missing channel.
const PATIENCE: Duration = Duration::from_millis(400);
/// The same if the nodes of the local network have to be found first, which answer a query within about two seconds.
const LAN_PATIENCE: Duration = Duration::from_secs(3);

/// The channel that a client wants.
#[derive(Debug)]
pub(crate) struct ByName {
    pub(crate) name: ChannelName,
    pub(crate) if_missing: IfMissing,
    /// The client receives the channel's partitions by a pattern, and so reports no log.
    pub(crate) is_pattern: bool,
    /// The client is a sender, which creates a channel that it takes for missing.
    pub(crate) may_create: bool,
    /// It looks on other members before it waits here: a node also stores the cursors of channels that it does not have yet.
    pub(crate) looks_first: bool,
    /// The log of its position.
    pub(crate) log: Option<LogId>,
    /// Its cursor or group.
    pub(crate) cursor: Option<CursorName>,
    /// Gets [`Event::OtherHolder`](crate::Event::OtherHolder).
    pub(crate) events: Option<Events>,
}

impl ByName {
    /// For a client that looks once, and has neither a position nor a cursor.
    pub(crate) fn new(name: ChannelName) -> ByName {
        ByName {
            name,
            if_missing: IfMissing::Waits,
            is_pattern: false,
            may_create: false,
            looks_first: true,
            log: None,
            cursor: None,
            events: None,
        }
    }

    fn searches(&self) -> bool {
        self.if_missing == IfMissing::Searches
    }

    /// Returns true if the client begins to wait here at once, and looks further meanwhile.
    fn begins_here(&self) -> bool {
        self.searches() && !self.looks_first
    }
}

/// A client's behaviour if no node has its channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IfMissing {
    /// It ends with an error.
    Fails,
    /// It waits for the channel too, but ends if the cluster cannot be asked at its start.
    Waits,
    /// It looks for the channel until a node has it.
    Searches,
}

/// The state that one client keeps from one search to the next.
#[derive(Debug)]
pub(crate) struct Locator {
    wanted: ByName,
    chosen: ChosenLog,
    /// The place where the client begins, if it has no choice.
    start: Option<Place>,
    /// Where the last connection led.
    place: Option<Place>,
    /// The holders that were found while the client waited elsewhere.
    found: Vec<MemberInfo>,
    /// Members that were reported to have another log. A search for the client's own leaves them out.
    others: BTreeSet<NodeId>,
    /// Searches in a row that have not found its log.
    failures: u32,
    /// How long its last attempt to connect could look for a first holder.
    patience: Option<Duration>,
}

impl Locator {
    pub(crate) fn new(wanted: ByName, chosen: &ChosenLog) -> Locator {
        Locator {
            wanted,
            chosen: chosen.clone(),
            start: None,
            place: None,
            found: Vec::new(),
            others: BTreeSet::new(),
            failures: 0,
            patience: None,
        }
    }

    /// For a client that begins at a member's IP address, or without one on this machine, and then follows the log that it finds
    /// there. `None` for a host's name: members know each other only by addresses.
    pub(crate) fn starting_at(
        remote: Option<&Remote>,
        name: ChannelName,
        chosen: &ChosenLog,
    ) -> Option<Locator> {
        let start = Some(match remote {
            Some(Remote { host, port }) => Place::Member {
                addresses: vec![SocketAddr::new(host.parse().ok()?, *port)],
                node: NodeId::NONE,
            },
            None => Place::Here,
        });
        Some(Locator { start, ..Locator::new(ByName::new(name), chosen) })
    }

    /// Tells whether a member can take over from the place where the client begins. If not, the client needs no locator.
    pub(crate) fn poll_may_move(&self, cx: &mut Step<'_>) -> Poll<bool> {
        if self.start != Some(Place::Here) {
            return cx.read_files().map(|()| cx.is_in_cluster());
        }
        cx.read_files_as_guest().map(|()| cx.is_guest_in_cluster())
    }

    fn first_patience(&self, facts: &Facts) -> Duration {
        match self.wanted.begins_here() {
            true => Duration::ZERO,
            false if facts.has_lan => LAN_PATIENCE,
            false => PATIENCE,
        }
    }

    /// The cursor matters only until a log is chosen, so later inquiries save that request.
    fn cursor(&self) -> Option<CursorName> {
        self.wanted.cursor.clone().filter(|_| self.chosen.get().is_none())
    }

    fn inquiry(&self, peer: Peer) -> Inquiry {
        Inquiry::new(peer, self.wanted.name.clone(), self.cursor())
    }

    /// From now on the client's connections lead to this log.
    fn keep_to(&mut self, holding: &Holding) -> Result<(), Error> {
        let served = ServedLog { node: holding.node, log: holding.log.unwrap_or(LogId::NONE) };
        self.chosen.set(served, &self.wanted.name)?;
        self.place = Some(holding.place());
        Ok(())
    }

    /// Chooses the log in an answer, for a client that does not report its own. Returns false if that log may come later.
    fn learn(&mut self, answer: Result<Holding, Error>) -> bool {
        let Some(holding) = answer.ok().filter(|holding| holding.log.is_some()) else { return false };
        // This fails only if another log was chosen meanwhile, and then that one stays.
        let _ = self.keep_to(&holding);
        true
    }

    fn no_holder(&self, cx: &Step<'_>) -> Error {
        let text = match cx.is_in_cluster() {
            true => "no member of the cluster has this channel",
            false => "there is no such channel, and this node knows no cluster",
        };
        Error::new(ErrorKind::NoChannel, text).of(&self.wanted.name)
    }
}

/// The members that can be connected to, by ascending id. A node on this machine that replied has no address: whether it has the
/// channel is known before.
fn reachable(mut members: Vec<MemberInfo>) -> Vec<MemberInfo> {
    members.retain(|member| member.state.is_running() && !member.addresses.is_empty());
    members
}
