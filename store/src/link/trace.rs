//! The traces that an owner leaves beside its link, by which a copy of its directory is told from the directory itself.
//!
//! A copy of the files has another place. A snapshot of the volume has the same one, but lacks the mark of later entries.

use std::io;

use super::DIR;
use crate::StoreError;
use crate::disk::{Disk, Open, Place, if_found};
use crate::meta::{self, failed};

const PLACE_PATH: &str = "replica/place";
const PLACE_MAGIC: &[u8; 8] = b"NCPLACE1";
const MARK_SUFFIX: &str = ".sent";

/// The place of a directory, compared with that of its last claim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Whereabouts {
    /// The same files under the same path, on the same machine.
    Same,
    /// The volume may have moved or be a snapshot, or the claim has noted no place.
    #[default]
    Uncertain,
    /// The files were copied.
    Copied,
}

pub(super) fn whereabouts(disk: &dyn Disk) -> Result<Whereabouts, StoreError> {
    let Some(now) = disk.place(DIR) else { return Ok(Whereabouts::Uncertain) };
    let noted = meta::read_small(disk, PLACE_PATH)?.and_then(|bytes| decode(&bytes));
    Ok(noted.map_or(Whereabouts::Uncertain, |noted| compare(noted, now)))
}

fn compare(noted: Place, now: Place) -> Whereabouts {
    // Another container may hide a value that this one sees.
    let differs = |noted: u64, now: u64| noted != 0 && now != 0 && noted != now;
    if differs(noted.inode, now.inode) || differs(noted.born, now.born) {
        Whereabouts::Copied
    } else if noted.address == now.address {
        Whereabouts::Same
    } else {
        Whereabouts::Uncertain
    }
}

/// Durably notes the place of the directory.
pub(crate) fn note_place(disk: &dyn Disk) -> Result<(), StoreError> {
    let Some(place) = disk.place(DIR) else { return Ok(()) };
    let numbers = [place.inode, place.born, place.address].map(u64::to_le_bytes);
    let bytes = meta::seal([PLACE_MAGIC, numbers.as_flattened()].concat());
    if meta::read_small(disk, PLACE_PATH)?.as_ref() == Some(&bytes) {
        return Ok(());
    }
    meta::replace(disk, DIR, "place", &bytes)
}

fn decode(bytes: &[u8]) -> Option<Place> {
    let (numbers, _) = meta::without_crc(bytes)?.strip_prefix(PLACE_MAGIC)?.as_chunks::<8>();
    let [inode, born, address] = <[[u8; 8]; 3]>::try_from(numbers).ok()?.map(u64::from_le_bytes);
    Some(Place { inode, born, address })
}

fn mark_path(entry: u64) -> String {
    format!("{DIR}/{entry}{MARK_SUFFIX}")
}

fn marks(disk: &dyn Disk) -> io::Result<Vec<u64>> {
    let names = if_found(disk.list(DIR))?.unwrap_or_default();
    Ok(names.iter().filter_map(|name| name.strip_suffix(MARK_SUFFIX)?.parse().ok()).collect())
}

/// The last entry that was made from the directory, if its owner has marked one.
pub(super) fn last_sent(disk: &dyn Disk) -> Result<Option<u64>, StoreError> {
    Ok(marks(disk).map_err(failed("listing", DIR))?.into_iter().max())
}

/// Durably marks an entry before it is sent. The mark is the name of an empty file, so that a full volume can take it.
pub(crate) fn mark_sent(disk: &dyn Disk, entry: u64) -> io::Result<()> {
    let mut earlier = marks(disk)?;
    if !earlier.contains(&entry) {
        let marked = match earlier.last() {
            Some(&last) => disk.rename(&mark_path(last), &mark_path(entry)),
            None => disk.open(&mark_path(entry), Open::CreateNew).map(drop),
        };
        // An earlier mark must go all the same: it would make the directory look like a snapshot.
        if let Err(error) = marked {
            tracing::debug!(%error, "cannot mark an entry");
        }
    }
    earlier.retain(|mark| *mark != entry);
    for mark in earlier {
        if_found(disk.remove_file(&mark_path(mark)))?;
    }
    disk.sync_dir(DIR)
}

#[cfg(test)]
mod tests {
    use super::*;

    // NC-BKT-047
    #[test]
    fn only_another_inode_or_birth_time_makes_a_copy() {
        let noted = Place { inode: 1, born: 2, address: 3 };
        for (now, expected) in [
            (noted, Whereabouts::Same),
            (Place { born: 0, ..noted }, Whereabouts::Same),
            (Place { address: 9, ..noted }, Whereabouts::Uncertain),
            (Place { inode: 9, ..noted }, Whereabouts::Copied),
            (Place { born: 9, ..noted }, Whereabouts::Copied),
        ] {
            assert_eq!(compare(noted, now), expected, "{now:?}");
        }
    }
}
