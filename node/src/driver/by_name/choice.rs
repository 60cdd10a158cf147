//! Chooses among the members that have a channel of one name, by asking each which log that is.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;

use netchan_proto::wire::{Cursors, ListMembers, MemberInfo, MemberState, Reply, Request};
use netchan_proto::{LogId, NodeId, Timestamp};

use super::{Finder, Place, reachable};
use crate::client::chosen_log::address_taken;
use crate::client::request::PendingRequest;
use crate::driver::client_driver::drive;
use crate::driver::{Connector, Runtime};
use crate::error::{Error, ErrorKind};
use crate::machine::Machine;

/// Members that are asked at the same time.
const MAX_ASKED: usize = 32;

/// What a node has under the name.
#[derive(Clone, Debug)]
pub(super) struct Holding {
    /// The node that answered, which may not be the one that is listed with these addresses.
    pub(super) node: NodeId,
    addresses: Vec<SocketAddr>,
    /// Its log, or that of the first partition. `None` if there is none, or the node does not say.
    pub(super) log: Option<LogId>,
    /// When the wanted cursor was created, if the node has it.
    cursor: Option<Timestamp>,
}

impl Holding {
    pub(super) fn place(&self) -> Place {
        if self.addresses.is_empty() {
            return Place::Here;
        }
        Place::Member { addresses: self.addresses.clone(), node: self.node }
    }
}

/// Asks members side by side, until an answer `is_enough`.
pub(super) async fn ask_each<T, F: Future<Output = T>>(
    members: &[MemberInfo],
    ask: impl Fn(&MemberInfo) -> F,
    is_enough: impl Fn(&T) -> bool,
) -> Vec<(NodeId, T)> {
    let (mut unasked, mut asked, mut answers) = (members.iter(), Vec::new(), Vec::new());
    while !answers.last().is_some_and(|(_, answer)| is_enough(answer)) {
        while asked.len() < MAX_ASKED
            && let Some(member) = unasked.next()
        {
            asked.push((member.node, Box::pin(ask(member))));
        }
        if asked.is_empty() {
            break;
        }
        let (index, answer) = poll_fn(|cx| {
            let polled = asked.iter_mut().enumerate();
            let mut polled = polled.map(|(index, (_, asked))| asked.as_mut().poll(cx).map(|it| (index, it)));
            polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
        })
        .await;
        answers.push((asked.swap_remove(index).0, answer));
    }
    answers
}

impl<Rt: Runtime> Finder<Rt> {
    /// The holder at which a client begins. `None` if there are no `holders`.
    ///
    /// # Errors
    /// The position or the cursor may belong to a member that cannot be asked now.
    pub(super) async fn choose(self: &Arc<Self>, holders: &[MemberInfo]) -> Result<Option<Place>, Error> {
        let Some(first) = holders.first() else { return Ok(None) };
        let chosen = match (self.wanted.log, &self.wanted.cursor) {
            (Some(log), _) => self.with_log(log, holders).await?,
            (None, Some(_)) if holders.len() > 1 => self.with_cursor(holders).await?,
            _ => None,
        };
        if chosen.is_some() {
            return Ok(chosen);
        }
        match self.ask(first.addresses.clone()).await {
            Ok(holding) => Ok(Some(holding.place())),
            Err(error) if error.is_retryable() => Err(error),
            // A refusal, as of the token, is left to the client: it meets the same on its own connection.
            Err(_) => Ok(Some(Place::Member { addresses: first.addresses.clone(), node: first.node })),
        }
    }

    /// The member that has the log of a position. `None` if no node of the cluster can have it.
    pub(super) async fn with_log(
        self: &Arc<Self>,
        log: LogId,
        holders: &[MemberInfo],
    ) -> Result<Option<Place>, Error> {
        let has_log = |holding: &Holding| holding.log == Some(log);
        let (answers, failure) = self.ask_all(holders, has_log).await;
        if let Some(found) = answers.into_iter().find(has_log) {
            return Ok(Some(found.place()));
        }
        // A member that has just returned may not have said yet that it has the channel.
        let mut members = self.runtime.list_members(None, None).await.unwrap_or_default();
        members.retain(|member| holders.iter().all(|holder| holder.node != member.node));
        let (answers, _) = self.ask_all(&reachable(members.clone()), has_log).await;
        if let Some(found) = answers.iter().find(|holding| has_log(holding)) {
            return Ok(Some(found.place()));
        }
        if let Some(failure) = failure {
            return Err(failure);
        }
        let gone = members.iter().filter(|member| !member.state.is_running() && !member.node.is_temporary());
        let gone: BTreeSet<_> =
            gone.filter_map(|member| Some(member.addresses.first()?.to_string())).collect();
        if gone.is_empty() {
            return Ok(None);
        }
        let text = format!(
            "no running node has the log of the position: the channel was created again, or it is on a node that is gone ({})",
            Vec::from_iter(gone).join(", ")
        );
        Err(Error::new(ErrorKind::OtherLog, text))
    }

    /// The holder that has had the cursor for longest.
    async fn with_cursor(self: &Arc<Self>, holders: &[MemberInfo]) -> Result<Option<Place>, Error> {
        let (answers, failure) = self.ask_all(holders, |_| false).await;
        let with_cursor = answers.iter().filter(|holding| holding.cursor.is_some());
        match with_cursor.min_by_key(|holding| (holding.cursor, holding.node)) {
            Some(found) => Ok(Some(found.place())),
            None => failure.map_or(Ok(None), Err),
        }
    }

    /// Asks members until an answer `is_enough`. Also returns why one of them did not answer.
    pub(super) async fn ask_all(
        self: &Arc<Self>,
        members: &[MemberInfo],
        is_enough: impl Fn(&Holding) -> bool,
    ) -> (Vec<Holding>, Option<Error>) {
        let ask = |member: &MemberInfo| {
            let (finder, addresses) = (Arc::clone(self), member.addresses.clone());
            async move { finder.ask(addresses).await }
        };
        let (mut answers, mut failure) = (Vec::new(), None);
        for (listed, answer) in
            ask_each(members, ask, move |answer| answer.as_ref().is_ok_and(&is_enough)).await
        {
            match answer {
                Ok(holding) => {
                    if holding.node != listed {
                        failure = Some(address_taken());
                    }
                    answers.push(holding);
                }
                Err(error) => failure = Some(error),
            }
        }
        (answers, failure)
    }

    /// Asks the node at these addresses, or without any that of this machine.
    ///
    /// # Errors
    /// It cannot be reached, or cannot tell now.
    pub(super) async fn ask(&self, addresses: Vec<SocketAddr>) -> Result<Holding, Error> {
        let name = &self.wanted.name;
        let (mut node, mut replies) = self.request(&addresses, Request::Stat(name.clone())).await?;
        if replies.as_ref().is_err_and(|error| error.partitions().is_some())
            && let Ok(first) = name.with_partition(0)
        {
            (node, replies) = self.request(&addresses, Request::Stat(first)).await?;
        }
        // Earlier releases do not tell their id in the handshake if they require a token.
        if node == NodeId::NONE {
            let request = Request::Members(ListMembers { after: NodeId::NONE, channel: None });
            for page in self.request(&addresses, request).await?.1.unwrap_or_default() {
                let Reply::Members(page) = page else { continue };
                let replying = page.members.iter().find(|member| member.state == MemberState::Replies);
                node = replying.map_or(node, |member| member.node);
            }
        }
        let Some(Reply::Stat(info)) = replies.unwrap_or_default().pop() else {
            return Ok(Holding { node, addresses, log: None, cursor: None });
        };
        let mut cursor = None;
        if let Some(wanted) = self.wanted.cursor.as_ref().filter(|_| self.chosen.get().is_none()) {
            let request = Request::Cursors(Cursors { channel: Some(info.name.clone()), after: None });
            for page in self.request(&addresses, request).await?.1.unwrap_or_default() {
                let Reply::Cursors(page) = page else { continue };
                let found = page.cursors.iter().find(|info| info.key.cursor == *wanted);
                cursor = cursor.or(found.map(|info| info.created));
            }
        }
        Ok(Holding { node, addresses, log: Some(info.id), cursor })
    }

    /// Returns the node that answered, and its replies or its refusal.
    pub(super) async fn request(
        &self,
        addresses: &[SocketAddr],
        request: Request,
    ) -> Result<(NodeId, Result<Vec<Reply>, Error>), Error> {
        let to = addresses.first().map(ToString::to_string).unwrap_or_default();
        // The client says what an error is about.
        let about = format!("{to}: {}: ", self.wanted.name);
        let (runtime, addresses) = (Arc::clone(&self.runtime), addresses.to_vec());
        let connector: Connector<Rt::Stream> = match addresses.is_empty() {
            true => runtime.connector(None)?,
            false => Box::new(move || {
                let (runtime, addresses) = (Arc::clone(&runtime), addresses.clone());
                Box::pin(async move { runtime.dial_member(addresses).await })
            }),
        };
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
