//! The cells that are known to be wrong. Seeded runs leave them out. The table fails if one is right, so that this list only shrinks.

use crate::kinds::Kind;
use crate::world::World;

pub(crate) struct Finding {
    uses: &'static [&'static str],
    applies: fn(&World) -> bool,
    pub(crate) what: &'static str,
    /// A part of the report, which tells this fault from any other in the same cell.
    pub(crate) sign: &'static str,
}

const fn wrong(
    uses: &'static [&'static str],
    applies: fn(&World) -> bool,
    what: &'static str,
    sign: &'static str,
) -> Finding {
    Finding { uses, applies, what, sign }
}

const WORKERS: &[&str] = &["work", "work --by-key", "take and answer", "answer with a text"];

const FINDINGS: &[Finding] = &[
    wrong(WORKERS, |world| world.kind == Kind::Expiring, "the dead jobs expire too", "keep everything"),
    wrong(
        &["answer with a text"],
        |world| world.model.is_json,
        "the results can no longer be read",
        "GET /v1/stream",
    ),
    wrong(&["answer with a broken reason"], takes_workers, "all answers of the request are void", "400"),
    wrong(
        &["work beside a vanished client"],
        takes_jobs,
        "the jobs of other keys wait for its lease",
        "has runs",
    ),
    wrong(&["truncate beside a worker"], takes_workers, "the deleted jobs still run", "that have run"),
    wrong(
        &["rm the results beside a worker"],
        takes_workers,
        "the open jobs are lost to their worker",
        "in vain",
    ),
    wrong(
        &["serve as a follower"],
        |_| true,
        "it takes answers, which the owner then never gets",
        "[\"answer: ",
    ),
];

fn takes_workers(world: &World) -> bool {
    !world.model.is_map
}

fn takes_jobs(world: &World) -> bool {
    takes_workers(world) && !world.model.is_sealed
}

/// Returns the known fault of this use in this world.
pub(crate) fn finding(name: &str, world: &World) -> Option<&'static Finding> {
    FINDINGS.iter().find(|it| it.uses.contains(&name) && (it.applies)(world))
}
