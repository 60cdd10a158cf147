//! Finds a client's log again: on the same node, wherever that is now, or on another one that has taken over.
//!
//! Two probes [race](super::race):
//!
//! ```text
//!   Probe::Same --its node has another log--> Probe::Other, or else the same node
//!
//!   Probe::Other:  CheckingHere --> AskingHere --> Listing --> Informants --> Asking
//!                                       \--it has the log--> this machine       \--> the member with the log
//! ```

use std::task::{Poll, ready};
use std::time::Duration;

use netchan_proto::wire::MemberInfo;
use netchan_proto::{LogId, NodeId};

use super::choice::{Answer, Holding};
use super::exchange::Call;
use super::inquiry::{Inquiry, Interview, Survey};
use super::listing::Canvass;
use super::{Listing, Locator, Peer, Place, Race, Step, Task, reachable};
use crate::client::chosen_log::address_taken;
use crate::error::{Error, ErrorKind};

/// The silence after which a look at the other members goes on without one of them. A frozen one would take the time of a handshake,
/// during which a member that takes over is not asked.
const LOOK_TIME: Duration = Duration::from_secs(4);
/// The same for the questions of a guest, which go to this machine's node first. A request to one that was killed would be repeated for longer.
const OWN_NODE_TIME: Duration = Duration::from_secs(1);
/// The most nodes that are asked in place of this machine's. They all know the same, so more would only cost connections.
const MAX_INFORMANTS: usize = 4;

/// Ends with the place that serves a log now, or with the error of its last place.
#[derive(Debug)]
pub(super) struct Move {
    log: LogId,
    pub(super) last: Place,
    race: Race<Probe>,
}

impl Move {
    pub(super) fn new(log: LogId, last: Place, patience: Duration, cx: &Step<'_>) -> Move {
        Move { log, last, race: Race::new(2, patience, cx.now) }
    }

    pub(super) fn poll(&mut self, cx: &mut Step<'_>, locator: &Locator) -> Poll<Result<Place, Error>> {
        let Move { log, last, race } = self;
        // The last node comes first: most losses are cuts and restarts, and not takeovers.
        let begin = |index| match index {
            0 => Probe::Same(Box::new(locator.inquiry(Peer::at(last.addresses())))),
            _ => Probe::Other(Box::new(Elsewhere::Start), None),
        };
        let polled = race.poll(cx.now, begin, |probe| probe.poll(cx, *log, last, locator));
        if let Some(deadline) = race.deadline().filter(|_| polled.is_pending()) {
            let _ = cx.wait_until(deadline);
        }
        polled.map_err(|errors| errors.into_iter().next().unwrap_or_else(not_found))
    }
}

/// Ends with true if the client's log has left a place whose node is silent. Only then may the client leave a node that may be just slow.
#[derive(Debug)]
pub(crate) struct Successor {
    place: Place,
    search: Option<Move>,
}

impl Successor {
    pub(crate) fn new(place: Place) -> Successor {
        Successor { place, search: None }
    }

    pub(crate) fn poll(&mut self, cx: &mut Step<'_>, locator: &mut Locator) -> Poll<bool> {
        let Some(opened) = locator.chosen.get() else { return Poll::Ready(false) };
        // The client looks again and again while the silence lasts, so one look needs no patience.
        let search =
            self.search.get_or_insert_with(|| Move::new(opened.log, self.place.clone(), Duration::ZERO, cx));
        let Ok(found) = ready!(search.poll(cx, locator)) else { return Poll::Ready(false) };
        let has_moved = found.node() != self.place.node();
        locator.place = Some(found);
        Poll::Ready(has_moved)
    }
}

#[derive(Debug)]
enum Probe {
    Same(Box<Inquiry>),
    /// It ends with the given place, if there is one, when no other node has the log.
    Other(Box<Elsewhere>, Option<Place>),
}

impl Probe {
    fn poll(
        &mut self,
        cx: &mut Step<'_>,
        log: LogId,
        last: &Place,
        locator: &Locator,
    ) -> Poll<Result<Place, Error>> {
        loop {
            *self = match self {
                Probe::Same(inquiry) => match ready!(inquiry.poll(cx))? {
                    holding if holding.log == Some(log) => return Poll::Ready(Ok(holding.place())),
                    // A stranger's answer says nothing about the log, whose node may come back elsewhere.
                    holding
                        if last.node().is_some_and(|node| node != holding.node && node != NodeId::NONE) =>
                    {
                        return Poll::Ready(Err(address_taken()));
                    }
                    // If the log has not moved, it was deleted, which the client learns at its node.
                    holding => Probe::Other(Box::new(Elsewhere::Start), Some(holding.place())),
                },
                Probe::Other(look, otherwise) => {
                    let found = ready!(cx.limited(LOOK_TIME, |cx| look.poll(cx, log, last, locator)));
                    return Poll::Ready(found.or(otherwise.take()).ok_or_else(not_found));
                }
            };
        }
    }
}

/// One look at all places but the last one.
#[derive(Debug)]
enum Elsewhere {
    Start,
    CheckingHere(Call),
    AskingHere(Inquiry),
    Listing(Listing),
    Informants(Canvass),
    Asking(Survey<Interview>),
}

impl Elsewhere {
    fn poll(
        &mut self,
        cx: &mut Step<'_>,
        log: LogId,
        last: &Place,
        locator: &Locator,
    ) -> Poll<Option<Place>> {
        let name = &locator.wanted.name;
        let list = || Elsewhere::Listing(Listing::new(None, Some(name)));
        // The last node counts also without the log, since it must tell the client of a deletion.
        let has_log = |holding: &Holding| holding.log == Some(log) || Some(holding.node) == last.node();
        loop {
            *self = match self {
                Elsewhere::Start => {
                    ready!(cx.read_files_as_guest());
                    match last {
                        // This machine's node may be the one that has failed, so it is not asked for the members.
                        Place::Here => Elsewhere::informants(cx, locator),
                        // This machine's node may have taken over, and it is listed without an address.
                        Place::Member { .. } if cx.facts.has_storage => {
                            Elsewhere::CheckingHere(Call::serves(name))
                        }
                        Place::Member { .. } => list(),
                    }
                }
                Elsewhere::CheckingHere(here) => match ready!(here.poll_yes(cx)) {
                    true => Elsewhere::AskingHere(locator.inquiry(Peer::Here)),
                    false => list(),
                },
                Elsewhere::AskingHere(inquiry) => match ready!(inquiry.poll(cx)) {
                    Ok(here) if here.log == Some(log) => return Poll::Ready(Some(Place::Here)),
                    // It is a namesake.
                    _ => list(),
                },
                Elsewhere::Listing(listing) => {
                    let is_guest = cx.is_guest_in_cluster();
                    let limit = if is_guest { OWN_NODE_TIME } else { LOOK_TIME };
                    match ready!(cx.limited(limit, |cx| listing.poll(cx))) {
                        // The members that this machine's node knew can tell in its place.
                        Err(_) if is_guest => Elsewhere::informants(cx, locator),
                        holders => Elsewhere::ask(holders.unwrap_or_default(), last, locator),
                    }
                }
                Elsewhere::Informants(informants) => {
                    Elsewhere::ask(ready!(informants.poll(cx)).unwrap_or_default(), last, locator)
                }
                Elsewhere::Asking(survey) => {
                    let is_enough = |answer: &Answer| answer.holding.as_ref().is_ok_and(has_log);
                    let answers = ready!(survey.poll_until(cx, is_enough));
                    let found = answers.into_iter().flat_map(|answer| answer.holding).find(has_log);
                    return Poll::Ready(found.map(|found| found.place()));
                }
            };
        }
    }

    fn informants(cx: &Step<'_>, locator: &Locator) -> Elsewhere {
        let mut nodes = cx.other_nodes();
        for node in cx.files().remembered() {
            if nodes.len() < MAX_INFORMANTS && !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        Elsewhere::Informants(Canvass::new(&nodes, Ok(Vec::new()), Some(&locator.wanted.name)))
    }

    fn ask(holders: Vec<MemberInfo>, last: &Place, locator: &Locator) -> Elsewhere {
        let mut holders = reachable(holders);
        holders.retain(|holder| match Some(holder.node) == last.node() {
            // The other probe asks at the old addresses.
            true => holder.addresses != last.addresses(),
            false => !locator.others.contains(&holder.node),
        });
        Elsewhere::Asking(locator.survey(&holders))
    }
}

fn not_found() -> Error {
    Error::new(ErrorKind::Unreachable, "no member of the cluster has the channel now")
}
