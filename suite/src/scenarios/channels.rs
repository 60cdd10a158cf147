//! Sending and receiving on one channel: order, start positions, and the end.

use std::thread;
use std::time::{Duration, Instant};

use netchan_node::Node;
use netchan_node::api::prelude::{
    Durability, ErrorKind, GapReason, LogOptions, NewRecord, Offset, Retention, Start,
};

use crate::pair::{
    Pair, has_failed, is_at_end, listening, listening_at, open, open_sender, payload, receives, send, start,
};
use crate::runtime::TestRuntime;

/// For fifty round trips on a slow and busy machine. If wakers were lost, each round trip would take until
/// the next ping after 15 s, which is twelve times as long.
const PATIENCE: Duration = Duration::from_secs(60);

fn words<'a>(words: &'a [&'a str]) -> impl Iterator<Item = Vec<u8>> + 'a {
    words.iter().map(|word| word.as_bytes().to_vec())
}

fn numbers(range: std::ops::Range<u64>) -> impl Iterator<Item = Vec<u8>> {
    range.map(|number| number.to_string().into_bytes())
}

/// Key, headers and payload arrive unchanged, and timestamps increase.
pub fn records_arrive_with_key_headers_and_timestamp<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let log = pair.sender("greetings");
    let sent = send::<S>(&log, "hello");
    S::durable(&sent).unwrap();
    assert_eq!(S::offset(&sent), Some(Offset(0)));
    S::send(&log, NewRecord::new("world").key("k").header("h", "v")).unwrap();
    let mut receiver = pair.receiver("greetings");
    let hello = R::recv(&mut receiver).unwrap().unwrap();
    assert_eq!((&hello.payload[..], hello.offset, hello.key()), (&b"hello"[..], Offset(0), None));
    let world = R::recv(&mut receiver).unwrap().unwrap();
    assert_eq!((&world.payload[..], world.key().unwrap().as_ref()), (&b"world"[..], &b"k"[..]));
    assert_eq!(world.headers().get("h"), Some(&b"v"[..]));
    assert!(world.timestamp > hello.timestamp);
    assert_eq!(R::position(&receiver).unwrap().offset, Offset(2));
}

/// For local and remote senders, in each durability mode.
pub fn records_become_written_and_durable_in_each_durability_mode<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    for durability in [Durability::Sync, Durability::Interval, Durability::Os] {
        let name = format!("safe-{durability}");
        let log = open_sender(pair.server.sender(&name).durability(durability));
        let sent = send::<S>(&log, "at home");
        S::written(&sent).unwrap();
        S::durable(&sent).unwrap();
        let remote = open_sender(pair.client.sender(pair.target(&name)));
        let sent = (0..100).map(|i| send::<R>(&remote, i.to_string())).last().unwrap();
        R::written(&sent).unwrap();
        assert_eq!(R::offset(&sent), Some(Offset(100)));
        R::durable(&sent).unwrap();
        R::flush(&remote).unwrap();
        let info = S::info(&log).unwrap();
        assert_eq!((info.durability, info.next, info.durable), (durability, Offset(101), Offset(101)));
        assert_eq!(R::info(&remote).unwrap().next, Offset(101));
    }
}

/// The receiver waits for the node and the channel.
pub fn a_receiver_can_open_before_its_node_and_channel_exist<S: TestRuntime, R: TestRuntime>() {
    let dir = tempfile::tempdir().unwrap();
    let free = crate::free_address();
    let client = start::<R>(Node::builder());
    let mut receiver = open(client.receiver(format!("{free}/early")).from(Start::Earliest));
    let reading = thread::spawn(move || receives::<R>(&mut receiver, 0, words(&["bird", "worm"])));
    let server = start::<S>(listening_at(dir.path(), free));
    let log = open_sender(server.sender("early"));
    send::<S>(&log, "bird");
    send::<S>(&log, "worm");
    reading.join().unwrap();
}

/// The settings travel with the request that creates the channel, so that the order of start does not matter.
pub fn a_sender_creates_a_channel_with_its_settings_on_a_node_that_starts_later<
    S: TestRuntime,
    R: TestRuntime,
>() {
    let dir = tempfile::tempdir().unwrap();
    let free = crate::free_address();
    let client = start::<R>(Node::builder());
    let retention = Retention { max_records: Some(5), ..Retention::default() };
    let log = open_sender(client.sender(format!("{free}/early")).retention(retention).unsealable(true));
    let sent = send::<R>(&log, "bird");
    let created = LogOptions { segment_bytes: 1 << 20, ..LogOptions::default() };
    let server = start::<S>(listening_at(dir.path(), free).created(created));
    R::durable(&sent).unwrap();
    let options = S::wait(|| server.settings("early")).unwrap().settings.apply_to(&LogOptions::default());
    assert_eq!((options.retention, options.unsealable), (retention, true));
    assert_eq!(options.segment_bytes, 1 << 20, "the node chooses the others");
}

/// The error is returned immediately.
pub fn without_wait_a_missing_channel_is_an_error<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let mut receiver = open(pair.client.receiver(pair.target("never")).wait(false));
    has_failed::<R>(&mut receiver, ErrorKind::NoChannel);
    let opened = S::wait(|| pair.server.sender("never").create(false).open());
    assert_eq!(opened.map(|_| ()).unwrap_err().kind(), ErrorKind::NoChannel);
}

/// Opening a receiver determines its position.
pub fn a_receiver_gets_every_record_sent_after_it_opened<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let log = open_sender(pair.server.sender("live").durability(Durability::Os));
    for round in 0..10 {
        S::written(&send::<S>(&log, "before")).unwrap();
        let mut receiver = open(pair.client.receiver(pair.target("live")));
        send::<S>(&log, format!("after {round}"));
        receives::<R>(&mut receiver, 2 * round + 1, words(&[&format!("after {round}")]));
    }
}

/// Neither a lost connection nor a restart of the node ends the channel.
pub fn only_a_seal_ends_a_channel<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let log = pair.sender("complete");
    let mut receiver = pair.receiver("complete");
    send::<S>(&log, "only");
    receives::<R>(&mut receiver, 0, words(&["only"]));
    assert!(R::recv_for(&mut receiver, Duration::from_millis(20)).is_none(), "nothing, and not the end");
    assert_eq!(S::seal(&log).unwrap(), Offset(1));
    is_at_end::<R>(&mut receiver);
    let more = S::send(&log, NewRecord::new("more")).map(|_| ());
    assert_eq!(more.unwrap_err().kind(), ErrorKind::Sealed);
}

/// For each kind of start, for saved positions and for seeking.
pub fn a_receiver_starts_resumes_and_seeks_where_asked<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let log = pair.sender("numbers");
    numbers(0..100).for_each(|number| drop(send::<S>(&log, number)));
    S::flush(&log).unwrap();
    let from = |start| pair.client.receiver(pair.target("numbers")).from(start).follow(false);
    let mut receiver = open(from(Start::Last(3)));
    receives::<R>(&mut receiver, 97, numbers(97..98));
    let position = R::position(&receiver).unwrap();
    drop(receiver);
    let mut receiver = open(from(Start::Resume(position)));
    receives::<R>(&mut receiver, 98, numbers(98..100));
    is_at_end::<R>(&mut receiver);
    R::seek(&mut receiver, Start::Offset(Offset(50)));
    receives::<R>(&mut receiver, 50, numbers(50..52));
    let mut receiver = open(from(Start::Ago(Duration::from_secs(3600))));
    let first = R::recv(&mut receiver).unwrap().unwrap();
    assert_eq!(first.offset, Offset(0));
    let mut none = open(from(Start::Earliest).until(first.timestamp));
    is_at_end::<R>(&mut none);
}

/// Retention deletes records before the receiver reads them.
pub fn a_gap_is_reported_once_and_receiving_continues<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let retention = Retention { max_bytes: Some(16 << 10), ..Retention::default() };
    let log = open_sender(
        pair.server.sender("trimmed").retention(retention).segment_bytes(8 << 10).durability(Durability::Os),
    );
    for number in 0..100u64 {
        S::written(&send::<S>(&log, vec![number as u8; 1000])).unwrap();
    }
    // Retention runs once a second.
    let first = loop {
        let info = S::info(&log).unwrap();
        if info.first > Offset(0) {
            break info.first;
        }
        thread::yield_now();
    };
    let begin = pair.client.receiver(pair.target("trimmed")).from(Start::Offset(Offset(0)));
    let mut receiver = open(begin);
    let gap = R::recv(&mut receiver).unwrap_err();
    let ErrorKind::Gap { from: Offset(0), to, why: GapReason::Retention } = gap.kind() else {
        panic!("{gap}");
    };
    assert!(to >= first && to < Offset(100));
    receives::<R>(&mut receiver, to.0, (to.0..100).map(|number| vec![number as u8; 1000]));
}

/// If a record in a batch is refused, those before it are sent.
pub fn batches_send_and_receive_the_same_as_single_calls<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let log = pair.sender("together");
    let all = |range: std::ops::Range<u64>| range.map(|number| NewRecord::new(payload(number))).collect();
    assert!(S::send_batch(&log, Vec::new()).unwrap().is_none());
    let last = S::send_batch(&log, all(0..500)).unwrap().unwrap();
    assert_eq!(S::offset(&last), Some(Offset(499)));
    let remote = open_sender(pair.client.sender(pair.target("together")));
    let last = R::send_batch(&remote, all(500..700)).unwrap().unwrap();
    R::written(&last).unwrap();
    let mut too_large: Vec<NewRecord> = all(700..702);
    too_large.extend([NewRecord::new(vec![0; (16 << 20) + 1]), NewRecord::new("not this")]);
    let refused = S::send_batch(&log, too_large).map(drop).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::TooLarge);
    assert!(refused.to_string().contains("record 3"), "{refused}");
    S::seal(&log).unwrap();
    let (mut receiver, mut next) = (pair.receiver("together"), 0);
    for most in (0..20).cycle() {
        let records = R::recv_batch(&mut receiver, most).unwrap();
        assert!(records.len() <= most.max(1));
        if records.is_empty() {
            break;
        }
        for record in records {
            assert!(record.offset == Offset(next) && record.payload == payload(next));
            next += 1;
        }
    }
    assert_eq!((next, R::recv_batch(&mut receiver, 7).unwrap()), (702, vec![]));
}

/// The receiver opens after everything was sent.
pub fn a_late_receiver_reads_the_whole_channel<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let log = pair.sender("history");
    for number in 0..2000 {
        send::<S>(&log, payload(number));
    }
    S::seal(&log).unwrap();
    let mut receiver = pair.receiver("history");
    receives::<R>(&mut receiver, 0, (0..2000).map(payload));
    is_at_end::<R>(&mut receiver);
}

/// Each receiver reads at its own speed.
pub fn ten_receivers_each_get_every_record<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let log = pair.sender("wide");
    let receivers: Vec<R::Receiver> = (0..10).map(|_| pair.receiver("wide")).collect();
    thread::scope(|scope| {
        for mut receiver in receivers {
            scope.spawn(move || {
                receives::<R>(&mut receiver, 0, numbers(0..100));
                is_at_end::<R>(&mut receiver);
            });
        }
        numbers(0..100).for_each(|number| drop(send::<S>(&log, number)));
        S::seal(&log).unwrap();
    });
}

/// The record is larger than the credit window.
pub fn a_large_record_passes_a_small_window<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let log = pair.sender("large");
    let large = vec![7u8; 5 << 20];
    send::<S>(&log, large.clone());
    send::<S>(&log, "small");
    let target = pair.target("large");
    let mut receiver = open(pair.client.receiver(target).from(Start::Earliest).window(64 << 10));
    receives::<R>(&mut receiver, 0, [large, b"small".to_vec()].into_iter());
}

/// Every record arrives once, in any order between threads.
pub fn threads_send_through_clones_of_one_sender<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let log = pair.sender("crowd");
    thread::scope(|scope| {
        for thread in 0..4u8 {
            let log = log.clone();
            scope.spawn(move || (0..250u8).for_each(|number| drop(send::<S>(&log, [thread, number]))));
        }
    });
    S::seal(&log).unwrap();
    let mut receiver = pair.receiver("crowd");
    let mut next = [0; 4];
    while let Some(record) = R::recv(&mut receiver).unwrap() {
        let [thread, number] = record.payload[..] else { panic!("{record:?}") };
        assert_eq!(next[usize::from(thread)], number);
        next[usize::from(thread)] += 1;
    }
    assert_eq!(next, [250; 4]);
}

/// Each record must wake its receiver; otherwise it would arrive with the next ping.
pub fn each_record_of_a_ping_pong_wakes_its_receiver<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let other = tempfile::tempdir().unwrap();
    let client = start::<R>(listening(other.path()));
    let (ping, mut heard) = (pair.sender("ping"), pair.receiver("ping"));
    let pong = open_sender(client.sender("pong"));
    let address = client.local_addr().unwrap();
    let mut echoed = open(pair.server.receiver(format!("{address}/pong")).from(Start::Earliest));
    thread::scope(|scope| {
        scope.spawn(move || {
            while let Some(record) = R::recv(&mut heard).unwrap() {
                send::<R>(&pong, record.payload.to_vec());
            }
            R::seal(&pong).unwrap();
        });
        let began = Instant::now();
        for number in 0..50 {
            assert!(began.elapsed() < PATIENCE, "nobody was woken");
            send::<S>(&ping, number.to_string());
            receives::<S>(&mut echoed, number, numbers(number..number + 1));
        }
        S::seal(&ping).unwrap();
        is_at_end::<S>(&mut echoed);
    });
}
