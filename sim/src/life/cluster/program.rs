//! A program starts a node, plays its roles, and shuts down when it is asked to.

use std::sync::Arc;

use netchan_node::api::{MemberEvent, Members};
use netchan_node::driver::{TaskHandle, TlsMode};
use netchan_node::{Error, Node};
use netchan_proto::members::Timing;

use super::calm::View;
use super::plan::{MACHINES, Program};
use super::roles::Player;
use super::{Cluster, State};
use crate::life::coverage::{chance, options};
use crate::life::program::SHUTDOWN_TIME;
use crate::life::{SECOND, pause};
use crate::runtime::{Machine, Sim, note, now, spawn, terminated};

impl State {
    pub(super) fn machine_of(&self, program: Program) -> Machine {
        match program {
            Program::Member(member) | Program::Guest(member) => self.sites[member].0,
            Program::App(machine) => machine,
        }
    }
}

impl Cluster {
    pub(super) fn start(self: &Arc<Self>, program: Program) {
        let machine = self.state().machine_of(program);
        let process = machine.start(Arc::clone(self).main(program));
        self.state().running.insert(program, process);
    }

    async fn main(self: Arc<Self>, program: Program) {
        pause(SECOND).await;
        note(&format!("{program:?} starts"));
        let node = match self.start_node(program).await {
            Ok(node) => node,
            Err(error) => return self.state().judge(Err(format!("{program:?} does not start: {error}"))),
        };
        let mut tasks = Vec::new();
        if let (Program::Member(member), Ok(members)) = (program, node.members()) {
            tasks.push(spawn(Arc::clone(&self).watch(member, members)));
        }
        for index in (0..self.plan.roles.len()).filter(|index| self.plan.roles[*index].1 == program) {
            tasks.push(spawn(Player::new(&self, index, &node).keep_playing()));
        }
        terminated().await;
        for task in tasks {
            task.end().await;
        }
        // Records that the shutdown leaves were never acknowledged, so its report does not matter here.
        drop(node.shutdown(SHUTDOWN_TIME).await);
        note(&format!("{program:?} has stopped"));
    }

    async fn start_node(&self, program: Program) -> Result<Node<Sim>, Error> {
        // No fault leaves the first machine's usual port without a member for good. At the other seeds there may be nobody.
        let seeds = MACHINES.into_iter().filter(|machine| *machine == MACHINES[0] || chance(35));
        let seeds: Vec<String> = seeds.map(|machine| machine.address().to_string()).collect();
        let (member, timing) = (program.member().unwrap_or_default(), self.plan.timing());
        let (directory, address) =
            (self.directory.path().join(member.to_string()), self.state().address_of(member));
        std::fs::create_dir_all(&directory).expect("there is a directory for temporary files");
        let (is_member, is_guest) =
            (matches!(program, Program::Member(_)), matches!(program, Program::Guest(_)));
        let builder = options! { self, Node::<Sim>::builder();
            tls(TlsMode::Never);
            insecure(true) if !self.plan.has_token;
            token("a secret that nobody can guess") if self.plan.has_token;
            data_dir(directory) if is_member || is_guest;
            shared(true) if is_guest;
            guest(true) if is_guest;
            listen(address.to_string()) if is_member;
            join(&seeds) if is_member;
            join_as_holder(true) if is_member && chance(40);
            member_timing(timing.unwrap_or(Timing::lan())) if is_member && timing.is_some();
            find_through(&seeds) if !is_member && (!is_guest || chance(30));
        };
        builder.start().await
    }

    /// Tells the oracle which members this one knows.
    async fn watch(self: Arc<Self>, member: usize, members: Members<Sim>) {
        let address = self.state().address_of(member);
        while let Ok(me) = members.me() {
            self.set_view(member, Some(View { me, address, others: members.list() }));
            let Some(event) = members.next_event().await else { return };
            let (what, other) = match event {
                MemberEvent::Failed(other) => ("has failed", other),
                MemberEvent::Left(other) => ("has left", other),
                MemberEvent::Joined(other) | MemberEvent::Changed(other) => ("runs", other),
                _ => continue,
            };
            note(&format!("member {member} sees that {} at {:?} {what}", other.node, other.addresses));
            let mut state = self.state();
            if what == "has failed" && state.calm.is_calm_since(now()) {
                state.report.count("failures seen in a calm cluster");
            }
        }
    }

    pub(super) fn set_view(&self, member: usize, view: Option<View>) {
        self.state().calm.set_view(member, view);
        self.update_calm();
    }

    pub(super) fn update_calm(&self) {
        let suspicion = self.plan.timing().unwrap_or(Timing::lan()).suspicion;
        self.state().calm.update(self.plan.members, suspicion + self.plan.news_time());
    }
}
