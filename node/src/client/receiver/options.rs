//! What a receiver is asked for, and what it returns.

use netchan_proto::limits::CREDIT_WINDOW;
use netchan_proto::{ChannelName, Content, CursorName, Filter, Record, Start, Timestamp};

use crate::client::reconnect::GiveUp;
use crate::error::Error;

/// What to receive, and how.
#[derive(Clone, Debug)]
pub struct ReceiverOptions {
    /// The channel.
    pub name: ChannelName,
    /// Where to begin. Default: with the next record to come.
    pub start: Start,
    /// The flow control window: bytes that may be in flight to this receiver, and so in its memory. At least 64 KiB. A single
    /// batch may be larger. The default of 1 MiB grows over a long round trip, and any other size is fixed.
    pub window: u64,
    /// Whether to wait for a channel that does not exist yet. Default: yes.
    pub wait: bool,
    /// Whether to continue past the records that exist at the first connection. Default: yes.
    pub follow: bool,
    /// Ends before the first record at or after this time. Default: none.
    pub until: Option<Timestamp>,
    /// What the channel's payloads must be. Default: anything.
    pub content: Option<Wanted>,
    /// Only records that match; the sender applies the filter. Default: all.
    pub filter: Option<Filter>,
    /// The cursor to take and to begin at. It is created at `start` if it does not exist. Default: none.
    pub cursor: Option<CursorName>,
    /// When to stop trying to reach the node. Default: never.
    pub give_up: Option<GiveUp>,
}

/// Returns true for the value of the option `window` that grows.
pub(crate) fn window_grows(window: u64) -> bool {
    window == CREDIT_WINDOW
}

/// The value of the option `window` that never allows more than `bytes`.
pub(crate) fn fixed_window(bytes: u64) -> u64 {
    bytes - u64::from(window_grows(bytes))
}

/// The content that a channel's payloads must have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// The content.
    pub content: Content,
    /// Whether to accept a channel that has records but no declared content.
    pub trust: bool,
}

impl ReceiverOptions {
    /// The defaults, for the channel `name`.
    pub fn new(name: ChannelName) -> ReceiverOptions {
        ReceiverOptions {
            name,
            start: Start::Latest,
            window: CREDIT_WINDOW,
            wait: true,
            follow: true,
            until: None,
            content: None,
            filter: None,
            cursor: None,
            give_up: None,
        }
    }
}

/// The result of [`ReceiverCore::next`](crate::ReceiverCore::next).
#[derive(Clone, Debug)]
#[must_use = "a record that is dropped is lost"]
pub enum Next<T = Record> {
    /// The next record.
    Record(T),
    /// A gap or a truncation, reported once: records follow. After any other error comes [`Next::Over`].
    Error(Error),
    /// Nothing will follow: the channel is sealed and was received to its end, or the requested end is reached.
    Over,
    /// Nothing now: connect, read, write or wait, then ask again.
    Idle,
}
