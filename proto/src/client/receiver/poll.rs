//! Drives a receiver that has a connection to itself.

use super::Receiver;
use super::records::Step;
use crate::client::{ClientError, Reconnect};
use crate::conn::Event;
use crate::wire::GapReason;
use crate::{Epoch, Instant, Offset, Record};

/// A record, or the news that comes in its place.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ReceiverEvent {
    /// The next record.
    Record(Record),
    /// Records are gone. Receiving continues after them.
    Gap {
        /// The first missing offset.
        from: Offset,
        /// The offset after the last missing record.
        to: Offset,
        /// The reason.
        why: GapReason,
    },
    /// The log was rolled back: discard the records from `end` on. Receiving continues there.
    Truncated {
        /// The epoch that ended early.
        epoch: Epoch,
        /// The first offset that was rolled back.
        end: Offset,
    },
    /// The connection or the stream has failed. Receiving resumes on the next connection.
    Interrupted(ClientError),
    /// All records up to the seal or the requested end were received. Every later poll returns this too.
    End,
}

impl Receiver {
    /// The next record or other event. `None`: write, read or wait, then poll again.
    ///
    /// It handles frames only when no record is left, so records that nobody asks for stay with the sender.
    ///
    /// # Errors
    /// No other connection would help. Every later poll returns the same error, until a [`seek`](Self::seek).
    #[inline]
    pub fn poll(
        &mut self,
        reconnect: &mut Reconnect,
        now: Instant,
    ) -> Result<Option<ReceiverEvent>, ClientError> {
        loop {
            if let Some(record) = self.next_record(reconnect) {
                return Ok(Some(ReceiverEvent::Record(record)));
            }
            if let Some(why) = reconnect.take_failure()? {
                return Ok(Some(ReceiverEvent::Interrupted(why)));
            }
            match self.step(reconnect, now) {
                Ok(Step::Again) => {}
                Ok(Step::Idle) => return Ok(None),
                Ok(Step::Gap { from, to, why }) => return Ok(Some(ReceiverEvent::Gap { from, to, why })),
                Ok(Step::Truncated { epoch, end, .. }) => {
                    return Ok(Some(ReceiverEvent::Truncated { epoch, end }));
                }
                Ok(Step::Sealed { .. } | Step::Over) => {
                    reconnect.finish();
                    return Ok(Some(ReceiverEvent::End));
                }
                Err(error) => reconnect.report(error, now),
            }
        }
    }

    /// Advances in the data that has arrived, or else handles one frame.
    fn step(&mut self, reconnect: &mut Reconnect, now: Instant) -> Result<Step, ClientError> {
        if !reconnect.is_ready() {
            self.forget_stream();
        }
        let step = self.advance(reconnect)?;
        if !matches!(step, Step::Idle) {
            return Ok(step);
        }
        match reconnect.poll_event(now).transpose().map_err(ClientError::Connection)? {
            Some(Event::Ready(_)) => self.open_stream(reconnect),
            Some(frame) => self.on_frame(frame, reconnect, now)?,
            None => return Ok(Step::Idle),
        }
        Ok(Step::Again)
    }
}
