//! Runs an [`Engine`] against a real bucket and clock: in a thread for a [`Replica`], or in the caller to restore and mend.

use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::task::{Context, Poll};
use std::time::Duration;

use netchan_proto::Instant;
use netchan_proto::bucket::{BucketRole, BucketStatus, Reply, Request, RequestId};

use super::engine::Engine;
use super::follower::Goal;
use super::options::{Bucket, BucketOptions};
use super::salvage::Restored;
use super::selection::Selection;
use crate::disk::{Disk, DiskLock};
use crate::link::trace::Whereabouts;
use crate::link::{Hook, Link, Tracker, repaired};
use crate::meta::failed;
use crate::store::identity::Identities;
use crate::{Store, StoreError, StoreOptions};

/// The time that closing waits for a bucket that makes no progress, unless it is told another time.
const CLOSE_PATIENCE: Duration = Duration::from_secs(10);

/// A data directory that is tied to a bucket, as its owner or as a follower.
///
/// It holds the directory's lock until its role is [final](BucketRole::is_final) and its store is closed. Dropping it
/// [closes](Self::close) it in the background.
#[derive(derive_more::Debug)]
pub struct Replica {
    disk: Arc<dyn Disk>,
    #[debug(skip)]
    tracker: Arc<Tracker>,
}

impl Replica {
    /// Locks a data directory, and begins to compare it with the bucket. If they do not belong together, or the bucket cannot be used,
    /// the role becomes [`Failed`](BucketRole::Failed). Blocks on the disk.
    ///
    /// # Errors
    /// [`StoreError::Locked`] if another store or replica has the directory; [`StoreError::Io`], [`StoreError::Damaged`].
    pub fn start(disk: Arc<dyn Disk>, options: &BucketOptions) -> Result<Replica, StoreError> {
        let driver =
            Driver::new(Arc::clone(&disk), options, Goal::Serve(Identities::new(None).next()), None)?;
        let tracker = Arc::clone(&driver.engine.tracker);
        let thread = std::thread::Builder::new().name("netchan-bucket".to_owned());
        thread
            .spawn(move || drop(driver.run(|| ())))
            .map_err(failed("starting a thread for", "the bucket"))?;
        Ok(Replica { disk, tracker })
    }

    /// As [`start`](Self::start), but the caller drives the engine. A call that would block calls `pump` instead, which must do so too.
    ///
    /// # Errors
    /// As there.
    #[doc(hidden)]
    pub fn simulate(
        disk: Arc<dyn Disk>,
        options: &BucketOptions,
        writer: [u8; 16],
        pump: Box<dyn Fn() + Send + Sync>,
        now: Instant,
    ) -> Result<(Replica, Engine), StoreError> {
        let engine = Engine::new(
            Arc::clone(&disk),
            options,
            Goal::Serve(writer),
            None,
            (Box::new(|| ()), Some(pump)),
            now,
        )?;
        Ok((Replica { disk, tracker: Arc::clone(&engine.tracker) }, engine))
    }

    /// The role, the lag, and the counts of requests.
    #[must_use]
    pub fn status(&self) -> BucketStatus {
        let tracked = self.tracker.lock();
        let mut status = tracked.status.clone();
        status.lag +=
            tracked.ended.filter(|_| !tracked.is_uploaded()).map_or(Duration::ZERO, |at| at.elapsed());
        status.lag_bytes += tracked.next_cut.bytes;
        // Also while a change without bytes is on its way, and until the engine has counted a cut that it took.
        status.lag_bytes = status.lag_bytes.max((!tracked.is_uploaded()).into());
        status
    }

    /// The node's role in the bucket.
    #[must_use]
    pub fn role(&self) -> BucketRole {
        self.tracker.lock().status.role
    }

    /// Returns true if no other node can have taken over by now. In safe mode the role alone does not say that: an owner that was
    /// frozen learns of its successor only with its next upload.
    #[doc(hidden)]
    #[must_use]
    pub fn is_sole_owner(&self) -> bool {
        self.tracker.is_sole_owner()
    }

    /// The reason why the role is [`Failed`](BucketRole::Failed) or [`Replaced`](BucketRole::Replaced).
    #[must_use]
    pub fn error(&self) -> Option<StoreError> {
        self.tracker.lock().failure().filter(|error| !matches!(error, StoreError::Closed))
    }

    /// Ready when the role is another than `known`.
    pub fn poll_role(&self, known: BucketRole, cx: &mut Context<'_>) -> Poll<BucketRole> {
        let mut tracked = self.tracker.lock();
        if tracked.status.role != known {
            return Poll::Ready(tracked.status.role);
        }
        if !tracked.role_wakers.iter().any(|waker| waker.will_wake(cx.waker())) {
            tracked.role_wakers.push(cx.waker().clone());
        }
        Poll::Pending
    }

    /// Opens the directory's store, once. Blocks until this node is the owner, and in safe mode until the bucket has all that the
    /// directory has.
    ///
    /// # Errors
    /// [`StoreError::Bucket`]; [`StoreError::Closed`] if the replica was closed, or has had a store; those of [`Store::open`].
    pub fn open_store(&self, options: StoreOptions) -> Result<Store, StoreError> {
        let logs = self.tracker.wait_until(|tracked| match tracked.status.role {
            BucketRole::Starting | BucketRole::Follower => None,
            role if role.is_final() || tracked.has_store || tracked.is_recovered || tracked.wants_close => {
                Some(Err(tracked.failure().unwrap_or(StoreError::Closed)))
            }
            _ => {
                tracked.has_store = true;
                Some(Ok(tracked.unrecovered.iter().copied().collect()))
            }
        })?;
        let (lock, tracker) = (Box::new(StoreLock(Arc::clone(&self.tracker))), Arc::clone(&self.tracker));
        let store = Store::open_locked(Arc::clone(&self.disk), lock, Some(tracker), options, false)?;
        store.open_logs(&logs).inspect_err(|_| store.close())?;
        let ticket = {
            let mut tracked = self.tracker.lock();
            tracked.is_recovered = true;
            tracked.next_cut.ticket
        };
        (self.tracker.wake)();
        if self.tracker.wait(ticket).is_err() {
            store.close();
            return Err(self.error().unwrap_or(StoreError::Closed));
        }
        Ok(store)
    }

    /// From now on, fails once changes have waited for this long without any progress. Call it before the store is closed, which in
    /// safe mode waits for the bucket.
    pub fn give_up_after(&self, patience: Duration) {
        self.tracker.lock().patience = Some(patience);
        (self.tracker.wake)();
    }

    /// Waits until the store is closed and the bucket has all of it, and lets another node take over at once. Gives up after 10 s without
    /// progress, or the time of [`give_up_after`](Self::give_up_after).
    ///
    /// # Errors
    /// [`StoreError::Bucket`]: the bucket may lack changes. They are on the disk.
    pub fn close(&self) -> Result<(), StoreError> {
        self.begin_close();
        self.tracker.wait_until(|tracked| tracked.failure());
        self.error().map_or(Ok(()), Err)
    }

    fn begin_close(&self) {
        let mut tracked = self.tracker.lock();
        tracked.wants_close = true;
        tracked.patience.get_or_insert(CLOSE_PATIENCE);
        (self.tracker.wake)();
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        self.begin_close();
    }
}

/// A store's share in the lock of its replica.
#[derive(derive_more::Debug)]
struct StoreLock(#[debug(skip)] Arc<Tracker>);

impl DiskLock for StoreLock {}

impl Drop for StoreLock {
    fn drop(&mut self) {
        self.0.announce(|tracked| tracked.has_store = false);
        (self.0.wake)();
    }
}

/// Fetches the data directory that a bucket holds, and changes nothing in the bucket. Blocks, and calls `progress` meanwhile.
///
/// The directory must have no channels, or be the copy of a follower or an interrupted restore. It may also be the owner's, which gets
/// its evicted segments back. Afterwards it can be used without the bucket, or [continue it](super::Restore::take_over).
///
/// # Errors
/// [`StoreError::Bucket`], [`StoreError::Locked`]. Another call continues.
pub fn restore(
    disk: Arc<dyn Disk>,
    bucket: Arc<dyn Bucket>,
    progress: &mut dyn FnMut(&BucketStatus),
) -> Result<BucketStatus, StoreError> {
    download(disk, &BucketOptions::new(bucket), Goal::Restore, None, progress).map(|restored| restored.status)
}

/// Compares every byte of a data directory with its bucket, and fetches what is damaged or missing. Blocks, and calls `progress`
/// meanwhile. Call it before [`repair`](crate::repair), which declares damaged records lost. The next owner then replaces the repaired
/// segments in the bucket.
///
/// # Errors
/// [`StoreError::Bucket`], [`StoreError::Locked`]. Another call continues.
pub fn mend(
    disk: Arc<dyn Disk>,
    bucket: Arc<dyn Bucket>,
    progress: &mut dyn FnMut(&BucketStatus),
) -> Result<BucketStatus, StoreError> {
    let mended = download(Arc::clone(&disk), &BucketOptions::new(bucket), Goal::Mend, None, progress)?;
    repaired::note_mend(&*disk).map_err(failed("writing to", "replica"))?;
    Ok(mended.status)
}

/// The URL of the bucket that a data directory was last used with. May run beside a store.
///
/// # Errors
/// [`StoreError::Io`], [`StoreError::Damaged`].
pub fn linked_url(disk: &dyn Disk) -> Result<Option<String>, StoreError> {
    Ok(Link::load(disk)?.map(|link| link.url))
}

/// The URL of the bucket with which a data directory can go on unasked: it has been the owner's, in this place, and has all its
/// segments. `None` for a copy, a restored directory and one that was moved. May run beside a store.
///
/// # Errors
/// [`StoreError::Io`], [`StoreError::Damaged`].
#[doc(hidden)]
pub fn owned_url(disk: &dyn Disk) -> Result<Option<String>, StoreError> {
    // Without its local size, a node that has evicted would fill its disk.
    let is_owned = |link: &Link| link.whereabouts == Whereabouts::Same && !link.evicts;
    Ok(Link::load_with_traces(disk)?.filter(is_owned).map(|link| link.url))
}

pub(super) fn download(
    disk: Arc<dyn Disk>,
    options: &BucketOptions,
    goal: Goal,
    selection: Option<Selection>,
    progress: &mut dyn FnMut(&BucketStatus),
) -> Result<Restored, StoreError> {
    let driver = Driver::new(Arc::clone(&disk), options, goal, selection)?;
    let replica = Replica { disk, tracker: Arc::clone(&driver.engine.tracker) };
    let restored = driver.run(|| progress(&replica.status()));
    replica.error().map_or(Ok(Restored { status: replica.status(), ..restored }), Err)
}

/// A reply, or `None` for news from the store.
type Input = Option<(RequestId, Reply)>;

struct Driver {
    engine: Engine,
    sender: Sender<Input>,
    inputs: Receiver<Input>,
}

impl Driver {
    fn new(
        disk: Arc<dyn Disk>,
        options: &BucketOptions,
        goal: Goal,
        selection: Option<Selection>,
    ) -> Result<Driver, StoreError> {
        let (sender, inputs) = mpsc::channel();
        let waker = sender.clone();
        let wake: Hook = Box::new(move || drop(waker.send(None)));
        Ok(Driver {
            engine: Engine::new(disk, options, goal, selection, (wake, None), Instant(0))?,
            sender,
            inputs,
        })
    }

    /// Runs until the role is final.
    fn run(mut self, mut after_step: impl FnMut()) -> Restored {
        let began = std::time::Instant::now();
        let now = || Instant(0).plus(began.elapsed());
        while let Some(deadline) = self.engine.step(now()) {
            while let Some((id, request)) = self.engine.poll_request(now()) {
                let (sender, bucket) = (self.sender.clone(), &self.engine.options.bucket);
                let done = Box::new(move |reply| drop(sender.send(Some((id, reply)))));
                match (request, self.engine.names_wanted(id)) {
                    (Request::List { folder }, Some(names)) => bucket.list_between(folder, names, done),
                    (request, _) => bucket.send(request, done),
                }
            }
            after_step();
            let first = self.inputs.recv_timeout(deadline.since(now())).ok();
            for (id, reply) in first.into_iter().chain(self.inputs.try_iter()).flatten() {
                self.engine.handle_reply(id, reply, now());
            }
        }
        self.engine.tracker.lock().ended = Some(std::time::Instant::now());
        self.engine.take_restored()
    }
}
