//! `--follow` of directories and patterns: opens the logs that appear there, and closes those that are gone.
//!
//! A thread reads the directories, so that a log's first place is saved also while the channel is out of reach. [`Opener`] then asks the
//! channel about the log, and gives it to the thread that reads all logs.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::future::pending;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc as thread_channel};

use anyhow::{Result, anyhow, ensure};
use netchan::Target;
use tokio::sync::{mpsc, oneshot, watch};

use super::continuing::Continuing;
use super::links::Links;
use super::logs::{
    Given, MAX_TAILS, TailInput, command_place, group, registered_as, resolved, saved_place, written,
};
use super::message::{Message, Out};
use crate::args;
use crate::connect::holder;
use crate::input::content::Content;
use crate::input::follow::{
    Change, Directories, Directory, Log, Missing, Rules, SCAN_INTERVAL, SavedPlace, Tail, Versions, Watcher,
    has_table_name, modified,
};
use crate::input::on_a_thread;
use crate::terminal::status::Status;

/// Nanoseconds within which files may have been copied together, in any order.
const SAME_TIME: i64 = 2_000_000_000;

/// A result of the scanning thread.
#[derive(Debug)]
pub(super) enum Found {
    New(Box<TailInput>),
    Gone(PathBuf),
    Missing(Missing),
    Unreadable(PathBuf, String),
}

/// The paths of all logs that are followed, or will be.
pub(super) type Paths = watch::Receiver<Arc<[PathBuf]>>;

/// The logs that have appeared, and for which the channel has not answered yet.
#[derive(Clone, Debug, Default)]
pub(super) struct Unopened {
    paths: Arc<Mutex<BTreeSet<PathBuf>>>,
    /// The copies of exports, also of those from the start.
    versions: Arc<Mutex<BTreeMap<PathBuf, Versions>>>,
}

impl Unopened {
    pub(super) fn paths(&self) -> MutexGuard<'_, BTreeSet<PathBuf>> {
        self.paths.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn add_versions(&self, input: &TailInput) {
        let mut all = self.versions.lock().unwrap_or_else(PoisonError::into_inner);
        all.insert(input.log.path.clone(), input.beginning.versions.clone());
        all.retain(|_, versions| versions.is_open());
    }

    /// The exports of which only this command has earlier versions.
    pub(super) fn replaced(&self) -> Vec<PathBuf> {
        let all = self.versions.lock().unwrap_or_else(PoisonError::into_inner);
        all.iter().filter(|(_, versions)| versions.has_earlier()).map(|(log, _)| log.clone()).collect()
    }
}

/// The logs that appear and disappear in followed directories.
#[derive(Debug)]
pub(super) struct Changes {
    pub(super) found: mpsc::Receiver<Result<Found>>,
    pub(super) paths: Paths,
    pub(super) unopened: Unopened,
}

/// What the reading thread is to do with the file of a sender.
pub(super) enum Order {
    Read(usize, Box<Tail>),
    /// Reads it to its end. The last value is dropped when its records are durable.
    Close(usize, oneshot::Sender<()>),
}

/// The directory or the pattern that a FILE of `--follow` stands for, if it is no file, with the links in its path.
///
/// # Errors
/// It cannot be followed.
fn directory(file: &Path) -> Result<Option<Directory>> {
    if file.is_dir() {
        return Ok(Some(Directory { path: file.to_owned(), pattern: PathBuf::new() }));
    }
    let star = file.iter().position(|name| name.as_bytes().contains(&b'*'));
    let Some(star) = star.filter(|_| !file.exists()) else { return Ok(None) };
    let pattern: PathBuf = file.iter().skip(star).collect();
    ensure!(
        pattern.iter().all(|name| name != "**" && name != ".."),
        "{} has ** or .. in its pattern: * stands for one name, so give a pattern for each depth",
        file.display()
    );
    let mut dir: PathBuf = file.iter().take(star).collect();
    // The quotes of a pattern keep the shell from doing this.
    if let (Ok(below), Some(home)) = (dir.strip_prefix("~"), std::env::home_dir()) {
        dir = home.join(below);
    }
    Ok(Some(Directory { path: dir, pattern }))
}

/// The logs of `--follow` that there are now, and what will change if it is given directories or patterns.
///
/// # Errors
/// A file or directory cannot be read, or not from its beginning.
pub(super) fn followed(
    args: &args::Send,
    target: &Target,
    needs_utf8: bool,
    status: Status,
) -> Result<(Vec<TailInput>, Option<Changes>)> {
    wait_for_other_sender(args, target, status);
    let (mut all, mut files, mut given) = (Vec::new(), Vec::new(), Vec::new());
    for file in &args.files {
        let mut missing = file.ancestors().take_while(|path| !path.exists()).filter_map(Path::file_name);
        if missing.any(|name| name.as_bytes().iter().any(|byte| b"?[{".contains(byte))) {
            status.warn(format_args!(
                "{}: ?, [ and {{ are taken literally, and only * is a wildcard. Without quotes, the shell gives the files that match now",
                file.display()
            ));
        }
        match directory(file)? {
            Some(dir) => {
                all.push(Directory { path: resolved(&dir.path)?, ..dir.clone() });
                given.push(dir);
            }
            None => {
                let names = file.parent().zip(file.file_name());
                given.extend(
                    names.map(|(dir, name)| Directory { path: dir.to_owned(), pattern: name.into() }),
                );
                files.push(file.clone());
            }
        }
    }
    // A source knows the old logs and the new ones as the same.
    let saved = command_place(args, target).filter(|_| args.source.is_none() && !args.from_start);
    let (links, earlier) = Links::new(given, saved);
    all.extend(earlier);
    let is_fixed = all.is_empty() && links.is_empty();
    let Given { paths, named, .. } = Given::new(&files, args, status)?;
    let (logs, named) = group(paths, &named, args)?;
    logs.iter()
        .filter_map(|log| log.mention_likely_rotation(&named))
        .for_each(|warning| status.warn(warning));
    let rules = Rules {
        named,
        written: written(args).into_iter().map(|(path, _)| path).collect(),
        max_logs: MAX_TAILS,
        is_by_name: args.source.is_some(),
        needs_utf8,
        place_of: {
            let (args, target) = (args.clone(), target.clone());
            Box::new(move |path| saved_place(path, &args, &target))
        },
    };
    let directories = Directories::new(all, rules, status);
    let mut scanner = Scanner {
        directories,
        links,
        unopened: Unopened::default(),
        watcher: Watcher::start()?,
        paths: watch::Sender::new(Arc::default()),
        is_left: BTreeMap::new(),
        args: args.clone(),
        target: target.clone(),
        status,
    };
    let is_later_run = scanner.directories.were_followed() && !args.from_start;
    let mut found = scanner.scan()?;
    if is_later_run || names_mislead(&found) {
        // A running command would have sent them so, and a corrected export is to come after the wrong one.
        found.sort_by_cached_key(|found| match found {
            Found::New(input) => {
                // The time of a file that has only grown is that of its last line, not of its next one.
                let last = input.saved.as_ref().and_then(SavedPlace::load);
                let has_grown = last.is_some_and(|last| last.is_continued_in(&input.log.path));
                Some((!has_grown, modified(&input.log.path)))
            }
            _ => None,
        });
    }
    // The caller opens the logs of the first scan.
    scanner.unopened.paths().clear();
    let (mut tails, others) = (Vec::new(), scanner.directories.logs());
    for log in logs {
        let mut skipped = log.clone().with_all_rotated(&others).rotated;
        skipped.retain(|file| log.rotated.contains(file) || log.has_usual_name(file));
        let known_as = registered_as(&log.path, args, target).unwrap_or_else(|| log.path.clone());
        tails.push(scanner.look(Log::alone(log.path), known_as, &others)?.skipping(skipped));
    }
    let mut missing = Vec::new();
    for found in found {
        match found {
            Found::New(input) => tails.push(*input),
            other => missing.push(other),
        }
    }
    if tails.is_empty() {
        let given: Vec<_> = args.files.iter().map(|file| file.to_string_lossy()).collect();
        status.tell(format_args!(
            "{}: there are no files yet: waiting for them, to send them to the channel {target}",
            given.join(", ")
        ));
    }
    scanner.args.from_start = false;
    if is_fixed {
        return Ok((tails, None));
    }
    let (paths, unopened) = (scanner.paths.subscribe(), scanner.unopened.clone());
    let found = on_a_thread(2 * MAX_TAILS, move |out| scanner.run(missing, &out))?;
    Ok((tails, Some(Changes { found, paths, unopened })))
}

/// Returns whether the names of new logs, which are in their order, contradict their times. Numbered or dated names are believed.
fn names_mislead(found: &[Found]) -> bool {
    let logs = found.iter().filter_map(|found| match found {
        Found::New(input) => Some(&input.log.path),
        _ => None,
    });
    let letters = |log: &Path| log.to_string_lossy().replace(|c: char| c.is_ascii_digit(), "");
    logs.clone().zip(logs.skip(1)).any(|(first, next)| {
        let times = modified(first).zip(modified(next));
        letters(first) != letters(next)
            && times.is_some_and(|(first, next)| first.saturating_sub(next) > SAME_TIME)
    })
}

/// Blocks while the same command runs already: the two would take the files from each other.
fn wait_for_other_sender(args: &args::Send, target: &Target, status: Status) {
    let Some(saved) = command_place(args, target) else { return };
    // Without the lock, the channel still takes each line once.
    let _ = saved.claim(|lock| {
        let other =
            holder::locker(lock).map_or_else(|| "another command".to_owned(), |other| other.to_string());
        status.warn(format_args!("{other} sends these files to {target} already: waiting until it ends"));
    });
}

/// Reads the directories, and looks at their new logs. Blocks.
struct Scanner {
    directories: Directories,
    links: Links,
    unopened: Unopened,
    watcher: Watcher,
    paths: watch::Sender<Arc<[PathBuf]>>,
    /// The flag of each log, which reaches its reader also while the channel holds up all messages.
    is_left: BTreeMap<PathBuf, Arc<AtomicBool>>,
    args: args::Send,
    target: Target,
    status: Status,
}

impl Scanner {
    /// `found` is what the first scan has left to do.
    fn run(mut self, mut found: Vec<Found>, out: &mpsc::Sender<Result<Found>>) {
        while !out.is_closed() {
            for found in found {
                let _ = out.blocking_send(Ok(found));
            }
            std::thread::sleep(SCAN_INTERVAL);
            for dir in self.links.take_new() {
                self.status.tell(format_args!(
                    "a link points to {} now: following the files there too",
                    dir.path.display()
                ));
                self.directories.add(dir);
            }
            found = match self.scan() {
                Ok(found) => found,
                Err(error) => return drop(out.blocking_send(Err(error))),
            };
        }
    }

    fn scan(&mut self) -> Result<Vec<Found>> {
        let changes = self.directories.scan()?;
        let logs: Arc<[PathBuf]> = self.directories.logs().into();
        self.paths.send_replace(Arc::clone(&logs));
        let mut found = Vec::new();
        for change in changes {
            let is_left = matches!(change, Change::Left(_));
            found.push(match change {
                Change::Gone(log) | Change::Left(log) => {
                    if is_left {
                        self.unopened.paths().remove(&log);
                    }
                    self.is_left.remove(&log).inspect(|flag| flag.store(is_left, Ordering::Relaxed));
                    Found::Gone(log)
                }
                Change::Missing(missing) => Found::Missing(missing),
                Change::Unreadable(file, why) => Found::Unreadable(file, why),
                Change::Missed(file) => {
                    self.status.warn_often("missed", format_args!(
                        "{} was gone as soon as it appeared, and is not sent, unless it has another name now: keep each file until it is in the channel",
                        file.display()
                    ));
                    continue;
                }
                Change::New { log, known_as, skipped } => {
                    // Before the syncs below: a stop during one of them is to name the log.
                    self.unopened.paths().insert(log.path.clone());
                    let mut input = self.look(log, known_as, &logs)?.skipping(skipped);
                    input.beginning.file = Content::open(&input.log.path, true).ok();
                    self.is_left.insert(input.log.path.clone(), Arc::clone(&input.beginning.is_left));
                    self.unopened.add_versions(&input);
                    Found::New(Box::new(input))
                }
            });
        }
        self.directories.save();
        Ok(found)
    }

    fn look(&self, log: Log, known_as: PathBuf, others: &[PathBuf]) -> Result<TailInput> {
        let mut input = TailInput::new(log, known_as, others, &self.args, &self.target, self.status)?;
        let may_be_export = self.args.csv || self.args.complete || has_table_name(&input.log.path);
        if let Some(saved) = input.saved.clone().filter(|_| may_be_export) {
            input.beginning.versions = Versions::keep(saved, input.place.clone(), self.status);
        }
        self.watcher.add(&input.log.path, &input.beginning);
        Ok(input)
    }
}

/// Opens a sender for each new log.
pub(super) struct Opener<'a> {
    pub(super) changes: Changes,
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
        while let Some(found) = opener.changes.found.recv().await {
            match found? {
                Found::New(input) => {
                    let log = input.log.path.clone();
                    opener.open(*input).await?;
                    opener.changes.unopened.paths().remove(&log);
                }
                Found::Missing(missing) => opener.report_unsent(&missing).await?,
                Found::Unreadable(file, why) => {
                    // If sending has ended, it returns its error.
                    let _ = opener.out.send(Ok(Message::Unreadable(file, why))).await;
                }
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

    /// Warns if the channel lacks lines that an earlier run has seen in a log that is gone, and forgets the log unless it may return.
    async fn report_unsent(&self, Missing { log, known_as, may_return }: &Missing) -> Result<()> {
        let Continuing { channel, options, .. } = &self.continuing;
        let Some(saved) = saved_place(known_as, channel.args, channel.target) else { return Ok(()) };
        let mut sender = self.continuing.sender(known_as, 0).await?;
        let known = self.continuing.known(&mut sender, known_as).await?;
        // It may have come back while the channel was out of reach.
        if let Some(last) = saved.load().filter(|_| !log.exists()) {
            last.unsent(log, &known).inspect(|warning| options.status.warn(warning));
            if !may_return {
                saved.remove();
            }
        }
        Ok(())
    }

    async fn open(&mut self, input: TailInput) -> Result<()> {
        let Opener { continuing, next, changes, .. } = self;
        let TailInput { log, known_as, mut beginning, saved, unreached, skipped, .. } = input;
        let mut sender = continuing.sender(&known_as, 0).await?;
        let mut known = continuing.known(&mut sender, &known_as).await?;
        if beginning.is_left.load(Ordering::Relaxed) {
            return Ok(());
        }
        (continuing.options.files, continuing.from_start) = (Arc::clone(&changes.paths.borrow()), false);
        if known.note.is_empty()
            && let Some(before) = continuing.before_gzip(&log.path).await?
        {
            (sender, known) = before;
        }
        let mut sent = continuing.sent_log(&sender, (&log.path, &known_as), &known).await?;
        let earlier = continuing.earlier(sent.as_mut(), &known, &mut beginning, unreached.as_deref()).await?;
        let is_new =
            known.sequence == 0 && earlier.is_none() && sent.as_ref().is_none_or(|list| !list.has_lost());
        let known = continuing
            .choose(known.or_local(unreached), earlier, (skipped, &mut beginning), sent.as_ref())
            .await?;
        let (tail, mut begin) = continuing.open(log.path.clone(), beginning, known, sent).await?;
        match is_new {
            true => {
                continuing.options.status.tell(format_args!("following the new file {}", log.path.display()))
            }
            false => continuing.options.status.say(format_args!("following {}", log.path.display())),
        }
        (begin.log, begin.saved) = (Some(log.path.clone()), saved);
        // If one of the two has ended, sending returns its error.
        let _ = self.out.send(Ok(Message::Open(*next, Box::new((sender, begin))))).await;
        let _ = self.orders.send(Order::Read(*next, Box::new(tail)));
        self.numbers.insert(log.path, *next);
        *next += 1;
        Ok(())
    }
}
