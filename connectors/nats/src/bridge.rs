//! The settings and events of a bridge, and the ways of all bridges to wait and to stop.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use netchan::{Node, Offset, ProducerId, Sender};
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep};

use crate::error::{Error, Result};

/// The time that a bridge has to finish its work after a stop.
const GRACE: Duration = Duration::from_secs(5);
/// The pause between attempts grows with the outage, since a full stream often has room again at once.
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_millis(200);
/// A server refuses valid requests while it shuts down. A refusal counts once it has lasted so long.
const REFUSAL_TIME: Duration = Duration::from_secs(1);

/// An event of a bridge, which goes on after it.
#[derive(Debug)]
#[non_exhaustive]
pub enum Event {
    /// The bridge has subscribed, or knows where it continues.
    Ready,
    /// An event of the connection to the channel.
    Connection(netchan::Event),
    /// An outage of the server has begun, or the stream is full.
    Retrying(Error),
    /// The channel has a gap, or was rolled back.
    Missing(netchan::Error),
    /// Messages or answers of core NATS were lost, or may have been.
    Dropped(Error),
    /// The stream has deleted these sequences before they were read. Some or all may have had other subjects.
    Deleted(RangeInclusive<u64>),
    /// The stream has lost messages that the channel has, or was created again. Reading continues at this sequence.
    StreamRolledBack(u64),
    /// The stream has lost the records from this offset on, and gets them again.
    Republishing(Offset),
    /// The stream may have deleted the bridge's last message, so the cursor's offset applies. After a kill, records can repeat.
    FromCursor(Offset),
    /// The stream has messages, but none with the subject, and the bridge has never had one. A mapping may rewrite the subject.
    NoMatch,
    /// The stream has `republish`. Streams that take its copies may drop them, unless the bridge has [`ids_only`](Bridge::ids_only).
    ConditionsCopied,
}

/// Connects a channel with a subject. One of five methods runs it, and returns the number of records or messages that it has passed on.
///
/// | direction | any [`PubSub`](crate::PubSub) | JetStream, each once |
/// |---|---|---|
/// | into the channel | [`subscribe`](Self::subscribe), [`answer`](Self::answer) | [`read_stream`](Self::read_stream) |
/// | out of it | [`publish`](Self::publish) | [`write_stream`](Self::write_stream) |
#[derive(derive_more::Debug)]
#[debug("Bridge({channel}, {subject})")]
#[must_use = "nothing happens before it runs"]
pub struct Bridge {
    pub(crate) node: Node,
    pub(crate) channel: String,
    pub(crate) subject: String,
    pub(crate) follows: bool,
    pub(crate) skipped: Vec<u64>,
    pub(crate) patience: Option<Duration>,
    pub(crate) cursor: Option<String>,
    pub(crate) domain: Option<String>,
    pub(crate) has_ids_only: bool,
    site: Option<String>,
    stop: Shared<BoxFuture<'static, ()>>,
    on_event: Box<dyn Fn(Event) + Send + Sync>,
    passed: AtomicU64,
}

impl Bridge {
    /// Returns a bridge for `channel`, which is `NAME` or `HOST:PORT/NAME`. A subject to read can have wildcards. One to publish to
    /// can end with `.{key}`, which stands for each record's key.
    pub fn new(node: &Node, channel: impl Into<String>, subject: impl Into<String>) -> Bridge {
        Bridge {
            node: node.clone(),
            channel: channel.into(),
            subject: subject.into(),
            follows: true,
            skipped: Vec::new(),
            patience: None,
            cursor: None,
            domain: None,
            has_ids_only: false,
            site: None,
            stop: std::future::pending().boxed().shared(),
            on_event: Box::new(drop),
            passed: AtomicU64::new(0),
        }
    }

    /// Waits for new records or messages (the default), or ends after those that the channel or stream has at the start.
    pub fn follow(self, follows: bool) -> Bridge {
        Bridge { follows, ..self }
    }

    /// Leaves out the records with these offsets, or the stream's messages with these sequences.
    pub fn skip(self, numbers: impl IntoIterator<Item = u64>) -> Bridge {
        Bridge { skipped: numbers.into_iter().collect(), ..self }
    }

    /// Names the cursor of a bridge out of the channel. The default is `nats-` and a hash of the subject, the stream and the site.
    pub fn cursor(self, name: impl Into<String>) -> Bridge {
        Bridge { cursor: Some(name.into()), ..self }
    }

    /// Names the NATS system, so that bridges of one channel to streams or subjects of the same name have a position each.
    /// A bridge with a new name begins anew. By default a bridge has no site.
    pub fn site(self, name: impl Into<String>) -> Bridge {
        Bridge { site: Some(name.into()), ..self }
    }

    /// Uses the stream in this JetStream domain, such as that of a leaf node. The default is the server's own domain.
    pub fn domain(self, name: impl Into<String>) -> Bridge {
        Bridge { domain: Some(name.into()), ..self }
    }

    /// Publishes into a stream without `Nats-Expected-*` headers, which other streams check again when they get copies. The bridge
    /// then waits for each acknowledgement, and relies on the duplicate window for the last message of a killed run.
    pub fn ids_only(self, has_ids_only: bool) -> Bridge {
        Bridge { has_ids_only, ..self }
    }

    /// Fails when the server or the channel's node is out of reach for so long, or a full stream takes no message for so long.
    /// By default a bridge waits forever, and a subscription always waits for its server. The time for a channel that it writes to runs only
    /// while it has messages for that.
    pub fn give_up_after(self, time: Duration) -> Bridge {
        Bridge { patience: Some(time), ..self }
    }

    /// Ends when `stop` is ready. The bridge then has 5 s to finish what it has begun.
    pub fn until(self, stop: impl Future<Output = ()> + Send + 'static) -> Bridge {
        Bridge { stop: stop.boxed().shared(), ..self }
    }

    /// Calls a function for each event. Losses are reported in no other way.
    pub fn on_event(self, on_event: impl Fn(Event) + Send + Sync + 'static) -> Bridge {
        Bridge { on_event: Box::new(on_event), ..self }
    }

    /// Returns the identity under which the channel keeps the bridge's position.
    pub(crate) fn position_id(&self, stream: &str) -> u128 {
        match &self.site {
            Some(site) => identity(&[stream, &self.subject, site]),
            None => identity(&[stream, &self.subject]),
        }
    }

    pub(crate) fn report(&self, event: Event) {
        (self.on_event)(event);
    }

    pub(crate) fn count(&self, passed: usize) {
        self.passed.fetch_add(passed as u64, Relaxed);
    }

    pub(crate) fn passed(&self) -> u64 {
        self.passed.load(Relaxed)
    }

    pub(crate) fn stopped(&self) -> impl Future<Output = ()> + Unpin + use<> {
        self.stop.clone()
    }

    /// Runs `work`. Returns false if it has not ended in time after a stop.
    pub(crate) async fn finish(&self, work: impl Future<Output = Result<()>>) -> Result<bool> {
        tokio::select! {
            result = work => result.map(|()| true),
            () = self.stopped().then(|()| sleep(GRACE)) => Ok(false),
        }
    }

    pub(crate) async fn sender(&self, producer: Option<ProducerId>) -> Result<Sender> {
        // Messages are opaque, and may be values that another bridge has published.
        let mut sender = self.node.sender(&self.channel).encoded();
        if let Some(producer) = producer {
            sender = sender.producer(producer);
        }
        if let Some(time) = self.patience {
            sender = sender.give_up_after(time);
        }
        Ok(sender.open().await?)
    }

    /// Runs `work` and reports the sender's events, until one of the two ends it.
    pub(crate) async fn sending(
        &self,
        sender: &Sender,
        work: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let events = async {
            while let Some(event) = sender.next_event().await {
                self.report(Event::Connection(event));
            }
            // A sender without a connection has no events, and stays open.
            if sender.is_closed() { sender.close().await } else { Ok(()) }
        };
        tokio::select! {
            biased;
            result = work => result,
            Err(error) = events => Err(error.into()),
        }
    }
}

/// The failures of the server since the last success.
#[derive(Default)]
pub(crate) struct Outage {
    since: Option<Instant>,
    refused_since: Option<Instant>,
}

impl Outage {
    /// Waits for the next attempt. Returns false after a stop, and the error if it is final.
    pub(crate) async fn retries(&mut self, bridge: &Bridge, error: Error) -> Result<bool> {
        match error {
            Error::Unavailable(_) => {
                self.refused_since = None;
                if self.since.zip(bridge.patience).is_some_and(|(since, time)| since.elapsed() >= time) {
                    return Err(error);
                }
                if self.since.is_none() {
                    self.since = Some(Instant::now());
                    bridge.report(Event::Retrying(error));
                }
            }
            Error::Refused(_) | Error::Record { .. }
                if self.refused_since.get_or_insert_with(Instant::now).elapsed() < REFUSAL_TIME => {}
            error => return Err(error),
        }
        let pause = self.since.map_or(MAX_PAUSE, |since| since.elapsed().clamp(MIN_PAUSE, MAX_PAUSE));
        Ok(tokio::time::timeout(pause, bridge.stopped()).await.is_err())
    }
}

/// Derives an identity from names. Channels and streams store it, so it must not change.
pub(crate) fn identity(names: &[&str]) -> u128 {
    let digest = Sha256::digest(format!("netchan bridge\0{}", names.join("\0")));
    u128::from_be_bytes(std::array::from_fn(|at| digest[at]))
}
