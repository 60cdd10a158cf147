//! Looks for the members that have a channel until there is one, or until the channel counts as missing.
//!
//! ```text
//!      +------------------------ CheckingHere <-- Pausing <-- Idle
//!      v                                             ^          ^
//!   Looking --nobody, or an error--------------------+          |
//!    ^ |  \--there is no cluster to ask-------------------------+
//!    | |
//!    | +--holders, or nobody at the bound--> Listing --> Measuring --> Confirming --> the holders, or none
//!    |                                                       |
//!    +----------------some members may still answer----------+
//! ```

use std::task::{Poll, ready};
use std::time::Duration;

use netchan_proto::wire::{MemberInfo, MemberState};
use netchan_proto::{ChannelName, Instant};

use super::choice::Holding;
use super::exchange::Call;
use super::inquiry::{Interview, Survey};
use super::listing::List;
use super::{ANSWER_TIME, DIAL_TIME, Holders, Listing, Step, Task, reachable};
use crate::error::ErrorKind;

/// The first pause between two looks, which then doubles. Members of a local network have mostly answered after it.
pub(super) const FIRST_PAUSE: Duration = Duration::from_millis(20);
/// The longest pause if this machine's node answers a look. A longer one would delay a receiver that waits for a new channel.
pub(super) const LONGEST_PAUSE: Duration = Duration::from_millis(250);
/// The longest pause if each look connects to another machine, which a shorter one would burden.
pub(super) const REMOTE_PAUSE: Duration = Duration::from_secs(1);
/// The pause while no cluster can be asked. Most programs that wait for a channel have none, so they should rarely wake.
pub(super) const IDLE_PAUSE: Duration = Duration::from_secs(2);
/// The silent members that are asked directly. More would cost a connection each, and seldom find one that is further away.
const MAX_MEASURED: usize = 8;

/// When a search that finds nobody ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bound {
    /// It ends only if this machine gets the channel.
    Never,
    /// It ends at this time. The caller goes on looking in another way, so a distant holder is not lost by that.
    At(Instant),
    /// The channel then counts as missing, so distant members also get four round trips.
    Verdict(Instant),
}

/// Ends with the reachable holders. There are none if this machine has the channel by then, or if the bound is reached. Only a bounded
/// search fails, if no member could be asked.
#[derive(Debug)]
pub(super) struct Search {
    name: ChannelName,
    bound: Bound,
    /// The time since which the members have been asked without a failure.
    asked_at: Option<Instant>,
    /// The holders that were known when the silent members had been measured.
    measured: Option<Vec<MemberInfo>>,
    pause: Duration,
    state: State,
}

#[derive(Debug)]
enum State {
    Looking {
        began: Instant,
        holders: Box<Holders>,
    },
    Confirming {
        found: Vec<MemberInfo>,
        here: Call,
    },
    /// The members are listed, to find those that have said nothing beside these holders.
    Listing(Vec<MemberInfo>, Listing),
    Measuring {
        found: Vec<MemberInfo>,
        silent: Vec<MemberInfo>,
        survey: Survey<Interview>,
    },
    Idle(Instant),
    Pausing(Instant),
    CheckingHere(Call),
    Done(List),
}

impl Search {
    pub(super) fn new(name: &ChannelName, bound: Bound, now: Instant) -> Search {
        let state = look(name, None, now);
        Search { name: name.clone(), bound, asked_at: None, measured: None, pause: FIRST_PAUSE, state }
    }

    /// A look that `began` at this time has `found` these members.
    fn after_look(&mut self, found: List, began: Instant, cx: &mut Step<'_>) -> State {
        let (is_bounded, has_lan) = (self.bound != Bound::Never, cx.facts.has_lan);
        let error = match found.map(reachable) {
            Ok(found) => return self.after_list(found, began, cx),
            Err(error) => error,
        };
        let has_no_cluster = error.kind() == ErrorKind::Unsupported && cx.other_nodes().is_empty();
        let result = match has_no_cluster {
            // Another program of this machine may join a cluster later.
            true if !is_bounded => return State::Idle(cx.now),
            true if !has_lan => return State::Done(Ok(Vec::new())),
            // The nodes of the local network take a moment to appear.
            true => {
                self.pause = LONGEST_PAUSE;
                Ok(Vec::new())
            }
            // A refusal, as of the token, would come again. In a local network it may be that of a stranger.
            false if is_bounded && !error.is_retryable() && !has_lan => return State::Done(Err(error)),
            false => {
                if cx.shared.warns() {
                    tracing::warn!(channel = %self.name, %error, "the cluster cannot be asked for the channel; trying again");
                }
                self.pause = IDLE_PAUSE;
                Err(error)
            }
        };
        match self.bound {
            // A node that is off can take up all the time, so here the end of the look counts.
            Bound::At(until) | Bound::Verdict(until) if cx.now >= until => State::Done(result),
            _ => State::Pausing(cx.now.plus(self.pause)),
        }
    }

    fn after_list(&mut self, mut found: Vec<MemberInfo>, began: Instant, cx: &Step<'_>) -> State {
        // A direct answer counts although its datagram has not come.
        add_holders(&mut found, self.measured.iter().flatten());
        if found.is_empty() {
            return self.after_nobody(began, cx);
        }
        // A distant member may have the name too, and the client's cursor with it. After a long wait it would have said so.
        let is_early = self.asked_at.is_some_and(|at| cx.now.since(at) < cx.silence(DIAL_TIME));
        if is_early && self.measured.is_none() {
            State::Listing(found, Listing::all())
        } else {
            self.conclude(found)
        }
    }

    fn conclude(&self, found: Vec<MemberInfo>) -> State {
        match self.bound {
            // The wait may have been long, and a channel of this machine comes first.
            Bound::Never => State::Confirming { found, here: Call::serves(&self.name) },
            Bound::At(_) | Bound::Verdict(_) => State::Done(Ok(found)),
        }
    }

    /// The answers show the exchange how far away the members are.
    fn measure(&self, found: Vec<MemberInfo>, mut silent: Vec<MemberInfo>, cx: &Step<'_>) -> State {
        // The node that replies has spoken for itself, unless several are asked at once and another one has listed the holders.
        let is_one_node_asked = cx.facts.is_member || cx.other_nodes().len() <= 1;
        let has_spoken = |it: &MemberInfo| it.state == MemberState::Replies && is_one_node_asked;
        // A member without a data directory may not even listen.
        silent.retain(|it| {
            matches!(it.state, MemberState::Alive | MemberState::Replies)
                && !has_spoken(it)
                && !it.node.is_temporary()
                && !is_among(it, &found)
        });
        let asked =
            silent.iter().take(MAX_MEASURED).map(|member| Interview::new(member, self.name.clone(), None));
        State::Measuring { survey: Survey::new(asked), found, silent }
    }

    fn after_nobody(&mut self, began: Instant, cx: &Step<'_>) -> State {
        let has_waited = self.asked_at.is_none_or(|at| cx.now.since(at) >= cx.silence(Duration::ZERO));
        // Only a look that began after the bound has seen all answers that came before it.
        match self.bound {
            Bound::At(until) if began >= until => return State::Done(Ok(Vec::new())),
            // Silence says nothing until it is known how far away the members are.
            Bound::Verdict(until) if began >= until && self.measured.is_none() => {
                return State::Listing(Vec::new(), Listing::all());
            }
            Bound::Verdict(until) if began >= until && has_waited => return State::Done(Ok(Vec::new())),
            _ => {}
        }
        let connects = !cx.facts.is_member && cx.facts.has_cluster();
        self.pause = (self.pause * 2).min(if connects { REMOTE_PAUSE } else { LONGEST_PAUSE });
        State::Pausing(cx.now.plus(self.pause))
    }
}

impl Task for Search {
    type Output = List;

    fn poll(&mut self, cx: &mut Step<'_>) -> Poll<List> {
        loop {
            self.state = match &mut self.state {
                State::Looking { began, holders } => {
                    let (found, began) = (ready!(holders.poll(cx)), *began);
                    // After a failure another node may answer, which has to ask the members anew.
                    self.asked_at = holders.asked_at.filter(|_| found.is_ok());
                    self.measured.take_if(|_| found.is_err());
                    self.after_look(found, began, cx)
                }
                State::Confirming { found, here } => {
                    let is_here = ready!(here.poll_yes(cx));
                    State::Done(Ok(if is_here { Vec::new() } else { std::mem::take(found) }))
                }
                State::Listing(found, listing) => match (ready!(listing.poll(cx)), std::mem::take(found)) {
                    (Ok(members), found) => self.measure(found, reachable(members), cx),
                    // Without the list, nothing shows that the channel is missing.
                    (Err(error), found) if found.is_empty() => self.after_look(Err(error), cx.now, cx),
                    // A holder is of more use to the client than an error.
                    (Err(_), found) => self.conclude(found),
                },
                State::Measuring { found, silent, survey } => {
                    let answers = ready!(cx.limited(ANSWER_TIME, |cx| survey.poll(cx)));
                    let said = |member: &MemberInfo, what: fn(&Holding) -> bool| {
                        answers.iter().flat_map(|it| &it.holding).any(|it| it.node == member.node && what(it))
                    };
                    let mut found = std::mem::take(found);
                    add_holders(
                        &mut found,
                        silent.iter().filter(|member| said(member, |it| it.log.is_some())),
                    );
                    // If each member has answered, no silence is left to wait for.
                    if silent.iter().all(|member| said(member, |it| it.log.is_some() || it.is_missing)) {
                        self.conclude(found)
                    } else {
                        self.measured = Some(found);
                        look(&self.name, self.asked_at, cx.now)
                    }
                }
                State::Idle(until) => {
                    ready!(cx.wait_until(*until));
                    ready!(cx.read_files());
                    self.pause = FIRST_PAUSE;
                    match cx.other_nodes().is_empty() {
                        true => State::Idle(cx.now.plus(if cx.facts.has_lan {
                            LONGEST_PAUSE
                        } else {
                            IDLE_PAUSE
                        })),
                        false => State::Pausing(cx.now.plus(self.pause)),
                    }
                }
                State::Pausing(until) => {
                    ready!(cx.wait_until(*until));
                    // A sender of this machine may have created the channel during the pause.
                    State::CheckingHere(Call::serves(&self.name))
                }
                State::CheckingHere(here) => match ready!(here.poll_yes(cx)) {
                    true => State::Done(Ok(Vec::new())),
                    false => look(&self.name, self.asked_at, cx.now),
                },
                State::Done(found) => return Poll::Ready(found.clone()),
            };
        }
    }
}

/// Keeps `found` in the order of the ids, on which the choice relies.
fn add_holders<'a>(found: &mut Vec<MemberInfo>, more: impl Iterator<Item = &'a MemberInfo>) {
    found.extend(more.cloned());
    found.sort_by_key(|member| member.node);
    found.dedup_by_key(|member| member.node);
}

fn is_among(member: &MemberInfo, members: &[MemberInfo]) -> bool {
    members.iter().any(|other| other.node == member.node)
}

fn look(name: &ChannelName, asked_at: Option<Instant>, now: Instant) -> State {
    State::Looking { began: now, holders: Box::new(Holders::new(None, name, asked_at)) }
}
