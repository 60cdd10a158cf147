//! Collects what a command prints. It comes through a pipe, so a command that prints without end fills neither the disk nor the memory.

use std::io;
use std::process::ExitStatus;
use std::time::Duration;

use bytes::Bytes;
use netchan_proto::limits::MAX_PAYLOAD;
use rustix::io::ioctl_fionread;
use tokio::io::{AsyncReadExt, copy, sink};
use tokio::net::unix::pipe::Receiver;
use tokio::process::Child;
use tokio::time::sleep;

/// The bytes that are dropped between two pauses.
const DISCARD_BYTES: u64 = 1 << 20;
/// Without it, a process that is left behind and prints without end would keep the worker at full CPU.
const DISCARD_PAUSE: Duration = Duration::from_millis(50);

/// Waits for the end of the command, and returns what it has printed. `None` as soon as that is too much for a result.
pub(super) async fn collect(
    child: &mut Child,
    stdout: &mut Receiver,
) -> io::Result<Option<(ExitStatus, Vec<u8>)>> {
    let mut stdout = stdout.take(MAX_PAYLOAD as u64 + 1);
    let mut printed = Vec::new();
    let mut is_open = true;
    let exit = loop {
        tokio::select! {
            exit = child.wait() => break exit?,
            read = stdout.read_buf(&mut printed), if is_open => is_open = read? > 0,
        }
        if stdout.limit() == 0 {
            return Ok(None);
        }
    };
    // A program that the command has left behind may keep the pipe open, so the end of the pipe is not awaited.
    let rest = ioctl_fionread(stdout.get_ref())?;
    (&mut stdout).take(rest).read_to_end(&mut printed).await?;
    Ok((stdout.limit() > 0).then_some((exit, printed)))
}

/// Drops all further output. A full pipe would block the processes that still print, and a closed one would kill them.
pub(super) async fn discard(stdout: &mut Receiver) {
    // After an error there is nothing more to read.
    while let Ok(DISCARD_BYTES) = copy(&mut (&mut *stdout).take(DISCARD_BYTES), &mut sink()).await {
        sleep(DISCARD_PAUSE).await;
    }
}

/// The result of a command. The newline at the end of a text belongs to its form, not to the result.
pub(super) fn result(mut printed: Vec<u8>) -> Option<Bytes> {
    if printed.is_empty() {
        return None;
    }
    if printed.ends_with(b"\n") && str::from_utf8(&printed).is_ok() {
        printed.pop();
    }
    Some(printed.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_result_is_what_was_printed_without_the_newline_of_a_text() {
        for (printed, expected) in [
            (&b""[..], None),
            (b"3\n", Some(&b"3"[..])),
            (b"3", Some(b"3")),
            (b"a\n\n", Some(b"a\n")),
            (b"\n", Some(b"")),
            (b"\x1f\x8b\xff\n", Some(b"\x1f\x8b\xff\n")),
        ] {
            assert_eq!(result(printed.to_vec()).as_deref(), expected, "{printed:?}");
        }
    }
}
