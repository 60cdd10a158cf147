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
const DEFAULTS: &[&str] =
    &["create with variables", "create with defaults", "create with a pattern's defaults"];

const FINDINGS: &[Finding] = &[
    wrong(&["load"], has_deletions, "the row of a deleted key stays", "the rows"),
    wrong(
        &["load", "copy a pattern"],
        is_map,
        "a first run reports the cleaned records as lost",
        "exit code 3",
    ),
    wrong(
        &["recv --each-key, slowly"],
        is_map,
        "the cleaning takes keys that it has not read yet",
        "are gone",
    ),
    wrong(&["recv --each-key by age"], is_map, "a moved record counts as a new one", "that are silent"),
    wrong(&["send a line without a key"], is_map, "the lines before it are not stored", "x: ["),
    wrong(&["restore, and copy back"], is_map, "a map cannot be copied into a map", "DENIED"),
    wrong(&["send, read and delete on a full disk"], is_map, "no key can be deleted", "made smaller"),
    wrong(DEFAULTS, is_map, "a map drops these settings in silence", "dropped"),
    wrong(WORKERS, has_deletions, "a deletion becomes a dead job", "dead"),
    wrong(&["work and take over a broken link"], has_deletions, "a deletion becomes a dead job", "dead"),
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

fn is_map(world: &World) -> bool {
    world.model.is_map
}

fn takes_workers(world: &World) -> bool {
    !is_map(world)
}

fn takes_jobs(world: &World) -> bool {
    takes_workers(world) && !world.model.is_sealed
}

/// A channel that is no map has a deletion, or gets one during the use.
fn has_deletions(world: &World) -> bool {
    !is_map(world)
        && (world.deletes_keys() || world.model.records.iter().any(|record| record.value.is_none()))
}

/// Returns the known fault of this use in this world.
pub(crate) fn finding(name: &str, world: &World) -> Option<&'static Finding> {
    FINDINGS.iter().find(|it| it.uses.contains(&name) && (it.applies)(world))
}
