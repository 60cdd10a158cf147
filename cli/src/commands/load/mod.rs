//! `netchan load`: loads the records of a channel, or of all that match a pattern, into a SQLite table.
//!
//! [`Loader::run`] does the work. The command adds signals, limits on waiting, messages and the exit code.

mod backlog;
mod lock;
mod report;

use std::cell::Cell;
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use netchan::{Error, ErrorKind, Node, Pattern, parse_pattern};
use netchan_pipeline::Error as LoadError;
use netchan_pipeline::sqlite::{self, Event, Loader, Options, Resumed};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use self::report::Report;
use crate::args;
use crate::connect::existing;
use crate::connect::timeout::{ConnectTimeout, Seen, answered};
use crate::exit::Exit;
use crate::open_nodes;
use crate::stop::Stop;
use crate::terminal::events::{self, print_missing};
use crate::terminal::status::{self, Status};

/// The pause between attempts to get a channel that is missing.
const PAUSE: Duration = Duration::from_millis(100);
/// How long the node may take to close its connections.
const SHUTDOWN: Duration = Duration::from_secs(1);

pub(crate) async fn run(args: args::Load, status: Status) -> Result<Exit> {
    if args.wait.is_none() && !args.follow && !args.all {
        existing::require(&args.home, &args.target)?;
    }
    load(args, &mut Stop::listen()?, status).await.or_else(|error| error.downcast().map(|Stopped(exit)| exit))
}

/// Loads with the options of the last run, and again if a run beside this one changes them.
async fn load(args: args::Load, stop: &mut Stop, status: Status) -> Result<Exit> {
    let is_local = parse_pattern(&args.target)?.0.is_none();
    let (mut options, mut exit, mut overtaken) = (options(&args)?, Exit::Done, None);
    loop {
        let loader = unlocked(&args.database, stop, status, || Loader::open(&options)).await?;
        let resumed = loader.resumed();
        let chosen = Some((resumed.by, resumed.has_decimal_comma));
        ensure!(
            chosen != overtaken,
            "another `netchan load` has loaded these records with another --by or decimal sign, so this one ends: start it with the right ones"
        );
        let mut loading = Loading {
            report: Report::new(&options, &resumed, status),
            stop,
            exit,
            args: &args,
            options: &options,
            loader,
            is_local,
            status,
        };
        let loaded = loading.run(&resumed).await;
        loading.report.finish(&loading.loader, loaded.is_ok());
        exit = loading.exit;
        match loaded {
            Err(error) if matches!(error.downcast_ref(), Some(LoadError::OtherOptions)) => {
                (overtaken, options.rewrites) = (chosen, false)
            }
            loaded => return loaded.map(|()| exit),
        }
    }
}

fn options(args: &args::Load) -> Result<Options> {
    let table = match &args.table {
        Some(name) => name.clone(),
        None if Pattern::is_meant(&args.target) => {
            bail!("a pattern needs the name of the table: add --table NAME")
        }
        None => parse_pattern(&args.target)?.1.as_str().replace(|c: char| !c.is_alphanumeric(), "_"),
    };
    let mut options = Options::new(&args.target, &args.database, table, args.key_field.clone());
    options.filter = args::filter::all_of(&args.filters).map_err(anyhow::Error::msg)?;
    options.is_of_all = args.all;
    options.by = args.by.map(Into::into);
    options.decimal_comma = (args.decimal_comma || args.decimal_point).then_some(args.decimal_comma);
    (options.rewrites, options.creates_at_once) = (args.from_start, args.follow);
    (options.follows, options.trailing_cursor) = (args.follow, args.cursor.clone());
    options.patience = args.wait.filter(|wait| !wait.is_zero());
    Ok(options)
}

/// A signal has ended the command. All that was loaded is committed.
#[derive(Debug, thiserror::Error)]
#[error("stopped")]
struct Stopped(Exit);

struct Loading<'a> {
    args: &'a args::Load,
    options: &'a Options,
    loader: Loader,
    is_local: bool,
    report: Report<'a>,
    stop: &'a mut Stop,
    exit: Exit,
    status: Status,
}

impl Loading<'_> {
    async fn run(&mut self, resumed: &Resumed) -> Result<()> {
        self.report.begin(resumed);
        let loaded = self.load().await;
        if resumed.is_new && self.report.has_only_rejects() {
            // The next run may have another --key-field, or is to fail in the same way.
            if loaded.is_err() {
                // It has to end now, and for its own reason.
                let _ = self.loader.forget();
                return loaded;
            }
            unlocked(&self.args.database, self.stop, self.status, || self.loader.forget()).await?;
            bail!(
                "no row is loaded, since all records are in {}: check --key-field and the columns of the table, and send CSV files with --csv",
                self.options.rejects()
            );
        }
        if resumed.is_first && loaded.is_ok() && self.options.filter.is_some() {
            self.report.filtered();
        }
        loaded
    }

    /// Receives until the end, and tries again while `--wait` allows the channel to be missing.
    async fn load(&mut self) -> Result<()> {
        let args = self.args;
        let give_up = args.wait.filter(|_| !args.follow).map(|wait| Instant::now().checked_add(wait));
        loop {
            let builder = match self.is_local {
                true if args.all => existing::finder(&args.home, &args.cluster)?,
                true => args.home.here(true)?,
                false => args.home.away()?,
            };
            let node = open_nodes::start(builder).await?;
            let ended = self.receive(&node).await;
            node.shutdown(SHUTDOWN).await?;
            let may_wait = give_up.is_some_and(|at| at.is_none_or(|at| Instant::now() < at));
            match ended {
                Err(error)
                    if may_wait && error.downcast_ref().map(Error::kind) == Some(ErrorKind::NoChannel) =>
                {
                    pause(self.stop).await?
                }
                ended => return ended,
            }
        }
    }

    /// Runs the loader until it ends, a signal comes, or the node or the channel has been missing for too long.
    async fn receive(&mut self, node: &Node) -> Result<()> {
        let (args::Load { target, wait, follow, all, database, .. }, status) = (self.args, self.status);
        let mut limit =
            ConnectTimeout::new(target, *wait, !follow, *follow).local(self.is_local).of_pattern();
        let ((news, mut seen), has_answered) = (mpsc::unbounded_channel(), Cell::new(false));
        let mut report_lock = lock::reporter(database, status);
        let run = self.loader.run(node, |event| {
            has_answered.set(true);
            // The receiver of the news outlives the run.
            let _ = match &event {
                Event::Connection(event) => news.send(Seen::Event(event.clone())),
                Event::Loaded { records: [_, ..], .. } | Event::Locked(_) => news.send(Seen::Records),
                _ => Ok(()),
            };
            match event {
                Event::Locked(_) | Event::Unlocked => report_lock(event),
                event => self.exit = self.exit.max(print(event, &mut self.report, target, status)),
            }
        });
        let loading = async {
            let mut run = pin!(limit.limit_waits_of(run, &mut seen, status));
            match answered(target, wait.filter(|_| !all), &mut run).await {
                Err(_) if has_answered.get() => run.await,
                loaded => loaded?,
            }
        };
        let loaded = tokio::select! {
            biased;
            exit = self.stop.wait() => bail!(Stopped(exit)),
            loaded = loading => loaded?,
        };
        if limit.is_connected() {
            limit.report_connected(status);
        }
        loaded.map_err(|error| explained(error, database))
    }
}

/// Reports an event, and returns the exit code that it calls for.
fn print(event: Event<'_>, report: &mut Report<'_>, target: &str, status: Status) -> Exit {
    match event {
        Event::Loaded { records, loaded, were_held, .. } => {
            if were_held {
                report.release(records.len());
            }
            report.loaded(records, loaded);
        }
        // The notices about a backlog are not to use up those for new records.
        Event::CaughtUp => status::finish(),
        Event::Moved(resumed) => report.moved(&resumed),
        Event::Connection(netchan::Event::Recreated { channel }) => report.other_log(&channel),
        Event::Connection(event) => events::print(&event, target, status),
        Event::Loss(error) | Event::Failed(error) => {
            let exit = print_missing(error, target, status).unwrap_or_else(|error| {
                status.warn_often("ended", error);
                Exit::Error
            });
            if exit == Exit::Truncated {
                report.rolled_back();
            }
            return exit;
        }
        _ => {}
    }
    Exit::Done
}

/// Repeats an attempt for as long as another program has the database locked.
async fn unlocked<T>(
    database: &Path,
    stop: &mut Stop,
    status: Status,
    attempt: impl FnMut() -> Result<T, LoadError>,
) -> Result<T> {
    tokio::select! {
        biased;
        done = sqlite::unlocked(attempt, lock::reporter(database, status)) => done.map_err(|error| explained(error, database)),
        exit = stop.wait() => bail!(Stopped(exit)),
    }
}

async fn pause(stop: &mut Stop) -> Result<()> {
    tokio::select! {
        exit = stop.wait() => bail!(Stopped(exit)),
        () = sleep(PAUSE) => Ok(()),
    }
}

/// Names the database in its errors. Those of the channel get their hints later.
fn explained(error: LoadError, database: &Path) -> anyhow::Error {
    match error {
        LoadError::Channel(error) => error.into(),
        error => with_options(error).context(format!("cannot load into {}", database.display())),
    }
}

/// Adds the options that avoid an error.
fn with_options(error: LoadError) -> anyhow::Error {
    match &error {
        LoadError::UnfitTable(_) => anyhow!("{error} with --table"),
        LoadError::MixedOptions => anyhow!("{error} by --decimal-comma or --decimal-point, and by --by"),
        LoadError::KeyNotUnique { table, column } => anyhow!(
            "{error}: check --key-field. If that is the ID, run CREATE UNIQUE INDEX {table}_{column} ON {table} ({column})"
        ),
        LoadError::OtherKey { table, field } => anyhow!(
            "the table {table} was loaded with --key-field {field}: give that again, or choose another table with --table. If that field \
             was wrong, drop the table: it is then loaded anew"
        ),
        _ => error.into(),
    }
}
