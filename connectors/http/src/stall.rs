//! Ends the connections of clients that read nothing, ask nothing, or have vanished. Each would otherwise keep its memory and its slot.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use hyper::rt::Timer;
use hyper_util::rt::TokioTimer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Sleep, sleep};

use crate::limits::{PROXY_TIMEOUT, TIMEOUT, VANISHED};

/// What the requests of a connection have told about its client.
#[derive(Debug, Default)]
pub(crate) struct Peer {
    pub(crate) is_proxy: AtomicBool,
    /// An event stream begins with the next write.
    pub(crate) awaits_events: AtomicBool,
}

/// The timer of hyper's wait for the next request, which it prolongs for a proxy.
pub(crate) struct RequestTimer(pub(crate) Arc<Peer>);

impl RequestTimer {
    fn prolong(&self, deadline: Instant) -> Instant {
        if self.0.is_proxy.load(Ordering::Relaxed) { deadline + (PROXY_TIMEOUT - TIMEOUT) } else { deadline }
    }
}

impl Timer for RequestTimer {
    fn sleep(&self, time: Duration) -> Pin<Box<dyn hyper::rt::Sleep>> {
        self.sleep_until(self.now() + time)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn hyper::rt::Sleep>> {
        TokioTimer::new().sleep_until(self.prolong(deadline))
    }

    fn reset(&self, sleep: &mut Pin<Box<dyn hyper::rt::Sleep>>, deadline: Instant) {
        TokioTimer::new().reset(sleep, self.prolong(deadline));
    }

    fn now(&self) -> Instant {
        TokioTimer::new().now()
    }
}

/// A socket whose writes fail when they make no progress for [`TIMEOUT`].
pub(crate) struct WriteTimeout {
    socket: TcpStream,
    peer: Arc<Peer>,
    stalled: Option<Pin<Box<Sleep>>>,
}

impl WriteTimeout {
    pub(crate) fn new(socket: TcpStream, peer: Arc<Peer>) -> WriteTimeout {
        limit_resending(&socket, TIMEOUT);
        WriteTimeout { socket, peer, stalled: None }
    }
}

/// Linux would send again for a quarter of an hour, and small writes never fill the buffer, so they never stall.
fn limit_resending(socket: &TcpStream, time: Duration) {
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::net::sockopt::set_tcp_user_timeout(socket, time.as_millis() as u32) {
        tracing::debug!(%error, "a vanished client will be noticed late");
    }
    #[cfg(not(target_os = "linux"))]
    let _ = (socket, time);
}

impl AsyncRead for WriteTimeout {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buf)
    }
}

impl AsyncWrite for WriteTimeout {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.peer.awaits_events.swap(false, Ordering::Relaxed) {
            limit_resending(&self.socket, VANISHED);
        }
        let written = Pin::new(&mut self.socket).poll_write_vectored(cx, bufs);
        if written.is_ready() {
            self.stalled = None;
            return written;
        }
        let deadline = self.stalled.get_or_insert_with(|| Box::pin(sleep(TIMEOUT)));
        deadline.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into()))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
