//! A run by seed: faults for a minute or two, then quiet, then the right members everywhere.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use netchan_proto::members::{Event, Timing};
use netchan_proto::{Instant, NodeId, SessionId};

use super::cluster::{Cluster, Host};

/// How long after a cut of the network, or before it, a failure may be reported for it.
const AFTERMATH: Duration = Duration::from_secs(15);
/// The time at the end in which all nodes must have found each other.
const QUIET: Duration = Duration::from_secs(40);
/// The same for hosts that have moved more than once: their nodes take a while to believe a third address.
const SETTLING: Duration = Duration::from_secs(180);
/// The loss up to which no running member is declared dead.
const PROMISED_LOSS: u64 = 10;

/// What happened in a run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// What should not have happened.
    pub violation: Option<String>,
    /// How often each kind of fault and event occurred.
    pub counts: BTreeMap<&'static str, u64>,
    /// What happened, if it was asked for.
    pub trace: Vec<String>,
}

impl Report {
    /// Adds the counts of another run.
    pub fn add_counts(&mut self, other: &Report) {
        for (what, count) in &other.counts {
            *self.counts.entry(what).or_default() += count;
        }
    }

    pub(crate) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts: Vec<_> = self.counts.iter().map(|(what, count)| format!("{what} {count}")).collect();
        f.write_str(&counts.join(", "))
    }
}

/// What the checks remember.
#[derive(Default)]
struct Past {
    /// Runs of nodes that said farewell.
    left: BTreeSet<SessionId>,
    /// When the network was last cut, or a host was unreachable for another reason.
    cut: Option<Instant>,
}

/// Runs one seed.
#[must_use]
pub fn run(seed: u64, trace: bool) -> Report {
    let mut report = Report::default();
    let mut cluster = Cluster::new(seed, 0, Timing::lan());
    let count = usize::try_from(cluster.rng.among(2..=12)).unwrap_or(2);
    let loss = cluster.rng.pick(&[0, 0, 5, 10, 20]);
    cluster = Cluster::new(seed, count, Timing::lan());
    cluster.faults.loss = loss;
    let mut past = Past::default();
    for host in 0..count {
        start(&mut cluster, host);
        let time = cluster.rng.time(Duration::from_millis(1), Duration::from_secs(1));
        cluster.run(time);
    }
    cluster.run(Duration::from_secs(10));
    check_events(&mut cluster, &mut past, &mut report, trace);
    let steps = cluster.rng.among(3..=12);
    for _ in 0..steps {
        let what = step(&mut cluster, &mut past, &mut report);
        if trace {
            report.trace.push(format!("{:8.3} {what}", cluster.time().as_secs_f64()));
        }
        let time = cluster.rng.time(Duration::from_millis(100), Duration::from_secs(15));
        cluster.run(time);
        check_events(&mut cluster, &mut past, &mut report, trace);
    }
    heal(&mut cluster, &mut past);
    cluster.run(Duration::from_secs(1)); // those that leave have left
    // All run again where links that work in one direction only need others to make up for them.
    let all = if cluster.faults.one_way.is_empty() { 70 } else { 100 };
    for host in 0..count {
        if cluster.hosts[host].members.is_none() && (host == 0 || cluster.rng.percent(all)) {
            start(&mut cluster, host);
        }
    }
    let hosts = 0..count;
    if hosts.clone().any(|a| hosts.clone().any(|b| !is_linked(&cluster, a, b))) {
        cluster.faults.one_way.clear();
    }
    cluster.run(if report.counts.contains_key("moves") { SETTLING } else { QUIET });
    check_events(&mut cluster, &mut past, &mut report, trace);
    check_members(&cluster, &mut report);
    check_messages(&mut cluster, &mut report);
    report
}

/// Starts a node that asks two hosts for the cluster, and itself if chance will have it. Host 0 is always one of
/// them, so that there is one cluster. Where a seed may not reach the node, it asks all.
fn start(cluster: &mut Cluster, host: usize) {
    let hosts = cluster.hosts.len();
    let other = cluster.rng.index(hosts);
    let all: Vec<_> = (0..hosts).collect();
    let seeds = if cluster.faults.one_way.is_empty() { &[0, other][..] } else { &all };
    cluster.start(host, seeds);
}

fn heal(cluster: &mut Cluster, past: &mut Past) {
    if !cluster.faults.island.is_empty() {
        past.cut = Some(cluster.now);
        cluster.faults.island.clear();
    }
}

/// Whether two hosts reach each other directly or with the help of a third one.
fn is_linked(cluster: &Cluster, a: usize, b: usize) -> bool {
    let works = |a, b| !cluster.faults.one_way.contains(&(a, b)) && !cluster.faults.one_way.contains(&(b, a));
    let helps = |(c, host): (usize, &Host)| host.members.is_some() && works(a, c) && works(c, b);
    works(a, b) || cluster.hosts.iter().enumerate().any(helps)
}

/// One fault, or the end of one.
fn step(cluster: &mut Cluster, past: &mut Past, report: &mut Report) -> String {
    let count = cluster.hosts.len();
    let host = cluster.rng.index(count);
    let is_running = cluster.hosts[host].members.is_some();
    match cluster.rng.among(0..=12) {
        0 | 1 if is_running => {
            report.count("kills");
            cluster.kill(host);
            format!("kill {host}")
        }
        2 if is_running => {
            report.count("farewells");
            past.left.extend(cluster.hosts[host].session());
            cluster.leave(host);
            format!("{host} leaves")
        }
        0..=3 if !is_running => {
            report.count("starts");
            start(cluster, host);
            format!("start {host}")
        }
        4 | 5 if is_running => {
            report.count("pauses");
            let time = cluster.rng.time(Duration::from_millis(100), Duration::from_secs(3));
            cluster.pause(host, time);
            // A process that is paused again at once would be paused for longer than the preset allows.
            cluster.run(time + Duration::from_secs(3));
            format!("{host} was paused for {time:?}")
        }
        6 => {
            report.count("mass restarts");
            for host in 0..count {
                if cluster.rng.percent(50) {
                    cluster.kill(host);
                    start(cluster, host);
                }
            }
            "mass restart".to_owned()
        }
        7 if cluster.faults.one_way.len() < count / 3 => {
            report.count("one-way links");
            let to = cluster.rng.index(count);
            cluster.faults.one_way.insert((host, to));
            format!("{host} does not reach {to}")
        }
        8 if cluster.faults.island.is_empty() => {
            report.count("cuts");
            past.cut = Some(cluster.now);
            for host in 0..count {
                if cluster.rng.percent(40) {
                    cluster.faults.island.insert(host);
                }
            }
            let time = cluster.rng.time(Duration::from_secs(1), Duration::from_secs(60));
            cluster.run(time);
            format!("cut around {:?}", cluster.faults.island)
        }
        9 if is_running => {
            report.count("long pauses");
            let time = cluster.rng.time(Duration::from_secs(5), Duration::from_secs(120));
            cluster.pause(host, time);
            cluster.run(time);
            past.cut = Some(cluster.now);
            format!("{host} was paused for {time:?}")
        }
        10 => {
            report.count("moves");
            for host in 0..count {
                if cluster.rng.percent(40) {
                    cluster.relocate(host);
                }
            }
            past.cut = Some(cluster.now);
            "some have moved".to_owned()
        }
        11 => {
            report.count("messages");
            for _ in 0..10 {
                let (from, to) = (cluster.rng.index(count), cluster.rng.index(count));
                cluster.send(from, to);
            }
            "10 messages".to_owned()
        }
        _ => {
            heal(cluster, past);
            "heal".to_owned()
        }
    }
}

fn check_events(cluster: &mut Cluster, past: &mut Past, report: &mut Report, trace: bool) {
    let sessions: BTreeMap<NodeId, SessionId> =
        cluster.hosts.iter().filter_map(|host| Some((host.node, host.session()?))).collect();
    let is_cut = !cluster.faults.island.is_empty();
    for (at, when, event) in std::mem::take(&mut cluster.events) {
        if trace {
            let (what, member) = match &event {
                Event::Joined(member) => ("joined", member),
                Event::Left(member) => ("left", member),
                Event::Failed(member) => ("failed", member),
                Event::Changed(member) => ("changed", member),
                _ => continue,
            };
            let time = when.since(cluster.now.min(when)).as_secs_f64();
            let time = cluster.time().as_secs_f64() - cluster.now.since(when).as_secs_f64() - time;
            report.trace.push(format!("{time:8.3} at {at}: {} {what}, epoch {}", member.name, member.epoch));
        }
        match event {
            Event::Joined(_) => report.count("joined"),
            Event::Changed(_) => report.count("changed"),
            Event::Left(member) => {
                report.count("left");
                if !past.left.contains(&member.session) {
                    report.violation.get_or_insert(format!("at {at}: {} did not leave", member.name));
                }
            }
            Event::Failed(member) => {
                report.count("failed");
                let is_running = sessions.get(&member.node) == Some(&member.session);
                let was_cut = is_cut || past.cut.is_some_and(|cut| when.since(cut) < AFTERMATH);
                let failed = cluster.hosts.iter().position(|host| host.node == member.node);
                let is_linked = failed.is_some_and(|failed| is_linked(cluster, at, failed));
                if is_running && is_linked && !was_cut && !past.left.contains(&member.session) {
                    report.count("running members declared dead");
                    if cluster.faults.loss <= PROMISED_LOSS {
                        let text = format!("at {at}: {} was declared dead and is running", member.name);
                        report.violation.get_or_insert(text);
                    }
                }
            }
            _ => {}
        }
    }
}

/// Messages pass between all members, and none is reported as delivered that did not arrive.
fn check_messages(cluster: &mut Cluster, report: &mut Report) {
    let (before, hosts) = (cluster.messages.len(), 0..cluster.hosts.len());
    for (from, to) in hosts.clone().flat_map(|from| hosts.clone().map(move |to| (from, to))) {
        let links = [(from, to), (to, from)];
        if from != to && links.iter().all(|link| !cluster.faults.one_way.contains(link)) {
            cluster.send(from, to);
        }
    }
    cluster.run(Duration::from_secs(20));
    for (number, sent) in cluster.messages.iter().enumerate() {
        let is_lost = number >= before && sent.result != Some(Ok(()));
        if is_lost || (sent.result == Some(Ok(())) && !sent.has_arrived) {
            report.violation.get_or_insert(format!("message {number} of {before}: {sent:?}"));
        }
    }
}

/// All running nodes know all others, and no other.
fn check_members(cluster: &Cluster, report: &mut Report) {
    let running: BTreeMap<NodeId, SessionId> =
        cluster.hosts.iter().filter_map(|host| Some((host.node, host.session()?))).collect();
    for (at, host) in cluster.hosts.iter().enumerate() {
        let Some(members) = &host.members else { continue };
        let mut known: BTreeMap<_, _> =
            members.members().map(|member| (member.node, member.session)).collect();
        known.insert(host.node, members.me().session);
        if known != running {
            let names: Vec<_> = members.members().map(|member| &*member.name).collect();
            let text = format!("host{at} knows {names:?} at the end, and {} nodes run", running.len());
            report.violation.get_or_insert(text);
        }
    }
}
