//! The connection to a NATS server: credentials, outages, and core NATS as a [`PubSub`].

use std::fmt::Display;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use async_nats::connection::State;
use async_nats::{
    Client, ClientError, ConnectErrorKind, ConnectOptions, Event, HeaderMap, ServerAddr, ServerError,
    Subscriber,
};
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::watch;

use crate::error::{Error, Result};
use crate::message::Message;
use crate::pubsub::{PubSub, Subscription};
use crate::subject;

/// The time within which a server must answer.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The time for connecting. The client tells nothing of its progress, and needs four round trips with TLS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The time between two pings. The client gives a connection up when two are unanswered.
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// Unread messages of a subscription. Further ones are dropped.
const CAPACITY: usize = 65_536;
/// Refused reconnections after which the credentials count as wrong. They take 10 to 25 seconds, which a server may need to load accounts.
const MAX_DENIALS: u32 = 13;
/// Ends the subject of a message that a client sends to itself.
const ECHO: &str = ".netchan-echo";

/// Settings of a connection. Made by [`Nats::builder`]. `Debug` shows none of them.
#[derive(derive_more::Debug)]
#[debug("NatsBuilder")]
#[must_use = "nothing happens before connect()"]
pub struct NatsBuilder {
    options: ConnectOptions,
    credentials: Option<PathBuf>,
    /// The client reads these whole, so their size is checked first.
    pem_files: Vec<PathBuf>,
}

impl NatsBuilder {
    /// Authenticates with a token.
    pub fn token(self, token: impl Into<String>) -> NatsBuilder {
        NatsBuilder { options: self.options.token(token.into()), ..self }
    }

    /// Authenticates with a name and a password.
    pub fn user(self, name: impl Into<String>, password: impl Into<String>) -> NatsBuilder {
        NatsBuilder { options: self.options.user_and_password(name.into(), password.into()), ..self }
    }

    /// Authenticates with a `.creds` file, or one that has only an NKey seed.
    pub fn credentials(self, file: impl Into<PathBuf>) -> NatsBuilder {
        NatsBuilder { credentials: Some(file.into()), ..self }
    }

    /// Requires TLS, and trusts the authorities in this PEM file instead of the system's.
    pub fn tls_ca(mut self, file: impl Into<PathBuf>) -> NatsBuilder {
        let file = file.into();
        self.pem_files.push(file.clone());
        NatsBuilder { options: self.options.add_root_certificates(file).require_tls(true), ..self }
    }

    /// Requires TLS, and presents this certificate. Both files are PEM.
    pub fn tls_certificate(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> NatsBuilder {
        let (certificate, key) = (certificate.into(), key.into());
        self.pem_files.extend([certificate.clone(), key.clone()]);
        let options = self.options.add_client_certificate(certificate, key);
        NatsBuilder { options: options.require_tls(true), ..self }
    }

    /// Begins TLS before the server's greeting, as a server with `handshake_first` expects.
    pub fn tls_first(self) -> NatsBuilder {
        NatsBuilder { options: self.options.tls_first(), ..self }
    }

    /// Connects to `nats://HOST[:PORT]`, or to `tls://HOST[:PORT]`, which requires TLS.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if no server answers, [`Error::Refused`] for wrong credentials or certificates.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn connect(self, url: &str) -> Result<Nats> {
        if url.contains('@') {
            return Err(Error::Invalid("the URL of a NATS server cannot have credentials".into()));
        }
        let address = url.parse().ok().filter(|at: &ServerAddr| !at.is_websocket() && !at.host().is_empty());
        let address =
            address.ok_or_else(|| Error::Invalid(format!("invalid server {url}: write nats://HOST:PORT")))?;
        let mut options = self.options;
        // A pipe can be read only once.
        #[cfg(unix)]
        let is_pipe = |file: &PathBuf| {
            file.metadata().is_ok_and(|it| std::os::unix::fs::FileTypeExt::is_fifo(&it.file_type()))
        };
        #[cfg(not(unix))]
        let is_pipe = |_: &PathBuf| false;
        for file in self.pem_files.into_iter().filter(|file| !is_pipe(file)) {
            if let Err(why) = read(file.clone()).await
                && why.kind() == io::ErrorKind::FileTooLarge
            {
                return Err(Error::Invalid(format!("cannot read {}: {why}", file.display())));
            }
        }
        if let Some(file) = self.credentials {
            let invalid =
                |why| Error::Invalid(format!("cannot read credentials from {}: {why}", file.display()));
            options = match String::from_utf8_lossy(&read(file.clone()).await.map_err(invalid)?).trim() {
                seed if seed.starts_with("SU") => options.nkey(seed.to_owned()),
                text => options.credentials(text).map_err(invalid)?,
            };
        }
        let (changes, health) = watch::channel(Health::default());
        let options = options
            .name("netchan")
            .connection_timeout(CONNECT_TIMEOUT)
            .ping_interval(PING_INTERVAL)
            .subscription_capacity(CAPACITY)
            .event_callback(move |event| {
                changes.send_modify(|health| health.see(event));
                std::future::ready(())
            });
        let server = format!("{}:{}", address.host(), address.port());
        let client = options.connect(address).await.map_err(|error| {
            use ConnectErrorKind::{Dns, Io, TimedOut};
            let text = format!("cannot connect to the NATS server {server}: {error}");
            if matches!(error.kind(), Dns | Io | TimedOut) {
                Error::Unavailable(text)
            } else {
                Error::Refused(text)
            }
        })?;
        Ok(Nats { client, server, health, unflushed: AtomicU64::new(u64::MAX) })
    }
}

async fn read(file: PathBuf) -> io::Result<Vec<u8>> {
    tokio::task::spawn_blocking(|| netchan::files::read_settings(file)).await?
}

/// The sum of a connection's events.
#[derive(Clone, Debug, Default)]
struct Health {
    outages: u64,
    overflows: u64,
    refused_echoes: u64,
    refusal: Option<String>,
    /// The reconnections of this outage whose credentials were refused.
    denials: u32,
}

impl Health {
    fn see(&mut self, event: Event) {
        match event {
            Event::Disconnected => self.outages += 1,
            Event::Connected => {
                self.refusal.take_if(|_| self.denials >= MAX_DENIALS);
                self.denials = 0;
            }
            // The client gives only the text of the error's kind.
            Event::ClientError(ClientError::Other(why))
                if why == ConnectErrorKind::AuthorizationViolation.to_string() =>
            {
                self.denials = self.denials.saturating_add(1);
                if self.denials == 1 {
                    tracing::warn!(
                        "the NATS server refuses to connect again: {why}; the credentials may have changed"
                    );
                }
                if self.denials == MAX_DENIALS {
                    self.refusal =
                        Some(format!("cannot connect again: {why}; the credentials may have changed"));
                }
            }
            Event::SlowConsumer(_) => self.overflows += 1,
            Event::ServerError(ServerError::Other(text)) => {
                let lower = text.to_lowercase();
                if text.contains(ECHO) {
                    self.refused_echoes += 1;
                } else if lower.contains("permissions violation") || lower.contains("maximum subscriptions") {
                    self.refusal = Some(text);
                }
            }
            _ => {}
        }
    }
}

/// A connection to a NATS server, which reconnects by itself. Clones share it; give each task its own.
///
/// A server does not say which request it refuses for lack of permission, so a refusal fails all users of the connection.
#[derive(derive_more::Debug)]
#[debug("Nats({server})")]
pub struct Nats {
    client: Client,
    server: String,
    health: watch::Receiver<Health>,
    /// The number of the TCP connection at the first publish since the last flush, or `u64::MAX`.
    unflushed: AtomicU64,
}

impl Clone for Nats {
    fn clone(&self) -> Nats {
        let (client, server, health) = (self.client.clone(), self.server.clone(), self.health.clone());
        Nats { client, server, health, unflushed: AtomicU64::new(u64::MAX) }
    }
}

impl Nats {
    /// Returns a builder, for credentials and TLS.
    pub fn builder() -> NatsBuilder {
        NatsBuilder { options: ConnectOptions::new(), credentials: None, pem_files: Vec::new() }
    }

    /// Connects without credentials. For errors and cancel safety see [`NatsBuilder::connect`].
    pub async fn connect(url: &str) -> Result<Nats> {
        Nats::builder().connect(url).await
    }

    pub(crate) fn session(&self) -> Result<Session<'_>> {
        let session = Session { nats: self, client: &self.client, outages: self.health.borrow().outages };
        if self.is_connected() { Ok(session) } else { Err(self.lost()) }
    }

    fn is_connected(&self) -> bool {
        self.client.connection_state() == State::Connected
    }

    fn connects(&self) -> u64 {
        self.client.statistics().connects.load(Relaxed)
    }

    fn about(&self, text: impl Display) -> String {
        format!("NATS server {}: {text}", self.server)
    }

    fn lost(&self) -> Error {
        match &*self.health.borrow() {
            Health { refusal: Some(why), denials: MAX_DENIALS.., .. } => Error::Refused(self.about(why)),
            _ => Error::Unavailable(self.about("the connection was lost")),
        }
    }

    /// Waits until the server has handled all earlier commands. The client's own flush only reaches the socket.
    async fn round_trip(&self) -> Result<()> {
        let (session, inbox) = (self.session()?, self.client.new_inbox() + ECHO);
        let mut echoes = session.ask(self.client.subscribe(inbox.clone())).await?;
        let mut health = self.health.clone();
        // A refusal of those commands passes through another task, and the first echo can overtake it.
        for _ in 0..2 {
            let refused = health.borrow().refused_echoes;
            session.ask(self.client.publish(inbox.clone(), Bytes::new())).await?;
            tokio::select! {
                echo = session.next(&mut echoes) => drop(echo?),
                Ok(_) = health.wait_for(|health| health.refused_echoes > refused) => {}
            }
        }
        self.health.borrow().refusal.as_ref().map_or(Ok(()), |why| Err(Error::Refused(self.about(why))))
    }
}

/// The use of a connection up to its next outage.
#[derive(Clone, Copy)]
pub(crate) struct Session<'a> {
    nats: &'a Nats,
    pub(crate) client: &'a Client,
    outages: u64,
}

impl<'a> Session<'a> {
    /// Returns the `HOST:PORT` that the user gave.
    pub(crate) fn server(self) -> &'a str {
        &self.nats.server
    }

    /// Returns the session after the outages so far. Its requests wait for the connection.
    pub(crate) fn successor(self) -> Self {
        Session { outages: self.nats.health.borrow().outages, ..self }
    }

    /// Waits for an outage or a refusal.
    pub(crate) async fn ended(self) -> Error {
        let mut health = self.nats.health.clone();
        let _ = health.wait_for(|health| health.outages != self.outages || health.refusal.is_some()).await;
        let refusal = health.borrow().refusal.clone();
        refusal.map_or_else(|| self.nats.lost(), |why| self.refused(why))
    }

    /// Waits for a call of the client, with a time limit.
    pub(crate) async fn ask<T>(self, call: impl Future<Output = Result<T, impl Display>>) -> Result<T> {
        // A publish is usually ready at once, and the other futures cost as much as it does.
        let mut call = std::pin::pin!(call);
        if let Some(result) = (&mut call).now_or_never() {
            return result.map_err(|why| self.unavailable(why));
        }
        tokio::select! {
            biased;
            result = call => result.map_err(|why| self.unavailable(why)),
            error = self.ended() => Err(error),
            () = tokio::time::sleep(TIMEOUT) => Err(self.unavailable("no answer")),
        }
    }

    pub(crate) async fn next(self, inbox: &mut Subscriber) -> Result<async_nats::Message> {
        self.ask(async { inbox.next().await.ok_or("the connection is closed") }).await
    }

    /// Queues a message that has passed [`Message::check`]: the client panics on invalid header names.
    pub(crate) async fn send(self, message: Message) -> Result<()> {
        let Message { subject, reply, headers: list, payload } = message;
        let (client, mut headers) = (self.client, HeaderMap::new());
        list.into_iter().for_each(|(name, value)| headers.append(name, value));
        match reply {
            Some(reply) => {
                self.ask(client.publish_with_reply_and_headers(subject, reply, headers, payload)).await
            }
            None if headers.is_empty() => self.ask(client.publish(subject, payload)).await,
            None => self.ask(client.publish_with_headers(subject, headers, payload)).await,
        }
    }

    pub(crate) fn unavailable(self, why: impl Display) -> Error {
        Error::Unavailable(self.nats.about(why))
    }

    pub(crate) fn refused(self, why: impl Display) -> Error {
        Error::Refused(self.nats.about(why))
    }
}

impl PubSub for Nats {
    type Subscription = NatsSubscription;

    async fn publish(&self, message: Message) -> Result<()> {
        message.check(self.client.max_payload())?;
        let session = self.session()?;
        if self.unflushed.load(Relaxed) == u64::MAX {
            self.unflushed.fetch_min(self.connects(), Relaxed);
        }
        session.send(message).await
    }

    async fn flush(&self) -> Result<()> {
        let since = self.unflushed.swap(u64::MAX, Relaxed);
        if since != u64::MAX {
            self.round_trip().await?;
        }
        if since < self.connects() { Err(self.lost()) } else { Ok(()) }
    }

    async fn subscribe(&self, subject: &str, queue: Option<&str>) -> Result<NatsSubscription> {
        subject::check_pattern(subject)?;
        let (seen, subject) = (self.health.borrow().clone(), subject.to_owned());
        let session = self.session()?;
        let subscriber = match queue {
            Some(queue) => {
                subject::check(queue)
                    .map_err(|_| Error::Invalid(format!("invalid queue group {queue:?}")))?;
                session.ask(self.client.queue_subscribe(subject, queue.to_owned())).await?
            }
            None => session.ask(self.client.subscribe(subject)).await?,
        };
        self.round_trip().await?;
        Ok(NatsSubscription { subscriber, nats: self.clone(), seen })
    }
}

/// A subscription of [`Nats`]. It misses messages during an outage, and while it has 65,536 unread ones.
#[derive(Debug)]
pub struct NatsSubscription {
    subscriber: Subscriber,
    nats: Nats,
    /// The losses that were reported.
    seen: Health,
}

impl NatsSubscription {
    fn check(&mut self) -> Result<()> {
        let now = self.nats.health.borrow_and_update().clone();
        let before = std::mem::replace(&mut self.seen, now);
        let why = match &self.seen {
            Health { refusal: Some(why), .. } => return Err(Error::Refused(self.nats.about(why))),
            now if now.outages > before.outages => {
                "the connection was lost; messages are missed until it is back"
            }
            now if now.overflows > before.overflows => "messages were dropped, because they came too fast",
            _ => return Ok(()),
        };
        Err(Error::Missed(self.nats.about(why)))
    }
}

impl Subscription for NatsSubscription {
    async fn recv(&mut self) -> Result<Option<Message>> {
        loop {
            self.check()?;
            tokio::select! {
                biased;
                message = self.subscriber.next() => match message {
                    Some(message) if message.subject.ends_with(ECHO) || message.status.is_some() => {}
                    message => return Ok(message.map(received)),
                },
                Ok(()) = self.nats.health.changed() => {}
            }
        }
    }

    async fn unsubscribe(&mut self) {
        // Both fail only on a closed connection, which ends the subscription too.
        let _ = match self.nats.is_connected() {
            true => self.subscriber.drain().await,
            false => self.subscriber.unsubscribe().await,
        };
    }
}

pub(crate) fn received(message: async_nats::Message) -> Message {
    let mut headers = Vec::new();
    for (name, values) in message.headers.iter().flat_map(HeaderMap::iter) {
        headers.extend(values.iter().map(|value| (name.to_string(), value.to_string())));
    }
    // The client's order is random.
    headers.sort_by(|one, other| one.0.cmp(&other.0));
    let reply = message.reply.map(|reply| reply.to_string());
    Message { subject: message.subject.to_string(), reply, headers, payload: message.payload }
}
