#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![cfg_attr(docsrs, feature(doc_cfg))]

// Hidden items serve netchan's own program, and may change in any release.
pub mod copy;
pub mod export;
pub mod follow;
#[doc(hidden)]
pub mod patience;
pub mod query;
#[cfg(feature = "sqlite")]
pub mod sqlite;

mod by;
mod error;
mod late_gaps;
mod maps;
mod selection;
mod source;

pub use self::by::By;
pub use self::error::Error;
pub use self::selection::Selection;
pub use self::source::{Next, Source, nothing_read_since, trail};

#[cfg(test)]
mod tests;
