//! One stream: credit and positions in both directions, and the records or messages in the peer's ranges.
//!
//! Cases see records, messages and the acknowledgement of each record, since a peer may cut and group them as it likes.

use std::collections::HashMap;

use crate::decode::{self, Batch, SPARSE};
use crate::value::{Item, NONE};

pub(crate) const MAX_RANGE: usize = 65_536;

/// The stream's bytes in one direction.
#[derive(Default)]
struct Direction {
    credit: u64,
    total: u64,
    /// Differs from `total` after SEEKED.
    at: u64,
    /// Incoming: the beginning of a batch or message. Outgoing: bytes that wait for credit.
    buffer: Vec<u8>,
}

pub(crate) struct Stream {
    /// The frame that opened the stream.
    pub(crate) opening: Item,
    /// The kit has asked for something that a minimal node may leave out.
    pub(crate) is_optional: bool,
    /// The kit has sent END or ERROR.
    pub(crate) is_over: bool,
    incoming: Direction,
    outgoing: Direction,
    seed: Vec<u8>,
    /// The offset that the first batch has to contain.
    start: u64,
    /// The end of the previous batch.
    next: Option<u64>,
    acknowledgements: u64,
    /// The kit's jobs by number, since a worker may return them.
    jobs: HashMap<u64, Vec<u8>>,
}

impl Stream {
    pub(crate) fn new(opening: &Item) -> Stream {
        let is_plain =
            opening.name == "OPEN" && ["kind", "flags"].map(|field| opening.number(field)) == [Ok(0), Ok(0)];
        Stream {
            opening: opening.clone(),
            is_optional: !is_plain,
            is_over: false,
            incoming: Direction::default(),
            outgoing: Direction::default(),
            seed: opening.bytes("producer").unwrap_or_default().to_vec(),
            start: 0,
            next: None,
            acknowledgements: 0,
            jobs: HashMap::new(),
        }
    }

    pub(crate) fn has_filter(&self) -> bool {
        self.opening.bytes("filter").is_ok_and(|filter| !filter.is_empty())
    }

    fn is_publishing(&self) -> bool {
        self.opening.name == "PUBLISH_OPEN"
    }

    pub(crate) fn queue(&mut self, mut bytes: &[u8]) {
        self.outgoing.buffer.extend(bytes);
        while let Ok(Some((message, size))) = decode::message(bytes) {
            if let ("Job", Ok(number)) = (message.name, message.number("number")) {
                self.jobs.insert(number, bytes[..size].to_vec());
            }
            bytes = &bytes[size..];
        }
    }

    pub(crate) fn queue_job_again(&mut self, number: u64) {
        self.outgoing.buffer.extend(self.jobs.get(&number).into_iter().flatten());
    }

    pub(crate) fn is_flushed(&self) -> bool {
        self.outgoing.buffer.is_empty()
    }

    /// Takes a frame with as many queued bytes as the credit allows, up to `most`.
    pub(crate) fn next_range(&mut self, most: usize) -> Option<Item> {
        let frame = Item::new(if self.is_publishing() { "PUBLISH" } else { "DATA" });
        let Direction { credit, total, at, buffer } = &mut self.outgoing;
        let size = credit.saturating_sub(*total).min(buffer.len().min(most) as u64) as usize;
        (size > 0 && !self.is_over)
            .then(|| frame.with("at", *at).with("range", buffer.drain(..size).as_slice()))
    }

    /// Returns the total that gives the peer `window` bytes of credit, once it has less than half of that.
    pub(crate) fn next_credit(&self, window: u64) -> Option<u64> {
        let Direction { credit, total, .. } = self.incoming;
        (credit < total + window / 2).then_some(total + window)
    }

    pub(crate) fn on_sent(&mut self, frame: &Item) {
        self.incoming.raise_credit(frame);
        self.outgoing.advance(frame.bytes("range").unwrap_or_default());
        self.is_optional |= frame.name == "SEEK";
        self.is_over |= matches!(frame.name, "END" | "ERROR");
        if frame.name == "APPEND_REPLY" {
            self.next = None; // the peer uses the sequence numbers again (NC-APP-031)
        }
    }

    /// Checks a frame of the peer, and returns the items that a case sees for it.
    pub(crate) fn on_received(&mut self, frame: Item) -> Result<Vec<Item>, String> {
        self.outgoing.raise_credit(&frame);
        match frame.name {
            "DATA" | "PUBLISH" => return self.on_range(&frame),
            "PUBLISH_ACK" => return self.on_acknowledgement(&frame),
            "OPENED" | "SEEKED" => {
                self.seed = frame.bytes("log")?.to_vec();
                (self.start, self.next) = (frame.number("start")?, None);
                (self.incoming.at, self.incoming.buffer) = (0, Vec::new());
            }
            "GAP" => (self.start, self.next) = (frame.number("to")?, None),
            "TRUNCATED" => (self.start, self.next) = (frame.number("end")?, None),
            _ => {}
        }
        Ok(vec![frame])
    }

    fn on_acknowledgement(&mut self, frame: &Item) -> Result<Vec<Item>, String> {
        let (level, count) = (frame.number("level")?, frame.number("count")?);
        let (sequence, offset) = (frame.number("sequence")?, frame.number("offset")?);
        ensure!(count > 0 && count <= NONE - sequence, "PUBLISH_ACK has the count {count} (NC-PUB-022)");
        self.acknowledgements = self.acknowledgements.saturating_add(count);
        // A record has at least eight bytes, and is acknowledged on at most two levels.
        let most = self.outgoing.total / 4;
        ensure!(self.acknowledgements <= most, "more records are acknowledged than were sent (NC-PUB-018)");
        let of_record = |index| {
            let ack = Item::new("ACK").with("level", level).with("sequence", sequence + index);
            ack.with("offset", offset.saturating_add(index))
        };
        Ok((0..count).map(of_record).collect())
    }

    fn on_range(&mut self, frame: &Item) -> Result<Vec<Item>, String> {
        let (name, at, range) = (frame.name, frame.number("at")?, frame.bytes("range")?);
        ensure!((name == "PUBLISH") == self.is_publishing(), "{name} is on the wrong stream (NC-FRM-019)");
        ensure!((1..=MAX_RANGE).contains(&range.len()), "a range has {} bytes (NC-FRM-018)", range.len());
        let statement = if self.is_publishing() { "NC-PUB-009" } else { "NC-STR-015" };
        ensure!(at == self.incoming.at, "{name} is at {at} instead of {} ({statement})", self.incoming.at);
        self.incoming.advance(range);
        let Direction { credit, total, .. } = self.incoming;
        ensure!(total <= credit, "{total} bytes exceed the credit of {credit} (NC-FLW-004)");
        self.incoming.buffer.extend(range);

        let mut items = Vec::new();
        if matches!(self.opening.name, "WORK" | "CALL") {
            while let Some((message, size)) = decode::message(&self.incoming.buffer)? {
                self.incoming.buffer.drain(..size);
                items.push(message);
            }
        } else {
            while let Some((batch, size)) = decode::batch(&self.incoming.buffer, &self.seed)? {
                self.incoming.buffer.drain(..size);
                items.extend(self.on_batch(batch)?);
            }
        }
        Ok(items)
    }

    fn on_batch(&mut self, Batch { header, mut records }: Batch) -> Result<Vec<Item>, String> {
        let field = |name| header.number(name);
        let (base, end) = (field("base")?, field("base")? + field("span")?);
        let previous_end = self.next.replace(end);
        let follows = previous_end.is_none_or(|previous_end| previous_end == base);
        if self.is_publishing() {
            ensure!(follows, "the batch at {base} does not follow the previous one (NC-PUB-011)");
            ensure!(field("attributes")? == 0, "a published batch has attributes (NC-PUB-006)");
            for name in ["epoch", "durable", "previous"] {
                ensure!(field(name)? == 0, "{name} of a published batch is not zero (NC-PUB-007)");
            }
        } else {
            ensure!(follows, "the batch at {base} does not follow the previous one (NC-STR-017)");
            let has_start = previous_end.is_some() || (base..end).contains(&self.start);
            ensure!(has_start, "the first batch lacks offset {} (NC-STR-016)", self.start);
            ensure!(
                self.has_filter() || field("attributes")? & SPARSE == 0,
                "a batch is sparse (NC-FLT-032)"
            );
            records.retain(|record| record.number("offset").is_ok_and(|offset| offset >= self.start));
        }
        Ok(records)
    }
}

impl Direction {
    fn raise_credit(&mut self, frame: &Item) {
        let field = if frame.name == "CREDIT" { "total" } else { "credit" };
        self.credit = self.credit.max(frame.number(field).unwrap_or(0));
    }

    fn advance(&mut self, range: &[u8]) {
        self.total += range.len() as u64;
        self.at += range.len() as u64;
    }
}
