//! Finds the last N records if only some count, and the current value of each key.
//!
//! A node resolves [`Start::Last`] for one channel without a look at the records. A query receives them: the last ones of each channel, then
//! from further back, until there are N and no other can be newer. It returns positions, at which a [`Source`] can begin.
//!
//! ```
//! use netchan::Filter;
//! use netchan_pipeline::query::Query;
//! use netchan_pipeline::{By, Selection, Source};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! # let node = netchan::Node::builder().data_dir(dir.path().join("data")).start().await?;
//! for (room, degrees) in [("rooms/hall", "31"), ("rooms/attic", "35"), ("rooms/hall", "19")] {
//!     node.sender(room).open().await?.send(degrees).await?.durable().await?;
//! }
//! let mut hot = Selection::new("rooms/*");
//! hot.filter = Some(Filter::parse("payload > 30")?);
//! let mut query = Query::new(&node, &hot);
//!
//! let last = query.last(1).await?;
//! let mut source = Source::open(&node, &hot, Some(last.first)).await?;
//! assert_eq!(source.recv().await?.ok_or("no record")?.payload, "35");
//!
//! let current = query.current(By::Time).await?;
//! let records = current.values.into_values().filter_map(|value| value.record);
//! assert_eq!(records.map(|record| record.payload).collect::<Vec<_>>(), ["35", "19"]);
//! # Ok(())
//! # }
//! ```
use netchan_proto::batch::known_headers::Effect;

mod by_event;
mod damage;
mod newest;

use std::collections::BTreeMap;
use std::time::Duration;

use netchan::{
    ChannelName, ChannelPositions, ErrorKind, Event, Filter, LogId, Node, Offset, Position, Record, Start,
    Timestamp,
};

use self::by_event::ByEvent;
use self::damage::Damage;
use self::newest::Newest;
use crate::by::By;
use crate::error::{Error, Result};
use crate::selection::Selection;
use crate::source::{Next, Source};

/// The most records or keys that a query finds. Each of the last records takes 24 bytes of memory.
pub const MAX_RECORDS: u64 = 1_000_000;
/// How many records of each channel are looked at first. Then it is [`GROWTH`] times as many, and so on.
const FIRST_REACH: u64 = 1 << 10;
const GROWTH: u64 = 8;
/// Keys whose records are returned. Each record keeps its batch in memory.
const MAX_KEPT: usize = 256;
/// Retention or cleaning may overtake so many attempts to read all keys. The node holds the cleaning for one that is not far too slow.
const MAX_OVERTAKEN: u32 = 8;
/// How long a lookup may be without a connection. The scan that follows reports why there is none.
const LOOKUP_PATIENCE: Duration = Duration::from_secs(15);

/// Where the last records are.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Span {
    /// The first of them in each channel. Of a channel without any, the end. If records at the selection's start are gone and may be among
    /// them, the position is before their gap.
    pub first: ChannelPositions,
    /// Where the query has ended in each channel.
    pub ends: ChannelPositions,
}

impl Span {
    fn of(newest: Newest) -> Span {
        Span { first: newest.first_positions(), ends: newest.ends }
    }
}

/// The current values.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Current {
    /// By channel, log and key. Unless the query was for each key, no record counts as having one.
    pub values: BTreeMap<(ChannelName, LogId, Option<Vec<u8>>), Value>,
    /// Where the query has ended in each channel.
    pub ends: ChannelPositions,
    /// The first damaged record in each channel whose values may be incomplete. Empty without [`Query::past_damage`].
    pub damaged: ChannelPositions,
}

/// The current value of a channel or a key.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Value {
    /// A receiver that begins here gets its record first.
    pub position: Position,
    /// Its record. With more than 256 keys it may be left out.
    pub record: Option<Record>,
    /// The last record, if that is passed over for its older event time.
    pub passed: Option<Offset>,
}

/// Searches the records that a [`Selection`] has now. Gaps are passed over, unless they may hide a current value. All methods are cancel safe.
#[derive(derive_more::Debug)]
pub struct Query<'a> {
    node: &'a Node,
    selection: Selection,
    answer_time: Duration,
    passes_damage: bool,
    #[debug(skip)]
    on_event: Box<dyn FnMut(Event) + Send + 'a>,
}

impl<'a> Query<'a> {
    /// Returns a query that does not wait for a channel, and uses no cursor.
    pub fn new(node: &'a Node, selection: &Selection) -> Query<'a> {
        let mut selection = selection.clone();
        (selection.follows, selection.waits, selection.cursor) = (false, None, None);
        (selection.trailing_cursor, selection.reports_deletions) = (None, false);
        selection.merge = Some(Duration::ZERO);
        Query { node, selection, answer_time: Duration::MAX, passes_damage: false, on_event: Box::new(drop) }
    }

    /// Passes the events of its connections to `listener`.
    #[must_use]
    pub fn on_event(self, listener: impl FnMut(Event) + Send + 'a) -> Query<'a> {
        Query { on_event: Box::new(listener), ..self }
    }

    /// Fails with [`Error::NoAnswer`] if the node is silent for this long while a receiver opens.
    #[must_use]
    pub fn answer_within(self, answer_time: Duration) -> Query<'a> {
        Query { answer_time, ..self }
    }

    /// Has a search for current values go on where damaged records may hide some, instead of failing. It leaves out the values that
    /// are older than those records, and names the damage in [`Current::damaged`].
    #[must_use]
    pub fn past_damage(self) -> Query<'a> {
        Query { passes_damage: true, ..self }
    }

    /// Finds the last `count` records of all channels together.
    ///
    /// # Errors
    /// `count` is above [`MAX_RECORDS`], or a receiver fails.
    pub async fn last(&mut self, count: u64) -> Result<Span> {
        self.find_last(count, false).await
    }

    /// Finds the last `count` records of each channel.
    ///
    /// # Errors
    /// As for [`last`](Self::last).
    pub async fn last_of_each(&mut self, count: u64) -> Result<Span> {
        self.find_last(count, true).await
    }

    /// Finds the newest record of each channel. It reads them whole: a record that the filter or the times leave out still replaces the one before it.
    ///
    /// # Errors
    /// A damaged record may be the current one, or a receiver fails.
    pub async fn current(&mut self, by: By) -> Result<Current> {
        self.find_current(by, false).await
    }

    /// Does the same as [`current`](Self::current) for each key in each channel. A deleted key has no value.
    ///
    /// With [`By::Time`], a single channel's [index](netchan::Settings::keys) spares it the reading, for up to 4,096 keys. It then leaves
    /// out a record without a key that is older than all current values.
    ///
    /// # Errors
    /// There are more than [`MAX_RECORDS`] keys, old records are removed faster than it can read, records are damaged, or a
    /// receiver fails.
    pub async fn current_of_keys(&mut self, by: By) -> Result<Current> {
        if by == By::Time
            && !self.selection.is_of_many()
            && let Some(current) = self.current_by_index().await?
        {
            return Ok(current);
        }
        self.find_current(by, true).await
    }

    /// Returns where `start` is in each channel.
    ///
    /// # Errors
    /// A receiver fails.
    pub async fn resolve(&mut self, start: Start) -> Result<ChannelPositions> {
        Ok(self.resolve_with_gaps(start).await?.0)
    }

    /// Also returns where the first gap begins in each channel that lacks records at `start`.
    async fn resolve_with_gaps(
        &mut self,
        start: Start,
    ) -> Result<(ChannelPositions, BTreeMap<LogId, Offset>)> {
        let mut none = self.selection.clone().from(start);
        none.until = Some(Timestamp::MIN);
        let mut source = self.open(none).await?;
        let mut gaps = BTreeMap::new();
        while let Some(next) = self.next_or_gap(&mut source).await? {
            if let Err(gap) = next
                && let (ErrorKind::Gap { from, .. }, Some(log)) = (gap.kind(), gap.log())
            {
                gaps.entry(log).or_insert(from);
            }
        }
        Ok((source.positions(), gaps))
    }

    async fn find_last(&mut self, count: u64, is_per_channel: bool) -> Result<Span> {
        if count > MAX_RECORDS {
            return Err(Error::TooMany(MAX_RECORDS));
        }
        let (start, until) = (self.selection.start.unwrap_or(Start::Earliest), self.selection.until);
        if start == Start::Earliest && until.is_none() && self.selection.filter.is_none() {
            // The last N of all channels are among the last N of each.
            return Ok(Span::of(self.newest(Newest::new(count, is_per_channel), count, None).await?.0));
        }
        let (first, gaps) = self.resolve_with_gaps(start).await?;
        let end = self.resolve(Start::Latest).await?;
        let limit = match until {
            Some(until) => self.resolve(Start::Time(until)).await?,
            None => end.clone(),
        };
        let between = |from: &ChannelPositions, to: &ChannelPositions, channel: &ChannelName, log| {
            let offset =
                |positions: &ChannelPositions| positions.get_in(channel, log).map_or(0, |at| at.offset.0);
            offset(to).saturating_sub(offset(from))
        };
        // Records after `until` are passed over.
        let late = end.iter().map(|(channel, at)| between(&limit, &end, channel, at.log)).max().unwrap_or(0);
        let mut reach = count.max(FIRST_REACH);
        loop {
            let (newest, starts) = self
                .newest(Newest::new(count, is_per_channel), late.saturating_add(reach), Some(&first))
                .await?;
            let is_whole = |channel: &ChannelName, log| {
                let start = starts.get_in(channel, log).map_or(u64::MAX, |at| at.offset.0);
                start <= first.get_in(channel, log).map_or(0, |at| at.offset.0)
                    || reach / GROWTH >= between(&first, &end, channel, log)
            };
            if end.iter().all(|(channel, at)| is_whole(channel, at.log) || newest.has_all_of(at.log)) {
                let mut span_first = newest.first_positions();
                // The missing records may be among the last ones, so the receiver has to be told their gap.
                for (channel, at) in first.iter().filter(|(_, at)| !newest.has_all_of(at.log)) {
                    if let Some(&offset) = gaps.get(&at.log) {
                        span_first.set(channel.clone(), Position { offset, ..*at });
                    }
                }
                return Ok(Span { first: span_first, ends: newest.ends });
            }
            reach = reach.saturating_mul(GROWTH);
        }
    }

    async fn find_current(&mut self, by: By, is_per_key: bool) -> Result<Current> {
        let mut all = self.selection.clone().from(Start::Earliest);
        (all.filter, all.until) = (None, None);
        self.update(BTreeMap::new(), all, by, is_per_key).await
    }

    /// The current value of each key of one channel; `None` if its index cannot tell.
    async fn current_by_index(&mut self) -> Result<Option<Current>> {
        // A lookup has no events, by which the caller could limit the wait for a node.
        self.resolve(Start::Latest).await?;
        let lookup = self.selection.open_lookup(self.node, LOOKUP_PATIENCE.min(self.answer_time)).await?;
        let Ok(mut newest) = lookup.each_key().await else { return Ok(None) };
        newest.records.retain(|(_, record)| !record.is_deletion());
        let Some(first) = newest.records.iter().map(|(at, _)| *at).min_by_key(|at| at.offset) else {
            return Ok(None);
        };
        let is_kept = newest.records.len() <= MAX_KEPT;
        let values = newest.records.into_iter().map(|(position, record)| {
            let key = (lookup.name().clone(), position.log, record.key().map(|key| key.to_vec()));
            (key, Value { position, record: is_kept.then_some(record), passed: None })
        });
        // The index knows neither the records without a key, nor those that were sent since it has answered.
        let others = Filter::parse(&format!("not key exists or offset >= {}", newest.position.offset));
        let mut rest = self.selection.clone().from(Start::Resume(first));
        (rest.filter, rest.until) = (Some(others.map_err(netchan::Error::from)?), None);
        self.update(values.collect(), rest, By::Time, true).await.map(Some)
    }

    /// Has the records of `later` replace these values.
    async fn update(
        &mut self,
        mut values: BTreeMap<(ChannelName, LogId, Option<Vec<u8>>), Value>,
        mut later: Selection,
        by: By,
        is_per_key: bool,
    ) -> Result<Current> {
        let mut source = self.open(later.clone()).await?;
        let mut by_event = BTreeMap::new();
        let mut overtaken_by: Option<netchan::Error> = None;
        let mut attempts = 1;
        let mut damage: BTreeMap<LogId, Damage> = BTreeMap::new();
        loop {
            let record = match self.next_or_gap(&mut source).await? {
                Some(Ok(record)) => record,
                Some(Err(gap)) if let Some(found) = Damage::of(&gap, &source) => {
                    // The index may have given values that are newer.
                    values.retain(|_, value| !found.may_replace(value.position));
                    by_event.retain(|(_, log, _), _| *log != found.first.log);
                    damage.entry(found.first.log).or_insert(found);
                    continue;
                }
                // The gap may hide deletions, and a channel that keeps the latest records has moved the current ones beyond this end.
                Some(Err(gap)) if is_per_key => {
                    let is_of_gap = |(channel, log, _): &(ChannelName, LogId, _)| {
                        gap.channel().is_none_or(|it| it == channel) && gap.log().is_none_or(|it| it == *log)
                    };
                    values.retain(|key, _| !is_of_gap(key));
                    by_event.retain(|key, _| !is_of_gap(key));
                    overtaken_by = Some(gap);
                    // A filter leaves out the values that the index has given, and these are now needed again.
                    if later.filter.take().is_some() {
                        source = self.open(later.clone().from(Start::Earliest)).await?;
                    }
                    continue;
                }
                Some(Err(_)) => continue,
                None => match overtaken_by.take() {
                    None => break,
                    Some(gap) if attempts == MAX_OVERTAKEN => {
                        return Err(gap
                            .about("the search for the current values cannot keep up with the senders")
                            .into());
                    }
                    Some(_) => {
                        attempts += 1;
                        source = self.open_at(later.clone(), Some(source.positions())).await?;
                        continue;
                    }
                },
            };
            if let (Some(channel), Some(position)) = (source.channel(), source.position_at(record.offset)) {
                let key = (
                    channel.clone(),
                    position.log,
                    record.key().filter(|_| is_per_key).map(|key| key.to_vec()),
                );
                if !is_per_key && by == By::Time {
                    // This record replaces all before it.
                    damage.remove(&position.log);
                }
                match record.effect() {
                    Effect::Deletion if is_per_key => {
                        values.remove(&key);
                        by_event.remove(&key);
                        continue;
                    }
                    // A move takes the place of its original, which is about to go.
                    Effect::Value | Effect::Move(_) | Effect::Deletion => {}
                }
                let is_kept = values.len() <= MAX_KEPT || !is_per_key;
                let mut value = Value { position, record: is_kept.then(|| record.clone()), passed: None };
                if by == By::EventTime
                    && let Some(earlier) =
                        by_event.entry(key.clone()).or_insert_with(ByEvent::new).earlier(&record, &value)
                {
                    value = Value { passed: Some(position.offset), ..earlier };
                }
                values.insert(key, value);
            }
            if values.len() as u64 > MAX_RECORDS {
                return Err(Error::TooMany(MAX_RECORDS));
            }
        }
        let mut damaged = source.positions();
        damaged.retain(|_, _, end| damage.contains_key(&end.log));
        for Damage { channel, first, error, .. } in damage.into_values() {
            if !self.passes_damage {
                return Err(error.about("damaged records may hide current values").into());
            }
            damaged.set(channel, first);
        }
        Ok(Current { values, ends: source.positions(), damaged })
    }

    /// The newest of the last `reach` records of each channel, from `first` on, and where these begin.
    async fn newest(
        &mut self,
        mut newest: Newest,
        reach: u64,
        first: Option<&ChannelPositions>,
    ) -> Result<(Newest, ChannelPositions)> {
        let mut source = self.open(self.selection.clone().from(Start::Last(reach))).await?;
        let starts = source.positions();
        while let Some(record) = self.next(&mut source).await? {
            if let (Some(channel), Some(position)) = (source.channel(), source.position_at(record.offset))
                && first
                    .and_then(|first| first.get_in(channel, position.log))
                    .is_none_or(|first| first.offset <= record.offset)
            {
                newest.push(channel, record.timestamp, position);
            }
        }
        newest.ends = source.positions();
        Ok((newest, starts))
    }

    async fn open(&mut self, selection: Selection) -> Result<Source> {
        self.open_at(selection, None).await
    }

    async fn open_at(&mut self, selection: Selection, saved: Option<ChannelPositions>) -> Result<Source> {
        match netchan::unless_silent(Some(self.answer_time), Source::open(self.node, &selection, saved)).await
        {
            Some(source) => Ok(source?),
            None => Err(Error::NoAnswer { target: selection.target, waited: self.answer_time }),
        }
    }

    /// The next record; `None` at the end.
    async fn next(&mut self, source: &mut Source) -> Result<Option<Record>> {
        loop {
            if let Ok(record) = self.next_or_gap(source).await?.transpose() {
                return Ok(record);
            }
        }
    }

    /// The next record, or a gap.
    async fn next_or_gap(&mut self, source: &mut Source) -> Result<Option<Result<Record, netchan::Error>>> {
        loop {
            match source.next_record().await? {
                Next::Records(record) => return Ok(Some(Ok(record))),
                Next::End => return Ok(None),
                Next::Loss(gap) if matches!(gap.kind(), ErrorKind::Gap { .. }) => {
                    return Ok(Some(Err(gap)));
                }
                Next::Failed(error) if error.kind() == ErrorKind::NoChannel => return Err(error.into()),
                // These are reported when the records are received.
                Next::Loss(_) | Next::Failed(_) => {}
                Next::Event(event) => (self.on_event)(event),
            }
        }
    }
}
