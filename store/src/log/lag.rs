//! How far a reader is behind the visible end. For monitoring, so it is approximate and reads no batch.

use std::time::Duration;

use netchan_proto::{Offset, Timestamp};

use super::handle::Log;
use super::log_clock::Reading;
use crate::sync::locked;

/// What is between an offset and the visible end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// When the first record after the offset was sent by the clock, or one up to about 32 KiB before it. `None` at the end, and
    /// where the log would have to search for it.
    pub time: Option<Timestamp>,
    /// Bytes, to about 32 KiB.
    pub bytes: u64,
}

impl Log {
    pub(crate) fn retention(&self) -> netchan_proto::Retention {
        locked(&self.0.state).retention
    }

    /// How far a reader that continues at `from` is behind. May read the lengths of closed segments, but no batch.
    pub fn lag(&self, from: Offset) -> Lag {
        let (time, segments, visible_pos) = {
            let state = locked(&self.0.state);
            let from = from.max(state.first());
            if from >= state.visible() {
                return Lag::default();
            }
            let at = state.segments.partition_point(|segment| segment.base <= from).saturating_sub(1);
            let time = state.tail.get(from).map(|batch| batch.header.base_time);
            (time, state.segments[at..].to_vec(), state.visible_pos)
        };
        let [here, ..] = &segments[..] else { return Lag::default() };
        let (at, near) = here.index().near(from);
        let closed = self.0.bytes_of(&segments[..segments.len() - 1]);
        let sent = time.or(near).map(|time| locked(&self.0.state).queue.times.sent_at(time));
        Lag { time: sent, bytes: (closed + visible_pos).saturating_sub(at.pos) }
    }

    /// When the record with this time was sent, by the clock as it is set now.
    #[doc(hidden)]
    #[must_use]
    pub fn sent_at(&self, time: Timestamp) -> Timestamp {
        locked(&self.0.state).queue.times.sent_at(time)
    }

    /// A function that returns the time that has passed since the delayed job with a given time was sent, whatever the clock was set to.
    /// It has one reading of the clocks, for the jobs that are in the log now. Waits for the disk if it finds that the clock was set, and
    /// once in a log whose jobs were stored without an anchor.
    #[doc(hidden)]
    pub fn job_ages(&self) -> impl Fn(Timestamp) -> Duration + use<> {
        let mut state = locked(&self.0.state);
        let now = Reading::new(&*self.0.env.options.clock);
        let was_saved = state.queue.times.is_saved();
        state.queue.times.see_for_delay(now);
        let has_changed = was_saved && !state.queue.times.is_saved();
        let times = state.queue.times.clone();
        drop(state);
        if has_changed {
            // After a reboot, nothing else would tell this change from time that has passed.
            let writer = locked(&self.0.writer);
            if !writer.is_stopped {
                self.0.see_clock(now.time());
            }
        }
        move |time| now.time().since(times.job_sent_at(time))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use netchan_proto::{AsRecord, ChannelName, Offset, Timestamp};

    use crate::disk::SimDisk;
    use crate::{Clock, Commit, LogOptions, Store, StoreOptions};

    /// A clock that advances by a millisecond each time it is read.
    #[derive(Default)]
    struct Steps(std::sync::atomic::AtomicI64);

    impl Clock for Steps {
        fn now(&self) -> Timestamp {
            Timestamp(self.0.fetch_add(1_000_000, std::sync::atomic::Ordering::Relaxed))
        }
    }

    #[test]
    fn lag_in_bytes_and_time_spans_segments_and_the_part_that_is_not_in_memory() {
        let options = StoreOptions {
            commit: Commit::Manual,
            clock: Arc::new(Steps::default()),
            tail_cache: 64 << 10,
            ..StoreOptions::default()
        };
        let store = Store::open(Arc::new(SimDisk::new(1)), options).unwrap();
        let options = LogOptions { segment_bytes: 512 << 10, ..LogOptions::default() };
        let log = store.create_or_open(&ChannelName::new("a").unwrap(), &options).unwrap();
        let payload = vec![7; 4000];
        for _ in 0..400 {
            log.append(&payload[..].as_record()).unwrap();
            store.run_commits(Timestamp(0));
        }
        assert!(log.info().segments > 2, "several segments");
        assert_eq!(log.lag(Offset(400)), super::Lag::default());
        let mut before = log.lag(Offset(0));
        assert!(before.bytes.abs_diff(log.info().bytes) < 64 << 10 && before.time.is_some());
        for at in 1..400 {
            let lag = log.lag(Offset(at));
            assert!(lag.bytes <= before.bytes && lag.time >= before.time, "{at}");
            let bytes = (400 - at) * 4090;
            assert!(lag.bytes.abs_diff(bytes) < 64 << 10, "{at}: {} and not {bytes}", lag.bytes);
            before = lag;
        }
    }
}
