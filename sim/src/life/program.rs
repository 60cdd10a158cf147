//! A program starts a node, plays its roles, and shuts down when it is asked to.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use netchan_node::driver::{TaskHandle, TlsMode};
use netchan_node::{Error, Limits, Node};
use netchan_proto::{ChannelName, Compression, Instant, LogOptions};
use netchan_store::StoreOptions;

use super::coverage::{chance, options};
use super::families::Giver;
use super::ledger::{Ack, Cause, Shutdown, Witness};
use super::plan::{HUB, Program, Role};
use super::{Life, Phase, SECOND};
use crate::runtime::{DATA_DIR, Sim, lock, note, now, random, sleep, spawn, terminated, timeout};

pub(super) const SHUTDOWN_TIME: Duration = Duration::from_secs(20);
/// Rooms and their copies pile up while their receiver is away, and each has the cursors of several guests.
const MAX_CURSORS: usize = 2048;

/// One run of a program.
#[derive(Clone)]
pub(super) struct Run {
    pub(super) life: Arc<Life>,
    pub(super) program: Program,
    /// The number by which the ledger knows this run.
    pub(super) number: usize,
    pub(super) node: Node<Sim>,
    started: Instant,
    /// The role that this copy plays, and the last time at which that had contact with its node.
    role: Option<Role>,
    heard: Arc<Mutex<Instant>>,
    /// The records that are queued without an outcome. A shutdown that reports none acknowledges them.
    pub(super) queued: Arc<Mutex<BTreeSet<usize>>>,
}

impl Life {
    pub(super) fn start(self: &Arc<Self>, program: Program) {
        // Channels need not expire while a program that only borrows the directory holds it (docs/storage.md).
        if program == Program::Neighbour && self.phase() >= Phase::Abandoned {
            return;
        }
        self.spoil_index_files(program.machine());
        let process = program.machine().start(Arc::clone(self).main(program));
        lock(&self.running).insert(program, process);
        if program == Program::Server && self.plan.has_standby {
            let span = self.ledger().begin_span(Cause::Returning);
            let life = Arc::clone(self);
            let waiting = spawn(async move {
                while process.is_alive() && HUB.holder() != Some(process) {
                    sleep(SECOND / 4).await;
                }
                life.ledger().end_span(span);
            });
            drop(waiting.detached());
        }
    }

    async fn main(self: Arc<Self>, program: Program) {
        note(&format!("{program:?} starts"));
        let run = loop {
            if let Some(run) = Run::start(&self, program).await {
                break run;
            }
            if timeout(SECOND, terminated()).await.is_some() {
                return;
            }
        };
        let is_wanted =
            |role| self.phase() < Phase::Abandoned || matches!(role, Role::Hold | Role::Operator(_));
        let roles = self.plan.roles.iter().filter(|(role, player)| *player == program && is_wanted(*role));
        let tasks = roles.map(|(role, _)| (*role, spawn(run.playing(*role).keep_playing(*role))));
        let (_workers, others): (Vec<_>, Vec<_>) = tasks.partition(|(role, _)| *role == Role::Worker);
        terminated().await;
        for (_, task) in others {
            task.end().await;
        }
        run.shut_down(false).await;
        note(&format!("{program:?} has stopped"));
    }
}

impl Run {
    pub(super) async fn start(life: &Arc<Life>, program: Program) -> Option<Run> {
        let (small, since) = (16 << 10, now());
        let store = StoreOptions {
            max_queued: small,
            tail_cache: small,
            max_open_files: 8,
            ..StoreOptions::default()
        };
        let (plan, has_channels) = (&life.plan, !matches!(program, Program::App(_)));
        let (is_server, is_on_hub) = (program == Program::Server, program.machine() == HUB);
        let mut builder = options! { life, Node::<Sim>::builder();
            tls(TlsMode::Never);
            insecure(true) if !plan.has_token;
            token("a secret that nobody can guess") if plan.has_token;
            name(format!("{program:?}")) if chance(20);
            store(store);
            max_cursors(MAX_CURSORS);
            limits(Limits { memory: 1 << 20, jobs: 2, ..Limits::default() });
            peer_timeout(20 * SECOND) if chance(20);
            heartbeat(20 * SECOND) if chance(20);
            upload_compression(Compression::Lz4) if chance(20);
            created(LogOptions { segment_bytes: 16 << 10, ..LogOptions::default() });
            data_dir(if is_on_hub { life.hub_dir.path() } else { DATA_DIR.as_ref() }) if has_channels;
            shared(true) if is_on_hub;
            standby(plan.has_standby) if is_server;
            listen(HUB.address().to_string()) if is_server;
        };
        for (family, setup) in &plan.families {
            builder = options! { life, builder;
                defaults(family.name(), setup.given_by(Giver::Node)) if has_channels && setup.giver == Giver::Node;
            };
        }
        let started = builder.start().await;
        let who = Witness { program, role: None, opened: since, heard: since };
        let node = started.inspect_err(|error| life.ledger().failed(&who, error)).ok()?;
        let number = life.ledger().new_run();
        let life = Arc::clone(life);
        Some(Run {
            life,
            program,
            number,
            node,
            started: since,
            role: None,
            heard: Arc::default(),
            queued: Arc::default(),
        })
    }

    pub(super) fn playing(&self, role: Role) -> Run {
        Run { role: Some(role), heard: Arc::new(Mutex::new(now())), ..self.clone() }
    }

    pub(super) fn witness(&self, opened: Instant) -> Witness {
        Witness { program: self.program, role: self.role, opened, heard: opened.max(*lock(&self.heard)) }
    }

    /// Notes that the role has had contact with its node since this time. No earlier fault excuses an error from now on.
    pub(super) fn hear(&self, since: Instant) {
        self.life.ledger().heard(&self.witness(Instant(0)));
        *lock(&self.heard) = since;
    }

    /// Has the ledger judge an error of handles that were opened at this time.
    pub(super) fn fail(&self, opened: Instant, error: &Error) {
        self.life.ledger().failed(&self.witness(opened), error);
    }

    /// Returns the number by which the ledger knows a new sender. Only one of all partitions can create the first of them.
    pub(super) fn new_sender(&self, channel: &ChannelName, opened: Instant) -> usize {
        self.life.ledger().new_sender(self.number, channel, opened, channel.partition().is_none())
    }

    /// Opens the role's handles again after each end or error, as a supervisor would. The ledger judges the errors.
    async fn keep_playing(self, role: Role) {
        let visits = role.flow().is_some_and(|flow| !self.life.plan.readings[&flow].follows);
        loop {
            let since = now();
            *lock(&self.heard) = since;
            if let Err(error) = self.play(role).await {
                self.fail(since, &error);
            }
            sleep(if visits { random(|rng| rng.pick(&[3, 10, 45])) * SECOND } else { 2 * SECOND }).await;
        }
    }

    /// Returns true if all records were acknowledged.
    pub(super) async fn shut_down(&self, is_one_off: bool) -> bool {
        let since = now();
        let report = self.node.shutdown(SHUTDOWN_TIME).await;
        let report = report.or_else(|error| error.shutdown_report().ok_or(error));
        let mut ledger = self.life.ledger();
        match &report {
            Ok(report) => ledger.stopped(
                Shutdown { program: self.program, run: self.number, is_one_off, began: since },
                report,
            ),
            // It reports the records that a channel has lost at any time of this run.
            Err(error) => ledger.failed(&Witness { heard: since, ..self.witness(self.started) }, error),
        }
        let is_complete = report.is_ok_and(|report| report.records == 0);
        if is_complete {
            lock(&self.queued).iter().for_each(|id| ledger.acknowledge(*id, Ack::Written));
        }
        is_complete
    }
}
