//! Notes the data objects of a chain's first upload in `replica/stored`, so that the upload goes on after a kill.
//!
//! No entry names them before the bucket has the whole directory. The file is a cache and is never synced: without it, or after a
//! damaged note, bytes are only uploaded again.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::sync::Arc;

use netchan_proto::bucket::{Chain, Change, Entry, Extent, FileName, Object};

use crate::disk::read::read_exactly;
use crate::disk::{Disk, Open};

const PATH: &str = "replica/stored";

pub(super) struct FirstUpload {
    disk: Arc<dyn Disk>,
    chain: [u8; 16],
    /// The extents that earlier runs have stored, by their file and position.
    stored: BTreeMap<(FileName, u64), Extent>,
    /// The extents of the objects that are on their way, by the object's number.
    sent: BTreeMap<u64, Vec<Change>>,
    /// The end of the file's intact notes.
    len: u64,
    /// This run's objects begin here, since a clean-up takes all numbers below the highest named one for used.
    pub(super) first_object: u64,
}

impl FirstUpload {
    /// Reads the notes of earlier runs. `None` if the bucket has files.
    pub(super) fn resume(disk: &Arc<dyn Disk>, chain: &Chain) -> Option<FirstUpload> {
        let manifest = chain.manifest();
        if manifest.changed > 0 {
            return None;
        }
        let mut upload = FirstUpload {
            disk: Arc::clone(disk),
            chain: manifest.chain,
            stored: BTreeMap::new(),
            sent: BTreeMap::new(),
            len: 0,
            first_object: 0,
        };
        // A clean-up may delete the objects of the terms before a checkpoint.
        let checkpoint = manifest.number - chain.entries_since_checkpoint();
        let bytes = read(&**disk).unwrap_or_default();
        let mut rest = &bytes[..];
        while let Some(note) = next_note(&mut rest).filter(|note| note.chain == manifest.chain) {
            upload.len = (bytes.len() - rest.len()) as u64;
            for change in note.changes {
                if let Change::Append(file, extent) = change
                    && let Object::Data { term, number } = extent.object
                    && (checkpoint..manifest.term()).contains(&term)
                {
                    upload.stored.insert((file, extent.pos), extent);
                    upload.first_object = upload.first_object.max(number + 1);
                }
            }
        }
        Some(upload)
    }

    /// The extent that an earlier run has stored for the first of these bytes at `pos`.
    pub(super) fn take(&mut self, file: FileName, pos: u64, bytes: &[u8]) -> Option<Extent> {
        let extent = self.stored.remove(&(file, pos))?;
        extent.matches(bytes.get(..extent.len as usize)?).then_some(extent)
    }

    /// Keeps those of `changes` that name an object which is now on its way.
    pub(super) fn handle_sent(&mut self, object: Object, number: u64, changes: &[Change]) {
        let is_in_it =
            |change: &&Change| matches!(change, Change::Append(_, extent) if extent.object == object);
        self.sent.insert(number, changes.iter().filter(is_in_it).cloned().collect());
    }

    pub(super) fn handle_stored(&mut self, number: u64) {
        let Some(changes) = self.sent.remove(&number) else { return };
        let note = Entry { chain: self.chain, changes, ..Entry::default() }.encode();
        let len = (note.len() as u32).to_le_bytes();
        let file = self.disk.open(PATH, Open::Write).or_else(|_| self.disk.open(PATH, Open::CreateNew));
        if file
            .and_then(|file| file.write_all_at(&[IoSlice::new(&len), IoSlice::new(&note)], self.len))
            .is_ok()
        {
            self.len += (len.len() + note.len()) as u64;
        }
    }

    /// Removes the notes, once an entry has the directory. They do no harm if they stay.
    pub(super) fn finish(self) {
        if self.len > 0 {
            let _ = self.disk.remove_file(PATH);
        }
    }
}

fn read(disk: &dyn Disk) -> io::Result<Vec<u8>> {
    let file = disk.open(PATH, Open::Read)?;
    read_exactly(&*file, 0, usize::try_from(file.size()?).map_err(io::Error::other)?)
}

fn next_note(bytes: &mut &[u8]) -> Option<Entry> {
    let len = u32::from_le_bytes(bytes.split_off(..4)?.try_into().ok()?);
    Entry::decode(bytes.split_off(..len as usize)?).ok()
}
