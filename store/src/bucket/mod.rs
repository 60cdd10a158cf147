//! A second home for a data directory, in object storage (docs/bucket.md, spec/26-bucket.md).
//!
//! A [`Replica`] ties a directory to a [`Bucket`]. As the owner it uploads what its store makes durable. As a follower it copies what
//! another node uploads, and takes over when that one falls silent. The crate netchan-store-bucket has buckets for S3 and others.
//!
//! | file | contents |
//! |---|---|
//! | `options` | the trait of a bucket, and how to use one |
//! | `files` | reads the directory's files, and compares them with the bucket's |
//! | `download` | makes the directory match the bucket |
//! | `selection`, `salvage` | the files of a selective restore; repairs them, and reports the losses |
//! | `first_upload` | notes the stored objects of a first upload, which goes on after a kill |
//! | `upload` | turns changes into data objects and entries |
//! | `reads`, `unpin`, `upkeep` | fetches evicted segments for readers, and to move them; evicts and cleans up |
//! | `follower`, `owner` | a node before and after its claim |
//! | `trouble` | sums up failed requests for a log |
//! | `engine` | all of that as a state machine, which has a disk but no clock, thread or network |
//! | `replica` | runs the engine in a thread; restores and mends |
//! | `restore` | the options of a restore |

mod download;
mod engine;
mod files;
mod first_upload;
mod follower;
mod options;
mod owner;
mod reads;
mod replica;
mod restore;
mod salvage;
mod selection;
mod trouble;
mod unpin;
mod upkeep;
mod upload;

#[doc(hidden)]
pub use engine::Engine;
pub use netchan_proto::bucket::{BucketError, BucketMode, BucketRole, BucketStatus, Reply, Request};
pub use options::{Bucket, BucketOptions};
#[doc(hidden)]
pub use replica::owned_url;
pub use replica::{Replica, linked_url, mend, restore};
pub use restore::Restore;
pub use salvage::{LostRecords, Restored};
#[doc(hidden)]
pub use trouble::TroubleLog;
