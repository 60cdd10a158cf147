//! Deletes, tears and replaces the files of indexes while no node runs. They are only a cache, so this excuses no outcome.

use std::collections::BTreeMap;

use netchan_store::disk::{Disk, Open, SimDisk};

use crate::life::Life;
use crate::life::coverage::chance;
use crate::runtime::{Machine, lock, note, random};

const SECTOR: usize = 512;

/// The different contents that each file of an index has had, by its machine and path. After a restore, some are of another history.
pub(in crate::life) type Archive = BTreeMap<(Machine, String), Vec<Vec<u8>>>;

impl Life {
    pub(in crate::life) fn archive_index_files(&self, machine: Machine) {
        if self.plan.keys.is_some_and(|keys| keys.spoils_files) {
            let mut archive = lock(&self.index_files);
            for (path, bytes) in index_files(&machine.disk()) {
                let versions = archive.entry((machine, path)).or_default();
                if !versions.contains(&bytes) {
                    versions.push(bytes);
                }
            }
        }
    }

    pub(in crate::life) fn spoil_index_files(&self, machine: Machine) {
        if !self.plan.keys.is_some_and(|keys| keys.spoils_files) || machine.holder().is_some() {
            return;
        }
        self.archive_index_files(machine);
        let (disk, archive) = (machine.disk(), lock(&self.index_files));
        let share = random(|rng| rng.pick(&[10, 50, 100]));
        let files: Vec<_> = archive.iter().filter(|((owner, _), _)| *owner == machine).collect();
        for ((_, path), versions) in files.iter().filter(|_| chance(share)) {
            let present = disk.contents(path);
            let stale = versions.iter().rfind(|bytes| present.as_ref() != Some(bytes));
            let (what, bytes) = match (stale, present) {
                (Some(stale), present) if present.is_none() || chance(50) => {
                    ("stale index files", Some(stale.clone()))
                }
                (_, Some(bytes)) if chance(50) => ("torn index files", Some(torn(bytes))),
                _ if chance(30) => {
                    let (_, others) = random(|rng| rng.pick(&files));
                    ("index files of other runs", others.first().cloned())
                }
                _ => ("deleted index files", None),
            };
            // The channel may be gone, and its directory with it.
            let is_done = match bytes {
                Some(bytes) => {
                    drop(disk.open(path, Open::CreateNew));
                    disk.overwrite(path, bytes);
                    disk.contents(path).is_some()
                }
                None => disk.remove_file(path).is_ok(),
            };
            if is_done {
                note(&format!("{path} is among the {what}"));
                self.ledger().spoiled(path, what);
            }
        }
    }
}

fn index_files(disk: &SimDisk) -> Vec<(String, Vec<u8>)> {
    let paths_in = |dir: String| {
        disk.list(&dir).unwrap_or_default().into_iter().map(move |name| format!("{dir}/{name}"))
    };
    let paths = paths_in("channels".to_owned()).flat_map(paths_in).filter(|path| path.ends_with(".keys"));
    paths.filter_map(|path| disk.contents(&path).map(|bytes| (path, bytes))).collect()
}

fn torn(mut bytes: Vec<u8>) -> Vec<u8> {
    if !bytes.is_empty() {
        let at = random(|rng| rng.index(bytes.len()));
        match random(|rng| rng.index(3)) {
            0 => bytes.truncate(at),
            1 => bytes.iter_mut().skip(at).take(SECTOR).for_each(|byte| *byte = 0),
            _ => bytes[at] ^= 1 << random(|rng| rng.index(8)),
        }
    }
    bytes
}
