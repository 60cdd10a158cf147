//! `netchan doctor`: checks the setup of this machine, and says how to solve problems.
//!
//! The checks change nothing, and never open the data directory as a node.
//!
//! | module | checks |
//! |---|---|
//! | [`machine`] | the clock, the limits of a process |
//! | [`disk`] | the data directory: which program uses it, free space, the speed of syncs |
//! | [`times`] | the times of records, against the clock |
//! | [`ports`] | addresses to listen on |
//! | [`nodes`] | this machine's node and others |
//! | [`bucket`] | their roles in buckets |
//! | [`queues`] | the channels for their results and dead jobs |

mod bucket;
mod disk;
mod machine;
mod nodes;
mod ports;
mod queues;
mod tables;
mod times;

use anyhow::{Result, bail};
use serde_json::json;

use crate::args;
use crate::exit::Exit;
use crate::settings::{Settled, tokens};
use crate::terminal::status;
use crate::terminal::status::Plain;
use crate::terminal::stdout::print;
use crate::terminal::units::counted;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Ok,
    /// It works, but should be improved.
    Warning,
    /// It does not work.
    Problem,
}

impl Verdict {
    fn word(self) -> &'static str {
        match self {
            Verdict::Ok => "ok",
            Verdict::Warning => "warning",
            Verdict::Problem => "problem",
        }
    }

    fn colour(self) -> &'static str {
        match self {
            Verdict::Ok => "\x1b[32m",
            Verdict::Warning => "\x1b[33m",
            Verdict::Problem => "\x1b[1;31m",
        }
    }
}

/// The result of a check.
#[derive(Clone, Debug)]
struct Finding {
    check: &'static str,
    verdict: Verdict,
    what: String,
    /// What the user can do. Empty if the verdict is ok.
    help: String,
}

impl Finding {
    fn ok(check: &'static str, what: impl Into<String>) -> Finding {
        Finding { check, verdict: Verdict::Ok, what: what.into(), help: String::new() }
    }

    fn warning(check: &'static str, what: impl Into<String>, help: impl Into<String>) -> Finding {
        Finding { check, verdict: Verdict::Warning, what: what.into(), help: help.into() }
    }

    fn problem(check: &'static str, what: impl Into<String>, help: impl Into<String>) -> Finding {
        Finding { check, verdict: Verdict::Problem, what: what.into(), help: help.into() }
    }

    fn line(&self, has_colour: bool) -> String {
        let (on, off) = if has_colour { (self.verdict.colour(), "\x1b[0m") } else { ("", "") };
        let help = if self.help.is_empty() { String::new() } else { format!(": {}", self.help) };
        let text = format!("{}{help}", self.what);
        format!("{on}{:7}{off}  {:6}  {}", self.verdict.word(), self.check, Plain(text))
    }

    fn json(&self) -> String {
        json!({"check": self.check, "verdict": self.verdict.word(), "what": self.what, "help": self.help})
            .to_string()
    }
}

pub(crate) async fn run(args: args::Doctor, settled: &Settled) -> Result<Exit> {
    let mut all = vec![config(settled)];
    let own = match args.home.data_dir() {
        Ok(dir) => {
            let holder = disk::check(&dir, args.home.store_options(), &mut all).await;
            all.extend(times::check(&dir));
            all.extend(nodes::check_id(&dir, &holder));
            nodes::check_local(&args.home, &dir, holder, &mut all).await
        }
        Err(error) => {
            all.push(Finding::problem("data", format!("{error:#}"), "set HOME, or NETCHAN_DATA_DIR"));
            None
        }
    };
    all.push(machine::clock());
    all.push(machine::limits());
    all.extend(ports::check(&args, own));
    if !args.listen.grant.is_empty() {
        all.push(match tokens::accepted(&args.home, &args.listen.grant) {
            Ok(_) => Finding::ok("tokens", "the files of all grants can be read"),
            Err(error) => {
                Finding::problem("tokens", format!("{error:#}"), "`netchan token --file FILE` makes one")
            }
        });
    }
    let remote = nodes::remote(&args, settled, &mut all);
    for node in remote {
        node.check(&mut all).await;
    }
    let lines: Vec<_> = match args.json {
        true => all.iter().map(Finding::json).collect(),
        false => all.iter().map(|finding| finding.line(status::has_colour())).collect(),
    };
    print(&lines)?;
    match all.iter().filter(|finding| finding.verdict == Verdict::Problem).count() {
        0 => Ok(Exit::Done),
        count => bail!("{} found; see stdout", counted(count as u64, "problem")),
    }
}

fn config(settled: &Settled) -> Finding {
    let places = settled.config.places.len() as u64;
    match (&settled.trouble, &settled.config.path) {
        (Some(trouble), _) => Finding::problem(
            "config",
            format!("{trouble:#}"),
            "correct it: other commands do not run until then",
        ),
        (None, Some(path)) => Finding::ok(
            "config",
            format!("{} is valid and names {}", path.display(), counted(places, "place")),
        ),
        (None, None) => Finding::ok("config", "no configuration file; defaults apply"),
    }
}
