//! Schedules in which a node is started, used and shut down.

use std::any::Any;
use std::future::{Future, poll_fn};
use std::net::TcpListener;
use std::task::Poll;
use std::thread;
use std::time::Duration;

use netchan_node::Node;
use netchan_node::api::prelude::{ErrorKind, NewRecord, Offset, ShutdownReport, Side, Start};
use netchan_proto::wire::{MemberInfo, MemberState};
use netchan_proto::{NodeId, Timestamp};
use netchan_suite::payload;
use tempfile::tempdir;

use super::async_runtime::AsyncRuntime;
use super::channel::Fixture;
use super::dropping::{DropAfter, DropCounts};

const LONG: Duration = Duration::from_secs(60);

/// A push that follows dropped ones leaves each record of the channel `kept` at the hub once.
async fn push_and_retire<A: AsyncRuntime>(
    fixture: &Fixture<'_, A>,
    node: &Node<A>,
    name: &str,
    rng: &mut fastrand::Rng,
) {
    let (counts, prefix) = (fixture.counts, fixture.pair.target(&format!("hub-{name}/")));
    let push = || A::future(node.push("kept", &prefix).follow(false).run());
    for _ in 0..3 {
        counts.cut("PushBuilder::run", DropAfter::random(rng), push()).await.ready().transpose().unwrap();
    }
    push().await.unwrap();
    let there = A::future(node.info(format!("{prefix}kept"))).await.unwrap();
    assert_eq!(there.next, A::future(node.info("kept")).await.unwrap().next);

    let retiring = A::future(node.retire("kept", ["missing"], Duration::ZERO));
    let retired = counts.cut("Node::retire", DropAfter::random(rng), retiring).await;
    assert!(retired.ready().is_none_or(|retired| retired.unwrap_err().kind() == ErrorKind::TimedOut));
    let listing = A::future(node.channel_entries("kept"));
    let entries = counts.cut("Node::channel_entries", DropAfter::random(rng), listing).await;
    assert!(entries.ready().is_none_or(|entries| entries.unwrap().iter().all(Result::is_ok)));
    let down = MemberInfo {
        node: NodeId([7; 16]),
        state: MemberState::Failed,
        is_carried: false,
        since: Timestamp(0),
        name: String::new(),
        addresses: Vec::new(),
    };
    // Another node answers at its address, so that list is waited for and adds nothing.
    let moved =
        MemberInfo { state: MemberState::Alive, addresses: vec![node.local_addr().unwrap()], ..down.clone() };
    let completing = A::future(node.complete_members(vec![moved]));
    let completed = counts.cut("Node::complete_members", DropAfter::random(rng), completing).await;
    assert!(completed.ready().is_none_or(|members| members.unwrap().len() == 1));
    let looking = A::future(node.still_missing(vec![down]));
    let missing = counts.cut("Node::still_missing", DropAfter::random(rng), looking).await;
    assert!(missing.ready().is_none_or(|missing| missing.unwrap().len() == 1));
    let asking =
        A::future(Node::<A>::builder().find_through([node.local_addr().unwrap().to_string()]).start())
            .await
            .unwrap();
    let gone = counts
        .cut("Node::retire_gone", DropAfter::random(rng), A::future(asking.retire_gone(node.id())))
        .await;
    assert!(gone.ready().is_none_or(|gone| gone.unwrap_err().kind() == ErrorKind::Unsupported));
}

/// Sent records are stored and delivered, even if futures of starting and shutting down are dropped.
pub(crate) async fn live<A: AsyncRuntime>(fixture: &Fixture<'_, A>, seed: u64) {
    let mut rng = fastrand::Rng::with_seed(seed);
    let (counts, dir) = (fixture.counts, tempdir().unwrap());
    let name = format!("life-{seed}");
    let mut has_dropped = false;
    let node = loop {
        let starting = Node::<A>::builder().data_dir(dir.path()).listen("127.0.0.1:0").start();
        match counts.cut("NodeBuilder::start", DropAfter::random(&mut rng), A::future(starting)).await.ready()
        {
            Some(Ok(node)) => break node,
            // An earlier node whose future was dropped may still be shutting down.
            Some(Err(error)) => {
                assert_eq!(error.kind(), ErrorKind::Locked, "{error}");
                thread::sleep(Duration::from_millis(1));
            }
            None => has_dropped = true,
        }
    };
    let holding = counts.cut("Node::hold", DropAfter::random(&mut rng), A::future(node.hold())).await;
    assert!(holding.ready().is_none_or(|holds| holds.unwrap()));
    let checking = A::future(node.check_directory());
    let checked = counts.cut("Node::check_directory", DropAfter::random(&mut rng), checking).await;
    assert!(checked.ready().is_none_or(|checked| checked.is_ok()));
    let bucket =
        counts.cut("Node::bucket_status", DropAfter::random(&mut rng), A::future(node.bucket_status("")));
    assert!(bucket.await.ready().is_none_or(|status| status.unwrap().is_none()));
    // It cannot become the owner while the other node has the directory, which only Unix can share.
    if cfg!(unix) {
        let bucket = netchan_store_bucket::open(&format!("file://{}/bucket", dir.path().display())).unwrap();
        let waiting =
            A::future(Node::<A>::builder().data_dir(dir.path()).shared(true).bucket(bucket).start())
                .await
                .unwrap();
        let owner = A::future(waiting.wait_until_owner());
        assert!(
            counts
                .cut("Node::wait_until_owner", DropAfter::random_bounded(&mut rng), owner)
                .await
                .ready()
                .is_none()
        );
        drop(waiting);
    }
    let (server, client) = (node.sender("kept"), node.sender(fixture.pair.target(&name)));
    let (server, client) = (A::future(server.open()).await.unwrap(), A::future(client.open()).await.unwrap());
    let count = rng.u64(1..50);
    for number in 0..count {
        server.send(NewRecord::new(payload(number))).await.unwrap();
        client.send(NewRecord::new(payload(number))).await.unwrap();
    }
    server.flush().await.unwrap();
    push_and_retire(fixture, &node, &name, &mut rng).await;
    let mut left = None;
    for _ in 0..rng.u8(..4) {
        let shutting =
            counts.cut("Node::shutdown", DropAfter::random(&mut rng), A::future(node.shutdown(LONG)));
        let shut = shutting.await;
        if shut.has_begun() {
            let late = A::future(node.sender("late").open()).await.map(drop);
            assert_eq!(late.unwrap_err().kind(), ErrorKind::Closed);
            let late = client.send(NewRecord::new("late")).await.map(drop);
            assert_eq!(late.unwrap_err().kind(), ErrorKind::Closed);
        }
        left = left.or(shut.ready());
    }
    // This also waits for what the dropped calls would have waited for.
    let again = A::future(node.shutdown(LONG)).await.unwrap();
    assert_eq!(left.unwrap_or(Ok(again)).unwrap(), ShutdownReport::default());
    assert_eq!(A::future(fixture.pair.server.info(&name)).await.unwrap().next, Offset(count));
    A::future(fixture.pair.server.delete(&name)).await.unwrap();
    drop((node, server, client));

    let node = loop {
        match A::future(Node::<A>::builder().data_dir(dir.path()).start()).await {
            // Locked by a dropped start that had not run yet.
            Err(error) if has_dropped && error.kind() == ErrorKind::Locked => {
                thread::sleep(Duration::from_millis(1));
            }
            node => break node.unwrap(),
        }
    };
    let reading = node.receiver("kept").from(Start::Earliest).follow(false);
    let mut receiver = A::future(reading.open()).await.unwrap();
    for number in 0..count {
        let record = receiver.recv().await.unwrap().unwrap();
        assert!(record.offset == Offset(number) && record.payload == payload(number));
    }
    assert!(receiver.recv().await.unwrap().is_none());
}

/// Drops pending futures and then the handles outside of a runtime. Nothing may panic or hang.
pub(crate) fn dropped_elsewhere<A: AsyncRuntime>() {
    let (counts, dir) = (DropCounts::default(), tempdir().unwrap());
    let fixture = Fixture::<A>::new(&counts);
    let mut begun: Vec<Box<dyn Any + Send>> = Vec::new();
    A::block_on(async {
        let (server, client, address) = (&fixture.pair.server, &fixture.pair.client, fixture.pair.address);
        let nobody = netchan_suite::free_address();
        let publisher = A::future(client.sender(format!("{nobody}/never")).open()).await.unwrap();
        let sent = publisher.send(NewRecord::new("undelivered")).await.unwrap();
        let never = client.receiver(format!("{address}/never")).open();
        let mut receiver = A::future(never).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (near, far) = netchan_suite::socket_pair();
        begun.push(once(A::future(Node::<A>::builder().data_dir(dir.path()).start())).await);
        begun.push(once(A::future(client.receiver(format!("{address}/other")).open())).await);
        begun.push(once(A::future(server.receiver("at-home").open())).await);
        begun.push(once(A::future(client.receiver("x").accept_on(A::listener(listener)).open())).await);
        begun.push(once(A::future(server.serve_stream(A::brought(far), Side::Listener))).await);
        begun.push(once(A::future(server.dial(address.to_string()))).await);
        begun.push(once(A::future(server.sender("new").open())).await);
        begun.push(once(A::future(client.info(format!("{address}/never")))).await);
        begun.push(once(A::future(server.own_status())).await);
        begun.push(once(sent.durable()).await);
        begun.push(once(A::future(client.shutdown(LONG))).await);
        assert!(receiver_waits::<A>(&mut receiver).await);
        begun.push(Box::new((near, receiver, publisher, sent)));
    });
    let Fixture { pair, .. } = fixture;
    thread::spawn(move || {
        drop(begun);
        drop((pair.client, pair.server));
    })
    .join()
    .unwrap();
}

/// Polls a future once and returns it.
async fn once<F: Future<Output: Send> + Unpin + Send + 'static>(mut future: F) -> Box<dyn Any + Send> {
    poll_fn(|cx| {
        let _ = std::pin::Pin::new(&mut future).poll(cx);
        Poll::Ready(())
    })
    .await;
    Box::new(future)
}

async fn receiver_waits<A: AsyncRuntime>(receiver: &mut A::Receiver) -> bool {
    poll_fn(|cx| Poll::Ready(receiver.poll_recv(cx).is_pending())).await
}
