//! `netchan cursor`: the saved read positions of receivers.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use netchan::{
    ChannelName, CursorInfo, Error, ErrorKind, LogInfo, Names, Node, Pattern, QueueInfo, Start, Target,
    parse_names, parse_pattern,
};
use netchan_formats::time;
use serde_json::{Value, json};

use crate::args::{self, CursorWhat as What};
use crate::commands::groups::groups;
use crate::connect::existing;
use crate::connect::partitions::has_partitions;
use crate::exit::Exit;
use crate::open_nodes;
use crate::terminal::status::Status;
use crate::terminal::stdout::print;
use crate::terminal::table::{Column, fields, table};
use crate::terminal::units::counted;

pub(crate) async fn run(args: args::Cursor, status: Status) -> Result<Exit> {
    match args.what {
        What::Ls(args) => ls(args, status).await,
        What::Show(args) => show(args, status).await,
        What::Set(args) => set(args.of, &args.start, true, args.json, status).await,
        What::Reset(args) => set(args.of, &args.start, false, args.json, status).await,
        What::Rm(args) => rm(args.of, status).await,
    }
}

/// Lists the cursors of a node, of a channel with its partitions, or of the channels that match a pattern.
async fn ls(args: args::CursorLs, status: Status) -> Result<Exit> {
    let is_list = args.place.is_empty() || Pattern::is_meant(&args.place);
    if is_list && parse_names(&args.place)?.0.is_none() && existing::missing_dir(&args.home)?.is_some() {
        return print(&if args.json { Vec::new() } else { cursor_table(&[], |_| None, &[]) });
    }
    let node = start(&args.home, &args.place).await?;
    let (_, names) = parse_names(&args.place)?;
    let mut cursors = match names {
        Names::Prefix(_) => node.cursors(&args.place).await?,
        Names::Pattern(_) => matching(&node, &args.place).await?,
    };
    let mut entries = node.channel_entries(&args.place).await?;
    // The list has all channels whose names begin with this one.
    if let Names::Prefix(name) = &names
        && !name.as_str().is_empty()
    {
        let is_meant = |it: &ChannelName| it.as_str() == name.as_str() || it.base().as_str() == name.as_str();
        entries.retain(|entry| name_of(entry).is_some_and(is_meant));
    }
    if cursors.is_empty()
        && let Names::Prefix(name) = names
        && !name.as_str().is_empty()
        && !entries.iter().filter_map(name_of).any(|channel| channel.as_str() == name.as_str())
    {
        if entries.is_empty() {
            bail!("there is no channel {}; netchan ls lists the existing ones", args.place);
        }
        cursors = matching(&node, &format!("{}@*", args.place)).await?;
    }
    let unreadable = name_unreadable(&entries, status);
    cursors.retain(|cursor| !unreadable.contains(&cursor.key.channel));
    let channels: BTreeMap<String, LogInfo> =
        entries.into_iter().flatten().map(|info| (info.name.to_string(), info)).collect();
    let channel = |cursor: &CursorInfo| channels.get(cursor.key.channel.as_str());
    let groups = groups_among(&node, &args.place, &cursors).await?;
    let lines = if args.json {
        cursors.iter().map(|cursor| json(cursor, channel(cursor), &groups).to_string()).collect()
    } else {
        cursor_table(&cursors, channel, &groups)
    };
    unless_left_out(print(&lines)?, &unreadable)
}

/// The groups that these cursors of `place` may belong to. The node reads their jobs, so it is asked for one channel if that is enough.
async fn groups_among(node: &Node, place: &str, cursors: &[CursorInfo]) -> Result<Vec<QueueInfo>> {
    let Some(first) = cursors.first() else { return Ok(Vec::new()) };
    let (remote, _) = parse_names(place)?;
    let place = if cursors.iter().all(|cursor| cursor.key.channel == first.key.channel) {
        Target { remote, name: first.key.channel.clone() }.to_string()
    } else {
        remote.map(|remote| remote.to_string()).unwrap_or_default()
    };
    Ok(groups(node, &place).await?)
}

/// A channel in a list, or the reason why it cannot be opened.
type Entry = Result<LogInfo, Error>;

fn name_of(entry: &Entry) -> Option<&ChannelName> {
    entry.as_ref().map_or_else(Error::channel, |info| Some(&info.name))
}

/// Warns of the channels that cannot be opened, and returns them.
fn name_unreadable(entries: &[Entry], status: Status) -> BTreeSet<ChannelName> {
    let errors = entries.iter().filter_map(|entry| entry.as_ref().err());
    errors.inspect(|error| status.warn(error)).filter_map(Error::channel).cloned().collect()
}

fn unless_left_out(exit: Exit, unreadable: &BTreeSet<ChannelName>) -> Result<Exit> {
    if !unreadable.is_empty() {
        bail!("this has left out {} that cannot be opened", counted(unreadable.len() as u64, "channel"));
    }
    Ok(exit)
}

/// The cursors of all channels that match a pattern.
async fn matching(node: &Node, pattern: &str) -> Result<Vec<CursorInfo>> {
    let (remote, pattern) = parse_pattern(pattern)?;
    let mut cursors = node.cursors(remote.map(|remote| remote.to_string()).unwrap_or_default()).await?;
    let matcher = pattern.matcher();
    cursors.retain(|cursor| matcher.matches(&cursor.key.channel));
    Ok(cursors)
}

/// A node that can reach the channels of `place`.
async fn start(home: &args::Home, place: &str) -> Result<Node> {
    existing::require(home, place)?;
    let builder = if parse_names(place)?.0.is_some() { home.away()? } else { home.here(true)? };
    Ok(open_nodes::start(builder).await?)
}

/// The channels whose cursor a command is about: the one that it names, or else its partitions or the channels that match a pattern.
/// Of these, only channels that have the cursor count, unless it is to be created. If there may be several, it also returns the entries of
/// those that exist.
async fn channels(node: &Node, of: &args::CursorOf, create: bool) -> Result<(Vec<Target>, Vec<Entry>)> {
    let mut pattern = of.target.clone();
    if !Pattern::is_meant(&pattern) {
        let target: Target = of.target.parse()?;
        match node.info(&of.target).await {
            Err(error) if has_partitions(&error, &target) => pattern.push_str("@*"),
            _ => return Ok((vec![target], Vec::new())),
        }
    }
    let mut entries = node.channel_entries(&pattern).await?;
    let names: BTreeSet<ChannelName> = match create {
        true => entries.iter().filter_map(name_of).cloned().collect(),
        false => {
            let cursors = matching(node, &pattern).await?.into_iter().map(|cursor| cursor.key);
            cursors.filter(|key| key.cursor.as_str() == of.cursor).map(|key| key.channel).collect()
        }
    };
    if names.is_empty() && create {
        bail!("no channel matches {pattern}");
    }
    if names.is_empty() {
        bail!("no channel that matches {pattern} has a cursor {}", of.cursor);
    }
    let remote = parse_pattern(&pattern)?.0;
    entries.retain(|entry| name_of(entry).is_some_and(|name| names.contains(name)));
    Ok((names.into_iter().map(|name| Target { remote: remote.clone(), name }).collect(), entries))
}

async fn show(args: args::CursorShow, status: Status) -> Result<Exit> {
    let node = start(&args.of.home, &args.of.target).await?;
    let mut lines = Vec::new();
    let (targets, entries) = channels(&node, &args.of, false).await?;
    let unreadable = name_unreadable(&entries, status);
    for target in targets.into_iter().filter(|target| !unreadable.contains(&target.name)) {
        let cursors = node.cursors(target.to_string()).await?;
        let Some(cursor) = cursors.iter().find(|info| info.key.cursor.as_str() == args.of.cursor) else {
            bail!("{target}: there is no cursor {}", args.of.cursor);
        };
        lines.extend(described(&node, &target, cursor, args.json).await?);
    }
    unless_left_out(print(&lines)?, &unreadable)
}

async fn set(of: args::CursorOf, to: &args::Start, create: bool, json: bool, status: Status) -> Result<Exit> {
    let Some(start_at) = to.place() else {
        bail!("choose where to move the cursor with --from, --since or --last");
    };
    let node = start(&of.home, &of.target).await?;
    let (mut targets, entries) = channels(&node, &of, create).await?;
    if targets.len() > 1 && Pattern::is_meant(&of.target) {
        // A cursor may be older than its channel, or outlive it.
        let existing: BTreeSet<_> = entries.iter().filter_map(name_of).collect();
        if targets.iter().any(|target| existing.contains(&target.name)) {
            targets.retain(|target| existing.contains(&target.name));
        }
    }
    if targets.len() > 1 && matches!(start_at, Start::Offset(_) | Start::Last(_) | Start::Resume(_)) {
        bail!(
            "{} means {} channels, each with offsets of its own: name one, or use --since, --from earliest or --from latest",
            of.target,
            targets.len()
        );
    }
    let mut lines = Vec::new();
    let unreadable = name_unreadable(&entries, status);
    for target in targets.iter().filter(|target| !unreadable.contains(&target.name)) {
        let cursor = match move_to(&node, target, &of.cursor, start_at, create).await {
            Err(error) if create && error.kind() == ErrorKind::NoChannel => {
                bail!(
                    "there is no channel {target}, and only a channel has cursors: make it first with netchan create {target}"
                )
            }
            cursor => cursor?,
        };
        match json {
            true => lines.extend(described(&node, target, &cursor, true).await?),
            false => {
                status.say(format_args!("{target}: the cursor {} is {}", of.cursor, position(&cursor)));
            }
        }
    }
    unless_left_out(if json { print(&lines)? } else { Exit::Done }, &unreadable)
}

async fn move_to(
    node: &Node,
    target: &Target,
    cursor: &str,
    start: Start,
    create: bool,
) -> Result<CursorInfo, Error> {
    let moved = node.set_cursor(target.to_string(), cursor, start, create).await;
    match (moved, start) {
        // The node has checked the position, but takes it for a receiver's commit, which moves no group.
        (Err(error), Start::Resume(position)) if error.kind() == ErrorKind::CursorTaken => {
            node.set_cursor(target.to_string(), cursor, Start::Offset(position.offset), create).await
        }
        (moved, _) => moved,
    }
}

async fn rm(of: args::CursorOf, status: Status) -> Result<Exit> {
    let node = start(&of.home, &of.target).await?;
    let (targets, _) = channels(&node, &of, false).await?;
    for target in targets {
        let groups = groups(&node, &target.to_string()).await?;
        let workers = groups
            .iter()
            .find(|group| group.key.cursor.as_str() == of.cursor)
            .map_or(0, |group| group.workers);
        if workers > 0 {
            bail!(
                "{target}: {} of the group {} would begin again with the first job: stop them first",
                counted(workers, "worker"),
                of.cursor
            );
        }
        node.delete_cursor(target.to_string(), &of.cursor).await?;
        status.say(format_args!("{target}: the cursor {} is deleted", of.cursor));
    }
    Ok(Exit::Done)
}

/// All about a cursor: a JSON object, or a line for each fact.
async fn described(node: &Node, target: &Target, cursor: &CursorInfo, as_json: bool) -> Result<Vec<String>> {
    let channel = match node.info(target.to_string()).await {
        Ok(info) => Some(info),
        Err(error) if error.kind() == ErrorKind::NoChannel => None,
        Err(error) => return Err(error.into()),
    };
    let groups = groups(node, &target.to_string()).await?;
    if as_json {
        return Ok(vec![json(cursor, channel.as_ref(), &groups).to_string()]);
    }
    let taken = match cursor.taken {
        0 => "by no receiver".to_owned(),
        taken if taken == cursor.generation => format!("at generation {taken}"),
        taken => format!("at generation {taken}, and moved by a command since"),
    };
    let lag = lag(cursor, channel.as_ref(), &groups);
    Ok(fields([
        ("cursor", cursor.key.cursor.to_string()),
        ("channel", cursor.key.channel.to_string()),
        ("position", position(cursor)),
        ("behind", lag.map_or_else(|| state(cursor, channel.as_ref()).to_owned(), |lag| lag.to_string())),
        ("missed", format!("{} (deleted before they were received)", missed(cursor, channel.as_ref()))),
        ("moved", time::rfc3339(cursor.moved)),
        ("created", time::rfc3339(cursor.created)),
        ("taken", taken),
    ]))
}

fn position(cursor: &CursorInfo) -> String {
    match cursor.position.only() {
        Some(position) => format!("at offset {}", position.offset),
        None if cursor.position.is_empty() => "before the first record".to_owned(),
        None => format!("in {} logs", cursor.position.len()),
    }
}

fn lag(cursor: &CursorInfo, channel: Option<&LogInfo>, groups: &[QueueInfo]) -> Option<u64> {
    cursor.backlog(channel?, groups)
}

fn missed(cursor: &CursorInfo, channel: Option<&LogInfo>) -> u64 {
    channel.map_or(0, |channel| cursor.missed(channel))
}

/// Whether a receiver can continue from the cursor.
fn state(cursor: &CursorInfo, channel: Option<&LogInfo>) -> &'static str {
    match channel {
        None => "there is no such channel",
        Some(channel) if cursor.behind(channel).is_none() => "another log: the channel was made again",
        Some(_) => "ready",
    }
}

fn json(cursor: &CursorInfo, channel: Option<&LogInfo>, groups: &[QueueInfo]) -> Value {
    let position: Vec<Value> = cursor
        .position
        .iter()
        .map(|at| json!({ "log": at.log.to_string(), "epoch": at.epoch.0, "offset": at.offset.0 }))
        .collect();
    json!({
        "channel": cursor.key.channel.as_str(),
        "cursor": cursor.key.cursor.as_str(),
        "offset": cursor.position.only().map(|position| position.offset.0),
        "behind": lag(cursor, channel, groups),
        "missed": missed(cursor, channel),
        "state": state(cursor, channel),
        "position": position,
        "generation": cursor.generation,
        "taken": cursor.taken,
        "created": time::rfc3339(cursor.created),
        "moved": time::rfc3339(cursor.moved),
    })
}

fn cursor_table<'a>(
    cursors: &[CursorInfo],
    channel: impl Fn(&CursorInfo) -> Option<&'a LogInfo>,
    groups: &[QueueInfo],
) -> Vec<String> {
    let columns = [
        Column::left("CHANNEL", 7),
        Column::left("CURSOR", 6),
        Column::right("OFFSET", 12),
        Column::right("BEHIND", 12),
        Column::left("MOVED", 0),
    ];
    let number = |number: Option<u64>| number.map_or_else(|| "-".to_owned(), |number| number.to_string());
    let row = |cursor: &CursorInfo| {
        let is_placeholder = cursor.position.is_empty() && channel(cursor).is_none();
        // After the last column, so that scripts find the others where they expect them.
        let note = if is_placeholder { "  (placeholder, not a channel)" } else { "" };
        [
            cursor.key.channel.to_string(),
            cursor.key.cursor.to_string(),
            number(cursor.position.only().map(|at| at.offset.0)),
            number(lag(cursor, channel(cursor), groups)),
            time::rfc3339(cursor.moved) + note,
        ]
    };
    table(columns, &cursors.iter().map(row).collect::<Vec<_>>())
}
