//! Writes received records: to stdout or a file, into a file per channel or per record, to a command, or into a [`table`].
//!
//! [`encoder`] turns records into bytes; [`stream`], [`channel_files`], [`record_files`] and [`exec`] are the outputs they can go to.
//! [`position`], [`length`] and [`commit_schedule`] keep track of where the next run continues. Nothing here knows a connection.

pub(crate) mod batch;
pub(crate) mod channel_files;
pub(crate) mod closed;
pub(crate) mod commit_schedule;
pub(crate) mod exec;
pub(crate) mod file;
pub(crate) mod length;
pub(crate) mod position;
pub(crate) mod record_files;
pub(crate) mod stream;
pub(crate) mod table;
