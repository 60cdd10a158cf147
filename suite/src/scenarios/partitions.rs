//! Channels with partitions.

use std::collections::BTreeMap;

use netchan_node::api::prelude::{
    ErrorKind, NewRecord, Offset, PartitionedBuilder, PartitionedSender, Partitions, PatternBuilder,
    PatternReceiver, Start,
};

use crate::pair::{Pair, open, open_sender, send};
use crate::proxy::{NetworkFaults, Proxy};
use crate::runtime::TestRuntime;

const SENDERS: usize = 8;
const RECORDS: usize = 250;
const KEYS: usize = 23;

fn open_all<R: TestRuntime>(builder: PartitionedBuilder<R>) -> PartitionedSender<R> {
    R::wait(|| builder.open()).unwrap()
}

fn receive_all<R: TestRuntime>(builder: PatternBuilder<R>) -> PatternReceiver<R> {
    R::wait(|| builder.from(Start::Earliest).open()).unwrap()
}

/// Sends records with several keys. Each contains the sender's number and its number among those with its
/// key.
fn send_keys<R: TestRuntime>(sender: &PartitionedSender<R>, who: usize) {
    let mut sent = [0; KEYS];
    for number in 0..RECORDS {
        let key = number * 7 % KEYS;
        let text = format!("{who} {key} {}{}", sent[key], " ".repeat(200));
        sent[key] += 1;
        R::send_keyed(sender, NewRecord::new(text).key(format!("key {key}"))).unwrap();
    }
    R::flush_all(sender).unwrap();
}

/// Receives all records and checks that each is in the partition of its key, and that those of each sender
/// and key arrive once and in order.
fn gather_keys<R: TestRuntime>(receiver: &mut PatternReceiver<R>, count: Partitions) {
    let mut next = BTreeMap::new();
    for _ in 0..SENDERS * RECORDS {
        let received = R::recv_of(receiver).unwrap().expect("it does not end");
        let key = received.record.key().unwrap();
        assert_eq!(received.channel.partition(), Some(count.of_key(key)));
        let text = String::from_utf8(received.record.payload.to_vec()).unwrap();
        let [who, key, number] =
            text.split_whitespace().map(|word| word.parse::<usize>().unwrap()).collect::<Vec<_>>()[..]
        else {
            panic!("{text:?}")
        };
        let next = next.entry((who, key)).or_insert(0);
        assert_eq!(number, *next, "sender {who}, key {key}");
        *next += 1;
    }
    assert_eq!(next.len(), SENDERS * KEYS);
}

/// A remote node reports errors when a record is sent.
fn refused_later<R: TestRuntime>(sender: &R::Sender) -> Result<(), netchan_node::Error> {
    R::send(sender, NewRecord::new("x")).and_then(|_| R::flush(sender))
}

/// NC-PRT-004, NC-PRT-005: with local and remote senders at the same time.
pub fn records_of_a_key_stay_in_order_with_eight_senders<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let count = Partitions::new(5).unwrap();
    let mut remote = receive_all(pair.client.receiver_of(pair.target("x@*")));
    std::thread::scope(|scope| {
        let pair = &pair;
        for who in 0..SENDERS {
            scope.spawn(move || match who % 2 {
                0 => send_keys::<S>(&open_all(pair.server.sender("x").partitions(5)), who),
                _ => send_keys::<R>(&open_all(pair.client.sender(pair.target("x")).partitions(5)), who),
            });
        }
        gather_keys::<R>(&mut remote, count);
    });
    let mut local = receive_all(pair.server.receiver_of("x@*"));
    gather_keys::<S>(&mut local, count);
}

/// NC-PRT-005: unacknowledged batches are sent again as a whole. A batch that is larger than what a
/// connection transfers would never arrive; the largest one here has 25 KiB, in partition 2.
pub fn records_of_a_key_stay_in_order_over_cut_connections<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let proxy = Proxy::start(pair.address, NetworkFaults::Cuts { within: 60 << 10 }, 11);
    // The receiver gets complete batches of up to 64 KiB.
    let wide = Proxy::start(pair.address, NetworkFaults::Cuts { within: 300 << 10 }, 12);
    let target = format!("{}/x", proxy.address);
    let through = format!("{}/x@*", wide.address);
    let mut remote = receive_all(pair.client.receiver_of(through).window(64 << 10));
    std::thread::scope(|scope| {
        let (pair, target) = (&pair, &target);
        for who in 0..SENDERS {
            scope.spawn(move || send_keys::<R>(&open_all(pair.client.sender(target).partitions(3)), who));
        }
        gather_keys::<R>(&mut remote, Partitions::new(3).unwrap());
    });
    assert!(proxy.connections() > 3, "nothing was cut");
}

/// Openings without the number use the existing one, and those with another number fail.
pub fn the_partition_count_of_a_channel_is_fixed<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let kind = |error: netchan_node::Error| error.kind();
    let refused = ErrorKind::Partitioned { count: 4 };
    // Before the channel exists, the number is not known.
    let unknown = R::wait(|| pair.client.sender(pair.target("x")).partitioned().open()).map(drop);
    assert_eq!(unknown.map_err(kind), Err(ErrorKind::NoChannel));
    let part = open_sender(pair.client.sender(pair.target("x@1")));
    assert_eq!(refused_later::<R>(&part).map_err(kind), Err(ErrorKind::NoChannel));

    let made = open_all(pair.client.sender(pair.target("x")).partitions(4));
    // Records without a key are distributed round-robin, so each partition gets the same number.
    for number in 0..20 {
        R::send_keyed(&made, NewRecord::new(number.to_string())).unwrap();
    }
    R::flush_all(&made).unwrap();
    let names = S::wait(|| pair.server.channels("x@")).unwrap();
    let names: Vec<_> = names.iter().map(|info| (info.name.to_string(), info.next.0)).collect();
    assert_eq!(names, [0, 1, 2, 3].map(|number| (format!("x@{number}"), 5)));

    let asked = open_all(pair.client.sender(pair.target("x")).partitioned());
    let local = open_all(pair.server.sender("x").partitioned());
    assert_eq!((asked.count().get(), local.count().get()), (4, 4));
    assert_eq!(R::wait(|| pair.client.info(pair.target("x"))).map(drop).map_err(kind), Err(refused));
    assert_eq!(S::wait(|| pair.server.sender("x").open()).map(drop).map_err(kind), Err(refused));
    assert_eq!(
        S::wait(|| pair.server.sender("x").partitions(5).open()).map(drop).map_err(kind),
        Err(refused)
    );
    for wrong in ["x", "x@4"] {
        let plain = open_sender(pair.client.sender(pair.target(wrong)));
        assert_eq!(refused_later::<R>(&plain).map_err(kind), Err(refused), "{wrong}");
        let mut plain = open(pair.client.receiver(pair.target(wrong)));
        let error = R::recv(&mut plain).map(drop).unwrap_err();
        assert!(error.to_string().contains("x@*"), "it says what to do: {error}");
        assert_eq!(error.kind(), refused);
    }
    let other = open_all(pair.client.sender(pair.target("x")).partitions(2));
    // The refusal may arrive before the record is queued, or after it.
    let sent = R::send_keyed(&other, NewRecord::new("x")).and_then(|_| R::flush_all(&other));
    assert_eq!(sent.map_err(kind), Err(refused));

    // One, some and all partitions.
    let one = open(pair.server.receiver("x@2").from(Start::Earliest));
    drop(one);
    let some = pair.client.receiver_of(pair.target("x@*")).partitions([0, 3]).follow(false);
    let mut some = receive_all(some);
    let mut found = BTreeMap::new();
    while let Some(received) = R::recv_of(&mut some).unwrap() {
        *found.entry(received.channel.to_string()).or_insert(0) += 1;
    }
    assert_eq!(found, BTreeMap::from([("x@0".to_owned(), 5), ("x@3".to_owned(), 5)]));

    assert_eq!(R::seal_all(&asked).unwrap(), [Offset(5); 4]);
    let sealed = S::send_keyed(&local, NewRecord::new("late")).map(drop);
    assert_eq!(sealed.map_err(kind), Err(ErrorKind::Sealed));

    // A channel without partitions cannot get any.
    send::<S>(&pair.sender("y"), "0");
    assert_eq!(
        S::wait(|| pair.server.sender("y").partitions(2).open()).map(drop).map_err(kind),
        Err(ErrorKind::Exists)
    );
    assert_eq!(
        S::wait(|| pair.server.sender("y").partitioned().open()).map(drop).map_err(kind),
        Err(ErrorKind::Config)
    );
    let error = S::wait(|| pair.server.sender("z").partitions(1025).open()).map(drop).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Config);
}
