//! The example of flow, a Go framework on a pluggable pub/sub system: a message a second goes through NATS to a handler.
//!
//! Bridges in one queue group take the place of flow's clique, and workers by key that of its ring. The channel between them
//! keeps each message until it is handled.
//!
//! Start `nats-server`, then `cargo run -p netchan-nats --example nats -- [nats://localhost:4222]`.

use std::error::Error;
use std::time::Duration;

use netchan::Node;
use netchan_nats::{Bridge, Event, Message, Nats, PubSub};

type Outcome<T> = Result<T, Box<dyn Error>>;

const STREAM: &str = "mystream";
const MESSAGES: usize = 5;

/// Returns the messages that the handler got.
pub(crate) async fn run(pubsub: &(impl PubSub + Clone), pause: Duration) -> Outcome<Vec<String>> {
    let data = tempfile::tempdir()?;
    let node = Node::builder().data_dir(data.path()).start().await?;

    let (ready, mut is_ready) = tokio::sync::watch::channel(());
    let bridge = Bridge::new(&node, STREAM, STREAM).on_event(move |event| match event {
        Event::Ready => ready.send_replace(()),
        event => eprintln!("{event:?}"),
    });

    let publisher = pubsub.clone();
    let publishing = async {
        // Core NATS drops what is published before the bridge has subscribed.
        is_ready.changed().await?;
        for count in 1..=MESSAGES {
            tokio::time::sleep(pause).await;
            let message = Message::new(STREAM, format!("hello flow {count}"));
            publisher.publish(message.with_header("Netchan-Key", "greetings")).await?;
        }
        Outcome::Ok(publisher.flush().await?)
    };

    let handling = async {
        let worker = node.worker(STREAM).by_key().open().await?;
        let mut handled = Vec::new();
        while handled.len() < MESSAGES {
            let job = worker.next().await?.ok_or("sealed")?;
            let text = String::from_utf8(job.payload.to_vec())?;
            println!("message@{}: {text}", job.timestamp);
            handled.push(text);
            job.done().await?;
        }
        Ok(handled)
    };

    tokio::select! {
        Err(error) = bridge.subscribe(pubsub, Some("clique")) => Err(error.into()),
        Err(error) = publishing => Err(error),
        handled = handling => handled,
    }
}

#[tokio::main]
async fn main() -> Outcome<()> {
    let url = std::env::args().nth(1).unwrap_or("nats://localhost:4222".into());
    run(&Nats::connect(&url).await?, Duration::from_secs(1)).await?;
    Ok(())
}
