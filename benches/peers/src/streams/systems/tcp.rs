//! The limit of the socket: a `u32` length and the payload, through 64 KiB buffers.

use std::io::{self, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};

use anyhow::Result;

use super::{About, Case, Setup, Sink, Source, System, Tally, Work, without_storage};
use crate::streams::sink::on_threads;

const BUFFER: usize = 64 << 10;

pub struct Tcp;

impl System for Tcp {
    fn about(&self) -> About {
        About { id: "tcp", name: "bare TCP", durability: "not stored", server: None }
    }

    fn lacks(&self, case: &Case) -> Option<&'static str> {
        if case.work == Work::Channels { Some("has no channels") } else { without_storage(case.work) }
    }

    fn send(&self, setup: &Setup, source: &mut Source) -> Result<()> {
        let listener = TcpListener::bind(setup.address)?;
        source.ready()?;
        let streams: Vec<_> = listener.incoming().take(setup.receivers()).collect::<io::Result<_>>()?;
        streams.iter().try_for_each(|stream| stream.set_nodelay(true))?;
        let len = u32::try_from(setup.size)?.to_le_bytes();
        let mut buffer = Vec::with_capacity(BUFFER);
        while let Some(record) = source.next() {
            buffer.extend_from_slice(&len);
            buffer.extend_from_slice(record.payload);
            if buffer.len() + len.len() + setup.size > BUFFER || setup.is_paced() || record.is_last() {
                streams.iter().try_for_each(|mut stream| stream.write_all(&buffer))?;
                buffer.clear();
            }
        }
        source.finish()
    }

    fn receive(&self, setup: &Setup, sink: &Sink) -> Result<Vec<Tally>> {
        let streams = (0..setup.receivers()).map(|_| TcpStream::connect(setup.address));
        let streams = streams.collect::<io::Result<_>>()?;
        sink.ready()?;
        on_threads(streams, |stream| {
            let mut input = BufReader::with_capacity(BUFFER, stream);
            let (mut tally, mut len, mut payload) = (sink.tally(1), [0; 4], Vec::new());
            while tally.expects_more() {
                input.read_exact(&mut len)?;
                payload.resize(u32::from_le_bytes(len) as usize, 0);
                input.read_exact(&mut payload)?;
                tally.add(&payload);
            }
            Ok(tally)
        })
    }
}
