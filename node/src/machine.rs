//! The contract between a machine, which speaks the protocol, and its driver, which has the socket, the timer and the threads.
//!
//! A driver runs any machine like this:
//!
//! ```text
//! loop {
//!     machine.work(now, waker)                  // handles received frames, and queues frames to send
//!     while let Some(job) = machine.take_job()
//!         run the job on a thread that may block
//!     connection = machine.connection()         // None: nothing to read or write now
//!     write connection.outbound() until the socket accepts no more
//!     if connection.wants_read(): read into connection.read_buf(); then received() or end_of_stream()
//!     if machine.deadline() has passed: machine.handle_timeout(now)   // after reading, never before
//!     machine.is_over() and nothing left to write: close the socket
//!     if nothing was done: wait for the socket, the deadline or the waker
//! }
//! ```

use std::fmt;
use std::task::Waker;

pub(crate) use netchan_proto::client::parts::is_final;
use netchan_proto::conn::{Connection, ConnectionError};
use netchan_proto::{Instant, Side};

use crate::error::{Error, ErrorKind, Subject};
use crate::job::Job;

/// A side of the protocol on a byte stream.
pub trait Machine: Send {
    /// The connection whose bytes are to be read and written; `None` while there is none.
    fn connection(&mut self) -> Option<&mut Connection>;

    /// Does what can be done now, up to a limit. Call it again when `waker` is woken, and after reading or writing. `waker` is
    /// woken at once if the limit was reached.
    fn work(&mut self, now: Instant, waker: &Waker);

    /// The next job that may block. Its result goes to the machine by itself, and wakes it.
    fn take_job(&mut self) -> Option<Job> {
        None
    }

    /// When [`handle_timeout`](Self::handle_timeout) is to be called.
    fn deadline(&self) -> Option<Instant>;

    /// Handles a deadline that has passed. Read the socket first: its data may show that the peer is alive.
    fn handle_timeout(&mut self, now: Instant);

    /// The byte stream is gone, or could not be connected.
    fn disconnected(&mut self, why: DisconnectReason, now: Instant);

    /// Whether the machine is done for good. Its connection may still have something to write.
    fn is_over(&self) -> bool;
}

/// A machine whose driver connects the byte stream, again after each loss. Report a failed attempt as
/// [`disconnected`](Machine::disconnected).
pub trait ConnectingMachine: Machine {
    /// Whether to connect a byte stream now. If not, ask again at the [`deadline`](Machine::deadline) or when woken.
    fn wants_connect(&self, now: Instant) -> bool;

    /// The peer has accepted an attempt to connect. The time to give up counts from here until the attempt fails.
    fn connecting(&mut self, _now: Instant) {}

    /// A byte stream is connected. `side` is this program's side of it. `trusted`: only this machine's user can be the peer, so no
    /// token is needed.
    fn connected(&mut self, side: Side, trusted: bool, now: Instant);
}

/// Why there is no byte stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DisconnectReason {
    /// The peer closed it.
    Eof,
    /// Connecting, reading or writing failed, with this error of the operating system.
    Io(String),
    /// The byte stream ended, and the program gave no way to connect another.
    Final(String),
    /// One of the two sides ended it with an error of the protocol.
    Connection(ConnectionError),
    /// The channel was found on another node, to which the next byte stream leads.
    Moved,
    /// The program that has this machine's data directory open cannot be reached, with this error of the operating system.
    Holder(String),
    /// It is not known where to connect to. The error says what it is about.
    Failed(Error),
}

impl fmt::Display for DisconnectReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DisconnectReason::Eof => f.write_str("the peer closed the connection"),
            DisconnectReason::Holder(error) => {
                write!(
                    f,
                    "the program that has the data directory open is stopping or does not answer: {error}"
                )
            }
            DisconnectReason::Io(error) | DisconnectReason::Final(error) => f.write_str(error),
            DisconnectReason::Connection(error) => error.fmt(f),
            DisconnectReason::Moved => f.write_str("the channel is on another node"),
            DisconnectReason::Failed(error) => error.fmt(f),
        }
    }
}

impl DisconnectReason {
    /// Whether connecting again is impossible, or would not help.
    pub(crate) fn is_final(&self) -> bool {
        match self {
            DisconnectReason::Final(_) | DisconnectReason::Failed(_) => true,
            DisconnectReason::Connection(error) => is_final(error),
            _ => false,
        }
    }

    /// The error to report. `about` is the channel or the peer.
    pub(crate) fn to_error(&self, about: impl Subject) -> Error {
        match self {
            DisconnectReason::Connection(error) => connection_error(error, about),
            DisconnectReason::Failed(error) => error.clone(),
            DisconnectReason::Holder(_) => {
                Error::new(ErrorKind::Unreachable, self.to_string()).of(about).of_holder()
            }
            lost => Error::new(ErrorKind::Unreachable, lost.to_string()).of(about),
        }
    }
}

/// The error to report for a failed connection. `about` is the channel or the peer.
pub(crate) fn connection_error(error: &ConnectionError, about: impl Subject) -> Error {
    match error {
        ConnectionError::Ours { code, text } | ConnectionError::Theirs { code, text } => {
            Error::refusal(*code, None, text, about)
        }
        closed => Error::new(ErrorKind::Unreachable, closed.to_string()).of(about),
    }
}

impl From<std::io::Error> for DisconnectReason {
    fn from(error: std::io::Error) -> DisconnectReason {
        DisconnectReason::Io(error.to_string())
    }
}

impl From<ConnectionError> for DisconnectReason {
    fn from(error: ConnectionError) -> DisconnectReason {
        DisconnectReason::Connection(error)
    }
}
