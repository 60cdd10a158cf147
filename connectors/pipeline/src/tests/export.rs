use std::future::pending;
use std::sync::mpsc;

use netchan::{Before, ErrorKind, Offset, Start};

use super::*;
use crate::export::{self, Event, Options, Output};
use crate::{Next, Selection, Source};

fn written(dir: &TempDir) -> String {
    fs::read_to_string(dir.path().join("out")).unwrap_or_default()
}

fn options(dir: &TempDir, has_position: bool) -> Options {
    let mut options = Options::new(Output::File(dir.path().join("out")));
    options.position = has_position.then(|| dir.path().join("position"));
    options
}

async fn run(
    node: &Node,
    selection: &Selection,
    options: Options,
    stop: impl Future<Output = ()>,
) -> Vec<Event> {
    let (events, seen) = mpsc::channel();
    export::run(node, selection, options, stop, move |event| events.send(event).unwrap()).await.unwrap();
    seen.try_iter().collect()
}

fn with_cursor(target: &str) -> Selection {
    let mut selection = Selection::new(target).from(Start::Earliest);
    (selection.follows, selection.cursor) = (true, Some("c".parse().unwrap()));
    selection
}

#[tokio::test(flavor = "multi_thread")]
async fn exports_that_are_stopped_under_load_write_each_record_once() {
    for (target, has_position) in [("a", true), ("a", false), ("*", true), ("*", false)] {
        let ((dir, node), mut selection) = (start().await, with_cursor(target));
        let rounds = async {
            for _ in 0..5 {
                let before = written(&dir).len();
                let stop = until(async || written(&dir).len() > before);
                assert_eq!(run(&node, &selection, options(&dir, has_position), stop).await, []);
                assert_eq!(
                    cursor(&node).await,
                    Some(written(&dir).lines().count() as u64),
                    "{target} {has_position}"
                );
            }
        };
        let sent = under_load(&node, rounds).await;
        selection.follows = false;
        sendable(run(&node, &selection, options(&dir, has_position), pending())).await;
        assert!(written(&dir) == lines(0..sent), "{target} {has_position}");
    }
}

#[tokio::test]
async fn beside_a_position_file_a_dropped_export_repeats_nothing_that_its_cursor_lacks() {
    let ((dir, node), selection) = (start().await, with_cursor("a"));
    for end in [2, 4, 6] {
        send(&node, "a", end - 2..end).await;
        tokio::select! {
            events = run(&node, &selection, options(&dir, true), pending()) => panic!("{events:?}"),
            () = until(async || written(&dir).contains(&row(end - 1))) => assert_eq!(written(&dir), lines(0..end)),
        }
    }
}

#[tokio::test]
async fn an_export_commits_while_it_runs_and_follows_a_moved_cursor() {
    let (dir, node) = start().await;
    send(&node, "a", 0..3).await;
    let stop = async {
        until(async || cursor(&node).await == Some(3)).await;
        node.set_cursor("a", "c", Start::Offset(Offset(1)), false).await.unwrap();
        until(async || written(&dir) == lines([0, 1, 2, 1, 2])).await;
    };
    let events = run(&node, &with_cursor("a"), options(&dir, false), stop).await;
    assert!(matches!(events[..], [Event::CursorMoved(_)]), "{events:?}");
}

#[tokio::test]
async fn an_export_reports_a_gap_and_a_deleted_channel_once_and_goes_on() {
    let ((dir, node), selection) = (start().await, Selection::new("*").from(Start::ZERO));
    send(&node, "a", 0..4).await;
    node.truncate("a", Before::Offset(Offset(2))).await.unwrap();
    let events = run(&node, &selection, options(&dir, true), pending()).await;
    assert!(matches!(&events[..], [Event::Loss(gap)] if gap.kind().is_loss()), "{events:?}");
    node.delete("a").await.unwrap();
    send(&node, "a", 4..5).await;
    assert_eq!(
        run(&node, &selection, options(&dir, true), pending()).await,
        [Event::ChannelDeleted("a".parse().unwrap())]
    );
    assert_eq!(written(&dir), lines(2..5));
}

#[tokio::test]
async fn an_export_goes_on_after_one_channel_has_failed() {
    let (dir, node) = start().await;
    send(&node, "a", 0..1).await;
    send(&node, "b", 0..5).await;
    let selection = Selection::new("*").from(Start::Offset(Offset(3)));
    let events = run(&node, &selection, options(&dir, false), pending()).await;
    assert!(
        matches!(&events[..], [Event::Failed(error)] if error.channel().unwrap().as_str() == "a"),
        "{events:?}"
    );
    assert_eq!(written(&dir), lines(3..5));
}

#[tokio::test]
async fn an_export_that_never_reaches_its_node_says_so_and_saves_no_position() {
    let (dir, node) = start().await;
    let selection = Selection::new("*").connect_with(|| async {
        Err::<Box<dyn netchan::ByteStream>, _>(std::io::ErrorKind::ConnectionRefused.into())
    });
    let (events, seen) = mpsc::channel();
    let stop = until(async || matches!(seen.try_recv(), Ok(Event::Retrying(_))));
    export::run(&node, &selection, options(&dir, true), stop, move |event| events.send(event).unwrap())
        .await
        .unwrap();
    assert!(!dir.path().join("position").exists());
}

#[tokio::test]
async fn a_source_returns_losses_records_and_its_end_in_order() {
    let (_dir, node) = start().await;
    let all = async || {
        let (mut source, mut all) =
            (Source::open(&node, &Selection::new("a").from(Start::ZERO), None).await?, Vec::new());
        loop {
            match source.next(1).await? {
                Next::Records(batch) => all.push(Some(batch.first().offset.0)),
                Next::Loss(_) => all.push(None),
                Next::Failed(error) => return Err(error),
                Next::End => return Ok(all),
                _ => {}
            }
        }
    };
    assert_eq!(all().await.unwrap_err().kind(), ErrorKind::NoChannel);
    send(&node, "a", 0..4).await;
    node.truncate("a", Before::Offset(Offset(2))).await.unwrap();
    assert_eq!(all().await.unwrap(), [None, Some(2), Some(3)]);
}
