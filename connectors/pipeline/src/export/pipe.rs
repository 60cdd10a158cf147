//! Waits for the reader of a pipe. Bytes that it has not read when it ends are lost, and their write has succeeded all the same.

use std::fs::File;
use std::io::{self, ErrorKind};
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

/// Blocks until the pipe is empty. No system has an event for that, so it looks again and again.
///
/// # Errors
/// [`ErrorKind::BrokenPipe`] if the reader has ended before that.
pub(super) fn wait_until_empty(pipe: &File) -> io::Result<()> {
    let began = Instant::now();
    loop {
        // A reader may read the last bytes and end between these two looks, so they have to be in this order.
        let was_gone = is_reader_gone(pipe)?;
        if is_empty(pipe)? {
            return Ok(());
        }
        if was_gone {
            return Err(ErrorKind::BrokenPipe.into());
        }
        match began.elapsed() {
            waited if waited < YIELD_TIME => thread::yield_now(),
            waited => thread::sleep(MAX_PAUSE.min(waited / PAUSE_DIVISOR)),
        }
    }
}

fn is_empty(pipe: &File) -> io::Result<bool> {
    if cfg!(target_vendor = "apple") {
        // The writing end shows the unread bytes only as its size, and only while there is a reader.
        return Ok(pipe.metadata()?.len() == 0 && !is_reader_gone(pipe)?);
    }
    Ok(ioctl_fionread(pipe)? == 0)
}

fn is_reader_gone(pipe: &File) -> io::Result<bool> {
    // macOS reports a closed pipe only to a poll for writing.
    let mut watched = [PollFd::new(pipe, PollFlags::OUT)];
    retry_on_intr(|| poll(&mut watched, Some(&Timespec::default())))?;
    Ok(watched[0].revents().intersects(PollFlags::ERR | PollFlags::HUP))
}
