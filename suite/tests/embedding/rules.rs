//! The rules for records: their rows of the table.

use netchan_tokio::{Error, ErrorCause, ErrorKind, Keys, NewRecord, Partitions, Sender, Settings};

use crate::handle::{KINDS, refusal};
use crate::place::{Cell, NAME, PATIENCE, Place, row_of};

fn keyed(key: &str, payload: &'static str) -> NewRecord {
    NewRecord::new(payload).key(key.to_owned())
}

async fn add_index(cell: &Cell) -> Result<(), Error> {
    let operator = cell.operator().await?;
    for log in cell.logs().await? {
        operator.change(log.name.as_str(), Settings::default().keys(Keys::Indexed)).await?;
    }
    operator.shutdown(PATIENCE).await.map(drop)
}

/// Queues a refused record between two others without waiting. Returns its error.
async fn between(
    sender: &Sender,
    before: &'static str,
    refused: NewRecord,
    after: &'static str,
) -> Result<Error, Error> {
    let before = sender.try_send(before)?;
    let refused = sender.clone().try_send(refused);
    let after = sender.try_send(after)?;
    before.durable().await?;
    let error = async { refused?.durable().await }.await.expect_err("it was not refused");
    after.durable().await?;
    assert_eq!(after.offset(), before.offset().map(|offset| offset.plus(1)));
    sender.flush().await?;
    Ok(error)
}

/// NC-PUB-064, NC-PUB-065: the first time, a publisher has not connected yet.
#[test]
fn a_refused_record_ends_neither_its_sender_nor_its_neighbours() {
    row_of(&KINDS[..1], async |cell| {
        cell.sender().json::<u64>().open().await?.info().await?;
        let sender = cell.sender().open().await?;
        for (before, after) in [("0", "1"), ("2", "3")] {
            let error = between(&sender, before, NewRecord::new("dark"), after).await?;
            assert_eq!((error.kind(), error.why()), (ErrorKind::Content, Some(ErrorCause::RefusedRecord)));
        }
        assert_eq!(refusal(sender.append(["9", "dark"]).await), ErrorKind::Content);
        assert!(sender.call("dark").await.unwrap_err().to_string().contains("needs JSON"));
        sender.append(["4"]).await?;
        sender.close().await?;
        assert_eq!(cell.stored().await?, Vec::from_iter(0..5));
        Ok(())
    });
}

/// NC-PUB-065
#[test]
fn a_rule_that_is_newer_than_a_sender_fails_only_its_record() {
    row_of(&KINDS[..1], async |cell| {
        let (sender, appender) = (cell.sender().open().await?, cell.sender().open().await?);
        sender.send("0").await?.durable().await?;
        let next = appender.append(["1"]).await?.next.unwrap();
        add_index(cell).await?;
        let long = || keyed(&"k".repeat(1025), "9");
        assert_eq!(refusal(appender.append([long()]).if_next(next).await), ErrorKind::Denied);
        assert_eq!(between(&sender, "2", long(), "3").await?.kind(), ErrorKind::Denied);
        appender.append(["4"]).await?;
        assert_eq!(cell.stored().await?, Vec::from_iter(0..5));
        Ok(())
    });
}

/// NC-PUB-065
#[test]
fn flush_and_close_report_a_refused_record_that_nobody_has_waited_for() {
    row_of(&KINDS[..1], async |cell| {
        cell.sender().json::<u64>().open().await?.info().await?;
        for (number, closes) in [("0", false), ("1", true)] {
            let sender = cell.sender().open().await?;
            sender.try_send(number)?;
            let is_queued = sender.try_send("dark").is_ok();
            let ended = if closes { sender.close().await } else { sender.flush().await };
            assert_eq!(ended.err().map(|error| error.kind()), is_queued.then_some(ErrorKind::Content));
            assert!(!is_queued || cell.place != Place::ThisProcess);
            sender.close().await?;
        }
        assert_eq!(cell.stored().await?, [0, 1]);
        Ok(())
    });
}

/// NC-PUB-064
#[test]
fn a_partition_names_the_partition_of_a_foreign_key() {
    row_of(&KINDS[1..2], async |cell| {
        let sender = cell.sender().partitions(2).open().await?;
        let right = Partitions::new(2).unwrap().of_key(b"ann");
        let error = between(&sender.partition(1 - right)?, "0", keyed("ann", "9"), "1").await?;
        assert!(error.to_string().contains(&format!("belongs to partition {right}")), "{error}");
        sender.send_to_partition(right, keyed("ann", "2")).await?.durable().await?;
        assert_eq!(cell.stored().await?, [0, 1, 2]);
        Ok(())
    });
}

/// NC-PUB-066
#[test]
fn a_channel_of_binary_values_takes_bytes_only_if_they_are_encoded() {
    row_of(&KINDS[..1], async |cell| {
        cell.sender().typed::<u8>().open().await?.info().await?;
        // This call may be made before the node has told its rules.
        assert_eq!(refusal(cell.sender().open().await?.call("7").await), ErrorKind::Content);
        let plain = cell.sender().open().await?;
        let error = async { plain.send("7").await?.durable().await }.await.unwrap_err();
        assert_eq!(error.why(), Some(ErrorCause::NotEncoded));
        assert_eq!(refusal(plain.append(["7"]).await), ErrorKind::Content);
        assert_eq!(refusal(plain.call("7").await), ErrorKind::Content);
        plain.delete_key(NAME).await?;
        cell.sender().encoded().open().await?.send([7]).await?.durable().await?;
        assert_eq!(cell.records().await?.len(), 2);
        Ok(())
    });
}
