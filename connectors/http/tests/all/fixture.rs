//! A node with its service, and a client for it.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::Body;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use netchan::{Node, NodeBuilder};
use netchan_http::{Server, Service};
use serde_json::Value;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tower_service::Service as _;

/// Fails a test that hangs. Nothing here takes as long, even on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(180);
pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const TEXT: &str = "content-type: text/plain";
pub(crate) const BYTES: &str = "content-type: application/octet-stream";
pub(crate) const CLOSE: &str = "stream-closed: true";
pub(crate) const FRIEND: &str = "https://app.example.com";

pub(crate) struct Site {
    pub(crate) node: Node,
    pub(crate) service: Service,
    disk: Option<(Server, TempDir)>,
}

impl Site {
    /// A node on disk, behind a server on loopback.
    pub(crate) async fn new() -> Site {
        Site::start(Node::builder(), TempDir::new().unwrap()).await
    }

    pub(crate) async fn start(node: NodeBuilder, dir: TempDir) -> Site {
        let node = node.data_dir(dir.path()).start().await.unwrap();
        let service = Service::builder(&node).allow_origin(FRIEND).long_poll(2 * TIMEOUT).open().unwrap();
        let server = Server::builder("127.0.0.1:0").bind().await.unwrap();
        server.serve(service.clone()).unwrap();
        Site { node, service, disk: Some((server, dir)) }
    }

    /// A node whose service is called directly. Paused time would run on while a socket or a disk is busy.
    pub(crate) async fn in_memory() -> Site {
        let node = Node::builder().in_memory().start().await.unwrap();
        Site { service: Service::builder(&node).insecure(true).open().unwrap(), node, disk: None }
    }

    /// Makes the service of [`in_memory`](Self::in_memory) forget what it has not stored.
    pub(crate) fn replace_service(&mut self) {
        self.service = Service::builder(&self.node).insecure(true).open().unwrap();
    }

    /// Starts another server for the service.
    pub(crate) async fn server(&self) -> Server {
        let server = Server::builder("127.0.0.1:0").bind().await.unwrap();
        server.serve(self.service.clone()).unwrap();
        server
    }

    pub(crate) async fn stop(self) -> TempDir {
        let (server, dir) = self.disk.unwrap();
        // It waits for the answers to open jobs for half of this.
        server.shutdown(2 * SECOND).await;
        self.node.shutdown(TIMEOUT).await.unwrap();
        dir
    }

    pub(crate) async fn restart(self) -> Site {
        Site::start(Node::builder(), self.stop().await).await
    }

    /// Starts another site with the files that a crash of this one would leave.
    pub(crate) async fn as_after_crash(&self) -> Site {
        let copy = TempDir::new().unwrap();
        copy_files(self.disk.as_ref().unwrap().1.path(), copy.path());
        Site::start(Node::builder(), copy).await
    }

    /// Stores one batch through a native sender.
    pub(crate) async fn send(&self, channel: &str, records: &[&str]) {
        self.node.sender(channel).open().await.unwrap().append(records.iter().copied()).await.unwrap();
    }

    /// Stores records as a copy does, whose payloads are not checked.
    pub(crate) async fn copy_into(
        &self,
        channel: &str,
        records: impl IntoIterator<Item = impl netchan::AsRecord>,
    ) {
        let sender = netchan::lane::Lane::open_sender(self.node.sender(channel), netchan::LogId([1; 16]))
            .await
            .unwrap();
        sender.append(records).note(netchan::Note::new("copy1 0 0 1").unwrap()).await.unwrap();
    }

    pub(crate) async fn has(&self, channel: &str) -> bool {
        self.node.channels("").await.unwrap().iter().any(|info| info.name.as_str() == channel)
    }

    pub(crate) async fn answer<B>(&self, request: Request<B>) -> Reply
    where
        B: Body<Data = Bytes, Error = !> + Send + 'static,
    {
        match &self.disk {
            Some((server, _)) => exchange(server.local_addr(), request).await.unwrap(),
            None => Reply::new(soon(self.service.clone().call(request)).await.unwrap()),
        }
    }

    /// Sends a [`request`].
    pub(crate) async fn call(&self, line: &str, headers: &[&str], body: &str) -> Reply {
        self.answer(request(line, headers, body)).await
    }

    pub(crate) async fn get(&self, path: &str) -> Reply {
        self.call(&format!("GET {path}"), &[], "").await
    }

    /// The body of a GET that must succeed.
    pub(crate) async fn read(&self, path: &str) -> String {
        self.get(path).await.is(200).text().await
    }

    /// A POST to the channel `a` by the producer `p`.
    pub(crate) async fn produce(&self, (epoch, sequence): (u64, u64), headers: &[&str], body: &str) -> Reply {
        let (epoch, sequence) = (format!("producer-epoch: {epoch}"), format!("producer-seq: {sequence}"));
        self.call("POST a", &[&["producer-id: p", &epoch, &sequence], headers].concat(), body).await
    }
}

fn copy_files(from: &Path, to: &Path) {
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let (kind, copy) = (entry.file_type().unwrap(), to.join(entry.file_name()));
        if kind.is_dir() {
            std::fs::create_dir(&copy).unwrap();
            copy_files(&entry.path(), &copy);
        } else if kind.is_file() {
            std::fs::copy(entry.path(), copy).unwrap();
        }
    }
}

/// `line` is a method, and an absolute path or a channel. The type is JSON unless a header has another.
pub(crate) fn request(line: &str, headers: &[&str], body: &str) -> Request<Full<Bytes>> {
    let (method, path) = line.split_once(' ').unwrap();
    let prefix = if path.starts_with('/') { "" } else { "/v1/stream/" };
    let mut request = Request::builder().method(method).uri(format!("{prefix}{path}"));
    for header in ["host: localhost", "content-type: application/json"].iter().chain(headers) {
        let (name, value) = header.split_once(": ").unwrap();
        request.headers_mut().unwrap().remove(name);
        request = request.header(name, value.as_bytes());
    }
    request.body(body.to_owned().into()).unwrap()
}

/// Sends a request on a new connection. `None` if that is refused or closed.
pub(crate) async fn exchange<B>(server: SocketAddr, request: Request<B>) -> Option<Reply>
where
    B: Body<Data = Bytes, Error = !> + Send + 'static,
{
    let socket = TokioIo::new(TcpStream::connect(server).await.ok()?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(socket).await.ok()?;
    tokio::spawn(connection);
    soon(sender.send_request(request)).await.ok().map(Reply::new)
}

pub(crate) async fn soon<T>(work: impl Future<Output = T>) -> T {
    timeout(TIMEOUT, work).await.expect("the test hangs")
}

pub(crate) async fn wait_until(mut is_done: impl AsyncFnMut() -> bool) {
    soon(async {
        while !is_done().await {
            sleep(SECOND / 20).await;
        }
    })
    .await;
}

/// A response whose body is not read yet.
pub(crate) struct Reply {
    pub(crate) response: Response<UnsyncBoxBody<Bytes, String>>,
    unread: Vec<u8>,
}

#[derive(Debug, Default)]
pub(crate) struct Event {
    pub(crate) kind: String,
    pub(crate) data: String,
    pub(crate) id: String,
}

impl Event {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.data).unwrap()
    }
}

impl Reply {
    fn new(response: Response<impl Body<Data = Bytes, Error: ToString> + Send + 'static>) -> Reply {
        let response = response.map(|body| body.map_err(|error| error.to_string()).boxed_unsync());
        Reply { response, unread: Vec::new() }
    }

    pub(crate) fn status(&self) -> u16 {
        self.response.status().as_u16()
    }

    /// Asserts the status.
    #[track_caller]
    pub(crate) fn is(self, status: u16) -> Reply {
        assert_eq!(self.status(), status);
        self
    }

    /// Asserts the value of a header.
    #[track_caller]
    pub(crate) fn has(self, name: &str, value: &str) -> Reply {
        assert_eq!(self.header(name), value, "{name}");
        self
    }

    /// Empty if the header is missing.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.response.headers().get(name).map_or("", |value| value.to_str().unwrap())
    }

    pub(crate) fn offset(&self) -> String {
        self.response.headers()["stream-next-offset"].to_str().unwrap().to_owned()
    }

    /// Fails if the response is broken off.
    pub(crate) async fn body(self) -> Result<Bytes, String> {
        Ok(soon(self.response.into_body().collect()).await?.to_bytes())
    }

    pub(crate) async fn text(self) -> String {
        String::from_utf8(self.body().await.unwrap().into()).unwrap()
    }

    pub(crate) async fn json(self) -> Value {
        serde_json::from_str(&self.text().await).unwrap()
    }

    /// Asserts the code of an error, and returns its object.
    pub(crate) async fn error(self, code: &str) -> Value {
        let error = self.json().await;
        assert!(error["error"] == code && error["message"].is_string(), "{error} instead of {code}");
        error
    }

    /// The next server-sent event, as a browser would read it.
    pub(crate) async fn event(&mut self) -> Option<Event> {
        let end = loop {
            if let Some(end) = memchr::memmem::find(&self.unread, b"\n\n") {
                break end;
            }
            self.unread.extend(soon(self.response.frame()).await?.unwrap().into_data().unwrap());
        };
        let (mut event, bytes) = (Event::default(), self.unread.drain(..end + 2).collect::<Vec<_>>());
        for line in String::from_utf8_lossy(&bytes[..end]).split(['\r', '\n']) {
            let (field, value) = line.split_once(':').unwrap();
            let value = value.strip_prefix(' ').unwrap_or(value).to_owned();
            match field {
                "event" => event.kind = value,
                "data" => event.data += &(value + "\n"),
                "id" => event.id = value,
                "retry" => {}
                _ => panic!("unexpected line {line:?}"),
            }
        }
        event.data.pop();
        Some(event)
    }

    /// Asserts the kind of the next event that is not `control`. An empty kind stands for the stream's end.
    pub(crate) async fn next_is(&mut self, kind: &str) -> Event {
        soon(async {
            loop {
                let event = self.event().await.unwrap_or_default();
                if event.kind != "control" {
                    assert_eq!(event.kind, kind, "{event:?}");
                    return event;
                }
            }
        })
        .await
    }
}
