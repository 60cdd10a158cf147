//! Starts and stops the library's reader for `--follow` and `--resume`, and prints what that has to say about the files.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::TryLockError;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

use anyhow::{Result, bail};
use netchan::Target;
use netchan_pipeline::follow::{Reader, Steps};
use netchan_tail::{Follower, LogStatus, Options};
use tokio::signal::unix::{SignalKind, signal};

use super::file_events::{self, Wording};
use super::options::{open_state, state_path, written};
use crate::args;
use crate::connect::holder;
use crate::input::files;
use crate::terminal::status::Status;

pub(super) struct Following {
    pub(super) reader: Reader,
    pub(super) wording: Arc<Wording>,
    /// A signal has stopped `--follow`, so no error will say that lines are unsent.
    is_draining: Cell<bool>,
    /// Bytes that were to be sent at the start.
    pub(super) unsent: u64,
    /// One log for each command that has followed some of them before.
    pub(super) followed: Vec<LogStatus>,
}

impl Following {
    /// Looks at the files, and starts the thread. Blocks while the same command runs already.
    ///
    /// # Errors
    /// An input cannot be read, or not from its beginning again.
    pub(super) fn start(
        mut options: Options,
        args: &args::Send,
        target: &Target,
        status: Status,
    ) -> Result<(Following, Steps)> {
        check_inputs(args, status)?;
        options.inputs = files::without(options.inputs, &written(args), status)?;
        if let Some(lock) = options.command.as_ref().and_then(|command| state_path(&options, command, "lock"))
        {
            // Without the lock, the channel still takes each line once.
            let _ = wait_for_other_sender(&lock, target, status);
        }
        let wording = Arc::new(Wording {
            target: target.to_string(),
            word: options.split.word(),
            follows: args.follow,
            has_records: AtomicBool::new(false),
            skipped: Mutex::default(),
            link: args
                .files
                .first()
                .filter(|file| args.resume && args.files.len() == 1 && file.is_symlink() && file.is_file())
                .cloned(),
            status,
        });
        let mut asked = signal(SignalKind::user_defined1())?;
        let follower = Follower::open(options).map_err(file_events::error)?;
        let unsent = follower.status().map(|log| log.unsent).sum();
        let followed: BTreeMap<_, _> = follower
            .status()
            .filter(|log| log.channel.is_some())
            .map(|log| ((log.command.clone(), log.channel), log))
            .collect();
        let (printing, reporting) = (Arc::clone(&wording), Arc::clone(&wording));
        let (reader, steps) = Reader::start(follower, move |event| printing.print(event))?;
        let reporter = reader.clone();
        tokio::spawn(async move {
            while asked.recv().await.is_some() {
                let wording = Arc::clone(&reporting);
                reporter.status(move |logs| wording.report(logs));
            }
        });
        let followed = followed.into_values().collect();
        Ok((Following { reader, wording, is_draining: Cell::new(false), unsent, followed }, steps))
    }

    /// Has the steps end after the lines that the files have.
    pub(super) fn drain(&self) {
        self.is_draining.set(true);
        self.reader.drain();
        let wording = Arc::clone(&self.wording);
        self.reader.status(move |logs| wording.announce_drain(logs.iter().map(|log| log.unsent).sum()));
    }

    /// Ends the thread. Returns true if a warning has named lines that only it still had.
    pub(super) async fn stop(&self) -> bool {
        let Some(logs) = self.reader.stop().await else { return false };
        if self.is_draining.get() {
            self.wording.warn_of_unsent(logs.iter().cloned());
        }
        self.wording.warn_of_dropped(logs.into_iter())
    }
}

fn check_inputs(args: &args::Send, status: Status) -> Result<()> {
    for file in &args.files {
        if file == Path::new("-") {
            bail!(
                "{} needs a FILE: stdin cannot be read from its beginning again",
                if args.follow { "--follow" } else { "--resume" }
            );
        }
        let mut missing = file.ancestors().take_while(|path| !path.exists()).filter_map(Path::file_name);
        if args.follow && missing.any(|name| name.as_bytes().iter().any(|byte| b"?[{".contains(byte))) {
            status.warn(format_args!(
                "{}: ?, [ and {{ are taken literally, and only * is a wildcard. Without quotes, the shell gives the files that match now",
                file.display()
            ));
        }
    }
    Ok(())
}

/// Takes the command's lock until the process ends. Two equal commands would take the files from each other.
fn wait_for_other_sender(path: &Path, target: &Target, status: Status) -> io::Result<()> {
    let mut lock = open_state(path)?;
    if matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
        let other =
            holder::locker(&lock).map_or_else(|| "another command".to_owned(), |other| other.to_string());
        status.warn(format_args!("{other} sends these files to {target} already: waiting until it ends"));
        lock.lock()?;
    }
    let written = lock.set_len(0).and_then(|()| write!(lock, "{}", std::process::id()));
    std::mem::forget(lock);
    written
}
