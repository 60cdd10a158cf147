//! ZeroMQ through libzmq: PUSH and PULL for one stream, XPUB and SUB for many receivers or channels.

use anyhow::Result;
use zmq::{Context, Message};

use super::{About, Case, Setup, Sink, Source, System, Tally, Work, without_storage};
use crate::streams::sink::on_threads;

/// Messages in a queue before PUSH blocks.
const HIGH_WATER_MARK: i32 = 100_000;

pub struct ZeroMq;

impl System for ZeroMq {
    fn about(&self) -> About {
        About { id: "zeromq", name: "ZeroMQ", durability: "not stored", server: None }
    }

    fn lacks(&self, case: &Case) -> Option<&'static str> {
        without_storage(case.work)
    }

    fn send(&self, setup: &Setup, source: &mut Source) -> Result<()> {
        let has_topics = has_topics(setup);
        let socket = Context::new().socket(if has_topics { zmq::XPUB } else { zmq::PUSH })?;
        // XPUB drops messages at the mark instead of blocking, so its queue has no limit.
        socket.set_sndhwm(if has_topics { 0 } else { HIGH_WATER_MARK })?;
        if has_topics {
            socket.set_xpub_verbose(true)?;
        }
        socket.bind(&format!("tcp://{}", setup.address))?;
        source.ready()?;
        // Receivers connect in the background: wait for the subscriptions, or for the one connection.
        if has_topics {
            for _ in 0..setup.receivers() {
                socket.recv_msg(0)?;
            }
        } else {
            socket.poll(zmq::POLLOUT, -1)?;
        }
        let prefix = prefix_len(setup);
        while let Some(record) = source.next() {
            let mut message = Message::with_size(prefix + setup.size);
            let (topic, payload) = message.split_at_mut(prefix);
            topic.copy_from_slice(&record.topic.to_le_bytes()[..prefix]);
            payload.copy_from_slice(record.payload);
            socket.send(message, 0)?;
        }
        source.finish()
    }

    fn receive(&self, setup: &Setup, sink: &Sink) -> Result<Vec<Tally>> {
        let context = Context::new();
        let mut sockets = Vec::new();
        for _ in 0..setup.receivers() {
            let socket = context.socket(if has_topics(setup) { zmq::SUB } else { zmq::PULL })?;
            socket.set_rcvhwm(HIGH_WATER_MARK)?;
            if has_topics(setup) {
                socket.set_subscribe(b"")?;
            }
            socket.connect(&format!("tcp://{}", setup.address))?;
            sockets.push(socket);
        }
        sink.ready()?;
        on_threads(sockets, |socket| {
            let (mut tally, mut message) = (sink.tally(setup.channels()), Message::new());
            while tally.expects_more() {
                socket.recv(&mut message, 0)?;
                tally.add(&message[prefix_len(setup)..]);
            }
            Ok(tally)
        })
    }
}

fn has_topics(setup: &Setup) -> bool {
    matches!(setup.work, Work::FanOut | Work::Channels)
}

/// Bytes before the payload that hold the number of the channel.
fn prefix_len(setup: &Setup) -> usize {
    if has_topics(setup) { 2 } else { 0 }
}
