//! Detects that nobody reads the output any more, so that `recv | head -1` ends without waiting for another record.

use std::future::Future;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::sync::oneshot;

/// stdout without the standard library's line buffer.
pub(crate) fn stdout() -> Result<OwnedFd> {
    io::stdout().as_fd().try_clone_to_owned().context("stdout cannot be written")
}

/// Returns whether the reader of the output is gone, which ends `recv` without an error message.
pub(crate) fn is_output_closed(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(netchan_pipeline::Error::OutputClosed))
}

/// Ready when the reader of `stdout` is gone; never for `None`.
///
/// # Errors
/// The thread that watches it could not be started.
pub(crate) fn reader_gone(stdout: Option<OwnedFd>) -> Result<impl Future<Output = ()>> {
    let (sender, receiver) = oneshot::channel::<()>();
    if let Some(stdout) = stdout {
        std::thread::Builder::new().name("stdout".into()).spawn(move || {
            // A file has no reader to watch, and a terminal that hung up fails at the next write.
            if has_no_reader(&stdout, None) {
                let _ = sender.send(());
            }
        })?;
    }
    Ok(async move {
        if receiver.await.is_err() {
            std::future::pending::<()>().await;
        }
    })
}

/// Whether the reader of `output` is certainly gone. Blocks for at most `limit`, or until the state changes for `None`.
pub(crate) fn has_no_reader(output: &OwnedFd, limit: Option<&Timespec>) -> bool {
    if cfg!(target_vendor = "apple") {
        return has_hung_up(output, limit.is_none());
    }
    let mut watched = [PollFd::new(output, PollFlags::empty())];
    loop {
        match poll(&mut watched, limit) {
            Err(rustix::io::Errno::INTR) => {}
            found => return found.is_ok() && watched[0].revents().contains(PollFlags::ERR),
        }
    }
}

/// macOS reports a closed pipe only to a poll for writing. That is nearly always ready, so it cannot wait.
fn has_hung_up(output: &OwnedFd, waits: bool) -> bool {
    loop {
        let mut watched = [PollFd::new(output, PollFlags::OUT)];
        let is_gone = poll(&mut watched, Some(&Timespec::default())).is_ok()
            && watched[0].revents().intersects(PollFlags::HUP | PollFlags::ERR);
        if is_gone || !waits {
            return is_gone;
        }
        std::thread::sleep(Duration::from_millis(200));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_poll_for_writing_notices_a_closed_pipe() {
        let (reader, writer) = io::pipe().unwrap();
        let writer = writer.into();
        assert!(!has_hung_up(&writer, false));
        drop(reader);
        assert!(has_hung_up(&writer, true));
    }
}
