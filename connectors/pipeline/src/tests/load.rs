use std::cell::Cell;

use netchan::{Before, ErrorKind, Offset};
use rusqlite::Connection;

use super::*;
use crate::sqlite::{Event, Loader, Options};

fn loader(dir: &TempDir, target: &str, follows: bool) -> Loader {
    let mut options = Options::new(target, dir.path().join("db"), "t", "id".parse().unwrap());
    (options.follows, options.creates_at_once) = (follows, true);
    options.trailing_cursor = Some("c".parse().unwrap());
    Loader::open(&options).unwrap()
}

fn database(dir: &TempDir) -> Connection {
    Connection::open(dir.path().join("db")).unwrap()
}

fn rows(dir: &TempDir) -> u64 {
    database(dir).query_row("SELECT count(*) FROM t", [], |row| row.get::<_, u32>(0)).map_or(0, u64::from)
}

#[tokio::test(flavor = "multi_thread")]
async fn loads_that_are_dropped_under_load_take_each_record_once() {
    let ((dir, node), taken) = (start().await, Cell::new(0));
    let count = |event: Event<'_>| {
        if let Event::Loaded { records, .. } = event {
            taken.set(taken.get() + records.len() as u64);
        }
    };
    let rounds = async {
        for _ in 0..3 {
            let mut loader = loader(&dir, "a", true);
            for _ in 0..2 {
                let before = taken.get();
                tokio::select! {
                    ended = loader.run(&node, count) => panic!("{ended:?}"),
                    () = until(async || taken.get() > before) => {}
                }
            }
        }
    };
    let sent = under_load(&node, rounds).await;
    loader(&dir, "a", false).run(&node, count).await.unwrap();
    assert_eq!((taken.get(), rows(&dir), cursor(&node).await), (sent, sent, Some(sent)));
}

#[tokio::test]
async fn a_load_goes_on_after_a_gap_and_a_roll_back() {
    let (dir, node) = start().await;
    send(&node, "a", 0..2).await;
    send(&node, "b", 2..4).await;
    node.truncate("a", Before::Offset(Offset(1))).await.unwrap();
    let node = back_up(&dir, node).await;
    send(&node, "b", 4..6).await;
    let mut losses = Vec::new();
    let mut note = |event: Event<'_>| {
        if let Event::Loss(error) = event {
            losses.push((
                error.channel().unwrap().to_string(),
                matches!(error.kind(), ErrorKind::Truncated { .. }),
            ));
        }
    };
    loader(&dir, "*", false).run(&node, &mut note).await.unwrap();
    let node = restore(&dir, node).await;
    send(&node, "b", 6..7).await;
    loader(&dir, "*", false).run(&node, &mut note).await.unwrap();
    assert_eq!(losses, [("a".to_owned(), false), ("b".to_owned(), true)]);
    assert_eq!(rows(&dir), 6);
}

#[tokio::test]
async fn a_load_waits_for_a_locked_database() {
    let (dir, node) = start().await;
    send(&node, "a", 0..3).await;
    let (mut loader, other, mut is_unlocked) = (loader(&dir, "a", false), database(&dir), false);
    other.execute_batch("BEGIN EXCLUSIVE").unwrap();
    let on_event = |event: Event<'_>| match event {
        Event::Locked(_) => other.execute_batch("COMMIT").unwrap(),
        event => is_unlocked |= matches!(event, Event::Unlocked),
    };
    loader.run(&node, on_event).await.unwrap();
    assert!(is_unlocked && rows(&dir) == 3);
}

#[tokio::test]
async fn a_load_that_follows_moves_its_cursor_fills_a_deleted_database_again_and_ends_at_a_seal() {
    let (dir, node) = start().await;
    send(&node, "a", 0..3).await;
    let (mut loader, has_caught_up, is_moved) = (loader(&dir, "a", true), Cell::new(false), Cell::new(false));
    let run = loader.run(&node, |event| match event {
        Event::CaughtUp => has_caught_up.set(true),
        Event::Moved(resumed) => is_moved.set(resumed.is_first),
        _ => {}
    });
    let others = async {
        until(async || has_caught_up.get() && cursor(&node).await == Some(3)).await;
        fs::remove_file(dir.path().join("db")).unwrap();
        until(async || is_moved.get()).await;
        node.seal("a").await.unwrap();
    };
    tokio::join!(run, others).0.unwrap();
    assert_eq!(rows(&dir), 3);
}

#[tokio::test]
async fn the_name_of_a_channel_stands_for_its_partitions() {
    for follows in [false, true] {
        let (dir, node) = start().await;
        let sender = node.sender("a").partitions(2).open().await.unwrap();
        send(&node, "a@0", 0..2).await;
        send(&node, "a@1", 2..4).await;
        sender.seal().await.unwrap();
        sendable(loader(&dir, "a", follows).run(&node, |_| {})).await.unwrap();
        assert_eq!(rows(&dir), 4);
    }
}
