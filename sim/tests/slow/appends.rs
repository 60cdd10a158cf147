//! Atomic appends under faults.

use std::collections::BTreeSet;

use netchan_sim::appends::run;

/// NC-APP-010, NC-APP-011, NC-APP-014, NC-APP-015, NC-APP-032
#[test]
fn appends_are_whole_and_each_input_has_one_output() {
    let mut seen = BTreeSet::new();
    for seed in 0..30 {
        let report = run(seed, false);
        assert_eq!(report.violation, None, "replay with --appends --seed {seed} --trace");
        seen.extend(report.counts.into_iter().filter(|(_, count)| *count > 0).map(|(what, _)| what));
    }
    for what in [
        "outputs",
        "conflicts",
        "notes without records",
        "appends without an answer",
        "kills of the node",
        "kills of programs",
        "power cuts",
        "cut connections",
        "disk failures",
    ] {
        assert!(seen.contains(what), "no {what}");
    }
}

#[test]
fn a_seed_repeats() {
    assert_eq!(run(1, false).counts, run(1, false).counts);
}
