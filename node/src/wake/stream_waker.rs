//! A waker that tells a connection which of its streams has something to do.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Wake;

use super::Mailbox;
use crate::sync::AtomicBool;

/// Posts the id of a stream to a mailbox, which has each id at most once.
#[derive(Debug)]
pub(crate) struct StreamWaker<Id> {
    id: Id,
    is_posted: AtomicBool,
    woken: Arc<Mailbox<Id>>,
}

impl<Id> StreamWaker<Id> {
    pub(crate) fn new(id: Id, woken: &Arc<Mailbox<Id>>) -> Arc<StreamWaker<Id>> {
        Arc::new(StreamWaker { id, is_posted: AtomicBool::new(false), woken: Arc::clone(woken) })
    }

    /// The id was taken from the mailbox. Call it before the stream looks for work.
    pub(crate) fn on_taken(&self) {
        self.is_posted.swap(false, Ordering::AcqRel);
    }
}

impl<Id: Copy> Wake for StreamWaker<Id> {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_posted.swap(true, Ordering::AcqRel) {
            self.woken.post(self.id);
        }
    }
}

#[cfg(all(test, loom))]
mod models {
    use std::future::poll_fn;
    use std::task::Poll;

    use loom::future::block_on;
    use loom::thread;

    use super::*;
    use crate::sync::{AtomicUsize, model};
    use crate::wake::DriverWaker;

    #[test]
    fn work_is_found_although_a_second_wake_posts_nothing() {
        model(3, || {
            let (driver, work) = (Arc::new(DriverWaker::default()), Arc::new(AtomicUsize::new(0)));
            let woken = Arc::new(Mailbox::new(&driver));
            let waker = StreamWaker::new(1, &woken);
            let (waking, left) = (Arc::clone(&waker), Arc::clone(&work));
            thread::spawn(move || {
                for _ in 0..2 {
                    left.fetch_add(1, Ordering::Relaxed);
                    waking.wake_by_ref();
                }
            });
            block_on(poll_fn(|cx| {
                driver.set(cx.waker());
                while woken.take().is_some() {
                    waker.on_taken();
                    if work.load(Ordering::Relaxed) == 2 {
                        return Poll::Ready(());
                    }
                }
                Poll::Pending
            }));
        });
    }
}
