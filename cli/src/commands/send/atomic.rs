//! `send --if-keys-unchanged` and `--delete-key`: gathers all records, and stores them in one atomic append.

use anyhow::{Context, Result, anyhow, bail};
use netchan::{AsRecord, ErrorKind, Sender, Target};
use netchan_formats::LineTimes;
use netchan_proto::batch::AtomicBatch;
use netchan_proto::batch::known_headers::DELETED;

use super::connections::Connections;
use super::input::record_builder;
use super::options::split;
use super::sender::{Channel, ChannelSender};
use super::{SHUTDOWN, connect_timeout, failures, start_node};
use crate::advice::errors::{KEY_OPTIONS, with_outcome};
use crate::args;
use crate::connect::existing;
use crate::exit::Exit;
use crate::input::Step;
use crate::input::files::{self, Reading};
use crate::open_nodes;
use crate::stop::Stop;
use crate::terminal::formats;
use crate::terminal::status::{self, Status};
use crate::terminal::units::counted;

const NOTHING: &str = "Nothing was sent";
const UNKNOWN: &str = "The channel may have all of the records, or none";

pub(super) async fn run(args: &args::Send, target: &Target, status: Status) -> Result<Exit> {
    if !args.keeping.given.is_empty() {
        status.warn("with --if-keys-unchanged or --delete-key the channel keeps its settings: netchan set changes them");
    }
    // The node starts afterwards, since the input may come from a `get` in the same data directory.
    let batch = if args.delete_key.is_empty() { read(args, status) } else { deletions(args) };
    let batch = batch.map_err(|error| with_outcome(error, NOTHING))?;
    if !args.is_indirect() {
        existing::require(&args.home, &args.target)?;
    }
    let mut stop = Stop::listen()?;
    let node = start_node(args, target, status).await?;
    let (connections, events) = Connections::new();
    let channel = Channel { node: &node, args, target, connections: &connections };
    let sender = tokio::select! {
        sender = channel.open(None) => sender?,
        exit = stop.wait() => return Ok(exit),
    };
    let mut append = log_of(&sender, &batch)?.append(batch.records());
    for position in &args.if_keys_unchanged {
        append = append.if_keys_unchanged(*position);
    }
    let (is_holder, limit) = (node.is_holder() && !args.in_cluster, connect_timeout(args, target, &node)?);
    let outcome = || if sender.is_unreached() { NOTHING } else { UNKNOWN };
    let appended = tokio::select! {
        biased;
        appended = append => appended,
        error = failures::connection_lost(is_holder, events, target, limit, args.wait.is_some(), status) => {
            return Err(with_outcome(error, outcome()));
        }
        exit = stop.wait() => {
            status.warn(format_args!("stopped. {}", outcome()));
            return Ok(exit);
        }
    };
    let stopped = open_nodes::shut_down(&node, SHUTDOWN).await;
    match appended {
        Err(error) if matches!(error.kind(), ErrorKind::Conflict { .. }) => {
            status::fail(format_args!(
                "{target}: a key may have changed since the position of --if-keys-unchanged: get it again. {NOTHING}"
            ));
            return Ok(Exit::Conflict);
        }
        Err(error) if error.kind() == ErrorKind::OtherLog && !args.if_keys_unchanged.is_empty() => {
            bail!("{error}")
        }
        appended => appended?,
    };
    stopped?;
    status.say(format_args!("{}: durable", counted(batch.len() as u64, "record")));
    Ok(Exit::Done)
}

fn deletions(args: &args::Send) -> Result<AtomicBatch> {
    let (builder, mut batch) = (record_builder(args), AtomicBatch::default());
    for key in &args.delete_key {
        let record = builder.bare(b"").key(key.as_encoded_bytes().to_vec()).header(DELETED, "");
        batch.push(&record.as_record())?;
    }
    Ok(batch)
}

/// Reads the whole input. An append has a limit, and so has the memory for this.
fn read(args: &args::Send, status: Status) -> Result<AtomicBatch> {
    let (builder, split) = (record_builder(args), split(args));
    let (limit, needs_utf8) = (builder.max_input_len(), builder.needs_utf8());
    let reading = Reading { split: split.clone(), limit, needs_utf8, skips: false, status };
    let (mut batch, mut times) = (AtomicBatch::default(), builder.line_times());
    let (mut file, mut number) = (String::new(), 0);
    files::read(files::sources(&files::inputs(&args.files, &[], status)?)?, &reading, &mut |step| {
        let chunk = match step {
            Step::Chunk(chunk) => chunk,
            Step::File(name) => {
                (file, number) = (name, 0);
                times.iter_mut().for_each(|times| times.begin(b""));
                return Ok(());
            }
            _ => return Ok(()),
        };
        for piece in chunk.pieces() {
            number += 1;
            let line = || format!("{file}, {}", split.name_of(number, piece.payload));
            let built = builder.build_with(piece, times.as_mut());
            if let Some(record) = built.map_err(|why| anyhow!(formats::invalid(why))).with_context(line)? {
                batch.push(&record.as_record()).with_context(line)?;
            }
            if let Some(warning) = times.as_mut().and_then(LineTimes::take_warning) {
                status.warn_often("event time", formats::warning(line(), warning));
            }
        }
        Ok(())
    })?;
    if batch.records().all(|record| record.key.is_none()) {
        bail!("--if-keys-unchanged needs a record with a key, and the input has none; {KEY_OPTIONS}");
    }
    Ok(batch)
}

/// The sender into the one log that takes the append.
fn log_of(sender: &ChannelSender, batch: &AtomicBatch) -> Result<Sender> {
    let ChannelSender::Partitions(all) = sender else { return Ok(sender.first_log()?) };
    let mut numbers = batch.records().filter_map(|record| Some(all.count().of_key(record.key?)));
    let first = numbers.next().unwrap_or_default();
    if let Some(other) = numbers.find(|number| *number != first) {
        bail!(
            "the keys are in the partitions {first} and {other} of {}, but an atomic append goes to one: send them separately. {NOTHING}",
            all.name()
        );
    }
    Ok(all.partition(first)?)
}
