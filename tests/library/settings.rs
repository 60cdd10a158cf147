//! Settings that combine, in any order.

use std::time::Duration;

use netchan::{
    Compression, EncryptionKey, LogOptions, NewRecord, Node, PartitionedSender, Start, Typed, blocking,
};

type Order = (String, u32);

#[tokio::test]
async fn values_go_into_partitions_whichever_is_set_first() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::builder().data_dir(dir.path()).start().await.unwrap();
    let key = EncryptionKey::random().unwrap();
    let order: Order = ("coffee".into(), 320);

    let first = node.sender("orders").partitions(4).compression(Compression::Lz4).typed::<Order>();
    let first: Typed<PartitionedSender, Order> = first.encrypt(&key).open().await.unwrap();
    let then = node.sender("orders").typed::<Order>().encrypt(&key).partitioned().create(false);
    let then = then.open().await.unwrap();
    for sender in [&first, &then] {
        sender.send_with(&order, NewRecord::default().key("table-7")).await.unwrap();
        sender.send(&order).await.unwrap();
    }
    first.flush().await.unwrap();

    let all = node.receiver_of("orders@*").typed::<Order>().from(Start::Earliest).encrypt(&key);
    let mut all = all.follow(false).open().await.unwrap();
    let (mut count, mut tables) = (0, Vec::new());
    while let Some(received) = all.recv().await.unwrap() {
        assert_eq!(received.value, order);
        count += 1;
        tables.extend(received.record.key().map(|_| received.channel));
    }
    assert_eq!((count, tables.len()), (4, 2));
    assert_eq!(tables[0], tables[1], "records of one key are in one partition");
}

#[tokio::test]
async fn settings_can_follow_typed() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::builder().data_dir(dir.path()).start().await.unwrap();
    let sender = node.sender("a").typed::<u8>().compression(Compression::Lz4).unsealable(true);
    let sender = sender.open().await.unwrap();
    sender.send_batch(&[1, 2, 3]).await.unwrap().unwrap().durable().await.unwrap();
    let options = node.settings("a").await.unwrap().settings.apply_to(&LogOptions::default());
    assert_eq!((options.compression, options.unsealable), (Compression::Lz4, true));

    let receiver = node.receiver("a").typed::<u8>().from(Start::Last(2)).cursor("worker").window(1 << 20);
    let mut receiver = receiver.follow(false).give_up_after(Duration::from_secs(60)).open().await.unwrap();
    assert_eq!(receiver.recv().await.unwrap().unwrap().value, 2);
    let mut values = Vec::new();
    assert_eq!(receiver.recv_many(&mut values, 5).await.unwrap(), 1);
    assert_eq!(values.remove(0).unwrap().value, 3);
}

#[test]
fn threads_send_values_into_partitions() {
    let dir = tempfile::tempdir().unwrap();
    let node = blocking::Node::builder().data_dir(dir.path()).start().unwrap();
    let sender = node.sender("numbers").typed::<u8>().partitions(2).open().unwrap();
    (0..4).for_each(|number| drop(sender.send(&number).unwrap()));
    sender.flush().unwrap();
    for partition in ["numbers@0", "numbers@1"] {
        let numbers = node.receiver(partition).from(Start::Earliest).follow(false).typed::<u8>();
        assert_eq!(numbers.open().unwrap().count(), 2);
    }
}
