//! The input of `send`, and the thread that reads it.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::mpsc as thread_channel;

use anyhow::{Context, Result, anyhow, bail};
use netchan::Target;
use regex::bytes::Regex;
use tokio::sync::{mpsc, oneshot};

use super::continuing::{Begin, Continuing, MAX_TAILS, check_count, check_source};
use super::directories::{Found, Opener, Order, directory, scan};
use super::sender::{Channel, ChannelSender, producer};
use crate::args;
use crate::input::Step;
use crate::input::content::FileId;
use crate::input::files::{self, Reading, Source};
use crate::input::follow::{
    self, Beginning, Directories, Log, POLL_INTERVAL, Pauses, Place, Reached, SavedPlace, Tail, Watcher,
};
use crate::input::records::{LineFormat, RecordBuilder, RecordDefaults};
use crate::input::split::{Split, on_a_thread};
use crate::terminal::progress::{Progress, Unit};
use crate::terminal::status::Status;

/// Steps that the reading thread may be ahead of the sender.
const READ_AHEAD: usize = 8;

/// What the sender gets from the reading thread, in order, each with the number of a sender.
pub(super) enum Message {
    Step(usize, Step),
    /// A log has appeared in a followed directory.
    Open(usize, Box<(ChannelSender, Begin)>),
    /// Such a log is gone. The last value is dropped when its records are durable.
    Close(usize, oneshot::Sender<()>),
}

pub(super) type Steps = mpsc::Receiver<Result<Message>>;
pub(super) type Out = mpsc::Sender<Result<Message>>;

/// Where the records come from.
#[derive(Debug)]
pub(super) enum Input {
    /// Read from beginning to end.
    Once(Vec<Source>),
    /// Files that are sent over several runs, and the changes in followed directories.
    Tails(Vec<TailInput>, Option<mpsc::Receiver<Result<Found>>>),
}

/// A file that is sent over several runs.
#[derive(Debug)]
pub(super) struct TailInput {
    pub(super) log: Log,
    /// The link by which `--resume` was given the file, if the file has the link's name with a date.
    pub(super) link: Option<PathBuf>,
    pub(super) beginning: Beginning,
    pub(super) saved: Option<SavedPlace>,
    /// The place that the last run, or this one, has saved on this machine.
    pub(super) place: Option<Place>,
    /// The last run was killed before it reached the channel: where it began.
    pub(super) unreached: Option<String>,
}

impl TailInput {
    /// Looks at a log as it is now. Its place is saved here before anything is waited for, since it may be rotated before the channel is reached.
    pub(super) fn new(
        log: Log,
        others: &[PathBuf],
        args: &args::Send,
        target: &Target,
        status: Status,
    ) -> Result<TailInput> {
        let what = || format!("the directory of {} cannot be read", log.path.display());
        let beginning = Beginning::look(&log, others).with_context(what)?;
        let mut tail = TailInput { log, link: None, beginning, saved: None, place: None, unreached: None };
        // A run that is given the rotated files finds them without that.
        let is_remote = target.remote.is_some() || args.via.is_some();
        let saves = args.follow || is_remote && tail.log.rotated.is_empty();
        let Some(saved) = saved_place(&tail.log.path, args, target).filter(|_| saves) else {
            return Ok(tail);
        };
        if let Some(last) = saved.load().filter(|_| !args.from_start) {
            tail.unreached = last.is_first.then_some(last.note);
            tail.place = Some(last.place);
        } else {
            let begun = tail
                .beginning
                .place(&tail.log.path, others, &split(args))
                .and_then(|place| saved.begin(place));
            match begun {
                Ok(first) => tail.place = Some(first.place),
                // A job that sends to another node needs no data directory.
                Err(_) if args.resume => {}
                Err(error) => status.tell(format_args!(
                    "the place in {} cannot be saved in {} ({error}): until the channel is reached, a killed command forgets it",
                    tail.log.path.display(),
                    args.home.data_dir().unwrap_or_default().display()
                )),
            }
        }
        tail.saved = Some(saved);
        Ok(tail)
    }
}

impl Input {
    /// Looks at the inputs that the command line names.
    ///
    /// # Errors
    /// One cannot be read, or not from its beginning though that is needed.
    pub(super) fn open(args: &args::Send, target: &Target, status: Status) -> Result<Input> {
        if !args.resume && !args.follow {
            return files::sources(&files::inputs(&args.files, &written(args), status)?).map(Input::Once);
        }
        let (mut all, mut files) = (Vec::new(), Vec::new());
        for file in &args.files {
            match args.follow.then(|| directory(file)).transpose()?.flatten() {
                Some(directory) => all.push(directory),
                None => files.push(file.clone()),
            }
        }
        let is_watched = !all.is_empty();
        let Given { mut paths, mut named, mut links } = Given::new(&files, args, status)?;
        let mut directories = Directories::new(all, named.clone(), MAX_TAILS, status);
        let (listed, matched) = directories.list()?;
        if is_watched && listed.is_empty() && paths.is_empty() {
            status.tell(format_args!(
                "there are no files yet: waiting for them, to send them to the channel {target}"
            ));
        }
        let written = files::ids(&written(args));
        let is_written =
            |file: &PathBuf| file.metadata().is_ok_and(|file| written.contains(&FileId::of(&file)));
        let found: Vec<_> = listed.iter().filter(|file| !is_written(file)).cloned().collect();
        // Between a rotation and the next line there may be no log.
        let was_followed =
            |log: &Log| saved_place(&log.path, args, target).is_some_and(|saved| saved.load().is_some());
        let missing = Log::missing(found.iter().map(|file| &**file)).into_iter().filter(was_followed);
        for path in missing.map(|log| log.path).chain(found) {
            if !paths.contains(&path) {
                paths.push(path);
            }
        }
        named.extend(matched);
        let given = paths.clone();
        paths.retain(|path| args.whole || !follow::is_compressed_twin(path, &given));
        let logs = Log::group(paths, &named);
        let paths: Vec<PathBuf> = logs.iter().map(|log| log.path.clone()).collect();
        check_count(paths.len(), args)?;
        check_source(&paths, args)?;
        let tails = logs.into_iter().map(|log| {
            let log = if args.follow { without_rotated(&log, was_followed(&log), status) } else { log };
            Ok(TailInput {
                link: links.remove(&log.path),
                ..TailInput::new(log, &paths, args, target, status)?
            })
        });
        let tails: Vec<TailInput> = tails.collect::<Result<_>>()?;
        if !args.follow {
            return Ok(Input::Tails(tails, None));
        }
        let watcher = Watcher::start()?;
        tails.iter().for_each(|tail| watcher.add(&tail.log.path, &tail.beginning.history));
        directories.begin(&paths, listed, written);
        let found = is_watched.then(|| scan(directories, watcher, args, target, status)).transpose()?;
        Ok(Input::Tails(tails, found))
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
        for TailInput { log, .. } in tails {
            senders.push(channel.open(Some((&log.path, 0))).await?);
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
        let (split, limit, needs_utf8) = (split(args), builder.max_input_len(), builder.needs_utf8());
        let skips = args.skip_invalid.is_some();
        let (inputs, found) = match self {
            Input::Once(sources) => {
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
            Input::Tails(inputs, found) => (inputs, found),
        };
        let (follows, seals) = (args.follow, args.seal);
        let pauses = Pauses::default();
        let files = inputs.iter().map(|input| input.log.path.clone()).collect();
        let options = follow::Options {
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
        continuing.options.files = inputs.iter().map(|(_, input)| input.log.path.clone()).collect();
        let (mut tails, mut begins) = (Vec::new(), vec![Begin::default(); senders.len()]);
        let (mut lost, mut new) = (Vec::new(), Vec::new());
        for (mut at, TailInput { log: Log { path, .. }, link, beginning, saved, unreached, .. }) in inputs {
            let mut known = continuing.known(&mut senders[at], &path).await?;
            if let Some(link) = link.as_ref().filter(|_| !args.from_start && !args.whole) {
                for (sender, tail, begin) in
                    continuing.earlier_targets(link, &path, known.note.is_empty(), &mut lost).await?
                {
                    tails.push((senders.len(), tail));
                    senders.push(sender);
                    begins.push(begin);
                }
            }
            if known.note.is_empty() && link.is_none() && !args.from_start {
                if let Some((sender, before)) = continuing.before_gzip(&path).await? {
                    (at, known) = (senders.len(), before);
                    senders.push(sender);
                    begins.push(Begin::default());
                } else if path.metadata().is_ok_and(|file| file.len() > 0) {
                    new.push(path.clone());
                }
            }
            let (tail, begin) = continuing.open(path.clone(), beginning, known.or_local(unreached)).await?;
            begins[at] = Begin { log: link.or(Some(path)), saved, ..begin };
            tails.push((at, tail));
        }
        continuing.mention_new(&senders[0], &new).await;
        let ((orders, ordered), (opened, opener_out)) = (thread_channel::channel(), oneshot::channel());
        let steps = on_a_thread(READ_AHEAD, move |out| {
            let _ = opened.send(out.clone());
            let reported = lost.into_iter().try_for_each(|text| give(&out, 0, Step::Lost(text)));
            let read = reported.and_then(|()| {
                if follows { follow_all(tails, &ordered, &out) } else { read_all(tails, &out, status) }
            });
            if let Err(error) = read {
                let _ = out.blocking_send(Err(error));
            }
        })?;
        let out = opener_out.await?;
        let numbers =
            begins.iter().enumerate().filter_map(|(at, begin)| Some((begin.log.clone()?, at))).collect();
        let opener =
            found.map(|found| Opener { found, continuing, numbers, next: senders.len(), out, orders });
        Ok((begins, steps, opener))
    }
}

/// The files of `--resume` or `--follow` that the command line names, by the paths that they have in all runs.
struct Given {
    paths: Vec<PathBuf>,
    /// Those that are not from a directory.
    named: Vec<PathBuf>,
    /// See [`TailInput::link`].
    links: BTreeMap<PathBuf, PathBuf>,
}

impl Given {
    fn new(files: &[PathBuf], args: &args::Send, status: Status) -> Result<Given> {
        let flag = if args.follow { "--follow" } else { "--resume" };
        let (mut paths, mut named, mut links) = (Vec::new(), Vec::new(), BTreeMap::new());
        let files = if files.is_empty() { Vec::new() } else { files::inputs(files, &written(args), status)? };
        for given in files {
            if given == Path::new("-") {
                bail!("{flag} needs a FILE: stdin cannot be read from its beginning again");
            }
            let path = tail_path(&given, args, flag, status)?;
            // A directory may have a link to one of its files.
            if paths.contains(&path) {
                continue;
            }
            if args.files.contains(&given) {
                named.push(path.clone());
            }
            if args.resume && follow::dated_target(&given).is_some() {
                links.insert(path.clone(), in_resolved_dir(&given)?);
            }
            paths.push(path);
        }
        Ok(Given { paths, named, links })
    }
}

/// The files that this command writes, and what they take.
fn written(args: &args::Send) -> Vec<(&Path, &str)> {
    let invalid = args.skip_invalid.iter().flatten().map(|path| (&**path, "the invalid lines"));
    invalid.chain(args.acks.then(files::stdout)).collect()
}

/// Where the place of a log is saved on this machine, if that has a data directory.
fn saved_place(log: &Path, args: &args::Send, target: &Target) -> Option<SavedPlace> {
    let channel = format!("{target} {}", args.via.as_deref().unwrap_or_default());
    Some(SavedPlace::new(&args.home.data_dir().ok()?, &channel, producer(args, target, log, 0)))
}

/// The path by which a file is known in all runs.
fn tail_path(path: &Path, args: &args::Send, flag: &str, status: Status) -> Result<PathBuf> {
    let follows = args.follow;
    let cannot = || format!("{} cannot be read", path.display());
    let metadata = match path.metadata() {
        Err(error) if follows && error.kind() == ErrorKind::NotFound => None,
        metadata => Some(metadata.with_context(cannot)?),
    };
    let is_missing = metadata.is_none();
    if metadata.is_some_and(|metadata| !metadata.is_file()) {
        bail!("{flag} needs a regular file: {} cannot be read from its beginning again", path.display());
    }
    if !follows {
        return path.canonicalize().with_context(cannot);
    }
    // A link stays a link: it may point to another file after a rotation.
    let known_as = in_resolved_dir(path)?;
    if is_missing {
        let (file, channel) = (path.display(), &args.target);
        status.tell(format_args!(
            "{file} does not exist yet: waiting for it, to send it to the channel {channel}"
        ));
    }
    Ok(known_as)
}

/// The path of a file without links in its directory.
fn in_resolved_dir(path: &Path) -> Result<PathBuf> {
    let name = path.file_name().with_context(|| format!("{} cannot be read", path.display()))?;
    let dir = path.parent().unwrap_or(Path::new("/"));
    let dir = resolved(dir).with_context(|| format!("the directory {} cannot be read", dir.display()))?;
    Ok(dir.join(name))
}

/// The path of a directory without links, as far as it exists.
pub(super) fn resolved(dir: &Path) -> io::Result<PathBuf> {
    let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
    match (dir.canonicalize(), dir.parent(), dir.file_name()) {
        (Err(error), Some(parent), Some(name)) if error.kind() == ErrorKind::NotFound => {
            resolved(parent).map(|parent| parent.join(name))
        }
        (dir, ..) => dir,
    }
}

fn give(out: &Out, sender: usize, step: Step) -> Result<()> {
    send(out, Message::Step(sender, step))
}

fn send(out: &Out, message: Message) -> Result<()> {
    out.blocking_send(Ok(message)).map_err(|_| anyhow!("the input is not needed any more"))
}

/// Reads the files as they grow, for ever.
fn follow_all(tails: Vec<(usize, Tail)>, orders: &thread_channel::Receiver<Order>, out: &Out) -> Result<()> {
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
        let mut open = None;
        loop {
            match tail.read(&mut |step| give(out, sender, step))? {
                Reached::End => break,
                // A busy log always has an open record. The one that was the last at first is sent, and the next run goes on.
                Reached::OpenRecord if open.is_some() && open != tail.reached() => break,
                Reached::OpenRecord => open = tail.reached(),
                Reached::Rotation => {}
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        tail.finish(&mut |step| give(out, sender, step))?;
        if let Some(path) = tail.rest() {
            status.warn(format_args!(
                "the last line of {} has no end yet and was not sent: end it with a newline, or with --delimiter if given, and the next run sends it. \
                 If the file is complete, add --complete (--seal does so too, and closes the channel for good)",
                path.display()
            ));
        }
    }
    Ok(())
}

/// Leaves out the given files that are named like rotations of a followed log, with a warning: they may be files of their own. A log that
/// `was_followed` has got its usual rotations since.
fn without_rotated(log: &Log, was_followed: bool, status: Status) -> Log {
    let rotated =
        log.rotated.iter().filter(|file| !was_followed || !log.has_usual_name(file)).cloned().collect();
    if let Some(warning) = (Log { path: log.path.clone(), rotated }).not_followed() {
        status.warn(warning);
    }
    Log::alone(log.path.clone())
}

/// How the input is split into records.
pub(super) fn split(args: &args::Send) -> Split {
    match &args.multiline {
        Some(first) => Split::Before(Regex::clone(first).into()),
        None if args.whole => Split::Whole,
        None => Split::At(args.cutting.bytes()),
    }
}

/// How records are built from the input.
pub(super) fn record_builder(args: &args::Send) -> RecordBuilder {
    let format = match (&args.key_delimiter, &args.key_field) {
        (Some(delimiter), _) => LineFormat::Keyed(delimiter.0.clone()),
        (None, Some(path)) => LineFormat::KeyField(path.0.clone()),
        (None, None) if args.json => LineFormat::Json,
        (None, None) => LineFormat::Payload,
    };
    let defaults = RecordDefaults {
        key: args.key.clone(),
        headers: args.headers.clone(),
        event_time: args.event_time.clone(),
        content_type: args.content_type.clone().map(String::from),
    };
    RecordBuilder::new(format, split(args).is_lines(), defaults)
}
