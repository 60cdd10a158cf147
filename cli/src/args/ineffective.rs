//! Options that have no effect beside another one. Scripts have such command lines, so they get a warning and no error.
//!
//! clap lets them pass although they `require` an option, because that one conflicts with the other.

use clap::ArgMatches;
use clap::parser::ValueSource;

use super::{Cluster, Command, Copy, Load, Recv, Send};

/// Each of `options` has no effect `beside` any of the others. Both are ids of arguments.
struct Rule<T> {
    options: &'static [&'static str],
    beside: &'static [&'static str],
    why: &'static str,
    /// Takes the options out of the arguments.
    reset: fn(&mut T),
}

const VIA: &str = "the command makes the connection";

const SEND: &[Rule<Send>] = &[
    Rule {
        options: &["join", "lan", "token", "token_file"],
        beside: &["via"],
        why: VIA,
        reset: |send| {
            (send.cluster, send.home.token, send.home.token_file) = (Cluster::default(), None, None)
        },
    },
    Rule {
        options: &["unsealable"],
        beside: &["seal"],
        why: "an existing channel keeps its setting. A new one gets it, and sealing then fails",
        reset: |send| send.keeping.given.retain(|option| option != "--unsealable"),
    },
];

const RECV: &[Rule<Recv>] = &[
    Rule {
        options: &["join", "lan", "token", "token_file", "data_dir"],
        beside: &["via"],
        why: VIA,
        reset: |recv| {
            recv.cluster = Cluster::default();
            (recv.home.token, recv.home.token_file, recv.home.data_dir) = (None, None, None);
        },
    },
    Rule {
        options: &["epoch"],
        beside: &["format", "time", "null", "delimiter"],
        why: "it needs --json",
        reset: |recv| recv.epoch = false,
    },
    Rule {
        options: &["on_failure"],
        beside: &["output", "null", "delimiter", "raw"],
        why: "it needs --exec",
        reset: |recv| recv.on_failure = None,
    },
    Rule {
        options: &["files"],
        beside: &["exec"],
        why: "it needs --output",
        reset: |recv| recv.files = false,
    },
    Rule {
        options: &["null", "delimiter"],
        beside: &["files"],
        why: "each file has one record",
        reset: |recv| recv.ending = Default::default(),
    },
];

/// Returns whether `option` of `command` has no effect beside `other`.
pub(crate) fn is_beside(command: &str, option: &str, other: &str) -> bool {
    fn has<T>(rules: &[Rule<T>], option: &str, other: &str) -> bool {
        rules.iter().any(|rule| rule.options.contains(&option) && rule.beside.contains(&other))
    }
    match command {
        "send" => has(SEND, option, other),
        "recv" => has(RECV, option, other),
        _ => false,
    }
}

/// Takes such options out of `command`, which was parsed from `matches`. Returns a warning for each one on the command line.
pub(crate) fn remove(command: &mut Command, matches: &ArgMatches) -> Vec<String> {
    match (command, matches.subcommand()) {
        (Command::Send(send), Some((_, matches))) => apply(SEND, send, matches),
        (Command::Recv(recv), Some((_, matches))) => {
            let is_unused = recv.cursor.is_none()
                && matches.value_source("commit_every") == Some(ValueSource::CommandLine);
            let mut warnings = apply(RECV, recv, matches);
            warnings.extend(
                is_unused
                    .then(|| "--commit-every has no effect with --position: it needs --cursor".to_owned()),
            );
            warnings
        }
        (
            Command::Load(Load { all: false, .. }) | Command::Copy(Copy { all: false, .. }),
            Some((_, matches)),
        ) => {
            let given = ["join", "lan"]
                .into_iter()
                .filter(|id| matches.value_source(id) == Some(ValueSource::CommandLine));
            given.map(|option| format!("--{option} has no effect without --all")).collect()
        }
        _ => Vec::new(),
    }
}

fn apply<T>(rules: &[Rule<T>], args: &mut T, matches: &ArgMatches) -> Vec<String> {
    let is_given = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
    // A place may have `via`.
    let is_set = |id: &str| is_given(id) || id == "via" && matches.contains_id(id);
    let mut warnings = Vec::new();
    for rule in rules {
        let Some(other) = rule.beside.iter().find(|id| is_set(id)) else { continue };
        (rule.reset)(args);
        for option in rule.options.iter().filter(|id| is_given(id)) {
            warnings.push(format!(
                "--{} has no effect with --{other}: {}",
                option.replace('_', "-"),
                rule.why
            ));
        }
    }
    warnings
}
