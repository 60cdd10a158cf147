//! Runs the searches of [`locate`](crate::client::locate): gives them the facts, asks their questions, and keeps their timer.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Poll, ready};

use netchan_proto::ChannelName;
use netchan_proto::wire::{MemberInfo, Request};
use netchan_store::ClusterFile;

use crate::client::locate::{
    Completion, Exchange, Facts, Files, Holders, Listing, Peer, Question, Response, Step, Task,
};
use crate::driver::silence::poll_heard;
use crate::driver::{BoxFuture, Connector, NodeRuntime, Runtime, Timer};
use crate::error::Error;
use crate::target::Remote;
use crate::wake::lock;

impl<Rt: Runtime> NodeRuntime<Rt> {
    /// Drives a search until it ends.
    pub(super) fn search<T, S: FnMut(&mut Step<'_>) -> Poll<T> + Send>(
        self: &Arc<Self>,
        mut search: S,
    ) -> impl Future<Output = T> + Send + use<Rt, T, S> {
        let (runtime, mut timer, mut exchange) =
            (Arc::clone(self), self.runtime().timer(), Exchange::default());
        let (mut asked, mut has_news) = (Vec::<(u64, BoxFuture<_>)>::new(), true);
        poll_fn(move |cx| {
            loop {
                // A client polls its watch with each batch of records, so a poll without news must cost little.
                if std::mem::take(&mut has_news) {
                    let facts = runtime.facts();
                    if let Poll::Ready(done) =
                        exchange.step(timer.now(), &facts, &mut lock(&runtime.searches), &mut search)
                    {
                        return Poll::Ready(done);
                    }
                    asked.retain(|(ticket, _)| exchange.needs(*ticket));
                    for (ticket, question) in exchange.take_questions() {
                        asked.push((ticket, Box::pin(Arc::clone(&runtime).answer(question))));
                    }
                }
                asked.retain_mut(|(ticket, asking)| {
                    let (polled, is_heard) = poll_heard(|| asking.as_mut().poll(cx));
                    has_news |= is_heard || polled.is_ready();
                    is_heard.then(|| exchange.on_heard(*ticket, timer.now()));
                    polled.map(|response| exchange.on_response(*ticket, response, timer.now())).is_pending()
                });
                if !has_news {
                    ready!(timer.poll(exchange.wake_at(), cx));
                    has_news = true;
                }
            }
        })
    }

    /// The nodes of a cluster, or only the members that have `channel`. See [`Listing`] and [`Holders`].
    pub(crate) fn list_members(
        self: &Arc<Self>,
        remote: Option<Remote>,
        channel: Option<&ChannelName>,
    ) -> BoxFuture<Result<Vec<MemberInfo>, Error>> {
        let Some(channel) = channel else {
            let mut listing = Listing::new(remote, None);
            return Box::pin(self.search(move |cx| listing.poll(cx)));
        };
        let mut holders = Holders::new(remote, channel, None);
        Box::pin(self.search(move |cx| holders.poll(cx)))
    }

    /// See [`Completion`].
    pub(crate) async fn complete_members(
        self: &Arc<Self>,
        members: Vec<MemberInfo>,
    ) -> Result<Vec<MemberInfo>, Error> {
        let mut completion = Completion::new(members, Vec::new());
        self.search(move |cx| completion.poll(cx)).await
    }

    pub(super) fn facts(&self) -> Facts {
        let (node, joining) = (self.node(), &self.settings.joining);
        let cluster = node.cluster();
        Facts {
            id: Some(node.id()),
            has_storage: self.has_storage(),
            has_data_dir: self.settings.data_dir.is_some(),
            has_store: node.store().is_some(),
            is_member: cluster.is_some(),
            has_fellows: cluster.is_some_and(|cluster| cluster.has_members()),
            has_lan: joining.lan,
            seeds: joining.seeds.clone(),
            neighbours: self.neighbours(),
        }
    }

    async fn answer(self: Arc<Self>, question: Question) -> Result<Response, Error> {
        let (peer, request) = match question {
            Question::Request(peer, request) => (peer, request),
            Question::Here(request) => return Ok(Response::Replies(None, self.request(request, None).await)),
            Question::Has(name) => return self.has_channel(&name).await.map(Response::Has),
            Question::Serves(name) => match self.node().store() {
                Some(store) => return Ok(Response::Has(store.has_channel(&name))),
                None => (Peer::Here, Request::Stat(name)),
            },
            Question::Members(remote, channel) => {
                return self
                    .ask_for_members(remote, channel)
                    .await
                    .map(|(all, at)| Response::Members(all, at));
            }
            Question::Files => {
                let dir = self.data_dir()?.to_owned();
                let read = move || Files {
                    seeds: self.seeds_of_this_machine(),
                    members: ClusterFile::Members.read(&dir),
                };
                return Rt::spawn_blocking(read).await.map(Response::Files);
            }
        };
        self.request_once(request, peer).await.map(|(reached, replies)| Response::Replies(reached, replies))
    }

    pub(super) fn connector_to(self: &Arc<Self>, peer: Peer) -> Result<Connector<Rt::Stream>, Error> {
        let runtime = Arc::clone(self);
        match peer {
            Peer::Here => self.connector(None),
            Peer::Named(remote) => self.target_connector(Some(remote)),
            Peer::Member(addresses) => {
                Ok(Box::new(move || Box::pin(Arc::clone(&runtime).dial_member(addresses.clone()))))
            }
        }
    }
}
