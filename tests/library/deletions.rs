//! Nothing is removed while a pattern's reader needs it, and that reader is told of each deleted channel.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use netchan::{
    Before, ChannelPositions, Error, ErrorCause, ErrorKind, Node, Offset, PatternBuilder, PatternReceiver,
    Permissions, Received, Settings, Start, Tokio,
};
use tokio::time::{sleep, timeout};

const HOUR: Duration = Duration::from_secs(3600);

async fn start() -> Node {
    Node::builder().in_memory().start().await.unwrap()
}

async fn send(node: &Node, channel: &str, count: usize) {
    node.sender(channel).open().await.unwrap().append(vec!["x"; count]).await.unwrap();
}

fn chats(node: &Node) -> PatternBuilder<Tokio> {
    node.receiver_of("chat/*").from(Start::Earliest).report_deletions()
}

fn describe(received: Result<Received, Error>) -> String {
    let error = match received {
        Ok(Received { channel, record }) => return format!("{channel} {}", record.offset),
        Err(error) => error,
    };
    match (error.kind(), error.channel().filter(|_| error.log().is_some())) {
        (ErrorKind::Gap { from, to, .. }, Some(channel)) => format!("{channel} {from}..{to}"),
        (ErrorKind::Deleted, Some(channel)) if error.why().is_none() => format!("{channel} deleted"),
        (kind, _) => format!("{kind:?}"),
    }
}

/// All that `recv` returns until nothing comes for a minute.
async fn drain(receiver: &mut PatternReceiver<Tokio>) -> Vec<String> {
    let mut all = Vec::new();
    while let Ok(received) = timeout(Duration::from_secs(60), receiver.recv()).await {
        all.push(describe(received.map(Option::unwrap)));
    }
    all
}

// NC-REM-015, NC-REM-016
#[tokio::test(start_paused = true)]
async fn a_busy_reader_is_told_of_every_deletion_before_the_next_channel_of_that_name() {
    // Up to 128 channels have streams of their own, and merging keeps all of them.
    for (count, merges) in [(10, false), (200, false), (10, true)] {
        let node = start().await;
        let names: Vec<_> = (0..count).map(|number| format!("chat/{number}")).collect();
        for name in &names {
            send(&node, name, 1).await;
        }
        node.seal("chat/0").await.unwrap();
        let builder = if merges { chats(&node).merge_by_time(Duration::ZERO) } else { chats(&node) };
        let (mut told, mut plain) =
            (builder.open().await.unwrap(), node.receiver_of("chat/*").open().await.unwrap());
        assert_eq!(drain(&mut told).await.len(), count);

        node.delete("chat/0").await.unwrap();
        assert_eq!(drain(&mut told).await, ["chat/0 deleted"], "a sealed channel has no stream");
        for name in &names[1..] {
            send(&node, name, 2).await;
            node.delete(name).await.unwrap();
            send(&node, name, 2).await;
            node.delete(name).await.unwrap();
            send(&node, name, 1).await;
        }
        let all = drain(&mut told).await;
        for name in &names[1..] {
            let own = all
                .iter()
                .filter_map(|line| line.strip_prefix(&format!("{name} ")))
                .collect::<Vec<_>>()
                .join(" ");
            let is_whole = |(first, second)| own == format!("{first} deleted {second} deleted 0");
            assert!([("1..3", "0..2"), ("1 2", "0..2")].into_iter().any(is_whole), "{name}: {own}");
        }
        let all = drain(&mut plain).await;
        for name in &names[1..] {
            let prefix = format!("{name} ");
            let own = all.iter().filter_map(|line| line.strip_prefix(&prefix)).collect::<Vec<_>>().join(" ");
            assert!(["1..3 0..2 0", "1 2 0..2 0"].contains(&own.as_str()), "{name}: {own}");
        }
        assert!(all.iter().all(|line| line.starts_with("chat/") && !line.starts_with("chat/0 ")));
    }
}

// NC-REM-016, NC-REM-017
#[tokio::test(start_paused = true)]
async fn a_reader_that_has_not_asked_gets_only_the_gaps_until_it_commits_or_saves() {
    for has_cursor in [true, false] {
        let node = start().await;
        let open = async |saved: &ChannelPositions| {
            let chats = node.receiver_of("chat/*").from(Start::Earliest);
            let chats = if has_cursor { chats.cursor("view") } else { chats.resume(saved.clone()) };
            chats.open().await.unwrap()
        };
        let save = async |mut receiver: PatternReceiver<Tokio>| {
            assert!(!has_cursor || receiver.commit_received().await.is_ok());
            receiver.positions()
        };
        for channel in ["chat/1", "chat/2", "chat/3"] {
            send(&node, channel, 2).await;
        }
        let mut receiver = open(&ChannelPositions::default()).await;
        assert_eq!(drain(&mut receiver).await.len(), 6);
        node.delete("chat/3").await.unwrap();
        assert_eq!(drain(&mut receiver).await, [""; 0]);
        let saved = save(receiver).await;

        for (channel, count) in [("chat/1", 3), ("chat/2", 0), ("chat/unseen", 3)] {
            send(&node, channel, count).await;
            node.delete(channel).await.unwrap();
        }
        assert_eq!(drain(&mut open(&saved).await).await, ["chat/1 2..5", "chat/unseen 0..3"]);
        let mut receiver = open(&saved).await;
        assert_eq!(receiver.recv().await.unwrap_err().why(), Some(ErrorCause::ChannelDeleted));
        let saved = save(receiver).await;
        let mut receiver = open(&saved).await;
        assert_eq!(drain(&mut receiver).await, ["chat/unseen 0..3"]);
        let saved = save(receiver).await;
        assert_eq!(drain(&mut open(&saved).await).await, [""; 0]);
    }
}

// NC-REM-009
#[tokio::test(start_paused = true)]
async fn readers_of_some_partitions_are_each_told_of_their_own_after_an_absence() {
    let node = start().await;
    let run = async |numbers: &[u16]| {
        let some = node.receiver_of("orders@*").partitions(numbers.to_vec()).cursor("view");
        let mut receiver = some.open().await.unwrap();
        let lines = drain(&mut receiver).await;
        receiver.commit_received().await.unwrap();
        lines
    };
    for numbers in [&[0, 2][..], &[1]] {
        assert_eq!(run(numbers).await, [""; 0]);
    }
    node.sender("orders").partitions(3).open().await.unwrap().close().await.unwrap();
    for partition in ["orders@1", "orders@2"] {
        send(&node, partition, 2).await;
    }
    node.delete("orders").await.unwrap();
    assert_eq!(run(&[0, 2]).await, ["orders@2 0..2"]);
    assert_eq!(run(&[1]).await, ["orders@1 0..2"]);
    assert_eq!(run(&[0, 2]).await, [""; 0]);
}

// NC-REM-017, NC-REM-018
#[tokio::test(start_paused = true)]
async fn a_reader_that_was_away_is_told_until_it_commits_or_saves() {
    for has_cursor in [true, false] {
        let node = start().await;
        send(&node, "chat/earlier", 1).await;
        node.delete("chat/earlier").await.unwrap();
        send(&node, "chat/1", 2).await;
        let open = async |saved: &String| match has_cursor {
            true => chats(&node).cursor("view").open().await.unwrap(),
            false => chats(&node).resume(serde_json::from_str(saved).unwrap()).open().await.unwrap(),
        };
        let save = async |receiver: &mut PatternReceiver<Tokio>| {
            assert!(!has_cursor || receiver.commit_received().await.is_ok());
            serde_json::to_string(&receiver.positions()).unwrap()
        };
        let mut receiver = open(&"{}".to_owned()).await;
        assert_eq!(drain(&mut receiver).await, ["chat/1 0", "chat/1 1"]);
        let saved = save(&mut receiver).await;
        drop(receiver);

        for channel in ["chat/1", "chat/unseen", "other"] {
            send(&node, channel, 3).await;
            node.delete(channel).await.unwrap();
        }
        send(&node, "chat/1", 1).await;
        let expected =
            ["chat/1 2..5", "chat/1 deleted", "chat/unseen 0..3", "chat/unseen deleted", "chat/1 0"];
        assert_eq!(drain(&mut open(&saved).await).await, expected);

        // A gap alone does not finish its report.
        let mut receiver = open(&saved).await;
        for expected in &expected[..3] {
            assert_eq!(describe(receiver.recv().await.map(Option::unwrap)), *expected);
        }
        let saved = save(&mut receiver).await;
        drop(receiver);
        let mut receiver = open(&saved).await;
        assert_eq!(drain(&mut receiver).await, expected[2..]);
        let saved = save(&mut receiver).await;
        assert_eq!(drain(&mut open(&saved).await).await, [""; 0]);
    }
}

// NC-REM-017
#[tokio::test(start_paused = true)]
async fn the_commit_after_a_batch_does_not_pass_the_report_that_follows_it() {
    let node = start().await;
    let open = async || chats(&node).cursor("view").open().await.unwrap();
    send(&node, "chat/1", 0).await;
    let mut receiver = open().await;
    send(&node, "chat/1", 2).await;
    sleep(Duration::from_secs(1)).await;
    node.delete("chat/1").await.unwrap();
    // This reads all frames, and returns no record.
    while timeout(Duration::from_secs(1), receiver.next_event()).await.is_ok() {}
    assert_eq!(receiver.recv_batch(10).await.unwrap().len(), 2);
    receiver.commit_received().await.unwrap();
    drop(receiver);
    assert_eq!(drain(&mut open().await).await.last().unwrap(), "chat/1 deleted");
}

#[tokio::test(start_paused = true)]
async fn the_position_after_a_batch_is_before_the_gap_that_follows_it() {
    let node = start().await;
    let sender = node.sender("chat/1").open().await.unwrap();
    sender.append([[0_u8; 60_000].to_vec()]).await.unwrap();
    let mut one = node.receiver("chat/1").from(Start::ZERO).open().await.unwrap();
    let mut all = node.receiver_of("chat/*").from(Start::ZERO).open().await.unwrap();
    // Neither receiver reads meanwhile, so the node has to stop within these records.
    for _ in 0..100 {
        sender.append([[0_u8; 60_000].to_vec()]).await.unwrap();
    }
    node.truncate("chat/1", Before::Offset(Offset(100))).await.unwrap();
    // Waiting for events takes in all frames that have arrived, so that a gap can follow a batch at once.
    let mut next = Offset::ZERO;
    while let Ok(records) = one.recv_batch(100).await {
        next = records.last().unwrap().offset.plus(1);
        assert_eq!(one.position().unwrap().offset, next);
        while timeout(Duration::from_secs(1), one.next_event()).await.is_ok() {}
    }
    assert!(next < Offset(100));
    while let Ok(records) = all.recv_batch(100).await {
        let last = records.last().unwrap();
        assert_eq!(all.positions().get(&last.channel).unwrap().offset, last.record.offset.plus(1));
        while timeout(Duration::from_secs(1), all.next_event()).await.is_ok() {}
    }
}

// NC-REM-018, NC-REM-019
#[tokio::test(start_paused = true)]
async fn positions_without_a_place_and_logs_without_an_entry_are_reported_too() {
    let (node, other) = (start().await, start().await);
    send(&node, "chat/1", 1).await;
    let mut plain = node.receiver_of("chat/*").from(Start::Earliest).open().await.unwrap();
    drain(&mut plain).await;
    let saved: ChannelPositions = plain.positions().iter().map(|(name, at)| (name.clone(), *at)).collect();
    for channel in ["chat/unseen", "chat/1"] {
        send(&node, channel, 1).await;
        node.delete(channel).await.unwrap();
    }
    let resumed = async |node| drain(&mut chats(node).resume(saved.clone()).open().await.unwrap()).await;
    assert_eq!(resumed(&node).await, ["chat/1 1..2", "chat/1 deleted"]);
    let mut unasked = other.receiver_of("chat/*").resume(saved.clone()).open().await.unwrap();
    assert_eq!(drain(&mut unasked).await, ["Deleted"], "it may have had unread records");
    assert_eq!(resumed(&other).await, ["Deleted"], "its end is unknown");
}

// NC-REM-019
// Filling the list takes minutes without optimisation: `cargo test --release --test library -- --ignored missed`.
#[cfg(not(debug_assertions))]
#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn a_reader_that_has_missed_too_many_deletions_is_told_so_once() {
    let node = start().await;
    let open = async || chats(&node).cursor("view").open().await.unwrap();
    send(&node, "chat/1", 1).await;
    let mut receiver = open().await;
    drain(&mut receiver).await;
    receiver.commit_received().await.unwrap();
    drop(receiver);
    node.delete("chat/1").await.unwrap();
    send(&node, "chat/1", 1).await;
    // A paused clock would jump to the next timer at each wait for the disk.
    tokio::time::resume();
    for _ in 0..16_384 {
        node.create("other", Settings::default()).await.unwrap();
        node.delete("other").await.unwrap();
    }
    tokio::time::pause();
    let mut receiver = open().await;
    assert_eq!(drain(&mut receiver).await, ["MissedDeletions", "Deleted", "chat/1 0"]);
    receiver.commit_received().await.unwrap();
    assert_eq!(drain(&mut open().await).await, [""; 0]);
}

// NC-REM-009
#[tokio::test(start_paused = true)]
async fn a_pattern_cursor_holds_new_channels_over_an_absence() {
    let node = start().await;
    let open = async || node.receiver_of("chat/*").cursor("view").open().await.unwrap();
    drop(open().await);
    let brief = Settings::default().max_records(Some(1)).hold_cursors(Some(1 << 30)).expire_idle(Some(HOUR));
    node.create("chat/1", brief).await.unwrap();
    send(&node, "chat/1", 10).await;
    sleep(3 * HOUR).await;

    let mut receiver = open().await;
    assert_eq!(drain(&mut receiver).await.len(), 10);
    receiver.commit_received().await.unwrap();
    drop(receiver);
    sleep(2 * HOUR).await;
    assert_eq!(node.channels("").await.unwrap(), []);
}

// NC-REM-004
#[tokio::test]
async fn a_token_for_a_part_of_the_pattern_holds_no_other_channel_and_sees_no_other_deletion() {
    let dir = tempfile::tempdir().unwrap();
    let may = Permissions::READ.and(Permissions::CURSORS);
    let builder = Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").token("admin");
    let node = builder.grant_on("reader", may, "chat/a*").start().await.unwrap();
    let client = Node::builder().token("reader").start().await.unwrap();
    let pattern = format!("{}/chat/*", node.local_addr().unwrap());
    let mut receiver = client.receiver_of(pattern).cursor("view").report_deletions().open().await.unwrap();
    node.create("chat/b", Settings::default()).await.unwrap();
    assert_eq!(node.delete_cursor("chat/b", "view").await.unwrap_err().kind(), ErrorKind::NoCursor);
    node.delete("chat/b").await.unwrap();
    node.create("chat/a", Settings::default()).await.unwrap();
    node.delete("chat/a").await.unwrap();
    assert_eq!(describe(receiver.recv().await.map(Option::unwrap)), "chat/a deleted");
    receiver.commit_received().await.unwrap();
}

// NC-REM-004
#[tokio::test]
async fn tokens_for_parts_of_a_pattern_each_keep_a_place_of_their_own() {
    let dir = tempfile::tempdir().unwrap();
    let may = Permissions::READ.and(Permissions::CURSORS);
    let builder = Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").token("admin");
    let node = builder.grant_on("a", may, "chat/a*").grant_on("b", may, "chat/b*").start().await.unwrap();
    let pattern = format!("{}/chat/*", node.local_addr().unwrap());
    let run = async |token: &str| {
        let client = Node::builder().token(token).start().await.unwrap();
        let mut receiver = client.receiver_of(&pattern).cursor("view").follow(false).open().await.unwrap();
        let mut lines = Vec::new();
        while let Some(received) = receiver.recv().await.transpose() {
            lines.push(describe(received));
        }
        receiver.commit_received().await.unwrap();
        lines
    };
    for token in ["a", "b"] {
        send(&node, &format!("chat/{token}"), 0).await;
        assert_eq!(run(token).await, [""; 0]);
    }
    for channel in ["chat/a1", "chat/b1"] {
        send(&node, channel, 2).await;
        node.delete(channel).await.unwrap();
    }
    assert_eq!(run("b").await, ["chat/b1 0..2"]);
    assert_eq!(run("a").await, ["chat/a1 0..2"]);
    assert_eq!(run("a").await, [""; 0]);
}

// NC-REM-020
#[tokio::test(start_paused = true)]
async fn each_push_without_a_cursor_fails_once_for_the_records_of_a_deleted_channel_and_holds_none() {
    let node = start().await;
    let push = async |to| node.push("logs/*", to).follow(false).run().await.map_err(|it| describe(Err(it)));
    send(&node, "logs/a", 5).await;
    send(&node, "logs/b", 5).await;
    assert_eq!((push("one/").await, push("two/").await), (Ok(10), Ok(10)));

    send(&node, "logs/a", 50).await;
    node.delete("logs/a").await.unwrap();
    for to in ["one/", "two/"] {
        assert_eq!(push(to).await, Err("logs/a 5..55".to_owned()));
        assert_eq!(push(to).await, Ok(0));
    }

    let brief = Settings::default().hold_cursors(Some(1 << 30)).expire_idle(Some(HOUR));
    node.create("logs/new", brief).await.unwrap();
    send(&node, "logs/new", 2).await;
    sleep(3 * HOUR).await;
    assert_eq!(push("one/").await, Err("Deleted".to_owned()));
    assert_eq!(push("one/").await, Ok(0));
}

#[tokio::test(start_paused = true)]
async fn a_push_reports_no_gap_for_a_channel_that_was_deleted_on_both_sides() {
    let node = start().await;
    let plain = async || node.push("logs/*", "plain/").follow(false).run().await;
    let with_cursor = async || node.push("logs/*", "held/").cursor("hub").follow(false).run().await;
    send(&node, "logs/a", 5).await;
    send(&node, "logs/b", 5).await;
    assert_eq!((plain().await.unwrap(), with_cursor().await.unwrap()), (10, 10));
    for channel in ["logs/a", "plain/logs/a", "held/logs/a"] {
        node.delete(channel).await.unwrap();
    }
    assert_eq!(with_cursor().await.unwrap(), 0);
    let doubt = plain().await.unwrap_err();
    assert_eq!((doubt.kind(), doubt.why()), (ErrorKind::Deleted, Some(ErrorCause::UnknownEnd)));
    assert_eq!(plain().await.unwrap(), 0);
}

#[tokio::test]
async fn a_push_keeps_a_deletion_for_its_next_run_while_the_hub_is_down() {
    let (dir, device) = (tempfile::tempdir().unwrap(), start().await);
    let hub_at =
        async |address: &str| Node::builder().data_dir(dir.path()).listen(address).start().await.unwrap();
    let hub = hub_at("127.0.0.1:0").await;
    let address = hub.local_addr().unwrap().to_string();
    let push = async |patience| {
        let told = Arc::new(Mutex::new(Vec::new()));
        let heard = Arc::clone(&told);
        let push = device.push("logs/*", format!("{address}/")).follow(false).give_up_after(patience);
        let _ = push.on_error(move |error| heard.lock().unwrap().push(describe(Err(error)))).run().await;
        std::mem::take(&mut *told.lock().unwrap())
    };
    send(&device, "logs/a", 5).await;
    assert_eq!(push(HOUR).await, [""; 0]);
    send(&device, "logs/a", 2).await;
    device.delete("logs/a").await.unwrap();
    hub.shutdown(HOUR).await.unwrap();
    assert_eq!(push(Duration::from_millis(100)).await, [""; 0]);
    let _hub = hub_at(&address).await;
    assert_eq!(push(HOUR).await, ["logs/a 5..7", "logs/a deleted"]);
}

// NC-REM-020
#[tokio::test]
async fn machines_that_pull_to_the_same_prefix_are_each_told_of_a_loss() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let source = Node::builder().data_dir(dirs[0].path()).listen("127.0.0.1:0").start().await.unwrap();
    let pattern = format!("{}/logs/*", source.local_addr().unwrap());
    let open = async |dir: &tempfile::TempDir| {
        Node::builder().data_dir(dir.path()).shared(true).start().await.unwrap()
    };
    let pull = async |dir| {
        let node = open(dir).await;
        let pulled = node.push(&pattern, "pulled/").follow(false).run().await;
        node.shutdown(HOUR).await.unwrap();
        pulled.map_err(|error| describe(Err(error)))
    };
    send(&source, "logs/a", 5).await;
    send(&source, "logs/b", 5).await;
    assert_eq!((pull(&dirs[1]).await, pull(&dirs[2]).await), (Ok(10), Ok(10)));
    send(&source, "logs/a", 2).await;
    source.delete("logs/a").await.unwrap();
    // The place belongs to the directory, whichever program holds that.
    let _holder = Node::builder().data_dir(dirs[2].path()).start().await.unwrap();
    for dir in &dirs[1..] {
        assert_eq!(pull(dir).await, Err("logs/a 5..7".to_owned()));
        assert_eq!(pull(dir).await, Ok(0));
    }
}

#[tokio::test]
async fn a_reader_of_all_nodes_is_told_after_an_absence() {
    let dir = tempfile::tempdir().unwrap();
    let builder =
        Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").token(dir.path().display().to_string());
    let node = builder.join(None::<String>).start().await.unwrap();
    send(&node, "chat/stays", 1).await;
    for has_cursor in [true, false] {
        let mut saved = ChannelPositions::default();
        let mut run = async || {
            let all = chats(&node).all().follow(false);
            let all = if has_cursor { all.cursor("view") } else { all.resume(saved.clone()) };
            let (mut receiver, mut lines) = (all.open().await.unwrap(), Vec::new());
            while let Some(received) = receiver.recv().await.transpose() {
                lines.push(describe(received));
            }
            assert!(!has_cursor || receiver.commit_received().await.is_ok());
            saved = receiver.positions();
            lines
        };
        assert_eq!(run().await, ["chat/stays 0"]);
        send(&node, "chat/1", 2).await;
        node.delete("chat/1").await.unwrap();
        assert_eq!(run().await, ["chat/1 0..2", "chat/1 deleted"]);
        assert_eq!(run().await, [""; 0]);
    }
}

// NC-REM-009
#[tokio::test(start_paused = true)]
async fn a_push_holds_new_channels_between_its_runs_and_reports_only_unpushed_records_as_lost() {
    let node = start().await;
    let push = async || {
        let told = Arc::new(Mutex::new(Vec::new()));
        let heard = Arc::clone(&told);
        let push = node.push("logs/*", "hub/").cursor("hub").follow(false);
        let pushed = push.on_error(move |error| heard.lock().unwrap().push(describe(Err(error)))).run().await;
        (pushed.unwrap(), std::mem::take(&mut *told.lock().unwrap()))
    };
    send(&node, "logs/pushed", 2).await;
    send(&node, "logs/grown", 2).await;
    assert_eq!(push().await, (4, Vec::new()));

    let brief = Settings::default().max_records(Some(1)).hold_cursors(Some(1 << 30)).expire_idle(Some(HOUR));
    node.create("logs/new", brief).await.unwrap();
    for channel in ["logs/new", "logs/grown", "logs/unseen"] {
        send(&node, channel, 10).await;
    }
    for channel in ["logs/pushed", "logs/grown", "logs/unseen"] {
        node.delete(channel).await.unwrap();
    }
    sleep(3 * HOUR).await;
    let (pushed, told) = push().await;
    let expected =
        "logs/pushed deleted, logs/grown 2..12, logs/grown deleted, logs/unseen 0..10, logs/unseen deleted";
    assert_eq!((pushed, told.join(", ").as_str()), (10, expected));
    assert_eq!(push().await, (0, Vec::new()));
}

#[tokio::test]
async fn a_push_to_the_root_of_a_hub_reports_the_records_of_a_channel_that_came_and_went() {
    let (dir, device) = (tempfile::tempdir().unwrap(), start().await);
    let hub = Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").start().await.unwrap();
    let (root, told) = (format!("{}/", hub.local_addr().unwrap()), Arc::new(Mutex::new(Vec::new())));
    send(&device, "logs/stays", 1).await;
    for _ in 0..2 {
        let heard = Arc::clone(&told);
        let push = device.push("logs/*", &root).cursor("hub").follow(false);
        push.on_error(move |error| heard.lock().unwrap().push(describe(Err(error)))).run().await.unwrap();
        send(&device, "logs/brief", 2).await;
        device.delete("logs/brief").await.unwrap();
    }
    assert_eq!(*told.lock().unwrap(), ["logs/brief 0..2", "logs/brief deleted"]);
}

#[tokio::test(start_paused = true)]
async fn merging_goes_on_when_a_channel_is_replaced_before_its_first_record_is_taken() {
    let node = start().await;
    send(&node, "chat/1", 1).await;
    let mut receiver = chats(&node).merge_by_time(Duration::ZERO).open().await.unwrap();
    while timeout(Duration::from_secs(1), receiver.next_event()).await.is_ok() {}
    node.delete("chat/1").await.unwrap();
    send(&node, "chat/2", 1).await;
    while timeout(Duration::from_secs(1), receiver.next_event()).await.is_ok() {}
    assert_eq!(drain(&mut receiver).await, ["chat/1 0", "chat/1 deleted", "chat/2 0"]);
}

// NC-CUR-045, NC-REM-016
#[tokio::test]
async fn a_restored_cursor_whose_channel_is_then_deleted_gets_its_gap() {
    let dir = tempfile::tempdir().unwrap();
    let start = async || Node::builder().data_dir(dir.path()).start().await.unwrap();
    let node = start().await;
    for channel in ["chat/1", "chat/2"] {
        send(&node, channel, 1).await;
    }
    let mut receiver = chats(&node).cursor("view").follow(false).open().await.unwrap();
    while receiver.recv().await.unwrap().is_some() {}
    receiver.commit_received().await.unwrap();
    drop(receiver);
    send(&node, "chat/1", 2).await;
    node.shutdown(HOUR).await.unwrap();
    std::fs::write(dir.path().join("restored"), "").unwrap();

    let node = start().await;
    // These are the positions of a receiver that has not been told its roll-back yet.
    let untold = chats(&node).cursor("view").open().await.unwrap().positions();
    node.delete("chat/1").await.unwrap();
    for builder in [chats(&node).resume(untold), chats(&node).cursor("view")] {
        let mut receiver = builder.follow(false).open().await.unwrap();
        let mut told = Vec::new();
        while let Some(received) = receiver.recv().await.transpose() {
            told.push(describe(received));
        }
        told.retain(|line| line.starts_with("chat/1"));
        assert_eq!(told, ["chat/1 1..3", "chat/1 deleted"]);
    }
}
