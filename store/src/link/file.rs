//! The file `replica/link`: the bucket of a data directory, and how the two relate.

use netchan_proto::bucket::Manifest;

use super::DIR;
use super::trace::{self, Whereabouts};
use crate::StoreError;
use crate::disk::{Disk, if_found};
use crate::meta::{self, failed};

const PATH: &str = "replica/link";
const MAGIC: &[u8; 8] = &meta::LINK_MAGIC;

/// The origin of a directory's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// All are from the bucket, and they may be incomplete.
    Copy,
    /// They were those of the bucket after this entry, and a store may have added to them.
    Restored(u64),
    /// The entries under this claim were made from them. 0 before the first claim of a new chain.
    Owner(u64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) url: String,
    pub(crate) chain: [u8; 16],
    pub(crate) standing: Standing,
    /// Another node may have taken over.
    pub(crate) is_safe: bool,
    /// Closed segments may be missing.
    pub(crate) evicts: bool,
    /// Files are being fetched, and may have holes.
    pub(crate) is_mending: bool,
    /// A restore has begun this copy in a new directory. That of a follower may be all that is left of a damaged bucket.
    pub(crate) is_restoring: bool,
    /// The restore was told that the owner is gone, so this directory may continue a backup that was not released.
    pub(crate) takes_over: bool,
    /// These two come from the [traces](trace) of an owner, and are not saved with the link.
    pub(crate) whereabouts: Whereabouts,
    pub(crate) last_sent: Option<u64>,
}

impl Link {
    pub(crate) fn new(url: &str, chain: [u8; 16], standing: Standing) -> Link {
        Link {
            url: url.to_owned(),
            chain,
            standing,
            is_safe: false,
            evicts: false,
            is_mending: false,
            is_restoring: false,
            takes_over: false,
            whereabouts: Whereabouts::Uncertain,
            last_sent: None,
        }
    }

    /// True if the directory is a copy of the owner's.
    pub(crate) fn is_copied(&self) -> bool {
        self.whereabouts == Whereabouts::Copied
    }

    /// True if a store can only be opened through the bucket.
    pub(crate) fn needs_bucket(&self) -> bool {
        self.standing == Standing::Copy || self.is_safe || self.evicts || self.is_mending
    }

    /// An entry that the chain must have; 0 if none is known.
    pub(crate) fn entry(&self) -> u64 {
        match self.standing {
            Standing::Copy => 0,
            Standing::Restored(entry) | Standing::Owner(entry) => entry,
        }
    }

    /// True if the directory has had all that the bucket has: no other node has changed a file since.
    pub(crate) fn is_current(&self, manifest: &Manifest) -> bool {
        match self.standing {
            Standing::Copy => false,
            Standing::Restored(entry) => manifest.changed <= entry,
            Standing::Owner(claim) => {
                manifest.term_of(manifest.changed) <= claim
                    && self.last_sent.is_none_or(|entry| manifest.changed <= entry)
            }
        }
    }

    /// True if the bucket's newest owner has used another directory. A claim that no entry follows may be this directory's own: its
    /// node may have been killed before it could note that here.
    pub(crate) fn has_other_owner(&self, manifest: &Manifest) -> bool {
        match self.standing {
            Standing::Copy | Standing::Restored(_) => true,
            Standing::Owner(claim) => claim != manifest.term() && manifest.number > manifest.term(),
        }
    }

    pub(crate) fn load(disk: &dyn Disk) -> Result<Option<Link>, StoreError> {
        let what = "its checksum is wrong; restore the bucket into an empty directory";
        let decode =
            |bytes: Vec<u8>| Link::decode(&bytes).ok_or(StoreError::Damaged { path: PATH.to_owned(), what });
        meta::read_small(disk, PATH)?.map(decode).transpose()
    }

    /// As [`load`](Self::load), with the traces of an owner.
    pub(crate) fn load_with_traces(disk: &dyn Disk) -> Result<Option<Link>, StoreError> {
        let Some(mut link) = Link::load(disk)? else { return Ok(None) };
        if let Standing::Owner(claim @ 1..) = link.standing {
            link.whereabouts = trace::whereabouts(disk)?;
            // An owner in safe mode, or of an earlier release, leaves the mark of an earlier claim in place.
            link.last_sent = trace::last_sent(disk)?.filter(|entry| *entry >= claim && !link.is_safe);
        }
        Ok(Some(link))
    }

    /// As [`load_with_traces`](Self::load_with_traces), for one that will rely on it: its writer may have been killed before its sync.
    pub(crate) fn load_durably(disk: &dyn Disk) -> Result<Option<Link>, StoreError> {
        if_found(disk.sync_dir(DIR)).map_err(failed("syncing", DIR))?;
        Link::load_with_traces(disk)
    }

    pub(crate) fn save(&self, disk: &dyn Disk) -> Result<(), StoreError> {
        disk.create_dir(DIR).and_then(|()| disk.sync_dir("")).map_err(failed("creating", DIR))?;
        meta::replace(disk, DIR, "link", &self.encode())
    }

    /// Makes the directory one without a bucket.
    pub(crate) fn remove(disk: &dyn Disk) -> Result<(), StoreError> {
        let removed = disk.size(PATH).and_then(|_| disk.remove_file(PATH)).and_then(|()| disk.sync_dir(DIR));
        if_found(removed).map(drop).map_err(failed("removing", PATH))
    }

    fn encode(&self) -> Vec<u8> {
        let (standing, entry) = match self.standing {
            Standing::Copy => (1, self.is_restoring.into()),
            Standing::Restored(entry) if self.takes_over => (4, entry),
            Standing::Restored(entry) => (2, entry),
            Standing::Owner(entry) => (3, entry),
        };
        let flags = [standing, self.is_safe.into(), self.evicts.into(), self.is_mending.into()];
        meta::seal([MAGIC, &self.chain[..], &u64::to_le_bytes(entry), &flags, self.url.as_bytes()].concat())
    }

    fn decode(bytes: &[u8]) -> Option<Link> {
        let (&chain, rest) = meta::without_crc(bytes)?.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (&entry, rest) = rest.split_first_chunk()?;
        let (&[standing, is_safe, evicts, is_mending], url) = rest.split_first_chunk()?;
        let takes_over = standing == 4;
        let standing = match standing {
            1 => Standing::Copy,
            2 | 4 => Standing::Restored(u64::from_le_bytes(entry)),
            3 => Standing::Owner(u64::from_le_bytes(entry)),
            _ => return None,
        };
        let url = str::from_utf8(url).ok()?;
        Some(Link {
            is_safe: is_safe != 0,
            evicts: evicts != 0,
            is_mending: is_mending != 0,
            is_restoring: standing == Standing::Copy && u64::from_le_bytes(entry) == 1,
            takes_over,
            ..Link::new(url, chain, standing)
        })
    }
}
