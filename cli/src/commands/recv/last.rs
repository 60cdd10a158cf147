//! Finds where the last N records begin, if only some records count: those that match a filter, come after a start or before a
//! time, or are the newest of several channels.
//!
//! A node resolves `--last N` for one channel without a look at the records. Here their times and offsets are received, from the
//! last ones of each channel, then from further back, until there are N and no other record can be newer. Records that were trimmed
//! are not missed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use netchan::{
    ChannelName, ChannelPositions, Epoch, ErrorKind, Filter, LogId, Node, Offset, Pattern, Position, Record,
    Start, Timestamp,
};
use netchan_formats::time::{self, When};
use tokio::time::Instant;

use super::current::{self, ByEvent};
use super::source::Source;
use crate::args;
use crate::connect::timeout::{ConnectTimeout, no_answer};
use crate::terminal::status::Status;

/// The most records that can be found in this way, per channel with `--each`: each takes 24 bytes of memory.
const MAX_COUNT: u64 = 1_000_000;
/// How many records of each channel are looked at first. Then it is [`GROWTH`] times as many, and so on.
const FIRST_REACH: u64 = 1 << 10;
const GROWTH: u64 = 8;
/// Keys whose values are checked for what the filter compares. Each record keeps its batch in memory.
const MAX_CHECKED: usize = 256;
/// A node that answers within this time has not kept the command waiting.
const PROMPT: Duration = Duration::from_millis(250);

/// The current record of each channel and key. Without `--each-key`, no record counts as having a key.
type ByKey = BTreeMap<(ChannelName, Option<Vec<u8>>), Current>;

#[derive(Clone)]
struct Current {
    position: Position,
    /// With `--each-key`, it is kept only for the first [`MAX_CHECKED`] keys.
    record: Option<Record>,
    /// The last record, if that is left out for its older event time.
    passed: Option<Offset>,
}

/// Receives a part of what the arguments ask for, to its end.
struct Search<'a> {
    node: &'a Node,
    args: &'a args::Recv,
    timeout: &'a mut ConnectTimeout,
    status: Status,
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
    if count == 0 || !(is_ranked || (Pattern::is_meant(&args.target) && !args.each)) {
        return Ok(None);
    }
    if count > MAX_COUNT {
        bail!(
            "--last can be at most {MAX_COUNT} for several channels, and with --from, --since, --until or --filter: use --since \
             alone"
        );
    }
    let mut search = Search { node, args, timeout, status };
    match search.run(count, is_ranked).await {
        Err(error) if is_absent(&error) => Ok(None),
        found => found.map(|newest| Some((newest.first_positions(), newest.ends))),
    }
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
    let mut search = Search { node, args, timeout, status };
    let waited = async {
        search.resolve(Start::Latest).await?;
        if began.elapsed() < PROMPT && args.began.is_none() {
            return Ok(None);
        }
        let since = search.resolve(args.began.map_or(Start::Ago(began.elapsed()), Start::Time)).await?;
        Ok(Some((since, search.resolve(Start::Last(count)).await?)))
    };
    let waited = match waited.await {
        Err(error) if is_absent(&error) => return Ok(None),
        waited => waited?,
    };
    let found = find(node, args, timeout, status).await?.map(|(first, _)| first);
    let Some((since, last)) = waited else { return Ok(found) };
    let mut first = found.unwrap_or(last);
    for (channel, since) in since.iter() {
        if first.get(channel).is_some_and(|first| since.offset < first.offset) {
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
    // A record that does not match still replaces the one before it.
    let all = args::Recv { filter: None, ..args.clone() };
    let (newest, ends) = match (Search { node, args: &all, timeout, status }).newest_by_key().await {
        Err(error) if is_absent(&error) => return Ok(None),
        found => found?,
    };
    if args.each_key {
        mention_keyless(&newest, &ends, &args.target, status);
    }
    let (mut first, mut offsets) = (ends.clone(), BTreeMap::<_, BTreeSet<_>>::new());
    let terms = args.filter.as_ref().map(Filter::terms).unwrap_or_default();
    let mut values = Vec::new();
    for ((channel, key), Current { position, record, passed }) in newest {
        if let Some(offset) = passed.filter(|_| args.filter.is_some() || !status.is_quiet()) {
            status.warn_often("passed", format_args!(
                "{channel}: the later record at offset {offset} is not the current value, since its event is older: it was sent late, or its clock was set back"
            ));
        }
        // A stray line would be current for ever.
        if args.each_key
            && key.is_none()
            && ends.get(&channel).is_some_and(|end| passed.unwrap_or(position.offset).plus(1) < end.offset)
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
        if first.get(&channel).is_none_or(|first| position.offset < first.offset) {
            first.set(channel.clone(), position);
        }
        offsets.entry(channel).or_default().insert(position.offset);
    }
    Ok(Some((first, Bound::Only { offsets, until: (!args.no_follow).then_some(ends), values })))
}

/// Warns if no record has a key, or if one without is left out that may be newer than a key's. A pattern may also match channels of one
/// sensor each, which need none.
fn mention_keyless(newest: &ByKey, ends: &ChannelPositions, target: &str, status: Status) {
    if !newest.is_empty() && newest.keys().all(|(_, key)| key.is_none()) {
        let text = format!(
            "{target}: no record has a key, so that --each-key gives only the newest record of a channel. If several sensors share one, send with --key-field"
        );
        return if Pattern::is_meant(target) { status.tell(text) } else { status.warn(text) };
    }
    for ((channel, _), Current { position: keyless, .. }) in
        newest.iter().filter(|((_, key), _)| key.is_none())
    {
        let mut others =
            newest.range((channel.clone(), None)..).take_while(|((other, _), _)| other == channel);
        if ends.get(channel).is_some_and(|end| keyless.offset.plus(1) < end.offset)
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
    Count(u64, BTreeMap<ChannelName, Offset>),
    /// Only these records are wanted, and all from the positions `until` on. Without `--each-key`, `values` has the first of them, by channel.
    Only {
        offsets: BTreeMap<ChannelName, BTreeSet<Offset>>,
        until: Option<ChannelPositions>,
        values: Vec<(String, Record)>,
    },
}

impl Bound {
    /// The current values, if they need not be the last records of their channels.
    pub(super) fn values(&self) -> Vec<(String, Record)> {
        match self {
            Bound::Only { values, .. } => values.clone(),
            _ => Vec::new(),
        }
    }

    /// `log` looks up which log the channel has now.
    pub(super) fn excludes(
        &mut self,
        channel: &ChannelName,
        offset: Offset,
        log: impl Fn() -> Option<LogId>,
    ) -> bool {
        match self {
            Bound::Ends(ends) => ends.get(channel).is_none_or(|end| offset >= end.offset),
            Bound::Only { offsets, until, .. } => {
                until.as_ref().is_none_or(|until| {
                    until.get(channel).is_some_and(|end| offset < end.offset && log() == Some(end.log))
                }) && offsets.get(channel).is_none_or(|offsets| !offsets.contains(&offset))
            }
            Bound::Count(count, ends) => match ends.get(channel) {
                Some(end) => offset >= *end,
                None => {
                    offset >= *ends.entry(channel.clone()).or_insert(Offset(offset.0.saturating_add(*count)))
                }
            },
        }
    }
}

/// Whether the error says that there is no such channel.
pub(super) fn is_absent(error: &anyhow::Error) -> bool {
    let error = error.downcast_ref::<netchan::Error>();
    error.is_some_and(|error| error.kind() == ErrorKind::NoChannel)
}

impl Search<'_> {
    async fn run(&mut self, count: u64, is_ranked: bool) -> Result<Newest> {
        if !is_ranked {
            // The last N of all channels are among the last N of each.
            return Ok(self.newest(count, count, None).await?.0);
        }
        let first = self.resolve(self.args.start.lower_bound().unwrap_or(Start::Earliest)).await?;
        let end = self.resolve(Start::Latest).await?;
        let limit = match self.args.until {
            Some(until) => self.resolve(Start::Time(until.at(time::now()))).await?,
            None => end.clone(),
        };
        let between = |from: &ChannelPositions, to: &ChannelPositions, channel: &ChannelName| {
            let offset = |positions: &ChannelPositions| positions.get(channel).map_or(0, |at| at.offset.0);
            offset(to).saturating_sub(offset(from))
        };
        // Records after --until are passed over.
        let late = end.iter().map(|(channel, _)| between(&limit, &end, channel)).max().unwrap_or(0);
        let mut reach = count.max(FIRST_REACH);
        loop {
            let (newest, starts) = self.newest(count, late.saturating_add(reach), Some(&first)).await?;
            let is_whole = |channel: &ChannelName| {
                let start = starts.get(channel).map_or(u64::MAX, |at| at.offset.0);
                start <= first.get(channel).map_or(0, |at| at.offset.0)
                    || reach / GROWTH >= between(&first, &end, channel)
            };
            if end.iter().all(|(channel, _)| is_whole(channel) || newest.has_all_of(channel)) {
                return Ok(newest);
            }
            reach = reach.saturating_mul(GROWTH);
        }
    }

    /// The newest record of each key in each channel, and where these end.
    async fn newest_by_key(&mut self) -> Result<(ByKey, ChannelPositions)> {
        let (mut source, mut newest) = (self.open(Start::Earliest, None).await?, ByKey::new());
        let mut by_event = BTreeMap::new();
        while let Some(record) = self.next(&mut source).await? {
            if let (Some(channel), Some(position)) = (source.channel(), source.position_at(record.offset)) {
                let key =
                    (channel.clone(), record.key().filter(|_| self.args.each_key).map(|key| key.to_vec()));
                let is_kept = newest.len() <= MAX_CHECKED || !self.args.each_key;
                let mut current = Current { position, record: is_kept.then(|| record.clone()), passed: None };
                if self.args.by == Some(args::By::EventTime)
                    && let Some(earlier) =
                        by_event.entry(key.clone()).or_insert_with(ByEvent::new).earlier(&record, &current)
                {
                    current = Current { passed: Some(position.offset), ..earlier };
                }
                newest.insert(key, current);
            }
            ensure!(newest.len() as u64 <= MAX_COUNT, "--each-key takes at most {MAX_COUNT} keys");
        }
        Ok((newest, source.positions()))
    }

    /// Where `start` is in each channel.
    async fn resolve(&mut self, start: Start) -> Result<ChannelPositions> {
        // No record is before that time, so that none is received.
        let mut source = self.open(start, Some(When::At(Timestamp::MIN))).await?;
        while self.next(&mut source).await?.is_some() {}
        Ok(source.positions())
    }

    /// The newest of the last `reach` records of each channel, from `first` on, and where these begin.
    async fn newest(
        &mut self,
        count: u64,
        reach: u64,
        first: Option<&ChannelPositions>,
    ) -> Result<(Newest, ChannelPositions)> {
        let mut source = self.open(Start::Last(reach), self.args.until).await?;
        let starts = source.positions();
        let mut newest = Newest::new(count, self.args.each);
        while let Some(record) = self.next(&mut source).await? {
            if let (Some(channel), Some(position)) = (source.channel(), source.position_at(record.offset))
                && first
                    .and_then(|first| first.get(channel))
                    .is_none_or(|first| first.offset <= record.offset)
            {
                newest.push(channel, record.timestamp, position);
            }
        }
        newest.ends = source.positions();
        Ok((newest, starts))
    }

    async fn open(&self, start: Start, until: Option<When>) -> Result<Source> {
        let args = args::Recv {
            until,
            no_follow: true,
            wait: Some(Duration::ZERO),
            merge: None,
            cursor: None,
            ..self.args.clone()
        };
        tokio::select! {
            source = Source::open(self.node, &args, start, None) => Ok(source?),
            error = no_answer(&args.target, self.args.wait) => Err(error),
        }
    }

    /// The next record; `None` at the end.
    async fn next(&mut self, source: &mut Source) -> Result<Option<Record>> {
        loop {
            let next = poll_fn(|cx| {
                if let Poll::Ready(received) = source.poll_recv(cx) {
                    return Poll::Ready(Ok(received));
                }
                source.poll_event(cx).map(Err)
            });
            let next = tokio::select! {
                biased;
                next = next => next,
                error = self.timeout.expired(self.status) => return Err(error),
            };
            match next {
                Ok(Ok(record)) => return Ok(record),
                Ok(Err(error)) => match error.kind() {
                    // Reported when the records are received.
                    ErrorKind::Gap { .. } | ErrorKind::Truncated { .. } => {}
                    ErrorKind::NoChannel => return Err(error.into()),
                    _ if source.continues_after_errors() => {}
                    _ => return Err(error.into()),
                },
                Err(event) => {
                    if let Some(event) = event {
                        self.timeout.see(&event, Instant::now());
                    }
                }
            }
        }
    }
}

/// The time of each record, its channel's number, its offset and epoch. The oldest is on top.
type Ranking = BinaryHeap<Reverse<(Timestamp, usize, Offset, Epoch)>>;

/// The newest records of several channels.
struct Newest {
    count: usize,
    is_per_channel: bool,
    /// One for all channels, or one per channel. Each has at most `count` records.
    rankings: Vec<Ranking>,
    channels: Vec<Seen>,
    numbers: BTreeMap<ChannelName, usize>,
    /// Where receiving ended.
    ends: ChannelPositions,
}

/// What was received of one channel.
struct Seen {
    log: LogId,
    records: usize,
    oldest: Timestamp,
}

impl Newest {
    fn new(count: u64, is_per_channel: bool) -> Newest {
        Newest {
            count: usize::try_from(count).unwrap_or(usize::MAX),
            is_per_channel,
            rankings: Vec::new(),
            channels: Vec::new(),
            numbers: BTreeMap::new(),
            ends: ChannelPositions::default(),
        }
    }

    fn push(&mut self, channel: &ChannelName, time: Timestamp, Position { log, epoch, offset }: Position) {
        let number = match self.numbers.get(channel) {
            Some(number) => *number,
            None => {
                if self.is_per_channel || self.rankings.is_empty() {
                    self.rankings.push(Ranking::new());
                }
                self.channels.push(Seen { log, records: 0, oldest: time });
                self.numbers.insert(channel.clone(), self.channels.len() - 1);
                self.channels.len() - 1
            }
        };
        self.channels[number].records += 1;
        let ranking = &mut self.rankings[if self.is_per_channel { number } else { 0 }];
        ranking.push(Reverse((time, number, offset, epoch)));
        if ranking.len() > self.count {
            ranking.pop();
        }
    }

    /// Whether no earlier record of the channel is among the newest.
    fn has_all_of(&self, channel: &ChannelName) -> bool {
        let Some(seen) = self.numbers.get(channel).map(|number| &self.channels[*number]) else {
            return false;
        };
        let shared =
            self.rankings.first().filter(|ranking| !self.is_per_channel && ranking.len() == self.count);
        let oldest = shared.and_then(Ranking::peek);
        seen.records >= self.count || oldest.is_some_and(|Reverse((time, ..))| seen.oldest <= *time)
    }

    /// The first of these records in each channel; of a channel without any, the end.
    fn first_positions(&self) -> ChannelPositions {
        let mut firsts = vec![None; self.channels.len()];
        for Reverse((_, number, offset, epoch)) in self.rankings.iter().flatten() {
            let first = firsts[*number].get_or_insert((*offset, *epoch));
            *first = (*first).min((*offset, *epoch));
        }
        let mut positions = self.ends.clone();
        for (channel, number) in &self.numbers {
            if let Some((offset, epoch)) = firsts[*number] {
                positions.set(channel.clone(), Position { log: self.channels[*number].log, epoch, offset });
            }
        }
        positions
    }
}
