//! The store of a node in memory.
//!
//! A runtime with paused time moves its clock whenever all tasks wait, and would not wait for the store's threads. So a task commits
//! in their place, and the times of records come from the runtime's timer.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::ready;

use netchan_proto::Timestamp;
use netchan_store::disk::SimDisk;
use netchan_store::{Clock, Commit, Store, StoreOptions, SystemClock};

use super::Settings;
use crate::driver::{Runtime, Timer};
use crate::error::{Error, ErrorKind};

/// Gives `settings` a new store and its clock. Returns the task that commits.
pub(super) fn open<Rt: Runtime>(runtime: &Rt, settings: &mut Settings) -> Result<Rt::TaskHandle, Error> {
    refuse_contradictions(settings)?;
    let began = SystemClock.now();
    let clock: Arc<dyn Clock> = Arc::new(TimerClock { began, state: Mutex::new((runtime.timer(), began)) });
    let options =
        StoreOptions { commit: Commit::Manual, clock: Arc::clone(&clock), ..settings.store.clone() };
    let store = Store::open(Arc::new(SimDisk::new(0)), options)?;
    settings.apply_to(&store);
    store.disable_journal(); // its syncs cost nothing
    (settings.node.store, settings.node.clock) = (Some(store.clone()), clock);
    let mut timer = runtime.timer();
    Ok(Rt::spawn(Box::pin(poll_fn(move |cx| {
        loop {
            let due = store.poll_commits(cx.waker()).map(|wait| timer.now().plus(wait));
            ready!(timer.poll(due, cx));
        }
    }))))
}

fn refuse_contradictions(settings: &Settings) -> Result<(), Error> {
    let joining = &settings.joining;
    let contradictions = [
        ("data_dir", settings.data_dir.is_some()),
        ("shared", settings.shared),
        ("guest", settings.guest),
        ("standby", settings.standby),
        ("bucket", settings.bucket.is_some()),
        ("listen", settings.must_listen),
        ("listen_on", settings.listener.is_some()),
        ("listen_if_free", settings.listen.is_some()),
        ("lan", joining.lan && joining.is_member),
        ("find_through_lan", joining.lan),
        ("join", joining.is_member),
        ("find_through", !joining.seeds.is_empty()),
    ];
    let Some((name, _)) = contradictions.into_iter().find(|(_, is_set)| *is_set) else { return Ok(()) };
    let what = format!(
        "in_memory() cannot be combined with {name}(): a node in memory has no files, no port and no cluster"
    );
    Err(Error::new(ErrorKind::Config, what))
}

/// The system's time at the start, plus the time that has passed on the runtime's timer.
struct TimerClock<T> {
    began: Timestamp,
    /// The timer, and the last reading.
    state: Mutex<(T, Timestamp)>,
}

impl<T: Timer> Clock for TimerClock<T> {
    fn now(&self) -> Timestamp {
        let (timer, last) = &mut *self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let passed = i64::try_from(timer.now().0).unwrap_or(i64::MAX);
        // Events keep their order while the timer stands still, and on threads that do not see its paused time.
        *last = self.began.plus_nanos(passed).max(last.plus_nanos(1));
        *last
    }
}
