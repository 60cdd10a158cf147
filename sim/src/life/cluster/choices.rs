//! The oracle for searches. Its rules are those of "Finding one channel" in docs/membership.md.

use std::collections::BTreeMap;

use netchan_node::{Error, ErrorKind};
use netchan_proto::{Instant, LogId, NodeId};
use netchan_store::Store;

use super::State;
use super::plan::{Fault, Memory, Plan, Program, Role, SPARES, TWINS};
use crate::runtime::{Machine, note, now};

#[derive(Default)]
pub(super) struct Choices {
    logs: BTreeMap<LogId, Held>,
    /// The id of each member's data directory.
    nodes: BTreeMap<usize, NodeId>,
    /// For each role that may create a channel, the time at which it has last begun to open a sender.
    searches: BTreeMap<usize, Instant>,
    /// The number of first searches that have begun.
    first_searches: usize,
    /// The log to which each cursor has led in a calm cluster. It is the oldest cursor of its name from then on.
    cursor_logs: BTreeMap<usize, LogId>,
}

/// A log, and the member that has it.
struct Held {
    name: String,
    member: usize,
    created: Instant,
}

impl Choices {
    /// Notes that the role with this index opens a sender that creates its channel if it finds none.
    pub(super) fn begin_search(&mut self, role: usize) {
        self.searches.insert(role, now());
    }

    /// The spare channel that is next in turn. A long run uses them again.
    pub(super) fn next_spare(&mut self) -> &'static str {
        self.first_searches += 1;
        SPARES[self.first_searches % SPARES.len()]
    }

    fn logs_of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (&'a LogId, &'a Held)> {
        self.logs.iter().filter(move |(_, held)| held.name == name)
    }

    /// Returns true if a search that began at `since` can know of a log with this name.
    pub(super) fn is_known(&self, plan: &Plan, name: &str, since: Instant) -> bool {
        self.logs_of(name).any(|(_, held)| held.created.plus(plan.news_time()) <= since)
    }

    fn own_log(&self, program: Program, name: &str) -> Option<LogId> {
        self.logs_of(name).find(|(_, held)| Some(held.member) == program.member()).map(|(log, _)| *log)
    }
}

impl State {
    /// Notes the logs in a member's store, and judges those that are new.
    pub(super) fn note_logs(&mut self, plan: &Plan, machine: Machine, store: &Store) {
        let Some(member) = self.sites.iter().position(|site| site.0 == machine) else { return };
        self.choices.nodes.insert(member, store.node_id());
        for (log, name) in store.names() {
            if !self.choices.logs.contains_key(&log) {
                note(&format!("member {member} has {name} as {log}"));
                let verdict = self.may_create(plan, member, name.as_str());
                self.judge(verdict);
                self.choices.logs.insert(log, Held { name: name.to_string(), member, created: now() });
            }
        }
    }

    /// A sender by name creates a channel only on its own machine, and only if it may have missed those of the other members.
    fn may_create(&mut self, plan: &Plan, member: usize, name: &str) -> Result<(), String> {
        if plan.is_home(member, name) {
            return Ok(());
        }
        let is_meant = |(role, program): (Role, Program)| {
            let sends = matches!(role, Role::Sender(it) if it == name)
                || (role == Role::FirstSearch && SPARES.contains(&name));
            sends && program.member() == Some(member)
        };
        let searches = self.choices.searches.iter().filter(|(index, _)| is_meant(plan.roles[**index]));
        let Some(since) = searches.map(|(_, since)| *since).min() else {
            return Err(format!(
                "{name} is created on member {member}, on whose machine nobody may create it"
            ));
        };
        if self.calm.is_calm_since(since) && self.choices.is_known(plan, name, since) {
            return Err(format!(
                "a sender by name creates a second {name} on member {member} of a calm cluster"
            ));
        }
        self.report.count("channels created by senders");
        Ok(())
    }

    /// Judges the log that the role with this index has found, in a search that began at `since`. Positions are judged with their records.
    pub(super) fn chose(&mut self, plan: &Plan, index: usize, name: &str, since: Instant, log: LogId) {
        let (who @ (role, program), choices) = (plan.roles[index], &mut self.choices);
        note(&format!("{who:?} has found {log}"));
        if choices.logs.get(&log).is_some_and(|held| held.name != name) {
            return self.judge(Err(format!("{who:?} finds a log of another name")));
        }
        let is_news = |(_, held): (_, &Held)| held.created.plus(plan.news_time()) > since;
        if !self.calm.is_calm_since(since) || choices.logs_of(name).any(is_news) {
            return;
        }
        let lowest =
            choices.logs_of(name).min_by_key(|(_, held)| choices.nodes[&held.member]).map(|(log, _)| *log);
        let (expected, rule) = match (choices.own_log(program, name), role) {
            (Some(own), _) => (Some(own), "that of its own machine"),
            (None, Role::Receiver(_, Memory::Cursor)) => {
                (Some(*choices.cursor_logs.entry(index).or_insert(log)), "that of its cursor")
            }
            (None, _) => (lowest, "that of the member with the lowest id"),
        };
        self.report.count("choices in a calm cluster");
        if expected != Some(log) {
            self.judge(Err(format!("{who:?} finds {log} in a calm cluster, and not {rule}")));
        }
    }

    /// Judges the error of a handle that was opened at `since`. With `has_log`, it had found its log before.
    pub(super) fn failed(&mut self, plan: &Plan, index: usize, since: Instant, has_log: bool, error: &Error) {
        let who @ (role, _) = plan.roles[index];
        let is_calm = self.calm.is_calm_since(since);
        let is_explained = match (role, error.kind()) {
            // A sender without a name is remembered only for a while once a fault has cut it off (docs/limits.md).
            (Role::Sender(_) | Role::FirstSearch, ErrorKind::Forgotten) => !is_calm,
            (_, ErrorKind::NoAccess) => !is_calm && plan.faults.contains(&Fault::Unreadable),
            (Role::Census, ErrorKind::NoChannel) => !self.choices.is_known(plan, TWINS, since),
            // A node whose logs have moved to another one is down until an operator retires it.
            (Role::Census, ErrorKind::Unreachable) => !is_calm || plan.faults.contains(&Fault::Takeover),
            // No other handle here gives up, so it follows its log wherever that goes (NC-MEM-075).
            _ if has_log => false,
            (Role::Sender(name) | Role::Visitor(name) | Role::Locator(name), ErrorKind::NoChannel) => {
                !is_calm || !self.choices.is_known(plan, name, since)
            }
            (
                Role::Sender(_) | Role::Visitor(_) | Role::Locator(_),
                ErrorKind::Unreachable | ErrorKind::Busy,
            ) => !is_calm,
            (Role::FirstSearch, ErrorKind::NoChannel | ErrorKind::Unreachable | ErrorKind::Busy) => !is_calm,
            // The member with the position's log is gone or not known yet, while another one has the name.
            (Role::Receiver(_, Memory::Position), ErrorKind::OtherLog) => !is_calm,
            _ => false,
        };
        let cluster = if is_calm { "a calm" } else { "a troubled" };
        let text = format!("{who:?} gets {:?} in {cluster} cluster: {error}", error.kind());
        note(&text);
        self.report.count("errors");
        self.judge(if is_explained { Ok(()) } else { Err(text) });
    }
}
