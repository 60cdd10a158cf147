//! The limits that a program sets for its node.
#![allow(clippy::unwrap_used)]

use netchan_tokio::{ErrorKind, Limits, Node, Start};

const LEAST: Limits = Limits { connections: 1, unproven: 1, per_address: 1, memory: 1 << 20, jobs: 1 };

#[tokio::test]
#[cfg_attr(windows, ignore = "shares a data directory")]
async fn the_smallest_and_the_largest_limits_work_and_apply() {
    let max = usize::MAX;
    for limits in
        [LEAST, Limits { connections: max, unproven: max, per_address: max, memory: max, jobs: max }]
    {
        let dir = tempfile::tempdir().unwrap();
        let node =
            Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").limits(limits).start().await.unwrap();
        let second = Node::builder().data_dir(dir.path()).shared(true).start().await.unwrap();
        let (target, large) = (format!("{}/a", node.local_addr().unwrap()), vec![7; 3 << 20]);
        second.sender("a").open().await.unwrap().send(large.clone()).await.unwrap().durable().await.unwrap();

        let peer = Node::builder().start().await.unwrap();
        let mut receiver = peer.receiver(&target).from(Start::Earliest).open().await.unwrap();
        assert!(receiver.recv().await.unwrap().unwrap().payload == large);
        assert_eq!(peer.info(&target).await.is_err(), limits == LEAST, "a second connection");
    }
}

#[tokio::test]
async fn unusable_limits_are_refused_by_name() {
    for (name, limits) in [
        ("connections", Limits { connections: 0, ..LEAST }),
        ("unproven", Limits { unproven: 0, ..LEAST }),
        ("per_address", Limits { per_address: 0, ..LEAST }),
        ("memory", Limits { memory: LEAST.memory - 1, ..LEAST }),
        ("jobs", Limits { jobs: 0, ..LEAST }),
    ] {
        let error = Node::builder().limits(limits).start().await.unwrap_err();
        assert!(error.kind() == ErrorKind::Config && error.to_string().contains(name), "{error}");
    }
}
