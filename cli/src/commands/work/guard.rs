//! A second process that kills the commands of a worker if that dies or is suspended.
//!
//! The worker writes lines to the guard's stdin: `+ MARK [GROUP]` for a job that runs, also as a sign of life, and `- MARK` at its end.
//! However the worker ends, the pipe is closed.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use super::processes::{Processes, is_signalled, kill, parse_id};
use crate::output::exec::CommandExit;

/// The guard's name. It differs from the program's, so that `pkill netchan` spares it.
const NAME: &str = "job-guard";
/// The time after which a command that was being started shows its mark.
const START_TIME: Duration = Duration::from_millis(50);

/// The worker's side of a guard.
#[derive(Debug)]
pub(super) struct Guard {
    child: Mutex<Child>,
    patience: Duration,
    /// An earlier guard has ended by a signal to stop.
    was_signalled: AtomicBool,
}

impl Guard {
    /// Starts a guard that also kills the commands if it hears nothing for the time of its `patience`.
    pub(super) fn start(patience: Duration) -> io::Result<Guard> {
        Ok(Guard { child: Mutex::new(spawn(patience)?), patience, was_signalled: AtomicBool::new(false) })
    }

    pub(super) fn watch(&self, job: Processes) -> io::Result<()> {
        self.tell(&format!("+ {} {}\n", job.mark, job.group.map(|it| it.to_string()).unwrap_or_default()))
    }

    pub(super) fn forget(&self, job: Processes) {
        // A guard that cannot be told is gone, and kills nothing.
        let _ = self.tell(&format!("- {}\n", job.mark));
    }

    /// Returns true if it has got SIGTERM or SIGINT. It has a process group of its own, so that signal went to all processes, as from systemd.
    pub(super) fn was_signalled(&self) -> bool {
        let mut child = self.child.lock().unwrap_or_else(PoisonError::into_inner);
        self.was_signalled.load(Ordering::Relaxed)
            || is_signalled(child.id())
            || matches!(child.try_wait(), Ok(Some(exit)) if CommandExit(exit).is_by_signal())
    }

    /// Replaces a guard that was killed. The new one learns of each job by its next sign of life.
    fn tell(&self, line: &str) -> io::Result<()> {
        let write =
            |child: &Child| child.stdin.as_ref().ok_or(io::ErrorKind::BrokenPipe)?.write_all(line.as_bytes());
        let mut child = self.child.lock().unwrap_or_else(PoisonError::into_inner);
        write(&child).or_else(|_| {
            self.was_signalled.fetch_or(CommandExit(child.wait()?).is_by_signal(), Ordering::Relaxed);
            *child = spawn(self.patience)?;
            write(&child)
        })
    }
}

/// The guard ends with its stdin.
impl Drop for Guard {
    fn drop(&mut self) {
        let _ = self.child.get_mut().unwrap_or_else(PoisonError::into_inner).wait();
    }
}

fn spawn(patience: Duration) -> io::Result<Child> {
    // This path leads to the running program also after an upgrade.
    let program = Some(PathBuf::from("/proc/self/exe")).filter(|path| path.exists());
    let mut guard = Command::new(program.map_or_else(std::env::current_exe, Ok)?);
    guard.arg0(NAME).arg(patience.as_millis().to_string()).process_group(0);
    guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()
}

/// If this process was started as a guard: does that work, and returns true.
pub(crate) fn run_if_started(words: &[OsString]) -> bool {
    let patience = match words {
        [name, millis] if name == NAME => {
            millis.to_string_lossy().parse().map_or(Duration::MAX, Duration::from_millis)
        }
        _ => return false,
    };
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
    let mut jobs = BTreeMap::new();
    loop {
        match lines.recv_timeout(if jobs.is_empty() { Duration::MAX } else { patience }) {
            Ok(line) => _ = apply(&line, &mut jobs),
            Err(RecvTimeoutError::Disconnected) if jobs.is_empty() => return true,
            Err(_) => {
                let jobs: Vec<Processes> = std::mem::take(&mut jobs).into_values().collect();
                kill(&jobs);
                thread::sleep(START_TIME);
                kill(&jobs);
            }
        }
    }
}

fn apply(line: &str, jobs: &mut BTreeMap<u64, Processes>) -> Option<Processes> {
    let mut words = line.split(' ');
    match (words.next()?, words.next()?.parse().ok()?) {
        ("+", mark) => jobs.insert(mark, Processes { mark, group: words.next().and_then(parse_id) }),
        (_, mark) => jobs.remove(&mark),
    }
}
