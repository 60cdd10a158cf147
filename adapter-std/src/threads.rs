//! Background threads: one for each task (a listener, a served connection, a publisher), and one for each call that may
//! block on the disk or on connecting. `netchan-node` limits how many of those run at a time.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::thread::Builder;

use netchan_node::driver::{BoxFuture, TaskHandle};
use netchan_node::reply::{ReplyFuture, ReplySender, oneshot};

use crate::wait::block_until;

/// A task with a thread of its own.
#[derive(Debug)]
pub struct Spawned {
    /// Dropped to stop the task.
    stop: ReplySender<()>,
    ended: ReplyFuture<()>,
}

impl Spawned {
    pub(crate) fn new(task: BoxFuture<()>) -> Spawned {
        let (stop, mut stopped) = oneshot();
        let (end, ended) = oneshot();
        let run = move || {
            // Dropped after the task, also if that panics.
            let _end = end;
            let mut task = task;
            let until_stopped = poll_fn(|cx| match Pin::new(&mut stopped).poll(cx) {
                Poll::Ready(_) => Poll::Ready(()),
                Poll::Pending => task.as_mut().poll(cx),
            });
            block_until(None, until_stopped);
        };
        if let Err(error) = Builder::new().name("netchan".into()).spawn(run) {
            tracing::error!(%error, "cannot start a thread for a connection or listener; closing it");
        }
        Spawned { stop, ended }
    }
}

impl TaskHandle for Spawned {
    fn is_finished(&self) -> bool {
        self.ended.is_ready()
    }

    fn end(self) -> BoxFuture<()> {
        let Spawned { stop, ended } = self;
        drop(stop);
        Box::pin(async move { drop(ended.await) })
    }
}

impl Future for Spawned {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        Pin::new(&mut self.ended).poll(cx).map(drop)
    }
}

/// Runs `work` on a new thread. If none can be started, `work` is dropped, and with it the sender of its result.
pub(crate) fn spawn_blocking(work: impl FnOnce() + Send + 'static) {
    let work: Box<dyn FnOnce() + Send> = Box::new(work); // so that `spawn` is compiled once
    if let Err(error) = Builder::new().name("netchan-work".into()).spawn(work) {
        tracing::error!(%error, "cannot start a thread for a blocking call; dropping it");
    }
}
