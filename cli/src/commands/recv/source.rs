//! Where `recv` receives from: one channel, or all channels that match a pattern.

use std::time::Duration;

use anyhow::{Result, bail};
use netchan::{
    Event, Node, Partitions, Pattern, Position, Start, Target, Timestamp, parse_pattern, unless_silent,
};
use netchan_formats::time;
use netchan_pipeline::{Selection, Source};
use netchan_proto::limits::PEER_TIMEOUT;
use tokio::time::{Instant, timeout};

use crate::args::{self, is_future};
use crate::connect::timeout::{ConnectTimeout, answered};
use crate::connect::via;
use crate::terminal::progress::{Progress, Unit};
use crate::terminal::status::Status;

/// How long to wait for the number of records, which only a progress bar needs.
const INFO_TIMEOUT: Duration = Duration::from_secs(1);

const DAY: Duration = Duration::from_secs(86_400);

/// Checks the arguments for what makes no sense with the target. Returns whether the target is on another node.
///
/// # Errors
/// Says which argument is wrong, and what to use instead.
pub(super) fn check(args: &args::Recv) -> Result<bool> {
    check_times(args)?;
    let new_file = args.position.as_deref().filter(|file| !file.exists()).and_then(|file| file.to_str());
    if let Some(position) = new_file.filter(|name| name.parse::<Position>().is_ok()) {
        bail!("--position takes a file; to start after this position, use --from {position}");
    }
    if args.is_of_many() { check_pattern(args) } else { check_channel(args) }
}

fn check_times(args: &args::Recv) -> Result<()> {
    let now = time::now();
    let Some(since) = args.start.since else { return Ok(()) };
    if let Some(until) = args.until {
        args::check_range(since, until, now).map_err(anyhow::Error::msg)?;
    }
    let since = since.at(now);
    if is_future(since, now) {
        let is_today = since < now.plus_nanos(DAY.as_nanos() as i64);
        let advice = if is_today { "; for a time of yesterday, write --since 'yesterday HH:MM'" } else { "" };
        bail!("--since {} is in the future: there are no such records yet{advice}", time::in_message(since));
    }
    Ok(())
}

fn check_channel(args: &args::Recv) -> Result<bool> {
    let target: Target = args.target.parse()?;
    let is_remote = target.remote.is_some();
    if args.via.is_some() && is_remote {
        bail!("--via reaches the channels of the machine where the command runs: give the NAME alone");
    }
    Ok(is_remote)
}

fn check_pattern(args: &args::Recv) -> Result<bool> {
    let (remote, _) = parse_pattern(&args.target)?;
    if args.via.is_some() && remote.is_some() {
        bail!("--via reaches the channels of the machine where the command runs: give the PATTERN alone");
    }
    if matches!(args.start.place(), Some(Start::Resume(_))) {
        bail!("--from takes a position for one channel: for several, use --position or --cursor");
    }
    if args.files {
        bail!(
            "--files works for one channel or partition: give its NAME or NAME@0, or leave out --files to get a file for each channel"
        );
    }
    let has_one_output = args.exec.is_none() && args.folder().is_none();
    if args.ending.bytes().is_empty() && args.format.is_none() && has_one_output {
        bail!(
            "with an empty delimiter the records of different channels could not be told apart: use --json, --format or \
             another --delimiter"
        );
    }
    Ok(remote.is_some())
}

/// Refuses partitions that the channel does not have: it never gets others.
///
/// # Errors
/// Says which it has.
pub(super) async fn check_partitions(node: &Node, args: &args::Recv) -> Result<()> {
    let Some(channel) = args.target.strip_suffix("@*") else { return Ok(()) };
    if args.partitions.is_empty() || !args.can_ask() {
        return Ok(());
    }
    match unless_silent(args.wait.map(|wait| wait.max(INFO_TIMEOUT)), node.info(channel)).await {
        Some(Ok(_)) => bail!("{channel} has no partitions: leave out --partition"),
        Some(Err(error)) => {
            if let Some(count) = error.partitions().map(Partitions::get)
                && let Some(number) = args.partitions.iter().find(|number| **number >= count)
            {
                bail!("{channel} has no partition {number}: its partitions are 0 to {}", count - 1);
            }
            Ok(())
        }
        // Receiving waits for the node, or says why it cannot be reached.
        None => Ok(()),
    }
}

/// When the cursor was created, if it exists for the channel or for one that matches. The earliest time if the node does not say.
pub(super) async fn cursor_created(node: &Node, target: &str, name: &str) -> Option<Timestamp> {
    let (place, pattern) = match parse_pattern(target) {
        Ok((remote, pattern)) if Pattern::is_meant(target) => {
            (remote.map(|remote| remote.to_string()).unwrap_or_default(), Some(pattern))
        }
        _ => (target.to_owned(), None),
    };
    let Ok(Ok(cursors)) = timeout(INFO_TIMEOUT, node.cursors(place)).await else {
        return Some(Timestamp::MIN);
    };
    let own = cursors.iter().filter(|cursor| {
        cursor.key.cursor.as_str() == name
            && pattern.as_ref().is_none_or(|pattern| pattern.matches(&cursor.key.channel))
    });
    own.map(|cursor| cursor.created).min()
}

/// Stores the cursor of a run that found no channel, so that the next run starts with the first record (NC-CUR-010).
pub(super) async fn keep_start(node: &Node, args: &args::Recv, status: Status) {
    // A receiver of all nodes does that itself.
    let Some(cursor) = args.cursor.as_ref().filter(|_| !args.all) else { return };
    let stored = async {
        // Any name that matches a pattern stands for it (NC-PAT-028).
        let target = args.target.replace("@*", "@0").replace('*', "_");
        let args = args::Recv { target, wait: Some(PEER_TIMEOUT), ..args.clone() };
        let mut receiver = Source::open(node, &selection(&args).from(Start::Earliest), None).await.ok()?;
        while !matches!(receiver.next_event().await?, Event::Waiting | Event::Opened { .. }) {}
        Some(())
    };
    if unless_silent(None, stored).await.flatten().is_none() {
        status.warn(format_args!(
            "{}: the cursor {cursor} could not be stored, so the next run counts as the first",
            args.target
        ));
    }
}

/// Waits until a channel matches the pattern. Returns whether there was none at first.
///
/// # Errors
/// It took too long.
pub(super) async fn wait_for_match(
    node: &Node,
    args: &args::Recv,
    timeout: &mut ConnectTimeout,
    status: Status,
) -> Result<bool> {
    let args = args::Recv { no_follow: false, filter: None, cursor: None, ..args.clone() };
    let mut latest = selection(&args).from(Start::Latest);
    latest.trailing_cursor = None;
    let mut was_empty = false;
    loop {
        let opening = Source::open(node, &latest, None);
        let mut receiver = answered(&args.target, args.wait.filter(|_| !args.all), opening).await??;
        if !receiver.positions().is_empty() {
            return Ok(was_empty);
        }
        for is_first in std::iter::once(true).chain(std::iter::repeat(false)) {
            let event = tokio::select! {
                biased;
                event = receiver.next_event() => event,
                error = timeout.expired(status) => return Err(error),
            };
            // Without events it has failed, which receiving will report.
            let Some(event) = event else { return Ok(was_empty) };
            timeout.see(&event, Instant::now());
            match event {
                Event::Connected { .. } if is_first => was_empty = true,
                // It was not reached before: another look says what is there.
                Event::Connected { .. } => break,
                Event::Joined { .. } => return Ok(was_empty),
                _ => {}
            }
        }
    }
}

/// Whether the time of `--until` is over by any clock, so that nothing is worth waiting for.
fn is_past(args: &args::Recv) -> bool {
    let now = time::now();
    args.until.is_some_and(|until| is_future(now, until.at(now)))
}

/// The records that the arguments ask for.
pub(super) fn selection(args: &args::Recv) -> Selection {
    let mut selection = Selection::new(&args.target);
    selection.start = args.start.place();
    selection.until = args.until.map(|until| until.at(time::now()));
    selection.follows = !args.no_follow && !is_past(args);
    selection.waits = args.wait.map(|wait| !wait.is_zero());
    selection.is_of_all = args.all;
    selection.patience = args.wait.filter(|wait| !wait.is_zero());
    selection.filter = args.filter.clone();
    selection.cursor = args.cursor.clone();
    selection.trailing_cursor = args.trailing_cursor.clone();
    selection.partitions = args.partitions.clone();
    // The last records of all channels are ordered by time; later ones do not wait for others.
    selection.merge = args.merge.or(args.start.last.map(|_| Duration::ZERO));
    match args.via.clone() {
        Some(command) => selection.connect_with(move || via::run(command.clone())),
        None => selection,
    }
}

/// The selection of the receiver whose records are written. It is also told of losses and deletions.
pub(super) fn with_losses(args: &args::Recv) -> Selection {
    let mut selection = selection(&super::losses::with_marked(args));
    selection.reports_deletions = true;
    selection
}

/// A progress bar. For a pattern there is none: how many records will come is not known.
pub(super) async fn progress(source: &Source, node: &Node, args: &args::Recv) -> Progress {
    if args.is_of_many() {
        return Progress::none();
    }
    let available = async {
        let info = timeout(INFO_TIMEOUT, node.info(&args.target)).await.ok()?.ok()?;
        Some(info.next.0.saturating_sub(source.offset_to_continue(None)?.0))
    };
    let available = if args.no_follow && args.via.is_none() { available.await } else { None };
    Progress::new(args.count.into_iter().chain(available).min(), Unit::Records)
}
