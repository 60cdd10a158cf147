//! Seeded runs: the kit plays a server that fails at random, and judges a client by what arrives.
//!
//! | modules, lowest first | contents |
//! |---|---|
//! | `link`, `network` | one connection; the delays and cuts of all connections |
//! | `crossing`, `model` | the faults and states of each verb; the interface between a role and the schedule |
//! | `tags`, `log`, `deliveries` | keys and headers; a channel that is received; the driver's reports about it |
//! | `told` | what a publisher has been told |
//! | `publishing`, `calling`, `receiving`, `working` | the server and the judgement for each role |
//! | `run`, `schedule` | the steps with one driver; their order for a seed |

mod calling;
mod crossing;
mod deliveries;
mod link;
mod log;
mod model;
mod network;
mod publishing;
mod receiving;
mod run;
mod schedule;
mod tags;
mod told;
mod working;

use std::sync::LazyLock;
use std::time::Instant;

use clap::ValueEnum;

use self::calling::Calling;
use self::crossing::Crossing;
use self::model::{Model, World};
use self::publishing::Publishing;
use self::receiving::Receiving;
use self::working::Working;
use crate::Profile::{Publisher, Receiver, Worker};
use crate::driver::{Driver, Environment};
use crate::input::Input;
use crate::transcript::Transcript;
use crate::{Case, Feature, Options, Profile, Stop, Verdict};

type NewModel = fn(&'static str, &mut World<'_>) -> Box<dyn Model>;

/// The driver's verb in a seeded case, and the server that goes with it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Verb {
    name: &'static str,
    model: NewModel,
    crossing: &'static Crossing,
}

const VERBS: [(Profile, &str, &str, NewModel, &Crossing); 9] = [
    (Receiver, "NC-MIN-003", "receive", Receiving::channel, &Crossing::RECEIVE),
    (Receiver, "NC-PAT-016", "watch", Receiving::pattern, &Crossing::WATCH),
    (Receiver, "NC-CUR-013", "consume", Receiving::channel, &Crossing::CURSOR),
    (Receiver, "NC-PAT-027", "collect", Receiving::pattern, &Crossing::CURSOR),
    (Publisher, "NC-MIN-004", "publish", Publishing::boxed, &Crossing::PUBLISH),
    (Publisher, "NC-APP-032", "append", Publishing::boxed, &Crossing::APPEND),
    (Publisher, "NC-WRK-056", "call", Calling::boxed, &Crossing::CALL),
    (Worker, "NC-WRK-039", "work", Working::boxed, &Crossing::WORK),
    (Worker, "NC-WRK-016", "serve", Working::boxed, &Crossing::SERVE),
];

/// The cases that run once for each of the [seeds](Options::seeds). They are not among [`cases`](crate::cases).
pub fn seeded_cases() -> &'static [Case] {
    static CASES: LazyLock<[Case; VERBS.len()]> = LazyLock::new(|| {
        VERBS.map(|(profile, statement, name, model, crossing)| Case {
            profile,
            statement,
            title: format!("{name} with faults"),
            is_negative: false,
            is_strict: false,
            steps: Vec::new(),
            verb: Some(Verb { name, model, crossing }),
        })
    });
    &*CASES
}

/// Asks the driver for the verbs of its seeded runs. A driver that does not know the question may exit, connect or hang.
pub(crate) fn verbs(command: &[String], options: &Options) -> Result<Vec<String>, Stop> {
    let (mut input, began) = (Input::new(), Instant::now());
    let mut driver =
        Driver::start(command, &["verbs".into(), model::CHANNEL.into()], Environment::default(), &input)
            .map_err(|error| format!("cannot start {command:?}: {error}"))?;
    driver.events = &["verbs "];
    while driver.status()?.is_none() && driver.accept()?.is_none() && began.elapsed() < options.timeout {
        if let Some((source, bytes)) = input.next(run::POLL)? {
            driver.on_output(source, &bytes, &mut Transcript::default());
        }
        if let Some(line) = driver.lines.pop_front() {
            return Ok(String::from_utf8_lossy(line.bytes()?).split(' ').skip(1).map(String::from).collect());
        }
    }
    Ok(Vec::new())
}

pub(crate) fn run(
    seeded: Verb,
    seed: u64,
    command: &[String],
    verbs: &Result<Vec<String>, Stop>,
    options: &Options,
) -> Verdict {
    let verb = seeded.name;
    match verbs {
        Err(stop) => Verdict::Failed { reason: stop.to_string(), details: String::new() },
        Ok(verbs) if !verbs.iter().any(|known| known == verb) => {
            Verdict::Skipped { reason: format!("the driver's answer to `verbs` lacks `{verb}`") }
        }
        Ok(_) if matches!(verb, "publish" | "append") && options.without.contains(&Feature::Resending) => {
            Verdict::Skipped { reason: "--without resending".into() }
        }
        Ok(verbs) => match schedule::run(seeded, seed, command, verbs, options) {
            Ok(()) => Verdict::Passed,
            Err((reason, events)) => Verdict::Failed {
                reason: format!("seed {seed}: {reason}"),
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
    for feature in options.without.iter().filter_map(ValueEnum::to_possible_value) {
        line += &format!(" --without {}", feature.get_name());
    }
    let words: Vec<_> = command.iter().map(|word| format!("'{}'", word.replace('\'', r"'\''"))).collect();
    format!("{line} --timeout {} -- {}", options.timeout.as_secs().max(1), words.join(" "))
}
