//! The things that programs do. No target here has an address.

use std::sync::Arc;

use netchan_node::api::Job;
use netchan_node::{Error, ErrorKind, Node, Sender};
use netchan_proto::{Instant, LogId, Start};

use super::plan::{JOBS, Memory, NOWHERE, Role, SPARES, TWINS};
use super::records::id_of;
use super::{Cluster, State};
use crate::life::coverage::{chance, options};
use crate::life::{SECOND, pause};
use crate::runtime::{Sim, note, now, random, sleep, timeout};

/// Each job takes two round trips, so a worker on a long line would fall behind with fewer.
const JOBS_AT_ONCE: usize = 12;

type Outcome = Result<(), Error>;

/// One role of a running program.
pub(super) struct Player {
    cluster: Arc<Cluster>,
    /// The role's index in the plan.
    index: usize,
    node: Node<Sim>,
    /// The time at which its present handle was opened.
    since: Instant,
    /// That handle has found its log.
    has_log: bool,
}

impl Player {
    pub(super) fn new(cluster: &Arc<Cluster>, index: usize, node: &Node<Sim>) -> Player {
        Player { cluster: Arc::clone(cluster), index, node: node.clone(), since: now(), has_log: false }
    }

    /// Opens the role's handle again after each end or error, as a supervisor would.
    pub(super) async fn keep_playing(mut self) {
        let role = self.cluster.plan.roles[self.index].0;
        if matches!(role, Role::Home(_) | Role::Sender(_)) {
            sleep(self.cluster.plan.creation_delay.saturating_sub(now().since(Instant(0)))).await;
        }
        loop {
            if role.has_steps() {
                self.wait_for_input().await;
            }
            (self.since, self.has_log) = (now(), false);
            note(&format!("{:?} opens a handle", self.cluster.plan.roles[self.index]));
            if let Err(error) = self.play(role).await {
                self.cluster.state().failed(&self.cluster.plan, self.index, self.since, self.has_log, &error);
            }
            sleep(SECOND).await;
            pause(6 * SECOND).await;
        }
    }

    async fn play(&mut self, role: Role) -> Outcome {
        match role {
            Role::Home(name) => self.send(name, false).await,
            Role::Sender(name) => self.send(name, true).await,
            Role::Receiver(name, memory) => self.receive(name, memory).await,
            Role::Visitor(name) => self.visit(name).await,
            Role::Locator(name) => self.locate(name).await,
            Role::HomeOfSpares => self.create_spares().await,
            Role::FirstSearch => self.search_first().await,
            Role::Worker => self.work(JOBS, false).await,
            Role::WorkerOfAll => self.work(TWINS, true).await,
            Role::Collector => self.collect().await,
            Role::Census => self.take_census().await,
        }
    }

    async fn wait_for_input(&self) {
        while self.cluster.state().is_silent {
            sleep(SECOND).await;
        }
    }

    /// Draws whether to close the handle after a step. A timer would also end a handle that is stuck, and so hide it.
    fn wants_to_close(&self, percent: u64) -> bool {
        chance(percent) && !self.cluster.state().is_silent
    }

    fn progressed(&self, since: Instant, what: &'static str) {
        let mut state = self.cluster.state();
        state.progress.insert(self.index, since);
        state.report.count(what);
    }

    fn judge(&self, verdict: Result<(), String>) {
        let who = self.cluster.plan.roles[self.index];
        self.cluster.state().judge(verdict.map_err(|text| format!("{who:?} {text}")));
    }

    fn chose(&self, name: &str, log: LogId) {
        self.cluster.state().chose(&self.cluster.plan, self.index, name, self.since, log);
    }

    async fn send(&mut self, name: &'static str, by_name: bool) -> Outcome {
        // Workers keep to one log, so nobody would do the jobs of a second one.
        let creates = !by_name || (name != JOBS && chance(70));
        if by_name && creates {
            self.cluster.state().choices.begin_search(self.index);
        }
        let builder = options! { self.cluster, self.node.sender(name);
            in_cluster() if by_name;
            create(false) if !creates;
        };
        let sender = builder.open().await?;
        let number = self.cluster.state().records.new_sender(name);
        loop {
            let since = now();
            self.send_some(&sender, number).await?;
            self.progressed(since, "flushes");
            if by_name && self.wants_to_close(15) {
                return sender.close().await;
            }
            sleep(SECOND).await;
            pause(4 * SECOND).await;
            self.wait_for_input().await;
        }
    }

    /// Sends a few records as the sender with this number, and waits until they are durable.
    async fn send_some(&mut self, sender: &Sender, number: usize) -> Outcome {
        let count = random(|rng| rng.pick(&[1, 1, 3]));
        let ids: Vec<usize> = (0..count).map(|_| self.cluster.state().records.new_record(number)).collect();
        for id in &ids {
            sender.send(id.to_string()).await?;
        }
        sender.flush().await?;
        self.has_log = true;
        self.cluster.state().records.acknowledge(&ids);
        Ok(())
    }

    async fn receive(&mut self, name: &'static str, memory: Memory) -> Outcome {
        let saved = self.cluster.state().records.open(self.index);
        let builder = options! { self.cluster, self.node.receiver(name);
            from(saved.map_or(Start::ZERO, Start::Resume));
            cursor(format!("reader-{}", self.index)) if memory == Memory::Cursor;
        };
        let (mut receiver, mut has_begun) = (builder.open().await?, false);
        loop {
            // A receiver that begins at the end of its log gets no record, and only its position tells where it is.
            let next =
                if has_begun { Some(receiver.recv().await) } else { timeout(SECOND, receiver.recv()).await };
            let record = next.map(|next| next?.ok_or_else(ended)).transpose()?;
            let Some(position) = receiver.position() else { continue };
            if !std::mem::replace(&mut has_begun, true) {
                let offset = record.as_ref().map_or(position.offset, |record| record.offset);
                let verdict = self.cluster.state().records.began(self.index, position.log, offset.0);
                self.judge(verdict);
                if saved.is_none() {
                    self.chose(name, position.log);
                }
            }
            let Some(record) = record else { continue };
            self.has_log = true;
            let verdict = self.cluster.state().records.arrived(self.index, position.log, &record);
            self.judge(verdict);
            self.progressed(now(), "arrivals");
            match memory {
                Memory::Position if chance(50) => self.cluster.state().records.save(self.index, position),
                // Each commit takes a round trip, so a reader on a long line would fall behind with many.
                Memory::Cursor if chance(20) => {
                    self.cluster.state().records.commit(self.index, position, false);
                    receiver.commit(position).await?;
                    self.cluster.state().records.commit(self.index, position, true);
                }
                _ => {}
            }
            // A reader without a memory would begin again and again, and never reach the end.
            if memory != Memory::None && self.wants_to_close(4) {
                return Ok(());
            }
        }
    }

    async fn visit(&mut self, name: &'static str) -> Outcome {
        let ends = self.cluster.state().records.seen_ends();
        self.cluster.state().records.open(self.index);
        let builder = options! { self.cluster, self.node.receiver(name);
            from(Start::ZERO);
            follow(false);
            wait(false) if chance(50);
        };
        let mut receiver = builder.open().await?;
        while let Some(record) = receiver.recv().await? {
            let log = receiver.position().expect("a record has arrived").log;
            if !std::mem::replace(&mut self.has_log, true) {
                let verdict = self.cluster.state().records.began(self.index, log, record.offset.0);
                self.judge(verdict);
                self.chose(name, log);
            }
            let verdict = self.cluster.state().records.arrived(self.index, log, &record);
            self.judge(verdict);
        }
        match receiver.position() {
            Some(end) if ends.get(&end.log).is_some_and(|seen| *seen > end.offset.0) => {
                self.judge(Err(format!("ends at {end}, before records that others had received")));
            }
            Some(_) => self.progressed(self.since, "visits"),
            // It has met a node without the channel.
            None => return Err(Error::new(ErrorKind::NoChannel, "the receiver ends without a log")),
        }
        Ok(())
    }

    async fn locate(&self, name: &'static str) -> Outcome {
        match self.node.locate(name).await {
            Err(error) if name == NOWHERE && error.kind() == ErrorKind::NoChannel => {}
            Err(error) => return Err(error),
            Ok(located) => match located.log {
                Some(log) => self.chose(name, log),
                None => self.judge(Err(format!("finds no log at {}", located.target))),
            },
        }
        self.progressed(self.since, "look-ups");
        Ok(())
    }

    async fn create_spares(&self) -> Outcome {
        for name in SPARES {
            self.node.sender(name).open().await?;
        }
        std::future::pending().await
    }

    async fn search_first(&mut self) -> Outcome {
        let is_ready = |state: &State| {
            let is_known = |name: &&str| state.choices.is_known(&self.cluster.plan, name, now());
            state.calm.is_calm_since(now()) && SPARES.iter().all(is_known)
        };
        while !is_ready(&self.cluster.state()) {
            sleep(SECOND).await;
        }
        self.since = now();
        let name = self.cluster.state().choices.next_spare();
        match random(|rng| rng.index(3)) {
            0 => return self.locate(name).await,
            1 => drop(self.node.receiver(name).follow(false).wait(false).open().await?.recv().await?),
            _ => {
                self.cluster.state().choices.begin_search(self.index);
                let sender = self.node.sender(name).in_cluster().open().await?;
                let number = self.cluster.state().records.new_sender(name);
                self.send_some(&sender, number).await?;
            }
        }
        self.progressed(self.since, "first searches");
        Ok(())
    }

    async fn work(&self, name: &'static str, is_of_all: bool) -> Outcome {
        let builder = options! { self.cluster, self.node.worker(name);
            attempts(0);
            all() if is_of_all;
        };
        let cluster = Arc::clone(&self.cluster);
        let work = move |job: Arc<Job<Sim>>| {
            let cluster = Arc::clone(&cluster);
            async move {
                pause(SECOND / 5).await;
                cluster.state().records.finish_job(&job);
                cluster.state().report.count("jobs");
                Outcome::Ok(())
            }
        };
        builder.open().await?.run(JOBS_AT_ONCE, work).await?;
        Err(ended())
    }

    /// A use that succeeds has delivered every record that it covers. No fault excuses a missing one.
    async fn take_census(&self) -> Outcome {
        while !self.cluster.state().calm.has_formed() {
            sleep(SECOND).await;
        }
        let mut missing = self.cluster.state().records.acknowledged_in(TWINS);
        let builder = options! { self.cluster, self.node.receiver_of(TWINS);
            from(Start::ZERO);
            all();
            follow(false);
            give_up_after(20 * SECOND) if chance(70);
        };
        let mut receiver = builder.open().await?;
        while let Some(received) = receiver.recv().await? {
            id_of(&received.record).inspect(|id| _ = missing.remove(id));
        }
        match missing.first() {
            Some(id) => self.judge(Err(format!("succeeds without #{id}"))),
            None => self.progressed(self.since, "whole censuses"),
        }
        Ok(())
    }

    async fn collect(&mut self) -> Outcome {
        self.cluster.state().records.open_collector();
        let builder = options! { self.cluster, self.node.receiver_of(TWINS);
            from(Start::ZERO);
            all();
        };
        let mut receiver = builder.open().await?;
        loop {
            let received = receiver.recv().await?.ok_or_else(ended)?;
            self.has_log = true;
            let verdict = self.cluster.state().records.collect(&received.record);
            self.judge(verdict);
            self.progressed(now(), "collected records");
        }
    }
}

fn ended() -> Error {
    Error::new(ErrorKind::Sealed, "a handle that follows has ended")
}
