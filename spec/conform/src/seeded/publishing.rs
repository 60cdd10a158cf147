//! The server for `publish` and `append`. The channel has to get the input once and in order.

use std::collections::VecDeque;
use std::mem;
use std::ops::Range;

use super::model::{CHANNEL, Model, World, ensure_next, number, shown, text, unexpected};
use super::network::StreamId;
use crate::value::{Item, NONE};

const SYNC: u64 = 0;
const WRITTEN: u64 = 1;
const DURABLE: u64 = 2;
/// Conditions that have to hold are this far apart. Other writers fill the channel up to them.
const CONDITION_STEP: u64 = 1000;

#[derive(Default)]
pub(super) struct Publishing {
    has_commands: bool,
    durability: u64,
    /// The payloads that have to be stored, which excludes appends whose condition fails.
    given: Vec<String>,
    reports: VecDeque<Report>,
    stored: Vec<Stored>,
    /// The number of stored records that survive a power failure.
    durable: usize,
    /// The highest number of records that the client could take for acknowledged.
    acknowledged: usize,
    /// The channel's next offset, which other writers raise too.
    end: u64,
    epoch: u64,
    known_from: u64,
    note: Vec<u8>,
    conflicts: Vec<u64>,
    mishap: Option<Mishap>,
    stream: Option<StreamId>,
    producer: Vec<u8>,
    /// The last APPEND, and those of its records that have arrived.
    append: Option<(Item, Vec<Item>)>,
    /// The sequence numbers and offsets that the stream has not acknowledged, for each level.
    unacknowledged: [Vec<(u64, u64)>; 2],
}

struct Stored {
    producer: Vec<u8>,
    sequence: u64,
    offset: u64,
    /// The number of records in its append, or 0.
    append_size: usize,
}

/// A line that the driver owes. The numbers are indices of given payloads.
enum Report {
    Appended { records: Range<usize>, condition: Option<u64> },
    Conflict,
    Flushed { end: usize },
}

/// An event after which the client may be unable to store its input, and then has to say so.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Mishap {
    Forgotten,
    Sealed,
    Restored,
}

impl Publishing {
    pub(super) fn boxed(verb: &'static str, world: &mut World<'_>) -> Box<dyn Model> {
        let (has_commands, durability) = (verb == "append", world.random.u64(..3));
        Box::new(Publishing { has_commands, durability, end: 2, epoch: 1, ..Publishing::default() })
    }

    fn feed_append(&mut self, world: &mut World<'_>) {
        let (payloads, first) = (world.payloads(4), self.given.len());
        let conflicts = world.one_in(3);
        let condition = if conflicts {
            Some(world.random.u64(..2))
        } else {
            world.one_in(2).then_some(CONDITION_STEP * first as u64)
        };
        let word = condition.map_or("none".into(), |offset| offset.to_string());
        world.lines.push(format!("append {word} {}", payloads.join(" ")));
        if conflicts {
            self.reports.push_back(Report::Conflict);
        } else {
            self.given.extend(payloads);
            self.reports.push_back(Report::Appended { records: first..self.given.len(), condition });
        }
    }

    fn next_sequence(&self) -> u64 {
        let last = self.stored.iter().rfind(|record| record.producer == self.producer);
        last.filter(|record| record.offset >= self.known_from).map_or(0, |record| record.sequence + 1)
    }

    fn roll_back(&mut self, kept: usize, world: &mut World<'_>) {
        world.network.note(format!("the server loses its last {} records", self.stored.len() - kept));
        self.stored.truncate(kept);
        (self.durable, self.epoch) = (kept, self.epoch + 1);
    }

    fn open(&mut self, id: StreamId, item: &Item, world: &mut World<'_>) -> Result<(), String> {
        (self.stream, self.producer) = (Some(id), item.bytes("producer")?.to_vec());
        (self.append, self.unacknowledged) = Default::default();
        self.sync(id, world);
        let known = Item::new("KNOWN").with("from", self.known_from).with("end", self.end);
        let opened = Item::new("PUBLISH_OPENED")
            .with("epoch", self.epoch)
            .with("durability", self.durability)
            .with("next", self.next_sequence())
            .with("credit", 100)
            .with("note", &*self.note)
            .with("parameters", &*world.network.context.scope.encode(known)?);
        world.network.send(id, opened);
        Ok(())
    }

    fn on_record(&mut self, id: StreamId, record: &Item, world: &mut World<'_>) -> Result<(), String> {
        let Some((append, mut records)) = self.append.take() else { return self.store(record, 0) };
        records.push(record.clone());
        if (records.len() as u64) < append.number("count")? {
            self.append = Some((append, records));
            return Ok(());
        }
        let (sequence, condition) = (append.number("sequence")?, append.number("condition")?);
        ensure!(sequence == records[0].number("offset")?, "APPEND does not fit its batch (NC-APP-005)");
        if condition != NONE && sequence >= self.next_sequence() {
            if condition < self.end {
                self.sync(id, world);
                self.conflicts.push(self.end);
                world.network.send(id, Item::new("APPEND_REPLY").with("next", self.end));
                return Ok(());
            }
            self.end = condition.min(CONDITION_STEP * self.given.len() as u64);
        }
        records.iter().try_for_each(|record| self.store(record, records.len()))?;
        self.sync(id, world);
        Ok(())
    }

    fn store(&mut self, record: &Item, append_size: usize) -> Result<(), String> {
        let (sequence, mut offset) = (record.number("offset")?, NONE);
        if sequence >= self.next_sequence() {
            // After a restore, a client may go on behind the hole if it reports the loss (NC-MIN-004).
            if self.mishap != Some(Mishap::Restored) {
                ensure_next(&self.given, self.stored.len(), &text(record, "payload")?)?;
            }
            (offset, self.end) = (self.end, self.end + 1);
            self.stored.push(Stored { producer: self.producer.clone(), sequence, offset, append_size });
        }
        self.unacknowledged.iter_mut().for_each(|records| records.push((sequence, offset)));
        Ok(())
    }

    fn sync(&mut self, id: StreamId, world: &mut World<'_>) {
        self.durable = self.stored.len();
        self.acknowledge(id, WRITTEN, world);
        self.acknowledge(id, DURABLE, world);
    }

    fn acknowledge(&mut self, id: StreamId, level: u64, world: &mut World<'_>) {
        let records = mem::take(&mut self.unacknowledged[usize::from(level == DURABLE)]);
        if level == WRITTEN && self.durability == SYNC {
            return;
        }
        self.acknowledged = self.acknowledged.max(self.stored.len());
        let runs = records.chunk_by(|(_, offset), (_, next)| offset.saturating_add(1) == *next);
        let most = world.random.usize(1..12);
        for run in runs.flat_map(|run| run.chunks(most)) {
            let ((sequence, offset), count) = (run[0], run.len() as u64);
            let ack = Item::new("PUBLISH_ACK").with("level", level).with("epoch", self.epoch);
            world
                .network
                .send(id, ack.with("sequence", sequence).with("count", count).with("offset", offset));
        }
    }
}

impl Model for Publishing {
    fn arguments(&self) -> Vec<&'static str> {
        vec![CHANNEL]
    }

    fn feed(&mut self, world: &mut World<'_>) {
        self.end += world.random.u64(..2);
        for payload in world.payloads(if self.has_commands { 3 } else { 8 }) {
            world.lines.push(if self.has_commands { format!("send {payload}") } else { payload.clone() });
            self.given.push(payload);
        }
        if self.has_commands && world.one_in(4) {
            world.lines.push("flush".into());
            self.reports.push_back(Report::Flushed { end: self.given.len() });
        } else if self.has_commands && !world.one_in(4) {
            self.feed_append(world);
        }
    }

    fn flood(&mut self, world: &mut World<'_>) -> bool {
        if !self.has_commands {
            world.lines = world.bulk(10 << 20);
            self.given.extend(world.lines.clone());
        }
        !self.has_commands
    }

    fn restart(&mut self, world: &mut World<'_>) {
        if world.one_in(2) && (world.options.strict || self.durability == SYNC) {
            self.roll_back(world.random.usize(self.durable..=self.stored.len()), world);
        }
    }

    fn finish(&mut self, world: &mut World<'_>) {
        self.feed(world);
        if world.network.has_stream() {
            return;
        }
        self.mishap = Some(match world.random.u8(..5) {
            0 | 1 => {
                self.known_from = self.stored.last().map_or(0, |record| record.offset + 1);
                Mishap::Forgotten
            }
            2 => Mishap::Sealed,
            3 if !self.has_commands => {
                self.roll_back(world.random.usize(..=self.stored.len()), world);
                Mishap::Restored
            }
            _ => return,
        });
        self.mishap.inspect(|mishap| world.network.note(format!("the last fault is: {mishap:?}")));
    }

    fn on_item(&mut self, id: StreamId, item: &Item, world: &mut World<'_>) -> Result<bool, String> {
        match item.name {
            "PUBLISH_OPEN" if Some(id) > self.stream => self.open(id, item, world)?,
            _ if Some(id) != self.stream => return Ok(false),
            "RECORD" if self.mishap == Some(Mishap::Sealed) => world.network.refuse(id, "SEALED")?,
            "RECORD" => self.on_record(id, item, world)?,
            "APPEND" => self.append = Some((item.clone(), Vec::new())),
            "PUBLISH_NOTE" => {
                self.sync(id, world);
                self.note = item.bytes("note")?.to_vec();
            }
            "PUBLISH_CLOSE" => {
                self.sync(id, world);
                world.network.send(id, Item::new("END").with("why", 2));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn advance(&mut self, world: &mut World<'_>) -> Result<(), String> {
        if let Some(id) = self.stream {
            self.acknowledge(id, WRITTEN, world);
            if !world.is_slow {
                self.sync(id, world);
            }
            world.grant(id);
        }
        Ok(())
    }

    fn on_line(&mut self, words: &[&str]) -> Result<(), String> {
        match (self.reports.pop_front(), words) {
            (Some(Report::Flushed { end }), ["flushed"]) => {
                let last = shown(&self.given[end - 1]);
                ensure!(
                    end <= self.acknowledged,
                    "lost: {last} was reported as flushed, but is not safe yet"
                );
            }
            (Some(Report::Conflict), ["conflict", next]) => {
                let was_sent = self.conflicts.contains(&number(next)?);
                ensure!(was_sent, "wrong: the server has reported no conflict at offset {next}");
            }
            (Some(Report::Conflict), ["appended", _]) => {
                return Err("lost: an append whose condition fails was reported as stored".into());
            }
            (Some(Report::Appended { records, condition }), ["appended", reported]) => {
                let first = shown(&self.given[records.start]);
                ensure!(
                    records.end <= self.durable,
                    "lost: {first} was reported as appended, but is not stored"
                );
                let Stored { offset, append_size, .. } = self.stored[records.start];
                ensure!(append_size == records.len(), "wrong: the append of {first} was not atomic");
                let reported = (*reported != "none").then(|| number(reported)).transpose()?;
                for expected in [condition, reported].into_iter().flatten() {
                    ensure!(offset == expected, "wrong: {first} is at offset {offset} instead of {expected}");
                }
            }
            _ => return Err(unexpected(words)),
        }
        Ok(())
    }

    fn missing(&self) -> Option<String> {
        let (stored, given, reports) = (self.stored.len(), self.given.len(), self.reports.len());
        match self.given.get(stored) {
            Some(_) if self.mishap == Some(Mishap::Restored) => {
                Some(format!("{} records that a restore has removed", given - stored))
            }
            Some(first) => Some(format!("{} records from {} on", given - stored, shown(first))),
            None => (reports > 0).then(|| format!("the outcomes of {reports} commands")),
        }
    }

    fn may_fail(&self) -> bool {
        self.mishap.is_some()
    }
}
