//! Finds the log that has come and gone while a receiver had no position (NC-REM-023).
//!
//! The receiver then continues in that log, as if its first run had found the channel empty. So the node refuses it, where it would
//! otherwise begin in a later log without a word.

use netchan_proto::conn::Event as Frame;
use netchan_proto::wire::{Deletion, Deletions, FrameType, Reply, Request, StreamId};
use netchan_proto::{Epoch, Instant, Offset, Pattern, Position, Start};

use super::ReceiverCore;
use crate::error::Error;

#[derive(Debug)]
pub(super) struct EarlierLogs {
    /// The node's list of deletions has none of them up to here.
    place: u64,
    /// The request on the last connection.
    request: Option<StreamId>,
}

impl ReceiverCore {
    /// Has it look for logs that were deleted after this place.
    pub(crate) fn after_deletions(mut self, place: Option<u64>) -> ReceiverCore {
        self.earlier_logs = place.map(|place| EarlierLogs { place, request: None });
        self
    }

    /// Begins to read on a new connection, unless the node has to be asked first.
    pub(super) fn begin(&mut self) {
        let request = self.ask_for_earlier_logs();
        self.earlier_logs.iter_mut().for_each(|earlier| earlier.request = request);
        if request.is_none() {
            self.subscription.begin(&mut self.reconnect);
        }
    }

    fn ask_for_earlier_logs(&mut self) -> Option<StreamId> {
        let place = self.earlier_logs.as_ref()?.place;
        let pattern = Pattern::new(self.name().as_str()).ok()?;
        let connection = self.reconnect.connection()?;
        if self.subscription.position().is_some()
            || !connection.peer_serves().types.contains(&FrameType::DELETIONS)
        {
            return None;
        }
        connection.request(Request::Deletions(Deletions::new(pattern, None, Some(place)))).ok()
    }

    pub(super) fn asks_for_earlier_logs(&self, id: StreamId) -> bool {
        self.earlier_logs.as_ref().is_some_and(|earlier| earlier.request == Some(id))
    }

    /// Handles the answer to that request.
    pub(super) fn on_earlier_logs(&mut self, answer: Frame, now: Instant) {
        self.earlier_logs.iter_mut().for_each(|earlier| earlier.request = None);
        match answer {
            Frame::Reply(_, Reply::Deletions(page)) => {
                let is_lost = |it: &&Deletion| it.name == *self.name() && it.may_reach(Offset::ZERO);
                if let Some(lost) = page.deletions.iter().find(is_lost) {
                    let position = Position { log: lost.log, epoch: Epoch(0), offset: Offset::ZERO };
                    self.subscription.receiver.reset_to(Start::Resume(position));
                } else if page.more {
                    self.earlier_logs.iter_mut().for_each(|earlier| earlier.place = page.next);
                    return self.begin();
                }
            }
            Frame::StreamError(_, error) if error.retryable || error.code.is_retryable() => {
                let why = Error::refusal(error.code, error.at, &error.text, self.name());
                return self.reconnect.restart(why, now);
            }
            // The stream meets the same refusal, if it concerns the channel.
            _ => {}
        }
        self.subscription.begin(&mut self.reconnect);
    }
}
