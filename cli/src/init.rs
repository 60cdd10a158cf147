//! The duties of process 1 in a container.
//!
//! It inherits every process whose parent ends, and each stays a zombie until it is collected. A wait for any child would take the exit
//! codes of the command's own children too. So process 1 only collects and passes signals on, and the command runs as its child.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::{self, ExitCode};

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, wait};
use tokio::signal::unix::{SignalKind, signal};

pub(crate) fn is_process_one() -> bool {
    getpid().is_init()
}

/// Runs the command line `words` in a child, and returns its exit code.
///
/// # Errors
/// The child cannot be started.
pub(crate) fn run(words: &[OsString]) -> Result<ExitCode> {
    tokio::runtime::Builder::new_current_thread().enable_io().build()?.block_on(supervise(words))
}

/// A new run of this program with the command line `words`.
pub(crate) fn own_command(words: &[OsString]) -> io::Result<process::Command> {
    // After an upgrade, only the name leads to a file.
    let program = std::env::current_exe().ok().filter(|path| path.exists()).map(OsString::from);
    let (name, arguments) = words.split_first().ok_or(io::ErrorKind::NotFound)?;
    let mut command = process::Command::new(program.as_ref().unwrap_or(name));
    command.arg0(name).args(arguments);
    Ok(command)
}

async fn supervise(words: &[OsString]) -> Result<ExitCode> {
    let listen = |kind: Signal| signal(SignalKind::from_raw(kind.as_raw()));
    let (mut interrupt, mut terminate) = (listen(Signal::INT)?, listen(Signal::TERM)?);
    let (mut hangup, mut ended) = (listen(Signal::HUP)?, listen(Signal::CHILD)?);
    let child = own_command(words).and_then(|mut command| command.spawn());
    let child = Pid::from_child(&child.context("cannot start the command as a child of process 1")?);
    loop {
        while let Some((id, status)) = wait(WaitOptions::NOHANG)? {
            if id == child {
                let code = status.exit_status().or(status.terminating_signal().map(|signal| 128 + signal));
                return Ok(code
                    .and_then(|code| u8::try_from(code).ok())
                    .map_or(ExitCode::FAILURE, Into::into));
            }
        }
        let passed = tokio::select! {
            _ = ended.recv() => continue,
            _ = interrupt.recv() => Signal::INT,
            _ = terminate.recv() => Signal::TERM,
            _ = hangup.recv() => Signal::HUP,
        };
        // It fails only if the child has ended, which the next look finds.
        let _ = kill_process(child, passed);
    }
}
