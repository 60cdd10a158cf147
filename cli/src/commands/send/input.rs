//! The input of `send`, and the thread that reads it.

use std::collections::BTreeMap;
use std::sync::mpsc as thread_channel;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use netchan::Target;
use netchan_formats::{LineFormat, RecordBuilder, RecordDefaults};
use netchan_proto::batch::known_headers::JOB_DELAY;
use tokio::sync::oneshot;

use super::continuing::{Begin, Continuing};
use super::directories::{Changes, Opener, Order, Paths, Unopened, followed};
use super::logs::{TailInput, mention_order, split, written};
use super::message::{Message, Out, Steps};
use super::resumed::{forget_file, resumed};
use super::sender::{Channel, ChannelSender};
use crate::args;
use crate::input::files::{self, Reading, Source};
use crate::input::follow::{self, Backlog, Known, Log, POLL_INTERVAL, Pauses, Reached, Tail};
use crate::input::{Step, on_a_thread};
use crate::terminal::progress::{Progress, Unit};
use crate::terminal::status::Status;
use crate::terminal::units::files_are;

/// Steps that the reading thread may be ahead of the sender.
const READ_AHEAD: usize = 8;

/// How long `--resume` waits for the end of a record of several lines.
const MAX_OPEN: Duration = Duration::from_secs(5);

/// Where the records come from.
#[derive(Debug)]
pub(super) enum Input {
    /// Read from beginning to end.
    Once(Vec<Source>),
    /// Files that are sent over several runs, and the changes in followed directories.
    Tails(Vec<TailInput>, Option<Changes>),
}

impl Input {
    /// Looks at the inputs that the command line names.
    ///
    /// # Errors
    /// One cannot be read, or not from its beginning though that is needed.
    pub(super) fn open(args: &args::Send, target: &Target, status: Status) -> Result<Input> {
        if !args.resume && !args.follow {
            let files = files::inputs(&args.files, &written(args), status)?;
            mention_order(&files, status);
            return files::sources(&files).map(Input::Once);
        }
        if args.follow {
            return followed(args, target, needs_utf8(args, &record_builder(args)), status)
                .map(|(tails, found)| Input::Tails(tails, found));
        }
        Ok(Input::Tails(resumed(args, target, status)?, None))
    }

    /// Opens the channel: once, or once for each file that is sent over several runs.
    ///
    /// # Errors
    /// It could not be opened.
    pub(super) async fn open_senders(&self, channel: Channel<'_>) -> Result<Vec<ChannelSender>> {
        let Some(tails) = self.tails().filter(|tails| !tails.is_empty()) else {
            return Ok(vec![channel.open(None).await?]);
        };
        let mut senders = Vec::new();
        for TailInput { known_as, .. } in tails {
            senders.push(channel.open(Some((known_as, 0))).await?);
        }
        Ok(senders)
    }

    /// The files that are sent over several runs.
    pub(super) fn tails(&self) -> Option<&[TailInput]> {
        match self {
            Input::Once(_) => None,
            Input::Tails(tails, _) => Some(tails),
        }
    }

    /// Returns whether a part of it can be read only once.
    pub(super) fn is_piped(&self) -> bool {
        matches!(self, Input::Once(sources) if sources.iter().any(|source| source.len().is_none()))
    }

    /// The logs of followed directories, as they change.
    pub(super) fn paths(&self) -> Option<Paths> {
        let Input::Tails(_, Some(changes)) = self else { return None };
        Some(changes.paths.clone())
    }

    /// Those of them that wait for the channel.
    pub(super) fn unopened(&self) -> Unopened {
        let Input::Tails(_, Some(changes)) = self else { return Unopened::default() };
        changes.unopened.clone()
    }

    /// A progress bar over the files, if a person watches and their length is known.
    pub(super) fn progress(&self, args: &args::Send, status: Status) -> Progress {
        let total: Option<u64> = match self {
            _ if !status.is_watched() || args.follow => None,
            Input::Once(sources) => sources.iter().map(Source::len).sum(),
            Input::Tails(tails, _) => {
                let len = |TailInput { log, beginning, .. }: &TailInput| {
                    log.path.metadata().ok().map(|metadata| metadata.len() + beginning.rotated_len)
                };
                tails.iter().map(len).sum()
            }
        };
        total.map_or_else(Progress::none, |total| Progress::new(Some(total), Unit::Bytes))
    }

    /// Starts to read, and returns where each sender begins: files that are sent over several runs begin after the records that
    /// are in the channel already. Senders for the earlier targets of links are added.
    ///
    /// # Errors
    /// The input cannot be read, or a file is not the one that an earlier run sent.
    pub(super) async fn read<'a>(
        self,
        senders: &mut Vec<ChannelSender>,
        channel: Channel<'a>,
        builder: &RecordBuilder,
        status: Status,
    ) -> Result<(Vec<Begin>, Steps, Option<Opener<'a>>)> {
        let args = channel.args;
        let (split, limit, needs_utf8) = (split(args), builder.max_input_len(), needs_utf8(args, builder));
        let skips = args.skip_invalid.is_some() || args.mark_invalid;
        let (inputs, changes) = match self {
            Input::Once(sources) => {
                let files: Vec<_> = sources.iter().filter_map(Source::path).collect();
                super::followed::check(&files, channel, &senders[0]).await?;
                super::followed::mention_sent(&files, channel, &senders[0], status).await;
                let reading = Reading { split, limit, needs_utf8, skips, status };
                let steps = on_a_thread(READ_AHEAD, move |out| {
                    let read = files::read(sources, &reading, &mut |step| give(&out, 0, step));
                    // Nobody is left to tell if the sender has gone.
                    if let Err(error) = read {
                        let _ = out.blocking_send(Err(error));
                    }
                })?;
                return Ok((vec![Begin::default()], steps, None));
            }
            Input::Tails(inputs, changes) => (inputs, changes),
        };
        let (follows, seals) = (args.follow, args.seal);
        let paths = changes.as_ref().map(|changes| changes.paths.clone());
        let pauses = if changes.is_some() { Pauses::default().with_scans() } else { Pauses::default() };
        let files = inputs.iter().map(|input| input.log.path.clone()).collect();
        let options = follow::Options {
            scans: changes.is_some(),
            table: super::logs::table(args)?,
            split,
            limit,
            follows,
            is_complete: seals || args.complete,
            seals,
            needs_utf8,
            skips,
            files,
            status,
            pauses,
        };
        let mut continuing = Continuing {
            channel,
            options,
            has_times: builder.line_times().is_some(),
            from_start: args.from_start,
        };
        let inputs = continuing.regroup(inputs, senders).await?;
        continuing.options.files = match &paths {
            Some(paths) => paths.borrow().clone(),
            None => inputs.iter().map(|(_, input)| input.log.path.clone()).collect(),
        };
        let (mut tails, mut begins) = (Vec::new(), vec![Begin::default(); senders.len()]);
        let (mut lost, mut new, mut added, mut failed) = (Vec::new(), Vec::new(), Vec::new(), None);
        let (mut unknown, mut continued) = (Vec::new(), Vec::new());
        for (
            mut at,
            TailInput {
                log: Log { path, .. },
                known_as,
                link,
                mut beginning,
                saved,
                unreached,
                skipped,
                edited_within,
                ..
            },
        ) in inputs
        {
            let mut known = continuing.known(&mut senders[at], &known_as).await?;
            if let Some(link) = link.as_ref().filter(|_| !args.from_start && !args.whole) {
                for (sender, tail, begin) in
                    continuing.earlier_targets(link, &path, known.note.is_empty(), &mut lost).await?
                {
                    tails.push((senders.len(), tail));
                    senders.push(sender);
                    begins.push(begin);
                }
            }
            let is_new = |known: &Known| known.note.is_empty() && link.is_none() && !args.from_start;
            if is_new(&known)
                && let Some((sender, before)) = continuing.before_gzip(&path).await?
            {
                (at, known) = (senders.len(), before);
                senders.push(sender);
                begins.push(Begin::default());
            }
            let mut sent = continuing.sent_log(&senders[at], (&path, &known_as), &known).await?;
            let own = sent.as_mut().filter(|_| link.is_none());
            let earlier = continuing.earlier(own, &known, &mut beginning, unreached.as_deref()).await?;
            let has_lines = path.metadata().is_ok_and(|file| file.len() > 0);
            let is_unknown = is_new(&known) && earlier.is_none();
            let rotated_from = Backlog::log_of(&known_as).map(ToOwned::to_owned);
            if let Some((log, own)) = rotated_from.as_ref().zip(sent.as_ref()) {
                super::forgotten::check_split(args, channel.target, log, own)?;
            }
            match &rotated_from {
                Some(log) if is_unknown && has_lines => added.push((path.clone(), log.to_owned())),
                Some(log) if !is_unknown => continued.push(log.to_owned()),
                None if is_unknown => {
                    unknown.push(path.clone());
                    let is_lost = sent.as_ref().is_some_and(|list| list.has_lost());
                    new.extend((has_lines && !is_lost).then(|| path.clone()));
                }
                _ => {}
            }
            let known = continuing
                .choose(known.or_local(unreached), earlier, (skipped, &mut beginning), sent.as_ref())
                .await?;
            let (mut tail, begin) = match continuing.open(path.clone(), beginning, known, sent).await {
                Ok(opened) => opened,
                Err(error) => {
                    forget_file(&path, args, channel.target);
                    if follows || seals {
                        return Err(error);
                    }
                    // The other files are sent all the same.
                    failed.replace(error).inspect(|error| status.warn(format_args!("{error:#}")));
                    continue;
                }
            };
            if rotated_from.is_some() {
                tail.take_as_finished();
            }
            // After a rotation it is read from its first line, and a line that was not sent may be corrected.
            if edited_within.is_some_and(|len| (1..=begin.start.offset).contains(&len)) && tail.is_in_log() {
                status.warn(format_args!(
                    "{} was edited in its middle since the last run, and only its new end is sent. To send all its lines a second time, \
                     give it alone and add --from-start",
                    path.display()
                ));
            }
            begins[at] = Begin { log: link.or(Some(path)), rotated_from, saved, ..begin };
            tails.push((at, tail));
        }
        if let Some(error) = failed.take_if(|_| tails.is_empty()) {
            return Err(error);
        }
        // A backlog may be that of another channel.
        added.retain(|(_, log)| !unknown.contains(log) || continued.contains(log));
        let added: Vec<_> = added.into_iter().map(|(file, _)| file).collect();
        if let Some(files) = files_are(&added) {
            status.tell(format_args!(
                "{files} added to {} by this run, after the later lines that it has already",
                channel.target
            ));
        }
        if !seals {
            let has_lost = begins.iter().flat_map(|begin| &begin.sent).any(|list| list.has_lost());
            // Sending reports a channel that is closed.
            let _ = continuing.mention_gone(senders, has_lost).await;
        }
        continuing.mention_copies(&new);
        continuing.mention_new(&senders[0], &new).await;
        let ((orders, ordered), (opened, opener_out)) = (thread_channel::channel(), oneshot::channel());
        let steps = on_a_thread(READ_AHEAD, move |out| {
            let _ = opened.send(out.clone());
            let reported = lost.into_iter().try_for_each(|text| give(&out, 0, Step::Lost(text)));
            let read = reported.and_then(|()| {
                if follows {
                    follow_all(tails, paths.as_ref(), &ordered, &out)
                } else {
                    read_all(tails, &out, status).and_then(|()| failed.map_or(Ok(()), Err))
                }
            });
            if let Err(error) = read {
                let _ = out.blocking_send(Err(error));
            }
        })?;
        let out = opener_out.await?;
        let numbers =
            begins.iter().enumerate().filter_map(|(at, begin)| Some((begin.log.clone()?, at))).collect();
        let opener =
            changes.map(|changes| Opener { changes, continuing, numbers, next: senders.len(), out, orders });
        Ok((begins, steps, opener))
    }
}

fn give(out: &Out, sender: usize, step: Step) -> Result<()> {
    send(out, Message::Step(sender, step))
}

fn send(out: &Out, message: Message) -> Result<()> {
    out.blocking_send(Ok(message)).map_err(|_| anyhow!("the input is not needed any more"))
}

/// Reads the files as they grow, for ever.
fn follow_all(
    tails: Vec<(usize, Tail)>,
    paths: Option<&Paths>,
    orders: &thread_channel::Receiver<Order>,
    out: &Out,
) -> Result<()> {
    let mut tails = BTreeMap::from_iter(tails);
    while !out.is_closed() {
        let mut closed = None;
        match orders.try_recv() {
            Ok(Order::Read(sender, tail)) => {
                tails.insert(sender, *tail);
                continue;
            }
            Ok(Order::Close(sender, done)) => closed = Some((sender, done)),
            Err(_) => {}
        }
        for (sender, tail) in &mut tails {
            paths.iter().for_each(|paths| tail.set_files(&paths.borrow()));
            tail.read(&mut |step| give(out, *sender, step))?;
        }
        match closed {
            Some((sender, done)) => {
                tails.remove(&sender);
                send(out, Message::Close(sender, done))?;
            }
            None => std::thread::sleep(POLL_INTERVAL),
        }
    }
    Ok(())
}

/// Reads one file after the other to its end.
fn read_all(tails: Vec<(usize, Tail)>, out: &Out, status: Status) -> Result<()> {
    for (sender, mut tail) in tails {
        let (mut open, mut open_since) = (None, None);
        loop {
            match tail.read(&mut |step| give(out, sender, step))? {
                Reached::End => break,
                // A busy log always has an open record. The one that was the last at first is sent, and the next run goes on.
                Reached::OpenRecord if open.is_some() && open != tail.reached() => break,
                Reached::OpenRecord if open_since.get_or_insert_with(Instant::now).elapsed() > MAX_OPEN => {
                    status.warn("the last record of a file still grows, and is left to a later run: check --multiline");
                    break;
                }
                Reached::OpenRecord => open = tail.reached(),
                Reached::Rotation => {}
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        tail.finish(&mut |step| give(out, sender, step))?;
        if let Some((path, row)) = tail.rest().zip(tail.open_row()) {
            status.warn(format_args!(
                "row {row} of {} has an open quote: it and all lines after it were not sent. If the quote is a stray one, correct it, or add \
                 --complete --skip-invalid",
                path.display()
            ));
        } else if let Some(path) = tail.rest() {
            status.warn(format_args!(
                "the last line of {} has no end yet and was not sent. If the file is complete, add --complete (--seal does so too, and \
                 closes the channel for good). Otherwise a later run sends it, once it has its newline or --delimiter",
                path.display()
            ));
        }
    }
    Ok(())
}

fn needs_utf8(args: &args::Send, builder: &RecordBuilder) -> bool {
    args.csv || builder.needs_utf8()
}

/// How records are built from the input.
pub(super) fn record_builder(args: &args::Send) -> RecordBuilder {
    let format = match (&args.key_delimiter, &args.key_field) {
        (Some(delimiter), _) => LineFormat::Keyed(delimiter.0.clone()),
        // The name of a column may have dots.
        (None, Some(path)) if args.csv => LineFormat::KeyField(vec![path.0.join(".")]),
        (None, Some(path)) => LineFormat::KeyField(path.0.clone()),
        (None, None) if args.json => LineFormat::Json,
        (None, None) => LineFormat::Payload,
    };
    let mut defaults = RecordDefaults::default();
    defaults.key = args.key.clone();
    defaults.headers = args.headers.clone();
    let millis = args.delay.map(|delay| u64::try_from(delay.as_millis()).unwrap_or(u64::MAX));
    defaults.headers.extend(millis.map(|millis| (JOB_DELAY.to_owned(), millis.to_string())));
    defaults.event_time = args.event_time.clone();
    defaults.allows_bad_time = args.allow_bad_time;
    defaults.content_type = args.content_type.clone().map(String::from);
    RecordBuilder::new(format, split(args).is_lines(), defaults)
}
