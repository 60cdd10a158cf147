//! A data directory in a bucket: the objects, and the protocol by which one node at a time adds to them (spec/26-bucket.md).
//!
//! The bucket holds a chain of numbered entries. An entry is created only if its number is free, and nothing is overwritten. A node
//! becomes the owner by creating an entry that says so. The next entry of the earlier owner then finds its number taken.
//!
//! | file | contents |
//! |---|---|
//! | `status` | modes, roles, errors |
//! | `names` | the names of files and objects |
//! | `entry`, `manifest` | changes to files; all files after an entry |
//! | `encoding` | entries and checkpoints as bytes |
//! | `requests` | requests, which are repeated until their outcome is known |
//! | `cleanup` | which bytes to move, and which objects to delete |
//! | `history` | the times of entries, and the search for the checkpoint of a time |
//! | `chain` | the state machine: reads, claims, appends |
//!
//! The hidden items are for netchan-store, which connects the state machine to the files. They are no public API.

mod chain;
mod cleanup;
mod encoding;
mod entry;
mod history;
mod manifest;
mod names;
mod requests;
mod status;

pub use self::requests::{Reply, Request};
pub use self::status::{BucketError, BucketMode, BucketRole, BucketStatus};
#[doc(hidden)]
pub use self::{
    chain::{Chain, Event, Stage, Wanted},
    cleanup::Join,
    entry::{Change, Entry, EntryKind, Extent},
    history::Stamp,
    manifest::Manifest,
    names::{FileKind, FileName, Object},
    requests::RequestId,
};
