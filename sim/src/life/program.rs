//! A program starts a node, plays its roles, and shuts down when it is asked to.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use netchan_node::driver::{TaskHandle, TlsMode};
use netchan_node::{Limits, Node};
use netchan_store::StoreOptions;

use super::plan::{HUB, Program, Role};
use super::{Life, SECOND};
use crate::runtime::{DATA_DIR, Sim, lock, note, now, sleep, spawn, terminated, timeout};

pub(super) const SHUTDOWN_TIME: Duration = Duration::from_secs(20);
/// Rooms are deleted once they are read, so they pile up while their receiver is away. Each then needs a cursor.
const MAX_CURSORS: usize = 128;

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
        let roles = self.plan.roles.iter().filter(|(_, player)| *player == program);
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
        let limits = Limits { memory: 1 << 20, jobs: 2, ..Limits::default() };
        let builder = Node::<Sim>::builder()
            .tls(TlsMode::Never)
            .insecure(true)
            .store(store)
            .max_cursors(MAX_CURSORS)
            .limits(limits)
            .created(life.plan.created);
        let builder = match program {
            Program::Server => builder
                .data_dir(life.hub_dir.path())
                .shared(true)
                .standby(life.plan.has_standby)
                .listen(HUB.address().to_string()),
            Program::Neighbour => builder.data_dir(life.hub_dir.path()).shared(true),
            Program::Device => builder.data_dir(DATA_DIR),
            Program::App(_) => builder,
        };
        let started = builder.start().await;
        let node = started.inspect_err(|error| life.ledger().failed(program, None, since, error)).ok()?;
        Some(Run { life: Arc::clone(life), program, node, queued: Arc::default() })
    }

    /// Opens the role's handles again after each error, as a supervisor would. The ledger judges the errors.
    async fn keep_playing(self, role: Role) {
        loop {
            let since = now();
            let Err(error) = self.play(role).await else { return };
            self.life.ledger().failed(self.program, Some(role), since, &error);
            sleep(2 * SECOND).await;
        }
    }

    /// Returns true if all records were acknowledged.
    pub(super) async fn shut_down(&self) -> bool {
        let since = now();
        let report = self.node.shutdown(SHUTDOWN_TIME).await;
        let mut ledger = self.life.ledger();
        match &report {
            Ok(report) => ledger.stopped(self.program, since, report),
            Err(error) => ledger.failed(self.program, None, since, error),
        }
        let is_complete = report.is_ok_and(|report| report.records == 0);
        if is_complete {
            lock(&self.queued).iter().for_each(|id| ledger.acknowledge(*id, None));
        }
        is_complete
    }
}
