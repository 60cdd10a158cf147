//! Notices a write or sync that does not return. The threads that wait for it cannot tell anybody, so a thread of its own watches them.
//!
//! An operation only leaves its number in a slot while it runs, and reads no clock. The watcher looks at the slots once a second, and
//! sleeps while the store is idle.

use std::collections::HashMap;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use netchan_proto::limits::DISK_STALL;

use crate::Commit;

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Further operations at a time are not watched. A stall that holds them up shows in the others.
const SLOTS: usize = 64;
const FREE: u64 = 0;

#[derive(Debug)]
pub(crate) struct Activity {
    begun: AtomicU64,
    running: [AtomicU64; SLOTS],
    /// In seconds, as of the watcher's last look.
    longest_wait: AtomicU64,
    watcher: OnceLock<Thread>,
    /// The watcher sleeps until an operation begins.
    is_asleep: AtomicBool,
    is_stopped: AtomicBool,
}

impl Activity {
    /// A store without threads of its own gets no watcher either.
    pub(crate) fn new(commit: Commit) -> Arc<Activity> {
        let activity = Arc::new(Activity {
            begun: AtomicU64::new(0),
            running: [const { AtomicU64::new(FREE) }; SLOTS],
            longest_wait: AtomicU64::new(0),
            watcher: OnceLock::new(),
            is_asleep: AtomicBool::new(false),
            is_stopped: AtomicBool::new(false),
        });
        if commit != Commit::Manual {
            let weak = Arc::downgrade(&activity);
            match thread::Builder::new().name("netchan-watch".to_owned()).spawn(move || watch(&weak)) {
                Ok(started) => drop(activity.watcher.set(started.thread().clone())),
                Err(error) => {
                    tracing::warn!(%error, "cannot start a thread: a disk that stalls will not be reported")
                }
            }
        }
        activity
    }

    /// Runs an operation that waits for the disk.
    pub(crate) fn run<T>(&self, operation: impl FnOnce() -> T) -> T {
        let number = self.begun.fetch_add(1, SeqCst) + 1;
        let slot =
            self.running.iter().find(|slot| slot.compare_exchange(FREE, number, SeqCst, SeqCst).is_ok());
        if self.is_asleep.load(SeqCst) {
            self.wake_watcher();
        }
        let result = operation();
        slot.inspect(|slot| slot.store(FREE, SeqCst));
        result
    }

    pub(crate) fn begun(&self) -> u64 {
        self.begun.load(SeqCst)
    }

    pub(crate) fn longest_wait(&self) -> Duration {
        Duration::from_secs(self.longest_wait.load(SeqCst))
    }

    pub(crate) fn stop_watching(&self) {
        self.is_stopped.store(true, SeqCst);
        self.wake_watcher();
    }

    fn wake_watcher(&self) {
        self.is_asleep.store(false, SeqCst);
        self.watcher.get().inspect(|watcher| watcher.unpark());
    }

    fn running(&self) -> impl Iterator<Item = u64> {
        self.running.iter().map(|slot| slot.load(SeqCst)).filter(|number| *number != FREE)
    }

    /// Publishes the result of a look, and logs when a stall begins and ends.
    fn report(&self, wait: Duration) {
        let before = Duration::from_secs(self.longest_wait.swap(wait.as_secs(), SeqCst));
        match (before >= DISK_STALL, wait >= DISK_STALL) {
            (false, true) => tracing::warn!(
                "the disk is stalled: a write or sync has been waiting for {} s, and so do the records behind it",
                wait.as_secs()
            ),
            (true, false) => tracing::warn!("the disk answers again after {} s", before.as_secs()),
            _ => {}
        }
    }
}

impl Drop for Activity {
    fn drop(&mut self) {
        self.wake_watcher();
    }
}

fn watch(weak: &Weak<Activity>) {
    let mut first_seen: HashMap<u64, Instant> = HashMap::new();
    let mut begun = 0;
    while let Some(activity) = weak.upgrade().filter(|activity| !activity.is_stopped.load(SeqCst)) {
        let now = Instant::now();
        let since = |number| (number, first_seen.get(&number).copied().unwrap_or(now));
        first_seen = activity.running().map(since).collect();
        activity.report(first_seen.values().min().map_or(Duration::ZERO, |oldest| now - *oldest));

        let before = std::mem::replace(&mut begun, activity.begun());
        activity.is_asleep.store(begun == before && first_seen.is_empty(), SeqCst);
        // An operation that began before the flag was set has woken nobody.
        let is_idle = activity.is_asleep.load(SeqCst)
            && activity.begun() == begun
            && activity.running().next().is_none();
        drop(activity);
        if is_idle { thread::park() } else { thread::park_timeout(LOOK_INTERVAL) }
    }
}
