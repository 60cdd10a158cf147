//! `netchan create`, `set` and `truncate`.

use anyhow::{Result, bail};
use netchan::{Before, ErrorKind, LogInfo, Node, Offset, Settings, Target, WhenFull};
use netchan_formats::time;

use crate::args;
use crate::commands::kept_settings;
use crate::commands::retention::{retention, summary};
use crate::connect::partitions::{apply, infos};
use crate::connect::selection::{Selection, select};
use crate::exit::Exit;
use crate::terminal::prompt::{confirm, require_terminal};
use crate::terminal::status::Status;
use crate::terminal::units::{age, bytes, counted};

pub(crate) async fn create(args: args::Create, status: Status) -> Result<Exit> {
    let target: Target = args.target.parse()?;
    let node = args.home.reach(&target).await?;
    if args.partitions.is_some() && target.name.partition().is_some() {
        bail!("{target} is a partition: give the channel's name without @ and a number");
    }
    let settings = args.expiry.added_to(kept_settings::settings(&args.keeping, args.partitions)?);
    let created = match node.create(target.to_string(), settings).await {
        Err(error) if error.kind() == ErrorKind::Exists => {
            let actual = kept_settings::describe(&node, &target, args.partitions).await?;
            match kept_settings::differing(&target, &args.keeping, &actual, |_| true) {
                Some(text) => bail!("{text}"),
                None => return Err(error.into()),
            }
        }
        created => created?,
    };
    if let Some(text) = kept_settings::differing(&target, &args.keeping, &created, |_| true) {
        bail!("{text}");
    }
    let keeps = summary(&created.settings);
    match args.partitions {
        Some(count) => {
            let partitions = counted(count.into(), "partition");
            status.say(format_args!("{target} exists with {partitions}; each keeps {keeps}"));
        }
        None => status.say(format_args!("{target} exists and keeps {keeps}")),
    }
    Ok(Exit::Done)
}

pub(crate) async fn set(args: args::Set, status: Status) -> Result<Exit> {
    let changes = args.expiry.added_to(args.limits.settings());
    if changes.is_empty() {
        bail!(
            "nothing to change: give at least one of --keep-age, --keep-size, --keep-records, --keep-free, --least-size, \
             --least-records, --hold-cursors, --queue, --ceiling, --when-full, --keys, --expire-idle and --expire-at"
        );
    }
    let (node, selection) = select(&args.home, &args.target).await?;
    let change = async |target: &Target| {
        let text = change(&node, target, &changes, status).await?;
        selection.say(status, text);
        Ok(())
    };
    selection.for_each(status, async |target| apply(&node, target, change).await.map(drop)).await
}

/// Changes the settings of a channel, and returns what it keeps now.
async fn change(node: &Node, target: &Target, changes: &Settings, status: Status) -> Result<String> {
    let first = first_offset(node, target).await;
    let was_queue =
        node.settings(target.to_string()).await.is_ok_and(|it| retention(&it.settings).is_queue());
    let changed = node.change(target.to_string(), changes.clone()).await?;
    let retention = retention(&changed.settings);
    if was_queue && !retention.is_queue() {
        status.warn(format_args!(
            "{target} is no queue any more: unfinished jobs can be deleted; --queue undoes that"
        ));
    }
    if let (Some(ceiling), WhenFull::TrimOldest) = (retention.ceiling, retention.when_full)
        && let Ok(info) = node.info(target.to_string()).await
        && info.bytes > ceiling
        && !retention.is_queue()
    {
        status.warn(format_args!(
            "{target} has {}, more than its ceiling of {}: the next record deletes the oldest segments, of which it has {}. To keep \
             some of their records, raise --ceiling now",
            bytes(info.bytes),
            bytes(ceiling),
            info.segments
        ));
    }
    if let Some(limit) = retention.max_age.filter(|limit| *changes == changes.clone().max_age(Some(*limit)))
        && let Ok(info) = node.info(target.to_string()).await
        && (first.is_some_and(|first| first < info.first)
            || info.records() > 0 && info.first_time < time::When::Ago(limit).at(time::now()))
    {
        let has_least = retention.keep_records.or(retention.keep_bytes).is_some();
        let or = if has_least { ", or one that --least-records or --least-size keeps" } else { "" };
        status.tell(format_args!(
            "{target} has records older than {0}. They are deleted in segments: within seconds, unless their segment has newer records{or}. \
             netchan truncate --before deletes all of them now",
            age(limit)
        ));
    }
    let keeps = summary(&changed.settings);
    Ok(match deleted(first, first_offset(node, target).await) {
        Some(deleted) => format!("{target} keeps {keeps}; {deleted} deleted"),
        None => format!("{target} keeps {keeps}"),
    })
}

/// The first offset of a channel; `None` if it cannot be asked for: the right to change does not include the right to read.
async fn first_offset(node: &Node, target: &Target) -> Option<Offset> {
    Some(node.info(target.to_string()).await.ok()?.first)
}

/// The records between two first offsets, if there are any.
fn deleted(before: Option<Offset>, after: Option<Offset>) -> Option<String> {
    let count = after?.0.saturating_sub(before?.0);
    (count > 0).then(|| counted(count, "record"))
}

pub(crate) async fn truncate(args: args::Truncate, status: Status) -> Result<Exit> {
    let (node, selection) = select(&args.home, &args.target).await?;
    let before = match args.before {
        args::Before::Offset(offset) => Before::Offset(Offset(offset)),
        args::Before::Time(time) => Before::Time(time.at(time::now())),
    };
    if let (Selection::Matching { pattern, .. }, Before::Offset(_)) = (&selection, before) {
        bail!("each channel that matches {pattern} has offsets of its own: give a time instead");
    }
    if !args.yes {
        confirm_truncate(&node, &selection, before).await?;
    }
    let truncate = async |target: &Target| {
        apply(&node, target, async |log| {
            if log != target {
                require_time(target, before)?;
            }
            let first = first_offset(&node, log).await;
            let start = node.truncate(log.to_string(), before).await?.start;
            let now_first = first_offset(&node, log).await;
            let deleted = deleted(first, now_first).unwrap_or_else(|| "no more records".to_owned());
            let start = now_first.unwrap_or(start);
            selection.say(status, format_args!("{log} starts at offset {start}: {deleted} deleted"));
            Ok(())
        })
        .await
        .map(drop)
    };
    selection.for_each(status, truncate).await
}

/// Refuses an offset for a channel with partitions: each has offsets of its own.
fn require_time(target: &Target, before: Before) -> Result<()> {
    if let Before::Offset(_) = before {
        bail!(
            "{target} has partitions, each with offsets of its own: name one, as {target}@0, or give a time instead"
        );
    }
    Ok(())
}

/// Asks before records are deleted, if there are any to delete.
async fn confirm_truncate(node: &Node, selection: &Selection, before: Before) -> Result<()> {
    let what = match selection {
        Selection::One(target) => {
            let infos = infos(node, target).await?;
            if infos.iter().any(|info| info.name != target.name) {
                require_time(target, before)?;
            }
            records_before(&infos, &target.to_string(), before)
        }
        Selection::Matching { pattern, channels, .. } => {
            let infos: Vec<LogInfo> = channels.iter().map(|(_, info)| info.clone()).collect();
            let names = format!("{}, which match {pattern},", counted(infos.len() as u64, "channel"));
            records_before(&infos, &names, before)
        }
    };
    let Some(what) = what else { return Ok(()) };
    require_terminal(format_args!("this deletes {what}: add --yes to do that"))?;
    if !confirm(format_args!("delete {what}?"))? {
        bail!("nothing was deleted");
    }
    Ok(())
}

/// What a truncation deletes from logs that are called `name`. `None` if there is nothing to delete.
fn records_before(infos: &[LogInfo], name: &str, before: Before) -> Option<String> {
    match before {
        Before::Offset(offset) => {
            // For an offset outside the channel the node says what is wrong.
            let info = infos.first().filter(|info| offset > info.first && offset <= info.next)?;
            let count = counted(offset.0 - info.first.0, "record");
            Some(format!("{count} of {name}, offsets {}-{}", info.first, offset.0 - 1))
        }
        Before::Time(time) => {
            // Times that are ahead of the clock do not tell when the records were sent.
            let latest = time::now().plus_nanos(60_000_000_000);
            let is_kept = |info: &LogInfo| info.first_time >= time && info.last_time <= latest;
            let has_some = infos.iter().any(|info| info.records() > 0 && !is_kept(info));
            has_some.then(|| format!("the records of {name} from before {}", time::rfc3339(time)))
        }
    }
}
