//! The table of all frames: number, name and payload; for a request also the channel that it names, its reply, and the role and the
//! right that the peer needs for it.
//!
//! The constants of [`FrameType`] and the types [`Message`], [`Request`] and [`Reply`] are made from it. ARCHITECTURE.md
//! lists what a new request needs besides its rows here.

use bytes::Bytes;

use super::admin::{Description, Loss, SettingsChange, Truncate};
use super::append::Append;
use super::control::{ErrorFrame, GoAway};
use super::cursor::{CursorCommit, CursorInfo, CursorKey, CursorSet, CursorTake, Cursors, CursorsReply};
use super::decode::{DecodeError, range, whole};
use super::deletions::{Deletions, DeletionsReply, PatternCursor};
use super::ends::Ends;
use super::frame::{FrameType, Scope};
use super::handshake::{Auth, Hello, Reject, Relayed, Roles, Welcome};
use super::lookup::{Lookup, LookupReply};
use super::members::{Datagrams, ListMembers, MembersReply};
use super::message_part::MessagePart;
use super::parse::{Payload, Put};
use super::publish::{PublishAck, PublishNote, PublishOpen, PublishOpened};
use super::request::{Done, List, ListReply, LogInfo};
use super::serves::Serves;
use super::status::{NodeStatus, Readers, ReadersReply};
use super::stream::{End, Gap, Open, Opened, Progress, Range, Seek, Seeked, Truncated};
use super::watch::{Watch, Watched};
use super::work::{Call, GroupsReply, QueuesReply, Work};
use crate::batch::digest::Digest;
use crate::bucket::BucketStatus;
use crate::error_code::ErrorCode;
use crate::permissions::Permissions;
use crate::types::{ChannelName, Offset};

/// What a peer needs to send a frame that opens a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Access {
    /// The role that it named in the handshake.
    pub role: Roles,
    /// The right that its token gives.
    pub right: Permissions,
}

/// Decodes a payload that fills its frame; a frame without a payload is a unit variant.
macro_rules! decode {
    ($kind:expr, $payload:expr, $make:expr, $type:ty) => {
        whole($kind, $payload, <$type>::parse).map($make)
    };
    ($kind:expr, $payload:expr, $make:expr) => {
        whole($kind, $payload, <()>::parse).map(|()| $make)
    };
}

/// Names a variant's field, if it has one.
macro_rules! bind {
    ($field:ident, $type:ty) => {
        $field
    };
}

/// The channel that a request names: none if its row says nothing of one.
macro_rules! channel {
    ($request:expr, $name:ident) => {
        None
    };
    ($request:expr, $name:ident, |$payload:ident| $channel:expr) => {
        if let Request::$name($payload) = $request { $channel } else { None }
    };
}

macro_rules! frames {
    (
        connection { $($(#[$c_doc:meta])* $c_number:literal $c_kind:ident $c_name:ident $(($c_type:ty))?;)* }
        stream { $($(#[$s_doc:meta])* $s_number:literal $s_kind:ident $s_name:ident $(($s_type:ty))?;)* }
        opening { $($(#[$o_doc:meta])* $o_number:literal $o_kind:ident $o_name:ident($o_type:ty), $o_role:ident, $o_right:ident;)* }
        replies { $($(#[$p_doc:meta])* $p_number:literal $p_kind:ident $p_name:ident($p_type:ty);)* }
        requests { $($(#[$r_doc:meta])* $r_number:literal $r_kind:ident $r_name:ident $(($r_type:ty))? $(of |$r_it:ident| $r_channel:expr)? => $r_reply:ident, $r_role:ident, $r_right:ident;)* }
    ) => {
        impl FrameType {
            $($(#[$c_doc])* pub const $c_kind: FrameType = FrameType($c_number);)*
            /// Ends a stream or the connection, with the reason.
            pub const ERROR: FrameType = FrameType(0x08);
            /// A part of the channel's batches.
            pub const DATA: FrameType = FrameType(0x15);
            /// A part of the published batches.
            pub const PUBLISH: FrameType = FrameType(0x22);
            $($(#[$s_doc])* pub const $s_kind: FrameType = FrameType($s_number);)*
            $($(#[$o_doc])* pub const $o_kind: FrameType = FrameType($o_number);)*
            $($(#[$p_doc])* pub const $p_kind: FrameType = FrameType($p_number);)*
            $($(#[$r_doc])* pub const $r_kind: FrameType = FrameType($r_number);)*

            /// All types that version 1 names.
            pub const ALL: &'static [FrameType] = &[
                $(FrameType::$c_kind,)* FrameType::ERROR, FrameType::DATA, FrameType::PUBLISH, $(FrameType::$s_kind,)*
                $(FrameType::$o_kind,)* $(FrameType::$p_kind,)* $(FrameType::$r_kind,)*
            ];

            /// The name that the spec uses; `None` for a type that version 1 does not name.
            #[must_use]
            pub fn name(self) -> Option<&'static str> {
                match self {
                    FrameType::ERROR => Some("ERROR"),
                    FrameType::DATA => Some("DATA"),
                    FrameType::PUBLISH => Some("PUBLISH"),
                    $(FrameType::$c_kind => Some(stringify!($c_kind)),)*
                    $(FrameType::$s_kind => Some(stringify!($s_kind)),)*
                    $(FrameType::$o_kind => Some(stringify!($o_kind)),)*
                    $(FrameType::$p_kind => Some(stringify!($p_kind)),)*
                    $(FrameType::$r_kind => Some(stringify!($r_kind)),)*
                    _ => None,
                }
            }

            /// Which streams it may be sent on; any, for a type that version 1 does not name.
            #[must_use]
            pub fn scope(self) -> Scope {
                match self {
                    $(FrameType::$c_kind)|* => Scope::Connection,
                    FrameType::ERROR => Scope::Any,
                    kind if kind.name().is_some() => Scope::Stream,
                    _ => Scope::Any,
                }
            }

            /// The reply to a request of this type; `None` for other frames.
            #[must_use]
            pub fn reply(self) -> Option<FrameType> {
                match self {
                    $(FrameType::$r_kind => Some(FrameType::$r_reply),)*
                    _ => None,
                }
            }

            /// What a peer needs to open a stream with this type; `None` for frames that don't open one.
            #[must_use]
            pub fn access(self) -> Option<Access> {
                match self {
                    $(FrameType::$o_kind => Some(Access { role: Roles::$o_role, right: Permissions::$o_right }),)*
                    $(FrameType::$r_kind => Some(Access { role: Roles::$r_role, right: Permissions::$r_right }),)*
                    _ => None,
                }
            }
        }

        /// A frame without its header.
        #[derive(Clone, derive_more::Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Message {
            $($(#[$c_doc])* $c_name $(($c_type))?,)*
            /// Ends a stream or the connection, with the reason.
            Error(ErrorFrame),
            $($(#[$o_doc])* $o_name($o_type),)*
            $($(#[$s_doc])* $s_name $(($s_type))?,)*
            /// A part of the channel's batches.
            Data(Range),
            /// A part of the published batches.
            Publish(Range),
            /// A request that one frame answers.
            Request(Request),
            /// The answer to a request.
            Reply(Reply),
            /// A type that this version does not know and may ignore.
            Ignorable {
                /// Its type; bit 7 is set.
                kind: FrameType,
                /// Its payload.
                #[debug("{} bytes", payload.len())]
                payload: Bytes,
            },
        }

        /// A request that one frame answers, on a stream of its own.
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Request {
            $($(#[$r_doc])* $r_name $(($r_type))?,)*
        }

        /// The answer to a [`Request`], if it is not an error.
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Reply {
            $($(#[$p_doc])* $p_name($p_type),)*
        }

        impl Request {
            /// The type of its frame.
            #[must_use]
            pub fn kind(&self) -> FrameType {
                match self {
                    $(Request::$r_name { .. } => FrameType::$r_kind,)*
                }
            }

            /// The channel that it names, for which the peer needs the right. `None` if it is about the node or all channels.
            #[must_use]
            pub fn channel(&self) -> Option<&ChannelName> {
                match self {
                    $(Request::$r_name { .. } => channel!(self, $r_name $(, |$r_it| $r_channel)?),)*
                }
            }
        }

        impl Reply {
            /// The type of its frame.
            #[must_use]
            pub fn kind(&self) -> FrameType {
                match self {
                    $(Reply::$p_name { .. } => FrameType::$p_kind,)*
                }
            }
        }

        impl Message {
            /// The type of its frame.
            #[must_use]
            pub fn kind(&self) -> FrameType {
                match self {
                    $(Message::$c_name { .. } => FrameType::$c_kind,)*
                    $(Message::$s_name { .. } => FrameType::$s_kind,)*
                    $(Message::$o_name { .. } => FrameType::$o_kind,)*
                    Message::Error(_) => FrameType::ERROR,
                    Message::Data(_) => FrameType::DATA,
                    Message::Publish(_) => FrameType::PUBLISH,
                    Message::Request(request) => request.kind(),
                    Message::Reply(reply) => reply.kind(),
                    Message::Ignorable { kind, .. } => *kind,
                }
            }

            /// Appends the payload; of DATA and PUBLISH only the position.
            pub(super) fn put(&self, out: &mut Vec<u8>) {
                match self {
                    $(Message::$c_name $((bind!(field, $c_type)))? => { $(<$c_type>::put(field, out);)? })*
                    $(Message::$s_name $((bind!(field, $s_type)))? => { $(<$s_type>::put(field, out);)? })*
                    $(Message::$o_name(field) => field.put(out),)*
                    Message::Error(error) => error.put(out),
                    Message::Data(range) | Message::Publish(range) => out.u64(range.at),
                    $(Message::Request(Request::$r_name $((bind!(field, $r_type)))?) => { $(<$r_type>::put(field, out);)? })*
                    $(Message::Reply(Reply::$p_name(field)) => field.put(out),)*
                    Message::Ignorable { payload, .. } => out.all(payload),
                }
            }

            /// Decodes the payload of a frame of type `kind`.
            pub(super) fn parse(kind: FrameType, payload: Bytes) -> Result<Message, DecodeError> {
                match kind {
                    FrameType::DATA => range(kind, payload).map(Message::Data),
                    FrameType::PUBLISH => range(kind, payload).map(Message::Publish),
                    FrameType::ERROR => decode!(kind, &payload, Message::Error, ErrorFrame),
                    $(FrameType::$c_kind => decode!(kind, &payload, Message::$c_name $(, $c_type)?),)*
                    $(FrameType::$s_kind => decode!(kind, &payload, Message::$s_name $(, $s_type)?),)*
                    $(FrameType::$o_kind => decode!(kind, &payload, Message::$o_name, $o_type),)*
                    $(FrameType::$p_kind => decode!(kind, &payload, Reply::$p_name, $p_type).map(Message::Reply),)*
                    $(FrameType::$r_kind => decode!(kind, &payload, Request::$r_name $(, $r_type)?).map(Message::Request),)*
                    _ if kind.is_ignorable() => Ok(Message::Ignorable { kind, payload }),
                    _ => Err(DecodeError::UnknownType { kind }),
                }
            }
        }
    };
}

frames! {
    connection {
        /// First frame of the side that connected.
        0x01 HELLO Hello(Hello);
        /// Accepts a HELLO.
        0x02 WELCOME Welcome(Welcome);
        /// Refuses a HELLO: no common version.
        0x03 REJECT Reject(Reject);
        /// Proves that the sender holds the token.
        0x04 AUTH Auth(Auth);
        /// Asks for a PONG with the same number.
        0x05 PING Ping(u64);
        /// Answers a PING.
        0x06 PONG Pong(u64);
        /// Announces that the sender stops, and takes no new streams.
        0x07 GOAWAY GoAway(GoAway);
        /// The connection is passed on from a peer that needs one of these tokens.
        0x09 RELAYED Relayed(Relayed);
        /// The streams and requests that a node serves. May be ignored.
        0x82 SERVES Serves(Serves);
        /// The total of all DATA on the connection beyond which the peer begins no further batches. May be ignored.
        0x83 SHARED_CREDIT SharedCredit(u64);
        /// Asks for no PING before this many seconds of silence. May be ignored.
        0x84 HEARTBEAT Heartbeat(u64);
    }
    stream {
        /// Reading begins.
        0x11 OPENED Opened(Opened);
        /// Raises the total number of bytes that the peer may send on the stream.
        0x12 CREDIT Credit(u64);
        /// Moves a receiver's stream to another place.
        0x13 SEEK Seek(Seek);
        /// Answers a SEEK; DATA continues from the new place.
        0x14 SEEKED Seeked(Seeked);
        /// The sender's end of the log.
        0x16 PROGRESS Progress(Progress);
        /// Records that are gone, and why.
        0x17 GAP Gap(Gap);
        /// The log was rolled back below the receiver's position.
        0x18 TRUNCATED Truncated(Truncated);
        /// The stream ends.
        0x19 END End(End);
        /// Asks the peer to end the stream.
        0x1A CLOSE Close(ErrorCode);
        /// The channel does not exist yet; OPENED follows when it does.
        0x1B WAITING Waiting;
        /// The application has received all records before this offset.
        0x1C RECEIVED Received(Offset);
        /// Asks for a RECEIVED once that offset is reached.
        0x1D AWAIT Await(Offset);
        /// Publishing begins.
        0x21 PUBLISH_OPENED PublishOpened(PublishOpened);
        /// Published records are written, or durable.
        0x23 PUBLISH_ACK PublishAck(PublishAck);
        /// A note that the node stores beside the producer's sequence.
        0x24 PUBLISH_NOTE PublishNote(PublishNote);
        /// Asks the node to end the stream once everything is acknowledged.
        0x25 PUBLISH_CLOSE PublishClose;
        /// Channels that match a WATCH.
        0x35 WATCHED Watched(Watched);
        /// Digest of a sealed channel. May be ignored.
        0x81 DIGEST Digest(Digest);
        /// The next published batch is stored whole or not at all.
        0x4A APPEND Append(Append);
        /// Answers an append that stored no records, with the channel's next offset: its condition has failed, or it had only a note.
        0x4B APPEND_REPLY AppendReply(Offset);
        /// The ends of channels that match a WATCH_ENDS.
        0x4D ENDS Ends(Ends);
    }
    opening {
        /// Receives a channel.
        0x10 OPEN Open(Open), RECEIVES, READ;
        /// Publishes to a channel.
        0x20 PUBLISH_OPEN PublishOpen(PublishOpen), PUBLISHES, PUBLISH;
        /// Lists the channels that match a pattern, and announces new ones.
        0x34 WATCH Watch(Watch), NONE, READ;
        /// Works on the records of a channel.
        0x42 WORK Work(Work), RECEIVES, WORK;
        /// Sends jobs to workers, and gets their results.
        0x43 CALL Call(Call), PUBLISHES, PUBLISH;
        /// Lists the channels that match a pattern with their ends, and announces each change of one.
        0x4C WATCH_ENDS WatchEnds(Watch), NONE, READ;
    }
    replies {
        /// Details of a channel.
        0x29 STAT_REPLY Stat(LogInfo);
        /// A page of channels.
        0x2B LIST_REPLY List(ListReply);
        /// The request was carried out.
        0x2E DONE Done(Done);
        /// A node's state and counters.
        0x31 STATUS_REPLY Status(NodeStatus);
        /// A page of receivers and publishers.
        0x33 READERS_REPLY Readers(ReadersReply);
        /// A channel's settings.
        0x37 DESCRIPTION Description(Description);
        /// A cursor.
        0x3C CURSOR_REPLY Cursor(CursorInfo);
        /// A page of cursors.
        0x3E CURSORS_REPLY Cursors(CursorsReply);
        /// A page of the nodes of a cluster.
        0x40 MEMBERS_REPLY Members(MembersReply);
        /// A page of groups of workers.
        0x45 GROUPS_REPLY Groups(GroupsReply);
        /// A node's role in its bucket.
        0x49 BUCKET_REPLY Bucket(Box<BucketStatus>);
        /// A page of deleted logs.
        0x4F DELETIONS_REPLY Deletions(DeletionsReply);
        /// A page of records that were found by their keys.
        0x0F LOOKUP_REPLY Lookup(LookupReply);
        /// A page of groups with their delayed jobs.
        0x0D QUEUES_REPLY Queues(QueuesReply);
    }
    requests {
        /// Creates a channel.
        0x26 CREATE Create(SettingsChange) of |it| Some(&it.name) => DESCRIPTION, PUBLISHES, CREATE;
        /// Changes a channel's settings.
        0x27 CHANGE Change(SettingsChange) of |it| Some(&it.name) => DESCRIPTION, PUBLISHES, CHANGE;
        /// Returns details of a channel.
        0x28 STAT Stat(ChannelName) of |it| Some(it) => STAT_REPLY, NONE, READ;
        /// Lists channels.
        0x2A LIST List(List) => LIST_REPLY, NONE, READ;
        /// Seals a channel.
        0x2C SEAL Seal(ChannelName) of |it| Some(it) => DONE, PUBLISHES, SEAL;
        /// Deletes a channel.
        0x2D DELETE Delete(ChannelName) of |it| Some(it) => DONE, PUBLISHES, DELETE;
        /// Deletes a channel's oldest records.
        0x2F TRUNCATE Truncate(Truncate) of |it| Some(&it.name) => DESCRIPTION, PUBLISHES, TRUNCATE;
        /// Returns a node's state and counters.
        0x30 STATUS Status => STATUS_REPLY, NONE, STATUS;
        /// Lists receivers and publishers.
        0x32 READERS Readers(Readers) of |it| it.channel.as_ref() => READERS_REPLY, NONE, STATUS;
        /// Returns a channel's settings.
        0x36 DESCRIBE Describe(ChannelName) of |it| Some(it) => DESCRIPTION, NONE, READ;
        /// Returns the end of the records that a repair has declared lost.
        0x1F LOSS Loss(Loss) of |it| Some(&it.name) => DONE, NONE, READ;
        /// Takes a cursor over, creating it if asked to.
        0x38 CURSOR_TAKE CursorTake(CursorTake) of |it| Some(&it.key.channel) => CURSOR_REPLY, RECEIVES, CURSORS;
        /// Commits a position to a cursor.
        0x39 CURSOR_COMMIT CursorCommit(CursorCommit) of |it| Some(&it.key.channel) => CURSOR_REPLY, RECEIVES, CURSORS;
        /// Moves a cursor to any place.
        0x3A CURSOR_SET CursorSet(CursorSet) of |it| Some(&it.key.channel) => CURSOR_REPLY, NONE, CURSORS;
        /// Deletes a cursor.
        0x3B CURSOR_DELETE CursorDelete(CursorKey) of |it| Some(&it.channel) => DONE, NONE, CURSORS;
        /// Lists cursors.
        0x3D CURSORS Cursors(Cursors) of |it| it.channel.as_ref() => CURSORS_REPLY, NONE, READ;
        /// Lists the nodes of the cluster, or those that have a channel.
        0x3F MEMBERS Members(ListMembers) of |it| it.channel.as_ref() => MEMBERS_REPLY, NONE, READ;
        /// Carries datagrams between members.
        0x41 DATAGRAMS Datagrams(Datagrams) => DONE, NONE, READ;
        /// Lists groups of workers.
        0x44 GROUPS Groups(Cursors) of |it| it.channel.as_ref() => GROUPS_REPLY, NONE, READ;
        /// Asks the holder of a data directory for its port.
        0x46 FREE_PORT FreePort(u16) => DONE, NONE, READ;
        /// Carries a part of a long message between members.
        0x47 MESSAGE_PART MessagePart(MessagePart) => DONE, NONE, READ;
        /// Returns a node's role in its bucket, its lag and its error.
        0x48 BUCKET Bucket => BUCKET_REPLY, NONE, STATUS;
        /// Lists the deleted logs that match a pattern.
        0x4E DELETIONS Deletions(Deletions) => DELETIONS_REPLY, NONE, READ;
        /// Stores or renews a pattern cursor.
        0x1E PATTERN_CURSOR PatternCursor(PatternCursor) => DONE, NONE, CURSORS;
        /// Returns records by their keys.
        0x0E LOOKUP Lookup(Lookup) of |it| Some(&it.name) => LOOKUP_REPLY, NONE, READ;
        /// Lists groups with their delayed jobs, and queues that have no group yet.
        0x0C QUEUES Queues(Cursors) of |it| it.channel.as_ref() => QUEUES_REPLY, NONE, READ;
    }
}
