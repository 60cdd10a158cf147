//! A proxy that edits frames. With the real peer behind it, it is a peer with a bug that needs no build of its own: if it
//! mends a wrong checksum on the way in, the two together are a peer that does not check it.

use std::collections::HashMap;
use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use netchan_proto::crc::crc32c;

pub(super) const HELLO: u8 = 0x01;
pub(super) const WELCOME: u8 = 0x02;
pub(super) const AUTH: u8 = 0x04;
pub(super) const PONG: u8 = 0x06;
pub(super) const ERROR: u8 = 0x08;
pub(super) const OPEN: u8 = 0x10;
pub(super) const OPENED: u8 = 0x11;
pub(super) const DATA: u8 = 0x15;
pub(super) const GAP: u8 = 0x17;
pub(super) const END: u8 = 0x19;
pub(super) const PUBLISH_OPEN: u8 = 0x20;
pub(super) const PUBLISH_OPENED: u8 = 0x21;
pub(super) const PUBLISH: u8 = 0x22;
pub(super) const PUBLISH_ACK: u8 = 0x23;
pub(super) const WORK: u8 = 0x42;
pub(super) const SERVES: u8 = 0x82;

/// The last payload of each frame type on a connection, before it was edited.
pub(super) type Seen = HashMap<u8, Vec<u8>>;
pub(super) type Edit = fn(&mut Frame, &Seen);

/// The side of the real peer.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Side {
    Client,
    Server,
}

pub(super) struct Frame {
    pub(super) kind: u8,
    pub(super) has_valid_crc: bool,
    pub(super) payload: Vec<u8>,
    /// The frame is on its way to the real peer.
    pub(super) is_arriving: bool,
}

impl Frame {
    pub(super) fn arrives(&self, kind: u8) -> bool {
        self.is_arriving && self.kind == kind
    }

    pub(super) fn leaves(&self, kind: u8) -> bool {
        !self.is_arriving && self.kind == kind
    }

    pub(super) fn put(&mut self, at: usize, bytes: &[u8]) {
        self.payload[at..at + bytes.len()].copy_from_slice(bytes);
    }
}

pub(super) struct Shim {
    pub(super) address: SocketAddr,
    is_stopped: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Shim {
    pub(super) fn start(server: SocketAddr, side: Side, edit: Edit) -> Shim {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (address, is_stopped) = (listener.local_addr().unwrap(), Arc::new(AtomicBool::new(false)));
        let stop = is_stopped.clone();
        let thread = thread::spawn(move || {
            thread::scope(|threads| {
                for client in listener.incoming().take_while(|_| !stop.load(Ordering::SeqCst)) {
                    threads.spawn(move || {
                        relay(&client.unwrap(), &TcpStream::connect(server).unwrap(), side, edit)
                    });
                }
            });
        });
        Shim { address, is_stopped, thread: Some(thread) }
    }
}

impl Drop for Shim {
    /// Waits for the last frames, which would be lost when a driver exits.
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        drop(TcpStream::connect(self.address));
        self.thread.take().unwrap().join().unwrap();
    }
}

fn relay(client: &TcpStream, server: &TcpStream, side: Side, edit: Edit) {
    let seen = &Mutex::default();
    thread::scope(|threads| {
        for (from, to, towards) in [(client, server, Side::Server), (server, client, Side::Client)] {
            threads.spawn(move || {
                let _ended = forward(from, to, towards == side, edit, seen);
                let _ = to.shutdown(Shutdown::Write);
            });
        }
    });
}

fn forward(
    mut from: &TcpStream,
    mut to: &TcpStream,
    is_arriving: bool,
    edit: Edit,
    seen: &Mutex<Seen>,
) -> io::Result<u64> {
    to.set_nodelay(true)?;
    io::copy(&mut from.take(8), &mut to)?; // the preface
    loop {
        let mut header = [0; 16];
        from.read_exact(&mut header)?;
        let length = u32::from_le_bytes(*header.first_chunk().unwrap());
        if length > 4096 {
            // Some cases announce a long payload and never send it. No bug is about long frames.
            to.write_all(&header)?;
            return io::copy(&mut from, &mut to);
        }
        let mut payload = vec![0; length as usize];
        from.read_exact(&mut payload)?;
        seen.lock().unwrap().insert(header[4], payload.clone());
        let has_valid_crc = header[12..] == crc32c(&header[..12]).to_le_bytes();
        let mut frame = Frame { kind: header[4], has_valid_crc, payload, is_arriving };
        edit(&mut frame, &seen.lock().unwrap());

        header[..4].copy_from_slice(&(frame.payload.len() as u32).to_le_bytes());
        header[4] = frame.kind;
        let crc = crc32c(&header[..12]) ^ u32::from(!frame.has_valid_crc);
        to.write_all(&[&header[..12], &crc.to_le_bytes(), &frame.payload].concat())?;
    }
}
