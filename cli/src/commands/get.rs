//! `netchan get`: prints the newest record of a key, or its history.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use netchan::{ChannelName, Error, ErrorKind, Node, Position, Record, Start, Target};
use netchan_formats::{Encoder, Escape, Style, Template};
use netchan_pipeline::Selection;
use netchan_pipeline::patience::RECONNECT;
use netchan_pipeline::query::Query;
use serde_json::json;
use tokio::sync::mpsc;

use crate::args;
use crate::connect::members::{self, Found};
use crate::connect::timeout::{ConnectTimeout, Seen};
use crate::connect::{existing, via};
use crate::exit::Exit;
use crate::open_nodes;
use crate::settings::node;
use crate::terminal::blocking::Blocking;
use crate::terminal::closed_stream::was_closed;
use crate::terminal::formats;
use crate::terminal::status::{self, Status};

/// How long the node may take to close its connections at the end.
const SHUTDOWN: Duration = Duration::from_secs(1);
/// The time for each step of the first connection. A longer one would delay the error about a closed port, and with a shorter one more
/// links would need further connections.
const PROMPT: Duration = Duration::from_millis(500);

pub(crate) async fn run(args: args::Get, status: Status) -> Result<Exit> {
    if args.format.as_ref().is_some_and(Template::has_node) {
        status::fail("%n and %N in --format are only for recv --all; a newline is \\n");
        return Ok(Exit::Usage);
    }
    if was_closed(io::stdout()) {
        bail!("stdout is closed: the result cannot be printed");
    }
    let mut target: Target = args.target.parse()?;
    let node = start_node(&args, &mut target, status).await?;
    // A command may wait for a password, and must not be cut short.
    let first = if args.via.is_none() { Some(look_up(&node, &target, &args, PROMPT).await) } else { None };
    let (records, position) = match first {
        Some(found) if !found.as_ref().is_err_and(Error::is_retryable) => found?,
        _ => {
            reach(&node, &target, &args, status).await?;
            look_up(&node, &target, &args, args.wait.unwrap_or_default().max(RECONNECT)).await?
        }
    };
    // A slow reader of the output is not to keep the data directory open.
    node.shutdown(SHUTDOWN).await?;
    let mut stdout = Blocking(io::stdout().lock());
    let output = encode(&records, position, &target.name, &args, status);
    match stdout.write_all(&output).and_then(|()| stdout.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
        written => written.context("the output cannot be written")?,
    }
    if records.is_empty() {
        status.say(format_args!("{} has no value for the key {:?}", args.target, args.key));
        return Ok(Exit::NoValue);
    }
    Ok(Exit::Done)
}

/// Starts a node that can reach the channel. Adds the address to `target` if another member of the cluster has it.
async fn start_node(args: &args::Get, target: &mut Target, status: Status) -> Result<Node> {
    match (&args.via, &target.remote) {
        (Some(_), Some(_)) => {
            bail!("--via reaches the channels of the machine where the command runs: give the NAME alone")
        }
        (Some(_), None) => return node::via().await,
        (None, Some(_)) => return args.home.reach(target).await,
        (None, None) => {}
    }
    if !args.cluster.is_given() {
        existing::require(&args.home, &args.target)?;
    }
    let node = open_nodes::start(existing::finder(&args.home, &args.cluster)?).await?;
    let waits = args.wait.is_some_and(|wait| !wait.is_zero());
    match members::locate(&node, &target.name, None, status).await {
        Ok(Found::At(remote)) => target.remote = Some(remote),
        Ok(Found::NoCluster(error)) if args.cluster.is_given() && !waits => return Err(error),
        Err(error) if !waits => return Err(error.into()),
        // The lookup searches again by itself.
        _ => {}
    }
    Ok(node)
}

/// Returns the records to print, and the position of the answer.
async fn look_up(
    node: &Node,
    target: &Target,
    args: &args::Get,
    give_up_after: Duration,
) -> Result<(Vec<Record>, Position), Error> {
    let mut builder = node.lookup(target.to_string()).give_up_after(give_up_after);
    if let Some(command) = args.via.clone() {
        builder = builder.connect_with(move || via::run(command.clone()));
    }
    let (lookup, key) = (builder.open().await?, args.key.as_encoded_bytes());
    if args.history {
        lookup.history(key).await.map(|history| (history.records, history.position))
    } else {
        lookup.get(key).await.map(|newest| (Vec::from_iter(newest.record), newest.position))
    }
}

/// Waits for the channel's node with the limits and messages of `recv --no-follow`. That takes a receiver, since a lookup has no events, and
/// so cannot tell a slow node from one that refuses connections.
async fn reach(node: &Node, target: &Target, args: &args::Get, status: Status) -> Result<()> {
    let mut selection = Selection::new(target.to_string());
    if let Some(command) = args.via.clone() {
        selection = selection.connect_with(move || via::run(command.clone()));
    }
    let is_local = target.remote.is_none() && args.via.is_none();
    let mut timeout = ConnectTimeout::new(&args.target, args.wait, true, false).local(is_local);
    let (seen, mut events) = mpsc::unbounded_channel();
    let mut query = Query::new(node, &selection)
        .answer_within(args.wait.filter(|wait| !wait.is_zero()).unwrap_or(Duration::MAX))
        .on_event(move |event| drop(seen.send(Seen::Event(event))));
    match timeout.limit_waits_of(query.resolve(Start::Latest), &mut events, status).await? {
        Err(netchan_pipeline::Error::Channel(error)) => match error.kind() {
            ErrorKind::Partitioned { .. } => Ok(()),
            _ => Err(error.into()),
        },
        reached => Ok(reached.map(drop)?),
    }
}

fn encode(
    records: &[Record],
    position: Position,
    channel: &ChannelName,
    args: &args::Get,
    status: Status,
) -> Vec<u8> {
    if args.json && records.is_empty() {
        return format!("{}\n", json!({"position": position.to_string()})).into_bytes();
    }
    let style = match &args.format {
        Some(format) => Style::Template(format.clone()),
        None if args.json => Style::Json,
        None => Style::Payload,
    };
    let escape = if io::stdout().is_terminal() && !args.raw { Escape::On } else { Escape::Off };
    let mut encoder = Encoder::new(style, args.ending.bytes(), escape).ending_all(true).on_warning(
        move |channel, record, warning| {
            let name = format!("{channel}: the record at offset {}", record.offset);
            status.warn(formats::warning(name, warning));
        },
    );
    let mut output = Vec::new();
    for record in records {
        encoder.push_terminated(&mut output, channel, || position, record, &mut false);
        if args.json {
            // The encoder would add the epoch of the position too, which need not be that of the record.
            output.truncate(output.len() - "}\n".len());
            output.extend(format!(",\"position\":\"{position}\"}}\n").bytes());
        }
    }
    output
}
