//! `netchan load`: loads the records of a channel, or of all that match a pattern, into a SQLite table.
//!
//! The database alone knows where to continue. Whenever it has another position than expected, receiving begins anew from there.

mod backlog;
mod report;

use std::future::poll_fn;
use std::path::Path;
use std::task::Poll;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use netchan::{
    Error, ErrorKind, Event, Node, Pattern, PatternBuilder, PatternReceiver, Received, Start, Tokio,
    parse_pattern,
};
use netchan_pipeline::sqlite::{Loader, Options, Resumed, may_repeat};
use netchan_pipeline::{Error as LoadError, trail};
use netchan_store::Standby;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};

use self::report::Report;
use crate::args;
use crate::connect::existing;
use crate::connect::partitions::infos;
use crate::connect::timeout::{ConnectTimeout, REPORT_INTERVAL, no_answer};
use crate::exit::Exit;
use crate::stop::Stop;
use crate::terminal::events::{self, print_missing};
use crate::terminal::status::{self, Status};

/// How often to look whether the database was replaced, or `serve` waits for the data directory.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long the database may be locked before that is reported.
const SLOW_LOCK: Duration = Duration::from_secs(3);
/// The pause between attempts to get the database, or a channel that is missing.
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
            channels: args.target.clone(),
            follows: args.follow,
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
    Ok(options)
}

/// A signal has ended the command. All that was loaded is committed.
#[derive(Debug, thiserror::Error)]
#[error("stopped")]
struct Stopped(Exit);

/// Why a receiver has ended.
enum Ended {
    Done,
    /// `netchan serve` waits for the data directory, or the channel has turned out to be sealed or to have partitions.
    ToReopen,
}

enum Next {
    Event(Event),
    Records(Result<Vec<Received>, Error>),
    Tick,
}

struct Loading<'a> {
    args: &'a args::Load,
    options: &'a Options,
    loader: Loader,
    /// The target, or the pattern of its partitions.
    channels: String,
    follows: bool,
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
            self.unlocked(|loader| loader.forget()).await?;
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

    /// Receives until the end, and again whenever the database or the node changes.
    async fn load(&mut self) -> Result<()> {
        let args = self.args;
        let give_up = args.wait.filter(|_| !args.follow).map(|wait| Instant::now().checked_add(wait));
        loop {
            let builder = match self.is_local {
                true if args.all => existing::finder(&args.home, &args.cluster)?,
                true => args.home.here(true)?,
                false => args.home.away()?,
            };
            let node = builder.start().await?;
            let ended = self.receive(&node).await;
            node.shutdown(SHUTDOWN).await?;
            let may_wait = give_up.is_some_and(|at| at.is_none_or(|at| Instant::now() < at));
            match ended {
                Ok(Ended::Done) => return Ok(()),
                Ok(Ended::ToReopen) => {}
                Err(error) if matches!(error.downcast_ref(), Some(LoadError::Moved)) => {
                    self.unlocked(Loader::reopen).await?;
                    self.report.moved(&self.loader.resumed());
                }
                Err(error)
                    if may_wait && error.downcast_ref().map(Error::kind) == Some(ErrorKind::NoChannel) =>
                {
                    pause(self.stop).await?
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Loads from the saved positions on.
    async fn receive(&mut self, node: &Node) -> Result<Ended> {
        let (args::Load { target, wait, home, .. }, follows) = (self.args, self.follows);
        let mut limit = ConnectTimeout::new(target, *wait, !self.args.follow, self.args.follow)
            .local(self.is_local)
            .of_pattern();
        let start = self.loader.start();
        let mut builder = node.receiver_of(&self.channels).from(Start::ZERO).follow(follows);
        // A new table is to get all records, also of a node that has returned.
        if !start.is_empty() {
            builder = builder.resume(start);
        }
        if let Some(cursor) = &self.args.cursor {
            builder = builder.trailing_cursor(cursor.as_str());
        }
        if self.args.all {
            builder = wait
                .filter(|wait| !wait.is_zero())
                .into_iter()
                .fold(builder.all(), PatternBuilder::give_up_after);
        }
        if let Some(filter) = &self.options.filter {
            builder = builder.filter(filter.text());
        }
        let mut receiver = tokio::select! {
            receiver = builder.open() => receiver?,
            error = no_answer(target, wait.filter(|_| !self.args.all)) => return Err(error),
            exit = self.stop.wait() => bail!(Stopped(exit)),
        };
        let standby = (follows && self.is_local)
            .then(|| home.data_dir())
            .transpose()?
            .map(|dir| Standby::of(Some(&dir)));
        let mut ticks = interval_at(Instant::now() + INTERVAL, INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut is_quiet, mut is_behind, mut was_idle) = (false, true, false);
        loop {
            let next = tokio::select! {
                biased;
                exit = self.stop.wait() => bail!(Stopped(exit)),
                _ = ticks.tick() => Next::Tick,
                next = next(&mut receiver, self.loader.batch_len()) => next,
                error = limit.expired(self.status) => return Err(error),
            };
            // The files of held records are sent whole once nothing of such a file has come between two ticks.
            let is_whole =
                matches!(next, Next::Tick) && std::mem::replace(&mut is_quiet, true) && limit.is_connected();
            let is_tick = matches!(next, Next::Tick);
            if std::mem::replace(&mut was_idle, is_tick) && is_tick && std::mem::take(&mut is_behind) {
                // The notices about a backlog are not to use up those for new records.
                status::finish();
            }
            let (records, ended) = match next {
                Next::Event(event) => {
                    limit.see(&event, Instant::now());
                    match event {
                        Event::Recreated { channel } => self.report.other_log(&channel),
                        Event::Left { is_deleted: false, .. } if follows && self.is_sealed(node).await => {
                            self.follows = false;
                            return Ok(Ended::ToReopen);
                        }
                        event => events::print(&event, target, self.status),
                    }
                    continue;
                }
                Next::Tick if follows && self.loader.was_moved() => bail!(LoadError::Moved),
                Next::Tick if limit.is_channel_missing() && self.finds_partitions(node).await => {
                    return Ok(Ended::ToReopen);
                }
                Next::Tick => {
                    let is_wanted = node.is_holder() && standby.as_ref().is_some_and(Standby::is_waiting);
                    (Vec::new(), is_wanted.then_some(Ended::ToReopen))
                }
                Next::Records(Ok(records)) if records.is_empty() => (records, Some(Ended::Done)),
                Next::Records(Ok(records)) => {
                    limit.see_record(self.status);
                    is_quiet &= !records.iter().any(|received| may_repeat(&received.record));
                    (records, None)
                }
                Next::Records(Err(error))
                    if error.kind() == ErrorKind::NoChannel && self.finds_partitions(node).await =>
                {
                    return Ok(Ended::ToReopen);
                }
                Next::Records(Err(error)) => {
                    if let ErrorKind::Truncated { .. } = error.kind() {
                        let positions = receiver.positions();
                        for (_, position) in
                            positions.iter().filter(|(_, position)| Some(position.log) == error.log())
                        {
                            self.unlocked(|loader| loader.roll_back(*position)).await?;
                        }
                    }
                    self.missing(error, &receiver)?;
                    continue;
                }
            };
            let after = receiver.positions();
            // Without records too: gaps and the filter move the positions.
            if is_whole || matches!(ended, Some(Ended::Done)) {
                let (held, loaded) = self.unlocked(|loader| loader.release(&after)).await?;
                self.report.release(held.len());
                self.report.loaded(&held, loaded);
            } else {
                let loaded = self.unlocked(|loader| loader.load(&records, &after)).await?;
                self.report.loaded(&records, loaded);
            }
            if self.args.cursor.is_some() && (is_tick || ended.is_some()) {
                tokio::select! {
                    moved = trail(receiver.commit_all(self.loader.stored())) => moved?,
                    exit = self.stop.wait() => bail!(Stopped(exit)),
                }
                ticks.reset();
            }
            if let Some(ended) = ended {
                return Ok(ended);
            }
        }
    }

    /// Returns whether the target is a channel with partitions, which are received from now on.
    async fn finds_partitions(&mut self, node: &Node) -> bool {
        let has_partitions = !self.args.all
            && !Pattern::is_meant(&self.channels)
            && !self.channels.rsplit('/').take(1).any(|name| name.contains('@'))
            && timeout(INTERVAL, node.info(&self.channels))
                .await
                .is_ok_and(|info| info.is_err_and(|error| error.partitions().is_some()));
        if has_partitions {
            self.channels += "@*";
        }
        has_partitions
    }

    /// Returns whether the target is a channel that is sealed, with all its partitions.
    async fn is_sealed(&self, node: &Node) -> bool {
        let Ok(target) = self.args.target.parse() else { return false };
        !self.args.all
            && matches!(timeout(INTERVAL, infos(node, &target)).await, Ok(Ok(infos)) if infos.iter().all(|info| info.sealed))
    }

    /// Reports a gap, a roll-back or the end of one channel of a pattern.
    ///
    /// # Errors
    /// The error ends the command.
    fn missing(&mut self, error: Error, receiver: &PatternReceiver<Tokio>) -> Result<()> {
        let exit = match print_missing(error, &self.args.target, self.status) {
            Ok(exit) => exit,
            Err(error)
                if receiver.is_closed() || !(self.args.all || Pattern::is_meant(&self.args.target)) =>
            {
                bail!(error)
            }
            Err(error) => {
                self.status.warn_often("ended", error);
                Exit::Error
            }
        };
        if exit == Exit::Truncated {
            self.report.rolled_back();
        }
        self.exit = self.exit.max(exit);
        Ok(())
    }

    async fn unlocked<T>(
        &mut self,
        mut attempt: impl FnMut(&mut Loader) -> Result<T, LoadError>,
    ) -> Result<T> {
        unlocked(&self.args.database, self.stop, self.status, || attempt(&mut self.loader)).await
    }
}

/// Repeats an attempt for as long as another program has the database locked.
async fn unlocked<T>(
    database: &Path,
    stop: &mut Stop,
    status: Status,
    mut attempt: impl FnMut() -> Result<T, LoadError>,
) -> Result<T> {
    let path = database.display();
    let (mut report_at, mut was_reported) = (Instant::now() + SLOW_LOCK, false);
    loop {
        match attempt() {
            Err(LoadError::Locked) => pause(stop).await?,
            done => {
                if was_reported && done.is_ok() {
                    status.tell(format_args!("{path} is no longer locked"));
                }
                return done.map_err(with_options).with_context(|| format!("cannot load into {path}"));
            }
        }
        if Instant::now() >= report_at {
            status.warn(format_args!("another program has {path} locked: waiting for it"));
            (report_at, was_reported) = (Instant::now() + REPORT_INTERVAL, true);
        }
    }
}

async fn pause(stop: &mut Stop) -> Result<()> {
    tokio::select! {
        exit = stop.wait() => bail!(Stopped(exit)),
        () = sleep(PAUSE) => Ok(()),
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

/// The next event, or else the records that have arrived. Cancel safe.
async fn next(receiver: &mut PatternReceiver<Tokio>, most: usize) -> Next {
    poll_fn(|cx| match receiver.poll_event(cx) {
        Poll::Ready(Some(event)) => Poll::Ready(Next::Event(event)),
        _ => receiver.poll_recv_batch(cx, most).map(Next::Records),
    })
    .await
}
