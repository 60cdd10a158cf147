//! A channel that a client receives: its records, epochs and cursor (09-position).

use fastrand::Rng;

use super::tags::Tags;
use crate::scope::Scope;
use crate::value::Item;

#[derive(Default)]
pub(super) struct Log {
    pub(super) name: String,
    pub(super) id: [u8; 16],
    /// The offset before which retention has removed the records.
    pub(super) first: u64,
    /// The offset before which the records are older than any time that a client asks for. No rollback takes them.
    pub(super) first_recent: u64,
    pub(super) is_sealed: bool,
    pub(super) is_deleted: bool,
    /// The epoch and offset of the client's cursor.
    pub(super) cursor: Option<(u64, u64)>,
    records: Vec<Record>,
    /// The offsets and payloads of the records that were rolled back.
    rolled_back: Vec<(u64, String)>,
    /// The offset at which each earlier epoch ends, from epoch 0 on.
    epoch_ends: Vec<u64>,
}

struct Record {
    payload: String,
    epoch: u64,
    /// The first offset of its batch.
    base: u64,
}

impl Log {
    pub(super) fn new(name: String, random: &mut Rng) -> Log {
        Log { name, id: random.u128(1..).to_le_bytes(), epoch_ends: vec![0], ..Log::default() }
    }

    pub(super) fn end(&self) -> u64 {
        self.records.len() as u64
    }

    pub(super) fn epoch(&self) -> u64 {
        self.epoch_ends.len() as u64
    }

    pub(super) fn epoch_before(&self, offset: u64) -> u64 {
        self.records[..offset as usize].last().map_or(0, |record| record.epoch)
    }

    pub(super) fn has(&self, offset: u64, payload: &str) -> bool {
        self.records.get(offset as usize).is_some_and(|record| record.payload == payload)
    }

    pub(super) fn has_had(&self, offset: u64, payload: &str) -> bool {
        self.has(offset, payload) || self.rolled_back.iter().any(|(at, old)| *at == offset && old == payload)
    }

    pub(super) fn append(&mut self, payloads: Vec<String>) {
        let (epoch, base) = (self.epoch(), self.end());
        self.records.extend(payloads.into_iter().map(|payload| Record { payload, epoch, base }));
    }

    /// Loses the seal and some batches, also of earlier epochs, and begins the next epoch.
    pub(super) fn roll_back(&mut self, random: &mut Rng) {
        let last = &self.records[self.records.len().saturating_sub(random.usize(..12))..];
        let kept = self.first.max(self.first_recent);
        let end = last.iter().map(|record| record.base).find(|base| *base >= kept).unwrap_or(self.end());
        self.epoch_ends.iter_mut().for_each(|epoch_end| *epoch_end = end.min(*epoch_end));
        self.rolled_back.extend((end..).zip(self.records.drain(end as usize..).map(|record| record.payload)));
        self.epoch_ends.push(end);
        self.is_sealed = false;
    }

    /// Returns the offset that OPEN or CURSOR_TAKE asks for, and the one to continue at. An error is a code of ERROR.
    pub(super) fn resolve(&self, request: &Item) -> Result<(u64, u64), &'static str> {
        let [kind, value, epoch] = ["kind", "value", "epoch"].map(|field| request.number(field).unwrap_or(0));
        match kind {
            0 => Ok((self.first, self.first)),
            1 => Ok((self.end(), self.end())),
            2 if value > self.end() => Err("OFFSET_BEYOND_END"),
            2 => Ok((value, value)),
            3 | 4 => Ok((self.first_recent, self.first_recent)),
            6 if request.bytes("log") != Ok(&self.id) => Err("OTHER_LOG"),
            6 => Ok((value, value.min(*self.epoch_ends.get(epoch as usize).unwrap_or(&self.end())))),
            _ => Err("UNSUPPORTED"),
        }
    }

    /// Returns the batch that contains this offset, and the offset after it.
    pub(super) fn batch(&self, offset: u64, scope: &Scope) -> Result<(Vec<u8>, u64), String> {
        let Record { base, epoch, .. } = self.records[offset as usize];
        let records = self.records[base as usize..].iter().take_while(|record| record.base == base);
        let has_producer = base % 2;
        let (mut body, mut count) = (vec![0x77; 24 * has_producer as usize], 0);
        for record in records {
            body.extend(scope.record(Tags::item("RECORD", &record.payload).with("delta", count))?);
            count += 1;
        }
        let header = Item::new("BATCH").with("seed", &self.id[..]).with("base", base).with("epoch", epoch);
        let header = header.with("attributes", has_producer).with("count", count).with("body", &*body);
        Ok((scope.batch(header, &[])?, base + count))
    }
}
