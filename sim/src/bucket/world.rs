//! Time, the hosts with their engines, the requests on their way, and the faults of all of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use netchan_proto::Instant;
use netchan_proto::bucket::RequestId;
use netchan_store::bucket::{BucketMode, Engine, Reply, Request};
use netchan_store::disk::SimDisk;
use netchan_store::{Clock, Commit, StoreOptions};

use super::history::Archive;
use super::objects::Objects;
use super::{RECOVERY, ROUND, ROUNDS};
use crate::clock::WallClock;
use crate::members::Report;

const TICK: Duration = Duration::from_millis(10);
/// The longest freeze, outage or delay in milliseconds: enough for a takeover and several clean-ups.
const MAX_ABSENCE: u64 = 4000;

pub(super) struct Host {
    pub(super) disk: SimDisk,
    pub(super) engine: Option<Engine>,
    /// Counts the processes that have ended.
    pub(super) process: u64,
    pub(super) frozen_until: Instant,
    cut_until: Instant,
}

/// The host and the process that wait for a reply.
type Asker = (usize, u64, RequestId);

enum Message {
    /// Without an asker, the reply is lost.
    Request(Request, Option<Asker>),
    Reply(Reply, Asker),
}

pub(super) struct World {
    random: Rng,
    pub(super) now: Instant,
    pub(super) clock: Arc<WallClock>,
    pub(super) mode: BucketMode,
    pub(super) objects: Arc<Objects>,
    /// Zero if none is kept.
    pub(super) history: Duration,
    archive: Archive,
    pub(super) hosts: Vec<Host>,
    messages: BTreeMap<Instant, Vec<Message>>,
    /// Each of the three faults of requests hits one in so many.
    requests_per_fault: u32,
    /// After the faults, an owner has worked and stopped cleanly.
    pub(super) has_finished: bool,
    pub(super) report: Report,
    traces: bool,
}

impl World {
    pub(super) fn new(seed: u64, traces: bool) -> World {
        let mut random = Rng::with_seed(seed);
        let (mode, hosts) = if seed % 3 == 2 { (BucketMode::Backup, 1) } else { (BucketMode::Safe, 3) };
        let host = |seed| Host {
            disk: SimDisk::new(seed),
            engine: None,
            process: 0,
            frozen_until: Instant(0),
            cut_until: Instant(0),
        };
        World {
            hosts: (0..hosts).map(|_| host(random.u64(..))).collect(),
            history: Duration::from_millis(seed % 2 * random.u64(500..6000)),
            archive: Archive::default(),
            requests_per_fault: 16 << random.u32(..5),
            random,
            now: Instant(0),
            clock: Arc::default(),
            mode,
            objects: Arc::default(),
            messages: BTreeMap::new(),
            has_finished: false,
            report: Report::default(),
            traces,
        }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.now.since(Instant(0))
    }

    pub(super) fn has_faults(&self) -> bool {
        self.elapsed() < ROUND * ROUNDS
    }

    pub(super) fn store_options(&self, seed: u64) -> StoreOptions {
        let clock = Arc::clone(&self.clock) as _;
        StoreOptions {
            commit: Commit::Manual,
            min_free_percent: 0,
            clock,
            seed: Some(seed),
            ..StoreOptions::default()
        }
    }

    pub(super) fn trace(&mut self, what: std::fmt::Arguments<'_>) {
        if self.traces {
            self.report.trace.push(format!("{:7.2} {what}", self.elapsed().as_secs_f64()));
        }
    }

    pub(super) fn note(&mut self, host: usize, what: &'static str) {
        *self.report.counts.entry(what).or_default() += 1;
        self.trace(format_args!("host {host}: {what}"));
    }

    /// Restores a random time of the history, or one shortly before it.
    pub(super) fn check_history(&mut self) -> Result<(), String> {
        if !self.history.is_zero() {
            let ago = self.history.mul_f64(1.25 * self.random.f64());
            let outcome = self.archive.check(&self.objects, self.history, ago, self.clock.now())?;
            *self.report.counts.entry(outcome).or_default() += 1;
        }
        Ok(())
    }

    /// Ends the run, and with it all waiting.
    pub(super) fn violate(&mut self, violation: String) {
        self.report.violation.get_or_insert(violation);
        (0..self.hosts.len()).for_each(|host| self.kill(host));
    }

    /// Ends a host's process. A call that it is in goes on with a disk that nobody looks at.
    pub(super) fn kill(&mut self, host: usize) {
        let host = &mut self.hosts[host];
        host.disk = host.disk.fork(self.random.u64(..));
        if host.disk.is_on() || self.random.bool() {
            host.disk.kill()
        } else {
            host.disk.crash()
        }
        (host.engine, host.process) = (None, host.process + 1);
    }

    pub(super) fn tick(&mut self) {
        self.now = self.now.plus(TICK);
        self.clock.follow(self.now);
        if self.elapsed() > ROUND * ROUNDS + RECOVERY {
            self.violate("no host works after the faults have ended".to_owned());
        }
        if self.has_faults() && self.random.u32(..120) == 0 {
            self.fault();
        }
        while let Some(due) = self.messages.first_entry().filter(|due| *due.key() <= self.now) {
            due.remove().into_iter().for_each(|message| self.deliver(message));
        }
        for at in 0..self.hosts.len() {
            let (now, host) = (self.now, &mut self.hosts[at]);
            if let Some(engine) =
                host.engine.as_mut().filter(|_| host.frozen_until <= now && host.disk.is_on())
            {
                engine.step(now);
                let (requests, process): (Vec<_>, _) =
                    (std::iter::from_fn(|| engine.poll_request(now)).collect(), host.process);
                requests.into_iter().for_each(|(id, request)| self.send(request, (at, process, id)));
            }
            if !self.hosts[at].disk.is_on() {
                self.note(at, "ends within a disk operation");
                self.kill(at);
            }
        }
    }

    fn within(&mut self, millis: u64) -> Instant {
        self.now.plus(Duration::from_millis(self.random.u64(..millis)))
    }

    fn fault(&mut self) {
        let (host, until) = (self.random.usize(..self.hosts.len()), self.within(MAX_ABSENCE));
        let what = match self.random.u8(..10) {
            0 => {
                self.kill(host);
                "kills"
            }
            1 => {
                self.kill(host);
                self.hosts[host].disk.crash();
                "power cuts"
            }
            2 if self.mode == BucketMode::Safe => {
                self.kill(host);
                self.hosts[host].disk = SimDisk::new(self.random.u64(..));
                "wiped disks"
            }
            3..=5 if self.mode == BucketMode::Safe => {
                self.hosts[host].frozen_until = until;
                "freezes"
            }
            6 => {
                self.hosts[host].cut_until = until;
                "cuts"
            }
            7 => {
                let until = self.within(MAX_ABSENCE / 2);
                self.hosts.iter_mut().for_each(|host| host.cut_until = until);
                "outages"
            }
            _ => return self.hosts[host].disk.cut_power_at(self.random.u64(1..60)),
        };
        self.note(host, what);
    }

    fn post(&mut self, millis: u64, message: Message) {
        let due = self.within(millis);
        self.messages.entry(due).or_default().push(message);
    }

    fn send(&mut self, request: Request, asker @ (host, ..): Asker) {
        self.archive.see_sent(&request, self.clock.now());
        let fault = if self.has_faults() { self.random.u32(..self.requests_per_fault) } else { u32::MAX };
        match fault {
            _ if self.now < self.hosts[host].cut_until => {}
            0 => self.note(host, "failed requests"),
            1 => {
                self.note(host, "lost answers");
                self.post(15, Message::Request(request, None));
            }
            2 => {
                self.note(host, "late requests");
                self.post(MAX_ABSENCE, Message::Request(request, None));
            }
            _ => return self.post(15, Message::Request(request, Some(asker))),
        }
        // Some servers say so while another upload holds the name.
        let reply =
            if self.random.u8(..8) == 0 { Reply::Exists } else { Reply::Unavailable("timeout".to_owned()) };
        self.post(100, Message::Reply(reply, asker));
    }

    fn deliver(&mut self, message: Message) {
        match message {
            Message::Request(request, asker) => {
                if let Request::Delete { names } = &request {
                    *self.report.counts.entry("deleted objects").or_default() += names.len() as u64;
                }
                self.archive.see_arrived(&request, self.clock.now());
                let reply = self.objects.apply(request.clone());
                self.trace(format_args!("{asker:?} {request:?}: {reply:?}"));
                if let Some(asker) = asker {
                    self.post(2, Message::Reply(reply, asker));
                }
            }
            Message::Reply(mut reply, asker @ (host, process, id)) => {
                let host = &mut self.hosts[host];
                if self.now < host.frozen_until {
                    self.messages.entry(host.frozen_until).or_default().push(Message::Reply(reply, asker));
                } else if let Some(engine) = host.engine.as_mut().filter(|_| host.process == process) {
                    if let (Reply::Names(names), Some(wanted)) = (&mut reply, engine.names_wanted(id)) {
                        names.retain(|name| wanted.start < *name && *name < wanted.end);
                    }
                    engine.handle_reply(id, reply, self.now);
                }
            }
        }
    }
}
