//! A small selection of seeds. `cargo run --release -p netchan-sim -- --seeds 20000` runs more.

use std::ops::Range;
use std::thread;

use netchan_sim::{Counters, Outcome, run, run_workers};

fn counters_of(seeds: Range<u64>, workers: bool) -> Counters {
    let mut counters = Counters::default();
    let (run, option): (fn(u64, bool) -> Outcome, _) =
        if workers { (run_workers, "--workers ") } else { (run, "") };
    for seed in seeds {
        let outcome = run(seed, false);
        let replay = format!("cargo run --release -p netchan-sim -- {option}--seed {seed} --trace");
        assert_eq!(outcome.violation, None, "{replay}");
        counters.add(&outcome.counters);
    }
    counters
}

#[test]
fn all_guarantees_hold_in_300_seeds_and_every_fault_occurs() {
    let mut counters = Counters::default();
    thread::scope(|scope| {
        let parts = [(0..100, false), (100..200, false), (200..300, false), (0..40, true)];
        let parts = parts.map(|(seeds, workers)| scope.spawn(move || counters_of(seeds, workers)));
        for part in parts {
            counters.add(&part.join().expect("a seed fails: see above"));
        }
    });
    for (name, count) in counters.all() {
        // Too rare to occur in every selection of seeds.
        assert!(count > 0 || ["trimmed_mid_batch", "answers_lost"].contains(&name), "no {name} in 300 seeds");
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in 300..340 {
        let (first, second) = (run(seed, false), run(seed, false));
        assert_eq!(first.hash, second.hash, "seed {seed}");
        assert_eq!(first.counters, second.counters, "seed {seed}");
        assert_ne!(first.hash, run(seed + 1, false).hash, "seed {seed} and the one after it");
    }
    for seed in 300..310 {
        assert_eq!(run_workers(seed, false).hash, run_workers(seed, false).hash, "workers, seed {seed}");
    }
}
