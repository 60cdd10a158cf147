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
use super::input::{Message, Out, TailInput, resolved};
use crate::args;
use crate::input::follow::{Change, Directories, Directory, SCAN_INTERVAL, Tail, Watcher};
use crate::input::split::on_a_thread;
use crate::terminal::status::Status;

/// What the scanning thread has found.
#[derive(Debug)]
pub(super) enum Found {
    /// A new log, and all that are followed.
    New(Box<TailInput>, Vec<PathBuf>),
    Gone(PathBuf),
}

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
pub(super) fn directory(file: &Path) -> Result<Option<Directory>> {
    let has_star = |path: &Path| path.as_os_str().as_bytes().contains(&b'*') && !path.exists();
    if file.is_dir() {
        return Ok(Some(Directory { path: resolved(file)?, pattern: None }));
    }
    let (Some(dir), Some(name), true) = (file.parent(), file.file_name(), has_star(file)) else {
        return Ok(None);
    };
    ensure!(!has_star(dir), "{} has a * in its directory: give a pattern for each directory", file.display());
    Ok(Some(Directory { path: resolved(dir)?, pattern: Some(name.as_bytes().into()) }))
}

/// Starts the thread that reads the directories.
pub(super) fn scan(
    mut directories: Directories,
    watcher: Watcher,
    args: &args::Send,
    target: &Target,
    status: Status,
) -> Result<mpsc::Receiver<Result<Found>>> {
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
    pub(super) found: mpsc::Receiver<Result<Found>>,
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
