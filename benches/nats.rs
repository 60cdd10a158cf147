//! The bridge beside async-nats publishing directly: `cargo bench --profile quick -p netchan-benches --bench nats`.
//!
//! The direct publisher has its payloads in memory, sends no headers, and keeps as many messages in flight as the bridge. The
//! bridge reads a channel from the disk. Each measurement has a new server. Fails if a bridge with JetStream is below 0.7.

use std::collections::VecDeque;
use std::error::Error;
use std::time::Instant;

use async_nats::jetstream::{self, stream};
use bytes::Bytes;
use netchan_nats::{Bridge, Nats};
use netchan_tokio::Node;

use self::server::NatsServer;

#[allow(dead_code, unreachable_pub, clippy::unwrap_used, reason = "it is the tests' module")]
#[path = "../suite/src/ports.rs"]
mod ports;
#[allow(dead_code, unreachable_pub, clippy::unwrap_used, reason = "the whole suite would take long to build")]
#[path = "../suite/src/nats.rs"]
mod server;
#[allow(unreachable_pub, reason = "it is the tests' module")]
#[path = "../suite/src/skip.rs"]
mod skip;

type Outcome<T> = Result<T, Box<dyn Error>>;

const RECORDS: u64 = 300_000;
const PAYLOAD: Bytes = Bytes::from_static(&[b'x'; 100]);
const IN_FLIGHT: usize = 4096;
const ROUNDS: usize = 5;
const TARGET: f64 = 0.7;

#[derive(Clone, Copy)]
enum Case {
    Stream,
    BridgeToStream,
    BridgeFromStream,
    Core,
    BridgeToCore,
}

/// The cases, and the index of the one that each is compared with.
const CASES: [(Case, &str, usize); 5] = [
    (Case::Stream, "async-nats to JetStream", 0),
    (Case::BridgeToStream, "bridge to JetStream", 0),
    (Case::BridgeFromStream, "bridge from JetStream", 0),
    (Case::Core, "async-nats to core NATS", 3),
    (Case::BridgeToCore, "bridge to core NATS", 3),
];

async fn fill(context: &jetstream::Context) -> Outcome<u64> {
    let mut acks = VecDeque::new();
    for _ in 0..RECORDS {
        acks.push_back(context.publish("stored", PAYLOAD).await?);
        if acks.len() == IN_FLIGHT {
            acks.pop_front().ok_or("empty")?.await?;
        }
    }
    let mut last = 0;
    for ack in acks {
        last = ack.await?.sequence;
    }
    Ok(last)
}

/// Returns records a second.
async fn measure(case: Case) -> Outcome<f64> {
    let (server, data) = (NatsServer::start().ok_or("install nats-server")?, tempfile::tempdir()?);
    let (client, nats) = (async_nats::connect(server.url()).await?, Nats::connect(&server.url()).await?);
    let context = jetstream::new(client.clone());
    let config = stream::Config { name: "S".into(), subjects: vec!["stored".into()], ..Default::default() };
    context.create_stream(config).await?;
    let node = Node::builder().data_dir(data.path()).start().await?;
    let sender = node.sender("out").open().await?;
    sender.send_batch((0..RECORDS).map(|_| PAYLOAD)).await?;
    sender.flush().await?;
    if let Case::BridgeFromStream = case {
        fill(&context).await?;
    }
    let bridge = |channel, subject| Bridge::new(&node, channel, subject).follow(false);

    let began = Instant::now();
    let passed = match case {
        Case::Stream => fill(&context).await?,
        Case::BridgeToStream => bridge("out", "stored").write_stream(&nats, "S").await?,
        Case::BridgeFromStream => bridge("in", "stored").read_stream(&nats, "S").await?,
        Case::BridgeToCore => bridge("out", "plain").publish(&nats).await?,
        Case::Core => {
            for _ in 0..RECORDS {
                client.publish("plain", PAYLOAD).await?;
            }
            // The answer shows that the server has read them all.
            client.request("$JS.API.INFO", Bytes::new()).await.map(|_| RECORDS)?
        }
    };
    assert_eq!(passed, RECORDS);
    Ok(RECORDS as f64 / began.elapsed().as_secs_f64())
}

#[tokio::main]
async fn main() -> Outcome<()> {
    let mut rates = CASES.map(|_| Vec::new());
    for _ in 0..ROUNDS {
        for ((case, ..), rates) in CASES.into_iter().zip(&mut rates) {
            rates.push(measure(case).await?);
            rates.sort_by(f64::total_cmp);
        }
    }
    println!("{RECORDS} records of {} bytes; records a second, median of {ROUNDS}", PAYLOAD.len());
    let mut is_slow = false;
    for ((_, name, direct), own) in CASES.into_iter().zip(&rates) {
        let (least, median, most) = (own[0], own[ROUNDS / 2], own[ROUNDS - 1]);
        let ratio = median / rates[direct][ROUNDS / 2];
        println!("{name:<24} {median:>8.0}  ratio {ratio:.2}  ({least:.0} to {most:.0})");
        is_slow |= direct == 0 && ratio < TARGET;
    }
    if is_slow { Err(format!("a bridge is below {TARGET}").into()) } else { Ok(()) }
}
