//! Waits for the reader of a pipe. Bytes that it has not read when it ends are lost, and their write has succeeded all the same.
//!
//! Node.js and systemd give a program a socket in place of a pipe. It counts as one on Linux, since other systems do not show its unread bytes.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileTypeExt;
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{ioctl_fionread, retry_on_intr};

/// A fast reader empties the pipe within this time, which even the shortest sleep would double.
const YIELD_TIME: Duration = Duration::from_micros(100);

/// A pause is this part of the time waited so far, which bounds the share of its time in which a slow reader has nothing to read.
const PAUSE_DIVISOR: u32 = 16;

/// A longer pause would delay the next record for a reader that wakes up, and a shorter one costs more while it does not read.
const MAX_PAUSE: Duration = Duration::from_millis(50);

/// The numbers of bytes that a run has written, and that its reader is known to have read.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Flow {
    pub(super) written: u64,
    pub(super) read: u64,
}

/// Returns true if the reader of this output can be waited for.
pub(super) fn is_pipe(output: &File) -> io::Result<bool> {
    let kind = output.metadata()?.file_type();
    Ok(kind.is_fifo() || (cfg!(target_os = "linux") && kind.is_socket()))
}

pub(super) fn is_socket(output: &File) -> bool {
    output.metadata().is_ok_and(|metadata| metadata.file_type().is_socket())
}

/// Blocks until the reader has read the bytes that are in the pipe now. No system has an event for that, so it looks again and again.
///
/// # Errors
/// [`ErrorKind::BrokenPipe`] if the reader has ended before that.
pub(super) fn wait_until_read(pipe: &File) -> io::Result<()> {
    let began = Instant::now();
    // Another writer may keep the pipe from ever becoming empty, so this adds up the decreases.
    let mut before = unread(pipe)?;
    let mut left = before;
    while left > 0 {
        let state = poll_for_room(pipe, Duration::ZERO)?;
        // A reader may read the last bytes and end between these two looks, so they have to be in this order.
        let now = unread(pipe)?;
        left = left.saturating_sub(before.saturating_sub(now));
        before = now;
        if left == 0 {
            break;
        }
        if is_reader_gone(state) {
            return Err(ErrorKind::BrokenPipe.into());
        }
        let waited = began.elapsed();
        let pause = MAX_PAUSE.min(waited / PAUSE_DIVISOR);
        if waited < YIELD_TIME {
            thread::yield_now();
        } else if state.contains(PollFlags::OUT) {
            thread::sleep(pause);
        } else {
            // Another writer fills a full pipe again at once, so a sleep would miss the decrease.
            poll_for_room(pipe, pause)?;
        }
    }
    Ok(())
}

/// The number of bytes in the pipe, of all its writers. A socket adds the bytes that it needs to manage them.
pub(super) fn unread(pipe: &File) -> io::Result<u64> {
    #[cfg(target_os = "linux")]
    if is_socket(pipe) {
        let queued = netchan::files::queued_in_socket(pipe);
        // A reader that ends empties the socket too, but sets an error first if anything was left.
        let is_reset = poll_for_room(pipe, Duration::ZERO)?.contains(PollFlags::ERR);
        return if is_reset { Err(ErrorKind::BrokenPipe.into()) } else { Ok(queued) };
    }
    if !cfg!(target_vendor = "apple") {
        return Ok(ioctl_fionread(pipe)?);
    }
    // The writing end shows the unread bytes only as its size, and only while there is a reader.
    let size = pipe.metadata()?.len();
    if is_reader_gone(poll_for_room(pipe, Duration::ZERO)?) {
        Err(ErrorKind::BrokenPipe.into())
    } else {
        Ok(size)
    }
}

fn poll_for_room(pipe: &File, limit: Duration) -> io::Result<PollFlags> {
    // macOS reports a closed pipe only to a poll for writing.
    let mut watched = [PollFd::new(pipe, PollFlags::OUT)];
    let limit = Timespec::try_from(limit).map_err(io::Error::other)?;
    retry_on_intr(|| poll(&mut watched, Some(&limit)))?;
    Ok(watched[0].revents())
}

fn is_reader_gone(state: PollFlags) -> bool {
    state.intersects(PollFlags::ERR | PollFlags::HUP)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::fd::OwnedFd;

    use super::*;

    #[test]
    fn the_wait_ends_although_another_writer_never_lets_the_pipe_become_empty() {
        let (mut reader, mut other) = io::pipe().unwrap();
        let mut own = File::from(OwnedFd::from(other.try_clone().unwrap()));
        own.write_all(&[0; 200]).unwrap();
        let waiting = thread::spawn(move || wait_until_read(&own));
        let began = Instant::now();
        while !waiting.is_finished() {
            assert!(began.elapsed() < Duration::from_secs(120), "it still waits");
            reader.read_exact(&mut [0; 100]).unwrap();
            thread::yield_now();
            other.write_all(&[1; 100]).unwrap();
            thread::yield_now();
        }
        waiting.join().unwrap().unwrap();
    }
}
