//! The small system with lookups, transfers, and a channel that keeps the latest record of each key.

use std::sync::LazyLock;

use netchan_sim::life::keys::outcome;

use super::Campaign;

/// These few have all crossings between them, and all roles.
pub(super) static CAMPAIGN: LazyLock<Campaign> =
    LazyLock::new(|| Campaign::of("--keys", [6, 26, 34, 49, 55, 69, 172, 214], outcome));

#[test]
fn answers_equal_scans_and_no_value_is_lost_or_comes_back() {
    let Campaign { violations, seen, .. } = &*CAMPAIGN;
    assert!(violations.is_empty(), "{violations:#?}");
    let wanted = [
        "answers of get",
        "answers of history",
        "answers of each_key",
        "answers of filters",
        "local answers",
        "remote answers",
        "large remote answers",
        "answers of copies",
        "answers of queues",
        "answers after retention",
        "answers after truncations",
        "answers after cleanings",
        "answers after expiry",
        "answers after restores",
        "answers after power cuts",
        "answers after kills",
        "answers after full disks",
        "answers over slow links",
        "answers after spoiled index files",
        "deleted index files",
        "torn index files",
        "stale index files",
        "added indexes",
        "removed indexes",
        "transfers",
        "conflicts",
        "sums of balances",
        "moved records",
        "maps that equal the lookups",
        "whole maps",
        "whole maps after a loss",
    ];
    let missing: Vec<_> = wanted.into_iter().filter(|what| !seen.contains(what)).collect();
    assert!(missing.is_empty(), "no seed of CI has these: {missing:?}");
}

#[test]
fn a_seed_repeats_step_for_step() {
    let hash = || outcome(1, false).hash;
    let first = hash();
    assert_ne!(first, 0, "a task has panicked");
    assert_eq!(hash(), first);
}
