//! A node before its claim: finds out how its directory relates to the bucket, makes the two match, and decides when to claim.

use std::sync::Arc;
use std::time::Duration;

use netchan_proto::bucket::{
    BucketError, BucketStatus, Chain, EntryKind, FileName, Manifest, RequestId, Stage,
};
use netchan_proto::{Instant, LogId};

use super::download::{Closed, Comparison, Download, Round};
use super::files::{self, disk_error, failed};
use super::options::BucketOptions;
use super::salvage::{Restored, salvage};
use super::selection::{Selection, lift_limits};
use crate::cursors::restored::note_restore;
use crate::disk::Disk;
use crate::link::{Link, Standing, tombstones, trace};
use crate::offline::close_notes::has_more_than_close_notes;

/// A follower asks this many times for the next entry in the takeover time.
const POLLS: u32 = 20;
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// After reading for so long, a follower cannot tell that it is up to date.
const SLOW_READ: Duration = Duration::from_secs(2);

/// The purpose of making the directory match the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Goal {
    /// To become the owner, with this random identity.
    Serve([u8; 16]),
    /// To be used without the bucket, or to continue it.
    Restore,
    /// To be rid of damage.
    Mend,
}

pub(super) struct Follower {
    disk: Arc<dyn Disk>,
    pub(super) options: BucketOptions,
    goal: Goal,
    link: Option<Link>,
    /// Set for a restore whose result is not the bucket's newest state.
    selection: Option<Selection>,
    /// The result of such a restore.
    pub(super) restored: Restored,
    download: Option<Download>,
    /// A round of the download is under way.
    is_fetching: bool,
    /// The start of the current read of the chain, and of the last one whose files the directory has.
    read_at: Instant,
    current_at: Instant,
    next_read: Option<Instant>,
    /// It waits for another node to end.
    pub(super) is_waiting: bool,
    /// A store was opened while the bucket was away, so no file may be changed.
    pub(super) is_in_use: bool,
}

impl Follower {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        mut options: BucketOptions,
        goal: Goal,
        selection: Option<Selection>,
        link: Option<Link>,
        now: Instant,
    ) -> Follower {
        if matches!(goal, Goal::Serve(_)) {
            options.inherit(link.as_ref().is_some_and(|link| link.is_safe), None);
        }
        Follower {
            disk,
            options,
            goal,
            link,
            selection,
            restored: Restored::default(),
            download: None,
            is_fetching: false,
            read_at: now,
            current_at: now,
            next_read: None,
            is_waiting: false,
            is_in_use: false,
        }
    }

    /// True if the directory can be served without an answer from the bucket.
    pub(super) fn may_go_ahead(&self) -> bool {
        // A restored directory knows neither the bucket's mode nor whether it may take over.
        let is_own_backup = |link: &Link| {
            matches!(link.standing, Standing::Owner(_))
                && !link.is_copied()
                && !link.needs_bucket()
                && link.url == self.options.bucket.url()
        };
        matches!(self.goal, Goal::Serve(_))
            && !self.options.is_safe()
            && !self.options.needs_answer
            && self.download.is_none()
            && self.link.as_ref().is_some_and(is_own_backup)
    }

    /// Takes the bucket's mode and takeover time, where the options have none.
    pub(super) fn inherit_mode(&mut self, manifest: &Manifest) -> Result<(), BucketError> {
        if !matches!(self.goal, Goal::Serve(_)) {
            return Ok(());
        }
        // Until the bucket has the whole directory, entries state no takeover time, and only the owner's link tells the mode.
        let is_becoming_safe = self
            .link
            .as_ref()
            .is_some_and(|link| link.is_safe && link.is_current(manifest) && !link.has_other_owner(manifest));
        self.options.inherit(manifest.takeover.is_some() || is_becoming_safe, manifest.takeover);
        if self.is_in_use && self.options.is_safe() {
            return Err(BucketError::Refused("it has changed to safe mode; restart the node".to_owned()));
        }
        Ok(())
    }

    /// Begins a round of the download.
    pub(super) fn handle_caught_up(&mut self, manifest: &Manifest) -> Result<(), BucketError> {
        let selected = self.select(manifest)?;
        let manifest = selected.as_ref().unwrap_or(manifest);
        let link = self.relate(manifest)?;
        let comparison = match (link.standing, self.goal) {
            (Standing::Copy, _) => Comparison::Copy,
            (_, Goal::Serve(_)) if !link.is_mending => Comparison::Quick,
            _ => Comparison::Full,
        };
        if matches!(self.goal, Goal::Serve(_)) && would_end_backup(&link, manifest) {
            return Err(BucketError::InUse);
        }
        // No store opens the directory between two rounds.
        if self.download.is_none() {
            self.refuse_drill(&link, manifest)?;
        }
        self.is_waiting |= comparison == Comparison::Copy && self.options.is_safe();
        let closed = match (comparison, self.goal) {
            _ if !self.evicts() => Closed::All,
            (Comparison::Quick, _) | (_, Goal::Mend) => Closed::Present,
            // An interrupted download may have filled the disk with them.
            _ if comparison == Comparison::Copy || link.is_mending && link.evicts => Closed::None,
            _ => Closed::Present,
        };
        let mut download = match self.download.take().filter(|download| download.comparison == comparison) {
            Some(download) => download,
            None => Download::new(Arc::clone(&self.disk), comparison, closed)?,
        };
        if self.selection.as_ref().is_some_and(|selection| selection.wanted.salvages) {
            download.damage.get_or_insert_default();
        }
        let plan = download.plan(manifest)?;
        if !self.is_in_use {
            self.save(Link { is_mending: link.is_mending || plan.writes_segments(), ..link })?;
            download.begin(plan, manifest)?;
        } else if let Some(file) = plan.first_lacking() {
            return Err(BucketError::Disk(format!(
                "{file} lacks bytes that the bucket has; restart the node"
            )));
        }
        (self.download, self.is_fetching) = (Some(download), true);
        Ok(())
    }

    /// Fails if the changes that a store has made to a restored or copied directory would enter the bucket.
    fn refuse_drill(&self, link: &Link, manifest: &Manifest) -> Result<(), BucketError> {
        const RESTORED: &str = "this directory was used after its restore, and its changes would enter the backup; restore into an empty \
                                directory, or see docs/bucket.md for moving this one to a new prefix";
        const COPIED: &str = "this directory is a copy with changes that would enter the backup; if it replaces the original, restore \
                              into it with the option to take over";
        let why = match (self.goal, link.standing) {
            (Goal::Restore, Standing::Restored(_)) if self.options.takes_over => RESTORED,
            (Goal::Serve(_), Standing::Restored(_)) if !link.takes_over => RESTORED,
            (Goal::Serve(_), Standing::Owner(_)) if link.is_copied() => COPIED,
            _ => return Ok(()),
        };
        if has_own_changes(&*self.disk, manifest)? {
            Err(BucketError::Refused(why.to_owned()))
        } else {
            Ok(())
        }
    }

    /// The files that a selective restore fetches.
    fn select(&self, manifest: &Manifest) -> Result<Option<Manifest>, BucketError> {
        let Some(selection) = self.selection.as_ref().filter(|_| manifest.changed > 0) else {
            return Ok(None);
        };
        let is_new = match &self.link {
            Some(link) => link.is_restoring,
            None => !self.has_channels()?,
        };
        if is_new { selection.files_of(manifest).map(Some) } else { Err(BucketError::NeedsNewDirectory) }
    }

    /// The link between the directory and this chain. Makes the directory a copy if it is empty, or another node has gone on.
    fn relate(&mut self, manifest: &Manifest) -> Result<Link, BucketError> {
        let url = self.options.bucket.url();
        let is_new = self.link.as_ref().is_none_or(|link| link.standing == Standing::Owner(0));
        match self.goal {
            Goal::Serve(identity) if manifest.number == 0 && is_new => {
                return Ok(self.link.clone().unwrap_or_else(|| Link::new(url, identity, Standing::Owner(0))));
            }
            Goal::Serve(_) if manifest.number == 0 => return Err(BucketError::Behind),
            Goal::Restore | Goal::Mend if manifest.changed == 0 => return Err(BucketError::Empty),
            _ => {}
        }
        let is_restoring =
            self.goal == Goal::Restore && self.link.as_ref().is_none_or(|link| link.is_restoring);
        // The original may still run, and the bucket has all that it has acknowledged.
        let copies_follow = self.options.is_safe() && manifest.takeover.is_some();
        let may_copy = match self.link.as_ref().filter(|link| link.chain == manifest.chain) {
            Some(link) if manifest.number < link.entry() => return Err(BucketError::Behind),
            Some(link) if copies_follow && link.is_copied() && link.is_safe => true,
            Some(link) if link.is_current(manifest) => return Ok(link.clone()),
            Some(link) if link.standing == Standing::Copy => {
                let is_backup = matches!(self.goal, Goal::Serve(_)) && !self.options.is_safe();
                return if is_backup {
                    Err(BucketError::NotRestored)
                } else {
                    Ok(Link { is_restoring, ..link.clone() })
                };
            }
            // Without safe mode, what it has beyond the bucket may have been acknowledged.
            Some(link) => self.options.is_safe() && (link.is_safe || !self.has_channels()?),
            None if !is_new || self.has_channels()? => return Err(BucketError::OtherDirectory),
            None => self.options.is_safe() || self.goal == Goal::Restore,
        };
        if !may_copy {
            return Err(BucketError::NotRestored);
        }
        files::set_aside(&*self.disk, manifest)?;
        tombstones::withdraw(&*self.disk, |_| true).map_err(failed("clearing", "replica"))?;
        Ok(Link { evicts: self.evicts(), is_restoring, ..Link::new(url, manifest.chain, Standing::Copy) })
    }

    /// True if closed segments may be missing on the disk. Only a restore brings evicted ones back: they may not fit.
    fn evicts(&self) -> bool {
        self.options.local_size.is_some()
            || self.goal != Goal::Restore && self.link.as_ref().is_some_and(|link| link.evicts)
    }

    fn has_channels(&self) -> Result<bool, BucketError> {
        Ok(files::list(&*self.disk)?.iter().any(|file| file.log != LogId::NONE))
    }

    fn save(&mut self, link: Link) -> Result<(), BucketError> {
        if self.link.as_ref() != Some(&link) {
            link.save(&*self.disk).map_err(disk_error)?;
            self.link = Some(link);
        }
        Ok(())
    }

    pub(super) fn handle_fetched(&mut self, id: RequestId, reply: Option<&[u8]>) -> Result<(), BucketError> {
        self.download.as_mut().map_or(Ok(()), |download| download.handle_fetched(id, reply))
    }

    /// Says whether a restore or a mend is complete.
    pub(super) fn step(&mut self, chain: &mut Chain, now: Instant) -> Result<bool, BucketError> {
        if self.next_read.take_if(|due| *due <= now).is_some() {
            self.read_at = now;
            chain.read(now);
        }
        let (Some(download), Some(link), true) = (&mut self.download, self.link.clone(), self.is_fetching)
        else {
            return Ok(false);
        };
        debug_assert_eq!(chain.stage(), Stage::CaughtUp);
        let Some(round) = download.poll(chain, now)? else { return Ok(false) };
        self.is_fetching = false;
        if matches!(round, Round::Done) {
            self.current_at = self.read_at;
        }
        let manifest = chain.manifest();
        // A directory that has all of the bucket need not wait for itself, nor for an owner that keeps no time.
        let is_entitled = link.standing == Standing::Owner(manifest.term()) && !link.is_copied()
            || link.standing != Standing::Copy && manifest.takeover.is_none();
        match (round, self.goal) {
            (Round::Again, _) => chain.reload(now),
            (Round::Done, Goal::Serve(_)) if is_entitled || chain.is_vacant() => {
                download.sync(manifest)?;
                if manifest.takeover.is_some() && !self.options.is_safe() {
                    tracing::warn!(
                        "the bucket changes from safe mode to backup mode: no follower will take over"
                    );
                }
                for object in chain.passed_over() {
                    tracing::warn!(%object, "a checkpoint of the bucket is damaged; nothing is lost");
                }
                let is_whole =
                    manifest.takeover.is_some() || manifest.changed == 0 && !self.has_channels()?;
                chain.claim(
                    link.chain,
                    (self.options.is_safe() && is_whole).then_some(self.options.takeover_time()),
                    now,
                );
            }
            (Round::Done, Goal::Serve(_)) => {
                self.is_waiting = true;
                let interval =
                    manifest.takeover.map_or(MAX_POLL_INTERVAL, |time| MAX_POLL_INTERVAL.min(time / POLLS));
                self.next_read = Some(chain.since().plus(interval).max(now.plus(interval / 10)));
            }
            (Round::Done, Goal::Restore) => {
                download.sync(manifest)?;
                // In safe mode the bucket has every commit. A backup may lack any, even after a clean stop: other programs open the directory too.
                let is_from_backup =
                    manifest.takeover.is_none() && (link.standing == Standing::Copy || link.is_copied());
                if is_from_backup || self.selection.is_some() {
                    note_restore(&*self.disk).map_err(disk_error)?;
                }
                if let Some(selection) = &self.selection {
                    let (files, damage) =
                        (selection.files_of(manifest)?, download.damage.take().unwrap_or_default());
                    self.restored = salvage(&*self.disk, chain, &files, &damage).map_err(disk_error)?;
                    if selection.wanted.at.is_some() {
                        self.restored.lifted = lift_limits(&*self.disk, &files).map_err(disk_error)?;
                    }
                    // The bucket would take the result for a directory that has lost files, and put them back.
                    return Link::remove(&*self.disk).map(|()| true).map_err(disk_error);
                }
                self.restored.damaged = chain.passed_over().map(|object| object.to_string()).collect();
                // An owner's link that is not safe would say that the bucket is a backup.
                let is_own = !link.has_other_owner(manifest) && !link.is_copied();
                let replaces_original = link.is_copied() && self.options.takes_over;
                let standing = if link.has_other_owner(manifest) || link.is_safe || replaces_original {
                    Standing::Restored(manifest.number)
                } else {
                    link.standing
                };
                return self
                    .save(Link {
                        evicts: self.evicts(),
                        // The changes of the owner's own directory are no drill.
                        takes_over: self.options.takes_over || is_own,
                        ..Link::new(self.options.bucket.url(), link.chain, standing)
                    })
                    .map(|()| true);
            }
            (Round::Done, Goal::Mend) => {
                download.sync(manifest)?;
                return self.save(Link { is_mending: false, ..link }).map(|()| true);
            }
        }
        Ok(false)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.next_read
    }

    /// Notes the claim in the directory, before any entry is made from it.
    pub(super) fn handle_claimed(&mut self, manifest: &Manifest) -> Result<(), BucketError> {
        trace::note_place(&*self.disk).map_err(disk_error)?;
        if !self.options.is_safe() {
            trace::mark_sent(&*self.disk, manifest.number).map_err(failed("marking", "the claim"))?;
        }
        let link = Link::new(self.options.bucket.url(), manifest.chain, Standing::Owner(manifest.number));
        self.save(Link { is_safe: self.options.is_safe(), evicts: self.evicts(), ..link })
    }

    pub(super) fn bytes_fetched(&self) -> u64 {
        self.download.as_ref().map_or(0, |download| download.bytes_fetched)
    }

    pub(super) fn describe(&self, chain: &Chain, status: &mut BucketStatus, now: Instant) {
        status.lag_bytes = match chain.stage() {
            Stage::Reading => chain.appended().max((now.since(self.read_at) >= SLOW_READ).into()),
            _ => self.download.as_ref().map_or(0, |download| download.bytes_left),
        };
        status.lag = if status.lag_bytes > 0 { now.since(self.current_at) } else { Duration::ZERO };
        status.fetched_bytes = self.bytes_fetched();
        if self.is_waiting && chain.manifest().takeover.is_none() {
            let what = "this node will not take over: the owner is in backup mode, or has not finished its first upload";
            status.error.get_or_insert_with(|| what.to_owned());
        }
    }
}

/// True if a claim of this directory might end the backup of a running node. An idle one sends nothing, so silence says nothing.
fn would_end_backup(link: &Link, manifest: &Manifest) -> bool {
    let may_be_running = manifest.takeover.is_none() && manifest.kind != EntryKind::Release;
    let is_foreign = link.has_other_owner(manifest) || link.is_copied();
    may_be_running && link.standing != Standing::Copy && is_foreign && !link.takes_over
}

/// True if a store has added to a restored or copied directory, or removed something from it, as in a drill. A further restore would keep that.
fn has_own_changes(disk: &dyn Disk, manifest: &Manifest) -> Result<bool, BucketError> {
    for file in files::list(disk)? {
        let is_restored = match manifest.small.get(&file) {
            Some(bytes) => files::read_small(disk, file)?.is_some_and(|own| own == bytes),
            None if file.log == LogId::NONE && file.is_segment() => continue,
            None => disk.size(&file.to_string()).map_err(failed("reading", file))? <= manifest.len_of(file),
        };
        if !is_restored {
            return Ok(true);
        }
    }
    // A store that only reads notes the ends of the logs that a killed owner has left open.
    let known_len = |path: &str| FileName::parse(path).map_or(0, |file| manifest.len_of(file));
    if has_more_than_close_notes(disk, known_len).map_err(failed("reading", "the state log"))? {
        return Ok(true);
    }
    Ok(!tombstones::list(disk).map_err(failed("listing", "replica"))?.is_empty())
}
