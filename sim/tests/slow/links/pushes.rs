//! A push on a slow link, and to a hub that is full or has lost records.

use netchan_node::ErrorCause;
use netchan_proto::copy::{Progress, producer_id};
use netchan_proto::wire::Before;
use netchan_proto::{ChannelName, Durability, Epoch, Offset, Position, Retention, Settings};
use netchan_sim::runtime::{Task, spawn};

use super::*;

async fn device(channels: u64, records: u64) -> Node<Sim> {
    let node = builder().data_dir(DATA_DIR).start().await.unwrap();
    for number in 0..channels {
        fill(&node, &format!("c{number}"), 0..records).await;
    }
    node
}

fn follow(node: &Node<Sim>) -> (Task, Reports) {
    let reports = Reports::default();
    let push = node.push("**", at_hub("h/")).cursor("hub").on_error(reports.listener());
    (spawn(async { panic!("the push has ended: {:?}", push.run().await) }), reports)
}

async fn once(node: &Node<Sim>) -> (u64, Vec<ErrorKind>) {
    let reports = Reports::default();
    let sent = node.push("**", at_hub("h/")).follow(false).on_error(reports.listener()).run().await;
    (sent.unwrap(), reports.take().iter().map(Error::kind).collect())
}

/// NC-PUB-042
#[test]
fn most_bytes_of_twenty_channels_are_stored_in_spite_of_cuts() {
    on_device(|_| async {
        DEVICE.set_bandwidth(Some(20_000));
        let _push = follow(&device(20, 2000).await);
        for _ in 0..4 {
            sleep(30 * SECOND).await;
            assert_eq!(DEVICE.connections(), 1);
            DEVICE.cut_line();
        }
        let (stored, sent) = (stored().await * 100, DEVICE.uploaded());
        assert!(stored > sent * 7 / 10 && sent > 1_500_000, "{stored} of {sent}");
    });
}

/// NC-PUB-044, NC-HST-005
#[test]
fn a_full_hub_costs_little_is_reported_once_and_gets_the_rest_later() {
    on_device(|_| async {
        let node = device(20, 1).await;
        let (_push, reports) = follow(&node);
        wait_for_stored(20, 20 * SECOND).await;
        sleep(40 * SECOND).await;
        HUB.disk().set_capacity(HUB.disk().used());
        for number in 0..20 {
            fill(&node, &format!("c{number}"), 1..3000).await;
        }
        sleep(300 * SECOND).await;
        assert!(!lock(&reports.0).is_empty() && reports.take().is_empty());
        let bytes = uploaded_in(600 * SECOND).await;
        assert!(bytes < 100_000 && lock(&reports.0).is_empty(), "{bytes} bytes, {:?}", reports.0);
        HUB.disk().set_capacity(u64::MAX);
        wait_for_stored(60_000, 120 * SECOND).await;
    });
}

/// NC-HST-003
#[test]
fn a_restored_and_an_empty_hub_get_open_and_sealed_channels_again() {
    on_device(|_| async {
        let node = device(3, 10).await;
        let (_push, reports) = follow(&node);
        wait_for_stored(30, 20 * SECOND).await;
        let backup = HUB.disk().fork(1);
        fill(&node, "c0", 10..20).await;
        fill(&node, "c1", 10..20).await.seal().await.unwrap();
        wait_for_stored(50, 20 * SECOND).await;
        // The last channel to end is not among those that the backup lacks.
        fill(&node, "c2", 0..0).await.seal().await.unwrap();
        for (disk, channels) in [(backup, 2), (SimDisk::new(2), 3)] {
            sleep(30 * SECOND).await;
            restore_hub(disk);
            wait_for_stored(50, 90 * SECOND).await;
            let causes: Vec<_> = reports.take().iter().map(Error::why).collect();
            assert_eq!(causes, vec![Some(ErrorCause::RecordsLost); channels]);
            assert!(numbers("h/c1").await.into_iter().eq(0..20));
        }
    });
}

/// NC-HST-003
#[test]
fn sealed_channels_that_pile_up_keep_the_checks_cheap() {
    on_device(|_| async {
        let node = device(0, 0).await;
        for day in 0..200 {
            fill(&node, &format!("day{day}"), 0..1).await.seal().await.unwrap();
        }
        let (_push, reports) = follow(&node);
        wait_for_stored(200, 120 * SECOND).await;
        let mut bytes = 0;
        for _ in 0..10 {
            DEVICE.cut_line();
            bytes += uploaded_in(20 * SECOND).await;
        }
        assert!(bytes < 200 * 150 && reports.take().is_empty(), "{bytes}");
        assert_eq!(DEVICE.connections(), 1);
    });
}

/// NC-HST-004
#[test]
fn a_copy_that_was_replaced_stops_a_push_with_a_cursor_and_warns_one_without() {
    on_device(|_| async {
        let node = device(1, 10).await;
        let with_cursor = || node.push("**", at_hub("h/")).cursor("hub").follow(false).run();
        assert_eq!(with_cursor().await, Ok(10));
        node.delete(at_hub("h/c0")).await.unwrap();
        fill(&node, &at_hub("h/c0"), 0..10).await;
        for _ in 0..2 {
            assert_eq!(with_cursor().await.unwrap_err().kind(), ErrorKind::Exists);
        }
        assert_eq!(stored().await, 10);
        assert_eq!(node.retire("**", ["hub"], SECOND).await.unwrap_err().kind(), ErrorKind::TimedOut);
        assert_eq!(once(&node).await, (10, vec![ErrorKind::Exists]));
        assert_eq!(once(&node).await, (0, vec![]));
    });
}

/// NC-HST-006
#[test]
fn a_gap_that_no_record_follows_is_reported_once() {
    on_device(|_| async {
        let node = device(0, 0).await;
        for end in [10, 20] {
            fill(&node, "c0", end - 10..end).await;
            node.truncate("c0", Before::Offset(Offset(end))).await.unwrap();
            assert!(matches!(once(&node).await.1[..], [ErrorKind::Gap { to, .. }] if to.0 == end));
            assert_eq!(once(&node).await, (0, vec![]));
        }
        fill(&node, "c0", 20..21).await;
        assert_eq!(once(&node).await, (1, vec![]));
    });
}

/// NC-HST-007
#[test]
fn the_records_of_separate_runs_share_their_notes() {
    on_device(|_| async {
        for round in [0, 300] {
            for number in round..round + 300 {
                let node = device(0, 0).await;
                fill(&node, "c0", number..number + 1).await;
                node.shutdown(SECOND).await.unwrap();
            }
            let (node, before) = (device(0, 0).await, DEVICE.uploaded());
            assert_eq!(once(&node).await, (300, vec![]));
            assert!(DEVICE.uploaded() - before < 300 * 150, "{}", DEVICE.uploaded() - before);
            node.shutdown(SECOND).await.unwrap();
        }
        assert!(numbers("h/c0").await.into_iter().eq(0..600));
    });
}

/// NC-HST-011
#[test]
fn retention_and_retire_wait_for_the_cursor_of_a_push() {
    on_device(|_| async {
        DEVICE.go_offline(600 * SECOND);
        let node = device(1, 100).await;
        let held =
            Retention { max_age: Some(60 * SECOND), hold_cursors: Some(1 << 30), ..Retention::default() };
        node.change("c0", Settings::default().retention(held)).await.unwrap();
        let (_push, reports) = follow(&node);
        sleep(590 * SECOND).await;
        assert_eq!(node.retire("**", ["hub"], SECOND).await.unwrap_err().kind(), ErrorKind::TimedOut);
        node.retire("**", ["hub"], 60 * SECOND).await.unwrap();
        sleep(5 * SECOND).await;
        assert_eq!((stored().await, node.info("c0").await.unwrap().records()), (100, 0));
        assert!(reports.take().is_empty());
    });
}

/// NC-HST-022
#[test]
fn retire_waits_for_each_cursor_only_in_the_channels_that_it_reads() {
    on_device(|_| async {
        let node = device(1, 1).await;
        fill(&node, "jobs", 0..1).await;
        let worker = node.worker("jobs*").attempts(1).open().await.unwrap();
        let _working = spawn(async move { drop(worker.run(1, |_| async { Err::<(), _>("broken") }).await) });
        let retire = |pattern, cursors: &[&str]| {
            let retired = node.retire(pattern, cursors, 10 * SECOND);
            async { retired.await.map_err(|error| error.kind()) }
        };
        assert_eq!(retire("jobs*", &["workers"]).await, Err(ErrorKind::TimedOut));
        assert_eq!(node.info("jobs.dead").await.unwrap().records(), 1);
        node.push("jobs.*", at_hub("h/")).cursor("dead").follow(false).run().await.unwrap();
        assert_eq!(retire("jobs*", &["workers"]).await, Ok(()));
        assert_eq!(retire("**", &["workers=jobs*"]).await, Err(ErrorKind::Config));
        assert_eq!(retire("**", &["workers=jobs*", "hub=c*"]).await, Err(ErrorKind::TimedOut));
        assert_eq!(retire("jobs*", &["workers", "hub=c*"]).await, Err(ErrorKind::TimedOut));
        node.push("c*", at_hub("h/")).cursor("hub").follow(false).run().await.unwrap();
        assert_eq!(retire("**", &["workers=jobs*", "hub=c*"]).await, Ok(()));
    });
}

/// The hub has the note that begins an epoch, but none of its records. The device's restored disk has never had that epoch.
#[test]
fn a_push_continues_after_a_note_of_an_epoch_that_a_restore_has_undone() {
    on_device(|_| async {
        let node = builder().data_dir(DATA_DIR).start().await.unwrap();
        let log = fill(&node, "logs/a", 0..2).await.info().await.unwrap();
        assert_eq!(node.push("logs/*", at_hub("h/")).follow(false).run().await.unwrap(), 2);

        let producer = producer_id(&ChannelName::new("h/logs/a").unwrap(), log.id);
        let copy = node.sender(at_hub("h/logs/a")).producer(producer).open().await.unwrap();
        let stored = copy.producer().await.unwrap();
        let mut progress = Progress::resume(log.id, stored.next_sequence, &stored.note).unwrap();
        let undone = Position { log: log.id, epoch: Epoch(log.epoch.0 + 1), offset: log.next };
        copy.append::<&str>([]).note(progress.advance(undone).unwrap().1).await.unwrap();
        node.shutdown(10 * SECOND).await.unwrap();

        let node = builder().data_dir(DATA_DIR).start().await.unwrap();
        fill(&node, "logs/a", 2..5).await;
        let told = node.push("logs/*", at_hub("h/")).follow(false).run().await.unwrap_err();
        assert!(matches!(told.kind(), ErrorKind::Truncated { .. }), "{told}");
        assert_eq!(node.info(at_hub("h/logs/a")).await.unwrap().records(), 5);
    });
}

#[test]
fn a_cursor_that_is_ahead_of_a_rolled_back_source_does_not_blame_the_hub() {
    async fn reports_of_push(node: &Node<Sim>, has_cursor: bool) -> Vec<Error> {
        let reports = Arc::new(Mutex::new(Vec::new()));
        let (list, push) = (Arc::clone(&reports), node.push("logs/*", at_hub("h/")).follow(false));
        let push = if has_cursor { push.cursor("hub") } else { push };
        push.on_error(move |error| lock(&list).push(error)).run().await.unwrap();
        std::mem::take(&mut lock(&reports))
    }
    block_on(0, false, async {
        start_hub();
        sleep(SECOND).await;
        on(DEVICE, async {
            let node = builder().data_dir(DATA_DIR).start().await.unwrap();
            let sender = node.sender("logs/a").durability(Durability::Os).open().await.unwrap();
            send(&sender, 0..2).await;
            sender.send("not synced").await.unwrap().written().await.unwrap();
            assert_eq!(reports_of_push(&node, true).await, []);
            DEVICE.disk().lose_all();
        })
        .await;
        on(DEVICE, async {
            let node = builder().data_dir(DATA_DIR).start().await.unwrap();
            // This stands for a run that is killed before it has saved its cursor.
            assert!(matches!(reports_of_push(&node, false).await[0].kind(), ErrorKind::Truncated { .. }));
            assert_eq!(reports_of_push(&node, true).await, []);
        })
        .await;
    });
}
