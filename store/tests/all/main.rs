//! Tests of the store through its public API, one module a behaviour. Those that start processes or count this process's
//! threads are in `tests/process`.

#![allow(clippy::unwrap_used)] // a panic is a failed test

/// Repeats tests of the calling module with the rules of Windows on each disk from [`rig::sim_disk`].
macro_rules! also_under_windows_rules {
    ($($(#[$attribute:meta])* $test:ident),+ $(,)?) => {
        mod windows_rules {
            $(#[test]
            $(#[$attribute])*
            fn $test() {
                crate::rig::WINDOWS_RULES.set(true);
                super::$test();
            })+
        }
    };
}

mod ages;
mod append_queue;
mod atomic_appends;
mod bit_flips;
mod bucket;
mod catalogue;
mod channel_names;
mod clock_changes;
mod committer_threads;
mod copies;
mod crash;
mod cursors;
mod deletions;
mod disk_format;
mod full_disk;
mod idle_logs;
mod journal;
mod kept_sizes;
mod keys;
mod later_formats;
mod listing;
mod log;
mod log_model;
mod many_segments;
mod new_channels;
mod opening;
mod orphans;
mod partitions;
mod pitfalls;
mod power_cuts;
mod quiet_producers;
mod random_damage;
mod reading;
mod reading_without_writing;
mod real_disk;
mod recreated_channels;
mod renewal;
mod repair;
mod retention;
mod retention_pins;
mod rig;
mod seal;
mod seal_digest;
mod sim_disk;
mod state_log;
mod truncation;
mod unpacking;
mod upkeep;
mod verify;
mod visibility;
mod volumes;
mod windows_rules;
mod writeback;
