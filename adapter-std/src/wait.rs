//! How a thread waits: one system call for everything it waits for.
//!
//! A future is polled by the thread that needs its result. A future that is pending has recorded here which socket or time
//! it waits for, and the thread then sleeps in `poll(2)` on those and on a pipe of its own, through which wakers reach it.
//! Without sockets it parks. No other thread stands between a socket and its user.
//!
//! No wake-up is lost: a waker first marks the thread as woken, then looks whether it sleeps; a thread goes to sleep only
//! if it isn't marked.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::io::{Read, Write};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use socket2::Socket;

use crate::os::{
    AtomicBool, AtomicU8, Ordering, PipeReader, PipeWriter, PollFd, PollFlags, Thread, Timespec, pipe, poll,
    thread,
};

/// How often a thread wakes by itself if the process had no descriptors left for its pipe.
const POLL_WITHOUT_PIPE: Duration = Duration::from_millis(10);
/// Windows and macOS refuse a timeout of more than 24 days, and the thread would then spin.
const LONGEST_POLL: Duration = Duration::from_secs(24 * 60 * 60);

const AWAKE: u8 = 0;
/// Woken since its last poll of the future.
const WOKEN: u8 = 1;
const PARKED: u8 = 2;
const POLLING: u8 = 3;

/// The sockets and the deadline that the pending futures of a thread wait for.
#[derive(Default)]
struct Awaited {
    sockets: Vec<(Arc<Socket>, PollFlags)>,
    deadline: Option<Instant>,
}

thread_local! {
    static AWAITED: RefCell<Awaited> = RefCell::default();
    /// This thread's sleeper, while it is not in use.
    static SLEEPER: Cell<Option<(Arc<Sleeper>, Waker)>> = const { Cell::new(None) };
}

/// Records that the current future waits until `socket` can be read or written, or is closed.
pub(crate) fn ready_for<T>(flags: PollFlags, socket: Arc<Socket>) -> Poll<T> {
    AWAITED.with_borrow_mut(|awaited| awaited.sockets.push((socket, flags)));
    Poll::Pending
}

/// Records that the current future waits until `moment`.
pub(crate) fn until(moment: Instant) -> Poll<()> {
    AWAITED.with_borrow_mut(|awaited| {
        awaited.deadline = Some(awaited.deadline.map_or(moment, |deadline| deadline.min(moment)));
    });
    Poll::Pending
}

/// Blocks until the future is ready or `limit` has passed (`None` then). The future is polled at least once.
#[inline]
pub(crate) fn block_until<F: Future>(limit: Option<Instant>, future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    let _outer = Outer(AWAITED.take());
    let (sleeper, waker) = SLEEPER.take().unwrap_or_else(Sleeper::new);
    let mut cx = Context::from_waker(&waker);
    let mut is_late = false;
    let output = loop {
        match future.as_mut().poll(&mut cx) {
            Poll::Ready(output) => break Some(output),
            Poll::Pending if is_late => break None,
            Poll::Pending => sleeper.sleep(AWAITED.take(), limit),
        }
        is_late = limit.is_some_and(|limit| Instant::now() >= limit);
    };
    SLEEPER.set(Some((sleeper, waker)));
    output
}

/// The sockets and the deadline of the surrounding poll, if `block_until` was called within one. Restored on drop, which
/// also releases the sockets that the inner call waited for.
struct Outer(Awaited);

impl Drop for Outer {
    #[inline]
    fn drop(&mut self) {
        AWAITED.set(std::mem::take(&mut self.0));
    }
}

/// The sleeping and waking of one thread.
struct Sleeper {
    state: AtomicU8,
    thread: Thread,
    /// Ends a sleep in `poll(2)`. Made when it is first needed.
    pipe: OnceLock<WakePipe>,
}

impl Sleeper {
    #[cold]
    fn new() -> (Arc<Sleeper>, Waker) {
        let (state, thread) = (AtomicU8::new(AWAKE), thread::current());
        let sleeper = Arc::new(Sleeper { state, thread, pipe: OnceLock::new() });
        (Arc::clone(&sleeper), sleeper.into())
    }

    /// Sleeps until a socket is ready, a deadline has passed, or the thread is woken. May return early.
    fn sleep(&self, Awaited { sockets, deadline }: Awaited, limit: Option<Instant>) {
        let deadline = deadline.into_iter().chain(limit).min();
        let time = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        match time {
            _ if !sockets.is_empty() => self.poll(&sockets, time),
            Some(time) => self.unless_woken(PARKED, || thread::park_timeout(time)),
            None => self.unless_woken(PARKED, thread::park),
        }
    }

    fn poll(&self, sockets: &[(Arc<Socket>, PollFlags)], time: Option<Duration>) {
        if self.pipe.get().is_none()
            && let Ok((reader, writer)) = pipe()
        {
            let _ = self.pipe.set(WakePipe { reader, writer, is_written: AtomicBool::new(false) });
        }
        let pipe = self.pipe.get().inspect(|pipe| pipe.drain());
        let mut awaited: Vec<PollFd<'_>> = Vec::with_capacity(sockets.len() + 1);
        awaited.extend(sockets.iter().map(|(socket, flags)| PollFd::new(socket, *flags)));
        awaited.extend(pipe.map(|pipe| PollFd::new(&pipe.reader, PollFlags::IN)));
        let most = pipe.is_none().then_some(POLL_WITHOUT_PIPE);
        let time = time.into_iter().chain(most).min();
        let time = time.and_then(|time| Timespec::try_from(time.min(LONGEST_POLL)).ok());
        // An interrupted call is an early return.
        self.unless_woken(POLLING, || {
            let _ = poll(&mut awaited, time.as_ref());
        });
        if let Some(pipe) = pipe {
            let is_written = awaited.last().is_some_and(|pipe| !pipe.revents().is_empty());
            pipe.is_written.store(is_written, Ordering::Relaxed);
        }
    }

    /// Calls `sleep`, with `state` telling wakers how to end it, unless the thread was woken since it last slept.
    fn unless_woken(&self, state: u8, sleep: impl FnOnce()) {
        if self.state.compare_exchange(AWAKE, state, Ordering::AcqRel, Ordering::Acquire).is_ok() {
            sleep();
        }
        self.state.swap(AWAKE, Ordering::AcqRel);
    }
}

impl Wake for Sleeper {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        match (self.state.swap(WOKEN, Ordering::AcqRel), self.pipe.get()) {
            (PARKED, _) => self.thread.unpark(),
            (POLLING, Some(pipe)) => drop((&pipe.writer).write(&[1])),
            _ => {}
        }
    }
}

/// A pipe that is written to at most once a sleep, and so is never full.
struct WakePipe {
    reader: PipeReader,
    writer: PipeWriter,
    /// It holds a byte, which is read before the next sleep: the thread that was woken has its work to do first.
    is_written: AtomicBool,
}

impl WakePipe {
    fn drain(&self) {
        if self.is_written.load(Ordering::Relaxed) {
            let _ = (&self.reader).read(&mut [0; 8]);
        }
    }
}
