//! Tells a program which holder a client would choose, without opening the channel.
//!
//! ```text
//!   Start --the target has an address--> Asking ----------------------------+
//!     \--> Local --here--> Asking ------------------------------------------+--> Namesakes
//!            \--> Reaching --> Searching --> Choosing ----------------------+
//! ```

use std::collections::BTreeSet;
use std::task::{Poll, ready};
use std::time::Duration;

use netchan_proto::wire::MemberInfo;
use netchan_proto::{LogId, NodeId, Partitions};

use super::choice::Holding;
use super::facts::remote_of;
use super::first::{Choice, Local};
use super::inquiry::{Inquiry, Interview, Survey};
use super::search::{Bound, Search};
use super::{Listing, Locator, Peer, Step, Task};
use crate::error::{Error, ErrorKind};
use crate::target::{Remote, Target};

/// How long near members get to say that they have the channel, and how long those that are not chosen may be silent. It is longer
/// than a client's patience, because the caller has no second try.
const LOCATE_TIME: Duration = Duration::from_secs(1);

/// Where a channel is. Returned by [`Node::locate`](crate::Node::locate).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Located {
    /// The channel with the address of its node, or without one if this machine has it. Builders and requests take it as a string.
    pub target: Target,
    /// The node that has the channel.
    pub node: NodeId,
    /// The channel's log, or that of its first partition. `None` if the node does not tell, as when the token lacks the right.
    pub log: Option<LogId>,
    /// The number of partitions, if the name is that of a whole channel with partitions.
    pub partitions: Option<Partitions>,
    /// Other channels of the same name, without those of members that are silent. The cluster is not asked for them if
    /// the target has an address, or this machine has the name.
    pub others: Vec<Target>,
}

/// Asks the node in the target about the channel, or without one the holder that a client chooses.
#[derive(Debug)]
pub(crate) struct Locate {
    asked: Target,
    holders: Vec<MemberInfo>,
    state: State,
}

#[derive(Debug)]
enum State {
    Local(Local),
    Asking(Inquiry),
    Reaching(Listing),
    Searching(Search),
    Choosing(Choice),
    Namesakes(Located, Survey<Interview>),
}

impl Locate {
    pub(crate) fn new(remote: Option<Remote>, locator: &Locator) -> Locate {
        let state = match &remote {
            Some(remote) => State::Asking(locator.inquiry(Peer::Named(remote.clone()))),
            None => State::Local(Local::Start),
        };
        Locate { asked: Target { remote, name: locator.wanted.name.clone() }, holders: Vec::new(), state }
    }

    pub(crate) fn poll(&mut self, cx: &mut Step<'_>, locator: &Locator) -> Poll<Result<Located, Error>> {
        let name = &locator.wanted.name;
        let search = |cx: &Step<'_>| {
            let until = cx.now.plus(locator.first_patience(cx.facts).max(LOCATE_TIME));
            State::Searching(Search::new(name, Bound::Verdict(until), cx.now))
        };
        loop {
            self.state = match &mut self.state {
                State::Local(local) => match ready!(local.poll(cx, locator))? {
                    Some(place) => State::Asking(locator.inquiry(Peer::at(place.addresses()))),
                    // The nodes of a local network are not known yet, so there is nobody to reach.
                    None if cx.facts.has_lan => search(cx),
                    None => State::Reaching(Listing::new(None, Some(name))),
                },
                State::Asking(inquiry) => {
                    let holding = ready!(inquiry.poll(cx));
                    self.chosen(holding, locator)?
                }
                State::Reaching(listing) => match ready!(listing.poll(cx)) {
                    // Unlike a client, it does not wait for a cluster that cannot be reached.
                    Err(error) if error.kind() != ErrorKind::Unsupported => return Poll::Ready(Err(error)),
                    _ => search(cx),
                },
                State::Searching(search) => {
                    self.holders = ready!(search.poll(cx))?;
                    State::Choosing(Choice::among(&self.holders, locator))
                }
                State::Choosing(choice) => {
                    let holding = ready!(choice.poll(cx, locator)).transpose();
                    self.chosen(holding.ok_or_else(|| locator.no_holder(cx))?, locator)?
                }
                State::Namesakes(located, survey) => {
                    let answers = ready!(cx.limited(LOCATE_TIME, |cx| survey.poll(cx)));
                    let mut others: Vec<_> = answers.into_iter().flat_map(|answer| answer.holding).collect();
                    others.sort_by_key(|other| other.node);
                    // Two members may serve the same data directory.
                    let mut seen = BTreeSet::from([None, located.log]);
                    others.retain(|other| seen.insert(other.log));
                    let others = others.iter().map(|other| target_of(other, locator)).collect();
                    return Poll::Ready(Ok(Located { others, ..located.clone() }));
                }
            };
        }
    }

    /// The other holders are asked only now, since a namesake is known by a log that differs from the chosen one.
    fn chosen(&mut self, holding: Result<Holding, Error>, locator: &Locator) -> Result<State, Error> {
        let holding = holding.map_err(|error| error.about(&self.asked))?;
        let target =
            if self.asked.remote.is_some() { self.asked.clone() } else { target_of(&holding, locator) };
        if holding.is_missing {
            return Err(Error::new(ErrorKind::NoChannel, "there is no such channel").about(target));
        }
        self.holders.retain(|holder| holder.addresses != holding.addresses);
        let Holding { node, log, partitions, .. } = holding;
        let located = Located { target, node, log, partitions, others: Vec::new() };
        Ok(State::Namesakes(located, locator.survey(&self.holders)))
    }
}

fn target_of(holding: &Holding, locator: &Locator) -> Target {
    let address = holding.reached_at.or(holding.addresses.first().copied());
    Target { remote: address.map(remote_of), name: locator.wanted.name.clone() }
}
