//! Stores with a bucket, under faults.

use std::collections::BTreeSet;

use netchan_sim::bucket::run;

// NC-BKT-020 NC-BKT-021 NC-BKT-022 NC-BKT-023 NC-BKT-024 NC-BKT-030 NC-BKT-031 NC-BKT-041 NC-BKT-051 NC-BKT-052
#[test]
fn nothing_acknowledged_is_lost_whatever_happens_to_hosts_and_requests() {
    let mut seen = BTreeSet::new();
    for seed in 0..30 {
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
fn a_seed_repeats() {
    assert!(run(1, true).trace == run(1, true).trace);
}
