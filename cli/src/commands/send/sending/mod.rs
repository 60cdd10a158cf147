//! Sends the records of the input, at a limited rate if one was given.

mod refusals;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use netchan::{AsRecord, Error, ErrorKind, Note, Sent};
use netchan_formats::csv::{Doubt, Table};
use netchan_formats::{Chunk, Counts, LineTimes, Piece, RecordBuilder, Split};
use tokio::sync::oneshot;

use self::refusals::AboveHeader;
use super::acks::Acks;
use super::continuing::Begin;
use super::failures::with_advice;
use super::full;
use super::invalid::InvalidLines;
use super::lag::Lag;
use super::logs::{split, table};
use super::loss::Loss;
use super::marked::Marked;
use super::message::{Message, Steps};
use super::named_fields::NamedFields;
use super::rate::RateLimit;
use super::rejected::Rejected;
use super::repeats::Repeats;
use super::sender::{Channel, ChannelSender};
use super::sent_files::SentFiles;
use super::sources::{OpenLogs, Sources};
use crate::args;
use crate::input::follow::{ChunkStart, Place, Rows, SavedPlace};
use crate::input::{PlaceWhen, Step};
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
    /// Each source is one file over its rotations, so that a line may continue another file's last one.
    has_tails: bool,
    /// Records sent by this run.
    sent: u64,
    /// Gets the first of them.
    first_record: Option<oneshot::Sender<Sent>>,
    invalid: Option<InvalidLines>,
    marked: Option<Marked>,
    /// How to send the rest of the input after an invalid line has ended the command.
    advice: Option<String>,
    fields: NamedFields,
    acks: Option<Acks>,
    /// Why stdout does not have all acknowledgements.
    acks_error: Option<anyhow::Error>,
    rate: Option<RateLimit>,
    lag: Lag,
    files: SentFiles,
    progress: Progress,
    status: Status,
    /// Records of the input are gone, and were not sent.
    has_lost: bool,
    /// Some files were rotated before the first run of their log.
    has_backlog: bool,
    /// Files are sent one after the other.
    is_in_order: bool,
    /// The senders whose records a later file has not waited for yet.
    unflushed: BTreeSet<usize>,
}

/// A sender, and where its input is.
struct Source {
    sender: ChannelSender,
    builder: RecordBuilder,
    repeats: Option<Repeats>,
    loss: Loss,
    /// Earlier runs have sent lines of it, perhaps under another name.
    was_sent: bool,
    /// With `--csv`.
    table: Option<Table>,
    /// The file, for messages.
    name: String,
    /// The value of `--file-header`.
    path: Option<String>,
    /// This run has read nothing of it yet.
    is_new: bool,
    /// Lines of the file that were read.
    lines: u64,
    /// The sequence of the next record.
    sequence: u64,
    /// The next records that are in the channel already.
    skip: u64,
    /// Whether this run has sent or skipped something, so that its place is worth saving.
    has_moved: bool,
    /// A line of its current file was skipped.
    has_invalid: bool,
    /// A part of a line that is too long has come, and its end has not.
    is_in_excess: bool,
    above: AboveHeader,
    /// See [`Begin::rejected`].
    rejected: Option<Rejected>,
    /// Where the place is saved on this machine as well.
    saved: Option<SavedPlace>,
    /// The event times, if they are in the text.
    times: Option<LineTimes>,
    /// How long a record may wait for space.
    wait: Option<Duration>,
}

impl Sending {
    /// Nothing is sent yet. Each of `senders` has its place in `begins`; `marked` is the one for `--mark-invalid`.
    ///
    /// # Errors
    /// The acknowledgements or the invalid lines have nowhere to go.
    pub(super) fn new(
        (senders, marked): (Vec<ChannelSender>, Option<ChannelSender>),
        begins: &[Begin],
        builder: &RecordBuilder,
        args: &args::Send,
        lag: Lag,
        mut progress: Progress,
        status: Status,
    ) -> Result<Sending> {
        let rate = args.rate.map(RateLimit::new);
        let acks = args.acks.then(Acks::start).transpose()?;
        progress.add(begins.iter().map(|begin| begin.passed).sum());
        let Some(first) = senders.first().cloned() else { bail!("there is no file to send") };
        let mut sending = Sending {
            sources: Sources::new(marked.iter().flat_map(ChannelSender::logs).collect()),
            first,
            builder: builder.clone(),
            file_header: args.file_header.clone(),
            wait: args.wait,
            split: split(args),
            table: table(args)?,
            has_tails: args.follow || args.resume,
            sent: 0,
            first_record: None,
            invalid: InvalidLines::open(args, status)?,
            marked: marked.map(|sender| Marked::new(sender, args.wait)),
            advice: None,
            fields: NamedFields::new(args, split(args).word(), status),
            acks,
            acks_error: None,
            rate,
            lag,
            files: SentFiles::default(),
            progress,
            status,
            has_lost: false,
            has_backlog: begins.iter().any(|begin| begin.rotated_from.is_some()),
            is_in_order: !args.follow,
            unflushed: BTreeSet::new(),
        };
        for (at, (sender, begin)) in senders.into_iter().zip(begins).enumerate() {
            sending.add(at, sender, begin);
        }
        Ok(sending)
    }

    fn add(&mut self, at: usize, sender: ChannelSender, begin: &Begin) {
        self.lag.open(at, begin);
        let sequence = begin.sequence.saturating_sub(begin.start.skip);
        if let (Some(saved), Some(place)) = (&begin.saved, &begin.place)
            && saved.load().is_some_and(|saved| saved.sequence == 0 && sequence > 0)
        {
            // It was sent under another name. If it is removed, the next run is not to report it as lost.
            let _ = saved.save(&place.note(sequence));
        }
        begin.sent.iter().for_each(|list| self.files.open(at, list.clone()));
        let log = begin.rotated_from.as_ref().or(begin.log.as_ref()).map(|log| log.to_string_lossy());
        let builder = match (&self.file_header, &log) {
            (Some(name), Some(log)) => self.builder.clone().header(name, log),
            _ => self.builder.clone(),
        };
        let source = Source {
            sender,
            repeats: Repeats::new(begin, &builder, self.table.is_some()),
            builder,
            path: log.as_deref().filter(|_| self.file_header.is_some()).map(str::to_owned),
            loss: Loss::new(begin, log.unwrap_or_default().into_owned()),
            was_sent: begin.place.as_ref().is_some_and(|place| place.line() > 0),
            table: self.table.clone(),
            name: String::new(),
            is_new: true,
            lines: 0,
            sequence: begin.sequence,
            skip: begin.start.skip,
            // A killed run has left records after its last place.
            has_moved: begin.start.skip > 0 && !self.is_in_order,
            has_invalid: false,
            is_in_excess: false,
            above: AboveHeader::default(),
            rejected: begin.rejected.clone(),
            saved: begin.saved.clone(),
            times: self.builder.line_times().map(|times| {
                let mut times = times.split_by(&self.split);
                times.begin(&begin.before);
                times
            }),
            wait: self.wait,
        };
        self.sources.add(at, source.sender.logs(), source);
    }

    /// Ends the sender of a log that is gone, once its records are durable.
    async fn remove(&mut self, at: usize) -> Result<()> {
        let Source { sender, saved, .. } = &self.sources[at];
        sender.flush().await.map_err(with_advice)?;
        saved.iter().for_each(SavedPlace::remove);
        self.sources.remove(at);
        self.unflushed.remove(&at);
        self.lag.close(at);
        self.files.close(at);
        Ok(())
    }

    /// The first sender. It stands for all in what concerns the channel.
    pub(super) fn sender(&self) -> &ChannelSender {
        &self.first
    }

    pub(super) fn give_first_record_to(&mut self, receiver: oneshot::Sender<Sent>) {
        self.first_record = Some(receiver);
    }

    /// Returns true if this run has sent no record.
    pub(super) fn is_empty(&self) -> bool {
        self.sent == 0
    }

    /// Returns whether this run has sent records, and was given files that the first run of their log had left out.
    pub(super) fn is_backfill(&self) -> bool {
        self.has_backlog && self.sent > 0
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
        if self.sources.iter().all(|source| source.sender.is_unreached()) {
            return format!("{} read, but nothing was sent", self.sent());
        }
        let durable: Option<u64> =
            self.logs().now().iter().map(|log| Some(log.publisher()?.durable_sequence())).sum();
        let queued = self.sources.iter().map(|source| source.sequence).sum::<u64>()
            + self.marked.as_ref().map_or(0, Marked::sent);
        let acknowledged = durable.map(|durable| self.sent.saturating_sub(queued.saturating_sub(durable)));
        let next = if self.has_tails {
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
    pub(super) async fn send_all(&mut self, mut steps: Steps) -> Result<()> {
        let mut start = None;
        while let Some(step) = steps.recv().await {
            let (at, step) = match step? {
                Message::Step(at, step) => (at, step),
                Message::Open(at, opened) => {
                    self.add(at, opened.0, &opened.1);
                    continue;
                }
                Message::Close(at, _done) => {
                    self.remove(at).await?;
                    continue;
                }
                Message::Unreadable(file, why) => {
                    self.mark_unreadable(None, &file.to_string_lossy(), &why).await?;
                    continue;
                }
            };
            match step {
                Step::File { name, lines, table, origin } => {
                    let source = &mut self.sources[at];
                    let has_sent = source.was_sent || source.sequence > source.skip;
                    source
                        .repeats
                        .iter_mut()
                        .for_each(|repeats| repeats.begin_file(&name, lines, origin, has_sent));
                    if let Some(header) = self.file_header.as_ref().filter(|_| !self.has_tails) {
                        let path = Path::new(&name).canonicalize().unwrap_or_else(|_| name.clone().into());
                        let path = source.path.insert(path.to_string_lossy().into_owned());
                        source.builder = self.builder.clone().header(header, path);
                    }
                    source.table = table.map(|table| *table).or_else(|| self.table.clone());
                    (source.name, source.lines, source.has_invalid) = (name, lines, false);
                    source.above = AboveHeader::default();
                    if lines == 0 && source.table.is_some() {
                        self.lag.mention_held(at, self.status);
                    }
                    if let (false, Some(times)) = (self.has_tails, &mut self.sources[at].times) {
                        times.begin(b"");
                    }
                }
                Step::Place { place, when, rows } => self.save_place(at, place, when, rows).await?,
                Step::CaughtUp => {
                    let Source { repeats, lines, .. } = &mut self.sources[at];
                    repeats.iter_mut().for_each(|repeats| repeats.reach_end(*lines));
                }
                Step::End(file) => self.files.add_once(file),
                Step::ChunkStart(next) => start = Some(next),
                Step::Chunk(chunk) => self.send_chunk(at, chunk, start.take()).await?,
                Step::Excess(bytes) => {
                    if !std::mem::replace(&mut self.sources[at].is_in_excess, true) {
                        self.sources[at].times.iter_mut().for_each(|times| times.pass(&bytes));
                    }
                    if let Some(invalid) = self.invalid.as_mut().filter(|_| self.sources[at].skip == 0) {
                        invalid.keep(&bytes)?;
                    }
                }
                Step::TooLong(error) => {
                    self.sources[at].is_in_excess = false;
                    self.sources[at].lines += 1;
                    // The message has the number.
                    self.refuse(at, &error.to_string(), &[]).await?;
                    self.flush_marked().await?;
                    if self.has_tails && self.sources[at].skip == 0 {
                        self.sources[at].loss.begin();
                    }
                }
                Step::Gap => self.files.add_gap(at),
                Step::Unreadable(file, why) => self.mark_unreadable(Some(at), &file, &why).await?,
                Step::Lost(text) => {
                    self.has_lost = true;
                    self.sources[at].loss.begin();
                    self.lag.set_lost(at);
                    self.files.add_gap(at);
                    self.status.warn(text);
                }
            }
        }
        ensure!(
            self.sources.iter().all(|source| source.skip == 0),
            "the file has fewer records than were sent of it before. To send it as a new file, from its first line, add \
             --from-start"
        );
        if self.sent == 0 {
            // An empty input creates the channel too, and fails as others do.
            for source in self.sources.iter() {
                source.sender.reached().await?;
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
        self.fields.report();
        self.report_times();
    }

    /// Says how many lines had no event time of their own.
    fn report_times(&self) {
        let mut all = Counts::default();
        for counts in self.sources.iter().filter_map(|source| source.times.as_ref()).map(LineTimes::counts) {
            (all.own, all.before, all.none) =
                (all.own + counts.own, all.before + counts.before, all.none + counts.none);
        }
        let Counts { own, before, none } = all;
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

    /// Waits until what other files have sent is durable, if files are sent in order or this one `begins`: each sender has a connection of its
    /// own, which may be faster.
    async fn turn_to(&mut self, at: usize, begins: bool) -> Result<()> {
        if self.is_in_order || begins {
            for before in std::mem::take(&mut self.unflushed).into_iter().filter(|before| *before != at) {
                self.sources[before].sender.flush().await.map_err(with_advice)?;
            }
        }
        self.unflushed.insert(at);
        Ok(())
    }

    async fn save_place(&mut self, at: usize, place: Place, when: PlaceWhen, rows: Rows) -> Result<()> {
        // A place in the target of a link tells the next run that the earlier targets are sent.
        self.turn_to(at, false).await?;
        self.lag.set_place(at, &place);
        let source = &mut self.sources[at];
        source.lines = place.line();
        source.loss.pass(&place);
        match when {
            PlaceWhen::NewFile if source.skip > 0 => {
                let count = counted(std::mem::take(&mut source.skip), self.split.word());
                self.status.warn(format_args!(
                    "{} ends {count} before what was sent of it, as after logrotate's copytruncate: going on with the next file",
                    source.name
                ));
            }
            // The place before is still good, and a sealed channel takes no other.
            PlaceWhen::Due | PlaceWhen::Idle if source.skip > 0 => return Ok(()),
            PlaceWhen::Idle if !source.has_moved => return Ok(()),
            PlaceWhen::NewFile | PlaceWhen::Due | PlaceWhen::Idle => {}
        }
        if let Some(invalid) = &mut self.invalid {
            invalid.sync()?;
        }
        source.rejected.take_if(|_| source.sequence > 0).inspect(Rejected::clear);
        source.rejected.iter().for_each(|mark| mark.update(source.has_invalid));
        let text = place.note(source.sequence);
        let note = Note::new(text.clone())?;
        source.sender.note(source.sequence, note).await.map_err(with_advice)?;
        if let Some(saved) = &source.saved {
            // The channel has it: without it only SIGUSR1 knows less after a restart.
            let _ = saved.save(&text);
        }
        if let Some(durable) = source.sender.durable() {
            self.files.add(at, (source.sequence, place, rows), durable);
        }
        Ok(())
    }

    async fn send_chunk(&mut self, at: usize, mut chunk: Chunk, start: Option<ChunkStart>) -> Result<()> {
        let len = chunk.bytes().len();
        let begins = std::mem::take(&mut self.sources[at].is_new);
        self.turn_to(at, begins).await?;
        let source = &mut self.sources[at];
        let may_repeat =
            source.repeats.as_ref().is_some_and(|repeats| repeats.builder(source.lines + 1).is_some());
        let is_plain = source.builder.is_plain() && !may_repeat && self.table.is_none();
        if is_plain && source.skip > 0 {
            let skipped = source.skip.min(chunk.count());
            chunk.skip(skipped);
            source.skip -= skipped;
            source.lines += skipped;
        }
        let mut shown = 0;
        for (piece, index) in chunk.pieces().zip(0..) {
            let source = &mut self.sources[at];
            source.lines += 1;
            // Plain payloads, the most frequent input, are sent without building a record.
            let sent = if is_plain && !piece.unterminated && !source.loss.is_untold() {
                full::send(&source.sender, piece.payload, source.wait).await
            } else {
                let sent = source.send_built(piece, &mut self.fields, self.marked.as_mut()).await;
                if let Some(warning) = source.times.as_mut().and_then(LineTimes::take_warning) {
                    let Source { name, lines, .. } = source;
                    self.status.warn_often(
                        "event time",
                        formats::warning(
                            format_args!("{name}, {}", self.split.name_of(*lines, piece.payload)),
                            warning,
                        ),
                    );
                }
                if let Some(Doubt { row, name, .. }) = source.table.as_mut().and_then(Table::take_doubt) {
                    self.status.warn(format_args!(
                        "{}: the first row is taken as the header and not sent, though {name} looks like a value. Add a header to the \
                         file, or remove a title above it. With --key-field, the header is the first row that has that column",
                        source.name,
                    ));
                    source.has_moved = true;
                    let why = format!("{}: taken as the header, though it looks like values", source.name);
                    self.invalid.iter_mut().try_for_each(|invalid| invalid.add_left_out(&why, &row))?;
                }
                if let Some(warning) = source.table.as_mut().and_then(Table::take_warning) {
                    let Source { name, lines, .. } = source;
                    self.status
                        .warn_often("row", formats::warning(format_args!("{name}, row {lines}"), warning));
                }
                match sent.map_err(formats::invalid) {
                    Ok(Some(sent)) => sent,
                    Ok(None) => {
                        self.pass_titles(at).await?;
                        continue;
                    }
                    Err(why) => {
                        let Err(error) = self.refuse_line(at, &why, piece.payload).await else { continue };
                        if let Some(place) = start.and_then(|start| start.after(chunk.before(piece)?, index))
                        {
                            self.save_place(at, place, PlaceWhen::Due, Rows::default()).await?;
                        }
                        return Err(error);
                    }
                }
            };
            let sent = match sent {
                Ok(sent) => sent,
                Err(error) if error.kind() == ErrorKind::TooLarge => {
                    self.refuse_line(at, &error.to_string(), piece.payload).await?;
                    continue;
                }
                Err(error) if self.has_tails => return Err(with_advice(error)),
                Err(error) => return Err(error.into()),
            };
            source.sequence += 1;
            source.has_moved = true;
            source.loss.end();
            self.sent += 1;
            if let Some(acks) = &mut self.acks {
                acks.add(sent.clone());
            }
            if let Some(rate) = &mut self.rate {
                rate.wait(self.sent).await;
            }
            if let Some(receiver) = self.first_record.take() {
                let _ = receiver.send(sent);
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
        if self.has_tails
            && let Some(durable) = self.sources[at].sender.durable()
        {
            self.lag.add(at, len, durable);
        }
        Ok(())
    }

    /// Waits until all sent records are durable and acknowledged.
    ///
    /// # Errors
    /// They may not be durable.
    pub(super) async fn finish(&mut self) -> Result<()> {
        self.flush_marked().await?;
        for source in self.sources.iter() {
            source.sender.flush().await.map_err(|error| {
                if self.has_tails || error.kind() == ErrorKind::Sealed {
                    with_advice(error)
                } else {
                    error.into()
                }
            })?;
        }
        self.files.save();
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

    /// Saves what is acknowledged, after an error. If the node was restored, this tells the next run what that has lost.
    pub(super) fn save_lists(&mut self) {
        self.files.save();
    }

    /// Has this machine remember the files that were sent whole, for a later `--resume` or `--follow`. All records must be durable.
    pub(super) async fn remember_files(&mut self, channel: Channel<'_>) {
        // Skipped lines may be sent with other options next.
        let is_whole = self.invalid.as_ref().is_none_or(InvalidLines::is_empty);
        if is_whole
            && self.files.has_once()
            && channel.args.partitions.is_none()
            && !channel.args.seal
            && let Ok(id) = channel.id(&self.first).await
        {
            let producer = self.first.logs().first().and_then(|log| Some(log.publisher()?.producer_id()));
            self.files.save_once(channel, id, (producer, self.sent));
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
    ) -> Result<Option<Result<Sent, Error>>, netchan_formats::Error> {
        let object = match self.table.as_mut().map(|table| table.read(piece.payload)).transpose()? {
            Some(None) => return Ok(None),
            object => object.flatten(),
        };
        let piece = object.as_ref().map_or(piece, |object| Piece::new(object));
        let builder = Repeats::choose(self.repeats.as_ref(), self.lines, &self.builder);
        let after_loss = self.loss.builder(builder);
        let Some(record) = after_loss.as_ref().unwrap_or(builder).build_with(piece, self.times.as_mut())?
        else {
            return Ok(None);
        };
        if self.skip > 0 {
            // One that was too large is not in the channel.
            self.skip -= u64::from(record.as_record().check().is_ok());
            return Ok(None);
        }
        if let Some(marked) = marked
            && let Err(error) = marked.flush().await
        {
            return Ok(Some(Err(error)));
        }
        fields.count(&record, &self.name, self.lines);
        Ok(Some(full::send(&self.sender, record, self.wait).await))
    }
}
