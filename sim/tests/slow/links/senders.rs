//! Senders and requests that share a connection.

use futures_util::future::{join, join_all};
use netchan_node::Event;
use netchan_proto::wire::Note;
use netchan_proto::{Compression, ProducerId, Retention, WhenFull};
use netchan_sim::runtime::spawn;

use super::*;

async fn quiet_senders(node: &Node<Sim>, count: usize) -> Vec<Sender> {
    join_all((0..count).map(|number| async move { fill(node, &at_hub(&format!("c{number}")), 0..1).await }))
        .await
}

/// Takes the sender's events, and counts the lost streams.
fn losses(sender: &Sender) -> usize {
    let events = sender.publisher().unwrap().events();
    std::iter::from_fn(|| events.try_next()).filter(|event| matches!(event, Event::Lost { .. })).count()
}

/// NC-PUB-041
#[test]
fn a_thousand_quiet_senders_have_nine_connections_which_end_with_them() {
    on_device(|_| async {
        let node = builder().start().await.unwrap();
        let senders = quiet_senders(&node, 1000).await;
        assert_eq!((DEVICE.connections(), stored().await), (9, 1000));
        drop(senders);
        sleep(10 * SECOND).await;
        assert_eq!(DEVICE.connections(), 0);
    });
}

/// NC-PUB-041
#[test]
fn a_full_or_deleted_channel_does_not_disturb_the_others() {
    on_device(|_| async {
        let node = builder().start().await.unwrap();
        let senders = quiet_senders(&node, 2).await;
        let small = Retention { ceiling: Some(1 << 20), ..Retention::default() };
        let full = node.sender(at_hub("full")).retention(small).open().await.unwrap();
        assert!(timeout(120 * SECOND, send(&full, 0..50_000)).await.is_none());
        assert!(losses(&full) > 0);
        node.delete(at_hub("c1")).await.unwrap();
        send(&senders[0], 1..100).await;
        sleep(SECOND).await;
        assert_eq!(senders[1].send("late").await.unwrap_err().kind(), ErrorKind::Deleted);
        assert_eq!((losses(&senders[0]), DEVICE.connections()), (0, 1));
    });
}

/// NC-PUB-042
#[test]
fn a_request_and_a_quiet_sender_do_not_wait_for_the_backlog_of_others() {
    on_device(|_| async {
        DEVICE.set_bandwidth(Some(20_000));
        let node = builder().start().await.unwrap();
        let senders = quiet_senders(&node, 3).await;
        let _busy =
            [1, 2].map(|at| senders[at].clone()).map(|it| spawn(async move { send(&it, 1..20_000).await }));
        sleep(30 * SECOND).await;
        timeout(15 * SECOND, send(&senders[0], 1..2)).await.unwrap();
        let count = async {
            sleep(SECOND / 10).await;
            DEVICE.connections()
        };
        let (info, connections) = timeout(10 * SECOND, join(node.info(at_hub("c0")), count)).await.unwrap();
        assert_eq!((info.unwrap().records(), connections), (2, 1));
        assert_eq!(node.info(at_hub("none")).await.unwrap_err().kind(), ErrorKind::NoChannel);
    });
}

/// NC-PUB-043
#[test]
fn a_fast_sender_gets_its_own_connection_and_returns_without_an_event() {
    on_device(|_| async {
        let node = builder().start().await.unwrap();
        let senders = quiet_senders(&node, 10).await;
        send(&senders[9], 1..40_000).await;
        assert_eq!(DEVICE.connections(), 2);
        sleep(65 * SECOND).await;
        send(&senders[9], 40_000..40_001).await;
        assert_eq!((DEVICE.connections(), losses(&senders[9])), (1, 0));
        assert!(numbers("c9").await.into_iter().eq(0..40_001));
    });
}

/// NC-PUB-042
#[test]
fn notes_and_passing_senders_stay_below_the_limit_on_control_frames() {
    on_device(|_| async {
        let node = &builder().start().await.unwrap();
        let lasting = fill(node, &at_hub("lasting"), 0..1).await;
        join_all((0..100).map(|id| async move {
            for run in 0..3 {
                let sender =
                    node.sender(at_hub("c")).producer(ProducerId([id + 1; 16])).open().await.unwrap();
                assert_eq!(sender.producer().await.unwrap().next_sequence, run * 25);
                for sequence in run * 25..(run + 1) * 25 {
                    sender.note(sequence, Note::new(sequence.to_string()).unwrap()).await.unwrap();
                    sender.send("x").await.unwrap();
                }
                sender.close().await.unwrap();
            }
        }))
        .await;
        assert_eq!((losses(&lasting), stored().await), (0, 7501));
    });
}

#[test]
fn each_sender_gives_up_by_its_own_clock() {
    on_device(|_| async {
        let node = builder().start().await.unwrap();
        let patient = fill(&node, &at_hub("a"), 0..1).await;
        DEVICE.go_offline(60 * SECOND);
        let hasty = node.sender(at_hub("b")).give_up_after(2 * SECOND).open().await.unwrap();
        let error = timeout(3 * SECOND, hasty.producer()).await.unwrap().unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unreachable);
        send(&patient, 1..2).await;

        // Only the connection is dead, so a newcomer dials before it gives up.
        DEVICE.go_offline(Duration::ZERO);
        send(&node.sender(at_hub("b")).give_up_after(5 * SECOND).open().await.unwrap(), 0..1).await;
    });
}

#[test]
fn clean_restarts_of_the_hub_and_a_shutdown_under_load_lose_nothing() {
    on_device(|mut hub| async move {
        DEVICE.set_bandwidth(Some(100_000));
        let node = builder().start().await.unwrap();
        let senders = quiet_senders(&node, 10).await;
        for sender in &senders {
            sender.send_batch((1..3000).map(|number| format!("{number:0100}"))).await.unwrap();
        }
        for _ in 0..2 {
            sleep(3 * SECOND).await;
            hub.terminate();
            hub.ended().await;
            hub = start_hub();
        }
        assert_eq!(node.shutdown(600 * SECOND).await.unwrap().records, 0);
        for number in 0..10 {
            assert!(numbers(&format!("c{number}")).await.into_iter().eq(0..3000));
        }
    });
}

/// NC-FRM-029
#[test]
fn a_record_that_takes_minutes_keeps_its_connection_in_both_directions() {
    on_device(|_| async {
        DEVICE.set_bandwidth(Some(200));
        let node = builder().start().await.unwrap();
        let sender = node.sender(at_hub("a")).open().await.unwrap();
        sender.send(vec![7; 200_000]).await.unwrap().durable().await.unwrap();
        assert_eq!(losses(&sender), 0);
        let mut receiver = node.receiver(at_hub("a")).from(Start::ZERO).open().await.unwrap();
        assert_eq!(
            timeout(1100 * SECOND, receiver.recv()).await.unwrap().unwrap().unwrap().payload.len(),
            200_000
        );
    });
}

/// NC-LIM-014
#[test]
fn large_records_of_slow_devices_do_not_evict_each_other() {
    on_device(|_| async {
        let upload = |(machine, mib): (u8, usize)| {
            Machine(machine).set_bandwidth(Some(40_000));
            on(Machine(machine), async move {
                let sender = builder().start().await.unwrap().sender(at_hub("a")).open().await.unwrap();
                sender.send(vec![7; mib << 20]).await.unwrap().durable().await.unwrap();
                losses(&sender)
            })
        };
        assert_eq!(join_all([(3, 2), (4, 6), (5, 9)].map(upload)).await, [0; 3]);
    });
}

/// NC-PUB-044
#[test]
fn records_arrive_although_the_link_breaks_within_each_batch() {
    on_device(|_| async {
        DEVICE.set_bandwidth(Some(2000));
        let _cuts = spawn(async {
            loop {
                sleep(15 * SECOND).await;
                DEVICE.cut_line();
            }
        });
        let node = builder().start().await.unwrap();
        timeout(600 * SECOND, fill(&node, &at_hub("a"), 0..2000)).await.unwrap();
        assert!(numbers("a").await.into_iter().eq(0..2000));
    });
}

/// NC-FRM-030, NC-FRM-031
#[test]
fn a_longer_heartbeat_saves_traffic_and_hides_no_dead_link_from_a_record() {
    on_device(|_| async {
        let node = builder().heartbeat(300 * SECOND).peer_timeout(6 * SECOND).start().await.unwrap();
        let sender = fill(&node, &at_hub("a"), 0..1).await;
        sleep(10 * SECOND).await;
        assert_eq!((uploaded_in(3000 * SECOND).await, losses(&sender)), (10 * 24, 0));
        DEVICE.go_offline(SECOND);
        timeout(12 * SECOND, send(&sender, 1..2)).await.unwrap();

        // The link dies after a sign of life, with a record on its way.
        DEVICE.set_bandwidth(Some(2000));
        let sent = sender.send(vec![7; 15_000]).await.unwrap();
        sleep(5 * SECOND).await;
        DEVICE.go_offline(SECOND);
        DEVICE.set_bandwidth(None);
        timeout(15 * SECOND, sent.durable()).await.unwrap().unwrap();
    });
}

/// NC-PUB-045
#[test]
fn compressed_records_and_appends_arrive_as_they_were_sent() {
    on_device(|_| async {
        let node = builder().upload_compression(Compression::Zstd).start().await.unwrap();
        let sender = fill(&node, &at_hub("a"), 0..5000).await;
        let append = |numbers: Range<u64>| sender.append(numbers.map(|number| format!("{number:0100}")));
        append(5000..10_000).await.unwrap();
        assert!(DEVICE.uploaded() < 200_000, "{}", DEVICE.uploaded());
        append(10_000..20_000).await.unwrap(); // too large to be compressed
        assert!(numbers("a").await.into_iter().eq(0..20_000));
    });
}

/// NC-PUB-046
#[test]
fn channels_that_block_when_they_are_full_do_not_hold_up_the_others() {
    on_device(|_| async {
        let node = builder().start().await.unwrap();
        let quiet = fill(&node, &at_hub("quiet"), 0..1).await;
        let small = Retention { ceiling: Some(1 << 20), when_full: WhenFull::Block, ..Retention::default() };
        let mut full = Vec::new();
        for number in 0..6 {
            let sender = node.sender(at_hub(&format!("c{number}"))).retention(small).open().await.unwrap();
            sender.send(vec![7; 1 << 20]).await.unwrap().durable().await.unwrap();
            full.push(sender);
        }
        sleep(65 * SECOND).await;
        let blocked: Vec<_> =
            full.into_iter().map(|it| spawn(async move { send(&it, 0..5000).await })).collect();
        for number in 1..10 {
            sleep(20 * SECOND).await;
            timeout(10 * SECOND, send(&quiet, number..number + 1)).await.unwrap();
        }
        assert_eq!((losses(&quiet), stored().await), (0, 16));
        for (number, sending) in blocked.into_iter().enumerate() {
            let lifted = netchan_proto::Settings::default().ceiling(None);
            node.change(at_hub(&format!("c{number}")), lifted).await.unwrap();
            sending.await;
        }
        assert_eq!(stored().await, 30_016);
    });
}
