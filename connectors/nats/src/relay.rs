//! The bridges for any [`PubSub`]. Such a system stores nothing, so they cannot be exact.

use std::time::{Duration, Instant};

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use netchan::{AsRecord, CursorName, ErrorCause, ErrorKind, Record, Sender};

use crate::bridge::{Bridge, Event, Outage};
use crate::error::{Error, Result};
use crate::message::Message;
use crate::pubsub::{PubSub, Subscription};
use crate::source::{Outgoing, Source};
use crate::subject;
use crate::window::Window;

/// Records that are read at a time.
const BATCH: usize = 256;
const FLUSH_EVERY: Duration = Duration::from_millis(50);
/// Requests that wait for workers. Further ones wait in the subscription.
const MAX_CALLS: usize = 1024;

/// The group of workers that answers requests, and its time limit.
type Workers<'a> = Option<(&'a str, Duration)>;

impl Bridge {
    /// Publishes the records after the [cursor](Self::cursor), until the channel is sealed. After an outage, the records that
    /// the system had not confirmed are published again.
    ///
    /// # Errors
    /// [`Error::Record`]; errors of the channel and the system.
    ///
    /// # Cancel safety
    /// The next run repeats the records of about the last 200 ms. [`until`](Self::until) avoids that.
    pub async fn publish(self, pubsub: &impl PubSub) -> Result<u64> {
        let work = async {
            let Some(mut source) = Source::open(&self, "").await? else { return Ok(()) };
            self.report(Event::Ready);
            let result = self.publish_all(pubsub, &mut source).await;
            source.close(result).await
        };
        self.finish(work).await.map(|_| self.passed())
    }

    async fn publish_all(&self, pubsub: &impl PubSub, source: &mut Source<'_>) -> Result<()> {
        let (mut outage, mut window) = (Outage::default(), Window::new());
        while !source.has_ended() {
            let before = source.confirmed;
            match self.publish_arrived(pubsub, source, &mut window).await {
                Ok(()) if source.confirmed == before => {}
                Ok(()) => outage = Outage::default(),
                Err(error @ Error::Unavailable(_)) => {
                    // The link may have become too slow for the window.
                    window = Window::new();
                    source.seek(source.confirmed);
                    if !outage.retries(self, error).await? {
                        break;
                    }
                }
                Err(error) => return Err(error),
            }
            source.commit_if_due().await?;
        }
        Ok(())
    }

    /// Waits for records, publishes those that arrive without a pause and fit the window, and flushes.
    async fn publish_arrived(
        &self,
        pubsub: &impl PubSub,
        source: &mut Source<'_>,
        window: &mut Window,
    ) -> Result<()> {
        let mut batch = source.next(BATCH, window.bytes()).await;
        let (began, mut count, mut bytes, mut end) = (Instant::now(), 0, 0, source.confirmed);
        let publishing = async {
            while !batch.is_empty() {
                for Outgoing { message, offset, end: next } in std::mem::take(&mut batch) {
                    bytes += message.wire_size();
                    pubsub.publish(message).await.map_err(|error| match error {
                        Error::Invalid(why) => Error::Record { offset, why },
                        error => error,
                    })?;
                    (count, end) = (count + 1, next);
                }
                if !source.has_ended() && bytes < window.bytes() && began.elapsed() < FLUSH_EVERY {
                    batch = source.next(BATCH, window.bytes() - bytes).now_or_never().unwrap_or_default();
                }
            }
            Ok(())
        };
        let result = publishing.await;
        pubsub.flush().await?;
        // Without a message, a flush does not ask the system, and its time says nothing.
        if count > 0 {
            window.on_flushed(bytes, began.elapsed());
        }
        source.confirmed = end;
        self.count(count);
        result
    }

    /// Sends the subject's messages into the channel. Bridges with the same `queue` group share them.
    ///
    /// # Errors
    /// Errors of the channel and the system. A message that is too large for a record is an [`Event::Dropped`].
    ///
    /// # Cancel safety
    /// Messages that are not yet in the channel are lost. [`until`](Self::until) stores them first.
    pub async fn subscribe(self, pubsub: &impl PubSub, queue: Option<&str>) -> Result<u64> {
        self.receive(pubsub, queue, None).await
    }

    /// Like [`subscribe`](Self::subscribe), and answers each request with the result of a worker in `group`. If the job fails or
    /// exceeds `timeout`, the answer is empty and has the headers `Nats-Service-Error` and `Nats-Service-Error-Code`.
    ///
    /// # Errors
    /// Like [`subscribe`](Self::subscribe).
    ///
    /// # Cancel safety
    /// Open requests get no answer. Their jobs stay in the channel.
    pub async fn answer(
        self,
        pubsub: &impl PubSub,
        queue: Option<&str>,
        group: &str,
        timeout: Duration,
    ) -> Result<u64> {
        CursorName::new(group).map_err(netchan::Error::from)?;
        self.receive(pubsub, queue, Some((group, timeout))).await
    }

    async fn receive(&self, pubsub: &impl PubSub, queue: Option<&str>, workers: Workers<'_>) -> Result<u64> {
        subject::check_pattern(&self.subject)?;
        let work = async {
            let sender = self.sender(None).await?;
            let subscription = pubsub.subscribe(&self.subject, queue).await?;
            self.report(Event::Ready);
            self.sending(&sender, self.receive_all(pubsub, subscription, &sender, workers)).await
        };
        if !self.finish(work).await? {
            let text = "the bridge was stopped before it had stored and answered all messages";
            self.report(Event::Dropped(Error::Missed(text.into())));
        }
        Ok(self.passed())
    }

    async fn receive_all(
        &self,
        pubsub: &impl PubSub,
        mut subscription: impl Subscription,
        sender: &Sender,
        workers: Workers<'_>,
    ) -> Result<()> {
        let (mut calls, mut stopped, mut is_open) = (FuturesUnordered::new(), self.stopped().fuse(), true);
        while is_open || !calls.is_empty() {
            tokio::select! {
                biased;
                () = &mut stopped => subscription.unsubscribe().await,
                Some((to, result)) = calls.next() => self.reply(pubsub, to, result).await?,
                message = subscription.recv(), if is_open && calls.len() < MAX_CALLS => match message {
                    Ok(Some(message)) => {
                        let record = message.to_record(&self.subject);
                        if let Some((to, (group, timeout))) = message.reply.zip(workers) {
                            calls.push(sender.call(record).group(group).timeout(timeout).map(|result| (to, result)));
                        } else if let Err(why) = sender.check(&record.as_record()) {
                            let text = format!("a message on {:?} was dropped: {why}", message.subject);
                            self.report(Event::Dropped(Error::Invalid(text)));
                            continue;
                        } else {
                            sender.send(record).await?;
                        }
                        self.count(1);
                    }
                    Ok(None) => is_open = false,
                    Err(error @ Error::Missed(_)) => self.report(Event::Dropped(error)),
                    Err(error) => return Err(error),
                },
            }
        }
        match sender.flush().await {
            // These were queued before the node had told its rules. The others are stored.
            Err(why) if why.why() == Some(ErrorCause::RefusedRecord) => {
                self.report(Event::Dropped(Error::Invalid(format!("messages were dropped: {why}"))));
            }
            flushed => flushed?,
        }
        self.report_lost_answers(pubsub.flush().await);
        Ok(())
    }

    /// Answers a request. Returns an error of the channel that later requests would get too.
    async fn reply(
        &self,
        pubsub: &impl PubSub,
        to: String,
        result: Result<Record, netchan::Error>,
    ) -> Result<()> {
        let (code, why) = match &result {
            Ok(record) => {
                match async { pubsub.publish(Message::from_record(to.clone(), record)?).await }.await {
                    Ok(()) => return Ok(()),
                    Err(why) => ("500", format!("the result cannot be published: {why}")),
                }
            }
            Err(error) => {
                (if error.kind() == ErrorKind::TimedOut { "504" } else { "500" }, error.to_string())
            }
        };
        let failure = Message::new(to, "")
            .with_header("Nats-Service-Error", why.replace(['\r', '\n'], " ").trim())
            .with_header("Nats-Service-Error-Code", code);
        self.report_lost_answers(pubsub.publish(failure).await);
        match result {
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::Sealed | ErrorKind::Permission | ErrorKind::Poisoned
                ) =>
            {
                self.report_lost_answers(pubsub.flush().await);
                Err(error.into())
            }
            _ => Ok(()),
        }
    }

    fn report_lost_answers(&self, result: Result<()>) {
        if let Err(why) = result {
            self.report(Event::Dropped(Error::Missed(format!("an answer may be lost: {why}"))));
        }
    }
}
