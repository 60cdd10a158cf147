//! A node's use of its bucket as a state machine. It has a disk, but its caller brings the time and sends the requests.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::Instant;
use netchan_proto::bucket::{
    BucketError, BucketRole, BucketStatus, Chain, Event, Manifest, Reply, Request, RequestId, Stage,
};

use super::follower::{Follower, Goal};
use super::options::BucketOptions;
use super::owner::{Owner, track_files};
use super::salvage::Restored;
use super::selection::Selection;
use super::trouble::TroubleLog;
use crate::StoreError;
use crate::disk::Disk;
use crate::journal;
use crate::link::{Hook, Link, Tracker, trace};
use crate::store::lock_directory;

/// The longest time between two steps.
const TICK: Duration = Duration::from_millis(100);
/// The time that a node in backup mode waits at its start for a bucket that it has used before, and then serves without it.
const GO_AHEAD_AFTER: Duration = Duration::from_secs(2);
/// The time that any other start waits for the first answer, and for each later one.
const FIRST_PATIENCE: Duration = Duration::from_secs(10);
const LATER_PATIENCE: Duration = Duration::from_secs(60);
/// The longest URL: it is kept in a small file.
const MAX_URL: usize = 2048;

enum Side {
    Follower(Box<Follower>),
    Owner(Box<Owner>),
}

/// The state machine behind a [`Replica`](super::Replica). It is public for simulations. Dropping it fails all who wait for it.
#[derive(derive_more::Debug)]
#[debug("Engine({})", options.bucket.url())]
pub struct Engine {
    disk: Arc<dyn Disk>,
    pub(super) tracker: Arc<Tracker>,
    pub(super) options: BucketOptions,
    chain: Chain,
    side: Side,
    role: BucketRole,
    started: Instant,
    /// The time when the node last got on, or had nothing to wait for.
    progress: Instant,
    /// The last step has compared or written files. However long that took, it was no wait for the bucket.
    has_used_disk: bool,
    stopping_since: Option<Instant>,
    trouble: TroubleLog,
    /// The last entry that a backup has tried to mark in its directory. It is held back until the next step if that has failed.
    marked: u64,
    is_held_back: bool,
}

impl Engine {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        options: &BucketOptions,
        goal: Goal,
        selection: Option<Selection>,
        (wake, pump): (Hook, Option<Hook>),
        now: Instant,
    ) -> Result<Engine, StoreError> {
        let mut status = BucketStatus::default();
        status.url = options.bucket.url().to_owned();
        if status.url.len() > MAX_URL {
            let source = BucketError::Refused(format!("its URL has more than {MAX_URL} bytes"));
            return Err(StoreError::Bucket { url: status.url, source });
        }
        let (lock, clock) = (lock_directory(&*disk)?, Arc::clone(&options.clock));
        let tracker = Arc::new(Tracker::new(status, options.local_size, lock, wake, pump, clock));
        // The comparison with the bucket would take records that only the commit journal has for missing.
        journal::Journal::replay(&*disk, journal::read(&*disk)?)?;
        let mut chain = match goal {
            Goal::Serve(writer) => Chain::new(Some(writer), now),
            _ => Chain::restoring(
                selection.as_ref().map(|selection| selection.wanted).unwrap_or_default(),
                now,
            ),
        };
        chain.set_history(options.history);
        let link = Link::load_durably(&*disk)?;
        let follower = Follower::new(Arc::clone(&disk), options.clone(), goal, selection, link, now);
        tracker.set_mode(follower.options.mode_in_use());
        Ok(Engine {
            disk,
            tracker,
            options: follower.options.clone(),
            chain,
            side: Side::Follower(Box::new(follower)),
            role: BucketRole::Starting,
            started: now,
            progress: now,
            has_used_disk: false,
            stopping_since: None,
            trouble: TroubleLog::default(),
            marked: 0,
            is_held_back: false,
        })
    }

    /// The next request to send, after a [`step`](Self::step).
    pub fn poll_request(&mut self, now: Instant) -> Option<(RequestId, Request)> {
        if self.role.is_final() || self.is_held_back { None } else { self.chain.poll_request(now) }
    }

    /// The names between which a listing is needed, if not all are.
    pub fn names_wanted(&self, id: RequestId) -> Option<Range<String>> {
        self.chain.names_wanted(id)
    }

    pub(super) fn take_restored(&mut self) -> Restored {
        match &mut self.side {
            Side::Follower(follower) => std::mem::take(&mut follower.restored),
            Side::Owner(_) => Restored::default(),
        }
    }

    /// Takes the reply to a request. A [`step`](Self::step) must follow.
    pub fn handle_reply(&mut self, id: RequestId, reply: Reply, now: Instant) {
        if matches!(self.side, Side::Follower(_))
            && !matches!(reply, Reply::Unavailable(_) | Reply::Refused(_))
        {
            self.progress = now;
        }
        self.chain.handle_reply(id, reply, now);
    }

    /// Does what is due. Returns when to call it again at the latest; `None` once the role is final.
    pub fn step(&mut self, now: Instant) -> Option<Instant> {
        if std::mem::take(&mut self.has_used_disk) {
            self.progress = now;
        }
        if !self.role.is_final() {
            self.chain.set_time(self.options.clock.now(), self.options.clock.steady());
            let role = self.handle_events(now).and_then(|()| self.advance(now));
            self.mark_entry();
            let is_sending = matches!(self.chain.stage(), Stage::Claiming | Stage::Appending);
            self.tracker.lease().set_sending(is_sending);
            self.describe(now);
            self.enter(role);
        }
        let own = match &self.side {
            Side::Follower(follower) => follower.deadline(),
            Side::Owner(owner) => owner.upload.deadline(&self.chain),
        };
        let deadlines = [own, self.chain.deadline(), Some(now.plus(TICK))];
        deadlines.into_iter().flatten().filter(|due| *due > now && !self.role.is_final()).min()
    }

    /// Marks the entry of a backup that is about to be sent. Safe mode does without, since acknowledgements would wait for the sync.
    fn mark_entry(&mut self) {
        let entry = self.chain.manifest().number + 1;
        let is_new =
            self.chain.stage() == Stage::Appending && entry != self.marked && !self.options.is_safe();
        if is_new {
            self.marked = entry;
            self.is_held_back = trace::mark_sent(&*self.disk, entry).is_err();
        } else if std::mem::take(&mut self.is_held_back)
            && let Err(error) = trace::mark_sent(&*self.disk, self.marked)
        {
            // The entry is sent all the same: a backup matters most when the disk fails.
            tracing::warn!(%error, "cannot mark an upload in the data directory");
        }
    }

    fn handle_events(&mut self, now: Instant) -> Result<(), BucketError> {
        while let Some(event) = self.chain.poll_event() {
            let manifest = self.chain.manifest();
            self.has_used_disk |= matches!(self.side, Side::Follower(_));
            if matches!(event, Event::Claimed | Event::Appended) {
                self.tracker.announce(|_| self.tracker.lease().renew(self.options.takeover_time()));
            }
            match (event, &mut self.side) {
                (Event::Failed(error), _) => return Err(error),
                (Event::CaughtUp, Side::Follower(follower)) => {
                    follower.inherit_mode(manifest)?;
                    self.options = follower.options.clone();
                    self.tracker.set_mode(self.options.mode_in_use());
                    follower.handle_caught_up(manifest)?;
                }
                (Event::Fetched(id, reply), Side::Follower(follower)) => {
                    follower.handle_fetched(id, reply.as_deref())?
                }
                (Event::Claimed, Side::Follower(follower)) => {
                    follower.handle_claimed(manifest)?;
                    if !follower.is_in_use {
                        track_files(&*self.disk, &self.tracker, manifest)?;
                    }
                    let mut owner = Owner::new(&self.disk, &self.tracker, &self.options, &self.chain, now)?;
                    owner.reads.bytes_fetched = follower.bytes_fetched();
                    self.side = Side::Owner(Box::new(owner));
                }
                (Event::Fetched(id, reply), Side::Owner(owner)) => owner.handle_fetched(id, reply),
                (Event::Stored(number), Side::Owner(owner)) => {
                    owner.upload.handle_stored(number);
                    self.progress = now;
                }
                (Event::Appended, Side::Owner(owner)) => {
                    self.progress = if owner.upload.handle_appended() { now } else { self.progress };
                }
                (event, _) => debug_assert!(false, "{event:?} on the wrong side of the claim"),
            }
        }
        Ok(())
    }

    /// Returns the role from now on.
    fn advance(&mut self, now: Instant) -> Result<BucketRole, BucketError> {
        let (patience, is_closing, is_uploaded) = {
            let tracked = self.tracker.lock();
            (
                tracked.patience,
                tracked.wants_close && !tracked.has_store,
                tracked.is_uploaded() || !tracked.is_recovered,
            )
        };
        let may_end = is_closing && is_uploaded;
        if let Some(patience) = patience {
            if is_uploaded && !is_closing {
                self.stopping_since = None;
            } else if now.since(self.progress.max(*self.stopping_since.get_or_insert(now)))
                >= patience.max(TICK)
            {
                return if may_end { Ok(BucketRole::Closed) } else { Err(self.reason(now)) };
            }
        }
        let role = match &mut self.side {
            Side::Owner(owner) => match owner.step(&mut self.chain, patience.is_some(), may_end, now)? {
                true => BucketRole::Closed,
                false if owner.is_cut_off(&self.chain, now) => BucketRole::CutOff,
                false => BucketRole::Owner,
            },
            Side::Follower(follower) => match may_end || follower.step(&mut self.chain, now)? {
                true => BucketRole::Closed,
                false if follower.is_in_use => BucketRole::Owner,
                false if follower.is_waiting => BucketRole::Follower,
                false => self.go_on_starting(now)?,
            },
        };
        Ok(role)
    }

    /// Decides whether a start waits for the bucket, goes ahead without it, or fails. Later trouble is only reported.
    fn go_on_starting(&mut self, now: Instant) -> Result<BucketRole, BucketError> {
        let (waited, is_first) = (now.since(self.progress), self.progress == self.started);
        let trouble = self.chain.trouble(now);
        if let Some(refused @ BucketError::Refused(_)) = trouble {
            return Err(refused);
        }
        if let Side::Follower(follower) = &mut self.side
            && waited >= GO_AHEAD_AFTER
            && follower.may_go_ahead()
        {
            follower.is_in_use = true;
            return track_files(&*self.disk, &self.tracker, &Manifest::default()).map(|()| BucketRole::Owner);
        }
        if trouble.is_none() && !is_first {
            self.progress = now;
        }
        trouble
            .filter(|_| waited >= if is_first { FIRST_PATIENCE } else { LATER_PATIENCE })
            .map_or(Ok(BucketRole::Starting), Err)
    }

    fn trouble(&self, now: Instant) -> Option<BucketError> {
        match &self.side {
            Side::Owner(owner) if owner.upload.trouble.is_some() => owner.upload.trouble.clone(),
            _ => self.chain.trouble(now),
        }
    }

    /// The reason why the node does not get on.
    fn reason(&self, now: Instant) -> BucketError {
        self.trouble(now).unwrap_or_else(|| BucketError::Unavailable("no answer".to_owned()))
    }

    /// Brings the status up to date, and logs when trouble begins and ends.
    fn describe(&mut self, now: Instant) {
        let (trouble, url) = (self.trouble(now), self.options.bucket.url());
        let mut tracked = self.tracker.lock();
        let status = &mut tracked.status;
        self.chain.count(status);
        status.error = trouble.as_ref().map(ToString::to_string);
        let line =
            self.trouble.observe(status.error.as_deref(), status.failed_requests, now.since(self.started));
        match &self.side {
            Side::Follower(follower) if follower.is_in_use => {
                (status.lag_bytes, status.lag) = (0, now.since(self.started))
            }
            Side::Follower(follower) => follower.describe(&self.chain, status, now),
            Side::Owner(owner) => owner.describe(status, now),
        }
        drop(tracked);
        match line {
            Some(line) if trouble.is_some() => tracing::warn!(url, "{line}"),
            Some(line) => tracing::info!(url, "{line}"),
            None => {}
        }
    }

    fn enter(&mut self, role: Result<BucketRole, BucketError>) {
        let (role, error) = match role {
            Ok(role) => (role, None),
            Err(error @ BucketError::Replaced) => (BucketRole::Replaced, Some(error)),
            Err(error) => (BucketRole::Failed, Some(error)),
        };
        if std::mem::replace(&mut self.role, role) == role {
            return;
        }
        tracing::info!(url = self.options.bucket.url(), %role, ?error, "the node's role has changed");
        self.tracker.announce(|tracked| {
            tracked.status.role = role;
            if role.is_final() {
                (tracked.status.error, tracked.error) = (error.as_ref().map(ToString::to_string), error);
            }
        });
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        if !self.role.is_final() {
            self.enter(Err(BucketError::Unavailable("the thread that uploads has ended".to_owned())));
        }
    }
}
