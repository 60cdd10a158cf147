//! The HTTP server for the page of metrics, for probes of health, and for where channels are. It limits connections, bytes and time, since anybody may connect.
//!
//! Each connection gets one response. A slow client is disconnected. Beyond the limit of connections the oldest one is closed:
//! that is never the scraper's, which takes milliseconds.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use netchan::{ChannelName, Node};
use percent_encoding::percent_decode_str;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::sync::SetOnce;
use tokio::task::{AbortHandle, JoinSet};

use super::format;
use super::page::CachedPage;
use crate::args::Cluster;
use crate::connect::members;

/// Connections at once.
const MAX_CONNECTIONS: usize = 64;
/// Bytes of the request line and headers. hyper's buffer has at least this size.
const MAX_HEADER: usize = 8 << 10;
/// Headers of a request.
const MAX_HEADERS: usize = 64;
/// How long a request may take to arrive.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a connection may last.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait after a failed accept, for instance when no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The content type of OpenMetrics, which Prometheus reads.
const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// The content type of Prometheus' older text format, which most other collectors read.
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";
const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

/// The node that the server tells of, once it has started.
#[derive(Debug)]
pub(super) struct Served {
    pub(super) page: CachedPage,
    pub(super) node: Node,
}

/// A listening server.
#[derive(Debug)]
pub(crate) struct Server {
    listener: TcpListener,
    address: SocketAddr,
}

impl Server {
    /// Listens on `ADDRESS:PORT`.
    ///
    /// # Errors
    /// The address is not on loopback and `insecure` is not set, or it is in use.
    pub(crate) async fn bind(address: &str, insecure: bool) -> Result<Server> {
        let what = || format!("cannot serve metrics on {address}");
        let addresses: Vec<SocketAddr> = lookup_host(address).await.with_context(what)?.collect();
        let is_open = |address: &&SocketAddr| !address.ip().to_canonical().is_loopback();
        if let Some(open) = addresses.iter().find(is_open).filter(|_| !insecure) {
            bail!(
                "cannot serve metrics on {open}: other machines can connect to it, and metrics have the names of channels \
                 and need no token. To allow that, add --insecure; else use a loopback address"
            );
        }
        let listener = TcpListener::bind(&addresses[..]).await.with_context(what)?;
        let address = listener.local_addr().with_context(what)?;
        Ok(Server { listener, address })
    }

    /// The address on which it listens.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Answers requests until it is dropped.
    pub(super) async fn serve(self, served: Arc<SetOnce<Served>>) {
        let mut connections = JoinSet::new();
        let mut oldest_first: VecDeque<AbortHandle> = VecDeque::new();
        loop {
            tokio::select! {
                accepted = self.listener.accept() => match accepted {
                    Ok((stream, _)) => {
                        oldest_first.retain(|connection| !connection.is_finished());
                        if oldest_first.len() >= MAX_CONNECTIONS
                            && let Some(oldest) = oldest_first.pop_front()
                        {
                            tracing::warn!("{MAX_CONNECTIONS} connections for metrics are open: closing the oldest");
                            oldest.abort();
                        }
                        oldest_first.push_back(connections.spawn(connection(stream, Arc::clone(&served))));
                    }
                    Err(error) => {
                        tracing::warn!(%error, "accepting a connection for metrics failed");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                    }
                },
                Some(_) = connections.join_next() => {}
            }
        }
    }
}

async fn connection(stream: TcpStream, served: Arc<SetOnce<Served>>) {
    let service = service_fn(move |request| respond(request, Arc::clone(&served)));
    let serving = http1::Builder::new()
        .timer(TokioTimer::new())
        .keep_alive(false)
        .header_read_timeout(REQUEST_TIMEOUT)
        .max_buf_size(MAX_HEADER.next_multiple_of(8 << 10))
        .max_header_size(MAX_HEADER)
        .max_headers(MAX_HEADERS)
        .serve_connection(TokioIo::new(stream), service);
    match tokio::time::timeout(CONNECTION_TIMEOUT, serving).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%error, "a connection for metrics failed"),
        Err(_) => tracing::debug!("a connection for metrics timed out"),
    }
}

/// The response to a request, whose body is never read.
async fn respond<B>(
    request: Request<B>,
    served: Arc<SetOnce<Served>>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let is_read = matches!(request.method(), &Method::GET | &Method::HEAD);
    Ok(match &*percent_decode_str(request.uri().path()).decode_utf8_lossy() {
        "/metrics" | "/healthz" | "/ready" | "/" if !is_read => {
            let mut response = plain(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD are supported\n");
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            response
        }
        "/healthz" => plain(StatusCode::OK, "ok\n"),
        "/ready" => match served
            .get()
            .map_or(Err("the node is starting".to_owned()), |served| readiness(&served.node))
        {
            Ok(()) => plain(StatusCode::OK, "ready\n"),
            Err(why) => plain(StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n")),
        },
        "/metrics" => match served.wait().await.page.get().await {
            Ok(text) if format::wants_openmetrics(request.headers()) => {
                typed(StatusCode::OK, OPENMETRICS, text)
            }
            Ok(text) => typed(
                StatusCode::OK,
                PROMETHEUS,
                format::to_prometheus(&String::from_utf8_lossy(&text)).into(),
            ),
            Err(why) => {
                plain(StatusCode::SERVICE_UNAVAILABLE, format!("the metrics are not available: {why}\n"))
            }
        },
        "/" => plain(StatusCode::OK, "a netchan node; its metrics are at /metrics\n"),
        path => match path.strip_prefix("/channels/") {
            Some(name) if is_read => channel(&served.wait().await.node, name).await,
            _ => plain(StatusCode::NOT_FOUND, "not found; the metrics are at /metrics\n"),
        },
    })
}

/// Fails unless clients get channels from this node, be it through the program that has the data directory open.
fn readiness(node: &Node) -> Result<(), String> {
    match node.own_bucket_status() {
        _ if node.is_holder() => Ok(()),
        Some(bucket) => Err(format!("the node's role in its bucket is: {}", bucket.role)),
        None if node.local_addr().is_some() => Ok(()),
        None => Err("the node neither has its data directory nor listens".to_owned()),
    }
}

/// The nodes of the cluster that have a channel, as a JSON array.
async fn channel(node: &Node, name: &str) -> Response<Full<Bytes>> {
    if let Err(error) = ChannelName::new(name) {
        return plain(StatusCode::BAD_REQUEST, format!("{error}\n"));
    }
    match members::holders(node, &Cluster::default(), name).await {
        Ok(found) if found.is_empty() => {
            plain(StatusCode::NOT_FOUND, format!("no node of the cluster has a channel {name}\n"))
        }
        Ok(found) => {
            let found = found.iter().map(members::json).collect::<Vec<_>>();
            typed(StatusCode::OK, "application/json", format!("{}\n", json!(found)).into())
        }
        Err(error) => plain(StatusCode::SERVICE_UNAVAILABLE, format!("{error:#}\n")),
    }
}

fn plain(status: StatusCode, text: impl Into<Bytes>) -> Response<Full<Bytes>> {
    typed(status, PLAIN_TEXT, text.into())
}

fn typed(status: StatusCode, content_type: &'static str, body: Bytes) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_beyond_loopback_needs_insecure() {
        for address in ["0.0.0.0:0", "[::]:0"] {
            let error = Server::bind(address, false).await.unwrap_err().to_string();
            assert!(error.contains("--insecure"), "{address}: {error}");
        }
        assert!(Server::bind("127.0.0.1:0", false).await.is_ok());
    }

    #[tokio::test]
    async fn the_error_for_a_used_address_names_it() {
        let first = Server::bind("127.0.0.1:0", false).await.unwrap();
        let address = first.address().to_string();
        let error = format!("{:#}", Server::bind(&address, false).await.unwrap_err());
        assert!(error.contains(&format!("cannot serve metrics on {address}: ")), "{error}");
    }
}
