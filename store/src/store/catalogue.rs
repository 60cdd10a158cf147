//! The file `catalogue`, which spares a start the reading of each channel's meta (spec/08-disk.md).
//!
//! It is only a cache of what never changes in a channel. The listing of `channels` decides which ones exist, so a missing, outdated or
//! damaged catalogue costs time and nothing else. That is why it is never synced, and why earlier releases need not know it.

use std::collections::HashMap;
use std::io::{self, IoSlice};
use std::num::NonZeroU16;

use netchan_proto::crc::crc32c;
use netchan_proto::{ChannelName, LogId, Timestamp};

use crate::disk::read::read_exactly;
use crate::disk::{Disk, Open, if_found};
use crate::meta::Meta;
use crate::table_sizes::table_sizes;

const PATH: &str = "catalogue";
const MAGIC: &[u8] = b"NCCATAL1";
/// The bytes of an entry before the name, and after it.
const FIXED: usize = 27;
const CRC: usize = 4;
/// The rest of a longer file is not read. It has room for ten million short names.
const MAX_READ: u64 = 512 << 20;

/// The part of a meta that never changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(super) id: LogId,
    pub(super) name: ChannelName,
    pub(super) created: Timestamp,
    pub(super) partitions: Option<NonZeroU16>,
}

impl Identity {
    pub(super) fn of(meta: &Meta) -> Identity {
        Identity {
            id: meta.id,
            name: meta.name.clone(),
            created: meta.created,
            partitions: meta.options.partitions,
        }
    }

    /// Stands in for the meta until that is read. Its settings are not the channel's.
    pub(super) fn placeholder(&self) -> Meta {
        let mut meta = Meta::from_head(self.name.clone(), self.id, self.created);
        meta.options.partitions = self.partitions;
        meta
    }

    fn encode(&self, bytes: &mut Vec<u8>) {
        let (start, name) = (bytes.len(), self.name.as_str().as_bytes());
        bytes.extend_from_slice(&self.id.0);
        bytes.extend_from_slice(&self.created.0.to_le_bytes());
        bytes.extend_from_slice(&self.partitions.map_or(0, NonZeroU16::get).to_le_bytes());
        bytes.push(u8::try_from(name.len()).unwrap_or(0));
        bytes.extend_from_slice(name);
        bytes.extend(crc32c(&bytes[start..]).to_le_bytes());
    }

    /// Takes the first entry off `bytes`, if it is intact.
    fn decode(bytes: &mut &[u8]) -> Option<Identity> {
        let (entry, rest) = bytes.split_at_checked(FIXED + usize::from(*bytes.get(FIXED - 1)?))?;
        let (crc, rest) = rest.split_first_chunk::<CRC>()?;
        if crc32c(entry).to_le_bytes() != *crc {
            return None;
        }
        let identity = Identity {
            id: LogId(*entry.first_chunk()?),
            created: Timestamp(i64::from_le_bytes(*entry[16..].first_chunk()?)),
            partitions: NonZeroU16::new(u16::from_le_bytes(*entry[24..].first_chunk()?)),
            name: ChannelName::new(std::str::from_utf8(&entry[FIXED..]).ok()?).ok()?,
        };
        *bytes = rest;
        Some(identity)
    }
}

/// The state of the file.
#[derive(Debug, Default)]
pub(super) struct Catalogue {
    /// Its length, if all of it is intact. Otherwise nothing can be added.
    len: Option<u64>,
    /// Its entries, with those of deleted channels.
    entries: usize,
}

impl Catalogue {
    /// Reads the entries before the first that is not intact.
    pub(super) fn read(disk: &dyn Disk) -> (Catalogue, HashMap<LogId, Identity>) {
        let bytes = disk.open(PATH, Open::Read).and_then(|file| {
            read_exactly(&*file, 0, usize::try_from(file.size()?.min(MAX_READ)).unwrap_or(0))
        });
        let bytes = bytes.unwrap_or_default();
        let Some(mut rest) = bytes.strip_prefix(MAGIC) else { return Default::default() };
        let all: Vec<_> = std::iter::from_fn(|| Identity::decode(&mut rest)).collect();
        let catalogue = Catalogue { len: rest.is_empty().then_some(bytes.len() as u64), entries: all.len() };
        // A partition whose meta had lost the count may get it back from the others, which needs that meta.
        let whole = all.into_iter().filter(|it| it.name.partition().is_some() == it.partitions.is_some());
        (catalogue, whole.map(|identity| (identity.id, identity)).collect())
    }

    /// Adds the channels that the file lacks. It is written anew from `all` the store's `channels` if it is not whole, or half of it is
    /// out of date. A store with few channels begins none.
    pub(super) fn add(
        &mut self,
        disk: &dyn Disk,
        new: &[Identity],
        channels: usize,
        all: impl FnOnce() -> Vec<Identity>,
    ) {
        let least = table_sizes().catalogue;
        let written = match self.len.take() {
            Some(len) if self.entries + new.len() <= 2 * channels.max(least) => self.append(disk, len, new),
            None if channels < least => Ok(()),
            _ => self.rewrite(disk, &all()),
        };
        if let Err(error) = written {
            tracing::debug!(%error, "cannot write the catalogue: the next start takes longer");
        }
    }

    fn append(&mut self, disk: &dyn Disk, len: u64, new: &[Identity]) -> io::Result<()> {
        let mut bytes = if len == 0 { MAGIC.to_vec() } else { Vec::new() };
        new.iter().for_each(|identity| identity.encode(&mut bytes));
        let end = len + bytes.len() as u64;
        if disk.max_file_len().is_some_and(|limit| end > limit) {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        if !bytes.is_empty() {
            let how = if len == 0 { Open::CreateNew } else { Open::Write };
            disk.open(PATH, how)?.write_all_at(&[IoSlice::new(&bytes)], len)?;
        }
        (self.len, self.entries) = (Some(end), self.entries + new.len());
        Ok(())
    }

    fn rewrite(&mut self, disk: &dyn Disk, all: &[Identity]) -> io::Result<()> {
        if_found(disk.remove_file(PATH))?;
        self.entries = 0;
        self.append(disk, 0, all)
    }
}
