//! A server with the stream `S`, and a node with the channel `c`.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_nats::{Client, ConnectOptions};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::StreamExt;
use netchan::{NewRecord, Node, Start};
use netchan_nats::{Bridge, Error, Event, Nats};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::server::NatsServer;

pub(crate) const JETSTREAM: &str = "jetstream { store_dir: store }";
const TIMEOUT: Duration = Duration::from_secs(180);

pub(crate) async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.expect("timed out")
}

pub(crate) async fn wait_until(condition: impl AsyncFn() -> bool) {
    in_time(async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

#[track_caller]
pub(crate) fn assert_refused(result: Result<u64, Error>, name: &str) {
    assert!(
        matches!(&result, Err(Error::Invalid(why) | Error::Refused(why)) if why.contains(name)),
        "{name}: {result:?}"
    );
}

pub(crate) struct Site {
    pub(crate) server: NatsServer,
    pub(crate) client: Client,
    nats: Nats,
}

impl Site {
    pub(crate) async fn new(stream: Value) -> Option<Site> {
        Site::with_config(JETSTREAM, stream).await
    }

    pub(crate) async fn with_config(config: &str, stream: Value) -> Option<Site> {
        let site = Site::connect(NatsServer::with_config(config)?).await;
        site.set("CREATE.S", stream).await;
        Some(site)
    }

    /// Like `new`, for a setting that came with version 2.`minor`.
    pub(crate) async fn since(minor: i64, stream: Value) -> Option<Site> {
        let site = Site::connect(NatsServer::start()?).await;
        if !site.client.is_server_compatible(2, minor, 0) {
            crate::skip::skip(&format!("nats-server 2.{minor}"));
            return None;
        }
        site.set("CREATE.S", stream).await;
        Some(site)
    }

    pub(crate) async fn connect(server: NatsServer) -> Site {
        let options = ConnectOptions::new().connection_timeout(TIMEOUT).request_timeout(Some(TIMEOUT));
        let client = options.connect(server.url()).await.unwrap();
        Site { client, nats: Nats::connect(&server.url()).await.unwrap(), server }
    }

    /// Creates or updates a stream, with the shortest duplicate window, so that this hides no repeats.
    pub(crate) async fn set(&self, request: &str, settings: Value) {
        let mut all = json!({ "name": "S", "subjects": ["s.>"], "duplicate_window": 100_000_000 });
        all.as_object_mut().unwrap().extend(settings.as_object().unwrap().clone());
        self.api(&format!("STREAM.{request}"), all).await;
    }

    /// Deletes `S`. A spare stream stays, since the server's removal of an empty folder can make the next creation fail.
    pub(crate) async fn delete(&self) {
        self.set("CREATE.SPARE", json!({ "name": "SPARE", "subjects": ["spare"] })).await;
        self.api("STREAM.DELETE.S", Value::Null).await;
    }

    async fn request(&self, subject: String, body: String) -> Value {
        serde_json::from_slice(&self.client.request(subject, body.into()).await.unwrap().payload).unwrap()
    }

    pub(crate) async fn api(&self, request: &str, body: Value) -> Value {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let answer = self.request(format!("$JS.API.{request}"), body).await;
        assert!(answer["error"].is_null(), "{answer}");
        answer
    }

    pub(crate) async fn add_consumer(&self, name: &str, filter: &str) {
        let config = json!({ "durable_name": name, "ack_policy": "explicit", "filter_subject": filter });
        self.api(
            &format!("CONSUMER.DURABLE.CREATE.S.{name}"),
            json!({ "stream_name": "S", "config": config }),
        )
        .await;
    }

    pub(crate) async fn publish(&self, subject: &str, words: &str) {
        for word in words.split(' ') {
            assert!(self.request(subject.into(), word.into()).await["error"].is_null());
        }
    }

    pub(crate) async fn messages(&self) -> Vec<(u64, String)> {
        let (mut messages, mut sequence) = (Vec::new(), 0);
        loop {
            let next = json!({ "seq": sequence + 1, "next_by_subj": ">" });
            let answer = self.request("$JS.API.STREAM.MSG.GET.S".into(), next.to_string()).await;
            let Some(data) = answer["message"]["data"].as_str() else { return messages };
            sequence = answer["message"]["seq"].as_u64().unwrap();
            messages.push((sequence, String::from_utf8(BASE64_STANDARD.decode(data).unwrap()).unwrap()));
        }
    }

    pub(crate) async fn words(&self) -> String {
        self.messages().await.into_iter().map(|message| message.1).collect::<Vec<_>>().join(" ")
    }

    pub(crate) async fn read(&self, bridge: Bridge) -> Result<u64, Error> {
        in_time(sendable(bridge.read_stream(&self.nats, "S"))).await
    }

    pub(crate) async fn write(&self, bridge: Bridge) -> Result<u64, Error> {
        in_time(sendable(bridge.write_stream(&self.nats, "S"))).await
    }
}

/// Checks that a program can spawn the future, and keeps it off the test's stack.
fn sendable<F: Future + Send>(future: F) -> impl Future<Output = F::Output> {
    Box::pin(future)
}

pub(crate) struct Channel {
    pub(crate) node: Node,
    events: Arc<Mutex<String>>,
    data: TempDir,
}

impl Channel {
    pub(crate) async fn new() -> Channel {
        let data = tempfile::tempdir().unwrap();
        let node = Node::builder().data_dir(data.path()).start().await.unwrap();
        Channel { node, events: Arc::default(), data }
    }

    /// Starts the node again, as on a directory that was restored.
    pub(crate) async fn restored(self) -> Channel {
        self.node.shutdown(TIMEOUT).await.unwrap();
        std::fs::write(self.data.path().join("restored"), "").unwrap();
        let node = Node::builder().data_dir(self.data.path()).start().await.unwrap();
        Channel { node, ..self }
    }

    pub(crate) async fn with(words: &str) -> Channel {
        let channel = Channel::new().await;
        channel.send(words).await;
        channel
    }

    pub(crate) fn bridge(&self, subject: &str) -> Bridge {
        let events = self.events.clone();
        Bridge::new(&self.node, "c", subject).follow(false).on_event(move |event| {
            if !matches!(event, Event::Ready | Event::Connection(_)) {
                events.lock().unwrap().push_str(&format!("{event:?}"));
            }
        })
    }

    /// Returns the warnings since the last call.
    pub(crate) fn warnings(&self) -> String {
        std::mem::take(&mut self.events.lock().unwrap())
    }

    pub(crate) async fn send(&self, words: &str) {
        let sender = self.node.sender("c").open().await.unwrap();
        let records: Vec<_> = words.split(' ').map(|word| NewRecord::new(word.to_owned()).key("k")).collect();
        sender.send_batch(&records).await.unwrap();
        sender.flush().await.unwrap();
    }

    pub(crate) async fn words(&self) -> String {
        let receiver = self.node.receiver("c").from(Start::Earliest).follow(false).open().await.unwrap();
        let words = receiver.map(|record| String::from_utf8(record.unwrap().payload.to_vec()).unwrap());
        words.collect::<Vec<_>>().await.join(" ")
    }
}
