//! Positions and times that a program keeps outside of netchan.

use std::time::{Duration, SystemTime};

use netchan::{ChannelPositions, Epoch, Holder, LogId, Node, NodeId, Offset, Position, Start, Timestamp};

#[tokio::test]
async fn a_receiver_continues_from_a_position_that_was_stored_as_text_or_json() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::builder().data_dir(dir.path()).start().await.unwrap();
    let log = node.sender("a").open().await.unwrap();
    log.send_batch(["one", "two"]).await.unwrap();
    let mut first = node.receiver("a").from(Start::Offset(0.into())).open().await.unwrap();
    assert_eq!(first.recv().await.unwrap().unwrap().payload, "one");
    let position = first.position().unwrap();

    let text = position.to_string();
    let json = serde_json::to_string(&position).unwrap();
    assert_eq!(json, format!("{text:?}"));
    for stored in [text.parse::<Position>().unwrap(), serde_json::from_str(&json).unwrap()] {
        let mut later = node.receiver("a").from(Start::Resume(stored)).open().await.unwrap();
        assert_eq!(later.recv().await.unwrap().unwrap().payload, "two");
    }
}

#[tokio::test]
async fn a_pattern_continues_from_positions_that_were_stored_as_json() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::builder().data_dir(dir.path()).start().await.unwrap();
    for name in ["a", "b"] {
        let log = node.sender(name).open().await.unwrap();
        log.send_batch(["one", "two"]).await.unwrap().unwrap().durable().await.unwrap();
    }
    let mut first = node.receiver_of("*").from(Start::Earliest).open().await.unwrap();
    assert_eq!(first.recv_batch(3).await.unwrap().len(), 3);
    let json = serde_json::to_string(&first.positions()).unwrap();
    let stored: ChannelPositions = serde_json::from_str(&json).unwrap();
    assert_eq!(stored, first.positions());
    let mut later = node.receiver_of("*").resume(stored).follow(false).open().await.unwrap();
    let last = later.recv().await.unwrap().unwrap();
    assert_eq!((last.channel.as_str(), &last.record.payload[..]), ("b", &b"two"[..]));
    assert!(later.recv().await.unwrap().is_none());
}

#[tokio::test]
async fn reading_begins_and_ends_at_times_of_the_system() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::builder().data_dir(dir.path()).start().await.unwrap();
    let sent = node.sender("a").open().await.unwrap().send("one").await.unwrap();
    sent.durable().await.unwrap();
    assert_eq!(sent.offset(), Some(Offset::from(0)));
    let hour = Duration::from_secs(3600);
    let now = SystemTime::now();
    let receiver = node.receiver("a").from(Start::Time((now - hour).into())).until((now + hour).into());
    let record = receiver.follow(false).open().await.unwrap().recv().await.unwrap().unwrap();
    assert!(SystemTime::from(record.timestamp) > now - hour);
    assert_eq!(record.timestamp.to_string().parse::<Timestamp>(), Ok(record.timestamp));
}

#[test]
fn the_positions_of_all_holders_are_stored_with_their_nodes() {
    let mut positions = ChannelPositions::default();
    for (number, name) in [(1, "web#1"), (2, "")] {
        let position = Position { log: LogId([number; 16]), epoch: Epoch(1), offset: Offset(7) };
        positions.set_on(Some(Holder::new(NodeId([number; 16]), name)), "app".parse().unwrap(), position);
    }
    let stored: ChannelPositions = serde_json::from_str(&serde_json::to_string(&positions).unwrap()).unwrap();
    assert_eq!((stored.len(), stored), (2, positions));
}
