//! What the threads that read the input tell the task that sends it.

use std::path::PathBuf;

use anyhow::Result;
use tokio::sync::{mpsc, oneshot};

use super::continuing::Begin;
use super::sender::ChannelSender;
use crate::input::Step;

/// What the sender gets from the reading thread, in order, each with the number of a sender.
pub(super) enum Message {
    Step(usize, Step),
    /// A log has appeared in a followed directory.
    Open(usize, Box<(ChannelSender, Begin)>),
    /// Such a log is gone. The last value is dropped when its records are durable.
    Close(usize, oneshot::Sender<()>),
    /// A file in such a directory is left out, and why.
    Unreadable(PathBuf, String),
}

pub(super) type Steps = mpsc::Receiver<Result<Message>>;
pub(super) type Out = mpsc::Sender<Result<Message>>;
