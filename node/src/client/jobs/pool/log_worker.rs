//! The stream and the queue of one log, in a worker of many.

use std::sync::Arc;

use netchan_proto::conn::Event as Frame;
use netchan_proto::wire::Assign;
use netchan_proto::{Instant, LogId, Partitions};

use super::Pool;
use super::gathering::Gathering;
use crate::client::jobs::Role;
use crate::client::jobs::stream::{JobStream, StreamEnd};
use crate::client::jobs::worker::WorkerRole;
use crate::error::{Error, ErrorKind};
use crate::event::{Event, Events};

/// The worker of one log. Dropped, it has ended.
#[derive(Debug)]
pub(super) struct LogWorker {
    pub(super) stream: JobStream<WorkerRole>,
    /// Set by key, once the stream is open.
    pub(super) gathering: Option<Gathering>,
    pub(super) log: LogId,
    pub(super) pool: Arc<Pool>,
    pub(super) partitions: Option<Partitions>,
    /// Since when it has no open stream, and when to open the next one.
    pub(super) away_since: Option<Instant>,
    pub(super) retry_at: Instant,
    pub(super) is_unavailable: bool,
}

impl LogWorker {
    pub(super) fn owns(&self, frame: &Frame) -> bool {
        self.stream.owns(frame) || self.gathering.as_ref().is_some_and(|it| it.query.owns(frame))
    }

    pub(super) fn on_frame(&mut self, frame: Frame, events: &Events, now: Instant) -> Result<(), StreamEnd> {
        if let Some(gathering) = self.gathering.as_mut().filter(|it| it.query.owns(&frame)) {
            if gathering.on_frame(&frame, &self.pool, now) {
                self.stream.role.queue.set_gathered();
            }
            return Ok(());
        }
        let Frame::Opened(_, opened) = frame else { return self.stream.on_frame(frame, events, now) };
        let channel = self.stream.name.clone();
        if opened.log != self.log {
            // The new log is announced by itself.
            return Err(StreamEnd::Final(
                Error::new(ErrorKind::Deleted, "the channel was deleted").of(channel),
            ));
        }
        self.stream.on_opened(&opened, now).map_err(StreamEnd::Final)?;
        (self.partitions, self.away_since, self.is_unavailable) = (opened.partitions, None, false);
        let work = &self.stream.role.work;
        self.gathering = (work.assign == Assign::ByKey).then(|| Gathering::new(work, now));
        events.push(Event::Joined { channel, log: self.log });
        Ok(())
    }
}

impl Drop for LogWorker {
    fn drop(&mut self) {
        self.stream.role.finish(None);
        self.pool.remove(&self.stream.role.queue);
    }
}
