//! A node with its service, and the checks that apply to all responses.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use netchan::{Node, Start};
use netchan_http::Service;
use serde_json::Value;
use tokio::time::timeout;
use tower_service::Service as _;

use super::request::{Request, channel};

pub(super) type Response = hyper::Response<Vec<u8>>;

/// The wait of a live read. All waits of one input together stay below the shortest `Stream-TTL`.
const WAIT: Duration = Duration::from_millis(100);

pub(super) struct Site {
    pub(super) node: Node,
    service: Service,
}

impl Site {
    /// Runs `check` on a new site that allows this origin, unless the service refuses the origin.
    pub(super) fn with(origin: &str, check: impl AsyncFnOnce(&Site)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
        runtime.expect("a runtime").block_on(async {
            let node = Node::builder().in_memory().start().await.expect("a node");
            if let Ok(service) =
                Service::builder(&node).insecure(true).allow_origin(origin).long_poll(WAIT).open()
            {
                check(&Site { node: node.clone(), service }).await;
            }
            node.shutdown(Duration::from_secs(60)).await.expect("a clean shutdown");
        });
    }

    /// Returns the response with its body, up to the first pause in it.
    pub(super) async fn answer(&self, request: &Request) -> Response {
        let Ok(response) = self.service.clone().call(request.clone().map(Full::new)).await;
        let ((head, mut frames), mut body) = (response.into_parts(), Vec::new());
        while let Ok(Some(frame)) = timeout(WAIT, frames.frame()).await {
            if frame.as_ref().is_err_and(|error| error.to_string().contains("the filter cannot judge")) {
                break;
            }
            body.extend(frame.expect("a whole response").into_data().expect("no trailers"));
        }
        assert_eq!(head.headers["x-content-type-options"], "nosniff");
        if channel(request).is_some() && !body.is_empty() {
            assert!(head.headers["content-security-policy"].as_bytes().starts_with(b"sandbox;"));
        }
        if channel(request).is_some() && head.status.as_u16() >= 400 {
            let error: Value = serde_json::from_slice(&body).expect("an error in JSON");
            assert!(error["error"].is_string() && error["message"].is_string(), "{error}");
        }
        Response::from_parts(head, body)
    }

    /// The payloads that a native receiver gets.
    pub(super) async fn payloads(&self, name: &str) -> Vec<Bytes> {
        let builder = self.node.receiver(format!("./{name}")).from(Start::Earliest).follow(false).wait(false);
        let (mut receiver, mut payloads) = (builder.open().await.expect("a channel"), Vec::new());
        while let Some(record) = receiver.recv().await.expect("a record") {
            payloads.push(record.payload);
        }
        payloads
    }

    /// The name and the end of each channel, and true if it is sealed.
    pub(super) async fn channels(&self) -> Vec<(String, u64, bool)> {
        let all = self.node.channels("").await.expect("a list");
        all.iter().map(|info| (info.name.to_string(), info.next.0, info.sealed)).collect()
    }
}
