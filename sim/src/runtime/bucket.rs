//! The one bucket of a run, its faults, and a task in place of each replica's thread.
//!
//! A few steps of a store block until the bucket has answered, such as a new segment. No other task can run meanwhile, so the bucket then
//! answers without a fault. The simulation of stores alone lets it fail in those steps too.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use netchan_node::Error;
use netchan_proto::Instant;
use netchan_proto::bucket::RequestId;
use netchan_store::bucket::{Bucket, BucketOptions, Engine, Replica, Reply, Request};
use netchan_store::{Store, StoreError, StoreOptions};

use super::executor::{freeze, now, random, sleep, spawn, spawn_in, with};
use super::machine::{run_store, simulated};
use super::{Machine, Process, lock};
use crate::bucket::objects::Objects;

/// The longest time between two steps of a replica, which its store cannot wake here.
const TICK: Duration = Duration::from_millis(40);
/// The time that passes in each step of a store that blocks.
const BLOCKED_TICK: Duration = Duration::from_millis(5);
const MAX_LATENCY: Duration = Duration::from_millis(30);
/// The longest time after which a request that has no answer fails, or arrives all the same.
const MAX_DELAY: Duration = Duration::from_secs(8);

#[derive(Default)]
pub(super) struct Buckets {
    objects: Arc<Objects>,
    cut_until: BTreeMap<Machine, Instant>,
    /// The requests in percent that fail, lose their answers, or arrive late.
    faulty_share: u64,
}

/// The bucket of this run. Only the requests of replicas meet its faults.
pub fn bucket() -> Arc<dyn Bucket> {
    objects()
}

fn objects() -> Arc<Objects> {
    with(|world| Arc::clone(&world.buckets.objects))
}

/// Lets so many requests in percent fail, lose their answers, or arrive late.
pub fn set_bucket_faults(percent: u64) {
    with(|world| world.buckets.faulty_share = percent);
}

impl Machine {
    /// Keeps the machine's requests from the bucket for some time.
    pub fn cut_from_bucket(self, time: Duration) {
        let until = now().plus(time);
        with(|world| world.buckets.cut_until.insert(self, until));
    }

    fn reaches_bucket(self) -> bool {
        let until = with(|world| world.buckets.cut_until.get(&self).copied());
        until <= Some(now()) && self.offline_for().is_zero()
    }
}

/// The engine of a replica, and the answers that are on their way to it.
struct Driver {
    process: Process,
    engine: Option<Engine>,
    replies: Vec<(Instant, RequestId, Reply)>,
}

impl Driver {
    /// Returns the time of the next step, or `None` once the replica has ended.
    fn step(&mut self, is_blocked: bool) -> Option<Instant> {
        // A process that is killed runs destructors, of which the bucket must not learn.
        self.engine.take_if(|_| !self.process.is_alive());
        let engine = self.engine.as_mut()?;
        let due: Vec<_> = self.replies.extract_if(.., |(at, ..)| is_blocked || *at <= now()).collect();
        for (_, id, reply) in due {
            engine.handle_reply(id, reply, now());
        }
        let Some(deadline) = engine.step(now()) else {
            self.engine = None;
            return None;
        };
        let requests: Vec<_> = std::iter::from_fn(|| engine.poll_request(now())).collect();
        for (id, request) in requests {
            let (delay, reply) =
                if is_blocked { (Duration::ZERO, objects().apply(request)) } else { self.send(request) };
            self.replies.push((now().plus(delay), id, reply));
        }
        let replies = self.replies.iter().map(|(at, ..)| *at).min();
        Some(replies.unwrap_or(deadline).min(deadline).min(now().plus(TICK)))
    }

    /// Returns the reply to a request, and the time that it takes.
    fn send(&self, request: Request) -> (Duration, Reply) {
        let failure =
            (random(|rng| rng.time(MAX_LATENCY, MAX_DELAY)), Reply::Unavailable("no answer".to_owned()));
        if !self.process.machine.reaches_bucket() {
            return failure;
        }
        let faulty_share = with(|world| world.buckets.faulty_share);
        if !random(|rng| rng.percent(faulty_share)) {
            return (random(|rng| rng.time(MAX_LATENCY / 10, MAX_LATENCY)), objects().apply(request));
        }
        // It may arrive all the same, also after its process has ended.
        if random(|rng| rng.percent(60)) {
            let late = async move {
                sleep(random(|rng| rng.time(MAX_LATENCY, MAX_DELAY))).await;
                objects().apply(request);
            };
            drop(spawn_in(Process::OUTSIDE, Box::pin(late)).detached());
        }
        failure
    }
}

/// Lets the replica take a step while its store blocks.
fn pump(driver: &Weak<Mutex<Driver>>) {
    freeze(BLOCKED_TICK);
    if let Some(driver) = driver.upgrade() {
        lock(&driver).step(true);
    }
}

pub(super) fn start_replica(options: &BucketOptions) -> Result<Option<Arc<Replica>>, Error> {
    let process = Process::current();
    let driver = Arc::new(Mutex::new(Driver { process, engine: None, replies: Vec::new() }));
    let weak = Arc::downgrade(&driver);
    let options = options.clone().clock(with(|world| Arc::clone(&world.clock)));
    let writer = random(|rng| rng.bytes16());
    let started =
        Replica::simulate(Arc::new(process.disk()), &options, writer, Box::new(move || pump(&weak)), now());
    let (replica, engine) = match started {
        Err(StoreError::Locked { .. }) => return Ok(None),
        started => started?,
    };
    process.hold_directory();
    lock(&driver).engine = Some(engine);
    let thread = async move {
        loop {
            let Some(next) = lock(&driver).step(false) else { return };
            sleep(next.since(now())).await;
        }
    };
    drop(spawn(thread).detached());
    Ok(Some(Arc::new(replica)))
}

pub(super) fn open_store(replica: &Replica, options: StoreOptions) -> Result<Store, Error> {
    let store = replica.open_store(simulated(options))?;
    run_store(&store);
    Ok(store)
}
