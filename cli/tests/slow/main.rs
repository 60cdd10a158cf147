//! Tests of the program that take long, or need Linux or other programs.
#![allow(clippy::unwrap_used, reason = "a panic here is a failed test")]

mod acks;
mod advice;
mod all_holders;
mod batches;
mod bench;
mod borrowers;
mod bridge;
mod bucket_commands;
mod bucket_s3;
mod channel_names;
mod channel_settings;
mod clock_ahead;
mod constant_memory;
mod copied_data;
mod copy;
mod csv;
mod cursors;
#[path = "../all/damage.rs"]
mod damage;
mod demo;
mod disks;
mod doctor;
mod documentation;
mod event_times;
mod faults;
mod filters;
mod fleets;
mod follow;
mod followed_directories;
mod followed_files;
mod followed_rotations;
mod help;
mod http;
mod ineffective_options;
mod inputs;
mod journal;
mod keys;
mod listening;
mod load;
mod logging;
mod marked_invalid;
mod members;
mod metrics;
mod multiline;
mod nodes_without_groups;
mod output_directory;
mod partitions;
mod patterns;
mod peer_limits;
#[path = "../all/program.rs"]
mod program;
mod push;
mod quiet_senders;
mod ranges;
mod receiver_first;
mod receiving;
mod record_formats;
mod released;
mod resumed_files;
mod resumed_receivers;
mod retire;
mod round_trip;
mod sent_before;
#[cfg(target_os = "linux")]
mod shared_folders;
mod sigkill;
#[cfg(target_os = "linux")]
mod slow_disks;
mod slow_links;
mod system_calls;
mod takeover;
mod tls;
mod tokens;
mod top;
mod workers;
