//! A receiver of all holders, on each runtime.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::Path;
use std::time::Duration;

use netchan_node::api::prelude::{ErrorKind, NewRecord, PatternBuilder, PatternReceiver, Start};
use netchan_node::{Node, NodeBuilder};
use netchan_suite::{TestRuntime, wait_until};

/// A member in the directory `dir` below `root`. It passes connections on if another one holds that.
fn member<Rt: TestRuntime>(root: &Path, dir: &str, seed: Option<&Node<Rt>>) -> Node<Rt> {
    // An address for this test alone: at the port of a stopped member, the node of another test would refuse the token.
    let [a, b, ..] = BuildHasherDefault::<DefaultHasher>::new().hash_one(root).to_le_bytes();
    let address = if cfg!(target_os = "linux") { format!("127.{a}.{b}.2:0") } else { "127.0.0.1:0".into() };
    let builder =
        NodeBuilder::<Rt>::default().data_dir(root.join(dir)).shared(cfg!(unix)).listen(address).name(dir);
    let builder = builder
        .token(root.display().to_string())
        .join(seed.map(|seed| seed.local_addr().unwrap().to_string()));
    let node = Rt::wait(|| builder.start()).unwrap();
    Rt::wait(|| node.hold()).unwrap();
    seed.inspect(|seed| wait_for(seed, &node));
    node
}

fn wait_for<Rt: TestRuntime>(seed: &Node<Rt>, node: &Node<Rt>) {
    wait_until(|| seed.members().unwrap().list().iter().any(|member| member.node == node.id()));
}

fn send<Rt: TestRuntime>(node: &Node<Rt>, payload: &'static str) {
    let sender = Rt::wait(|| node.sender("app").open()).unwrap();
    Rt::send(&sender, NewRecord::new(payload)).unwrap();
    Rt::flush(&sender).unwrap();
}

fn stop<Rt: TestRuntime>(node: Node<Rt>) {
    Rt::wait(|| node.shutdown(Duration::from_millis(100))).unwrap();
}

fn open<Rt: TestRuntime>(builder: PatternBuilder<Rt>) -> PatternReceiver<Rt> {
    Rt::wait(|| builder.all().open()).unwrap()
}

/// `NODE:PAYLOAD` of the next record.
fn next<Rt: TestRuntime>(receiver: &mut PatternReceiver<Rt>) -> String {
    let record = Rt::recv_of(receiver).unwrap().unwrap().record;
    format!("{}:{}", record.holder().unwrap().name(), String::from_utf8_lossy(&record.payload))
}

/// NC-ALL-011
fn holders_come_go_and_return<Rt: TestRuntime>() {
    let dir = tempfile::tempdir().unwrap();
    let root = dir.path();
    let a = member::<Rt>(root, "a", None);
    send(&a, "old");
    let mut receiver = open(a.receiver_of("app").from(Start::Latest).cursor("k"));
    send(&a, "1");
    assert_eq!(next(&mut receiver), "a:1");
    let b = member(root, "b", Some(&a));
    send(&b, "1");
    assert_eq!(next(&mut receiver), "b:1");
    stop(b);
    assert_eq!(Rt::commit_received_of(&mut receiver).unwrap_err().kind(), ErrorKind::Unreachable);

    let mut once = open(a.receiver_of("app").resume(receiver.positions()).follow(false));
    assert!(Rt::recv_of(&mut once).unwrap_err().to_string().starts_with("b (node "));
    assert!(Rt::recv_of(&mut once).unwrap().is_none());
    assert_eq!(once.positions(), receiver.positions());

    let b = member(root, "b", Some(&a));
    send(&b, "2");
    assert_eq!(next(&mut receiver), "b:2");
    Rt::commit_received_of(&mut receiver).unwrap();

    // A member without a data directory accepts no connection, and is not missed.
    let builder = NodeBuilder::<Rt>::default()
        .token(root.display().to_string())
        .join([a.local_addr().unwrap().to_string()]);
    let guest = Rt::wait(|| builder.start()).unwrap();
    wait_for(&a, &guest);
    let mut rest = open(a.receiver_of("app").cursor("k").follow(false).merge_by_time(Duration::ZERO));
    assert!(Rt::recv_of(&mut rest).unwrap().is_none());
    rest.seek(Start::Earliest);
    assert_eq!([(); 4].map(|()| next(&mut rest)), ["a:old", "a:1", "b:1", "b:2"]);
}

/// NC-ALL-003
fn a_log_that_two_members_serve_is_read_once_through_either<Rt: TestRuntime>() {
    for has_cursor in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let seed = member::<Rt>(dir.path(), "seed", None);
        let builder = NodeBuilder::<Rt>::default().data_dir(dir.path().join("a"));
        let owner = Rt::wait(|| builder.start()).unwrap();
        send(&owner, "1");
        let mut members = vec![member(dir.path(), "a", Some(&seed)), member(dir.path(), "a", Some(&seed))];
        let builder = seed.receiver_of("app").from(Start::Earliest);
        let mut receiver = open(if has_cursor { builder.cursor("k") } else { builder });
        let first = Rt::recv_of(&mut receiver).unwrap().unwrap().record;
        let used = members.iter().position(|member| member.id() == first.holder().unwrap().node());
        stop(members.remove(used.unwrap()));
        send(&owner, "2");
        assert_eq!(next(&mut receiver), "a:2");

        // The other member takes the directory, and its id.
        stop(owner);
        send(&members[0], "3");
        assert_eq!(next(&mut receiver), "a:3");
        assert_eq!(receiver.positions().len(), 1);
        assert_eq!(Rt::commit_received_of(&mut receiver).is_ok(), has_cursor);
    }
}

macro_rules! on_each_runtime {
    ($($(#[$attribute:meta])* $name:ident),*) => {
        mod on_tokio { $(#[test] $(#[$attribute])* fn $name() { super::$name::<netchan_tokio::Tokio>(); })* }
        mod on_smol { $(#[test] $(#[$attribute])* fn $name() { super::$name::<netchan_smol::Smol>(); })* }
        mod on_threads { $(#[test] $(#[$attribute])* fn $name() { super::$name::<netchan_std::Std>(); })* }
    };
}

on_each_runtime!(
    holders_come_go_and_return,
    #[cfg_attr(windows, ignore = "shares a data directory")]
    a_log_that_two_members_serve_is_read_once_through_either
);
