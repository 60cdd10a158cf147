//! Calls: jobs whose results the sender waits for.

use std::collections::BTreeMap;
use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use netchan_proto::batch::known_headers::DEADLINE;
use netchan_proto::limits::CREDIT_WINDOW;
use netchan_proto::{AsRecord, ChannelName, CursorName, Offset, Record, RecordRef, Timestamp, wire};

use super::Sender;
use crate::client::chosen_log::ChosenLog;
use crate::client::jobs::caller::{CallQueue, CallReply, CallerRole, with_header};
use crate::client::jobs::{Closing, JobClient};
use crate::client::publisher::Publisher;
use crate::client::receiver::Wanted;
use crate::core::groups::DEFAULT_GROUP;
use crate::core::job_clock::later;
use crate::driver::{Connector, NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::sync::Mutex;
use crate::wake::lock;

/// Begins to call a group's workers.
type StartCaller = Box<dyn Fn(CursorName) -> Result<Arc<CallQueue>, Error> + Send + Sync>;

/// The callers of one sender, for each group of workers that it has called.
pub(crate) struct Callers {
    start: StartCaller,
    /// The time by the node's clock.
    clock: Box<dyn Fn() -> Timestamp + Send + Sync>,
    open: Mutex<BTreeMap<CursorName, Arc<CallQueue>>>,
}

impl Callers {
    /// Calls the workers of the channel `name` over the connections of `connector`, unless the channel has another `content`.
    /// `publisher` is that of the sender, if it has one.
    pub(crate) fn new<Rt: Runtime>(
        runtime: &Arc<NodeRuntime<Rt>>,
        connector: impl Fn() -> Result<Connector<Rt::Stream>, Error> + Send + Sync + 'static,
        chosen: Option<ChosenLog>,
        name: &ChannelName,
        content: Option<Wanted>,
        publisher: Option<Publisher>,
    ) -> Arc<Callers> {
        let content = content.map(|wanted| Wanted { trust: true, ..wanted });
        let node = runtime.node();
        let clock = Box::new(move || node.clock());
        let (runtime, name) = (Arc::clone(runtime), name.clone());
        let start: StartCaller = Box::new(move |group| {
            let queue = CallQueue::new(name.clone(), runtime.node().seed());
            let connector = match &publisher {
                Some(publisher) => after_open::<Rt>(publisher.clone(), Arc::clone(&queue), connector()?),
                None => connector()?,
            };
            let call = wire::Call { name: name.clone(), group, credit: CREDIT_WINDOW };
            let role = CallerRole { call, queue: Arc::clone(&queue) };
            let client = JobClient::new(&runtime.node(), role, name.clone(), content.clone(), None)
                .keeping_to(chosen.clone());
            runtime.run_client(client, connector, &queue);
            Ok(queue)
        });
        Arc::new(Callers { start, clock, open: Mutex::default() })
    }

    fn of_group(&self, group: CursorName) -> Result<Arc<CallQueue>, Error> {
        let mut open = lock(&self.open);
        if let Some(queue) = open.get(&group).filter(|queue| !queue.has_ended()) {
            return Ok(Arc::clone(queue));
        }
        let queue = (self.start)(group.clone())?;
        open.insert(group, Arc::clone(&queue));
        Ok(queue)
    }
}

/// Connects once the publisher has opened the channel. A call that overtook it would find no channel, or store a record before
/// the content is declared.
fn after_open<Rt: Runtime>(
    publisher: Publisher,
    queue: Arc<CallQueue>,
    connector: Connector<Rt::Stream>,
) -> Connector<Rt::Stream> {
    let connector = Arc::new(Mutex::new(connector));
    Box::new(move || {
        let (opened, connector) = (publisher.producer(), Arc::clone(&connector));
        let queue = Arc::clone(&queue);
        let sends = Arc::clone(publisher.queue());
        Box::pin(async move {
            // If another error of the publisher also concerns calls, the node tells the caller. But it does not know what a caller requires,
            // nor whether its bytes are encoded.
            let refusal = match opened.await {
                Ok(_) => sends.check_encoding().err(),
                Err(error) => matches!(error.kind(), ErrorKind::Unprotected { .. }).then_some(error),
            };
            if let Some(error) = refusal {
                queue.end(&error);
                queue.begin_close();
            }
            let connecting = lock(&connector)();
            connecting.await
        })
    })
}

impl Drop for Callers {
    fn drop(&mut self) {
        lock(&self.open).values().for_each(|queue| queue.begin_close());
    }
}

/// Decodes a result. It also gets the job as it was sent, and whether that is stored.
type Decode<T> = Box<dyn FnOnce(Record, &Record, bool) -> Result<T, Error> + Send>;

/// A job that was sent. Dropped, nobody waits for its result any more.
struct Waiting {
    queue: Arc<CallQueue>,
    number: u64,
    reply: Arc<CallReply>,
    job: Record,
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.queue.finish(self.number, false);
    }
}

/// A job whose result is awaited. Made by [`Sender::call`]; nothing is sent before it is polled.
///
/// # Cancel safety
/// Dropped, it no longer waits. A job that is stored is done all the same, and its result goes to the channel
/// `NAME.results`.
///
/// # Examples
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// use std::time::Duration;
///
/// let capitals = node.sender("capitals").open().await?;
/// let worker = node.worker("capitals").open().await?; // It is usually in another program.
/// tokio::spawn(worker.run(1, |job| async move {
///     Ok::<_, netchan::Error>(job.payload.to_ascii_uppercase())
/// }));
///
/// let answer = capitals.call("tea").timeout(Duration::from_secs(60)).await?;
/// assert_eq!(answer.payload, "TEA");
/// # Ok(()) }
/// ```
#[must_use = "nothing is sent before it is awaited"]
pub struct Call<T = Record> {
    callers: Option<Arc<Callers>>,
    group: Result<CursorName, Error>,
    name: ChannelName,
    job: Result<Record, Error>,
    timeout: Option<Duration>,
    is_stored: bool,
    waiting: Option<Waiting>,
    decode: Option<Decode<T>>,
}

impl<T> Call<T> {
    /// Gives up after this time with [`ErrorKind::TimedOut`]. Default: it waits for as long as it takes.
    pub fn timeout(self, time: Duration) -> Call<T> {
        Call { timeout: Some(time), ..self }
    }

    /// Calls the workers of another [group](crate::api::WorkerBuilder::group) than `workers`.
    pub fn group(self, name: impl AsRef<str>) -> Call<T> {
        Call { group: CursorName::new(name.as_ref()).map_err(Error::from), ..self }
    }

    /// Does not store the job in the channel: it touches no disk, and is lost when the node stops.
    pub fn in_memory(self) -> Call<T> {
        Call { is_stored: false, ..self }
    }

    /// Cannot be sent.
    #[cfg(feature = "serde")]
    pub(crate) fn failing(self, error: Error) -> Call<T> {
        Call { job: Err(error), ..self }
    }

    /// With the result decoded.
    #[cfg(feature = "serde")]
    pub(crate) fn decoded<U>(
        self,
        decode: impl FnOnce(Record, &Record, bool) -> Result<U, Error> + Send + 'static,
    ) -> Call<U> {
        let Call { callers, group, name, job, timeout, is_stored, waiting, .. } = self;
        Call { callers, group, name, job, timeout, is_stored, waiting, decode: Some(Box::new(decode)) }
    }

    fn start(&self) -> Result<Waiting, Error> {
        let queue = start(self.callers.as_ref(), self.group.clone()?, &self.name)?;
        let mut job = self.job.clone()?;
        if let (Some(timeout), Some(callers)) = (self.timeout, &self.callers) {
            job = with_deadline(&job, &(callers.clock)(), timeout);
        }
        let (number, reply) = queue.call(job.clone(), self.timeout, self.is_stored);
        Ok(Waiting { queue, number, reply, job })
    }
}

/// The job with the time until which its result is awaited, so that the worker knows it.
fn with_deadline(job: &Record, now: &Timestamp, timeout: Duration) -> Record {
    with_header(job, DEADLINE, &later(*now, timeout).to_rfc3339())
}

fn start(
    callers: Option<&Arc<Callers>>,
    group: CursorName,
    name: &ChannelName,
) -> Result<Arc<CallQueue>, Error> {
    let Some(callers) = callers else {
        let text = "only a sender that a node has opened can call workers";
        return Err(Error::new(ErrorKind::Config, text).of(name));
    };
    callers.of_group(group)
}

impl<T> Future for Call<T> {
    type Output = Result<T, Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let call = &mut *self;
        let waiting = match &mut call.waiting {
            Some(waiting) => waiting,
            None => match call.start() {
                Ok(waiting) => call.waiting.insert(waiting),
                Err(error) => return Poll::Ready(Err(error)),
            },
        };
        let result = std::task::ready!(waiting.reply.poll(cx.waker()));
        let decode = call.decode.take();
        let result = result.and_then(|record| match decode {
            Some(decode) => decode(record, &waiting.job, call.is_stored),
            None => Err(Error::new(ErrorKind::Closed, "the result was returned before")),
        });
        waiting.queue.finish(waiting.number, result.is_ok());
        Poll::Ready(result)
    }
}

impl<T> fmt::Debug for Call<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("channel", &self.name).finish_non_exhaustive()
    }
}

impl Sender {
    /// The node checks the other rules, for the calls that it stores.
    fn check_call(&self, job: &RecordRef<'_>) -> Result<(), Error> {
        self.accept_bytes(job)?;
        if let Some(publisher) = self.publisher() {
            self.check_encoded(publisher.queue().announced().payload, job)?;
        }
        job.check().map_err(|error| Error::from(error).of(self.name()))
    }

    /// Sends a job to the [workers](crate::api::worker) of the channel, and waits for the result of the one that gets it.
    ///
    /// # Errors
    /// [`ErrorKind::JobFailed`] if it has failed too often, the channel has refused it, or its result is gone; [`ErrorKind::TimedOut`];
    /// [`ErrorKind::Unreachable`] if the connection was lost and the job is not [stored](Call::in_memory): whether it is done
    /// is unknown then. A stored job is found again, also after a restart of the node. If this does not return its result, that is in the
    /// channel `NAME.results`.
    ///
    /// ```
    /// # async fn example(jobs: netchan_node::Sender) -> Result<(), netchan_node::Error> {
    /// # use std::time::Duration;
    /// let answer = jobs.call("2 + 2").timeout(Duration::from_secs(5)).await?;
    /// assert_eq!(answer.payload, "4");
    /// # Ok(()) }
    /// ```
    pub fn call(&self, job: impl AsRecord) -> Call {
        let job = job.as_record();
        let checked = self.check_call(&job);
        Call {
            callers: self.callers.clone(),
            group: CursorName::new(DEFAULT_GROUP).map_err(Error::from),
            name: self.name().clone(),
            job: checked.map(|()| Record::copied(Offset::ZERO, Timestamp(0), &job)),
            timeout: None,
            is_stored: true,
            waiting: None,
            decode: Some(Box::new(|answer, _, _| Ok(answer))),
        }
    }

    /// Waits until a [group](crate::api::WorkerBuilder::group) has at least `count` workers, and returns how many. 0 only asks.
    ///
    /// # Errors
    /// Errors of the channel's node.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn workers(&self, group: impl AsRef<str>, count: usize) -> Result<usize, Error> {
        let queue = start(self.callers.as_ref(), CursorName::new(group.as_ref())?, self.name())?;
        let workers = poll_fn(|cx| queue.poll_workers(count as u64, cx.waker())).await?;
        Ok(usize::try_from(workers).unwrap_or(usize::MAX))
    }
}
