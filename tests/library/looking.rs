//! A program that only looks into a data directory, which may be an old backup.
#![cfg(unix)]

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use netchan::{Clock, Node, Settings, Start, StoreOptions, Timestamp};

const DAY: Duration = Duration::from_secs(86_400);

struct Later(Duration);

impl Clock for Later {
    fn now(&self) -> Timestamp {
        (SystemTime::now() + self.0).into()
    }
}

async fn visit(dir: &Path, after: Duration) -> Node {
    let store = StoreOptions { clock: Arc::new(Later(after)), ..StoreOptions::default() };
    Node::builder().data_dir(dir).shared(true).store(store).start().await.unwrap()
}

// NC-DSK-171
#[tokio::test]
async fn a_node_that_is_not_shared_applies_limits_only_once_it_sends() {
    let dir = tempfile::tempdir().unwrap();
    let node = visit(dir.path(), Duration::ZERO).await;
    node.create("old", Settings::default().max_age(Some(DAY))).await.unwrap();
    node.sender("old").open().await.unwrap().append(["old"]).await.unwrap();
    node.shutdown(DAY).await.unwrap();

    for (sends, left) in [(false, 1), (true, 0)] {
        let store = StoreOptions { clock: Arc::new(Later(10 * DAY)), ..StoreOptions::default() };
        let node = Node::builder().data_dir(dir.path()).store(store).start().await.unwrap();
        let mut receiver = node.receiver("old").from(Start::Earliest).open().await.unwrap();
        receiver.recv().await.unwrap();
        if sends {
            node.sender("other").open().await.unwrap();
        }
        node.shutdown(DAY).await.unwrap();
        let node = visit(dir.path(), 10 * DAY).await;
        assert_eq!(node.info("old").await.unwrap().records(), left);
        node.shutdown(DAY).await.unwrap();
    }
}

// NC-DSK-171
#[tokio::test]
async fn a_reader_deletes_nothing_and_a_sender_applies_the_limits_of_its_channel() {
    let dir = tempfile::tempdir().unwrap();
    let names = ["read", "sealed", "sent"];
    let node = visit(dir.path(), Duration::ZERO).await;
    for name in names {
        let limits = Settings::default().max_age(Some(DAY)).expire_idle(Some(DAY));
        node.create(name, limits).await.unwrap();
        node.sender(name).open().await.unwrap().append(["old"]).await.unwrap();
    }
    node.seal("sealed").await.unwrap();
    node.shutdown(DAY).await.unwrap();

    for _ in 0..2 {
        let node = visit(dir.path(), 10 * DAY).await;
        for name in names {
            let mut receiver = node.receiver(name).from(Start::Earliest).open().await.unwrap();
            assert_eq!(node.info(name).await.unwrap().records(), 1, "{name}");
            receiver.recv().await.unwrap();
        }
        node.shutdown(DAY).await.unwrap();
    }

    let node = visit(dir.path(), 10 * DAY).await;
    node.sender("sent").open().await.unwrap();
    node.shutdown(DAY).await.unwrap();
    let node = visit(dir.path(), 10 * DAY).await;
    for (name, records) in [("read", 1), ("sealed", 1), ("sent", 0)] {
        assert_eq!(node.info(name).await.unwrap().records(), records, "{name}");
    }
}
