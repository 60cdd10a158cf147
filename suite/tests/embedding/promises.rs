//! The table. Each test is a row, a promise of the guide; `appends` has further rows. In each [column](crate::place) the promise holds,
//! or is refused with the error that the guide lists.

use std::pin::Pin;

use futures_sink::Sink;
use netchan_tokio::{
    Durability, Error, ErrorKind, Keys, Note, ProducerId, Protection, Retention, Settings, Start, Worker,
};

use crate::handle::{Handle, KINDS, key, refusal, with};
use crate::place::{Cell, NAME, PATIENCE, Place, reach, row, row_of};

pub(crate) const PRODUCER: ProducerId = ProducerId([1; 16]);

#[test]
fn flush_makes_all_records_durable() {
    row(async |cell| {
        let handle = cell.open().await?;
        handle.send(0..100).await?;
        handle.flush().await?;
        assert_eq!((cell.durable().await?, cell.stored().await?), (100, (0..100).collect()));
        Ok(())
    });
}

#[test]
fn close_waits_until_all_records_are_acknowledged() {
    row(async |cell| {
        let handle = cell.open().await?;
        handle.send(0..100).await?;
        with!(handle, |it| it.close().await?);
        cell.kill_holder();
        assert_eq!(cell.stored().await?, Vec::from_iter(0..100));
        match cell.place {
            Place::ThisProcess => handle.send(100..101).await?,
            _ => assert_eq!(refusal(handle.send(100..101).await), ErrorKind::Closed),
        }
        Ok(())
    });
}

async fn send_and_shut_down(cell: &Cell, handle: Handle) -> Result<(), Error> {
    handle.send(0..100).await?;
    assert_eq!(cell.node.shutdown(PATIENCE / 3).await?.records, 0);
    assert_eq!((cell.durable().await?, cell.stored().await?), (100, (0..100).collect()));
    assert_eq!(refusal(handle.send(100..101).await), ErrorKind::Closed);
    Ok(())
}

#[test]
fn shutdown_makes_all_records_durable() {
    row(async |cell| send_and_shut_down(cell, cell.open().await?).await);
}

#[test]
fn shutdown_makes_the_records_of_a_producer_durable() {
    row(async |cell| {
        send_and_shut_down(cell, Handle::open(cell.sender().producer(PRODUCER), cell.kind).await?).await
    });
}

#[test]
fn records_are_delivered_after_their_sender_is_dropped() {
    row(async |cell| {
        cell.open().await?.send(0..100).await?;
        while cell.records().await?.len() < 100 {}
        assert_eq!(cell.stored().await?, Vec::from_iter(0..100));
        Ok(())
    });
}

#[test]
fn shutdown_counts_the_refused_records_of_a_dropped_sender() {
    row_of(&KINDS[..1], async |cell| {
        cell.sender().open().await?.seal().await?;
        let mut untold = 0;
        for is_told in [true, false] {
            let sender = cell.sender().open().await?;
            untold += u64::from(sender.send("late").await.is_ok() && !is_told);
            while sender.next_event().await.is_some() {}
            if is_told {
                assert_eq!(sender.flush().await.is_ok(), cell.place == Place::ThisProcess);
            }
        }
        assert_eq!(netchan_suite::report_of(cell.node.shutdown(PATIENCE).await).records, untold);
        Ok(())
    });
}

#[test]
fn a_seal_follows_the_last_record_and_ends_receivers() {
    row(async |cell| {
        let handle = cell.open().await?;
        handle.send(0..100).await?;
        with!(handle, |it| it.seal().await.map(drop)?);
        assert_eq!(refusal(handle.send(100..101).await), ErrorKind::Sealed);
        assert!(cell.logs().await?.iter().all(|log| log.sealed));
        assert_eq!(cell.stored().await?, Vec::from_iter(0..100));
        let mut receiver = reach!(cell, receiver, cell.log()).from(Start::Last(1)).open().await?;
        assert!(receiver.recv().await?.is_some() && receiver.recv().await?.is_none());
        Ok(())
    });
}

#[test]
fn records_that_are_sent_again_after_a_kill_count_once() {
    row(async |cell| {
        let handle = cell.open().await?;
        for round in 0..3 {
            handle.first().info().await?;
            handle.send(round * 100..round * 100 + 100).await?;
            tokio::task::yield_now().await; // they are on their way
            cell.kill_holder();
        }
        handle.flush().await?;
        assert_eq!(cell.stored().await?, Vec::from_iter(0..300));
        Ok(())
    });
}

#[test]
fn a_restarted_producer_finds_its_note_and_continues_its_numbers() {
    row(async |cell| {
        for (run, note) in [(0, ""), (1, "begun")] {
            let handle = Handle::open(cell.sender().producer(PRODUCER), cell.kind).await?;
            let producer = handle.first().producer().await?;
            assert_eq!(producer.next_sequence, if cell.kind.has_partitions { run } else { 2 * run });
            assert_eq!(producer.note.bytes(), note);
            handle.first().note(producer.next_sequence, Note::new("begun").unwrap()).await?;
            handle.send(7..8).await?;
            handle.send(7..8).await?;
            with!(handle, |it| it.close().await?);
            cell.restart_program().await?;
        }
        assert_eq!(cell.stored().await?, [7; 4]);
        Ok(())
    });
}

#[test]
fn a_sender_that_encrypts_stores_no_plain_text() {
    row_of(&KINDS[2..], async |cell| {
        let handle = cell.open().await?;
        let bytes = handle.first();
        assert_eq!(refusal(bytes.try_send("secret")), ErrorKind::Content);
        assert_eq!(refusal(bytes.send("secret").await), ErrorKind::Content);
        assert_eq!(refusal(bytes.send_batch(["secret"]).await), ErrorKind::Content);
        assert_eq!(refusal(bytes.send_to(0, "secret").await), ErrorKind::Content);
        assert_eq!(refusal(bytes.call("secret").await), ErrorKind::Content);
        let mut sink = bytes.into_sink();
        Pin::new(&mut sink).start_send("secret")?;
        assert_eq!(
            refusal(std::future::poll_fn(|cx| Pin::new(&mut sink).poll_flush(cx)).await),
            ErrorKind::Content
        );
        if let Handle::TypedPartitioned(it) = &handle {
            assert_eq!(refusal(it.clone().try_send("secret")), ErrorKind::Content);
            assert_eq!(refusal(it.send_to_partition(1, "secret").await), ErrorKind::Content);
        }
        handle.send(1..2).await?;
        with!(handle, |it| it.close().await?);
        assert_eq!(cell.stored().await?, [1]);
        Ok(())
    });
}

#[test]
fn a_worker_that_encrypts_stores_no_plain_text() {
    row_of(&KINDS[2..], async |cell| {
        let handle = cell.open().await?;
        handle.send(0..2).await?;
        with!(handle, |it| it.close().await?);
        let worker = reach!(cell, worker, NAME).typed::<String>().encrypt(&key()).open().await?;
        for job in [worker.next().await?.unwrap().into_parts().1, Worker::next(&worker).await?.unwrap()] {
            assert_eq!(refusal(job.done_with("secret").await), ErrorKind::Content);
        }
        worker.next().await?.unwrap().done_with(&"secret".to_owned()).await?;
        let records = cell.records().await?;
        assert_eq!(records.len(), 3);
        assert!(!records.iter().any(|record| String::from_utf8_lossy(&record.payload).contains("secret")));
        Ok(())
    });
}

#[test]
fn a_call_returns_the_result_of_a_worker() {
    row(async |cell| {
        let (handle, worker, job) = (cell.open().await?, reach!(cell, worker, NAME), "ping".to_owned());
        if cell.kind.is_typed {
            let worker = worker.typed::<String>().encrypt(&key()).open().await?;
            tokio::spawn(worker.run(1, |job| async move { Ok::<_, Error>(job.value.to_uppercase()) }));
        } else {
            tokio::spawn(
                worker
                    .open()
                    .await?
                    .run(1, |job| async move { Ok::<_, Error>(job.payload.to_ascii_uppercase()) }),
            );
        }
        assert_eq!(handle.first().workers("workers", 1).await?, 1);
        let result = match &handle {
            Handle::Plain(it) => it.call(job).await?.payload,
            Handle::Partitioned(it) => it.call(job).await?.payload,
            Handle::Typed(it) => it.call::<String>(&job).await?.into(),
            Handle::TypedPartitioned(it) => it.call::<String>(&job).await?.into(),
        };
        assert_eq!(result, "PING");
        Ok(())
    });
}

/// Receives at the cursor to the end, and commits after the third record. Returns the number of records.
async fn receive_at_cursor(cell: &Cell) -> Result<usize, Error> {
    macro_rules! count {
        ($builder:expr) => {{
            let (mut receiver, mut count) =
                ($builder.from(Start::Earliest).follow(false).cursor("reader").open().await?, 0);
            while receiver.recv().await?.is_some() {
                count += 1;
                if count == 3 {
                    receiver.commit_received().await?;
                }
            }
            Ok(count)
        }};
    }
    match (cell.kind.has_partitions, cell.kind.is_typed) {
        (false, false) => count!(reach!(cell, receiver, NAME)),
        (true, false) => count!(reach!(cell, receiver_of, "orders@*")),
        (false, true) => count!(reach!(cell, receiver, NAME).typed::<String>().encrypt(&key())),
        (true, true) => count!(reach!(cell, receiver_of, "orders@*").typed::<String>().encrypt(&key())),
    }
}

#[test]
fn a_cursor_continues_at_its_commit() {
    row(async |cell| {
        let handle = cell.open().await?;
        handle.send(0..10).await?;
        with!(handle, |it| it.close().await?);
        for left in [10, 7, 4] {
            assert_eq!(receive_at_cursor(cell).await?, left);
            cell.kill_holder();
            cell.restart_program().await?;
        }
        Ok(())
    });
}

#[test]
fn a_sender_finds_out_the_number_of_partitions() {
    row_of(&KINDS[..2], async |cell| {
        let count = cell.sender().partitioned().open().await.map(|sender| sender.count().get());
        assert_eq!(
            count.map_err(|error| error.kind()),
            if cell.kind.has_partitions { Ok(2) } else { Err(ErrorKind::Config) }
        );
        Ok(())
    });
}

#[test]
fn only_the_holder_can_wait_for_receivers() {
    row(async |cell| {
        let done = cell.open().await?.first().done().await.map_err(|error| error.kind());
        assert_eq!(done, if cell.place == Place::ThisProcess { Ok(0) } else { Err(ErrorKind::Config) });
        Ok(())
    });
}

#[test]
fn a_replay_of_a_missing_channel_does_not_wait() {
    row_of(&KINDS[..1], async |cell| {
        let replay = async {
            reach!(cell, receiver, "missing")
                .from(Start::Earliest)
                .follow(false)
                .wait(false)
                .open()
                .await?
                .recv()
                .await
        };
        assert_eq!(refusal(replay.await), ErrorKind::NoChannel);
        Ok(())
    });
}

/// NC-PUB-070
#[test]
fn a_sender_is_refused_if_its_channel_lacks_the_protection_that_it_asks_for() {
    row(async |cell| {
        let send = async |settings: Settings| {
            let handle = Handle::open(cell.sender().settings(settings), cell.kind).await?;
            handle.send(0..1).await?;
            handle.flush().await
        };
        let queue = Settings::default().retention(Retention::queue());
        for (settings, lacks) in [
            (queue.clone(), Protection::Queue),
            (Settings::default().hold_cursors(Some(1 << 30)), Protection::Hold),
            (Settings::default().durability(Durability::Sync), Protection::Durability),
            (Settings::default().keys(Keys::Indexed), Protection::Index),
        ] {
            assert_eq!(refusal(send(settings).await), ErrorKind::Unprotected { lacks });
        }
        if !cell.kind.has_partitions && !cell.kind.is_typed {
            let call = async { cell.sender().settings(queue.clone()).open().await?.call("0").await };
            assert_eq!(refusal(call.await), ErrorKind::Unprotected { lacks: Protection::Queue });
        }
        assert!(cell.stored().await?.is_empty());
        send(queue.only_if_new().durability(Durability::Os).max_records(Some(1000))).await?;
        assert_eq!(cell.stored().await?, [0]);
        Ok(())
    });
}

/// NC-PUB-071
#[test]
fn a_sender_goes_on_after_an_operator_has_taken_its_protection_away() {
    row_of(&KINDS[..1], async |cell| {
        let hold = async |cell: &Cell, hold| {
            let operator = cell.operator().await?;
            operator.change(NAME, Settings::default().hold_cursors(hold)).await?;
            operator.shutdown(PATIENCE).await
        };
        hold(cell, Retention::QUEUE).await?;
        let handle = Handle::open(cell.sender().retention(Retention::queue()), cell.kind).await?;
        handle.send(0..1).await?;
        handle.flush().await?;
        hold(cell, None).await?;
        cell.kill_holder();
        handle.send(1..2).await?;
        handle.flush().await?;
        assert_eq!(cell.stored().await?, [0, 1]);
        Ok(())
    });
}
