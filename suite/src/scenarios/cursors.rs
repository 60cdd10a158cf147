//! Cursors, which the sender's node stores.

use std::collections::BTreeMap;

use netchan_node::Node;
use netchan_node::api::prelude::{Error, ErrorKind, Offset, PatternBuilder, PatternReceiver, Start};

use crate::pair::{
    Pair, has_failed, is_at_end, listening, open, open_sender, payload, receives, send, start,
};
use crate::runtime::TestRuntime;

const LONG: std::time::Duration = std::time::Duration::from_secs(60);

fn kind(result: Result<(), Error>) -> ErrorKind {
    result.unwrap_err().kind()
}

/// Also after a restart of the node.
pub fn a_cursor_resumes_at_its_commit_from_any_node<S: TestRuntime, R: TestRuntime>() {
    let Pair { server, client, address, dir } = Pair::<S, R>::start();
    let log = open_sender(server.sender("jobs"));
    (0..30).for_each(|number| drop(send::<S>(&log, payload(number))));
    S::flush(&log).unwrap();
    let target = format!("{address}/jobs");
    let mut remote = open(client.receiver(&target).cursor("worker"));
    receives::<R>(&mut remote, 0, (0..10).map(payload));
    let tenth = R::position(&remote).unwrap();
    receives::<R>(&mut remote, 10, (10..15).map(payload));
    R::commit(&mut remote, tenth).unwrap();
    drop(remote);

    // On the node itself, uncommitted records are received again.
    let mut local = open(server.receiver("jobs").cursor("worker"));
    receives::<S>(&mut local, 10, (10..20).map(payload));
    let at = S::position(&local).unwrap();
    S::commit(&mut local, at).unwrap();
    assert_eq!(kind(S::commit(&mut local, tenth)), ErrorKind::CursorBack);
    let cursors = R::wait(|| client.cursors(&target)).unwrap();
    assert_eq!(cursors.len(), 1);
    assert_eq!((cursors[0].key.cursor.as_str(), cursors[0].position.only()), ("worker", Some(at)));
    drop((local, log));
    S::wait(|| server.shutdown(LONG)).unwrap();
    drop(server);

    let server = start::<S>(listening(dir.path()));
    let target = format!("{}/jobs", server.local_addr().unwrap());
    let mut remote = open(client.receiver(&target).follow(false).cursor("worker"));
    receives::<R>(&mut remote, 20, (20..30).map(payload));
    is_at_end::<R>(&mut remote);
    let at = R::position(&remote).unwrap();
    R::commit(&mut remote, at).unwrap();
    let mut remote = open(client.receiver(&target).follow(false).cursor("worker"));
    is_at_end::<R>(&mut remote);
}

/// The earlier receiver gets an error.
pub fn the_latest_receiver_owns_a_cursor<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let log = pair.sender("jobs");
    (0..30).for_each(|number| drop(send::<S>(&log, payload(number))));
    S::flush(&log).unwrap();
    let by_cursor = || pair.client.receiver(pair.target("jobs")).from(Start::Earliest).cursor("worker");
    let mut first = open(by_cursor());
    receives::<R>(&mut first, 0, (0..10).map(payload));
    let at = R::position(&first).unwrap();
    R::commit(&mut first, at).unwrap();

    let mut second = open(pair.server.receiver("jobs").from(Start::Earliest).cursor("worker"));
    receives::<S>(&mut second, 10, (10..12).map(payload));
    assert_eq!(kind(R::commit(&mut first, at)), ErrorKind::CursorTaken);
    has_failed::<R>(&mut first, ErrorKind::CursorTaken);
    let at = S::position(&second).unwrap();
    S::commit(&mut second, at).unwrap();

    // A receiver continues at the new position if its cursor is moved.
    let set = R::wait(|| pair.client.set_cursor(pair.target("jobs"), "worker", Start::Last(4), false));
    assert_eq!(set.unwrap().position.only().unwrap().offset, Offset(26));
    assert_eq!(kind(S::commit(&mut second, at)), ErrorKind::CursorMoved);
    receives::<S>(&mut second, 26, (26..30).map(payload));
    let at = S::position(&second).unwrap();
    S::commit(&mut second, at).unwrap();

    R::wait(|| pair.client.delete_cursor(pair.target("jobs"), "worker")).unwrap();
    assert_eq!(kind(S::commit(&mut second, at)), ErrorKind::NoCursor);
    let gone = R::wait(|| pair.client.delete_cursor(pair.target("jobs"), "worker"));
    assert_eq!(kind(gone), ErrorKind::NoCursor);
    let unknown = R::wait(|| pair.client.set_cursor(pair.target("jobs"), "worker", Start::Earliest, false));
    assert_eq!(kind(unknown.map(drop)), ErrorKind::NoCursor);
    assert_eq!(R::wait(|| pair.client.cursors(pair.address.to_string())).unwrap(), []);

    let named = R::wait(|| pair.client.receiver(pair.target("jobs")).cursor("no name").open());
    assert_eq!(kind(named.map(drop)), ErrorKind::Target);
    let mut plain = pair.receiver("jobs");
    receives::<R>(&mut plain, 0, (0..1).map(payload));
    let at = R::position(&plain).unwrap();
    assert_eq!(kind(R::commit(&mut plain, at)), ErrorKind::Config, "it reads by no cursor");
    let nowhere = Node::<S>::builder();
    let nowhere = start::<S>(nowhere);
    assert_eq!(kind(S::wait(|| nowhere.cursors("")).map(drop)), ErrorKind::Config);
}

fn open_all<R: TestRuntime>(builder: PatternBuilder<R>) -> PatternReceiver<R> {
    R::wait(|| builder.open()).unwrap()
}

/// Receives so many records, and returns how many of each channel. They begin at these offsets.
fn gather<R: TestRuntime>(
    receiver: &mut PatternReceiver<R>,
    count: u64,
    from: &[(&str, u64)],
) -> BTreeMap<String, u64> {
    let from: BTreeMap<_, _> = from.iter().copied().collect();
    let mut found = BTreeMap::new();
    for _ in 0..count {
        let received = R::recv_of(receiver).unwrap().expect("it does not end");
        let channel = received.channel.to_string();
        let seen = found.entry(channel.clone()).or_insert(0);
        let expected = from.get(&*channel).map_or(0, |from| *from) + *seen;
        assert_eq!(received.record.offset, Offset(expected), "{channel}");
        *seen += 1;
    }
    found
}

/// Also in partitions, in channels that were created in between, and after a restart of the node.
pub fn a_pattern_receiver_continues_at_the_cursor_of_each_channel<S: TestRuntime, R: TestRuntime>() {
    let Pair { server, client, address, dir } = Pair::<S, R>::start();
    let fill = |server: &Node<S>, name: &str, count: u64| {
        let log = open_sender(server.sender(name));
        (0..count).for_each(|number| drop(send::<S>(&log, payload(number))));
        S::flush(&log).unwrap();
    };
    drop(S::wait(|| server.sender("logs/parts").partitions(2).open()).unwrap());
    for (name, count) in [("logs/a", 5), ("logs/b", 4), ("logs/parts@0", 3), ("logs/parts@1", 2)] {
        fill(&server, name, count);
    }
    let mut first = open_all(client.receiver_of(format!("{address}/logs/*")).cursor("worker"));
    gather::<R>(&mut first, 14, &[]);
    let position = first.position(&"logs/b".parse().unwrap()).unwrap();
    R::commit_of(&mut first, position).unwrap();
    drop(first);

    fill(&server, "logs/new", 2);
    fill(&server, "logs/b", 1);
    let mut second = open_all(server.receiver_of("logs/*").cursor("worker"));
    let found = gather::<S>(&mut second, 13, &[("logs/b", 4)]);
    assert_eq!((found["logs/a"], found["logs/b"], found["logs/new"]), (5, 1, 2));
    S::commit_received_of(&mut second).unwrap();
    drop(second);
    S::wait(|| server.shutdown(LONG)).unwrap();
    drop(server);

    let server = start::<S>(listening(dir.path()));
    fill(&server, "logs/parts@1", 1);
    let target = format!("{}/logs/*", server.local_addr().unwrap());
    let mut third = open_all(client.receiver_of(target).follow(false).cursor("worker"));
    assert_eq!(gather::<R>(&mut third, 1, &[("logs/parts@1", 2)]).len(), 1);
    assert!(R::recv_of(&mut third).unwrap().is_none());
    R::commit_received_of(&mut third).unwrap();
}

/// The earlier receiver gets an error that names a channel, and receives no other channel either.
pub fn the_latest_pattern_receiver_owns_the_cursors<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    for name in ["logs/a", "logs/b"] {
        let log = pair.sender(name);
        (0..3).for_each(|number| drop(send::<S>(&log, payload(number))));
        S::flush(&log).unwrap();
    }
    let by_cursor = || pair.client.receiver_of(pair.target("logs/*")).from(Start::Earliest).cursor("worker");
    let mut first = open_all(by_cursor());
    gather::<R>(&mut first, 6, &[]);
    let mut only_b = open(pair.server.receiver("logs/b").cursor("worker"));
    let error = R::commit_received_of(&mut first).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::CursorTaken);
    assert!(error.to_string().contains("logs/b"), "{error}");
    assert_eq!(R::recv_of(&mut first).unwrap_err().kind(), ErrorKind::CursorTaken);
    receives::<S>(&mut only_b, 0, (0..3).map(payload));

    let plain = pair.client.receiver_of(pair.target("logs/*"));
    assert_eq!(kind(R::commit_received_of(&mut open_all(plain))), ErrorKind::Config);
    let named = R::wait(|| pair.client.receiver_of(pair.target("logs/*")).cursor("no name").open());
    assert_eq!(kind(named.map(drop)), ErrorKind::Target);
}
