//! The senders of a command by their numbers: one, or one for each file that is sent over several runs.

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut};

use netchan::Sender;
use tokio::sync::watch;

/// The senders that are open, for tasks that watch them.
#[derive(Clone, Debug)]
pub(super) struct OpenLogs {
    of_sources: watch::Receiver<BTreeMap<usize, Vec<Sender>>>,
    others: Vec<Sender>,
}

impl OpenLogs {
    /// The senders of all files and partitions.
    pub(super) fn now(&self) -> Vec<Sender> {
        self.of_sources.borrow().values().flatten().chain(&self.others).cloned().collect()
    }
}

/// What is kept with each sender.
#[derive(Debug)]
pub(super) struct Sources<T> {
    all: BTreeMap<usize, T>,
    open: watch::Sender<BTreeMap<usize, Vec<Sender>>>,
    logs: OpenLogs,
}

impl<T> Sources<T> {
    /// `others` are senders that have no input of their own.
    pub(super) fn new(others: Vec<Sender>) -> Sources<T> {
        let (open, of_sources) = watch::channel(BTreeMap::new());
        Sources { all: BTreeMap::new(), open, logs: OpenLogs { of_sources, others } }
    }

    pub(super) fn add(&mut self, at: usize, logs: Vec<Sender>, source: T) {
        self.all.insert(at, source);
        self.open.send_modify(|open| drop(open.insert(at, logs)));
    }

    pub(super) fn remove(&mut self, at: usize) -> Option<T> {
        self.open.send_modify(|open| drop(open.remove(&at)));
        self.all.remove(&at)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.all.values()
    }

    pub(super) fn open(&self) -> OpenLogs {
        self.logs.clone()
    }
}

/// The reading thread names a sender only between its opening and its closing.
impl<T> Index<usize> for Sources<T> {
    type Output = T;

    fn index(&self, at: usize) -> &T {
        &self.all[&at]
    }
}

impl<T> IndexMut<usize> for Sources<T> {
    fn index_mut(&mut self, at: usize) -> &mut T {
        self.all.get_mut(&at).expect("the sender is open")
    }
}
