//! The thread of `--follow` and `--resume`. It scans the files also while the channel takes no records.

use std::collections::{BTreeMap, VecDeque};
use std::fs::TryLockError;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use anyhow::{Result, bail};
use netchan::Target;
use netchan_tail::{EventKind, Follower, LogStatus, Options, Reason};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::file_events::{self, Wording};
use super::message::{Message, READ_AHEAD, Replies, Reply, Steps};
use super::options::{open_state, state_path, written};
use crate::args;
use crate::connect::holder;
use crate::input::{files, on_a_thread};
use crate::terminal::status::Status;

/// The time that the thread gets to save its journals. It may be unpacking a large file.
const STOP_TIME: Duration = Duration::from_secs(2);

pub(super) struct Following {
    pub(super) replies: Replies,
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
        let wording = Wording {
            target: target.to_string(),
            word: options.split.word(),
            follows: args.follow,
            has_records: false,
            link: args
                .files
                .first()
                .filter(|file| args.resume && args.files.len() == 1 && file.is_symlink() && file.is_file())
                .cloned(),
            status,
        };
        let mut asked = signal(SignalKind::user_defined1())?;
        let follower = Follower::open(options).map_err(file_events::error)?;
        let unsent = follower.status().map(|log| log.unsent).sum();
        let followed: BTreeMap<_, _> = follower
            .status()
            .filter(|log| log.channel.is_some())
            .map(|log| ((log.command.clone(), log.channel), log))
            .collect();
        let (replies, replied) = channel();
        let reader = Reader {
            follower,
            wording,
            queue: VecDeque::new(),
            refusal: None,
            is_draining: false,
            skipped: BTreeMap::new(),
        };
        let (steps, reports) =
            (on_a_thread(READ_AHEAD, move |out| reader.run(out, &replied))?, replies.clone());
        tokio::spawn(
            async move { while asked.recv().await.is_some() && reports.send(Reply::Report).is_ok() {} },
        );
        Ok((Following { replies, unsent, followed: followed.into_values().collect() }, steps))
    }

    /// Ends the thread. Returns true if a warning has named lines that only it still had.
    pub(super) async fn stop(&self) -> bool {
        let (answer, answered) = oneshot::channel();
        let _ = self.replies.send(Reply::Stop(answer));
        matches!(timeout(STOP_TIME, answered).await, Ok(Ok(true)))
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

struct Reader {
    follower: Follower,
    wording: Wording,
    /// Messages for which the sender has no room yet.
    queue: VecDeque<Result<Message>>,
    /// The last log that was left out. It ends the command with an error, after the others.
    refusal: Option<anyhow::Error>,
    /// A signal has stopped `--follow`, so no error will say that lines are unsent.
    is_draining: bool,
    /// The invalid lines of each log.
    skipped: BTreeMap<PathBuf, u64>,
}

impl Reader {
    fn run(mut self, out: mpsc::Sender<Result<Message>>, replies: &Receiver<Reply>) {
        let (mut out, mut is_over) = (Some(out), false);
        loop {
            let mut wait = Follower::INTERVAL;
            if !is_over {
                is_over = self.read().unwrap_or_else(|error| self.fail(error));
            }
            while let Some(room) = out.as_ref().and_then(|out| out.try_reserve().ok())
                && let Some(message) = self.queue.pop_front()
            {
                room.send(message);
                wait = Duration::ZERO;
            }
            out.take_if(|_| is_over && self.queue.is_empty());
            let first = replies.recv_timeout(wait);
            if matches!(first, Err(RecvTimeoutError::Disconnected)) {
                return;
            }
            for reply in first.into_iter().chain(replies.try_iter()) {
                match reply {
                    Reply::Taken => {}
                    Reply::HasRecords => self.wording.has_records = true,
                    Reply::Opened(it, channel) => {
                        let opened = self.follower.opened(it.id, channel, it.next_sequence, it.note.bytes());
                        is_over |= opened.is_err_and(|error| self.fail(error));
                    }
                    Reply::Durable(checkpoint, sequence) => self.follower.acknowledge(&checkpoint, sequence),
                    Reply::Skipped(log) => *self.skipped.entry(log).or_default() += 1,
                    Reply::Report => self.wording.report(self.follower.status().collect(), &self.skipped),
                    Reply::Drain => {
                        self.is_draining = true;
                        is_over = is_over || self.follower.drain().is_err_and(|error| self.fail(error));
                        self.wording.announce_drain(self.follower.status().map(|log| log.unsent).sum());
                    }
                    Reply::Stop(answer) => {
                        self.follower.stop();
                        self.take_events();
                        if self.is_draining {
                            self.wording.warn_of_unsent(self.follower.status());
                        }
                        let _ = answer.send(self.wording.warn_of_dropped(self.follower.status()));
                        return;
                    }
                }
            }
        }
    }

    /// Returns true when all is read.
    fn read(&mut self) -> Result<bool, netchan_tail::Error> {
        let step =
            if self.queue.is_empty() { self.follower.poll() } else { self.follower.watch().map(|()| None) };
        self.take_events();
        self.queue.extend(step?.map(|(producer, step)| Ok(Message::Log(producer, step))));
        let is_done = self.follower.is_done();
        self.queue.extend(self.refusal.take_if(|_| is_done).map(Err));
        Ok(is_done)
    }

    /// Has the command end after the earlier steps. Returns true, since the reading is over.
    fn fail(&mut self, error: netchan_tail::Error) -> bool {
        self.queue.push_back(Err(file_events::error(error)));
        true
    }

    fn take_events(&mut self) {
        while let Some(event) = self.follower.next_event() {
            self.wording.print(&event);
            match event.kind {
                EventKind::Lost { .. } | EventKind::Damaged(_) => self.queue.push_back(Ok(Message::Lost)),
                EventKind::LeftOut(Reason::Unreadable(why)) => {
                    self.queue.push_back(Ok(Message::Unreadable(event.path, format!("it {why}"))))
                }
                EventKind::Refused(why) => {
                    let before = self.refusal.replace(file_events::refusal(&event.path, why));
                    before.inspect(|error| self.wording.status.warn(format_args!("{error:#}")));
                }
                _ => {}
            }
        }
    }
}
