//! All files after an entry of the chain. A checkpoint stores this.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::entry::{Change, Entry, EntryKind, Extent};
use super::names::{FileName, Object};

/// The result of all entries up to one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// The number of that entry; 0 for an empty chain.
    pub number: u64,
    /// Its SHA-256.
    pub hash: [u8; 32],
    /// The identity of the chain.
    pub chain: [u8; 16],
    /// The entry's kind.
    pub kind: EntryKind,
    /// The entry's takeover time.
    pub takeover: Option<Duration>,
    /// The last entry that changed the contents of a file; 0 if none has.
    pub changed: u64,
    /// The data objects of the current term from this one on may still wait for their entry.
    pub next_data: u64,
    /// The numbers of all claims, in order.
    pub claims: Vec<u64>,
    /// The contents of the files that are no segments.
    pub small: BTreeMap<FileName, Bytes>,
    /// The extents of each segment: at least one, consecutive from byte 0.
    pub segments: BTreeMap<FileName, Vec<Extent>>,
}

impl Manifest {
    /// The number of the last claim.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.term_of(self.number)
    }

    /// The number of the claim under which `entry` was written.
    #[must_use]
    pub fn term_of(&self, entry: u64) -> u64 {
        self.claims.iter().copied().rfind(|claim| *claim <= entry).unwrap_or(0)
    }

    /// The length of a segment; 0 if there is none.
    #[must_use]
    pub fn len_of(&self, file: FileName) -> u64 {
        self.segments.get(&file).and_then(|extents| extents.last()).map_or(0, Extent::end)
    }

    /// The extents of a segment from the one that has byte `pos` on.
    #[must_use]
    pub fn extents_from(&self, file: FileName, pos: u64) -> &[Extent] {
        let extents = self.segments.get(&file).map_or(&[][..], Vec::as_slice);
        &extents[extents.partition_point(|extent| extent.end() <= pos)..]
    }

    /// True if this is one of the segments, and does not grow because a later one follows.
    #[must_use]
    pub fn is_closed(&self, file: FileName) -> bool {
        self.segments.contains_key(&file) && self.segments.range(file.and_later()).nth(1).is_some()
    }

    /// True if `entry` is the one after this manifest's.
    #[must_use]
    pub fn is_next(&self, entry: &Entry) -> bool {
        let is_same =
            if self.number == 0 { entry.kind == EntryKind::Claim } else { entry.chain == self.chain };
        is_same && entry.number == self.number + 1 && entry.previous == self.hash
    }

    /// Applies the next entry, whose bytes have the SHA-256 `hash`.
    ///
    /// # Errors
    /// Says which change does not fit the files. The manifest is of no use then.
    pub fn apply(&mut self, entry: Entry, hash: [u8; 32]) -> Result<(), &'static str> {
        (self.number, self.hash, self.chain) = (entry.number, hash, entry.chain);
        (self.kind, self.takeover) = (entry.kind, entry.takeover);
        if entry.kind == EntryKind::Claim {
            self.claims.push(entry.number);
            self.next_data = 0;
        }
        for change in entry.changes {
            if let Change::Append(_, extent) | Change::Move(_, extent) = &change
                && let Object::Data { number, .. } = extent.object
            {
                self.next_data = self.next_data.max(number + 1);
            }
            if !matches!(change, Change::Move(..)) {
                self.changed = entry.number;
            }
            self.change(change)?;
        }
        Ok(())
    }

    pub(super) fn change(&mut self, change: Change) -> Result<(), &'static str> {
        match change {
            Change::Replace(file, bytes) => drop(self.small.insert(file, bytes)),
            Change::Append(file, extent) if extent.pos == self.len_of(file) => {
                self.segments.entry(file).or_default().push(extent);
            }
            Change::Append(..) => return Err("it appends at another place than the end of a segment"),
            Change::Move(file, to) => {
                self.join(file, to).ok_or("it moves bytes that are not whole extents of a segment")?;
            }
            Change::Remove(file) => {
                file.remove_from(&mut self.small);
                file.remove_from(&mut self.segments);
            }
        }
        Ok(())
    }

    fn join(&mut self, file: FileName, to: Extent) -> Option<()> {
        let extents = self.segments.get_mut(&file)?;
        let first = extents.binary_search_by_key(&to.pos, |extent| extent.pos).ok()?;
        let last = extents.binary_search_by_key(&to.end(), Extent::end).ok()?;
        extents.splice(first..=last, [to]);
        Some(())
    }
}
