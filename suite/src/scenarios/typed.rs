//! Sending and receiving values instead of bytes.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::TcpListener;
use std::thread;
use std::time::Duration;

use netchan_node::api::prelude::{
    Beside, Cbor, CodecError, Compression, EncryptionKey, ErrorKind, Json, MessagePack, NewRecord, Offset,
    Postcard, ProducerId, Raw, Start, Transform, Typed, TypedBuilder, TypedPatternReceiver,
};
use netchan_node::typed::Codec;
use netchan_node::{Node, ReceiverBuilder, SenderBuilder};
use serde::{Deserialize, Serialize};

use crate::pair::{Pair, is_at_end, open, open_sender, payload, receives, send, start};
use crate::runtime::TestRuntime;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    number: u64,
    customer: String,
    lines: Vec<Line>,
    notes: BTreeMap<String, Option<f64>>,
    state: State,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Line {
    article: String,
    count: u16,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum State {
    Open,
    Paid { cents: i64 },
    Returned(String),
}

fn order(number: u64) -> Order {
    let line = |line: u64| Line { article: format!("article {line}"), count: line as u16 };
    Order {
        number,
        customer: "Ünal & Sons".repeat(number as usize % 3),
        lines: (0..number % 5).map(line).collect(),
        notes: BTreeMap::from([("weight".into(), Some(0.5 * number as f64)), ("gift".into(), None)]),
        state: match number % 3 {
            0 => State::Open,
            1 => State::Paid { cents: -(number as i64) },
            _ => State::Returned("broken".into()),
        },
    }
}

fn sender<A: TestRuntime, T: Send + 'static>(
    builder: TypedBuilder<SenderBuilder<A>, T>,
) -> Typed<A::Sender, T> {
    A::wait(|| builder.open()).unwrap()
}

fn receiver<A: TestRuntime, T: Send + 'static>(
    builder: TypedBuilder<ReceiverBuilder<A>, T>,
) -> Typed<A::Receiver, T> {
    A::wait(|| builder.open()).unwrap()
}

#[track_caller]
fn refusal<H, T>(opened: Result<Typed<H, T>, netchan_node::Error>) -> String {
    let error = opened.map(|_| ()).unwrap_err();
    assert!(error.kind() == ErrorKind::Content && !error.is_retryable(), "{error}");
    error.to_string()
}

#[track_caller]
fn orders_come<A: TestRuntime>(receiver: &mut Typed<A::Receiver, Order>, numbers: std::ops::Range<u64>) {
    for number in numbers {
        let received = A::recv_value(receiver).unwrap().expect("a value before the end");
        assert_eq!(received.record.offset, Offset(number));
        assert_eq!(received.value, order(number));
    }
}

/// NC-VAL-002: on the node itself and remotely.
pub fn typed_values_arrive_as_sent_at_early_and_late_receivers<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let log = sender(pair.server.sender("orders").typed::<Order>());
    let reading =
        || receiver(pair.client.receiver(pair.target("orders")).from(Start::Earliest).typed::<Order>());
    let mut early = reading();
    for number in 0..50 {
        S::durable(&S::send_value(&log, &order(number)).unwrap()).unwrap();
    }
    orders_come::<R>(&mut early, 0..50);
    let publisher = sender(pair.client.sender(pair.target("orders")).typed::<Order>());
    for number in 50..60 {
        R::durable(&R::send_value(&publisher, &order(number)).unwrap()).unwrap();
    }
    S::seal(&log).unwrap();
    let mut late = reading();
    orders_come::<R>(&mut late, 0..60);
    orders_come::<R>(&mut early, 50..60);
    assert!(R::recv_value(&mut late).unwrap().is_none());
    assert!(R::recv_value(&mut early).unwrap().is_none());
}

/// With ten receivers for each codec.
pub fn ten_receivers_each_get_every_value_in_every_codec<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    fan_out(&pair, "postcard", || Postcard);
    fan_out(&pair, "json", || Json);
    fan_out(&pair, "messagepack", || MessagePack);
    fan_out(&pair, "cbor", || Cbor);
}

fn fan_out<S: TestRuntime, R: TestRuntime, C: Codec<Order>>(
    pair: &Pair<S, R>,
    name: &str,
    codec: impl Fn() -> C,
) {
    let log = sender(pair.server.sender(name).typed_as(codec()));
    let receiving: Vec<_> = (0..10)
        .map(|_| {
            let builder = pair.client.receiver(pair.target(name)).from(Start::Earliest);
            let mut receiver = receiver(builder.typed_as(codec()));
            thread::spawn(move || {
                orders_come::<R>(&mut receiver, 0..100);
                assert!(R::recv_value(&mut receiver).unwrap().is_none());
            })
        })
        .collect();
    (0..100).for_each(|number| drop(S::send_value(&log, &order(number)).unwrap()));
    S::seal(&log).unwrap();
    receiving.into_iter().for_each(|receiving| receiving.join().unwrap());
}

/// The first content of a channel remains, also after restarts. NC-VAL-001, NC-VAL-003, NC-VAL-004,
/// NC-VAL-005, NC-VAL-006
pub fn opening_with_another_content_type_fails<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let elsewhere = pair.target("typed");
    let from_start = || pair.client.receiver(&elsewhere).from(Start::Earliest);
    let log = sender(pair.server.sender("typed").typed_as::<Order>(Json));
    S::durable(&S::send_value(&log, &order(0)).unwrap()).unwrap();

    let told = refusal(R::wait(|| from_start().typed::<Order>().open()));
    assert!(told.contains("json, not postcard"), "{told}");
    refusal(S::wait(|| pair.server.sender("typed").typed::<Order>().open()));
    // A remote sender gets the error as soon as the node answers, and nothing is stored.
    let wrong = sender(pair.client.sender(&elsewhere).typed::<Order>());
    let refused = R::send_value(&wrong, &order(1)).and_then(|sent| R::durable(&sent)).unwrap_err();
    assert!(refused.kind() == ErrorKind::Content && !refused.is_retryable(), "{refused}");
    let trusting = from_start().typed::<Order>().trust(true);
    refusal(R::wait(|| trusting.open()));

    // Raw bytes can still be sent and received.
    let mut raw = open(from_start());
    receives::<R>(&mut raw, 0, [serde_json(&order(0))].into_iter());
    S::durable(&send::<S>(&open_sender(pair.server.sender("typed")), serde_json(&order(1)))).unwrap();
    let mut right = receiver(from_start().typed_as::<Order>(Json));
    orders_come::<R>(&mut right, 0..2);

    // A channel without a declared content.
    S::durable(&send::<S>(&pair.sender("untyped"), serde_json(&order(0)))).unwrap();
    let untyped = || pair.client.receiver(pair.target("untyped")).from(Start::Earliest);
    refusal(R::wait(|| untyped().typed_as::<Order>(Json).open()));
    refusal(S::wait(|| pair.server.sender("untyped").typed_as::<Order>(Json).open()));
    orders_come::<R>(&mut receiver(untyped().typed_as::<Order>(Json).trust(true)), 0..1);
    let trusting = sender(pair.server.sender("untyped").typed_as::<Order>(Json).trust(true));
    S::durable(&S::send_value(&trusting, &order(1)).unwrap()).unwrap();
    orders_come::<R>(&mut receiver(untyped().typed_as::<Order>(Json).trust(true)), 0..2);

    // A publisher that creates a channel also sets its content.
    let maker = pair.client.sender(pair.target("made")).producer(ProducerId([3; 16]));
    let made = sender(maker.typed::<Order>());
    R::durable(&R::send_value(&made, &order(0)).unwrap()).unwrap();
    refusal(S::wait(|| pair.server.receiver("made").typed_as::<Order>(Json).open()));
    S::wait(|| pair.server.shutdown(Duration::from_secs(60))).unwrap();
    let again = start::<S>(Node::builder().data_dir(pair.dir.path()));
    refusal(S::wait(|| again.sender("made").typed_as::<Order>(Json).open()));
    drop(sender(again.sender("made").typed::<Order>()));
}

/// NC-VAL-006, NC-VAL-007: a channel with another content is reported once, and an empty one is checked again
/// when it has records.
pub fn a_typed_pattern_receiver_reports_each_channel_of_another_content_type_once<
    S: TestRuntime,
    R: TestRuntime,
>() {
    let pair = Pair::<S, R>::start();
    let logs = ["orders/eu", "orders/us"].map(|name| sender(pair.server.sender(name).typed::<Order>()));
    let put = |log: &Typed<S::Sender, Order>, number| {
        S::durable(&S::send_value(log, &order(number)).unwrap()).unwrap()
    };
    (0..20).for_each(|number| put(&logs[number as usize % 2], number));
    put(&sender(pair.server.sender("orders/json").typed_as::<Order>(Json)), 0);
    drop(open_sender(pair.server.sender("orders/late")));
    let builder = pair.client.receiver_of(pair.target("orders/*")).from(Start::Earliest).typed::<Order>();
    let mut receiver: TypedPatternReceiver<R, Order> = R::wait(|| builder.open()).unwrap();
    let (mut found, mut told) = (BTreeMap::<String, Vec<Order>>::new(), Vec::new());
    while told.is_empty() || found.values().map(Vec::len).sum::<usize>() < 20 {
        match R::value_of(&mut receiver) {
            Ok(received) => {
                let received = received.expect("it does not end");
                found.entry(received.channel.to_string()).or_default().push(received.value);
            }
            Err(error) => told.push(error),
        }
    }
    let of = |rest: u64| (0..20).filter(|number| number % 2 == rest).map(order).collect::<Vec<_>>();
    assert_eq!(found, BTreeMap::from([("orders/eu".into(), of(0)), ("orders/us".into(), of(1))]));
    assert!(told.len() == 1 && told[0].kind() == ErrorKind::Content, "{told:?}");
    assert!(told[0].to_string().contains("orders/json"), "{}", told[0]);

    put(&sender(pair.server.sender("orders/late").typed::<Order>()), 20);
    let late = R::value_of(&mut receiver).unwrap().unwrap();
    assert_eq!(
        (late.channel.as_str(), late.value, late.record.offset),
        ("orders/late", order(20), Offset(0))
    );
    S::durable(&send::<S>(&open_sender(pair.server.sender("orders/eu").encoded()), "no order")).unwrap();
    let error = R::value_of(&mut receiver).unwrap_err();
    assert!(error.kind() == ErrorKind::Decode { offset: Offset(10) }, "{error}");
    assert!(error.to_string().contains("orders/eu"), "{error}");
    put(&logs[0], 21);
    assert_eq!(R::value_of(&mut receiver).unwrap().unwrap().value, order(21), "it goes on");
    let at = receiver.position(&late.channel).unwrap();
    assert_eq!(at.offset, Offset(1), "positions are those of its receiver");
}

/// Encodes an order like the codec of the same name.
fn serde_json(order: &Order) -> Vec<u8> {
    let mut bytes = Vec::new();
    Json.encode(order, &mut bytes).unwrap();
    bytes
}

/// Before the channel exists, and while it is empty. NC-VAL-006, NC-VAL-007
pub fn a_typed_receiver_can_open_before_the_content_type_is_set<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    drop(pair.sender("empty"));
    for name in ["later", "empty"] {
        let from_start = || pair.client.receiver(pair.target(name)).from(Start::Earliest);
        let mut right = receiver(from_start().typed_as::<Order>(Json));
        let mut wrong = receiver(from_start().typed_as::<Order>(Cbor));
        let log = sender(pair.server.sender(name).typed_as::<Order>(Json));
        (0..10).for_each(|number| drop(S::send_value(&log, &order(number)).unwrap()));
        S::seal(&log).unwrap();
        orders_come::<R>(&mut right, 0..10);
        assert!(R::recv_value(&mut right).unwrap().is_none());
        for _ in 0..3 {
            let told = R::recv_value(&mut wrong).unwrap_err();
            assert_eq!(told.kind(), ErrorKind::Content, "{told}");
        }
    }
}

/// The error contains the record's offset, key and headers.
pub fn an_undecodable_record_is_reported_once_and_receiving_continues<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let log = sender(pair.server.sender("numbers").typed::<u32>());
    S::send_value(&log, &0).unwrap();
    let raw = open_sender(pair.server.sender("numbers").encoded());
    S::send(&raw, NewRecord::new(vec![0xff; 9]).key("broken")).unwrap(); // no number is so long
    S::send(&raw, NewRecord::new(vec![7, 7])).unwrap(); // a number, and something after it
    S::send_value(&log, &3_000_000_000).unwrap();
    S::seal(&log).unwrap();
    let builder = pair.client.receiver(pair.target("numbers")).from(Start::Earliest);
    let mut receiver = receiver(builder.typed::<u32>());
    assert_eq!(R::recv_value(&mut receiver).unwrap().unwrap().value, 0);
    for offset in [1, 2] {
        let told = R::recv_value(&mut receiver).unwrap_err();
        assert_eq!(told.kind(), ErrorKind::Decode { offset: Offset(offset) });
        assert!(told.to_string().contains(&format!("offset {offset}")), "{told}");
    }
    let last = R::recv_value(&mut receiver).unwrap().unwrap();
    assert_eq!((last.value, last.record.offset), (3_000_000_000, Offset(3)));
    assert!(R::recv_value(&mut receiver).unwrap().is_none());
}

/// The other side is not a netchan node.
pub fn a_server_that_sends_no_preface_delivers_nothing<S: TestRuntime, R: TestRuntime>() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    // Ends with the process of the test.
    thread::spawn(move || {
        for (count, stream) in listener.incoming().enumerate() {
            let Ok(mut stream) = stream else { return };
            let _ = match count % 2 {
                0 => stream.write_all(b"\x04word\x04word\x04word\x04word"),
                _ => stream.write_all(&[0; 1000]),
            };
        }
    });
    let pair = Pair::<S, R>::start();
    let mut receiver = open(pair.client.receiver(format!("{address}/words")).from(Start::Earliest));
    let mut seen = 0;
    while seen < 3 {
        if let Some(netchan_node::Event::Lost { .. }) = R::next_event(&mut receiver) {
            seen += 1;
        }
    }
    assert!(R::recv_for(&mut receiver, Duration::from_millis(10)).is_none());
    // Other connections are not affected.
    send::<S>(&pair.sender("words"), "word");
    receives::<R>(&mut pair.receiver("words"), 0, [b"word".to_vec()].into_iter());
}

/// The node that stores the values does not have the key. NC-VAL-012
pub fn only_the_right_key_decrypts_values<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let (right, wrong) = (EncryptionKey::random().unwrap(), EncryptionKey::random().unwrap());
    // The node that stores the values does not decrypt them.
    let publisher = sender(pair.client.sender(pair.target("secret")).typed::<Order>().encrypt(&right));
    (0..50).for_each(|number| drop(R::send_value(&publisher, &order(number)).unwrap()));
    R::seal(&publisher).unwrap();

    let from_start = || pair.client.receiver(pair.target("secret")).from(Start::Earliest).typed::<Order>();
    let mut friend = receiver(from_start().encrypt(&right));
    orders_come::<R>(&mut friend, 0..50);
    assert!(R::recv_value(&mut friend).unwrap().is_none());
    let mut foe = receiver(from_start().encrypt(&wrong));
    for offset in 0..50 {
        let told = R::recv_value(&mut foe).unwrap_err();
        assert_eq!(told.kind(), ErrorKind::Decode { offset: Offset(offset) });
        assert!(told.to_string().contains("wrong encryption key"), "{told}");
    }
    assert!(R::recv_value(&mut foe).unwrap().is_none());

    // A receiver without the key gets an error when it is opened, and the stored bytes do not contain the
    // value.
    let told = refusal(R::wait(|| from_start().open()));
    assert!(told.contains("postcard+lz4+xchacha20poly1305, not postcard"), "{told}");
    let mut raw = open(pair.server.receiver("secret").from(Start::Earliest).follow(false));
    while let Some(record) = S::recv(&mut raw).unwrap() {
        assert!(!record.payload.windows(4).any(|window| window == b"Sons" || window == b"arti"));
    }
}

/// Both sides name them in the same order. NC-VAL-008
pub fn custom_transforms_are_undone_in_reverse_order<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let sending = pair.server.sender("turned").typed_as::<Vec<u8>>(Raw);
    let log = sender(sending.transform(Append("a", b'a')).transform(Append("b", b'b')));
    S::durable(&S::send_value(&log, &b"x".to_vec()).unwrap()).unwrap();
    let untransformed = open(pair.server.receiver("turned").from(Start::Earliest));
    receives::<S>(&mut { untransformed }, 0, [b"xab".to_vec()].into_iter());
    let reading =
        || pair.client.receiver(pair.target("turned")).from(Start::Earliest).typed_as::<Vec<u8>>(Raw);
    let right = reading().transform(Append("a", b'a')).transform(Append("b", b'b'));
    assert_eq!(R::recv_value(&mut receiver(right)).unwrap().unwrap().value, b"x");
    let wrong = reading().transform(Append("b", b'b')).transform(Append("a", b'a'));
    let told = refusal(R::wait(|| wrong.open()));
    assert!(told.contains("raw+a+b, not raw+b+a"), "{told}");
    let misnamed = pair.server.sender("turned").typed_as::<Vec<u8>>(Raw).transform(Append("A", b'a'));
    assert_eq!(S::wait(|| misnamed.open()).map(|_| ()).unwrap_err().kind(), ErrorKind::Config);
}

/// Appends a byte, and removes it again.
struct Append(&'static str, u8);

impl Transform for Append {
    fn name(&self) -> &str {
        self.0
    }

    fn apply(&self, _: &Beside<'_>, bytes: &mut Vec<u8>) -> Result<(), CodecError> {
        bytes.push(self.1);
        Ok(())
    }

    fn undo(&self, _: &Beside<'_>, bytes: &mut Vec<u8>) -> Result<(), CodecError> {
        if bytes.pop() == Some(self.1) { Ok(()) } else { Err(CodecError::new("it ends otherwise")) }
    }
}

/// On the node itself and remotely, with every codec.
pub fn compressed_records_arrive_as_sent<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    for compression in [Compression::Lz4, Compression::Zstd] {
        let name = compression.to_string();
        let builder = pair.server.sender(&name).compression(compression);
        if !compression.is_known() {
            let refused = S::wait(|| builder.open()).map(|_| ()).unwrap_err();
            assert_eq!(refused.kind(), ErrorKind::Config, "{refused}");
            continue;
        }
        let log = open_sender(builder);
        let (mut receiver, publisher) =
            (pair.receiver(&name), open_sender(pair.client.sender(pair.target(&name))));
        let text = |number: u64| format!("{number} is a number ").repeat(number as usize % 40).into_bytes();
        (0..500).for_each(|number| drop(send::<S>(&log, text(number))));
        S::flush(&log).unwrap();
        (500..1000).for_each(|number| drop(send::<R>(&publisher, text(number))));
        R::flush(&publisher).unwrap();
        // Random bytes, which hardly shrink.
        (1000..1010).for_each(|number| drop(send::<S>(&log, payload(number))));
        S::seal(&log).unwrap();
        receives::<R>(&mut receiver, 0, (0..1000).map(text).chain((1000..1010).map(payload)));
        is_at_end::<R>(&mut receiver);
        let info = S::info(&log).unwrap();
        let raw: usize = (0..1000).map(|number| text(number).len()).sum();
        assert!(info.bytes < raw as u64 / 2, "{} bytes for {raw}", info.bytes);
        // A receiver can start within a compressed batch.
        let mut late = open(pair.server.receiver(&name).from(Start::Offset(Offset(777))));
        receives::<S>(&mut late, 777, (777..1000).map(text));
    }
}

/// NC-VAL-030
pub fn a_value_is_refused_by_a_reader_with_other_fields<S: TestRuntime, R: TestRuntime>() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Before {
        Move { from: u32, to: u32 },
        Stop,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum After {
        Move { to: u32, from: u32 },
        Stop,
        Added,
    }
    let pair = Pair::<S, R>::start();
    let key = EncryptionKey::new([7; 32]);
    for (name, key) in [("clear", None), ("encrypted", Some(&key))] {
        let mut sending = pair.server.sender(name).typed::<Before>();
        let mut receiving = pair.client.receiver(pair.target(name)).from(Start::Earliest).typed::<After>();
        if let Some(key) = key {
            sending = sending.encrypt(key);
            receiving = receiving.encrypt(key);
        }
        let log = sender(sending);
        for value in [Before::Move { from: 1, to: 2 }, Before::Stop, Before::Stop] {
            S::durable(&S::send_value(&log, &value).unwrap()).unwrap();
        }
        let mut reader = receiver(receiving);
        let refused = R::recv_value(&mut reader).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::Decode { offset: Offset(0) });
        assert!(refused.to_string().contains("other fields"), "{refused}");
        let [first, second] = [(); 2].map(|()| R::recv_value(&mut reader).unwrap().unwrap());
        assert_eq!([first.value, second.value], [After::Stop, After::Stop]);
        let shows_variant = first.record.headers().get("nc-shape") == second.record.headers().get("nc-shape");
        assert_eq!(shows_variant, key.is_none());
    }
}

/// It would be stored as `null`, and be read as `None` or not at all.
pub fn json_refuses_nan<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let log = sender(pair.server.sender("floats").typed_as::<Option<f64>>(Json));
    let refused = S::send_value(&log, &Some(f64::NAN)).map(drop).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Encode);
    S::durable(&S::send_value(&log, &None).unwrap()).unwrap();
    let builder = pair.client.receiver(pair.target("floats")).from(Start::Earliest);
    let first = R::recv_value(&mut receiver(builder.typed_as::<Option<f64>>(Json))).unwrap().unwrap();
    assert_eq!((first.record.offset, first.value), (Offset(0), None));
}

/// NC-KEY-070
pub fn a_map_reader_deletes_the_keys_that_a_truncation_removes<S: TestRuntime, R: TestRuntime>() {
    use netchan_node::api::prelude::{Before, MapChange};

    let pair = Pair::<S, R>::start();
    let log = S::wait(|| pair.server.sender("map").open()).unwrap();
    let put =
        |key: &'static str| S::durable(&S::send(&log, NewRecord::new("value").key(key)).unwrap()).unwrap();
    ["gone", "replaced", "replaced"].into_iter().for_each(put);
    let mut reader = R::wait(|| pair.client.receiver(pair.target("map")).open_map()).unwrap();
    let mut next = || R::wait(|| reader.next()).unwrap().unwrap();
    while next() != MapChange::Complete {}
    S::wait(|| pair.server.truncate("map", Before::Offset(Offset(2)))).unwrap();
    assert_eq!(next(), MapChange::Delete("gone".into()));
    put("marker");
    assert!(matches!(next(), MapChange::Put(key, _) if key == "marker"));
}
