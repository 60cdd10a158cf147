//! Finds the place at which a client begins that has opened no log yet.
//!
//! ```text
//!   FirstPlace:  Local --not here--> Searching --> Choosing --> a holder; without one, this machine or nowhere
//!                  \--here--> this machine, or the member with the log of the client's position
//!
//!   Local:       Start --> Probing --> Checking --> Comparing --> Choosing
//!
//!   Choice:      Holders --none has the position's log--> Listing --> Others
//! ```

use std::collections::BTreeSet;
use std::task::{Poll, ready};

use netchan_proto::LogId;
use netchan_proto::wire::{MemberInfo, Reply, Request};

use super::choice::{Answer, Answers, Holding, Preference, choose};
use super::exchange::Call;
use super::inquiry::{Inquiry, Interview, Survey};
use super::search::{Bound, Search};
use super::{Listing, Locator, Peer, Place, Question, Response, Step, Task, reachable};
use crate::client::chosen_log::address_taken;
use crate::error::{Error, ErrorKind};
use crate::machine::DisconnectReason;

/// Ends with the place to connect to. Without a holder that is this machine's node, which says that there is no such channel, or waits
/// for it. It is `None` if the client cannot go there either.
#[derive(Debug)]
pub(super) enum FirstPlace {
    Local(Local, Bound),
    Searching(Search),
    Choosing(Choice),
}

impl FirstPlace {
    pub(super) fn new(locator: &mut Locator, bound: Bound) -> FirstPlace {
        match std::mem::take(&mut locator.found) {
            found if found.is_empty() => FirstPlace::Local(Local::Start, bound),
            // The client has left its last place for these holders, so it does not look there again.
            found => FirstPlace::Choosing(Choice::among(&found, locator)),
        }
    }

    pub(super) fn poll(
        &mut self,
        cx: &mut Step<'_>,
        locator: &Locator,
    ) -> Poll<Result<Option<Place>, DisconnectReason>> {
        let wanted = &locator.wanted;
        loop {
            *self = match self {
                FirstPlace::Local(local, bound) => {
                    match ready!(local.poll(cx, locator)).map_err(DisconnectReason::Failed)? {
                        Some(place) => return Poll::Ready(Ok(Some(place))),
                        None => FirstPlace::Searching(Search::new(&wanted.name, *bound, cx.now)),
                    }
                }
                FirstPlace::Searching(search) => {
                    let holders = match ready!(search.poll(cx)) {
                        Ok(holders) => holders,
                        // A client that does not wait for its channel does not wait for its cluster either.
                        Err(error) if !wanted.searches() => {
                            return Poll::Ready(Err(DisconnectReason::Failed(error.for_good())));
                        }
                        // It has no node of its own at which it could wait meanwhile.
                        Err(error) if !cx.facts.has_storage => {
                            return Poll::Ready(Err(DisconnectReason::Io(error.to_string())));
                        }
                        Err(_) => Vec::new(),
                    };
                    FirstPlace::Choosing(Choice::among(&holders, locator))
                }
                FirstPlace::Choosing(choice) => {
                    return Poll::Ready(match ready!(choice.poll(cx, locator)) {
                        Ok(Some(holding)) => Ok(Some(holding.place())),
                        // A pattern forgets its positions at a node that lacks their channels.
                        Ok(None) if wanted.is_pattern && wanted.log.is_some() && cx.is_in_cluster() => {
                            Ok(None)
                        }
                        Ok(None) => Ok(cx.facts.has_storage.then_some(Place::Here)),
                        // The member with the cursor or the position may come back.
                        Err(error)
                            if error.is_retryable()
                                || (wanted.searches() && error.kind() == ErrorKind::OtherLog) =>
                        {
                            Err(DisconnectReason::Io(error.to_string()))
                        }
                        Err(error) => Err(DisconnectReason::Failed(error.of(&wanted.name))),
                    });
                }
            };
        }
    }
}

/// This machine's channel comes first, unless the client's position is in the log of another member. Ends with `None` if this machine
/// has no such channel.
#[derive(Debug)]
pub(super) enum Local {
    Start,
    /// Another program's node is asked whether it serves channels at all.
    Probing(Box<Inquiry>),
    /// This machine is asked whether it has the channel.
    Checking(Call),
    /// It has, or the client waits for it here.
    Found,
    /// The channel's log is compared with that of the position.
    Comparing(Call, LogId),
    Choosing(Choice),
}

impl Local {
    pub(super) fn poll(
        &mut self,
        cx: &mut Step<'_>,
        locator: &Locator,
    ) -> Poll<Result<Option<Place>, Error>> {
        const HERE: Poll<Result<Option<Place>, Error>> = Poll::Ready(Ok(Some(Place::Here)));
        let wanted = &locator.wanted;
        let check = || match wanted.begins_here() {
            true => Local::Found,
            false => Local::Checking(Call::new(Question::Has(wanted.name.clone()))),
        };
        loop {
            *self = match self {
                Local::Start if !cx.facts.has_storage => return Poll::Ready(Ok(None)),
                Local::Start => {
                    ready!(cx.read_files_as_guest());
                    if cx.is_guest_in_cluster() {
                        Local::Probing(Box::new(locator.inquiry(Peer::Here)))
                    } else {
                        check()
                    }
                }
                Local::Probing(inquiry) => match ready!(inquiry.poll(cx)) {
                    // It may be a follower, and then the member that it follows has the channels.
                    Err(error) if error.is_retryable() => return Poll::Ready(Ok(None)),
                    _ => check(),
                },
                Local::Checking(has) => match ready!(has.poll(cx)) {
                    Ok(Response::Has(false)) => return Poll::Ready(Ok(None)),
                    // A node that cannot be asked says why when it is connected to.
                    _ => Local::Found,
                },
                Local::Found => {
                    let Some(log) = wanted.log else { return HERE };
                    ready!(cx.read_files());
                    // Without a cluster no other node can have the position's log.
                    if cx.is_alone() {
                        return HERE;
                    }
                    Local::Comparing(Call::new(Question::Here(Request::Stat(wanted.name.clone()))), log)
                }
                Local::Comparing(stat, log) => match ready!(stat.poll(cx)) {
                    // This is a namesake of the channel that the client has read, or that channel was created again.
                    Ok(Response::Replies(_, Ok(replies))) if matches!(&replies[..], [Reply::Stat(info)] if info.id != *log) => {
                        Local::Choosing(Choice::new(Preference::Log(*log), &[], locator))
                    }
                    _ => return HERE,
                },
                Local::Choosing(choice) => {
                    return match ready!(choice.poll(cx, locator)) {
                        Ok(found) => {
                            Poll::Ready(Ok(Some(found.as_ref().map_or(Place::Here, Holding::place))))
                        }
                        // A pattern goes on with a channel that was created again.
                        Err(_) if wanted.is_pattern => HERE,
                        Err(error) => Poll::Ready(Err(error.of(&wanted.name))),
                    };
                }
            };
        }
    }
}

/// Collects the answers that [`choose`] needs, and ends with its result.
#[derive(Debug)]
pub(super) struct Choice {
    preference: Preference,
    answers: Answers,
    state: Asked,
}

#[derive(Debug)]
enum Asked {
    Holders(Survey<Interview>),
    Listing(Box<Listing>),
    Others(Survey<Interview>),
}

impl Choice {
    /// Ends with `None` if there are no `holders`.
    pub(super) fn among(holders: &[MemberInfo], locator: &Locator) -> Choice {
        match (locator.wanted.log, &locator.wanted.cursor) {
            _ if holders.is_empty() => Choice::new(Preference::First, holders, locator),
            (Some(log), _) => Choice::new(Preference::Log(log), holders, locator),
            (None, Some(_)) => Choice::new(Preference::Cursor, holders, locator),
            // Nothing that the others could say would change the choice.
            (None, None) => Choice::new(Preference::First, &holders[..1], locator),
        }
    }

    fn new(preference: Preference, asked: &[MemberInfo], locator: &Locator) -> Choice {
        Choice { preference, answers: Answers::default(), state: Asked::Holders(locator.survey(asked)) }
    }

    pub(super) fn poll(
        &mut self,
        cx: &mut Step<'_>,
        locator: &Locator,
    ) -> Poll<Result<Option<Holding>, Error>> {
        let log = if let Preference::Log(log) = self.preference { Some(log) } else { None };
        let has_log =
            |answer: &Answer| log.is_some() && answer.holding.as_ref().is_ok_and(|it| it.log == log);
        loop {
            self.state = match &mut self.state {
                Asked::Holders(survey) => {
                    self.answers.holders = ready!(survey.poll_until(cx, has_log));
                    if log.is_none() || self.answers.holders.iter().any(has_log) {
                        break;
                    }
                    // A member that has just returned may not have said yet that it has the channel.
                    Asked::Listing(Box::new(Listing::all()))
                }
                Asked::Listing(listing) => {
                    let mut members = ready!(listing.poll(cx)).unwrap_or_default();
                    let asked: BTreeSet<_> =
                        self.answers.holders.iter().map(|answer| answer.listed).collect();
                    members.retain(|member| !asked.contains(&member.node));
                    // The log may be on a member that is down, and the client must not begin at a namesake then.
                    let gone = members.iter().filter(|it| !it.state.is_running() && !it.node.is_temporary());
                    self.answers.gone = gone.filter_map(|member| member.addresses.first().copied()).collect();
                    Asked::Others(locator.survey(&reachable(members)))
                }
                Asked::Others(survey) => {
                    self.answers.others = ready!(survey.poll_until(cx, has_log));
                    break;
                }
            };
        }
        let is_listed =
            |holding: &Holding| self.answers.holders.iter().any(|answer| answer.listed == holding.node);
        Poll::Ready(match choose(self.preference, &self.answers) {
            // A receiver can wait at a stranger that has the holder's address. A sender must not conclude that the channel is gone.
            Ok(Some(holding)) if locator.wanted.may_create && holding.is_missing && !is_listed(&holding) => {
                Err(address_taken())
            }
            chosen => chosen,
        })
    }
}
