//! Runs a client's state machine within the task that polls it, and connects whenever the machine wants a connection.

use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use netchan_proto::Instant;
use netchan_proto::limits::PEER_TIMEOUT;

use crate::driver::ending::EndWatch;
use crate::driver::silence::{Sign, poll_attempt};
use crate::driver::stream_driver::{StreamDriver, work};
use crate::driver::tls::TlsStream;
use crate::driver::{BoxFuture, Connected, Connector, NodeRuntime, Runtime, Timer};
use crate::machine::{ConnectingMachine, DisconnectReason};

/// The silence after which a peer that may be replaced is sent PING.
const EARLY_PING: Duration = Duration::from_secs(3);
/// The time that its answer may take before the client looks for a successor, and the pause between two looks.
const OVERDUE: Duration = Duration::from_secs(1);

/// Finds out whether another node has taken over from the peer of a connection.
pub(crate) type Replaced = Box<dyn Fn() -> BoxFuture<bool> + Send>;

enum Link<Rt: Runtime> {
    Down,
    Connecting(BoxFuture<Result<Connected<Rt::Stream>, DisconnectReason>>),
    Up(StreamDriver<Rt>),
}

/// The connection of a client, and the means to make the next one.
pub(super) struct ClientLink<Rt: Runtime> {
    /// Keeps the node alive.
    runtime: Arc<NodeRuntime<Rt>>,
    connector: Connector<Rt::Stream>,
    link: Link<Rt>,
    /// The time at which the present attempt had its byte stream.
    connected_at: Option<Instant>,
    /// A peer has accepted the present attempt. That is progress only once, since an attempt may try one node after another.
    is_accepted: bool,
    /// Ready when the connection is to be replaced.
    moved: Option<BoxFuture<()>>,
    replaced: Option<Replaced>,
    /// The look for a successor, while the peer is silent.
    look: Option<BoxFuture<bool>>,
    /// The end of the last look.
    looked_at: Instant,
    end: EndWatch,
    timer: Rt::Timer,
}

impl<Rt: Runtime> ClientLink<Rt> {
    /// Not connected yet.
    pub(super) fn new(runtime: Arc<NodeRuntime<Rt>>, connector: Connector<Rt::Stream>) -> ClientLink<Rt> {
        let timer = runtime.runtime().timer();
        ClientLink {
            end: runtime.ending.watch(),
            runtime,
            connector,
            link: Link::Down,
            connected_at: None,
            is_accepted: false,
            moved: None,
            replaced: None,
            look: None,
            looked_at: Instant(0),
            timer,
        }
    }

    /// One step: connects, writes, reads, or waits. Ready: the machine may have something to do.
    pub(super) fn poll_step(
        &mut self,
        machine: &mut impl ConnectingMachine,
        now: Instant,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        if let Err(why) = self.end.check(cx.waker())
            && self.outlasts_node(machine)
        {
            return self.lost(machine, DisconnectReason::Failed(why));
        }
        match &mut self.link {
            Link::Down if machine.wants_connect(now) => {
                (self.link, self.is_accepted) = (Link::Connecting((self.connector)()), false);
                return Poll::Ready(());
            }
            Link::Down => {}
            Link::Connecting(attempt) => match poll_attempt(|| attempt.as_mut().poll(cx)) {
                (Poll::Ready(Ok(Connected { stream, side, trusted, moved, security, address })), _) => {
                    Sign::Heard.give();
                    self.connected_at = Some(now);
                    (self.moved, self.replaced) = (moved, address.replaced);
                    machine.connected(side, trusted, now);
                    if let Some(connection) = machine.connection().filter(|_| self.replaced.is_some()) {
                        connection.ping_after(EARLY_PING);
                    }
                    let stream = TlsStream::new(stream, security);
                    self.link = Link::Up(StreamDriver::new(stream, self.runtime.runtime().timer()));
                    return Poll::Ready(());
                }
                (Poll::Ready(Err(lost)), _) => return self.lost(machine, lost),
                (Poll::Pending, true) if !self.is_accepted => {
                    Sign::Heard.give();
                    self.is_accepted = true;
                    machine.connecting(now);
                }
                (Poll::Pending, _) => {}
            },
            Link::Up(_) if machine.connection().is_none() => {
                return self.lost(machine, DisconnectReason::Eof);
            }
            Link::Up(_) if self.moved.as_mut().is_some_and(|moved| moved.as_mut().poll(cx).is_ready()) => {
                return self.lost(machine, DisconnectReason::Moved);
            }
            Link::Up(driver) => {
                if let Some(connection) = machine.connection() {
                    self.runtime.spare_buffers.lend(connection);
                }
                return match driver.poll_turn(machine, cx) {
                    Poll::Ready(Ok(())) => {
                        if machine.connection().is_some_and(|connection| connection.last_progress() >= now) {
                            Sign::Heard.give();
                        }
                        Poll::Ready(())
                    }
                    Poll::Ready(Err(lost)) => self.lost(machine, lost),
                    Poll::Pending => {
                        if let Some(connection) = machine.connection() {
                            self.runtime.spare_buffers.collect(connection);
                        }
                        self.poll_successor(machine, cx)
                    }
                };
            }
        }
        if self.timer.poll(machine.deadline(), cx).is_ready() {
            machine.handle_timeout(now);
            return Poll::Ready(());
        }
        Poll::Pending
    }

    /// Returns true if the client would go on although its node has shut down.
    #[cold]
    fn outlasts_node(&self, machine: &mut impl ConnectingMachine) -> bool {
        match self.link {
            Link::Down => machine.wants_connect(Instant(u64::MAX)),
            Link::Connecting(_) => true,
            // A connection to the node itself has its last records, and ends after them.
            Link::Up(_) => {
                let peer = machine.connection().and_then(|connection| Some(connection.peer()?.node));
                peer != Some(self.runtime.node().id())
            }
        }
    }

    /// Leaves a silent peer as soon as another node has taken over. One that is only slow keeps its connection.
    fn poll_successor(&mut self, machine: &mut impl ConnectingMachine, cx: &mut Context<'_>) -> Poll<()> {
        let Some(replaced) = &self.replaced else { return Poll::Pending };
        let since = machine.connection().and_then(|connection| connection.unanswered_since());
        if since.is_none_or(|since| {
            self.timer.poll(Some(since.max(self.looked_at).plus(OVERDUE)), cx).is_pending()
        }) {
            self.look = None;
            return Poll::Pending;
        }
        if ready!(self.look.get_or_insert_with(replaced).as_mut().poll(cx)) {
            return self.lost(machine, DisconnectReason::Moved);
        }
        (self.look, self.looked_at) = (None, self.timer.now());
        Poll::Ready(())
    }

    fn lost(&mut self, machine: &mut impl ConnectingMachine, lost: DisconnectReason) -> Poll<()> {
        (self.link, self.moved, self.look) = (Link::Down, None, None);
        let now = self.timer.now();
        let has_lasted = self.connected_at.take().is_some_and(|at| now.since(at) > PEER_TIMEOUT);
        if has_lasted { Sign::Lost } else { Sign::Refused }.give();
        machine.disconnected(lost, now);
        Poll::Ready(())
    }
}

/// A client and its connection.
pub(crate) struct ClientDriver<M, Rt: Runtime> {
    pub(crate) machine: M,
    connection: ClientLink<Rt>,
    /// The time of the last step, used until the next.
    pub(crate) now: Instant,
}

impl<M: ConnectingMachine, Rt: Runtime> ClientDriver<M, Rt> {
    /// Not connected yet.
    pub(crate) fn new(
        machine: M,
        runtime: Arc<NodeRuntime<Rt>>,
        connector: Connector<Rt::Stream>,
    ) -> ClientDriver<M, Rt> {
        let connection = ClientLink::new(runtime, connector);
        ClientDriver { machine, now: connection.timer.now(), connection }
    }

    pub(crate) fn new_timer(&self) -> Rt::Timer {
        self.connection.runtime.runtime().timer()
    }

    /// Drives the machine until `found` returns something.
    pub(crate) fn poll_until<T>(
        &mut self,
        cx: &mut Context<'_>,
        mut found: impl FnMut(&mut M) -> Option<T>,
    ) -> Poll<T> {
        loop {
            work::<Rt>(&mut self.machine, self.now, cx);
            if let Some(found) = found(&mut self.machine) {
                return Poll::Ready(found);
            }
            ready!(self.poll_step(cx));
        }
    }

    /// See [`ClientLink::poll_step`].
    pub(crate) fn poll_step(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.now = self.connection.timer.now();
        self.connection.poll_step(&mut self.machine, self.now, cx)
    }

    /// Writes what can be written without waiting, since the program may not poll again soon.
    #[cold]
    pub(crate) fn flush(&mut self, cx: &mut Context<'_>) {
        if let Link::Up(driver) = &mut self.connection.link {
            driver.flush(&mut self.machine, cx);
        }
    }

    /// Closes the connection, if there is one.
    pub(crate) fn disconnect(&mut self) {
        self.connection.link = Link::Down;
    }
}

/// Drives a machine until `found` returns something.
pub(crate) async fn drive<M: ConnectingMachine, Rt: Runtime, T>(
    runtime: Arc<NodeRuntime<Rt>>,
    machine: M,
    connector: Connector<Rt::Stream>,
    mut found: impl FnMut(&mut M) -> Option<T>,
) -> T {
    let mut driver = ClientDriver::new(machine, runtime, connector);
    poll_fn(|cx| {
        driver.now = driver.connection.timer.now();
        driver.poll_until(cx, &mut found)
    })
    .await
}

impl<M, Rt: Runtime> fmt::Debug for ClientDriver<M, Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientDriver").field("now", &self.now).finish_non_exhaustive()
    }
}
