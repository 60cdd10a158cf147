//! Frames to a receiver by pattern, and failures of its streams and its connection.

use std::time::Duration;

use netchan_proto::conn::{ConnectionError, Event as Frame};
use netchan_proto::wire::{ErrorFrame, Reply, StreamId};
use netchan_proto::{ErrorCode, Instant, LogId, Start};

use super::cursors::ends_all;
use super::state::ActiveChannel;
use super::{PatternCore, Phase};
use crate::client::payloads::Payloads;
use crate::client::receiver::subscription::StreamFailure;
use crate::client::reconnect::{Client, Loss, Reconnect};
use crate::error::{Error, ErrorKind};
use crate::event::Event;
use crate::machine::{Machine, connection_error};

impl Client for PatternCore {
    fn reconnect(&mut self) -> &mut Reconnect {
        &mut self.reconnect
    }

    fn on_frame(&mut self, frame: Frame, now: Instant) {
        match frame {
            Frame::Ready(peer) => {
                self.events.push(Event::Connected { node: peer.node });
                self.connections += 1;
                self.turns.on_connected();
                let announced = self.announced_slots();
                self.slots.set_capacity(announced);
                self.grant_shared();
                self.begin_hold(now);
                if matches!(self.phase, Phase::Reading) {
                    // This one is sent before the list of channels, so that a first run has every deletion after that list.
                    self.next_round();
                    self.advance_deletions(now);
                    self.begin_watching(now);
                    self.slots.reopen_all();
                    self.open_queued(now);
                }
                self.advance_commits(now);
                self.send_commits(now);
            }
            Frame::GoAway(go_away) => self.events.push(Event::GoingAway { drain: go_away.drain }),
            Frame::Watched(id, watched) if self.listing.is_stream(id) => {
                self.reconnect.mark_useful(now);
                self.reconnect.mark_progress();
                self.on_watched(watched, now);
            }
            Frame::Ends(id, ends) if self.listing.is_stream(id) => {
                self.reconnect.mark_useful(now);
                self.reconnect.mark_progress();
                self.on_ends(&ends, now);
            }
            Frame::Reply(id, reply) if self.commits.is_search(id) => self.on_cursors(&reply, now),
            Frame::Reply(id, _) | Frame::StreamError(id, _) if self.commits.placeholder == Some(id) => {
                self.commits.placeholder = None;
            }
            Frame::Reply(id, _) if self.hold.is_request(id) => self.on_hold_answer(None, now),
            Frame::StreamError(id, error) if self.hold.is_request(id) => {
                self.on_hold_answer(Some(&error), now)
            }
            Frame::Reply(id, Reply::Deletions(page)) if self.asks_for_deletions(id) => {
                self.on_deletions(Some(page), now);
            }
            Frame::StreamError(id, error) if self.asks_for_deletions(id) && !is_retryable(&error) => {
                self.on_deletions(None, now);
            }
            Frame::StreamError(id, error)
                if self.listing.is_stream(id)
                    || self.commits.is_search(id)
                    || self.asks_for_deletions(id) =>
            {
                self.on_watch_error(&error, now);
            }
            frame => {
                let Some(id) = stream_of(&frame) else { return };
                let is_answer = matches!(frame, Frame::Reply(..) | Frame::StreamError(..));
                let slot = self.slots.index().streams.get(&id).copied();
                match slot.or_else(|| is_answer.then(|| self.slots.taking_cursor(id))?) {
                    Some(slot) => self.on_channel_frame(slot, frame, now),
                    None if is_answer => self.on_commit_frame(id, frame, now),
                    // The stream was closed here.
                    None => {}
                }
            }
        }
    }

    fn after_frame(&mut self, now: Instant) {
        self.advance_deletions(now);
        self.grant_shared();
    }

    fn on_interrupted(&mut self, _: &Loss, _: Instant) {
        self.forget_streams();
        self.is_settled = true;
    }

    fn on_retry(&mut self, loss: &Loss, retry_in: Duration, _: Instant) {
        self.events.push(Event::Lost { why: loss.to_error(&self.options.pattern), retry_in });
        if self.is_over() {
            self.reconnect.finish(); // the next commit wakes it up
        }
    }

    fn on_end(&mut self, loss: &Loss) {
        self.forget_streams();
        self.is_settled = true;
        self.fail(loss.to_error(&self.options.pattern));
    }

    fn peer_too_old(&mut self, error: &ConnectionError) -> Option<Error> {
        // A stranger must not end the receiver. A peer that has completed the handshake has the token, if one is needed.
        let was_ready = self.reconnect.connection().is_some_and(|connection| connection.peer().is_some());
        let text = "the peer does not support patterns; receive each channel by its name";
        (was_ready && error.code() == Some(ErrorCode::UNKNOWN_CRITICAL))
            .then(|| Error::new(ErrorKind::Protocol, text).of(&self.options.pattern))
    }
}

impl PatternCore {
    fn asks_for_deletions(&self, id: StreamId) -> bool {
        self.reports.is_request(id)
    }

    /// Looks at the log in a frame before the subscription does. Returns true if it has ended the
    /// channel, because the stream has opened a later log, whose records have to wait for the report.
    fn meets_other_log(&mut self, slot: usize, frame: &Frame, now: Instant) -> bool {
        let Some(active) = self.slots.get_mut(slot) else { return false };
        let name = active.name.clone();
        match (frame, self.channels.get_mut(&name)) {
            (Frame::Opened(_, opened), Some(channel)) if channel.log != opened.log => {
                channel.recreated.get_or_insert(opened.log);
                active.subscription.receiver.close_stream(&mut self.reconnect);
                self.end_channel(slot, true, now);
                return true;
            }
            (Frame::Opened(..), _) => self.report_log_of_cursor(&name),
            (Frame::Reply(_, Reply::Cursor(cursor)), _) if active.subscription.needs_cursor() => {
                cursor.position.only().into_iter().for_each(|at| self.on_cursor_in(&name, at.log));
            }
            _ => {}
        }
        false
    }

    pub(super) fn on_channel_frame(&mut self, slot: usize, frame: Frame, now: Instant) {
        if self.meets_other_log(slot, &frame, now) {
            return;
        }
        let is_held = self.hold_stream(slot, &frame);
        let Some(channel) = self.slots.get_mut(slot) else { return };
        let is_progress = matches!(frame, Frame::Progress(..));
        let has_data = matches!(frame, Frame::Data(..) | Frame::Gap(..) | Frame::Truncated(..));
        let opened = match &frame {
            Frame::Opened(id, opened) => {
                channel.opened = Some(*id);
                channel.payloads = Payloads::of(opened);
                self.payloads = channel.payloads.clone().and(&self.payloads);
                Some((opened.log, opened.next))
            }
            _ => None,
        };
        let is_one_too_many =
            matches!(&frame, Frame::StreamError(_, error) if error.code == ErrorCode::TOO_MANY_STREAMS);
        let had_position = channel.subscription.position().is_some();
        let is_about_cursor = matches!(frame, Frame::Reply(..) | Frame::StreamError(..));
        if let Err(failure) = channel.subscription.on_frame(frame, &mut self.reconnect, now) {
            self.on_stream_failure(slot, failure, now);
        }
        if is_about_cursor {
            if let Some(channel) = self.slots.get_mut(slot).filter(|channel| channel.subscription.was_moved())
            {
                channel.merge.head = None; // it comes before the cursor's new position, or comes again
            }
            self.advance_commits(now);
        }
        if self.options.merge.is_some() {
            self.note_arrival(slot, opened.map(|(_, end)| end), now);
        }
        if let Some((log, _)) = opened {
            self.on_channel_opened(slot, log, had_position);
        }
        let has_ended = |channel: &ActiveChannel| {
            channel.subscription.receiver.is_end_time_over()
                || channel.subscription.receiver.has_reached_end()
        };
        if !is_progress || self.slots.get(slot).is_some_and(has_ended) {
            self.make_ready(slot, has_data);
        }
        self.slots.reindex(slot);
        if is_held {
            self.rest_or_open(slot);
        }
        if is_one_too_many {
            self.on_too_many_streams(slot);
        }
        if opened.is_some() || is_about_cursor {
            self.open_queued(now);
        }
    }

    /// A stream is opened by the channel's name, and the channel may have been created again since the node reported it. If
    /// reading had not begun (`had_position`), it begins where it does in channels that are created later.
    fn on_channel_opened(&mut self, slot: usize, log: LogId, had_position: bool) {
        let later_start = self.later_start();
        let Some(active) = self.slots.get_mut(slot) else { return };
        let Some(channel) = self.channels.get_mut(&active.name) else { return };
        channel.is_unavailable = false;
        let has_cursor = active.subscription.begins_at_cursor();
        if had_position && !has_cursor {
            return;
        }
        let previous = std::mem::replace(&mut channel.log, log);
        channel.recreated = channel.recreated.filter(|recreated| *recreated != log);
        if has_cursor {
            return; // its position is in this log
        }
        // A stream that begins with the oldest record has all that there is.
        if previous != log && ![Start::Earliest, later_start].contains(&active.start) {
            active.start = later_start;
            active.subscription.seek(later_start, &mut self.reconnect);
        }
    }

    /// The stream of one channel failed: the other channels go on, unless the peer broke the protocol.
    pub(super) fn on_stream_failure(&mut self, slot: usize, failure: StreamFailure, now: Instant) {
        let Some(active) = self.slots.get_mut(slot) else { return };
        match failure {
            StreamFailure::Retryable(why) => {
                active.subscription.on_stream_lost();
                active.retry_pending = true;
                active.since = now;
                self.turns.schedule(now);
                if let Some(channel) = self.channels.get_mut(&active.name)
                    && !std::mem::replace(&mut channel.is_unavailable, true)
                {
                    self.events.push(Event::Unavailable { channel: active.name.clone(), why });
                }
            }
            StreamFailure::Protocol(error) => {
                if let Some(connection) = self.reconnect.connection() {
                    let error = connection.close_with(ErrorCode::PROTOCOL, &error.to_string());
                    self.reconnect.fail(connection_error(&error, &active.name), now);
                    self.forget_streams();
                }
            }
            StreamFailure::Final(error) => {
                active.subscription.fail(error.clone());
                if active.subscription.has_cursor() && ends_all(&error) {
                    self.fail(error);
                }
            }
        }
    }

    /// The node does not list its channels.
    fn on_watch_error(&mut self, error: &ErrorFrame, now: Instant) {
        self.listing.take_stream();
        self.commits.search = None;
        let why = Error::refusal(error.code, error.at, &error.text, &self.options.pattern);
        if is_retryable(error) {
            self.forget_streams();
            self.reconnect.restart(why, now);
        } else {
            self.fail(why);
        }
        self.is_settled = true;
    }

    pub(super) fn forget_streams(&mut self) {
        self.listing.forget_stream();
        self.forget_commit_requests();
        self.hold.forget_request();
        self.reports.forget_request();
        self.slots.forget_streams();
    }
}

fn is_retryable(error: &ErrorFrame) -> bool {
    error.retryable || error.code.is_retryable()
}

/// The stream that a frame to a subscription is on.
fn stream_of(frame: &Frame) -> Option<StreamId> {
    match frame {
        Frame::Waiting(id)
        | Frame::Opened(id, _)
        | Frame::Seeked(id, _)
        | Frame::Data(id, _)
        | Frame::Progress(id, _)
        | Frame::Gap(id, _)
        | Frame::Truncated(id, _)
        | Frame::Digest(id, _)
        | Frame::End(id, _)
        | Frame::Reply(id, _)
        | Frame::StreamError(id, _) => Some(*id),
        _ => None,
    }
}
