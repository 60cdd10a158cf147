//! State by key: its rows of the table, and its limits.

use std::time::Duration;

use netchan_tokio::{
    Append, Error, ErrorKind, Keys, LogId, Lookup, NewRecord, Node, Partitions, Position, Settings, Start,
    Typed,
};

use crate::handle::{Handle, KINDS, key, refusal, with};
use crate::place::{Cell, NAME, PATIENCE, number, reach, row, row_of};

enum Reader {
    Plain(Lookup),
    Typed(Typed<Lookup, String>),
}

impl Reader {
    async fn open(cell: &Cell) -> Result<Reader, Error> {
        let builder = reach!(cell, lookup, NAME);
        Ok(match cell.kind.is_typed {
            true => Reader::Typed(builder.typed().encrypt(&key()).open().await?),
            false => Reader::Plain(builder.open().await?),
        })
    }

    async fn get(&self, key: &str) -> Result<(Option<u64>, Position), Error> {
        match self {
            Reader::Plain(it) => {
                it.get(key).await.map(|it| (it.record.map(|it| number(&it.payload)), it.position))
            }
            Reader::Typed(it) => {
                it.get(key).await.map(|it| (it.record.map(|it| number(it.value.as_bytes())), it.position))
            }
        }
    }

    async fn history(&self, key: &str) -> Result<Vec<u64>, Error> {
        Ok(match self {
            Reader::Plain(it) => {
                it.history(key).await?.records.iter().map(|it| number(&it.payload)).collect()
            }
            Reader::Typed(it) => {
                it.history(key).await?.records.iter().map(|it| number(it.value.as_bytes())).collect()
            }
        })
    }
}

impl Handle {
    /// Appends values to the log of the first key.
    fn put(&self, values: &[(&str, u64)]) -> Append {
        let partition = partition_of(values[0].0);
        let keyed = |key: &str| NewRecord::default().key(key.to_owned());
        let typed = values.iter().map(|(key, value)| (value.to_string(), keyed(key)));
        let plain = values.iter().map(|(key, value)| NewRecord::new(value.to_string()).key(key.to_string()));
        match self {
            Handle::Plain(it) => it.append(plain),
            Handle::Partitioned(it) => it.partition(partition).unwrap().append(plain),
            Handle::Typed(it) => it.append_with(typed),
            Handle::TypedPartitioned(it) => it.typed_partition(partition).unwrap().append_with(typed),
        }
    }

    fn delete(&self, key: &str) -> Append {
        match self {
            Handle::Plain(_) | Handle::Typed(_) => self.first().delete_key(key),
            Handle::Partitioned(it) => it.partition(partition_of(key)).unwrap().delete_key(key),
            Handle::TypedPartitioned(it) => it.partition(partition_of(key)).unwrap().delete_key(key),
        }
    }
}

fn partition_of(key: &str) -> u16 {
    Partitions::new(2).unwrap().of_key(key.as_bytes())
}

async fn indexed(cell: &Cell) -> Result<(Handle, Reader), Error> {
    let operator = cell.operator().await?;
    for log in cell.logs().await? {
        operator.change(log.name.as_str(), Settings::default().keys(Keys::Indexed)).await?;
    }
    operator.shutdown(PATIENCE).await?;
    Ok((cell.open().await?, Reader::open(cell).await?))
}

fn is_conflict<T>(result: Result<T, Error>) -> bool {
    matches!(refusal(result), ErrorKind::Conflict { .. })
}

#[test]
fn a_lookup_finds_what_was_acknowledged_until_it_is_deleted_also_after_a_kill() {
    row(async |cell| {
        let (handle, reader) = (cell.open().await?, Reader::open(cell).await?);
        handle.put(&[("ann", 1)]).await?;
        let unindexed = refusal(reader.get("ann").await);
        assert_eq!(unindexed, ErrorKind::NoIndex);
        indexed(cell).await?;
        for (value, key) in (2..).zip(["bob", "ann", "cat", "dan", "ann"]) {
            handle.put(&[(key, value)]).await?;
            assert_eq!(reader.get(key).await?.0, Some(value));
        }
        cell.kill_holder();
        assert_eq!((reader.history("ann").await?, reader.get("eve").await?.0), (vec![1, 3, 6], None));
        handle.delete("ann").await?;
        assert_eq!((reader.get("ann").await?.0, reader.history("ann").await?), (None, vec![]));
        handle.put(&[("ann", 7)]).await?;
        assert_eq!(reader.history("ann").await?, [7]);
        with!(handle, |it| it.close().await)
    });
}

#[test]
fn an_append_conflicts_only_if_one_of_its_own_keys_has_changed() {
    row(async |cell| {
        let ((one, reader), other) = (indexed(cell).await?, cell.open().await?);
        let neighbour =
            ["b", "c", "d", "e", "f"].into_iter().find(|it| partition_of(it) == partition_of("a")).unwrap();
        let (_, read) = reader.get("a").await?;
        other.put(&[(neighbour, 1)]).await?;
        one.put(&[("a", 1)]).if_keys_unchanged(read).await?;
        assert!(is_conflict(other.put(&[("a", 2)]).if_keys_unchanged(read).await));
        assert!(is_conflict(other.delete("a").if_keys_unchanged(read).await));
        let (_, later) = reader.get("a").await?;
        let both = || other.put(&[("a", 3), (neighbour, 3)]).if_keys_unchanged(later);
        assert!(is_conflict(both().if_keys_unchanged(read).await));
        cell.kill_holder();
        both().await?;
        assert_eq!((reader.history("a").await?, reader.history(neighbour).await?), (vec![1, 3], vec![1, 3]));
        Ok(())
    });
}

#[test]
fn a_position_of_another_log_is_refused_and_is_no_conflict_to_try_again() {
    row(async |cell| {
        let (handle, reader) = indexed(cell).await?;
        let (_, read) = reader.get("a").await?;
        let foreign = Position { log: LogId([7; 16]), ..read };
        let append = handle.put(&[("a", 1)]).if_keys_unchanged(read).if_keys_unchanged(foreign);
        assert_eq!(refusal(append.await), ErrorKind::OtherLog);
        handle.put(&[("a", 2)]).if_keys_unchanged(read).await?;
        assert_eq!(reader.history("a").await?, [2]);
        Ok(())
    });
}

#[test]
fn concurrent_transfers_keep_the_sum_of_all_balances() {
    const ACCOUNTS: [&str; 4] = ["a", "b", "c", "d"];
    row_of(&KINDS[..1], async |cell| {
        let (handle, reader) = indexed(cell).await?;
        handle.put(&ACCOUNTS.map(|account| (account, 1000))).await?;
        let transfers = async |seed| {
            let (handle, mut random) = (cell.open().await?, fastrand::Rng::with_seed(seed));
            let (mut done, mut conflicts) = (0, 0);
            while done < 25 {
                let (at, amount) = (random.usize(..4), random.u64(1..10));
                let (from, to) = (ACCOUNTS[at], ACCOUNTS[(at + random.usize(1..4)) % 4]);
                let ((has, first), (gets, second)) = (reader.get(from).await?, reader.get(to).await?);
                let append = handle.put(&[(from, has.unwrap() - amount), (to, gets.unwrap() + amount)]);
                match append.if_keys_unchanged(first).if_keys_unchanged(second).await {
                    Ok(_) => done += 1,
                    refused => conflicts += u64::from(is_conflict(refused)),
                }
            }
            Ok::<_, Error>(conflicts)
        };
        let (a, b, c, d) = tokio::try_join!(transfers(1), transfers(2), transfers(3), transfers(4))?;
        let mut sum = 0;
        for account in ACCOUNTS {
            sum += reader.get(account).await?.0.unwrap();
        }
        assert!(a + b + c + d > 0, "the transfers did not overlap");
        assert_eq!((sum, cell.durable().await?), (4000, 4 + 2 * 100));
        Ok(())
    });
}

#[test]
fn a_history_may_have_many_pages_and_records_larger_than_a_frame() {
    row_of(&KINDS[..2], async |cell| {
        let (Reader::Plain(lookup), handle) = indexed(cell).await.map(|(handle, reader)| (reader, handle))?
        else {
            unreachable!("these kinds are not typed");
        };
        let payloads: Vec<Vec<u8>> =
            (0..60).map(|n| vec![n; if n % 20 == 19 { 300_000 } else { 5000 }]).collect();
        for payload in &payloads {
            let record = NewRecord::new(payload.clone()).key("k").header("h", "v");
            match &handle {
                Handle::Partitioned(it) => it.send(record).await?,
                _ => handle.first().send(record).await?,
            };
        }
        handle.flush().await?;
        let history = lookup.history("k").await?.records;
        assert!(history.iter().map(|record| &record.payload).eq(&payloads));
        assert!(history.iter().all(|record| record.headers().get("h") == Some(b"v")));
        assert_eq!(lookup.get("k").await?.record.as_ref(), history.last());
        Ok(())
    });
}

#[test]
fn a_receiver_that_resumes_at_the_position_of_a_lookup_gets_all_later_changes() {
    row_of(&KINDS[..1], async |cell| {
        let (handle, reader) = indexed(cell).await?;
        handle.put(&[("a", 1), ("b", 2)]).await?;
        let (_, position) = reader.get("a").await?;
        handle.put(&[("b", 3), ("a", 4)]).await?;
        let changes = reach!(cell, receiver, NAME).from(Start::Resume(position)).filter("key == 'a'");
        assert_eq!(changes.open().await?.recv().await?.unwrap().payload, "4");
        Ok(())
    });
}

#[test]
fn what_exceeds_a_limit_of_keys_is_refused_and_the_handles_stay_usable() {
    row_of(&KINDS[..1], async |cell| {
        let (handle, reader) = indexed(cell).await?;
        let (_, read) = reader.get(&"k".repeat(1024)).await?;
        assert_eq!(refusal(reader.get(&"k".repeat(1025)).await), ErrorKind::TooLarge);
        let keys: Vec<String> = (0..65).map(|n| n.to_string()).collect();
        let values: Vec<(&str, u64)> = keys.iter().map(|key| (&**key, 1)).collect();
        assert_eq!(refusal(handle.put(&values).if_keys_unchanged(read).await), ErrorKind::TooLarge);
        assert_eq!(
            refusal(handle.first().append(["no key"]).if_keys_unchanged(read).await),
            ErrorKind::Config
        );
        handle.put(&values[1..]).if_keys_unchanged(read).await?;
        assert_eq!((reader.get("0").await?.0, reader.get("64").await?.0), (None, Some(1)));
        let missing = reach!(cell, lookup, "missing").open().await?;
        assert_eq!(refusal(missing.get("k").await), ErrorKind::NoChannel);
        Ok(())
    });
}

#[tokio::test]
async fn a_lookup_gives_up_when_asked_to_and_the_next_one_tries_again() -> Result<(), Error> {
    let (dir, address) = (tempfile::tempdir().unwrap(), netchan_suite::free_address());
    let client = Node::builder().start().await?;
    let lookup = client.lookup(format!("{address}/a")).give_up_after(Duration::from_secs(2)).open().await?;
    assert_eq!(refusal(lookup.get("k").await), ErrorKind::Unreachable);
    let server = Node::builder().data_dir(dir.path()).listen(address.to_string()).start().await?;
    let sender = server.sender("a").settings(Settings::default().keys(Keys::Indexed)).open().await?;
    sender.append([NewRecord::new("v").key("k")]).await?;
    assert_eq!(lookup.get("k").await?.record.unwrap().payload, "v");
    client.shutdown(PATIENCE).await?;
    assert_eq!(refusal(lookup.get("k").await), ErrorKind::Closed);
    Ok(())
}

/// NC-VAL-026
#[tokio::test]
async fn an_encrypted_value_is_readable_after_a_move_and_a_slow_map_starts_again() -> Result<(), Error> {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::builder().data_dir(dir.path()).start().await?;
    let sender = node.sender("a").settings(Settings::default().keys(Keys::Latest));
    let sender = sender.typed::<String>().encrypt(&key()).open().await?;
    let with = |key: &'static str| NewRecord::default().key(key).header("unit", "K");
    sender.append_with([("kept".to_owned(), with("kept")), ("gone".to_owned(), with("gone"))]).await?;
    let lookup = node.lookup("a").typed::<String>().encrypt(&key()).open().await?;
    let before = lookup.get("kept").await?;
    sender.delete_key("gone").await?;
    let receiver =
        || node.receiver("a").from(Start::Resume(before.position)).typed::<String>().encrypt(&key());
    let deletion = receiver().open().await?.recv().await.unwrap_err();
    assert!(matches!(deletion.kind(), ErrorKind::Decode { .. }));
    assert_eq!(deletion.deleted_key().map(|key| &key[..]), Some(&b"gone"[..]));
    let plain = node.sender("a").encoded().open().await?; // encrypting megabytes would take the test's time
    while node.info("a").await?.first <= before.position.offset {
        plain.append([NewRecord::new(vec![0; 1 << 20]).key("busy")]).await?;
    }
    let (first, moved) = (before.record.unwrap().record, lookup.get("kept").await?.record.unwrap());
    assert!(moved.value == "kept" && moved.record.offset > first.offset);
    assert_eq!(moved.record.first_timestamp(), first.timestamp);
    assert!(lookup.get("gone").await?.record.is_none());
    // It has missed the deletion, and is told so.
    assert!(matches!(refusal(receiver().open().await?.recv().await), ErrorKind::Gap { .. }));
    Ok(())
}
