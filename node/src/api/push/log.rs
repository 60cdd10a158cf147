//! Opens the [`Lane`] of one log to the hub, and reports what happens to it.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use netchan_proto::wire::{Description, Reply, Request};
use netchan_proto::{ChannelName, Durability, Keys, LogInfo, Offset, Position, Start};

use super::Push;
use crate::api::lane::{Lane, Stop, has_records};
use crate::api::sender::Sender;
use crate::api::{Receiver, ReceiverBuilder, SenderBuilder};
use crate::client::publisher::Publisher;
use crate::client::receiver::Wanted;
use crate::driver::Runtime;
use crate::error::{Error, ErrorCause, ErrorKind};
use crate::event::Event;
use crate::target::{Remote, Target};
use crate::wake::lock;

/// The bytes that a lane reads ahead from this machine. A larger window would only take memory.
const LOCAL_WINDOW: u64 = 128 << 10;

impl<Rt: Runtime> Push<Rt> {
    /// Copies the log until it ends or is deleted, and all its records are durable on the hub. Returns its sender, if it had one.
    /// `is_loss_told`: the program knows already that the hub lacks records. That is reset once they are being sent again.
    pub(super) async fn copy(
        &self,
        log: &LogInfo,
        is_loss_told: &mut bool,
    ) -> Result<Option<Publisher>, Error> {
        if self.is_a_copy(log).await? {
            lock(&self.progress).has_met_own_copy = true;
            return Ok(None);
        }
        // The sender declares the codec as it opens, which saves a round trip to the hub. A receiver could tell it too, but would
        // then stay unread for as long as the hub is away.
        let described = match self.ask(&self.source, Request::Describe(log.name.clone())).await {
            Ok(Some(Reply::Description(found))) if found.log == log.id => found,
            Err(error) if !is_deleted(&error) => return Err(error),
            _ => {
                lock(&self.progress).set_missing(log);
                return Ok(None);
            }
        };
        let cursor = self.open_cursor(log).await?;
        let sender = self.open_sender(log, &described).await?;
        let is_map = described.settings.key_mode() == Some(Keys::Latest);
        let copying = async {
            let lane = self.resume(log, &sender, cursor, is_loss_told).await?;
            lane.compare(async { Ok(described.content.clone()) }, Some(&described)).await?;
            self.copy_records(log, is_map, lane).await
        };
        let (mut copying, mut reporting) = (pin!(copying), pin!(self.report_outages(&sender)));
        let copied = poll_fn(|cx| {
            let copied = copying.as_mut().poll(cx);
            if copied.is_pending() {
                let _ = reporting.as_mut().poll(cx);
            }
            copied
        })
        .await;
        lock(&self.progress).end(log.id);
        // A push that follows saves its cursors with each list.
        let saved = if self.options.follows { Ok(()) } else { self.save_cursor(log.id).await };
        copied.and(saved).map(|()| sender.publisher().cloned())
    }

    pub(super) async fn ask(&self, node: &Option<Remote>, request: Request) -> Result<Option<Reply>, Error> {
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
            return Err(Error::new(ErrorKind::Config, text).of(&self.pattern));
        }
        Ok(is_there)
    }

    /// The sender of a channel's copy.
    pub(super) fn sender_for(&self, channel: &ChannelName) -> Result<SenderBuilder<Rt>, Error> {
        let to = Target { remote: self.hub.clone(), name: self.name_of_copy(channel)? };
        let builder =
            SenderBuilder::new(Arc::clone(&self.runtime), &to.to_string()).in_push(self.memory.clone());
        Ok(self.options.patience.into_iter().fold(builder, SenderBuilder::give_up_after))
    }

    fn name_of_copy(&self, channel: &ChannelName) -> Result<ChannelName, Error> {
        let name = format!("{}{channel}", self.prefix);
        ChannelName::new(&name).map_err(|error| Error::from(error).about(&name))
    }

    async fn open_sender(&self, log: &LogInfo, source: &Description) -> Result<Sender, Error> {
        let name = self.name_of_copy(&log.name)?;
        // The hub may choose any durability, since a push counts only durable records, and sends the others again.
        let needed = source.settings.clone().durability(Durability::Os);
        let settings = self.options.settings.for_copy_of(&needed, &name);
        let mut builder = self.sender_for(&log.name)?.settings(settings);
        if let Some(content) = source.content.clone() {
            builder = builder.sending(Wanted { content, trust: false });
        }
        // The hub creates all partitions together. Their number comes with the refusal to treat the whole channel as one log.
        if name.partition().is_some()
            && let Err(whole) = self.ask(&self.source, Request::Stat(log.name.base())).await
        {
            builder = builder.of_partition(name, whole.partitions().ok_or(whole)?);
        }
        Lane::open_sender(builder, log.id).await
    }

    async fn open_receiver(&self, log: &LogInfo, start: Start) -> Result<Receiver<Rt>, Error> {
        let from = Target { remote: self.source.clone(), name: log.name.clone() };
        let builder = ReceiverBuilder::new(Arc::clone(&self.runtime), &from.to_string())
            .from(start)
            .follow(self.options.follows)
            .wait(false);
        let builder = if self.source.is_none() { builder.window(LOCAL_WINDOW) } else { builder };
        self.options.patience.into_iter().fold(builder, ReceiverBuilder::give_up_after).opened().await
    }

    async fn copy_records(&self, log: &LogInfo, is_map: bool, mut lane: Lane) -> Result<(), Error> {
        // A new copy asks for offset 0, so that records which retention has deleted before the first push are reported as a gap. The
        // cleaning of a map has taken no value.
        let first = if is_map { Start::Earliest } else { Start::ZERO };
        let mut receiver = self.open_receiver(log, lane.position().map_or(first, Start::Resume)).await?;
        // A note without its record has the epoch of that record, not of the one before. A restored source refuses such a position,
        // but can tell where it was rolled back from the position after it.
        let mut after_note = lane.position().map(|at| Position { offset: at.offset.plus(1), ..at });
        loop {
            let before = lane.copied();
            let stop = lane.copy(&mut receiver, None, drop).await;
            // A run that is superseded tries again, and its result includes the records of this attempt.
            self.sent.fetch_add(lane.copied() - before, Ordering::Relaxed);
            match stop? {
                Stop::End => break,
                Stop::Loss(error) if is_map => {
                    let text = format!(
                        "{error}; its copy may keep keys that are deleted, until you delete that copy"
                    );
                    self.report(error.with_text(text));
                }
                Stop::Loss(error) => self.report(error),
                Stop::Failed(error) if !is_deleted(&error) => return Err(error),
                Stop::Failed(error) => {
                    let is_refused = error.kind() == ErrorKind::OtherLog && lane.copied() == 0;
                    let Some(after) = after_note.take().filter(|_| is_refused) else {
                        lock(&self.progress).set_missing(log);
                        break;
                    };
                    receiver = self.open_receiver(log, Start::Resume(after)).await?;
                }
            }
        }
        lane.sender().flush().await
    }

    async fn resume(
        &self,
        log: &LogInfo,
        sender: &Sender,
        cursor: Option<Position>,
        is_loss_told: &mut bool,
    ) -> Result<Lane, Error> {
        let other_records = |text: String| Error::new(ErrorKind::Exists, text).of(sender.name());
        let lane = Lane::resume(sender.clone(), log.id, other_records).await?;
        if lane.position().is_none() && !self.options.appends && has_records(sender).await? {
            return Err(other_records(
                "it has other records already, of another sender or an earlier disk".into(),
            ));
        }
        // A channel that was copied back from a backup has lost its producers. Only the cursor tells that from a new disk here.
        // A cursor that has passed records shows that the hub has lost them, whatever else it knows.
        if lane.follows_others() && (cursor.is_some() || !self.follows_own_copy(log).await?) {
            let found =
                "it has records that this push does not know, as after a restore of this channel alone";
            if let (Some(name), Some(cursor)) = (&self.cursor, cursor) {
                // There it holds back what the hub may lack, and still shows that records were pushed. A mere offset could hit a
                // later log of this name, whose first record would then count as pushed.
                self.reset_cursor(log, Start::Resume(Position { offset: Offset(1), ..cursor })).await;
                return Err(other_records(format!(
                    "{found}; to push {} again, delete this copy, or the cursor {name}",
                    log.name
                )));
            }
            self.report(other_records(format!(
                "{found} or with a new disk here; all of {} follows them, so some may be there twice",
                log.name
            )));
        }
        let before = lock(&self.progress).begin(log, lane.trail()).or(cursor);
        let [before, now] = [before, lane.position()]
            .map(|at| at.filter(|at| at.offset.0 > 0).map(|at| (at.epoch, at.offset)));
        if !std::mem::take(is_loss_told) && now < before && !self.is_rolled_back(log, cursor).await {
            self.report(lost_at_hub(sender.name()));
        }
        // Retention must keep what the hub has lost.
        self.tolerate(self.save_cursor(log.id).await);
        Ok(lane)
    }

    /// Reports each outage of the hub once. It never returns, because the lane tells why a sender has ended.
    async fn report_outages(&self, sender: &Sender) {
        let (mut is_lost, mut reported_at) = (false, None);
        let durable = || sender.publisher().map(Publisher::durable_sequence);
        while let Some(event) = sender.next_event().await {
            match event {
                // A hub that is full answers each probe, and then refuses it.
                Event::Lost { why, .. }
                    if why.kind() == ErrorKind::DiskFull
                        && std::mem::replace(&mut reported_at, durable()) == durable() => {}
                Event::Lost { why, .. } if !std::mem::replace(&mut is_lost, true) => {
                    let hub = self.hub.as_ref().map(|hub| format!("{hub}: ")).unwrap_or_default();
                    self.report(Error::new(ErrorKind::Unreachable, format!("{hub}{why}; retrying")));
                }
                Event::Opened { .. } | Event::Resumed { .. } => is_lost = false,
                _ => {}
            }
        }
        pending().await
    }
}

pub(super) fn lost_at_hub(copy: &ChannelName) -> Error {
    let text = "the hub has lost records, as after a restore or with a new disk; those that are still here are sent again";
    Error::new(ErrorKind::Config, text).of(copy).with_cause(Some(ErrorCause::RecordsLost))
}

pub(super) fn is_deleted(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::NoChannel | ErrorKind::Deleted | ErrorKind::OtherLog)
}
