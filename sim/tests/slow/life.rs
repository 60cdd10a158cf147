//! A small system of whole nodes.

use std::collections::BTreeSet;

use netchan_sim::life::{KNOWN, run, run_with_hash};

#[test]
fn records_arrive_once_and_programs_recover() {
    let (mut seen, mut cut_short) = (BTreeSet::new(), 0);
    for seed in 0..100 {
        let report = run(seed, false);
        assert_eq!(report.violation, None, "replay with --life --seed {seed} --trace");
        cut_short += KNOWN.iter().filter(|known| report.counts.contains_key(known.name)).count();
        seen.extend(report.counts.into_keys());
    }
    assert!(cut_short < 20, "{cut_short} runs have ended at a listed finding, before their last checks");
    for what in [
        "arrivals",
        "jobs",
        "deletions",
        "gaps",
        "rollbacks",
        "restarts",
        "kills",
        "full disks",
        "slow links",
        "silences",
        "steady runs",
    ] {
        assert!(seen.contains(what), "no {what}");
    }
}

#[test]
fn each_listed_finding_still_shows() {
    for known in KNOWN {
        assert!(
            run(known.seed, false).counts.contains_key(known.name),
            "remove it, or find another seed: {known:?}"
        );
    }
}

#[test]
fn a_seed_repeats_step_for_step() {
    let hashes = || (0..10).map(|seed| run_with_hash(seed, false).1).collect::<BTreeSet<_>>();
    let first = hashes();
    assert_eq!(first.len(), 10);
    assert_eq!(hashes(), first);
}

/// A holder and its relay stop together (2317), and a restore undoes the move of a pattern's cursor (4273).
#[test]
fn seeds_that_have_found_faults_pass() {
    for seed in [2317, 4273] {
        assert_eq!(run(seed, false).violation, None, "replay with --life --seed {seed} --trace");
    }
}
