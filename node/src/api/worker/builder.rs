//! Settings of a worker.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::limits::CREDIT_WINDOW;
use netchan_proto::wire::{Assign, Work};
use netchan_proto::{ChannelName, CursorName, Pattern, Side};

use super::retries::{CallClock, Retries};
use super::undecodable::Undecodable;
use super::{Intake, Worker};
use crate::api::source::Source;
use crate::api::time_limit::RunInTime;
use crate::client::GiveUp;
use crate::client::jobs::pool::Pool;
use crate::client::jobs::pool::logs::{LogOptions, Logs};
use crate::client::jobs::pool::selection::Selection;
use crate::client::locate::{ByName, IfMissing};
use crate::client::receiver::Wanted;
use crate::core::groups::DEFAULT_GROUP;
use crate::driver::pool_driver::{Reach, Search};
use crate::driver::route::{SharedConnector, Wish};
use crate::driver::{ConnectWith, FromStream, NodeRuntime, Runtime};
use crate::error::{Error, ErrorKind};
use crate::event::{self, Events};
use crate::target::{Remote, Target, parse_pattern};

/// The time within which a job is answered, if the program sets no other.
const DEFAULT_LEASE: Duration = Duration::from_secs(30);

/// What a program has chosen for a worker.
#[derive(Debug)]
pub(super) struct WorkerChoices {
    /// See [`Worker::name`].
    name: ChannelName,
    selection: Selection,
    follow: bool,
    events: Events,
    group: Option<CursorName>,
    worker: Option<String>,
    assign: Assign,
    wait: bool,
    lease: Duration,
    retries: Retries,
    has_default_delays: bool,
    upgrade_time: Duration,
    give_up: Option<GiveUp>,
    content: Option<Wanted>,
}

/// Whose channels a worker takes.
#[derive(Clone, Copy, Debug)]
enum Nodes {
    One,
    All,
}

/// The node of a target, its channels, and a name for them.
fn parse(target: &str) -> Result<(Option<Remote>, Selection, ChannelName), Error> {
    let channel = target.strip_suffix("@*").unwrap_or(target);
    if !Pattern::is_meant(channel) {
        let Target { remote, name } = Target::parse(channel)?;
        return Ok((remote, Selection::Name(name.clone()), name));
    }
    let (remote, pattern) = parse_pattern(target)?;
    let name = ChannelName::new(&pattern.as_str().replace(['*', '@'], "_"))?;
    Ok((remote, Selection::Pattern(pattern), name))
}

/// Settings of a worker. Made by [`Node::worker`](crate::Node::worker).
///
/// # Examples
/// The workers of one group share the records, and each group gets all of them.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// use std::time::Duration;
///
/// node.sender("orders").open().await?.send("one coffee").await?;
///
/// for group in ["kitchen", "billing"] {
///     let builder = node.worker("orders").group(group);
///     let worker = builder.attempts(3).lease(Duration::from_secs(120)).open().await?;
///     let job = worker.next().await?.ok_or("sealed")?;
///     assert_eq!(job.payload, "one coffee");
///     job.done().await?;
/// }
/// # Ok(()) }
/// ```
#[must_use = "nothing happens before open()"]
pub struct WorkerBuilder<Rt: Runtime>(Source<Rt, WorkerChoices>, Nodes);

impl<Rt: Runtime> WorkerBuilder<Rt> {
    pub(crate) fn new(runtime: Arc<NodeRuntime<Rt>>, target: &str) -> WorkerBuilder<Rt> {
        let what = parse(target).map(|(remote, selection, name)| {
            let choices = WorkerChoices {
                name,
                events: Events::new(&selection, event::Source::Worker),
                selection,
                follow: true,
                group: None,
                worker: None,
                assign: Assign::Any,
                wait: true,
                lease: DEFAULT_LEASE,
                retries: Retries::default(),
                has_default_delays: true,
                upgrade_time: Duration::ZERO,
                give_up: None,
                content: None,
            };
            (remote, choices)
        });
        WorkerBuilder(Source::new(runtime, target, what), Nodes::One)
    }

    /// Takes the jobs of all nodes of the cluster that have the channel, or one that matches the pattern. Nodes may come, go and
    /// return meanwhile. An address in the target names the cluster. By default the worker keeps to one node's channel.
    ///
    /// The logs take turns. Each node stores the group, the results and the dead jobs of its own log. [By key](Self::by_key),
    /// all nodes choose the same worker, which gets one job of a key at a time.
    ///
    /// An answer to a node that has been away for two seconds returns [`ErrorKind::JobLost`], so that the program can go on
    /// with other jobs. It is still sent if the node returns.
    pub fn all(self) -> WorkerBuilder<Rt> {
        WorkerBuilder(self.0, Nodes::All)
    }

    /// Whether to wait for further jobs (the default). Otherwise the worker ends when its group has finished the jobs that
    /// exist when it connects, with their retries. A worker of [all](Self::all) nodes then ends with an error that names a
    /// node that it could not reach.
    pub fn follow(self, follow: bool) -> WorkerBuilder<Rt> {
        self.set(|choices| choices.follow = follow)
    }

    /// The group whose workers share the channel's records. Each group gets every record. Default: `workers`.
    ///
    /// A group is stored as a [cursor](crate::api::ReceiverBuilder::cursor) of the same name, at the first record that is
    /// not done.
    pub fn group(self, name: impl AsRef<str>) -> WorkerBuilder<Rt> {
        WorkerBuilder(
            self.0.try_set(|choices| {
                choices.group = Some(CursorName::new(name.as_ref())?);
                Ok(())
            }),
            self.1,
        )
    }

    /// The worker's name, at most 64 bytes. It decides which jobs it gets, [in turn](Self::in_turn) and
    /// [by key](Self::by_key); several nodes then choose the same worker. Default: a random one.
    pub fn name(self, name: impl Into<String>) -> WorkerBuilder<Rt> {
        self.set(|choices| choices.worker = Some(name.into()))
    }

    /// Distributes the jobs by key: all jobs with a key go to the same worker, one at a time and in order. When a worker
    /// joins, it takes over a share of the keys. All workers of a group must distribute alike.
    pub fn by_key(self) -> WorkerBuilder<Rt> {
        self.set(|choices| choices.assign = Assign::ByKey)
    }

    /// Distributes the jobs in strict turn: of `n` workers, in the order of their names, number `i` gets the jobs whose
    /// offset is `i` modulo `n`. All workers of a group must distribute alike.
    pub fn in_turn(self) -> WorkerBuilder<Rt> {
        self.set(|choices| choices.assign = Assign::InTurn)
    }

    /// The time within which a job is to be answered; [`Job::still_working`](super::Job::still_working) begins it anew,
    /// and so does [`Worker::run`]. After it, the job is given to another worker. Default: 30 seconds.
    pub fn lease(self, time: Duration) -> WorkerBuilder<Rt> {
        self.set(|choices| choices.lease = time)
    }

    /// The number of failed attempts after which a job is moved to the channel `NAME.dead`. 0 means never. Default: 5.
    pub fn attempts(self, attempts: u32) -> WorkerBuilder<Rt> {
        self.set(|choices| choices.retries.attempts = attempts)
    }

    /// The delay before a job that has failed is handed out again. It begins at `first`, doubles with each failure up to `max`, and
    /// varies by up to a quarter. It is never below `first`, nor above 49 days.
    ///
    /// The default is half a second, up to 30 seconds, so the five attempts outlast an outage of about 8 seconds. It is shorter for a call
    /// whose [deadline](super::Job::deadline) would pass before the last attempt. Delays that are set here are never shortened.
    pub fn retry_delay(self, first: Duration, max: Duration) -> WorkerBuilder<Rt> {
        self.set(|choices| {
            (choices.retries.first_delay, choices.retries.max_delay) = (first, max);
            choices.has_default_delays = false;
        })
    }

    /// Whether to wait for a channel that does not exist yet (the default).
    pub fn wait(self, wait: bool) -> WorkerBuilder<Rt> {
        self.set(|choices| choices.wait = wait)
    }

    /// Stops trying to reach the node after this time without a connection. By default it tries forever. A worker of
    /// [all](Self::all) nodes that [follows](Self::follow) gives up only if the cluster has never answered.
    pub fn give_up_after(self, time: Duration) -> WorkerBuilder<Rt> {
        let since = self.0.runtime.now();
        self.set(|choices| choices.give_up = Some(GiveUp { after: time, since }))
    }

    /// Works over one existing connection. `side` is this program's side of the handshake.
    pub fn over<S>(self, stream: S, side: Side) -> WorkerBuilder<Rt>
    where
        Rt: FromStream<S>,
    {
        WorkerBuilder(self.0.over(stream, side), self.1)
    }

    /// Works over connections made by `connect`, which is called again whenever one is lost.
    pub fn connect_with<C>(self, connect: impl FnMut() -> C + Send + 'static) -> WorkerBuilder<Rt>
    where
        Rt: ConnectWith<C>,
    {
        WorkerBuilder(self.0.connect_with(connect), self.1)
    }

    /// Begins to work, in the background.
    ///
    /// # Errors
    /// [`ErrorKind::Target`] for an invalid target, or an address without a port. [`Worker::next`] returns errors of the
    /// other node.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub fn open(self) -> Rt::Output<Result<Worker<Rt>, Error>> {
        Rt::try_run(self.opened())
    }

    pub(crate) async fn opened(self) -> Result<Worker<Rt>, Error> {
        let (choices, destination) = self.0.resolve()?;
        let runtime = Arc::clone(&destination.runtime);
        let WorkerChoices { name, group, worker, assign, wait, lease, retries, give_up, content, .. } =
            choices;
        let WorkerChoices { selection, follow, events, has_default_delays, upgrade_time, .. } = choices;
        let group = group.map_or_else(|| CursorName::new(DEFAULT_GROUP), Ok)?;
        let reach = match (self.1, &selection) {
            (Nodes::All, _) => Reach::All(destination.roster(false).await?),
            (Nodes::One, Selection::Pattern(_)) => {
                Reach::One(SharedConnector::new(destination.route(Wish::Node).await?.connector()?), None)
            }
            (Nodes::One, Selection::Name(name)) => {
                let wanted = ByName {
                    if_missing: if wait { IfMissing::Searches } else { IfMissing::Fails },
                    looks_first: false,
                    cursor: Some(group.clone()),
                    events: Some(events.clone()),
                    ..ByName::new(name.clone())
                };
                let route = destination.route(Wish::Receive(wanted)).await?;
                Reach::One(SharedConnector::new(route.connector()?), Some(route.chosen))
            }
        };
        let node = runtime.node();
        let worker = worker.unwrap_or_else(|| format!("{:016x}", node.seed()));
        if worker.is_empty() || worker.len() > netchan_proto::limits::MAX_WORKER_NAME {
            let text = "a worker's name has 1 to 64 bytes";
            return Err(Error::new(ErrorKind::Config, text).of(&name));
        }
        let work = Work {
            name: name.clone(),
            group,
            worker,
            assign,
            wait,
            room: 0,
            max_attempts: retries.attempts,
            lease: lease.max(Duration::from_millis(1)),
            credit: CREDIT_WINDOW,
        };
        let (pool, is_one_channel) = (Pool::new(assign), matches!(reach, Reach::One(_, Some(_))));
        let options = LogOptions { work, content, number: node.seed(), follows: follow, is_one_channel };
        let search = Search { runtime: Arc::clone(&runtime), reach, selection, waits: wait, give_up };
        let single = search.start(Logs::new(options, Arc::clone(&pool), events.clone()));
        let call_clock =
            has_default_delays.then(|| Arc::new(CallClock(AssertUnwindSafe(node.shared_clock()))));
        let undecodable = Undecodable::new(upgrade_time, follow);
        Ok(Worker {
            intake: Arc::new(Intake { single, pool, retries, call_clock, undecodable }),
            name,
            events,
            refuses_bytes: false,
            _runtime: runtime,
        })
    }

    pub(crate) fn wanting(self, wanted: Wanted) -> WorkerBuilder<Rt> {
        self.set(|choices| choices.content = Some(wanted))
    }

    pub(crate) fn upgrade_time(self, time: Duration) -> WorkerBuilder<Rt> {
        self.set(|choices| choices.upgrade_time = time)
    }

    fn set(self, set: impl FnOnce(&mut WorkerChoices)) -> WorkerBuilder<Rt> {
        WorkerBuilder(self.0.set(set), self.1)
    }
}

impl<Rt: Runtime> fmt::Debug for WorkerBuilder<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("WorkerBuilder").field(&self.0).finish()
    }
}
