//! Answers lookups and filters for one key: finds the places of the records, and reads them.

use std::sync::Arc;

use netchan_proto::batch::{Batch, HEADER_LEN, Records};
use netchan_proto::filter::apply::Skip;
use netchan_proto::limits::LOOKUP_PAGE;
use netchan_proto::wire::{FoundRecord, Lookup, LookupReply, Select};
use netchan_proto::{Epoch, Offset};

use super::build::check_codec;
use super::reader::Reader;
use super::run::Run;
use super::search::{Search, Stop, View};
use super::table::{Key, Place};
use crate::LogError;
use crate::log::handle::Log;
use crate::log::results::Batches;
use crate::sync::locked;

/// Batches that end within so many bytes are read together.
const NEAR: u64 = 64 << 10;
/// The most batches that a lookup reads without blocking.
const MAX_AT_ONCE: usize = 16;

impl Log {
    /// Returns a page of the records that `asked` selects, whatever channel it names. `None` means that the index is still being built,
    /// or has changed meanwhile: call again. Blocks on the disk, and in safe mode until the bucket has confirmed the owner.
    ///
    /// # Errors
    /// [`LogError::NoIndex`]; [`LogError::TooManyKeys`]; [`LogError::Damaged`] if damaged records may belong to the answer,
    /// also after a repair;
    /// [`LogError::NotOwner`].
    pub fn lookup(&self, asked: &Lookup) -> Result<Option<LookupReply>, LogError> {
        if self.0.env.tracker.as_ref().is_some_and(|tracker| !tracker.wait_until_sole_owner()) {
            return Err(LogError::NotOwner);
        }
        match Search::new(&self.0, true).answer(asked) {
            Ok(reply) => Ok(Some(reply)),
            Err(Stop::Later) => Ok(None),
            Err(Stop::Failed(error)) => Err(error),
        }
    }

    /// As [`lookup`](Self::lookup), if that is quick and does not block. `None` says nothing about the records.
    #[must_use]
    pub fn try_lookup(&self, asked: &Lookup) -> Option<LookupReply> {
        if self.0.env.tracker.as_ref().is_some_and(|tracker| !tracker.is_sole_owner()) {
            return None;
        }
        Search::new(&self.0, false).answer(asked).ok()
    }

    /// As [`read`](Self::read), but empty sparse batches stand for all batches without this key. Returns up to about `max` bytes. `None`
    /// if the index cannot help, so that the caller has to read the next batches. Blocks on the disk.
    #[must_use]
    pub fn read_key(&self, key: &[u8], from: Offset, max: usize) -> Option<Batches> {
        if !self.0.keys.is_on() {
            return None;
        }
        let search = Search::new(&self.0, true);
        let view = search.view().ok().filter(|view| view.first <= from)?;
        let mut read = KeyBatches { search: &search, bytes: Vec::new(), first: from, next: from };
        // Whatever has stopped it, an ordinary read meets that too, and reports it.
        let _ = read.fill(&view, &Key::new(self.id(), key), max);
        let KeyBatches { bytes, first, next, .. } = read;
        (next > from).then(|| Batches { bytes: bytes.into(), first, next })
    }
}

impl Search<'_> {
    fn answer(&self, asked: &Lookup) -> Result<LookupReply, Stop> {
        let mut view = self.view()?;
        let after = asked.after.filter(|(position, next)| {
            *next >= view.first
                && position.offset <= view.end.offset
                && locked(&self.log.state).has(self.log.id, position)
        });
        let from = after.map_or(view.first, |(_, next)| next);
        view.end = after.map_or(view.end, |(position, _)| position);
        let mut reply = LookupReply::new(view.end);
        reply.is_first = after.is_none();
        reply.partition = self.log.name.partition();
        reply.content = self.log.content.get().cloned();
        let mut page = Page { places: Places::new(self, &view), reply, bytes: 0 };
        match &asked.select {
            Select::Newest(key) => {
                let newest = self.newest(&view, &[Key::new(self.log.id, key)], from)?;
                page.add(newest[0].as_slice())?;
            }
            Select::History(key) => {
                let key = Key::new(self.log.id, key);
                for run in view.runs_from(from) {
                    page.add(&self.places(&view, run, &key, from)?)?;
                    if page.reply.next.is_some() {
                        break;
                    }
                }
            }
            _ => {
                self.block()?;
                let places = self.each_key(&view)?;
                page.add(&places[places.partition_point(|place| place.offset < from)..])?;
            }
        }
        Ok(page.reply)
    }
}

/// A reply that is being filled.
struct Page<'a> {
    places: Places<'a>,
    reply: LookupReply,
    bytes: usize,
}

impl Page<'_> {
    /// Adds records until the page is full.
    fn add(&mut self, places: &[Place]) -> Result<(), Stop> {
        for at in 0..places.len() {
            let found = self.places.record(&places[at..])?;
            self.bytes += found.byte_len();
            if self.bytes > LOOKUP_PAGE && !self.reply.records.is_empty() {
                self.reply.next = Some(found.record.offset);
                break;
            }
            self.reply.records.push(found);
        }
        Ok(())
    }
}

/// Reads batches and records at their places, in order.
struct Places<'a> {
    search: &'a Search<'a>,
    view: &'a View,
    /// The run that was read last, and its segment.
    segment: Option<(&'a Arc<Run>, Reader)>,
    open: Option<OpenBatch>,
    batches: usize,
}

/// The batch that was read last.
struct OpenBatch {
    /// Those after the one that was returned.
    records: Records,
    end: Offset,
    epoch: Epoch,
}

impl<'a> Places<'a> {
    fn new(search: &'a Search<'a>, view: &'a View) -> Places<'a> {
        Places { search, view, segment: None, open: None, batches: 0 }
    }

    fn run(&self, place: Place) -> Result<&'a Arc<Run>, Stop> {
        self.view.runs_from(place.offset).first().ok_or(Stop::Later)
    }

    /// Reads `len` bytes at the first of these places, and the near ones with it.
    fn bytes(&mut self, places: &[Place], len: usize) -> Result<bytes::Bytes, Stop> {
        let run = self.run(places[0])?;
        let pos = places[0].pos;
        let reader = match self.segment.take() {
            Some((known, reader)) if Arc::ptr_eq(known, run) => reader,
            _ => self.search.segment(run)?,
        };
        let ends = places.iter().map(|place| (place.pos + place.len as u64).wrapping_sub(pos));
        let ahead = ends.take_while(|end| *end <= NEAR).last().unwrap_or(0);
        let (_, reader) = self.segment.insert((run, reader));
        reader.get(pos, len, ahead as usize).map_err(|error| self.search.failed(run, error))
    }

    /// The batch at the first of these places.
    fn batch(&mut self, places: &[Place]) -> Result<Batch, Stop> {
        self.batches += 1;
        if self.batches > MAX_AT_ONCE {
            self.search.block()?;
        }
        let place = places[0];
        let bytes = self.bytes(places, place.len)?;
        let has_record = |batch: &Batch| {
            (batch.header().base_offset..batch.header().next_offset()).contains(&place.offset)
        };
        Batch::verify(bytes, &self.search.log.id.0).ok().filter(has_record).ok_or_else(|| self.damaged(place))
    }

    /// A copy of the record at the first of these places, since a slice would keep its whole batch in memory.
    fn record(&mut self, places: &[Place]) -> Result<FoundRecord, Stop> {
        let place = places[0];
        let mut open = match self.open.take() {
            Some(open) if place.offset < open.end => open,
            _ => {
                let batch = self.batch(places)?;
                OpenBatch {
                    records: batch.records(),
                    end: batch.header().next_offset(),
                    epoch: batch.header().epoch,
                }
            }
        };
        while open.records.next_if(|offset, _| offset < place.offset).is_some() {}
        let record = match open.records.next() {
            Some(Ok(record)) if record.offset == place.offset && record.key().is_some() => record.detach(),
            Some(Err(error)) => match check_codec(error) {
                Ok(()) => return Err(self.damaged(place)),
                Err(error) => return Err(self.search.failed(self.run(place)?, error)),
            },
            _ => return Err(self.damaged(place)),
        };
        let found = FoundRecord::new(record, open.epoch);
        self.open = Some(open);
        Ok(found)
    }

    fn damaged(&self, place: Place) -> Stop {
        let path = self.run(place).map(|run| run.segment.path.clone()).unwrap_or_default();
        LogError::Damaged { log: self.search.log.id, path, from: place.offset, to: place.offset.plus(1) }
            .into()
    }
}

/// The result of [`Log::read_key`] so far.
struct KeyBatches<'a> {
    search: &'a Search<'a>,
    bytes: Vec<u8>,
    first: Offset,
    next: Offset,
}

impl KeyBatches<'_> {
    fn fill(&mut self, view: &View, key: &Key<'_>, max: usize) -> Result<(), Stop> {
        let mut reader = Places::new(self.search, view);
        for run in view.runs_from(self.next) {
            // The receiver has to be told of each gap, whatever keys it had.
            let places = self.search.places(view, run, key, self.next);
            let (Ok(places), None) = (places, view.hole(run, self.next)) else {
                return self.skip_to(run.first.offset);
            };
            for at in 0..places.len() {
                let place = places[at];
                if place.offset < self.next {
                    continue; // it is in the batch before
                }
                if self.bytes.len() + place.len > max {
                    let header = self.search.header(&reader.bytes(&[Place { len: 0, ..place }], HEADER_LEN)?);
                    return header.map_or(Ok(()), |header| self.skip_to(header.base_offset));
                }
                let batch = reader.batch(&places[at..])?;
                self.skip_to(batch.header().base_offset)?;
                self.first = self.first.min(batch.header().base_offset);
                self.bytes.extend_from_slice(batch.stored());
                self.next = batch.header().next_offset();
            }
        }
        self.skip_to(view.end.offset)
    }

    /// Adds an empty batch for the records up to `to`, where a batch begins.
    fn skip_to(&mut self, to: Offset) -> Result<(), Stop> {
        if self.next < to {
            let last = self.search.log.header_before(to)?.ok_or(Stop::Later)?;
            self.bytes.extend(Skip { from: self.next, to, last }.encode(&self.search.log.id.0));
            self.next = to;
        }
        Ok(())
    }
}
