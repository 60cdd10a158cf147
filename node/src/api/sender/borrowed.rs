//! A sender in a borrowed data directory. It appends to the log until its node returns the directory, and publishes from then on.
//!
//! Its records keep their order, because the publisher can only reach the next holder, which opens the log after this one has closed it.

use std::sync::{Arc, OnceLock};

use netchan_store::Log;

use super::waiting::has_ended;
use super::{AckFuture, Destination, Sender};
use crate::client::publisher::Publisher;
use crate::core::directory::{Directory, Movable};
use crate::core::tally::Counted;
use crate::sync::Mutex;
use crate::wake::lock;

type StartPublisher = Box<dyn FnOnce() -> Publisher + Send>;

/// The state that the clones of such a sender share.
pub(super) struct Borrowed {
    directory: Arc<Directory>,
    log: Log,
    start: Mutex<Option<StartPublisher>>,
    next: OnceLock<Destination>,
    kept: OnceLock<Counted>,
}

impl Movable for Borrowed {
    fn leave_store(&self) {
        // A log that is sealed, deleted or broken goes on refusing records with that reason.
        if let Some(start) = lock(&self.start).take().filter(|_| !has_ended(&self.log)) {
            self.next.get_or_init(|| Destination::Remote(start()));
        }
    }
}

impl Sender {
    /// Has a local sender go on with the publisher from `start` when `directory` is returned.
    pub(crate) fn borrowing(self, directory: &Arc<Directory>, start: StartPublisher) -> Sender {
        let Destination::Local { log, .. } = &self.to else { return self };
        let borrowed = Arc::new(Borrowed {
            directory: Arc::clone(directory),
            log: log.clone(),
            start: Mutex::new(Some(start)),
            next: OnceLock::new(),
            kept: OnceLock::new(),
        });
        directory.add(&borrowed);
        Sender { borrowed: Some(borrowed), ..self }
    }

    /// The place that its records go to now.
    #[inline(always)]
    pub(super) fn destination(&self) -> &Destination {
        self.moved().unwrap_or(&self.to)
    }

    #[inline(always)]
    pub(super) fn moved(&self) -> Option<&Destination> {
        self.borrowed.as_ref()?.next.get()
    }

    /// Adds a wait for the records that it has published since it has moved.
    pub(super) fn and_published(&self, appended: AckFuture) -> AckFuture {
        match self.moved() {
            Some(Destination::Remote(publisher)) => appended.and(AckFuture::remote(publisher.flush())),
            _ => appended,
        }
    }

    /// The sender does not move while the result lives.
    pub(super) fn stay(&self) -> Option<Counted> {
        self.borrowed.as_ref().map(|borrowed| borrowed.directory.keep())
    }

    /// Unless it has moved, its node keeps the directory until the last clone is dropped.
    pub(super) fn stay_for_good(&self) {
        if let Some(borrowed) = self.borrowed.as_ref().filter(|borrowed| borrowed.kept.get().is_none()) {
            let kept = borrowed.directory.keep();
            if borrowed.next.get().is_none() {
                let _ = borrowed.kept.set(kept);
            }
        }
    }
}
