//! A cluster of whole nodes, whose channels are found by name.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use netchan_sim::life::cluster::outcome;

use super::Campaign;

pub(super) static CAMPAIGN: LazyLock<Campaign> = LazyLock::new(|| Campaign::of("--cluster", 0..16, outcome));

#[test]
fn handles_find_and_keep_their_logs_while_members_fail() {
    let Campaign { violations, seen, .. } = &*CAMPAIGN;
    assert!(violations.is_empty(), "{violations:#?}");
    for what in [
        "arrivals",
        "jobs",
        "visits",
        "look-ups",
        "collected records",
        "choices in a calm cluster",
        "first searches",
        "kills",
        "pauses",
        "outages",
        "moves",
        "swaps",
        "takeovers",
    ] {
        assert!(seen.contains(what), "no {what}");
    }
}

#[test]
fn a_seed_repeats_step_for_step() {
    let hashes = || (0..2).map(|seed| outcome(seed, false).hash).collect::<BTreeSet<_>>();
    let first = hashes();
    assert_eq!(first.len(), 2);
    assert_eq!(hashes(), first);
}
