//! How far the hub has each log, as this push has seen it. A cursor in the source shows that to retention and to `retire`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use netchan_proto::wire::{CursorKey, CursorSet, Cursors, Reply, Request};
use netchan_proto::{ChannelName, Epoch, Instant, LogId, LogInfo, Offset, Position, Start};

use super::Push;
use super::log::is_deleted;
use crate::api::lane::Trail;
use crate::driver::Runtime;
use crate::error::{Error, ErrorKind};
use crate::wake::lock;

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The logs whose lanes have reached the hub, until their deletion is reported.
    logs: BTreeMap<LogId, Pushed>,
    /// The logs that are being copied, or wait for another attempt.
    pub(super) running: BTreeSet<LogId>,
    /// The logs that were found missing and are not reported yet. Those whose lanes had not ended before have their names.
    missing: BTreeMap<LogId, Option<ChannelName>>,
    /// The logs whose deletion was reported, as long as a list from before it may bring them back.
    reported: BTreeSet<LogId>,
    /// A listed log was one of the push's copies, so the hub is the source's own node.
    pub(super) has_met_own_copy: bool,
    /// When to renew the pattern cursor.
    pub(super) hold_due: Instant,
    /// The last change of a cursor has failed, and that was reported.
    is_failing: bool,
}

#[derive(Debug)]
struct Pushed {
    name: ChannelName,
    /// Set while its lane runs.
    trail: Option<Arc<Trail>>,
    /// The position at which its last lane has ended.
    ended: Option<Position>,
    /// The place to which the cursor was last set.
    saved: Option<Start>,
}

impl Pushed {
    fn position(&self) -> Option<Position> {
        self.trail.as_ref().map_or(self.ended, |trail| trail.position())
    }

    fn unsaved(&self) -> Option<(ChannelName, Start)> {
        let start = self.position().map_or(Start::ZERO, Start::Resume);
        (self.saved != Some(start)).then(|| (self.name.clone(), start))
    }
}

impl Progress {
    /// A lane has resumed. Returns the position at which the one before had ended.
    pub(super) fn begin(&mut self, log: &LogInfo, trail: Option<Arc<Trail>>) -> Option<Position> {
        self.logs
            .insert(log.id, Pushed { name: log.name.clone(), trail, ended: None, saved: None })?
            .position()
    }

    pub(super) fn end(&mut self, log: LogId) {
        if let Some(pushed) = self.logs.get_mut(&log) {
            (pushed.ended, pushed.trail) = (pushed.position(), None);
        }
    }

    pub(super) fn set_listed(&mut self, listed: &BTreeSet<LogId>) {
        self.reported.retain(|log| listed.contains(log) || self.running.contains(log));
        for log in self.logs.keys().filter(|log| !listed.contains(log) && !self.running.contains(log)) {
            self.missing.entry(*log).or_default();
        }
    }

    /// A lane has found that its log is gone.
    pub(super) fn set_missing(&mut self, log: &LogInfo) {
        if !self.reported.contains(&log.id) {
            self.missing.insert(log.id, Some(log.name.clone()));
        }
    }

    pub(super) fn set_reported(&mut self, log: LogId) {
        self.logs.remove(&log);
        self.missing.remove(&log);
        self.reported.insert(log);
    }

    pub(super) fn has_missing(&self) -> bool {
        self.missing.keys().any(|log| !self.is_running(*log))
    }

    /// The missing logs whose lanes have ended.
    pub(super) fn missing(&self) -> BTreeMap<LogId, Option<ChannelName>> {
        let ended = self.missing.iter().filter(|(log, _)| !self.is_running(**log));
        ended.map(|(log, name)| (*log, name.clone())).collect()
    }

    pub(super) fn is_running(&self, log: LogId) -> bool {
        self.running.contains(&log)
    }

    /// The offset up to which the hub has a log, if a lane of this run has found that out.
    pub(super) fn pushed(&self, log: LogId) -> Option<Offset> {
        self.logs.get(&log).map(|pushed| pushed.position().map_or(Offset::ZERO, |at| at.offset))
    }
}

impl<Rt: Runtime> Push<Rt> {
    /// Creates the log's cursor if it has none. Returns its position, if that has passed a record.
    ///
    /// # Errors
    /// The cursor belongs to a group of workers.
    pub(super) async fn open_cursor(&self, log: &LogInfo) -> Result<Option<Position>, Error> {
        let Some(name) = &self.cursor else { return Ok(None) };
        let request = Request::Cursors(Cursors { channel: Some(log.name.clone()), after: None });
        let Some(pages) = self.tolerate(self.ask_source(request).await) else { return Ok(None) };
        let mut cursors = pages
            .into_iter()
            .flat_map(|page| if let Reply::Cursors(page) = page { page.cursors } else { Vec::new() });
        let found = cursors.find(|it| it.key.cursor == *name && it.key.channel == log.name);
        // One that is left from a deleted channel of this name would hold nothing back.
        let position = found.as_ref().and_then(|it| it.position.only()).filter(|at| at.log == log.id);
        // A push never takes its cursor, so this may be a group. Its node then refuses even a commit that moves nothing.
        if let Some(taken) = found.filter(|it| it.taken != 0) {
            let at = position.unwrap_or(Position { log: log.id, epoch: Epoch(0), offset: Offset::ZERO });
            if let Err(error) = self.set_cursor(taken.key, Start::Resume(at)).await
                && error.kind() == ErrorKind::CursorTaken
            {
                return Err(error);
            }
        }
        if position.is_none() {
            self.reset_cursor(log, Start::ZERO).await;
        }
        Ok(position.filter(|at| at.offset > Offset::ZERO))
    }

    /// Returns true if the source was rolled back to before its cursor. A run that ended before it had saved the cursor again has then
    /// moved the hub's position back, and the hub has lost nothing.
    pub(super) async fn is_rolled_back(&self, log: &LogInfo, at: Option<Position>) -> bool {
        let Some((cursor, at)) = self.cursor.clone().zip(at) else { return false };
        let key = CursorKey { channel: log.name.clone(), cursor };
        let request = Request::CursorSet(CursorSet { key, start: Start::Resume(at), make: false });
        let reply = Arc::clone(&self.runtime).request(request, self.source.clone()).await;
        reply.is_err_and(|error| error.kind() == ErrorKind::BeyondEnd)
    }

    /// Moves the log's cursor back, and forgets what the hub had.
    pub(super) async fn reset_cursor(&self, log: &LogInfo, to: Start) {
        let Some(cursor) = self.cursor.clone() else { return };
        lock(&self.progress).logs.remove(&log.id);
        self.tolerate(self.set_cursor(CursorKey { channel: log.name.clone(), cursor }, to).await);
    }

    /// Moves the log's cursor to what the hub has, which may be backwards.
    pub(super) async fn save_cursor(&self, log: LogId) -> Result<(), Error> {
        let unsaved = lock(&self.progress).logs.get(&log).and_then(Pushed::unsaved);
        let Some((cursor, (channel, start))) = self.cursor.clone().zip(unsaved) else { return Ok(()) };
        self.set_cursor(CursorKey { channel, cursor }, start).await?;
        lock(&self.progress).logs.entry(log).and_modify(|pushed| pushed.saved = Some(start));
        Ok(())
    }

    pub(super) async fn save_cursors(&self) {
        if self.cursor.is_none() {
            return;
        }
        let logs: Vec<LogId> = lock(&self.progress).logs.keys().copied().collect();
        let mut saved = Ok(());
        for log in logs {
            saved = saved.and(self.save_cursor(log).await);
        }
        let is_failing = self.tolerate(saved).is_none();
        lock(&self.progress).is_failing = is_failing;
    }

    async fn set_cursor(&self, key: CursorKey, start: Start) -> Result<(), Error> {
        self.ask_source(Request::CursorSet(CursorSet { key, start, make: true })).await.map(drop)
    }

    async fn ask_source(&self, request: Request) -> Result<Vec<Reply>, Error> {
        match Arc::clone(&self.runtime).request(request, self.source.clone()).await {
            // The lane reports a source that was deleted or rolled back.
            Err(error) if is_deleted(&error) || error.kind() == ErrorKind::BeyondEnd => Ok(Vec::new()),
            replies => replies.map_err(|error| error.about("cannot store the cursor of the push")),
        }
    }

    /// Reports the first of a series of failures. They stop no lane: the records of a full disk must still leave it.
    pub(super) fn tolerate<T>(&self, changed: Result<T, Error>) -> Option<T> {
        let is_first = changed.is_err() && !std::mem::replace(&mut lock(&self.progress).is_failing, true);
        changed.map_err(|error| is_first.then(|| self.report(error))).ok()
    }
}
