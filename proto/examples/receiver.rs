//! Prints the records of a channel, and resumes where it was after a lost connection.
//!
//! `cargo run -p netchan-proto --example receiver -- 127.0.0.1:4747 demo`
#![allow(clippy::disallowed_types, clippy::disallowed_methods)] // the IO that proto leaves to its caller

mod tcp;

use std::io::{self, Write};
use std::net::SocketAddr;

use netchan_proto::client::{Receiver, ReceiverEvent};
use netchan_proto::{Roles, Start};

use self::tcp::{Dialler, Result, now};

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [address, channel] = &arguments[..] else { return Err("usage: receiver IP:PORT CHANNEL".into()) };
    receive(address.parse()?, Receiver::new(channel.parse()?, Start::Earliest), io::stdout())
}

/// Writes each payload as a line, until the receiver ends.
pub(crate) fn receive(address: SocketAddr, mut receiver: Receiver, mut out: impl Write) -> Result<()> {
    let mut dialler = Dialler::new(address, Roles::RECEIVES)?;
    loop {
        while let Some(event) = receiver.poll(&mut dialler.reconnect, now())? {
            match event {
                ReceiverEvent::Record(record) => {
                    out.write_all(&record.payload)?;
                    out.write_all(b"\n")?;
                }
                ReceiverEvent::End => return Ok(()),
                other => eprintln!("{other:?}"),
            }
        }
        dialler.turn();
    }
}
