//! Whole nodes that share a bucket.

use std::sync::LazyLock;

use netchan_sim::life::takeover::outcome;

use super::Campaign;

pub(super) static CAMPAIGN: LazyLock<Campaign> = LazyLock::new(|| Campaign::of("--takeover", 0..20, outcome));

#[test]
fn clients_lose_nothing_and_get_nothing_stale_in_takeovers() {
    let Campaign { violations, seen, .. } = &*CAMPAIGN;
    assert!(violations.is_empty(), "{violations:#?}");
    let wanted = [
        "takeovers",
        "arrivals",
        "jobs",
        "lookups",
        "restores",
        "freezes",
        "kills",
        "wiped disks",
        "cuts from the bucket",
        "flaky buckets",
        "failing disks",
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
