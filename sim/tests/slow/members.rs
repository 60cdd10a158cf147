//! A small selection of seeds for members. `cargo run --release -p netchan-sim -- --members --seeds 20000` runs more.

use netchan_sim::members::{run, run_collector};

#[test]
fn the_right_members_are_known_in_the_end_and_no_running_one_is_declared_dead() {
    for seed in 0..8 {
        let report = run(seed, false);
        assert_eq!(report.violation, None, "cargo run -p netchan-sim -- --members --seed {seed} --trace");
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in 100..102 {
        assert_eq!(run(seed, true).trace, run(seed, true).trace);
    }
}

// NC-ALL-002, NC-ALL-005
#[test]
fn a_collector_gets_each_record_once_through_kills_joins_and_swapped_addresses() {
    for seed in 0..2 {
        let report = run_collector(seed, false);
        assert_eq!(report.violation, None, "cargo run -p netchan-sim -- --collector --seed {seed} --trace");
        assert!(
            report.counts["connections to a stranger"] > 0 && report.counts["records"] > 5000,
            "{report}"
        );
    }
}
