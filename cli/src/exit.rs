//! The exit codes of the program.

use std::process::ExitCode;

/// An exit code. If several apply, the largest is returned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exit {
    /// Done.
    #[default]
    Done = 0,
    /// An error, printed to stderr.
    Error = 1,
    /// The command line, a `NETCHAN_` variable or the configuration file is invalid. For the command line, clap exits.
    Usage = 2,
    /// Done, but some of the requested records no longer exist.
    Gap = 3,
    /// Done, but the log was rolled back, and records that were received are no longer in it.
    Truncated = 4,
    /// A command of `recv --exec` failed, or a job of `call`.
    Command = 5,
    /// The key of `get` has no value.
    NoValue = 6,
    /// The condition of `send --if-keys-unchanged` has failed, and nothing was sent.
    Conflict = 7,
    /// Stopped cleanly by Ctrl-C.
    Interrupted = 130,
    /// Stopped cleanly by SIGTERM.
    Terminated = 143,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit as u8)
    }
}
