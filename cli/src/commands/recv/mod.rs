//! `netchan recv`: writes the records of one channel, or of all that match a pattern, to stdout, files or commands.
//!
//! Records are gathered while more are available and written when none is. Only written records move the saved position and the
//! cursor. [`source`] is where records come from, [`output`] where they go, and [`receiving`] runs the library's export. [`last`] finds where
//! the last N records begin, [`wanted_keys`] picks the current ones out, and [`event_time`] selects records by their event times. [`notices`] and [`latest`] say why records may be missing,
//! the latter with [`misspelt`] and [`current`]. [`losses`] finds those that a sender has missed.

mod current;
mod event_time;
mod last;
mod latest;
mod losses;
mod misspelt;
mod notices;
mod output;
mod receiving;
mod source;
mod wanted_keys;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::os::fd::OwnedFd;
use std::pin::pin;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use netchan::{
    ChannelPositions, Error, ErrorKind, Filter, Node, Pattern, Start, Target, Timestamp, parse_names,
    parse_pattern,
};
use netchan_formats::{Template, time};
use netchan_pipeline::{Source, export};
use netchan_proto::filter::terms::Operand;
use tokio::sync::oneshot;
use tokio::time::timeout;

use self::last::Bound;
use self::receiving::Receiving;
use crate::args::{self, From};
use crate::connect::members::Found;
use crate::connect::timeout::{ConnectTimeout, answered};
use crate::connect::{existing, members};
use crate::exit::Exit;
use crate::open_nodes;
use crate::output::closed::{is_output_closed, reader_gone, stdout};
use crate::settings::node;
use crate::stop::{Hangup, Stop};
use crate::terminal::closed_stream::was_closed;
use crate::terminal::hints::leaves_out_deeper_names;
use crate::terminal::progress::Progress;
use crate::terminal::status::{self, Status};

/// How long the node of this process, if there is one, may take to close its connections.
const SHUTDOWN: Duration = Duration::from_secs(1);

/// While a cursor is this new, somebody may be trying filters with it. Later a job that finds nothing is to be silent.
const TRIAL_TIME: Duration = Duration::from_secs(600);

pub(crate) async fn run(mut args: args::Recv, status: Status) -> Result<Exit> {
    if !args.all && args.format.as_ref().is_some_and(Template::has_node) {
        status::fail("%n and %N in --format are the node of a record, which needs --all; a newline is \\n");
        return Ok(Exit::Usage);
    }
    args.start.last = args.start.last.or(args.current.then_some(1));
    args.trailing_cursor = args.cursor.take_if(|_| args.position.is_some());
    let is_here = is_named_alone(&args).unwrap_or(false);
    let args = args::Recv { wanted_from: notices::wanted_from(&args), is_here, ..args };
    let filtered = args::filter::all_of(&args.filters).map(|filter| args::Recv { filter, ..args });
    let mut args = match filtered.and_then(|args| event_time::resolve(args, status)) {
        Ok(args) => args,
        Err(contradiction) => {
            status::fail(contradiction);
            return Ok(Exit::Usage);
        }
    };
    args.began = args.position.as_deref().and_then(|path| export::first_run_began(path, is_here));
    if let Some((start, began)) = moving_start(&args).zip(args.began) {
        args.start.since = Some(time::When::At(began.min(start)));
    }
    if args.output.as_ref().is_some_and(|path| path.as_os_str() == "beginning")
        && args.start.place().is_none()
    {
        status.tell("writing to the file beginning; kcat's -o beginning is --from earliest here");
    }
    notices::mention_value(&args, status);
    if args.filter.is_some() {
        notices::mention_age(status);
    }
    notices::mention_read(&args, status);
    notices::mention_missing_program(&args, status);
    notices::mention_silence(&args, status);
    if args.all {
        return receive(&args, status).await;
    }
    if is_missing_here(&args)? {
        if args.cluster.is_given() && !Pattern::is_meant(&args.target) {
            args = located(args, status).await?;
        }
        if let Some(advice) = pattern_advice(&args, None) {
            bail!("no channel matches {}. {advice}", args.target);
        }
        existing::require(&args.home, &args.target)?;
    }
    if Pattern::is_meant(&args.target) {
        return match receive(&args, status).await {
            Err(error) if last::is_absent(&error) => match pattern_advice(&args, missing(&args).await?) {
                Some(advice) => bail!("no channel matches {}. {advice}", args.target),
                None => Err(error),
            },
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
                None if is_named_alone(&args)? && !args.cluster.is_given() => bail!(
                    "there is no channel {0}; netchan ls lists the existing ones. On another machine, it would be HOST:PORT/{0}",
                    args.target
                ),
                None => Err(error),
            }
        }
        done => done.inspect(|_| notices::mention_each(&args, status)),
    }
}

/// Returns true if the command does not wait for a channel, and this machine has no data directory, and so no channels. With `--position` or
/// `--cursor` it has to save that there was none.
fn is_missing_here(args: &args::Recv) -> Result<bool> {
    let saves_here = args.position.is_some() || (args.cursor.is_some() && !args.cluster.is_given());
    let is_needed_now = args.no_follow && args.wait.is_none() && !saves_here;
    Ok(is_named_alone(args)? && is_needed_now && existing::missing_dir(&args.home)?.is_some())
}

/// Returns true if the channel or the pattern is that of one node, and is given without its address.
fn is_named_alone(args: &args::Recv) -> Result<bool> {
    Ok(args.can_ask() && parse_names(&args.target)?.0.is_none())
}

/// Why a channel that is given by its name alone may be missing in the cluster.
async fn missing(args: &args::Recv) -> Result<Option<String>> {
    if !is_named_alone(args)? {
        return Ok(None);
    }
    let node = open_nodes::start(existing::finder(&args.home, &args.cluster)?).await?;
    Ok(members::explain_missing(&node, &args.cluster).await)
}

/// [`latest::channels_meant`], after the node of the command has ended.
async fn channels_meant(args: &args::Recv) -> Option<String> {
    let target: Target = args.target.parse().ok().filter(|_| args.via.is_none())?;
    let node = args.home.reach(&target).await.ok()?;
    let advice = latest::channels_meant(&node, &args.target).await;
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
    let (true, Some((partition, position))) = (is_named_alone(&args)?, saved.iter().next()) else {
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
    let began =
        moving_start(args).or_else(|| follows_last(args).then(|| args.began.unwrap_or_else(time::now)));
    if let Some(start) = began.filter(|_| is_remote || !args.can_ask()) {
        exporter.save_began(start)?;
    }
    let node = start_node(args, is_remote).await?;
    source::check_partitions(&node, args).await?;
    let explains_start = status.is_verbose() && args.start.place().is_some() && args.can_ask();
    let has_exact_start = notices::has_exact_start(args) && args.can_ask();
    // The node is asked for the cursor only if a message depends on it.
    let searches = args.start.from == Some(From::Earliest) && args.filter.is_some() && args.no_follow;
    let depends =
        begins_at_end || explains_start || has_exact_start || searches || args.wanted_from.is_some();
    let created = if depends { cursor_created(&node, args).await } else { None };
    let continues = depends && (exporter.saved_positions().is_some() || created.is_some());
    let (is_first_run, ignores_start) = (begins_at_end && !continues, explains_start && continues);
    if has_exact_start && continues {
        status
            .tell(format_args!("{}: continuing at the saved position, which overrides --from", args.target));
    }
    if args.current && continues {
        let text = format!("{}: continuing at the saved position, which overrides --current", args.target);
        let advice = "leave out --position and --cursor to get all current values";
        match &args.filter {
            // No new record is old, and a check that cannot fire looks like one that finds all well.
            Some(filter) if args.no_follow && has_time(filter) => {
                status.warn(format_args!("{text}: {advice}"))
            }
            None if args.exec.is_none() => status.tell(format_args!("{text}: {advice}")),
            _ => status.tell(text),
        }
    } else if ignores_start && args.start.last.is_some() {
        status.say(format_args!("{}: continuing at the saved position, which overrides --last", args.target));
    }
    let overridden = match args.start {
        args::Start { from: Some(From::Earliest), .. } => Some("--from earliest"),
        // A time such as `10m ago` makes another filter of it in each run.
        _ if args.filter.as_ref().is_some_and(has_time) => None,
        args::Start { since: Some(_), .. } => Some("--since"),
        args::Start { last: Some(_), .. } if !args.current => Some("--last"),
        _ => None,
    };
    if let Some((why, option)) = exporter.passed_over().zip(overridden) {
        status.tell(format_args!(
            "{}: {option} has no effect, since a position is saved, and {why}; to get the earlier records, {}",
            args.target,
            how_to_start_again(args)
        ));
    }
    let lacks_value = args.current && !continues && notices::mention_without_value(&node, args, status).await;
    let is_explained = match args.wanted_from.filter(|_| !continues && !args.current) {
        Some(since) => notices::mention_deleted(&node, args, since, status).await,
        None => false,
    };
    let mut timeout = connect_timeout(args, is_remote, &node)?;
    let open = open(&node, args, exporter.saved_positions(), &mut timeout, status);
    let source = tokio::select! {
        source = open => source,
        exit = stop.wait() => return Ok(exit),
        () = &mut reader_gone => return Ok(Exit::Done),
    };
    if source.as_ref().is_err_and(|error| last::is_absent(error) || timeout.is_channel_missing()) {
        if args.is_of_many() && exporter.saved_positions().is_none() {
            exporter.save(ChannelPositions::default)?;
            exporter.close()?;
        }
        source::keep_start(&node, args, status).await;
    }
    let (mut source, bound) = source.map_err(|error| with_advice(error, args))?;
    let (is_receiving, end) = oneshot::channel();
    let looked_for = args::Recv { current: args.current && !continues, ..args.clone() };
    let values = bound.as_ref().map(last::Bound::values).unwrap_or_default();
    let spelling = tokio::spawn(latest::mention(node.clone(), looked_for, values, end, status));
    let progress = progress(&source, &node, args, &stdout, status).await;
    let mut receiving =
        Receiving::new(&mut source, (&mut exporter, exec), timeout, args, (stop, hangup), progress, status);
    if let Some(bound) = bound {
        receiving.end_at(bound);
    }
    let (running, end) = oneshot::channel();
    let notice = is_named_alone(args)?
        .then(|| tokio::spawn(mention_other_nodes(node.clone(), args.clone(), end, status)));
    let ended = match receiving.run(&node, args, &mut reader_gone).await {
        Err(error) if is_output_closed(&error) => {
            if args.cursor.is_some() || args.position.is_some() {
                status.warn(format_args!(
                    "{}: the reader of the output is gone, and the saved position may be after records that it has not read; --exec \
                     and --output lose none",
                    args.target
                ));
            }
            Ok(())
        }
        ended => ended,
    };
    let finished = receiving.finish().await;
    if ended.is_err() {
        spelling.abort();
    }
    drop(is_receiving);
    let fields = spelling.await.unwrap_or_default();
    if ended.is_ok() {
        receiving.explain_nothing(fields != latest::Fields::Unknown);
    }
    if ended.is_ok() && !is_explained && args.position.is_none() && args.cursor.is_none() {
        latest::mention_event_times(&node, args, receiving.is_empty(), status).await;
    }
    // A check is not to pass over a sensor that has never sent, nor over all for a typo.
    let lacks_value = lacks_value || args.current && receiving.is_empty() && fields == latest::Fields::Unfit;
    let exit = receiving.exit().max(if lacks_value && args.no_follow { Exit::Gap } else { Exit::Done });
    let is_sealed = args.until.is_none() && receiving.is_after_last_record();
    if receiving.is_empty() && ended.is_ok() && is_first_run && (args.no_follow || is_sealed) {
        let why = match args.no_follow {
            true => "--no-follow ends where new records begin",
            false => "the channel is sealed and receiving began at its end",
        };
        status.warn(format_args!(
            "{}: nothing was received, since {why}; {}",
            args.target,
            how_to_start_earlier(args)
        ));
    }
    let is_trial =
        searches && created.is_some_and(|created| created > time::When::Ago(TRIAL_TIME).at(time::now()));
    if receiving.is_empty() && ended.is_ok() && (ignores_start || is_trial) {
        status.tell(format_args!(
            "{}: there is nothing new after the saved position, which overrides --from, --since and --last; to begin again, {}",
            args.target,
            how_to_start_again(args)
        ));
    }
    drop(receiving);
    drop((source, exporter));
    if ended.as_ref().is_err_and(last::is_absent) {
        source::keep_start(&node, args, status).await;
    }
    match (notice, &ended) {
        // `run` asks the cluster after these errors.
        (Some(notice), Err(error)) if last::is_absent(error) || is_partitioned(error) => {
            notice.abort();
            let _ = notice.await;
        }
        (Some(notice), _) => {
            drop(running);
            notice.await?;
        }
        (None, _) => {}
    }
    node.shutdown(SHUTDOWN).await?;
    ended.and(finished).map(|()| exit).map_err(|error| with_advice(error, args))
}

/// Returns whether a filter compares something with a time.
fn has_time(filter: &Filter) -> bool {
    filter.terms().iter().any(|term| matches!(term.test.bound(), Some(Operand::Time(_))))
}

/// Adds what to do to an error about the saved position.
fn with_advice(error: anyhow::Error, args: &args::Recv) -> anyhow::Error {
    match error.downcast_ref().map(Error::kind) {
        Some(ErrorKind::OtherLog) if args.cursor.is_some() || args.position.is_some() => anyhow!(
            "{}: the channel was created again, or is a copy. To begin with its first record, {}{} ({error})",
            args.target,
            how_to_start_again(args),
            if args.position.is_some() { " and use --from earliest" } else { "" }
        ),
        Some(ErrorKind::NoCursor) => anyhow!(
            "{error}; it was deleted, or the node has lost its data. To begin with the first record, run again with --from earliest"
        ),
        _ => error,
    }
}

/// Says which channels of the cluster a name or pattern without an address leaves out: when members had time to answer, or at the `end`.
async fn mention_other_nodes(node: Node, args: args::Recv, end: oneshot::Receiver<()>, status: Status) {
    let _ = timeout(members::ANSWER_TIME, end).await;
    if !Pattern::is_meant(&args.target) {
        let Ok(Target { name, .. }) = args.target.parse() else { return };
        // The receiver finds the channel by itself: only the warning is wanted.
        let _ = timeout(members::ANSWER_TIME, members::locate(&node, &name, None, status)).await;
    } else if (status.is_verbose() || args.cluster.is_given()) && !args.target.ends_with("@*") {
        // The message that no channel matches has the advice already.
        if args.cluster.is_given()
            && matches!(timeout(members::ANSWER_TIME, node.channels(&args.target)).await, Ok(Ok(found)) if found.is_empty())
        {
            return;
        }
        let missing = timeout(members::ANSWER_TIME, members::explain_missing(&node, &args.cluster)).await;
        if let Some(advice) = pattern_advice(&args, missing.unwrap_or_default()) {
            status.tell(advice);
        }
    }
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

/// Returns whether a first run receives only new records, because no option names a start.
fn begins_at_end(args: &args::Recv) -> bool {
    args.start.place().is_none() && default_start(args) == Start::Latest
}

/// The time at which a first run begins, if a later one would begin later.
fn moving_start(args: &args::Recv) -> Option<Timestamp> {
    match args.start.place() {
        Some(Start::Ago(ago)) if args.start.last.is_none() => Some(time::When::Ago(ago).at(time::now())),
        _ => begins_at_end(args).then(time::now),
    }
}

/// Returns whether it follows another node from its last records on, and so is to get all that is sent while it waits for that.
fn follows_last(args: &args::Recv) -> bool {
    let is_live = !args.no_follow && !args.is_here && args.via.is_none() && args.until.is_none();
    is_live && args.start.last.is_some() && args.start.lower_bound().is_none()
}

/// Where to start without an option for it: with new records, unless `--until` excludes them all.
fn default_start(args: &args::Recv) -> Start {
    let now = time::now();
    if args.until.is_some_and(|until| until.at(now) <= now) { Start::Earliest } else { Start::Latest }
}

/// When an earlier run, or a command, has made the cursor.
async fn cursor_created(node: &Node, args: &args::Recv) -> Option<Timestamp> {
    let name = args.cursor.as_ref()?;
    match args.can_ask() {
        true => source::cursor_created(node, &args.target, name.as_str()).await,
        false => Some(Timestamp::MIN),
    }
}

fn how_to_start_earlier(args: &args::Recv) -> String {
    let next = "the next run begins there. To begin with the first record,";
    match (&args.cursor, &args.position) {
        (Some(_), _) => format!("{next} {}", how_to_start_again(args)),
        (None, Some(_)) => format!("{next} {} and add --from earliest", how_to_start_again(args)),
        (None, None) => "choose a start, such as --from earliest".into(),
    }
}

/// How to have the next run not continue at the saved position.
fn how_to_start_again(args: &args::Recv) -> String {
    match (&args.cursor, &args.position) {
        (Some(cursor), _) => {
            let quote = if Pattern::is_meant(&args.target) { "'" } else { "" };
            format!(
                "run `netchan cursor reset {quote}{}{quote} {cursor} --from earliest`{}",
                args.target,
                if is_named_alone(args).unwrap_or(true) { "" } else { " with the same token" }
            )
        }
        (None, Some(file)) => format!("delete {}", file.display()),
        (None, None) => String::new(),
    }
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

/// Advice for a pattern in a cluster, where only this machine's channels are matched. `missing` says what else may be there.
fn pattern_advice(args: &args::Recv, missing: Option<String>) -> Option<String> {
    let is_here = parse_pattern(&args.target).is_ok_and(|(remote, _)| remote.is_none());
    let is_in_cluster = missing.is_some() || args.cluster.is_given();
    (is_in_cluster && is_here && !args.all && Pattern::is_meant(&args.target)).then(|| {
        format!(
            "A pattern selects channels of one node, here this machine's; --all receives those of all nodes, and {}",
            missing.as_deref().unwrap_or("netchan ls --all lists the channels of the cluster")
        )
    })
}

/// Advice for a name or a pattern for which there is no channel.
fn advice_while_waiting(args: &args::Recv, is_local: bool) -> String {
    let target = &args.target;
    if let Some(advice) = pattern_advice(args, None) {
        return format!(". {advice}");
    }
    let elsewhere = (is_local && !args.cluster.is_given())
        .then(|| format!(". On another machine, it would be HOST:PORT/{target}"));
    let levels = leaves_out_deeper_names(target).then(|| {
        format!(". netchan ls lists the names: if they have more levels, '{target}*' matches all levels")
    });
    elsewhere.into_iter().chain(levels).collect()
}

/// How long to wait for the node and the channel.
fn connect_timeout(args: &args::Recv, is_remote: bool, node: &Node) -> Result<ConnectTimeout> {
    let is_local = !is_remote && args.can_ask();
    let fail_fast = args.via.is_some() || args.no_follow;
    let timeout = ConnectTimeout::new(&args.target, args.wait, fail_fast, !args.no_follow).local(is_local);
    let timeout = timeout.advise(advice_while_waiting(args, is_local));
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
