//! Machines, each with an address and one data directory, and their processes.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use netchan_node::Error;
use netchan_node::core::location::Location;
use netchan_proto::Instant;
use netchan_store::disk::SimDisk;
use netchan_store::{Commit, Store, StoreError, StoreOptions};

use super::executor::{drop_tasks, now, random, sleep, spawn, spawn_in, timeout, with};
use super::lock;
use crate::clock::BootedClock;
use crate::process_disk::{Changes, Failure, NextFailure, ProcessDisk};

/// The data directory of every machine. No real file can be there, so a node finds none of those that it keeps beside its store.
pub const DATA_DIR: &str = "/dev/null/netchan";

/// A machine. It exists from its first use on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Machine(pub u8);

/// A process, which may have ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process {
    pub(super) machine: Machine,
    number: u64,
}

#[derive(Default)]
pub(super) struct Machines {
    disks: BTreeMap<Machine, SimDisk>,
    failures: BTreeMap<Machine, NextFailure>,
    /// The longest time that an access to each slow disk takes.
    delays: BTreeMap<Machine, Duration>,
    /// The process that has opened each directory last.
    holders: BTreeMap<Machine, Process>,
    running: BTreeMap<Process, Running>,
    started: u64,
    reboots: BTreeMap<Machine, u64>,
    observer: Option<Rc<Observer>>,
}

impl Machines {
    /// The end of the process's [pause](Process::pause), if that is after `now`.
    pub(super) fn paused_until(&self, process: Process, now: Instant) -> Option<Instant> {
        self.running.get(&process).map(|running| running.paused_until).filter(|until| *until > now)
    }
}

type Observer = dyn Fn(Machine, Option<&Store>, Changes);

/// Calls `observer` after each step in which the holder of a data directory has changed its disk. It gets no store if that step was the
/// holder's last, since the disk may then differ from what the store believes. Only processes that start later are observed.
pub fn observe(observer: impl Fn(Machine, Option<&Store>, Changes) + 'static) {
    with(|world| world.machines.observer = Some(Rc::new(observer)));
}

struct Running {
    disk: ProcessDisk,
    /// The store that it has opened last.
    store: Option<Store>,
    is_terminated: bool,
    on_termination: Option<Waker>,
    paused_until: Instant,
}

impl Machine {
    /// The address on which a node of this machine listens.
    pub fn address(self) -> SocketAddr {
        ([10, 0, 0, self.0], 4747).into()
    }

    /// The machine that has this address.
    pub(super) fn at(address: SocketAddr) -> Machine {
        match address.ip() {
            IpAddr::V4(ip) => Machine(ip.octets()[3]),
            IpAddr::V6(ip) => Machine(ip.octets()[15]),
        }
    }

    /// Exchanges the disks of two machines, on which no process may run.
    pub fn swap_disks(self, other: Machine) {
        let swapped = [(self, other.disk()), (other, self.disk())];
        with(|world| world.machines.disks.extend(swapped));
    }

    /// The machine's disk.
    pub fn disk(self) -> SimDisk {
        with(|world| {
            world.machines.disks.entry(self).or_insert_with(|| SimDisk::new(world.rng.number())).clone()
        })
    }

    /// The clock of a process that starts now.
    pub(super) fn clock(self) -> Arc<BootedClock> {
        with(|world| {
            let reboots = world.machines.reboots.get(&self).copied().unwrap_or(0);
            Arc::new(BootedClock { clock: Arc::clone(&world.clock), boot: reboots << 8 | u64::from(self.0) })
        })
    }

    fn next_failure(self) -> NextFailure {
        with(|world| Arc::clone(world.machines.failures.entry(self).or_default()))
    }

    /// Lets writes or syncs of the machine's disk fail, or ends that.
    pub fn set_disk_failure(self, failure: Option<Failure>) {
        *lock(&self.next_failure()) = failure;
    }

    /// Delays each commit and all other blocking work of the machine by up to this time, or ends that.
    pub fn set_disk_delay(self, most: Option<Duration>) {
        with(|world| match most {
            Some(most) => world.machines.delays.insert(self, most),
            None => world.machines.delays.remove(&self),
        });
    }

    pub(super) async fn wait_for_disk(self) {
        if let Some(most) = with(|world| world.machines.delays.get(&self).copied()) {
            sleep(random(|rng| rng.time(most / 10, most))).await;
        }
    }

    /// The process that has opened the data directory last, if that still runs.
    pub fn holder(self) -> Option<Process> {
        with(|world| {
            let Machines { holders, running, .. } = &world.machines;
            holders.get(&self).copied().filter(|holder| running.contains_key(holder))
        })
    }

    /// Opens a store on a copy of the disk, as it would be after a kill.
    pub fn copy_of_store(self) -> Store {
        let (disk, clock) = (self.disk().fork(0), self.clock());
        disk.set_capacity(u64::MAX);
        let options =
            StoreOptions { commit: Commit::Manual, clock, seed: Some(0), ..StoreOptions::default() };
        Store::open(Arc::new(disk), options).expect("a store opens after a kill")
    }

    /// Starts a process, which ends with `main`.
    pub fn start(self, main: impl Future<Output = ()> + Send + 'static) -> Process {
        let is_observed = with(|world| world.machines.observer.is_some());
        let disk = ProcessDisk::failing(&self.disk(), self.next_failure(), is_observed);
        let process = with(|world| {
            world.machines.started += 1;
            let process = Process { machine: self, number: world.machines.started };
            world.machines.running.insert(
                process,
                Running {
                    disk,
                    store: None,
                    is_terminated: false,
                    on_termination: None,
                    paused_until: Instant(0),
                },
            );
            process
        });
        let main = async move {
            main.await;
            process.die_after(0);
        };
        drop(spawn_in(process, Box::pin(main)).detached());
        process
    }

    /// Ends all processes without a word to their peers. The machine goes on with `disk`, which loses some of what was not synced.
    pub fn reboot_with(self, disk: SimDisk) {
        self.silence_connections();
        let all: Vec<Process> = with(|world| world.machines.running.keys().copied().collect());
        all.into_iter().filter(|process| process.machine == self).for_each(Process::kill);
        disk.crash();
        with(|world| *world.machines.reboots.entry(self).or_default() += 1);
        with(|world| world.machines.disks.insert(self, disk));
    }
}

impl Process {
    /// The owner of the first task, which cannot be killed.
    pub(super) const OUTSIDE: Process = Process { machine: Machine(0), number: 0 };

    pub(super) fn current() -> Process {
        with(|world| world.current)
    }

    fn running<T>(self, act: impl FnOnce(&mut Running) -> T) -> Option<T> {
        with(|world| world.machines.running.get_mut(&self).map(act))
    }

    pub(super) fn disk(self) -> ProcessDisk {
        self.running(|running| running.disk.clone()).expect("only a process has a disk")
    }

    /// Notes that the process has locked its machine's data directory.
    pub(super) fn hold_directory(self) {
        with(|world| world.machines.holders.insert(self.machine, self));
        drop(self.running(|running| running.store.take()));
    }

    /// Returns true if the process has ended within the current step.
    pub(super) fn is_dying(self) -> bool {
        self.running(|running| running.disk.is_dead()) == Some(true)
    }

    /// Returns true until the process ends.
    pub fn is_alive(self) -> bool {
        self.running(|running| running.disk.is_dead()) == Some(false)
    }

    /// Runs none of its tasks for some time, as after SIGSTOP. Its machine still accepts connections and datagrams for it.
    pub fn pause(self, time: Duration) {
        let until = now().plus(time);
        self.running(|running| running.paused_until = until);
    }

    /// Tells the [observer](observe) what the process has changed.
    pub(super) fn report_changes(self) {
        let report = with(|world| {
            let Machines { holders, running, observer, .. } = &world.machines;
            let running = running.get(&self).filter(|_| holders.get(&self.machine) == Some(&self))?;
            let changes = running.disk.take_changes()?;
            Some((observer.clone()?, running.store.clone().filter(|_| !running.disk.is_dead()), changes))
        });
        if let Some((observer, store, changes)) = report {
            observer(self.machine, store.as_ref(), changes);
        }
    }

    /// Asks the process to stop, as SIGTERM does.
    pub fn terminate(self) {
        let waker = self.running(|running| {
            running.is_terminated = true;
            running.on_termination.take()
        });
        waker.flatten().into_iter().for_each(Waker::wake);
    }

    /// Kills the process after this number of changes to its disk.
    pub fn die_after(self, operations: u64) {
        self.running(|running| running.disk.die_after(operations));
    }

    /// Kills another process now.
    pub fn kill(self) {
        self.die_after(0);
        drop_tasks(|process| process == self);
        let was_running = with(|world| world.machines.running.remove(&self)).is_some();
        let was_holder =
            was_running && with(|world| world.machines.holders.get(&self.machine) == Some(&self));
        if was_holder {
            self.machine.disk().kill();
        }
        self.close_sockets();
        self.close_ports();
    }

    /// Waits until the process has ended.
    pub async fn ended(self) {
        while self.running(|_| ()).is_some() {
            sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Waits until this process is [asked to stop](Process::terminate).
pub async fn terminated() {
    poll_fn(|cx| {
        let is_terminated = Process::current().running(|running| {
            running.on_termination = Some(cx.waker().clone());
            running.is_terminated
        });
        if is_terminated == Some(true) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

/// Opens the store of this machine.
pub(super) fn open_directory(options: StoreOptions) -> Result<Location, Error> {
    let opened = Store::open(Arc::new(Process::current().disk()), simulated(options));
    if let Err(StoreError::Locked { .. }) = opened {
        return Ok(Location::Socket(DATA_DIR.into()));
    }
    // An opening that has failed has changed the disk too, as one that was killed.
    Process::current().hold_directory();
    let store = opened?;
    run_store(&store);
    Ok(Location::Owned(store))
}

pub(super) fn simulated(options: StoreOptions) -> StoreOptions {
    let clock = Process::current().machine.clock();
    let seed = Some(random(|rng| rng.number()));
    StoreOptions { commit: Commit::Manual, clock, seed, ..options }
}

/// Gives a store of the current process a task in place of its threads.
pub(super) fn run_store(store: &Store) {
    let process = Process::current();
    process.running(|running| running.store.replace(store.clone()));
    let store = store.clone();
    let committer = async move {
        loop {
            process.machine.wait_for_disk().await;
            let due_in = poll_fn(|cx| Poll::Ready(store.poll_commits(cx.waker()))).await;
            woken(due_in).await;
        }
    };
    drop(spawn(committer).detached());
}

/// Waits until the task is woken for any reason, but at most for this time.
async fn woken(most: Option<Duration>) {
    let mut has_waited = false;
    let wake =
        poll_fn(|_| if std::mem::replace(&mut has_waited, true) { Poll::Ready(()) } else { Poll::Pending });
    match most {
        Some(most) => drop(timeout(most, wake).await),
        None => wake.await,
    }
}
