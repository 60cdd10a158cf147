//! The messages between the thread that reads the input and the task that sends it.

use std::path::PathBuf;

use anyhow::Result;
use netchan::{LogId, Producer};
use netchan_proto::ProducerId;
use netchan_tail::Checkpoint;
use tokio::sync::{mpsc, oneshot};

/// Messages that the reading thread may be ahead of the sender.
pub(super) const READ_AHEAD: usize = 8;

pub(super) enum Message {
    /// A step of an input that is read once.
    Once(crate::input::Step),
    /// A step of `--follow` or `--resume`.
    Log(ProducerId, netchan_tail::Step),
    /// A file is left out, and why.
    Unreadable(PathBuf, String),
    /// A warning has named lines that cannot be sent any more.
    Lost,
}

/// A message to the thread of `--follow` or `--resume`.
pub(super) enum Reply {
    /// A message was taken, so there is room for another.
    Taken,
    /// The channel had records when the command began.
    HasRecords,
    Opened(Producer, LogId),
    Durable(Box<Checkpoint>, u64),
    /// A line of this log was skipped as invalid.
    Skipped(PathBuf),
    /// SIGUSR1 has come.
    Report,
    /// A signal stops `--follow`: the steps are to end after the lines that the files have.
    Drain,
    /// The command ends. The answer is true if that loses lines.
    Stop(oneshot::Sender<bool>),
}

pub(super) type Steps = mpsc::Receiver<Result<Message>>;
pub(super) type Replies = std::sync::mpsc::Sender<Reply>;
