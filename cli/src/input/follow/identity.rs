//! The number by which a saved place names a file. The inode alone does not do: once gzip has deleted a file, the next new one gets it.

use std::time::{SystemTime, UNIX_EPOCH};

use sha2::{Digest, Sha256};

use crate::input::content::Content;

/// The bits that are those of the inode in any case.
const LOW: u64 = 0xffff_ffff;

/// An inode, with a hash of the file's creation time XORed into its upper half, since a note has no room for another number. It is the plain
/// inode if the file system keeps no such time, and in places of earlier builds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity(pub(crate) u64);

impl Identity {
    pub(crate) fn new(inode: u64, created: Option<SystemTime>) -> Identity {
        let created = created.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        // Some file systems give zero for a time that they do not keep.
        let hash = created.filter(|time| !time.is_zero()).map_or(0, |time| {
            let [a, b, c, d, ..]: [u8; 32] = Sha256::digest(time.as_nanos().to_le_bytes()).into();
            u32::from_le_bytes([a, b, c, d])
        });
        Identity(inode ^ (u64::from(hash) << 32))
    }

    pub(super) fn of(content: &Content) -> Identity {
        Identity::new(content.id.inode, content.created)
    }

    /// Returns whether the file may have this inode, which is all that a directory entry tells.
    pub(crate) fn may_have(self, inode: u64) -> bool {
        self.0 & LOW == inode & LOW
    }

    /// Returns whether this names the file, as far as can be told.
    pub(super) fn matches(self, inode: u64, created: Option<SystemTime>) -> bool {
        self.0 == inode || self.is_exactly(inode, created)
    }

    /// Returns whether this is the identity that the file has now.
    pub(super) fn is_exactly(self, inode: u64, created: Option<SystemTime>) -> bool {
        // Each rotated file is compared with each other one, and most pairs need no hash.
        self.may_have(inode) && self == Identity::new(inode, created)
    }

    /// The same for an open file.
    pub(super) fn is_of(self, content: &Content) -> bool {
        self.matches(content.id.inode, content.created)
    }

    /// Returns whether this names the file by its creation time too, so that it cannot be a later one.
    pub(super) fn is_surely_of(self, content: &Content) -> bool {
        self.0 != content.id.inode && self == Identity::of(content)
    }
}
