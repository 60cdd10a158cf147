//! `netchan ls`, `info`, `seal` and `rm`.

use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use netchan::{
    BucketStatus, Content, DEFAULT_PORT, Description, Error, Keys, LogInfo, LogOptions, MemberInfo, Names,
    Node, Partitions, Pattern, QueueInfo, Target, Timestamp, host_without_port, parse_names,
};
use netchan_formats::time;
use serde_json::{Value, json};
use tokio::sync::OnceCell;

use crate::args;
use crate::commands::{bucket, companions, groups, retention};
use crate::connect::partitions::{apply, has_partitions, infos, partitions};
use crate::connect::selection::{Selection, select};
use crate::connect::{existing, members};
use crate::exit::Exit;
use crate::open_nodes;
use crate::terminal::prompt::{confirm, require_terminal};
use crate::terminal::status::Status;
use crate::terminal::stdout::print;
use crate::terminal::table::{Column, fields, table};
use crate::terminal::units::{age, bytes, counted};

/// The most requests at a time.
const REQUESTS: usize = 16;

pub(crate) async fn ls(args: args::Ls, status: Status) -> Result<Exit> {
    if args.all {
        return ls_of_cluster(&args, status).await;
    }
    let (remote, names) = parse_names(&args.place)?;
    members::mention_local_only(&args.cluster, &args.place, status);
    let missing = if remote.is_some() { None } else { existing::missing_dir(&args.home)? };
    let entries = if let Some(dir) = missing {
        status.say(format_args!("there is no data directory {}", dir.display()));
        Vec::new()
    } else {
        let builder = if remote.is_some() { args.home.away()? } else { args.home.here(true)? };
        let node = open_nodes::start(builder).await?;
        let entries = node.channel_entries(&args.place).await?;
        if entries.is_empty()
            && remote.is_none()
            && !args.cluster.is_given()
            && status.is_verbose()
            && let Some(advice) = members::explain_missing(&node, &args.cluster).await
        {
            status.say(format_args!("this machine has no such channel; {advice}"));
        }
        entries
    };
    if entries.is_empty() {
        match names {
            // Like a folder or a shell's pattern, these may be empty.
            Names::Pattern(pattern) => status.say(format_args!("no channel matches {pattern}")),
            Names::Prefix(prefix) if prefix.as_str().is_empty() => {}
            Names::Prefix(prefix) if prefix.as_str().ends_with('/') => {
                status.say(format_args!("there is no channel below {}", prefix.as_str()));
            }
            Names::Prefix(prefix) => bail!(
                "there is no channel {0}, and none whose name begins with it{1}",
                prefix.as_str(),
                node_hint(remote.is_some(), prefix.as_str())
            ),
        }
    }
    let (channels, unreadable) = readable(entries, status);
    let lines = if args.json {
        channels.iter().map(|info| json(info).to_string()).collect()
    } else {
        channel_table(&named(channels))
    };
    let exit = print(&lines)?;
    if unreadable > 0 {
        bail!("the list lacks {} that cannot be opened", counted(unreadable as u64, "channel"));
    }
    Ok(exit)
}

/// Warns of each channel that cannot be opened. Returns the others, and the number of warnings.
fn readable(entries: Vec<Result<LogInfo, Error>>, status: Status) -> (Vec<LogInfo>, usize) {
    let all = entries.len();
    let warned = entries.into_iter().map(|entry| entry.map_err(|error| status.warn(error)));
    let channels: Vec<_> = warned.flatten().collect();
    let unreadable = all - channels.len();
    (channels, unreadable)
}

/// Lists the channels of all members, each with the address of its node.
async fn ls_of_cluster(args: &args::Ls, status: Status) -> Result<Exit> {
    let node = open_nodes::start(existing::finder(&args.home, &args.cluster)?).await?;
    let (found, exit) = of_cluster(&node, &args.cluster, &args.place, status).await?;
    let rows: Vec<_> = found.into_iter().map(|(_, target, info)| (target, info)).collect();
    let lines = match args.json {
        true => rows.iter().map(|(name, info)| with_address(json(info), name).to_string()).collect(),
        false => channel_table(&rows),
    };
    print(&lines).and(exit)
}

/// The channels of all members with a prefix or a pattern, each with its member and its `HOST:PORT/NAME`; and how the command is to end.
pub(super) async fn of_cluster(
    node: &Node,
    cluster: &args::Cluster,
    names: &str,
    status: Status,
) -> Result<(Vec<(MemberInfo, String, LogInfo)>, Result<Exit>)> {
    let (mut rows, mut failed) = (Vec::new(), false);
    let listed = members::list(node, cluster, None).await?;
    let members = node.complete_members(listed.clone()).await.unwrap_or_else(|error| {
        failed = true;
        status.warn(error);
        listed
    });
    if members.len() == 1 && !failed {
        status.tell("only the channels of one node: it knows no other member");
    }
    let down = members.iter().filter(|member| !member.state.is_running()).cloned().collect();
    for missing in node.still_missing(down).await? {
        failed = true;
        status.warn(format_args!("without the channels of {}", members::label(&missing)));
    }
    let here = node.status("").await.ok().map(|status| status.node);
    for member in &members {
        let place = match members::address(member) {
            Some(address) if member.state.is_running() => format!("{address}/"),
            // This machine's channels can be read without a member that serves them.
            _ if Some(member.node) == here => "./".to_owned(),
            _ => continue,
        };
        match node.channel_entries(format!("{place}{names}")).await {
            Ok(entries) => {
                let (channels, unreadable) = readable(entries, status);
                failed |= unreadable > 0;
                let place = place.trim_start_matches("./");
                let row = |info: LogInfo| (member.clone(), format!("{place}{}", info.name), info);
                rows.extend(channels.into_iter().map(row));
            }
            // It has no data directory, and need not listen.
            Err(_) if !member.node.serves_directory() => {}
            Err(error) => {
                failed = true;
                status.warn(format_args!("{}: {error}", place.trim_end_matches('/')));
            }
        }
    }
    if rows.is_empty() && !failed && !names.is_empty() {
        bail!("no node of the cluster has a channel whose name begins with {names} or matches it");
    }
    Ok((
        rows,
        if failed {
            Err(anyhow!("the list is incomplete: some nodes did not answer, or cannot open a channel"))
        } else {
            Ok(Exit::Done)
        },
    ))
}

/// Adds where the channel is.
fn with_address(mut info: Value, target: &str) -> Value {
    info["target"] = json!(target);
    info
}

/// Returns what to type if `name` is the host of a node.
fn node_hint(is_remote: bool, name: &str) -> String {
    match host_without_port(&format!("{name}/")) {
        Some(host) if !is_remote => {
            format!("; for the channels of the node {host} write {host}:{DEFAULT_PORT}")
        }
        _ => String::new(),
    }
}

pub(crate) async fn info(args: args::Info, status: Status) -> Result<Exit> {
    let bucket = NodeBucket::new();
    if Pattern::is_meant(&args.target) {
        members::mention_local_only(&args.cluster, &args.target, status);
        let (node, selection) = select(&args.home, &args.target).await?;
        let show = async |target: &Target| {
            print(&described(&node, target, &bucket, false, args.json).await?).map(drop)
        };
        return selection.for_each(status, show).await;
    }
    let mut target: Target = args.target.parse()?;
    let node = match target.remote {
        Some(_) => args.home.reach(&target).await?,
        None => open_nodes::start(existing::finder(&args.home, &args.cluster)?).await?,
    };
    let mut is_elsewhere = false;
    if target.remote.is_none()
        && let members::Found::At(remote) = members::locate(&node, &target.name, None, status).await?
    {
        (target.remote, is_elsewhere) = (Some(remote), true);
    }
    if target.remote.is_none() {
        existing::require(&args.home, &args.target)?;
    }
    print(&described(&node, &target, &bucket, is_elsewhere, args.json).await?)
}

/// The bucket of a channel's node, which is asked once for all channels.
type NodeBucket = OnceCell<Option<BucketStatus>>;

/// `None` also if the token lacks the right to ask.
async fn bucket_of<'a>(node: &Node, target: &Target, known: &'a NodeBucket) -> Option<&'a BucketStatus> {
    let place = target.remote.as_ref().map(ToString::to_string).unwrap_or_default();
    known.get_or_init(async || node.bucket_status(place).await.ok().flatten()).await.as_ref()
}

/// All about a channel: a JSON object, or a line for each fact.
async fn described(
    node: &Node,
    target: &Target,
    bucket: &NodeBucket,
    is_elsewhere: bool,
    is_json: bool,
) -> Result<Vec<String>> {
    let info = match node.info(target.to_string()).await {
        Err(error) if has_partitions(&error, target) => {
            let bucket = bucket_of(node, target, bucket).await;
            return described_partitions(node, target, &error, bucket, is_json).await;
        }
        info => info?,
    };
    let stored = node.settings(target.to_string()).await?;
    let groups = groups::groups(node, &target.to_string()).await?;
    let blocked = blocked(node, target, &groups).await;
    let bucket = bucket_of(node, target, bucket).await;
    if is_json {
        let mut value = json_with_settings(&info, &stored);
        value["groups"] = groups.iter().map(groups::json).collect();
        value["blocked"] = json!(blocked);
        bucket.inspect(|bucket| value["bucket"] = bucket::json(bucket));
        if is_elsewhere {
            value["target"] = json!(target.to_string());
        }
        return Ok(vec![value.to_string()]);
    }
    let options = stored.settings.apply_to(&LogOptions::default());
    let mut rows = info_fields(&info);
    if is_elsewhere {
        rows.insert(1, ("found at", target.to_string()));
    }
    rows.extend(stored.content.map(|content| ("content", content.to_string())));
    rows.extend(stored.digest.map(|digest| ("digest", digest.to_string())));
    rows.push(("keeps", retention::describe(&options.retention)));
    let keys = retention::keys(&stored.settings);
    rows.extend((keys != Keys::None).then(|| ("keys", keys.to_string())));
    rows.extend(retention::expiry(&stored.settings).map(|expiry| ("expires", expiry)));
    if options.unsealable {
        rows.push(("seal", "it can never be sealed".to_owned()));
    }
    rows.extend(groups.iter().map(|group| {
        let line = groups::line(group, age_of);
        ("group", format!("{}: {line}", group.key.cursor))
    }));
    let kept = groups
        .iter()
        .filter(|_| options.retention.is_queue())
        .find_map(|group| groups::kept_by_delay(group, info.next));
    rows.extend(kept.map(|kept| ("held", kept)));
    rows.extend(blocked.into_iter().map(|line| ("blocked", line)));
    rows.extend(bucket.map(|bucket| ("bucket", bucket::line(bucket))));
    Ok(fields(rows))
}

/// A line for each channel that refuses the results or the dead jobs of these groups.
async fn blocked(node: &Node, target: &Target, groups: &[QueueInfo]) -> Vec<String> {
    if !groups.iter().any(|group| companions::has_jobs(group)) {
        return Vec::new();
    }
    companions::obstacles(node, target).await.iter().map(companions::Obstacle::line).collect()
}

/// A channel and its settings.
fn json_with_settings(info: &LogInfo, stored: &Description) -> Value {
    let options = stored.settings.apply_to(&LogOptions::default());
    let mut value = json(info);
    // A receiver that computes the digest of all records gets the same: see spec/07-batch.md.
    value["digest"] = json!(stored.digest.map(|digest| digest.to_string()));
    value["unsealable"] = json!(options.unsealable);
    value["content"] = json!(stored.content.as_ref().map(Content::as_str));
    value["retention"] = retention::json(&options.retention);
    value["keys"] = json!(retention::keys(&stored.settings).to_string());
    value["expire_idle_ns"] = json!(stored.settings.expires_idle().map(|time| time.as_nanos()));
    value["expire_at"] = json!(stored.settings.expires_at().map(time::rfc3339));
    value
}

/// For a channel with partitions: their number and sum, and each of them.
async fn described_partitions(
    node: &Node,
    target: &Target,
    error: &Error,
    bucket: Option<&BucketStatus>,
    is_json: bool,
) -> Result<Vec<String>> {
    let infos = partitions(node, target).await?;
    let count = error.partitions().map_or(0, Partitions::get);
    let stored = ask_each(target, &infos, |partition| node.settings(partition)).await?;
    let groups_of = |partition: String| {
        let node = node.clone();
        async move { groups::groups(&node, &partition).await }
    };
    let groups = ask_each(target, &infos, groups_of).await?;
    let sums = groups::sums(groups.iter().flatten());
    let blocked = blocked(node, target, &sums).await;
    if is_json {
        let mut each: Vec<_> =
            infos.iter().zip(&stored).map(|(info, stored)| json_with_settings(info, stored)).collect();
        for (partition, groups) in each.iter_mut().zip(&groups) {
            partition["groups"] = groups.iter().map(groups::json).collect();
        }
        let mut sums: Vec<_> = sums.iter().map(groups::json).collect();
        sums.iter_mut().for_each(|sum| sum["position"] = Value::Null);
        let mut all =
            json!({ "name": target.name.as_str(), "partitions": count, "each": each, "groups": sums });
        all["blocked"] = json!(blocked);
        bucket.inspect(|bucket| all["bucket"] = bucket::json(bucket));
        return Ok(vec![all.to_string()]);
    }
    let (records, size) = total(&infos);
    let mut lines = vec![format!("{} has {count} partitions: {records}, {size}", target.name)];
    let keeps: Vec<_> = stored.iter().map(|stored| retention::summary(&stored.settings)).collect();
    let keeps = match keeps.first() {
        Some(all) if keeps.iter().all(|keeps| keeps == all) => vec![format!("each keeps {all}")],
        _ => infos.iter().zip(&keeps).map(|(info, keeps)| format!("{} keeps {keeps}", info.name)).collect(),
    };
    lines.extend(channel_table(&named(infos)));
    lines.extend(keeps);
    lines.extend(sums.iter().map(|sum| format!("group {}: {}", sum.key.cursor, groups::line(sum, age_of))));
    lines.extend(blocked.iter().map(|line| format!("blocked: {line}")));
    lines.extend(bucket.map(|bucket| format!("bucket: {}", bucket::line(bucket))));
    Ok(lines)
}

fn age_of(since: Timestamp) -> String {
    age(Duration::from_secs(time::now().since(since).as_secs()))
}

/// Asks the same of several channels of one node.
async fn ask_each<T, Asked>(
    target: &Target,
    infos: &[LogInfo],
    ask: impl Fn(String) -> Asked,
) -> Result<Vec<T>>
where
    T: Send + 'static,
    Asked: Future<Output = Result<T, Error>> + Send + 'static,
{
    let mut all = Vec::new();
    // Requests to a distant node take long.
    for infos in infos.chunks(REQUESTS) {
        let ask = |info: &LogInfo| {
            let partition = Target { remote: target.remote.clone(), name: info.name.clone() };
            tokio::spawn(ask(partition.to_string()))
        };
        let asked: Vec<_> = infos.iter().map(ask).collect();
        for reply in asked {
            all.push(reply.await??);
        }
    }
    Ok(all)
}

pub(crate) async fn seal(args: args::Seal, status: Status) -> Result<Exit> {
    let target: Target = args.target.parse()?;
    existing::require(&args.home, &args.target)?;
    let node = args.home.reach(&target).await?;
    let ends = apply(&node, &target, async |target| Ok(node.seal(target.to_string()).await?)).await?;
    let records = ends.iter().map(|end| end.0).sum();
    status.say(format_args!("{target} is sealed with {}", counted(records, "record")));
    Ok(Exit::Done)
}

pub(crate) async fn rm(args: args::Rm, status: Status) -> Result<Exit> {
    let (node, selection) = select(&args.home, &args.target).await?;
    if !args.yes {
        confirm_rm(&node, &selection, status).await?;
    }
    let delete = async |target: &Target| {
        node.delete(target.to_string()).await?;
        selection.say(status, format_args!("{target} is deleted"));
        Ok(())
    };
    selection.for_each_even_unreadable(status, delete).await
}

/// Asks before channels are deleted. Those that match a pattern are listed first.
async fn confirm_rm(node: &Node, selection: &Selection, status: Status) -> Result<()> {
    let (what, infos) = match selection {
        Selection::One(target) => {
            require_terminal(format_args!(
                "this deletes {target} with all its records: add --yes to do that. A `send --follow` or --resume then sends its files again from their first lines, \
                 which it does not after `netchan truncate`"
            ))?;
            (target.to_string(), infos(node, target).await?)
        }
        Selection::Matching { channels, unreadable, .. } => {
            let infos: Vec<LogInfo> = channels.iter().map(|(_, info)| info.clone()).collect();
            print(&channel_table(&named(infos.clone())))?;
            unreadable.iter().for_each(|(_, error)| status.warn(error));
            let what = counted((infos.len() + unreadable.len()) as u64, "channel");
            require_terminal(format_args!("this deletes {what} with all records: add --yes to do that"))?;
            (what, infos)
        }
    };
    let (records, size) = total(&infos);
    if !confirm(format_args!("delete {what} with {records} ({size})?"))? {
        bail!("nothing was deleted");
    }
    Ok(())
}

/// The records and the size of several logs.
fn total(infos: &[LogInfo]) -> (String, String) {
    let records = infos.iter().map(LogInfo::records).sum();
    (counted(records, "record"), bytes(infos.iter().map(|info| info.bytes).sum()))
}

/// `None` if there is no record to have a time.
fn time(time: Timestamp) -> Option<String> {
    (time != Timestamp::MIN).then(|| time::rfc3339(time))
}

fn json(info: &LogInfo) -> Value {
    json!({
        "name": info.name.as_str(),
        "log": info.id.to_string(),
        "epoch": info.epoch.0,
        "durability": info.durability.to_string(),
        "sealed": info.sealed,
        "first": info.first.0,
        "next": info.next.0,
        "durable": info.durable.0,
        "first_time": time(info.first_time),
        "last_time": time(info.last_time),
        "created": time(info.created),
        "bytes": info.bytes,
        "segments": info.segments,
    })
}

fn info_fields(info: &LogInfo) -> Vec<(&'static str, String)> {
    let none = || "-".to_owned();
    let state = if info.sealed { "sealed: complete" } else { "open" };
    let offsets = match info.records() {
        0 => format!("next offset {}", info.next),
        _ => format!("offsets {}-{}", info.first, info.next.0 - 1),
    };
    vec![
        ("name", info.name.to_string()),
        ("state", state.to_owned()),
        ("records", format!("{} ({offsets})", info.records())),
        ("durable", format!("{} (mode {})", info.durable, info.durability)),
        ("first", time(info.first_time).unwrap_or_else(none)),
        ("last", time(info.last_time).unwrap_or_else(none)),
        ("created", time(info.created).unwrap_or_else(none)),
        ("size", format!("{} in {}", bytes(info.bytes), counted(info.segments, "segment"))),
        ("log", format!("{} epoch {}", info.id, info.epoch.0)),
    ]
}

fn named(channels: Vec<LogInfo>) -> Vec<(String, LogInfo)> {
    channels.into_iter().map(|info| (info.name.to_string(), info)).collect()
}

/// A table of channels with the names to show.
fn channel_table(channels: &[(String, LogInfo)]) -> Vec<String> {
    let columns = [
        Column::left("NAME", 4),
        Column::right("RECORDS", 12),
        Column::right("SIZE", 9),
        Column::left("LAST", 30),
        Column::left("STATE", 0),
    ];
    let row = |(name, info): &(String, LogInfo)| {
        [
            name.clone(),
            info.records().to_string(),
            bytes(info.bytes),
            time(info.last_time).unwrap_or_else(|| "-".to_owned()),
            if info.sealed { "sealed" } else { "open" }.to_owned(),
        ]
    };
    table(columns, &channels.iter().map(row).collect::<Vec<_>>())
}
