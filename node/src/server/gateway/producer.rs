//! Atomic appends of a named producer, straight into a log. As on the wire, the note is durable before the records are queued.

use std::future::poll_fn;
use std::ops::Range;

use netchan_proto::batch::AtomicBatch;
use netchan_proto::wire::{Note, PublishOpen};
use netchan_proto::{AsRecord, ChannelName, Offset, Permissions, ProducerId, Settings};
use netchan_store::{AppendError, Claim, Log, Watermark};

use super::Gateway;
use crate::core::stats::ConnectionStats;
use crate::error::{Error, ErrorKind};
use crate::server::job_result::{Claimed, OwnedClaim};
use crate::server::publish_stream::disk::{claim, put_note, save_producers};

/// A reserved producer whose records are all durable.
///
/// Drop it after an error or a dropped future. The next one finds out what was stored, as after a crash.
#[derive(Debug)]
pub struct LogProducer {
    gateway: Gateway,
    log: Log,
    claim: OwnedClaim,
    next: u64,
    stats: ConnectionStats,
}

impl Gateway {
    /// Claims a producer of a channel that exists, and returns it with its note. Blocks.
    pub fn producer(&self, name: ChannelName, producer: ProducerId) -> Result<(LogProducer, Note), Error> {
        let settings = Settings::default();
        let open = PublishOpen {
            name,
            create: false,
            durability: None,
            producer,
            content: None,
            partitions: None,
            settings,
            required: Settings::default(),
        };
        let Claimed { log, claim, opened, .. } = claim(&self.0, &open, 0, &Permissions::ALL.into())
            .map_err(|error| Error::refusal(error.code, error.at, &error.text, &open.name))?;
        let stats = self.0.stats().connection();
        stats.handshake_done();
        Ok((
            LogProducer { gateway: self.clone(), log, claim, next: opened.next_sequence, stats },
            opened.note,
        ))
    }
}

impl LogProducer {
    /// Returns true if it can append no more.
    pub fn is_closed(&self) -> bool {
        self.gateway.store().is_none() || self.log.poisoned().is_some() || !self.log.is_current(&self.claim)
    }

    /// The note for the next `count` records. Give it to [`store_notes`] before they are appended.
    pub fn note(&self, count: usize, note: Note) -> Result<NoteWrite, Error> {
        if let Some(at) = self.log.sealed_at() {
            return Err(AppendError::Sealed { at }.into());
        }
        let sequences = self.next..self.next.saturating_add(count as u64);
        Ok(NoteWrite {
            gateway: self.gateway.clone(),
            log: self.log.clone(),
            claim: *self.claim,
            sequences,
            note,
        })
    }

    /// Returns the offset after the records, once they are durable. `block` runs a job on a thread that may block.
    pub async fn append<F: Future<Output = Result<(), Error>>>(
        &mut self,
        records: &[impl AsRecord],
        if_next: Option<Offset>,
        block: impl Fn(Checkpoint) -> F,
    ) -> Result<Offset, Error> {
        let mut batch = AtomicBatch::of_producer(self.claim.producer, self.next);
        for record in records {
            batch
                .push(&record.as_record())
                .map_err(|error| Error::new(ErrorKind::TooLarge, error.to_string()))?;
        }
        let appended = loop {
            while self.log.has_unsaved_producers() {
                block(Checkpoint(self.gateway.clone(), self.log.clone())).await?;
            }
            match self.log.append_claimed(&self.claim, self.next, &mut batch, if_next) {
                Err(AppendError::Full) => poll_fn(|cx| self.log.poll_capacity(cx)).await,
                // The client is told the channel's end, which must include the records that came first.
                Err(error @ AppendError::Conflict { next }) => {
                    poll_fn(|cx| self.log.poll_reached(Watermark::Durable, next, cx)).await?;
                    return Err(error.into());
                }
                appended => break appended?,
            }
        };
        self.next = self.next.saturating_add(appended.count);
        self.stats.records_published.add(appended.count);
        poll_fn(|cx| self.log.poll_reached(Watermark::Durable, appended.end, cx)).await?;
        Ok(appended.end)
    }
}

/// Saves the sequences that further producers would push out of a log's table.
#[derive(Debug)]
pub struct Checkpoint(Gateway, Log);

impl Checkpoint {
    /// Blocks.
    pub fn run(self) -> Result<(), Error> {
        save_producers(&self.0.0, &self.1)
    }
}

/// A note that is not stored yet.
#[derive(Debug)]
pub struct NoteWrite {
    gateway: Gateway,
    log: Log,
    claim: Claim,
    sequences: Range<u64>,
    note: Note,
}

/// Stores the notes of any producers and channels with one sync, and returns a result for each. Blocks.
pub fn store_notes(notes: &[NoteWrite]) -> Vec<Result<(), Error>> {
    // A node that takes its directory again has another store.
    let store_of = |it: &NoteWrite| it.gateway.0.store().map(std::ptr::from_ref);
    let groups = notes.chunk_by(|a, b| store_of(a) == store_of(b));
    groups
        .flat_map(|notes| store_together(notes).unwrap_or_else(|error| vec![Err(error); notes.len()]))
        .collect()
}

fn store_together(notes: &[NoteWrite]) -> Result<Vec<Result<(), Error>>, Error> {
    let store = notes.first().and_then(|it| it.gateway.store()).ok_or(AppendError::Closed)?;
    Ok(store.state().with_one_sync(|state| {
        let put =
            |it: &NoteWrite| put_note(state, &it.log, &it.claim, it.sequences.clone(), Some(it.note.clone()));
        notes.iter().map(put).collect()
    })?)
}
