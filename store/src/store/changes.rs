//! The channels in the order of their last change, so that a watcher of many visits only those that have changed.
//!
//! A log reports one change, and then none until a watcher has looked at it. So a channel that nobody watches costs nothing.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::task::{Wake, Waker};

use netchan_proto::ChannelName;
use netchan_proto::limits::{MAX_LIST, WATCH_NAMES};

use crate::sync::{Mutex, locked};
use crate::table_sizes::table_sizes;

/// Its lock is taken after all others.
#[derive(Default)]
pub(super) struct ChangeOrder(Mutex<Order>);

#[derive(Default)]
struct Order {
    channels: BTreeMap<u64, ChannelName>,
    numbers: HashMap<ChannelName, u64>,
    last: u64,
    /// The number of the last change that was dropped.
    dropped: u64,
    watchers: BTreeMap<u64, Watcher>,
}

struct Watcher {
    /// The number of the last change that it has seen.
    after: u64,
    waker: Option<Waker>,
}

impl ChangeOrder {
    pub(super) fn note(&self, name: &ChannelName) {
        let mut guard = locked(&self.0);
        let order = &mut *guard;
        if order.watchers.is_empty() {
            return;
        }
        order.last += 1;
        order.channels.insert(order.last, name.clone());
        if let Some(earlier) = order.numbers.insert(name.clone(), order.last) {
            order.channels.remove(&earlier);
        } else if order.channels.len() > table_sizes().changes
            && let Some((number, name)) = order.channels.pop_first()
        {
            order.numbers.remove(&name);
            order.dropped = number;
        }
        let wakers: Vec<Waker> =
            order.watchers.values_mut().filter_map(|watcher| watcher.waker.take()).collect();
        drop(guard);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Makes a waker that notes a change of this channel.
    pub(super) fn waker(self: &Arc<Self>, name: ChannelName) -> Waker {
        Arc::new(Reporter { order: Arc::clone(self), name }).into()
    }

    /// Adds a watcher of all later changes, and returns its id.
    pub(super) fn add_watcher(&self) -> u64 {
        let order = &mut *locked(&self.0);
        order.last += 1;
        order.watchers.insert(order.last, Watcher { after: order.last, waker: None });
        order.last
    }

    pub(super) fn remove_watcher(&self, id: u64) {
        let mut order = locked(&self.0);
        let watcher = order.watchers.remove(&id);
        let unneeded = order.watchers.is_empty().then(|| std::mem::take(&mut *order));
        drop(order);
        drop((watcher, unneeded)); // without the lock
    }

    /// The next changed channels that match. `waker` is woken when there may be more. `None` if the watcher has missed a change.
    pub(super) fn next(
        &self,
        id: u64,
        matches: impl Fn(&ChannelName) -> bool,
        waker: &Waker,
    ) -> Option<Vec<ChannelName>> {
        let mut guard = locked(&self.0);
        let order = &mut *guard;
        let watcher = order.watchers.get_mut(&id).filter(|watcher| watcher.after >= order.dropped)?;
        let later = order.channels.range(watcher.after + 1..).take(WATCH_NAMES);
        let names = later.inspect(|(number, _)| watcher.after = **number).map(|(_, name)| name);
        let names = names.filter(|name| matches(name)).take(MAX_LIST).cloned().collect();
        if order.channels.range(watcher.after + 1..).next().is_some() {
            drop(guard);
            waker.wake_by_ref();
        } else {
            watcher.waker = Some(waker.clone());
        }
        Some(names)
    }
}

struct Reporter {
    order: Arc<ChangeOrder>,
    name: ChannelName,
}

impl Wake for Reporter {
    fn wake(self: Arc<Self>) {
        self.order.note(&self.name);
    }
}
