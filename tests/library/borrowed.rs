//! `recv_borrowed` gives the same records and positions as `recv`.

use std::time::Duration;

use netchan::{Compression, ErrorKind, NewRecord, Node, Offset, ReceiverBuilder, Record, RecordBatch, Start};

/// Records with all combinations of no, an empty and a longer key, and of headers.
fn records() -> impl Iterator<Item = NewRecord> {
    (0..200).map(|number| {
        let record = NewRecord::new(number.to_string());
        let record = [None, Some(""), Some("key")][number % 3].into_iter().fold(record, NewRecord::key);
        if number % 2 == 0 { record.header("even", "yes") } else { record }
    })
}

/// A node whose channels `plain` and `packed` have two stored batches each.
async fn filled(dir: &tempfile::TempDir) -> Node {
    let node = Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").join(Vec::<String>::new());
    let node = node.start().await.unwrap();
    for (name, compression) in [("plain", Compression::None), ("packed", Compression::Lz4)] {
        let sender = node.sender(name).compression(compression).open().await.unwrap();
        sender.append(records()).await.unwrap();
        sender.append(records()).await.unwrap();
    }
    node
}

fn owned(batch: &RecordBatch) -> Vec<Record> {
    batch.iter().map(|record| record.to_record()).collect()
}

#[tokio::test]
async fn a_receiver_lends_what_recv_returns_and_stands_after_each_batch() {
    let dir = tempfile::tempdir().unwrap();
    let node = filled(&dir).await;
    for (name, most) in [("plain", 0), ("plain", 7), ("plain", usize::MAX), ("packed", usize::MAX)] {
        let mut middle = node.receiver(name).from(Start::Offset(Offset(250))).open().await.unwrap();
        let time = middle.recv().await.unwrap().unwrap().timestamp;
        let choices: [&dyn Fn(ReceiverBuilder) -> ReceiverBuilder; 4] = [
            &|builder| builder.from(Start::Offset(Offset(5))),
            &|builder| builder.from(Start::Time(time)),
            &|builder| builder.until(time),
            &|builder| builder.filter("key == 'key'"),
        ];
        for choose in choices {
            let open = || choose(node.receiver(name).from(Start::Earliest).follow(false)).open();
            let (mut lending, mut giving, mut longest) = (open().await.unwrap(), open().await.unwrap(), 0);
            while let Some(batch) = lending.recv_borrowed(most).await.unwrap() {
                for record in owned(&batch) {
                    assert_eq!(Some(record), giving.recv().await.unwrap());
                }
                assert_eq!(lending.position(), giving.position());
                longest = longest.max(batch.len());
            }
            assert_eq!(giving.recv().await.unwrap(), None);
            assert!((most.clamp(1, 60)..=most.max(1)).contains(&longest), "{longest} for {most}");
        }
    }
}

#[tokio::test]
async fn a_pattern_lends_the_records_of_each_channel_in_turns() {
    let dir = tempfile::tempdir().unwrap();
    let node = filled(&dir).await;
    for (is_of_all, merges) in [(false, false), (true, false), (false, true), (true, true)] {
        let builder = node.receiver_of("p*").from(Start::Earliest).follow(false);
        let builder = if is_of_all { builder.all() } else { builder };
        let builder = if merges { builder.merge_by_time(Duration::ZERO) } else { builder };
        let (mut receiver, mut next, mut longest) = (builder.open().await.unwrap(), [0, 0], 0);
        while let Some(batch) = receiver.recv_borrowed(usize::MAX).await.unwrap() {
            let next = &mut next[usize::from(batch.channel().as_str() == "plain")];
            for record in &batch {
                assert_eq!((record.offset.0, record.holder().is_some()), (*next, is_of_all));
                assert_eq!(record.payload, (*next % 200).to_string().as_bytes());
                *next += 1;
            }
            assert_eq!(
                receiver.position_on(batch.first().holder(), batch.channel()).unwrap().offset.0,
                *next
            );
            longest = longest.max(batch.len());
        }
        assert_eq!((next, longest), ([400, 400], if merges { 1 } else { 64 }));
    }
}

#[test]
fn on_threads_a_gap_comes_once_and_a_waiting_sender_learns_of_the_batch() {
    let dir = tempfile::tempdir().unwrap();
    let node = netchan::blocking::Node::builder().data_dir(dir.path()).start().unwrap();
    let sender = node.sender("a").open().unwrap();
    sender.append(records()).wait().unwrap();
    node.truncate("a", netchan::Before::Offset(Offset(200))).unwrap();
    let mut receiver = node.receiver("a").from(Start::Offset(Offset(0))).open().unwrap();
    sender.append(records()).wait().unwrap();
    assert!(matches!(receiver.recv_borrowed(500).unwrap_err().kind(), ErrorKind::Gap { .. }));
    let waiting = std::thread::spawn(move || (sender.done().unwrap(), sender.seal().unwrap()).0);
    let batch = receiver.recv_borrowed(500).unwrap().unwrap();
    assert!(receiver.recv_borrowed(500).unwrap().is_none());
    assert_eq!((batch.len(), waiting.join().unwrap()), (200, 1));

    let mut pattern = node.receiver_of("*").from(Start::Earliest).open().unwrap();
    assert_eq!(owned(&pattern.recv_borrowed(9).unwrap().unwrap()), owned(&batch)[..9]);
}
