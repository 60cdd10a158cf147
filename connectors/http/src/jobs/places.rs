//! The takes that wait for one worker's jobs, in the order of their arrival.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use crate::lock::lock;

#[derive(Debug, Default)]
pub(super) struct Places(Mutex<BTreeMap<u64, Arc<Notify>>>);

/// The place of one take, until it is dropped.
pub(super) struct Place<'a> {
    places: &'a Places,
    number: u64,
    /// Told when it becomes the newest, and when it is so no longer.
    changed: Arc<Notify>,
}

impl Places {
    pub(super) fn join(&self) -> Place<'_> {
        let mut places = lock(&self.0);
        let mut number = 0;
        if let Some((newest, changed)) = places.last_key_value() {
            changed.notify_one();
            number = newest + 1;
        }
        let changed = Arc::<Notify>::default();
        places.insert(number, Arc::clone(&changed));
        Place { places: self, number, changed }
    }
}

impl Place<'_> {
    fn is_newest(&self) -> bool {
        lock(&self.places.0).last_key_value().is_some_and(|(newest, _)| *newest == self.number)
    }

    pub(super) async fn until_newest(&self) {
        while !self.is_newest() {
            self.changed.notified().await;
        }
    }

    pub(super) async fn until_overtaken(&self) {
        while self.is_newest() {
            self.changed.notified().await;
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut places = lock(&self.places.0);
        places.remove(&self.number);
        if let Some((_, changed)) = places.last_key_value() {
            changed.notify_one();
        }
    }
}
