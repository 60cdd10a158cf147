//! Entry points for the fuzz targets. They are no public API, and may change in any release.

use std::future::poll_fn;
use std::io;

use bytes::{Bytes, BytesMut};
use netchan_proto::conn::{Outbound, Transport};
use netchan_proto::wire::FrameHeader;

use super::Runtime;
use super::relay::{Direction, Piece, poll_write_all};
use super::tls::{Caller, NO_TLS, News, Security, Tls, TlsSettings, TlsStream};
use crate::error::Error;
use crate::machine::DisconnectReason;
use crate::target::{DEFAULT_PORT, Remote};

/// Returns the pieces that a relay makes of these reads, each with `true` if it is a frame that stays with the relay.
pub fn relay<'a>(
    reads: impl Iterator<Item = &'a [u8]>,
    is_own: fn(&FrameHeader) -> bool,
) -> Vec<(bool, BytesMut)> {
    let (mut direction, mut pieces) = (Direction::default(), Vec::new());
    for read in reads {
        direction.unread.extend_from_slice(read);
        while let Some(piece) = direction.next(is_own) {
            pieces.push(match piece {
                Piece::Passed(bytes) => (false, bytes),
                Piece::Own(_, frame) => (true, frame),
            });
        }
    }
    pieces
}

/// The TLS of a node with the default settings and no data directory.
#[derive(Debug)]
pub struct Endpoint(Tls);

impl Endpoint {
    pub fn new() -> Result<Endpoint, Error> {
        Tls::new(TlsSettings::default(), None).map(Endpoint)
    }

    /// Reads a stream to its end, as a listener. Returns whether it was taken as plain.
    pub async fn listen<Rt: Runtime>(&self, stream: Rt::Stream, into: &mut BytesMut) -> io::Result<bool> {
        let accepting = self.0.accepting().map_err(io::Error::other)?;
        let mut stream = TlsStream::<Rt>::new(stream, Security::Undecided(accepting, Caller::default()));
        loop {
            into.reserve(1 << 10);
            if poll_fn(|cx| stream.poll_read(into, cx)).await? == 0 {
                return Ok(stream.take_news() == Some(News::Transport(Transport::Declined)));
            }
        }
    }

    /// Sends `bytes` by TLS, as a dialler. Returns `false` if the peer answers that it does not understand TLS.
    pub async fn dial<Rt: Runtime>(
        &self,
        mut stream: Rt::Stream,
        bytes: Bytes,
    ) -> Result<bool, DisconnectReason> {
        let remote = Remote { host: "localhost".into(), port: DEFAULT_PORT };
        let session = match self.0.dial::<Rt>(&mut stream, &remote).await {
            Err(DisconnectReason::Io(text)) if text == NO_TLS => return Ok(false),
            session => session?,
        };
        let mut stream = TlsStream::<Rt>::new(stream, Security::Tls(session));
        let mut outbound = Outbound::default();
        outbound.queue(bytes);
        poll_fn(|cx| poll_write_all(&mut stream, &mut outbound, cx)).await?;
        poll_fn(|cx| stream.poll_close(cx)).await;
        Ok(true)
    }
}
