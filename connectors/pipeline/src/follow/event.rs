//! Events that do not end the sending of files.

use crate::error::InvalidLine;

/// Something has happened in a [`run`](super::run()), which goes on.
#[derive(Debug)]
#[non_exhaustive]
pub enum Event<'a> {
    /// A file has appeared, is left out, or has lost lines, for instance.
    File(&'a netchan_tail::Event),
    /// A line is left out, since the options [skip invalid ones](netchan_tail::Options::skips_invalid).
    Skipped(InvalidLine),
    /// An event of a connection. Each log that is being sent has its own.
    Connection(netchan::Event),
}
