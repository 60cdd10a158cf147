//! `netchan bridge` and its library, against a real `nats-server`.

mod access;
mod kills;
mod library;
mod streams;
mod subjects;

use std::sync::LazyLock;

use async_nats::jetstream::consumer::pull::OrderedConfig;
use async_nats::{Client, HeaderMap, Message, Request};
use futures_util::StreamExt;
use netchan::{NewRecord, Node, Record, Start};
use netchan_suite::NatsServer;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::program::{Output, Process, TIMEOUT, TestDir, wait_until};

static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

fn block_on<T>(future: impl Future<Output = T>) -> T {
    RUNTIME.block_on(async { tokio::time::timeout(TIMEOUT, future).await.expect("timed out") })
}

/// The server in the examples of the help and the manual.
pub(crate) const EXAMPLE_URL: &str = "nats://localhost:4222";

/// A server with the stream SHOP for `shop.>`, a client of it, and a directory for the program.
pub(crate) struct Shop {
    pub(crate) server: NatsServer,
    client: Client,
    dir: TestDir,
}

impl Shop {
    pub(crate) fn open() -> Option<Shop> {
        Shop::with(json!({}))
    }

    fn with(config: Value) -> Option<Shop> {
        // An example in the help names the domain.
        let server = NatsServer::with_config("jetstream { store_dir: store, domain: paris }")?;
        let shop = Shop { client: connect(&server), server, dir: TestDir::new() };
        shop.create(config);
        Some(shop)
    }

    /// Creates the stream, by default with the shortest duplicate window, so that this hides no repeats.
    fn create(&self, config: Value) {
        let mut whole = json!({ "name": "SHOP", "subjects": ["shop.>"], "duplicate_window": 100_000_000 });
        whole.as_object_mut().unwrap().extend(config.as_object().unwrap().clone());
        self.api("CREATE", whole);
    }

    fn start_again(&mut self) {
        self.server.start_again();
        self.client = connect(&self.server);
    }

    fn request(&self, subject: &str, headers: &[(&str, &str)], payload: &str) -> Message {
        let mut map = HeaderMap::new();
        headers.iter().for_each(|&(name, value)| map.append(name, value));
        let request = Request::new().headers(map).payload(payload.to_owned().into()).timeout(None);
        block_on(self.client.send_request(subject.to_owned(), request)).unwrap()
    }

    fn api(&self, verb: &str, body: Value) -> Value {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let answer = self.request(&format!("$JS.API.STREAM.{verb}.SHOP"), &[], &body);
        let answer: Value = serde_json::from_slice(&answer.payload).unwrap();
        assert!(answer["error"].is_null(), "{answer}");
        answer
    }

    fn count(&self) -> u64 {
        self.api("INFO", Value::Null)["state"]["messages"].as_u64().unwrap()
    }

    /// Stores each word in the stream.
    fn publish(&self, subject: &str, words: &str) {
        words.split(' ').for_each(|word| drop(self.request(subject, &[], word)));
    }

    /// Reads the stream with the consumer of async-nats.
    fn payloads(&self) -> Vec<String> {
        let count = self.count() as usize;
        block_on(async {
            let mut context = async_nats::jetstream::new(self.client.clone());
            context.set_timeout(TIMEOUT);
            let consumer = context.create_consumer_on_stream(OrderedConfig::default(), "SHOP").await.unwrap();
            let messages = consumer.messages().await.unwrap().take(count);
            messages.map(|message| text(&message.unwrap().payload)).collect().await
        })
    }

    /// Starts `netchan bridge ARGS`, in which `NATS` stands for the server.
    fn spawn(&self, args: &str) -> Process {
        self.dir.spawn(&format!("-v bridge {}", args.replace("NATS", &self.server.url())))
    }

    fn start(&self, args: &str) -> Process {
        let mut bridge = self.spawn(args);
        bridge.wait_for_line("bridging");
        bridge
    }

    /// Runs a bridge from or to the stream, up to the present end.
    fn sync(&self, args: &str) -> Output {
        self.spawn(&format!("{args} --stream SHOP --no-follow")).wait()
    }

    /// Starts a node that holds the data directory, whichever other program ends.
    fn serve(&self) -> Process {
        self.dir.serve("--listen none").0
    }

    fn send(&self, channel: &str, words: &str) {
        self.dir.send(channel, &words.replace(' ', "\n"));
    }

    fn lines(&self, channel: &str) -> Vec<String> {
        self.dir.run(&format!("recv {channel} --from earliest --no-follow")).lines()
    }

    fn wait_for_lines(&self, channel: &str, count: usize) -> Vec<String> {
        wait_until("the records", || Some(self.lines(channel)).filter(|lines| lines.len() >= count))
    }

    /// Serves a channel, and passes its address to a node of the library.
    fn with_channel<T>(&self, channel: &str, work: impl AsyncFnOnce(Node, String) -> T) -> T {
        let (_holder, address) = self.dir.serve("");
        let target = format!("{address}/{channel}");
        block_on(async { work(Node::builder().start().await.unwrap(), target).await })
    }

    fn send_records(&self, channel: &str, records: &[NewRecord]) {
        self.with_channel(channel, async |node, channel| {
            let sender = node.sender(channel).open().await.unwrap();
            sender.send_batch(records).await.unwrap();
            sender.close().await.unwrap();
        });
    }

    /// Returns each record as `KEY NAME=VALUE... PAYLOAD`.
    fn records(&self, channel: &str) -> Vec<String> {
        let describe = |record: Record| {
            let headers: String =
                record.headers().map(|(name, value)| format!(" {name}={}", text(value))).collect();
            format!("{}{headers} {}", record.key().map_or("-".into(), |key| text(key)), text(&record.payload))
        };
        self.with_channel(channel, async |node, channel| {
            let receiver = node.receiver(channel).from(Start::Earliest).follow(false).open().await.unwrap();
            receiver.map(Result::unwrap).map(describe).collect().await
        })
    }
}

fn connect(server: &NatsServer) -> Client {
    block_on(async_nats::ConnectOptions::new().connection_timeout(TIMEOUT).connect(server.url())).unwrap()
}

fn text(bytes: &[u8]) -> String {
    bytes.escape_ascii().to_string()
}

#[track_caller]
fn assert_says(output: Output, code: i32, part: &str) {
    let stderr = output.code(code).stderr;
    assert!(stderr.contains(part), "no {part:?} in: {stderr}");
}
