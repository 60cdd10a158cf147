//! `--metrics ADDR`: the metrics of a node over HTTP, in the text format of OpenMetrics.
//!
//! [`server`] answers requests with the [cached page](page). [`text`] produces it from the metrics of the node and of the
//! [process].

mod format;
mod gauge;
mod page;
mod process;
mod server;
mod text;

use std::net::SocketAddr;
use std::sync::Arc;

use netchan::Node;
use tokio::sync::SetOnce;
use tokio::task::JoinHandle;

use self::page::CachedPage;
use self::server::{Served, Server};
use self::text::Snapshot;
use crate::args::Listen;
use crate::terminal::status::Status;

/// The server of `--metrics`, if there is one. It stops when this is dropped.
#[derive(Debug)]
pub(crate) struct Endpoint(Option<Running>);

#[derive(Debug)]
struct Running {
    task: JoinHandle<()>,
    address: SocketAddr,
    served: Arc<SetOnce<Served>>,
}

impl Endpoint {
    /// Listens before the node is started: an error then leaves nothing behind, and `/healthz` answers during a long start.
    ///
    /// # Errors
    /// The address is not allowed without `--insecure`, or it is in use.
    pub(crate) async fn bind(listen: &Listen) -> anyhow::Result<Endpoint> {
        let Some(address) = &listen.metrics else { return Ok(Endpoint(None)) };
        let (server, served) = (Server::bind(address, listen.insecure).await?, Arc::default());
        Ok(Endpoint(Some(Running {
            address: server.address(),
            task: tokio::spawn(server.serve(Arc::clone(&served))),
            served,
        })))
    }

    /// Serves the metrics of `node`.
    pub(crate) fn serve(self, node: &Node, status: Status) -> Endpoint {
        let Some(Running { address, served, .. }) = &self.0 else { return self };
        let (node, asked) = (node.clone(), node.clone());
        let page = CachedPage::new(move || {
            let node = node.clone();
            async move {
                match Snapshot::take(&node).await {
                    Ok(snapshot) => snapshot.text().map_err(|error| error.to_string()),
                    Err(error) => Err(error.to_string()),
                }
            }
        });
        let _ = served.set(Served { page, node: asked }); // this is its only value
        status.tell(format_args!("metrics are at http://{address}/metrics"));
        self
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}
