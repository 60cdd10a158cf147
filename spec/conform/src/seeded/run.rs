//! One driver with its server, and the steps of which a schedule consists.
//!
//! Only `wait` can fail a client for being slow. The other waits just give it time to reach the state that a fault aims at.

use std::io;
use std::time::{Duration, Instant};

use fastrand::Rng;

use super::crossing::{Fault, IDLE};
use super::model::{Model, World};
use super::network::Aim;
use super::tags::Tags;
use crate::Stop;
use crate::driver::{Driver, Environment};
use crate::input::{Input, Source};
use crate::layouts::{Place, TABLES};
use crate::stream::MAX_RANGE;
use crate::value::Item;

pub(super) const POLL: Duration = Duration::from_millis(2);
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

pub(super) struct Run<'a> {
    /// The number of draws from this does not depend on the client, so a seed always has the same faults.
    pub(super) plan: Rng,
    pub(super) model: Box<dyn Model>,
    command: &'a [String],
    arguments: Vec<String>,
    /// Dropped before the connections, so that it does not reconnect to a port that is free again.
    driver: Driver,
    input: Input,
    pub(super) world: World<'a>,
    has_ended_input: bool,
}

fn start_driver(
    command: &[String],
    arguments: &[String],
    world: &World<'_>,
    input: &Input,
) -> io::Result<Driver> {
    let environment =
        Environment { token: &world.network.token, tls: world.asks_for_tls, tags: world.shows_tags };
    let mut driver = Driver::start(command, arguments, environment, input)?;
    driver.events = EVENTS;
    Ok(driver)
}

impl<'a> Run<'a> {
    pub(super) fn start(
        verb: &str,
        command: &'a [String],
        plan: Rng,
        model: Box<dyn Model>,
        world: World<'a>,
    ) -> Result<Run<'a>, Stop> {
        let arguments: Vec<_> = [verb].into_iter().chain(model.arguments()).map(String::from).collect();
        let input = Input::with_limit(MAX_INPUT);
        let driver = start_driver(command, &arguments, &world, &input)?;
        Ok(Run { plan, model, command, arguments, driver, input, world, has_ended_input: false })
    }

    pub(super) fn last_events(&self) -> String {
        format!("{}{}", self.world.network.context.transcript, self.driver.stderr())
    }

    pub(super) fn wait_until_ready(&mut self) -> Result<(), Stop> {
        self.wait("open its channels", |run| Ok(run.model.is_ready(&mut run.world)?))
    }

    /// Waits for a connection, and serves it fitfully for some steps.
    pub(super) fn connection(&mut self) -> Result<(), Stop> {
        let quiet = self.world.options.quiet;
        self.act(Model::feed);
        self.linger(quiet * 2, |run| Ok(run.world.network.has_stream()))?;
        if !self.world.network.has_stream() {
            self.wait("connect", |run| Ok(run.world.network.has_stream()))?;
        }
        self.choose_range_size();
        for _ in 0..self.plan.usize(1..=MAX_STEPS_BETWEEN_CUTS) {
            if self.plan.u8(..5) == 0 {
                self.maybe_block_the_program();
            }
            self.world.is_slow = self.plan.bool();
            if self.plan.bool() {
                self.act(Model::feed);
            }
            let shares = [(); 2].map(|()| (self.plan.f64() * 4.0 - 0.6).clamp(0.0, 1.0));
            self.exchange(shares)?;
            self.confirm()?;
            self.linger(POLL, |_| Ok(false))?;
        }
        Ok(())
    }

    fn choose_range_size(&mut self) {
        self.world.network.range_size = if self.plan.bool() { MAX_RANGE } else { self.plan.usize(30..100) };
    }

    /// Stops or resumes reading the driver's output. The next payload then fills the pipe.
    fn maybe_block_the_program(&mut self) {
        let holds = self.plan.u8(..3) == 0;
        self.input.hold_stdout(holds);
        self.world.wants_large_payload = holds;
    }

    /// Gives the client time to show that it has read all frames.
    fn confirm(&mut self) -> Result<(), Stop> {
        let quiet = self.world.options.quiet;
        let patience = if self.input.holds_stdout() { quiet / 10 } else { quiet };
        self.linger(patience, |run| Ok(run.world.network.confirm()?))
    }

    /// Serves the next connection up to this frame, and ends it there.
    pub(super) fn cut_after(&mut self, frame: &'static str) -> Result<(), Stop> {
        self.choose_range_size();
        self.maybe_block_the_program();
        self.world.is_slow = frame != IDLE && self.plan.u8(..3) == 0;
        self.serve_until(frame)?;
        if self.plan.u8(..5) > 0 {
            self.confirm()?;
        }
        Ok(self.world.network.cut(&mut self.plan.fork())?)
    }

    /// Serves until this frame has passed, or until it is clear that it will not come.
    pub(super) fn serve_until(&mut self, frame: &'static str) -> Result<(), Stop> {
        let (quiet, mut spare_input) = (self.world.options.quiet, vec![self.plan.fork(), self.plan.fork()]);
        let skips = if matches!(frame, "RECORD" | "DATA") { self.plan.usize(..3) } else { 0 };
        self.world.network.aim = Aim::After { frame, skips };
        let is_connected =
            |run: &mut Self| Ok(run.world.network.has_stream() || run.world.network.aim == Aim::Reached);
        // Input comes last, since a publisher that was forgotten with nothing to send has no reason to fail.
        self.linger(quiet * 3, is_connected)?;
        if !is_connected(self)? {
            self.feed_from(&mut spare_input);
            self.wait("connect", is_connected)?;
        }
        let began = Instant::now();
        while began.elapsed() < quiet * if self.input.holds_stdout() { 1 } else { 10 } {
            self.exchange([1.0, 1.0])?;
            if self.world.network.aim == Aim::Reached || self.driver.status()?.is_some() {
                break;
            }
            let is_idle = self.model.missing().is_none() && self.world.network.confirm()?;
            if is_idle && (frame == IDLE || !self.feed_from(&mut spare_input)) {
                break;
            }
            self.read()?;
        }
        self.world.network.aim = Aim::Nothing;
        Ok(())
    }

    /// Adds work with one of these generators, without a draw from the plan. Returns false if none is left.
    fn feed_from(&mut self, generators: &mut Vec<Rng>) -> bool {
        let Some(random) = generators.pop().filter(|_| !self.has_ended_input) else { return false };
        self.world.random = random;
        self.model.feed(&mut self.world);
        self.write_input();
        true
    }

    /// Lets the model add work, unless the input has ended.
    pub(super) fn act(&mut self, action: impl FnOnce(&mut (dyn Model + 'static), &mut World<'a>)) {
        if !self.has_ended_input {
            self.world.random = self.plan.fork();
            action(&mut *self.model, &mut self.world);
            self.write_input();
        }
    }

    pub(super) fn suffer(&mut self, fault: Fault) {
        self.world.random = self.plan.fork();
        self.model.suffer(fault, &mut self.world);
    }

    fn write_input(&mut self) {
        self.world.lines.drain(..).for_each(|line| self.driver.write_line(line.as_bytes()));
    }

    pub(super) fn end_input(&mut self) {
        self.act(Model::finish);
        self.driver.end_input();
        self.has_ended_input = true;
    }

    /// Lets a flood pile up in the client, and cuts the connection while its queues are full.
    pub(super) fn congest(&mut self) -> Result<(), Stop> {
        if !self.model.flood(&mut self.world) {
            return Ok(());
        }
        self.write_input();
        self.input.hold_stdout(true);
        self.exchange([1.0, 1.0])?;
        self.linger(self.world.options.quiet * 20, |_| Ok(false))?;
        self.cut()?;
        self.connection()?;
        self.wait("catch up", |run| Ok(run.model.missing().is_none()))
    }

    /// Ends the connections after a random part of what is on its way.
    pub(super) fn cut(&mut self) -> Result<(), Stop> {
        let shares = [self.plan.f64(), self.plan.f64()];
        self.exchange(shares)?;
        Ok(self.world.network.cut(&mut self.plan.fork())?)
    }

    pub(super) fn restart(&mut self) -> Result<(), Stop> {
        self.kill()?;
        self.driver = start_driver(self.command, &self.arguments, &self.world, &self.input)?;
        Ok(())
    }

    pub(super) fn kill(&mut self) -> Result<(), Stop> {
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
    pub(super) fn exchange(&mut self, [incoming, outgoing]: [f64; 2]) -> Result<(), String> {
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
        if world.network.aim == Aim::Reached {
            return Ok(());
        }
        self.model.advance(world)?;
        let delivered = world.network.deliver(part(world.network.outgoing.len(), outgoing))?;
        delivered.iter().try_for_each(|frame| self.model.on_delivered(frame))
    }

    /// Reads without serving, until the condition holds, the time is over or the driver has ended.
    pub(super) fn linger(
        &mut self,
        time: Duration,
        is_done: fn(&mut Self) -> Result<bool, Stop>,
    ) -> Result<(), Stop> {
        let began = Instant::now();
        while !is_done(self)? && began.elapsed() < time && self.driver.status()?.is_none() {
            self.read()?;
        }
        Ok(())
    }

    /// Serves without faults until the condition holds or the driver has ended rightly. Any progress restarts the timeout.
    pub(super) fn wait(
        &mut self,
        goal: &str,
        is_done: fn(&mut Self) -> Result<bool, Stop>,
    ) -> Result<(), Stop> {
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
            Some((Source::Connection(link), bytes)) => {
                network.on_bytes(link, &bytes)?.iter().try_for_each(|frame| self.model.on_confirmed(frame))?
            }
            Some((source, bytes)) => self.driver.on_output(source, &bytes, &mut network.context.transcript),
            None => {}
        }
        while let Some(line) = self.driver.lines.pop_front() {
            let line = String::from_utf8_lossy(line.bytes()?);
            let words: Vec<_> = line.split(' ').collect();
            self.model.on_line(if self.world.shows_tags { Tags::strip(&words)? } else { &words })?;
        }
        Ok(())
    }
}
