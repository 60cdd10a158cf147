//! Two connected nodes, each on its own runtime, and helpers to send and receive.

use std::net::SocketAddr;
use std::path::Path;

use fastrand::Rng;
use netchan_node::api::prelude::{Error, ErrorKind, NewRecord, Offset, ShutdownReport, Start};
use netchan_node::{Node, NodeBuilder, ReceiverBuilder, SenderBuilder};
use tempfile::TempDir;

use crate::runtime::TestRuntime;

/// A node that has channels and listens, on the runtime `S`, and a node without channels, on the runtime `R`.
#[derive(Debug)]
pub struct Pair<S: TestRuntime, R: TestRuntime> {
    /// The node with the channels.
    pub server: Node<S>,
    /// The node without channels.
    pub client: Node<R>,
    /// The address of `server`.
    pub address: SocketAddr,
    /// The data directory of `server`. The last field, so that it is removed last.
    pub dir: TempDir,
}

impl<S: TestRuntime, R: TestRuntime> Pair<S, R> {
    /// Starts both nodes.
    pub fn start() -> Pair<S, R> {
        let dir = tempfile::tempdir().unwrap();
        let server = start(listening(dir.path()));
        let client = start(Node::builder());
        let address = server.local_addr().unwrap();
        Pair { server, client, address, dir }
    }

    /// The target with which `client` addresses a channel of `server`.
    pub fn target(&self, name: &str) -> String {
        format!("{}/{name}", self.address)
    }

    /// Opens a sender of `server`.
    pub fn sender(&self, name: &str) -> S::Sender {
        open_sender(self.server.sender(name))
    }

    /// Opens a receiver of `client` that starts at the first record.
    pub fn receiver(&self, name: &str) -> R::Receiver {
        open(self.client.receiver(self.target(name)).from(Start::Earliest))
    }
}

/// A node with its data in `dir` that listens on the loopback interface.
pub(crate) fn listening<S: TestRuntime>(dir: &Path) -> NodeBuilder<S> {
    listening_at(dir, "127.0.0.1:0")
}

/// The same at this address.
pub(crate) fn listening_at<S: TestRuntime>(dir: &Path, address: impl ToString) -> NodeBuilder<S> {
    // The tests for Windows run under Wine, which does not show the process of a connection.
    Node::builder().data_dir(dir).listen(address.to_string()).insecure(cfg!(windows))
}

pub(crate) fn start<A: TestRuntime>(builder: NodeBuilder<A>) -> Node<A> {
    try_start(builder).unwrap()
}

pub(crate) fn try_start<A: TestRuntime>(builder: NodeBuilder<A>) -> Result<Node<A>, Error> {
    A::wait(|| builder.start())
}

pub(crate) fn open<A: TestRuntime>(builder: ReceiverBuilder<A>) -> A::Receiver {
    A::wait(|| builder.open()).unwrap()
}

pub(crate) fn open_sender<A: TestRuntime>(builder: SenderBuilder<A>) -> A::Sender {
    A::wait(|| builder.open()).unwrap()
}

/// Sends a record without waiting for its acknowledgement.
pub(crate) fn send<A: TestRuntime>(sender: &A::Sender, payload: impl Into<Vec<u8>>) -> A::Sent {
    A::send(sender, NewRecord::new(payload.into())).unwrap()
}

/// Receives records with these payloads, starting at this offset.
#[track_caller]
pub(crate) fn receives<A: TestRuntime>(
    receiver: &mut A::Receiver,
    from: u64,
    payloads: impl Iterator<Item = Vec<u8>>,
) {
    for (offset, payload) in (from..).zip(payloads) {
        let record = A::recv(receiver).unwrap().expect("a record before the end");
        assert_eq!(record.offset, Offset(offset));
        assert!(record.payload == payload, "record {offset} is {:?}", record.payload);
    }
}

/// The receiver has ended with this error, and returns it at each call.
#[track_caller]
pub(crate) fn has_failed<A: TestRuntime>(receiver: &mut A::Receiver, kind: ErrorKind) {
    for _ in 0..3 {
        assert_eq!(A::recv(receiver).unwrap_err().kind(), kind);
    }
}

#[track_caller]
pub(crate) fn is_at_end<A: TestRuntime>(receiver: &mut A::Receiver) {
    assert!(A::recv(receiver).unwrap().is_none());
    assert!(A::recv(receiver).unwrap().is_none());
}

/// The report of a shutdown that may have left records.
///
/// # Panics
/// Panics unless the shutdown has failed for such records alone, or has left none.
#[track_caller]
#[must_use]
pub fn report_of(shutdown: Result<ShutdownReport, Error>) -> ShutdownReport {
    let report = shutdown.clone().or_else(|error| error.shutdown_report().ok_or(error)).unwrap();
    assert_eq!(shutdown.is_err(), report.records > 0, "{report:?}");
    report
}

/// A payload for each number. Their sizes vary widely.
pub fn payload(number: u64) -> Vec<u8> {
    let mut rng = Rng::with_seed(number);
    let len = match rng.u8(..100) {
        0 => rng.usize(..200_000),
        1..10 => rng.usize(..5_000),
        _ => rng.usize(..100),
    };
    let mut payload = number.to_le_bytes().to_vec();
    payload.resize(8 + len, number as u8);
    payload
}
