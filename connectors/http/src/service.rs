//! The tower service: it routes requests, and adds the headers that all responses have.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Body as _;
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, StatusCode, Version};
use netchan::{ChannelName, Error, ErrorKind, Node, Permissions};
use percent_encoding::percent_decode_str;

use crate::access::{self, Client, Origins, preflight};
use crate::jobs::{Call, Queues};
use crate::jwt::Keys;
use crate::limits::LONG_POLL;
use crate::metrics::{MetricsServer, Monitor, Traffic, health, ready};
use crate::overview::Overview;
use crate::page;
use crate::public::Public;
use crate::response::{Body, JSON, Refusal, Response, WithHeaders, typed};
use crate::slots::Crowded;
use crate::stream::{EXPOSED, Streams, Upload, discard};
use crate::users::User;

/// The routes of a node: its channels, its page and its metrics. Cheap to clone.
///
/// Give it to a [`Server`](crate::Server), or mount it as a tower service. The node's tokens and grants apply. A server
/// of your own must provide TLS, and limit its connections. It cannot show who has connected, so there the node needs a token, or the
/// service must be [`insecure`](ServiceBuilder::insecure).
///
/// Open only one for a data directory. It deletes expired channels until its last clone is dropped.
#[derive(Clone, Debug)]
pub struct Service(Arc<Routes>);

/// Settings of a [`Service`].
#[derive(Debug)]
#[must_use = "nothing happens before open()"]
pub struct ServiceBuilder {
    node: Node,
    origins: Vec<String>,
    insecure: bool,
    long_poll: Duration,
}

impl ServiceBuilder {
    /// Lets the pages of this site make requests: `https://app.example.com`, or `*` for all sites. It can be repeated. Only a site that is named may send cookies.
    ///
    /// A node without a token answers only to `localhost`, IP addresses, and the hosts of these origins.
    pub fn allow_origin(mut self, origin: impl Into<String>) -> ServiceBuilder {
        self.origins.push(origin.into());
        self
    }

    /// Lets every request read, write and delete all channels of a node without a token. It is for a server of your own that checks
    /// its users itself. Tokens that the node has still apply.
    pub fn insecure(self, insecure: bool) -> ServiceBuilder {
        ServiceBuilder { insecure, ..self }
    }

    /// How long a long poll waits for records or jobs. The default is 20 seconds.
    pub fn long_poll(self, long_poll: Duration) -> ServiceBuilder {
        ServiceBuilder { long_poll, ..self }
    }

    /// Starts the service's tasks.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] for an invalid origin, a long poll that is not between 100 ms and an hour, or outside a tokio runtime.
    pub fn open(self) -> Result<Service, Error> {
        let ServiceBuilder { node, origins, insecure, long_poll } = self;
        tokio::runtime::Handle::try_current()
            .map_err(|error| Error::new(ErrorKind::Config, error.to_string()))?;
        if !(Duration::from_millis(100)..=Duration::from_secs(3600)).contains(&long_poll) {
            return Err(Error::new(ErrorKind::Config, "a long poll must last between 100 ms and an hour"));
        }
        let traffic = Traffic::default();
        Ok(Service(Arc::new(Routes {
            origins: Origins::new(&origins)?,
            monitor: Monitor::new(&node, Some(traffic.clone())),
            overview: Overview::new(&node),
            streams: Streams::new(&node, long_poll, traffic.live_reads.clone()),
            queues: Queues::start(&node, long_poll),
            keys: Arc::default(),
            public: Arc::default(),
            insecure,
            traffic,
            node,
        })))
    }
}

impl Service {
    /// Prepares a service for the channels in the data directory of `node`.
    pub fn builder(node: &Node) -> ServiceBuilder {
        ServiceBuilder { node: node.clone(), origins: Vec::new(), insecure: false, long_poll: LONG_POLL }
    }

    /// Ends long polls and event streams, also later ones, so that a server can stop gracefully. Their clients connect again.
    ///
    /// It also hands out no more jobs. Those that are not answered go back when the last clone is dropped, so drop it before the node's
    /// shutdown.
    pub fn end_live_reads(&self) {
        self.0.queues.stop();
        self.0.streams.end_live_reads();
    }

    /// Accepts JSON Web Tokens that are signed with HS256, HS384 or HS512 and one of these keys. `docs/web-apps.md` describes their claims.
    ///
    /// From then on requests need a token, also if the node has none, so call it before you serve. A later call replaces the keys, and
    /// responses whose key is gone get no more records.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] unless there are 1 to 16 keys of at least 32 bytes, and the feature `jwt` is on. The keys from before then remain.
    pub fn set_jwt_keys(&self, keys: impl IntoIterator<Item: AsRef<[u8]>>) -> Result<(), Error> {
        self.0.keys.set(keys.into_iter().map(|key| key.as_ref().into()).collect())
    }

    /// Lets anybody read the streams of the channels that match these patterns, and lets caches share the responses. `docs/caches.md`
    /// has the rules. All other requests then need a token, also those of the node's own user, since a cache may run as that user.
    ///
    /// A later call replaces the patterns. Readers without the right then get no more records, but caches keep theirs for a minute.
    ///
    /// # Errors
    /// [`ErrorKind::Config`] for an invalid pattern, or more than 64. The patterns from before then remain.
    pub fn set_public(&self, patterns: impl IntoIterator<Item: AsRef<str>>) -> Result<(), Error> {
        self.0.public.set(&patterns.into_iter().collect::<Vec<_>>())
    }

    /// Has `server` report on the node and on this service. Call it in place of [`MetricsServer::serve`].
    pub fn report_to(&self, server: &MetricsServer) {
        server.serve_monitor(self.0.monitor.clone());
    }

    pub(crate) fn has_tokens(&self) -> bool {
        self.0.node.rights(None).is_none() || !self.0.keys.is_empty()
    }

    pub(crate) fn has_public(&self) -> bool {
        !self.0.public.is_empty()
    }

    pub(crate) fn queues(&self) -> &Queues {
        &self.0.queues
    }

    pub(crate) fn traffic(&self) -> &Traffic {
        &self.0.traffic
    }
}

impl<B> tower_service::Service<Request<B>> for Service
where
    B: hyper::body::Body<Data = Bytes, Error: fmt::Display> + Send + 'static,
{
    type Response = hyper::Response<Body>;
    type Error = !;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, !>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    /// # Cancel safety
    /// If the future is dropped, a write is stored whole or not at all.
    fn call(&mut self, request: Request<B>) -> Self::Future {
        let (mut request, body) = request.into_parts();
        if self.0.insecure {
            request.extensions.insert(User::Welcome);
        }
        let body = body.map_err(|error| Refusal::invalid(format!("the body cannot be read: {error}")));
        Box::pin(Arc::clone(&self.0).respond(request, body.boxed_unsync()))
    }
}

#[derive(Debug)]
struct Routes {
    node: Node,
    origins: Origins,
    insecure: bool,
    keys: Arc<Keys>,
    public: Arc<Public>,
    traffic: Traffic,
    monitor: Monitor,
    overview: Overview,
    streams: Streams,
    queues: Arc<Queues>,
}

impl Routes {
    async fn respond(self: Arc<Self>, request: Parts, mut body: Upload) -> Result<Response, !> {
        let is_public = self.is_public_read(&request);
        let routed = self.route(&request, &mut body, is_public).await;
        let mut response = routed.unwrap_or_else(Refusal::into_response);
        if !response.status().is_success() && !discard(&request, body) && request.version <= Version::HTTP_11
        {
            response = response.with(header::CONNECTION, "close");
        }
        let defaults = [
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
            // A browser that is sent to a channel of HTML must not run it beside the page and its token.
            (header::CONTENT_SECURITY_POLICY, "sandbox; default-src 'none'"),
            (const { HeaderName::from_static("cross-origin-resource-policy") }, "same-origin"),
            // Fastly keeps a response that lacks the first word.
            (header::CACHE_CONTROL, "private, no-store"),
        ];
        // All but the first are about bodies and caches, and would only slow appends down.
        let is_bare = request.method == Method::POST && response.body().is_end_stream();
        for (name, value) in defaults.into_iter().take(if is_bare { 1 } else { usize::MAX }) {
            response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
        }
        if !is_bare && !is_public {
            response.headers_mut().entry(header::VARY).or_insert(HeaderValue::from_static("Origin"));
        }
        // A cache may give a public response to the page of any site, and some caches ignore `Vary`.
        if let Some(origin) = if is_public { Some("*") } else { self.origins.allowed(&request) } {
            response = response
                .with(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin)
                .with(header::ACCESS_CONTROL_EXPOSE_HEADERS, EXPOSED)
                .with_flag(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, self.origins.names(origin));
        }
        self.traffic.count(&request.method, response.status());
        Ok(response)
    }

    /// Returns true for a read of a public channel's stream, and for a browser's question whether it may make one.
    fn is_public_read(&self, request: &Parts) -> bool {
        let method = match request.method {
            Method::OPTIONS => access::header(request, header::ACCESS_CONTROL_REQUEST_METHOD),
            _ => Some(request.method.as_str()),
        };
        let name = || {
            let path = percent_decode_str(request.uri.path()).decode_utf8().ok()?;
            ChannelName::new(path.strip_prefix("/v1/stream/")?).ok()
        };
        matches!(method, Some("GET" | "HEAD")) && name().is_some_and(|name| self.public.has(&name))
    }

    async fn route(&self, request: &Parts, body: &mut Upload, is_public: bool) -> Result<Response, Refusal> {
        let is_other_site = match self.origins.check(request) {
            Err(refusal) if !is_public => return Err(refusal),
            checked => checked.is_err(),
        };
        if request.method == Method::OPTIONS {
            return Ok(preflight(request));
        }
        let path = percent_decode_str(request.uri.path()).decode_utf8();
        let path = path.map_err(|_| Refusal::invalid("the path is not UTF-8"))?;
        let channel =
            |prefix| path.strip_prefix(prefix).map(|name| ChannelName::new(name).map_err(Refusal::invalid));
        // A follower refuses every route of a channel, so that the client or its proxy turns to the owner.
        if path.strip_prefix("/v1/").is_some_and(|route| route.contains('/')) {
            self.streams.check_in_service()?;
        }
        let client = Client::of(request, &self.node, &self.origins, &self.keys, &self.public);
        let admit = || match request.extensions.get::<Crowded>() {
            Some(_) if request.method != Method::HEAD => {
                Err(Refusal::unavailable("the node has too many readers; try again"))
            }
            _ => Ok(()),
        };
        if let Some(name) = channel("/v1/stream/").transpose()? {
            admit()?;
            let client = if is_public { client.reading_public(&self.public, is_other_site) } else { client };
            return self.streams.respond(client.for_channel(&name), name, request, body).await;
        }
        // The futures of the other routes are large, and each append would have to copy that room.
        if let Some(name) = channel("/v1/key/").transpose()? {
            admit()?;
            return Box::pin(self.streams.respond_for_key(client, name, request, body)).await;
        }
        if let Some(name) = channel("/v1/records/").transpose()? {
            return Box::pin(self.streams.append_records(client, name, request, body)).await;
        }
        if let Some(name) = channel("/v1/cursor/").transpose()? {
            return Box::pin(self.streams.respond_for_cursor(client, name, request, body)).await;
        }
        let (queues, streams) = (&self.queues, &self.streams);
        if let Some(name) = channel("/v1/jobs/").transpose()? {
            admit()?;
            let client = client.for_channel(&name);
            return Box::pin(Call { queues, streams, client, name }.take(request, body)).await;
        }
        if let Some(name) = channel("/v1/answers/").transpose()? {
            return Box::pin(Call { queues, streams, client, name }.answer(request, body)).await;
        }
        if !matches!(request.method, Method::GET | Method::HEAD) {
            return Err(Refusal::method("GET, HEAD"));
        }
        if let Some(name) = channel("/channels/").transpose()? {
            client.require(Permissions::READ, &name)?;
            return Ok(self.monitor.holders(&name).await);
        }
        match &*path {
            "/healthz" => Ok(health()),
            "/ready" => Ok(ready(Some(&self.node), true).await),
            "/metrics" if client.rights()?.everywhere().has(Permissions::READ.and(Permissions::STATUS)) => {
                Ok(self.monitor.metrics(&request.headers).await)
            }
            "/metrics" => {
                Err(Refusal::forbidden("metrics need the rights `read` and `status` for all channels"))
            }
            "/v1/openapi.json" => Ok(typed(StatusCode::OK, JSON, include_str!("openapi.json"))),
            "/v1/node" => self.overview.get(&client, request.uri.query().unwrap_or_default()).await,
            path => page::get(path)
                .ok_or_else(|| Refusal::not_found("there is no such path; channels are at /v1/stream/NAME")),
        }
    }
}
