//! The server for `receive`, `watch`, `consume` and `collect`: channels that grow, shrink, come and go.

use super::crossing::Fault;
use super::deliveries::Deliveries;
use super::log::Log;
use super::model::{CHANNEL, Model, World, number, text, unexpected};
use super::network::{Network, StreamId};
use crate::Feature;
use crate::layouts::TABLES;
use crate::value::Item;

const PATTERN: &str = "conform/*";
const CURSOR: &str = "kit";
/// Only this channel is deleted and created again. It has no gaps or rollbacks, whose lines would not tell its logs apart.
const TRANSIENT: &str = "conform/1";
const MAX_LOGS: usize = 12;
/// The durability with which a server can lose records that it has sent.
const OS: u64 = 2;

#[derive(Default)]
pub(super) struct Receiving {
    is_pattern: bool,
    has_cursor: bool,
    start: &'static str,
    /// Deleted logs stay, so that indices remain valid.
    logs: Vec<(Log, Deliveries)>,
    readers: Vec<Reader>,
    /// The stream of WATCH, and the number of logs that it has passed.
    watch: Option<(StreamId, usize)>,
    generation: u64,
    /// The channel does not exist for a client that waits for it.
    is_absent: bool,
    /// The client has read WAITING, so all records are new to it.
    has_waited: bool,
    /// The client has read OPENED.
    has_position: bool,
    /// It had a position when the channel was created again, so it must not go on there.
    must_stop: bool,
    was_refused: bool,
}

struct Reader {
    id: StreamId,
    log: usize,
    offset: u64,
    has_caught_up: bool,
}

impl Receiving {
    pub(super) fn channel(verb: &'static str, world: &mut World<'_>) -> Box<dyn Model> {
        Receiving { has_cursor: verb == "consume", ..Receiving::default() }.with_logs(1, world)
    }

    pub(super) fn pattern(verb: &'static str, world: &mut World<'_>) -> Box<dyn Model> {
        Receiving { is_pattern: true, has_cursor: verb == "collect", ..Receiving::default() }
            .with_logs(2, world)
    }

    fn with_logs(mut self, count: usize, world: &mut World<'_>) -> Box<dyn Model> {
        let is_latest = world.one_in(2) && !world.options.without.contains(&Feature::StartKinds);
        self.start = if is_latest { "latest" } else { "earliest" };
        (0..count).for_each(|index| self.create_before_start(format!("conform/{index}"), world));
        Box::new(self)
    }

    fn create_before_start(&mut self, name: String, world: &mut World<'_>) {
        self.create(name, world);
        if let Some((log, deliveries)) = self.logs.last_mut() {
            log.first_recent = log.end();
            deliveries.next = if self.start == "latest" { log.end() } else { 0 };
        }
    }

    /// Retention could otherwise move the client's start, or give a gap that belongs to either of two logs.
    fn may_trim(&self) -> bool {
        self.has_position && (self.is_pattern || self.logs.len() == 1)
    }

    fn create(&mut self, name: String, world: &mut World<'_>) {
        world.network.note(format!("{name} is created"));
        self.logs.iter_mut().for_each(|(old, _)| old.is_deleted |= old.name == name);
        let mut log = Log::new(name, &mut world.random);
        log.append(world.payloads(4));
        self.logs.push((log, Deliveries::default()));
    }

    fn on_request(&mut self, id: StreamId, request: &Item, network: &mut Network) -> Result<(), String> {
        let name = text(request, "name")?;
        self.is_absent &= request.number("flags") == Ok(1);
        if self.is_absent {
            network.send(id, Item::new("WAITING"));
            return Ok(());
        }
        let Some(index) = self.logs.iter().position(|(log, _)| log.name == name && !log.is_deleted) else {
            return network.refuse(id, "NO_CHANNEL");
        };
        let (log, _) = &mut self.logs[index];
        match (request.name, log.resolve(request)) {
            ("CURSOR_COMMIT", _) => {
                let position = TABLES.layout("POSITION")?.decode(request.bytes("positions")?)?;
                log.cursor = Some((position.number("epoch")?, position.number("offset")?));
                network.send(id, cursor_reply(log, request.number("generation")?, network)?);
            }
            (_, Err(code)) => {
                self.was_refused |= code == "OTHER_LOG" && !self.is_pattern && index > 0;
                network.refuse(id, code)?;
            }
            ("CURSOR_TAKE", Ok((_, offset))) => {
                log.cursor = log.cursor.or(Some((log.epoch_before(offset), offset)));
                self.generation += 1;
                network.send(id, cursor_reply(log, self.generation, network)?);
            }
            (_, Ok((start, offset))) => {
                let opened = Item::new("OPENED")
                    .with("log", &log.id[..])
                    .with("epoch", log.epoch_before(offset))
                    .with("durability", OS)
                    .with("sealed", u64::from(log.is_sealed));
                network
                    .send(id, opened.with("first", log.first).with("next", log.end()).with("start", start));
                if offset < start {
                    let truncated = Item::new("TRUNCATED").with("epoch", request.number("epoch")?);
                    network.send(id, truncated.with("log_epoch", log.epoch()).with("end", offset));
                }
                self.readers.push(Reader { id, log: index, offset, has_caught_up: false });
            }
        }
        Ok(())
    }

    fn list_cursors(&self, id: StreamId, network: &mut Network) -> Result<(), String> {
        let mut logs: Vec<_> =
            self.logs.iter().map(|(log, _)| log).filter(|log| log.cursor.is_some()).collect();
        logs.sort_by_key(|log| &log.name);
        let mut cursors = Vec::new();
        for log in &logs {
            cursors.extend(network.context.scope.encode(cursor_reply(log, self.generation, network)?)?);
        }
        network
            .send(id, Item::new("CURSORS_REPLY").with("count", logs.len() as u64).with("cursors", &*cursors));
        Ok(())
    }

    fn announce(&mut self, id: StreamId, from: usize, network: &mut Network) {
        for (log, _) in self.logs[from..].iter().filter(|(log, _)| !log.is_deleted) {
            let channel = [&[log.name.len() as u8], log.name.as_bytes(), &log.id].concat();
            network.send(id, Item::new("WATCHED").with("count", 1).with("channels", &*channel));
        }
        self.watch = Some((id, self.logs.len()));
    }
}

fn cursor_reply(log: &Log, generation: u64, network: &Network) -> Result<Item, String> {
    let (epoch, offset) = log.cursor.unwrap_or_default();
    let position = Item::new("POSITION").with("log", &log.id[..]).with("epoch", epoch).with("offset", offset);
    let reply = Item::new("CURSOR_REPLY").with("name", &*log.name).with("cursor", CURSOR);
    let reply = reply.with("generation", generation).with("taken", generation).with("count", 1);
    Ok(reply.with("positions", &*network.context.scope.encode(position)?))
}

impl Reader {
    fn advance(&mut self, log: &Log, network: &mut Network) -> Result<(), String> {
        let (id, end) = (self.id, log.end());
        while network.is_flushed(id) {
            if log.is_deleted {
                network.refuse(id, "DELETED")?;
            } else if self.offset < log.first {
                let gap = Item::new("GAP").with("from", self.offset).with("to", log.first);
                network.send(id, gap.with("epoch", log.epoch_before(log.first)));
                self.offset = log.first;
            } else if self.offset < end {
                let (batch, next) = log.batch(self.offset, &network.context.scope)?;
                network.send_data(id, &batch);
                self.offset = next;
            } else if !std::mem::replace(&mut self.has_caught_up, true) {
                network.send(id, Item::new("PROGRESS").with("scanned", end).with("next", end));
            } else if log.is_sealed {
                network.send(id, Item::new("END").with("why", 1).with("final", end));
            } else {
                break;
            }
        }
        Ok(())
    }
}

impl Model for Receiving {
    fn arguments(&self) -> Vec<&'static str> {
        let selection = if self.is_pattern { PATTERN } else { CHANNEL };
        [selection, self.start].into_iter().chain(self.has_cursor.then_some(CURSOR)).collect()
    }

    /// The channels stand still until the client has its positions, so that its start means one offset.
    fn is_ready(&self, world: &mut World<'_>) -> Result<bool, String> {
        let readers = self.readers.iter().filter(|reader| world.network.stream(reader.id).is_some());
        Ok(readers.count() >= self.logs.len() && world.network.confirm()?)
    }

    fn feed(&mut self, world: &mut World<'_>) {
        if self.is_absent || (self.start == "latest" && !self.has_position && !self.has_waited) {
            return;
        }
        let may_trim = self.may_trim();
        if self.is_pattern && self.logs.len() < MAX_LOGS && world.one_in(4) {
            let replaces = !self.has_cursor && world.one_in(2);
            self.create(
                if replaces { TRANSIENT.into() } else { format!("conform/{}", self.logs.len()) },
                world,
            );
        }
        for _ in 0..world.random.usize(1..=3) {
            let index =
                if self.is_pattern { world.random.usize(..self.logs.len()) } else { self.logs.len() - 1 };
            let (log, _) = &mut self.logs[index];
            if log.is_sealed || log.is_deleted {
                continue;
            }
            log.append(world.payloads(4));
            log.is_sealed = self.is_pattern && world.one_in(15);
            if log.name == TRANSIENT {
                log.is_deleted = !self.has_cursor && world.one_in(8);
            } else if world.one_in(12) && may_trim {
                log.first = log.first.max(log.end().saturating_sub(world.random.u64(..6)));
            }
        }
    }

    fn flood(&mut self, world: &mut World<'_>) -> bool {
        let Some((log, _)) = self.logs.iter_mut().rfind(|(log, _)| !log.is_sealed && !log.is_deleted) else {
            return false;
        };
        world.bulk(2 << 20).into_iter().for_each(|payload| log.append(vec![payload]));
        true
    }

    fn prepare(&mut self, frame: &str, world: &mut World<'_>) {
        match frame {
            "WAITING" => {
                self.logs = vec![(Log::new(CHANNEL.into(), &mut world.random), Deliveries::default())];
                self.is_absent = true;
                if !world.options.without.contains(&Feature::StartKinds) {
                    self.start = "latest";
                }
            }
            "TRUNCATED" => self.suffer(Fault::Rollback, world),
            "GAP" => self.suffer(Fault::Retention, world),
            _ => {}
        }
    }

    fn suffer(&mut self, fault: Fault, world: &mut World<'_>) {
        match fault {
            _ if std::mem::take(&mut self.is_absent) => {}
            Fault::Rollback if !self.has_cursor => {
                for (log, _) in self.logs.iter_mut().filter(|(log, _)| log.name != TRANSIENT) {
                    log.roll_back(&mut world.random);
                    world.network.note(format!("{} begins epoch {} at {}", log.name, log.epoch(), log.end()));
                }
            }
            Fault::Retention if self.may_trim() && !self.logs[0].0.is_sealed => {
                let (log, _) = &mut self.logs[0];
                (0..2).for_each(|_| log.append(world.payloads(4)));
                log.first = log.end() - world.random.u64(..2);
            }
            Fault::NewLog if self.is_pattern => self.create(TRANSIENT.into(), world),
            Fault::NewLog => {
                self.must_stop = self.has_position;
                self.create_before_start(CHANNEL.into(), world);
            }
            _ => {}
        }
        if !world.one_in(3) {
            self.feed(world);
        }
    }

    fn finish(&mut self, world: &mut World<'_>) {
        self.feed(world);
        for (log, _) in self.logs.iter_mut().filter(|(log, _)| log.name == CHANNEL) {
            log.is_sealed = true;
        }
    }

    fn on_confirmed(&mut self, frame: &Item) -> Result<(), String> {
        self.has_waited |= frame.name == "WAITING";
        self.has_position |= frame.name == "OPENED";
        Ok(())
    }

    fn on_item(&mut self, id: StreamId, item: &Item, world: &mut World<'_>) -> Result<bool, String> {
        let network = &mut world.network;
        match item.name {
            "OPEN" | "CURSOR_TAKE" | "CURSOR_COMMIT" => self.on_request(id, item, network)?,
            // A client whose first connection has timed out may seek back by that time. It does so in OPEN as well.
            "SEEK" => network.close(),
            "CURSORS" => self.list_cursors(id, network)?,
            "WATCH" if self.is_pattern && self.watch.is_none_or(|(old, _)| id > old) => {
                self.announce(id, 0, network);
                network.send(id, Item::new("WATCHED").with("complete", 1));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn advance(&mut self, world: &mut World<'_>) -> Result<(), String> {
        if let Some((id, from)) = self.watch.filter(|_| !world.is_slow) {
            self.announce(id, from, &mut world.network);
        }
        self.readers.retain(|reader| world.network.stream(reader.id).is_some());
        self.readers
            .iter_mut()
            .try_for_each(|reader| reader.advance(&self.logs[reader.log].0, &mut world.network))
    }

    fn on_line(&mut self, words: &[&str]) -> Result<(), String> {
        let (name, event) = match words {
            ["committed"] => return self.logs.iter().try_for_each(|(log, got)| got.on_committed(log)),
            ["channel", name, event @ ..] => (*name, event),
            event => (CHANNEL, event),
        };
        let is_source = |log: &Log| match event {
            ["record", offset, payload] => number(offset).is_ok_and(|offset| log.has_had(offset, payload)),
            _ => false,
        };
        let named = self.logs.iter_mut().filter(|(log, _)| log.name == name);
        // Only the first log of a name has gaps and rollbacks.
        let (log, deliveries) =
            named.min_by_key(|(log, _)| !is_source(log)).ok_or_else(|| unexpected(words))?;
        ensure!(
            log.is_deleted || !(self.must_stop || self.was_refused),
            "wrong: the receiver went on in another log without an error (NC-POS-007)"
        );
        deliveries.on_line(event, log)
    }

    fn missing(&self) -> Option<String> {
        let logs = self.logs.iter().filter(|(log, _)| !log.is_deleted);
        logs.filter_map(|(log, deliveries)| deliveries.missing(log)).reduce(|all, next| all + ", " + &next)
    }

    fn exits(&self) -> bool {
        !self.is_pattern
    }

    fn may_fail(&self) -> bool {
        self.was_refused
    }

    fn survives_kills(&self) -> bool {
        self.has_cursor
    }

    fn on_exit(&mut self) -> Result<(), String> {
        self.logs.iter_mut().try_for_each(|(log, deliveries)| deliveries.on_exit(log))
    }
}
