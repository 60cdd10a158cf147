//! Long messages between members, seeds that are added later, and members without a data directory, on each runtime.

use std::time::Duration;

use netchan_node::api::Members;
use netchan_node::api::prelude::{Error, ErrorKind, NodeId};
use netchan_node::{Node, NodeBuilder};
use netchan_smol::Smol;
use netchan_std::Std;
use netchan_suite::TestRuntime;
use netchan_tokio::Tokio;
use tempfile::{TempDir, tempdir};

const MIB: usize = 1 << 20;

/// A member without seeds. Unless it listens, it takes datagrams from all networks, so each test has a network of its own.
fn builder<Rt: TestRuntime>() -> NodeBuilder<Rt> {
    NodeBuilder::default().token("secret").join([""; 0])
}

fn start<Rt: TestRuntime>(builder: NodeBuilder<Rt>) -> Node<Rt> {
    Rt::wait(move || builder.start()).unwrap()
}

fn listening<Rt: TestRuntime>(dir: &TempDir) -> Node<Rt> {
    let node = start(builder::<Rt>().data_dir(dir.path()).shared(cfg!(unix)).listen("127.0.0.1:0"));
    let held = node.clone();
    Rt::wait(move || held.hold()).unwrap();
    node
}

/// A member that does not listen, and has joined `seed` after its start.
fn joined<Rt: TestRuntime>(seed: &Node<Rt>) -> Members<Rt> {
    let members = start(builder::<Rt>()).members().unwrap();
    members.add_seed(seed.local_addr().unwrap().to_string()).unwrap();
    for members in [members.clone(), seed.members().unwrap()] {
        Rt::wait(move || members.next_event()).unwrap();
    }
    members
}

fn message(len: usize) -> Vec<u8> {
    (0..=250).cycle().take(len).collect()
}

fn send<Rt: TestRuntime>(from: &Members<Rt>, to: NodeId, len: usize) -> Result<(), Error> {
    let from = from.clone();
    Rt::wait(move || from.send(to, message(len)))
}

/// The length of the next message, whose bytes are checked.
fn recv<Rt: TestRuntime>(members: &Members<Rt>) -> usize {
    let members = members.clone();
    let bytes = Rt::wait(move || members.recv()).unwrap().bytes;
    assert!(bytes == message(bytes.len()));
    bytes.len()
}

/// NC-MEM-111
fn long_messages_fill_the_inbox_by_their_bytes<Rt: TestRuntime>() {
    let dir = tempdir().unwrap();
    let node = listening::<Rt>(&dir);
    let (sender, inbox) = (joined(&node), node.members().unwrap());
    let send = |len| send(&sender, node.id(), len).map_err(|error| error.kind());
    assert_eq!(send(MIB + 1), Err(ErrorKind::TooLarge));
    (0..16).for_each(|_| send(MIB).unwrap());
    assert_eq!([send(901), send(1)], [Err(ErrorKind::Busy); 2]);
    assert_eq!(recv(&inbox), MIB);
    send(MIB).unwrap();
    let stopping = node.clone();
    Rt::wait(move || stopping.shutdown(Duration::from_secs(5))).unwrap();
    assert_eq!(send(MIB), Err(ErrorKind::Unreachable));
}

/// NC-MEM-085
fn a_long_message_needs_a_member_that_listens_which_may_be_beside_the_holder<Rt: TestRuntime>() {
    let dir = tempdir().unwrap();
    let _holder = start(NodeBuilder::<Rt>::default().data_dir(dir.path()));
    let node = listening::<Rt>(&dir);
    let (other, members) = (joined(&node), node.members().unwrap());
    send(&other, node.id(), MIB).unwrap();
    assert_eq!(recv(&members), MIB);
    let error = send(&members, other.me().unwrap().node, 901).unwrap_err();
    assert!(
        error.kind() == ErrorKind::Unreachable && error.to_string().contains("needs a connection"),
        "{error}"
    );
    send(&members, other.me().unwrap().node, 900).unwrap();
    assert_eq!(recv(&other), 900);
}

/// NC-MEM-120
fn a_member_listens_without_a_data_directory<Rt: TestRuntime>() {
    let node = start(builder::<Rt>().listen("127.0.0.1:0"));
    let (other, address) = (joined(&node), node.local_addr().unwrap().to_string());
    send(&other, node.id(), MIB).unwrap();
    assert_eq!(recv(&node.members().unwrap()), MIB);
    let guest = start(builder::<Rt>());
    let (asking, asked) = (guest.clone(), address.clone());
    assert_eq!(Rt::wait(move || asking.list_members(asked)).unwrap().len(), 2);
    let error = Rt::wait(move || guest.channels(address)).unwrap_err();
    assert!(!error.is_retryable() && error.to_string().contains("no channels"), "{error}");
}

/// NC-MEM-110
#[test]
fn short_and_long_messages_arrive_in_the_order_of_the_calls() {
    if !netchan_suite::is_in_own_network() {
        return;
    }
    let dir = tempdir().unwrap();
    let node = listening::<Tokio>(&dir);
    let (sender, inbox) = (joined(&node), node.members().unwrap());
    let lengths = [1, MIB, 2, 0, 901, 48 << 10, 900, (48 << 10) + 1, MIB - 1, 3];
    for sent in lengths.map(message).map(|message| sender.send(node.id(), message)) {
        Tokio::wait(move || sent).unwrap();
    }
    assert_eq!(lengths.map(|_| recv(&inbox)), lengths);
}

#[test]
fn a_long_broadcast_reaches_more_members_than_are_connected_to_at_a_time() {
    if !netchan_suite::is_in_own_network() {
        return;
    }
    let dirs = [(); 34].map(|()| tempdir().unwrap());
    let nodes = dirs.each_ref().map(listening::<Tokio>);
    let sender = nodes[0].members().unwrap();
    nodes.iter().for_each(|node| sender.add_seed(node.local_addr().unwrap().to_string()).unwrap());
    while sender.list().len() < 33 {
        let sender = sender.clone();
        Tokio::wait(move || sender.next_event());
    }
    let failed = Tokio::wait(move || sender.broadcast(message(2000)));
    assert!(failed.is_empty(), "{failed:?}");
    assert!(nodes[1..].iter().all(|node| recv(&node.members().unwrap()) == 2000));
}

#[test]
fn a_seed_is_an_address_and_one_of_at_most_64() {
    if !netchan_suite::is_in_own_network() {
        return;
    }
    let members = start(builder::<Std>()).members().unwrap();
    assert_eq!(members.add_seed("no port").unwrap_err().kind(), ErrorKind::Target);
    (1..=64).chain([1]).for_each(|port| members.add_seed(format!("127.0.0.1:{port}")).unwrap());
    assert_eq!(members.add_seed("127.0.0.1:65").unwrap_err().kind(), ErrorKind::Config);
}

macro_rules! on_each_runtime {
    ($($(#[$attribute:meta])* $name:ident),*) => {
        mod on_tokio { $(#[test] $(#[$attribute])* fn $name() { if netchan_suite::is_in_own_network() { super::$name::<super::Tokio>(); } })* }
        mod on_smol { $(#[test] $(#[$attribute])* fn $name() { if netchan_suite::is_in_own_network() { super::$name::<super::Smol>(); } })* }
        mod on_threads { $(#[test] $(#[$attribute])* fn $name() { if netchan_suite::is_in_own_network() { super::$name::<super::Std>(); } })* }
    };
}

on_each_runtime!(
    long_messages_fill_the_inbox_by_their_bytes,
    #[cfg_attr(windows, ignore = "shares a data directory")]
    a_long_message_needs_a_member_that_listens_which_may_be_beside_the_holder,
    a_member_listens_without_a_data_directory
);
