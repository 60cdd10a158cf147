//! Runs a receiver by pattern within the task that polls it: of one node, or of all nodes of a cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use netchan_proto::{ChannelName, Holder, Instant, LogId, NodeId, Pattern, Position, RecordBatch, Start};

use crate::client::holders::HoldersCore;
use crate::client::pattern::{ChannelPositions, PatternCore, Received};
use crate::client::payloads::Payloads;
use crate::client::receiver::Next;
use crate::driver::client_driver::{ClientDriver, ClientLink};
use crate::driver::ending::EndWatch;
use crate::driver::route::Roster;
use crate::driver::{NodeRuntime, Runtime, Timer};
use crate::error::Error;
use crate::event::Event;
use crate::machine::Machine;

/// A receiver of all holders, and a connection to each node.
pub(crate) struct HoldersDriver<Rt: Runtime> {
    machine: HoldersCore,
    runtime: Arc<NodeRuntime<Rt>>,
    roster: Roster<Rt>,
    links: BTreeMap<NodeId, ClientLink<Rt>>,
    end: EndWatch,
    timer: Rt::Timer,
    now: Instant,
}

impl<Rt: Runtime> HoldersDriver<Rt> {
    pub(crate) fn new(
        machine: HoldersCore,
        runtime: Arc<NodeRuntime<Rt>>,
        roster: Roster<Rt>,
    ) -> HoldersDriver<Rt> {
        let timer = runtime.runtime().timer();
        let end = runtime.ending.watch();
        HoldersDriver { machine, runtime, roster, links: BTreeMap::new(), end, now: timer.now(), timer }
    }

    /// One step of every connection, so that a busy node does not keep the others waiting.
    fn poll_step(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.now = self.timer.now();
        let looked = self.roster.poll_next(cx).map(|(nodes, error)| {
            self.machine.set_retirements(self.roster.retirements());
            self.machine.set_nodes(&nodes, error, self.now);
        });
        let (mut has_moved, mut count) = (looked.is_ready(), 0);
        if let Err(why) = self.end.check(cx.waker()) {
            has_moved |= self.machine.end(why);
        }
        for (node, core) in self.machine.machines() {
            let link = || ClientLink::new(Arc::clone(&self.runtime), self.roster.connector(node));
            has_moved |= self.links.entry(node).or_insert_with(link).poll_step(core, self.now, cx).is_ready();
            count += 1;
        }
        if self.links.len() > count {
            self.links.retain(|linked, _| self.machine.machines().any(|(node, _)| node == *linked));
        }
        if has_moved { Poll::Ready(()) } else { self.timer.poll(self.machine.deadline(), cx) }
    }
}

/// A receiver by pattern and its connections. The methods are those of the machines.
#[expect(clippy::large_enum_variant, reason = "receivers are few, and are not moved often")]
pub(crate) enum PatternDriver<Rt: Runtime> {
    One(ClientDriver<PatternCore, Rt>),
    All(Box<HoldersDriver<Rt>>),
}

macro_rules! either {
    ($self:ident, $driver:ident => $call:expr) => {
        match $self {
            PatternDriver::One($driver) => $call,
            PatternDriver::All($driver) => $call,
        }
    };
}

impl<Rt: Runtime> PatternDriver<Rt> {
    pub(crate) fn poll_step(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        either!(self, driver => driver.poll_step(cx))
    }

    /// Drives the receiver until `found` returns something.
    pub(crate) fn poll_until<T>(
        &mut self,
        cx: &mut Context<'_>,
        mut found: impl FnMut(&mut Self) -> Option<T>,
    ) -> Poll<T> {
        loop {
            either!(self, driver => driver.machine.work(driver.now, cx.waker()));
            if let Some(found) = found(self) {
                return Poll::Ready(found);
            }
            ready!(self.poll_step(cx));
        }
    }

    pub(crate) fn next(&mut self) -> Next<Received> {
        either!(self, driver => driver.machine.next(driver.now))
    }

    pub(crate) fn confirm_report(&mut self) {
        either!(self, driver => driver.machine.confirm_report(driver.now));
    }

    pub(crate) fn fill(&mut self, batch: &mut RecordBatch, more: usize) {
        either!(self, driver => driver.machine.fill(batch, more, driver.now));
    }

    /// After the end: closes the connections, unless cursors may still have to be committed.
    pub(crate) fn close(&mut self) {
        match self {
            PatternDriver::One(driver) => {
                if !driver.machine.stays_connected() || driver.machine.connection().is_none() {
                    driver.disconnect();
                }
            }
            PatternDriver::All(driver) => {
                for (node, core) in driver.machine.machines() {
                    if core.connection().is_none() {
                        driver.links.remove(&node);
                    }
                }
            }
        }
    }

    pub(crate) fn seek(&mut self, start: Start) {
        either!(self, driver => driver.machine.seek(start, driver.now));
    }

    /// Commits these positions, or else the current ones.
    pub(crate) fn commit(&mut self, positions: Option<&ChannelPositions>) {
        match (self, positions) {
            (PatternDriver::One(driver), Some(positions)) => driver.machine.commit(positions, driver.now),
            (PatternDriver::One(driver), None) => driver.machine.commit_received(driver.now),
            (PatternDriver::All(driver), Some(positions)) => {
                driver.machine.commit(positions, driver.timer.now())
            }
            (PatternDriver::All(driver), None) => {
                driver.machine.commit(&driver.machine.positions(), driver.timer.now())
            }
        }
    }

    pub(crate) fn take_outcome(&mut self) -> Option<Result<(), Error>> {
        either!(self, driver => driver.machine.take_outcome())
    }

    /// The next event, if there is one or will be none.
    pub(crate) fn take_event(&mut self) -> Option<Option<Event>> {
        let (event, is_over) = match self {
            PatternDriver::One(driver) => {
                (driver.machine.poll_event(), driver.machine.is_over() || driver.machine.is_failing())
            }
            PatternDriver::All(driver) => (driver.machine.poll_event(), driver.machine.is_over()),
        };
        (event.is_some() || is_over).then_some(event)
    }

    pub(crate) fn positions(&self) -> ChannelPositions {
        either!(self, driver => driver.machine.positions())
    }

    pub(crate) fn position(&self, holder: Option<&Holder>, channel: &ChannelName) -> Option<Position> {
        match self {
            PatternDriver::One(driver) => driver.machine.position(channel),
            PatternDriver::All(driver) => driver.machine.position(holder?, channel),
        }
    }

    pub(crate) fn payloads(&mut self) -> Payloads {
        match self {
            PatternDriver::One(driver) => driver.machine.payloads.clone(),
            PatternDriver::All(driver) => {
                driver.machine.machines().fold(Payloads::Undecided, |all, (_, core)| all.and(&core.payloads))
            }
        }
    }

    pub(crate) fn payloads_of(&mut self, log: LogId) -> Option<Payloads> {
        match self {
            PatternDriver::One(driver) => driver.machine.payloads_of(log),
            PatternDriver::All(driver) => {
                driver.machine.machines().find_map(|(_, core)| core.payloads_of(log))
            }
        }
    }

    /// The channel that has this position.
    pub(crate) fn channel_of(&self, position: Position) -> Option<ChannelName> {
        match self {
            PatternDriver::One(driver) => driver.machine.channel_of(position.log).cloned(),
            PatternDriver::All(driver) => {
                let positions = driver.machine.positions();
                positions
                    .iter()
                    .find(|(_, other)| other.log == position.log)
                    .map(|(channel, _)| channel.clone())
            }
        }
    }

    pub(crate) fn pattern(&self) -> &Pattern {
        either!(self, driver => driver.machine.pattern())
    }

    pub(crate) fn is_settled(&self) -> bool {
        either!(self, driver => driver.machine.is_settled())
    }

    pub(crate) fn has_ended(&self) -> bool {
        either!(self, driver => driver.machine.has_ended())
    }
}
