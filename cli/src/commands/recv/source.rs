//! Where `recv` receives from: one channel, or all channels that match a pattern.

use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::{Result, bail};
use netchan::{
    ChannelName, ChannelPositions, Error, Event, Node, Offset, Partitions, Pattern, PatternReceiver,
    Position, Received, Receiver, Record, Start, Target, Timestamp, Tokio, parse_pattern,
};
use netchan_formats::time;
use tokio::time::{Instant, timeout};

use crate::args;
use crate::connect::timeout::{ConnectTimeout, no_answer};
use crate::connect::via;
use crate::output::position::{BEFORE_FIRST, Scope};
use crate::terminal::progress::{Progress, Unit};
use crate::terminal::status::Status;

/// How long to wait for the number of records, which only a progress bar needs.
const INFO_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the node may take to store the cursor of a missing channel.
const CURSOR_TIMEOUT: Duration = Duration::from_secs(10);

/// How much the clock of another machine may be ahead of this one.
const CLOCK_SKEW: Duration = Duration::from_secs(300);

const DAY: Duration = Duration::from_secs(86_400);

/// Checks the arguments for what makes no sense with the target. Returns what a position file belongs to, and whether the
/// target is on another node.
///
/// # Errors
/// Says which argument is wrong, and what to use instead.
pub(super) fn check(args: &args::Recv) -> Result<(Scope, bool)> {
    check_times(args)?;
    let new_file = args.position.as_deref().filter(|file| !file.exists()).and_then(|file| file.to_str());
    if let Some(position) = new_file.filter(|name| name.parse::<Position>().is_ok()) {
        bail!("--position takes a file; to start after this position, use --from {position}");
    }
    if Pattern::is_meant(&args.target) { check_pattern(args) } else { check_channel(args) }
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

/// Whether the time is later than that of any clock.
pub(super) fn is_future(time: Timestamp, now: Timestamp) -> bool {
    time > now.plus_nanos(CLOCK_SKEW.as_nanos() as i64)
}

fn check_channel(args: &args::Recv) -> Result<(Scope, bool)> {
    let target: Target = args.target.parse()?;
    let is_remote = target.remote.is_some();
    if args.via.is_some() && is_remote {
        bail!("--via reaches the channels of the machine where the command runs: give the NAME alone");
    }
    Ok((Scope::Channel(target.name), is_remote))
}

fn check_pattern(args: &args::Recv) -> Result<(Scope, bool)> {
    let (remote, pattern) = parse_pattern(&args.target)?;
    if args.via.is_some() && remote.is_some() {
        bail!("--via reaches the channels of the machine where the command runs: give the PATTERN alone");
    }
    if matches!(args.start.place(), Some(Start::Resume(_))) {
        bail!("--from takes a position for one channel: for several, use --position or --cursor");
    }
    if args.files {
        bail!(
            "--files works for one channel: give its NAME, or leave out --files to get a file for each channel"
        );
    }
    let has_one_output = args.exec.is_none() && args.folder().is_none();
    if args.ending.bytes().is_empty() && args.format.is_none() && has_one_output {
        bail!(
            "with an empty delimiter the records of different channels could not be told apart: use --json, --format or \
             another --delimiter"
        );
    }
    Ok((Scope::Pattern(pattern.as_str().to_owned()), remote.is_some()))
}

/// Refuses partitions that the channel does not have: it never gets others.
///
/// # Errors
/// Says which it has.
pub(super) async fn check_partitions(node: &Node, args: &args::Recv) -> Result<()> {
    let Some(channel) = args.target.strip_suffix("@*") else { return Ok(()) };
    if args.partitions.is_empty() || args.via.is_some() {
        return Ok(());
    }
    match timeout(INFO_TIMEOUT, node.info(channel)).await {
        Ok(Ok(_)) => bail!("{channel} has no partitions: leave out --partition"),
        Ok(Err(error)) => {
            if let Some(count) = error.partitions().map(Partitions::get)
                && let Some(number) = args.partitions.iter().find(|number| **number >= count)
            {
                bail!("{channel} has no partition {number}: its partitions are 0 to {}", count - 1);
            }
            Ok(())
        }
        // Receiving waits for the node, or says why it cannot be reached.
        Err(_) => Ok(()),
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
    let Some(cursor) = &args.cursor else { return };
    let stored = async {
        // Any name that matches a pattern stands for it (NC-PAT-028).
        let target = args.target.replace("@*", "@0").replace('*', "_").parse().ok()?;
        let args = args::Recv { wait: Some(CURSOR_TIMEOUT), ..args.clone() };
        let mut receiver = open_channel(node, &args, &target, Start::Earliest, None).await.ok()?;
        while !matches!(receiver.next_event().await?, Event::Waiting | Event::Opened { .. }) {}
        Some(())
    };
    if !matches!(timeout(CURSOR_TIMEOUT, stored).await, Ok(Some(()))) {
        status.warn(format_args!(
            "{}: the cursor {cursor} could not be stored; add --from earliest to the next run",
            args.target
        ));
    }
}

/// An open receiver.
#[expect(clippy::large_enum_variant, reason = "a process has only one")]
pub(super) enum Source {
    Channel {
        receiver: Receiver,
        target: Target,
        /// The node said that there is no such channel.
        is_absent: bool,
    },
    /// `channel` is that of the last record.
    Pattern { receiver: PatternReceiver<Tokio>, channel: Option<ChannelName> },
}

impl Source {
    /// Opens the receiver at `start`, or at the saved positions if there are any.
    pub(super) async fn open(
        node: &Node,
        args: &args::Recv,
        start: Start,
        saved: Option<ChannelPositions>,
    ) -> Result<Source, Error> {
        if Pattern::is_meant(&args.target) {
            return Ok(Source::Pattern {
                receiver: open_pattern(node, args, start, saved).await?,
                channel: None,
            });
        }
        let target: Target = args.target.parse()?;
        let saved = saved.and_then(|saved| saved.get(&target.name));
        let receiver = open_channel(node, args, &target, start, saved).await?;
        Ok(Source::Channel { receiver, target, is_absent: false })
    }

    /// A progress bar. For a pattern there is none: how many records will come is not known.
    pub(super) async fn progress(&self, node: &Node, args: &args::Recv) -> Progress {
        let Source::Channel { receiver, target, .. } = self else { return Progress::none() };
        let available = async {
            let info = timeout(INFO_TIMEOUT, node.info(target.to_string())).await.ok()?.ok()?;
            Some(info.next.0.saturating_sub(receiver.position()?.offset.0))
        };
        let available = if args.no_follow && args.via.is_none() { available.await } else { None };
        Progress::new(args.count.into_iter().chain(available).min(), Unit::Records)
    }

    /// The next record. `None` at the end.
    #[inline]
    pub(super) fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Record>, Error>> {
        match self {
            Source::Channel { receiver, .. } => receiver.poll_recv(cx),
            Source::Pattern { receiver, channel } => receiver.poll_recv(cx).map_ok(|received| {
                let Received { channel: name, record } = received?;
                *channel = Some(name);
                Some(record)
            }),
        }
    }

    /// The channel of the last record. `None` if there was none yet.
    #[inline]
    pub(super) fn channel(&self) -> Option<&ChannelName> {
        match self {
            Source::Channel { target, .. } => Some(&target.name),
            Source::Pattern { channel, .. } => channel.as_ref(),
        }
    }

    /// The name of that channel in messages.
    pub(super) fn label(&self) -> String {
        match self {
            Source::Channel { target, .. } => target.to_string(),
            Source::Pattern { channel, .. } => channel.as_ref().map(ToString::to_string).unwrap_or_default(),
        }
    }

    /// The next event of the connection.
    pub(super) fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Option<Event>> {
        match self {
            Source::Channel { receiver, .. } => receiver.poll_event(cx),
            Source::Pattern { receiver, .. } => receiver.poll_event(cx),
        }
    }

    /// Notes that the channel does not exist. Until it does, the position is before its first record.
    pub(super) fn set_absent(&mut self) {
        if let Source::Channel { is_absent, .. } = self {
            *is_absent = true;
        }
    }

    /// The positions after the last records, in all channels.
    pub(super) fn positions(&self) -> ChannelPositions {
        match self {
            Source::Channel { receiver, target, is_absent } => {
                let position = receiver.position().or(is_absent.then_some(BEFORE_FIRST));
                position.map(|position| (target.name.clone(), position)).into_iter().collect()
            }
            Source::Pattern { receiver, .. } => receiver.positions(),
        }
    }

    /// The position of the last record, which has this offset: a receiver that starts there gets it again.
    pub(super) fn position_at(&self, offset: Offset) -> Option<Position> {
        let after = match self {
            Source::Channel { receiver, .. } => receiver.position(),
            Source::Pattern { receiver, channel } => receiver.position(channel.as_ref()?),
        };
        after.map(|position| Position { offset, ..position })
    }

    /// The position after the last record, which has this offset.
    pub(super) fn position_after(&self, offset: Offset) -> Position {
        self.position_at(offset.plus(1)).unwrap_or(BEFORE_FIRST)
    }

    /// The positions in all channels, with that of the [last record](Self::position_at) in its own.
    pub(super) fn positions_at(&self, offset: Offset) -> ChannelPositions {
        let mut positions = self.positions();
        if let (Some(channel), Some(position)) = (self.channel(), self.position_at(offset)) {
            positions.set(channel.clone(), position);
        }
        positions
    }

    /// The offset for `--from`, to continue by hand: that of the `unfinished` record, or else the next one. `None` for several
    /// channels, each of which has its own.
    pub(super) fn offset_to_continue(&self, unfinished: Option<Offset>) -> Option<Offset> {
        match self {
            Source::Channel { receiver, .. } => {
                unfinished.or_else(|| receiver.position().map(|position| position.offset))
            }
            Source::Pattern { .. } => None,
        }
    }

    /// Whether the error that came last, other than a gap or a roll-back, has ended one channel only, so that records
    /// of others may follow.
    pub(super) fn continues_after_errors(&self) -> bool {
        matches!(self, Source::Pattern { receiver, .. } if !receiver.is_closed())
    }

    /// Commits the positions to the cursors of their channels.
    pub(super) async fn commit(&mut self, positions: &ChannelPositions) -> Result<(), Error> {
        match self {
            Source::Channel { receiver, target, .. } => match positions.get(&target.name) {
                None | Some(BEFORE_FIRST) => Ok(()),
                Some(position) => receiver.commit(position).await,
            },
            Source::Pattern { receiver, .. } => receiver.commit_all(positions).await,
        }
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
    let mut was_empty = false;
    loop {
        let mut receiver = tokio::select! {
            receiver = open_pattern(node, &args, Start::Latest, None) => receiver?,
            error = no_answer(&args.target, args.wait) => return Err(error),
        };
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
    args.until.is_some_and(|until| until.at(now).plus_nanos(CLOCK_SKEW.as_nanos() as i64) < now)
}

async fn open_channel(
    node: &Node,
    args: &args::Recv,
    target: &Target,
    start: Start,
    saved: Option<Position>,
) -> Result<Receiver, Error> {
    let start = match saved {
        Some(BEFORE_FIRST) => Start::ZERO,
        Some(position) => Start::Resume(position),
        None => start,
    };
    let follows = !args.no_follow && !is_past(args);
    let waits_for_channel = args.wait.map_or(follows, |wait| !wait.is_zero());
    let mut builder = node.receiver(target.to_string()).from(start).follow(follows).wait(waits_for_channel);
    if let Some(until) = args.until {
        builder = builder.until(until.at(time::now()));
    }
    if let Some(filter) = &args.filter {
        builder = builder.filter(filter.text());
    }
    if let Some(cursor) = &args.cursor {
        builder = builder.cursor(cursor.as_str());
    }
    if let Some(command) = args.via.clone() {
        builder = builder.connect_with(move || via::run(command.clone()));
    }
    builder.open().await
}

async fn open_pattern(
    node: &Node,
    args: &args::Recv,
    start: Start,
    saved: Option<ChannelPositions>,
) -> Result<PatternReceiver<Tokio>, Error> {
    let mut builder = node.receiver_of(&args.target).from(start).follow(!args.no_follow && !is_past(args));
    if !args.partitions.is_empty() {
        builder = builder.partitions(args.partitions.iter().copied());
    }
    if let Some(positions) = saved {
        builder = builder.from(Start::ZERO).resume(positions);
    }
    if let Some(until) = args.until {
        builder = builder.until(until.at(time::now()));
    }
    // The last records of all channels are ordered by time; later ones do not wait for others.
    if let Some(window) = args.merge.or(args.start.last.map(|_| Duration::ZERO)) {
        builder = builder.merge_by_time(window);
    }
    if let Some(filter) = &args.filter {
        builder = builder.filter(filter.text());
    }
    if let Some(cursor) = &args.cursor {
        builder = builder.cursor(cursor.as_str());
    }
    if let Some(command) = args.via.clone() {
        builder = builder.connect_with(move || via::run(command.clone()));
    }
    builder.open().await
}
