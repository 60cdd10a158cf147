//! Runs a state machine on one byte stream and one timer, within the task that polls it.
//!
//! Each turn writes, reads, and only then checks the deadline: unread bytes may show that the peer is alive.

use std::fmt;
use std::io;
use std::task::{Context, Poll, Waker, ready};

use bytes::BytesMut;
use netchan_proto::conn::{Connection, ConnectionError};
use netchan_proto::limits::CLOSE_TIMEOUT;
use netchan_proto::{ErrorCode, Instant};

use crate::driver::tls::{self, News, TlsStream};
use crate::driver::{Runtime, Timer};
use crate::machine::{DisconnectReason, Machine};

/// Turns after which the task lets others run.
const TURNS: u32 = 64;
/// Bytes discarded at a time while a connection closes.
const DISCARDED: usize = 4 << 10;

/// What a peer is told that uses no TLS.
pub(super) const TLS_REQUIRED: &str = "this node requires TLS: connect with --tls always, with a newer netchan, or through ssh or another tunnel";

/// Lets a machine work, and starts its blocking jobs.
pub(crate) fn work<Rt: Runtime>(machine: &mut impl Machine, now: Instant, cx: &mut Context<'_>) {
    machine.work(now, cx.waker());
    while let Some(job) = machine.take_job() {
        drop(Rt::spawn_blocking(move || job.run()));
    }
}

/// One byte stream and its timer.
pub(crate) struct StreamDriver<Rt: Runtime> {
    stream: TlsStream<Rt>,
    timer: Rt::Timer,
    /// Writing failed. What the peer sent before can still be read.
    broken: Option<io::Error>,
    /// Why this side ended the stream before the machine could see it.
    refused: Option<ConnectionError>,
    /// Everything was written; the peer has until then to read it and close.
    closing: Option<Instant>,
    /// The writing half has ended.
    is_shut: bool,
}

impl<Rt: Runtime> StreamDriver<Rt> {
    pub(crate) fn new(stream: TlsStream<Rt>, timer: Rt::Timer) -> StreamDriver<Rt> {
        StreamDriver { stream, timer, broken: None, refused: None, closing: None, is_shut: false }
    }

    /// Tells a machine whose peer has connected that the stream is lost, and why: it logs and counts it.
    pub(crate) fn report(&mut self, lost: DisconnectReason, machine: &mut impl Machine) {
        let why = self.refused.take().map_or(lost, DisconnectReason::from);
        machine.disconnected(why, self.timer.now());
    }

    /// The stream and the timer, for whoever continues the connection.
    pub(crate) fn into_parts(self) -> (TlsStream<Rt>, Rt::Timer) {
        (self.stream, self.timer)
    }

    /// Drives `machine` until its handshake is complete.
    ///
    /// # Errors
    /// The stream is lost, or the machine is over.
    pub(crate) fn poll_handshake(
        &mut self,
        machine: &mut impl Machine,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), DisconnectReason>> {
        loop {
            work::<Rt>(machine, self.timer.now(), cx);
            if machine.connection().is_some_and(|connection| connection.is_ready()) {
                return Poll::Ready(Ok(()));
            }
            if let Err(lost) = ready!(self.poll_turn(machine, cx)) {
                return Poll::Ready(Err(lost));
            }
        }
    }

    /// Drives `machine` until its stream is lost or it is over. The machine gets `waker`, which must wake the task.
    pub(crate) fn poll_drive(
        &mut self,
        machine: &mut impl Machine,
        waker: &Waker,
        cx: &mut Context<'_>,
    ) -> Poll<DisconnectReason> {
        for _ in 0..TURNS {
            work::<Rt>(machine, self.timer.now(), &mut Context::from_waker(waker));
            match self.poll_turn(machine, cx) {
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(lost)) => return Poll::Ready(lost),
                Poll::Pending => return Poll::Pending,
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Writes and reads without waiting; if nothing moved, checks the deadline. Ready: the machine may have something to
    /// do. Pending: the task is woken when anything can move.
    pub(crate) fn poll_turn(
        &mut self,
        machine: &mut impl Machine,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), DisconnectReason>> {
        let mut is_over = machine.is_over();
        if let Some(connection) = machine.connection() {
            let wrote = self.write(connection, cx);
            let moved = self.read(connection, cx)? || wrote;
            if moved {
                return Poll::Ready(Ok(()));
            }
            is_over |= connection.is_over();
            is_over &= !connection.has_outbound() || self.broken.is_some();
        }
        if is_over {
            return self.poll_close(cx).map(|()| Err(DisconnectReason::Eof));
        }
        if let Some(error) = self.broken.take() {
            return Poll::Ready(Err(error.into()));
        }
        if self.timer.poll(machine.deadline(), cx).is_ready() {
            machine.handle_timeout(self.timer.now());
            return Poll::Ready(Ok(()));
        }
        Poll::Pending
    }

    /// Ends the writing half, and discards what the peer still sends: closing a socket with unread bytes would make the
    /// operating system drop bytes on their way to the peer.
    fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if !self.is_shut && self.broken.is_none() {
            self.is_shut = self.stream.poll_close(cx).is_ready();
        }
        let now = self.timer.now();
        let until = *self.closing.get_or_insert(now.plus(CLOSE_TIMEOUT));
        let mut discarded = BytesMut::with_capacity(DISCARDED);
        for _ in 0..TURNS {
            if self.broken.is_some() || now >= until {
                return Poll::Ready(());
            }
            match self.stream.poll_discard(&mut discarded, cx) {
                Poll::Ready(Ok(0) | Err(_)) => return Poll::Ready(()),
                Poll::Ready(Ok(_)) => discarded.clear(),
                Poll::Pending => return self.timer.poll(Some(until), cx),
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Writes what the stream accepts without waiting.
    pub(crate) fn flush(&mut self, machine: &mut impl Machine, cx: &mut Context<'_>) {
        if let Some(connection) = machine.connection() {
            self.write(connection, cx);
        }
    }

    /// Writes until the stream accepts no more. Returns whether it accepted anything.
    fn write(&mut self, connection: &mut Connection, cx: &mut Context<'_>) -> bool {
        let mut moved = false;
        if let Some(news) = self.stream.take_news() {
            self.tell(connection, news);
        }
        if let Some(heartbeat) = connection.take_heartbeat() {
            self.stream.keep_alive_after(heartbeat);
        }
        if connection.is_over() {
            self.stream.stop_waiting();
        }
        while connection.has_outbound() && self.broken.is_none() {
            match self.stream.poll_write(connection.outbound(), cx) {
                Poll::Ready(Ok(0)) => self.broken = Some(io::ErrorKind::WriteZero.into()),
                Poll::Ready(Ok(_)) => moved = true,
                Poll::Ready(Err(error)) => self.broken = Some(error),
                Poll::Pending => break,
            }
        }
        if let Poll::Ready(Err(error)) = self.stream.poll_flush(cx) {
            self.broken.get_or_insert(error);
        }
        connection.hold_written(self.stream.held());
        moved
    }

    /// Reads once. Returns whether there were bytes or the end.
    fn read(&mut self, connection: &mut Connection, cx: &mut Context<'_>) -> io::Result<bool> {
        if !connection.wants_read() {
            return Ok(false);
        }
        let read = self.stream.poll_read(connection.read_buf(), cx);
        if let Some(news) = self.stream.take_news() {
            self.tell(connection, news);
        }
        match read {
            Poll::Ready(Ok(0)) => connection.end_of_stream(),
            Poll::Ready(Ok(count)) => connection.received(count, self.timer.now()),
            Poll::Ready(Err(error)) => {
                self.refused = tls::refusal(&error);
                return Err(error);
            }
            Poll::Pending if self.stream.take_partial() => connection.received_part(self.timer.now()),
            Poll::Pending => {
                connection.read_would_block();
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Tells a connection what is known of its stream, before it gets the first bytes.
    #[cold]
    fn tell(&mut self, connection: &mut Connection, news: News) {
        match news {
            News::Transport(transport) => {
                connection.set_transport(transport);
                if let Some(certificate) = self.stream.listener_certificate() {
                    connection.set_listener_certificate(certificate);
                }
            }
            News::Refused => self.refused = Some(connection.close_with(ErrorCode::DENIED, TLS_REQUIRED)),
        }
    }
}

impl<Rt: Runtime> fmt::Debug for StreamDriver<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StreamDriver").field("broken", &self.broken).finish_non_exhaustive()
    }
}
