//! Both implementations of `PubSub`, and the example that runs on them.

use std::time::Duration;

use futures_util::FutureExt;
use netchan::Node;
use netchan_nats::{Bridge, Error, Event, Memory, Message, Nats, PubSub, Subscription};
use netchan_suite::NatsServer;
use tokio::sync::watch;

use super::block_on;

#[allow(dead_code, reason = "the test does not call `main`")]
#[path = "../../../../connectors/nats/examples/nats.rs"]
mod example;

async fn rest(mut subscription: impl Subscription) -> Vec<Message> {
    subscription.unsubscribe().await;
    let mut messages = Vec::new();
    while let Some(message) = subscription.recv().await.unwrap() {
        messages.push(message);
    }
    messages
}

async fn check(pubsub: impl PubSub + Clone) {
    let subscribe = async |subject, queue| pubsub.subscribe(subject, queue).await.unwrap();
    let (all, other) = (subscribe(">", None).await, subscribe("b", None).await);
    let (one, two) = (subscribe("a.*", Some("q")).await, subscribe("a.*", Some("q")).await);
    assert_eq!(rest(subscribe("a.*", Some("q")).await).await, []);
    let sent: Vec<_> = (0..100).map(|n| Message::new(format!("a.{n}"), "x").with_header("h", "v")).collect();
    for message in &sent {
        pubsub.publish(message.clone()).await.unwrap();
    }
    assert!(matches!(pubsub.publish(Message::new("a b", "")).await, Err(Error::Invalid(_))));
    pubsub.flush().await.unwrap();
    assert_eq!((rest(all).await, rest(other).await), (sent, vec![]));
    let shares = (rest(one).await.len(), rest(two).await.len());
    assert!(shares.0 > 0 && shares.1 > 0 && shares.0 + shares.1 == 100, "{shares:?}");

    let handled = example::run(&pubsub, Duration::ZERO).await.unwrap();
    assert_eq!(handled, [1, 2, 3, 4, 5].map(|count| format!("hello flow {count}")));
}

#[test]
fn the_trait_and_flows_example_work_in_memory() {
    block_on(check(Memory::new()));
}

#[test]
fn the_trait_and_flows_example_work_over_nats() {
    let Some(server) = NatsServer::start() else { return };
    block_on(async { check(Nats::connect(&server.url()).await.unwrap()).await });
}

#[test]
fn a_subscription_of_nats_reports_that_it_has_overflowed() {
    let Some(server) = NatsServer::start() else { return };
    block_on(async {
        let nats = Nats::connect(&server.url()).await.unwrap();
        let mut subscription = nats.subscribe("a", None).await.unwrap();
        for number in 0..=65_536 {
            nats.publish(Message::new("a", "")).await.unwrap();
            if number % 4096 == 0 {
                nats.flush().await.unwrap();
            }
        }
        let mut count = 0;
        while subscription.recv().await.is_ok() {
            count += 1;
        }
        assert_eq!(count + rest(subscription).await.len(), 65_536);
    });
}

#[test]
fn open_requests_are_limited_and_a_stop_reports_them() {
    let (data, memory) = (tempfile::tempdir().unwrap(), Memory::new());
    block_on(async {
        let node = Node::builder().data_dir(data.path()).start().await.unwrap();
        let ((events, mut event), (stop, stopped)) =
            (watch::channel(None), tokio::sync::oneshot::channel::<()>());
        let bridge = Bridge::new(&node, "jobs", "a")
            .until(stopped.map(drop))
            .on_event(move |event| drop(events.send(Some(event))));
        let own = memory.clone();
        let bridge =
            tokio::spawn(async move { bridge.answer(&own, None, "workers", Duration::from_secs(600)).await });
        event.changed().await.unwrap();
        let mut request = Message::new("a", "");
        request.reply = Some("b".into());
        // The bridge takes 1,024, and the subscription as many.
        for _ in 0..2048 {
            memory.publish(request.clone()).await.unwrap();
        }
        assert!(memory.publish(request).now_or_never().is_none());
        drop(stop);
        assert_eq!(bridge.await.unwrap().unwrap(), 1024);
        assert!(matches!(*event.borrow(), Some(Event::Dropped(_))));
    });
}

#[allow(dead_code, reason = "it only has to compile")]
fn every_bridge_can_be_spawned(new: fn() -> Bridge, nats: &'static Nats) {
    tokio::spawn(new().publish(nats));
    tokio::spawn(new().subscribe(nats, None));
    tokio::spawn(new().read_stream(nats, "S"));
    tokio::spawn(new().write_stream(nats, "S"));
}
