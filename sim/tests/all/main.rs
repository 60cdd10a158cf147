//! A few seeds of the simulator. The slow tests run hundreds, and the other simulations.

#[test]
fn all_guarantees_hold_in_the_first_seeds() {
    for seed in 0..3 {
        assert_eq!(netchan_sim::run(seed, false).violation, None, "seed {seed}");
    }
    assert_eq!(netchan_sim::run_workers(0, false).violation, None);
}
