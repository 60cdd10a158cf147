//! The input of `send`, and the thread that reads it.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail};
use netchan::Target;
use regex::bytes::Regex;
use tokio::sync::mpsc;

use super::continuing::{Begin, Continuing, check_count};
use super::sender::{Channel, ChannelSender, producer};
use crate::args;
use crate::input::Step;
use crate::input::files::{self, Reading, Source};
use crate::input::follow::{
    self, Beginning, History, Known, Log, POLL_INTERVAL, Pauses, Place, Reached, SavedPlace, Tail,
};
use crate::input::records::{LineFormat, RecordBuilder, RecordDefaults};
use crate::input::split::{Split, on_a_thread};
use crate::terminal::progress::{Progress, Unit};
use crate::terminal::status::Status;

/// Steps that the reading thread may be ahead of the sender.
const READ_AHEAD: usize = 8;

/// What the reading thread gives the sender, in order: a step, and the number of its sender.
pub(super) type Steps = mpsc::Receiver<Result<(usize, Step)>>;

/// Where the records come from.
#[derive(Debug)]
pub(super) enum Input {
    /// Read from beginning to end.
    Once(Vec<Source>),
    /// Files that are sent over several runs.
    Tails(Vec<TailInput>),
}

/// A file that is sent over several runs.
#[derive(Debug)]
pub(super) struct TailInput {
    pub(super) log: Log,
    /// The link by which `--resume` was given the file, if the file has the link's name with a date.
    pub(super) link: Option<PathBuf>,
    beginning: Beginning,
    saved: Option<SavedPlace>,
    /// The place that the last run, or this one, has saved on this machine.
    pub(super) place: Option<Place>,
    /// The last run was killed before it reached the channel: where it began.
    unreached: Option<String>,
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
        let Some(data_dir) = args.home.data_dir().ok().filter(|_| saves) else { return Ok(tail) };
        let channel = format!("{target} {}", args.via.as_deref().unwrap_or_default());
        let saved = SavedPlace::new(&data_dir, &channel, producer(args, target, &tail.log.path, 0));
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
                    data_dir.display()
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
        let files = inputs(args, status)?;
        if !args.resume && !args.follow {
            return files::sources(&files).map(Input::Once);
        }
        let flag = if args.follow { "--follow" } else { "--resume" };
        let (mut paths, mut named, mut links) = (Vec::new(), Vec::new(), BTreeMap::new());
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
        let given = paths.clone();
        paths.retain(|path| args.whole || !follow::is_compressed_twin(path, &given));
        let logs = Log::group(paths, &named);
        let paths: Vec<PathBuf> = logs.iter().map(|log| log.path.clone()).collect();
        check_count(paths.len(), args)?;
        if args.source.is_some() {
            for (at, path) in paths.iter().enumerate() {
                let same = paths[..at].iter().find(|other| other.file_name() == path.file_name());
                if let Some(other) = same {
                    bail!(
                        "{} and {} have the same file name, and --source knows a file by that: send them by two commands, each with \
                         another --source",
                        other.display(),
                        path.display()
                    );
                }
            }
        }
        let tails = logs.into_iter().map(|log| {
            let log = if args.follow { without_rotated(log, status) } else { log };
            Ok(TailInput {
                link: links.remove(&log.path),
                ..TailInput::new(log, &paths, args, target, status)?
            })
        });
        let tails: Vec<TailInput> = tails.collect::<Result<_>>()?;
        if args.follow {
            History::watch(tails.iter().map(|tail| (tail.log.path.clone(), tail.beginning.history.clone())))?;
        }
        Ok(Input::Tails(tails))
    }

    /// Opens the channel: once, or once for each file that is sent over several runs.
    ///
    /// # Errors
    /// It could not be opened.
    pub(super) async fn open_senders(&self, channel: Channel<'_>) -> Result<Vec<ChannelSender>> {
        let Input::Tails(tails) = self else {
            return Ok(vec![channel.open(None).await?]);
        };
        let mut senders = Vec::new();
        for TailInput { log, .. } in tails {
            senders.push(channel.open(Some((&log.path, 0))).await?);
        }
        Ok(senders)
    }

    /// The files that are sent over several runs.
    pub(super) fn tails(&self) -> &[TailInput] {
        match self {
            Input::Once(_) => &[],
            Input::Tails(tails) => tails,
        }
    }

    /// A progress bar over the files, if a person watches and their length is known.
    pub(super) fn progress(&self, args: &args::Send, status: Status) -> Progress {
        let total: Option<u64> = match self {
            _ if !status.is_watched() || args.follow => None,
            Input::Once(sources) => sources.iter().map(Source::len).sum(),
            Input::Tails(tails) => {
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
    pub(super) async fn read(
        self,
        senders: &mut Vec<ChannelSender>,
        channel: Channel<'_>,
        builder: &RecordBuilder,
        status: Status,
    ) -> Result<(Vec<Begin>, Steps)> {
        let args = channel.args;
        let (split, limit, needs_utf8) = (split(args), builder.max_input_len(), builder.needs_utf8());
        let skips = args.skip_invalid.is_some();
        let inputs = match self {
            Input::Once(sources) => {
                let reading = Reading { split, limit, needs_utf8, skips, status };
                let steps = on_a_thread(READ_AHEAD, move |out| {
                    let read = files::read(sources, &reading, &mut |step| give(&out, 0, step));
                    // Nobody is left to tell if the sender has gone.
                    if let Err(error) = read {
                        let _ = out.blocking_send(Err(error));
                    }
                })?;
                return Ok((vec![Begin::default()], steps));
            }
            Input::Tails(inputs) => inputs,
        };
        let (follows, seals) = (args.follow, args.seal);
        let pauses = Pauses::default();
        let files = inputs.iter().map(|input| input.log.path.clone()).collect();
        let options = follow::Options {
            split,
            limit,
            follows,
            is_complete: seals,
            seals,
            needs_utf8,
            skips,
            files,
            status,
            pauses,
        };
        let mut continuing = Continuing { channel, options, has_times: builder.line_times().is_some() };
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
            if let Some(note) = unreached.filter(|_| known.sequence == 0 && known.note.is_empty()) {
                known = Known { sequence: 0, note, is_local: true };
            }
            let (tail, begin) = continuing.open(path.clone(), beginning, known).await?;
            begins[at] = Begin { log: link.or(Some(path)), saved, ..begin };
            tails.push((at, tail));
        }
        continuing.mention_new(&senders[0], &new).await;
        let steps = on_a_thread(READ_AHEAD, move |out| {
            let reported = lost.into_iter().try_for_each(|text| give(&out, 0, Step::Lost(text)));
            let read = reported
                .and_then(|()| if follows { follow_all(tails, &out) } else { read_all(tails, &out, status) });
            if let Err(error) = read {
                let _ = out.blocking_send(Err(error));
            }
        })?;
        Ok((begins, steps))
    }
}

/// The files that the command line names, without those that this command writes.
fn inputs(args: &args::Send, status: Status) -> Result<Vec<PathBuf>> {
    let invalid = args.skip_invalid.iter().flatten().map(|path| (&**path, "the invalid lines"));
    let written: Vec<_> = invalid.chain(args.acks.then(files::stdout)).collect();
    files::inputs(&args.files, &written, status)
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
        let is_glob = path.as_os_str().as_encoded_bytes().contains(&b'*');
        let hint = if is_glob { ". Only a shell expands *: give the files, or their directory" } else { "" };
        status.tell(format_args!(
            "{file} does not exist yet: waiting for it, to send it to the channel {channel}{hint}"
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
fn resolved(dir: &Path) -> io::Result<PathBuf> {
    let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
    match (dir.canonicalize(), dir.parent(), dir.file_name()) {
        (Err(error), Some(parent), Some(name)) if error.kind() == ErrorKind::NotFound => {
            resolved(parent).map(|parent| parent.join(name))
        }
        (dir, ..) => dir,
    }
}

fn give(out: &mpsc::Sender<Result<(usize, Step)>>, sender: usize, step: Step) -> Result<()> {
    out.blocking_send(Ok((sender, step))).map_err(|_| anyhow!("the input is not needed any more"))
}

/// Reads the files as they grow, for ever.
fn follow_all(mut tails: Vec<(usize, Tail)>, out: &mpsc::Sender<Result<(usize, Step)>>) -> Result<()> {
    loop {
        for (sender, tail) in &mut tails {
            tail.read(&mut |step| give(out, *sender, step))?;
        }
        if out.is_closed() {
            return Ok(());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Reads one file after the other to its end.
fn read_all(
    tails: Vec<(usize, Tail)>,
    out: &mpsc::Sender<Result<(usize, Step)>>,
    status: Status,
) -> Result<()> {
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
                 --seal sends it as it is, but seals the channel for good, which then takes no more records",
                path.display()
            ));
        }
    }
    Ok(())
}

/// Leaves out the given files that are named like rotations of a followed log, with a warning: they may be files of their own.
fn without_rotated(log: Log, status: Status) -> Log {
    if let Some(files) = log.rotated_in_words() {
        status.warn(format_args!(
            "{files} not followed: such names count as rotations of {}. To begin with older files, make the first run with --resume. Follow files \
             of their own with another command",
            log.path.display()
        ));
    }
    Log::alone(log.path)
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
