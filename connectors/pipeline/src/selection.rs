//! Which records are received, from one channel or from all that match a pattern.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use netchan::{
    ByteStream, ChannelPositions, CursorName, Error, ErrorKind, Filter, GapReason, Lookup, Node, Pattern,
    PatternBuilder, PatternReceiver, Receiver, Start, Timestamp, Tokio, parse_pattern,
};

type Connecting = Pin<Box<dyn Future<Output = io::Result<Box<dyn ByteStream>>> + Send>>;

/// The options of a receiver, from which any number of them can be opened.
#[derive(Clone, derive_more::Debug)]
pub struct Selection {
    /// A channel or a pattern, with the address of its node if that is another one.
    pub target: String,
    /// Receives from [all nodes](netchan::PatternBuilder::all) of the cluster. Off by default.
    pub is_of_all: bool,
    /// With all nodes: how long one may be unreachable until that is an error. By default, for ever if it `follows`, and else hardly at all.
    pub patience: Option<Duration>,
    /// Where to begin unless positions are saved. By default that is the first record, except for a source or an export without a
    /// cursor or a position file, which begins with new records.
    pub start: Option<Start>,
    /// Ends before the first record that was sent after this time.
    pub until: Option<Timestamp>,
    /// Waits for new records at the end. Off by default.
    pub follows: bool,
    /// Waits for a single channel that does not exist. By default it does if it `follows`.
    pub waits: Option<bool>,
    /// Leaves out the records that do not match.
    pub filter: Option<Filter>,
    /// Begins at this cursor, which [`export::run`](crate::export::run()) and [`Source::commit`](crate::Source::commit) move.
    pub cursor: Option<CursorName>,
    /// In place of `cursor`: a [trailing cursor](netchan::ReceiverBuilder::trailing_cursor), which exports and collectors move once a second
    /// to what they have stored.
    pub trailing_cursor: Option<CursorName>,
    /// The partitions of a pattern such as `orders@*`. All if it is empty.
    pub partitions: Vec<u16>,
    /// Orders the records of a pattern by time, and waits so long for a channel without any.
    pub merge: Option<Duration>,
    /// Has a pattern also [report the deletions](netchan::PatternBuilder::report_deletions) that have lost nothing, which a source returns as [losses](crate::Next::Loss).
    /// Off by default; exports, loads and collectors turn it on.
    pub reports_deletions: bool,
    #[debug(skip)]
    connect: Option<Arc<dyn Fn() -> Connecting + Send + Sync>>,
}

impl Selection {
    /// Selects a channel or a pattern, with the default options.
    pub fn new(target: impl Into<String>) -> Selection {
        Selection {
            target: target.into(),
            is_of_all: false,
            patience: None,
            start: None,
            until: None,
            follows: false,
            waits: None,
            filter: None,
            cursor: None,
            trailing_cursor: None,
            partitions: Vec::new(),
            merge: None,
            reports_deletions: false,
            connect: None,
        }
    }

    /// Sets [`start`](Self::start).
    #[must_use]
    pub fn from(self, start: Start) -> Selection {
        Selection { start: Some(start), ..self }
    }

    /// Reaches the node through the streams that `connect` opens.
    #[must_use]
    pub fn connect_with<S, F>(self, connect: impl Fn() -> F + Send + Sync + 'static) -> Selection
    where
        S: ByteStream,
        F: Future<Output = io::Result<S>> + Send + 'static,
    {
        let boxed = move || -> Connecting {
            let attempt = connect();
            Box::pin(async { Ok(Box::new(attempt.await?) as Box<dyn ByteStream>) })
        };
        Selection { connect: Some(Arc::new(boxed)), ..self }
    }

    /// Returns whether it may have several logs.
    pub(crate) fn is_of_many(&self) -> bool {
        self.is_of_all || Pattern::is_meant(&self.target)
    }

    /// `absent_at` is the place in the list of deletions at which an earlier run has found no channel.
    pub(crate) async fn open_channel(
        &self,
        node: &Node,
        saved: Option<Start>,
        absent_at: Option<u64>,
    ) -> Result<Receiver, Error> {
        let mut builder =
            node.receiver(&self.target).follow(self.follows).wait(self.waits.unwrap_or(self.follows));
        if let Some(start) = saved.or(self.start) {
            builder = builder.from(start);
        }
        if let Some(place) = absent_at {
            builder = builder.absent_at(place);
        }
        if let Some(until) = self.until {
            builder = builder.until(until);
        }
        if let Some(filter) = &self.filter {
            builder = builder.filter(filter.text());
        }
        if let Some(cursor) = &self.cursor {
            builder = builder.cursor(cursor.as_str());
        }
        if let Some(cursor) = &self.trailing_cursor {
            builder = builder.trailing_cursor(cursor.as_str());
        }
        if let Some(connect) = self.connect.clone() {
            builder = builder.connect_with(move || connect());
        }
        builder.open().await
    }

    pub(crate) fn connects_itself(&self) -> bool {
        self.connect.is_some()
    }

    /// The target for requests about the channel of a gap, if its records were removed and not damaged.
    pub(crate) fn target_of_removal(&self, gap: &Error) -> Option<String> {
        let is_removal = matches!(gap.kind(), ErrorKind::Gap { why: GapReason::Retention, .. });
        // A request would go to another node than the receiver's.
        if !is_removal || self.is_of_all || self.connects_itself() {
            return None;
        }
        let (remote, _) = parse_pattern(&self.target).ok()?;
        let place = remote.map_or(".".to_owned(), |remote| remote.to_string());
        Some(format!("{place}/{}", gap.channel()?))
    }

    pub(crate) async fn open_lookup(&self, node: &Node, give_up_after: Duration) -> Result<Lookup, Error> {
        let mut builder = node.lookup(&self.target).give_up_after(give_up_after);
        if let Some(connect) = self.connect.clone() {
            builder = builder.connect_with(move || connect());
        }
        builder.open().await
    }

    pub(crate) async fn open_pattern(
        &self,
        node: &Node,
        saved: Option<ChannelPositions>,
    ) -> Result<PatternReceiver<Tokio>, Error> {
        let mut builder = node.receiver_of(&self.target).follow(self.follows);
        if let Some(start) = self.start {
            builder = builder.from(start);
        }
        if self.is_of_all {
            builder = self.patience.into_iter().fold(builder.all(), PatternBuilder::give_up_after);
        }
        if !self.partitions.is_empty() {
            builder = builder.partitions(self.partitions.iter().copied());
        }
        if let Some(positions) = saved {
            builder = builder.from(Start::ZERO).resume(positions);
        }
        if self.reports_deletions {
            builder = builder.report_deletions();
        }
        if let Some(window) = self.merge {
            builder = builder.merge_by_time(window);
        }
        if let Some(until) = self.until {
            builder = builder.until(until);
        }
        if let Some(filter) = &self.filter {
            builder = builder.filter(filter.text());
        }
        if let Some(cursor) = &self.cursor {
            builder = builder.cursor(cursor.as_str());
        }
        if let Some(cursor) = &self.trailing_cursor {
            builder = builder.trailing_cursor(cursor.as_str());
        }
        if let Some(connect) = self.connect.clone() {
            builder = builder.connect_with(move || connect());
        }
        builder.open().await
    }
}
