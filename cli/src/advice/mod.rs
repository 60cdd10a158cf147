//! Warnings and hints for a command that may not do what its user meant.
//!
//! Everything here is pure. A command finds the facts, a function here chooses the [`Notice`](crate::terminal::status::Notice)s, and the
//! command shows them.
//!
//! | module | has advice about |
//! |---|---|
//! | `errors` | an error that ends the program |
//! | `command_line`, `order` | options that are mistaken for others; a file in the place of the channel |
//! | `named_fields` | input that lacks the keys which `send` was told of |
//! | `channels` | channels that are missing, empty, or have lost their first records |
//! | `start` | where a run of `recv` begins, and why it has received nothing |
//! | `filters`, `exec` | a filter or a command of `recv`, judged by its text |
//! | `latest`, `misspelt`, `current` | a filter or `--current`, judged by the latest records |
//! | `event_times` | the time of sending, where the time of the event may be meant |
//! | `work` | a group that cannot do all jobs of its channel |

pub(crate) mod channels;
pub(crate) mod command_line;
pub(crate) mod current;
pub(crate) mod errors;
pub(crate) mod event_times;
pub(crate) mod exec;
pub(crate) mod filters;
pub(crate) mod latest;
pub(crate) mod misspelt;
pub(crate) mod named_fields;
pub(crate) mod order;
pub(crate) mod protection;
pub(crate) mod start;
pub(crate) mod work;

use std::path::Path;

/// The type of the file at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PathKind {
    Missing,
    Directory,
    EmptyFile,
    /// A file that begins as programs and scripts do.
    Program,
    OtherFile,
    /// A pipe, a socket or a device.
    Special,
}

/// Finds what is at a path.
pub(crate) type Look = fn(&Path) -> PathKind;

impl PathKind {
    fn exists(self) -> bool {
        self != PathKind::Missing
    }

    fn is_file(self) -> bool {
        matches!(self, PathKind::EmptyFile | PathKind::Program | PathKind::OtherFile)
    }
}
