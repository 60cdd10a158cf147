//! The links to one node. A link is listed for as long as it has a publisher, or one is on its way to it.

use std::sync::Arc;

use netchan_proto::Instant;
use netchan_proto::limits::MAX_LINK_SENDERS;
use netchan_proto::wire::{Reply, Request};

use super::Link;
use super::moves::Usage;
use super::pace::ControlRate;
use super::requests::Question;
use crate::client::publisher::PublisherStream;
use crate::core::node::NodeCore;
use crate::error::Error;
use crate::reply::oneshot;
use crate::sync::Mutex;
use crate::wake::{DriverWaker, Mailbox, lock};

/// Fast publishers that move to links of their own. The windows of more than these fill the network together.
const MAX_EXCLUSIVE: usize = 32;

#[derive(Debug)]
pub(super) enum Arrival {
    Publisher(Box<PublisherStream>),
    Request(Box<Question>),
}

/// The part of a link that other threads use.
#[derive(Debug)]
pub(super) struct Inbox {
    pub(super) driver: Arc<DriverWaker>,
    pub(super) arrivals: Mailbox<Arrival>,
    pub(super) control: ControlRate,
}

impl Inbox {
    pub(super) fn new() -> Inbox {
        let driver = Arc::default();
        Inbox { arrivals: Mailbox::new(&driver), driver, control: ControlRate::default() }
    }
}

#[derive(Debug)]
struct Entry {
    inbox: Arc<Inbox>,
    /// With those in its inbox; never 0.
    publishers: usize,
    is_exclusive: bool,
}

impl Entry {
    fn is_open(&self, now: Instant) -> bool {
        !self.is_exclusive && !self.inbox.control.is_busy(now)
    }

    fn has_room(&self, now: Instant) -> bool {
        self.is_open(now) && self.publishers < MAX_LINK_SENDERS
    }
}

/// The links to one node.
#[derive(Debug, Default)]
pub(crate) struct Pool(Mutex<Vec<Entry>>);

impl Pool {
    /// Hands a publisher to a link. If that is a new one, the caller has to drive it.
    #[must_use]
    pub(crate) fn place(
        self: &Arc<Self>,
        node: &NodeCore,
        stream: PublisherStream,
        is_exclusive: bool,
        now: Instant,
    ) -> Option<Link> {
        let mut entries = lock(&self.0);
        if let Some(entry) = entries.iter_mut().find(|entry| !is_exclusive && entry.has_room(now)) {
            entry.publishers += 1;
            entry.inbox.arrivals.post(Arrival::Publisher(Box::new(stream)));
            return None;
        }
        let mut link = Link::new(node, stream);
        (link.pool, link.exclusive) = (Some(Arc::clone(self)), is_exclusive.then(|| Usage::new(now)));
        entries.push(Entry { inbox: Arc::clone(&link.inbox), publishers: 1, is_exclusive });
        Some(link)
    }

    /// Sends a request over a link. Errors are `about` this. `None` means that it was not carried out, and needs a connection of its own.
    pub(crate) async fn request(
        &self,
        request: Request,
        about: String,
        now: Instant,
    ) -> Option<Result<Reply, Error>> {
        let (reply, replied) = oneshot();
        let question = Arrival::Request(Box::new(Question { request, about, reply }));
        lock(&self.0).iter().find(|entry| entry.is_open(now))?.inbox.arrivals.post(question);
        replied.await.ok()
    }

    /// A publisher has left a link. Returns true if that was the last, so that the link is no longer listed.
    pub(super) fn release(&self, inbox: &Arc<Inbox>) -> bool {
        let mut entries = lock(&self.0);
        find(&mut entries, inbox).into_iter().for_each(|entry| entry.publishers -= 1);
        entries.retain(|entry| entry.publishers > 0);
        find(&mut entries, inbox).is_none()
    }

    pub(super) fn remove(&self, inbox: &Arc<Inbox>) {
        lock(&self.0).retain(|entry| !Arc::ptr_eq(&entry.inbox, inbox));
    }

    /// Keeps a link for its only publisher. Returns false if another one is on its way there.
    pub(super) fn make_exclusive(&self, inbox: &Arc<Inbox>) -> bool {
        find(&mut lock(&self.0), inbox).is_some_and(|entry| {
            entry.is_exclusive = entry.publishers == 1;
            entry.is_exclusive
        })
    }

    /// Opens an exclusive link to newcomers. Returns false, and does not, if another link has room.
    pub(super) fn share_if_needed(&self, inbox: &Arc<Inbox>, now: Instant) -> bool {
        let mut entries = lock(&self.0);
        let is_needed = !entries.iter().any(|entry| entry.has_room(now));
        find(&mut entries, inbox).into_iter().for_each(|entry| entry.is_exclusive = !is_needed);
        is_needed
    }

    /// The number of further publishers that may move to links of their own.
    pub(super) fn spare_exclusive(&self) -> usize {
        MAX_EXCLUSIVE.saturating_sub(lock(&self.0).iter().filter(|entry| entry.is_exclusive).count())
    }
}

fn find<'a>(entries: &'a mut [Entry], inbox: &Arc<Inbox>) -> Option<&'a mut Entry> {
    entries.iter_mut().find(|entry| Arc::ptr_eq(&entry.inbox, inbox))
}
