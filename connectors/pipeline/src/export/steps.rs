//! One step of an export, for the library's [runs](mod@super::run) and for `netchan recv`.
//!
//! It owns the order in which a record becomes done: write the output, sync it, save the position, commit the cursor. Each of these
//! vouches for the one before, so a kill between two may repeat records, and never skips one.

use std::collections::BTreeMap;
use std::future::{pending, poll_fn};
use std::mem;
use std::task::Poll;
use std::time::Duration;

use netchan::{
    BorrowedRecord, ChannelName, ChannelPositions, ErrorKind, Event, LogId, Node, Offset, Position,
    RecordBatch, Start,
};
use tokio::time::{Instant, sleep, sleep_until};

use super::commit_schedule::CommitSchedule;
use super::exporter::Exporter;
use super::in_pipe::InPipe;
use crate::error::Result;
use crate::selection::Selection;
use crate::source::{Next, Source};

/// How often held records are checked for a moved cursor. Each check is a commit, and a person waits for its effect.
const MOVE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Decides what becomes of each record. By default all are written.
pub trait Chooser {
    /// How many records may be taken from the source at once. The position passes all of them.
    fn most(&self) -> usize {
        usize::MAX
    }

    /// Sees the next record of the last batch of `source`.
    fn choose(&mut self, _source: &Source, _record: &BorrowedRecord<'_>) -> Choice {
        Choice::Write
    }

    /// Is asked after each write within a batch, which may take long for a slow reader. After `true`, take no further step.
    fn is_stopped(&self) -> bool {
        false
    }
}

/// The fate of a record.
#[derive(Clone, Copy, Debug)]
pub enum Choice {
    /// It goes to the output.
    Write,
    /// It is left out, and counts as done.
    Skip,
    /// The caller handles it. No position passes it until [`Export::release`].
    Hold,
}

/// The outcome of [`Export::step`].
#[derive(Debug)]
pub enum Step {
    /// Records were taken, and more may be at hand.
    Taken,
    /// No record is at hand. Unless some are held, all is written, and the next step waits.
    Idle,
    /// The caller is to [commit](Export::commit), and decides how long to wait for the node.
    CommitIsDue,
    /// See [`Next::Loss`]. The records before it are written.
    Loss(netchan::Error),
    /// See [`Next::Failed`].
    Failed(netchan::Error),
    /// An event of the connection.
    Event(Event),
    /// The source has ended, perhaps before it learned that its cursor was moved. Commit, and [reopen](Export::reopen_source) it.
    EndAfterMove,
    /// The source has ended or failed. Call [`Export::write`] and [`Export::finish`].
    End(Result<(), netchan::Error>),
}

/// An export under way.
#[derive(Debug)]
pub struct Export<'a> {
    exporter: &'a mut Exporter,
    source: &'a mut Source,
    cursor: Option<CommitSchedule>,
    /// Set if the output is a pipe, and the next run continues after what its reader has read.
    in_pipe: Option<InPipe>,
    /// The first record of the last batch that is not taken yet.
    unfinished: Option<Offset>,
    /// The position of the first held record of each log.
    held: BTreeMap<LogId, (ChannelName, Position)>,
    /// The node has answered. Until then an empty list of positions would say that it has no channels, and that all later ones are new.
    is_reached: bool,
    has_begun: bool,
    /// A commit has found a cursor moved.
    is_moved: bool,
    /// The caller has dealt with a loss or with held records, so the position may pass them now.
    must_save: bool,
    /// The last step has written all that there was.
    is_idle: bool,
}

impl<'a> Export<'a> {
    /// Commits the cursor of the source at most once per `commit_every`, or never.
    pub fn new(
        exporter: &'a mut Exporter,
        source: &'a mut Source,
        commit_every: Option<Duration>,
    ) -> Export<'a> {
        let saved = exporter.saved_positions().unwrap_or_default();
        let in_pipe = exporter.awaits_reader().then(|| InPipe::new(saved));
        Export {
            exporter,
            source,
            in_pipe,
            cursor: commit_every.map(CommitSchedule::new),
            unfinished: None,
            held: BTreeMap::new(),
            is_reached: false,
            has_begun: false,
            is_moved: false,
            must_save: false,
            is_idle: false,
        }
    }

    /// Takes the node for reached from the start, as that of this machine is.
    #[must_use]
    pub fn reached(self, is_reached: bool) -> Export<'a> {
        Export { is_reached, ..self }
    }

    /// The source of the records.
    pub fn source(&self) -> &Source {
        self.source
    }

    /// The offset of a record that has left the source and is not done. Of a single channel, it is the first one.
    pub fn first_unfinished(&self) -> Option<Offset> {
        self.held.values().next().map(|(_, start)| start.offset).or(self.unfinished)
    }

    /// Takes records until a buffer is written or none is at hand: writes are large under load, and prompt otherwise.
    ///
    /// # Errors
    /// The output or the position cannot be written. Only [`finish`](Self::finish) may follow.
    ///
    /// # Cancel safety
    /// Cancel safe: it waits only when all records that it has taken are written.
    pub async fn step(&mut self, chooser: &mut impl Chooser) -> Result<Step> {
        if self.must_save {
            self.write()?;
        }
        // A commit may find a cursor moved, and held records would be from before that.
        if self.held.is_empty() && self.cursor.as_mut().is_some_and(CommitSchedule::is_due) {
            return Ok(Step::CommitIsDue);
        }
        while let most @ 1.. = chooser.most() {
            let next = if mem::take(&mut self.is_idle) {
                let keeps_place = self.keeps_place();
                tokio::select! {
                    biased;
                    next = next_or_wake(self.source, most, keeps_place) => next,
                    () = ready_at(self.exporter.save_due()) => self.exporter.save_now().map(|()| Poll::Pending)?,
                    () = ready_at(self.cursor.as_ref().map(CommitSchedule::due)) => return Ok(Step::CommitIsDue),
                }
            } else {
                self.source.arrived(most).await
            };
            let Poll::Ready(next) = next else {
                if self.held.is_empty() {
                    self.write()?;
                    self.is_idle = true;
                }
                return Ok(Step::Idle);
            };
            if let Some(step) = self.take(next, chooser)? {
                return Ok(step);
            }
        }
        Ok(Step::Taken)
    }

    /// Returns `None` if records were only buffered.
    fn take(
        &mut self,
        next: Result<Next, netchan::Error>,
        chooser: &mut impl Chooser,
    ) -> Result<Option<Step>> {
        self.is_reached |= match &next {
            Ok(Next::Loss(error) | Next::Failed(error)) | Err(error) => error.kind() == ErrorKind::NoChannel,
            Ok(next) => !matches!(next, Next::Event(Event::Lost { .. })),
        };
        let step = match next {
            Ok(Next::Records(batch)) => return self.take_batch(&batch, chooser),
            Ok(Next::Event(event)) => return Ok(Some(Step::Event(event))),
            Ok(Next::Loss(error)) => {
                if let ErrorKind::Truncated { end, .. } = error.kind() {
                    self.exporter.roll_back(end)?;
                }
                Step::Loss(error)
            }
            Ok(Next::Failed(error)) => Step::Failed(error),
            // Handling the held records may find a cursor moved, so that this is not the end. Otherwise the source returns it again.
            Ok(Next::End) if !self.held.is_empty() => Step::Idle,
            Ok(Next::End) if mem::take(&mut self.is_moved) => Step::EndAfterMove,
            Ok(Next::End) => Step::End(Ok(())),
            Err(error) => Step::End(Err(error)),
        };
        // The position has passed a loss already. It is saved only after the caller has reported that, so that a kill cannot hide it.
        self.exporter.write(|| self.source.positions())?;
        self.must_save = true;
        Ok(Some(step))
    }

    fn take_batch(&mut self, batch: &RecordBatch, chooser: &mut impl Chooser) -> Result<Option<Step>> {
        if !mem::replace(&mut self.has_begun, true) {
            self.save_start(batch.first().offset)?;
        }
        if let Some(in_pipe) = &mut self.in_pipe {
            let first = batch.first();
            let position = self.source.position_after(first.offset);
            in_pipe.begin_batch(first.holder().cloned(), batch.channel().clone(), position);
        }
        let mut step = None;
        for record in batch {
            if !self.exporter.has_room_for_borrowed(&record) {
                (self.unfinished, step) = (Some(record.offset), Some(Step::Taken));
                self.write_ahead()?;
                if chooser.is_stopped() {
                    break;
                }
                self.unfinished = None;
            }
            match chooser.choose(self.source, &record) {
                Choice::Write => {
                    self.exporter.push_borrowed(self.source, &record)?;
                    if let Some(in_pipe) = &mut self.in_pipe
                        && let Some(end) = self.exporter.end_of_last()
                    {
                        in_pipe.push(end, record.offset);
                    }
                }
                Choice::Skip => {}
                Choice::Hold => {
                    let start =
                        Position { offset: record.offset, ..self.source.position_after(record.offset) };
                    self.held.entry(start.log).or_insert_with(|| (batch.channel().clone(), start));
                    step = Some(Step::Taken);
                }
            }
        }
        Ok(step)
    }

    fn keeps_place(&self) -> bool {
        self.exporter.has_position_file() || self.cursor.is_some()
    }

    /// Saves the position of the first record, which may take long. After a kill, a start such as "the last ten" would mean another one.
    fn save_start(&mut self, first: Offset) -> Result<()> {
        if self.exporter.saved_positions().is_some() {
            return self.exporter.check_saving();
        }
        if self.keeps_place() {
            self.unfinished = Some(first);
            self.write()?;
            self.exporter.save_now()?;
            self.unfinished = None;
        }
        Ok(())
    }

    /// Takes the held records for done.
    pub fn release(&mut self) {
        self.held.clear();
        self.must_save = true;
    }

    /// Writes all that was taken, then saves its positions.
    ///
    /// # Errors
    /// As for [`step`](Self::step).
    pub fn write(&mut self) -> Result<()> {
        self.write_ahead()?;
        self.exporter.wait_until_read()?;
        if let Some(in_pipe) = &mut self.in_pipe {
            in_pipe.pass(self.exporter.flow().read);
        }
        Ok(())
    }

    /// Leaves the records unread in a pipe if only a commit needs them read. A wait after each write would slow a backlog down.
    fn write_ahead(&mut self) -> Result<()> {
        self.must_save = false;
        let Export { exporter, source, unfinished, held, .. } = self;
        if !self.is_reached && exporter.saved_positions().is_none() && source.positions().is_empty() {
            return Ok(());
        }
        let positions = || {
            let mut positions =
                unfinished.map_or_else(|| source.positions(), |offset| source.positions_at(offset));
            for (channel, start) in held.values() {
                positions.set(channel.clone(), *start);
            }
            positions
        };
        exporter.write_ahead(positions)?;
        exporter.save(positions)?;
        if let Some(cursor) = &mut self.cursor {
            cursor.set_written(positions());
        }
        if let Some(in_pipe) = &mut self.in_pipe {
            let flow = exporter.flow();
            in_pipe.set_written(flow.written, positions());
            in_pipe.pass(flow.read);
        }
        Ok(())
    }

    /// Continues in new output files, where others were renamed.
    ///
    /// # Errors
    /// As for [`step`](Self::step).
    pub fn reopen_output(&mut self) -> Result<()> {
        self.write()?;
        self.exporter.reopen()?;
        // This saves the lengths of the new files.
        self.write()
    }

    /// Continues after [`Step::EndAfterMove`].
    ///
    /// # Errors
    /// As for [`Source::open`].
    pub async fn reopen_source(&mut self, node: &Node, selection: Selection) -> Result<(), netchan::Error> {
        let positions = selection.cursor.is_none().then(|| self.source.positions());
        self.reopen_source_at(node, selection, positions).await
    }

    /// Continues at other positions.
    #[doc(hidden)]
    pub async fn reopen_source_at(
        &mut self,
        node: &Node,
        selection: Selection,
        positions: Option<ChannelPositions>,
    ) -> Result<(), netchan::Error> {
        // A channel without a position is newer than this run, so all its records are wanted.
        *self.source = Source::open(node, &selection.from(Start::Earliest), positions).await?;
        Ok(())
    }

    /// Makes all that was taken durable, and returns the commit of its positions. That lasts as long as the node is down, and is cancel safe.
    ///
    /// # Errors
    /// As for [`step`](Self::step). If the commit fails with [`ErrorKind::CursorMoved`], the export continues where the cursor is.
    pub fn commit(&mut self) -> Result<impl Future<Output = Result<(), netchan::Error>>> {
        if !mem::take(&mut self.is_idle) {
            self.write()?;
        }
        let positions = self.cursor.as_mut().and_then(CommitSchedule::begin);
        if positions.is_some() {
            // The node may delete what is committed, so a power failure here must not take it back.
            self.exporter.save_now()?;
            self.exporter.sync()?;
        }
        Ok(async move {
            let Some(positions) = positions else { return Ok(()) };
            if self.try_commit(&positions).await?
                && let Some(cursor) = &mut self.cursor
            {
                cursor.set_committed(positions);
            }
            Ok(())
        })
    }

    /// Returns false after a failure that the source reports too. The next commit tries again.
    async fn try_commit(&mut self, positions: &ChannelPositions) -> Result<bool, netchan::Error> {
        let Some(cursor) = &mut self.cursor else { return Ok(false) };
        let Err(error) = self.source.commit(positions).await else { return Ok(true) };
        match error.kind() {
            // One of several nodes is down.
            ErrorKind::Unreachable if self.source.continues_after_errors() => {}
            // The channel was rolled back, and perhaps the cursor with it.
            ErrorKind::BeyondEnd => cursor.set_committed(ChannelPositions::default()),
            ErrorKind::CursorMoved => {
                cursor.reset();
                self.in_pipe.iter_mut().for_each(|in_pipe| *in_pipe = InPipe::default());
                self.is_moved = true;
                return Err(error);
            }
            _ => return Err(error),
        }
        Ok(false)
    }

    /// Commits what is done again and again while records are held, and returns the first error. If that is [`ErrorKind::CursorMoved`],
    /// the records of the returned log are held no longer. Only for an export without an output, since it syncs nothing. Cancel safe.
    pub async fn commit_until_moved(&mut self) -> (netchan::Error, Option<LogId>) {
        let Some(cursor) = &mut self.cursor else { return pending().await };
        let mut others = cursor.begin().unwrap_or_default();
        others.retain(|_, _, at| !self.held.contains_key(&at.log));
        if !others.is_empty()
            && let Err(error) = self.try_commit(&others).await
        {
            return (error, None);
        }
        loop {
            // A commit of several logs would report only the first cursor that was moved.
            for (log, start) in self.held.clone() {
                if let Err(error) = self.try_commit(&[start].into_iter().collect()).await {
                    if error.kind() == ErrorKind::CursorMoved {
                        self.held.remove(&log);
                    }
                    return (error, Some(log));
                }
            }
            sleep(MOVE_CHECK_INTERVAL).await;
        }
    }

    /// Commits no more, not even at the end.
    pub fn give_up_cursor(&mut self) {
        self.cursor = None;
    }

    /// Has the position and the cursor end after the last record that the reader of a pipe has read.
    fn end_at_reader(&mut self) {
        let Some(in_pipe) = &mut self.in_pipe else { return };
        // If the reader is gone, the flow still shows how far it has come.
        let _ = self.exporter.wait_until_read();
        let flow = self.exporter.flow();
        if flow.written == 0 {
            return;
        }
        let read = in_pipe.pass(flow.read);
        self.exporter.set_read(read);
        if let Some(cursor) = &mut self.cursor {
            cursor.set_written(read.clone());
        }
    }

    /// Closes the output, and returns the last commit. It writes no records, so that it can follow a failed write too.
    ///
    /// # Errors
    /// The position cannot be saved: the next run receives the last records again.
    pub fn finish(&mut self) -> Result<impl Future<Output = Result<(), netchan::Error>>> {
        self.end_at_reader();
        self.exporter.close()?;
        let positions = self.cursor.as_ref().and_then(CommitSchedule::uncommitted);
        if positions.is_some() {
            self.exporter.sync()?;
        }
        let commit = positions.map(|positions| self.source.commit(positions));
        Ok(async move {
            match commit {
                Some(commit) => commit.await,
                None => Ok(()),
            }
        })
    }
}

/// Waits for the source. With `keeps_place`, any wake-up ends the wait: records that the filter leaves out move the position too.
async fn next_or_wake(
    source: &mut Source,
    most: usize,
    keeps_place: bool,
) -> Poll<Result<Next, netchan::Error>> {
    let mut has_waited = false;
    poll_fn(|cx| match source.poll_next(cx, most) {
        Poll::Pending if !(mem::replace(&mut has_waited, true) && keeps_place) => Poll::Pending,
        next => Poll::Ready(next),
    })
    .await
}

/// Ready at this time; never for `None`.
async fn ready_at(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => pending().await,
    }
}
