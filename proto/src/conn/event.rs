//! Events that a connection reports to its owner, and the errors that end it.

use bytes::Bytes;

use crate::batch::digest::Digest;
use crate::error_code::ErrorCode;
use crate::permissions::Permissions;
use crate::types::{NodeId, Offset};
use crate::wire::{
    Append, Call, End, Ends, ErrorFrame, Gap, GoAway, Open, Opened, Progress, PublishAck, PublishNote,
    PublishOpen, PublishOpened, Reply, Request, Roles, Seek, Seeked, StreamId, Truncated, Watch, Watched,
    Work,
};

/// The node at the other end, as the handshake told it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its identity; [`NodeId::NONE`] if it did not say.
    pub node: NodeId,
    /// What it does on this connection.
    pub roles: Roles,
    /// What its token permits for all channels; everything, where no token was asked for. See
    /// [`Connection::rights`](super::Connection::rights).
    pub may: Permissions,
}

/// Something that happened on a connection, in the order in which it arrived.
#[derive(Clone, derive_more::Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The handshake is done: streams may be opened.
    Ready(Peer),
    /// The peer is going to stop.
    GoAway(GoAway),
    /// A stream that this side opened, or its request, ended with an error.
    StreamError(StreamId, ErrorFrame),
    /// The reply to a request of this side.
    Reply(StreamId, Reply),

    /// Receiver: reading begins.
    Opened(StreamId, Opened),
    /// Receiver: the channel does not exist yet.
    Waiting(StreamId),
    /// Receiver: a part of the channel's batches.
    Data(StreamId, #[debug("{} bytes", _1.len())] Bytes),
    /// Receiver: the sender's end of the log.
    Progress(StreamId, Progress),
    /// Receiver: records that are gone.
    Gap(StreamId, Gap),
    /// Receiver: the log was rolled back.
    Truncated(StreamId, Truncated),
    /// Receiver: reading continues from the place it asked for.
    Seeked(StreamId, Seeked),
    /// Receiver: the digest of the sealed channel.
    Digest(StreamId, Digest),
    /// Receiver: report with [`tell_received`](super::Connection::tell_received) when the application has received all
    /// records before this offset.
    Await(StreamId, Offset),
    /// Receiver, publisher or watcher: the stream ended.
    End(StreamId, End),

    /// Publisher: publishing begins.
    PublishOpened(StreamId, PublishOpened),
    /// Publisher: records are written, or durable.
    PublishAck(StreamId, PublishAck),

    /// Watcher: channels that match.
    Watched(StreamId, Watched),

    /// Node with the channels: a request to answer with [`reply`](super::Connection::reply) or
    /// [`stream_error`](super::Connection::stream_error).
    Request(StreamId, Request),
    /// Node with the channels: a peer wants to receive a channel.
    OpenRequest(StreamId, Open),
    /// Node with the channels: continue from another place.
    SeekRequest(StreamId, Seek),
    /// Node with the channels: end the stream.
    CloseRequest(StreamId),
    /// Node with the channels: the receiving application has all records before this offset.
    Received(StreamId, Offset),
    /// Sender of data: the peer allows more bytes.
    Credit(StreamId),
    /// Node with the channels: a peer wants to publish.
    PublishRequest(StreamId, PublishOpen),
    /// Node with the channels: a part of the published batches.
    PublishData(StreamId, #[debug("{} bytes", _1.len())] Bytes),
    /// Node with the channels: a note to store.
    NoteRequest(StreamId, PublishNote),
    /// Node with the channels: the publisher has sent everything.
    PublishCloseRequest(StreamId),
    /// Node with the channels: a peer wants the channels that match a pattern, and new ones as they are created.
    WatchRequest(StreamId, Watch),
    /// Node with the channels: a peer wants to work on the records of a channel. Its messages are [`Event::Data`].
    WorkRequest(StreamId, Work),
    /// Node with the channels: a peer wants to send jobs, and their results. Its messages are [`Event::Data`].
    CallRequest(StreamId, Call),
    /// Node with the channels: the next published batch is an atomic append.
    AppendRequest(StreamId, Append),
    /// Publisher: an append has stored no records, and this is the channel's next offset.
    AppendReply(StreamId, Offset),
    /// Node with the channels: a peer wants the ends of the channels that match a pattern, as they change.
    WatchEndsRequest(StreamId, Watch),
    /// Watcher: the ends of channels that match.
    Ends(StreamId, Ends),
}

/// Why a connection ended. The ERROR for the peer, if there is one, is in the output already.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectionError {
    /// This side ended it, for a fault or the silence of the peer.
    #[error("{code}: {text}")]
    Ours {
        /// The code sent to the peer.
        code: ErrorCode,
        /// The text sent to the peer.
        text: String,
    },
    /// The peer ended the connection with an error.
    #[error("the peer reported {code}: {text}")]
    Theirs {
        /// The peer's code.
        code: ErrorCode,
        /// The peer's text. Not to be trusted.
        text: String,
    },
    /// The byte stream ended.
    #[error("the peer closed the connection")]
    Closed,
}

impl ConnectionError {
    /// The error code, if there is one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            ConnectionError::Ours { code, .. } | ConnectionError::Theirs { code, .. } => Some(*code),
            ConnectionError::Closed => None,
        }
    }
}

/// The connection has as many streams open as it may. Nothing was sent; retry when one has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many open streams on this connection")]
pub struct Full;
