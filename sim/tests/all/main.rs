//! One seed of whole nodes. The slow tests run a hundred, and the other simulations.

#[test]
#[cfg(unix)] // its programs share a data directory
fn all_guarantees_hold_in_the_first_seed() {
    assert_eq!(netchan_sim::life::run(0, false).violation, None);
}
