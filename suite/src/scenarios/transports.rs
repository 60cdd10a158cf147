//! Other transports than an outgoing TCP connection: the socket in a data directory, streams of the program,
//! and connections from the node to the receiver.

use std::net::TcpListener;
use std::sync::Mutex;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use netchan_node::Node;
use netchan_node::api::prelude::{ErrorKind, Offset, Permissions, Side, Start};

use crate::os::{LocalStream, socket_pair};
use crate::pair::{
    Pair, has_failed, is_at_end, open, open_sender, payload, receives, send, start, try_start,
};
use crate::runtime::TestRuntime;

/// Several programs use one data directory through a Unix socket.
pub fn a_second_program_works_through_the_socket_of_the_data_directory<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let second = try_start::<S>(Node::builder().data_dir(pair.dir.path()));
    assert_eq!(second.unwrap_err().kind(), ErrorKind::Locked);
    let guest = start::<R>(Node::builder().data_dir(pair.dir.path()).shared(true));
    assert!(pair.server.is_holder() && !guest.is_holder());
    let mut at_holder = open(pair.server.receiver("both").from(Start::Earliest));
    let mut at_guest = open(guest.receiver("both").from(Start::Earliest));
    R::durable(&send::<R>(&open_sender(guest.sender("both")), "from the guest")).unwrap();
    S::durable(&send::<S>(&pair.sender("both"), "from the holder")).unwrap();
    let both = || ["from the guest", "from the holder"].into_iter().map(|text| text.as_bytes().to_vec());
    receives::<S>(&mut at_holder, 0, both());
    receives::<R>(&mut at_guest, 0, both());
    assert_eq!(R::wait(|| guest.info("both")).unwrap().next, Offset(2));
    R::wait(|| guest.seal("both")).unwrap();
    is_at_end::<R>(&mut at_guest);
    R::wait(|| guest.delete("both")).unwrap();
    assert!(S::wait(|| pair.server.channels("")).unwrap().is_empty());
}

/// No records are lost.
pub fn a_second_program_takes_over_the_data_directory<S: TestRuntime, R: TestRuntime>() {
    let dir = tempfile::tempdir().unwrap();
    let holder = start::<S>(Node::builder().data_dir(dir.path()).shared(true));
    let guest = start::<R>(Node::builder().data_dir(dir.path()).shared(true));
    let mut receiver = open(guest.receiver("baton").from(Start::Earliest));
    let log = open_sender(guest.sender("baton"));
    (0..200).for_each(|number| drop(send::<R>(&log, payload(number))));
    let stopping = thread::spawn(move || S::wait(|| holder.shutdown(Duration::from_secs(20))));
    (200..400).for_each(|number| drop(send::<R>(&log, payload(number))));
    receives::<R>(&mut receiver, 0, (0..400).map(payload));
    R::flush(&log).unwrap();
    stopping.join().unwrap().unwrap();
    // The holder may have taken all records so far.
    R::durable(&send::<R>(&log, payload(400))).unwrap();
    assert!(guest.is_holder());
}

/// The peer needs a token of the node that listens, and has its rights.
pub fn a_second_program_listens_and_passes_connections_on<S: TestRuntime, R: TestRuntime>() {
    let dir = tempfile::tempdir().unwrap();
    let holder = start::<S>(Node::builder().data_dir(dir.path()).shared(true).token("of the holder"));
    let listening = start::<R>(
        Node::builder()
            .data_dir(dir.path())
            .shared(true)
            .listen("127.0.0.1:0")
            .token("all")
            .grant("readers", Permissions::READ),
    );
    assert!(listening.local_addr().is_none());
    assert!(!R::wait(|| listening.hold()).unwrap());
    let address = listening.local_addr().unwrap();
    let target = format!("{address}/passed");

    let publisher = start::<S>(Node::builder().token("all"));
    let log = open_sender(publisher.sender(&target));
    (0..300).for_each(|number| drop(send::<S>(&log, payload(number))));
    S::flush(&log).unwrap();
    let reader = start::<R>(Node::builder().token("readers"));
    let mut receiver = open(reader.receiver(&target).from(Start::Earliest));
    receives::<R>(&mut receiver, 0, (0..300).map(payload));
    let refused = R::wait(|| reader.delete(&target)).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::Permission);
    let stranger = start::<R>(Node::builder().token("of the holder"));
    assert_eq!(R::wait(|| stranger.info(&target)).unwrap_err().kind(), ErrorKind::Auth);

    // The port stays open when the holder ends.
    S::wait(|| holder.shutdown(Duration::from_secs(20))).unwrap();
    while !R::wait(|| listening.hold()).unwrap() {}
    assert_eq!(listening.local_addr(), Some(address));
    send::<S>(&log, payload(300));
    receives::<R>(&mut receiver, 300, [payload(300)].into_iter());
}

/// Also if the node opens the stream.
pub fn a_receiver_works_over_a_stream_of_the_program<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let log = pair.sender("brought");
    (0..200).for_each(|number| drop(send::<S>(&log, payload(number))));
    S::seal(&log).unwrap();
    for side in [Side::Dialler, Side::Listener] {
        let (near, far) = socket_pair();
        let serving = pair.server.clone();
        let served =
            thread::spawn(move || S::wait(move || serving.serve_stream(S::brought(far), side.other())));
        let brought = R::brought(near);
        let mut receiver = open(pair.client.receiver("brought").from(Start::Earliest).over(brought, side));
        receives::<R>(&mut receiver, 0, (0..200).map(payload));
        is_at_end::<R>(&mut receiver);
        drop(receiver);
        served.join().unwrap().unwrap();
    }
    // The end of a stream is not the end of the channel.
    let (near, far) = socket_pair();
    let brought = R::brought(near);
    drop(far);
    let mut receiver = open(pair.client.receiver("brought").over(brought, Side::Dialler));
    has_failed::<R>(&mut receiver, ErrorKind::Unreachable);
}

/// The program's closure opens a stream for each attempt.
pub fn a_receiver_reconnects_with_the_programs_connector<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let (log, mut last) = (pair.sender("anew"), None);
    let (made, streams) = mpsc::channel::<LocalStream>();
    let made = Mutex::new(made);
    let connect = move || {
        let (near, far) = socket_pair();
        made.lock().unwrap().send(far).unwrap();
        R::attempt(near)
    };
    let serving = pair.server.clone();
    // Each stream ends when the next one is created.
    let (cut, cuts) = mpsc::channel::<LocalStream>();
    thread::spawn(move || {
        for far in streams {
            cut.send(far.try_clone().unwrap()).unwrap();
            let serving = serving.clone();
            thread::spawn(move || S::wait(move || serving.serve_stream(S::brought(far), Side::Listener)));
        }
    });
    let mut receiver = open(pair.client.receiver("anew").from(Start::Earliest).connect_with(connect));
    for round in 0..3 {
        send::<S>(&log, payload(round));
        receives::<R>(&mut receiver, round, [payload(round)].into_iter());
        if let Some(stream) = cuts.try_iter().last() {
            last = Some(stream);
        }
        last.take().unwrap().shutdown(std::net::Shutdown::Both).unwrap();
    }
}

/// The node opens the connection, but their roles are the same.
pub fn a_node_can_connect_to_its_receiver<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let log = pair.sender("behind-nat");
    (0..200).for_each(|number| drop(send::<S>(&log, payload(number))));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let calling = pair.server.clone();
    let calls = thread::spawn(move || S::wait(move || calling.dial(address)));
    let listener = R::listener(listener);
    let mut receiver = open(pair.client.receiver("behind-nat").from(Start::Earliest).accept_on(listener));
    receives::<R>(&mut receiver, 0, (0..200).map(payload));
    S::wait(|| pair.server.shutdown(Duration::ZERO)).unwrap();
    calls.join().unwrap().unwrap();
}
