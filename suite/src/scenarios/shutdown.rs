//! Shutting down, dropping and restarting nodes.

use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use netchan_node::Node;
use netchan_node::api::prelude::{ErrorKind, NewRecord, Start};

use crate::pair::{Pair, open, open_sender, payload, receives, report_of, send, start, try_start};
use crate::runtime::TestRuntime;

/// Longer than any step takes on a slow and busy machine.
const LONG: Duration = Duration::from_secs(60);

/// The data directory can be opened again and contains everything.
pub fn records_survive_a_restart<S: TestRuntime, R: TestRuntime>() {
    let dir = tempfile::tempdir().unwrap();
    let mut id = None;
    for run in 0..3 {
        // Once with each runtime.
        let kept = |node_id| assert_eq!(*id.get_or_insert(node_id), node_id);
        if run % 2 == 0 { once::<S>(dir.path(), run, kept) } else { once::<R>(dir.path(), run, kept) }
    }
    let node = start::<R>(Node::builder().data_dir(dir.path()));
    let mut receiver = open(node.receiver("kept").from(Start::Earliest));
    receives::<R>(&mut receiver, 0, (0..3).map(payload));
}

fn once<A: TestRuntime>(
    dir: &std::path::Path,
    run: u64,
    mut kept: impl FnMut(netchan_node::api::prelude::NodeId),
) {
    let node = start::<A>(Node::builder().data_dir(dir));
    kept(node.id());
    let log = open_sender(node.sender("kept"));
    send::<A>(&log, payload(run));
    assert_eq!(A::wait(|| node.shutdown(LONG)).unwrap(), Default::default());
    assert_eq!(A::send(&log, NewRecord::new("late")).map(|_| ()).unwrap_err().kind(), ErrorKind::Closed);
    let late = A::wait(|| node.sender("kept").open()).map(|_| ());
    assert_eq!(late.unwrap_err().kind(), ErrorKind::Closed);
}

/// Waiting receivers get everything. Records for others are reported as undelivered.
pub fn shutdown_delivers_records_and_reports_the_undelivered<S: TestRuntime, R: TestRuntime>() {
    let pair = Pair::<S, R>::start();
    let (log, mut receiver) = (pair.sender("farewell"), pair.receiver("farewell"));
    (0..500).for_each(|number| drop(send::<S>(&log, payload(number))));
    let reading = thread::spawn(move || receives::<R>(&mut receiver, 0, (0..500).map(payload)));
    assert_eq!(S::wait(|| pair.server.shutdown(LONG)).unwrap(), Default::default());
    reading.join().unwrap();
    // The port is closed.
    assert!(TcpStream::connect(pair.address).is_err());

    let unsent = open_sender(pair.client.sender(pair.target("nobody")));
    (0..7).for_each(|number| drop(send::<R>(&unsent, payload(number))));
    let left = report_of(R::wait(|| pair.client.shutdown(Duration::from_millis(1))));
    assert_eq!((left.connections, left.records), (1, 7));
}

/// Also while records are sent, and on a thread outside of the runtime.
pub fn handles_drop_at_any_time_without_waiting<S: TestRuntime, R: TestRuntime>() {
    let Pair { server, client, address, dir } = Pair::<S, R>::start();
    let log = open_sender(server.sender("dropped"));
    let sent = send::<S>(&log, payload(0));
    let publisher = open_sender(client.sender(format!("{address}/dropped")));
    send::<R>(&publisher, payload(1));
    let mut receiver = open(client.receiver(format!("{address}/dropped")).from(Start::Earliest));
    receives::<R>(&mut receiver, 0, [payload(0)].into_iter());
    let began = Instant::now();
    // As many handles as possible, in an inconvenient order.
    drop((server.clone(), sent, client.clone(), receiver, publisher, log.clone(), client));
    drop((server, log));
    assert!(began.elapsed() < LONG);
    // All records were stored. The node may still be writing the last ones.
    let server = loop {
        match try_start::<S>(Node::builder().data_dir(dir.path())) {
            Err(error) if error.kind() == ErrorKind::Locked => thread::yield_now(),
            node => break node.unwrap(),
        }
    };
    let mut receiver = open(server.receiver("dropped").from(Start::Earliest));
    receives::<S>(&mut receiver, 0, [payload(0)].into_iter());
}

/// It does not keep a listener or a connection.
pub fn a_closed_node_frees_its_port_and_directory<S: TestRuntime, R: TestRuntime>() {
    for round in 0..5 {
        let pair = Pair::<S, R>::start();
        let (log, mut receiver) = (pair.sender("gone"), pair.receiver("gone"));
        send::<S>(&log, payload(round));
        receives::<R>(&mut receiver, 0, [payload(round)].into_iter());
        let Pair { server, client, address, dir } = pair;
        match round % 2 {
            0 => drop(S::wait(|| server.shutdown(Duration::ZERO)).unwrap()),
            _ => drop((server, log)),
        }
        drop((receiver, client));
        // Dropping waits only for queued records, so the port is closed a little later.
        let began = Instant::now();
        while TcpStream::connect(address).is_ok() {
            assert!(began.elapsed() < LONG, "somebody listens still");
            thread::yield_now();
        }
        let again = loop {
            match try_start::<R>(Node::builder().data_dir(dir.path())) {
                Err(error) if error.kind() == ErrorKind::Locked => {
                    assert!(began.elapsed() < LONG, "somebody holds the directory still");
                    thread::yield_now();
                }
                node => break node.unwrap(),
            }
        };
        let mut receiver = open(again.receiver("gone").from(Start::Earliest));
        receives::<R>(&mut receiver, 0, [payload(round)].into_iter());
    }
}
