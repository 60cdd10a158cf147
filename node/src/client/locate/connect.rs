//! Decides where a client's next connection leads.
//!
//! ```text
//!   Start --it has opened a log-------> Moving ----+
//!     |  \--it was given its place----> Starting --+--> Arriving --> connect
//!     \--otherwise--------------------> First -----+        \--a pattern--> Learning --> connect
//! ```

use std::io;
use std::task::{Poll, ready};
use std::time::Duration;

use netchan_proto::NodeId;

use super::first::FirstPlace;
use super::inquiry::Inquiry;
use super::moves::Move;
use super::search::Bound;
use super::{IfMissing, Locator, PATIENCE, Peer, Place, Step, Task, Watch, patience};
use crate::client::chosen_log::Expected;
use crate::machine::DisconnectReason;

/// How long a node without channels of its own looks for one before it says again that there is none yet. It has nowhere else to wait, so
/// less would only repeat the message, and let the back-off delay the search.
const LONG_PATIENCE: Duration = Duration::from_secs(60);

/// The next connection of a client.
#[derive(Debug)]
pub(crate) struct Way {
    pub(crate) place: Place,
    /// Another node may take over from that place, so a silence there is a reason to look for a [`Successor`](super::Successor).
    pub(crate) may_move: bool,
    /// Runs while the connection lasts.
    pub(crate) watch: Watch,
}

#[derive(Debug, Default)]
pub(crate) struct Connect(State);

#[derive(Debug, Default)]
enum State {
    #[default]
    Start,
    Moving(Move),
    Starting(Place, Box<Inquiry>),
    First(Box<FirstPlace>),
    Arriving(Place),
    Learning(Place, Box<Inquiry>),
}

impl Connect {
    pub(crate) fn poll(
        &mut self,
        cx: &mut Step<'_>,
        locator: &mut Locator,
    ) -> Poll<Result<Way, DisconnectReason>> {
        loop {
            self.0 = match &mut self.0 {
                State::Start => {
                    ready!(cx.read_files_as_guest());
                    State::begin(cx, locator)
                }
                State::Moving(search) => {
                    let found = ready!(search.poll(cx, locator));
                    locator.failures = if found.is_ok() { 0 } else { locator.failures.saturating_add(1) };
                    State::Arriving(match found {
                        Ok(place) => place,
                        Err(why) if why.is_retryable() && search.last != Place::Here => {
                            return Poll::Ready(Err(io::Error::other(why).into()));
                        }
                        // A refusal, as of the token, is left to the client: it meets the same on its own connection.
                        Err(_) => search.last.clone(),
                    })
                }
                State::Starting(start, inquiry) => {
                    // The answer also tells the node's id, by which a stranger at its address is noticed later.
                    let learned = locator.learn(ready!(inquiry.poll(cx))).then(|| locator.place.clone());
                    State::Arriving(learned.flatten().unwrap_or_else(|| start.clone()))
                }
                State::First(first) => match ready!(first.poll(cx, locator))? {
                    Some(place) => State::Arriving(place),
                    None if locator.wanted.if_missing == IfMissing::Fails => {
                        return Poll::Ready(Err(DisconnectReason::Failed(locator.no_holder(cx))));
                    }
                    // The client reports this, and tries again.
                    None => {
                        let what =
                            format!("no member of the cluster has the channel {} yet", locator.wanted.name);
                        return Poll::Ready(Err(io::Error::new(io::ErrorKind::NotFound, what).into()));
                    }
                },
                State::Arriving(place) => {
                    locator.place = Some(place.clone());
                    // A pattern reports no log, and could not be followed to a successor without one.
                    if !(locator.wanted.is_pattern && may_move(place, cx) && locator.chosen.get().is_none()) {
                        return Poll::Ready(Ok(way_to(place.clone(), cx, locator)));
                    }
                    State::Learning(place.clone(), Box::new(locator.inquiry(Peer::at(place.addresses()))))
                }
                State::Learning(place, inquiry) => {
                    // If the log is not there yet, the watch asks again.
                    locator.learn(ready!(inquiry.poll(cx)));
                    return Poll::Ready(Ok(way_to(place.clone(), cx, locator)));
                }
            };
        }
    }
}

impl State {
    fn begin(cx: &Step<'_>, locator: &mut Locator) -> State {
        match (locator.chosen.get(), locator.place.clone(), locator.start.clone()) {
            // Nobody takes over from this program's own node, or from one outside of a cluster.
            (Some(_), Some(Place::Here), _) if !cx.is_guest_in_cluster() => State::Arriving(Place::Here),
            // Another log of the same name would skip or repeat records, so only the opened one will do.
            (Some(opened), Some(last), _) => {
                State::Moving(Move::new(opened.log, last, patience(locator.failures), cx))
            }
            (Some(_), None, Some(start)) => State::Arriving(start),
            (None, _, Some(start)) => {
                let inquiry = Box::new(locator.inquiry(Peer::at(start.addresses())));
                State::Starting(start, inquiry)
            }
            (_, _, None) => {
                let patience = match locator.patience {
                    // The first attempts are short, so that the program soon learns what it waits for.
                    Some(last) if !cx.facts.has_storage => {
                        if last < PATIENCE {
                            PATIENCE
                        } else {
                            LONG_PATIENCE
                        }
                    }
                    _ => locator.first_patience(cx.facts),
                };
                locator.patience = Some(patience);
                let bound = if locator.wanted.searches() { Bound::At } else { Bound::Verdict };
                State::First(Box::new(FirstPlace::new(locator, bound(cx.now.plus(patience)))))
            }
        }
    }
}

fn may_move(place: &Place, cx: &Step<'_>) -> bool {
    *place != Place::Here || cx.is_guest_in_cluster()
}

fn way_to(place: Place, cx: &Step<'_>, locator: &Locator) -> Way {
    // The client checks this before it opens anything, since members can come back at each other's address.
    locator.chosen.expect(match place.node() {
        None => Expected::ThisMachine,
        Some(NodeId::NONE) => Expected::Unknown,
        Some(node) => Expected::Node(node),
    });
    let may_move = may_move(&place, cx);
    let learns = locator.start.is_some() || (locator.wanted.is_pattern && may_move);
    Way { watch: Watch::new(place.clone(), learns), place, may_move }
}
