//! Reports the logs that the source has deleted, with the records that the hub lacks, and keeps the push's pattern cursor
//! (spec/32-removal.md). A push without a cursor has one too, which only keeps its place among the deletions.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use netchan_proto::limits::HOLD_RENEWAL;
use netchan_proto::wire::{
    Deletion, Deletions, DeletionsPlace, DeletionsReply, PatternCursor, Reply, Request,
};
use netchan_proto::{ChannelName, CursorName, Instant, LogId, LogInfo, Offset, Pattern, Position};

use super::run::INTERVAL;
use super::{Class, Push};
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
    /// The place at which this run began.
    began: u64,
    unreported: VecDeque<Deletion>,
    /// The logs that were missing before those were fetched, each with its name if its lane had not ended before.
    missing: BTreeMap<LogId, Option<ChannelName>>,
    /// The place of the last report, if the pattern cursor is not there yet.
    unsaved: Option<u64>,
    /// The list has grown since the last reports, maybe only by other channels.
    has_grown: bool,
}

/// The part of a deleted log that the hub lacks.
enum Unpushed {
    From(Offset),
    /// The hub has no copy. It may have had one, which has expired like its source.
    Unknown,
    /// The log may be one of the push's own copies.
    Nothing,
}

impl<Rt: Runtime> Push<Rt> {
    /// The pattern cursor of this push, whose destination is written as `to`.
    pub(super) async fn pattern_cursor_for(&self, to: &str) -> Result<Option<(Pattern, CursorName)>, Error> {
        if let Some(cursor) = &self.cursor {
            return Ok(Some((self.pattern.clone(), cursor.clone())));
        }
        let mut subjects = ["push", self.pattern.as_str(), to].map(str::to_owned).to_vec();
        // Other machines may pull to the same prefix. This node's own id would be a new one in each run beside `serve`.
        if self.hub.is_none()
            && self.source.is_some()
            && let Some(Reply::Status(holder)) = self.ask(&self.hub, Request::Status).await?
        {
            subjects.push(holder.node.to_string());
        }
        Ok(PatternCursor::stand_in(subjects).zip(CursorName::new("push").ok()))
    }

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
        let failure = match self.cursor {
            Some(_) => "cannot store the cursor of the push",
            None => "the push goes on, but cannot note for its next run which deletions it has seen",
        };
        let stored = match Arc::clone(&self.runtime).request(request, self.source.clone()).await {
            // The source is too old, or the token may store no cursors.
            Err(error) if matches!(error.kind(), ErrorKind::Unsupported | ErrorKind::Permission) => true,
            // The list of channels reports that.
            Err(error) if error.kind() == ErrorKind::Unreachable => false,
            stored => self.tolerate(stored.map_err(|error| error.about(failure))).is_some(),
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
            self.fetch_deletions(&mut reporter).await?;
            reporter.began = reporter.fetched.unwrap_or_default();
            Ok(reporter)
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

    /// All deletions that the source remembers of the channels that match.
    async fn all_deletions(&self, pattern: Pattern) -> Result<Vec<Deletion>, Error> {
        let pages = self.pages(Deletions::new(pattern, None, Some(Deletions::BEGINNING))).await?;
        Ok(pages.into_iter().flat_map(|page| page.deletions).collect())
    }

    /// Returns true if the pattern has a wildcard and has matched channels that are deleted, so that it is not misspelt.
    pub(super) async fn has_matched_deleted(&self) -> Result<bool, Error> {
        Ok(Pattern::is_meant(self.pattern.as_str())
            && !self.all_deletions(self.pattern.clone()).await?.is_empty())
    }

    /// Returns true if the hub knows how far its copy has an earlier log of this name. It has then not lost its producers.
    pub(super) async fn follows_own_copy(&self, log: &LogInfo) -> Result<bool, Error> {
        let Ok(name) = Pattern::new(log.name.as_str()) else { return Ok(false) };
        for deleted in self.all_deletions(name).await?.iter().rev() {
            if deleted.name == log.name
                && deleted.may_reach(Offset::ZERO)
                && self.position_at_hub(deleted).await?.is_some()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Reports deletions for as long as the push runs.
    pub(super) async fn follow_deletions(&self, mut reporter: Reporter) -> ! {
        let mut looks = 0;
        loop {
            // The lanes report a hub that is down, and the next look asks it again.
            let _ = self.report_fetched(&mut reporter).await;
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
    ///
    /// # Errors
    /// The hub cannot be asked for now. The place stays before that log.
    pub(super) async fn report_fetched(&self, reporter: &mut Reporter) -> Result<(), Error> {
        let reported = self.report_in_order(reporter).await;
        self.save_place(reporter).await;
        reported
    }

    async fn report_in_order(&self, reporter: &mut Reporter) -> Result<(), Error> {
        while let Some(next) = reporter.unreported.front() {
            if lock(&self.progress).is_running(next.log) {
                break;
            }
            let Deletion { name, log, end, number, .. } = next;
            let unpushed = self.unpushed(next, *number <= reporter.began).await?;
            if let (Unpushed::From(from), Some(end)) = (&unpushed, end)
                && from < end
            {
                self.report(deletion::gap(name, *log, *from, *end));
            }
            self.report(match unpushed {
                Unpushed::Unknown => deletion::deleted_without_copy(name, *log),
                Unpushed::From(_) | Unpushed::Nothing => deletion::deleted(name, *log, end.is_some()),
            });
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
        Ok(())
    }

    async fn save_place(&self, reporter: &mut Reporter) {
        if let Some(place) = reporter.unsaved
            && self.store_hold(DeletionsPlace::After(place)).await
        {
            reporter.unsaved = None;
        }
    }

    /// `is_earlier`: the log was deleted before this run, which would otherwise have sent it again to a hub without a copy.
    async fn unpushed(&self, deleted: &Deletion, is_earlier: bool) -> Result<Unpushed, Error> {
        if let Some(pushed) = lock(&self.progress).pushed(deleted.log) {
            return Ok(Unpushed::From(pushed));
        }
        let known = deleted.cursor.unwrap_or_default();
        let is_one_node = self.hub == self.source || lock(&self.progress).has_met_own_copy;
        if is_one_node && known == Offset::ZERO && deleted.name.as_str().starts_with(&self.prefix) {
            return Ok(Unpushed::Nothing);
        }
        if deleted.end.is_none_or(|end| end <= known) {
            return Ok(Unpushed::From(known));
        }
        // An earlier run may have come further than its cursor.
        Ok(match self.position_at_hub(deleted).await? {
            Some(at) => Unpushed::From(at.offset),
            None if is_earlier && self.cursor.is_none() => Unpushed::Unknown,
            None => Unpushed::From(known),
        })
    }

    /// How far the hub has a deleted log. `None` if it has no copy, or cannot tell.
    async fn position_at_hub(&self, deleted: &Deletion) -> Result<Option<Position>, Error> {
        let resume = || async move {
            let sender =
                Lane::open_sender(self.sender_for(&deleted.name)?.create(false), deleted.log).await?;
            Lane::resume(sender, deleted.log, |text| Error::new(ErrorKind::Exists, text)).await
        };
        loop {
            match resume().await.map(|lane| lane.position()) {
                // The report of a log and the lane of its successor may ask at the same time.
                Err(error) if error.kind() == ErrorKind::Superseded => {}
                Err(error) if self.class_of(&error) != Class::OfChannel => return Err(error),
                position => return Ok(position.ok().flatten()),
            }
            self.runtime.pause(INTERVAL).await;
        }
    }
}
