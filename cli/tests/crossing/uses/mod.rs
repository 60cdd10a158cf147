//! The rows of the table. Each use works in any state of the model, so that seeded runs can try them in any order.
//!
//! A use is a function in a list of `USES`, such as `lines` in `writing.rs`. It works on the channel `x`, and changes `world.model` to match.
//! `world.run` runs a line that may be refused by name, and `world.must` one that may not. Where a use makes no sense, it returns
//! `End::Senseless` with the reason. A command that has nothing to do with channels goes into [`WITHOUT_CHANNELS`] instead.

mod absences;
mod administration;
mod backups;
mod copies;
mod http;
mod jobs;
mod mishaps;
mod nodes;
mod reading;
mod strangers;
mod writing;

use crate::world::{Outcome, World};

#[derive(Clone, Copy)]
pub(crate) struct Use {
    /// The commands that it tries, or the operations of the OpenAPI description, which begin with `http:`.
    pub(crate) of: &'static [&'static str],
    pub(crate) name: &'static str,
    pub(crate) run: fn(&mut World) -> Outcome,
}

const fn of(of: &'static [&'static str], name: &'static str, run: fn(&mut World) -> Outcome) -> Use {
    Use { of, name, run }
}

pub(crate) fn all() -> Vec<Use> {
    [
        writing::USES,
        reading::USES,
        copies::USES,
        backups::USES,
        jobs::USES,
        administration::USES,
        nodes::USES,
        strangers::USES,
        mishaps::USES,
        absences::USES,
        http::USES,
    ]
    .concat()
}

/// The commands and operations that have no use, and why they make no sense for any channel.
pub(crate) const WITHOUT_CHANNELS: &[(&[&str], &str)] = &[
    (&["bench", "bench-soak", "demo"], "it makes its own channels"),
    (&["completions", "config", "examples", "man", "token"], "it opens no data directory"),
    (&["cursor"], "it only groups other commands"),
    (&["members", "http:getHealth", "http:getReady"], "it tells of nodes, and reads no channel"),
    (&["http:getDescription", "http:getPage"], "it returns a file of the program"),
];
