//! Asks a node which log it has under a name, as far as the choice among holders needs it, and asks many nodes side by side.
//!
//! ```text
//!   Log --partitions--> FirstPartition      A state whose request would add nothing is left out.
//!    |                       |
//!    +-----------------------+--> Cursor --> the holding
//! ```

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::task::{Poll, ready};

use netchan_proto::wire::{Cursors, MemberInfo, Reply, Request};
use netchan_proto::{ChannelName, CursorName, NodeId};

use super::choice::{Answer, Holding};
use super::exchange::{Call, unexpected};
use super::{Locator, Peer, Question, Reached, Response, Step, Task};
use crate::error::{Error, ErrorKind};

/// The members that are asked at the same time. More would let one search of a large cluster use up the program's descriptors.
const MAX_ASKED: usize = 32;

/// One request. Ends with the node that answered and its replies or its refusal, or with the reason why it cannot tell now.
#[derive(Debug)]
pub(super) struct Asking {
    call: Call,
    /// How the text of an error begins. The client says itself what an error is about.
    about: String,
}

impl Asking {
    pub(super) fn new(peer: &Peer, name: &ChannelName, request: Request) -> Asking {
        Asking {
            call: Call::new(Question::Request(peer.clone(), request)),
            about: format!("{peer}: {name}: "),
        }
    }
}

impl Task for Asking {
    type Output = Result<(Reached, Result<Vec<Reply>, Error>), Error>;

    fn poll(&mut self, cx: &mut Step<'_>) -> Poll<Self::Output> {
        Poll::Ready(match ready!(self.call.poll(cx))? {
            Response::Replies(node, Err(error)) if error.is_retryable() || node.is_none() => {
                let text = error.to_string();
                Err(error.with_text(text.strip_prefix(&self.about).unwrap_or(&text)))
            }
            Response::Replies(node, replies) => {
                Ok((node.unwrap_or(Reached { node: NodeId::NONE, address: None }), replies))
            }
            other => Err(unexpected(&other)),
        })
    }
}

/// Ends with what a node has under a name, or with the reason why it cannot be reached or cannot tell now.
#[derive(Debug)]
pub(super) struct Inquiry {
    peer: Peer,
    name: ChannelName,
    cursor: Option<CursorName>,
    holding: Holding,
    /// The name of the log that was found, which may be that of a partition.
    log_name: Option<ChannelName>,
    state: State,
    asking: Asking,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    Log,
    FirstPartition,
    Cursor,
}

impl Inquiry {
    pub(super) fn new(peer: Peer, name: ChannelName, cursor: Option<CursorName>) -> Inquiry {
        let addresses = if let Peer::Member(addresses) = &peer { addresses.clone() } else { Vec::new() };
        let asking = Asking::new(&peer, &name, Request::Stat(name.clone()));
        let holding = Holding::unknown(NodeId::NONE, addresses);
        Inquiry { peer, name, cursor, holding, log_name: None, state: State::Log, asking }
    }

    fn note(&mut self, Reached { node, address }: Reached, replies: Result<Vec<Reply>, Error>) {
        if self.state <= State::FirstPartition {
            let refusal = replies.as_ref().err();
            self.holding.reached_at = address;
            let partitions = refusal.and_then(Error::partitions);
            self.holding.is_missing =
                partitions.is_some() || refusal.is_some_and(|it| it.kind() == ErrorKind::NoChannel);
            (self.holding.node, self.holding.partitions) = (node, self.holding.partitions.or(partitions));
        }
        // A refusal, as for lack of a right, leaves unknown what was asked for.
        for reply in replies.unwrap_or_default() {
            match reply {
                Reply::Stat(info) => (self.holding.log, self.log_name) = (Some(info.id), Some(info.name)),
                Reply::Cursors(page) => {
                    let found =
                        page.cursors.iter().find(|info| Some(&info.key.cursor) == self.cursor.as_ref());
                    self.holding.cursor = self.holding.cursor.or(found.map(|info| info.created));
                }
                _ => {}
            }
        }
    }

    fn next(&self) -> Option<(State, Request)> {
        // A channel with partitions has no log of its own, so the first partition stands for it.
        if self.state < State::FirstPartition
            && self.holding.partitions.is_some()
            && let Ok(first) = self.name.with_partition(0)
        {
            return Some((State::FirstPartition, Request::Stat(first)));
        }
        // Among several holders, a client returns to the one that has its cursor.
        let channel =
            self.log_name.clone().filter(|_| self.state < State::Cursor && self.cursor.is_some())?;
        Some((State::Cursor, Request::Cursors(Cursors { channel: Some(channel), after: None })))
    }
}

impl Task for Inquiry {
    type Output = Result<Holding, Error>;

    fn poll(&mut self, cx: &mut Step<'_>) -> Poll<Self::Output> {
        loop {
            let (node, replies) = ready!(self.asking.poll(cx))?;
            self.note(node, replies);
            let Some((state, request)) = self.next() else { return Poll::Ready(Ok(self.holding.clone())) };
            (self.state, self.asking) = (state, Asking::new(&self.peer, &self.name, request));
        }
    }
}

/// The inquiry at a member, whose answer also says whom the cluster lists at its addresses.
#[derive(Debug)]
pub(super) struct Interview {
    listed: NodeId,
    addresses: Vec<SocketAddr>,
    inquiry: Inquiry,
}

impl Interview {
    pub(super) fn new(member: &MemberInfo, name: ChannelName, cursor: Option<CursorName>) -> Interview {
        let inquiry = Inquiry::new(Peer::at(member.addresses.clone()), name, cursor);
        Interview { listed: member.node, addresses: member.addresses.clone(), inquiry }
    }
}

impl Task for Interview {
    type Output = Answer;

    fn poll(&mut self, cx: &mut Step<'_>) -> Poll<Answer> {
        let holding = ready!(self.inquiry.poll(cx));
        Poll::Ready(Answer { listed: self.listed, addresses: self.addresses.clone(), holding })
    }
}

impl Locator {
    /// Asks each of the `members` for the client's channel.
    pub(super) fn survey(&self, members: &[MemberInfo]) -> Survey<Interview> {
        let interview = |member| Interview::new(member, self.wanted.name.clone(), self.cursor());
        Survey::new(members.iter().map(interview))
    }
}

/// Runs tasks side by side, and collects their results in the order in which they end.
#[derive(Debug)]
pub(super) struct Survey<T: Task> {
    waiting: VecDeque<T>,
    results: Vec<T::Output>,
}

impl<T: Task> Survey<T> {
    pub(super) fn new(tasks: impl Iterator<Item = T>) -> Survey<T> {
        Survey { waiting: tasks.collect(), results: Vec::new() }
    }

    pub(super) fn poll(&mut self, cx: &mut Step<'_>) -> Poll<Vec<T::Output>> {
        self.poll_until(cx, |_| false)
    }

    /// Ends early with a result that `is_enough`, so that a frozen member does not hold up one that was found.
    pub(super) fn poll_until(
        &mut self,
        cx: &mut Step<'_>,
        is_enough: impl Fn(&T::Output) -> bool,
    ) -> Poll<Vec<T::Output>> {
        let mut index = 0;
        while let Some(task) = self.waiting.get_mut(index).filter(|_| index < MAX_ASKED) {
            let Poll::Ready(result) = task.poll(cx) else {
                index += 1;
                continue;
            };
            self.waiting.remove(index);
            if is_enough(&result) {
                self.waiting.clear();
            }
            self.results.push(result);
        }
        if self.waiting.is_empty() { Poll::Ready(std::mem::take(&mut self.results)) } else { Poll::Pending }
    }
}
