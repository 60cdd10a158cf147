//! zenoh over TCP, without a router and without scouting. Publishers block when they are congested, since by
//! default they drop records. A channel is a key expression.

use std::sync::mpsc;

use anyhow::{Error, Result};
use zenoh::qos::CongestionControl;
use zenoh::{Config, Session, Wait};

use super::{About, Case, Setup, Sink, Source, System, Tally, without_storage};

pub struct Zenoh;

impl System for Zenoh {
    fn about(&self) -> About {
        About { id: "zenoh", name: "zenoh", durability: "not stored", server: None }
    }

    fn lacks(&self, case: &Case) -> Option<&'static str> {
        without_storage(case.work)
    }

    fn send(&self, setup: &Setup, source: &mut Source) -> Result<()> {
        send(setup, source).map_err(Error::from_boxed)
    }

    fn receive(&self, setup: &Setup, sink: &Sink) -> Result<Vec<Tally>> {
        receive(setup, sink).map_err(Error::from_boxed)
    }
}

fn open(mode: &str, listen: &[String], connect: &[String]) -> zenoh::Result<Session> {
    let config = serde_json::json!({
        "mode": mode,
        "listen": { "endpoints": listen },
        "connect": { "endpoints": connect },
        "scouting": { "delay": 0, "multicast": { "enabled": false }, "gossip": { "enabled": false } },
    });
    zenoh::open(Config::from_json5(&config.to_string())?).wait()
}

fn send(setup: &Setup, source: &mut Source) -> zenoh::Result<()> {
    let session = open("peer", &[format!("tcp/{}", setup.address)], &[])?;
    source.ready()?;
    let mut publishers = Vec::new();
    for channel in 0..setup.channels() {
        let publisher = session.declare_publisher(format!("b/{channel}"));
        publishers
            .push(publisher.congestion_control(CongestionControl::Block).express(setup.is_paced()).wait()?);
    }
    while let Some(record) = source.next() {
        publishers[record.topic].put(record.payload).wait()?;
    }
    Ok(source.finish()?)
}

fn receive(setup: &Setup, sink: &Sink) -> zenoh::Result<Vec<Tally>> {
    let (finished, tallies) = mpsc::channel();
    let mut sessions = Vec::new();
    for _ in 0..setup.receivers() {
        let session = open("client", &[], &[format!("tcp/{}", setup.address)])?;
        // With exact keys, messages carry a number instead of the key, and their routes are cached.
        for channel in 0..setup.channels() {
            let (mut tally, finished) = (sink.tally(1), finished.clone());
            let subscriber = session.declare_subscriber(format!("b/{channel}")).callback_mut(move |sample| {
                tally.add(&sample.payload().to_bytes());
                if !tally.expects_more() {
                    let _ = finished.send(std::mem::take(&mut tally));
                }
            });
            subscriber.background().wait()?;
        }
        // The query ends when the sender has handled it, and with it the subscriptions before it.
        session.get("barrier").wait()?.iter().for_each(drop);
        sessions.push(session);
    }
    sink.ready()?;
    Ok(tallies.iter().take(setup.receivers() * setup.channels()).collect())
}
