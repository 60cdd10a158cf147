//! The types that are the same for all runtimes. Each runtime crate re-exports them.

pub use netchan_proto::batch::record::{Headers, RecordTooLarge};
pub use netchan_proto::batch::{BorrowedRecord, BorrowedRecords, RecordBatch};
pub use netchan_proto::cursor::{InvalidCursorName, InvalidPositions};
pub use netchan_proto::filter::{FilterProblem, TooCostly, UnknownValue, View};
pub use netchan_proto::members::{Member, Message as MemberMessage, Timing};
pub use netchan_proto::partition::InvalidPartitions;
pub use netchan_proto::permissions::InvalidPermissions;
pub use netchan_proto::rfc3339::InvalidTimestamp;
pub use netchan_proto::settings::Protection;
pub use netchan_proto::types::{InvalidContent, InvalidIdentity, InvalidName, InvalidPosition};
pub use netchan_proto::wire::{
    Before, Counter, CounterKind, CounterUnit, Counters, CursorInfo, CursorKey, Description, GapReason,
    GroupInfo, MemberInfo, MemberState, NodeStatus, Note, NoteTooLong, QueueInfo, ReaderInfo, ReaderKind,
    ReadersReply,
};
pub use netchan_proto::{
    AsRecord, ChannelName, Compression, Content, CursorName, Digest, Durability, Epoch, Filter, FilterError,
    Holder, InvalidPattern, Keys, LogId, LogInfo, Matcher, NewRecord, NodeId, Offset, Partitions, Pattern,
    Permissions, Position, Positions, ProducerId, Record, RecordRef, Rights, Settings, Side, Start,
    Timestamp,
};
pub use netchan_store::bucket::{BucketError, BucketMode, BucketOptions, BucketRole, BucketStatus};
pub use netchan_store::{
    Clock, Commit, CursorError, LogError, LogOptions, Retention, StoreError, StoreOptions, SystemClock,
    WhenFull,
};

#[cfg(feature = "sink")]
pub use crate::api::ValueSink;
#[cfg(feature = "sink")]
pub use crate::api::sender::RecordSink;
pub use crate::api::sender::{AckFuture, Appended, SendFuture};
pub use crate::api::worker::{Outcome, Stopper};
pub use crate::api::{
    History, MapChange, MemberEvent, Newest, PartitionedBuilder, PartitionedSender, PatternBuilder,
    PatternReceiver, Typed, TypedBuilder, TypedJob, TypedPatternReceiver,
};
pub use crate::client::pattern::{ChannelPositions, MERGE_WINDOW, Received};
pub use crate::client::publisher::Producer;
pub use crate::core::config::Limits;
pub use crate::core::tokens::Tokens;
pub use crate::driver::{Located, ShutdownReport, TlsMode};
pub use crate::error::{Error, ErrorCause, ErrorKind};
pub use crate::event::Event;
#[doc(hidden)]
pub use crate::target::{DEFAULT_PORT, Names, host_without_port, missing_port, parse_names};
pub use crate::target::{Remote, Target, parse_pattern};
#[cfg(feature = "cbor")]
pub use crate::typed::Cbor;
#[cfg(feature = "json")]
pub use crate::typed::Json;
#[cfg(feature = "messagepack")]
pub use crate::typed::MessagePack;
#[cfg(feature = "postcard")]
pub use crate::typed::Postcard;
#[cfg(feature = "zstd")]
pub use crate::typed::Zstd;
pub use crate::typed::{Beside, Codec, CodecError, Lz4, Raw, ReceivedValue, Transform, Value};
#[cfg(feature = "encryption")]
pub use crate::typed::{Encryption, EncryptionKey};
