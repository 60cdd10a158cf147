//! Adds to a list of members the nodes that only others know (NC-MEM-078). A member knows the nodes that it has met, so a new one does not
//! know those that were down when it joined.
//!
//! ```text
//!   Start --the list has other nodes------------------------------> Asking
//!     \--> CheckingOwn --it is the list of this machine's member----^
//! ```

use std::collections::BTreeMap;
use std::task::{Poll, ready};
use std::time::Duration;

use netchan_proto::NodeId;
use netchan_proto::wire::{MemberInfo, MemberState};

use super::facts::remote_of;
use super::inquiry::Survey;
use super::listing::{List, ListCall};
use super::{Step, Task};
use crate::error::{Error, ErrorKind};
use crate::target::Remote;

/// The members that are asked beside the seeds. Each sends a whole list, so asking all would cost the square of their number.
const MAX_WITNESSES: usize = 8;
/// The silence after which a node is passed over.
const REPLY_TIME: Duration = Duration::from_secs(2);

/// Ends with the longer list. It fails if this machine knows no other node, and cannot ask its seeds.
#[derive(Debug)]
pub(crate) struct Completion {
    members: BTreeMap<NodeId, MemberInfo>,
    /// Members that are not asked.
    passed_over: Vec<NodeId>,
    state: State,
}

#[derive(Debug)]
enum State {
    Start,
    /// The list has no other node. That of another machine says nothing about this one's seeds.
    CheckingOwn(ListCall),
    Asking(Survey<Witness>),
}

impl Completion {
    pub(crate) fn new(members: Vec<MemberInfo>, passed_over: Vec<NodeId>) -> Completion {
        let members = members.into_iter().map(|member| (member.node, member)).collect();
        Completion { members, passed_over, state: State::Start }
    }

    fn is_alone(&self) -> bool {
        self.members.values().all(|member| member.state == MemberState::Replies)
    }

    /// Those of the settings, and those of this machine's member, without the node that has given the list.
    fn seeds(&self, cx: &Step<'_>) -> Vec<Remote> {
        let lister = self.members.values().filter(|member| member.state == MemberState::Replies);
        let own: Vec<_> = lister.flat_map(|member| &member.addresses).copied().map(remote_of).collect();
        let mut seeds = Vec::new();
        for seed in cx.facts.seeds.iter().cloned().chain(cx.files().named_seeds()) {
            if !own.contains(&seed) && !seeds.contains(&seed) {
                seeds.push(seed);
            }
        }
        seeds
    }

    /// The members that have run longest, and the seeds unless those members are all that there are.
    fn witnesses(&self, cx: &Step<'_>) -> Vec<Remote> {
        let is_asked =
            |it: &&MemberInfo| it.state == MemberState::Alive && !self.passed_over.contains(&it.node);
        let (temporary, mut permanent): (Vec<_>, Vec<_>) =
            self.members.values().filter(is_asked).partition(|member| member.node.is_temporary());
        permanent.sort_by_key(|member| member.since);
        let addresses = permanent.iter().filter_map(|member| member.addresses.first());
        let mut witnesses: Vec<_> = addresses.take(MAX_WITNESSES).copied().map(remote_of).collect();
        if permanent.len() > MAX_WITNESSES || (permanent.is_empty() && !temporary.is_empty()) {
            witnesses.extend(self.seeds(cx));
        }
        witnesses
    }

    fn merge(&mut self, replies: Vec<(Remote, List)>) -> Result<(), Error> {
        let was_alone = self.is_alone();
        let own = lister(self.members.values());
        let mut failure = None;
        for (witness, reply) in replies {
            match reply {
                // A node of another cluster may have a member's address by now.
                Ok(list) if was_alone || lister(&list).is_some_and(|it| self.members.contains_key(&it)) => {
                    self.add(list)
                }
                Ok(_) => {}
                Err(error) => failure = Some((witness, error)),
            }
        }
        match failure {
            // A seed may be this node itself, whose answer adds nothing.
            Some((seed, error)) if self.members.keys().all(|node| Some(*node) == own) => {
                let text = format!("this machine has not reached its cluster at {seed} yet ({error})");
                Err(Error::new(ErrorKind::Unreachable, text))
            }
            _ => Ok(()),
        }
    }

    fn add(&mut self, list: Vec<MemberInfo>) {
        // Without a node that has replied, the list so far is from this machine's file, and any member knows better.
        if lister(self.members.values()).is_none() {
            return self.members.extend(list.into_iter().map(|member| (member.node, member)));
        }
        for mut member in list {
            if member.state == MemberState::Replies {
                member.state = MemberState::Alive;
            }
            self.members.entry(member.node).or_insert(member);
        }
    }
}

impl Task for Completion {
    type Output = List;

    fn poll(&mut self, cx: &mut Step<'_>) -> Poll<List> {
        let ask = |nodes: Vec<Remote>| State::Asking(Survey::new(nodes.into_iter().map(Witness::new)));
        loop {
            self.state = match &mut self.state {
                State::Start => {
                    ready!(cx.read_files());
                    if !self.is_alone() {
                        ask(self.witnesses(cx))
                    } else if self.members.is_empty() || self.seeds(cx).is_empty() {
                        ask(self.seeds(cx))
                    } else {
                        State::CheckingOwn(ListCall::new(None, None))
                    }
                }
                State::CheckingOwn(call) => {
                    let own = ready!(call.poll(cx)).unwrap_or_default();
                    let is_own = lister(&own) == lister(self.members.values());
                    ask(if is_own { self.seeds(cx) } else { Vec::new() })
                }
                State::Asking(survey) => {
                    let replies = ready!(cx.limited(REPLY_TIME, |cx| survey.poll(cx)));
                    self.merge(replies)?;
                    return Poll::Ready(Ok(std::mem::take(&mut self.members).into_values().collect()));
                }
            };
        }
    }
}

/// The node that has given a list.
fn lister<'a>(list: impl IntoIterator<Item = &'a MemberInfo>) -> Option<NodeId> {
    list.into_iter().find(|member| member.state == MemberState::Replies).map(|member| member.node)
}

/// Asks one node for the nodes that it knows.
#[derive(Debug)]
struct Witness {
    remote: Remote,
    call: ListCall,
}

impl Witness {
    fn new(remote: Remote) -> Witness {
        Witness { call: ListCall::new(Some(remote.clone()), None), remote }
    }
}

impl Task for Witness {
    type Output = (Remote, List);

    fn poll(&mut self, cx: &mut Step<'_>) -> Poll<(Remote, List)> {
        self.call.poll(cx).map(|list| (self.remote.clone(), list))
    }
}
