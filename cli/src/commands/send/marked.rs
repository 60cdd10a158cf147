//! `--mark-invalid`: sends the lines that are no records, with the header [`INVALID`].
//!
//! They have a sender of their own, so that the place in a file counts the same records with and without the option. The two senders take
//! turns: each waits until the records of the other are durable.

use std::time::Duration;

use anyhow::Result;
use netchan::{Error, NewRecord};
use netchan_formats::headers::INVALID;
use netchan_proto::limits::{MAX_KEY, MAX_PAYLOAD};

use super::failures::with_advice;
use super::full;
use super::sender::ChannelSender;

/// Characters of a reason. It may quote the line.
const MAX_REASON: usize = 1000;

/// The sender of invalid lines.
pub(super) struct Marked {
    sender: ChannelSender,
    wait: Option<Duration>,
    is_flushed: bool,
}

impl Marked {
    pub(super) fn new(sender: ChannelSender, wait: Option<Duration>) -> Marked {
        Marked { sender, wait, is_flushed: true }
    }

    /// Sends the record that `build` makes of a line, after those that `before` has sent. Of a line that is too long, it has the reason alone.
    ///
    /// # Errors
    /// The channel does not take it.
    pub(super) async fn send(
        &mut self,
        before: &ChannelSender,
        (line, key): (&[u8], Option<String>),
        why: &str,
        build: impl FnOnce(&[u8]) -> NewRecord,
    ) -> Result<()> {
        let why: String = why.chars().take(MAX_REASON).collect();
        let payload = if (1..=MAX_PAYLOAD).contains(&line.len()) { line } else { why.as_bytes() };
        let record = build(payload).header(INVALID, &why);
        let record = key.into_iter().filter(|key| key.len() <= MAX_KEY).fold(record, NewRecord::key);
        before.flush().await.map_err(with_advice)?;
        self.is_flushed = false;
        full::send(&self.sender, record, self.wait).await.map_err(with_advice)?;
        Ok(())
    }

    /// Waits until they are durable. To be called before a later line or a place is sent.
    ///
    /// # Errors
    /// They may not be.
    #[inline]
    pub(super) async fn flush(&mut self) -> Result<(), Error> {
        if !self.is_flushed {
            self.sender.flush().await?;
            self.is_flushed = true;
        }
        Ok(())
    }
}
