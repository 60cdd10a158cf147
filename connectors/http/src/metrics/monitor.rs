//! The responses of the routes for monitoring, which both servers have.

use bytes::Bytes;
use hyper::{HeaderMap, StatusCode};
use netchan::{ChannelName, ErrorKind, Node};
use serde_json::Value;

use super::format;
use super::lister::Lister;
use super::text::Snapshot;
use super::traffic::Traffic;
use crate::cache::Cached;
use crate::members;
use crate::response::{JSON, Response, plain, typed};

/// The content type of OpenMetrics, which Prometheus reads.
const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// The content type of Prometheus' older text format, which most other collectors read.
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

#[derive(Clone, Debug)]
pub(crate) struct Monitor {
    pub(super) node: Node,
    page: Cached<Bytes>,
}

impl Monitor {
    pub(crate) fn new(node: &Node, http: Option<Traffic>) -> Monitor {
        let asked = node.clone();
        let lister = Lister::new();
        let page = Cached::new(move || {
            let (node, lister, http) = (asked.clone(), lister.clone(), http.clone());
            async move {
                let snapshot = Snapshot::take(&node, &lister).await.map_err(|error| error.to_string())?;
                snapshot.text(http).map(Bytes::from).map_err(|error| error.to_string())
            }
        });
        Monitor { node: node.clone(), page }
    }

    /// `/metrics`
    pub(crate) async fn metrics(&self, headers: &HeaderMap) -> Response {
        match self.page.get().await {
            Ok(text) if format::wants_openmetrics(headers) => typed(StatusCode::OK, OPENMETRICS, text),
            Ok(text) => {
                typed(StatusCode::OK, PROMETHEUS, format::to_prometheus(&String::from_utf8_lossy(&text)))
            }
            Err(why) => {
                plain(StatusCode::SERVICE_UNAVAILABLE, format!("the metrics are not available: {why}\n"))
            }
        }
    }

    /// `/channels/NAME`: the nodes of the cluster that have a channel, as a JSON array.
    pub(crate) async fn holders(&self, name: &ChannelName) -> Response {
        match members::holders(&self.node, name.as_str()).await {
            Ok(found) if found.is_empty() => {
                plain(StatusCode::NOT_FOUND, format!("no node of the cluster has a channel {name}\n"))
            }
            Ok(found) => typed(
                StatusCode::OK,
                JSON,
                format!("{}\n", found.iter().map(members::json).collect::<Value>()),
            ),
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                plain(StatusCode::SERVICE_UNAVAILABLE, "this machine's node has joined no cluster\n")
            }
            Err(error) => plain(StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
        }
    }
}

/// `/healthz`
pub(crate) fn health() -> Response {
    plain(StatusCode::OK, "ok\n")
}

/// `/ready`: fails unless clients get channels from the node, be it through the program that has the data directory open.
pub(crate) async fn ready(node: Option<&Node>, listens: bool) -> Response {
    // This comes first, since the next check needs the disk.
    if let Some(wait) = node.and_then(Node::disk_stall) {
        let why = format!("not ready: the disk has been stalled for {} s\n", wait.as_secs());
        return plain(StatusCode::SERVICE_UNAVAILABLE, why);
    }
    if let Some(node) = node
        && let Err(error) = node.check_directory().await
    {
        return plain(StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {error}\n"));
    }
    let why = match node.map(|node| (node.is_holder(), node.own_bucket_status())) {
        None => "the node is starting".to_owned(),
        Some((false, Some(bucket))) => format!("the node's role in its bucket is: {}", bucket.role),
        Some((false, None)) if !listens => "the node neither has its data directory nor listens".to_owned(),
        Some(_) if node.is_some_and(Node::bucket_waits) => {
            "another program has the data directory, so nothing is uploaded".to_owned()
        }
        Some(_) => return plain(StatusCode::OK, "ready\n"),
    };
    plain(StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n"))
}
