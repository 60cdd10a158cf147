//! Seeded runs: the kit plays a server that fails at random, and judges a client by what arrives.
//!
//! | modules, lowest first | contents |
//! |---|---|
//! | `link`, `network` | one connection; the delays and cuts of all connections |
//! | `model` | the interface between a role and the schedule |
//! | `log`, `deliveries` | a channel that is received; the driver's reports about it |
//! | `publishing`, `calling`, `receiving`, `working` | the server and the judgement for each role |
//! | `schedule` | the order of input and faults |

mod calling;
mod deliveries;
mod link;
mod log;
mod model;
mod network;
mod publishing;
mod receiving;
mod schedule;
mod working;

use std::sync::LazyLock;
use std::time::Instant;

use self::calling::Calling;
use self::model::{Model, World};
use self::publishing::Publishing;
use self::receiving::Receiving;
use self::working::Working;
use crate::Profile::{Publisher, Receiver, Worker};
use crate::driver::Driver;
use crate::input::Input;
use crate::transcript::Transcript;
use crate::{Case, Feature, Options, Profile, Stop, Verdict};

type NewModel = fn(&'static str, &mut World<'_>) -> Box<dyn Model>;

/// The driver's verb in a seeded case, and the server that goes with it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Role {
    verb: &'static str,
    model: NewModel,
}

const ROLES: [(Profile, &str, &str, NewModel); 9] = [
    (Receiver, "NC-MIN-003", "receive", Receiving::channel),
    (Receiver, "NC-PAT-016", "watch", Receiving::pattern),
    (Receiver, "NC-CUR-013", "consume", Receiving::channel),
    (Receiver, "NC-PAT-027", "collect", Receiving::pattern),
    (Publisher, "NC-MIN-004", "publish", Publishing::boxed),
    (Publisher, "NC-APP-032", "append", Publishing::boxed),
    (Publisher, "NC-WRK-056", "call", Calling::boxed),
    (Worker, "NC-WRK-039", "work", Working::boxed),
    (Worker, "NC-WRK-016", "serve", Working::boxed),
];

/// The cases that run once for each of the [seeds](Options::seeds). They are not among [`cases`](crate::cases).
pub fn seeded_cases() -> &'static [Case] {
    static CASES: LazyLock<[Case; ROLES.len()]> = LazyLock::new(|| {
        ROLES.map(|(profile, statement, verb, model)| Case {
            profile,
            statement,
            title: format!("{verb} with faults"),
            is_negative: false,
            is_strict: false,
            steps: Vec::new(),
            role: Some(Role { verb, model }),
        })
    });
    &*CASES
}

/// Asks the driver for the verbs of its seeded runs. A driver that does not know the question may exit, connect or hang.
pub(crate) fn verbs(command: &[String], options: &Options) -> Result<Vec<String>, Stop> {
    let (mut input, began) = (Input::new(), Instant::now());
    let mut driver = Driver::start(command, &["verbs".into(), model::CHANNEL.into()], "", &input)
        .map_err(|error| format!("cannot start {command:?}: {error}"))?;
    driver.events = &["verbs "];
    while driver.status()?.is_none() && driver.accept()?.is_none() && began.elapsed() < options.timeout {
        if let Some((source, bytes)) = input.next(schedule::POLL)? {
            driver.on_output(source, &bytes, &mut Transcript::default());
        }
        if let Some(line) = driver.lines.pop_front() {
            return Ok(String::from_utf8_lossy(line.bytes()?).split(' ').skip(1).map(String::from).collect());
        }
    }
    Ok(Vec::new())
}

pub(crate) fn run(
    role: Role,
    seed: u64,
    command: &[String],
    verbs: &Result<Vec<String>, Stop>,
    options: &Options,
) -> Verdict {
    let verb = role.verb;
    match verbs {
        Err(stop) => Verdict::Failed { reason: stop.to_string(), details: String::new() },
        Ok(verbs) if !verbs.iter().any(|known| known == verb) => {
            Verdict::Skipped { reason: format!("the driver's answer to `verbs` lacks `{verb}`") }
        }
        Ok(_) if matches!(verb, "publish" | "append") && options.without.contains(&Feature::Resending) => {
            Verdict::Skipped { reason: "--without resending".into() }
        }
        Ok(_) => match schedule::run(role, seed, command, options) {
            Ok(()) => Verdict::Passed,
            Err((stop, events)) => Verdict::Failed {
                reason: format!("seed {seed}: {stop}"),
                details: format!("run it again: {}\n\n{events}", command_line(verb, seed, command, options)),
            },
        },
    }
}

fn command_line(verb: &str, seed: u64, command: &[String], options: &Options) -> String {
    let mut line = format!("netchan-conform client --seed {seed} --only '{verb} with faults'");
    if options.strict {
        line += " --strict";
    }
    if options.without.contains(&Feature::StartKinds) {
        line += " --without start-kinds";
    }
    let words: Vec<_> = command.iter().map(|word| format!("'{}'", word.replace('\'', r"'\''"))).collect();
    format!("{line} --timeout {} -- {}", options.timeout.as_secs().max(1), words.join(" "))
}
