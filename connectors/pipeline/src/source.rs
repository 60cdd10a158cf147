//! One receiver for a channel or a pattern, with the positions around each record.

use std::future::poll_fn;
use std::task::{Context, Poll};
use std::time::Duration;

use netchan::{
    ChannelName, ChannelPositions, Content, Epoch, Error, ErrorKind, Event, Holder, LogId, Node, Offset,
    PatternReceiver, Position, Received, Receiver, Record, RecordBatch, Start, Target, Timestamp, Tokio,
    lane,
};
use netchan_formats::time;
use netchan_proto::NodeId;
use netchan_proto::wire::Deletions;

use crate::selection::Selection;

/// The position in a channel that did not exist yet: the next run starts with its first record.
pub(crate) const BEFORE_FIRST: Position =
    Position { log: LogId::NONE, epoch: Epoch(0), offset: Offset::ZERO };

/// The positions of a run that began at this time, and has found no node or no channel. The next run is told what is gone since.
#[doc(hidden)]
#[must_use]
pub fn nothing_read_since(time: Timestamp) -> ChannelPositions {
    let mut positions = ChannelPositions::default();
    positions.set_place(NodeId::NONE, Some(Deletions::place_at(time)));
    positions
}

/// The time between two moves of a trailing cursor.
pub(crate) const TRAIL_INTERVAL: Duration = Duration::from_secs(1);

/// The next thing that a [`Source`] has.
#[derive(Debug)]
#[non_exhaustive]
pub enum Next<R = RecordBatch> {
    /// Records, in the order of their channel.
    Records(R),
    /// Records are lost: there is a gap or a roll-back, or a node has retired with some. Receiving continues.
    ///
    /// [`ErrorKind::Deleted`] and [`ErrorKind::MissedDeletions`] of a pattern come here too. If the selection
    /// [reports deletions](Selection::reports_deletions), the former follows the gap for any unread records, and need not be a loss itself.
    Loss(Error),
    /// One of several channels or nodes has failed. The others continue.
    Failed(Error),
    /// An event of the connection.
    Event(Event),
    /// All records of the selection were returned.
    End,
}

/// The open receiver of a [`Selection`].
#[derive(Debug)]
pub struct Source {
    kind: Kind,
    pub(crate) has_trailing_cursor: bool,
}

#[derive(Debug)]
enum Kind {
    Channel {
        receiver: Receiver,
        target: Target,
        /// The node said that there is no such channel.
        is_absent: bool,
        /// The place in the list of deletions at which the first run began. It is saved until there is a position.
        place: u64,
    },
    /// `channel` and `holder` are those of the last record.
    Pattern { receiver: PatternReceiver<Tokio>, channel: Option<ChannelName>, holder: Option<Holder> },
}

impl Source {
    /// Opens the receiver at the `saved` positions, or else at the start of the selection.
    ///
    /// # Errors
    /// The selection is invalid, or its node refuses it.
    pub async fn open(
        node: &Node,
        selection: &Selection,
        saved: Option<ChannelPositions>,
    ) -> Result<Source, Error> {
        if selection.is_of_many() {
            return Source::open_pattern(node, selection, saved).await;
        }
        let has_trailing_cursor = selection.trailing_cursor.is_some();
        let target: Target = selection.target.parse()?;
        let saved = saved.unwrap_or_default();
        let absent_at = saved.places().find(|(node, _)| *node == NodeId::NONE).map(|(_, place)| place);
        let position = saved.get(&target.name).or(absent_at.map(|_| BEFORE_FIRST));
        let start = position.map(|at| if at == BEFORE_FIRST { Start::ZERO } else { Start::Resume(at) });
        let place = absent_at.unwrap_or_else(|| Deletions::place_at(time::now()));
        let receiver = selection.open_channel(node, start, absent_at).await?;
        Ok(Source { kind: Kind::Channel { receiver, target, is_absent: false, place }, has_trailing_cursor })
    }

    /// Opens a receiver by pattern, also for a plain name. That one goes on when its channel is created again.
    pub(crate) async fn open_pattern(
        node: &Node,
        selection: &Selection,
        saved: Option<ChannelPositions>,
    ) -> Result<Source, Error> {
        let receiver = selection.open_pattern(node, saved).await?;
        Ok(Source {
            kind: Kind::Pattern { receiver, channel: None, holder: None },
            has_trailing_cursor: selection.trailing_cursor.is_some(),
        })
    }

    /// Returns the content of the log of the last record. `common` tells that of all logs, if the receiver of a pattern does not know it.
    pub(crate) async fn content(
        &mut self,
        log: LogId,
        common: impl Future<Output = Result<Option<Content>, Error>>,
    ) -> Result<Option<Content>, Error> {
        match &mut self.kind {
            Kind::Channel { receiver, .. } => lane::content_of(receiver).await,
            Kind::Pattern { receiver, .. } => lane::content_in(receiver, log, common).await,
        }
    }

    /// Waits for up to `most` records, or for whatever comes in their place. Events are returned only while no record is at hand.
    ///
    /// # Errors
    /// The source has failed as a whole, and nothing follows.
    ///
    /// # Cancel safety
    /// Cancel safe: nothing is lost.
    pub async fn next(&mut self, most: usize) -> Result<Next, Error> {
        match self.arrived(most).await {
            Poll::Ready(next) => next,
            Poll::Pending => poll_fn(|cx| self.poll_next(cx, most)).await,
        }
    }

    /// Like [`next`](Self::next), for one record to keep.
    pub(crate) async fn next_record(&mut self) -> Result<Next<Record>, Error> {
        poll_fn(|cx| match self.poll_recv(cx) {
            Poll::Ready(received) => Poll::Ready(self.classify(received)),
            Poll::Pending => self.poll_event_or(cx, Source::poll_recv),
        })
        .await
    }

    /// The first half of [`next`](Self::next), which never waits. It leaves out events: looking for one drives the connection, which
    /// would slow down each batch.
    pub(crate) async fn arrived(&mut self, most: usize) -> Poll<Result<Next, Error>> {
        poll_fn(|cx| Poll::Ready(self.poll_recv_borrowed(cx, most)))
            .await
            .map(|received| self.classify(received))
    }

    /// The second half of [`next`](Self::next).
    pub(crate) fn poll_next(&mut self, cx: &mut Context<'_>, most: usize) -> Poll<Result<Next, Error>> {
        self.poll_event_or(cx, |source, cx| source.poll_recv_borrowed(cx, most))
    }

    /// Like [`poll_next`](Self::poll_next), with all records that have arrived in any channel.
    #[cfg(feature = "sqlite")]
    pub(crate) fn poll_next_owned(
        &mut self,
        cx: &mut Context<'_>,
        most: usize,
    ) -> Poll<Result<Next<Vec<Received>>, Error>> {
        self.poll_event_or(cx, |source, cx| {
            let records = match &mut source.kind {
                Kind::Pattern { receiver, .. } => receiver.poll_recv_batch(cx, most),
                Kind::Channel { receiver, target, .. } => {
                    receiver.poll_recv_batch(cx, most).map_ok(|records| {
                        records
                            .into_iter()
                            .map(|record| Received { channel: target.name.clone(), record })
                            .collect()
                    })
                }
            };
            records.map_ok(|records| Some(records).filter(|records| !records.is_empty()))
        })
    }

    /// Records are polled last, since looking for an event may read some, and nothing would wake the task for those.
    fn poll_event_or<R>(
        &mut self,
        cx: &mut Context<'_>,
        records: impl FnOnce(&mut Source, &mut Context<'_>) -> Poll<Result<Option<R>, Error>>,
    ) -> Poll<Result<Next<R>, Error>> {
        let Poll::Ready(Some(event)) = self.poll_event(cx) else {
            return records(self, cx).map(|received| self.classify(received));
        };
        if matches!(event, Event::Waiting) {
            self.set_absent();
        }
        Poll::Ready(Ok(Next::Event(event)))
    }

    #[inline]
    fn classify<R>(&mut self, received: Result<Option<R>, Error>) -> Result<Next<R>, Error> {
        match received {
            Ok(Some(records)) => Ok(Next::Records(records)),
            Ok(None) => Ok(Next::End),
            Err(error) if is_loss(&error) => Ok(Next::Loss(error)),
            // For a single channel it is the end.
            Err(error) if error.kind() == ErrorKind::Deleted && self.continues_after_errors() => {
                Ok(Next::Loss(error))
            }
            Err(error) if self.continues_after_errors() => Ok(Next::Failed(error)),
            Err(error) => {
                if error.kind() == ErrorKind::NoChannel {
                    self.set_absent();
                }
                Err(error)
            }
        }
    }

    /// Waits for the next event, for a program that wants no records. `None` if the source has ended. Cancel safe.
    pub async fn next_event(&mut self) -> Option<Event> {
        poll_fn(|cx| self.poll_event(cx)).await
    }

    /// Waits for the next record. `None` at the end. Cancel safe.
    ///
    /// # Errors
    /// Those of the receiver. Records follow a gap or a roll-back.
    pub async fn recv(&mut self) -> Result<Option<Record>, Error> {
        poll_fn(|cx| self.poll_recv(cx)).await
    }

    /// Polls for the result of [`recv`](Self::recv).
    #[inline]
    pub fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<Record>, Error>> {
        match &mut self.kind {
            Kind::Channel { receiver, .. } => receiver.poll_recv(cx),
            Kind::Pattern { receiver, channel, holder } => receiver.poll_recv(cx).map_ok(|received| {
                let Received { channel: name, record } = received?;
                (*channel, *holder) = (Some(name), record.holder().cloned());
                Some(record)
            }),
        }
    }

    /// Polls for up to `most` records, as [`Receiver::recv_borrowed`] returns them. Each counts as the last record for the methods that
    /// take an offset.
    pub fn poll_recv_borrowed(
        &mut self,
        cx: &mut Context<'_>,
        most: usize,
    ) -> Poll<Result<Option<RecordBatch>, Error>> {
        match &mut self.kind {
            Kind::Channel { receiver, .. } => receiver.poll_recv_borrowed(cx, most),
            Kind::Pattern { receiver, channel, holder } => {
                receiver.poll_recv_borrowed(cx, most).map_ok(|batch| {
                    batch.inspect(|batch| {
                        (*channel, *holder) =
                            (Some(batch.channel().clone()), batch.first().holder().cloned());
                    })
                })
            }
        }
    }

    /// The channel of the last record. `None` if there was none yet.
    #[inline]
    pub fn channel(&self) -> Option<&ChannelName> {
        match &self.kind {
            Kind::Channel { target, .. } => Some(&target.name),
            Kind::Pattern { channel, .. } => channel.as_ref(),
        }
    }

    /// The name of that channel in messages.
    #[doc(hidden)]
    pub fn label(&self) -> String {
        match &self.kind {
            Kind::Channel { target, .. } => target.to_string(),
            Kind::Pattern { channel: Some(channel), holder: Some(holder), .. } => {
                format!("{holder}: {channel}")
            }
            Kind::Pattern { channel, .. } => channel.as_ref().map(ToString::to_string).unwrap_or_default(),
        }
    }

    /// The next event of the connection.
    pub fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Option<Event>> {
        match &mut self.kind {
            Kind::Channel { receiver, .. } => receiver.poll_event(cx),
            Kind::Pattern { receiver, .. } => receiver.poll_event(cx),
        }
    }

    /// Notes that the channel does not exist. Until it does, the position is before its first record.
    #[doc(hidden)]
    pub fn set_absent(&mut self) {
        if let Kind::Channel { is_absent, .. } = &mut self.kind {
            *is_absent = true;
        }
    }

    /// The positions after the last records, in all channels.
    pub fn positions(&self) -> ChannelPositions {
        match &self.kind {
            Kind::Channel { receiver, target, is_absent, place } => {
                let mut positions = ChannelPositions::default();
                if let Some(position) = receiver.position() {
                    positions.set(target.name.clone(), position);
                } else if *is_absent {
                    positions.set(target.name.clone(), BEFORE_FIRST);
                    positions.set_place(NodeId::NONE, Some(*place));
                }
                positions
            }
            Kind::Pattern { receiver, .. } => receiver.positions(),
        }
    }

    /// The position of the last record, which has this offset: a receiver that starts there gets it again.
    pub fn position_at(&self, offset: Offset) -> Option<Position> {
        let after = match &self.kind {
            Kind::Channel { receiver, .. } => receiver.position(),
            Kind::Pattern { receiver, channel, holder } => {
                receiver.position_on(holder.as_ref(), channel.as_ref()?)
            }
        };
        after.map(|position| Position { offset, ..position })
    }

    /// The position after the last record, which has this offset.
    #[doc(hidden)]
    pub fn position_after(&self, offset: Offset) -> Position {
        self.position_at(offset.plus(1)).unwrap_or(BEFORE_FIRST)
    }

    /// The positions in all channels, with that of the last record in its own.
    pub fn positions_at(&self, offset: Offset) -> ChannelPositions {
        let mut positions = self.positions();
        if let (Some(channel), Some(position)) = (self.channel(), self.position_at(offset)) {
            positions.set(channel.clone(), position);
        }
        positions
    }

    /// The offset at which to continue: that of the `unfinished` record, or else the next one. `None` for several
    /// channels, each of which has its own.
    #[doc(hidden)]
    pub fn offset_to_continue(&self, unfinished: Option<Offset>) -> Option<Offset> {
        match &self.kind {
            Kind::Channel { receiver, .. } => {
                unfinished.or_else(|| receiver.position().map(|at| at.before_restore().unwrap_or(at).offset))
            }
            Kind::Pattern { .. } => None,
        }
    }

    /// Whether the error that came last, other than a gap or a roll-back, has ended one channel only, so that records
    /// of others may follow.
    #[doc(hidden)]
    pub fn continues_after_errors(&self) -> bool {
        matches!(&self.kind, Kind::Pattern { receiver, .. } if !receiver.is_closed())
    }

    /// Moves the trailing cursors, if there are any, to positions whose records are stored.
    pub(crate) async fn trail(&mut self, positions: &ChannelPositions) -> Result<(), Error> {
        if self.has_trailing_cursor { trail(self.commit(positions)).await } else { Ok(()) }
    }

    /// Commits the positions to the cursors of their channels.
    pub async fn commit(&mut self, positions: &ChannelPositions) -> Result<(), Error> {
        match &mut self.kind {
            Kind::Channel { receiver, target, .. } => match positions.get(&target.name) {
                None | Some(BEFORE_FIRST) => Ok(()),
                Some(position) => receiver.commit(position).await,
            },
            Kind::Pattern { receiver, .. } => receiver.commit_all(positions).await,
        }
    }
}

/// Returns true if records are lost, or may be, and receiving continues.
pub(crate) fn is_loss(error: &Error) -> bool {
    error.kind().is_loss() || matches!(error.kind(), ErrorKind::Retired | ErrorKind::MissedDeletions)
}

/// Waits for the commit of trailing cursors. One that stays behind loses nothing, so that is no error if receiving reports the cause too.
#[doc(hidden)]
pub async fn trail(commit: impl Future<Output = Result<(), Error>>) -> Result<(), Error> {
    let is_reported = |error: &Error| {
        error.is_retryable()
            || matches!(
                error.kind(),
                ErrorKind::BeyondEnd | ErrorKind::OtherLog | ErrorKind::NoChannel | ErrorKind::Deleted
            )
    };
    match netchan::unless_silent(None, commit).await {
        Some(Err(error)) if !is_reported(&error) => Err(error),
        _ => Ok(()),
    }
}
