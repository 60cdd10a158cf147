//! The driven half of a publisher that has a connection of its own.

use std::task::Waker;

use netchan_proto::conn::Connection;
use netchan_proto::{Instant, Side};

use super::handle::Publisher;
use super::link::Link;
use super::options::PublisherOptions;
use super::stream::PublisherStream;
use crate::core::node::NodeCore;
use crate::machine::{ConnectingMachine, DisconnectReason, Machine};

/// The driven half of a publisher. See [`Machine`] and [`ConnectingMachine`] for how to drive it. In addition the driver closes the
/// byte stream, and reports it [`disconnected`](Machine::disconnected), once the connection is over and has nothing to write, or
/// [`connection`](Machine::connection) has become `None`. It stops when [`is_over`](Machine::is_over).
///
/// If it is dropped before that, all records that are not acknowledged fail.
#[derive(Debug)]
pub struct PublisherCore(Link);

impl PublisherCore {
    /// A publisher that connects as `node`, and its first handle. It has no connection yet. When the last handle is dropped, the
    /// publisher sends what is left and ends.
    pub fn new(node: &NodeCore, options: PublisherOptions) -> (PublisherCore, Publisher) {
        let (stream, handle) = PublisherStream::new(node, options);
        (PublisherCore(Link::new(node, stream)), handle)
    }

    /// See [`SenderBuilder::resend_written`](crate::SenderBuilder::resend_written). Call it before the first connection.
    pub fn resend_written(&mut self) {
        self.0.streams.wake_all().for_each(|stream| stream.publication.resend_written());
    }

    /// Accepts no more records from any handle. Ends when all are acknowledged.
    pub fn begin_close(&self) {
        self.0.streams.all().for_each(|stream| stream.queue.begin_close());
    }
}

impl Machine for PublisherCore {
    fn connection(&mut self) -> Option<&mut Connection> {
        self.0.connection()
    }

    fn work(&mut self, now: Instant, waker: &Waker) {
        self.0.work(now, waker);
    }

    fn deadline(&self) -> Option<Instant> {
        self.0.deadline()
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.0.handle_timeout(now);
    }

    fn disconnected(&mut self, why: DisconnectReason, now: Instant) {
        self.0.disconnected(why, now);
    }

    fn is_over(&self) -> bool {
        self.0.is_over()
    }
}

impl ConnectingMachine for PublisherCore {
    fn wants_connect(&self, now: Instant) -> bool {
        self.0.wants_connect(now)
    }

    fn connecting(&mut self, now: Instant) {
        self.0.connecting(now);
    }

    fn connected(&mut self, side: Side, trusted: bool, now: Instant) {
        self.0.connected(side, trusted, now);
    }
}
