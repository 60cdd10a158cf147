//! The loop of `recv`: takes records from a [`Source`] to an [`Exporter`] until an end that the arguments name.

mod commit_schedule;
mod executing;

use std::future::{Future, poll_fn};
use std::path::PathBuf;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use anyhow::{Result, bail};
use netchan::{
    BorrowedRecord, ChannelName, ChannelPositions, CursorName, Error, ErrorKind, Event, Node, Offset,
    Position, RecordBatch, Start,
};
use netchan_pipeline::Error::OutputClosed;
use netchan_pipeline::Source;
use netchan_pipeline::export::Exporter;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use self::commit_schedule::CommitSchedule;
use super::handover::Handover;
use super::last::Bound;
use super::losses::{self, Wanted};
use super::source::selection;
use crate::args;
use crate::connect::timeout::{ConnectTimeout, REPORT_INTERVAL};
use crate::exit::Exit;
use crate::output::batch::Batch;
use crate::output::exec::Exec;
use crate::stop::{Hangup, Stop};
use crate::terminal::events;
use crate::terminal::progress::Progress;
use crate::terminal::status::Status;
use crate::terminal::units::counted;

/// How long the last commit may take, and each one with `--no-follow`.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a commit may take before a warning is printed.
const SLOW_COMMIT: Duration = Duration::from_secs(3);

/// The same for the last commit, while a user waits for the command to end.
const SLOW_LAST_COMMIT: Duration = Duration::from_secs(2);

/// The cursor of `--cursor`.
struct Cursor {
    name: CursorName,
    schedule: CommitSchedule,
    /// How long a commit may take. `None`: forever.
    timeout: Option<Duration>,
}

/// What comes next.
enum Next {
    Records(Result<Option<RecordBatch>, Error>),
    Event(Event),
    /// Output files are to be synced, and the position file is to be moved.
    SaveIsDue,
    /// Frames came without a record.
    MayHaveMoved,
    /// No more records are available for the batch.
    BatchIsDue,
    /// The cursor is to be moved.
    CommitIsDue,
    /// Output files are to be opened again.
    Reopen,
    Handover,
    Stopped,
}

/// Why receiving has ended, other than by an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ended {
    Done,
    /// All is written and committed, and receiving is to go on with another node.
    ForHandover,
    /// The same with this node, from where a cursor was moved to.
    AfterMove,
}

/// Records being received.
pub(super) struct Receiving {
    source: Source,
    exporter: Exporter,
    /// The command that takes the records, if one does.
    exec: Option<Exec>,
    cursor: Option<Cursor>,
    /// The offset of the last record, if that is not done yet: the next run starts with it.
    unfinished: Option<Offset>,
    /// The records that the command of `--exec` has not taken yet. They are not done either.
    batch: Batch,
    /// The node has answered. Until then an empty list of positions would say that it has no channels, and that all later ones are new.
    is_reached: bool,
    /// A cursor was moved, perhaps after the source had reached its end.
    is_moved: bool,
    /// How many records are still wanted. `None`: all.
    left: Option<u64>,
    received: u64,
    /// The source has no more records.
    is_at_end: bool,
    exit: Exit,
    /// The error that ended one channel, or all of them: then nothing follows it.
    ended: Option<Error>,
    timeout: ConnectTimeout,
    stop: Stop,
    hangup: Hangup,
    progress: Progress,
    status: Status,
    /// As the user named it.
    target: String,
    /// That of `--output`.
    output: Option<PathBuf>,
    /// The next run continues where this one ends, whatever --from says.
    keeps_place: bool,
    /// Where it began. Empty if `--last` has looked through the earlier records too.
    first: ChannelPositions,
    bound: Option<Bound>,
    /// Advice for a filter that matches no record.
    filter_advice: Option<String>,
    wanted: Wanted,
}

impl Receiving {
    pub(super) fn new(
        source: Source,
        (exporter, exec): (Exporter, Option<Exec>),
        timeout: ConnectTimeout,
        args: &args::Recv,
        (stop, hangup): (Stop, Hangup),
        progress: Progress,
        status: Status,
    ) -> Receiving {
        let cursor = args.cursor.as_ref().or(args.trailing_cursor.as_ref()).map(|name| Cursor {
            name: name.clone(),
            schedule: CommitSchedule::new(args.commit_every),
            timeout: args
                .wait
                .map(|wait| wait.max(SLOW_COMMIT))
                .or(args.no_follow.then_some(COMMIT_TIMEOUT))
                .filter(|_| !args.all),
        });
        Receiving {
            first: if args.start.last.is_some()
                && exporter.saved_positions().is_none()
                && args.cursor.is_none()
            {
                ChannelPositions::default()
            } else {
                source.positions()
            },
            wanted: Wanted::new(args),
            filter_advice: super::notices::filter_advice(args),
            bound: None,
            source,
            exporter,
            exec,
            cursor,
            unfinished: None,
            batch: Batch::default(),
            is_moved: false,
            is_reached: timeout.is_local(),
            left: args.count,
            received: 0,
            is_at_end: false,
            exit: Exit::Done,
            ended: None,
            timeout,
            stop,
            hangup,
            progress,
            status,
            target: args.target.clone(),
            output: args.output.clone(),
            keeps_place: args.position.is_some() || args.cursor.is_some(),
        }
    }

    /// Leaves out the records after `bound`, unless a saved position would pass them.
    pub(super) fn end_at(&mut self, bound: Bound) {
        self.bound = Some(bound).filter(|_| !self.keeps_place);
    }

    fn is_after_end(&mut self, record: &BorrowedRecord<'_>) -> bool {
        let Some(bound) = &mut self.bound else { return false };
        let place = self.source.channel().zip(self.source.position_at(record.offset));
        place.is_some_and(|(channel, position)| bound.excludes(channel, position))
    }

    /// Says what the filter may have been meant to be, if none of the records matched. `has_fields` if they are known to have its fields.
    pub(super) fn explain_nothing(&self, has_fields: bool) {
        let has_passed = |(channel, position): (&ChannelName, &Position)| {
            self.first.get_in(channel, position.log).map_or(Offset::ZERO, |first| first.offset)
                < position.offset
        };
        if let Some(advice) = &self.filter_advice
            && !(has_fields && advice == super::notices::CHECK_FIELDS)
            && self.received == 0
            && self.unfinished.is_none()
            && self.batch.is_empty()
            && self.source.positions().iter().any(has_passed)
        {
            self.status.tell(format_args!("no record matched the filter: {advice}"));
        }
    }

    /// The exit code, as far as there is no error.
    pub(super) fn exit(&self) -> Exit {
        self.exit
    }

    /// Returns whether the node has never answered, so that nothing is known of where receiving began.
    fn is_unreached(&self) -> bool {
        !self.is_reached && self.exporter.saved_positions().is_none() && self.source.positions().is_empty()
    }

    /// Returns whether no record was received.
    pub(super) fn is_empty(&self) -> bool {
        self.received == 0
    }

    /// Returns whether it has reached the end of a channel that is not empty.
    pub(super) fn is_after_last_record(&self) -> bool {
        self.is_at_end && self.source.positions().iter().any(|(_, position)| position.offset > Offset::ZERO)
    }

    /// Receives until the end, a stop, or so many records as are wanted. `reader_gone` is ready when nobody reads the output.
    ///
    /// # Errors
    /// What ended it, or [`OutputClosed`].
    pub(super) async fn run(
        &mut self,
        reader_gone: &mut Pin<&mut impl Future<Output = ()>>,
        mut handover: Handover,
    ) -> Result<Ended> {
        while self.left != Some(0) {
            let next = self.next(reader_gone, &mut handover).await?;
            self.is_reached |= match &next {
                Next::Records(Ok(_)) => true,
                Next::Records(Err(error)) => error.kind() == ErrorKind::NoChannel,
                Next::Event(event) => !matches!(event, Event::Lost { .. }),
                _ => false,
            };
            if !matches!(next, Next::Records(Ok(Some(_)))) && !self.execute().await? {
                // The position of another channel has passed its gap.
                if let Next::Records(Err(error)) = next {
                    self.report(error)?;
                }
                break;
            }
            match next {
                Next::Records(Ok(Some(records))) => self.take_all(&records).await?,
                Next::Records(Ok(None)) if std::mem::take(&mut self.is_moved) => {
                    self.write()?;
                    self.commit().await?;
                    if self.left != Some(0) {
                        return Ok(Ended::AfterMove);
                    }
                }
                Next::Records(Ok(None)) => {
                    self.is_at_end = true;
                    break;
                }
                Next::Stopped => break,
                Next::Records(Err(error)) => self.report(error)?,
                Next::SaveIsDue => self.exporter.save_now()?,
                Next::BatchIsDue => self.end_batch()?,
                // The position is written before the next wait.
                Next::MayHaveMoved => {}
                Next::CommitIsDue => self.commit().await?,
                Next::Reopen => self.reopen()?,
                Next::Handover if !handover.can_continue_at(&self.source.positions()).await => {}
                Next::Handover => {
                    self.write()?;
                    self.commit().await?;
                    if self.left != Some(0) {
                        return Ok(Ended::ForHandover);
                    }
                }
                Next::Event(event) => {
                    if matches!(event, Event::Waiting) {
                        self.source.set_absent();
                        // All records of a channel that comes later are new.
                        self.bound = None;
                    }
                    self.timeout.see(&event, Instant::now());
                    events::print(&event, &self.target, self.status);
                }
            }
            // A commit may find a cursor moved, and the batch would have records from before that.
            if self.batch.is_empty() && self.cursor.as_mut().is_some_and(|cursor| cursor.schedule.is_due()) {
                self.commit().await?;
            }
        }
        // Events are only taken while no record is available, and these tell of records that may be missing.
        while let Poll::Ready(Some(event)) = poll_fn(|cx| Poll::Ready(self.source.poll_event(cx))).await {
            if matches!(event, Event::Recreated { .. } | Event::Left { is_deleted: true, .. }) {
                events::print(&event, &self.target, self.status);
            }
        }
        self.write().map(|()| Ended::Done)
    }

    /// Continues through `node`, unless receiving is [`Ended::Done`].
    ///
    /// # Errors
    /// The receiver cannot be opened.
    pub(super) async fn reopen_source(&mut self, node: &Node, args: &args::Recv) -> Result<()> {
        let positions = args.cursor.is_none().then(|| self.source.positions());
        self.source =
            Source::open(node, &selection(&losses::with_marked(args)).from(Start::Earliest), positions)
                .await?;
        Ok(())
    }

    /// A record that is available; or, once all that came before is written, whatever comes first.
    async fn next(
        &mut self,
        reader_gone: &mut Pin<&mut impl Future<Output = ()>>,
        handover: &mut Handover,
    ) -> Result<Next> {
        // After a command has run, the position of the source is saved. So that must not have passed further records.
        let most = if self.exec.is_some() { Some(1) } else { self.left };
        let most = most.and_then(|most| usize::try_from(most).ok()).unwrap_or(usize::MAX);
        let source = &mut self.source;
        let available = poll_fn(|cx| Poll::Ready(source.poll_recv_borrowed(cx, most))).await;
        if let Some(error) = self.ended.take() {
            // An error that nothing follows, or that is returned again, ended all channels.
            let is_repeated = matches!(&available, Poll::Ready(Err(again)) if *again == error);
            if is_repeated || matches!(available, Poll::Ready(Ok(None))) {
                return Err(error.into());
            }
            self.status.warn_often("ended", error);
            self.exit = self.exit.max(Exit::Error);
        }
        if let Poll::Ready(record) = available {
            return Ok(Next::Records(record));
        }
        if !self.batch.is_empty() {
            return Ok(Next::BatchIsDue);
        }
        self.write()?;
        if self.cursor.as_mut().is_some_and(|cursor| cursor.schedule.is_due()) {
            return Ok(Next::CommitIsDue);
        }
        let (source, keeps_place) = (&mut self.source, self.keeps_place);
        let mut has_waited = false;
        let next = poll_fn(|cx| {
            if let Poll::Ready(Some(event)) = source.poll_event(cx) {
                return Poll::Ready(Next::Event(event));
            }
            match source.poll_recv_borrowed(cx, most) {
                // Records that the filter leaves out move the position too.
                Poll::Pending if std::mem::replace(&mut has_waited, true) && keeps_place => {
                    Poll::Ready(Next::MayHaveMoved)
                }
                received => received.map(Next::Records),
            }
        });
        let commit_is_due = ready_at(self.cursor.as_ref().map(|cursor| cursor.schedule.due()));
        let save_is_due = ready_at(self.exporter.save_due());
        tokio::select! {
            biased;
            exit = self.stop.wait() => {
                self.stopped(exit);
                Ok(Next::Stopped)
            }
            next = next => Ok(next),
            () = reader_gone => Err(OutputClosed.into()),
            () = self.hangup.wait() => Ok(Next::Reopen),
            () = handover.due() => Ok(Next::Handover),
            () = save_is_due => Ok(Next::SaveIsDue),
            () = commit_is_due => Ok(Next::CommitIsDue),
            error = self.timeout.expired(self.status) => Err(error),
        }
    }

    /// Saves the position of the first record, which may take long. After a kill, --last and --since would mean another start.
    fn save_start(&mut self, first: Offset) -> Result<()> {
        if self.exporter.saved_positions().is_none() && self.keeps_place {
            self.unfinished = Some(first);
            self.write()?;
            self.exporter.save_now()?;
            self.unfinished = None;
        }
        Ok(())
    }

    /// Takes the records that the source has given last. If a stop comes between them, the next one is `unfinished`.
    async fn take_all(&mut self, records: &RecordBatch) -> Result<()> {
        self.timeout.see_record(self.status);
        for record in records {
            if !self.wanted.see(&record, || self.source.label(), self.status) {
                continue;
            }
            if self.received == 0 && self.batch.is_empty() {
                self.save_start(record.offset)?;
            }
            if self.is_after_end(&record) {
                continue;
            }
            match self.exec {
                Some(_) => self.add_to_batch(&record).await?,
                None => self.take(&record)?,
            }
            if self.left == Some(0) {
                break;
            }
        }
        Ok(())
    }

    fn take(&mut self, record: &BorrowedRecord<'_>) -> Result<()> {
        if !self.exporter.has_room_for_borrowed(record) {
            self.unfinished = Some(record.offset);
            self.write()?;
            if self.hangup.came() {
                self.reopen()?;
            }
            if let Some(exit) = self.stop.asked() {
                self.stopped(exit);
                return Ok(());
            }
            self.unfinished = None;
        }
        self.exporter.push_borrowed(&self.source, record)?;
        self.count(1);
        Ok(())
    }

    fn count(&mut self, records: u64) {
        self.received += records;
        if let Some(left) = &mut self.left {
            *left -= records;
        }
    }

    /// Reports a gap or a roll-back, after the records before it. Another error ends the channel, or all.
    fn report(&mut self, error: Error) -> Result<()> {
        let source = &self.source;
        self.exporter.write(|| source.positions())?;
        match events::print_missing(error, &self.target, self.status) {
            Ok(exit) => {
                if let (Exit::Truncated, Some(output)) = (exit, &self.output) {
                    self.status.warn_often(
                        "kept",
                        format_args!(
                            "{} keeps those records, and has them twice if they are sent again",
                            output.display()
                        ),
                    );
                }
                self.exit = self.exit.max(exit);
            }
            Err(error) if self.source.continues_after_errors() => self.ended = Some(error),
            Err(error) => {
                if error.kind() == ErrorKind::NoChannel {
                    self.source.set_absent();
                }
                self.write()?;
                return Err(error.into());
            }
        }
        self.write()
    }

    /// Writes all that was received, then saves its positions.
    fn write(&mut self) -> Result<()> {
        if self.is_unreached() {
            return Ok(());
        }
        let (source, unfinished, batch) = (&self.source, self.unfinished, &self.batch);
        let positions = || {
            let mut positions =
                unfinished.map_or_else(|| source.positions(), |offset| source.positions_at(offset));
            for (channel, start) in batch.starts() {
                positions.set(channel.clone(), start);
            }
            positions
        };
        self.exporter.write(positions)?;
        self.exporter.save(positions)?;
        if let Some(cursor) = &mut self.cursor {
            cursor.schedule.set_written(positions());
        }
        self.progress.set(self.received);
        Ok(())
    }

    /// Continues in new output files, where others were renamed.
    fn reopen(&mut self) -> Result<()> {
        self.exporter.reopen()?;
        self.write()
    }

    /// Commits what was written, unless a stop is asked for meanwhile.
    async fn commit(&mut self) -> Result<()> {
        let Some(cursor) = &mut self.cursor else { return Ok(()) };
        let Some(positions) = cursor.schedule.begin() else { return Ok(()) };
        self.exporter.save_now()?;
        self.exporter.sync()?;
        let expired = ready_at(cursor.timeout.and_then(|limit| Instant::now().checked_add(limit)));
        // Events cannot be taken during a commit, which lasts as long as the node is down.
        let (status, target, mut was_reported) = (self.status, self.target.clone(), false);
        let report = async {
            sleep(if status.is_quiet() { REPORT_INTERVAL } else { SLOW_COMMIT }).await;
            was_reported = true;
            loop {
                status.warn(format_args!("{target}: the node is down or does not answer; retrying"));
                sleep(REPORT_INTERVAL).await;
            }
        };
        let committed = tokio::select! {
            biased;
            committed = self.source.commit(&positions) => committed,
            never = report => never,
            exit = self.stop.wait() => {
                self.stopped(exit);
                return Ok(());
            }
            () = expired => {
                self.cursor = None;
                bail!("{}: the node is down or does not answer, and --wait is over; the next run continues at the last commit", self.target);
            }
        };
        if was_reported {
            status.tell(format_args!("{target}: connected"));
        }
        match committed {
            Ok(()) => cursor.schedule.set_committed(positions),
            Err(error) if error.kind() == ErrorKind::CursorMoved => {
                cursor.schedule.reset();
                self.is_moved = true;
                self.status.warn_often("moved", format_args!("{error}; continuing from there"));
            }
            // One of several nodes is down, which an event reports. The next commit tries again.
            Err(error) if error.kind() == ErrorKind::Unreachable && self.source.continues_after_errors() => {}
            // The channel was rolled back, and perhaps the cursor. The source reports that after the records that it still holds.
            Err(error) if error.kind() == ErrorKind::BeyondEnd => {
                cursor.schedule.set_committed(ChannelPositions::default())
            }
            Err(error) => {
                self.cursor = None;
                return Err(error.into());
            }
        }
        Ok(())
    }

    /// Saves the position of what was written, and commits it to the cursor. To be called at the end, also after an error.
    ///
    /// # Errors
    /// It could not be saved: the next run receives these records again.
    pub(super) async fn finish(&mut self) -> Result<()> {
        self.exporter.close()?;
        let Some(Cursor { schedule, timeout: limit, .. }) = &self.cursor else { return Ok(()) };
        let Some(positions) = schedule.uncommitted() else { return Ok(()) };
        self.exporter.sync()?;
        let limit = limit.unwrap_or(COMMIT_TIMEOUT).max(COMMIT_TIMEOUT);
        let report = async {
            sleep(SLOW_LAST_COMMIT).await;
            self.status.tell(format_args!(
                "{}: the node does not answer: trying to commit the cursor for {} s in all before exiting",
                self.target,
                limit.as_secs()
            ));
            std::future::pending().await
        };
        let committed = tokio::select! {
            committed = timeout(limit, self.source.commit(positions)) => committed,
            never = report => never,
        };
        match committed {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) if error.kind() == ErrorKind::CursorMoved => {
                self.status.warn_often("moved", error);
                Ok(())
            }
            Ok(Err(error)) if error.kind() == ErrorKind::BeyondEnd => {
                self.status.warn(format_args!(
                    "{error}: the channel was rolled back, and no longer has the records from that end on; the next run continues at the \
                     cursor, or at --from if a restored backup lacks the cursor"
                ));
                self.exit = self.exit.max(Exit::Truncated);
                Ok(())
            }
            Ok(Err(error)) => Err(error.into()),
            Err(_) => bail!(
                "{}: the cursor could not be committed, since the node does not answer: records after the last commit \
                 will be received again",
                self.target
            ),
        }
    }

    fn first_unfinished(&self) -> Option<Offset> {
        self.batch.entries().first().map(|entry| entry.record.offset).or(self.unfinished)
    }

    fn stopped(&mut self, exit: Exit) {
        (self.exit, self.left) = (exit, Some(0));
        let received = counted(self.received, "record");
        match self.source.offset_to_continue(self.first_unfinished()) {
            Some(_) if self.keeps_place => {
                self.status
                    .say(format_args!("stopped after {received}; to continue, run the same command again"));
            }
            Some(next) => {
                self.status
                    .say(format_args!("stopped after {received}; to continue, run again with --from {next}"));
            }
            None if self.received == 0 => self.status.say("stopped before anything was received"),
            None => self.status.say(format_args!("stopped after {received}")),
        }
    }
}

/// Ready at this time; never for `None`.
async fn ready_at(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}
