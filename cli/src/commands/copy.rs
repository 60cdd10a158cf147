//! `netchan copy`: copies a channel to another one, each record once, however often it is killed.

mod push;

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use netchan::{Node, Offset, Pattern, Sender, Settings, Target, parse_pattern};
use netchan_formats::time::{self, When};
use netchan_pipeline::copy::{Collector, Copier, Event, Options};
use netchan_pipeline::{Error, Selection};
use netchan_proto::Partitions;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::args;
use crate::commands::kept_settings;
use crate::connect::existing;
use crate::connect::partitions::{has_partitions, partitions};
use crate::connect::timeout::{ConnectTimeout, Seen};
use crate::exit::Exit;
use crate::open_nodes;
use crate::stop::Stop;
use crate::terminal::events::{self, print_missing};
use crate::terminal::status::Status;
use crate::terminal::units::counted;

/// The copy of a record of this age has a time that may mislead.
const OLD: Duration = Duration::from_secs(60);

/// The pause between two attempts to reach a node.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// How long the node may take to close its connections at the end.
const SHUTDOWN: Duration = Duration::from_secs(2);

pub(crate) async fn run(args: args::Copy, status: Status) -> Result<Exit> {
    if args.from.starts_with('@') {
        bail!(
            "only one of FROM and TO can be a @PLACE, since both nodes get the same token: write {} as HOST:PORT/NAME",
            args.from
        );
    }
    if args.to.ends_with('/') {
        return push::run(args, status).await;
    }
    if args.cursor.is_some() && !args.all {
        let text = "--cursor needs --all, or a TO that ends with /\n";
        clap::Error::raw(clap::error::ErrorKind::MissingRequiredArgument, text).print()?;
        return Ok(Exit::Usage);
    }
    if let Some(pattern) = [&args.from, &args.to]
        .into_iter()
        .skip(usize::from(args.all))
        .find(|target| Pattern::is_meant(target))
    {
        bail!(
            "{pattern} is a pattern. To copy the channels of a pattern, end TO with /, which makes it a prefix for their names, or add --all"
        );
    }
    let (from, to): (Option<Target>, Target) =
        ((!args.all).then(|| args.from.parse()).transpose()?, args.to.parse()?);
    if args.to_data_dir.is_some() && to.remote.is_some() {
        bail!("{to} is on another node: leave out --to-data-dir, or give the NAME alone");
    }
    if args.wait.is_none() && !args.follow && !args.all {
        existing::require(&args.home, &args.from)?;
    }
    let other_home = other_home(&args)?;
    if from.as_ref() == Some(&to) && other_home.is_none() {
        bail!("{to} cannot be copied to itself");
    }
    let writes_here = to.remote.is_none() && other_home.is_none();
    let builder = match (parse_pattern(&args.from)?.0, writes_here) {
        (Some(_), false) => args.home.away()?,
        (None, false) if args.all => existing::finder(&args.home, &args.cluster)?,
        (None, true) if args.all => args.home.here_or_in(&args.cluster)?,
        _ => args.home.here(true)?,
    };
    let mut stop = Stop::listen()?;
    let source = open_nodes::start(builder).await?;
    let destination = match other_home {
        Some(home) => open_nodes::start(home.here(true)?).await?,
        None => source.clone(),
    };
    let nodes = Nodes { source, destination };
    let copying = async {
        match from {
            Some(from) => copy_whole(&nodes, from, to, &args, status).await,
            None => collect(&nodes, to, &args, status).await,
        }
    };
    let exit = tokio::select! {
        exit = copying => exit?,
        // Copied records count, even if their acknowledgement has not arrived.
        exit = stop.wait() => exit,
    };
    open_nodes::shut_down(&nodes.destination, SHUTDOWN).await?;
    open_nodes::shut_down(&nodes.source, SHUTDOWN).await?;
    Ok(exit)
}

/// The nodes through which the channels are reached: two if each has a data directory of its own.
#[derive(Clone)]
struct Nodes {
    source: Node,
    destination: Node,
}

/// The data directory of TO, if it is another one than that of FROM.
fn other_home(args: &args::Copy) -> Result<Option<args::Home>> {
    let Some(dir) = &args.to_data_dir else { return Ok(None) };
    let whole = |dir: &Path| dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    let is_other = whole(dir) != whole(&args.home.data_dir()?);
    Ok(is_other.then(|| args::Home { data_dir: Some(dir.clone()), ..args.home.clone() }))
}

/// Copies the channel or, if it has partitions, each of them to the one with the same number.
async fn copy_whole(
    nodes: &Nodes,
    from: Target,
    to: Target,
    args: &args::Copy,
    status: Status,
) -> Result<Exit> {
    let settings = kept_settings::of_sender(&args.keeping);
    match copy(nodes.clone(), from.clone(), to.clone(), settings.clone(), args.clone(), status).await {
        Err(error) if error.downcast_ref().is_some_and(|error| has_partitions(error, &from)) => {}
        copied => return copied,
    }
    let count = partitions(&nodes.source, &from).await?.len();
    if count == 0 {
        bail!(
            "{to} has partitions and {from} has none, so a copy cannot choose one for each key: pipe \
             `netchan recv {from} --json` into `netchan send {to} --json --partitions N` instead"
        );
    }
    let count = Partitions::new(u16::try_from(count)?)?;
    wait_for_node(&nodes.destination, &to, args, status).await?;
    let source = kept_settings::describe(&nodes.source, &from, Some(count.get())).await?;
    let protected = settings.for_copy_of(&source.settings, &to.name.with_partition(0)?);
    // The next two steps tell whether a refusal matters. But they must not create the channel without the protection of its source.
    if let Err(error) = nodes.destination.create(to.to_string(), protected.partitions(Some(count))).await
        && error.is_retryable()
    {
        return Err(error.into());
    }
    kept_settings::apply(&nodes.destination, &to, &args.keeping, Some(count.get()), status).await?;
    nodes.destination.create(to.to_string(), Settings::default().partitions(Some(count))).await?;
    let mut args = args.clone();
    args.keeping.given.clear(); // what differs was said for all partitions
    // All at a time, since none of them ends with --follow.
    let mut copies = JoinSet::new();
    for number in count.all() {
        let partition = |target: &Target| -> Result<Target> {
            Ok(Target { remote: target.remote.clone(), name: target.name.with_partition(number)? })
        };
        copies.spawn(copy(
            nodes.clone(),
            partition(&from)?,
            partition(&to)?,
            settings.clone(),
            args.clone(),
            status,
        ));
    }
    let mut exit = Exit::Done;
    while let Some(copied) = copies.join_next().await {
        exit = exit.max(copied??);
    }
    Ok(exit)
}

fn timeout(target: &Target, args: &args::Copy) -> ConnectTimeout {
    ConnectTimeout::new(&target.to_string(), args.wait, !args.follow, args.follow)
        .local(target.remote.is_none())
}

/// Waits for the node of a channel for as long as a sender would. A request gives up at once.
async fn wait_for_node(node: &Node, target: &Target, args: &args::Copy, status: Status) -> Result<()> {
    let mut limit = timeout(target, args);
    loop {
        let why = match node.info(target.to_string()).await {
            Err(error) if error.is_retryable() => error,
            _ => return Ok(()),
        };
        limit.see(&netchan::Event::Lost { why, retry_in: RETRY_PAUSE }, Instant::now());
        tokio::select! {
            error = limit.expired(status) => return Err(error),
            () = sleep(RETRY_PAUSE) => {}
        }
    }
}

async fn copy(
    nodes: Nodes,
    from: Target,
    to: Target,
    settings: Settings,
    args: args::Copy,
    status: Status,
) -> Result<Exit> {
    let mut limit = timeout(&from, &args);
    let mut exit = Exit::Done;
    let mut options = Options::new(from.clone(), to.clone());
    options.follows = args.follow;
    options.appends = args.append;
    options.settings = settings;
    let (seen, mut events) = mpsc::unbounded_channel();
    let copier = Copier::open(&nodes.source, &nodes.destination, options, |event| {
        let _ = match &event {
            Event::Connection(event) => seen.send(Seen::Event(event.clone())),
            _ => seen.send(Seen::Records),
        };
        exit = exit.max(print(event, &from.to_string(), &to, status));
    });
    let copier = limit.limit_waits_of(copier, &mut events, status).await?.map_err(with_options)?;
    let sender = copier.sender().clone();
    let copying = async {
        apply_settings(&nodes.destination, &sender, &to, &args, status).await?;
        limit.limit_waits_of(copier.run(), &mut events, status).await?.map_err(with_options)
    };
    let copied = tokio::select! {
        copied = copying => copied?,
        Err(error) = watch_connection(&sender, timeout(&to, &args), to.to_string(), status) => return Err(error),
    };
    status.say(format_args!(
        "{} copied from {from} to {}: durable",
        counted(copied.records, "record"),
        to.name
    ));
    if args.seal {
        let info = nodes.source.info(from.to_string()).await?;
        if !info.sealed || copied.end < info.next {
            bail!("{to} is not sealed, because {from} is not: seal {from}, then copy again");
        }
        sender.seal().await?;
        status.say(format_args!("{to} is sealed, like {from}"));
    }
    Ok(exit)
}

/// Copies the logs of all nodes into one channel.
async fn collect(nodes: &Nodes, to: Target, args: &args::Copy, status: Status) -> Result<Exit> {
    let (mut from, mut exit) = (Selection::new(&args.from), Exit::Done);
    (from.follows, from.patience) = (args.follow, args.wait.filter(|wait| !wait.is_zero()));
    from.trailing_cursor.clone_from(&args.cursor);
    let collector = Collector::open(
        &nodes.source,
        &from,
        &nodes.destination,
        to.clone(),
        kept_settings::of_sender(&args.keeping),
    )
    .await
    .map_err(with_options)?
    .appending(args.append)
    .on_event(|event| {
        if let Event::Connection(netchan::Event::Lost { why, .. }) = &event {
            return status.warn(format_args!("{}: {why}; retrying", args.from));
        }
        exit = exit.max(print(event, &args.from, &to, status));
    });
    let sender = collector.sender().clone();
    let copying = async {
        apply_settings(&nodes.destination, &sender, &to, args, status).await?;
        collector.run().await.map_err(with_options)
    };
    let records = tokio::select! {
        records = copying => records?,
        Err(error) = watch_connection(&sender, timeout(&to, args), to.to_string(), status) => return Err(error),
    };
    status.say(format_args!(
        "{} copied from {} to {}: durable",
        counted(records, "record"),
        args.from,
        to.name
    ));
    Ok(exit)
}

/// Compares the settings that were given with those of the destination.
async fn apply_settings(
    node: &Node,
    sender: &Sender,
    to: &Target,
    args: &args::Copy,
    status: Status,
) -> Result<()> {
    if !args.keeping.given.is_empty() {
        // The channel exists once its node has answered.
        sender.producer().await?;
        kept_settings::apply(node, to, &args.keeping, None, status).await?;
    }
    Ok(())
}

/// Adds the option that avoids an error.
fn with_options(error: Error) -> anyhow::Error {
    match error {
        Error::Channel(error) => error.into(),
        Error::NotEmpty(_) => anyhow!("{error}, or add --append to copy all of this one after them"),
        Error::CannotCheck(_) => anyhow!("{error}, or add --append to skip the check"),
        error => error.into(),
    }
}

/// Prints an event, and returns its exit code.
fn print(event: Event, from: &str, to: &Target, status: Status) -> Exit {
    match event {
        Event::Connection(event) => events::print(&event, from, status),
        Event::Received(_) => {}
        Event::First(record) => {
            if record.offset > Offset::ZERO {
                status.warn(format_args!(
                    "{from} has no records before offset {}: the record there gets the next offset of {to}, and so on",
                    record.offset
                ));
            }
            if record.event_time().is_none() && record.timestamp < When::Ago(OLD).at(time::now()) {
                status.tell(format_args!(
                    "the records of {to} get the time of copying. To keep earlier times in copies, send with --event-time now"
                ));
            }
        }
        Event::Missing(error) => return print_missing(error, "", status).unwrap_or(Exit::Error),
        Event::Failed(error) => {
            status.warn(error);
            return Exit::Error;
        }
        Event::RolledBack { end, lost, before, .. } => {
            let place = before.map(|offset| format!(", before its offset {offset}")).unwrap_or_default();
            status.warn(format_args!(
                "{from} was rolled back to offset {end}. {to} keeps the {} that it has from there on{place}, and gets the new ones after \
                 them. So it has records twice if they were sent again, and its later offsets differ: for an exact copy, copy to a new channel",
                counted(lost, "record")
            ));
            return Exit::Truncated;
        }
        other => status.warn(format_args!("{other:?}")),
    }
    Exit::Done
}

/// Prints the events of a sender until it ends. Fails when there was no connection to the channel `target` for too long.
pub(super) async fn watch_connection(
    sender: &Sender,
    mut timeout: ConnectTimeout,
    target: String,
    status: Status,
) -> Result<()> {
    loop {
        tokio::select! {
            biased;
            event = sender.next_event() => match event {
                Some(event) => {
                    timeout.see(&event, Instant::now());
                    events::print(&event, &target, status);
                }
                None => return Ok(()),
            },
            error = timeout.expired(status) => return Err(error),
        }
    }
}
