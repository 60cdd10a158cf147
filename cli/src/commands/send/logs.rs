//! The logs of `--resume` and `--follow`: which files the command line means, and how they are when the command begins.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, bail, ensure};
use netchan::Target;
use netchan_formats::Split;
use netchan_formats::csv::Table;
use regex::bytes::Regex;

use super::sender::producer;
use crate::args;
use crate::input::files;
use crate::input::follow::{self, Backlog, Beginning, Log, Place, SavedPlace, SentLog};
use crate::terminal::status::Status;

/// Files that are sent over several runs at a time. Each has a connection and is looked at ten times a second.
pub(super) const MAX_TAILS: usize = 256;

/// Fails if `count` files are too many to send over several runs.
pub(super) fn check_count(count: usize, args: &args::Send) -> Result<()> {
    let flag = if args.follow { "--follow" } else { "--resume" };
    ensure!(
        count <= MAX_TAILS,
        "{flag} takes at most {MAX_TAILS} files, and these are {count}: give fewer, or move those that were sent elsewhere"
    );
    Ok(())
}

/// A file that is sent over several runs.
#[derive(Debug)]
pub(super) struct TailInput {
    pub(super) log: Log,
    /// The path from which its producer is derived. It is another one if the log was renamed.
    pub(super) known_as: PathBuf,
    /// The link by which `--resume` was given the file, if the file has the link's name with a date.
    pub(super) link: Option<PathBuf>,
    pub(super) beginning: Beginning,
    pub(super) saved: Option<SavedPlace>,
    /// The place that the last run, or this one, has saved on this machine.
    pub(super) place: Option<Place>,
    /// The last run was killed before it reached the channel: where it began.
    pub(super) unreached: Option<String>,
    /// Its length at the last run, if it has grown since, and has other content before that.
    pub(super) edited_within: Option<u64>,
    /// Files named like its rotations, which a first run does not begin with.
    pub(super) skipped: Option<(Log, Backlog)>,
}

impl TailInput {
    /// Looks at a log as it is now. Its place is saved here before anything is waited for, since it may be rotated before the channel is reached.
    pub(super) fn new(
        log: Log,
        known_as: PathBuf,
        others: &[PathBuf],
        args: &args::Send,
        target: &Target,
        status: Status,
    ) -> Result<TailInput> {
        let what = || format!("the directory of {} cannot be read", log.path.display());
        let beginning = Beginning::look(&log, others).with_context(what)?;
        let mut tail = TailInput {
            log,
            known_as,
            link: None,
            beginning,
            saved: None,
            place: None,
            unreached: None,
            edited_within: None,
            skipped: None,
        };
        // A run that is given the rotated files finds them without that.
        let is_remote = args.is_remote(target);
        let saves = args.follow || is_remote && tail.log.rotated.is_empty();
        let Some(saved) = saved_place(&tail.known_as, args, target).filter(|_| saves) else {
            return Ok(tail);
        };
        if let Some(last) = saved.load().filter(|_| !args.from_start) {
            tail.unreached = (last.sequence == 0).then_some(last.note);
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
        if let Some(command) = command_place(args, target).filter(|_| args.follow) {
            match saved.follower().filter(|pid| *pid != std::process::id()) {
                Some(pid) => status.warn(format_args!(
                    "process {pid} follows {} for {target} already{}",
                    tail.log.path.display(),
                    match args.from_start {
                        true =>
                            ", and will end with an error at the file's next line: restart it after this run",
                        false => ". No line is repeated, but one of the two may end with an error",
                    }
                )),
                None => saved.set_follower(&command),
            }
        }
        tail.saved = Some(saved);
        Ok(tail)
    }

    /// The same with rotated files that a first run leaves out.
    pub(super) fn skipping(self, rotated: Vec<PathBuf>) -> TailInput {
        let log = Log { path: self.log.path.clone(), rotated };
        let backlog = Backlog::look(&log);
        TailInput { skipped: Some((log, backlog)), ..self }
    }
}

/// Says so if a log is given before one of its rotated files, as a shell's `app.log*` does it.
pub(super) fn mention_order(files: &[PathBuf], status: Status) {
    let files = &files[..files.len().min(MAX_TAILS)];
    let is_late =
        |(at, file): &(usize, &PathBuf)| Log::of_rotated(file).is_some_and(|log| files[..*at].contains(&log));
    if let Some((_, file)) = files.iter().enumerate().find(is_late) {
        status.tell(format_args!(
            "the files are sent in the given order, so {} comes after its log: --resume sends the oldest first",
            file.display()
        ));
    }
}

/// The path by which the channel knows `log`, if a run with `--resume`, or one that follows its directory, has sent it.
pub(super) fn registered_as(log: &Path, args: &args::Send, target: &Target) -> Option<PathBuf> {
    follow::registered_as(log, &registry(log.parent()?, args, target)?)
}

/// Where the files of a directory are remembered, as if it were followed.
pub(super) fn registry(dir: &Path, args: &args::Send, target: &Target) -> Option<SavedPlace> {
    saved_place(&dir.join(""), args, target)
}

/// The logs among `paths` with their rotated files, and their paths alone. `named` are as for [`Log::group`].
///
/// # Errors
/// One command cannot send them all.
pub(super) fn group(
    mut paths: Vec<PathBuf>,
    named: &[PathBuf],
    args: &args::Send,
) -> Result<(Vec<Log>, Vec<PathBuf>)> {
    let given = paths.clone();
    paths.retain(|path| args.whole || !follow::is_compressed_twin(path, &given));
    let logs = Log::group(paths, named);
    let paths: Vec<PathBuf> = logs.iter().map(|log| log.path.clone()).collect();
    check_count(paths.len(), args)?;
    check_source(&paths, args)?;
    Ok((logs, paths))
}

/// Fails if `--source` cannot tell two of the logs apart.
fn check_source(logs: &[PathBuf], args: &args::Send) -> Result<()> {
    for (at, path) in logs.iter().enumerate().filter(|_| args.source.is_some()) {
        if let Some(other) = logs[..at].iter().find(|other| other.file_name() == path.file_name()) {
            bail!(
                "{} and {} have the same file name, and --source knows a file by that: send them by two commands, each with \
                 another --source",
                other.display(),
                path.display()
            );
        }
    }
    Ok(())
}

/// The files of `--resume` or `--follow` that the command line names, by the paths that they have in all runs.
pub(super) struct Given {
    pub(super) paths: Vec<PathBuf>,
    /// Those that are not from a directory.
    pub(super) named: Vec<PathBuf>,
    /// See [`TailInput::link`].
    pub(super) links: BTreeMap<PathBuf, PathBuf>,
}

impl Given {
    pub(super) fn new(files: &[PathBuf], args: &args::Send, status: Status) -> Result<Given> {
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
pub(super) fn written(args: &args::Send) -> Vec<(PathBuf, &'static str)> {
    super::invalid::files(args).into_iter().chain(args.acks.then(files::stdout)).collect()
}

/// Where the place of a log is saved on this machine, if that has a data directory.
pub(super) fn saved_place(log: &Path, args: &args::Send, target: &Target) -> Option<SavedPlace> {
    let channel = format!("{target} {}", args.via.as_deref().unwrap_or_default());
    Some(SavedPlace::new(&args.home.data_dir().ok()?, &channel, producer(args, target, log, 0)))
}

/// Returns whether a list was made under this address of the channel.
pub(super) fn is_of_target(list: &SentLog, args: &args::Send, target: &Target) -> bool {
    saved_place(&list.path, args, target).is_some_and(|own| own.is_beside(&list.saved()))
}

/// A place that stands for the command: for its channel, its `--source` and all its FILEs.
pub(super) fn command_place(args: &args::Send, target: &Target) -> Option<SavedPlace> {
    command_place_for(&args.files, args, target)
}

/// The same for the command with other FILEs.
pub(super) fn command_place_for(files: &[PathBuf], args: &args::Send, target: &Target) -> Option<SavedPlace> {
    let files: BTreeSet<_> = files.iter().filter_map(|file| std::path::absolute(file).ok()).collect();
    let command = format!("{target} {:?} {files:?}", args.via);
    Some(SavedPlace::new(&args.home.data_dir().ok()?, &command, producer(args, target, files.first()?, 0)))
}

/// The path by which a file is known in all runs.
fn tail_path(path: &Path, args: &args::Send, flag: &str, status: Status) -> Result<PathBuf> {
    let follows = args.follow;
    let cannot = || files::cannot_read(path);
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

/// How the input is split into records.
pub(super) fn split(args: &args::Send) -> Split {
    match &args.multiline {
        Some(first) => Split::Before(Regex::clone(first).into()),
        None if args.csv => Split::Rows(table(args).ok().flatten().unwrap_or_default().row_ends()),
        None if args.whole => Split::Whole,
        None => Split::At(args.cutting.bytes()),
    }
}

/// How rows become records, with `--csv`.
///
/// # Errors
/// `--columns` is no header.
pub(super) fn table(args: &args::Send) -> Result<Option<Table>> {
    let key = args.key_field.as_ref().filter(|_| args.key.is_none()).map(|path| path.0.join("."));
    let table = args.csv.then(|| Table::new(args.columns.as_deref(), key.as_deref()));
    table.transpose().map_err(|why| anyhow!("--columns: {why}"))
}
