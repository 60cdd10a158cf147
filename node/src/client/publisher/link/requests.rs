//! The requests that use the connection of publishers. A change is never sent twice, so a connection that may be dead gets none.

use std::collections::BTreeMap;
use std::time::Duration;

use netchan_proto::conn::Event as Frame;
use netchan_proto::limits::{MAX_LINK_SENDERS, MAX_STREAMS};
use netchan_proto::wire::{Reply, Request, StreamId};
use netchan_proto::{ErrorCode, Instant};

use crate::client::reconnect::Reconnect;
use crate::error::Error;
use crate::reply::ReplySender;

/// The node must have been heard within this time. One that gets data is heard every two seconds.
const RECENTLY: Duration = Duration::from_secs(3);
const MAX_REQUESTS: usize = MAX_STREAMS - 2 * MAX_LINK_SENDERS;

/// A request. Dropping it without a reply says that it was not carried out.
#[derive(Debug)]
pub(super) struct Question {
    pub(super) request: Request,
    /// The node and the channel, as errors name them.
    pub(super) about: String,
    pub(super) reply: ReplySender<Result<Reply, Error>>,
}

/// The requests that were sent on the current connection.
#[derive(Debug, Default)]
pub(super) struct Requests(BTreeMap<StreamId, Question>);

impl Requests {
    pub(super) fn send(&mut self, question: Question, reconnect: &mut Reconnect, now: Instant) {
        // A node that announces nothing closes the connection at a request that it does not know.
        if let Some(connection) = reconnect.ready_connection()
            && connection.peer_serves().types.contains(&question.request.kind())
            && now.since(connection.last_received()) < RECENTLY
            && self.0.len() < MAX_REQUESTS
            && question.reply.is_awaited()
            && let Ok(id) = connection.request(question.request.clone())
        {
            self.0.insert(id, question);
        }
    }

    pub(super) fn on_frame(&mut self, id: StreamId, frame: Frame, reconnect: &Reconnect) {
        let Some(Question { about, reply, .. }) = self.0.remove(&id) else { return };
        match frame {
            Frame::Reply(_, answer) => reply.send(Ok(answer)),
            Frame::StreamError(_, error)
                if !matches!(error.code, ErrorCode::GOING_AWAY | ErrorCode::TOO_MANY_STREAMS) =>
            {
                reply.send(Err(reconnect.name_peer(Error::refusal(
                    error.code,
                    error.at,
                    &error.text,
                    about,
                ))));
            }
            _ => {}
        }
    }

    /// The connection is gone, and the requests may or may not have been carried out.
    pub(super) fn fail(&mut self, why: impl Fn(String) -> Error) {
        for Question { about, reply, .. } in std::mem::take(&mut self.0).into_values() {
            reply.send(Err(why(about)));
        }
    }

    pub(super) fn are_awaited(&self) -> bool {
        self.0.values().any(|question| question.reply.is_awaited())
    }
}
