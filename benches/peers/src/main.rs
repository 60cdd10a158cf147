//! The same work done by netchan and by other systems, in turns, on loopback. `README.md` describes the method.
//!
//! | module | has |
//! |---|---|
//! | `streams` | the comparison of streams of records |
//! | `jobs` | the comparison of job queues |
//! | `server` | the servers of the other systems |
//! | `process` | child processes, and their use of CPU and memory |
//! | `spread` | medians and ratios over rounds |
#![forbid(unsafe_code)]

mod jobs;
mod process;
mod server;
mod spread;
mod streams;
mod tls;

use anyhow::Result;
use clap::{Parser, Subcommand};

/// Compare netchan with other systems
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
    /// Run the sender or the receivers of one measurement
    #[command(hide = true)]
    Client { task: String },
}

fn main() -> Result<()> {
    let Arguments { command, streams, list_servers } = Arguments::parse();
    process::raise_file_limit()?;
    match command {
        None if list_servers => list(&streams.programs()),
        None => streams::compare(&streams)?,
        Some(Command::Jobs(jobs)) if list_servers => list(&jobs.programs()),
        Some(Command::Jobs(jobs)) => jobs::compare(&jobs)?,
        Some(Command::Client { task }) => streams::run_client(&task)?,
    }
    Ok(())
}

fn list(programs: &[server::Program]) {
    for program in programs {
        println!("{}", program.name());
    }
}
