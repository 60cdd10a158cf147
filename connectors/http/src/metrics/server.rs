//! The HTTP server for the page of metrics, for probes of health, and for where channels are. It limits connections, bytes and time, since anybody may connect.
//!
//! Each connection gets one response. A slow client is disconnected. Beyond the limit of connections the oldest one is closed:
//! that is never the scraper's, which takes milliseconds.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::ALLOW;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Method, Request, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use netchan::{ChannelName, Error, Node, Permissions};
use percent_encoding::percent_decode_str;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::SetOnce;
use tokio::task::{AbortHandle, JoinSet};

use super::monitor::{Monitor, health, ready};
use crate::access::bearer;
use crate::listen;
use crate::response::{Response, WithHeaders, plain};
use crate::stall::WriteTimeout;
use crate::users::{User, Users};

/// Connections at once.
const MAX_CONNECTIONS: usize = 64;
/// Bytes of the request line and headers. hyper's buffer has at least this size.
const MAX_HEADER: usize = 8 << 10;
/// Headers of a request.
const MAX_HEADERS: usize = 64;
/// How long a request may take to arrive.
const REQUEST_TIMEOUT: Duration = netchan_proto::limits::PEER_TIMEOUT;
/// How long an answer may take to begin. Sending it may take any time while the client reads.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// A port for monitoring alone: `/metrics`, `/healthz`, `/ready` and `/channels/NAME`. It never serves records, and stops when
/// it is dropped.
///
/// The probes answer everybody. The other two name channels, so they serve this program's user, root, and holders of a token with the
/// rights `read` and `status`.
#[derive(Debug)]
pub struct MetricsServer {
    address: SocketAddr,
    served: Arc<SetOnce<Monitor>>,
    task: AbortHandle,
}

impl MetricsServer {
    /// Listens on `ADDRESS:PORT`, and answers `/healthz` from now on. With `insecure`, it serves everybody.
    ///
    /// # Errors
    /// [`Denied`](netchan::ErrorKind::Denied) for an address beyond loopback without `insecure`; [`Io`](netchan::ErrorKind::Io) if it is
    /// invalid or in use.
    ///
    /// # Cancel safety
    /// Cancel safe.
    pub async fn bind(address: &str, insecure: bool) -> Result<MetricsServer, Error> {
        let danger = (!insecure).then_some("metrics have the names of channels");
        let (listener, address) = listen::bind("metrics", address, danger).await?;
        let served = Arc::default();
        Ok(MetricsServer {
            address,
            task: tokio::spawn(accept(listener, Users::new(address, insecure), Arc::clone(&served)))
                .abort_handle(),
            served,
        })
    }

    /// The address that it listens on.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Reports on `node` from now on. A second call changes nothing.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn serve(&self, node: &Node) {
        self.serve_monitor(Monitor::new(node, None));
    }

    pub(crate) fn serve_monitor(&self, monitor: Monitor) {
        let _ = self.served.set(monitor);
    }
}

impl Drop for MetricsServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept(listener: TcpListener, mut users: Users, served: Arc<SetOnce<Monitor>>) {
    let mut connections = JoinSet::new();
    let mut oldest_first: VecDeque<AbortHandle> = VecDeque::new();
    loop {
        let (stream, peer) = tokio::select! {
            accepted = listen::accept(&listener) => accepted,
            Some(_) = connections.join_next() => continue,
        };
        oldest_first.retain(|connection| !connection.is_finished());
        if oldest_first.len() >= MAX_CONNECTIONS
            && let Some(oldest) = oldest_first.pop_front()
        {
            tracing::warn!("{MAX_CONNECTIONS} connections for metrics are open: closing the oldest");
            oldest.abort();
        }
        let user = users.of(peer, false);
        oldest_first.push_back(connections.spawn(connection(stream, user, Arc::clone(&served))));
    }
}

async fn connection(stream: TcpStream, user: User, served: Arc<SetOnce<Monitor>>) {
    let service = service_fn(move |request| {
        tokio::time::timeout(ANSWER_TIMEOUT, respond(request, user.clone(), Arc::clone(&served)))
    });
    let serving = http1::Builder::new()
        .timer(TokioTimer::new())
        .keep_alive(false)
        .header_read_timeout(REQUEST_TIMEOUT)
        .max_buf_size(MAX_HEADER.next_multiple_of(8 << 10))
        .max_header_size(MAX_HEADER)
        .max_headers(MAX_HEADERS)
        .serve_connection(TokioIo::new(WriteTimeout::new(stream, Arc::default())), service);
    if let Err(error) = serving.await {
        tracing::debug!(%error, "a connection for metrics failed");
    }
}

/// The response to a request, whose body is never read.
async fn respond<B>(request: Request<B>, user: User, served: Arc<SetOnce<Monitor>>) -> Response {
    let is_read = matches!(request.method(), &Method::GET | &Method::HEAD);
    let node = served.get().map(|monitor| &monitor.node);
    let headers = request.headers();
    match &*percent_decode_str(request.uri().path()).decode_utf8_lossy() {
        "/metrics" | "/healthz" | "/ready" | "/" if !is_read => {
            plain(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD are supported\n")
                .with(ALLOW, "GET, HEAD")
        }
        "/healthz" => health(),
        "/ready" => ready(node, node.and_then(Node::local_addr).is_some()).await,
        "/metrics" => match monitor_for(&user, headers, &served).await {
            Ok(monitor) => monitor.metrics(headers).await,
            Err(refusal) => refusal,
        },
        "/" => plain(StatusCode::OK, "a netchan node; its metrics are at /metrics\n"),
        path => match path.strip_prefix("/channels/").filter(|_| is_read).map(ChannelName::new) {
            Some(Ok(name)) => match monitor_for(&user, headers, &served).await {
                Ok(monitor) => monitor.holders(&name).await,
                Err(refusal) => refusal,
            },
            Some(Err(error)) => plain(StatusCode::BAD_REQUEST, format!("{error}\n")),
            None => plain(StatusCode::NOT_FOUND, "not found; the metrics are at /metrics\n"),
        },
    }
}

/// Waits for the node, and returns its monitor if the client may see the names of all channels.
async fn monitor_for<'a>(
    user: &User,
    headers: &HeaderMap,
    served: &'a SetOnce<Monitor>,
) -> Result<&'a Monitor, Response> {
    let monitor = served.wait().await;
    let Err(without_token) = user.check() else { return Ok(monitor) };
    if monitor.node.rights(None).is_some() {
        return Err(plain(StatusCode::FORBIDDEN, format!("{without_token}\n")));
    }
    match monitor.node.rights(bearer(headers)) {
        Some(rights) if rights.everywhere().has(Permissions::READ.and(Permissions::STATUS)) => Ok(monitor),
        _ => Err(plain(
            StatusCode::FORBIDDEN,
            "another user needs a token with the rights `read` and `status` for all channels, or the node the option `insecure`\n",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_beyond_loopback_needs_insecure() {
        for address in ["0.0.0.0:0", "[::]:0"] {
            let error = MetricsServer::bind(address, false).await.unwrap_err().to_string();
            assert!(error.contains("other machines can connect"), "{address}: {error}");
        }
        assert!(MetricsServer::bind("127.0.0.1:0", false).await.is_ok());
    }

    #[tokio::test]
    async fn the_error_for_a_used_address_names_it() {
        let first = MetricsServer::bind("127.0.0.1:0", false).await.unwrap();
        let address = first.local_addr().to_string();
        let error = format!("{:#}", MetricsServer::bind(&address, false).await.unwrap_err());
        assert!(error.contains(&format!("cannot serve metrics on {address}: ")), "{error}");
    }
}
