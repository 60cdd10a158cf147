//! `netchan recv`: writes the records of one channel, or of all that match a pattern, to stdout, files or commands.
//!
//! Records are gathered while more are available and written when none is. Only written records move the saved position and the
//! cursor. [`source`] is where records come from, [`output`] where they go, and [`receiving`] runs the library's export. [`last`] finds where
//! the last N records begin, [`wanted_keys`] picks the current ones out, and [`event_time`] selects records by their event times. [`losses`]
//! finds those that a sender has missed. The [`adviser`] says why records may be missing.

mod adviser;
mod event_time;
mod last;
mod looks;
mod losses;
mod output;
mod receiving;
mod source;
mod wanted_keys;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::os::fd::OwnedFd;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Result, bail};
use netchan::{ChannelPositions, Error, ErrorKind, Node, Pattern, Start, Target, Timestamp};
use netchan_formats::{Template, time};
use netchan_pipeline::{Source, export, nothing_read_since};

use self::adviser::Adviser;
use self::last::Bound;
use self::receiving::Receiving;
use crate::advice::start::with_advice;
use crate::args::{self, From};
use crate::connect::members::Found;
use crate::connect::timeout::{ConnectTimeout, answered};
use crate::connect::{existing, members};
use crate::exit::Exit;
use crate::output::closed::{is_output_closed, reader_gone, stdout};
use crate::settings::node;
use crate::stop::{Hangup, Stop};
use crate::terminal::closed_stream::was_closed;
use crate::terminal::progress::Progress;
use crate::terminal::status::{self, Status};
use crate::{advice, open_nodes};

/// How long the node of this process, if there is one, may take to close its connections.
const SHUTDOWN: Duration = Duration::from_secs(1);

pub(crate) async fn run(mut args: args::Recv, status: Status) -> Result<Exit> {
    if !args.all && args.format.as_ref().is_some_and(Template::has_node) {
        status::fail("%n and %N in --format are the node of a record, which needs --all; a newline is \\n");
        return Ok(Exit::Usage);
    }
    args.start.last = args.start.last.or(args.current.then_some(1));
    args.trailing_cursor = args.cursor.take_if(|_| args.position.is_some());
    args.is_here = args.is_named_alone().unwrap_or(false);
    args.wanted_from = wanted_from(&args);
    let filtered = args::filter::all_of(&args.filters).map(|filter| args::Recv { filter, ..args });
    let mut args = match filtered.and_then(|args| event_time::resolve(args, status)) {
        Ok(args) => args,
        Err(contradiction) => {
            status::fail(contradiction);
            return Ok(Exit::Usage);
        }
    };
    args.began = args.position.as_deref().and_then(export::first_run_began);
    if let Some((start, began)) = moving_start(&args).zip(args.began) {
        args.start.from = None;
        args.start.since = Some(time::When::At(began.min(start)));
    }
    adviser::check_arguments(&args, status);
    if args.all {
        return receive(&args, status).await;
    }
    if is_missing_here(&args)? {
        if args.cluster.is_given() && !Pattern::is_meant(&args.target) {
            args = located(args, status).await?;
        }
        if let Some(advice) = advice::channels::of_other_nodes(&args, None) {
            bail!("no channel matches {}. {advice}", args.target);
        }
        existing::require(&args.home, &args.target)?;
    }
    if Pattern::is_meant(&args.target) {
        return match receive(&args, status).await {
            Err(error) if last::is_absent(&error) => {
                match advice::channels::of_other_nodes(&args, missing(&args).await?) {
                    Some(advice) => bail!("no channel matches {}. {advice}", args.target),
                    None => Err(error),
                }
            }
            done => done,
        };
    }
    if let Some(saved) = positions_in_partitions(&args) {
        return receive(&all_partitions(at_holder_of(&saved, args).await?), status).await;
    }
    if !args.partitions.is_empty() {
        return receive(&all_partitions(args), status).await;
    }
    match receive(&args, status).await {
        // That the channel has partitions is found out before anything is received.
        Err(error) if is_partitioned(&error) => match args.target.rsplit_once('@') {
            Some((channel, number)) if number.parse::<u16>().is_ok() => {
                bail!("{channel} has no partition {number}; netchan info {channel} lists those that it has")
            }
            _ => receive(&all_partitions(located(args, status).await?), status).await,
        },
        Err(error) if last::is_absent(&error) => {
            let meant = channels_meant(&args).await;
            match if meant.is_some() { meant } else { missing(&args).await? } {
                Some(advice) => bail!("there is no channel {}; {advice}", args.target),
                None if args.is_named_alone()? && !args.cluster.is_given() => bail!(
                    "there is no channel {0}; netchan ls lists the existing ones. On another machine, it would be HOST:PORT/{0}",
                    args.target
                ),
                None => Err(error),
            }
        }
        done => done.inspect(|_| status.show(advice::channels::each_of_one(&args))),
    }
}

/// Returns true if the command does not wait for a channel, and this machine has no data directory, and so no channels. With `--position` or
/// `--cursor` it has to save that there was none.
fn is_missing_here(args: &args::Recv) -> Result<bool> {
    let saves_here = args.position.is_some() || (args.cursor.is_some() && !args.cluster.is_given());
    let is_needed_now = args.no_follow && args.wait.is_none() && !saves_here;
    Ok(args.is_named_alone()? && is_needed_now && existing::missing_dir(&args.home)?.is_some())
}

/// Why a channel that is given by its name alone may be missing in the cluster.
async fn missing(args: &args::Recv) -> Result<Option<String>> {
    if !args.is_named_alone()? {
        return Ok(None);
    }
    let node = open_nodes::start(existing::finder(&args.home, &args.cluster)?).await?;
    Ok(members::explain_missing(&node, &args.cluster).await)
}

/// [`looks::channels_meant`], after the node of the command has ended.
async fn channels_meant(args: &args::Recv) -> Option<String> {
    let target: Target = args.target.parse().ok().filter(|_| args.via.is_none())?;
    let node = args.home.reach(&target).await.ok()?;
    let advice = looks::channels_meant(&node, &args.target).await;
    node.shutdown(SHUTDOWN).await.ok()?;
    advice
}

/// The same command with the address of the node that has the channel, if it was found by its name. A pattern is not looked for.
async fn located(mut args: args::Recv, status: Status) -> Result<args::Recv> {
    let target: Target = args.target.parse()?;
    if target.remote.is_none() && args.via.is_none() {
        let node = open_nodes::start(existing::finder(&args.home, &args.cluster)?).await?;
        match members::locate(&node, &target.name, args.cursor.as_ref(), status).await? {
            Found::At(remote) => args.target = format!("{remote}/{}", target.name),
            Found::NoCluster(error) if args.cluster.is_given() => return Err(error),
            Found::Here | Found::NoCluster(_) => {}
        }
        node.shutdown(SHUTDOWN).await?;
    }
    Ok(args)
}

/// The same command for all partitions of the channel.
fn all_partitions(args: args::Recv) -> args::Recv {
    args::Recv { target: format!("{}@*", args.target), ..args }
}

/// The positions in the channel's partitions, if an earlier run found that it has some.
fn positions_in_partitions(args: &args::Recv) -> Option<ChannelPositions> {
    export::positions_in_partitions(args.position.as_deref()?, &args.target.parse::<Target>().ok()?.name)
}

/// The same command with the address of the member that has the `saved` logs, unless they are this machine's.
async fn at_holder_of(saved: &ChannelPositions, mut args: args::Recv) -> Result<args::Recv> {
    let (true, Some((partition, position))) = (args.is_named_alone()?, saved.iter().next()) else {
        return Ok(args);
    };
    let node = open_nodes::start(existing::finder(&args.home, &args.cluster)?).await?;
    let name = partition.base();
    let is_lost = match node.locate_position(format!("./{partition}"), *position).await {
        Ok(located) if located.log == Some(position.log) => {
            args.target = located.target.remote.map_or(args.target, |remote| format!("{remote}/{name}"));
            false
        }
        Ok(located) => located.target.remote.is_some(),
        Err(error) => {
            error.kind() == ErrorKind::OtherLog
                || args.cluster.is_given()
                || (args.no_follow && members::explain_missing(&node, &args.cluster).await.is_some())
        }
    };
    // Receiving would save that the channel is deleted.
    if is_lost && node.channels(format!("./{name}@")).await.unwrap_or_default().is_empty() {
        bail!(
            "no running member has the channel {name} of the saved position: start its node, or write HOST:PORT/{name}"
        );
    }
    node.shutdown(SHUTDOWN).await?;
    Ok(args)
}

fn is_partitioned(error: &anyhow::Error) -> bool {
    let error = error.downcast_ref::<Error>();
    error.is_some_and(|error| matches!(error.kind(), ErrorKind::Partitioned { .. }))
}

async fn receive(args: &args::Recv, status: Status) -> Result<Exit> {
    let is_remote = source::check(args)?;
    if args.output.is_none() && args.exec.is_none() && was_closed(io::stdout()) {
        bail!(
            "stdout is closed, so that records would be lost: redirect it to a file or a pipe, or use --output"
        );
    }
    let stdout = stdout()?;
    let mut stop = Stop::listen()?;
    let hangup = Hangup::listen(args.output.is_some())?;
    let exec = output::exec(args, &stdout, status)?;
    let mut exporter = output::exporter(args, &stdout, status)?;
    let watched = args.output.is_none().then(|| stdout.try_clone()).transpose()?;
    let mut reader_gone = pin!(reader_gone(watched)?);

    let begins_at_end = begins_at_end(args);
    let first_run = args.began.unwrap_or_else(time::now);
    let began = moving_start(args).or((follows_last(args) || begins_at_first(args)).then_some(first_run));
    if let Some(start) = began
        && (is_remote || !args.can_ask())
    {
        exporter.save_began(start)?;
    }
    let node = start_node(args, is_remote).await?;
    source::check_partitions(&node, args).await?;
    let mut adviser = Adviser::begin(&node, args, &exporter, begins_at_end, status).await;

    let mut timeout = connect_timeout(args, is_remote, &node)?;
    let mut saved = exporter.saved_positions();
    if saved.is_none() && begins_at_first(args) {
        saved = args.began.map(nothing_read_since);
    }
    let open = open(&node, args, saved, &mut timeout, status);
    let source = tokio::select! {
        source = open => source,
        exit = stop.wait() => return Ok(exit),
        () = &mut reader_gone => return Ok(Exit::Done),
    };
    // All records of a channel that comes later are new, and the next run has to know that.
    if source.as_ref().is_err_and(|error| last::is_absent(error) || timeout.is_channel_missing()) {
        if args.is_of_many() && exporter.saved_positions().is_none() {
            exporter.save(|| nothing_read_since(first_run))?;
            exporter.close()?;
        }
        source::keep_start(&node, args, status).await;
    }
    let (mut source, bound) = source.map_err(|error| with_advice(error, args))?;
    adviser.watch(bound.as_ref());

    let progress = progress(&source, &node, args, &stdout, status).await;
    let mut receiving =
        Receiving::new(&mut source, (&mut exporter, exec), timeout, args, (stop, hangup), progress, status);
    receiving.end_at(bound);
    let mut ended = receiving.run(&node, args, &mut reader_gone).await;
    if ended.as_ref().is_err_and(is_output_closed) {
        status.show(advice::start::reader_gone(args));
        ended = Ok(());
    }
    let finished = receiving.finish().await;
    let outcome = ended.is_ok().then(|| receiving.outcome());
    let exit = receiving.exit().max(adviser.conclude(outcome).await);

    drop(receiving);
    drop((source, exporter));
    let is_absent = ended.as_ref().is_err_and(last::is_absent);
    if is_absent {
        source::keep_start(&node, args, status).await;
    }
    // `run` asks the cluster after these errors.
    adviser.close(is_absent || ended.as_ref().is_err_and(is_partitioned)).await?;
    node.shutdown(SHUTDOWN).await?;
    ended.and(finished).map(|()| exit).map_err(|error| with_advice(error, args))
}

/// Opens the receiver at the saved positions, or else where the arguments say. Also returns where the records of `--last` end.
async fn open(
    node: &Node,
    args: &args::Recv,
    saved: Option<ChannelPositions>,
    timeout: &mut ConnectTimeout,
    status: Status,
) -> Result<(Source, Option<Bound>)> {
    let mut start = args.start.place().unwrap_or_else(|| default_start(args));
    let waits = args.wait.is_some_and(|wait| !wait.is_zero());
    if args.no_follow
        && waits
        && args.is_of_many()
        && source::wait_for_match(node, args, timeout, status).await?
        && matches!(start, Start::Latest | Start::Last(_))
    {
        // All records of the new channel were sent since.
        start = Start::Earliest;
    }
    let (start_at, bound) = match saved {
        None if args.searches_current() => last::find_current(node, args, timeout, status).await?.unzip(),
        None if follows_last(args) => (last::find_after_wait(node, args, timeout, status).await?, None),
        None if start != Start::Earliest => {
            let found = last::find(node, args, timeout, status).await?;
            found.map(|(first, ends)| (first, Bound::Ends(ends))).unzip()
        }
        saved => (saved, None),
    };
    let bound = match (bound, start) {
        (Some(bound), _) if args.no_follow || args.searches_current() => Some(bound),
        // The channel did not exist, so that all its records are new.
        (None, _) if args.searches_current() => {
            start = Start::Earliest;
            None
        }
        (None, Start::Last(count)) if args.no_follow && start_at.is_none() => {
            Some(Bound::Count(count, BTreeMap::new()))
        }
        _ => None,
    };
    let (wider, wait) = (source::with_losses(args).from(start), args.wait.filter(|_| !args.all));
    tokio::select! {
        source = answered(&args.target, wait, Source::open(node, &wider, start_at)) => Ok((source??, bound)),
        error = timeout.expired(status) => Err(error),
    }
}

/// Returns whether it receives only new records, because no option names a start.
fn begins_at_end(args: &args::Recv) -> bool {
    args.start.place().is_none() && default_start(args) == Start::Latest
}

/// Returns true if a first run wants all records, so that those are lost which go before it reaches the node.
fn begins_at_first(args: &args::Recv) -> bool {
    args.start.place().unwrap_or_else(|| default_start(args)) == Start::Earliest
}

/// The time at which a first run begins, if a later one would begin later.
fn moving_start(args: &args::Recv) -> Option<Timestamp> {
    match (args.start.place()?, args.start.last) {
        (Start::Ago(ago), None) => Some(time::When::Ago(ago).at(time::now())),
        (Start::Latest, None) => Some(time::now()),
        _ => None,
    }
}

/// Returns whether it follows another node from its last records on, and so is to get all that is sent while it waits for that.
fn follows_last(args: &args::Recv) -> bool {
    let is_live = !args.no_follow && !args.is_here && args.via.is_none() && args.until.is_none();
    is_live && args.start.last.is_some() && args.start.lower_bound().is_none()
}

/// The time from which records are wanted, if that is given: that of `--since`, or else one before `--until`. `--last` is content with any time.
fn wanted_from(args: &args::Recv) -> Option<Timestamp> {
    let has_other_start =
        args.start.from.is_some_and(|from| from != From::Earliest) || args.start.last.is_some();
    let now = time::now();
    let until = args.until.map(|until| until.at(now)).filter(|until| *until <= now).map(|_| Timestamp::MIN);
    let last = args.start.last.filter(|count| *count > 0).map(|_| Timestamp(i64::MAX));
    args.start.since.map(|since| since.at(now)).or(until.filter(|_| !has_other_start)).or(last)
}

/// Where to start without an option for it: with new records, unless `--until` excludes them all, or a saved place would pass
/// the earlier ones for good.
fn default_start(args: &args::Recv) -> Start {
    let now = time::now();
    let is_over = args.until.is_some_and(|until| until.at(now) <= now);
    if is_over || args.keeps_place() { Start::Earliest } else { Start::Latest }
}

async fn start_node(args: &args::Recv, is_remote: bool) -> Result<Node> {
    if args.via.is_some() {
        return node::via().await;
    }
    // A channel that was found by its name may move to another member.
    let builder = if is_remote && !args.is_here {
        args.home.away()?
    } else if is_remote || args.all {
        existing::finder(&args.home, &args.cluster)?
    } else {
        args.home.here_or_in(&args.cluster)?
    };
    Ok(open_nodes::start(builder).await?)
}

/// How long to wait for the node and the channel.
fn connect_timeout(args: &args::Recv, is_remote: bool, node: &Node) -> Result<ConnectTimeout> {
    let is_local = !is_remote && args.can_ask();
    let fail_fast = args.via.is_some() || args.no_follow;
    let timeout = ConnectTimeout::new(&args.target, args.wait, fail_fast, !args.no_follow).local(is_local);
    let timeout = timeout.advise(advice::channels::while_waiting(args, is_local));
    let timeout = if args.all { timeout.of_pattern() } else { timeout };
    let warns = is_local && !node.is_holder();
    Ok(if warns { timeout.warn_if_silent(args.home.data_dir()?) } else { timeout })
}

/// A progress bar, unless nobody watches, or records appear on the terminal anyway.
async fn progress(
    source: &Source,
    node: &Node,
    args: &args::Recv,
    stdout: &OwnedFd,
    status: Status,
) -> Progress {
    let shows_records = stdout.is_terminal() && (args.output.is_none() || args.exec.is_some());
    if !status.is_watched() || shows_records {
        return Progress::none();
    }
    source::progress(source, node, args).await
}
