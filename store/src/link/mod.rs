//! An open store's view of its bucket. It sends no request: that is done by [`bucket`](crate::bucket).
//!
//! | file | contents |
//! |---|---|
//! | `file` | `replica/link`: the bucket of a data directory, and how the two relate |
//! | `trace` | the place of an owner's directory and its last entry, by which a copy is told from it |
//! | `tombstones` | marks of removed files, by which a removal is told from a loss |
//! | `repaired` | marks of segments that replace those of the bucket |
//! | `blocks` | bytes of evicted segments in memory |
//! | `lease` | the time until which no follower can have taken over |
//! | `tracker` | the durable changes that the bucket lacks, and who waits for them |
//! | `disk` | a disk that reports to the tracker, and reads evicted segments |

pub(crate) mod blocks;
mod disk;
mod file;
mod lease;
pub(crate) mod repaired;
pub(crate) mod tombstones;
pub(crate) mod trace;
mod tracker;

pub(crate) use disk::LinkedDisk;
pub(crate) use file::{Link, Standing};
pub(crate) use tracker::{Cut, Hook, Ticket, Tracker, Update};

/// The folder of the link, the traces and the tombstones.
const DIR: &str = "replica";
