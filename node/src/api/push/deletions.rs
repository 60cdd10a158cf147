//! Reports the logs that the source has deleted, with the records that the hub lacks, and keeps the push's pattern cursor
//! (spec/32-removal.md). A push without a cursor has one too, which only keeps its place among the deletions.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use netchan_proto::limits::HOLD_RENEWAL;
use netchan_proto::wire::{
    Deletion, Deletions, DeletionsPlace, DeletionsReply, PatternCursor, Reply, Request,
};
use netchan_proto::{ChannelName, CursorName, Instant, LogId, Offset, Pattern};

use super::Push;
use super::run::INTERVAL;
use crate::api::lane::Lane;
use crate::client::deletion;
use crate::driver::Runtime;
use crate::error::{Error, ErrorKind};
use crate::wake::lock;

/// The list is read at one of so many looks, unless a log was found missing. Only logs that come and go between two lists wait for that.
const LOOKS_PER_READ: u32 = 5;

/// How far the push has come in the source's list of deletions.
#[derive(Debug, Default)]
pub(super) struct Reporter {
    /// The place after the last deletion that was fetched. `None` until the source has answered.
    fetched: Option<u64>,
    unreported: VecDeque<Deletion>,
    /// The logs that were missing before those were fetched, each with its name if its lane had not ended before.
    missing: BTreeMap<LogId, Option<ChannelName>>,
    /// The place of the last report, if the pattern cursor is not there yet.
    unsaved: Option<u64>,
    /// The list has grown since the last reports, maybe only by other channels.
    has_grown: bool,
}

/// The pattern cursor of a push to `to`.
pub(super) fn pattern_cursor(
    pattern: &Pattern,
    cursor: Option<&CursorName>,
    to: &str,
) -> Option<(Pattern, CursorName)> {
    match cursor {
        Some(cursor) => Some((pattern.clone(), cursor.clone())),
        None => PatternCursor::stand_in(["push", pattern.as_str(), to]).zip(CursorName::new("push").ok()),
    }
}

impl<Rt: Runtime> Push<Rt> {
    /// Stores the pattern cursor, unless that was done lately.
    pub(super) async fn renew_hold(&self) {
        let is_due = |due: Instant| due <= self.runtime.now();
        if is_due(lock(&self.progress).hold_due) {
            self.store_hold(DeletionsPlace::Keep).await;
        }
    }

    /// Returns false if it is worth another try.
    async fn store_hold(&self, place: DeletionsPlace) -> bool {
        let Some((pattern, cursor)) = self.pattern_cursor.clone() else { return true };
        let request = Request::PatternCursor(PatternCursor::new(pattern, cursor, place));
        let stored = match Arc::clone(&self.runtime).request(request, self.source.clone()).await {
            // The source is too old, or the token may store no cursors.
            Err(error) if matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::Permission) => true,
            // The list of channels reports that.
            Err(error) if error.kind() == ErrorKind::Unreachable => false,
            stored => self
                .tolerate(stored.map_err(|error| error.about("cannot store the cursor of the push")))
                .is_some(),
        };
        if stored {
            lock(&self.progress).hold_due = self.runtime.now().plus(HOLD_RENEWAL);
        }
        stored
    }

    /// Fetches the deletions since the last run.
    pub(super) async fn first_deletions(&self) -> Result<Reporter, Error> {
        self.patiently(|| async {
            let mut reporter = Reporter::default();
            if self.cursor.is_none() {
                reporter.fetched = self.stored_place().await?;
            }
            self.fetch_deletions(&mut reporter).await.map(|()| reporter)
        })
        .await
    }

    async fn stored_place(&self) -> Result<Option<u64>, Error> {
        let Some((pattern, cursor)) = self.pattern_cursor.clone() else { return Ok(None) };
        let pages = self.pages(Deletions::new(pattern, Some(cursor), None)).await?;
        Ok(pages.first().and_then(|page| page.after))
    }

    /// An older source has no list.
    async fn pages(&self, asked: Deletions) -> Result<Vec<DeletionsReply>, Error> {
        let replies =
            match Arc::clone(&self.runtime).request(Request::Deletions(asked), self.source.clone()).await {
                Err(error) if !error.is_retryable() => Vec::new(),
                replies => replies?,
            };
        let page = |reply| if let Reply::Deletions(page) = reply { Some(page) } else { None };
        Ok(replies.into_iter().filter_map(page).collect())
    }

    /// Reports deletions for as long as the push runs.
    pub(super) async fn follow_deletions(&self, mut reporter: Reporter) -> ! {
        let mut looks = 0;
        loop {
            self.report_fetched(&mut reporter).await;
            self.runtime.pause(INTERVAL).await;
            looks += 1;
            if reporter.unreported.is_empty()
                && (looks >= LOOKS_PER_READ || lock(&self.progress).has_missing())
            {
                looks = 0;
                // The list of channels meets the same errors, and reports them.
                let _ = self.fetch_deletions(&mut reporter).await;
            }
        }
    }

    /// Reads the new part of the list.
    pub(super) async fn fetch_deletions(&self, reporter: &mut Reporter) -> Result<(), Error> {
        let missing = lock(&self.progress).missing();
        let asked = Deletions::new(self.pattern.clone(), self.cursor.clone(), reporter.fetched);
        for page in self.pages(asked).await? {
            reporter.has_grown |= page.after.is_some_and(|after| after < page.next);
            if page.missed.is_some() {
                self.report(deletion::missed(&self.pattern));
            }
            // A first run stores where it has begun, so that the next one is told from there on.
            reporter.unsaved = page.missed.or(page.after.is_none().then_some(page.next)).or(reporter.unsaved);
            reporter.fetched = Some(page.next);
            reporter.unreported.extend(page.deletions);
        }
        reporter.missing = missing;
        self.save_place(reporter).await;
        Ok(())
    }

    /// Reports in the order of the list, up to the first log whose lane may still have records to send.
    pub(super) async fn report_fetched(&self, reporter: &mut Reporter) {
        while let Some(next) = reporter.unreported.front() {
            if lock(&self.progress).is_running(next.log) {
                break;
            }
            let from = self.first_unpushed(next).await;
            let Deletion { name, log, end, number, .. } = next;
            if let Some((from, to)) = from.zip(*end).filter(|(from, to)| from < to) {
                self.report(deletion::gap(name, *log, from, to));
            }
            self.report(deletion::deleted(name, *log, end.is_some()));
            lock(&self.progress).set_reported(*log);
            reporter.missing.remove(log);
            reporter.unsaved = Some(*number);
            reporter.unreported.pop_front();
        }
        while reporter.unreported.is_empty()
            && let Some((log, name)) = reporter.missing.pop_first()
        {
            name.inspect(|name| self.report(deletion::deleted(name, log, false)));
            lock(&self.progress).set_reported(log);
        }
        // Without a cursor, the source cannot tell that the deletions which it forgets were those of other channels.
        if self.cursor.is_none() && reporter.unreported.is_empty() && std::mem::take(&mut reporter.has_grown)
        {
            reporter.unsaved = reporter.fetched;
        }
        self.save_place(reporter).await;
    }

    async fn save_place(&self, reporter: &mut Reporter) {
        if let Some(place) = reporter.unsaved
            && self.store_hold(DeletionsPlace::After(place)).await
        {
            reporter.unsaved = None;
        }
    }

    /// The first offset of a deleted log that the hub lacks. `None` if the log may be one of the push's own copies.
    async fn first_unpushed(&self, deleted: &Deletion) -> Option<Offset> {
        if let Some(pushed) = lock(&self.progress).pushed(deleted.log) {
            return Some(pushed);
        }
        let known = deleted.cursor.unwrap_or_default();
        let is_one_node = self.hub == self.source || lock(&self.progress).has_met_own_copy;
        if is_one_node && known == Offset::ZERO && deleted.name.as_str().starts_with(&self.prefix) {
            return None;
        }
        if deleted.end.is_none_or(|end| end <= known) {
            return Some(known);
        }
        // An earlier run may have come further than its cursor.
        let at_hub = async {
            let sender =
                Lane::open_sender(self.sender_for(&deleted.name)?.create(false), deleted.log).await?;
            Lane::resume(sender, deleted.log, |text| Error::new(ErrorKind::Exists, text)).await
        };
        Some(at_hub.await.ok().and_then(|lane| lane.position()).map_or(known, |at| at.offset))
    }
}
