//! Copies one log to the hub, from where the hub says that the copy is (spec/30-fleets.md).

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;

use netchan_proto::copy::{Progress, producer_id};
use netchan_proto::wire::{Reply, Request};
use netchan_proto::{ChannelName, Content, LogInfo, Offset, Position, Start};

use super::Push;
use crate::api::sender::Sender;
use crate::api::{ReceiverBuilder, SenderBuilder};
use crate::client::receiver::Wanted;
use crate::driver::Runtime;
use crate::error::{Error, ErrorKind};
use crate::event::Event;
use crate::target::{Remote, Target};

impl<Rt: Runtime> Push<Rt> {
    /// Copies the log until it ends or is deleted, and all its records are durable on the hub.
    pub(super) async fn copy(&self, log: &LogInfo) -> Result<(), Error> {
        if self.is_a_copy(log).await? {
            return Ok(());
        }
        let content = match self.ask(&self.source, Request::Describe(log.name.clone())).await {
            Ok(Some(Reply::Description(found))) if found.log == log.id => found.content,
            Err(error) if !is_deleted(&error) => return Err(error),
            _ => {
                self.report(deleted(log));
                return Ok(());
            }
        };
        let sender = self.open_sender(log, content).await?;
        let (mut copying, mut watching) = (pin!(self.copy_records(log, &sender)), pin!(self.watch(&sender)));
        poll_fn(|cx| match copying.as_mut().poll(cx) {
            Poll::Pending => watching.as_mut().poll(cx).map(Err),
            copied => copied,
        })
        .await
    }

    async fn ask(&self, node: &Option<Remote>, request: Request) -> Result<Option<Reply>, Error> {
        Ok(self.patiently(|| Arc::clone(&self.runtime).request(request.clone(), node.clone())).await?.pop())
    }

    /// Returns true if the hub is the source's own node, and the log is below the prefix: copying that would never end.
    async fn is_a_copy(&self, log: &LogInfo) -> Result<bool, Error> {
        if !log.name.as_str().starts_with(&self.prefix) {
            return Ok(false);
        }
        let is_there = match self.ask(&self.hub, Request::Stat(log.name.clone())).await {
            Err(error) if error.is_retryable() => return Err(error),
            reply => matches!(reply, Ok(Some(Reply::Stat(there))) if there.id == log.id),
        };
        if is_there && self.pattern.as_str().starts_with(&self.prefix) {
            let text = "these channels are below the prefix of their copies; choose another prefix";
            return Err(Error::new(ErrorKind::Config, text).about(&self.pattern));
        }
        Ok(is_there)
    }

    async fn open_sender(&self, log: &LogInfo, content: Option<Content>) -> Result<Sender, Error> {
        let name = format!("{}{}", self.prefix, log.name);
        let name = ChannelName::new(&name).map_err(|error| Error::from(error).about(&name))?;
        let to = Target { remote: self.hub.clone(), name: name.clone() };
        let mut builder = SenderBuilder::new(Arc::clone(&self.runtime), &to.to_string())
            .settings(self.options.settings.clone())
            .producer(producer_id(&name, log.id));
        if let Some(content) = content {
            builder = builder.sending(Wanted { content, trust: false });
        }
        if name.partition().is_some()
            && let Err(whole) = self.ask(&self.source, Request::Stat(log.name.base())).await
        {
            builder = builder.of_partition(name, whole.partitions().ok_or(whole)?);
        }
        self.options.patience.into_iter().fold(builder, SenderBuilder::give_up_after).opened().await
    }

    async fn copy_records(&self, log: &LogInfo, sender: &Sender) -> Result<(), Error> {
        let mut progress = self.resume(log, sender).await?;
        let from = Target { remote: self.source.clone(), name: log.name.clone() };
        let builder = ReceiverBuilder::new(Arc::clone(&self.runtime), &from.to_string())
            .from(progress.position().map_or(Start::ZERO, Start::Resume))
            .follow(self.options.follows)
            .wait(false);
        let mut receiver =
            self.options.patience.into_iter().fold(builder, ReceiverBuilder::give_up_after).opened().await?;
        loop {
            let received = receiver.recv_borrowed(usize::MAX).await;
            match (received, receiver.position()) {
                (Ok(None), _) => break,
                (Ok(Some(records)), Some(after)) if after.log == log.id => {
                    for record in &records {
                        if let Some((sequence, note)) =
                            progress.advance(Position { offset: record.offset, ..after })
                        {
                            sender.note(sequence, note).await?;
                        }
                        sender.send(&record).await?;
                    }
                    self.sent.fetch_add(records.len() as u64, Ordering::Relaxed);
                }
                (Err(error), _)
                    if matches!(error.kind(), ErrorKind::Gap { .. } | ErrorKind::Truncated { .. }) =>
                {
                    self.report(error)
                }
                (Err(error), _) if !is_deleted(&error) => return Err(error),
                _ => {
                    self.report(deleted(log));
                    break;
                }
            }
        }
        sender.flush().await
    }

    async fn resume(&self, log: &LogInfo, sender: &Sender) -> Result<Progress, Error> {
        let other_records = |text: String| Error::new(ErrorKind::Exists, text).about(sender.name());
        let earlier = sender.producer().await?;
        let progress = Progress::resume(log.id, earlier.next_sequence, &earlier.note)
            .map_err(|error| other_records(error.to_string()))?;
        if progress.position().is_none() && !self.options.appends && sender.info().await?.next > Offset::ZERO
        {
            return Err(other_records(
                "it has other records already, of another sender or an earlier disk".into(),
            ));
        }
        Ok(progress)
    }

    /// Reports each outage of the hub. Returns why the sender has ended, which a copy that waits for records would not notice.
    async fn watch(&self, sender: &Sender) -> Error {
        let mut is_lost = false;
        while let Some(event) = sender.next_event().await {
            match event {
                Event::Lost { why, .. } if !std::mem::replace(&mut is_lost, true) => {
                    let hub = self.hub.as_ref().map(|hub| format!("{hub}: ")).unwrap_or_default();
                    self.report(Error::new(ErrorKind::Unreachable, format!("{hub}{why}; retrying")));
                }
                Event::Opened { .. } | Event::Resumed { .. } => is_lost = false,
                // Only a hub whose durability is not `sync` loses them.
                Event::RolledBack { .. } => {
                    return Error::new(ErrorKind::Poisoned, "the hub has lost records in a power failure")
                        .about(sender.name());
                }
                _ => {}
            }
        }
        let closed = Error::new(ErrorKind::Closed, "the sender is closed").about(sender.name());
        sender.flush().await.and(sender.close().await).err().unwrap_or(closed)
    }
}

fn is_deleted(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::NoChannel | ErrorKind::Deleted | ErrorKind::OtherLog)
}

fn deleted(log: &LogInfo) -> Error {
    Error::new(ErrorKind::Deleted, "it was deleted, with any records that were not pushed yet")
        .about(&log.name)
}
