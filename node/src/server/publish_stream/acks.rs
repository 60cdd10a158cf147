//! The acknowledgements that a publisher still has to get.

use std::collections::VecDeque;
use std::task::{Context, Poll};
use std::time::Duration;

use netchan_proto::wire::{AckLevel, ErrorFrame, PublishAck, StreamId};
use netchan_proto::{Durability, Instant, Offset};
use netchan_store::{Log, Watermark};

use crate::server::error_frame::error_frame;
use crate::server::shared::Shared;

/// How often a log is synced for a publisher, in a mode that acknowledges records before they are durable. A sender may wait for
/// the second acknowledgement, that they are.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// An acknowledgement to send once the log has reached `end`.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingAck {
    pub(super) end: Offset,
    pub(super) first_sequence: u64,
    pub(super) count: u64,
    pub(super) first_offset: Option<Offset>,
    /// It is sent at no level before the records are durable, so that the publisher keeps them until then.
    pub(super) is_atomic: bool,
}

/// The acknowledgements of one stream.
#[derive(Debug)]
pub(super) struct Acks {
    /// The channel acknowledges only durable records.
    is_sync: bool,
    /// Those for records that are not written yet, and for those that are not durable yet.
    unwritten: VecDeque<PendingAck>,
    undurable: VecDeque<PendingAck>,
    /// The earliest time of the next sync, in a mode that acknowledges records before they are durable.
    pub(super) next_sync: Instant,
}

impl Acks {
    pub(super) fn new(durability: Durability, now: Instant) -> Acks {
        Acks {
            is_sync: durability == Durability::Sync,
            unwritten: VecDeque::new(),
            undurable: VecDeque::new(),
            next_sync: now,
        }
    }

    pub(super) fn push(&mut self, ack: PendingAck) {
        if !self.is_sync {
            self.unwritten.push_back(ack);
        }
        self.undurable.push_back(ack);
    }

    /// Sends those that are due, and waits for the log to reach the next.
    pub(super) fn send(
        &mut self,
        log: &Log,
        id: StreamId,
        context: &mut Context<'_>,
        shared: &mut Shared,
    ) -> Result<(), ErrorFrame> {
        let epoch = log.epoch();
        for (level, acks) in
            [(AckLevel::Written, &mut self.unwritten), (AckLevel::Durable, &mut self.undurable)]
        {
            let (mut written, mut durable) = (log.written(), log.durable());
            while let Some(ack) = acks.front() {
                let (watermark, reached) = match level == AckLevel::Durable || ack.is_atomic {
                    true => (Watermark::Durable, &mut durable),
                    false => (Watermark::Written, &mut written),
                };
                if ack.end > *reached {
                    let wait_for = if level == AckLevel::Durable && !self.is_sync {
                        // Waiting for durable records syncs the log: seldom, and for all of them at once.
                        if shared.now < self.next_sync {
                            break;
                        }
                        self.next_sync = shared.now.plus(SYNC_INTERVAL);
                        acks.back().map_or(ack.end, |last| last.end)
                    } else {
                        ack.end
                    };
                    match log.poll_reached(watermark, wait_for, context) {
                        Poll::Pending => break,
                        Poll::Ready(Ok(())) => *reached = wait_for.max(*reached),
                        Poll::Ready(Err(error)) => return Err(error_frame(error)),
                    }
                    continue;
                }
                let &PendingAck { first_sequence, count, first_offset, .. } = ack;
                shared
                    .connection
                    .publish_ack(id, &PublishAck { level, epoch, first_sequence, count, first_offset });
                acks.pop_front();
            }
        }
        Ok(())
    }

    /// The time of the next sync that this stream asks for.
    pub(super) fn deadline(&self) -> Option<Instant> {
        (!self.is_sync && !self.are_durable()).then_some(self.next_sync)
    }

    /// Returns true if all records are acknowledged as durable.
    pub(super) fn are_durable(&self) -> bool {
        self.undurable.is_empty()
    }

    /// Returns true if all records are acknowledged at the level of the channel's mode.
    pub(super) fn are_sent(&self) -> bool {
        if self.is_sync { self.are_durable() } else { self.unwritten.is_empty() }
    }

    /// The bytes that they take.
    pub(super) fn held(&self) -> usize {
        (self.unwritten.len() + self.undurable.len()) * size_of::<PendingAck>()
    }
}
