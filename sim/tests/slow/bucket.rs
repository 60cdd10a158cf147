//! Stores with a bucket, under faults.

use std::collections::BTreeSet;

use netchan_sim::bucket::{run, run_with_keys};

// NC-BKT-020 NC-BKT-021 NC-BKT-022 NC-BKT-023 NC-BKT-024 NC-BKT-030 NC-BKT-031 NC-BKT-041 NC-BKT-051 NC-BKT-052
#[test]
fn nothing_acknowledged_is_lost_whatever_happens_to_hosts_and_requests() {
    let mut seen = BTreeSet::new();
    // The last one asks for a time before the history.
    for seed in (0..30).chain([65]) {
        let report = run(seed, false);
        assert_eq!(report.violation, None, "replay with --bucket --seed {seed} --trace");
        seen.extend(report.counts.into_keys());
    }
    for what in [
        "wiped disks",
        "replaced owners",
        "late requests",
        "restores of earlier times",
        "times before the history",
        "deleted objects",
        "owners with evicted segments",
        "runs without the bucket",
    ] {
        assert!(seen.contains(what), "no {what}");
    }
}

#[test]
fn lookups_equal_scans_after_takeovers_evictions_and_restores() {
    let mut seen = BTreeSet::new();
    // In 598, a kill leaves the directory of a deleted channel with a file of its index, and a power cut follows.
    for seed in [0, 1, 2, 3, 598] {
        let report = run_with_keys(seed, false);
        assert_eq!(report.violation, None, "replay with --bucket-keys --seed {seed} --trace");
        seen.extend(report.counts.into_keys());
    }
    for what in
        ["wiped disks", "replaced owners", "lookups beside evicted segments", "checks after cleanings"]
    {
        assert!(seen.contains(what), "no {what}");
    }
}

#[test]
fn a_seed_repeats() {
    assert!(run(1, true).trace == run(1, true).trace);
}
