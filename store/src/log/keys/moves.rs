//! Moves the live records of a map for the [cleaner](super::clean): it appends them again, with a header that marks them.
//!
//! **A move must never come after a newer record of its key**, or it would bring an old value back. Senders go on meanwhile, so that is
//! checked in two steps:
//!
//! 1. The index finds the records that are live at the visible end. That may read the disk, and holds no sender up.
//! 2. The log also keeps the hashes of its [recent](super::recent) keys, including those that are only queued. Each record is compared
//!    with the hashes from that end on, and is queued under the same lock under which senders queue theirs.
//!
//! Two keys may have one hash. So a record whose hash is among the recent ones is neither moved nor dropped, but checked again.

use std::sync::Arc;

use netchan_proto::batch::known_headers::MOVED;
use netchan_proto::batch::{Batch, BatchError, BatchSpan};
use netchan_proto::keys::index_hash;
use netchan_proto::limits::MAX_HEADERS;
use netchan_proto::rules::MOVED_LEN;
use netchan_proto::{AsRecord, LogId, NewRecord, Offset, Record, RecordRef};

use super::build::check_codec;
use super::live::weight;
use super::search::{Search, Stop};
use crate::LogError;
use crate::log::handle::{Log, LogCore};
use crate::log::segment::Segment;
use crate::log::state::{Refusal, State};
use crate::sync::{MutexGuard, locked};
use crate::table_sizes::table_sizes;

/// Records that are moved, and new keys that are compared, while senders wait for the state's lock.
const AT_ONCE: usize = 256;
/// The bytes that moves leave on a full volume. Keys can then still be deleted, whose records need no move.
const ROOM_FOR_DELETIONS: u64 = 256 << 10;

/// A piece of the oldest segment whose live records were moved.
pub(super) struct Piece {
    pub(super) end: Offset,
    pub(super) bytes: u64,
    /// The share of `bytes` that was live.
    pub(super) live_bytes: u64,
}

/// Moves the live records of the next piece of a segment, and waits until they are durable. Returns `None` if the volume has no room
/// for them.
pub(super) fn move_piece(
    log: &Log,
    search: &Search<'_>,
    segment: &Segment,
    from: Offset,
) -> Result<Option<Piece>, Stop> {
    let Contents { mut records, end, stored_bytes, weight } = read_piece(log, segment, from)?;
    let mut live_weight = None;
    // Each attempt leaves only the records whose hashes were sent during it. The next one's index has those, and compares the keys.
    while !records.is_empty() {
        // This comes before the view, so that the recent keys reach back to its end.
        let kept = KeptRecent::new(&log.0);
        let view = search.view()?;
        // If damage may hide a newer record, this fails, and the segment stays.
        search.retain_live(&view, &mut records)?;
        live_weight.get_or_insert_with(|| weight_of(&records));
        if records.is_empty() {
            break;
        }
        if !log.0.has_room_to_move(&records) {
            return Ok(None);
        }
        records = log.0.append_moves(records, view.end.offset)?;
        drop(kept);
        // This also makes the senders' records visible that have left any in doubt.
        log.sync()?;
    }
    let live_bytes = stored_bytes * live_weight.unwrap_or(0) as u64 / weight.max(1) as u64;
    Ok(Some(Piece { end, bytes: stored_bytes, live_bytes }))
}

fn weight_of(records: &[Record]) -> usize {
    records.iter().map(weight).sum()
}

/// The records of a piece.
struct Contents {
    records: Vec<Record>,
    end: Offset,
    stored_bytes: u64,
    /// About their bytes before compression.
    weight: usize,
}

impl Contents {
    fn ending_at(end: Offset) -> Contents {
        Contents { records: Vec::new(), end, stored_bytes: 0, weight: 0 }
    }

    fn add(&mut self, batch: &Batch) -> Result<(), BatchError> {
        for record in batch.records() {
            let record = record?;
            self.weight += weight(&record);
            self.records.push(record);
        }
        self.end = batch.header().next_offset();
        Ok(())
    }
}

/// Fails at damage and at lost records. They may have been live, and without their place a lookup would take their keys for absent.
fn read_piece(log: &Log, segment: &Segment, from: Offset) -> Result<Contents, LogError> {
    let most = table_sizes().cleaned_bytes;
    let batches = log.read(from, most)?;
    let mut contents = Contents::ending_at(from);
    let mut rest = batches.bytes;
    // Compressed records may take far more memory than their batches.
    while !rest.is_empty() && contents.weight < most {
        let stored = rest.split_to(BatchSpan::at(&rest).len);
        contents.stored_bytes += stored.len() as u64;
        let added = Batch::verify(stored, &log.id().0).and_then(|batch| contents.add(&batch));
        if let Err(error) = added {
            check_codec(error).map_err(|error| log.0.read_error(segment, error))?;
            return Err(LogError::Damaged {
                log: log.id(),
                path: segment.path.clone(),
                from,
                to: batches.next,
            });
        }
    }
    // The log may begin within the first batch.
    contents.records.retain(|record| record.offset >= from);
    Ok(contents)
}

/// Keeps the log from forgetting the recent keys from the visible end on, until it is dropped.
struct KeptRecent<'a>(&'a LogCore);

impl KeptRecent<'_> {
    fn new(log: &LogCore) -> KeptRecent<'_> {
        let mut state = locked(&log.state);
        let visible = state.visible();
        if let Some(recent) = &mut state.recent {
            recent.held_from = Some(visible);
        }
        KeptRecent(log)
    }
}

impl Drop for KeptRecent<'_> {
    fn drop(&mut self) {
        if let Some(recent) = &mut locked(&self.0.state).recent {
            recent.held_from = None;
        }
    }
}

/// The records to be moved whose keys may have got a newer record.
struct Doubts {
    /// The hash of each record's key with the record's number, sorted.
    hashes: Vec<(u64, usize)>,
    is_doubtful: Vec<bool>,
    /// The keys of all records before this were compared.
    checked: Offset,
}

impl Doubts {
    fn new(log: LogId, records: &[Record], checked: Offset) -> Doubts {
        let hash_of = |(number, record): (usize, &Record)| Some((index_hash(log, record.key()?), number));
        let mut hashes: Vec<_> = records.iter().enumerate().filter_map(hash_of).collect();
        hashes.sort_unstable();
        Doubts { hashes, is_doubtful: vec![false; records.len()], checked }
    }

    fn compare(&mut self, newer: &[u64]) {
        for hash in newer {
            let first = self.hashes.partition_point(|(known, _)| known < hash);
            for (_, number) in self.hashes[first..].iter().take_while(|(known, _)| known == hash) {
                self.is_doubtful[*number] = true;
            }
        }
    }
}

impl LogCore {
    /// Moves may use the space that the volume is to keep free, since they lead to more of it.
    fn has_room_to_move(&self, records: &[Record]) -> bool {
        let needed = (weight_of(records) + records.len() * MOVED_LEN) as u64 + ROOM_FOR_DELETIONS;
        self.env.volume_shortfall(needed) == 0 || self.env.free_bytes().is_none_or(|free| free >= needed)
    }

    /// Queues the records again whose keys have no record from `checked` on, and returns those that may have one.
    fn append_moves(&self, records: Vec<Record>, checked: Offset) -> Result<Vec<Record>, LogError> {
        let clock = &*self.env.options.clock;
        let mut doubts = Doubts::new(self.id, &records, checked);
        let mut left = Vec::new();
        for (number, chunk) in records.chunks(AT_ONCE).enumerate() {
            let headers: Vec<Vec<u8>> = chunk.iter().map(moved_headers).collect();
            let mut state = self.compare_and_lock(&mut doubts)?;
            match &state.refusal {
                // A volume that is nearly full still has room for the moves that will free some.
                None | Some(Refusal::NoSpace(_)) => state.begin_epoch(clock),
                Some(Refusal::Stalled(why)) => return Err(LogError::Stalled { why: Arc::clone(why) }),
                Some(_) => return Err(LogError::Closed),
            }
            for (index, (record, headers)) in chunk.iter().zip(&headers).enumerate() {
                if doubts.is_doubtful[number * AT_ONCE + index] {
                    left.push(record.clone());
                } else {
                    state.push(&RecordRef { headers, ..record.as_ref() }, None, clock);
                }
            }
            // The moves themselves are no newer values.
            doubts.checked = state.queued;
        }
        Ok(left)
    }

    /// Compares the keys of all queued records, and returns with the state locked. So no sender comes between the check and the moves.
    fn compare_and_lock(&self, doubts: &mut Doubts) -> Result<MutexGuard<'_, State>, LogError> {
        loop {
            let state = locked(&self.state);
            let newer = state.recent.as_ref().and_then(|recent| recent.since(doubts.checked));
            let newer: Vec<u64> = newer.ok_or(LogError::NoIndex)?.collect();
            doubts.checked = state.queued;
            if newer.len() <= AT_ONCE {
                doubts.compare(&newer);
                return Ok(state);
            }
            // Senders would wait too long for so many. Comparing is faster than sending, so fewer are left for the next look.
            drop(state);
            doubts.compare(&newer);
        }
    }
}

/// The headers of a record once it is moved. Only an earlier release can have stored one without room for another.
fn moved_headers(record: &Record) -> Vec<u8> {
    let own = record.as_ref().headers;
    let was_moved = record.headers().last().is_some_and(|(name, _)| name == MOVED);
    if was_moved || own.len() + MOVED_LEN > MAX_HEADERS {
        return own.to_vec();
    }
    [own, NewRecord::default().header(MOVED, record.timestamp.to_rfc3339()).as_record().headers].concat()
}
