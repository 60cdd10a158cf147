//! Runs the three examples against each other, over connections that are cut.
#![allow(clippy::unwrap_used)] // a panic is a failed test
#![allow(clippy::disallowed_types, clippy::disallowed_methods)] // the IO that proto leaves to its caller
#![allow(dead_code, clippy::duplicate_mod)] // each example has its `main` and its `tcp`

#[path = "../examples/publisher.rs"]
mod publisher;
#[path = "../examples/receiver.rs"]
mod receiver;
#[path = "../examples/server/main.rs"]
mod server;

use std::io::{self, Cursor, Read};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;

use netchan_proto::client::Receiver;
use netchan_proto::{ChannelName, Start};

const ALL: u64 = u64::MAX;

fn listen(serve: impl FnOnce(TcpListener) + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || serve(listener));
    address
}

/// A proxy that cuts its first connections after so many bytes to and from the server. It reports each connection.
fn proxy(server: SocketAddr, cuts: [(u64, u64); 4]) -> (SocketAddr, mpsc::Receiver<()>) {
    let (report, connections) = mpsc::channel();
    let address = listen(move |listener| {
        for (up, down) in cuts.into_iter().chain(std::iter::repeat((ALL, ALL))) {
            let (client, server) = (listener.accept().unwrap().0, TcpStream::connect(server).unwrap());
            report.send(()).unwrap();
            forward(client.try_clone().unwrap(), server.try_clone().unwrap(), up);
            forward(server, client, down);
        }
    });
    (address, connections)
}

fn forward(from: TcpStream, mut to: TcpStream, limit: u64) {
    thread::spawn(move || {
        let _ = io::copy(&mut (&from).take(limit), &mut to);
        let _ = (to.shutdown(Shutdown::Both), from.shutdown(Shutdown::Both));
    });
}

#[test]
fn each_line_arrives_once_and_in_order_over_cut_connections() {
    let server = listen(|listener| server::serve(&listener).unwrap());
    let name = ChannelName::new("demo").unwrap();
    // More than a publisher keeps, and a last line that is larger than the credit window.
    let lines: String = (0..10_000).map(|number| format!("{number:1000}\n")).collect();
    let lines = lines + &"x".repeat(1_500_000) + "\n";

    // In the handshake, within a batch, and among the acknowledgements.
    let (address, connections) = proxy(server, [(20, ALL), (200_001, ALL), (ALL, 600), (1_500_003, ALL)]);
    publisher::publish(address, name.clone(), Cursor::new(lines.clone())).unwrap();
    assert!(connections.try_iter().count() > 4);

    let (address, connections) = proxy(server, [(ALL, 20), (ALL, 200_001), (ALL, 600), (ALL, 1_500_003)]);
    let mut received = Vec::new();
    receiver::receive(address, Receiver::new(name, Start::Earliest).follow(false), &mut received).unwrap();
    assert!(connections.try_iter().count() > 4);
    assert!(received == lines.as_bytes(), "{} bytes for {}", received.len(), lines.len());
}
