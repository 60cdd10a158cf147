//! Results of the jobs of a served connection.

use std::ops::Deref;
use std::sync::Arc;

use netchan_proto::wire::{Ends, ErrorFrame, Gap, Lookup, Opened, PublishOpened, Reply, StreamId, Truncated};
use netchan_proto::{Offset, Position, ProducerId};
use netchan_store::{ChannelUse, Claim, Log, OpenSender};

use super::call_finder::FoundCalls;
use super::filtering::{LoadError, Loaded};
use super::read_memory::ReadPermit;
use super::run::BytePosition;
use super::work::Worked;
use crate::core::groups::JobGroup;

/// The result of a job.
#[derive(Debug)]
pub(super) enum JobResult {
    /// Where a reader begins; `None` if the channel does not exist.
    Resolved(Result<Option<Resolved>, ErrorFrame>),
    /// Log data that a reader asked for, from `from` on.
    Loaded { from: BytePosition, permit: Option<ReadPermit>, loaded: Result<Loaded, LoadError> },
    /// A publisher's log is open.
    Claimed(Result<Claimed, ErrorFrame>),
    /// A producer's note is stored, or a checkpoint of its log's producers. A stream's first note begins a use of the channel.
    Noted(Result<Option<ChannelUse>, ErrorFrame>),
    /// The index was searched for the keys of an append, whose condition is now this position.
    KeysChecked(Result<Position, ErrorFrame>),
    /// A lookup needs another job.
    LookupAgain(Box<Lookup>),
    /// A group of workers is open; `None` if the channel does not exist.
    Group(Result<Option<Arc<JobGroup>>, ErrorFrame>),
    /// A worker's answers are stored, and its next jobs read.
    Worked(Result<Worked, ErrorFrame>),
    /// What has become of a caller's earlier calls.
    FoundCalls(Result<FoundCalls, ErrorFrame>),
    /// The reply to a request.
    Reply(Box<Result<Reply, ErrorFrame>>),
    /// The replies to requests about cursors.
    Replies(Vec<(StreamId, Result<Reply, ErrorFrame>)>),
    /// The ends of watched channels.
    Ends(Ends),
    /// The job was dropped, or it panicked.
    NotDone,
}

/// Where reading begins in a log.
#[derive(Debug)]
pub(super) struct Resolved {
    pub(super) log: Log,
    pub(super) opened: Opened,
    pub(super) truncated: Option<Truncated>,
    pub(super) gap: Option<Gap>,
    pub(super) next: Offset,
    /// `None` after a seek.
    pub(super) in_use: Option<ChannelUse>,
}

/// A log that a producer may append to.
#[derive(Debug)]
pub(super) struct Claimed {
    pub(super) log: Log,
    /// Older streams of the same producer cannot append any more.
    pub(super) claim: OwnedClaim,
    /// The producer has stored a note, and the log may have forgotten its records.
    pub(super) is_forgotten: bool,
    /// Set if the producer has a note, and so [keeps the channel](super::publish_stream::disk::begin_use).
    pub(super) in_use: Option<ChannelUse>,
    /// Set if the publisher may create the channel.
    pub(super) sender: Option<OpenSender>,
    pub(super) opened: PublishOpened,
}

/// A claim that is released when it is dropped, also in the result of a job whose stream has ended.
#[derive(Debug)]
pub(super) struct OwnedClaim {
    log: Log,
    pub(super) claim: Claim,
}

impl OwnedClaim {
    pub(super) fn new(log: &Log, producer: ProducerId) -> OwnedClaim {
        OwnedClaim { log: log.clone(), claim: log.claim(producer) }
    }
}

impl Deref for OwnedClaim {
    type Target = Claim;

    fn deref(&self) -> &Claim {
        &self.claim
    }
}

impl Drop for OwnedClaim {
    fn drop(&mut self) {
        self.log.release(&self.claim);
    }
}
