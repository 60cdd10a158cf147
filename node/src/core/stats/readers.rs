//! The list of streams that read from or publish to this node, with the position of each.
//!
//! A stream notes its position in memory of its own, once per batch or turn. Its lag is computed only when somebody asks for
//! the list.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use netchan_proto::wire::{ReaderInfo, ReaderKind, Readers, ReadersReply};
use netchan_proto::{ChannelName, NodeId, Offset, Timestamp};
use netchan_store::Log;

use super::counters::{ConnectionCounters, Count};
use crate::core::groups::JobGroup;
use crate::sync::Mutex;
use crate::wake::lock;

/// Batches that were sent whole.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SentBatches {
    /// Records in them.
    pub(crate) records: u64,
    /// The offset after the last of them.
    pub(crate) next: Option<Offset>,
}

/// The position of a stream, as it notes it.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct StreamProgress {
    log: OnceLock<Log>,
    offset: Count,
    is_worker: AtomicBool,
    group: OnceLock<Weak<JobGroup>>,
    /// Bytes that the receiving side still allows.
    pub(crate) credit: Count,
    pub(crate) records: Count,
    pub(crate) bytes: Count,
}

impl StreamProgress {
    /// Records which log the stream reads or publishes to, and its offset there.
    pub(crate) fn start(&self, log: &Log, next: Offset) {
        self.log.get_or_init(|| log.clone());
        self.offset.set(next.0);
    }

    /// Records the group of a worker. Its offset is that of the group, or it would seem to lag by the jobs that other workers have done.
    pub(crate) fn start_in(&self, group: &Arc<JobGroup>) {
        self.start(group.log(), group.next());
        self.group.get_or_init(|| Arc::downgrade(group));
    }

    fn offset(&self) -> Offset {
        let group = self.group.get().and_then(Weak::upgrade);
        group.map_or(Offset(self.offset.get()), |group| group.next())
    }

    /// Counts `bytes` that were sent, and the batches that are complete with them.
    pub(crate) fn add_sent(&self, counters: &ConnectionCounters, bytes: usize, done: SentBatches) {
        self.bytes.add(bytes as u64);
        counters.bytes_delivered.add(bytes as u64);
        if let Some(next) = done.next {
            self.records.add(done.records);
            counters.records_delivered.add(done.records);
            self.offset.set(next.0);
        }
    }

    pub(crate) fn set_offset(&self, next: Offset) {
        self.offset.set(next.0);
    }
}

/// What the list has of a stream.
#[derive(Debug)]
struct Entry {
    kind: ReaderKind,
    node: NodeId,
    since: Timestamp,
    channel: ChannelName,
    peer: Arc<str>,
    progress: Arc<StreamProgress>,
}

impl Entry {
    fn info(&self, id: u64) -> ReaderInfo {
        let progress = &self.progress;
        let offset = Some(progress.offset()).filter(|at| *at != Offset::NONE);
        let log = progress.log.get();
        let reads_at = offset.filter(|_| self.kind == ReaderKind::Reads);
        let lag = log.zip(reads_at).map(|(log, at)| log.lag(at)).unwrap_or_default();
        ReaderInfo {
            id,
            kind: self.kind,
            node: self.node,
            since: self.since,
            offset,
            next: log.map(Log::visible),
            time: lag.time.unwrap_or(Timestamp::MIN),
            behind: lag.bytes,
            credit: progress.credit.get(),
            records: progress.records.get(),
            bytes: progress.bytes.get(),
            channel: self.channel.clone(),
            peer: self.peer.to_string(),
        }
    }
}

/// The streams of one node that read or publish.
#[derive(Debug, Default)]
pub(crate) struct StreamList {
    last_id: AtomicU64,
    entries: Mutex<BTreeMap<u64, Arc<Entry>>>,
}

/// A stream is on the list while this lives.
#[derive(Debug)]
pub(crate) struct ListedStream {
    list: Arc<StreamList>,
    id: u64,
    progress: Arc<StreamProgress>,
}

impl ListedStream {
    pub(crate) fn of_worker(self) -> ListedStream {
        self.progress.is_worker.store(true, Ordering::Relaxed);
        self
    }

    /// Where the stream notes its position.
    pub(crate) fn progress(&self) -> &Arc<StreamProgress> {
        &self.progress
    }
}

impl Drop for ListedStream {
    fn drop(&mut self) {
        lock(&self.list.entries).remove(&self.id);
    }
}

impl StreamList {
    /// Adds a stream of `node`, which connects from `peer`.
    pub(crate) fn add(
        self: &Arc<Self>,
        kind: ReaderKind,
        channel: &ChannelName,
        (node, peer): (NodeId, &Arc<str>),
        since: Timestamp,
    ) -> ListedStream {
        let progress = Arc::new(StreamProgress::default());
        progress.offset.set(Offset::NONE.0);
        let (channel, peer) = (channel.clone(), Arc::clone(peer));
        let entry = Entry { kind, node, since, channel, peer, progress: Arc::clone(&progress) };
        // From 1 on: a request for the first page asks for those after 0.
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        lock(&self.entries).insert(id, Arc::new(entry));
        ListedStream { list: Arc::clone(self), id, progress }
    }

    /// The number of streams that read, and of those that publish.
    pub(crate) fn counts(&self) -> (u64, u64) {
        let entries = lock(&self.entries);
        let reading = entries.values().filter(|entry| entry.kind == ReaderKind::Reads).count();
        (reading as u64, (entries.len() - reading) as u64)
    }

    /// The ids of the streams of workers, in order. On the wire they look like those of receivers.
    pub(crate) fn workers(&self) -> Vec<u64> {
        let entries = lock(&self.entries);
        entries
            .iter()
            .filter(|(_, it)| it.progress.is_worker.load(Ordering::Relaxed))
            .map(|(id, _)| *id)
            .collect()
    }

    /// A page of the list. May wait for the disk.
    pub(crate) fn page(&self, asked: &Readers, limit: usize, now: Timestamp) -> ReadersReply {
        let is_wanted =
            |entry: &Entry| asked.channel.as_ref().is_none_or(|channel| *channel == entry.channel);
        let mut page: Vec<(u64, Arc<Entry>)> = lock(&self.entries)
            .range((Bound::Excluded(asked.after), Bound::Unbounded))
            .filter(|(_, entry)| is_wanted(entry))
            .take(limit.saturating_add(1))
            .map(|(id, entry)| (*id, Arc::clone(entry)))
            .collect();
        let more = page.len() > limit;
        page.truncate(limit);
        let readers = page.iter().map(|(id, entry)| entry.info(*id)).collect();
        ReadersReply { more, now, readers }
    }
}
