//! Asks the members that have a channel of one name which log that is, as far as the choice among them needs it.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;

use netchan_proto::wire::{Cursors, ListMembers, MemberInfo, MemberState, Reply, Request};
use netchan_proto::{LogId, NodeId};

use super::{Finder, reachable};
use crate::client::request::PendingRequest;
use crate::driver::client_driver::drive;
use crate::driver::route::choice::{Answer, Answers, Holding, Preference, choose};
use crate::driver::{Connector, Runtime};
use crate::error::{Error, ErrorKind};
use crate::machine::Machine;
use crate::target::Remote;

/// Members that are asked at the same time.
const MAX_ASKED: usize = 32;

/// The node that a question goes to.
#[derive(Clone, Copy)]
pub(super) enum Peer<'a> {
    /// A member at these addresses, or without any the node of this machine.
    Member(&'a [SocketAddr]),
    /// The node in a target.
    Named(&'a Remote),
}

/// Asks members side by side, until an answer `is_enough`.
pub(super) async fn ask_each<T, F: Future<Output = T>>(
    members: &[MemberInfo],
    ask: impl Fn(&MemberInfo) -> F,
    is_enough: impl Fn(&T) -> bool,
) -> Vec<T> {
    let (mut unasked, mut asked, mut answers) = (members.iter(), Vec::new(), Vec::new());
    while !answers.last().is_some_and(&is_enough) {
        while asked.len() < MAX_ASKED
            && let Some(member) = unasked.next()
        {
            asked.push(Box::pin(ask(member)));
        }
        if asked.is_empty() {
            break;
        }
        let (index, answer) = poll_fn(|cx| {
            let polled = asked.iter_mut().enumerate();
            let mut polled = polled.map(|(index, asked)| asked.as_mut().poll(cx).map(|it| (index, it)));
            polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
        })
        .await;
        drop(asked.swap_remove(index));
        answers.push(answer);
    }
    answers
}

impl<Rt: Runtime> Finder<Rt> {
    /// The holder at which a client begins. `None` if there are no `holders`.
    ///
    /// # Errors
    /// The position or the cursor may belong to a member that cannot be asked now.
    pub(super) async fn choose(self: &Arc<Self>, holders: &[MemberInfo]) -> Result<Option<Holding>, Error> {
        let (preference, asked) = match (self.wanted.log, &self.wanted.cursor) {
            _ if holders.is_empty() => return Ok(None),
            (Some(log), _) => return self.choose_by_log(log, holders).await,
            (None, Some(_)) => (Preference::Cursor, holders),
            (None, None) => (Preference::First, &holders[..1]),
        };
        choose(preference, &Answers { holders: self.ask_all(asked, |_| false).await, ..Answers::default() })
    }

    /// Like [`choose`](Self::choose), for a client with a position. Other members than the `holders` may have its log too.
    pub(super) async fn choose_by_log(
        self: &Arc<Self>,
        log: LogId,
        holders: &[MemberInfo],
    ) -> Result<Option<Holding>, Error> {
        let has_log = |holding: &Holding| holding.log == Some(log);
        let mut answers = Answers { holders: self.ask_all(holders, has_log).await, ..Answers::default() };
        if !answers.holders.iter().flat_map(|answer| &answer.holding).any(has_log) {
            // A member that has just returned may not have said yet that it has the channel.
            let mut members = self.runtime.list_members(None, None).await.unwrap_or_default();
            members.retain(|member| holders.iter().all(|holder| holder.node != member.node));
            answers.others = self.ask_all(&reachable(members.clone()), has_log).await;
            members.retain(|member| !member.state.is_running() && !member.node.is_temporary());
            answers.gone = members.iter().filter_map(|member| member.addresses.first().copied()).collect();
        }
        choose(Preference::Log(log), &answers)
    }

    /// Asks members until an answer `is_enough`.
    pub(super) async fn ask_all(
        self: &Arc<Self>,
        members: &[MemberInfo],
        is_enough: impl Fn(&Holding) -> bool,
    ) -> Vec<Answer> {
        let ask = |member: &MemberInfo| {
            let (finder, listed, addresses) = (Arc::clone(self), member.node, member.addresses.clone());
            async move { Answer { listed, holding: finder.ask(addresses.clone()).await, addresses } }
        };
        ask_each(members, ask, move |answer| answer.holding.as_ref().is_ok_and(&is_enough)).await
    }

    /// Asks the node at these addresses, or without any that of this machine.
    ///
    /// # Errors
    /// It cannot be reached, or cannot tell now.
    pub(super) async fn ask(&self, addresses: Vec<SocketAddr>) -> Result<Holding, Error> {
        let holding = self.ask_peer(Peer::Member(&addresses)).await?;
        Ok(Holding { addresses, ..holding })
    }

    /// Like [`ask`](Self::ask), but the result has no addresses.
    pub(super) async fn ask_peer(&self, peer: Peer<'_>) -> Result<Holding, Error> {
        let name = &self.wanted.name;
        let (mut node, mut replies) = self.request(peer, Request::Stat(name.clone())).await?;
        let partitions = replies.as_ref().err().and_then(Error::partitions);
        if partitions.is_some()
            && let Ok(first) = name.with_partition(0)
        {
            (node, replies) = self.request(peer, Request::Stat(first)).await?;
        }
        // Earlier releases do not tell their id in the handshake if they require a token.
        if node == NodeId::NONE {
            let request = Request::Members(ListMembers { after: NodeId::NONE, channel: None });
            for page in self.request(peer, request).await?.1.unwrap_or_default() {
                let Reply::Members(page) = page else { continue };
                let replying = page.members.iter().find(|member| member.state == MemberState::Replies);
                node = replying.map_or(node, |member| member.node);
            }
        }
        let is_missing = replies
            .as_ref()
            .is_err_and(|error| error.kind() == ErrorKind::NoChannel || error.partitions().is_some());
        let holding = Holding { partitions, is_missing, ..Holding::unknown(node, Vec::new()) };
        let Some(Reply::Stat(info)) = replies.unwrap_or_default().pop() else {
            return Ok(holding);
        };
        let mut cursor = None;
        if let Some(wanted) = self.wanted.cursor.as_ref().filter(|_| self.chosen.get().is_none()) {
            let request = Request::Cursors(Cursors { channel: Some(info.name.clone()), after: None });
            for page in self.request(peer, request).await?.1.unwrap_or_default() {
                let Reply::Cursors(page) = page else { continue };
                let found = page.cursors.iter().find(|info| info.key.cursor == *wanted);
                cursor = cursor.or(found.map(|info| info.created));
            }
        }
        Ok(Holding { log: Some(info.id), cursor, ..holding })
    }

    /// Returns the node that answered, and its replies or its refusal.
    pub(super) async fn request(
        &self,
        peer: Peer<'_>,
        request: Request,
    ) -> Result<(NodeId, Result<Vec<Reply>, Error>), Error> {
        let runtime = Arc::clone(&self.runtime);
        let (to, connector): (String, Connector<Rt::Stream>) = match peer {
            Peer::Named(remote) => (remote.to_string(), runtime.target_connector(Some(remote.clone()))?),
            Peer::Member([]) => (String::new(), runtime.connector(None)?),
            Peer::Member(addresses @ [first, ..]) => {
                let addresses = addresses.to_vec();
                let connector: Connector<Rt::Stream> = Box::new(move || {
                    let (runtime, addresses) = (Arc::clone(&runtime), addresses.clone());
                    Box::pin(async move { runtime.dial_member(addresses).await })
                });
                (first.to_string(), connector)
            }
        };
        // The client says what an error is about.
        let about = format!("{to}: {}: ", self.wanted.name);
        let (request, mut peer) = (PendingRequest::new(&self.runtime.node(), request, to), None);
        let replies = drive(Arc::clone(&self.runtime), request, connector, |request| {
            peer = peer.or_else(|| Some(request.connection()?.peer()?.node));
            request.take_replies()
        });
        match replies.await {
            Err(error) if error.is_retryable() || peer.is_none() => {
                let text = error.to_string();
                Err(error.with_text(text.strip_prefix(&about).unwrap_or(&text)))
            }
            replies => Ok((peer.unwrap_or(NodeId::NONE), replies)),
        }
    }
}
