//! `netchan verify`: reads all records and reports what is damaged.
//!
//! Channels of this machine are read from their files, also while a node writes them. Those of another node are received and their
//! checksums compared; what that node found damaged arrives as a gap.

use std::future::poll_fn;
use std::io;
use std::task::Poll;

use anyhow::{Result, anyhow};
use netchan::{ErrorKind, Node, Start, Target};
use netchan_proto::ChannelName;
use netchan_proto::wire::GapReason;
use netchan_store::bucket::linked_url;
use netchan_store::{VerifyReport, verify};
use serde_json::json;
use tokio::time::Instant;

use super::data_dir::{self, BytesProgress, log_name, lost};
use crate::args;
use crate::connect::timeout::ConnectTimeout;
use crate::exit::Exit;
use crate::terminal::events;
use crate::terminal::progress::{Progress, Unit, suspend};
use crate::terminal::status::Status;
use crate::terminal::stdout::line;
use crate::terminal::units::{bytes, counted};

/// What to do about damage.
const ADVICE: &str = "damage was found. Receivers get a gap for the lost records, and all others. Copy the data directory before \
you change anything, check the disk (dmesg, smartctl), run netchan repair to set the damaged files aside, and send again what is lost";

pub(crate) async fn run(args: args::Verify, status: Status) -> Result<Exit> {
    let (mut local, mut remote) = (Vec::new(), Vec::new());
    for text in &args.targets {
        let target: Target = text.parse()?;
        if target.remote.is_some() { remote.push(target) } else { local.push(target.name) }
    }
    let mut is_sound = true;
    if !local.is_empty() || remote.is_empty() {
        is_sound &= verify_files(&args, &local, status)?;
    }
    if !remote.is_empty() {
        let node = args.home.away()?.start().await?;
        for target in remote {
            is_sound &= verify_remote(&node, &target, &args, status).await?;
        }
    }
    if is_sound {
        return Ok(Exit::Done);
    }
    // stdout, with the damage, may go into a file.
    status.warn(ADVICE);
    Ok(Exit::Error)
}

/// Verifies channels of this machine from their files; all, if none is named.
fn verify_files(args: &args::Verify, names: &[ChannelName], status: Status) -> Result<bool> {
    let dir = args.home.data_dir()?;
    let disk = data_dir::open(&dir)?;
    let mut progress = BytesProgress::default();
    let (mut is_sound, mut printed) = (true, Ok(()));
    let mut is_partial = false;
    let each = |log: VerifyReport| {
        is_partial |= log.unchecked.is_some();
        is_sound &= log.is_intact();
        if printed.is_ok() {
            suspend(|| printed = print_log(&log, args.json));
        }
    };
    verify(&disk, names, each, |now| progress.set(now.read, now.total, status)).map_err(
        |error| match error.kind() {
            io::ErrorKind::NotFound if !names.is_empty() => {
                anyhow!("{error}; netchan ls lists the existing ones")
            }
            _ => anyhow!(error).context(format!("the data directory {} cannot be read", dir.display())),
        },
    )?;
    drop(progress);
    printed?;
    match linked_url(&disk) {
        Ok(Some(url)) if is_sound && is_partial => status.warn(format_args!(
            "records that only {url} has were not checked; netchan verify ADDRESS/CHANNEL checks them through the node"
        )),
        Ok(Some(url)) if !is_sound => status.warn(format_args!(
            "{url} may have the lost records: send nothing again before netchan repair has fetched them"
        )),
        Ok(_) => {}
        Err(error) => status.warn(error),
    }
    Ok(is_sound)
}

/// A line for a log, and one for each damage in it.
fn print_log(log: &VerifyReport, as_json: bool) -> io::Result<()> {
    if as_json {
        let problems = log.problems.iter().map(|problem| {
            json!({
                "path": problem.path,
                "byte": problem.byte,
                "from": problem.offsets.map(|(from, _)| from.0),
                "to": problem.offsets.map(|(_, to)| to.0),
                "what": problem.what,
            })
        });
        return line(format_args!(
            "{}",
            json!({
                "name": log.name.as_ref().map(|name| name.as_str()),
                "directory": log.dir,
                "holds": log.is_intact(),
                "segments": log.segments,
                "batches": log.batches,
                "records": log.records,
                "bytes": log.bytes,
                "first": log.offsets.map(|(first, _)| first.0),
                "next": log.offsets.map(|(_, next)| next.0),
                "declared": log.declared.iter().map(|(from, to)| json!({"from": from.0, "to": to.0})).collect::<Vec<_>>(),
                "unchecked": log.unchecked.map(|(from, to)| json!({"from": from.0, "to": to.0})),
                "sealed": log.sealed,
                "digest": log.digest.map(|digest| digest.to_string()),
                "unfinished": log.unfinished,
                "problems": problems.collect::<Vec<_>>(),
                "more_problems": log.more_problems,
            })
        ));
    }
    let unfinished = match log.unfinished {
        0 => String::new(),
        more => format!("; then {} that are being written, or were when the node was killed", bytes(more)),
    };
    let records = counted(log.records, "record");
    let name = log_name(log.name.as_ref(), &log.dir);
    let are = if log.records == 1 { "is" } else { "are" };
    line(format_args!(
        "{}  {name}: {records} in {} on disk {are} valid{unfinished}",
        if log.is_intact() && log.unchecked.is_some() { "partly " } else { verdict(log.is_intact()) },
        bytes(log.bytes)
    ))?;
    if let Some((_, to)) = log.unchecked {
        line(format_args!(
            "         not checked: the records before offset {to}, which only the bucket can have"
        ))?;
    }
    for range in &log.declared {
        line(format_args!("         declared by a repair; {}", lost(*range)))?;
    }
    for problem in &log.problems {
        let lost = problem.offsets.map(|offsets| format!("; {}", lost(offsets))).unwrap_or_default();
        line(format_args!("         {} at byte {}: {}{lost}", problem.path, problem.byte, problem.what))?;
    }
    if log.more_problems > 0 {
        line(format_args!("         and {} more", log.more_problems))?;
    }
    Ok(())
}

fn verdict(is_sound: bool) -> &'static str {
    if is_sound { "ok     " } else { "DAMAGED" }
}

/// Verifies a channel of another node by receiving all of it.
async fn verify_remote(node: &Node, target: &Target, args: &args::Verify, status: Status) -> Result<bool> {
    let name = target.to_string();
    let mut receiver = node.receiver(&name).from(Start::Earliest).follow(false).wait(false).open().await?;
    let mut progress =
        if status.is_watched() { Progress::new(None, Unit::Records) } else { Progress::none() };
    let (mut records, mut size, mut damage) = (0_u64, 0_u64, Vec::new());
    let mut declared = Vec::new();
    let mut timeout = ConnectTimeout::new(&name, None, true, false);
    loop {
        let next = poll_fn(|cx| match receiver.poll_recv(cx) {
            Poll::Ready(record) => Poll::Ready(Ok(record)),
            Poll::Pending => match receiver.poll_event(cx) {
                Poll::Ready(Some(event)) => Poll::Ready(Err(event)),
                _ => Poll::Pending,
            },
        });
        let next = tokio::select! {
            biased;
            next = next => next,
            error = timeout.expired(status) => return Err(error),
        };
        let record = match next {
            Ok(record) => record,
            Err(event) => {
                timeout.see(&event, Instant::now());
                events::print(&event, &name, status);
                continue;
            }
        };
        match record {
            Ok(None) => break,
            Ok(Some(record)) => {
                records += 1;
                size += record.payload.len() as u64;
                if records.is_multiple_of(1000) {
                    progress.set(records);
                }
            }
            Err(error) => match error.kind() {
                ErrorKind::Gap { from, to, why: GapReason::Damaged } => {
                    let channel =
                        Target { name: error.channel().unwrap_or(&target.name).clone(), ..target.clone() };
                    // An older node cannot tell. Its gaps count as damage.
                    match node.declared_loss(&channel, from).await {
                        Ok(Some(end)) if end >= to => declared.push((from, to)),
                        _ => damage.push((from, to)),
                    }
                }
                kind if kind.is_loss() => {}
                _ => return Err(error.into()),
            },
        }
    }
    drop(progress);
    let is_sound = damage.is_empty();
    if args.json {
        let damage: Vec<_> = damage
            .iter()
            .map(|(from, to)| json!({"from": from.0, "to": to.0, "what": "damaged there"}))
            .collect();
        let declared: Vec<_> =
            declared.iter().map(|(from, to)| json!({"from": from.0, "to": to.0})).collect();
        line(format_args!(
            "{}",
            json!({
                "name": name,
                "holds": is_sound,
                "records": records,
                "payload_bytes": size,
                "declared": declared,
                "problems": damage,
            })
        ))?;
        return Ok(is_sound);
    }
    let (records, size) = (counted(records, "record"), bytes(size));
    line(format_args!("{}  {name}: {records} with payloads of {size} were received", verdict(is_sound)))?;
    for range in declared {
        line(format_args!("         declared by a repair; {}", lost(range)))?;
    }
    for range in damage {
        line(format_args!("         damaged on its node; {}", lost(range)))?;
    }
    Ok(is_sound)
}
