//! The space that stays free on volumes of any size.

use netchan_store::StoreOptions;

#[test]
fn a_free_gib_is_enough_unless_more_than_the_default_share_is_asked_for() {
    const GB: u64 = 1_000_000_000;
    for (min_free_percent, total, least) in
        [(5, 500 * GB, 1 << 30), (5, GB, GB / 20), (10, 500 * GB, 50 * GB), (0, GB, 0)]
    {
        assert_eq!(StoreOptions { min_free_percent, ..StoreOptions::default() }.min_free(total), least);
    }
}
