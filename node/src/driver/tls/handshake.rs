//! The dialler's TLS handshake, and what a peer answers that does not understand it.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use netchan_proto::ErrorCode;
use netchan_proto::conn::ConnectionError;
use netchan_proto::limits::MAX_HANDSHAKE_FRAME;
use netchan_proto::wire::{ErrorFrame, FRAME_HEADER_LEN, FrameHeader, Message, PREFACE};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection};

use super::session::Session;
use crate::driver::Runtime;
use crate::machine::{DisconnectReason, is_final};

/// Bytes read at a time: the answer to a ClientHello has about 1 KiB.
const READ: usize = 4 << 10;

/// Why a peer that answers ERROR(PREFACE) is not connected to. Anybody on the way can send that, so it is no reason to give up TLS.
pub(crate) const NO_TLS: &str =
    "the node does not speak TLS, or somebody answers in its place; if you trust the network, turn TLS off";

/// Begins TLS on a stream that is just connected. `name`: the peer's, for its certificate.
///
/// # Errors
/// The stream is lost, the peer has no valid certificate, or it answers without TLS.
pub(super) async fn shake_hands<Rt: Runtime>(
    stream: &mut Rt::Stream,
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
) -> Result<Box<Session>, DisconnectReason> {
    let tls = ClientConnection::new(config, name).map_err(io::Error::other)?;
    let mut shaking = Shaking { session: Box::new(Session::new(tls)), is_tls: None, answer: BytesMut::new() };
    poll_fn(|cx| shaking.poll::<Rt>(stream, cx)).await?;
    match refusal(&shaking.answer) {
        None => Ok(shaking.session),
        Some(ErrorFrame { code: ErrorCode::PREFACE, .. }) => Err(DisconnectReason::Io(NO_TLS.to_owned())),
        Some(ErrorFrame { code, text, .. }) => {
            let error = ConnectionError::Theirs { code, text };
            // Anybody could say so without TLS: it must not end a receiver for good.
            Err(if is_final(&error) { DisconnectReason::Io(error.to_string()) } else { error.into() })
        }
    }
}

struct Shaking {
    session: Box<Session>,
    /// Whether the peer answers by TLS, as its first byte tells.
    is_tls: Option<bool>,
    /// What it says without TLS.
    answer: BytesMut,
}

impl Shaking {
    /// Ready when the handshake is complete, or the peer has said something else.
    fn poll<Rt: Runtime>(&mut self, stream: &mut Rt::Stream, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.session.is_handshaking() {
            let _ = self.session.poll_flush::<Rt>(stream, cx)?;
            let mut received = BytesMut::with_capacity(READ);
            if ready!(Rt::poll_read(stream, &mut received, cx))? == 0 {
                let what = "the peer closed the connection in the TLS handshake";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::UnexpectedEof, what)));
            }
            match self.receive(&received) {
                Ok(false) => {}
                Ok(true) => return Poll::Ready(Ok(())),
                Err(error) => {
                    let _ = self.session.poll_flush::<Rt>(stream, cx);
                    return Poll::Ready(Err(error));
                }
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Handles the next bytes. Returns whether they complete an answer without TLS.
    fn receive(&mut self, received: &[u8]) -> io::Result<bool> {
        if *self.is_tls.get_or_insert(received.first() != PREFACE.first()) {
            return self.session.receive_early(received).map(|()| false);
        }
        self.answer.extend_from_slice(received);
        let is_complete = refusal(&self.answer).is_some();
        if !is_complete && self.answer.len() > PREFACE.len() + FRAME_HEADER_LEN + MAX_HANDSHAKE_FRAME {
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(is_complete)
    }
}

/// The ERROR with which a listener ends a connection without TLS, once it is complete.
fn refusal(bytes: &[u8]) -> Option<ErrorFrame> {
    let (header, rest) = bytes.strip_prefix(&PREFACE)?.split_first_chunk::<FRAME_HEADER_LEN>()?;
    let header = FrameHeader::decode(header).ok()?;
    let payload = rest.get(..usize::try_from(header.len).ok()?)?;
    match Message::decode(&header, payload.to_vec().into()) {
        Ok(Message::Error(error)) => Some(error),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use rustls::ServerConnection;

    use super::super::{Tls, TlsSettings};
    use super::*;

    #[test]
    fn tls_in_several_reads_is_not_taken_for_an_answer_without_it() {
        let tls = Tls::new(TlsSettings::default(), None).unwrap();
        loop {
            let name = ServerName::from(IpAddr::from(Ipv4Addr::LOCALHOST));
            let mut dialler = ClientConnection::new(tls.client(), name).unwrap();
            let mut listener = ServerConnection::new(tls.accepting().unwrap().config().config).unwrap();
            let (mut hello, mut flight) = (Vec::new(), Vec::new());
            dialler.write_tls(&mut hello).unwrap();
            listener.read_tls(&mut &hello[..]).unwrap();
            listener.process_new_packets().unwrap();
            while listener.wants_write() {
                listener.write_tls(&mut flight).unwrap();
            }
            // Almost every flight has the preface's first byte somewhere, as it is encrypted.
            let Some(at) = flight.iter().position(|byte| *byte == PREFACE[0]) else { continue };
            let session = Box::new(Session::new(dialler));
            let mut shaking = Shaking { session, is_tls: None, answer: BytesMut::new() };
            assert!(!shaking.receive(&flight[..at]).unwrap() && !shaking.receive(&flight[at..]).unwrap());
            assert!(!shaking.session.is_handshaking());
            break;
        }
    }
}
