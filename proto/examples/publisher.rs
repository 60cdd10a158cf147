//! Publishes the lines of its input. Each is stored once, however often the connection is lost.
//!
//! `seq 5 | cargo run -p netchan-proto --example publisher -- 127.0.0.1:4747 demo`
#![allow(clippy::disallowed_types, clippy::disallowed_methods)] // the IO that proto leaves to its caller

mod tcp;

use std::io::{self, BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::sync::mpsc::{self, TryRecvError};
use std::thread;

use netchan_proto::client::{Publisher, PublisherEvent, SendError};
use netchan_proto::{ChannelName, ProducerId, Roles};

use self::tcp::{Dialler, Result, now, random};

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [address, channel] = &arguments[..] else { return Err("usage: publisher IP:PORT CHANNEL".into()) };
    publish(address.parse()?, channel.parse()?, io::stdin())
}

/// Returns when all lines are acknowledged.
pub(crate) fn publish(
    address: SocketAddr,
    name: ChannelName,
    input: impl Read + Send + 'static,
) -> Result<()> {
    // The connection has to be driven while the input is silent, so another thread waits for that.
    let (queue, lines) = mpsc::sync_channel(1024);
    thread::spawn(move || BufReader::new(input).split(b'\n').try_for_each(|line| queue.send(line)));

    let mut publisher = Publisher::new(name, ProducerId(random()?));
    let mut dialler = Dialler::new(address, Roles::PUBLISHES)?;
    let mut refused = None;
    loop {
        refused = fill(&mut publisher, refused, &lines)?;
        while let Some(event) = publisher.poll(&mut dialler.reconnect, now())? {
            match event {
                PublisherEvent::Opened { lost: Some(lost), .. } => {
                    eprintln!("the node lost the lines {lost:?}")
                }
                PublisherEvent::Interrupted(why) => eprintln!("{why:?}"),
                PublisherEvent::Closed => return Ok(()),
                _ => {}
            }
        }
        dialler.turn();
    }
}

/// Queues the line that was refused last, and those that are ready. Returns the first one for which there is no room.
fn fill(
    publisher: &mut Publisher,
    mut refused: Option<Vec<u8>>,
    lines: &mpsc::Receiver<io::Result<Vec<u8>>>,
) -> Result<Option<Vec<u8>>> {
    loop {
        let line = match refused.take() {
            Some(line) => line,
            None => match lines.try_recv() {
                Ok(line) => line?,
                Err(TryRecvError::Empty) => return Ok(None),
                Err(TryRecvError::Disconnected) => {
                    publisher.close();
                    return Ok(None);
                }
            },
        };
        match publisher.send(&line) {
            Ok(_) => {}
            Err(SendError::Full) => return Ok(Some(line)),
            Err(error) => return Err(error.into()),
        }
    }
}
