//! A receiver that resumes and a publisher that resends, over as many connections as it takes.
//!
//! A [`Reconnect`] holds the current connection and says when to make the next one; the code with the socket and the timer
//! needs nothing else. A [`Receiver`] or a [`Publisher`] borrows it to handle the connection's events, and keeps the state
//! that outlives a connection. Each has a `Reconnect` of its own.
//!
//! ```text
//! loop {
//!     while let Some(event) = client.poll(&mut reconnect, now)? { ... }
//!     if reconnect.wants_connect(now): connect; then on_connected(..), or on_lost(now)
//!     with reconnect.connection(): write, then read; if that is None, close the socket
//!     if the socket has failed, or the connection is over and all is written: close the socket; on_lost(now)
//!     reconnect.handle_timeout(now)
//!     if nothing was read or written: wait for the socket, or until reconnect.deadline()
//! }
//! ```
//!
//! The examples `receiver` and `publisher` run this loop on a `TcpStream`.

mod error;
mod publisher;
mod receiver;
mod reconnect;

pub use self::error::ClientError;
pub use self::publisher::{Publisher, PublisherEvent, SendError};
pub use self::receiver::{Receiver, ReceiverEvent};
pub use self::reconnect::Reconnect;

/// For `netchan-node`, which shares connections between receivers and publishers between threads. Like the hidden methods in
/// this module, these are no public API.
#[doc(hidden)]
pub mod parts {
    pub use super::error::{is_final, is_refusal_of_data};
    pub use super::publisher::outbox::{Outbox, Queued, Sifted};
    pub use super::publisher::publication::{Publication, Share, Turn};
    pub use super::receiver::records::Step;
    pub use super::reconnect::Passed;
}
