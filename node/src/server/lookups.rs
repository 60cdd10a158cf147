//! Answers LOOKUP: at once if that is quick, and else by jobs.

use netchan_proto::wire::{Lookup, Reply, StreamId};

use super::error_frame::error_frame;
use super::job_result::JobResult;
use super::shared::Shared;

pub(super) fn start(shared: &mut Shared, stream: StreamId, asked: Lookup) {
    // Jobs wait for a peer that does not read its replies, so that those cannot fill the memory.
    match (!shared.connection.is_output_full()).then(|| shared.node.try_lookup(&asked)).flatten() {
        Some(reply) => shared.answer(stream, Ok(Reply::Lookup(reply))),
        None => queue(shared, stream, asked),
    }
}

/// Building an index takes many jobs, so that those of other channels have their turns in between.
pub(super) fn queue(shared: &mut Shared, stream: StreamId, asked: Lookup) {
    let node = shared.node.clone();
    shared.jobs.push(stream, move || match node.lookup(&asked).transpose() {
        Some(reply) => JobResult::Reply(Box::new(reply.map(Reply::Lookup).map_err(error_frame))),
        None => JobResult::LookupAgain(Box::new(asked)),
    });
}
