//! Atomic appends: their rows of the table, and their limits.

use std::ops::Range;
use std::task::{Context, Waker};

use netchan_proto::limits::{MAX_APPEND, MAX_BATCH_RECORDS, MAX_PAYLOAD};
use netchan_tokio::{Append, Compression, Error, ErrorKind, NewRecord, Note, Offset, ProducerId, Start};

use crate::handle::{Handle, KINDS, key, refusal, texts, with};
use crate::place::{NAME, PATIENCE, reach, row, row_of};
use crate::promises::PRODUCER;

impl Handle {
    /// Appends to the first log.
    fn append(&self, numbers: Range<u64>) -> Append {
        match self {
            Handle::Plain(_) | Handle::Partitioned(_) => self.first().append(texts(numbers)),
            Handle::Typed(it) => it.append(texts(numbers)),
            Handle::TypedPartitioned(it) => it.typed_partition(0).unwrap().append(texts(numbers)),
        }
    }

    async fn stored_note(&self) -> Result<(u64, Note), Error> {
        self.first().producer().await.map(|producer| (producer.next_sequence, producer.note))
    }
}

fn note(text: &'static str) -> Note {
    Note::new(text).unwrap()
}

fn conflict(next: u64) -> ErrorKind {
    ErrorKind::Conflict { next: Offset(next) }
}

/// Polls an append once, and drops it.
fn begin(append: Append) {
    let _ = std::pin::pin!(append).poll(&mut Context::from_waker(Waker::noop()));
}

#[test]
fn an_append_is_durable_and_has_consecutive_offsets() {
    row(async |cell| {
        let handle = cell.open().await?;
        handle.append(0..0).await?;
        let (first, second) = tokio::try_join!(handle.append(0..3), handle.append(3..10))?;
        assert_eq!(
            [first.first, first.next, second.first, second.next],
            [0, 3, 3, 10].map(|it| Some(Offset(it)))
        );
        assert_eq!((cell.durable().await?, cell.stored().await?), (10, (0..10).collect()));
        Ok(())
    });
}

#[test]
fn a_conflict_stores_nothing_and_leaves_the_sender_usable() {
    row(async |cell| {
        let (one, other) = (cell.open().await?, cell.open().await?);
        one.append(0..3).if_next(Offset(0)).await?;
        for wrong in [0, 2, 4, u64::MAX] {
            assert_eq!(refusal(other.append(90..99).if_next(Offset(wrong)).await), conflict(3));
        }
        assert_eq!(other.append(3..5).if_next(Offset(3)).await?.next, Some(Offset(5)));
        // These wait behind an append whose sequences they get.
        begin(one.append(90..99).if_next(Offset(3)));
        tokio::try_join!(one.flush(), one.send(5..7))?;
        with!(one, |it| it.close().await?);
        assert_eq!(cell.stored().await?, Vec::from_iter(0..7));
        Ok(())
    });
}

#[test]
fn a_note_is_stored_exactly_if_its_records_are() {
    row(async |cell| {
        let mut expected = (0, note(""));
        for run in 0..5 {
            let handle = Handle::open(cell.sender().producer(PRODUCER), cell.kind).await?;
            assert_eq!(handle.stored_note().await?, expected);
            expected = match run {
                0 => handle.append(0..2).note(note("stored")).await.map(|_| (2, note("stored")))?,
                1 => {
                    assert_eq!(
                        refusal(handle.append(9..10).if_next(Offset(0)).note(note("refused")).await),
                        conflict(2)
                    );
                    handle.append(2..4).await.map(|_| (4, note("stored")))?
                }
                2 => handle.append(0..0).note(note("alone")).await.map(|_| (4, note("alone")))?,
                3 => {
                    begin(handle.append(4..6).if_next(Offset(4)).note(note("dropped")));
                    tokio::task::yield_now().await;
                    cell.kill_holder();
                    (6, note("dropped"))
                }
                _ => break,
            };
            assert_eq!(handle.stored_note().await?, expected);
            cell.kill_holder();
            cell.restart_program().await?;
        }
        assert_eq!(cell.stored().await?, Vec::from_iter(0..6));
        Ok(())
    });
}

#[test]
fn of_two_senders_with_one_id_the_one_that_is_behind_fails() {
    row(async |cell| {
        let behind = Handle::open(cell.sender().producer(PRODUCER), cell.kind).await?;
        behind.append(0..1).await?;
        let ahead = Handle::open(cell.sender().producer(PRODUCER), cell.kind).await?;
        ahead.append(1..2).await?;
        assert_eq!(refusal(behind.append(9..10).if_next(Offset(1)).await), ErrorKind::Superseded);
        ahead.append(2..3).await?;
        assert_eq!(cell.stored().await?, [0, 1, 2]);
        Ok(())
    });
}

#[test]
fn an_append_that_cannot_work_is_refused() {
    row(async |cell| {
        let handle = cell.open().await?;
        assert_eq!(refusal(handle.append(0..1).note(note("no producer")).await), ErrorKind::Config);
        assert_eq!(refusal(handle.append(0..0).if_next(Offset(0)).await), ErrorKind::Config);
        if cell.kind.is_typed {
            assert_eq!(refusal(handle.first().append(["secret"]).await), ErrorKind::Content);
        }
        with!(handle, |it| it.seal().await.map(drop)?);
        assert_eq!(refusal(handle.append(0..1).await), ErrorKind::Sealed);
        for count in [0, 1] {
            let late = Handle::open(cell.sender().producer(ProducerId([count + 1; 16])), cell.kind).await?;
            assert_eq!(refusal(late.append(0..count.into()).note(note("late")).await), ErrorKind::Sealed);
        }
        assert!(cell.records().await?.is_empty());
        Ok(())
    });
}

#[test]
fn an_append_beyond_the_limits_is_refused_whole() {
    row_of(&KINDS[..1], async |cell| {
        let sender = cell.sender().open().await?;
        let bytes = |total: usize| [vec![1; MAX_PAYLOAD], vec![2; total - MAX_PAYLOAD - 16]];
        assert_eq!(refusal(sender.append(bytes(MAX_APPEND + 1)).await), ErrorKind::TooLarge);
        assert_eq!(refusal(sender.append(vec![""; MAX_BATCH_RECORDS + 1]).await), ErrorKind::TooLarge);
        assert_eq!(refusal(sender.append(bytes(MAX_APPEND)).if_next(Offset(1)).await), conflict(0));
        sender.append(bytes(MAX_APPEND)).if_next(Offset(0)).await?;
        sender.append(vec![""; MAX_BATCH_RECORDS]).await?;
        cell.kill_holder();
        cell.restart_program().await?;
        let (mut receiver, mut records) =
            (reach!(cell, receiver, NAME).from(Start::Earliest).follow(false).open().await?, Vec::new());
        while receiver.recv_many(&mut records, 10_000).await? > 0 {}
        assert_eq!(records.len(), 2 + MAX_BATCH_RECORDS);
        assert!(records.iter().zip(bytes(MAX_APPEND)).all(|(record, sent)| record.payload == sent));
        Ok(())
    });
}

#[test]
fn a_loop_of_conditional_appends_lets_other_records_through() {
    row_of(&KINDS[..1], async |cell| {
        let sender = cell.sender().open().await?;
        let (looping, mut next) = (sender.clone(), Offset(0));
        sender.info().await?;
        let appends = async {
            while let Ok(appended) = looping.append(["again"]).if_next(next).await {
                next = appended.next.unwrap();
                assert!(next.0 < 10_000);
            }
        };
        tokio::join!(biased; appends, sender.send("between")).1.map(drop)
    });
}

#[test]
fn filters_seeks_and_workers_read_a_large_append_on_plain_threads() -> Result<(), Error> {
    let dir = tempfile::tempdir().unwrap();
    let node = netchan_std::Node::builder().data_dir(dir.path()).start()?;
    for (name, compression) in [("plain", Compression::None), ("short", Compression::Lz4)] {
        let sender = node.sender(name).compression(compression).open()?;
        sender
            .append(
                (0..3000)
                    .map(|number| NewRecord::new(format!("{number:01000}")).key(format!("k{}", number % 3))),
            )
            .wait()?;
        sender.seal()?;
        let offsets = |builder: netchan_std::ReceiverBuilder| {
            builder.open().unwrap().map(|it| it.unwrap().offset.0).collect::<Vec<_>>()
        };
        assert_eq!(
            offsets(node.receiver(name).from(Start::Earliest).filter("key == 'k0'")),
            Vec::from_iter((0..3000).step_by(3))
        );
        let middle = node.receiver(name).from(Start::Offset(Offset(2000))).open()?.recv()?.unwrap();
        assert_eq!(
            offsets(node.receiver(name).from(Start::Time(middle.timestamp))),
            Vec::from_iter(2000..3000)
        );
        let (done, jobs) = std::sync::mpsc::channel();
        node.worker(name)
            .open()?
            .run(1, move |job| done.send((job.offset.0, crate::place::number(&job.payload))))?;
        let mut jobs: Vec<_> = jobs.try_iter().collect();
        jobs.sort_unstable();
        assert_eq!(jobs, Vec::from_iter((0..3000).zip(0..)));
    }
    Ok(())
}

#[test]
fn values_are_appended_on_plain_threads_and_on_smol() -> Result<(), Error> {
    let dir = tempfile::tempdir().unwrap();
    let node = netchan_std::Node::builder().data_dir(dir.path()).listen("127.0.0.1:0").start()?;
    let sender = node.sender(NAME).producer(PRODUCER).json::<u8>().encrypt(&key()).open()?;
    sender.append([1, 2]).if_next(Offset(0)).note(note("two")).wait()?;
    let with_payload = [(9, NewRecord::default()), (9, NewRecord::new("payload"))];
    assert_eq!(refusal(sender.append_with(with_payload).wait()), ErrorKind::Encode);
    smol::block_on(async {
        let other = netchan_smol::Node::builder().start().await?;
        let sender = other
            .sender(format!("{}/{NAME}", node.local_addr().unwrap()))
            .json::<u8>()
            .encrypt(&key())
            .open()
            .await?;
        assert_eq!(refusal(sender.append([9]).if_next(Offset(0)).await), conflict(2));
        sender.append_with([(3, NewRecord::default().key("k"))]).if_next(Offset(2)).await?;
        other.shutdown(PATIENCE).await
    })?;
    let values =
        node.receiver(NAME).from(Start::Earliest).follow(false).json::<u8>().encrypt(&key()).open()?;
    let values: Vec<_> =
        values.map(|it| it.unwrap()).map(|it| (it.value, it.record.key().is_some())).collect();
    assert_eq!(values, [(1, false), (2, false), (3, true)]);
    Ok(())
}
