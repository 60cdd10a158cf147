//! `netchan load`: loads the records of a channel, or of all that match a pattern, into a SQLite [`Table`].
//!
//! The database alone knows where to continue. Whenever it has another position than expected, receiving begins anew from there.

mod backlog;
mod report;

use std::cell::RefCell;
use std::future::poll_fn;
use std::os::unix::fs::MetadataExt;
use std::task::Poll;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use netchan::{
    ChannelPositions, Error, ErrorKind, Event, Filter, Node, Pattern, PatternReceiver, Received, Start,
    Tokio, parse_pattern,
};
use netchan_store::Standby;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};

use self::report::Report;
use crate::args;
use crate::connect::existing;
use crate::connect::partitions::infos;
use crate::connect::timeout::{ConnectTimeout, REPORT_INTERVAL, no_answer};
use crate::exit::Exit;
use crate::output::table::{BY_EVENT_TIME, DECIMAL_COMMA, Held, Saved, Source, Table, is_locked, may_repeat};
use crate::stop::Stop;
use crate::terminal::events::{self, print_missing};
use crate::terminal::status::{self, Status};

/// The most records of one transaction. Other programs may have to wait for it.
const BATCH: usize = 4096;
/// How often to look whether the database was replaced, or `serve` waits for the data directory.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long the database may be locked before that is reported.
const SLOW_LOCK: Duration = Duration::from_secs(3);
/// The pause between attempts to get the database, or a channel that is missing.
const PAUSE: Duration = Duration::from_millis(100);
/// How long the node may take to close its connections.
const SHUTDOWN: Duration = Duration::from_secs(1);

pub(crate) async fn run(args: args::Load, status: Status) -> Result<Exit> {
    if args.wait.is_none() && !args.follow {
        existing::require(&args.home, &args.target)?;
    }
    load(args, &mut Stop::listen()?, status).await.or_else(|error| error.downcast().map(|Stopped(exit)| exit))
}

/// Loads with the options of the last run, and again if a run beside this one changes them.
async fn load(mut given: args::Load, stop: &mut Stop, status: Status) -> Result<Exit> {
    let filter = args::filter::all_of(&given.filters).map_err(anyhow::Error::msg)?;
    let (mut exit, mut options) = (Exit::Done, None);
    loop {
        let (mut args, plain) = (given.clone(), table(&given, filter.as_ref())?);
        keep_options(&mut args, &unlocked(&plain, stop, status, || plain.saved()).await?, status)?;
        let table = table(&args, filter.as_ref())?;
        ensure!(options.as_ref() != Some(&table.source.options), OtherOptions);
        let mut loading = Loading {
            report: Report::new(&args.target, &table, status),
            stop,
            exit,
            args: &args,
            table: &table,
            filter: filter.clone(),
            channels: args.target.clone(),
            follows: args.follow,
            is_from_start: args.from_start,
            status,
        };
        let loaded = loading.run().await;
        loading.report.finish(loaded.is_ok());
        exit = loading.exit;
        match loaded {
            Err(error) if error.is::<OtherOptions>() => {
                (options, given.from_start) = (Some(table.source.options.clone()), false);
            }
            loaded => return loaded.map(|()| exit),
        }
    }
}

/// Adds the options of the `last` run without which rows would be rewritten or rejected.
fn keep_options(args: &mut args::Load, last: &Saved, status: Status) -> Result<()> {
    if args.by.is_none() && last.had(BY_EVENT_TIME)? {
        status.tell(
            "going on with --by event-time, as the last run; --by time would read all records without it",
        );
        args.by = Some(args::By::EventTime);
    }
    if !args.decimal_comma && !args.decimal_point && last.had(DECIMAL_COMMA)? {
        status.tell(
            "going on with --decimal-comma, as the last run; --decimal-point would read all records without it",
        );
        args.decimal_comma = true;
    }
    Ok(())
}

fn table(args: &args::Load, filter: Option<&Filter>) -> Result<Table> {
    let (remote, pattern) = parse_pattern(&args.target)?;
    let name = match &args.table {
        Some(name) => name.clone(),
        None if Pattern::is_meant(&args.target) => {
            bail!("a pattern needs the name of the table: add --table NAME")
        }
        None => pattern.as_str().replace(|c: char| !c.is_alphanumeric(), "_"),
    };
    let mut options = format!("--key-field {}", args.key_field.0.join(".").to_ascii_lowercase());
    options.extend(filter.map(|filter| format!(" --filter {}", filter.text())));
    options.extend((args.by == Some(args::By::EventTime)).then_some(BY_EVENT_TIME));
    options.extend(args.decimal_comma.then_some(DECIMAL_COMMA));
    let source =
        Source { node: remote.map(|remote| remote.to_string()).unwrap_or_default(), pattern, options };
    Ok(Table {
        database: args.database.clone(),
        name,
        key: args.key_field.clone(),
        by: args.by.unwrap_or_default(),
        has_decimal_comma: args.decimal_comma,
        rewrites: args.from_start,
        source,
        schema: RefCell::default(),
    })
}

/// A signal has ended the command. All that was loaded is committed.
#[derive(Debug, thiserror::Error)]
#[error("stopped")]
struct Stopped(Exit);

/// A run beside this one has loaded the same records in another way.
#[derive(Debug, thiserror::Error)]
#[error(
    "another `netchan load` has loaded these records with another --by or decimal sign, so this one ends: start it with the right ones"
)]
struct OtherOptions;

/// Why a receiver has ended.
enum Ended {
    Done,
    /// The database has another position.
    Moved,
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
    table: &'a Table,
    filter: Option<Filter>,
    /// The target, or the pattern of its partitions.
    channels: String,
    follows: bool,
    /// The saved positions do not count, and no new one is saved yet.
    is_from_start: bool,
    report: Report<'a>,
    stop: &'a mut Stop,
    exit: Exit,
    status: Status,
}

impl Loading<'_> {
    async fn run(&mut self) -> Result<()> {
        let (args, table) = (self.args, self.table);
        let mut saved = self.unlocked(|| table.begin(args.follow)).await?;
        self.report.begin(&saved);
        self.is_from_start |= saved.is_outdated;
        let (is_first_run, is_new) = (saved.start.is_empty(), !table.source.is_known(&saved));
        let loaded = self.load(&mut saved).await;
        if is_new && self.report.has_only_rejects() {
            // The next run may have another --key-field, or is to fail in the same way.
            if loaded.is_err() {
                // It has to end now, and for its own reason.
                let _ = table.forget(&saved);
                return loaded;
            }
            self.unlocked(|| table.forget(&saved)).await?;
            bail!(
                "no row is loaded, since all records are in {}: check --key-field and the columns of the table, and send CSV files with --csv",
                table.rejects()
            );
        }
        if is_first_run && loaded.is_ok() && self.filter.is_some() {
            self.report.filtered();
        }
        loaded
    }

    /// Receives until the end, and again whenever the database or the node changes.
    async fn load(&mut self, saved: &mut Saved) -> Result<()> {
        let (args, table) = (self.args, self.table);
        let give_up = args.wait.filter(|_| !args.follow).map(|wait| Instant::now().checked_add(wait));
        loop {
            let builder = if self.is_local() { args.home.here(true)? } else { args.home.away()? };
            let node = builder.start().await?;
            let ended = self.receive(&node, saved).await;
            node.shutdown(SHUTDOWN).await?;
            let may_wait = give_up.is_some_and(|at| at.is_none_or(|at| Instant::now() < at));
            match ended {
                Ok(Ended::Done) => return Ok(()),
                Ok(Ended::ToReopen) => {}
                Ok(Ended::Moved) => {
                    *saved = self.unlocked(|| table.begin(true)).await?;
                    ensure!(!saved.is_outdated, OtherOptions);
                    self.report.moved(saved);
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

    fn is_local(&self) -> bool {
        self.table.source.node.is_empty()
    }

    /// Loads from the `saved` positions on.
    async fn receive(&mut self, node: &Node, saved: &mut Saved) -> Result<Ended> {
        let (args::Load { target, wait, home, .. }, follows) = (self.args, self.follows);
        let mut limit = ConnectTimeout::new(target, *wait, !self.args.follow, self.args.follow)
            .local(self.is_local())
            .of_pattern();
        let start = if self.is_from_start { ChannelPositions::default() } else { saved.start.clone() };
        let mut builder = node.receiver_of(&self.channels).from(Start::ZERO).resume(start).follow(follows);
        if let Some(filter) = &self.filter {
            builder = builder.filter(filter.text());
        }
        let mut receiver = tokio::select! {
            receiver = builder.open() => receiver?,
            error = no_answer(target, *wait) => return Err(error),
            exit = self.stop.wait() => bail!(Stopped(exit)),
        };
        let standby = (follows && self.is_local())
            .then(|| home.data_dir())
            .transpose()?
            .map(|dir| Standby::of(Some(&dir)));
        let mut ticks = interval_at(Instant::now() + INTERVAL, INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut checked, mut held, mut is_quiet) = (None, Held::default(), false);
        let (mut is_behind, mut was_idle) = (true, false);
        loop {
            let next = tokio::select! {
                biased;
                exit = self.stop.wait() => bail!(Stopped(exit)),
                _ = ticks.tick() => Next::Tick,
                next = next(&mut receiver) => next,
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
                Next::Tick if follows && self.was_moved(saved, &mut checked) => return Ok(Ended::Moved),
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
                    if let ErrorKind::Truncated { end, .. } = error.kind() {
                        let (table, positions) = (self.table, receiver.positions());
                        // The error does not name its channel, but receiving goes on at `end` there.
                        for (_, position) in positions.iter().filter(|(_, position)| position.offset == end) {
                            self.unlocked(|| table.roll_back(*position)).await?;
                        }
                    }
                    self.missing(error, &receiver)?;
                    continue;
                }
            };
            let after = receiver.positions();
            let is_at = if !held.is_empty() && (is_whole || matches!(ended, Some(Ended::Done))) {
                let records = held.take();
                self.report.release(records.len());
                self.commit(&records, saved, &after, None).await?
            } else {
                self.commit(&records, saved, &after, Some(&mut held)).await?
            };
            if !is_at {
                return Ok(Ended::Moved);
            }
            if let Some(ended) = ended {
                return Ok(ended);
            }
        }
    }

    /// Loads the records, and saves the positions `after` them, which gaps and the filter move too. Returns false if the database has another position.
    async fn commit(
        &mut self,
        records: &[Received],
        saved: &mut Saved,
        after: &ChannelPositions,
        mut held: Option<&mut Held>,
    ) -> Result<bool> {
        if records.is_empty() && saved.has(after) {
            return Ok(true);
        }
        let table = self.table;
        let loaded = self.unlocked(|| table.load(records, saved, after, held.as_deref_mut())).await?;
        self.is_from_start &= loaded.is_none() || held.is_some_and(|held| !held.is_empty());
        Ok(loaded.map(|loaded| self.report.loaded(records, loaded)).is_some())
    }

    /// Returns whether the target is a channel with partitions, which are received from now on.
    async fn finds_partitions(&mut self, node: &Node) -> bool {
        let has_partitions = !Pattern::is_meant(&self.channels)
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
        matches!(timeout(INTERVAL, infos(node, &target)).await, Ok(Ok(infos)) if infos.iter().all(|info| info.sealed))
    }

    /// Reports a gap, a roll-back or the end of one channel of a pattern.
    ///
    /// # Errors
    /// The error ends the command.
    fn missing(&mut self, error: Error, receiver: &PatternReceiver<Tokio>) -> Result<()> {
        let exit = match print_missing(error, &self.args.target, self.status) {
            Ok(exit) => exit,
            Err(error) if receiver.is_closed() || !Pattern::is_meant(&self.args.target) => bail!(error),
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

    /// Returns whether the database is known to have another position. It is only opened if its file has changed since it was `checked`,
    /// since a reader can make a writer fail.
    fn was_moved(&self, saved: &Saved, checked: &mut Option<(u64, SystemTime)>) -> bool {
        let file =
            self.table.database.metadata().ok().and_then(|file| Some((file.ino(), file.modified().ok()?)));
        if file.is_some() && file == *checked {
            return false;
        }
        // It may be locked, or half copied. A lasting error is met with the next record.
        self.table.is_at(saved).is_ok_and(|is_at| {
            *checked = file;
            !is_at
        })
    }

    async fn unlocked<T>(&mut self, attempt: impl FnMut() -> Result<T>) -> Result<T> {
        unlocked(self.table, self.stop, self.status, attempt).await
    }
}

/// Repeats an attempt for as long as another program has the database locked.
async fn unlocked<T>(
    table: &Table,
    stop: &mut Stop,
    status: Status,
    mut attempt: impl FnMut() -> Result<T>,
) -> Result<T> {
    let path = table.database.display();
    let (mut report_at, mut was_reported) = (Instant::now() + SLOW_LOCK, false);
    loop {
        match attempt() {
            Err(error) if is_locked(&error) => pause(stop).await?,
            done => {
                if was_reported && done.is_ok() {
                    status.tell(format_args!("{path} is no longer locked"));
                }
                return done.map_err(without_code).with_context(|| format!("cannot load into {path}"));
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

/// The cause of an error of SQLite only repeats it, with a number.
fn without_code(error: anyhow::Error) -> anyhow::Error {
    if error.is::<rusqlite::Error>() { anyhow::Error::msg(error.to_string()) } else { error }
}

/// The next event, or else the records that have arrived. Cancel safe.
async fn next(receiver: &mut PatternReceiver<Tokio>) -> Next {
    poll_fn(|cx| match receiver.poll_event(cx) {
        Poll::Ready(Some(event)) => Poll::Ready(Next::Event(event)),
        _ => receiver.poll_recv_batch(cx, BATCH).map(Next::Records),
    })
    .await
}
