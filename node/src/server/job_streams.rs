//! The streams of workers and callers of one connection.

use std::sync::Arc;

use bytes::Bytes;
use netchan_proto::Instant;
use netchan_proto::wire::{End, ErrorFrame, StreamId};

use super::call_finder::FoundCalls;
use super::call_stream::CallStream;
use super::shared::{Shared, Step};
use super::work::Worked;
use super::work_stream::WorkStream;
use crate::core::groups::JobGroup;

/// A stream of jobs.
#[derive(Debug)]
pub(super) enum JobStream {
    Work(WorkStream),
    Call(CallStream),
}

impl JobStream {
    fn id(&self) -> StreamId {
        match self {
            JobStream::Work(stream) => stream.id(),
            JobStream::Call(stream) => stream.id(),
        }
    }

    fn wake(&self) {
        match self {
            JobStream::Work(stream) => stream.wake(),
            JobStream::Call(stream) => stream.wake(),
        }
    }

    fn held(&self) -> usize {
        match self {
            JobStream::Work(stream) => stream.held(),
            JobStream::Call(stream) => stream.held(),
        }
    }

    fn queued(&self) -> usize {
        match self {
            JobStream::Work(stream) => stream.queued(),
            JobStream::Call(stream) => stream.queued(),
        }
    }
}

/// All streams of jobs of one connection.
#[derive(Debug, Default)]
pub(super) struct JobStreams(Vec<JobStream>);

impl JobStreams {
    pub(super) fn push(&mut self, stream: JobStream) {
        self.0.push(stream);
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn clear(&mut self, now: Instant) {
        self.lose(now, |_| true);
    }

    /// Bytes that came or are queued.
    pub(super) fn held(&self) -> usize {
        self.0.iter().map(JobStream::held).sum()
    }

    /// Those of them that are to be sent.
    pub(super) fn queued(&self) -> usize {
        self.0.iter().map(JobStream::queued).sum()
    }

    /// Whether all answers of its workers are settled, and all results for its callers are sent.
    pub(super) fn is_drained(&self) -> bool {
        self.0.iter().all(|stream| match stream {
            JobStream::Work(stream) => stream.is_drained(),
            JobStream::Call(stream) => stream.is_drained(),
        })
    }

    /// Returns true if one of its workers has a job whose answer is not settled.
    pub(super) fn holds_jobs(&self) -> bool {
        self.0.iter().any(|stream| matches!(stream, JobStream::Work(stream) if stream.holds_jobs()))
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let deadlines = self.0.iter().filter_map(|stream| match stream {
            JobStream::Work(stream) => stream.deadline(),
            JobStream::Call(_) => None,
        });
        deadlines.min()
    }

    /// Handles DATA. `false`: there is no such stream.
    pub(super) fn on_data(&mut self, id: StreamId, data: Bytes) -> bool {
        match self.find(id) {
            Some(JobStream::Work(stream)) => stream.on_data(data),
            Some(JobStream::Call(stream)) => stream.on_data(data),
            None => return false,
        }
        true
    }

    /// Handles CREDIT.
    pub(super) fn on_credit(&mut self, id: StreamId) {
        self.0.iter().filter(|stream| stream.id() == id).for_each(JobStream::wake);
    }

    /// Gives each a turn, because something that it may wait for has changed.
    pub(super) fn wake(&self) {
        self.0.iter().for_each(JobStream::wake);
    }

    /// Handles CLOSE. `false`: there is no such stream.
    pub(super) fn on_close(&mut self, id: StreamId, shared: &mut Shared) -> bool {
        let stream = self.find(id);
        if let Some(JobStream::Work(stream)) = &stream {
            stream.on_close(shared.now);
        }
        let is_known = stream.is_some();
        if is_known {
            shared.connection.end(id, End::Closed);
            self.drop_stream(id, shared);
        }
        is_known
    }

    pub(super) fn on_group(
        &mut self,
        id: StreamId,
        group: Result<Option<Arc<JobGroup>>, ErrorFrame>,
        shared: &mut Shared,
    ) {
        let step = match self.find(id) {
            Some(JobStream::Work(stream)) => stream.on_group(group, shared),
            Some(JobStream::Call(stream)) => stream.on_group(group, shared),
            None => return,
        };
        self.after(id, step, shared);
    }

    pub(super) fn on_worked(
        &mut self,
        id: StreamId,
        worked: Result<Worked, ErrorFrame>,
        shared: &mut Shared,
    ) {
        if let Some(JobStream::Work(stream)) = self.find(id) {
            let step = stream.on_worked(worked, shared.now);
            self.after(id, step, shared);
        }
    }

    pub(super) fn on_found(
        &mut self,
        id: StreamId,
        found: Result<FoundCalls, ErrorFrame>,
        shared: &mut Shared,
    ) {
        if let Some(JobStream::Call(stream)) = self.find(id) {
            let step = stream.on_found(found);
            self.after(id, step, shared);
        }
    }

    /// Gives each a turn.
    pub(super) fn turn(&mut self, shared: &mut Shared) {
        for index in (0..self.0.len()).rev() {
            let Some(stream) = self.0.get_mut(index) else { continue };
            let id = stream.id();
            let step = match stream {
                JobStream::Work(stream) => stream.turn(shared),
                JobStream::Call(stream) => stream.turn(shared),
            };
            self.after(id, step, shared);
        }
    }

    pub(super) fn forget(&mut self, id: StreamId, now: Instant) {
        self.lose(now, |stream| stream.id() == id);
    }

    fn lose(&mut self, now: Instant, is_lost: impl Fn(&JobStream) -> bool) {
        self.0.retain_mut(|stream| {
            if let JobStream::Work(stream) = stream {
                stream.on_lost(now);
            }
            !is_lost(stream)
        });
    }

    fn after(&mut self, id: StreamId, step: Result<Step, ErrorFrame>, shared: &mut Shared) {
        match step {
            Ok(Step::Over) => self.drop_stream(id, shared),
            Ok(_) => {}
            Err(error) => {
                shared.refuse(id, error);
                self.drop_stream(id, shared);
            }
        }
    }

    fn drop_stream(&mut self, id: StreamId, shared: &mut Shared) {
        shared.release_large_batch(id);
        shared.jobs.forget(id);
        self.forget(id, shared.now);
    }

    fn find(&mut self, id: StreamId) -> Option<&mut JobStream> {
        self.0.iter_mut().find(|stream| stream.id() == id)
    }
}
