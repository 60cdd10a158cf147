//! Where a run of `recv` begins: a saved position overrides the options, and a run that saves none gets only new records by default.

use std::time::Duration;

use anyhow::anyhow;
use netchan::{Error, ErrorKind, Filter, Pattern, Timestamp};
use netchan_formats::time::When;
use netchan_proto::filter::terms::Operand;

use crate::args::{self, From};
use crate::terminal::status::Notice;

/// While a cursor is this new, somebody may be trying filters with it. Later a job that finds nothing is to be silent.
const TRIAL_TIME: Duration = Duration::from_secs(600);

/// The facts that decide the advice about a run's start position.
pub(crate) struct RunStart<'a> {
    args: &'a args::Recv,
    /// No option names a start or saves a position, so the run receives only new records.
    begins_at_end: bool,
    /// A person watches, and has named a start.
    explains_start: bool,
    /// An earlier run has saved a position, or the cursor exists.
    continues: bool,
    cursor_created: Option<Timestamp>,
}

impl<'a> RunStart<'a> {
    /// It counts as a first run until [`set_saved`](Self::set_saved).
    pub(crate) fn new(args: &'a args::Recv, begins_at_end: bool, is_verbose: bool) -> RunStart<'a> {
        let explains_start = is_verbose && args.start.place().is_some() && args.can_ask();
        RunStart { args, begins_at_end, explains_start, continues: false, cursor_created: None }
    }

    /// Returns true if a message depends on earlier runs. Only then is the node asked for the cursor.
    pub(crate) fn depends_on_saved(&self) -> bool {
        self.explains_start || self.has_exact_start() || self.searches() || self.args.wanted_from.is_some()
    }

    pub(crate) fn set_saved(&mut self, has_positions: bool, cursor_created: Option<Timestamp>) {
        self.continues = has_positions || cursor_created.is_some();
        self.cursor_created = cursor_created;
    }

    pub(crate) fn continues(&self) -> bool {
        self.continues
    }

    /// A saved position overrides `--from`. That is the purpose with `earliest`, but an offset is given to go somewhere else.
    fn has_exact_start(&self) -> bool {
        matches!(self.args.start.from, Some(From::Offset(_) | From::Position(_))) && self.args.can_ask()
    }

    fn searches(&self) -> bool {
        self.args.start.from == Some(From::Earliest) && self.args.filter.is_some() && self.args.no_follow
    }

    /// Names the options that the saved position overrides.
    pub(crate) fn overridden(&self) -> Vec<Notice> {
        let args = self.args;
        let mut notices = Vec::new();
        if !self.continues {
            return notices;
        }
        let overrides =
            |option| format!("{}: continuing at the saved position, which overrides {option}", args.target);
        if self.has_exact_start() {
            notices.push(Notice::Tell(overrides("--from")));
        }
        if args.current {
            let text = overrides("--current");
            let advised = format!("{text}: leave out --position and --cursor to get all current values");
            notices.push(match &args.filter {
                // No new record is old, and a check that cannot fire looks like one that finds all well.
                Some(filter) if args.no_follow && has_time(filter) => Notice::Warn(advised),
                None if args.exec.is_none() => Notice::Tell(advised),
                _ => Notice::Tell(text),
            });
        } else if self.explains_start && args.start.last.is_some() {
            notices.push(Notice::Say(overrides("--last")));
        }
        notices
    }

    /// Says why the run has received nothing. `is_after_last_record` if it has reached the end of a channel that is not empty.
    pub(crate) fn nothing_received(&self, is_after_last_record: bool, now: Timestamp) -> Option<Notice> {
        let args = self.args;
        if self.continues {
            let is_new = self.cursor_created.is_some_and(|created| created > When::Ago(TRIAL_TIME).at(now));
            let text = format!(
                "{}: there is nothing new after the saved position, which overrides --from, --since and --last; to begin again, {}",
                args.target,
                how_to_start_again(args)
            );
            return (self.explains_start || self.searches() && is_new).then_some(Notice::Tell(text));
        }
        let why = if args.no_follow {
            "--no-follow ends where new records begin"
        } else if args.until.is_none() && is_after_last_record {
            "the channel is sealed and receiving began at its end"
        } else {
            return None;
        };
        let text = format!(
            "{}: nothing was received, since {why}; choose a start, such as --from earliest",
            args.target
        );
        self.begins_at_end.then_some(Notice::Warn(text))
    }
}

/// Says that an option cannot bring back the records which earlier runs have passed over with another filter.
pub(crate) fn other_filter(args: &args::Recv) -> Option<Notice> {
    let option = match args.start {
        args::Start { from: Some(From::Earliest), .. } => "--from earliest",
        // A time such as `10m ago` makes another filter of it in each run.
        _ if args.filter.as_ref().is_some_and(has_time) => return None,
        args::Start { since: Some(_), .. } => "--since",
        args::Start { last: Some(_), .. } if !args.current => "--last",
        _ => return None,
    };
    Some(Notice::Tell(format!(
        "{}: {option} has no effect, since a position is saved, and the last run had another filter; to get the earlier records, {}",
        args.target,
        how_to_start_again(args)
    )))
}

/// Only the reader of a pipe knows whether it has processed the records that it has read.
pub(crate) fn reader_gone(args: &args::Recv) -> Option<Notice> {
    args.keeps_place().then(|| {
        Notice::Warn(format!(
            "{}: the reader of the output is gone, and the next run continues after the records that it has read; --exec \
             also waits until they are processed",
            args.target
        ))
    })
}

/// kcat's `-o` is a start, and here it is the output.
pub(crate) fn output_for_start(args: &args::Recv) -> Option<Notice> {
    let is_beginning = args.output.as_ref().is_some_and(|path| path.as_os_str() == "beginning");
    let text = "writing to the file beginning; kcat's -o beginning is --from earliest here";
    (is_beginning && args.start.place().is_none()).then(|| Notice::Tell(text.into()))
}

/// Returns whether a filter compares something with a time.
fn has_time(filter: &Filter) -> bool {
    filter.terms().iter().any(|term| matches!(term.test.bound(), Some(Operand::Time(_))))
}

/// Adds what to do to an error about the saved position.
pub(crate) fn with_advice(error: anyhow::Error, args: &args::Recv) -> anyhow::Error {
    match error.downcast_ref().map(Error::kind) {
        Some(ErrorKind::OtherLog) if args.keeps_place() => anyhow!(
            "{}: the channel was created again, or is a copy. To begin with its first record, {}{} ({error})",
            args.target,
            how_to_start_again(args),
            if args.position.is_some() && has_later_start(args) { " and use --from earliest" } else { "" }
        ),
        Some(ErrorKind::NoCursor) => anyhow!(
            "{error}; it was deleted, or the node has lost its data. To begin with the first record, run again with --from earliest"
        ),
        _ => error,
    }
}

fn has_later_start(args: &args::Recv) -> bool {
    args.start.place().is_some_and(|start| start != netchan::Start::Earliest)
}

/// How to have the next run not continue at the saved position.
fn how_to_start_again(args: &args::Recv) -> String {
    match (&args.cursor, &args.position) {
        (Some(cursor), _) => {
            let quote = if Pattern::is_meant(&args.target) { "'" } else { "" };
            format!(
                "run `netchan cursor reset {quote}{}{quote} {cursor} --from earliest`{}",
                args.target,
                if args.is_named_alone().unwrap_or(true) { "" } else { " with the same token" }
            )
        }
        (None, Some(file)) => format!("delete {}", file.display()),
        (None, None) => String::new(),
    }
}
