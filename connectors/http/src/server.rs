//! An HTTP/1.1 server for a [`Service`], with TLS and limits on its connections.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{ACCEPT, CONNECTION, CONTENT_TYPE};
use hyper::http::uri::Scheme;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use netchan::{Error, ErrorKind};
use rustix::process::{Resource, getrlimit};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::SetOnce;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, timeout};
use tower_service::Service as _;

use crate::access::{Exposure, is_proxied};
use crate::limits::{EVENT, MAX_CONNECTIONS, MAX_HEAD, TIMEOUT};
use crate::listen;
use crate::metrics::{health, ready};
use crate::response::{Refusal, Response, WithHeaders};
use crate::service::Service;
use crate::slots::{Crowded, Slot, Slots};
use crate::stall::{Peer, RequestTimer, WriteTimeout};
use crate::tls::Certificate;
use crate::users::{User, Users};

/// A reader needs a second descriptor if another program has the data directory, and most must remain for the node.
const DESCRIPTORS_PER_CONNECTION: u64 = 6;

/// A port that serves a [`Service`]. Dropping it closes all connections.
///
/// If the node has no token, the port serves only this program's user and root.
///
/// It can listen before the node is started. Then `/healthz` answers during a long start, and other requests get 503.
/// The connection of an `EventSource` is closed in place of any 503, so that the browser tries again.
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

/// Settings of a [`Server`].
#[derive(Debug)]
#[must_use = "nothing happens before bind()"]
pub struct ServerBuilder {
    address: String,
    certificate: Option<(PathBuf, PathBuf)>,
    insecure: bool,
    max_connections: usize,
}

impl ServerBuilder {
    /// Serves HTTPS with this chain of certificates and its private key, both PEM files.
    pub fn certificate(self, chain: impl Into<PathBuf>, key: impl Into<PathBuf>) -> ServerBuilder {
        ServerBuilder { certificate: Some((chain.into(), key.into())), ..self }
    }

    /// Opens a node without a token to every user, and allows an address beyond loopback without a certificate or a token. Tokens that
    /// the node has still apply.
    pub fn insecure(self, insecure: bool) -> ServerBuilder {
        ServerBuilder { insecure, ..self }
    }

    /// Closes new connections while this many are open. Readers get seven eighths of them, and the rest is kept for writes and monitoring.
    ///
    /// The default is 16,384, or a sixth of the process's limit of open files if that is less.
    pub fn max_connections(self, max_connections: usize) -> ServerBuilder {
        ServerBuilder { max_connections, ..self }
    }

    /// Begins to listen.
    ///
    /// # Errors
    /// [`ErrorKind::Denied`] for an address beyond loopback without a certificate; [`ErrorKind::Config`] if the certificate cannot be used;
    /// [`ErrorKind::Io`] if the address is invalid or in use.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn bind(self) -> Result<Server, Error> {
        let certificate = self.certificate.map(|(chain, key)| Certificate::read(chain, key)).transpose()?;
        let danger = (certificate.is_none() && !self.insecure)
            .then_some("tokens and records would travel unencrypted");
        let (listener, address) = listen::bind("HTTP", &self.address, danger).await?;
        let exposure = match listen::is_public(&address) {
            false => Exposure::Loopback,
            true if self.insecure => Exposure::Insecure,
            true => Exposure::Network,
        };
        let shared = Arc::new(Shared {
            slots: Arc::new(Slots::new(self.max_connections)),
            certificate,
            exposure,
            service: OnceLock::new(),
            stopping: SetOnce::new(),
        });
        let task = tokio::spawn(Arc::clone(&shared).accept(listener, Users::new(address, self.insecure)));
        Ok(Server { address, shared, task })
    }
}

impl Server {
    /// Prepares a server on `ADDRESS:PORT`. Port 0 chooses a free one.
    pub fn builder(address: impl Into<String>) -> ServerBuilder {
        let fit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / DESCRIPTORS_PER_CONNECTION;
        let max_connections = usize::try_from(fit).unwrap_or(usize::MAX).min(MAX_CONNECTIONS);
        ServerBuilder { address: address.into(), certificate: None, insecure: false, max_connections }
    }

    /// The address that it listens on.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Its scheme and address, as in `http://127.0.0.1:4437`.
    pub fn url(&self) -> String {
        format!("{}://{}", self.shared.scheme(), self.address)
    }

    /// Answers requests with `service` from now on, in the background.
    ///
    /// # Errors
    /// [`ErrorKind::Denied`] if other machines can connect, and the node has neither a token nor public channels; [`ErrorKind::Config`] at a second call.
    pub fn serve(&self, service: Service) -> Result<(), Error> {
        if self.shared.exposure == Exposure::Network && !service.has_tokens() && !service.has_public() {
            return Err(listen::exposed("HTTP", self.address, "the node has no token"));
        }
        self.shared
            .service
            .set(service.clone())
            .map_err(|_| Error::new(ErrorKind::Config, "the server has a service already"))?;
        service.traffic().add_server(&self.shared.slots);
        Ok(())
    }

    /// Reads the files of the certificate again, and blocks for that. New connections use them.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] if they cannot be used. The certificate from before then remains.
    pub fn reload_certificate(&self) -> Result<(), Error> {
        self.shared.certificate.as_ref().map_or(Ok(()), Certificate::reload)
    }

    /// Stops listening, ends live reads, and gives other requests up to `deadline` to finish. Call it before the node's shutdown.
    ///
    /// If clients have jobs, it first waits for their answers, for up to half of the time. The other jobs go back to the node.
    ///
    /// # Cancel safety
    /// Dropping the future closes all connections.
    pub async fn shutdown(mut self, deadline: Duration) {
        let (service, began) = (self.shared.service.get(), Instant::now());
        if let Some(queues) = service.map(Service::queues) {
            queues.stop();
            let _ = timeout(deadline / 2, queues.all_answered()).await;
        }
        let _ = self.shared.stopping.set(()); // this is its only value
        service.inspect(|service| service.end_live_reads());
        let _ = timeout(deadline.saturating_sub(began.elapsed()), &mut self.task).await;
        service.inspect(|service| service.queues().close());
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Debug)]
struct Shared {
    slots: Arc<Slots>,
    certificate: Option<Certificate>,
    exposure: Exposure,
    service: OnceLock<Service>,
    stopping: SetOnce<()>,
}

impl Shared {
    fn scheme(&self) -> Scheme {
        if self.certificate.is_some() { Scheme::HTTPS } else { Scheme::HTTP }
    }

    async fn accept(self: Arc<Self>, listener: TcpListener, mut users: Users) {
        let mut connections = JoinSet::new();
        loop {
            let ((socket, address), slot) = tokio::select! {
                biased;
                _ = self.stopping.wait() => break,
                accepted = async { (listen::accept(&listener).await, self.slots.take().await) } => accepted,
            };
            while connections.try_join_next().is_some() {}
            let (shared, Some(slot)) = (Arc::clone(&self), slot) else { continue };
            let user = users.of(address, self.service.get().is_some_and(Service::has_tokens));
            connections.spawn(async move {
                let ended = tokio::select! {
                    biased;
                    ended = shared.connection(socket, &slot, &user) => ended,
                    () = slot.wanted_back() => Ok(()),
                };
                ended.unwrap_or_else(|error| tracing::debug!(%error, "an HTTP connection failed"));
            });
        }
        drop(listener);
        while connections.join_next().await.is_some() {}
    }

    async fn connection(&self, socket: TcpStream, slot: &Slot, user: &User) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let peer = Arc::<Peer>::default();
        let socket = WriteTimeout::new(socket, Arc::clone(&peer));
        match self.certificate.as_ref().map(Certificate::acceptor) {
            Some(tls) => {
                let socket = timeout(TIMEOUT, Box::pin(tls.accept(socket))).await??;
                self.requests(Box::new(socket), slot, peer, user).await
            }
            None => self.requests(Box::new(socket), slot, peer, user).await,
        }
    }

    async fn requests(
        &self,
        socket: Box<dyn Socket>,
        slot: &Slot,
        peer: Arc<Peer>,
        user: &User,
    ) -> io::Result<()> {
        let mut connection = pin!(
            http1::Builder::new()
                .timer(RequestTimer(Arc::clone(&peer)))
                .header_read_timeout(TIMEOUT)
                .max_buf_size(2 * EVENT)
                .max_header_size(MAX_HEAD)
                .serve_connection(
                    TokioIo::new(socket),
                    service_fn(|request| self.respond(request, slot, &peer, user))
                )
        );
        tokio::select! {
            biased;
            ended = &mut connection => return ended.map_err(io::Error::other),
            _ = self.stopping.wait() => connection.as_mut().graceful_shutdown(),
        }
        connection.await.map_err(io::Error::other)
    }

    async fn respond(
        &self,
        mut request: Request<Incoming>,
        slot: &Slot,
        peer: &Peer,
        user: &User,
    ) -> io::Result<Response> {
        let is_proxied = request.method() != Method::OPTIONS
            && is_proxied(request.headers())
            && request.uri().path().starts_with("/v1/");
        let is_event_source =
            request.headers().get(ACCEPT).is_some_and(|accept| accept == "text/event-stream");
        let may_stay = slot.admits(&request);
        if !may_stay {
            request.extensions_mut().insert(Crowded);
        }
        request.extensions_mut().insert(self.exposure);
        request.extensions_mut().insert(user.clone());
        request.extensions_mut().insert(self.scheme());
        let Ok(response) = match (self.service.get(), request.uri().path()) {
            (Some(service), _) => service.clone().call(request).await,
            (None, "/healthz") => Ok(health()),
            (None, "/ready") => Ok(ready(None, true).await),
            (None, _) => Ok(Refusal::unavailable("the node is starting").into_response()),
        };
        // A browser connects again after a closed connection, but never after an error status.
        if is_event_source && response.status() == StatusCode::SERVICE_UNAVAILABLE {
            return Err(io::Error::other("an event stream cannot be served now"));
        }
        // A stranger could say so too, to keep a slot for longer.
        if is_proxied && response.status().is_success() {
            peer.is_proxy.store(true, Ordering::Relaxed);
        }
        if response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == "text/event-stream") {
            peer.awaits_events.store(true, Ordering::Relaxed);
        }
        Ok(if may_stay { response } else { response.with(CONNECTION, "close") })
    }
}

/// A socket with or without TLS, so that hyper is compiled once for both.
trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}
