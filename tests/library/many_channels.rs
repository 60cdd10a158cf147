//! A channel for each user or chat: expiry, and a pattern over many of them.

use std::time::Duration;

use netchan::{ErrorKind, Node, Note, Partitions, Permissions, ProducerId, Settings, Start, Timestamp};
use tokio::time::sleep;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

async fn names(node: &Node) -> Vec<String> {
    node.channels("").await.unwrap().iter().map(|log| log.name.to_string()).collect()
}

fn expiring() -> Settings {
    Settings::default().expire_idle(Some(HOUR))
}

// NC-DSK-142
#[tokio::test(start_paused = true)]
async fn idle_channels_expire_under_a_pattern_of_many() {
    let node = Node::builder().in_memory().start().await.unwrap();
    for number in 0..140 {
        node.create(format!("chat/{number}"), Settings::default()).await.unwrap();
    }
    node.create("chat/brief", expiring()).await.unwrap();
    let sender = node.sender("chat/brief").create(false).open().await.unwrap();
    let mut all = node.receiver_of("chat/*").open().await.unwrap();
    let receiving =
        tokio::spawn(
            async move { (all.recv().await, tokio::time::timeout(2 * HOUR, all.recv()).await, all) },
        );
    assert_eq!(sender.receivers().unwrap(), 0);
    sender.wait_until_ready(1).await.unwrap();
    sender.send("hello").await.unwrap();
    sleep(HOUR * 99 / 100).await;
    assert_eq!(node.settings("chat/brief").await.unwrap().settings.expires_idle(), Some(HOUR));

    let (first, second, all) = receiving.await.unwrap();
    assert!(first.unwrap().unwrap().record.payload == "hello" && second.is_err());
    assert_eq!((node.channels("").await.unwrap().len(), all.positions().len()), (140, 140));
    assert_eq!(sender.send("late").await.unwrap_err().kind(), ErrorKind::Deleted);
}

// NC-DSK-154
#[tokio::test(start_paused = true)]
async fn a_connected_push_keeps_its_quiet_copy_and_senders_that_cannot_create_keep_nothing() {
    let node = Node::builder().in_memory().start().await.unwrap();
    let brief = Settings::default().expire_idle(Some(MINUTE));
    node.sender("log").open().await.unwrap().append(["x"]).await.unwrap();
    let open = |name, id| node.sender(name).settings(brief.clone()).producer(ProducerId(id));
    node.create("plain", brief.clone()).await.unwrap();
    let without_note = open("plain", [1; 16]).create(false).open().await.unwrap();
    without_note.append(["x"]).await.unwrap();
    let mut reserved = [1; 16];
    reserved[..6].copy_from_slice(&ProducerId::RESERVED_PREFIX);
    let of_http = open("http", reserved).open().await.unwrap();
    of_http.append(["x"]).note(Note::new("note").unwrap()).await.unwrap();

    // The first run stores the note, and the second only finds it.
    let mut logs = Vec::new();
    for _ in 0..2 {
        let push = node.push("log", "copy/").settings(brief.clone()).on_error(|error| panic!("{error}"));
        tokio::time::timeout(3 * MINUTE, push.run()).await.unwrap_err();
        assert_eq!(names(&node).await, ["copy/log", "log"]);
        logs.push(node.info("copy/log").await.unwrap().id);
    }
    assert_eq!(logs[0], logs[1]);
    sleep(2 * MINUTE).await;
    assert_eq!(names(&node).await, ["log"]);
}

// NC-DSK-156
#[tokio::test(start_paused = true)]
async fn a_quiet_sender_keeps_its_channel_until_it_is_dropped() {
    let node = Node::builder().in_memory().start().await.unwrap();
    let local = node.sender("local").expire_idle(HOUR);
    let published = node.sender("published").expire_idle(HOUR).producer(ProducerId([1; 16]));
    let senders = [local.open().await.unwrap(), published.open().await.unwrap()];
    for word in ["closed", "open"] {
        for sender in &senders {
            sender.send(word).await.unwrap().durable().await.unwrap();
        }
        sleep(3 * HOUR + MINUTE).await;
    }
    assert_eq!(names(&node).await, ["local", "published"]);
    drop(senders);
    sleep(HOUR + MINUTE).await;
    assert_eq!(names(&node).await, [""; 0]);
}

// NC-ADM-047
#[tokio::test]
async fn an_expiry_needs_the_right_to_delete_and_a_sensible_value() {
    let dir = tempfile::tempdir().unwrap();
    let builder = Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").token("admin");
    let may = Permissions::CREATE.and(Permissions::CHANGE).and(Permissions::PUBLISH);
    let node = builder.grant("writer", may).start().await.unwrap();
    let target = |name| format!("{}/{name}", node.local_addr().unwrap());
    node.create("plain", Settings::default()).await.unwrap();
    for (token, expected) in [("writer", Err(ErrorKind::Permission)), ("admin", Ok(()))] {
        let client = Node::builder().token(token).start().await.unwrap();
        let send = async {
            client.sender(target("sent")).settings(expiring()).open().await?.send("x").await?.durable().await
        };
        let (created, changed) = (
            client.create(target("created"), expiring()).await,
            client.change(target("plain"), expiring()).await,
        );
        for outcome in [send.await.map(drop), created.map(drop), changed.map(drop)] {
            assert_eq!(outcome.map_err(|error| error.kind()), expected);
        }
    }
    for name in ["sent", "created", "plain"] {
        assert_eq!(node.create(name, expiring()).await.unwrap().settings.expires_idle(), Some(HOUR));
        assert_eq!(
            node.create(name, expiring().expire_idle(None)).await.unwrap_err().kind(),
            ErrorKind::Exists
        );
    }
    for settings in [
        expiring().partitions(Partitions::new(2).ok()),
        expiring().expire_idle(Some(Duration::ZERO)),
        expiring().expire_at(Some(Timestamp(1))),
    ] {
        assert_eq!(node.create("refused", settings).await.unwrap_err().kind(), ErrorKind::Denied);
    }
    assert_eq!(node.channels("").await.unwrap().len(), 3);
}

// NC-PAT-039, NC-PAT-040
#[tokio::test]
#[ignore = "slow"]
async fn more_channels_are_received_and_committed_than_can_have_streams() {
    const CHANNELS: usize = 17_000;
    let dir = tempfile::tempdir().unwrap();
    let node = Node::builder().data_dir(dir.path()).start().await.unwrap();
    let fill = |first| {
        let node = node.clone();
        async move {
            for number in (first..CHANNELS).step_by(32) {
                let sender = node.sender(format!("chat/{number}")).open().await.unwrap();
                sender.send("x").await.unwrap().durable().await.unwrap();
            }
        }
    };
    (0..32).map(fill).collect::<tokio::task::JoinSet<_>>().join_all().await;
    let builder = || node.receiver_of("chat/*").from(Start::Earliest).cursor("view");
    let (mut all, mut seen) = (builder().open().await.unwrap(), std::collections::HashSet::new());
    for _ in 0..CHANNELS {
        assert!(seen.insert(all.recv().await.unwrap().unwrap().channel));
    }
    assert_eq!(all.try_recv().unwrap_err().kind(), ErrorKind::TimedOut);
    all.commit_received().await.unwrap();
    assert!(builder().follow(false).open().await.unwrap().recv().await.unwrap().is_none());
    let counters = node.own_status().await.unwrap().counters;
    assert_eq!((counters.readers(), counters.peers_at_fault()), (Some(0), Some(0)));
}
