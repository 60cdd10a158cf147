//! A program starts a node, plays its roles, and shuts down when it is asked to.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use netchan_node::driver::{TaskHandle, TlsMode};
use netchan_node::{Limits, Node};
use netchan_proto::{Compression, LogOptions};
use netchan_store::StoreOptions;

use super::coverage::{chance, options};
use super::families::Giver;
use super::ledger::Ack;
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
    pub(super) node: Node<Sim>,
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
        let tasks = roles.map(|(role, _)| (*role, spawn(run.clone().keep_playing(*role))));
        let (_workers, others): (Vec<_>, Vec<_>) = tasks.partition(|(role, _)| *role == Role::Worker);
        terminated().await;
        for (_, task) in others {
            task.end().await;
        }
        run.shut_down().await;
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
                defaults(family.pattern(), setup.given_by(Giver::Node)) if has_channels && setup.giver == Giver::Node;
            };
        }
        let started = builder.start().await;
        let node = started.inspect_err(|error| life.ledger().failed(program, None, since, error)).ok()?;
        Some(Run { life: Arc::clone(life), program, node, queued: Arc::default() })
    }

    /// Opens the role's handles again after each end or error, as a supervisor would. The ledger judges the errors.
    async fn keep_playing(self, role: Role) {
        let visits = role.flow().is_some_and(|flow| !self.life.plan.readings[&flow].follows);
        loop {
            let since = now();
            if let Err(error) = self.play(role).await {
                self.life.ledger().failed(self.program, Some(role), since, &error);
            }
            sleep(if visits { random(|rng| rng.pick(&[3, 10, 45])) * SECOND } else { 2 * SECOND }).await;
        }
    }

    /// Returns true if all records were acknowledged.
    pub(super) async fn shut_down(&self) -> bool {
        let since = now();
        let report = self.node.shutdown(SHUTDOWN_TIME).await;
        let mut ledger = self.life.ledger();
        match &report {
            Ok(report) => ledger.stopped(self.program, since, report, &lock(&self.queued)),
            Err(error) => ledger.failed(self.program, None, since, error),
        }
        let is_complete = report.is_ok_and(|report| report.records == 0);
        if is_complete {
            lock(&self.queued).iter().for_each(|id| ledger.acknowledge(*id, Ack::Written));
        }
        is_complete
    }
}
