//! A deterministic simulator for netchan: a node, its receivers and its publishers in one thread.
//!
//! It runs netchan's node, store and proto as they are, and simulates their environment: time, the network,
//! the disk, threads, and programs that send and receive. A seed determines everything; the same seed gives
//! the same run, event for event.
//!
//! | module | contents |
//! |---|---|
//! | `workload` | the plan of a seed: settings, sizes, participants, faults |
//! | `world` | one run: the event loop, and the check for completion |
//! | `env` | state shared by all actors, and the driver of a connection |
//! | `host` | the node and its restarts; `process_disk`: its disk; `appender`: a program in its process |
//! | `names` | plan for channels that are created and deleted |
//! | `parts` | plan for a channel with partitions |
//! | `partition_sender` | sender to all partitions by key; `partitions`: deletes partitions on the node |
//! | `jobs` | plan for workers that share a channel's records; `worker`: one of them; `caller`: sends jobs and waits for results; `node_jobs`: the channel |
//! | `turnover` | creates, fills and deletes channels; `pattern_receiver`: receives them with a pattern |
//! | `reader`, `writer` | remote receivers and publishers; `producing`: sending, shared by local and remote programs |
//! | `network` | byte streams with delays, interruptions and stalls; `tap`: observes their frames |
//! | `clock`, `rng` | time and random numbers |
//! | `oracle` | the guarantees that are checked; `audit`: reads a whole log |
//! | `watch` | checks the node's own status |
//! | `trace` | the history of a run: a hash, counters, log lines |
//! | `members` | another simulation: the members of a cluster |
//! | `bucket` | another simulation: stores that share a bucket |
//! | `appends` | another simulation on the same host and network: atomic appends |
//! | `runtime` | a `Runtime` on which whole nodes run |
//! | `life` | another simulation, on that runtime: a small system of programs that use the public API; `life::keys`: the same with keys; `life::cluster`: a cluster of them |
#![forbid(unsafe_code)]

pub mod appender;
pub mod appends;
pub mod audit;
pub mod bucket;
pub mod caller;
pub mod clock;
pub mod env;
pub mod host;
pub mod jobs;
pub mod life;
pub mod members;
pub mod names;
pub mod network;
pub mod node_jobs;
pub mod oracle;
pub mod partition_sender;
pub mod partitions;
pub mod parts;
pub mod pattern_receiver;
pub mod process_disk;
pub mod producing;
pub mod reader;
pub mod rng;
pub mod runtime;
pub mod tap;
pub mod trace;
pub mod turnover;
pub mod watch;
pub mod worker;
pub mod workload;
pub mod world;
pub mod writer;

pub use trace::Counters;
pub use world::{Outcome, run, run_workers};
