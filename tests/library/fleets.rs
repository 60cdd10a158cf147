//! Pushes to a hub, and nodes that retire.

use std::time::Duration;

use netchan::{Before, ErrorCause, ErrorKind, Event, Node, Offset, Start};
use tokio::sync::mpsc::unbounded_channel;

const LONG: Duration = Duration::from_secs(120);

async fn start(dir: &tempfile::TempDir, name: &str, seed: Option<&Node>) -> Node {
    let builder = Node::builder().data_dir(dir.path().join(name)).listen("127.0.0.1:0");
    builder.token(dir.path().display().to_string()).join(seed.map(address)).start().await.unwrap()
}

fn address(node: &Node) -> String {
    node.local_addr().unwrap().to_string()
}

async fn send(node: &Node, channel: &str, payload: &'static str) {
    node.sender(channel).open().await.unwrap().send(payload).await.unwrap().durable().await.unwrap();
}

#[tokio::test]
async fn a_push_keeps_codecs_outlasts_failed_and_deleted_channels_and_ends_with_its_node() {
    let dir = tempfile::tempdir().unwrap();
    let (device, hub) = (start(&dir, "device", None).await, start(&dir, "hub", None).await);
    send(&hub, "one/text", "other").await;
    hub.seal("one/text").await.unwrap();
    send(&device, "text", "a").await;
    let (report, mut reported) = unbounded_channel();
    let push =
        device.push("*", format!("{}/one/", address(&hub))).on_error(move |error| drop(report.send(error)));
    let pushing = tokio::spawn(push.run());
    assert_eq!(reported.recv().await.unwrap().kind(), ErrorKind::Exists);
    assert_eq!(reported.recv().await.unwrap().kind(), ErrorKind::Sealed);

    device.sender("numbers").typed::<u32>().open().await.unwrap().send(&7).await.unwrap();
    let mut numbers = hub.receiver("one/numbers").from(Start::Earliest).typed::<u32>().open().await.unwrap();
    assert_eq!(numbers.recv().await.unwrap().unwrap().value, 7);

    hub.delete("one/text").await.unwrap();
    let mut texts = hub.receiver("one/text").from(Start::Earliest).open().await.unwrap();
    assert_eq!(texts.recv().await.unwrap().unwrap().payload, "a");
    device.delete("text").await.unwrap();
    send(&device, "text", "b").await;
    assert_eq!(reported.recv().await.unwrap().kind(), ErrorKind::Deleted);
    assert_eq!(texts.recv().await.unwrap().unwrap().payload, "b");

    device.shutdown(Duration::from_secs(1)).await.unwrap();
    assert_eq!(
        tokio::time::timeout(LONG, pushing).await.unwrap().unwrap().unwrap_err().kind(),
        ErrorKind::Closed
    );
}

/// Passes one connection on to `hub`, and cuts it before the first note of a copy. Returns its address.
fn link_that_drops_notes(hub: &Node) -> String {
    use std::io::{Read, Write, copy};
    use std::net::{Shutdown, TcpListener, TcpStream};

    let (link, hub) = (TcpListener::bind("127.0.0.1:0").unwrap(), address(hub));
    let address = link.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        let (near, far) = (link.accept().unwrap().0, TcpStream::connect(hub).unwrap());
        drop(link);
        std::thread::scope(|scope| {
            scope.spawn(|| copy(&mut &far, &mut &near));
            let mut buffer = [0; 4096];
            while let Ok(len @ 1..) = (&near).read(&mut buffer)
                && !buffer[..len].windows(5).any(|bytes| bytes == b"copy1")
            {
                (&far).write_all(&buffer[..len]).unwrap();
            }
            let _ = [&near, &far].map(|stream| stream.shutdown(Shutdown::Both));
        });
    });
    address
}

// NC-HST-037
#[tokio::test]
async fn the_cursor_of_a_push_passes_a_gap_only_once_the_hub_knows_of_it() {
    let dir = tempfile::tempdir().unwrap();
    let (device, hub) = (start(&dir, "device", None).await, start(&dir, "hub", None).await);
    let (report, mut reported) = unbounded_channel();
    let push = |to: String| {
        let report = report.clone();
        let push = device.push("log", format!("{to}/one/")).cursor("hub").follow(false);
        push.on_error(move |error| drop(report.send(error)))
    };
    let cursor = async || device.cursors("log").await.unwrap()[0].position.only().unwrap().offset;
    send(&device, "log", "pushed").await;
    push(address(&hub)).run().await.unwrap();
    send(&device, "log", "deleted").await;
    send(&device, "log", "late").await;
    device.truncate("log", Before::Offset(Offset(2))).await.unwrap();

    let cut = push(link_that_drops_notes(&hub)).give_up_after(Duration::from_millis(500));
    assert_eq!(cut.run().await.unwrap_err().kind(), ErrorKind::Unreachable);
    assert_eq!(cursor().await, Offset(1));
    assert_eq!(push(address(&hub)).run().await.unwrap(), 1);
    while let Ok(error) = reported.try_recv() {
        assert_ne!(error.why(), Some(ErrorCause::RecordsLost), "{error}");
    }

    // No record follows this gap.
    send(&device, "log", "deleted").await;
    device.truncate("log", Before::Offset(Offset(4))).await.unwrap();
    assert_eq!(push(address(&hub)).run().await.unwrap(), 0);
    assert_eq!(cursor().await, Offset(4));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_push_that_follows_reports_channels_beyond_1024_and_one_that_does_not_copies_all() {
    let node = Node::builder().in_memory().start().await.unwrap();
    for number in 0..1025 {
        send(&node, &format!("logs/{number}"), "a").await;
    }
    let (report, mut reported) = unbounded_channel();
    tokio::select! {
        ended = node.push("logs/*", "some/").on_error(move |error| drop(report.send(error))).run() => panic!("{ended:?}"),
        error = reported.recv() => assert_eq!(error.unwrap().kind(), ErrorKind::Full),
    }
    assert_eq!(node.push("logs/1*", "all/").follow(false).run().await.unwrap(), 136);
}

#[tokio::test]
async fn a_receiver_of_all_forgets_a_node_that_has_retired_and_reports_one_that_is_gone() {
    let dir = tempfile::tempdir().unwrap();
    let hub = start(&dir, "hub", None).await;
    let (retiring, vanishing) = (start(&dir, "a", Some(&hub)).await, start(&dir, "b", Some(&hub)).await);
    let all = hub.receiver_of("app").all().from(Start::Earliest).trailing_cursor("archive");
    let mut all = all.open().await.unwrap();
    for node in [&retiring, &vanishing] {
        send(node, "app", "a").await;
        all.recv().await.unwrap().unwrap();
    }
    let retire = |cursors: &[&str]| retiring.retire("app", cursors, Duration::ZERO);
    assert_eq!(retire(&[]).await.unwrap_err().kind(), ErrorKind::Config);
    assert_eq!(retire(&["archive"]).await.unwrap_err().kind(), ErrorKind::TimedOut);
    all.commit_received().await.unwrap();
    retire(&["archive"]).await.unwrap();
    assert_eq!(hub.retire_gone(vanishing.id()).await.unwrap_err().kind(), ErrorKind::Denied);

    for node in [&retiring, &vanishing] {
        node.shutdown(Duration::ZERO).await.unwrap();
    }
    while hub.retire_gone(vanishing.id()).await.is_err() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(all.recv().await.unwrap_err().kind(), ErrorKind::Retired);
    while !all.positions().is_empty() {
        tokio::time::timeout(Duration::from_millis(50), all.recv()).await.unwrap_err();
    }
    while !matches!(all.next_event().await, Some(Event::HolderRetired { holder, .. }) if holder.node() == retiring.id())
    {
    }
}

#[test]
fn a_sender_outlasts_the_runtime_of_another_one_to_the_same_node() {
    let (dir, runtime) = (tempfile::tempdir().unwrap(), || tokio::runtime::Runtime::new().unwrap());
    let (lasting, passing) = (runtime(), runtime());
    let hub = lasting.block_on(Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").start()).unwrap();
    let node = lasting.block_on(Node::builder().start()).unwrap();
    let open = || node.sender(format!("{}/log", hub.local_addr().unwrap())).open();
    let (_first, second) = (passing.block_on(open()).unwrap(), lasting.block_on(open()).unwrap());
    drop(passing);
    lasting.block_on(second.append(["still here"])).unwrap();
}

/// NC-FRM-029
#[tokio::test]
#[ignore = "slow"]
async fn a_tls_record_may_take_longer_than_the_peer_timeout() {
    use std::io::{Read, copy};
    use std::net::{TcpListener, TcpStream};

    let dir = tempfile::tempdir().unwrap();
    let hub = Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").start().await.unwrap();
    let (proxy, hub_address) = (TcpListener::bind("127.0.0.1:0").unwrap(), address(&hub));
    let target = format!("{}/log", proxy.local_addr().unwrap());
    // It passes on 1,000 bytes a second, and serves no second connection.
    std::thread::spawn(move || {
        let (near, far) = (proxy.accept().unwrap().0, TcpStream::connect(hub_address).unwrap());
        std::thread::scope(|scope| {
            scope.spawn(|| copy(&mut &far, &mut &near));
            while let Ok(1..) = copy(&mut (&near).take(100), &mut &far) {
                std::thread::sleep(Duration::from_millis(100));
            }
        });
    });
    let node = Node::builder()
        .tls(netchan::TlsMode::Always)
        .peer_timeout(Duration::from_secs(10))
        .start()
        .await
        .unwrap();
    let sender = node.sender(target).give_up_after(Duration::from_secs(20)).open().await.unwrap();
    sender.append([vec![7; 15_000]]).await.unwrap();
}

#[tokio::test]
async fn a_trailing_cursor_does_not_change_where_reading_begins() {
    let node = Node::builder().in_memory().start().await.unwrap();
    send(&node, "app", "old").await;
    let mut one = node.receiver("app").trailing_cursor("one").open().await.unwrap();
    let mut many = node.receiver_of("a*").trailing_cursor("many").open().await.unwrap();
    send(&node, "app", "new").await;
    assert_eq!(one.recv().await.unwrap().unwrap().payload, "new");
    assert_eq!(many.recv().await.unwrap().unwrap().record.payload, "new");
}
