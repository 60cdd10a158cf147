//! Looks further while a client is connected: first for its channel, if the node lacks it, and then for namesakes.
//!
//! ```text
//!   Wait:       Start --this machine--> CheckingHere ------------> Searching --> Verifying --> move
//!                 ^  \--a member------> Pausing --> Learning -------^                |
//!                 +-----------------------the member has it after all----------------+
//!                 Once the client has opened a log, it stays.
//!
//!   Watch:      Waiting --it stays--> Learning <--> Pausing
//!                                        \--> Reporting
//!
//!   Namesakes:  Pausing --> Listing --> Asking --> Pausing
//! ```

use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use netchan_proto::limits::MAX_LOOK_UPS;
use netchan_proto::wire::MemberInfo;
use netchan_proto::{Holder, Instant};

use super::exchange::Call;
use super::inquiry::{Inquiry, Interview, Survey};
use super::search::{Bound, FIRST_PAUSE, IDLE_PAUSE, LONGEST_PAUSE, REMOTE_PAUSE, Search};
use super::{IfMissing, Listing, Locator, Peer, Place, Step, Task, reachable};
use crate::event::Event;

/// The longest pause between two looks for namesakes. They only cause a warning, so it may come late.
const OTHERS_PAUSE: Duration = Duration::from_secs(10);
/// The clients of a node that look for namesakes. They leave most of its look-ups to those that have no channel yet.
const MAX_WATCHERS: usize = MAX_LOOK_UPS / 4;

/// Ends with true if the client has to move, and with false if there is nothing left to look for.
#[derive(Debug)]
pub(crate) struct Watch {
    place: Place,
    /// The client does not report its log, so that has to be asked for.
    learns: bool,
    pause: Duration,
    state: State,
}

#[derive(Debug)]
enum State {
    Waiting(Wait),
    Learning(Box<Inquiry>),
    Pausing(Instant),
    Reporting(Namesakes),
}

impl Watch {
    pub(super) fn new(place: Place, learns: bool) -> Watch {
        Watch { place, learns, pause: FIRST_PAUSE, state: State::Waiting(Wait::Start) }
    }

    pub(crate) fn poll(&mut self, cx: &mut Step<'_>, locator: &mut Locator) -> Poll<bool> {
        loop {
            self.state = match &mut self.state {
                State::Waiting(wait) => {
                    // A client that was given its place waits there, whoever else has the name.
                    if locator.start.is_none() && ready!(wait.poll(cx, &self.place, locator)) {
                        return Poll::Ready(true);
                    }
                    self.learn_or_report(cx, locator)
                }
                State::Learning(inquiry) => match locator.learn(ready!(inquiry.poll(cx))) {
                    true => State::Reporting(Namesakes::new(cx)),
                    // The client is about to create the log, or waits for it.
                    false => State::Pausing(cx.now.plus(self.pause)),
                },
                State::Pausing(until) => {
                    ready!(cx.wait_until(*until));
                    self.pause = (self.pause * 2).min(IDLE_PAUSE);
                    self.learn_or_report(cx, locator)
                }
                State::Reporting(namesakes) => return namesakes.poll(cx, locator).map(|()| false),
            };
        }
    }

    fn learn_or_report(&self, cx: &Step<'_>, locator: &Locator) -> State {
        match self.learns && locator.chosen.get().is_none() {
            true => State::Learning(Box::new(locator.inquiry(Peer::at(self.place.addresses())))),
            false => State::Reporting(Namesakes::new(cx)),
        }
    }
}

/// The client waits at a node without the channel. That may be a member whose answer was outdated, or another node at its address.
#[derive(Debug)]
enum Wait {
    Start,
    CheckingHere(Call),
    Pausing(Instant),
    Learning(Box<Inquiry>),
    Searching(Box<Search>),
    Verifying(Vec<MemberInfo>, Box<Inquiry>),
}

impl Wait {
    /// Ends with true when the client has to move, and with false when it stays for good.
    fn poll(&mut self, cx: &mut Step<'_>, place: &Place, locator: &mut Locator) -> Poll<bool> {
        let (name, now) = (locator.wanted.name.clone(), cx.now);
        let search = || Wait::Searching(Box::new(Search::new(&name, Bound::Never, now)));
        let ask = |locator: &Locator| Box::new(locator.inquiry(Peer::at(place.addresses())));
        // A client that has opened a log must not be moved to a namesake, whatever was found meanwhile.
        while locator.chosen.get().is_none() {
            *self = match self {
                // A member has said that it has the channel, so the client will mostly have opened it after the pause.
                Wait::Start if *place != Place::Here => Wait::Pausing(now.plus(REMOTE_PAUSE)),
                // Its node tells it at once if there is no such channel, and then it ends.
                Wait::Start if locator.wanted.if_missing == IfMissing::Fails => break,
                Wait::Start => Wait::CheckingHere(Call::serves(&name)),
                Wait::CheckingHere(here) => match ready!(here.poll_yes(cx)) {
                    true => break,
                    false => search(),
                },
                Wait::Pausing(until) => {
                    ready!(cx.wait_until(*until));
                    // A pattern does not report that it has found its channel.
                    if locator.wanted.is_pattern { Wait::Learning(ask(locator)) } else { search() }
                }
                Wait::Learning(inquiry) => match locator.learn(ready!(inquiry.poll(cx))) {
                    true => break,
                    false => search(),
                },
                Wait::Searching(search) => match (ready!(search.poll(cx)).unwrap_or_default(), place) {
                    // The search ends without holders when this machine has got the channel.
                    (found, Place::Here) if found.is_empty() => break,
                    (found, Place::Here) => return move_to(found, locator),
                    (found, _) if found.first().is_some_and(|it| it.addresses == place.addresses()) => {
                        Wait::Start
                    }
                    // The list may be the outdated one, so the member is asked before it is left.
                    (found, _) => Wait::Verifying(found, ask(locator)),
                },
                Wait::Verifying(found, inquiry) => match ready!(inquiry.poll(cx)) {
                    Ok(holding) if holding.log.is_none() => return move_to(std::mem::take(found), locator),
                    _ => Wait::Start,
                },
            };
        }
        Poll::Ready(false)
    }
}

fn move_to(found: Vec<MemberInfo>, locator: &mut Locator) -> Poll<bool> {
    locator.found = found;
    Poll::Ready(true)
}

/// Reports each member once that has another log of the client's name. Ends if there is no cluster.
#[derive(Debug)]
struct Namesakes {
    /// Counts this client among those that look. `None` if there are too many.
    place_in_line: Option<Arc<()>>,
    pause: Duration,
    look: Look,
}

#[derive(Debug)]
enum Look {
    Pausing(Instant),
    Listing(Box<Listing>),
    Asking(Vec<MemberInfo>, Survey<Interview>),
}

impl Namesakes {
    fn new(cx: &Step<'_>) -> Namesakes {
        let watchers = &cx.shared.watchers;
        let place_in_line = (Arc::strong_count(watchers) < MAX_WATCHERS).then(|| Arc::clone(watchers));
        Namesakes { place_in_line, pause: LONGEST_PAUSE, look: Look::Pausing(cx.now.plus(LONGEST_PAUSE)) }
    }

    fn poll(&mut self, cx: &mut Step<'_>, locator: &mut Locator) -> Poll<()> {
        let Some(events) = locator.wanted.events.as_ref().filter(|_| self.place_in_line.is_some()) else {
            return Poll::Ready(());
        };
        loop {
            self.look = match (&mut self.look, locator.chosen.get()) {
                (Look::Pausing(until), opened) => {
                    ready!(cx.wait_until(*until));
                    ready!(cx.read_files());
                    if cx.is_alone() && !cx.facts.has_lan {
                        return Poll::Ready(());
                    }
                    self.pause = (self.pause * 2).min(OTHERS_PAUSE);
                    match opened {
                        Some(_) => Look::Listing(Box::new(Listing::new(None, Some(&locator.wanted.name)))),
                        // No log is a namesake until the client has one of its own.
                        None => Look::Pausing(cx.now.plus(self.pause)),
                    }
                }
                (Look::Listing(listing), opened) => {
                    let mut holders = match ready!(listing.poll(cx)) {
                        // There is no cluster, or it refuses. In a local network another node may still appear.
                        Err(error) if !error.is_retryable() && !cx.facts.has_lan => return Poll::Ready(()),
                        holders => reachable(holders.unwrap_or_default()),
                    };
                    let own = opened.map(|opened| opened.node);
                    holders
                        .retain(|holder| Some(holder.node) != own && !locator.others.contains(&holder.node));
                    // The name alone proves nothing: a member that takes over has the same log.
                    let survey = locator.survey(&holders);
                    Look::Asking(holders, survey)
                }
                (Look::Asking(holders, survey), opened) => {
                    for holding in ready!(survey.poll(cx)).into_iter().flat_map(|answer| answer.holding) {
                        if let Some(listed) = holders.iter().find(|holder| holder.node == holding.node)
                            && let Some(&address) = listed.addresses.first()
                            && holding.log.zip(opened).is_some_and(|(log, opened)| log != opened.log)
                            && locator.others.insert(holding.node)
                        {
                            events.push(Event::OtherHolder {
                                holder: Holder::new(listed.node, &listed.name),
                                address,
                            });
                        }
                    }
                    Look::Pausing(cx.now.plus(self.pause))
                }
            };
        }
    }
}
