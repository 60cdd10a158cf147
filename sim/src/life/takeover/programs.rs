//! The nodes that share the bucket, and the roles of their clients.

use std::sync::Arc;

use netchan_node::driver::{TaskHandle, TlsMode};
use netchan_node::{Error, ErrorKind, Node};
use netchan_proto::{Instant, Keys, NewRecord, Settings, Start};
use netchan_store::bucket::{BucketMode, BucketOptions, BucketRole};

use super::{APPS, NODES, Takeovers};
use crate::life::coverage::{chance, options};
use crate::life::program::SHUTDOWN_TIME;
use crate::life::{SECOND, pause};
use crate::runtime::{DATA_DIR, Machine, Sim, bucket, note, now, random, sleep, spawn, terminated, timeout};

pub(super) const ORDERS: &str = "orders";
pub(super) const JOBS: &str = "jobs";
pub(super) const RECEIVERS: usize = 2;
/// The senders of orders, each with a key of its own.
const KEYS: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Sender(&'static str, usize),
    Receiver(usize),
    Worker,
    /// Asks whichever node is the owner.
    Searcher,
    /// Asks this node, whatever its role. It does so from within, or from another machine.
    Prober(Machine),
}

pub(super) const ROLES: [(Role, Machine); 14] = [
    (Role::Sender(ORDERS, 0), APPS[0]),
    (Role::Sender(ORDERS, 1), APPS[1]),
    (Role::Sender(JOBS, 0), APPS[0]),
    (Role::Receiver(0), APPS[0]),
    (Role::Receiver(1), APPS[1]),
    (Role::Worker, APPS[0]),
    (Role::Worker, APPS[1]),
    (Role::Searcher, APPS[0]),
    (Role::Prober(NODES[0]), APPS[1]),
    (Role::Prober(NODES[1]), APPS[1]),
    (Role::Prober(NODES[2]), APPS[1]),
    (Role::Prober(NODES[0]), NODES[0]),
    (Role::Prober(NODES[1]), NODES[1]),
    (Role::Prober(NODES[2]), NODES[2]),
];

impl Role {
    pub(super) fn must_progress(self) -> bool {
        !matches!(self, Role::Prober(_))
    }
}

/// The target of a channel with the addresses of all nodes.
fn on_any_node(channel: &str) -> String {
    format!("{}/{channel}", NODES.map(|machine| machine.address().to_string()).join(","))
}

impl Takeovers {
    pub(super) fn start(self: &Arc<Self>, machine: Machine) {
        let process = machine.start(Arc::clone(self).main(machine));
        self.state().running.insert(machine, process);
    }

    /// Starts its node again whenever that has ended for good, as a service manager would.
    async fn main(self: Arc<Self>, machine: Machine) {
        loop {
            note(&format!("{machine:?} starts"));
            let since = now();
            match self.start_node(machine).await {
                Ok(node) => self.serve(machine, node).await,
                Err(error) => self.failed(machine, None, since, &error),
            }
            if timeout(SECOND, terminated()).await.is_some() {
                return;
            }
        }
    }

    async fn start_node(&self, machine: Machine) -> Result<Node<Sim>, Error> {
        let is_server = NODES.contains(&machine);
        let options = BucketOptions::new(bucket()).mode(BucketMode::Safe).scaled(4096, 20);
        let builder = options! { self, Node::<Sim>::builder();
            tls(TlsMode::Never);
            insecure(true);
            data_dir(DATA_DIR) if is_server;
            listen(machine.address().to_string()) if is_server;
            bucket(options) if is_server;
        };
        builder.start().await
    }

    async fn serve(self: &Arc<Self>, machine: Machine, node: Node<Sim>) {
        let since = now();
        let roles = ROLES.into_iter().filter(|(_, player)| *player == machine);
        let play = |(role, _)| {
            spawn(Player { life: Arc::clone(self), machine, node: node.clone(), role }.keep_playing())
        };
        let tasks: Vec<_> = roles.map(play).collect();
        while timeout(SECOND / 2, terminated()).await.is_none() {
            if let Some(status) = node.own_bucket_status().filter(|status| status.role == BucketRole::Owner) {
                self.note_owner(machine, status.entry);
            }
            // It fails at once if the node will never be the owner again.
            if NODES.contains(&machine)
                && let Some(Err(error)) = timeout(SECOND / 100, node.wait_until_owner()).await
            {
                self.failed(machine, None, since, &error);
                break;
            }
        }
        for task in tasks {
            task.end().await;
        }
        // Records that the shutdown leaves were never acknowledged, so its report does not matter here.
        drop(node.shutdown(SHUTDOWN_TIME).await);
        note(&format!("{machine:?} has stopped"));
    }

    fn note_owner(&self, machine: Machine, entry: u64) {
        let mut state = self.state();
        // A node that was frozen may not know yet that it is deposed.
        if state.owner.is_some_and(|(newest, _)| newest >= entry) {
            return;
        }
        if state.owner.replace((entry, machine)).is_some_and(|(_, earlier)| earlier != machine) {
            note(&format!("{machine:?} is the owner"));
            state.report.count("takeovers");
        }
    }

    /// Judges an error of handles that were opened at `since`. Senders, receivers and workers go on with the next owner by themselves
    /// (docs/takeover.md).
    fn failed(&self, machine: Machine, role: Option<Role>, since: Instant, error: &Error) {
        let text = format!("{role:?} of {machine:?} gets {:?}: {error}", error.kind());
        note(&text);
        let may_disk_fail = self.state().disk_fails_until >= Some(since);
        let is_request = matches!(role, Some(Role::Searcher | Role::Prober(_)));
        let excuse = match error.kind() {
            ErrorKind::Io | ErrorKind::Poisoned | ErrorKind::Bucket if may_disk_fail => {
                "excuse: a failing disk"
            }
            ErrorKind::Bucket if role.is_none() && error.is_retryable() => {
                "excuse: the bucket is away at a start"
            }
            ErrorKind::Unreachable | ErrorKind::Busy if is_request => "excuse: a request meets no owner",
            ErrorKind::Io if is_request && error.to_string().contains("another node has taken it over") => {
                "excuse: a request meets no owner"
            }
            ErrorKind::NoChannel if is_request && !self.has_orders(since) => {
                "excuse: a channel does not exist yet"
            }
            ErrorKind::JobLost if role == Some(Role::Worker) => "excuse: an answer comes too late",
            _ => return self.violate(text),
        };
        self.state().report.count(excuse);
    }

    fn has_orders(&self, time: Instant) -> bool {
        self.state().records.has_acknowledged(ORDERS, time)
    }
}

struct Player {
    life: Arc<Takeovers>,
    machine: Machine,
    node: Node<Sim>,
    role: Role,
}

impl Player {
    async fn keep_playing(self) {
        loop {
            let since = now();
            let outcome = match self.role {
                Role::Sender(channel, key) => self.send(channel, key).await,
                Role::Receiver(reader) => self.receive(reader).await,
                Role::Worker => self.work().await,
                Role::Searcher => self.search(on_any_node(ORDERS)).await,
                Role::Prober(node) if node == self.machine => self.search(ORDERS.to_owned()).await,
                Role::Prober(node) => self.search(format!("{}/{ORDERS}", node.address())).await,
            };
            if let Err(error) = outcome {
                self.life.failed(self.machine, Some(self.role), since, &error);
            }
            sleep(2 * SECOND).await;
        }
    }

    fn progressed(&self, since: Instant) {
        self.life.state().progress.insert(self.role, since);
    }

    async fn send(&self, channel: &'static str, key: usize) -> Result<(), Error> {
        let settings = Settings::default().segment_bytes(8 << 10).keys(Keys::Indexed);
        let sender = self.node.sender(on_any_node(channel)).settings(settings).open().await?;
        let handle = self.life.state().records.new_handle();
        loop {
            pause(3 * SECOND).await;
            if self.life.state().is_silent {
                continue;
            }
            let since = now();
            let count = random(|rng| rng.pick(&[1, 1, 3]));
            let ids: Vec<usize> =
                (0..count).map(|_| self.life.state().records.new_record(channel, key, handle)).collect();
            let records = ids.iter().map(|id| NewRecord::new(format!("{id:<200}")).key(key.to_string()));
            if chance(30) {
                sender.append(records.collect::<Vec<_>>()).await?;
            } else {
                sender.send_batch(records.collect::<Vec<_>>()).await?;
                sender.flush().await?;
            }
            for id in ids {
                note(&format!("#{id} is acknowledged in {channel} with the key {key}"));
                self.life.state().records.acknowledge(id);
            }
            self.progressed(since);
        }
    }

    /// Returns now and then, so that the cursor of a later owner is tried.
    async fn receive(&self, reader: usize) -> Result<(), Error> {
        let builder =
            self.node.receiver(on_any_node(ORDERS)).from(Start::ZERO).cursor(format!("reader-{reader}"));
        let mut receiver = builder.open().await?;
        self.life.state().records.open_receiver(reader);
        while chance(98) {
            let since = now();
            let record =
                receiver.recv().await?.ok_or(Error::new(ErrorKind::Sealed, "the orders have ended"))?;
            self.life.check("arrivals", |records| records.arrived(reader, &record));
            self.progressed(since);
            if chance(20) {
                self.life.state().records.commit(reader, false);
                receiver.commit_received().await?;
                self.life.state().records.commit(reader, true);
            }
        }
        Ok(())
    }

    async fn work(&self) -> Result<(), Error> {
        let worker = self.node.worker(on_any_node(JOBS)).attempts(0).open().await?;
        while let Some(job) = worker.next().await? {
            let since = now();
            let record = (*job).clone();
            self.life.check("jobs", |records| records.begin_job(&record));
            pause(SECOND / 2).await;
            self.life.state().records.end_job(&record, false);
            job.done().await?;
            self.life.state().records.end_job(&record, true);
            self.progressed(since);
        }
        Err(Error::new(ErrorKind::Sealed, "the jobs have ended"))
    }

    /// A sender or receiver that comes from a later owner would take an old end for a roll-back (NC-TKO-008).
    async fn ask_for_end(&self, target: &str) -> Result<(), Error> {
        let seen_end = self.life.state().records.seen_end();
        let Some(info) = timeout(3 * SECOND, self.node.info(target)).await else { return Ok(()) };
        let end = info?.next.0;
        self.life.check("ends", |_| match end >= seen_end {
            true => Ok(()),
            false => {
                Err(format!("a node says that the orders end at {end}, but {seen_end} were seen before"))
            }
        });
        Ok(())
    }

    async fn search(&self, target: String) -> Result<(), Error> {
        let lookup = self.node.lookup(&target).open().await?;
        loop {
            pause(4 * SECOND).await;
            let since = now();
            if chance(30) {
                self.ask_for_end(&target).await?;
                continue;
            }
            let key = random(|rng| rng.index(KEYS));
            // It asks again, so that a frozen owner finds a question from after the takeover.
            let Some(newest) = timeout(3 * SECOND, lookup.get(key.to_string())).await else { continue };
            let newest = newest?.record;
            note(&format!("{:?} of {:?} is answered for the key {key}", self.role, self.machine));
            self.life.check("lookups", |records| records.looked_up(key, since, newest.as_ref()));
            self.progressed(since);
        }
    }
}
