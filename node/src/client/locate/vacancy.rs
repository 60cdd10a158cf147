//! Chooses the member for a sender, which creates its channel if there is none. A member that is down may have it, and so may
//! a bucket whose owner is being replaced.
//!
//! ```text
//!   Start --> First --a member--> Asking --it answers--> that member
//!     ^         |                    |
//!     |         +--> CheckingHere ---+--> Listing --> Roles --a member has it--> that member
//!     |                  \--yes--> this machine         |  \--all serve--> Completing --> this machine creates it
//!     +--------------- Pausing <--a bucket is vacant----+                      \--further members run--> Roles
//! ```

use std::collections::BTreeSet;
use std::task::{Poll, ready};
use std::time::Duration;

use netchan_proto::bucket::BucketRole;
use netchan_proto::wire::{MemberInfo, MemberState, Reply, Request};
use netchan_proto::{ChannelName, Holder, Instant, NodeId};

use super::choice::Holding;
use super::exchange::Call;
use super::first::FirstPlace;
use super::inquiry::{Asking, Inquiry, Survey};
use super::search::{Bound, LONGEST_PAUSE};
use super::{Completion, Listing, Locator, Peer, Place, Step, Task};
use crate::client::chosen_log::address_taken;
use crate::error::{Error, ErrorKind};

/// The time that a sender waits for a bucket to have an owner. An upload of a frozen one can delay the takeover by 30 s.
const VACANCY_TIME: Duration = Duration::from_secs(45);
/// The silence after which a member counts as down. A sender waits this long while one is frozen.
const ROLE_TIME: Duration = Duration::from_secs(2);

/// Where a sender's records go.
#[derive(Debug)]
pub(crate) enum Chosen {
    /// To the log of another member, which the locator keeps to.
    Member,
    /// To this machine. It must not create the channel while one of the `unanswered` members may have it.
    Here { unanswered: Vec<MemberInfo> },
}

/// The error of a sender whose channel may be on these members. `None` if there are none.
pub(crate) fn may_be_on(missing: &[MemberInfo]) -> Option<Error> {
    let (first, others) = missing.split_first()?;
    let holder = Holder::new(first.node, &first.name);
    let others =
        if others.is_empty() { String::new() } else { format!(", or on {} more such members", others.len()) };
    let text = format!(
        "the channel may be on {holder}, which is down{others}; if it is new, create it first, or retire a member that is gone for good"
    );
    Some(Error::new(ErrorKind::Unreachable, text).with_peer(Some(first.node)))
}

/// It fails if the cluster or the holder cannot be asked, if a bucket stays without an owner, or if this node cannot create channels.
#[derive(Debug, Default)]
pub(crate) struct Vacancy {
    until: Option<Instant>,
    /// For a moment of a takeover no member speaks for the bucket, so it counts as vacant until it is seen served.
    awaited: Option<String>,
    /// Why a holder could not be asked in this round. Without a vacancy to explain that, it is the result.
    failure: Option<Error>,
    /// The members of this round that have not said that they lack the channel.
    unanswered: Vec<MemberInfo>,
    /// The list of this round, until other nodes have completed it.
    incomplete: Option<Vec<MemberInfo>>,
    state: State,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Start,
    First(FirstPlace),
    Asking(Inquiry),
    CheckingHere(Call),
    Listing(Listing),
    Roles(Survey<RoleInquiry>),
    /// With the nodes that were listed before.
    Completing(Completion, BTreeSet<NodeId>),
    Pausing(Instant),
}

impl Vacancy {
    pub(crate) fn poll(&mut self, cx: &mut Step<'_>, locator: &mut Locator) -> Poll<Result<Chosen, Error>> {
        let Some(holding) = ready!(self.poll_holder(cx, locator))? else {
            let here = Chosen::Here { unanswered: std::mem::take(&mut self.unanswered) };
            return Poll::Ready(if cx.facts.has_storage { Ok(here) } else { Err(locator.no_holder(cx)) });
        };
        Poll::Ready(locator.keep_to(&holding).map(|()| Chosen::Member))
    }

    fn poll_holder(
        &mut self,
        cx: &mut Step<'_>,
        locator: &mut Locator,
    ) -> Poll<Result<Option<Holding>, Error>> {
        let (name, until) =
            (locator.wanted.name.clone(), *self.until.get_or_insert(cx.now.plus(VACANCY_TIME)));
        let list = || State::Listing(Listing::all());
        loop {
            self.state = match &mut self.state {
                State::Start => {
                    self.failure = None;
                    self.unanswered.clear();
                    // No verdict is needed, since each member is asked directly before a channel is created.
                    let bound = Bound::At(cx.now.plus(locator.first_patience(cx.facts)));
                    State::First(FirstPlace::new(locator, bound))
                }
                State::First(first) => match ready!(first.poll(cx, locator)) {
                    Ok(Some(Place::Member { addresses, .. })) => {
                        State::Asking(locator.inquiry(Peer::at(addresses)))
                    }
                    // The search ends here both if the channel is here and if it is nowhere.
                    Ok(_) => State::CheckingHere(Call::serves(&name)),
                    // During a takeover any member may refuse for a moment.
                    Err(why) if why.is_final() && self.awaited.is_none() => {
                        return Poll::Ready(Err(why.to_error(&name)));
                    }
                    Err(why) => {
                        self.failure = Some(why.to_error(&name));
                        list()
                    }
                },
                State::Asking(inquiry) => match ready!(inquiry.poll(cx)) {
                    // The channel has gone since the choice. A sender creates one only on its own machine.
                    Ok(holding) if holding.is_missing && holding.partitions.is_none() => list(),
                    Ok(holding) => return Poll::Ready(Ok(Some(holding))),
                    // It may be an owner that has just failed.
                    Err(error) => {
                        self.failure = Some(error);
                        list()
                    }
                },
                State::CheckingHere(here) => match ready!(here.poll_yes(cx)) {
                    true => return Poll::Ready(Ok(None)),
                    false => list(),
                },
                State::Listing(listing) => {
                    self.unanswered = match ready!(listing.poll(cx)) {
                        Ok(members) => members,
                        // This machine's member is down, or it has none. Those that it knew may still have the channel.
                        Err(error) if error.kind() == ErrorKind::Unsupported => {
                            cx.files().remembered_members()
                        }
                        Err(error) => {
                            self.failure.get_or_insert(error.of(&name));
                            Vec::new()
                        }
                    };
                    self.incomplete = Some(self.unanswered.clone());
                    self.ask_roles(locator)
                }
                State::Roles(survey) => {
                    let roles: Vec<_> =
                        ready!(cx.limited(ROLE_TIME, |cx| survey.poll(cx))).into_iter().flatten().collect();
                    let holders = roles.iter().flat_map(|role| &role.holding).filter(|it| it.log.is_some());
                    // A new owner or a distant member may not have been listed yet. The order is that of workers.
                    if let Some(found) = holders.min_by_key(|it| (it.cursor.is_none(), it.cursor, it.node)) {
                        self.unanswered.clear();
                        return Poll::Ready(Ok(
                            Some(found.clone()).filter(|found| found.place() != Place::Here)
                        ));
                    }
                    if self.sees_vacancy(&roles) {
                        if cx.now >= until {
                            return Poll::Ready(Err(self.still_vacant().of(&name)));
                        }
                        // A channel that is created now might be a second one beside that in the bucket.
                        State::Pausing(cx.now.plus(LONGEST_PAUSE))
                    } else {
                        self.unanswered.retain(|member| !roles.iter().any(|role| role.rules_out(member)));
                        self.failure.take().map_or(Ok(()), Err)?;
                        let Some(listed) = self.incomplete.take() else { return Poll::Ready(Ok(None)) };
                        let known = listed.iter().map(|member| member.node).collect();
                        let silent = self.unanswered.iter().map(|member| member.node).collect();
                        State::Completing(Completion::new(listed, silent), known)
                    }
                }
                State::Completing(completion, known) => {
                    let all = ready!(completion.poll(cx)).map_err(|error| error.of(&name))?;
                    let further: Vec<_> =
                        all.iter().filter(|it| !known.contains(&it.node)).cloned().collect();
                    if !further.iter().any(|member| member.state.is_running()) {
                        self.unanswered.extend(further);
                        return Poll::Ready(Ok(None));
                    }
                    // All are asked again, since a follower counts only beside the owner of its bucket.
                    self.unanswered = all;
                    self.ask_roles(locator)
                }
                State::Pausing(until) => {
                    ready!(cx.wait_until(*until));
                    State::Start
                }
            };
        }
    }

    fn ask_roles(&self, locator: &Locator) -> State {
        let running = self.unanswered.iter().filter(|member| member.state.is_running());
        State::Roles(Survey::new(running.map(|member| RoleInquiry::new(member, locator))))
    }

    /// Returns true if a member serves no channels while no other one serves its bucket, or if that was so and has not been seen to end.
    fn sees_vacancy(&mut self, roles: &[Role]) -> bool {
        let is_served = |bucket: &String| {
            roles.iter().any(|it| it.holding.is_some() && it.bucket.as_ref() == Some(bucket))
        };
        let vacant =
            roles.iter().find(|it| it.holding.is_none() && !it.bucket.as_ref().is_some_and(is_served));
        self.awaited = vacant
            .and_then(|it| it.bucket.clone())
            .or(self.awaited.take())
            .filter(|bucket| !is_served(bucket));
        vacant.is_some() || self.awaited.is_some()
    }

    fn still_vacant(&self) -> Error {
        let text = match &self.awaited {
            Some(url) => format!("the channel may be in {url}, which no member of the cluster serves now"),
            None => {
                "the channel may be on a member that serves none now; if it is new, create it first".into()
            }
        };
        Error::new(ErrorKind::Unreachable, text)
    }
}

/// A member that has a bucket, or may have one.
#[derive(Debug)]
struct Role {
    /// The member that was asked.
    listed: NodeId,
    /// `None` if the token may not see it.
    bucket: Option<String>,
    /// `None` if it serves no channels now.
    holding: Option<Holding>,
}

impl Role {
    /// Returns true if this answer shows that `member` lacks the channel. A follower does, since its bucket is served by then.
    fn rules_out(&self, member: &MemberInfo) -> bool {
        // A stranger may have the address. The node that has listed the members may answer through the holder of its directory.
        let is_own = |holding: &Holding| holding.node == member.node || member.state == MemberState::Replies;
        self.listed == member.node && self.holding.as_ref().is_none_or(|it| it.is_missing && is_own(it))
    }
}

/// Asks a member for its bucket, and then for the channel. Ends with `None` if it cannot be reached.
#[derive(Debug)]
struct RoleInquiry {
    listed: NodeId,
    /// `None` once it has answered.
    asking: Option<Asking>,
    bucket: Option<String>,
    inquiry: Inquiry,
}

impl RoleInquiry {
    fn new(member: &MemberInfo, locator: &Locator) -> RoleInquiry {
        let peer = Peer::at(member.addresses.clone());
        let asking = Some(Asking::new(&peer, &locator.wanted.name, Request::Bucket));
        RoleInquiry { listed: member.node, asking, bucket: None, inquiry: locator.inquiry(peer) }
    }
}

impl Task for RoleInquiry {
    type Output = Option<Role>;

    fn poll(&mut self, cx: &mut Step<'_>) -> Poll<Option<Role>> {
        if let Some(asking) = &mut self.asking {
            let Ok((_, replies)) = ready!(asking.poll(cx)) else { return Poll::Ready(None) };
            self.asking = None;
            if let Ok([Reply::Bucket(status)]) = replies.as_deref() {
                self.bucket = Some(status.url.clone());
                // A follower would only refuse the next request.
                if status.role == BucketRole::Follower {
                    return Poll::Ready(Some(Role {
                        listed: self.listed,
                        bucket: self.bucket.take(),
                        holding: None,
                    }));
                }
            }
        }
        // A member that falls silent now counts as one that serves no channels, since it may have this one.
        let holding = ready!(self.inquiry.poll(cx)).ok();
        Poll::Ready(Some(Role { listed: self.listed, bucket: self.bucket.take(), holding }))
    }
}

/// Keeps the sender of one partition to the member that was chosen for the whole channel. It fails if that member cannot be asked.
#[derive(Debug)]
pub(crate) struct SameMember {
    place: Place,
    channel: ChannelName,
    inquiry: Inquiry,
}

impl SameMember {
    pub(crate) fn new(whole: &Locator, partition: &Locator) -> SameMember {
        let place = whole.place.clone().unwrap_or(Place::Here);
        let inquiry = partition.inquiry(Peer::at(place.addresses()));
        SameMember { place, channel: whole.wanted.name.clone(), inquiry }
    }

    pub(crate) fn poll(&mut self, cx: &mut Step<'_>, partition: &mut Locator) -> Poll<Result<(), Error>> {
        Poll::Ready(match ready!(self.inquiry.poll(cx)) {
            Ok(holding) if holding.place() == self.place => partition.keep_to(&holding),
            // The partitions of one channel must not end up on two nodes.
            Ok(_) => Err(address_taken().of(&self.channel)),
            Err(error) => Err(error.of(&self.channel)),
        })
    }
}
