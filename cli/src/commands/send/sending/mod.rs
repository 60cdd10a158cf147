//! Sends the records of the input, at a limited rate if one was given.

mod logs;
mod refusals;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use netchan::{Error, ErrorCause, ErrorKind, Sent};
use netchan_formats::csv::{Doubt, Table};
use netchan_formats::{Chunk, Counts, LineTimes, Piece, RecordBuilder, Split};
use netchan_pipeline::follow::Lines;
use netchan_tail::once::{self, ReadFile};
use netchan_tail::{Options, Records};
use tokio::sync::mpsc;

use self::refusals::AboveHeader;
use super::acks::Acks;
use super::failures::with_advice;
use super::file_events::Wording;
use super::followed::MAX_FILES;
use super::full;
use super::input::Steps;
use super::invalid::InvalidLines;
use super::marked::Marked;
use super::rate::RateLimit;
use super::sender::{Channel, ChannelSender};
use super::sources::{OpenLogs, Sources};
use crate::advice::errors::with_hint;
use crate::advice::named_fields::NamedFields;
use crate::args;
use crate::input::Step;
use crate::terminal::formats;
use crate::terminal::progress::Progress;
use crate::terminal::status::{self, Status};
use crate::terminal::units::counted;

/// The records between two updates of the progress bar and, with `--acks`, between two acknowledgements.
const STRIDE: u64 = 256;

/// Records being sent.
pub(super) struct Sending {
    sources: Sources<Source>,
    /// The first sender. It stands for all in what concerns the channel.
    first: ChannelSender,
    /// What a new source gets.
    builder: RecordBuilder,
    file_header: Option<Box<str>>,
    wait: Option<Duration>,
    split: Split,
    /// With `--csv`, what a new source gets.
    table: Option<Table>,
    /// With `--follow` or `--resume`. Otherwise there is one source, with the number 0.
    logs: Option<Arc<Wording>>,
    /// The channel has records of these logs from earlier runs.
    has_earlier_records: bool,
    follows: bool,
    /// Records sent by this run.
    sent: u64,
    invalid: Option<InvalidLines>,
    marked: Option<Marked>,
    /// How to send the rest of the input after an invalid line has ended the command.
    advice: Option<String>,
    fields: NamedFields,
    acks: Option<Acks>,
    /// Why stdout does not have all acknowledgements.
    acks_error: Option<anyhow::Error>,
    rate: Option<RateLimit>,
    /// The first regular files that were read once, to their ends.
    files: Vec<ReadFile>,
    /// The event times of the sources that are closed.
    times: Counts,
    progress: Progress,
    status: Status,
    /// Records of the input are gone, and were not sent.
    has_lost: bool,
}

/// A sender, and where its input is.
struct Source {
    sender: ChannelSender,
    lines: Lines,
    /// The file, for messages.
    name: String,
    /// The value of `--file-header`.
    path: Option<String>,
    /// A line of its current file was skipped.
    has_invalid: bool,
    above: AboveHeader,
    /// How long a record may wait for space.
    wait: Option<Duration>,
}

impl Sending {
    /// Nothing is sent yet. `marked` is the sender for `--mark-invalid`.
    ///
    /// # Errors
    /// The acknowledgements or the invalid lines have nowhere to go.
    pub(super) fn new(
        (first, marked): (ChannelSender, Option<Marked>),
        logs: Option<Arc<Wording>>,
        builder: &RecordBuilder,
        (args, options): (&args::Send, &Options),
        progress: Progress,
        status: Status,
    ) -> Result<Sending> {
        let others = marked
            .iter()
            .map(Marked::sender)
            .chain(logs.is_some().then_some(&first))
            .flat_map(ChannelSender::logs);
        let mut sending = Sending {
            sources: Sources::new(others.collect()),
            first,
            builder: builder.clone(),
            file_header: args.file_header.clone(),
            wait: args.wait,
            split: options.split.clone(),
            table: options.table.clone(),
            logs,
            has_earlier_records: false,
            follows: args.follow,
            sent: 0,
            acks: args.acks.then(Acks::start).transpose()?,
            acks_error: None,
            invalid: InvalidLines::open(args, status)?,
            marked,
            advice: None,
            fields: NamedFields::new(args, options.split.word()),
            rate: args.rate.map(RateLimit::new),
            files: Vec::new(),
            times: Counts::default(),
            progress,
            status,
            has_lost: false,
        };
        if sending.logs.is_none() {
            sending.add(0, sending.first.clone());
        }
        Ok(sending)
    }

    fn add(&mut self, at: usize, sender: ChannelSender) {
        let source = Source {
            sender,
            lines: Lines::new(&self.builder, &self.split),
            name: String::new(),
            path: None,
            has_invalid: false,
            above: AboveHeader::default(),
            wait: self.wait,
        };
        self.sources.add(at, source.sender.logs(), source);
    }

    /// The next records are the first ones of the file `name`. `path` is for `--file-header`.
    fn begin_file(&mut self, at: usize, name: String, path: &str) {
        let source = &mut self.sources[at];
        if let Some(header) = &self.file_header {
            (source.lines.builder, source.path) =
                (self.builder.clone().header(header, path), Some(path.to_owned()));
        }
        (source.name, source.has_invalid, source.above) = (name, false, AboveHeader::default());
    }

    /// The first sender. It stands for all in what concerns the channel.
    pub(super) fn sender(&self) -> &ChannelSender {
        &self.first
    }

    /// Returns true if this run has sent no record.
    pub(super) fn is_empty(&self) -> bool {
        self.sent == 0
    }

    /// `3 lines`: the records that were sent.
    pub(super) fn sent(&self) -> String {
        counted(self.sent, self.split.word())
    }

    /// The senders of all files and partitions.
    pub(super) fn logs(&self) -> OpenLogs {
        self.sources.open()
    }

    /// For messages when sending ended early, with all records durable.
    pub(super) fn confirmed(&self) -> String {
        match self.sent {
            0 => "Nothing was sent by this run".into(),
            _ => format!("Sent by this run: {}, durable", self.sent()),
        }
    }

    /// For messages when sending ended before all records were known to be durable.
    pub(super) fn unconfirmed(&self) -> String {
        if self.first.is_unreached() {
            return format!("{} read, but nothing was sent", self.sent());
        }
        let pending = |sender: &ChannelSender, queued: u64| {
            let durable: Option<u64> =
                sender.logs().iter().map(|log| Some(log.publisher()?.durable_sequence())).sum();
            Some(queued.saturating_sub(durable?))
        };
        let pending: Option<u64> =
            self.sources.iter().map(|source| pending(&source.sender, source.lines.sequence())).sum();
        let acknowledged = pending.map(|pending| self.sent.saturating_sub(pending));
        let next = if self.logs.is_some() {
            "; the next run sends the rest, as far as the files still have it"
        } else {
            ""
        };
        let known = match acknowledged {
            Some(count) if count == self.sent && count > 0 => " and acknowledged".into(),
            Some(count @ 1..) => format!(
                ", but not all are known to be durable (at least {count} {} acknowledged)",
                if count == 1 { "was" } else { "were" }
            ),
            _ => ", but not all are known to be durable".into(),
        };
        format!("{} read{known}{next}", self.sent())
    }

    /// Whether some records of the input could not be sent, since their file is gone.
    pub(super) fn has_lost(&self) -> bool {
        self.has_lost
    }

    /// Sends all records of the input.
    ///
    /// # Errors
    /// The input is wrong somewhere, or a record could not be sent: those before it were.
    ///
    /// # Cancel safety
    /// If it is dropped, the records counted so far were sent, and no others.
    pub(super) async fn send_all(&mut self, steps: &mut Steps, channel: Channel<'_>) -> Result<()> {
        match steps {
            Steps::Once(steps) => self.send_once(steps).await?,
            Steps::Logs(logs) => self.send_logs(logs, channel).await?,
        }
        if self.sent == 0 {
            // An empty input creates the channel too, and fails as others do.
            self.first.reached().await?;
        }
        Ok(())
    }

    async fn send_once(&mut self, steps: &mut mpsc::Receiver<Result<Step>>) -> Result<()> {
        while let Some(step) = steps.recv().await {
            match step? {
                Step::File(name) => {
                    let path = Path::new(&name).canonicalize().unwrap_or_else(|_| name.clone().into());
                    self.begin_file(0, name, &path.to_string_lossy());
                    let lines = &mut self.sources[0].lines;
                    (lines.read, lines.table) = (0, self.table.clone());
                    lines.times.iter_mut().for_each(|times| times.begin(b""));
                }
                Step::End(file) => self.files.extend((self.files.len() < MAX_FILES).then_some(file)),
                Step::Chunk(chunk) => self.send_chunk(0, &chunk, None).await?,
                Step::Excess(bytes) => self.keep_excess(0, &bytes)?,
                Step::TooLong(error) => self.refuse_too_long(0, &error).await?,
            }
        }
        Ok(())
    }

    /// Says how many lines were not sent, or without what they should have.
    pub(super) fn report(&self) {
        status::finish();
        if let Some(invalid) = &self.invalid {
            invalid.report();
        }
        self.status.show(self.fields.report());
        self.report_times();
    }

    /// Says how many lines had no event time of their own.
    fn report_times(&self) {
        let Counts { own, before, none } = self.sources.iter().fold(self.times, sum);
        // The first such line was named already.
        if own == 0 && none > 1 {
            self.status
                .warn("no line has a time as --event-time describes it: all were sent without an event time. If the lines are garbled, nothing is to be done. If the option is wrong, send them with the right one to a new channel");
        } else if before + none > 1 {
            let lines = counted(before + none, self.split.word());
            self.status.tell(match (before, none) {
                (_, 0) => format!("{lines} without a valid time got that of an earlier line"),
                (0, _) => format!("{lines} without a valid time got no event time"),
                _ => format!(
                    "{lines} without a valid time: {before} got that of an earlier line, {none} got none"
                ),
            });
        }
    }

    async fn send_chunk(&mut self, at: usize, chunk: &Chunk, records: Option<&Records>) -> Result<()> {
        let is_plain = self.sources[at].lines.is_plain();
        let mut shown = 0;
        for (piece, index) in chunk.pieces().zip(0..) {
            let source = &mut self.sources[at];
            if let Some(records) = records
                && source.lines.needs_note()
            {
                let note = records.note_before(piece, index, source.lines.sequence());
                self.sync_invalid()?;
                self.store_note(at, note).await?;
            }
            let source = &mut self.sources[at];
            source.lines.read += 1;
            // Plain payloads, the most frequent input, are sent without building a record.
            let sent = if is_plain && !piece.unterminated {
                full::send(&source.sender, piece.payload, source.wait).await
            } else {
                let sent =
                    source.send_built(piece, &mut self.fields, self.marked.as_mut(), self.status).await;
                if let Some(warning) = source.lines.times.as_mut().and_then(LineTimes::take_warning) {
                    let Source { name, lines, .. } = source;
                    self.status.warn_often(
                        "event time",
                        formats::warning(
                            format_args!("{name}, {}", self.split.name_of(lines.read, piece.payload)),
                            warning,
                        ),
                    );
                }
                if let Some(Doubt { row, name, .. }) = source.lines.table.as_mut().and_then(Table::take_doubt)
                {
                    self.status.warn(format_args!(
                        "{}: the first row is taken as the header and not sent, though {name} looks like a value. Add a header to the \
                         file, or remove a title above it. With --key-field, the header is the first row that has that column",
                        source.name,
                    ));
                    let why = format!("{}: taken as the header, though it looks like values", source.name);
                    self.invalid.iter_mut().try_for_each(|invalid| invalid.add_left_out(&why, &row))?;
                }
                if let Some(warning) = source.lines.table.as_mut().and_then(Table::take_warning) {
                    let Source { name, lines, .. } = source;
                    self.status.warn_often(
                        "row",
                        formats::warning(format_args!("{name}, row {}", lines.read), warning),
                    );
                }
                match sent.map_err(formats::invalid) {
                    Ok(Some(sent)) => sent,
                    Ok(None) => {
                        self.pass_titles(at).await?;
                        continue;
                    }
                    Err(why) => {
                        self.refuse_piece(at, &why, piece, index, records).await?;
                        continue;
                    }
                }
            };
            let sent = match sent {
                Ok(sent) => sent,
                Err(error) if error.kind() == ErrorKind::TooLarge => {
                    self.refuse_line(at, &error.to_string(), piece.payload).await?;
                    continue;
                }
                Err(error) if error.why() == Some(ErrorCause::RefusedRecord) => {
                    source.lines.count_refused();
                    let why = with_hint(&error.into(), None, None);
                    self.refuse_piece(at, &why, piece, index, records).await?;
                    continue;
                }
                Err(error) if self.logs.is_some() => return Err(with_advice(error)),
                Err(error) => return Err(error.into()),
            };
            source.lines.count_sent();
            self.sent += 1;
            if let Some(acks) = &mut self.acks {
                acks.add(sent);
            }
            if let Some(rate) = &mut self.rate {
                rate.wait(self.sent).await;
            }
            if self.sent.is_multiple_of(STRIDE) {
                let passed = chunk.bytes().len() as u64 * (index + 1) / chunk.count();
                self.progress.add(passed - shown);
                shown = passed;
                if let Some(acks) = &mut self.acks {
                    acks.end_group(self.sources[at].sender.durable()).await;
                }
            }
        }
        self.end_invalid(at).await?;
        if let Some(acks) = &mut self.acks {
            acks.end_group(self.sources[at].sender.durable()).await;
        }
        self.progress.add(chunk.bytes().len() as u64 - shown);
        Ok(())
    }

    /// Handles an invalid line. If it ends the command, the next run begins with it.
    async fn refuse_piece(
        &mut self,
        at: usize,
        why: &str,
        piece: Piece<'_>,
        index: u64,
        records: Option<&Records>,
    ) -> Result<()> {
        let Err(error) = self.refuse_line(at, why, piece.payload).await else { return Ok(()) };
        let note =
            records.and_then(|records| records.note_before(piece, index, self.sources[at].lines.sequence()));
        self.sync_invalid()?;
        self.store_note(at, note).await?;
        Err(error)
    }

    /// Waits until all sent records are durable and acknowledged.
    ///
    /// # Errors
    /// They may not be durable.
    pub(super) async fn finish(&mut self, steps: Steps) -> Result<()> {
        let logs = match steps {
            Steps::Logs(logs) => Some(logs),
            // The thread is to take nothing more from a pipe.
            Steps::Once(steps) => {
                drop(steps);
                None
            }
        };
        self.flush_marked().await?;
        for source in self.sources.iter() {
            source.sender.flush().await.map_err(|error| {
                if self.logs.is_some() || error.kind() == ErrorKind::Sealed {
                    with_advice(error)
                } else {
                    error.into()
                }
            })?;
        }
        if let Some(mut logs) = logs {
            self.has_earlier_records = logs.settle().await;
        }
        if let Some(acks) = &mut self.acks {
            self.acks_error = acks.finish().await.err();
            self.acks = None;
        }
        Ok(())
    }

    /// Writes the last acknowledgement, unless [`finish`](Self::finish) has. Records have the time `wait` to become durable.
    pub(super) async fn finish_acks(&mut self, wait: Duration) {
        if let Some(acks) = self.acks.take() {
            acks.finish_within(wait).await;
        }
    }

    /// Has this machine remember the files that were sent whole, for a later `--resume` or `--follow`. All records must be durable.
    pub(super) async fn remember_files(&mut self, channel: Channel<'_>, options: &Options) {
        // Skipped lines may be sent with other options next.
        let is_whole = self.invalid.as_ref().is_none_or(InvalidLines::is_empty);
        if is_whole
            && !self.files.is_empty()
            && channel.args.partitions.is_none()
            && !channel.args.seal
            && let Ok(id) = channel.id(&self.first).await
        {
            let producer = self.first.logs().first().and_then(|log| Some(log.publisher()?.producer_id()));
            // Without their ledgers, such a run sends the files again, with a notice.
            let _ = once::remember(options, std::mem::take(&mut self.files), id, producer, self.sent);
        }
    }

    /// Ends the senders, and waits until the node has the places that no record followed: a flush waits for records alone.
    ///
    /// # Errors
    /// A place may not be stored.
    pub(super) async fn close(&self) -> Result<(), Error> {
        for sender in self.logs().now() {
            match sender.close().await {
                Err(error) if error.kind() != ErrorKind::Sealed => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Why stdout does not have all acknowledgements, though the records are durable.
    pub(super) fn take_acks_error(&mut self) -> Option<anyhow::Error> {
        self.acks_error.take()
    }

    /// Removes the progress bar.
    pub(super) fn hide_progress(&mut self) {
        self.progress = Progress::none();
    }
}

/// Adds the event times of a source to a count.
fn sum(all: Counts, source: &Source) -> Counts {
    let Counts { own, before, none } = source.lines.times.as_ref().map(LineTimes::counts).unwrap_or_default();
    Counts { own: all.own + own, before: all.before + before, none: all.none + none }
}

impl Source {
    /// Sends a piece that needs more than its payload. `None` if it is no record, or in the channel already.
    ///
    /// # Errors
    /// Says what is wrong with the piece.
    async fn send_built(
        &mut self,
        piece: Piece<'_>,
        fields: &mut NamedFields,
        marked: Option<&mut Marked>,
        status: Status,
    ) -> Result<Option<Result<Sent, Error>>, netchan_formats::Error> {
        let line = self.lines.read;
        let Some(record) = self.lines.record(piece)? else { return Ok(None) };
        if let Some(marked) = marked
            && let Err(error) = marked.flush().await
        {
            return Ok(Some(Err(error)));
        }
        status.show(fields.count(&record, &self.name, line));
        Ok(Some(full::send(&self.sender, record, self.wait).await))
    }
}
