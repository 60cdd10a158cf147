//! Reads a channel as a map from keys to their newest records (spec/33-keys.md).
//!
//! Every key that has a value has a record at or after the log's first offset. So a *pass*, which reads without a gap from there to an end
//! that the log has had since, meets all of them. A key that it has not met is deleted.
//!
//! No record tells of a key that retention or a truncation removes. So a reader that follows *checks* the first offset now and then.

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use netchan_proto::wire::GapReason;
use netchan_proto::{BorrowedRecord, ChannelName, Instant, Offset, Record, Start};

use crate::api::Receiver;
use crate::api::time_limit::RunInTime;
use crate::driver::{Runtime, Timer};
use crate::error::{Error, ErrorKind};
use crate::sync::Mutex;
use crate::wake::lock;

/// So many passes in a row may end at a gap before that is an error. The first one after a gap often does, because the node has sent far
/// ahead of it, and a restart of the node may take another.
const MAX_OVERTAKEN: u32 = 4;

/// The time between two checks. Each takes a round trip, during which no record comes.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A change of a map, which a [`MapReader`] returns.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MapChange {
    /// This key has this record now.
    Put(Bytes, Record),
    /// This key, which was put before, has no value any more.
    Delete(Bytes),
    /// The changes so far make the whole map, as it was at a moment after the reader had begun or had fallen behind.
    Complete,
}

/// Returns the changes that keep a program's own map equal to a channel. Made by [`open_map`](crate::ReceiverBuilder::open_map).
///
/// A plain receiver of a channel that keeps the [latest](netchan_proto::Keys::Latest) records gets those again that the cleaning has moved,
/// and a gap if it falls behind. This reader returns no moved record twice, and finds out which keys were deleted in a gap. A key whose last record
/// retention or a truncation removes is deleted some seconds later. For that it keeps all keys in memory. It leaves out records without a key.
///
/// # Examples
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = netchan::Node::builder().in_memory().start().await?;
/// use netchan::keys::MapChange;
/// use netchan::{Keys, NewRecord, Settings};
///
/// let prices = node.sender("prices").settings(Settings::default().keys(Keys::Latest)).open().await?;
/// prices.append([NewRecord::new("3").key("tea")]).await?;
///
/// let mut changes = node.receiver("prices").open_map().await?;
/// assert!(matches!(changes.next().await?, Some(MapChange::Put(key, _)) if key == "tea"));
/// assert_eq!(changes.next().await?, Some(MapChange::Complete));
///
/// prices.delete_key("tea").await?;
/// assert_eq!(changes.next().await?, Some(MapChange::Delete("tea".into())));
/// # Ok(()) }
/// ```
pub struct MapReader<Rt: Runtime> {
    name: ChannelName,
    /// Shared with the future of `next`, which may not borrow.
    reading: Arc<Mutex<Reading<Rt>>>,
}

struct Reading<Rt: Runtime> {
    receiver: Receiver<Rt>,
    keys: BTreeMap<Bytes, Known>,
    /// The number of the last pass that has begun.
    pass: u64,
    stage: Stage,
    timer: Rt::Timer,
    next_check: Instant,
    /// The log's first offset at the last check.
    checked: Offset,
}

/// A key that the program has a value for.
struct Known {
    /// Tells the value from all others, and does not change with a move.
    value: u64,
    /// That of its newest record.
    offset: Offset,
    /// The last pass that has met the key.
    pass: u64,
}

enum Stage {
    /// A pass is under way, after so many that have ended at a gap.
    Passing {
        overtaken: u32,
    },
    /// The pass is over, and has not met these keys.
    Deleting(Vec<Bytes>),
    Following,
    /// The reader has asked for the first offset. It reads to the end before it judges, since the cleaning may have moved keys there.
    Checking,
    /// The log no longer has the records of these keys.
    Expiring(Vec<Bytes>),
    /// Records are damaged, and any later map might lack them.
    Failed(Error),
}

impl<Rt: Runtime> MapReader<Rt> {
    /// `receiver` has to begin at the earliest record.
    pub(super) fn new(receiver: Receiver<Rt>, timer: Rt::Timer) -> MapReader<Rt> {
        let name = receiver.name().clone();
        let reading = Reading {
            receiver,
            keys: BTreeMap::new(),
            pass: 0,
            stage: Stage::Passing { overtaken: 0 },
            next_check: timer.now().plus(CHECK_INTERVAL),
            timer,
            checked: Offset::ZERO,
        };
        MapReader { name, reading: Arc::new(Mutex::new(reading)) }
    }

    /// The channel's name.
    #[must_use]
    pub fn name(&self) -> &ChannelName {
        &self.name
    }

    /// Returns the next change, or `None` if the channel is sealed or the reader does not [follow](crate::ReceiverBuilder::follow). The end
    /// comes only when the map is whole.
    ///
    /// # Errors
    /// [`ErrorKind::Gap`] with [`GapReason::Retention`] if the program is so slow that the cleaning overtakes it again and again. The next
    /// call tries anew. Any other error has ended the reader: that is a gap of damaged records, or an error that [ends a receiver](Receiver::recv).
    ///
    /// # Cancel safety
    /// Cancel safe: no change is lost.
    #[expect(clippy::should_implement_trait, reason = "it returns a future unless the runtime blocks")]
    pub fn next(&mut self) -> Rt::Output<Result<Option<MapChange>, Error>> {
        let reading = Arc::clone(&self.reading);
        Rt::try_run(poll_fn(move |cx| lock(&reading).poll_next(cx)))
    }
}

impl<Rt: Runtime> Reading<Rt> {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<MapChange>, Error>> {
        loop {
            let is_passing = match &mut self.stage {
                Stage::Passing { .. } => true,
                Stage::Following | Stage::Checking => false,
                Stage::Expiring(keys) => {
                    let Some(key) = keys.pop() else {
                        self.stage = Stage::Following;
                        continue;
                    };
                    return Poll::Ready(Ok(Some(MapChange::Delete(key))));
                }
                Stage::Deleting(keys) => {
                    let Some(key) = keys.pop() else {
                        self.stage = Stage::Following;
                        return Poll::Ready(Ok(Some(MapChange::Complete)));
                    };
                    return Poll::Ready(Ok(Some(MapChange::Delete(key))));
                }
                Stage::Failed(error) => return Poll::Ready(Err(error.clone())),
            };
            if self.end_stage_if_caught_up() {
                continue;
            }
            match self.receiver.poll_recv(cx) {
                Poll::Ready(Ok(Some(record))) => {
                    if let Some(change) = self.apply(record) {
                        return Poll::Ready(Ok(Some(change)));
                    }
                }
                Poll::Ready(Ok(None)) if is_passing => self.end_pass(),
                Poll::Ready(Ok(None)) => return Poll::Ready(Ok(None)),
                Poll::Ready(Err(error)) => self.begin_pass_after(error)?,
                // An empty channel or a filter may have brought it to the end without a record.
                Poll::Pending if self.end_stage_if_caught_up() => {}
                Poll::Pending => ready!(self.poll_begin_check(cx)),
            }
        }
    }

    /// Returns true if a pass or a check has ended.
    fn end_stage_if_caught_up(&mut self) -> bool {
        match self.stage {
            Stage::Passing { .. } if self.receiver.has_caught_up() => self.end_pass(),
            Stage::Checking if self.receiver.has_caught_up() => self.end_check(),
            _ => return false,
        }
        true
    }

    fn poll_begin_check(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let (Stage::Following, Some(position)) = (&self.stage, self.receiver.position()) else {
            return Poll::Pending;
        };
        ready!(self.timer.poll((!self.keys.is_empty()).then_some(self.next_check), cx));
        self.receiver.seek(Start::Resume(position));
        self.stage = Stage::Checking;
        Poll::Ready(())
    }

    fn end_check(&mut self) {
        let first = self.receiver.oldest();
        let mut gone = Vec::new();
        if first != self.checked {
            gone.extend(self.keys.extract_if(.., |_, known| known.offset < first).map(|(key, _)| key));
        }
        self.checked = first;
        self.next_check = self.timer.now().plus(CHECK_INTERVAL);
        self.stage = Stage::Expiring(gone);
    }

    /// Returns what the record changes.
    fn apply(&mut self, record: Record) -> Option<MapChange> {
        let key = record.key()?;
        let Some(value) = BorrowedRecord::from(&record).value_id() else {
            return self.keys.remove_entry(key).map(|(key, _)| MapChange::Delete(key));
        };
        // The record's own key would keep its whole batch in memory.
        let key = Bytes::copy_from_slice(key);
        let before = self.keys.insert(key.clone(), Known { value, offset: record.offset, pass: self.pass });
        let is_news = before.is_none_or(|before| before.value != value);
        is_news.then_some(MapChange::Put(key, record))
    }

    /// Begins a new pass after a gap or a roll-back. Returns any other error.
    fn begin_pass_after(&mut self, error: Error) -> Result<(), Error> {
        let start = match error.kind() {
            ErrorKind::Gap { why: GapReason::Retention, .. } => {
                self.receiver.position().map_or(Start::Earliest, Start::Resume)
            }
            // The values that the lost records had replaced count again.
            ErrorKind::Truncated { .. } => Start::Earliest,
            _ => {
                self.stage = Stage::Failed(error.clone());
                return Err(error);
            }
        };
        // The answer has a new end. The cleaning may have moved keys beyond the earlier one.
        self.receiver.seek(start);
        self.pass += 1;
        let overtaken = match (&self.stage, start) {
            (Stage::Passing { overtaken }, Start::Resume(_)) => overtaken + 1,
            _ => 0,
        };
        self.stage = Stage::Passing { overtaken: overtaken % MAX_OVERTAKEN };
        if overtaken == MAX_OVERTAKEN {
            return Err(error.about("the reader cannot keep up with the senders, so its map is not whole"));
        }
        Ok(())
    }

    fn end_pass(&mut self) {
        let mut gone = Vec::new();
        self.keys.retain(|key, known| {
            let was_met = known.pass == self.pass;
            if !was_met {
                gone.push(key.clone());
            }
            was_met
        });
        self.stage = Stage::Deleting(gone);
    }
}

impl<Rt: Runtime> fmt::Debug for MapReader<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MapReader").field("channel", &self.name).finish_non_exhaustive()
    }
}
