//! Runs the command for one job, and says how it ended.

use std::ffi::{OsStr, OsString};
use std::future::pending;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use netchan::{ChannelName, CursorName, Job};
use netchan_proto::groups::{UNSTORED, contact_time};
use netchan_proto::limits::MAX_PAYLOAD;
use netchan_proto::wire::Assign;
use rustix::fs::{Access, access};
use rustix::process::Pid;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::{Receiver, pipe};
use tokio::process::{Child, ChildStderr, Command};
use tokio::time::{sleep, timeout};

use super::guard::Guard;
use super::output;
use super::processes::{Killer, MARK, Processes, kill};
use super::serial::STDERR;
use crate::output::exec::{CommandExit, environment, shell};
use crate::stop::{SIGNAL_DELAY, Stop};
use crate::terminal::status;
use crate::terminal::units::{age, bytes};

/// Time between SIGTERM and SIGKILL for a command that takes too long.
const KILL_DELAY: Duration = Duration::from_secs(5);
/// Time between two looks for processes that have got SIGTERM.
const LOOK_PAUSE: Duration = Duration::from_millis(100);
/// Renewals within a lease, or within the time that a job runs without contact.
const RENEWALS: u32 = 5;
/// Time for the last lines of stderr to arrive. A program that the command has left behind may keep it open for longer.
const STDERR_DELAY: Duration = Duration::from_millis(200);
/// Bytes of stderr without a newline that are passed on.
const MAX_LINE: usize = 64 << 10;
/// Bytes of the last line of stderr that are reported.
const MAX_REASON: usize = 1000;

/// The command that is run for each job.
#[derive(Debug)]
pub(super) struct JobCommand {
    words: Vec<OsString>,
    group: CursorName,
    timeout: Option<Duration>,
    /// Time between two renewals of a lease.
    renewal: Duration,
    /// The exit codes after which a job is not retried.
    no_retry: Vec<u8>,
    guard: Guard,
    killer: Arc<Killer>,
    stop: Stop,
}

/// How an attempt ended.
#[derive(Debug)]
pub(super) enum Attempt {
    Done(Option<Bytes>),
    /// The reason.
    Failed(String),
    /// The same, and no retry would help.
    Rejected(String),
    /// The command was killed, since another worker may get the job.
    Lost,
    /// The signal that stops the worker has ended the command too.
    Interrupted,
}

impl JobCommand {
    /// # Errors
    /// There is no such program, no shell or no directory for temporary files. A job would only use up its attempts.
    pub(super) fn new(args: &crate::args::Work, stop: Stop) -> Result<JobCommand> {
        if let Some(program) = args.command.first().filter(|program| !can_run(program)) {
            let program = program.to_string_lossy();
            match program.contains(char::is_whitespace) {
                true => {
                    bail!("there is no program {program:?}; for a shell command write -- sh -c {program:?}")
                }
                false => bail!("there is no program {program}"),
            }
        }
        let has_shell = std::process::Command::new("sh").args(["-c", ":"]).stdin(Stdio::null()).status();
        has_shell.context("each job needs the program sh, which cannot be run")?;
        tempfile::tempfile().with_context(|| {
            format!(
                "each job needs a file in {}; TMPDIR names another directory",
                std::env::temp_dir().display()
            )
        })?;
        let (words, group) = (args.command.clone(), args.group.clone());
        let contact = contact_time(if args.by_key { Assign::ByKey } else { Assign::Any }, args.lease);
        let guard = Guard::start(contact).context("cannot start the process that guards the commands")?;
        let (renewal, no_retry) = (contact.min(args.lease) / RENEWALS, args.no_retry_exit.clone());
        Ok(JobCommand {
            words,
            group,
            timeout: args.timeout,
            renewal,
            no_retry,
            guard,
            killer: Arc::default(),
            stop,
        })
    }

    /// Runs the command. Unless it succeeds, all that it has started is killed, also if this is dropped.
    pub(super) async fn run(&self, channel: &ChannelName, job: &Job) -> Attempt {
        let last_line = Arc::new(Mutex::new(String::new()));
        let ended = self.run_with(channel, job, &last_line).await;
        let mut ended =
            ended.unwrap_or_else(|error| Attempt::Failed(format!("the command cannot be run: {error}")));
        let last_line = last_line.lock().unwrap_or_else(PoisonError::into_inner);
        if let Attempt::Failed(reason) | Attempt::Rejected(reason) = &mut ended
            && !last_line.is_empty()
        {
            *reason = format!("{reason}: {last_line}");
        }
        ended
    }

    async fn run_with(
        &self,
        channel: &ChannelName,
        job: &Job,
        last_line: &Arc<Mutex<String>>,
    ) -> io::Result<Attempt> {
        // The pipe is closed only after the processes are killed: a shell would take the end of its child for the cue to go on.
        let (writer, mut stdout) = pipe()?;
        let mut command = shell("exec \"$@\"", &job.payload, self.environment(channel, job))?;
        command.arg("sh").args(&self.words).stdout(writer.into_blocking_fd()?).stderr(Stdio::piped());
        let (mut running, mut child) = Running::start(command, &self.guard)?;
        let forwarding =
            child.stderr.take().map(|stderr| tokio::spawn(forward(stderr, Arc::clone(last_line))));
        let processes = running.processes;
        let ended = async {
            let ended = tokio::select! {
                biased;
                _ = job.lost() => Attempt::Lost,
                ended = self.wait(&mut child, processes, &mut stdout) => ended?,
            };
            if !matches!(ended, Attempt::Done(_)) {
                self.killer.kill(processes).await;
            }
            running.is_over = true;
            if let Some(forwarding) = forwarding {
                // It goes on without us.
                let _ = timeout(STDERR_DELAY, forwarding).await;
            }
            Ok(ended)
        };
        let ended = tokio::select! {
            ended = ended => ended,
            error = self.keep_lease(job, processes) => Err(error),
        };
        tokio::spawn(async move { output::discard(&mut stdout).await });
        ended
    }

    /// Waits for the end of the command, of its time, or of the room for its result.
    async fn wait(
        &self,
        child: &mut Child,
        processes: Processes,
        stdout: &mut Receiver,
    ) -> io::Result<Attempt> {
        let limit = self.timeout.unwrap_or(Duration::MAX);
        let Ok(collected) = timeout(limit, output::collect(child, stdout)).await else {
            self.killer.terminate(processes).await;
            let ended = async {
                let _ = child.wait().await;
                while self.killer.is_running(processes).await {
                    sleep(LOOK_PAUSE).await;
                }
            };
            let discarding = async {
                output::discard(stdout).await;
                pending().await
            };
            // The rest is killed.
            tokio::select! {
                _ = timeout(KILL_DELAY, ended) => {}
                () = discarding => {}
            }
            return Ok(Attempt::Failed(format!("the command took longer than {}", age(limit))));
        };
        let Some((exit, printed)) = collected? else {
            let most = bytes(MAX_PAYLOAD as u64);
            return Ok(Attempt::Failed(format!(
                "the command printed more than the {most} that a result can have"
            )));
        };
        let exit = CommandExit(exit);
        Ok(if exit.is_success() {
            Attempt::Done(output::result(printed))
        } else if self.is_interrupted(exit).await {
            Attempt::Interrupted
        } else if self.no_retry.iter().any(|code| exit.0.code() == Some((*code).into())) {
            Attempt::Rejected(format!("the command {exit}"))
        } else {
            Attempt::Failed(format!("the command {exit}"))
        })
    }

    /// The exit code does not tell: a command may handle the signal, and one may stop its worker and itself. Only the guard's signal does.
    async fn is_interrupted(&self, exit: CommandExit) -> bool {
        if self.stop.asked().is_some() || exit.is_by_signal() {
            sleep(SIGNAL_DELAY).await;
        }
        self.guard.was_signalled() && self.stop.asked_soon().await.is_some()
    }

    /// Tells the node and the guard again and again that the job is worked on.
    async fn keep_lease(&self, job: &Job, processes: Processes) -> io::Error {
        loop {
            sleep(self.renewal).await;
            job.still_working();
            if let Err(error) = self.guard.watch(processes) {
                return error;
            }
        }
    }

    fn environment(
        &self,
        channel: &ChannelName,
        job: &Job,
    ) -> impl Iterator<Item = (&'static str, Option<String>)> {
        let is_stored = job.offset.0 < UNSTORED;
        let of_record = environment(channel, None, job).into_iter();
        let of_record = of_record
            .map(move |(name, value)| (name, value.filter(|_| is_stored || name != "NETCHAN_OFFSET")));
        of_record.chain([
            ("NETCHAN_GROUP", Some(self.group.to_string())),
            ("NETCHAN_ATTEMPT", Some(job.attempt().to_string())),
        ])
    }
}

/// Whether a shell finds the program.
fn can_run(program: &OsStr) -> bool {
    let can_run = |path: &Path| path.is_file() && access(path, Access::EXEC_OK).is_ok();
    if program.as_bytes().contains(&b'/') {
        return can_run(Path::new(program));
    }
    let paths = std::env::var_os("PATH");
    paths.is_none_or(|paths| std::env::split_paths(&paths).any(|dir| can_run(&dir.join(program))))
}

/// The processes of a command, which the guard knows. Dropped, they are killed, unless the attempt is over.
struct Running<'a> {
    processes: Processes,
    guard: &'a Guard,
    is_over: bool,
}

impl Running<'_> {
    fn start(mut command: Command, guard: &Guard) -> io::Result<(Running<'_>, Child)> {
        let mark = RandomState::new().hash_one(std::process::id());
        let mut running = Running { processes: Processes { mark, group: None }, guard, is_over: false };
        // The worker may die before it knows the group.
        guard.watch(running.processes)?;
        // Ctrl-C on a terminal goes to the group of this program: the command is to finish.
        let child = command.env(MARK, mark.to_string()).process_group(0).spawn()?;
        running.processes.group = child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        guard.watch(running.processes)?;
        Ok((running, child))
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if !self.is_over {
            kill(&[self.processes]);
        }
        self.guard.forget(self.processes);
    }
}

/// Passes stderr on line by line, and keeps the last line that is not empty.
async fn forward(mut stderr: ChildStderr, last_line: Arc<Mutex<String>>) {
    let mut buffer = Vec::new();
    loop {
        let is_over = !matches!(stderr.read_buf(&mut buffer).await, Ok(1..));
        let whole = match memchr::memrchr(b'\n', &buffer) {
            _ if is_over || buffer.len() > MAX_LINE => buffer.len(),
            newline => newline.map_or(0, |at| at + 1),
        };
        let lines = buffer[..whole].split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
        if let Some(line) = lines.rev().find(|line| !line.is_empty()) {
            let line = String::from_utf8_lossy(&line[..line.len().min(MAX_REASON)]).into_owned();
            *last_line.lock().unwrap_or_else(PoisonError::into_inner) = line;
        }
        if whole > 0 {
            let lines: Vec<u8> = buffer.drain(..whole).collect();
            STDERR.run(move || status::forward(&lines)).await;
        }
        if is_over {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_found_by_path_and_by_name() {
        for (program, is_there) in
            [("sh", true), ("/bin/sh", true), ("/bin", false), ("no-such-program", false), ("wc -w", false)]
        {
            assert_eq!(can_run(OsStr::new(program)), is_there, "{program}");
        }
    }
}
