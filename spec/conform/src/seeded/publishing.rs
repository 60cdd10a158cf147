//! The server for `publish` and `append`. The channel has to get the input once and in order.

use std::collections::VecDeque;
use std::mem;
use std::ops::Range;
use std::time::{Duration, Instant};

use super::crossing::Fault;
use super::model::{CHANNEL, Model, World, ensure_next, number, shown, text, unexpected};
use super::network::StreamId;
use super::tags::Tags;
use super::told::Told;
use crate::value::{Item, NONE};

const SYNC: u64 = 0;
const WRITTEN: u64 = 1;
const DURABLE: u64 = 2;
/// Conditions that have to hold are this far apart. Other writers fill the channel up to them.
const CONDITION_STEP: u64 = 1000;
/// Written records wait this long for the sync that a flush needs, so that a client which does not wait has time to show that.
const SYNC_TIME: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct Publishing {
    has_commands: bool,
    flushes_durably: bool,
    durability: u64,
    /// Since when a flush has waited for a sync.
    flush_waits_since: Option<Instant>,
    /// The payloads that have to be stored, which excludes appends whose condition fails.
    given: Vec<String>,
    reports: VecDeque<Report>,
    stored: Vec<Stored>,
    /// The number of stored records that survive a power failure.
    durable: usize,
    /// The most and the least that the client can know.
    delivered: Told,
    confirmed: Told,
    /// The channel's next offset, which other writers raise too.
    end: u64,
    epoch: u64,
    known_from: u64,
    note: Vec<u8>,
    conflicts: Vec<u64>,
    /// The fault that the client may be unable to survive.
    mishap: Option<Mishap>,
    /// The server has shown the client a reason to end with an error.
    may_fail: bool,
    has_ended_input: bool,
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
    ends_batch: bool,
}

/// A line that the driver owes. The numbers are indices of given payloads.
enum Report {
    Appended { records: Range<usize>, condition: Option<u64> },
    Conflict,
    Flushed { end: usize },
}

#[derive(Clone, Copy, PartialEq)]
enum Mishap {
    Forgotten,
    Sealed,
    /// The channel was created again after the client may have learnt of it. With `is_known`, it has.
    NewLog {
        is_known: bool,
    },
    /// Records are gone that the client may have dropped. With `is_owed`, it has to notice that.
    Loss {
        is_owed: bool,
    },
}

impl Publishing {
    pub(super) fn boxed(verb: &'static str, world: &mut World<'_>) -> Box<dyn Model> {
        let (has_commands, durability) = (verb == "append", world.random.u64(..3));
        let known_from = world.random.u64(..3);
        Box::new(Publishing {
            has_commands,
            flushes_durably: world.flushes_durably,
            durability,
            known_from,
            end: 2,
            epoch: 1,
            ..Publishing::default()
        })
    }

    fn give(&mut self, payload: String, world: &mut World<'_>) {
        let mut words = vec![if self.has_commands { format!("send {payload}") } else { payload.clone() }];
        if world.shows_tags {
            words.extend(Tags::of(&payload).words());
        }
        world.lines.push(words.join(" "));
        self.given.push(payload);
    }

    /// The number of records that the client need not keep any more (NC-MIN-005).
    fn droppable(&self, world: &World<'_>) -> usize {
        let keeps_written = world.options.strict && !self.has_ended_input;
        (if keeps_written { self.delivered.durable } else { self.delivered.written }) as usize
    }

    /// Returns true if the next PUBLISH_OPENED leaves a correct client unable to go on.
    fn is_hopeless(&self) -> bool {
        match self.mishap {
            Some(Mishap::Forgotten) => {
                let awaits_conflict = self.reports.iter().any(|report| matches!(report, Report::Conflict));
                let has_doubts = self.delivered.has_opened
                    && (awaits_conflict || self.confirmed.durable < self.given.len() as u64);
                // A client that keeps whole batches cannot send only the rest of one (NC-PUB-057).
                let splits_batch = self.stored.last().is_some_and(|record| !record.ends_batch);
                has_doubts
                    && self.next_sequence() == 0
                    && (self.known_from > self.confirmed.floor || splits_batch)
            }
            Some(Mishap::NewLog { .. } | Mishap::Loss { .. }) => true,
            Some(Mishap::Sealed) | None => false,
        }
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
        self.may_fail |= self.is_hopeless();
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
        let Some((append, mut records)) = self.append.take() else { return self.store(record, 0, world) };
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
        records.iter().try_for_each(|record| self.store(record, records.len(), world))?;
        self.sync(id, world);
        Ok(())
    }

    fn store(&mut self, record: &Item, append_size: usize, world: &World<'_>) -> Result<(), String> {
        let (sequence, mut offset) = (record.number("offset")?, NONE);
        if sequence >= self.next_sequence() {
            let payload = text(record, "payload")?;
            // A client may go on behind the hole if it reports the loss (NC-PUB-056).
            if !matches!(self.mishap, Some(Mishap::Loss { .. })) {
                ensure_next(&self.given, self.stored.len(), &payload)?;
            }
            if world.shows_tags {
                Tags::check(&payload, record)?;
            }
            (offset, self.end) = (self.end, self.end + 1);
            let (producer, ends_batch) = (self.producer.clone(), record.number("remaining")? == 0);
            self.stored.push(Stored { producer, sequence, offset, append_size, ends_batch });
        }
        self.unacknowledged.iter_mut().for_each(|records| records.push((sequence, offset)));
        Ok(())
    }

    /// Returns true while a flush that has only its written records is to go on waiting.
    fn delays_sync(&mut self) -> bool {
        let is_written = |end: &usize| self.durable < *end && *end <= self.stored.len();
        let waits = matches!(self.reports.front(), Some(Report::Flushed { end }) if is_written(end));
        if !waits || !self.flushes_durably || self.durability == SYNC {
            self.flush_waits_since = None;
            return false;
        }
        self.flush_waits_since.get_or_insert_with(Instant::now).elapsed() < SYNC_TIME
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
            self.give(payload, world);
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
            world.bulk(10 << 20).into_iter().for_each(|payload| self.give(payload, world));
        }
        !self.has_commands
    }

    fn prepare(&mut self, _: &str, world: &mut World<'_>) {
        self.end += world.random.u64(..40);
    }

    fn suffer(&mut self, fault: Fault, world: &mut World<'_>) {
        let (stored, droppable) = (self.stored.len(), self.droppable(world));
        match fault {
            Fault::Rollback => {
                let safe = self.durable.max(droppable).min(stored);
                self.roll_back(world.random.usize(safe..=stored), world);
            }
            Fault::Restore => {
                let kept = if world.one_in(3) { 0 } else { world.random.usize(..stored.max(1)) };
                self.roll_back(kept, world);
                let is_owed = !self.has_ended_input || droppable < self.given.len();
                self.mishap = (kept < droppable).then_some(Mishap::Loss { is_owed });
            }
            Fault::NewLog => {
                world.network.context.scope.set("log", &world.random.u128(1..).to_le_bytes()[..]);
                let is_known = self.confirmed.has_opened || stored > 0;
                self.mishap = self.delivered.has_opened.then_some(Mishap::NewLog { is_known });
                self.stored.iter_mut().for_each(|record| record.producer.clear());
            }
            Fault::Forgotten => {
                // The records of the producers that took its place may have come before the client's last stream, or after it.
                let after_last = self.stored.last().map_or(1, |record| record.offset + 1);
                let others = if world.one_in(2) { 0 } else { world.random.u64(1..40) };
                self.known_from = after_last.max(self.known_from) + others;
                self.end = self.end.max(self.known_from) + world.random.u64(..40);
                self.mishap = Some(Mishap::Forgotten);
            }
            Fault::Seal => self.mishap = Some(Mishap::Sealed),
            Fault::Cut | Fault::Retention => {}
        }
    }

    fn finish(&mut self, world: &mut World<'_>) {
        self.feed(world);
        self.has_ended_input = true;
    }

    fn on_delivered(&mut self, frame: &Item) -> Result<(), String> {
        self.delivered.add(frame)
    }

    fn on_confirmed(&mut self, frame: &Item) -> Result<(), String> {
        self.confirmed.add(frame)
    }

    fn on_item(&mut self, id: StreamId, item: &Item, world: &mut World<'_>) -> Result<bool, String> {
        match item.name {
            "PUBLISH_OPEN" if Some(id) > self.stream => self.open(id, item, world)?,
            _ if Some(id) != self.stream => return Ok(false),
            "RECORD" if self.mishap == Some(Mishap::Sealed) => {
                self.may_fail = true;
                world.network.refuse(id, "SEALED")?;
            }
            "RECORD" if self.mishap == Some(Mishap::NewLog { is_known: true }) => {
                return Err(
                    "wrong: the publisher went on in another log without an error (NC-PUB-058)".into()
                );
            }
            "RECORD" => self.on_record(id, item, world)?,
            "APPEND" => self.append = Some((item.clone(), Vec::new())),
            "PUBLISH_NOTE" => {
                self.sync(id, world);
                self.note = item.bytes("note")?.to_vec();
            }
            "PUBLISH_CLOSE" => {
                if let Some(Mishap::Loss { is_owed }) = &mut self.mishap {
                    *is_owed = true;
                }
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
            if !world.is_slow && !self.delays_sync() {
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
                    end as u64 <= self.delivered.written,
                    "lost: {last} was reported as flushed, but is not safe yet"
                );
                ensure!(
                    end as u64 <= self.delivered.durable || !self.flushes_durably,
                    "lost: {last} was reported as durable, but is only written (NC-PUB-059)"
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
            Some(_) if self.mishap == Some(Mishap::Loss { is_owed: false }) => None,
            Some(_) if self.mishap == Some(Mishap::Loss { is_owed: true }) => {
                Some(format!("{} records that a restore has removed", given - stored))
            }
            Some(first) => Some(format!("{} records from {} on", given - stored, shown(first))),
            None => (reports > 0).then(|| format!("the outcomes of {reports} commands")),
        }
    }

    fn may_fail(&self) -> bool {
        self.may_fail
    }
}
