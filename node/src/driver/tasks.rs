//! The background tasks of a node: listeners, served connections and publishers. Ends them in order at a shutdown, and
//! cancels them when the node is dropped.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use netchan_proto::Instant;

use crate::driver::{TaskHandle, Timer};
use crate::sync::Mutex;
use crate::wake::lock;

/// The tasks of one node.
#[derive(Debug)]
pub(crate) struct Tasks<R> {
    /// These end first.
    listeners: Mutex<Vec<R>>,
    others: Mutex<Others<R>>,
    waiters: Arc<Waiters>,
}

#[derive(Debug)]
struct Others<R> {
    running: Vec<R>,
    /// The number of tasks at which finished ones are removed.
    sweep_at: usize,
}

impl<R> Default for Tasks<R> {
    fn default() -> Tasks<R> {
        let others = Mutex::new(Others { running: Vec::new(), sweep_at: 0 });
        Tasks { listeners: Mutex::default(), others, waiters: Arc::default() }
    }
}

/// Wakes several waiters at once, such as those for the end of a task, which stores only one waker.
#[derive(Debug, Default)]
pub(super) struct Waiters(Mutex<Vec<Waker>>);

impl Waiters {
    pub(super) fn add(&self, waker: &Waker) {
        let mut wakers = lock(&self.0);
        if !wakers.iter().any(|known| known.will_wake(waker)) {
            wakers.push(waker.clone());
        }
    }
}

impl Wake for Waiters {
    fn wake(self: Arc<Self>) {
        let wakers = std::mem::take(&mut *lock(&self.0));
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl<R: TaskHandle> Tasks<R> {
    pub(crate) fn add(&self, task: R) {
        let mut others = lock(&self.others);
        if others.running.len() >= others.sweep_at {
            others.running.retain(|task| !task.is_finished());
            others.sweep_at = (others.running.len() * 2).max(16);
        }
        others.running.push(task);
    }

    pub(crate) fn add_listener(&self, task: R) {
        let mut listeners = lock(&self.listeners);
        listeners.retain(|task| !task.is_finished());
        listeners.push(task);
    }

    /// Ends the listeners, waits for the other tasks until `until`, and then cancels them. Returns how many
    /// were cancelled.
    ///
    /// Several callers may wait at a time. If dropped before `until`, it has cancelled no task but the listeners.
    pub(crate) async fn end(&self, until: Instant, timer: impl Timer) -> usize {
        let listeners = std::mem::take(&mut *lock(&self.listeners));
        for listener in listeners {
            listener.end().await;
        }
        self.wait(until, timer).await;
        let mut others = std::mem::take(&mut lock(&self.others).running);
        others.retain(|task| !task.is_finished());
        let cut_off = others.len();
        for task in others {
            task.end().await;
        }
        // Other callers may have a later deadline.
        self.waiters.wake_by_ref();
        cut_off
    }

    /// Waits until all tasks but the listeners have ended, or until `until`.
    pub(crate) async fn wait(&self, until: Instant, mut timer: impl Timer) {
        poll_fn(|cx| {
            self.waiters.add(cx.waker());
            if self.have_ended() { Poll::Ready(()) } else { timer.poll(Some(until), cx) }
        })
        .await;
    }

    /// Whether all tasks but the listeners have ended. If not, the waiters are woken when the last one does.
    fn have_ended(&self) -> bool {
        let waker = Waker::from(Arc::clone(&self.waiters));
        let mut others = lock(&self.others);
        while let Some(last) = others.running.last_mut() {
            if Pin::new(last).poll(&mut Context::from_waker(&waker)).is_pending() {
                return false;
            }
            others.running.pop();
        }
        true
    }
}

#[cfg(all(test, loom))]
mod models {
    use loom::future::block_on;
    use loom::thread;

    use super::*;
    use crate::driver::BoxFuture;
    use crate::reply::{ReplyFuture, oneshot};
    use crate::sync::model;

    /// A task that ends when it gets a reply, like those of `netchan-std`.
    struct ReplyTask(ReplyFuture<()>);

    impl Future for ReplyTask {
        type Output = ();

        fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
            Pin::new(&mut self.0).poll(cx).map(drop)
        }
    }

    impl TaskHandle for ReplyTask {
        fn is_finished(&self) -> bool {
            self.0.is_ready()
        }

        fn end(self) -> BoxFuture<()> {
            unreachable!("no task is cancelled")
        }
    }

    /// A timer that never expires.
    struct Never;

    impl Timer for Never {
        fn now(&self) -> Instant {
            Instant::default()
        }

        fn poll(&mut self, _: Option<Instant>, _: &mut Context<'_>) -> Poll<()> {
            Poll::Pending
        }
    }

    #[test]
    fn all_waiters_are_woken_when_the_tasks_have_ended() {
        model(2, || {
            let tasks = Arc::new(Tasks::default());
            let owed: Vec<_> = (0..2)
                .map(|_| {
                    let (owed, promised) = oneshot();
                    tasks.add(ReplyTask(promised));
                    owed
                })
                .collect();
            thread::spawn(move || owed.into_iter().for_each(|owed| owed.send(())));
            let also = Arc::clone(&tasks);
            let waiting = thread::spawn(move || {
                assert_eq!(block_on(also.end(Instant::default(), Never)), 0);
            });
            let mut given_up = Box::pin(tasks.end(Instant::default(), Never));
            let _ = given_up.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            drop(given_up);
            assert_eq!(block_on(tasks.end(Instant::default(), Never)), 0);
            waiting.join().unwrap();
        });
    }
}
