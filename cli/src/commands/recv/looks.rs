//! Finds the facts that advice needs, at the node or on this machine. Each look is short: receiving says why a node does not answer.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use netchan::{ErrorKind, LogInfo, Node, Pattern, Received, Record, Start, Target};
use rustix::fs::{Access, access};
use tokio::time::timeout;

use crate::advice::latest::{Earlier, is_json, is_unterminated};
use crate::advice::misspelt::Names;
use crate::{advice, args};

/// How long to wait for the node.
pub(super) const ANSWER_TIME: Duration = Duration::from_secs(1);
/// Channels of a pattern whose earlier records are looked at.
const MAX_CHANNELS: usize = 8;
/// Records that are looked at if the last one is no JSON.
const RECENT: u64 = 16;
/// Records that the node searches for another key.
const SEARCHED: u64 = 10_000;

/// Why the shell cannot run `program`.
pub(super) fn why_missing(program: &str) -> Option<String> {
    if program.contains('/') {
        return access(program, Access::EXEC_OK).err().map(|error| io::Error::from(error).to_string());
    }
    let found =
        Command::new("sh").args(["-c", "command -v -- \"$0\"", program]).stdin(Stdio::null()).output();
    if found.ok()?.status.success() {
        return None;
    }
    Some(match Path::new(program).is_file() {
        true => format!("it is not in PATH; write ./{program}"),
        false => "it is not in PATH".to_owned(),
    })
}

/// The channels that the command receives, if their node answers in time.
pub(super) async fn channels(node: &Node, args: &args::Recv) -> Vec<LogInfo> {
    let channels = async {
        match Pattern::is_meant(&args.target) {
            _ if !args.can_ask() => Ok(Vec::new()),
            true => node.channels(&args.target).await,
            false => node.info(&args.target).await.map(|info| vec![info]),
        }
    };
    timeout(ANSWER_TIME, channels).await.ok().and_then(Result::ok).unwrap_or_default()
}

/// Returns true if the node answers that it has no such channel.
pub(super) async fn is_missing(node: &Node, target: &str) -> bool {
    matches!(timeout(ANSWER_TIME, node.info(target)).await, Ok(Err(error)) if error.kind() == ErrorKind::NoChannel)
}

/// Advice for a name that is no channel, from the names that its node has.
pub(super) async fn channels_meant(node: &Node, target: &str) -> Option<String> {
    let Target { remote, .. } = target.parse().ok()?;
    let pattern = remote.map_or("**".to_owned(), |remote| format!("{remote}/**"));
    let all = timeout(ANSWER_TIME, node.channels(pattern)).await.ok()?.ok()?;
    advice::channels::meant(target, &all)
}

/// What the records before the `latest` ones show, for some of the channels.
pub(super) async fn earlier<'a>(
    node: &Node,
    target: &str,
    latest: &'a [(String, Record)],
) -> Vec<(&'a str, Earlier)> {
    // What is cut off of an object leaves no JSON, which other hints say.
    let may_be_cut = |record: &Record| is_unterminated(record) && !record.payload.starts_with(b"{");
    let mut found = Vec::new();
    let (likely, others): (Vec<_>, Vec<_>) =
        latest.iter().partition(|(_, record)| record.key().is_some() || may_be_cut(record));
    for (channel, record) in likely.into_iter().chain(others).take(MAX_CHANNELS) {
        let name = if Pattern::is_meant(target) { at_node_of(target, channel) } else { target.to_owned() };
        if has_other_key(node, &name, record.key().map(|key| &**key)).await.is_ok_and(|has| has) {
            found.push((channel.as_str(), Earlier::OtherKey));
        }
        if may_be_cut(record)
            && matches!(last_records(node, &name, 2).await.as_deref(), Ok([before, _]) if !is_unterminated(before))
        {
            found.push((channel.as_str(), Earlier::Terminated));
        }
    }
    found
}

/// Returns whether one of the last records of a channel has a key that is not `key`.
async fn has_other_key(node: &Node, channel: &str, key: Option<&[u8]>) -> Result<bool, netchan::Error> {
    let escaped: String = key.unwrap_or_default().iter().map(|byte| format!("\\x{byte:02x}")).collect();
    let builder = node.receiver(channel).from(Start::Last(SEARCHED)).filter(format!("key != '{escaped}'"));
    Ok(builder.follow(false).wait(false).open().await?.recv().await?.is_some())
}

/// A channel on the node of `pattern`.
fn at_node_of(pattern: &str, channel: &str) -> String {
    match netchan::parse_pattern(pattern) {
        Ok((Some(remote), _)) => format!("{remote}/{channel}"),
        _ => format!("./{channel}"),
    }
}

/// Returns true if the last record of one of the command's channels has an event time.
pub(super) async fn ends_with_event_time(node: &Node, target: &str, channel: &str) -> bool {
    let last = timeout(ANSWER_TIME, last_records(node, &at_node_of(target, channel), 1)).await;
    matches!(last, Ok(Ok(last)) if last.iter().any(|record| record.event_time().is_some()))
}

/// The last record of each channel that the node gives in time. With `json_names`, some that are no JSON are followed by a recent one that is,
/// and has these names if any has.
pub(super) async fn latest(
    node: &Node,
    args: &args::Recv,
    json_names: Option<&Names>,
) -> Vec<(String, Record)> {
    let mut latest = Vec::new();
    let _ = timeout(ANSWER_TIME, add_latest(node, args, json_names, &mut latest)).await;
    latest
}

async fn add_latest(
    node: &Node,
    args: &args::Recv,
    json_names: Option<&Names>,
    latest: &mut Vec<(String, Record)>,
) -> Option<()> {
    let target = args.target.as_str();
    if Pattern::is_meant(target) {
        let mut all = node.receiver_of(target).from(Start::Last(1)).follow(false).open().await.ok()?;
        let mut seen = BTreeSet::new();
        while let Some(Received { channel, record }) = all.recv().await.ok()? {
            if seen.insert(channel.clone()) {
                latest.push((channel.to_string(), record));
            }
        }
    } else {
        let name = target.trim_start_matches("./");
        latest.extend(
            last_records(node, target, 1).await.ok()?.into_iter().map(|record| (name.to_owned(), record)),
        );
    }
    let names = json_names.filter(|_| !args.current)?;
    let others = latest.iter().filter(|(_, record)| !is_json(record)).map(|(channel, _)| channel.clone());
    for channel in others.take(MAX_CHANNELS).collect::<Vec<_>>() {
        let name = if Pattern::is_meant(target) { at_node_of(target, &channel) } else { target.to_owned() };
        let recent = last_records(node, &name, RECENT).await.unwrap_or_default().into_iter();
        let best = recent.filter(is_json).max_by_key(|record| names.hints(record).is_empty());
        latest.extend(best.map(|record| (channel, record)));
    }
    Some(())
}

async fn last_records(node: &Node, channel: &str, count: u64) -> Result<Vec<Record>, netchan::Error> {
    let mut receiver =
        node.receiver(channel).from(Start::Last(count)).follow(false).wait(false).open().await?;
    let mut records = Vec::new();
    while (records.len() as u64) < count
        && let Some(record) = receiver.recv().await?
    {
        records.push(record);
    }
    Ok(records)
}
