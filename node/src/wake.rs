//! Waking the driver of a machine, and telling the machine which of its parts has something to do.
//!
//! No wake-up is lost: a machine first [sets](DriverWaker::set) its driver's waker, then looks for work; another thread first
//! leaves the work, then wakes. So either the machine finds the work, or its driver is woken after that.

mod stream_waker;

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::task::{Wake, Waker};

pub(crate) use self::stream_waker::StreamWaker;
use crate::sync::{AtomicBool, Mutex, MutexGuard};

/// Takes a lock. A panic of another thread that had it is ignored: no code leaves the locked data inconsistent.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The waker of a machine's driver.
#[derive(Debug, Default)]
pub(crate) struct DriverWaker(Mutex<Option<Waker>>);

impl DriverWaker {
    /// Has `waker` woken from now on.
    pub(crate) fn set(&self, waker: &Waker) {
        let mut current = lock(&self.0);
        match &mut *current {
            Some(current) => current.clone_from(waker),
            None => *current = Some(waker.clone()),
        }
    }

    /// Wakes the driver, outside the lock.
    pub(crate) fn wake(&self) {
        let waker = lock(&self.0).clone();
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

/// Tells a machine that one of its parts has something to do. As a [`Waker`], it also wakes the machine's driver.
#[derive(Debug)]
pub(crate) struct Ready {
    is_set: AtomicBool,
    driver: Arc<DriverWaker>,
}

impl Ready {
    /// Set at first: a new part has to look at everything.
    pub(crate) fn new(driver: &Arc<DriverWaker>) -> Arc<Ready> {
        Arc::new(Ready { is_set: AtomicBool::new(true), driver: Arc::clone(driver) })
    }

    /// Clears it, and returns whether it was set. Call it before looking for work.
    pub(crate) fn take(&self) -> bool {
        self.is_set.load(Ordering::Relaxed) && self.is_set.swap(false, Ordering::AcqRel)
    }

    /// Sets it without waking the driver, for the machine itself.
    pub(crate) fn set(&self) {
        // A swap, as in `take`: loom does not know that no store comes between the read and the write of a swap.
        self.is_set.swap(true, Ordering::AcqRel);
    }
}

impl Wake for Ready {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.set();
        self.driver.wake();
    }
}

/// Messages from other threads to a machine. Its users limit how many there can be.
#[derive(Debug)]
pub(crate) struct Mailbox<T> {
    messages: Mutex<VecDeque<T>>,
    /// Saves locking an empty mailbox.
    has_messages: AtomicBool,
    driver: Arc<DriverWaker>,
}

impl<T> Mailbox<T> {
    pub(crate) fn new(driver: &Arc<DriverWaker>) -> Mailbox<T> {
        Mailbox {
            messages: Mutex::new(VecDeque::new()),
            has_messages: AtomicBool::new(false),
            driver: Arc::clone(driver),
        }
    }

    /// Adds a message, and wakes the driver.
    pub(crate) fn post(&self, message: T) {
        lock(&self.messages).push_back(message);
        self.has_messages.store(true, Ordering::Release);
        self.driver.wake();
    }

    /// Takes the oldest message.
    pub(crate) fn take(&self) -> Option<T> {
        if !self.has_messages.load(Ordering::Acquire) {
            return None;
        }
        let mut messages = lock(&self.messages);
        let message = messages.pop_front();
        if message.is_none() {
            self.has_messages.store(false, Ordering::Release);
        }
        message
    }

    /// The message, if there is exactly one. It stays in the mailbox.
    pub(crate) fn peek_only(&self) -> Option<T>
    where
        T: Copy,
    {
        let messages = lock(&self.messages);
        messages.front().copied().filter(|_| messages.len() == 1)
    }

    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.messages).is_empty()
    }
}

#[cfg(all(test, loom))]
mod models {
    use super::*;
    use crate::sync::{AtomicUsize, model};
    use loom::future::block_on;
    use loom::thread;
    use std::future::poll_fn;
    use std::task::Poll;

    /// Two threads leave work and wake; one driver, whose waker changes meanwhile, finds both.
    #[test]
    fn no_wake_up_is_lost() {
        model(3, || {
            let driver = Arc::new(DriverWaker::default());
            let parts: Vec<_> =
                (0..2).map(|_| (Ready::new(&driver), Arc::new(AtomicUsize::new(0)))).collect();
            for (ready, work) in &parts {
                let (ready, work) = (Waker::from(Arc::clone(ready)), Arc::clone(work));
                thread::spawn(move || {
                    work.store(1, Ordering::Relaxed);
                    ready.wake();
                });
            }
            driver.set(Waker::noop());
            let mut seen = [0; 2];
            let mut look = |waker: &Waker| {
                driver.set(waker);
                for (seen, (ready, work)) in seen.iter_mut().zip(&parts) {
                    if ready.take() {
                        *seen = work.load(Ordering::Relaxed);
                    }
                }
                seen == [1; 2]
            };
            if !look(Waker::noop()) {
                block_on(poll_fn(|cx| if look(cx.waker()) { Poll::Ready(()) } else { Poll::Pending }));
            }
        });
    }

    /// Two threads post, one task takes.
    #[test]
    fn every_message_is_taken() {
        model(3, || {
            let driver = Arc::new(DriverWaker::default());
            let mailbox = Arc::new(Mailbox::new(&driver));
            for message in [1, 2] {
                let mailbox = Arc::clone(&mailbox);
                thread::spawn(move || mailbox.post(message));
            }
            let mut sum = 0;
            block_on(poll_fn(|cx| {
                driver.set(cx.waker());
                sum += std::iter::from_fn(|| mailbox.take()).sum::<i32>();
                if sum == 3 { Poll::Ready(()) } else { Poll::Pending }
            }));
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicUsize;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    #[test]
    fn ready_wakes_only_the_latest_driver() {
        let driver = Arc::new(DriverWaker::default());
        let ready = Ready::new(&driver);
        assert!(ready.take() && !ready.take());
        let (first, second) = (Arc::new(Count::default()), Arc::new(Count::default()));
        driver.set(&Arc::clone(&first).into());
        driver.set(&Arc::clone(&second).into());
        Waker::from(Arc::clone(&ready)).wake();
        assert!(ready.take());
        assert_eq!((first.0.load(Ordering::SeqCst), second.0.load(Ordering::SeqCst)), (0, 1));
    }

    #[test]
    fn messages_are_taken_in_the_order_in_which_they_were_posted() {
        let driver = Arc::new(DriverWaker::default());
        let mailbox = Mailbox::new(&driver);
        mailbox.post(1);
        mailbox.post(2);
        assert_eq!([mailbox.take(), mailbox.take(), mailbox.take()], [Some(1), Some(2), None]);
        mailbox.post(3);
        assert_eq!(mailbox.take(), Some(3));
    }
}
