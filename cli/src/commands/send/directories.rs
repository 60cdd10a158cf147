//! `--follow` of directories and patterns: opens the logs that appear there, and closes those that are gone.
//!
//! A thread reads the directories, so that a log's first place is saved also while the channel is out of reach. [`Opener`] then asks the
//! channel about the log, and gives it to the thread that reads all logs.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc as thread_channel};

use anyhow::{Result, anyhow, ensure};
use netchan::Target;
use tokio::sync::{mpsc, oneshot};

use super::continuing::{Continuing, MAX_TAILS};
use super::logs::{Given, TailInput, group, resolved, saved_place, written};
use super::message::{Message, Out};
use crate::args;
use crate::input::files;
use crate::input::follow::{Change, Directories, Directory, Log, Rules, SCAN_INTERVAL, Tail, Watcher};
use crate::input::split::on_a_thread;
use crate::terminal::status::Status;

/// What the scanning thread has found.
#[derive(Debug)]
pub(super) enum Found {
    /// A new log, and all that are followed.
    New(Box<TailInput>, Arc<[PathBuf]>),
    Gone(PathBuf),
}

pub(super) type Changes = mpsc::Receiver<Result<Found>>;

/// What the reading thread is to do with the file of a sender.
pub(super) enum Order {
    /// Reads it from now on. The paths are those of all logs.
    Read(usize, Box<Tail>, Arc<[PathBuf]>),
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
    let Given { paths, named, .. } = Given::new(&files, args, status)?;
    let (logs, named) = group(paths, &named, args)?;
    logs.iter()
        .filter_map(|log| log.mention_likely_rotation(&named))
        .for_each(|warning| status.warn(warning));
    let rules = Rules {
        named,
        written: files::ids(&written(args)),
        max_logs: MAX_TAILS,
        is_by_name: args.source.is_some(),
    };
    let with_registry =
        |dir: &Directory| (dir.clone(), saved_place(&dir.path.join(&dir.pattern), args, target));
    let directories = Directories::new(all.iter().map(with_registry).collect(), rules, status);
    let mut scanner = Scanner {
        directories,
        watcher: Watcher::start()?,
        args: args.clone(),
        target: target.clone(),
        status,
    };
    let found = scanner.scan()?;
    let (mut tails, others) = (Vec::new(), scanner.directories.logs());
    for log in logs {
        let was_followed = saved_place(&log.path, args, target).is_some_and(|saved| saved.load().is_some());
        let known_as = log.path.clone();
        tails.push(scanner.look(without_rotated(&log, was_followed, status), known_as, &others)?);
    }
    tails.extend(found.into_iter().filter_map(|found| match found {
        Found::New(input, _) => Some(*input),
        Found::Gone(_) => None,
    }));
    if tails.is_empty() {
        status.tell(format_args!(
            "there are no files yet: waiting for them, to send them to the channel {target}"
        ));
    }
    scanner.args.from_start = false;
    let changes = (!all.is_empty()).then(|| on_a_thread(2 * MAX_TAILS, move |out| scanner.run(&out)));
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

/// Reads the directories, and looks at their new logs. Blocks.
struct Scanner {
    directories: Directories,
    watcher: Watcher,
    args: args::Send,
    target: Target,
    status: Status,
}

impl Scanner {
    fn run(mut self, out: &mpsc::Sender<Result<Found>>) {
        while !out.is_closed() {
            std::thread::sleep(SCAN_INTERVAL);
            match self.scan() {
                Ok(found) => found.into_iter().for_each(|found| drop(out.blocking_send(Ok(found)))),
                Err(error) => return drop(out.blocking_send(Err(error))),
            }
        }
    }

    fn scan(&mut self) -> Result<Vec<Found>> {
        let changes = self.directories.scan()?;
        let logs: Arc<[PathBuf]> = self.directories.logs().into();
        let look = |change| match change {
            Change::Gone(log) => Ok(Found::Gone(log)),
            Change::New(log, known_as) => {
                Ok(Found::New(Box::new(self.look(log, known_as, &logs)?), Arc::clone(&logs)))
            }
        };
        let found = changes.into_iter().map(look).collect::<Result<_>>()?;
        self.directories.save();
        Ok(found)
    }

    fn look(&self, log: Log, known_as: PathBuf, others: &[PathBuf]) -> Result<TailInput> {
        let input = TailInput::new(log, known_as, others, &self.args, &self.target, self.status)?;
        self.watcher.add(&input.log.path, &input.beginning.history);
        Ok(input)
    }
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

    async fn open(&mut self, input: TailInput, logs: Arc<[PathBuf]>) -> Result<()> {
        let Opener { continuing, next, .. } = self;
        let TailInput { log, known_as, beginning, saved, unreached, .. } = input;
        (continuing.options.files, continuing.from_start) = (Arc::clone(&logs), false);
        let mut sender = continuing.sender(&known_as, 0).await?;
        let mut known = continuing.known(&mut sender, &known_as).await?;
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
        let _ = self.orders.send(Order::Read(*next, Box::new(tail), logs));
        self.numbers.insert(log.path, *next);
        *next += 1;
        Ok(())
    }
}
