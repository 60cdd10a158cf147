//! `--follow` of directories and patterns: opens the logs that appear there, and closes those that are gone.
//!
//! A thread reads the directories, so that a log's first place is saved also while the channel is out of reach. [`Opener`] then asks the
//! channel about the log, and gives it to the thread that reads all logs.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc as thread_channel;

use anyhow::{Result, anyhow, ensure};
use netchan::Target;
use tokio::sync::{mpsc, oneshot};

use super::continuing::{Continuing, MAX_TAILS, check_source};
use super::logs::{Given, TailInput, group, resolved, saved_place, written};
use super::message::{Message, Out};
use crate::args;
use crate::input::content::FileId;
use crate::input::files;
use crate::input::follow::{Change, Directories, Directory, Log, SCAN_INTERVAL, Tail, Watcher};
use crate::input::split::on_a_thread;
use crate::terminal::status::Status;

/// What the scanning thread has found.
#[derive(Debug)]
pub(super) enum Found {
    /// A new log, and all that are followed.
    New(Box<TailInput>, Vec<PathBuf>),
    Gone(PathBuf),
}

pub(super) type Changes = mpsc::Receiver<Result<Found>>;

/// What the reading thread is to do with the file of a sender.
pub(super) enum Order {
    Read(usize, Box<Tail>),
    /// Reads it to its end. The last value is dropped when its records are durable.
    Close(usize, oneshot::Sender<()>),
}

/// The directory or the pattern that a FILE of `--follow` stands for, if it is no file.
///
/// # Errors
/// It cannot be followed.
fn directory(file: &Path) -> Result<Option<Directory>> {
    if file.is_dir() {
        return Ok(Some(Directory { path: resolved(file)?, pattern: PathBuf::new() }));
    }
    let star = file.iter().position(|name| name.as_bytes().contains(&b'*'));
    let Some(star) = star.filter(|_| !file.exists()) else { return Ok(None) };
    let pattern: PathBuf = file.iter().skip(star).collect();
    ensure!(
        pattern.iter().all(|name| name != "**" && name != ".."),
        "{} has ** or .. in its pattern: * stands for one name, so give a pattern for each depth",
        file.display()
    );
    Ok(Some(Directory { path: resolved(&file.iter().take(star).collect::<PathBuf>())?, pattern }))
}

/// The logs of `--follow` that there are now, and what will change if it is given directories or patterns.
///
/// # Errors
/// A file or directory cannot be read, or not from its beginning.
pub(super) fn followed(
    args: &args::Send,
    target: &Target,
    status: Status,
) -> Result<(Vec<TailInput>, Option<Changes>)> {
    let (mut all, mut files) = (Vec::new(), Vec::new());
    for file in &args.files {
        match directory(file)? {
            Some(directory) => all.push(directory),
            None => files.push(file.clone()),
        }
    }
    all.iter().filter_map(Directory::mention_subdirectories).for_each(|warning| status.warn(warning));
    let Given { mut paths, mut named, .. } = Given::new(&files, args, status)?;
    let mut directories = Directories::new(all.clone(), named.clone(), MAX_TAILS, status);
    let (listed, matched) = directories.list()?;
    if listed.is_empty() && paths.is_empty() {
        status.tell(format_args!(
            "there are no files yet: waiting for them, to send them to the channel {target}"
        ));
    }
    let written = files::ids(&written(args));
    let is_written = |file: &Path| file.metadata().is_ok_and(|file| written.contains(&FileId::of(&file)));
    let found = || listed.iter().map(PathBuf::as_path).filter(|file| !is_written(file));
    let was_followed =
        |log: &Log| saved_place(&log.path, args, target).is_some_and(|saved| saved.load().is_some());
    // Between a rotation and the next line there may be no log.
    let missing = Log::missing(found()).into_iter().filter(was_followed).map(|log| log.path);
    for path in missing.chain(found().map(Path::to_owned)) {
        if !paths.contains(&path) {
            paths.push(path);
        }
    }
    named.extend(matched);
    let (logs, paths) = group(paths, &named, args)?;
    let mark = |dir: &&Directory| {
        saved_place(&dir.path.join(&dir.pattern), args, target).is_some_and(|saved| saved.mark())
    };
    let followed_before: Vec<&Directory> = all.iter().filter(mark).collect();
    let watcher = Watcher::start()?;
    let mut tails = Vec::new();
    for log in logs {
        let (was_followed, is_listed) = (was_followed(&log), listed.contains(&log.path));
        let log = if is_listed && !was_followed { log.with_all_rotated(&paths) } else { log };
        // It has appeared since the first run of its directory, and so have all its lines.
        let is_new = is_listed && !was_followed && followed_before.iter().any(|dir| dir.has(&log.path));
        let log = if is_new { log } else { without_rotated(&log, was_followed, status) };
        let tail = TailInput::new(log, &paths, args, target, status)?;
        watcher.add(&tail.log.path, &tail.beginning.history);
        tails.push(tail);
    }
    directories.begin(&paths, listed, written);
    let changes = (!all.is_empty()).then(|| scan(directories, watcher, args, target, status));
    Ok((tails, changes.transpose()?))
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

/// Starts the thread that reads the directories.
fn scan(
    mut directories: Directories,
    watcher: Watcher,
    args: &args::Send,
    target: &Target,
    status: Status,
) -> Result<Changes> {
    let (args, target) = (args::Send { from_start: false, ..args.clone() }, target.clone());
    let mut scan = move |out: &mpsc::Sender<Result<Found>>| -> Result<()> {
        while !out.is_closed() {
            std::thread::sleep(SCAN_INTERVAL);
            for change in directories.scan()? {
                let found = match change {
                    Change::Gone(log) => Found::Gone(log),
                    Change::New(log) => {
                        let logs = directories.logs();
                        let input = TailInput::new(log, &logs, &args, &target, status)?;
                        watcher.add(&input.log.path, &input.beginning.history);
                        Found::New(Box::new(input), logs)
                    }
                };
                let _ = out.blocking_send(Ok(found));
            }
        }
        Ok(())
    };
    Ok(on_a_thread(2 * MAX_TAILS, move |out| {
        if let Err(error) = scan(&out) {
            let _ = out.blocking_send(Err(error));
        }
    })?)
}

/// Opens a sender for each new log.
pub(super) struct Opener<'a> {
    pub(super) found: Changes,
    pub(super) continuing: Continuing<'a>,
    /// The number of each log's sender, and that of the next one.
    pub(super) numbers: BTreeMap<PathBuf, usize>,
    pub(super) next: usize,
    pub(super) out: Out,
    pub(super) orders: thread_channel::Sender<Order>,
}

impl Opener<'_> {
    /// Runs until a log cannot be opened.
    pub(super) async fn run(opener: Option<Self>) -> Result<Infallible> {
        let Some(mut opener) = opener else { return pending().await };
        while let Some(found) = opener.found.recv().await {
            match found? {
                Found::New(input, logs) => opener.open(*input, logs).await?,
                Found::Gone(log) => {
                    let Some(at) = opener.numbers.remove(&log) else { continue };
                    let (done, closed) = oneshot::channel();
                    let _ = opener.orders.send(Order::Close(at, done));
                    // If the log comes back, its new sender takes the producer from this one.
                    let _ = closed.await;
                }
            }
        }
        Err(anyhow!("the directories are not watched any more"))
    }

    async fn open(&mut self, input: TailInput, logs: Vec<PathBuf>) -> Result<()> {
        let Opener { continuing, next, .. } = self;
        let TailInput { log, beginning, saved, unreached, .. } = input;
        check_source(&logs, continuing.channel.args)?;
        (continuing.options.files, continuing.from_start) = (logs.into(), false);
        let mut sender = continuing.sender(&log.path, 0).await?;
        let mut known = continuing.known(&mut sender, &log.path).await?;
        if known.note.is_empty()
            && let Some(before) = continuing.before_gzip(&log.path).await?
        {
            (sender, known) = before;
        }
        let (tail, mut begin) =
            continuing.open(log.path.clone(), beginning, known.or_local(unreached)).await?;
        continuing.options.status.say(format_args!("following {}", log.path.display()));
        (begin.log, begin.saved) = (Some(log.path.clone()), saved);
        // If one of the two has ended, sending returns its error.
        let _ = self.out.send(Ok(Message::Open(*next, Box::new((sender, begin))))).await;
        let _ = self.orders.send(Order::Read(*next, Box::new(tail)));
        self.numbers.insert(log.path, *next);
        *next += 1;
        Ok(())
    }
}
