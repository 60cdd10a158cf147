//! The keys of a run in memory.

use std::borrow::Cow;

use netchan_proto::keys::{index_hash, index_name};
use netchan_proto::limits::{MAX_BATCH, MAX_BATCH_RECORDS};
use netchan_proto::{LogId, Offset};

use crate::log::scan::Location;
use crate::table_sizes::RUN_RECORDS;

/// The bits of a packed [`Place`]. Positions and lengths of batches are multiples of 8, and are stored in that unit.
const OFFSET_BITS: u32 = 19;
const POS_BITS: u32 = 23;
const LEN_BITS: u32 = 22;
const _: () = assert!(OFFSET_BITS + POS_BITS + LEN_BITS == 64 && MAX_BATCH < 8 << LEN_BITS);

/// A run takes no batch that begins so many bytes after its own beginning. That bounds the table of long keys, and what is read again
/// after a start.
pub(super) const RUN_BYTES: u64 = 32 << 20;
const _: () =
    assert!(RUN_RECORDS + MAX_BATCH_RECORDS as u64 <= 1 << OFFSET_BITS && RUN_BYTES <= 8 << POS_BITS);

/// Ends a key's chain of records.
const NONE: u32 = u32::MAX;
const MIN_SLOTS: usize = 16;

/// A key, as the index compares it.
pub(super) struct Key<'a> {
    pub(super) hash: u64,
    pub(super) name: Cow<'a, [u8]>,
}

impl Key<'_> {
    #[inline]
    pub(super) fn new(log: LogId, key: &[u8]) -> Key<'_> {
        Key { hash: index_hash(log, key), name: index_name(key) }
    }
}

/// The offset of a record, and the bytes of its batch in the segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) offset: Offset,
    pub(super) pos: u64,
    pub(super) len: usize,
}

impl Place {
    /// Counts from the beginning of its run.
    #[inline]
    fn pack(self, first: Location) -> u64 {
        let offset = self.offset.0 - first.offset.0;
        let pos = (self.pos - first.pos) / 8;
        debug_assert!(offset < 1 << OFFSET_BITS && pos < 1 << POS_BITS);
        offset | (pos << OFFSET_BITS) | ((self.len as u64 / 8) << (OFFSET_BITS + POS_BITS))
    }

    #[inline]
    pub(super) fn unpack(packed: u64, first: Location) -> Place {
        Place {
            offset: first.offset.plus(packed & ((1 << OFFSET_BITS) - 1)),
            pos: first.pos + ((packed >> OFFSET_BITS) & ((1 << POS_BITS) - 1)) * 8,
            len: (packed >> (OFFSET_BITS + POS_BITS)) as usize * 8,
        }
    }
}

/// One key of a table.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) hash: u64,
    /// The end of its name in `names`. It begins where that of the entry before ends.
    name_end: u32,
    /// Its newest record in `places`.
    newest: u32,
}

/// A hash table in a few flat lists, so that a key costs no allocation.
#[derive(Clone)]
pub(super) struct Table {
    first: Location,
    /// The upper half of a hash, and the number of its entry plus 1; or 0. At most half are used.
    slots: Vec<u64>,
    entries: Vec<Entry>,
    names: Vec<u8>,
    /// The packed place of each record with a key, and the record before it with the same key.
    places: Vec<u64>,
    earlier: Vec<u32>,
}

impl Table {
    pub(super) fn new(first: Location) -> Table {
        Table {
            first,
            slots: vec![0; MIN_SLOTS],
            entries: Vec::new(),
            names: Vec::new(),
            places: Vec::new(),
            earlier: Vec::new(),
        }
    }

    /// The bytes that it has allocated.
    pub(super) fn memory(&self) -> usize {
        8 * (self.slots.capacity() + self.places.capacity())
            + 4 * self.earlier.capacity()
            + size_of::<Entry>() * self.entries.capacity()
            + self.names.capacity()
    }

    /// Adds a record that is newer than all others.
    #[inline]
    pub(super) fn add(&mut self, key: &Key<'_>, place: Place) {
        let record = self.places.len() as u32;
        self.places.push(place.pack(self.first));
        match self.find(key) {
            Ok(number) => self.earlier.push(std::mem::replace(&mut self.entries[number].newest, record)),
            Err(slot) => {
                self.earlier.push(NONE);
                self.names.extend_from_slice(&key.name);
                self.slots[slot] = slot_of(key.hash, self.entries.len());
                self.entries.push(Entry {
                    hash: key.hash,
                    name_end: self.names.len() as u32,
                    newest: record,
                });
                if self.entries.len() * 2 > self.slots.len() {
                    self.grow();
                }
            }
        }
    }

    /// The number of the key's entry, or else the free slot for it.
    #[inline]
    fn find(&self, key: &Key<'_>) -> Result<usize, usize> {
        let mask = self.slots.len() - 1;
        let mut at = key.hash as usize & mask;
        loop {
            let slot = self.slots[at];
            let Some(number) = (slot as u32).checked_sub(1) else { return Err(at) };
            if slot >> 32 == key.hash >> 32 && self.name(number as usize) == &*key.name {
                return Ok(number as usize);
            }
            at = (at + 1) & mask;
        }
    }

    #[cold]
    fn grow(&mut self) {
        let mut slots = vec![0; self.slots.len() * 2];
        let mask = slots.len() - 1;
        for (number, entry) in self.entries.iter().enumerate() {
            let mut at = entry.hash as usize & mask;
            while slots[at] != 0 {
                at = (at + 1) & mask;
            }
            slots[at] = slot_of(entry.hash, number);
        }
        self.slots = slots;
    }

    pub(super) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    pub(super) fn name(&self, number: usize) -> &[u8] {
        let start = number.checked_sub(1).map_or(0, |before| self.entries[before].name_end);
        &self.names[start as usize..self.entries[number].name_end as usize]
    }

    /// The packed places of an entry's records, the newest first.
    pub(super) fn packed(&self, number: usize) -> impl Iterator<Item = u64> {
        let before = |record: &u32| Some(self.earlier[*record as usize]).filter(|earlier| *earlier != NONE);
        std::iter::successors(Some(self.entries[number].newest), before)
            .map(|record| self.places[record as usize])
    }

    /// The places of an entry's records, the newest first.
    pub(super) fn places_at(&self, number: usize) -> impl Iterator<Item = Place> {
        self.packed(number).map(|packed| Place::unpack(packed, self.first))
    }

    /// The places of a key's records, the newest first.
    pub(super) fn places(&self, key: &Key<'_>) -> impl Iterator<Item = Place> + use<'_> {
        self.find(key).into_iter().flat_map(|number| self.places_at(number))
    }
}

fn slot_of(hash: u64, number: usize) -> u64 {
    (hash >> 32 << 32) | (number as u64 + 1)
}
