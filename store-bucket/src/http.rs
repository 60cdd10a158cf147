//! The HTTP client under `object_store`.
//!
//! Its own client has one time limit for requests of any size, reports a missing bucket as a missing object, and needs aws-lc or a
//! crypto provider for the whole process.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::{Either, select};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{HeaderValue, USER_AGENT};
use hyper::{Method, Request, StatusCode, Uri};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::HttpConnector as Tcp;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::{Client, ResponseFuture};
use hyper_util::client::proxy::matcher::Matcher;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::{self, PemObject};
use rustls::{ClientConfig, RootCertStore};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::error::OpenError;
use crate::failure::Failure;
use crate::quote;
use crate::settings::Settings;

/// A longer one would let a dead connection delay the acknowledgements of safe mode.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Applies for `SLOW_PERIOD` after a timeout, since the server or the link may only be slow.
const SLOW_TIMEOUT: Duration = Duration::from_secs(10);
const SLOW_PERIOD: Duration = Duration::from_secs(60);
pub(crate) const LONG_TIMEOUT: Duration = Duration::from_secs(30);
/// So many bytes of an upload may be in buffers, where their progress cannot be seen.
const BUFFERED_BYTES: usize = 1 << 20;
const SLOWEST_BYTES_PER_SECOND: usize = 32 << 10;
const CHUNK_BYTES: usize = 128 << 10;
/// Servers close idle connections, and a request that crosses the close fails.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// The most that a response's announced length reserves.
const RESERVED_BYTES: u64 = 16 << 20;

#[derive(Clone, derive_more::Debug)]
#[debug("Http")]
pub(crate) struct Http {
    tls: Arc<ClientConfig>,
    has_authorities: bool,
    proxy: Arc<Matcher>,
    allows_imdsv1: bool,
    connections: Arc<Mutex<Connections>>,
}

#[derive(Default)]
struct Connections {
    direct: Option<Client<HttpsConnector<Tcp>, Upload>>,
    proxied: Option<Client<HttpsConnector<Tunnel<Tcp>>, Upload>>,
    last_timeout: Option<Instant>,
    last_entry: Option<Uri>,
}

impl Connections {
    /// An entry that is sent again gets a new connection: the idle ones may be as dead as that of its first attempt.
    fn note_entry(&mut self, uri: &Uri) {
        if self.last_entry.replace(uri.clone()).as_ref() == Some(uri) {
            self.direct = None;
            self.proxied = None;
        }
    }
}

impl Http {
    #[allow(deprecated, reason = "ring, as between nodes")]
    pub(crate) fn new(settings: &Settings, ca_bundle: Option<&str>) -> Result<Http, OpenError> {
        let roots = roots(ca_bundle)?;
        let has_authorities = !roots.is_empty();
        let tls = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(OpenError::settings)?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let [proxy, exceptions] =
            ["https_proxy", "no_proxy"].map(|name| settings.get(name).unwrap_or_default());
        let proxy = Matcher::builder().https(proxy).no(exceptions).build();
        Ok(Http {
            tls: Arc::new(tls),
            has_authorities,
            proxy: Arc::new(proxy),
            allows_imdsv1: settings.is_on("imdsv1_fallback"),
            connections: Arc::default(),
        })
    }

    fn connections(&self) -> MutexGuard<'_, Connections> {
        self.connections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn exchange(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let peer = peer(request.uri());
        if request.uri().scheme_str() == Some("https") && !self.has_authorities {
            return Err(Failure::no_authorities(&peer));
        }
        if is_entry(&request) {
            self.connections().note_entry(request.uri());
        }
        let is_listing = is_listing(&request);
        let patience = self.patience(&request);
        let (mut head, body) = request.into_parts();
        head.headers
            .insert(USER_AGENT, HeaderValue::from_static(concat!("netchan/", env!("CARGO_PKG_VERSION"))));
        let secrets = quote::secrets(&head);
        // `object_store` must see the 403 of this request to go on without a metadata token.
        let handles_denial =
            self.allows_imdsv1 && head.headers.contains_key("x-aws-ec2-metadata-token-ttl-seconds");
        let rest = body.collect().await.map_err(|error| Failure::of(&error))?.to_bytes();
        let progress = Arc::new(Notify::new());
        let mut response =
            self.start(Request::from_parts(head, Upload { rest, progress: Arc::clone(&progress) }));
        let response = loop {
            match timeout(patience, select(&mut response, std::pin::pin!(progress.notified()))).await {
                Ok(Either::Left((response, _))) => break response,
                Ok(Either::Right(_)) => {}
                Err(_) => return Err(self.timed_out(&peer, patience)),
            }
        };
        let (head, body) = response.map_err(|error| Failure::of_connection(&peer, &error))?.into_parts();
        let body = self.download(&peer, body, patience.max(SLOW_TIMEOUT)).await?;
        let is_handled = handles_denial && head.status == StatusCode::FORBIDDEN;
        match Failure::of_response(&peer, &head, &body, &secrets).filter(|_| !is_handled) {
            Some(failure) => Err(failure),
            None if is_listing && head.status == StatusCode::NOT_FOUND => {
                Err(Failure::listing_as_object(&peer))
            }
            None => Ok(HttpResponse::from_parts(head, body.into())),
        }
    }

    /// Returns how long a request may show no progress.
    fn patience(&self, request: &HttpRequest) -> Duration {
        if is_listing(request) || matches!(*request.method(), Method::POST | Method::DELETE) {
            return LONG_TIMEOUT;
        }
        let is_slow = self.connections().last_timeout.is_some_and(|time| time.elapsed() < SLOW_PERIOD);
        let seconds = request.body().content_length().min(BUFFERED_BYTES) / SLOWEST_BYTES_PER_SECOND;
        Duration::from_secs(seconds as u64) + if is_slow { SLOW_TIMEOUT } else { TIMEOUT }
    }

    fn start(&self, request: Request<Upload>) -> ResponseFuture {
        let mut tcp = Tcp::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(SLOW_TIMEOUT));
        let mut pool = Client::builder(TokioExecutor::new());
        pool.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT);
        let tls = Arc::clone(&self.tls);
        let Some(proxy) = self.proxy.intercept(request.uri()) else {
            return self
                .connections()
                .direct
                .get_or_insert_with(|| pool.build((tcp, tls).into()))
                .request(request);
        };
        let mut tunnel = Tunnel::new(proxy.uri().clone(), tcp);
        if let Some(credentials) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        self.connections().proxied.get_or_insert_with(|| pool.build((tunnel, tls).into())).request(request)
    }

    async fn download(&self, peer: &str, mut body: Incoming, patience: Duration) -> Result<Bytes, Failure> {
        let mut bytes = Vec::with_capacity(body.size_hint().lower().min(RESERVED_BYTES) as usize);
        while let Some(frame) =
            timeout(patience, body.frame()).await.map_err(|_| self.timed_out(peer, patience))?
        {
            if let Some(data) = frame.map_err(|error| Failure::of_connection(peer, &error))?.data_ref() {
                bytes.extend_from_slice(data);
            }
        }
        Ok(bytes.into())
    }

    /// Drops the idle connections, which are probably dead too.
    fn timed_out(&self, peer: &str, after: Duration) -> Failure {
        *self.connections() = Connections { last_timeout: Some(Instant::now()), ..Connections::default() };
        Failure::timeout(peer, after)
    }
}

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        // Each client has its own pool, so that a silent source of credentials does not cost the bucket its connections.
        Ok(HttpClient::new(Http { connections: Arc::default(), ..self.clone() }))
    }
}

#[async_trait::async_trait]
impl HttpService for Http {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.exchange(request).await.map_err(|failure| HttpError::new(HttpErrorKind::Unknown, failure))
    }
}

fn roots(ca_bundle: Option<&str>) -> Result<RootCertStore, OpenError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(match ca_bundle {
        Some(path) => netchan_store::files::read_settings(path)
            .map_err(pem::Error::Io)
            .and_then(|text| CertificateDer::pem_slice_iter(&text).collect())
            .map_err(|error| OpenError::settings(format!("cannot read AWS_CA_BUNDLE {path}: {error}")))?,
        // An http:// endpoint works without any.
        None => rustls_native_certs::load_native_certs().certs,
    });
    Ok(roots)
}

fn is_listing(request: &HttpRequest) -> bool {
    request.uri().query().is_some_and(|query| query.contains("prefix="))
}

fn is_entry(request: &HttpRequest) -> bool {
    request.method() == Method::PUT && request.uri().path().rsplit('/').nth(1) == Some("journal")
}

/// Names the server for messages.
fn peer(uri: &Uri) -> String {
    match (uri.host().unwrap_or_default(), uri.port_u16()) {
        ("169.254.169.254", _) => "the cloud's metadata service (asked because no keys are set)".into(),
        (host, Some(port)) => format!("{host}:{port}"),
        (host, None) => host.into(),
    }
}

/// A request's body, which reports each chunk that the connection takes.
struct Upload {
    rest: Bytes,
    progress: Arc<Notify>,
}

impl Body for Upload {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, !>>> {
        self.progress.notify_one();
        let length = self.rest.len().min(CHUNK_BYTES);
        Poll::Ready((length > 0).then(|| Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.len() as u64)
    }
}
