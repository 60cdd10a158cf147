//! The command line of the conformance kit.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::net::{SocketAddr, TcpStream};
use std::num::{NonZeroU64, NonZeroUsize};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};
use netchan_conform::{Feature, Level, Options, Peer, Role, Verdict, cases, seeded_cases, statements};

/// Test an implementation of the netchan protocol against its specification
#[derive(Parser)]
#[command(version, after_help = "Exit status: 0 success, 1 a case failed, 2 no case ran or another error")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Select the cases whose lines in `list` contain TEXT, such as `positive receiver/` or `NC-HSK`; can be repeated
    #[arg(long, global = true, value_name = "TEXT")]
    only: Vec<String>,
    /// Add the strict profile: a client keeps written records, renews leases and resends unsettled answers
    #[arg(long, global = true)]
    strict: bool,
    /// Add N runs with random faults for each verb of a client's driver
    #[arg(long, global = true, value_name = "N")]
    seeds: Option<u16>,
    /// Begin those runs at this seed; without --seeds, add only this one [default: 0]
    #[arg(long, global = true, value_name = "SEED")]
    seed: Option<u32>,
    /// Also write the results to FILE as JUnit XML
    #[arg(long, global = true, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Fail a step after it has waited so long for the peer [default: 10]
    #[arg(long, global = true, value_name = "SECONDS")]
    timeout: Option<NonZeroU64>,
    /// Run so many cases at the same time
    #[arg(long, global = true, value_name = "N", default_value_t = Options::default().jobs)]
    jobs: NonZeroUsize,
}

#[derive(Subcommand)]
enum Command {
    /// Test a running server; this leaves channels under `conform/` there
    Server {
        /// IP address and port, such as 127.0.0.1:7000
        address: SocketAddr,
        /// A token with all rights, if the server requires one
        #[arg(long, env = "NETCHAN_TOKEN", hide_env_values = true)]
        token: Option<String>,
        /// For a server without publishing: an unsealed channel with the records `a`, `b` and `c`
        #[arg(long, value_name = "CHANNEL")]
        sample: Option<String>,
    },
    /// Test a client through its driver, as the README describes
    Client {
        /// Skip the cases of features that the client leaves out
        #[arg(long, value_delimiter = ',', value_name = "FEATURES")]
        without: Vec<Feature>,
        /// The driver's program and first arguments
        #[arg(last = true, required = true)]
        command: Vec<String>,
    },
    /// List the cases
    List,
    /// List the statements of the specification that apply to a role
    Statements {
        /// The role
        role: Role,
        /// List only the statements of this level
        #[arg(long)]
        level: Option<Level>,
    },
}

fn main() -> ExitCode {
    run(Arguments::parse()).unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::from(2)
    })
}

fn run(arguments: Arguments) -> Result<ExitCode, String> {
    let mut options = Options::default();
    (options.only, options.strict, options.jobs) = (arguments.only, arguments.strict, arguments.jobs);
    let first_seed = u64::from(arguments.seed.unwrap_or(0));
    options.seeds =
        first_seed..first_seed + arguments.seeds.map_or(arguments.seed.is_some().into(), u64::from);
    if let Some(seconds) = arguments.timeout {
        options.timeout = Duration::from_secs(seconds.get());
    }
    let peer = match arguments.command {
        Command::Server { address, token, sample } => {
            TcpStream::connect_timeout(&address, options.timeout)
                .map_err(|error| format!("cannot connect to {address}: {error}"))?;
            Peer::Server { address, token, sample }
        }
        Command::Client { without, command } => {
            options.without = without;
            Peer::Client { command }
        }
        Command::List => {
            for case in cases().iter().chain(seeded_cases()).filter(|case| options.selects(case)) {
                print(case.listed());
            }
            return Ok(ExitCode::SUCCESS);
        }
        Command::Statements { role, level: wanted } => {
            for statement in statements() {
                if let Some(level) =
                    statement.level(role).filter(|level| wanted.is_none_or(|it| it == *level))
                {
                    let text = statement.text.replace('\n', " ");
                    print(format_args!("{}\t{level}\t{}\t{text}", statement.id, statement.page));
                }
            }
            return Ok(ExitCode::SUCCESS);
        }
    };

    let report = netchan_conform::run(&peer, &options, |outcome| print(outcome));
    for outcome in &report.outcomes {
        if let Verdict::Failed { reason, .. } = &outcome.verdict {
            print(format_args!("failed: {}: {reason}", outcome.case.listed()));
        }
    }
    print(&report);
    if let Some(path) = arguments.junit {
        let written = File::create(&path).and_then(|file| report.write_junit(BufWriter::new(file)));
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    }
    match (report.passed(), report.failed()) {
        (0, 0) => Err("no case ran; `netchan-conform list` shows their names".into()),
        (_, 0) => Ok(ExitCode::SUCCESS),
        _ => Ok(ExitCode::FAILURE),
    }
}

/// Ignores a closed pipe: the exit status still has the result.
fn print(line: impl std::fmt::Display) {
    let _ = writeln!(io::stdout(), "{line}");
}
