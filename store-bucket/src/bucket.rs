//! The bucket's handle, and the thread that runs its requests.

use std::ops::Range;
use std::sync::Arc;
use std::{io, thread};

use netchan_store::bucket::{Bucket, Reply, Request};
use tokio::runtime::{self, Runtime};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::objects::{Job, Objects};

/// A prefix in an object store, or a folder, to which a data directory is uploaded. Returned by [`open`](crate::open()).
///
/// Clones share one thread and its connections. Dropping the last does not block: the thread ends when its requests are answered.
#[derive(Clone, derive_more::Debug)]
pub struct ObjectBucket {
    url: String,
    /// The store limits how many requests it has on their way.
    #[debug(skip)]
    requests: mpsc::UnboundedSender<(Job, Answer)>,
}

impl ObjectBucket {
    pub(crate) fn start(url: String, objects: Objects) -> io::Result<ObjectBucket> {
        const NAME: &str = "netchan-objects";
        let (requests, queue) = mpsc::unbounded_channel();
        // The runtime is built once its thread exists: dropping it here would panic if the caller is a task.
        let (hand_over, handed) = std::sync::mpsc::channel::<Runtime>();
        thread::Builder::new().name(NAME.into()).spawn(move || {
            if let Ok(runtime) = handed.recv() {
                runtime.block_on(run(Arc::new(objects), queue));
            }
        })?;
        let _ =
            hand_over.send(runtime::Builder::new_current_thread().thread_name(NAME).enable_all().build()?);
        Ok(ObjectBucket { url, requests })
    }
}

impl Bucket for ObjectBucket {
    fn url(&self) -> &str {
        &self.url
    }

    fn send(&self, request: Request, done: Box<dyn FnOnce(Reply) + Send>) {
        let _ = self.requests.send((Job::Request(request), Answer(Some(done))));
    }

    fn list_between(&self, folder: &'static str, names: Range<String>, done: Box<dyn FnOnce(Reply) + Send>) {
        let _ = self.requests.send((Job::ListBetween(folder, names), Answer(Some(done))));
    }
}

async fn run(objects: Arc<Objects>, mut queue: mpsc::UnboundedReceiver<(Job, Answer)>) {
    let mut running = JoinSet::new();
    while let Some((job, answer)) = queue.recv().await {
        let objects = Arc::clone(&objects);
        running.spawn(async move { answer.give(objects.answer(job).await) });
        while running.try_join_next().is_some() {}
    }
    while running.join_next().await.is_some() {}
}

/// A callback that is called exactly once, even if its task panics.
struct Answer(Option<Box<dyn FnOnce(Reply) + Send>>);

impl Answer {
    fn give(mut self, reply: Reply) {
        if let Some(done) = self.0.take() {
            done(reply);
        }
    }
}

impl Drop for Answer {
    fn drop(&mut self) {
        if let Some(done) = self.0.take() {
            done(Reply::Unavailable("the request was aborted".into()));
        }
    }
}
