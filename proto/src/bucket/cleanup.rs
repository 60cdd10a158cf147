//! Keeps the number of objects small: decides which bytes to upload again, and which objects to delete.

use std::collections::{BTreeMap, BTreeSet};

use super::entry::Extent;
use super::manifest::Manifest;
use super::names::{FileName, Object};

/// The most bytes that one clean-up uploads again because they share an object with deleted records. More would let a
/// large bucket with many deletions fill its link.
const MAX_PURGED: u64 = 64 << 20;

/// Consecutive extents of a segment that should become one, in a new data object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// The segment.
    pub file: FileName,
    /// At least one.
    pub extents: Vec<Extent>,
}

impl Manifest {
    /// The objects with its extents, and the claims: an earlier owner may wake up at any time, and must find its next number taken.
    pub(super) fn needed(&self) -> BTreeSet<Object> {
        let claims = self.claims.iter().copied().map(Object::Entry);
        self.segments.values().flatten().map(|extent| extent.object).chain(claims).collect()
    }

    /// The joins of at most `max_len` bytes that are worth their upload in `files`: of short extents, and of those that keep an entry,
    /// a mostly unused data object or a `purged` one from being deleted.
    #[must_use]
    pub fn joins(&self, files: &[FileName], max_len: u32, purged: &BTreeSet<Object>) -> Vec<Join> {
        let must_move = self.pins(purged);
        let stays = |extent: &Extent| extent.len >= max_len / 4 && !must_move(extent);
        let mut joins = Vec::new();
        for &file in files {
            for mut run in self.extents_from(file, 0).split(stays) {
                while let Some(first) = run.first() {
                    let count = run.partition_point(|last| last.end() - first.pos <= max_len.into()).max(1);
                    // A byte is uploaded again only if its extent doubles, and so only a few times.
                    if must_move(first) || run[count - 1].end() - first.end() >= first.len.into() {
                        joins.push(Join { file, extents: run[..count].to_vec() });
                        run = &run[count..];
                    } else {
                        run = &run[1..];
                    }
                }
            }
        }
        joins
    }

    /// The extents of `files` that keep an entry, a mostly unused data object or a `purged` one from being deleted.
    pub fn pinning<'a>(
        &'a self,
        files: &'a [FileName],
        purged: &'a BTreeSet<Object>,
    ) -> impl Iterator<Item = (FileName, Extent)> + 'a {
        let pins = self.pins(purged);
        let extents = files
            .iter()
            .flat_map(|&file| self.extents_from(file, 0).iter().map(move |extent| (file, *extent)));
        extents.filter(move |(_, extent)| pins(extent))
    }

    fn pins(&self, purged: &BTreeSet<Object>) -> impl Fn(&Extent) -> bool {
        let uses = self.uses();
        move |extent: &Extent| {
            matches!(extent.object, Object::Entry(_))
                || purged.contains(&extent.object)
                || uses.get(&extent.object).is_some_and(|it| it.used * 2 < it.len)
        }
    }

    /// The oldest data objects before `end` that have unused bytes, as many as one clean-up may upload again.
    pub(super) fn partly_used_before(&self, end: Object) -> BTreeSet<Object> {
        let mut objects = BTreeSet::new();
        let mut bytes = 0;
        for (object, Use { used, len }) in self.uses() {
            if object < end && used < len && bytes < MAX_PURGED {
                objects.insert(object);
                bytes += used;
            }
        }
        objects
    }

    fn uses(&self) -> BTreeMap<Object, Use> {
        let mut uses = BTreeMap::new();
        for extent in self.segments.values().flatten() {
            let unused = Use { used: 0, len: extent.object_len.into() };
            uses.entry(extent.object).or_insert(unused).used += u64::from(extent.len);
        }
        uses
    }
}

/// The bytes of an object that segments need, and all of them.
struct Use {
    used: u64,
    len: u64,
}

/// The objects that neither a stored checkpoint nor any later entry needs. That stays true whoever owns the bucket.
#[derive(Debug, Default)]
pub(super) struct Garbage {
    pub(super) checkpoint: u64,
    /// The term and the number of the first data object that a later entry may name.
    next_data: (u64, u64),
    needed: BTreeSet<Object>,
}

impl Garbage {
    pub(super) fn before(checkpoint: &Manifest) -> Garbage {
        Garbage {
            checkpoint: checkpoint.number,
            next_data: (checkpoint.term(), checkpoint.next_data),
            needed: checkpoint.needed(),
        }
    }

    /// The first entry, data object and checkpoint that are too new to be garbage.
    pub(super) fn ends(&self) -> [Object; 3] {
        let (term, number) = self.next_data;
        [Object::Entry(self.checkpoint), Object::Data { term, number }, Object::Checkpoint(self.checkpoint)]
    }

    pub(super) fn has(&self, object: Object) -> bool {
        let is_old = match object {
            Object::Data { term, number } => (term, number) < self.next_data,
            // The checkpoint's own entry stays: a series of void claims cannot pass it.
            Object::Entry(number) | Object::Checkpoint(number) => number < self.checkpoint,
        };
        is_old && !self.needed.contains(&object)
    }
}
