use std::cell::Cell;
use std::future::pending;
use std::io::Write;
use std::sync::mpsc;

use netchan::{ErrorKind, Start};
use netchan_formats::{LineFormat, RecordBuilder, RecordDefaults};
use tokio::time::Instant;

use super::*;
use crate::Error;
use crate::follow::{Event, InvalidLine, Options, run};

fn options(dir: &TempDir, target: &str, follows: bool) -> Options {
    let mut options = Options::new(target.parse().unwrap(), [dir.path().join("app.log")]);
    (options.files.state_dir, options.files.follows) = (Some(dir.path().join("journals")), follows);
    options
}

fn append(dir: &TempDir, text: &str) {
    let mut log = fs::File::options().append(true).create(true).open(dir.path().join("app.log")).unwrap();
    log.write_all(text.as_bytes()).unwrap();
}

async fn count(node: &Node) -> u64 {
    node.info("a").await.map_or(0, |info| info.next.0)
}

async fn received(node: &Node) -> String {
    let mut receiver = node.receiver("a").from(Start::Earliest).follow(false).open().await.unwrap();
    let mut text = String::new();
    while let Some(record) = receiver.recv().await.unwrap() {
        text = text + str::from_utf8(&record.payload).unwrap() + "\n";
    }
    text
}

#[tokio::test(flavor = "multi_thread")]
async fn runs_that_are_stopped_or_dropped_under_load_send_each_line_once() {
    let ((dir, node), written) = (start().await, Cell::new(0));
    let write = || append(&dir, &lines(written.replace(written.get() + 20)..written.get()));
    let writing = async {
        loop {
            write();
            sleep(Duration::from_millis(10)).await;
        }
    };
    let rounds = async {
        for round in 1..=4 {
            let mut due = written.get() + 100;
            let stop = async {
                until(async || count(&node).await >= due).await;
                due = written.get();
            };
            if round % 2 == 0 {
                tokio::select! {
                    ended = run(&node, options(&dir, "a", true), pending(), |_| {}) => panic!("{ended:?}"),
                    () = stop => {}
                }
            } else {
                run(&node, options(&dir, "a", true), stop, |_| {}).await.unwrap();
                assert!(count(&node).await >= due, "a stop sends what the files have");
                fs::rename(dir.path().join("app.log"), dir.path().join(format!("app.log-2026010{round}")))
                    .unwrap();
                write();
            }
        }
    };
    tokio::select! {
        () = writing => {}
        () = rounds => {}
    }
    let logs = sendable(run(&node, options(&dir, "a", false), pending(), |_| {})).await.unwrap();
    assert_eq!(logs.iter().map(|log| log.unsent).collect::<Vec<_>>(), [0]);
    assert!(received(&node).await == lines(0..written.get()));
}

#[tokio::test]
async fn a_restored_channel_gets_the_lines_that_it_lacks() {
    let (dir, node) = start().await;
    append(&dir, &lines(0..2));
    run(&node, options(&dir, "a", false), pending(), |_| {}).await.unwrap();
    let node = back_up(&dir, node).await;
    append(&dir, &lines(2..4));
    run(&node, options(&dir, "a", false), pending(), |_| {}).await.unwrap();
    let node = restore(&dir, node).await;
    run(&node, options(&dir, "a", false), pending(), |_| {}).await.unwrap();
    assert_eq!(received(&node).await, lines(0..4));
}

#[tokio::test]
async fn an_invalid_line_ends_a_run_until_it_is_corrected_or_skipped() {
    let (dir, node) = start().await;
    let mut options = options(&dir, "a", false);
    options.records =
        Some(RecordBuilder::new(LineFormat::KeyField(vec!["id".into()]), true, RecordDefaults::default()));
    for valid in [1, 2] {
        fs::write(dir.path().join("app.log"), lines(0..valid) + "no JSON\n" + &lines(2..3)).unwrap();
        let ended = run(&node, options.clone(), pending(), |_| {}).await;
        assert!(
            matches!(ended, Err(Error::InvalidLine(InvalidLine { line, .. })) if line == valid + 1),
            "{ended:?}"
        );
        assert_eq!(received(&node).await, lines(0..valid));
    }
    append(&dir, &("long".repeat(100) + "\n" + &lines(3..4)));
    (options.files.skips_invalid, options.files.limit) = (true, 100);
    let (skipped, seen) = mpsc::channel();
    let on_event = move |event: Event<'_>| {
        if let Event::Skipped(invalid) = event {
            skipped.send(invalid.line).unwrap();
        }
    };
    run(&node, options, pending(), on_event).await.unwrap();
    assert_eq!((seen.try_iter().collect(), received(&node).await), (vec![3, 5], lines(0..4)));
}

#[tokio::test]
async fn a_file_that_cannot_be_sent_is_an_error() {
    let (dir, node) = start().await;
    let once = async || run(&node, options(&dir, "a", false), pending(), |_| {}).await;
    assert!(matches!(once().await, Err(Error::File(_))));
    append(&dir, &lines(0..3));
    once().await.unwrap();
    let mut other = options(&dir, "a", false);
    other.files.inputs = vec!["/dev/null".into()];
    assert!(matches!(run(&node, other, pending(), |_| {}).await, Err(Error::File(_))));
}

#[tokio::test]
async fn a_run_with_a_quiet_log_notices_that_its_channel_is_deleted() {
    let (dir, node) = start().await;
    append(&dir, &lines(0..1));
    let delete = async {
        until(async || count(&node).await == 1).await;
        node.delete("a").await.unwrap();
        sleep(PATIENCE).await;
    };
    let ended = run(&node, options(&dir, "a", true), delete, |_| {}).await;
    assert!(matches!(&ended, Err(Error::Channel(error)) if error.kind() == ErrorKind::Deleted), "{ended:?}");
}

#[tokio::test]
async fn a_run_needs_only_the_right_to_publish_and_stops_in_time_while_its_node_is_down() {
    let dir = tempfile::tempdir().unwrap();
    let server = Node::builder().data_dir(dir.path().join("data")).listen("127.0.0.1:0").token("all");
    let server = server.grant("sends", "publish".parse().unwrap()).start().await.unwrap();
    send(&server, "a", 0..0).await;
    let node = Node::builder().token("sends").start().await.unwrap();
    append(&dir, &lines(0..1));
    let ((lost, seen), mut stopped) = (mpsc::channel(), Instant::now());
    let stop = async {
        until(async || count(&server).await == 1).await;
        server.shutdown(Duration::ZERO).await.unwrap();
        append(&dir, &lines(1..2));
        until(async || seen.try_iter().any(|is_lost| is_lost)).await;
        stopped = Instant::now();
    };
    let on_event = move |event: Event<'_>| {
        lost.send(matches!(event, Event::Connection(netchan::Event::Lost { .. }))).unwrap()
    };
    let logs =
        run(&node, options(&dir, &format!("{}/a", server.local_addr().unwrap()), true), stop, on_event)
            .await
            .unwrap();
    assert!(logs[0].unsent >= lines(1..2).len() as u64 && stopped.elapsed() < PATIENCE / 2);
}
