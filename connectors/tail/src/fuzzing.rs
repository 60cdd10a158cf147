//! Entry points for the fuzz targets. They panic if an invariant does not hold.

use std::collections::BTreeSet;
use std::path::Path;

use crate::disk::{SECOND, Stat};
use crate::ledger::note::Note;
use crate::ledger::{Agreement, Generation, Location, Position, State, legacy, store};
use crate::mark::{self, Checksum, Ends, Mark};
use crate::names::Rotation;
use crate::plan::align::align;
use crate::plan::{Contents, Entry, Role, Scene};

/// Reads a ledger or an earlier release's list, and reconciles it with a channel.
pub fn journal(count: u64, note: &str, saved: &[u8]) {
    let mut ledger = store::decode(saved)
        .map(|(ledger, _)| ledger)
        .or_else(|| legacy::parse_list(saved))
        .unwrap_or_default();
    let note = Note::parse(note).filter(|note| note.sequence <= count);
    if let (Agreement::Foreign, Some(note)) = (ledger.reconcile(count, note.as_ref()), note) {
        ledger.import(&note);
    }
    assert!(note.is_none() || ledger.sequence <= count);
    assert_eq!(
        store::encode(&ledger).ok().and_then(|bytes| store::decode(&bytes)).map(|(again, _)| again),
        Some(ledger)
    );
}

/// Aligns the files of `app.log` with its generations. Each of both has a name, an id, a time in seconds, and content.
pub fn alignment(generations: &[(&str, u8, u8, &[u8])], files: &[(&str, u8, u8, &[u8])], is_watched: bool) {
    let entry = |&(name, id, time, bytes): &(&str, u8, u8, &[u8])| {
        let (other, modified) =
            (if name == "app.log" { Role::Head } else { Role::Renamed }, i64::from(time) * SECOND);
        let role = Rotation::of(Path::new(name), Path::new("app.log")).map_or(other, Role::Rotated);
        let stat =
            Stat { id: id.into(), inode: id.into(), size: bytes.len() as u64, modified, ..Stat::default() };
        Entry { path: name.into(), stat, role, is_input: false }
    };
    let generation = |(number, it): (u64, &(&str, u8, u8, &[u8]))| {
        let (file, mark) = (entry(it), Ends::of(it.3).mark());
        let state = if file.location() == Location::Head { State::Pending } else { State::Done };
        let sent = Position { mark, written: file.stat.modified, ..Position::default() };
        Generation { number, ..Generation::at(file.stat.id, sent, state, file.location()) }
    };
    let (generations, entries): (Vec<_>, Vec<_>) =
        ((0..).zip(generations).map(generation).collect(), files.iter().map(entry).collect());
    let contents: Vec<&[u8]> = files.iter().map(|file| file.3).collect();
    let scene = Scene {
        generations: &generations,
        files: &entries,
        contents: &contents,
        now: 256 * SECOND,
        is_watched,
        is_strict: false,
    };
    let Some(found) = align(&scene) else { return };
    let mut used = BTreeSet::new();
    assert!(
        found.files.iter().chain(&found.new).flatten().chain(&found.strays).all(|file| used.insert(*file)),
        "{found:?}"
    );
    assert!(
        entries.iter().position(|it| it.role == Role::Head).is_none_or(|head| used.contains(&head)),
        "{found:?}"
    );
}

impl Contents for Vec<&[u8]> {
    fn has(&self, file: usize, mark: &Mark) -> bool {
        usize::try_from(mark.len)
            .ok()
            .and_then(|len| self[file].get(..len))
            .is_some_and(|start| Ends::of(start).mark() == *mark)
    }

    fn has_checksum(&self, _: usize, _: Checksum) -> bool {
        true
    }

    fn is_start_of(&self, part: usize, whole: usize) -> bool {
        !self[part].is_empty() && self[whole].starts_with(self[part])
    }

    fn len(&self, file: usize) -> u64 {
        self[file].len() as u64
    }

    fn head(&self, file: usize) -> &[u8] {
        &self[file][..self[file].len().min(mark::WINDOW)]
    }

    fn is_gzip(&self, _: usize) -> bool {
        false
    }

    fn is_opaque(&self, _: usize) -> bool {
        false
    }
}
