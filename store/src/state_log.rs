//! Keys and values that a store keeps beside its channels: cursors, the last deletions, and notes of how logs ended.
//!
//! They are stored in a log under `state/`. A record has the key, and as its payload a byte that says whether the key is set or
//! removed, followed by the value. The last record of a key counts. The log is compacted by beginning a new segment with all current
//! values and removing the older segments.

mod cursor_index;
mod deletions;
mod marks;
pub(crate) mod notes;
mod patterns;
mod reopen;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use netchan_proto::batch::{Batch, BatchError, BatchHeader, HEADER_LEN};
use netchan_proto::{ChannelName, Offset, RecordRef};

use self::cursor_index::CursorIndex;
use self::deletions::DeletionsSize;
use crate::cursor_entry::prefix_of;
use crate::error::{log_unusable, store_error};
use crate::log::{Env, Log, Past};
use crate::meta::Meta;
use crate::sync::{Mutex, locked};
use crate::table_sizes::table_sizes;
use crate::{AppendError, LogError, StoreError};

/// The first byte of a payload that removes its key.
const REMOVED: u8 = 0;
/// The first byte of a payload that sets its key.
const SET: u8 = 1;
/// Bytes read at a time.
const CHUNK: usize = 1 << 20;
/// The log is compacted once this many times the size of the current values was written.
const COMPACT_FACTOR: usize = 4;
/// Keys that a compaction copies at a time. Changes wait meanwhile.
const COMPACT_SLICE: usize = 8192;

/// Begins the key of all that is kept for producers. The id of their log follows.
pub(crate) const NOTE: &[u8] = b"note/";

/// A key and its new value; `None` removes the key.
pub(crate) type Change = (Vec<u8>, Option<Vec<u8>>);

/// The current values, for a decision what to change.
pub(crate) struct Values<'a>(&'a Table);

impl Values<'_> {
    pub(crate) fn get(&self, key: &[u8]) -> Option<&Bytes> {
        self.0.values.get(key)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.live
    }

    /// The number of keys that begin with `prefix`.
    pub(crate) fn count(&self, prefix: &[u8]) -> usize {
        self.scan(prefix).count()
    }

    fn scan<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = (&'a Bytes, &'a Bytes)> {
        self.scan_after(prefix, None)
    }

    /// The keys that begin with `prefix` and come after `after`, in order, with their values.
    pub(crate) fn scan_after<'a>(
        &'a self,
        prefix: &'a [u8],
        after: Option<&'a [u8]>,
    ) -> impl Iterator<Item = (&'a Bytes, &'a Bytes)> {
        let from = after.filter(|after| *after >= prefix).map_or(Bound::Included(prefix), Bound::Excluded);
        self.0
            .values
            .range::<[u8], _>((from, Bound::Unbounded))
            .take_while(move |(key, _)| key.starts_with(prefix))
    }
}

/// Keys and values that survive power loss. Cheap to clone.
#[derive(Clone)]
pub struct StateLog {
    env: Arc<Env>,
    /// It is replaced after a failure, under the table's lock.
    log: Arc<Mutex<Log>>,
    table: Arc<Mutex<Table>>,
    /// The owner of this handle syncs after its [changes](Self::change).
    defers_sync: bool,
}

#[derive(Default)]
struct Table {
    values: BTreeMap<Bytes, Bytes>,
    /// Bytes of `values`.
    live: usize,
    /// Bytes written since the last compaction.
    written: usize,
    is_compacting: bool,
    /// The log has failed or refused a change, and may lack some of `values`.
    is_ahead: bool,
    is_closed: bool,
    cursors: CursorIndex,
    deletions: DeletionsSize,
}

impl fmt::Debug for StateLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateLog").field("keys", &locked(&self.table).values.len()).finish()
    }
}

impl Table {
    /// Applies the changes in a log, and tells the pins of `env` of them.
    fn replay(&mut self, log: &Log, env: Option<&Env>) -> Result<(), StoreError> {
        let pins = env.map(|env| &env.pins);
        let mut from = log.first();
        while from < log.visible() {
            let read = match log.read(from, CHUNK) {
                Ok(read) => read,
                Err(LogError::Damaged { to, .. }) => {
                    self.drop_marks();
                    from = to;
                    continue;
                }
                Err(error) => return Err(store_error(&log.0.dir)(error)),
            };
            let mut rest = read.bytes;
            while let Some(batch) = split_batch(log, &mut rest) {
                let Ok(batch) = batch else {
                    tracing::error!(from = from.0, "skipping a damaged batch of the state log");
                    self.drop_marks();
                    continue;
                };
                for record in batch.records().map_while(Result::ok) {
                    if let (Some(key), false) = (record.key(), record.payload.is_empty()) {
                        let value = StateLog::value(&record.payload);
                        if let Some(pins) = pins {
                            pins.note(record.offset, key, value);
                        }
                        self.set(key, value);
                    }
                }
            }
            from = read.next;
            // Otherwise every replayed change would stay in memory until the end.
            if let Some(pins) = pins {
                pins.settle(from.min(log.durable()));
            }
        }
        Ok(())
    }

    /// Lost records may have changed them. An outdated mark would make its producer send records twice; without one it gets an error.
    fn drop_marks(&mut self) {
        let marks: Vec<Bytes> = self.values.keys().filter(|key| marks::is_mark_key(key)).cloned().collect();
        marks.iter().for_each(|key| self.set(key, None));
    }

    fn set(&mut self, key: &[u8], value: Option<&[u8]>) {
        let old = match value {
            Some(value) => {
                self.live += key.len() + value.len();
                self.values.insert(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))
            }
            None => self.values.remove(key),
        };
        if let Some(old) = old {
            self.live = self.live.saturating_sub(key.len() + old.len());
            self.cursors.remove(key, &old);
            self.deletions.remove(key, &old);
        }
        if let Some(value) = value {
            self.cursors.add(key, value);
            self.deletions.add(key, value);
        }
        self.written += key.len() + value.map_or(0, <[u8]>::len) + HEADER_LEN;
    }
}

impl StateLog {
    pub(crate) fn open(
        env: &Arc<Env>,
        dir: &str,
        meta: &Meta,
        channels: impl Iterator<Item = ChannelName>,
    ) -> Result<StateLog, StoreError> {
        let log = Log(crate::log::open(env, dir, meta, Past::default())?);
        let mut table = Table { cursors: CursorIndex::new(channels), ..Table::default() };
        table.replay(&log, Some(env))?;
        let log = Arc::new(Mutex::new(log));
        Ok(StateLog { env: Arc::clone(env), log, table: Arc::new(Mutex::new(table)), defers_sync: false })
    }

    pub(crate) fn deferring_sync(&self) -> StateLog {
        StateLog { defers_sync: true, ..self.clone() }
    }

    /// The value in a record's payload; `None` if it removes the key.
    pub(crate) fn value(payload: &[u8]) -> Option<&[u8]> {
        payload.split_first().filter(|(kind, _)| **kind == SET).map(|(_, value)| value)
    }

    /// The value of `key`.
    pub fn get(&self, key: &[u8]) -> Option<Bytes> {
        locked(&self.table).values.get(key).cloned()
    }

    /// The keys that begin with `prefix`, in order, with their values.
    pub fn scan(&self, prefix: &[u8]) -> Vec<(Bytes, Bytes)> {
        self.read(|values| values.scan(prefix).map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    /// Looks at the current values. Changes wait meanwhile.
    pub(crate) fn read<T>(&self, look: impl FnOnce(&Values<'_>) -> T) -> T {
        look(&Values(&locked(&self.table)))
    }

    pub(crate) fn set_cursor_limit(&self, limit: usize) {
        locked(&self.table).cursors.limit = limit;
    }

    /// Notes that a channel was created or deleted, which decides whether its cursors are orphans.
    pub(crate) fn set_channel(&self, name: &ChannelName, exists: bool) {
        let Table { values, cursors, .. } = &mut *locked(&self.table);
        match exists {
            true => cursors.channels.insert(name.clone(), 0),
            false => cursors.channels.remove(name),
        };
        let prefix = Bytes::from(prefix_of(name));
        for (key, value) in values.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix)) {
            cursors.remove(key, value);
            cursors.add(key, value);
        }
    }

    /// Sets `key`, which has at most 64 KiB, durably. Concurrent calls share one sync. Blocks on the disk.
    ///
    /// # Errors
    /// [`StoreError::Io`]: after a crash, the key may have the old value or the new one. The next change opens the log again.
    /// [`StoreError::Closed`].
    pub fn put(&self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        self.put_all([(key, Some(value))])
    }

    /// Sets a key that a crash may lose, and leaves the sync to the committer. Call [`compact_if_due`](Self::compact_if_due) later.
    pub(crate) fn put_hint(&self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        let mut table = locked(&self.table);
        let log = self.working_log(&mut table)?;
        self.set(&log, &mut table, key, Some(value))
    }

    /// Removes `key` durably. Blocks on the disk.
    ///
    /// # Errors
    /// As [`StateLog::put`].
    pub fn remove(&self, key: &[u8]) -> Result<(), StoreError> {
        if self.get(key).is_none() {
            // An earlier removal may have failed after it took the key out of the table.
            return self.working_log(&mut locked(&self.table)).map(drop);
        }
        self.put_all([(key, None)])
    }

    /// Sets several keys with one sync; `None` removes a key. After a power cut the first few changes may be there without the others.
    /// Blocks on the disk.
    ///
    /// # Errors
    /// As [`StateLog::put`].
    pub fn put_all<'a>(
        &self,
        changes: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Result<(), StoreError> {
        {
            let mut table = locked(&self.table);
            let log = self.working_log(&mut table)?;
            for (key, value) in changes {
                self.set(&log, &mut table, key, value)?;
            }
        }
        self.compact_if_due()?;
        self.sync()
    }

    /// Makes the changes that `decide` returns for the current values, which no other thread changes in between. When this returns, the
    /// changes and all that `decide` has seen are durable. If `decide` fails, nothing was changed. Blocks on the disk.
    pub(crate) fn change<T, E: From<StoreError>>(
        &self,
        decide: impl FnOnce(&Values<'_>) -> Result<(T, Vec<Change>), E>,
    ) -> Result<T, E> {
        let decided = {
            let mut table = locked(&self.table);
            let log = self.working_log(&mut table)?;
            let (decided, changes) = decide(&Values(&table))?;
            let mut next = Some(changes);
            while let Some(changes) = next {
                for (key, value) in &changes {
                    self.set(&log, &mut table, key, value.as_deref())?;
                }
                next = Values(&table).next_excess().or_else(|| Values(&table).next_excess_deletion());
            }
            decided
        };
        self.compact_if_due()?;
        if !self.defers_sync {
            self.sync()?;
        }
        Ok(decided)
    }

    fn log(&self) -> Log {
        locked(&self.log).clone()
    }

    fn set(&self, log: &Log, table: &mut Table, key: &[u8], value: Option<&[u8]>) -> Result<(), StoreError> {
        let offset = append(log, key, value)?;
        self.env.pins.note(offset, key, value);
        table.set(key, value);
        Ok(())
    }

    /// Makes all changes durable.
    pub(crate) fn sync(&self) -> Result<(), StoreError> {
        // The caller's changes may be in a log that has been replaced since. They count once the new one has caught up.
        let log = self.working_log(&mut locked(&self.table))?;
        let durable = sync(&log)?;
        self.env.pins.settle(durable);
        Ok(())
    }

    pub(crate) fn compact_if_due(&self) -> Result<(), StoreError> {
        let mut table = locked(&self.table);
        let (keys, bytes, before) = (table.values.len(), table.live, table.written);
        if table.is_compacting || before <= table_sizes().state_log.max(bytes * COMPACT_FACTOR) {
            return Ok(());
        }
        let log = self.working_log(&mut table)?;
        table.is_compacting = true;
        drop(table);
        let compacted = self.compact(&log);
        let mut table = locked(&self.table);
        table.is_compacting = false;
        compacted?;
        tracing::debug!(keys, bytes, before, "compacted the state log");
        table.written -= before - bytes;
        Ok(())
    }

    /// Begins a new segment with all current values, and removes the older ones once it is durable. A key that changes meanwhile gets
    /// into that segment by the change.
    fn compact(&self, log: &Log) -> Result<(), StoreError> {
        sync(log)?;
        let from = log.0.roll();
        let mut last = None;
        while let Some(key) = self.copy_slice(log, last.as_deref())? {
            last = Some(key);
            // This gives the waiting changes their turn.
            sync(log)?;
        }
        // A key that was removed before its slice is in no new segment, so that removal must be durable.
        sync(log)?;
        debug_assert!(from <= log.durable(), "the values are removed before their copies are durable");
        log.0.remove_before(from);
        Ok(())
    }

    /// Appends the next keys again, and returns the last of them.
    fn copy_slice(&self, log: &Log, after: Option<&[u8]>) -> Result<Option<Bytes>, StoreError> {
        self.read(|values| {
            let mut last = None;
            for (key, value) in values.scan_after(&[], after).take(COMPACT_SLICE) {
                append(log, key, Some(value))?;
                last = Some(key);
            }
            Ok(last.cloned())
        })
    }

    pub(crate) fn close(&self) {
        locked(&self.table).is_closed = true;
        self.log().0.close();
    }
}

fn append(log: &Log, key: &[u8], value: Option<&[u8]>) -> Result<Offset, StoreError> {
    let mut payload = vec![if value.is_some() { SET } else { REMOVED }];
    payload.extend_from_slice(value.unwrap_or_default());
    let record = RecordRef { payload: &payload, key: Some(key), headers: &[] };
    loop {
        match log.append(&record) {
            Ok(offset) => return Ok(offset),
            Err(AppendError::Full) => drop(sync(log)?),
            Err(AppendError::Closed) => return Err(StoreError::Closed),
            Err(error) => return Err(log_unusable(&log.0.dir, error)),
        }
    }
}

fn sync(log: &Log) -> Result<Offset, StoreError> {
    log.sync().map_err(store_error(&log.0.dir))
}

/// Splits the first batch off `rest`, whose headers are intact. The inner error is a damaged body.
fn split_batch(log: &Log, rest: &mut Bytes) -> Option<Result<Batch, BatchError>> {
    let header = BatchHeader::decode(rest.first_chunk()?, &log.id().0).ok()?;
    let len = header.stored_len();
    (len <= rest.len()).then(|| Batch::verify_body(header, rest.split_to(len)))
}
