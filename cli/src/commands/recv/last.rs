//! Runs the queries of `--last` and `--current`, where a node cannot count back by itself, and says what they pass over.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail};
use netchan::{
    BorrowedRecord, ChannelName, ChannelPositions, ErrorKind, Filter, LogId, Node, Offset, Pattern, Position,
    Record, Start,
};
use netchan_pipeline::Error;
use netchan_pipeline::query::{Current, Query, Value};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::source::selection;
use super::wanted_keys::WantedKeys;
use crate::advice::current;
use crate::args;
use crate::connect::timeout::{ConnectTimeout, Seen};
use crate::terminal::status::Status;

/// A node that answers within this time has not kept the command waiting.
const PROMPT: Duration = Duration::from_millis(250);

/// Runs a query for what the arguments select. `None` if no channel exists.
async fn search<T>(
    node: &Node,
    args: &args::Recv,
    timeout: &mut ConnectTimeout,
    status: Status,
    run: impl AsyncFnOnce(&mut Query<'_>) -> Result<T, Error>,
) -> Result<Option<T>> {
    let (seen, mut events) = mpsc::unbounded_channel();
    let mut query =
        Query::new(node, &selection(args).from(args.start.lower_bound().unwrap_or(Start::Earliest)))
            .past_damage()
            .answer_within(args.wait.filter(|wait| !wait.is_zero() && !args.all).unwrap_or(Duration::MAX))
            .on_event(move |event| drop(seen.send(Seen::Event(event))));
    match timeout.limit_waits_of(run(&mut query), &mut events, status).await? {
        Err(Error::Channel(error)) if error.kind() == ErrorKind::NoChannel => Ok(None),
        Err(Error::Channel(error)) => bail!(error),
        Err(Error::TooMany(most)) if args.current => bail!("--each-key takes at most {most} keys"),
        Err(Error::TooMany(most)) => bail!(
            "--last can be at most {most} for several channels, and with --from, --since, --until or --filter: use --since alone"
        ),
        found => Ok(Some(found?)),
    }
}

/// Where the records begin and end that `--last` asks for, in each channel; `None` if the node finds that by itself, or no channel exists.
///
/// # Errors
/// Too many records are asked for, or the node cannot be reached in time.
pub(super) async fn find(
    node: &Node,
    args: &args::Recv,
    timeout: &mut ConnectTimeout,
    status: Status,
) -> Result<Option<(ChannelPositions, ChannelPositions)>> {
    let Some(count) = args.start.last.filter(|_| !args.current) else { return Ok(None) };
    let is_ranked = args.filter.is_some() || args.until.is_some() || args.start.lower_bound().is_some();
    if count == 0 || !(is_ranked || (args.is_of_many() && !args.each)) {
        return Ok(None);
    }
    let found = search(node, args, timeout, status, async |query| {
        if args.each { query.last_of_each(count).await } else { query.last(count).await }
    });
    Ok(found.await?.map(|span| (span.first, span.ends)))
}

/// Like [`find`], for a command that follows another node. If it has to wait for that, it begins no later than with what was sent meanwhile.
///
/// # Errors
/// As for [`find`].
pub(super) async fn find_after_wait(
    node: &Node,
    args: &args::Recv,
    timeout: &mut ConnectTimeout,
    status: Status,
) -> Result<Option<ChannelPositions>> {
    let (began, Some(count)) = (Instant::now(), args.start.last) else { return Ok(None) };
    let waited = search(node, args, timeout, status, async |query| {
        query.resolve(Start::Latest).await?;
        if began.elapsed() < PROMPT && args.began.is_none() {
            return Ok(None);
        }
        let since = query.resolve(args.began.map_or(Start::Ago(began.elapsed()), Start::Time)).await?;
        Ok(Some((since, query.resolve(Start::Last(count)).await?)))
    });
    let Some(waited) = waited.await? else { return Ok(None) };
    let found = find(node, args, timeout, status).await?.map(|(first, _)| first);
    let Some((since, last)) = waited else { return Ok(found) };
    let mut first = found.unwrap_or(last);
    for (channel, since) in since.iter() {
        if first.get_in(channel, since.log).is_some_and(|first| since.offset < first.offset) {
            first.set(channel.clone(), *since);
        }
    }
    Ok(Some(first))
}

/// For `--current` with `--each-key` or `--by event-time`: where the current records begin, and which they are. `None` if no channel exists.
///
/// # Errors
/// There are too many keys, or the node cannot be reached in time.
pub(super) async fn find_current(
    node: &Node,
    args: &args::Recv,
    timeout: &mut ConnectTimeout,
    status: Status,
) -> Result<Option<(ChannelPositions, Bound)>> {
    let by = args.by.unwrap_or_default().into();
    let found = search(node, args, timeout, status, async |query| {
        if args.each_key { query.current_of_keys(by).await } else { query.current(by).await }
    });
    let Some(found) = found.await? else { return Ok(None) };
    if args.each_key {
        mention_keyless(&found, &args.target, status);
    }
    let Current { values: newest, ends, damaged, .. } = found;
    let mut first = ends.clone();
    // The receiver begins early enough to report the gap.
    for (channel, position) in damaged.iter() {
        status.warn_often("damaged", format_args!(
            "{channel}: the record at offset {} is damaged or lost, and may have replaced any value before it; these values are left out",
            position.offset
        ));
        first.set(channel.clone(), *position);
    }
    let mut wanted = WantedKeys::new((!args.no_follow).then(|| ends.clone()), args.each_key);
    let terms = args.filter.as_ref().map(Filter::terms).unwrap_or_default();
    let mut values = Vec::new();
    for ((channel, log, key), Value { position, record, passed, .. }) in newest {
        if let Some(offset) = passed.filter(|_| args.filter.is_some() || !status.is_quiet()) {
            status.warn_often("passed", format_args!(
                "{channel}: the later record at offset {offset} is not the current value, since its event is older: it was sent late, or its clock was set back"
            ));
        }
        // A stray line would be current for ever.
        if args.each_key
            && key.is_none()
            && ends
                .get_in(&channel, log)
                .is_some_and(|end| passed.unwrap_or(position.offset).plus(1) < end.offset)
        {
            continue;
        }
        if !args.each_key {
            values.extend(record.map(|record| (channel.to_string(), record)));
        } else if let Some(hint) =
            record.filter(|_| !terms.is_empty()).and_then(|record| current::missing_value(&record, &terms))
        {
            let key = String::from_utf8_lossy(key.as_deref().unwrap_or_default());
            status.warn_often("key", format_args!("{channel}, key {key:?}: {hint}"));
        }
        if first.get_in(&channel, log).is_none_or(|first| position.offset < first.offset) {
            first.set(channel.clone(), position);
        }
        wanted.add(position, key);
    }
    Ok(Some((first, Bound::Only { wanted, values })))
}

/// Warns if no record has a key, or if one without is left out that may be newer than a key's. A pattern may also match channels of one
/// sensor each, which need none.
fn mention_keyless(Current { values: newest, ends, .. }: &Current, target: &str, status: Status) {
    if !newest.is_empty() && newest.keys().all(|(.., key)| key.is_none()) {
        let text = format!(
            "{target}: no record has a key, so that --each-key gives only the newest record of a channel. If several sensors share one, send with --key-field"
        );
        return if Pattern::is_meant(target) { status.tell(text) } else { status.warn(text) };
    }
    for ((channel, log, _), Value { position: keyless, .. }) in
        newest.iter().filter(|((.., key), _)| key.is_none())
    {
        let mut others =
            newest.range((channel.clone(), *log, None)..).take_while(|((_, other, _), _)| other == log);
        if ends.get_in(channel, *log).is_some_and(|end| keyless.offset.plus(1) < end.offset)
            && others.any(|(_, keyed)| keyed.position.offset < keyless.offset)
        {
            let offset = keyless.offset;
            status.warn_often(
                "key",
                format_args!("{channel}: the record at offset {offset} has no key, and is left out"),
            );
        }
    }
}

/// Leaves out what was sent after `--last` had counted back (`--no-follow` ends only when it has caught up), or the older records of keys.
pub(super) enum Bound {
    /// Where the search has ended in each channel.
    Ends(ChannelPositions),
    /// The node has counted back by so many records in each channel: they end that far after the first.
    Count(u64, BTreeMap<LogId, Offset>),
    /// Only these records are wanted. Without `--each-key`, `values` has the first of them, by channel.
    Only { wanted: WantedKeys, values: Vec<(String, Record)> },
}

impl Bound {
    /// The current values, if they need not be the last records of their channels.
    pub(super) fn values(&self) -> Vec<(String, Record)> {
        match self {
            Bound::Only { values, .. } => values.clone(),
            _ => Vec::new(),
        }
    }

    /// The records of `--current`, if it has searched for them.
    pub(super) fn wanted_keys(&mut self) -> Option<&mut WantedKeys> {
        match self {
            Bound::Only { wanted, .. } => Some(wanted),
            _ => None,
        }
    }

    pub(super) fn excludes(
        &mut self,
        channel: &ChannelName,
        at: Position,
        record: &BorrowedRecord<'_>,
    ) -> bool {
        let Position { log, offset, .. } = at;
        match self {
            Bound::Ends(ends) => ends.get_in(channel, log).is_none_or(|end| offset >= end.offset),
            Bound::Only { wanted, .. } => !wanted.takes(channel, at, record),
            Bound::Count(count, ends) => {
                offset >= *ends.entry(log).or_insert(Offset(offset.0.saturating_add(*count)))
            }
        }
    }
}

/// Whether the error says that there is no such channel.
pub(super) fn is_absent(error: &anyhow::Error) -> bool {
    let error = error.downcast_ref::<netchan::Error>();
    error.is_some_and(|error| error.kind() == ErrorKind::NoChannel)
}
