//! The node: its disk, its process, the connections that it serves, and its crashes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use netchan_node::{Job, Machine, NodeConfig, NodeCore, Served};
use netchan_proto::{Durability, Instant, Side};
use netchan_store::disk::SimDisk;
use netchan_store::{Commit, Log, LogOptions, Store, StoreOptions};

use crate::appender::Appender;
use crate::audit::read_all;
use crate::clock::ActorWaker;
use crate::env::{Actor, Endpoint, Env, Event, Party};
use crate::network::{Ending, LinkId, Socket};
use crate::node_jobs::NodeJobs;
use crate::oracle::{Checked, Oracle, Violation, violated};
use crate::partitions::NodePartitions;
use crate::process_disk::ProcessDisk;
use crate::turnover::Turnover;
use crate::watch::Watch;
use crate::workload::DiskFailure;

/// Rounds of IO in one turn.
const TURNS: usize = 50;
/// The longest interval between two runs of the committer, for work that depends on time.
const COMMIT_TICK: Duration = Duration::from_millis(400);
/// With workers, the node dies in one of this many jobs for the disk.
const DEATHS_IN_JOBS: u64 = 300;

/// The state of the log when it was last checked.
#[derive(Clone, Copy, Debug, Default)]
pub struct Marks {
    /// The first record.
    pub first: u64,
    /// The visible end.
    pub visible: u64,
    /// The end of the durable records.
    pub durable: u64,
}

/// The node, running or not.
#[derive(Debug)]
pub struct Host {
    disk: SimDisk,
    /// The disk of the current process.
    process_disk: Option<ProcessDisk>,
    process: Option<Process>,
    /// The remote programs that the node connects to, instead of the other connection round.
    calls: Vec<Party>,
    marks: Marks,
    died_by_power_cut: bool,
    failing: Option<DiskFailure>,
    starts: u64,
}

/// One process of the node.
#[derive(Debug)]
struct Process {
    store: Store,
    node: NodeCore,
    log: Option<Log>,
    served: BTreeMap<LinkId, Connection>,
    jobs: BTreeMap<u64, Job>,
    jobs_taken: u64,
    appender: Option<Appender>,
    /// Channels that are created and deleted.
    turnover: Option<Turnover>,
    /// A channel with partitions.
    partitions: Option<NodePartitions>,
    /// A channel whose records workers share.
    work: Option<NodeJobs>,
    commits_at: Instant,
    watch: Watch,
}

#[derive(Debug)]
struct Connection {
    machine: Served,
    endpoint: Endpoint,
    actor_waker: ActorWaker,
    called: Option<Party>,
}

impl Host {
    /// A machine with an empty disk, switched off.
    pub fn new(env: &Env, calls: Vec<Party>) -> Host {
        Host {
            disk: SimDisk::new(env.plan.seed),
            process_disk: None,
            process: None,
            calls,
            marks: Marks::default(),
            died_by_power_cut: false,
            failing: None,
            starts: 0,
        }
    }

    /// Whether the process is running.
    pub fn is_up(&self) -> bool {
        self.process.is_some()
    }

    /// The node, while the process is running.
    pub fn node(&self) -> Option<&NodeCore> {
        Some(&self.process.as_ref()?.node)
    }

    /// The log, while the process is running and the channel exists.
    pub fn log(&self) -> Option<&Log> {
        self.process.as_ref()?.log.as_ref()
    }

    /// The current or last known state of the log.
    pub fn marks(&self) -> Marks {
        match self.log() {
            Some(log) => Marks { first: log.first().0, visible: log.visible().0, durable: log.durable().0 },
            None => self.marks,
        }
    }

    /// The appender in the current process.
    pub fn appender(&mut self) -> Option<&mut Appender> {
        self.process.as_mut()?.appender.as_mut()
    }

    /// Simulates a power failure after the end of the run and checks the log.
    ///
    /// # Errors
    /// The guarantee that was violated.
    pub fn final_power_cut(&mut self, env: &mut Env, oracle: &mut Oracle) -> Checked {
        self.die(env, oracle, true, None, Duration::ZERO);
        env.counters.power_cuts -= 1; // after the run, so nothing had to recover from it
        self.start(env, oracle)
    }

    pub(crate) fn log_options(env: &Env) -> LogOptions {
        LogOptions {
            durability: env.plan.durability,
            interval: env.plan.interval,
            segment_bytes: env.plan.segment_bytes,
            retention: env.plan.retention,
            compression: env.plan.compression(),
            ..LogOptions::default()
        }
    }

    fn open_store(&mut self, env: &mut Env) -> Result<Store, Violation> {
        self.starts += 1;
        let options = StoreOptions {
            commit: Commit::Manual,
            max_queued: env.plan.max_queued,
            tail_cache: env.plan.tail_cache,
            idle_after: env.plan.idle_after,
            max_open_files: env.plan.max_open_files,
            clock: Arc::clone(&env.clock) as Arc<_>,
            seed: Some(env.plan.seed ^ (self.starts << 32)),
            ..StoreOptions::default()
        };
        let disk = ProcessDisk::new(&self.disk);
        self.process_disk = Some(disk.clone());
        match Store::open(Arc::new(disk), options) {
            Ok(store) => Ok(store),
            Err(error) => violated!("the store does not open: {error}"),
        }
    }

    /// Starts the process and checks the log against earlier guarantees.
    ///
    /// # Errors
    /// The guarantee that was violated.
    pub fn start(&mut self, env: &mut Env, oracle: &mut Oracle) -> Checked {
        if self.process.is_some() {
            return Ok(());
        }
        let store = self.open_store(env)?;
        let config = NodeConfig {
            store: Some(store.clone()),
            token: env.token.clone(),
            created: Self::log_options(env),
            clock: Arc::clone(&env.clock) as Arc<_>,
            seed: Some(env.rng.number()),
            ..NodeConfig::default()
        };
        let node = match NodeCore::new(config) {
            Ok(node) => node,
            Err(error) => violated!("the node does not start: {error}"),
        };
        let now = env.now();
        self.process = Some(Process {
            store,
            node,
            log: None,
            served: BTreeMap::new(),
            jobs: BTreeMap::new(),
            jobs_taken: 0,
            appender: None,
            turnover: None,
            partitions: None,
            work: None,
            commits_at: Instant(u64::MAX),
            watch: Watch::default(),
        });
        env.note("the node starts, life {}", &[self.starts]);
        if self.knows_channel(env) {
            self.open_log(env)?;
            let Some(log) = self.log() else { violated!("the log was not opened") };
            let found = read_all(log, &env.plan)?;
            let (first, end) = (log.first().0, log.visible().0);
            let sealed = log.sealed_at();
            env.note("its log holds {}..{}", &[first, end]);
            oracle.restarted(self.died_by_power_cut, first, end, &found)?;
            if let Some(at) = sealed {
                oracle.saw_seal(at.0)?;
            }
        } else if self.starts > 1 {
            oracle.restarted(self.died_by_power_cut, 0, 0, &[])?;
        }
        env.lives.push(oracle.generation());
        self.begin_appending(env, oracle);
        self.begin_turnover(env, oracle)?;
        self.begin_parted(env, oracle)?;
        self.begin_work(env, oracle)?;
        self.commit_soon(env, COMMIT_TICK);
        let life = env.life();
        for party in self.calls.clone() {
            let wait = env.turn();
            env.schedule.at(now.plus(wait), Event::Call { party, life });
        }
        Ok(())
    }

    /// Creates the channel if it does not exist.
    ///
    /// # Errors
    /// The channel cannot be created.
    pub fn create(&mut self, env: &mut Env, oracle: &mut Oracle) -> Checked {
        if self.process.is_none() {
            let again = env.rng.time(Duration::from_millis(1), Duration::from_secs(1));
            env.schedule.after(again, Event::Create);
            return Ok(());
        }
        if self.log().is_none() {
            self.open_log(env)?;
            env.note("the channel is made", &[]);
            self.begin_appending(env, oracle);
        }
        Ok(())
    }

    /// Whether the channel exists. It may have been created by a publisher.
    fn knows_channel(&self, env: &Env) -> bool {
        self.process.as_ref().is_some_and(|process| process.store.contains(&env.name))
    }

    fn open_log(&mut self, env: &Env) -> Checked {
        let Some(process) = &mut self.process else { return Ok(()) };
        match process.node.open_log(&env.name, &Self::log_options(env)) {
            Ok(log) => process.log = Some(log),
            Err(error) => violated!("the log does not open: {error}"),
        }
        Ok(())
    }

    fn begin_appending(&mut self, env: &mut Env, oracle: &mut Oracle) {
        let generation = oracle.generation();
        let Some(process) = &mut self.process else { return };
        if let (Some(log), Some(plan)) = (&process.log, env.plan.local) {
            process.appender = Some(Appender::new(&process.node, log, plan, generation, env, oracle));
            env.schedule.after(Duration::from_micros(10), Event::Burst(Actor::Appender(generation)));
        }
    }

    fn begin_turnover(&mut self, env: &mut Env, oracle: &mut Oracle) -> Checked {
        let (Some(process), Some(plan)) = (&mut self.process, &env.plan.names) else { return Ok(()) };
        process.turnover = Some(Turnover::new(&process.node, self.starts, oracle)?);
        let pause = env.rng.time(plan.pause / 16, plan.pause * 2);
        env.schedule.after(pause, Event::Turnover(self.starts));
        Ok(())
    }

    /// Creates, fills or deletes a channel in this process, and schedules the next change.
    ///
    /// # Errors
    /// The guarantee that was violated.
    pub fn turn_over(&mut self, env: &mut Env, oracle: &mut Oracle, life: u64, is_last: bool) -> Checked {
        let Some(turnover) = self.process.as_mut().and_then(|process| process.turnover.as_mut()) else {
            return Ok(());
        };
        if is_last {
            turnover.last_step(env, oracle)?;
        } else if life == self.starts && env.now() < Instant(0).plus(env.plan.chaos) {
            turnover.step(env, oracle)?;
            let pause = env.plan.names.as_ref().map_or(Duration::ZERO, |plan| plan.pause);
            let pause = env.rng.time(pause / 16, pause * 2);
            env.schedule.after(pause, Event::Turnover(life));
        }
        let wait = env.disk_turn();
        self.commit_soon(env, wait);
        Ok(())
    }

    /// Checks the channels that are created and deleted.
    ///
    /// # Errors
    /// The guarantee that was violated.
    pub fn look_at_names(&self, oracle: &mut Oracle) -> Checked {
        let Some(process) = &self.process else { return Ok(()) };
        process.turnover.iter().try_for_each(|turnover| turnover.look(oracle))?;
        process.partitions.iter().try_for_each(|partitions| partitions.look(oracle))
    }

    fn begin_parted(&mut self, env: &mut Env, oracle: &mut Oracle) -> Checked {
        let (Some(process), Some(plan)) = (&mut self.process, &env.plan.parts) else { return Ok(()) };
        process.partitions =
            Some(NodePartitions::new(&process.node, plan.count, env.schedule.now(), oracle)?);
        let pause = env.rng.time(plan.pause / 16, plan.pause * 2);
        env.schedule.after(pause, Event::Unmake(self.starts));
        Ok(())
    }

    fn begin_work(&mut self, env: &mut Env, oracle: &mut Oracle) -> Checked {
        let (Some(process), Some(plan)) = (&mut self.process, &env.plan.jobs) else { return Ok(()) };
        let mut work = NodeJobs::new(&process.node)?;
        work.look(plan, oracle)?;
        process.work = Some(work);
        let pause = env.rng.time(plan.pause / 16, plan.pause * 2);
        env.schedule.after(pause, Event::Fill(self.starts));
        Ok(())
    }

    /// Appends jobs in this process, and schedules the next time.
    pub fn fill(&mut self, env: &mut Env, life: u64) {
        let Some(work) = self.process.as_ref().and_then(|process| process.work.as_ref()) else { return };
        let Some(plan) = env.plan.jobs.clone() else { return };
        if life == self.starts && env.now() < Instant(0).plus(env.plan.chaos) {
            work.fill(&plan, env);
            let pause = env.rng.time(plan.pause / 16, plan.pause * 2);
            env.schedule.after(pause, Event::Fill(life));
        }
        let wait = env.disk_turn();
        self.commit_soon(env, wait);
    }

    /// The channel whose records workers share.
    pub fn work(&mut self) -> Option<&mut NodeJobs> {
        self.process.as_mut()?.work.as_mut()
    }

    /// Whether partitions may be deleted in this process. Schedules the next time.
    pub fn may_unmake(&self, env: &mut Env, life: u64) -> bool {
        let may =
            self.process.is_some() && life == self.starts && env.now() < Instant(0).plus(env.plan.chaos);
        if may && let Some(pause) = env.plan.parts.as_ref().map(|plan| plan.pause) {
            let pause = env.rng.time(pause / 16, pause * 2);
            env.schedule.after(pause, Event::Unmake(life));
        }
        may
    }

    /// Deletes partitions while no program sends to any of them.
    ///
    /// # Errors
    /// The guarantee that was violated.
    pub fn unmake(&mut self, env: &mut Env, oracle: &mut Oracle) -> Checked {
        let partitions = self.process.as_mut().and_then(|process| process.partitions.as_mut());
        partitions.map_or(Ok(()), |partitions| partitions.delete(env, oracle))
    }

    // ---- running ----

    /// A connection from or to a remote program is open.
    pub fn connected(&mut self, env: &mut Env, socket: Socket, called: Option<Party>) {
        let now = env.now();
        let Some(process) = &mut self.process else { return };
        let actor = Actor::Served(socket.link);
        let connection = Connection {
            machine: Served::new(&process.node, socket.side, false, now),
            endpoint: Endpoint { socket: Some(socket), ..Endpoint::default() },
            actor_waker: env.wakes.actor_waker(actor),
            called,
        };
        debug_assert_eq!(called.is_some(), socket.side == Side::Dialler);
        process.served.insert(socket.link, connection);
        env.schedule.at(now, Event::Run(actor));
    }

    /// Runs a connection if it still exists. With `by_alarm`, only because its deadline has passed.
    ///
    /// # Errors
    /// The guarantee that was violated.
    pub fn run_served(&mut self, env: &mut Env, link: LinkId, by_alarm: bool) -> Checked {
        let life = env.life();
        let Some(process) = &mut self.process else { return Ok(()) };
        let Some(connection) = process.served.get_mut(&link) else { return Ok(()) };
        let actor = Actor::Served(link);
        let Connection { machine, endpoint, actor_waker, called } = connection;
        let is_empty = machine.connection().is_some_and(|connection| !connection.has_outbound());
        env.is_unwoken = by_alarm && is_empty && !actor_waker.is_woken();
        actor_waker.reset();
        let mut was_told = false;
        for turn in 0.. {
            machine.work(env.now(), actor_waker.waker());
            while let Some(job) = machine.take_job() {
                process.jobs_taken += 1;
                process.jobs.insert(process.jobs_taken, job);
                let wait = env.disk_turn();
                env.schedule.after(wait, Event::Job { life, job: process.jobs_taken });
            }
            if !env.pump(actor, endpoint, machine)? && !env.tell_time(actor, machine, &mut was_told)? {
                break;
            }
            if turn == TURNS || env.rng.percent(3) {
                let wait = env.turn();
                env.schedule.after(wait, Event::Run(actor));
                break;
            }
        }
        env.is_unwoken = false;
        env.set_alarm(actor, endpoint, machine.deadline());
        if endpoint.socket.is_none() {
            if !machine.is_over() {
                violated!("{actor:?} has lost its byte stream and does not end");
            }
            if let Some(party) = *called {
                let wait = env.rng.time(Duration::from_millis(1), Duration::from_secs(3));
                env.schedule.after(wait, Event::Call { party, life });
            }
            process.served.remove(&link);
        }
        let wait = env.disk_turn();
        self.commit_soon(env, wait);
        Ok(())
    }

    /// Whether this is the node's end of a connection.
    pub fn holds(&self, socket: Socket) -> bool {
        let served = self.process.as_ref().and_then(|process| process.served.get(&socket.link));
        served.is_some_and(|connection| connection.endpoint.socket == Some(socket))
    }

    /// Whether a connection's deadline has passed.
    pub fn is_due(&mut self, env: &mut Env, link: LinkId) -> bool {
        let Some(process) = &mut self.process else { return false };
        let Some(connection) = process.served.get_mut(&link) else { return false };
        let deadline = connection.machine.deadline();
        env.is_due(Actor::Served(link), &mut connection.endpoint, deadline)
    }

    /// Runs a job if its process still exists.
    ///
    /// # Errors
    /// The guarantee that was violated.
    pub fn run_job(&mut self, env: &mut Env, oracle: &mut Oracle, job: u64) -> Checked {
        let Some(process) = &mut self.process else { return Ok(()) };
        let Some(job) = process.jobs.remove(&job) else { return Ok(()) };
        let deaths = env.plan.parts.as_ref().map_or(0, |plan| plan.deaths);
        let is_making = process.partitions.as_ref().is_some_and(NodePartitions::is_incomplete);
        if is_making && deaths > 0 && env.now() < Instant(0).plus(env.plan.chaos) && env.rng.percent(deaths) {
            self.die_after(env.rng.among(0..=60));
            job.run();
            env.counters.deaths_in_making += 1;
            let (is_power_cut, back) =
                (env.rng.percent(50), env.rng.time(COMMIT_TICK / 100, COMMIT_TICK * 20));
            self.die(env, oracle, is_power_cut, None, back);
            return Ok(());
        }
        if let Some(plan) = &env.plan.jobs
            && env.schedule.now() < Instant(0).plus(env.plan.chaos)
            && env.rng.among(0..=DEATHS_IN_JOBS) == 0
        {
            self.die_after(env.rng.among(0..=12));
            job.run();
            env.counters.deaths_in_jobs += 1;
            let (is_power_cut, back) = (env.rng.percent(50), env.rng.time(COMMIT_TICK / 100, plan.lease * 2));
            self.die(env, oracle, is_power_cut, None, back);
            return Ok(());
        }
        job.run();
        if let (Some(work), Some(plan)) = (&mut process.work, &env.plan.jobs) {
            work.look(plan, oracle)?;
        }
        if let Some(partitions) = &mut process.partitions {
            let had_some = partitions.is_incomplete() && partitions.is_begun();
            partitions.find(env.schedule.now(), oracle)?;
            env.counters.completed_sets += u64::from(had_some && !partitions.is_incomplete());
        }
        if self.log().is_none() && self.knows_channel(env) {
            self.create(env, oracle)?;
        }
        let wait = env.disk_turn();
        self.commit_soon(env, wait);
        Ok(())
    }

    /// Runs the appender: it appends records (`may_append`) and checks their acknowledgements.
    ///
    /// # Errors
    /// The guarantee that was violated.
    pub fn run_appender(&mut self, env: &mut Env, oracle: &mut Oracle, may_append: bool) -> Checked {
        let Some(process) = &mut self.process else { return Ok(()) };
        if let Some(appender) = &mut process.appender {
            appender.run(env, oracle, may_append)?;
        }
        let wait = env.disk_turn();
        self.commit_soon(env, wait);
        Ok(())
    }

    pub(crate) fn commit_soon(&mut self, env: &mut Env, wait: Duration) {
        let at = env.now().plus(wait);
        if let Some(process) = &mut self.process
            && at < process.commits_at
        {
            process.commits_at = at;
            env.schedule.at(at, Event::Commit(self.starts));
        }
    }

    /// Runs the committer.
    ///
    /// # Errors
    /// The guarantee that was violated.
    pub fn commit(&mut self, env: &mut Env, oracle: &mut Oracle, life: u64) -> Checked {
        let now = env.now();
        let Some(process) = &mut self.process else { return Ok(()) };
        if life != self.starts || now < process.commits_at {
            return Ok(());
        }
        process.commits_at = Instant(u64::MAX);
        process.watch.look(&process.node, process.served.len())?;
        let did = self.run_commits(env);
        if let Some(end) = self.process_disk.as_ref().and_then(ProcessDisk::seen_early) {
            violated!("up to {end} could be seen before the sync that made it durable");
        }
        self.marks = self.marks();
        oracle.saw_first(self.marks.first);
        self.look_at_names(oracle)?;
        self.open_names_again(env, oracle)?;
        let wait = if did { env.disk_turn() } else { COMMIT_TICK };
        self.commit_soon(env, wait);
        self.open_again(env, oracle)
    }

    // ---- failures ----

    /// Lets the disk fail at the next commit that writes something, until the log has noticed.
    pub fn fail_disk(&mut self, failure: DiskFailure) {
        self.failing = Some(failure);
    }

    /// Ends the failure of the disk, because a log has noticed it.
    pub fn mend_disk(&mut self) {
        self.failing = None;
    }

    /// Lets only so many more operations of the process reach the disk.
    pub fn die_after(&self, operations: u64) {
        self.process_disk.iter().for_each(|disk| disk.die_after(operations));
    }

    /// Runs the committer with a disk that may fail. Returns whether there was any work.
    fn run_commits(&mut self, env: &Env) -> bool {
        let Some(process) = &self.process else { return false };
        self.process_disk.iter().for_each(|disk| disk.fail_in_channels(self.failing));
        // Only watched here, because elsewhere the log may hold its own lock while it writes.
        let watched = process.log.clone().filter(|log| log.durability() == Durability::Sync);
        self.watch(watched);
        let did = process.store.run_commits(netchan_store::Clock::now(&*env.clock));
        self.watch(None);
        self.process_disk.iter().for_each(|disk| disk.fail_in_channels(None));
        self.disk.fail_sync(u64::MAX);
        self.disk.fail_write(u64::MAX);
        did
    }

    fn watch(&self, log: Option<Log>) {
        if let Some(disk) = &self.process_disk {
            disk.watch(log);
        }
    }

    /// Reopens failed channels among those that are created and deleted.
    fn open_names_again(&mut self, env: &mut Env, oracle: &mut Oracle) -> Checked {
        if let Some(partitions) = self.process.as_mut().and_then(|process| process.partitions.as_mut())
            && partitions.open_again(oracle)?
        {
            self.failing = None;
            env.counters.disk_failures += 1;
            env.disk_failed = true;
            env.note("partitions are opened anew", &[]);
        }
        if let Some(work) = self.process.as_mut().and_then(|process| process.work.as_mut())
            && work.open_again()?
        {
            self.failing = None;
            env.counters.disk_failures += 1;
            env.disk_failed = true;
            oracle.jobs.failed(env.network.newest());
            env.note("the channel with jobs is opened anew", &[]);
        }
        if let Some(turnover) = self.process.as_mut().and_then(|process| process.turnover.as_mut())
            && turnover.open_again(oracle)?
        {
            env.disk_failed = true;
            env.note("channels that come and go are opened anew", &[]);
        }
        Ok(())
    }

    /// Reopens a failed log, which accepts no more records.
    fn open_again(&mut self, env: &mut Env, oracle: &mut Oracle) -> Checked {
        let Some(process) = &mut self.process else { return Ok(()) };
        if process.log.as_ref().is_none_or(|log| log.poisoned().is_none()) {
            return Ok(());
        }
        self.failing = None;
        env.counters.disk_failures += 1;
        env.disk_failed = true;
        process.appender = None;
        env.note("the disk has failed, and the log is opened anew", &[]);
        self.open_log(env)?;
        let Some(log) = self.log() else { violated!("the log was not opened") };
        let found = read_all(log, &env.plan)?;
        let (first, end) = (log.first().0, log.visible().0);
        env.note("it holds {}..{}", &[first, end]);
        oracle.restarted(false, first, end, &found)?;
        if let Some(life) = env.lives.last_mut() {
            *life = oracle.generation();
        }
        self.begin_appending(env, oracle);
        Ok(())
    }

    /// Kills the process or cuts the machine's power, possibly during a commit.
    pub fn die(
        &mut self,
        env: &mut Env,
        oracle: &mut Oracle,
        is_power_cut: bool,
        mid_commit: Option<u64>,
        back: Duration,
    ) {
        if self.process.is_none() {
            return;
        }
        self.marks = self.marks();
        oracle.saw_first(self.marks.first);
        if let (Some(operations), Some(disk), Some(process)) = (mid_commit, &self.process_disk, &self.process)
        {
            disk.die_after(operations);
            process.store.run_commits(netchan_store::Clock::now(&*env.clock));
            env.counters.mid_commit += 1;
        }
        let Some(process) = self.process.take() else { return };
        if let Some(disk) = self.process_disk.take() {
            disk.die_after(0);
            // Nothing reaches the disk any more. This only empties queues, so that all memory of the process
            // is freed.
            process.store.run_commits(netchan_store::Clock::now(&*env.clock));
        }
        if is_power_cut {
            self.disk.crash();
            env.counters.power_cuts += 1;
        } else {
            env.counters.kills += 1;
        }
        self.died_by_power_cut = is_power_cut;
        let how = if is_power_cut {
            "the power is cut, back in {} ns"
        } else {
            "the node is killed, back in {} ns"
        };
        env.note(how, &[back.as_nanos() as u64]);
        let now = env.now();
        for (_, mut connection) in process.served {
            if is_power_cut {
                let answers = env.rng.time(Duration::from_millis(1), Duration::from_secs(90));
                env.vanish(&mut connection.endpoint, now.plus(back + answers));
            } else {
                let ending = if env.rng.percent(50) { Ending::Eof } else { Ending::Reset };
                env.hang_up(&mut connection.endpoint, ending);
            }
        }
        env.schedule.after(back, Event::Start);
    }
}
