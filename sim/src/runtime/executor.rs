//! The state of a run, its tasks and timers.
//!
//! The methods of a runtime are static, so the state belongs to the thread. Polling, waking and dropping all run netchan's code, which
//! calls the runtime again. None of them may happen within [`with`].

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use netchan_node::driver::{BoxFuture, TaskHandle, Timer};
use netchan_proto::{Instant, Timestamp};
use netchan_store::Clock;

use super::bucket::Buckets;
use super::datagrams::{Datagram, Ports};
use super::lock;
use super::machine::{Machines, Process};
use super::sockets::Sockets;
use crate::clock::{ActorWaker, Schedule, Wakes, WallClock};
use crate::network::{LinkId, Socket};
use crate::rng::Rng;
use crate::trace::Trace;

/// So many steps within one simulated minute mean that some task never waits.
const MAX_STEPS_A_MINUTE: u64 = 1_000_000;

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
}

pub(super) struct World {
    pub(super) schedule: Schedule<Event>,
    pub(super) rng: Rng,
    pub(super) clock: Arc<WallClock>,
    pub(super) machines: Machines,
    pub(super) sockets: Sockets,
    pub(super) ports: Ports,
    pub(super) buckets: Buckets,
    pub(super) current: Process,
    trace: Trace,
    tasks: BTreeMap<u64, Spawned>,
    spawned: u64,
    wakes: Wakes<u64>,
}

pub(super) enum Event {
    Poll(u64),
    Timer(Weak<Deadline>),
    Wire(Socket),
    Datagram(Datagram),
    /// The system gives up a connection whose peer is silent.
    Keepalive(LinkId),
}

struct Spawned {
    process: Process,
    /// It is `None` during a poll.
    future: Option<BoxFuture<()>>,
    waker: ActorWaker,
    joiner: Option<Waker>,
    is_cancelled: bool,
}

pub(super) fn with<T>(act: impl FnOnce(&mut World) -> T) -> T {
    WORLD.with_borrow_mut(|world| act(world.as_mut().expect("no simulation runs on this thread")))
}

/// Runs `main`, and all that it starts, until it ends. Returns the hash of all steps. With `prints`, [notes](note) are printed.
///
/// # Panics
/// If all tasks wait for ever, or one never does.
pub fn block_on(seed: u64, prints: bool, main: impl Future<Output = ()> + Send + 'static) -> u64 {
    WORLD.set(Some(World {
        schedule: Schedule::default(),
        rng: Rng::new(seed),
        clock: Arc::default(),
        machines: Machines::default(),
        sockets: Sockets::default(),
        ports: Ports::default(),
        buckets: Buckets::default(),
        current: Process::OUTSIDE,
        trace: Trace::new(prints),
        tasks: BTreeMap::new(),
        spawned: 0,
        wakes: Wakes::default(),
    }));
    let _end = EndOfRun;
    let (main, mut woken) = (spawn(main), Vec::new());
    let (mut minute, mut steps) = (now(), 0);
    while !main.is_finished() {
        match with(|world| world.next_event(&mut woken)).expect("all tasks wait for ever") {
            Event::Poll(task) => poll(task),
            Event::Timer(deadline) => {
                let due = deadline.upgrade().and_then(|it| lock(&it).take_if(|(at, _)| *at <= now()));
                due.into_iter().for_each(|(_, waker)| waker.wake());
            }
            Event::Wire(socket) => super::sockets::wake(socket),
            Event::Datagram(datagram) => super::datagrams::deliver(datagram),
            Event::Keepalive(link) => super::sockets::cut(link),
        }
        if now().since(minute).as_secs() >= 60 {
            (minute, steps) = (now(), 0);
        }
        steps += 1;
        assert!(steps < MAX_STEPS_A_MINUTE, "a task of {:?} never waits", Process::current());
    }
    with(|world| world.trace.hash())
}

/// Drops the tasks while the world still exists, also after a panic.
struct EndOfRun;

impl Drop for EndOfRun {
    fn drop(&mut self) {
        drop_tasks(|_| true);
        drop(with(|world| std::mem::take(&mut world.machines)));
        WORLD.take();
    }
}

impl World {
    fn next_event(&mut self, woken: &mut Vec<u64>) -> Option<Event> {
        self.wakes.take(woken);
        for task in woken.drain(..) {
            // Now and then a task waits for a processor, and whole exchanges overtake it.
            let most = if self.rng.percent(2) { 20_000_000 } else { 100_000 };
            self.schedule.after(Duration::from_nanos(self.rng.among(1..=most)), Event::Poll(task));
        }
        let event = self.schedule.next_event()?;
        self.clock.follow(self.schedule.now());
        Some(event)
    }
}

fn poll(number: u64) {
    let Some((process, mut future, waker, is_cancelled)) = with(|world| {
        let task = world.tasks.get_mut(&number)?;
        if let Some(until) = world.machines.paused_until(task.process, world.schedule.now()) {
            // Its threads resume in any order.
            let delay = Duration::from_nanos(world.rng.among(0..=1_000_000));
            world.schedule.at(until.plus(delay), Event::Poll(number));
            return None;
        }
        task.waker.reset();
        world.current = task.process;
        world.trace.mix(number ^ world.schedule.now().0);
        Some((task.process, task.future.take()?, task.waker.waker().clone(), task.is_cancelled))
    }) else {
        return;
    };
    if is_cancelled || future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
        drop(future);
        let joiner = with(|world| world.tasks.remove(&number)).and_then(|task| task.joiner);
        joiner.into_iter().for_each(Waker::wake);
    } else {
        with(|world| world.tasks.get_mut(&number).expect("no process kills itself").future = Some(future));
    }
    process.report_changes();
    if process.is_dying() {
        process.kill();
    }
}

/// Drops the tasks of these processes, and those that are spawned by that.
pub(super) fn drop_tasks(is_meant: impl Fn(Process) -> bool) {
    let take = |world: &mut World| {
        let (&number, task) = world.tasks.iter().find(|(_, task)| is_meant(task.process))?;
        world.current = task.process;
        world.tasks.remove(&number)
    };
    let caller = Process::current();
    while with(take).is_some() {}
    with(|world| world.current = caller);
}

/// A task. Dropping it cancels the task at its next turn, as tokio does.
#[derive(Debug)]
#[must_use = "dropped, it is cancelled"]
pub struct Task {
    number: u64,
    is_detached: bool,
}

/// Starts a task in the current process.
pub fn spawn(future: impl Future<Output = ()> + Send + 'static) -> Task {
    spawn_in(Process::current(), Box::pin(future))
}

pub(super) fn spawn_in(process: Process, future: BoxFuture<()>) -> Task {
    with(|world| {
        world.spawned += 1;
        let waker = world.wakes.actor_waker(world.spawned);
        waker.waker().wake_by_ref();
        let task = Spawned { process, future: Some(future), waker, joiner: None, is_cancelled: false };
        world.tasks.insert(world.spawned, task);
        Task { number: world.spawned, is_detached: false }
    })
}

impl Task {
    /// Lets the task run on when this handle is dropped.
    pub fn detached(mut self) -> Task {
        self.is_detached = true;
        self
    }

    fn cancel(&self) {
        with(|world| {
            if let Some(task) = world.tasks.get_mut(&self.number) {
                task.is_cancelled = true;
                task.waker.waker().wake_by_ref();
            }
        });
    }
}

impl Future for Task {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let replaced =
            with(|world| Some(world.tasks.get_mut(&self.number)?.joiner.replace(cx.waker().clone())));
        replaced.map_or(Poll::Ready(()), |_| Poll::Pending)
    }
}

impl TaskHandle for Task {
    fn is_finished(&self) -> bool {
        with(|world| !world.tasks.contains_key(&self.number))
    }

    fn end(self) -> BoxFuture<()> {
        self.cancel();
        Box::pin(self)
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        if !self.is_detached {
            self.cancel();
        }
    }
}

type Deadline = Mutex<Option<(Instant, Waker)>>;

/// A timer. It never wakes for an earlier deadline, since that would hide a missing wake-up.
#[derive(Debug)]
pub struct SimTimer {
    began: Instant,
    deadline: Arc<Deadline>,
}

impl SimTimer {
    pub(super) fn since(began: Instant) -> SimTimer {
        SimTimer { began, deadline: Arc::default() }
    }
}

impl Timer for SimTimer {
    fn now(&self) -> Instant {
        Instant(now().0 - self.began.0)
    }

    fn poll(&mut self, deadline: Option<Instant>, cx: &mut Context<'_>) -> Poll<()> {
        let before = lock(&self.deadline).take();
        let Some(at) = deadline.map(|at| Instant(at.0.saturating_add(self.began.0))) else {
            return Poll::Pending;
        };
        if at <= now() {
            return Poll::Ready(());
        }
        *lock(&self.deadline) = Some((at, cx.waker().clone()));
        if before.is_none_or(|(before, _)| before != at) {
            with(|world| world.schedule.at(at, Event::Timer(Arc::downgrade(&self.deadline))));
        }
        Poll::Pending
    }
}

/// The time since the run began.
pub fn now() -> Instant {
    with(|world| world.schedule.now())
}

/// The time that the clocks of all machines show.
pub fn wall_time() -> Timestamp {
    with(|world| world.clock.now())
}

/// Sets the clocks of all machines back.
pub fn set_clock_back(time: Duration) {
    with(|world| world.clock.jump(-(time.as_nanos() as i64)));
}

/// Sets the clocks of all machines forward.
pub fn set_clock_ahead(time: Duration) {
    with(|world| world.clock.jump(time.as_nanos() as i64));
}

/// Waits for some time.
pub async fn sleep(time: Duration) {
    timeout(time, std::future::pending::<()>()).await;
}

/// Waits for `work`, and returns `None` if that takes longer than `time`.
pub async fn timeout<T>(time: Duration, work: impl Future<Output = T>) -> Option<T> {
    let (mut timer, mut work) = (SimTimer::since(now()), pin!(work));
    poll_fn(|cx| match work.as_mut().poll(cx) {
        Poll::Pending => timer.poll(Some(Instant(0).plus(time)), cx).map(|()| None),
        done => done.map(Some),
    })
    .await
}

/// Lets time pass while no task runs, as on suspended machines.
pub fn freeze(time: Duration) {
    with(|world| {
        world.schedule.skip(time);
        world.clock.follow(world.schedule.now());
    });
}

/// Draws from the run's random numbers.
pub fn random<T>(draw: impl FnOnce(&mut Rng) -> T) -> T {
    with(|world| draw(&mut world.rng))
}

/// Adds a line to the trace.
pub fn note(text: &str) {
    with(|world| world.trace.note(world.schedule.now(), text));
}
