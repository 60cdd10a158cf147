//! The order of input, delays, cuts and kills in one seeded run.
//!
//! Only `wait` can fail a client for being slow. The other waits just give it time to reach the state that a fault aims at.

use std::time::{Duration, Instant};

use fastrand::Rng;

use super::Role;
use super::model::{Model, World};
use crate::driver::Driver;
use crate::input::{Input, Source};
use crate::layouts::{Place, TABLES};
use crate::stream::MAX_RANGE;
use crate::value::Item;
use crate::{Options, Stop};

pub(super) const POLL: Duration = Duration::from_millis(2);
const CUTS_DURING_INPUT: usize = 10;
const CUTS_AFTER_INPUT: usize = 2;
const MAX_STEPS_BETWEEN_CUTS: usize = 10;
/// A client may send all of its input again after each cut.
const MAX_INPUT: usize = 128 << 20;
const EVENTS: &[&str] = &[
    "record ",
    "gap ",
    "truncated ",
    "job ",
    "channel ",
    "committed",
    "appended ",
    "conflict ",
    "flushed",
    "answer ",
];

/// Returns the reason for a failure, and the last events.
pub(super) fn run(
    role: Role,
    seed: u64,
    command: &[String],
    options: &Options,
) -> Result<(), (Stop, String)> {
    let mut plan = Rng::with_seed(seed);
    let mut world = World::new(options, plan.fork());
    let model = (role.model)(role.verb, &mut world);
    let arguments: Vec<_> = [role.verb].into_iter().chain(model.arguments()).map(String::from).collect();
    let start = |input: &Input| -> Result<Driver, Stop> {
        let mut driver = Driver::start(command, &arguments, "", input)?;
        driver.events = EVENTS;
        Ok(driver)
    };
    let input = Input::with_limit(MAX_INPUT);
    let driver = start(&input).map_err(|stop| (stop, String::new()))?;
    let mut run = Run { plan, model, start: &start, driver, input, world, has_ended_input: false };
    run.all(seed % 4 == 3)
        .map_err(|stop| (stop, format!("{}{}", run.world.network.context.transcript, run.driver.stderr())))
}

struct Run<'a> {
    /// The number of draws from this does not depend on the client, so a seed always has the same input and faults.
    plan: Rng,
    model: Box<dyn Model>,
    start: &'a dyn Fn(&Input) -> Result<Driver, Stop>,
    /// Dropped before the connections, so that it does not reconnect to a port that is free again.
    driver: Driver,
    input: Input,
    world: World<'a>,
    has_ended_input: bool,
}

impl<'a> Run<'a> {
    fn all(&mut self, floods: bool) -> Result<(), Stop> {
        self.wait("open its channels", |run| Ok(run.model.is_ready(&mut run.world)?))?;
        for _ in 0..CUTS_DURING_INPUT {
            self.connection()?;
            self.cut()?;
            self.act(Model::restart);
            if self.plan.u8(..5) == 0 && self.model.survives_kills() {
                self.kill()?;
                self.driver = (self.start)(&self.input)?;
            }
        }
        // A publisher may drop written records when its input ends, so it first has to replace the lost ones.
        self.act(Model::feed);
        self.wait("catch up", |run| Ok(run.model.missing().is_none()))?;
        if floods && self.model.flood(&mut self.world) {
            self.congest()?;
        }
        self.connection()?;
        if self.plan.u8(..3) > 0 {
            self.cut()?;
        }
        self.act(Model::finish);
        self.driver.end_input();
        self.has_ended_input = true;
        for _ in 0..CUTS_AFTER_INPUT {
            self.connection()?;
            self.cut()?;
        }
        self.wait("finish", |run| Ok(!run.model.exits() && run.model.missing().is_none()))?;
        self.kill()
    }

    /// Waits for a connection, and serves it fitfully for some steps.
    fn connection(&mut self) -> Result<(), Stop> {
        let quiet = self.world.options.quiet;
        self.act(Model::feed);
        self.linger(quiet * 2, |run| Ok(run.world.network.has_stream()))?;
        if !self.world.network.has_stream() {
            self.wait("connect", |run| Ok(run.world.network.has_stream()))?;
        }
        self.world.network.range_size = if self.plan.bool() { MAX_RANGE } else { self.plan.usize(30..100) };
        for _ in 0..self.plan.usize(1..=MAX_STEPS_BETWEEN_CUTS) {
            if self.plan.u8(..5) == 0 {
                let holds = self.plan.u8(..3) == 0;
                self.input.hold_stdout(holds);
                self.world.wants_large_payload = holds;
            }
            self.world.is_slow = self.plan.bool();
            if self.plan.bool() {
                self.act(Model::feed);
            }
            let shares = [(); 2].map(|()| (self.plan.f64() * 4.0 - 0.6).clamp(0.0, 1.0));
            self.exchange(shares)?;
            let patience = if self.input.holds_stdout() { quiet / 10 } else { quiet };
            self.linger(patience, |run| Ok(run.world.network.confirm()?))?;
            self.linger(POLL, |_| Ok(false))?;
        }
        Ok(())
    }

    fn act(&mut self, action: fn(&mut (dyn Model + 'static), &mut World<'a>)) {
        if !self.has_ended_input {
            self.world.random = self.plan.fork();
            action(&mut *self.model, &mut self.world);
            self.write_input();
        }
    }

    fn write_input(&mut self) {
        self.world.lines.drain(..).for_each(|line| self.driver.write_line(line.as_bytes()));
    }

    /// Lets a flood pile up in the client, and cuts the connection while its queues are full.
    fn congest(&mut self) -> Result<(), Stop> {
        self.write_input();
        self.input.hold_stdout(true);
        self.exchange([1.0, 1.0])?;
        self.linger(self.world.options.quiet * 20, |_| Ok(false))?;
        self.cut()?;
        self.connection()?;
        self.wait("catch up", |run| Ok(run.model.missing().is_none()))
    }

    fn cut(&mut self) -> Result<(), Stop> {
        let shares = [self.plan.f64(), self.plan.f64()];
        self.exchange(shares)?;
        Ok(self.world.network.cut(&mut self.plan.fork())?)
    }

    fn kill(&mut self) -> Result<(), Stop> {
        self.world.network.note("the kit ends the driver");
        self.driver.kill();
        self.input.hold_stdout(false);
        self.linger(self.world.options.timeout, |_| Ok(false))?;
        ensure!(
            self.driver.status()?.is_some(),
            "a child of the killed driver lives on; start it with `exec`"
        );
        self.world.network.close();
        Ok(self.model.on_exit()?)
    }

    /// Lets these shares of the incoming and the outgoing queue pass.
    fn exchange(&mut self, [incoming, outgoing]: [f64; 2]) -> Result<(), String> {
        let part = |count: usize, share: f64| (count as f64 * share).round() as usize;
        let world = &mut self.world;
        for _ in 0..part(world.network.incoming.len(), incoming) {
            let Some((id, item)) = world.network.receive() else { continue };
            match item.name {
                _ if self.model.on_item(id, &item, world)? => {}
                "CREDIT" => world.network.flush(id, MAX_RANGE),
                "CLOSE" | "PUBLISH_CLOSE" => world.network.send(id, Item::new("END").with("why", 2)),
                name if TABLES.place(name) == Place::Opening => world.network.refuse(id, "UNSUPPORTED")?,
                _ => {}
            }
        }
        self.model.advance(world)?;
        world.network.deliver(part(world.network.outgoing.len(), outgoing))
    }

    /// Reads without serving, until the condition holds, the time is over or the driver has ended.
    fn linger(&mut self, time: Duration, is_done: fn(&mut Self) -> Result<bool, Stop>) -> Result<(), Stop> {
        let began = Instant::now();
        while !is_done(self)? && began.elapsed() < time && self.driver.status()?.is_none() {
            self.read()?;
        }
        Ok(())
    }

    /// Serves without faults until the condition holds or the driver has ended rightly. Any progress restarts the timeout.
    fn wait(&mut self, goal: &str, is_done: fn(&mut Self) -> Result<bool, Stop>) -> Result<(), Stop> {
        self.input.hold_stdout(false);
        self.world.is_slow = false;
        let (timeout, mut since, mut last_missing) = (self.world.options.timeout, Instant::now(), None);
        while !is_done(self)? {
            let missing = self.model.missing();
            let loss = missing.as_ref().map(|work| format!("; lost: {work}")).unwrap_or_default();
            if let Some(status) = self.driver.status()? {
                let is_right = match status.code() {
                    Some(0) => self.has_ended_input && missing.is_none(),
                    code => code == Some(1) && self.model.may_fail(),
                };
                ensure!(is_right, "the driver ended with {status}{loss}");
                break;
            }
            if missing != last_missing {
                (since, last_missing) = (Instant::now(), missing);
            }
            ensure!(since.elapsed() < timeout, "the driver did not {goal} within {timeout:?}{loss}");
            self.exchange([1.0, 1.0])?;
            self.read()?;
        }
        Ok(())
    }

    fn read(&mut self) -> Result<(), Stop> {
        let network = &mut self.world.network;
        if let Some(socket) = self.driver.accept()? {
            network.add(socket, &self.input)?;
        }
        match self.input.next(POLL)? {
            Some((Source::Connection(link), bytes)) => network.on_bytes(link, &bytes)?,
            Some((source, bytes)) => self.driver.on_output(source, &bytes, &mut network.context.transcript),
            None => {}
        }
        while let Some(line) = self.driver.lines.pop_front() {
            self.model.on_line(&String::from_utf8_lossy(line.bytes()?).split(' ').collect::<Vec<_>>())?;
        }
        Ok(())
    }
}
