//! A stop, and the first list after a kill, keep many syncs in progress at a time.

use std::collections::BTreeSet;
use std::sync::{Condvar, Mutex};
use std::time::Duration;

use super::*;

const CHANNELS: usize = 200;
const AT_ONCE: usize = 32;

/// Holds the syncs of segments up until so many wait at once.
#[derive(Default)]
struct Meeting {
    /// `None` while syncs pass.
    waiting: Mutex<Option<BTreeSet<String>>>,
    ended: Condvar,
}

impl Meeting {
    fn attend(&self, path: &str) {
        let mut waiting = self.waiting.lock().unwrap();
        let Some(paths) = waiting.as_mut().filter(|_| path.starts_with("channels/")) else { return };
        paths.insert(path.to_owned());
        if paths.len() == AT_ONCE {
            *waiting = None;
            self.ended.notify_all();
        }
        let (_waiting, waited) =
            self.ended.wait_timeout_while(waiting, Duration::from_secs(60), |it| it.is_some()).unwrap();
        assert!(!waited.timed_out(), "fewer than {AT_ONCE} syncs at a time");
    }

    #[track_caller]
    fn must_happen_in<T>(&self, work: impl FnOnce() -> T) -> T {
        *self.waiting.lock().unwrap() = Some(BTreeSet::new());
        let result = work();
        assert!(self.waiting.lock().unwrap().is_none());
        result
    }
}

fn open(disk: &SimDisk, meeting: &Arc<Meeting>) -> Store {
    let meeting = Arc::clone(meeting);
    let disk = HookedDisk::new(disk.clone()).before_each_sync(move |path| meeting.attend(path));
    let options = StoreOptions { max_open_files: 4096, idle_after: Duration::MAX, ..StoreOptions::default() };
    Store::open(Arc::new(disk), options).unwrap()
}

/// Has each channel make a record of this length durable.
fn fill(store: &Store, len: usize) {
    let create = |index| store.create_or_open(&name(&format!("c{index}")), &LogOptions::default()).unwrap();
    let logs: Vec<_> = (0..CHANNELS).map(create).collect();
    logs.iter().for_each(|log| _ = append(log, &"x".repeat(len)));
    logs.iter().for_each(|log| durable(log, log.queued()));
}

#[test]
fn a_stop_closes_many_logs_at_a_time() {
    let meeting = Arc::default();
    let store = open(&SimDisk::new(1), &meeting);
    // The second record finds each log busy. So it reserves space, which the stop releases with a sync.
    fill(&store, 9000);
    fill(&store, 9000);
    meeting.must_happen_in(|| store.close());
}

#[test]
fn a_list_recovers_many_logs_at_a_time_and_one_for_monitoring_none() {
    let disk = SimDisk::new(1);
    let killed = Store::open(Arc::new(disk.clone()), StoreOptions::default()).unwrap();
    killed.disable_journal();
    fill(&killed, 1);
    let meeting = Arc::default();
    let store = open(&disk.fork(1), &meeting);
    assert_eq!(store.list_ready().len(), 0);
    assert_eq!(meeting.must_happen_in(|| store.list(None, "", usize::MAX).unwrap()).len(), CHANNELS);
    assert_eq!(store.list_ready().len(), CHANNELS);
}

#[test]
fn the_last_checkpoint_syncs_many_segments_at_a_time() {
    let (disk, clock) = (SimDisk::new(1), HandClock::default());
    let store = Store::open(Arc::new(disk.clone()), StoreOptions { max_open_files: 4096, ..options(&clock) })
        .unwrap();
    for index in 0..CHANNELS {
        append(&store.create_or_open(&name(&format!("c{index}")), &LogOptions::default()).unwrap(), "one");
    }
    store.run_commits(clock.now());
    let (killed, meeting) = (disk.fork(1), Arc::new(Meeting::default()));
    meeting.must_happen_in(|| open(&killed, &meeting).close());
    assert!(!has_journal(&killed));
}
