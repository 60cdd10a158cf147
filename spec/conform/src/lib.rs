//! Tests an implementation of the netchan protocol against the numbered statements of its specification.
//!
//! The README describes the program and the language of the cases. Tests in Rust can call [`run`] instead.
//!
//! | modules, lowest first | contents |
//! |---|---|
//! | `value`, `syntax`, `layouts`, `cases`, `statements` | the embedded data |
//! | `decode`, `scope` | the peer's bytes to items; expressions to the kit's bytes |
//! | `transcript`, `input`, `transport`, `stream`, `connection`, `driver` | the peer's connections and process |
//! | `report`, `steps` | verdicts; the interpreter that arrives at them |
//! | `seeded` | runs with random faults, which are judged by their outcome |
#![forbid(unsafe_code)]

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{OnceLock, mpsc};
use std::time::{Duration, Instant};
use std::{fmt, io, thread};

use clap::ValueEnum;

/// Returns the formatted message as an error unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(format!($($message)+).into());
        }
    };
}

mod cases;
mod connection;
mod decode;
mod driver;
mod input;
mod layouts;
mod report;
mod scope;
mod seeded;
mod statements;
mod steps;
mod stream;
mod syntax;
mod transcript;
mod transport;
mod value;

pub use cases::{Case, cases};
pub use report::{Outcome, Report, Verdict};
pub use seeded::seeded_cases;
pub use statements::{Level, Role, Statement, statement, statements};

/// The role in which a peer is tested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
#[non_exhaustive]
pub enum Profile {
    /// A client that receives a channel.
    Receiver,
    /// A client that publishes to a channel.
    Publisher,
    /// A client that does the jobs of a channel.
    Worker,
    /// A node that has channels.
    Server,
}

impl fmt::Display for Profile {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&format!("{self:?}").to_lowercase())
    }
}

/// A part that a client may leave out, and whose absence the wire does not show.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[non_exhaustive]
pub enum Feature {
    /// Authentication with a token.
    Tokens,
    /// A publisher that reconnects and sends again.
    Resending,
    /// A receiver that starts at `latest`.
    StartKinds,
    /// A receiver that checks DIGEST.
    Digest,
}

/// The implementation under test.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Peer {
    /// A running server.
    Server {
        /// Its TCP port, which accepts connections without TLS.
        address: SocketAddr,
        /// A token with all rights, if the server requires one.
        token: Option<String>,
        /// An unsealed channel with the records `a`, `b` and `c`, if the kit cannot publish its own.
        sample: Option<String>,
    },
    /// A client, whose driver is started for each case.
    Client {
        /// The driver's program and first arguments.
        command: Vec<String>,
    },
}

/// The settings of a run.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// Selects the cases whose [lines in the list](Case::listed) contain one of these texts. If it is empty, all run.
    pub only: Vec<String>,
    /// The features whose cases are skipped.
    pub without: Vec<Feature>,
    /// Adds the cases of the strict profile, which a minimal client need not pass.
    pub strict: bool,
    /// Adds a run of each of the [`seeded_cases`] for each of these seeds. It is empty by default.
    pub seeds: Range<u64>,
    /// The time that a step waits for the peer.
    pub timeout: Duration,
    /// The time for which a step watches that the peer does nothing. Too short a time misses bugs, but fails no peer.
    pub quiet: Duration,
    /// The number of cases that run at the same time.
    pub jobs: NonZeroUsize,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            only: Vec::new(),
            without: Vec::new(),
            strict: false,
            seeds: 0..0,
            timeout: Duration::from_secs(10),
            quiet: Duration::from_millis(100),
            jobs: const { NonZeroUsize::new(4).unwrap() },
        }
    }
}

impl Options {
    /// Returns true if [`only`](Self::only), [`strict`](Self::strict) and [`seeds`](Self::seeds) include the case.
    pub fn selects(&self, case: &Case) -> bool {
        let listed = case.listed();
        (self.strict || !case.is_strict)
            && (case.verb.is_none() || !self.seeds.is_empty())
            && (self.only.is_empty() || self.only.iter().any(|part| listed.contains(part)))
    }
}

/// Runs the selected cases of the peer's profiles, and calls `on_outcome` as each one ends.
pub fn run(peer: &Peer, options: &Options, mut on_outcome: impl FnMut(&Outcome)) -> Report {
    let fits_peer = |case: &Case| (case.profile == Profile::Server) == matches!(peer, Peer::Server { .. });
    let scripted = cases().iter().map(|case| (case, None));
    let seeded =
        seeded_cases().iter().flat_map(|case| options.seeds.clone().map(move |seed| (case, Some(seed))));
    let selected: Vec<_> =
        scripted.chain(seeded).filter(|(case, _)| fits_peer(case) && options.selects(case)).collect();
    let verbs = OnceLock::new();
    let judge = |case: &Case, seed| match (case.verb, seed, peer) {
        (Some(verb), Some(seed), Peer::Client { command }) => {
            seeded::run(verb, seed, command, verbs.get_or_init(|| seeded::verbs(command, options)), options)
        }
        _ => steps::run(case, peer, options),
    };
    let (began, next) = (Instant::now(), AtomicUsize::new(0));
    let mut outcomes: Vec<Outcome> = thread::scope(|threads| {
        let (sender, outcomes) = mpsc::channel();
        for sender in std::iter::repeat_n(sender, options.jobs.get().min(selected.len())) {
            let (selected, next) = (&selected, &next);
            threads.spawn(move || {
                while let Some(&(case, seed)) = selected.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let began = Instant::now();
                    let verdict = judge(case, seed);
                    let _ = sender.send(Outcome { case, seed, verdict, time: began.elapsed() });
                }
            });
        }
        outcomes.iter().inspect(|outcome| on_outcome(outcome)).collect()
    });
    outcomes.sort_by_key(|outcome| (outcome.seed, std::ptr::from_ref(outcome.case)));
    Report { outcomes, time: began.elapsed() }
}

/// The early end of a case, with its reason.
enum Stop {
    Failed(String),
    Skipped(String),
}

impl fmt::Display for Stop {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Stop::Failed(reason) | Stop::Skipped(reason)) = self;
        out.write_str(reason)
    }
}

impl From<String> for Stop {
    fn from(reason: String) -> Stop {
        Stop::Failed(reason)
    }
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Stop {
        Stop::Failed(format!("the kit cannot go on: {error}"))
    }
}
