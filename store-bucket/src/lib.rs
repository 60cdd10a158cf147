#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod bucket;
mod error;
mod failure;
mod folder;
mod http;
mod objects;
mod open;
mod os;
mod quote;
mod renewal;
mod settings;

pub use bucket::ObjectBucket;
pub use error::OpenError;
pub use netchan_store::bucket::{LostRecords, Restore, Restored};
pub use open::{open, open_with};
