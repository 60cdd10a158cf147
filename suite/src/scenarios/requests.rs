//! Publishers, authentication, and requests about channels.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread;

use netchan_node::Node;
use netchan_node::api::prelude::{ErrorKind, NewRecord, Note, Offset, ProducerId, ReaderKind, Start};

use crate::pair::{
    Pair, has_failed, is_at_end, listening, listening_at, open, open_sender, receives, send, start,
};
use crate::runtime::TestRuntime;

/// Records that were sent twice are stored once.
pub fn a_producer_resumes_at_its_next_sequence<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    for (done, upto) in [(0, 10), (10, 25)] {
        let log = open_sender(pair.client.sender(pair.target("once")).producer(ProducerId([7; 16])));
        let next = R::producer(&log).unwrap().next_sequence;
        assert_eq!(next, done);
        (next..upto).for_each(|number| drop(send::<R>(&log, number.to_string())));
        R::close(&log).unwrap();
        assert_eq!(R::send(&log, NewRecord::new("late")).map(|_| ()).unwrap_err().kind(), ErrorKind::Closed);
    }
    let mut receiver = open(pair.server.receiver("once").from(Start::Earliest).follow(false));
    receives::<S>(&mut receiver, 0, (0..25).map(|number: u64| number.to_string().into_bytes()));
    is_at_end::<S>(&mut receiver);
}

/// A note is stored together with the following records, or not at all.
pub fn a_note_is_returned_to_its_producer<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let producer = || pair.client.sender(pair.target("noted")).producer(ProducerId([8; 16]));
    let log = open_sender(producer());
    assert_eq!(R::producer(&log).unwrap().next_sequence, 0);
    send::<R>(&log, "one");
    let note = Note::new("read up to line 1").unwrap();
    assert_eq!(R::note(&log, 7, note.clone()).unwrap_err().kind(), ErrorKind::Config);
    R::note(&log, 1, note.clone()).unwrap();
    send::<R>(&log, "two");
    R::close(&log).unwrap();
    let again = R::producer(&open_sender(producer())).unwrap();
    assert_eq!((again.next_sequence, again.note), (2, note));
    let local = pair.sender("noted");
    assert_eq!(S::producer(&local).map(|_| ()).unwrap_err().kind(), ErrorKind::Config);
}

/// Without a connection, records are queued up to a limit.
pub fn a_full_send_queue_refuses_records_and_loses_none<S: TestRuntime, R: TestRuntime>() {
    let free = crate::free_address();
    let client = start::<R>(Node::builder());
    let log = open_sender(client.sender(format!("{free}/later")));
    let mut taken = 0;
    let refused = loop {
        match R::try_send(&log, NewRecord::new(vec![taken; 1 << 20])) {
            Ok(_) => taken += 1,
            Err(error) => break error,
        }
    };
    assert_eq!(refused.kind(), ErrorKind::Full);
    assert!(taken >= 7, "{taken} MiB");
    // A waiting sender continues when there is space.
    let waiting = thread::spawn(move || {
        send::<R>(&log, vec![taken; 1 << 20]);
        R::flush(&log).unwrap();
    });
    let dir = tempfile::tempdir().unwrap();
    let server = start::<S>(listening_at(dir.path(), free));
    let mut receiver = open(server.receiver("later").from(Start::Earliest));
    receives::<S>(&mut receiver, 0, (0..=taken).map(|number| vec![number; 1 << 20]));
    waiting.join().unwrap();
}

/// Clients without the token or with a wrong one are refused.
pub fn only_clients_with_the_token_are_served<S: TestRuntime, R: TestRuntime>() {
    let dir = tempfile::tempdir().unwrap();
    let server = start::<S>(listening(dir.path()).token("open sesame"));
    S::durable(&send::<S>(&open_sender(server.sender("secret")), "treasure")).unwrap();
    let target = format!("{}/secret", server.local_addr().unwrap());

    let right = start::<R>(Node::builder().token("open sesame"));
    let mut receiver = open(right.receiver(&target).from(Start::Earliest));
    receives::<R>(&mut receiver, 0, [b"treasure".to_vec()].into_iter());
    R::durable(&send::<R>(&open_sender(right.sender(&target)), "more")).unwrap();

    for builder in [Node::builder().token("open barley"), Node::builder()] {
        let wrong: Node<R> = start(builder);
        let mut receiver = open(wrong.receiver(&target).from(Start::Earliest));
        has_failed::<R>(&mut receiver, ErrorKind::Auth);
        let log = open_sender(wrong.sender(&target));
        let refused = R::send(&log, NewRecord::new("intrusion")).and_then(|sent| R::durable(&sent));
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::Auth);
        assert_eq!(R::wait(|| wrong.info(&target)).unwrap_err().kind(), ErrorKind::Auth);
    }
    assert_eq!(S::wait(|| server.info("secret")).unwrap().next, Offset(2));
}

/// The node answers invalid bytes with an error and closes the connection.
pub fn a_malformed_client_does_not_disturb_others<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let (log, mut receiver) = (pair.sender("calm"), pair.receiver("calm"));
    let mut silent = Vec::new();
    for number in 0..10u64 {
        let mut bad = TcpStream::connect(pair.address).unwrap();
        match number % 3 {
            0 => bad.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap(),
            1 => bad.write_all(&[0xff; 100]).unwrap(),
            _ => {
                silent.push(bad);
                continue;
            }
        }
        let mut answer = Vec::new();
        let _ = bad.read_to_end(&mut answer);
        assert!(number % 3 != 0 || String::from_utf8_lossy(&answer).contains("HTTP"));
        send::<S>(&log, number.to_string());
        receives::<R>(
            &mut receiver,
            2 * (number / 3) + number % 3,
            [number.to_string().into_bytes()].into_iter(),
        );
    }
    let counters = S::wait(|| pair.server.own_status()).unwrap().counters;
    assert_eq!(counters.handshakes_done(), Some(1));
}

/// On the node itself and remotely.
pub fn channels_are_listed_described_sealed_and_deleted<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    for name in ["a/1", "a/2", "b"] {
        S::durable(&send::<S>(&pair.sender(name), name)).unwrap();
    }
    let place = pair.address.to_string();
    let names = |place: String| {
        let infos = R::wait(|| pair.client.channels(place)).unwrap();
        infos.into_iter().map(|info| info.name.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(names(place.clone()), ["a/1", "a/2", "b"]);
    assert_eq!(names(format!("{place}/a/")), ["a/1", "a/2"]);
    assert_eq!(S::wait(|| pair.server.channels("a/")).unwrap().len(), 2);
    assert_eq!(R::wait(|| pair.client.info(pair.target("b"))).unwrap().next, Offset(1));
    assert_eq!(R::wait(|| pair.client.seal(pair.target("b"))).unwrap(), Offset(1));
    assert!(S::wait(|| pair.server.info("b")).unwrap().sealed);
    R::wait(|| pair.client.delete(pair.target("a/1"))).unwrap();
    let gone = R::wait(|| pair.client.delete(pair.target("a/1"))).unwrap_err();
    assert_eq!(gone.kind(), ErrorKind::NoChannel);
    assert_eq!(S::wait(|| pair.server.info("a/1")).unwrap_err().kind(), ErrorKind::NoChannel);
    let status = R::wait(|| pair.client.status(&place)).unwrap();
    assert_eq!(status.node, pair.server.id());
    let nobody = crate::free_address();
    let error = R::wait(|| pair.client.info(format!("{nobody}/x"))).unwrap_err();
    assert!(error.kind() == ErrorKind::Unreachable && error.is_retryable(), "{error}");
    assert_eq!(R::wait(|| pair.client.info("not a name/")).unwrap_err().kind(), ErrorKind::Target);
}

/// For local and remote ones.
pub fn receivers_and_publishers_are_listed_with_their_positions<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let publisher = open_sender(pair.client.sender(pair.target("watched")));
    R::durable(&send::<R>(&publisher, "x")).unwrap();
    let mut receiver = pair.receiver("watched");
    R::recv(&mut receiver).unwrap().unwrap();
    let told = R::wait(|| pair.client.readers(pair.address.to_string())).unwrap();
    let [publishes, reads] = &told.readers[..] else { panic!("{told:?}") };
    assert_eq!((publishes.kind, publishes.records), (ReaderKind::Publishes, 1));
    assert_eq!((reads.kind, reads.node), (ReaderKind::Reads, pair.client.id()));
    assert_eq!((reads.offset, reads.records), (Some(Offset(1)), 1));
    assert_eq!(S::wait(|| pair.server.readers("watched")).unwrap().readers.len(), 2);
}
