//! The additions of `--bucket-keys`. Channel `a` is created with an index, that of `b` comes and goes, and `c` keeps the latest record of each key.
//!
//! A bucket carries no index, so each new owner builds its own, also from evicted segments. A record's value decides its key.

use std::error::Error;

use bytes::Bytes;
use netchan_proto::batch::known_headers::DELETED;
use netchan_proto::wire::{Lookup, Select};
use netchan_proto::{Keys, NewRecord, Offset, Record};
use netchan_store::{Log, Store};

use super::oracle::records;

const KEYS: u64 = 8;

/// The setting with which a channel is created.
pub(super) fn mode_of(channel: &str) -> Keys {
    match channel {
        "a" => Keys::Indexed,
        "c" => Keys::Latest,
        _ => Keys::None,
    }
}

/// The higher keys are rare, so their records stay live for long and have to be moved.
pub(super) fn key_of(value: u64) -> u64 {
    u64::from(value.trailing_zeros()).min(KEYS - 1)
}

pub(super) fn is_deletion(value: u64) -> bool {
    value >> 61 == 0
}

pub(super) fn record_of(value: u64, payload: Vec<u8>) -> NewRecord {
    let record = NewRecord::new(payload).key(key_of(value).to_string());
    if is_deletion(value) { record.header(DELETED, "") } else { record }
}

/// Looks every key up, and one that no record has. Describes an answer that a scan does not give.
pub(super) fn wrong_answer(log: &Log) -> Result<Option<String>, Box<dyn Error>> {
    let mode = mode_of(log.name().as_str());
    if mode != Keys::None && log.keys() != mode {
        return Ok(Some(format!("{log:?} has lost its setting for keys")));
    }
    if log.keys() == Keys::None {
        return Ok(None);
    }
    let keys = (0..=KEYS).map(|key| Bytes::from(key.to_string()));
    let selects = keys.flat_map(|key| [Select::Newest(key.clone()), Select::History(key)]);
    // The lookups come first, so that they find nothing that the scan has fetched.
    let answers: Vec<_> =
        selects.map(|it| look_up(log, &it).map(|found| (it, found))).collect::<Result<_, _>>()?;
    let scanned = records(log)?;
    let parts = |record: &Record| (record.offset, record.payload.clone(), record.is_deletion());
    for (select, (found, end)) in answers {
        let of_key = scanned.iter().filter(|record| record.offset < end && record.key() == select.key());
        let mut expected: Vec<_> = of_key.map(parts).collect();
        if matches!(select, Select::Newest(_)) {
            expected = expected.pop().into_iter().collect();
        }
        if !found.iter().map(parts).eq(expected) {
            return Ok(Some(format!(
                "{log:?} has other records for the key {:?} than a scan finds",
                select.key()
            )));
        }
    }
    Ok(None)
}

/// Returns true if some open log answers a lookup without waiting.
pub(super) fn answers_at_once(store: &Store) -> bool {
    let mut logs = store.names().into_iter().filter_map(|(_, name)| store.get_open(&name));
    logs.any(|log| log.try_lookup(&Lookup::new(log.name().clone(), Select::Newest("0".into()))).is_some())
}

/// Returns the records of all pages, and the end for which they stand.
fn look_up(log: &Log, select: &Select) -> Result<(Vec<Record>, Offset), Box<dyn Error>> {
    let (mut asked, mut found, visible) =
        (Lookup::new(log.name().clone(), select.clone()), Vec::new(), log.visible());
    loop {
        let Some(page) = log.lookup(&asked)? else { continue };
        found.extend(page.records.into_iter().map(|found| found.record));
        match page.next {
            Some(next) => asked.after = Some((page.position, next)),
            // An answer from before the visible end is compared with all records up to there.
            None => return Ok((found, page.position.offset.max(visible))),
        }
    }
}
