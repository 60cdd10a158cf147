//! Fetches the extents of evicted segments that readers want, and those that they will want next.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use netchan_proto::Instant;
use netchan_proto::bucket::{Chain, Extent, FileName, RequestId};

use crate::link::Tracker;

/// Extents that are fetched ahead of a reader, and for all readers at a time.
const READ_AHEAD: usize = 8;
const PARALLEL: usize = 16;
/// Without any reply for this time, readers get an error and free their threads.
const PATIENCE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Reads {
    asked: BTreeMap<RequestId, (FileName, Extent)>,
    waiting_since: Option<Instant>,
    pub(super) bytes_fetched: u64,
}

impl Reads {
    pub(super) fn step(&mut self, tracker: &Tracker, chain: &mut Chain, now: Instant) {
        let (mut tracked, manifest) = (tracker.lock(), chain.manifest());
        // An extent that finds no room is wanted again when its reader wakes up.
        let wanted = std::mem::take(&mut tracked.blocks.wanted).into_iter().map(|place| (place, 1));
        let ahead =
            std::mem::take(&mut tracked.blocks.ahead).into_iter().map(|place| (place, 1 + READ_AHEAD));
        let mut extents = Vec::new();
        for ((first, pos), count) in wanted.chain(ahead) {
            let following = tracked.evicted.range(first.and_later()).flat_map(|(&file, _)| {
                manifest
                    .extents_from(file, if file == first { pos } else { 0 })
                    .iter()
                    .map(move |extent| (file, *extent))
            });
            extents.extend(
                following.take(count).filter(|(file, extent)| !tracked.blocks.has((*file, extent.pos))),
            );
        }
        let was_stalled = tracked.blocks.is_stalled;
        drop(tracked);
        for (file, extent) in extents {
            if self.asked.len() < PARALLEL && self.asked.values().all(|asked| *asked != (file, extent)) {
                self.asked.insert(chain.fetch(extent.object, extent.range(), now), (file, extent));
            }
        }
        if !was_stalled
            && !self.asked.is_empty()
            && now.since(*self.waiting_since.get_or_insert(now)) >= PATIENCE
        {
            tracker.announce(|tracked| tracked.blocks.is_stalled = true);
        }
    }

    pub(super) fn handle_fetched(&mut self, tracker: &Tracker, id: RequestId, reply: Option<Bytes>) {
        let Some((file, extent)) = self.asked.remove(&id) else { return };
        self.waiting_since = None;
        self.bytes_fetched += u64::from(extent.len);
        let bytes = match reply {
            // A copy, since the reply may be a part of a larger buffer.
            Some(bytes) if extent.matches(&bytes) => Ok(Bytes::copy_from_slice(&bytes)),
            Some(_) => Err(extent.object.damaged("its checksum is wrong")),
            None => Err(extent.object.damaged("it is missing")),
        };
        tracker.announce(|tracked| {
            tracked.blocks.is_stalled = false;
            tracked.blocks.insert(file, &extent, bytes);
        });
    }
}
