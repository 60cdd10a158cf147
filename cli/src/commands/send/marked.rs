//! `--mark-invalid`: sends the lines that are no records, with the header [`INVALID`].
//!
//! They have a sender of their own, so that the place in a file counts the same records with and without the option. The two senders take
//! turns: each waits until the records of the other are durable.

use std::time::Duration;

use anyhow::{Result, bail};
use netchan::{Error, Keys, NewRecord, Node, Target};
use netchan_formats::headers::INVALID;
use netchan_proto::limits::{MAX_KEY, MAX_PAYLOAD};

use super::failures::with_advice;
use super::sender::{Channel, ChannelSender};
use super::{full, keys};

/// Characters of a reason. It may quote the line.
const MAX_REASON: usize = 1000;

/// The sender of invalid lines.
pub(super) struct Marked {
    sender: ChannelSender,
    wait: Option<Duration>,
    is_flushed: bool,
    node: Node,
    target: Target,
    /// The channel is asked at the first invalid line.
    keys: Option<Keys>,
}

impl Marked {
    pub(super) async fn open(channel: Channel<'_>) -> Result<Marked> {
        Ok(Marked {
            sender: channel.open(None).await?,
            wait: channel.args.wait,
            is_flushed: true,
            node: channel.node.clone(),
            target: channel.target.clone(),
            keys: None,
        })
    }

    pub(super) fn sender(&self) -> &ChannelSender {
        &self.sender
    }

    /// Returns true if the line may have its key. With an index, it would replace that key's value.
    async fn may_have_key(&mut self) -> Result<bool> {
        let keys = match self.keys {
            Some(keys) => keys,
            None => *self.keys.insert(keys::keys_of(&self.node, &self.target).await),
        };
        if keys == Keys::Latest {
            bail!(
                "{}: with --keys latest, a marked line would replace a value: use --skip-invalid FILE",
                self.target
            );
        }
        Ok(keys == Keys::None)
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
        before.flush().await.map_err(with_advice)?;
        let may_have_key = self.may_have_key().await?;
        let key = key.filter(|key| may_have_key && key.len() <= MAX_KEY);
        let record = key.into_iter().fold(record, NewRecord::key);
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
