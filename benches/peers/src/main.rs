//! The same work done by netchan and by other systems, in turns, on loopback. `README.md` describes the method.
//!
//! | module | has |
//! |---|---|
//! | `streams` | the comparison of streams of records |
//! | `jobs` | the comparison of job queues |
//! | `keys` | the comparison of state by key |
//! | `awaited` | the comparison of writers that each wait for their record |
//! | `server` | the servers of the other systems |
//! | `process` | child processes, and their use of CPU and memory |
//! | `lines` | a connection for protocols of lines |
//! | `conditions` | the head of a report |
//! | `spread` | medians and ratios over rounds |
#![deny(unsafe_code)]

#[cfg(feature = "mimalloc")]
#[path = "../../../cli/src/allocator.rs"]
mod allocator;
#[cfg(feature = "http")]
mod awaited;
mod conditions;
mod jobs;
#[cfg(feature = "keys")]
mod keys;
mod lines;
mod process;
mod server;
mod spread;
mod streams;
mod tls;

use anyhow::Result;
use clap::{Parser, Subcommand};

/// Compare netchan with other systems. For state by key, see `keys --help`, and for awaited writes `awaited --help`
#[derive(Parser)]
#[command(bin_name = "benches/peers/run", args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    streams: streams::Options,
    /// List the servers that this run needs, and exit
    #[arg(long, global = true)]
    list_servers: bool,
}

#[derive(Subcommand)]
enum Command {
    /// Compare job queues instead of streams
    Jobs(jobs::Options),
    /// Compare state by key instead of streams
    #[cfg(feature = "keys")]
    Keys(keys::Options),
    /// Run a node for the remote rows of `keys`
    #[cfg(feature = "keys")]
    #[command(hide = true)]
    Node { dir: std::path::PathBuf },
    /// Compare awaited writes to many channels instead of streams
    #[cfg(feature = "http")]
    Awaited(awaited::Options),
    /// Time a start with many channels and a backlog of JSON, beside another build
    #[cfg(feature = "http")]
    Costs(awaited::costs::Options),
    /// Measure what idle channels and rare writes cost a node
    #[cfg(feature = "http")]
    Idle(awaited::idle::Options),
    /// Run a node for `awaited`
    #[cfg(feature = "http")]
    #[command(hide = true)]
    AwaitedNode { dir: std::path::PathBuf, channels: usize, writers: usize },
    /// Run the sender or the receivers of one measurement
    #[command(hide = true)]
    Client { task: String },
}

fn main() -> Result<()> {
    #[cfg(feature = "mimalloc")]
    allocator::configure();
    let Arguments { command, streams, list_servers } = Arguments::parse();
    process::raise_file_limit()?;
    match command {
        None if list_servers => list(&streams.programs()),
        None => streams::compare(&streams)?,
        Some(Command::Jobs(jobs)) if list_servers => list(&jobs.programs()),
        Some(Command::Jobs(jobs)) => jobs::compare(&jobs)?,
        #[cfg(feature = "keys")]
        Some(Command::Keys(keys)) if list_servers => list(&keys.programs()),
        #[cfg(feature = "keys")]
        Some(Command::Keys(keys)) => keys::compare(&keys)?,
        #[cfg(feature = "keys")]
        Some(Command::Node { dir }) => keys::run_node(&dir)?,
        #[cfg(feature = "http")]
        Some(Command::Awaited(awaited)) if list_servers => list(&awaited.programs()),
        #[cfg(feature = "http")]
        Some(Command::Awaited(awaited)) => awaited::compare(&awaited)?,
        #[cfg(feature = "http")]
        Some(Command::AwaitedNode { dir, channels, writers }) => awaited::run_node(&dir, channels, writers)?,
        #[cfg(feature = "http")]
        Some(Command::Costs(_) | Command::Idle(_)) if list_servers => {}
        #[cfg(feature = "http")]
        Some(Command::Idle(idle)) => awaited::idle::compare(&idle)?,
        #[cfg(feature = "http")]
        Some(Command::Costs(costs)) => awaited::costs::compare(&costs)?,
        Some(Command::Client { task }) => streams::run_client(&task)?,
    }
    Ok(())
}

fn list(programs: &[server::Program]) {
    for program in programs {
        println!("{}", program.name());
    }
}
