//! A cluster of whole nodes, whose channels are found by name.

use std::sync::LazyLock;

use netchan_sim::life::cluster::outcome;

use super::Campaign;

/// Without optimisation, encrypting the datagrams of one seed takes seconds. These few have all roles between them.
pub(super) static CAMPAIGN: LazyLock<Campaign> =
    LazyLock::new(|| Campaign::of("--cluster", [0, 3, 5, 7, 13], outcome));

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
        "unreadable channels",
        "whole censuses",
    ] {
        assert!(seen.contains(what), "no {what}");
    }
}

/// In this seed a receiver loses its node between taking its cursor and opening the log, and another member has a namesake.
#[test]
fn a_cursor_keeps_its_receiver_to_its_log_before_that_is_opened() {
    assert_eq!(outcome(545, false).report.violation, None);
}

#[test]
fn a_seed_repeats_step_for_step() {
    let hash = || outcome(14, false).hash;
    let first = hash();
    assert_ne!(first, 0, "a task has panicked");
    assert_eq!(hash(), first);
}
