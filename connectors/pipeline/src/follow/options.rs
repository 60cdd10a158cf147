//! The options for sending files.

use std::path::PathBuf;

use netchan::Target;
use netchan_formats::RecordBuilder;
use netchan_tail::Identity;

/// The options of a [`run`](super::run()).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    pub(super) target: Target,
    /// The files, and how they are read. Set its [`state_dir`](netchan_tail::Options::state_dir), so that a run knows all rotated files.
    pub files: netchan_tail::Options,
    /// Gives records their keys, headers and event times. By default, each line is a payload.
    pub records: Option<RecordBuilder>,
}

impl Options {
    /// Returns the options to follow the lines of `inputs` into `target`. The channel knows the files as it knows those of
    /// `netchan send --follow`, so either continues where the other has ended.
    pub fn new(target: Target, inputs: impl IntoIterator<Item = impl Into<PathBuf>>) -> Options {
        let mut files = netchan_tail::Options::new(target.name.clone(), inputs);
        // Saved ledgers are found by this text, with its space.
        files.address = format!("{target} ");
        if target.remote.is_none() {
            files.identity = Identity::Local;
        }
        Options { target, files, records: None }
    }
}
