//! The frames of the protocol, encoded and decoded (spec/03-frames.md).
//!
//! The batches inside DATA and PUBLISH frames belong to [`crate::batch`]. Decoding checks limits and reserved
//! bytes first; it never panics and never allocates more than a small multiple of the payload's length. Which
//! frame is allowed in which state is up to [`crate::conn`].
//!
//! | module | contents |
//! |---|---|
//! | `frame` | preface, frame header, frame types, stream ids |
//! | `handshake`, `token_rights` | HELLO, WELCOME, REJECT, AUTH; RELAYED |
//! | `serves` | SERVES: the requests that a node serves |
//! | `control` | GOAWAY, ERROR |
//! | `stream`, `start` | receiving a channel, and the position to start from |
//! | `publish` | publishing to a channel |
//! | `request` | STAT, LIST, SEAL, DELETE |
//! | `lookup` | records by their keys |
//! | `cursor`, `deletions` | cursors; pattern cursors, and the list of deleted logs |
//! | `members`, `message_part` | the members of a cluster, their datagrams and long messages |
//! | `admin` | creating and describing channels, and changing their settings |
//! | `status`, `counter`, `bucket` | STATUS, READERS, BUCKET, and the counters of a node |
//! | `watch` | announcements of channels that match a pattern |
//! | `work` | streams of jobs, for workers and callers |
//! | `params` | optional parameters, with which later versions extend frames |
//! | `table`, `message` | the list of all frames; one type for any frame |
//! | `parse`, `decode` | parsers and writers for fields; errors of decoding |

mod admin;
mod append;
mod bucket;
mod control;
mod counter;
mod cursor;
mod decode;
mod deletions;
mod ends;
mod frame;
mod handshake;
mod lookup;
mod members;
mod message;
mod message_part;
mod params;
mod parse;
mod publish;
mod request;
mod serves;
mod start;
mod status;
mod stream;
mod table;
mod token_rights;
mod watch;
mod work;

pub use admin::{Before, Description, Loss, SettingsChange, Truncate};
pub use append::Append;
pub use control::{ErrorFrame, GoAway};
pub use counter::{Counter, CounterKind, CounterUnit, Counters};
pub use cursor::{CursorCommit, CursorInfo, CursorKey, CursorSet, CursorTake, Cursors, CursorsReply};
pub use decode::DecodeError;
pub use deletions::{Deletion, Deletions, DeletionsPlace, DeletionsReply, PatternCursor};
pub use ends::{ChannelEnd, Ends};
pub use frame::{FRAME_HEADER_LEN, FrameError, FrameHeader, FrameType, PREFACE, Scope, StreamId};
pub use handshake::{
    Auth, AuthMethod, Hello, MAX_VERSIONS, Reject, Relayed, RelayedToken, Roles, VERSION, Welcome,
};
pub use lookup::{FoundRecord, Lookup, LookupReply, Select};
pub use members::{Datagrams, ListMembers, MemberInfo, MemberState, MembersReply};
pub use message::{DATA_PREFIX_LEN, data_prefix};
pub use message_part::MessagePart;
pub use params::KnownProducers;
pub(crate) use parse::cut;
pub use publish::{AckLevel, Note, NoteTooLong, PublishAck, PublishNote, PublishOpen, PublishOpened};
pub use request::{Done, List, ListReply, LogInfo, NamePrefix};
pub use serves::Serves;
pub use start::Start;
pub use status::{NodeStatus, ReaderInfo, ReaderKind, Readers, ReadersReply};
pub use stream::{End, Gap, GapReason, Open, Opened, Progress, Range, Seek, Seeked, Truncated};
pub use table::{Access, Message, Reply, Request};
pub use token_rights::TokenRights;
pub use watch::{Watch, Watched, WatchedChannel};
pub use work::{Assign, Call, GroupInfo, GroupsReply, QueueInfo, QueuesReply, Work};
