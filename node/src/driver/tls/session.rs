//! One TLS connection: turns the bytes of a stream into those of the protocol, and back.
//!
//! rustls holds no more than the record that is being read. Whoever calls this owns all other buffers, so that an idle connection
//! has none. The unbuffered interface of rustls would save copies, but has no exporter for the channel binding.

use std::fmt;
use std::io::{self, BufRead, IoSlice, Write};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use netchan_proto::ErrorCode;
use netchan_proto::conn::{ConnectionError, Outbound};
use netchan_proto::limits::{MAX_READ, TLS_WRITE};
use netchan_proto::types::Hash;
use rustls::sign::CertifiedKey;
use rustls::{Connection, ServerConnection};

use super::config::Listening;
use crate::driver::Runtime;

/// The least and the most that is read at a time.
const READ: (usize, usize) = (4 << 10, MAX_READ);
/// The most bytes in a TLS record.
const RECORD: usize = 16 << 10;
/// Slices that are encrypted at a time.
const SLICES: usize = 64;

/// One TLS connection.
pub(crate) struct Session {
    tls: Connection,
    /// The certificate that this side shows as a listener. A reload does not change it.
    shown: Option<Arc<CertifiedKey>>,
    /// Encrypted bytes that the stream has not accepted yet.
    unwritten: Outbound,
    /// Bytes that came with the end of the handshake.
    early: BytesMut,
    /// The peer is told that nothing follows.
    is_closing: bool,
    /// The last read has brought only a part of a record.
    pub(super) has_partial: bool,
}

impl Session {
    pub(super) fn new(tls: impl Into<Connection>) -> Session {
        let mut tls = tls.into();
        tls.set_buffer_limit(Some(TLS_WRITE));
        Session {
            tls,
            shown: None,
            unwritten: Outbound::default(),
            early: BytesMut::new(),
            is_closing: false,
            has_partial: false,
        }
    }

    pub(super) fn accept(Listening { config, own }: Listening) -> io::Result<Session> {
        let tls = ServerConnection::new(config).map_err(io::Error::other)?;
        Ok(Session { shown: Some(own), ..Session::new(tls) })
    }

    pub(super) fn listener_certificate(&self) -> Option<&[u8]> {
        let chain = match &self.shown {
            Some(own) => &own.cert,
            None => self.tls.peer_certificates()?,
        };
        Some(chain.first()?)
    }

    pub(super) fn is_handshaking(&self) -> bool {
        self.tls.is_handshaking()
    }

    /// What distinguishes this TLS connection from all others (RFC 9266). Only once the handshake is complete.
    pub(super) fn binding(&self) -> io::Result<Hash> {
        self.tls
            .export_keying_material(Hash::default(), b"EXPORTER-Channel-Binding", Some(b""))
            .map_err(failed)
    }

    /// Decrypts `bytes`, which the stream has received, and appends the result to `into`. Returns whether the peer has said
    /// that nothing follows.
    ///
    /// # Errors
    /// The peer broke the TLS protocol, or refuses the connection. [`poll_flush`](Self::poll_flush) tells it why.
    pub(super) fn receive(&mut self, mut bytes: &[u8], into: &mut BytesMut) -> io::Result<bool> {
        while !bytes.is_empty() && self.tls.read_tls(&mut bytes)? > 0 {
            self.tls.process_new_packets().map_err(failed)?;
            let mut plain = self.tls.reader();
            // An error means that no more can be decrypted yet.
            while let Ok(chunk) = plain.fill_buf() {
                if chunk.is_empty() {
                    return Ok(true);
                }
                into.extend_from_slice(chunk);
                let len = chunk.len();
                plain.consume(len);
            }
        }
        Ok(false)
    }

    /// As [`receive`](Self::receive), for the dialler's handshake: what follows it is for the first read.
    pub(super) fn receive_early(&mut self, bytes: &[u8]) -> io::Result<()> {
        let mut early = std::mem::take(&mut self.early);
        let received = self.receive(bytes, &mut early);
        self.early = early;
        received.map(drop)
    }

    /// Moves what rustls wants to send to `unwritten`.
    fn take_encrypted(&mut self) -> io::Result<()> {
        while self.tls.wants_write() {
            self.tls.write_tls(&mut Copied(&mut self.unwritten))?;
        }
        Ok(())
    }

    /// Encrypts the beginning of `from` and removes it. Returns its length.
    fn encrypt(&mut self, from: &mut Outbound) -> io::Result<usize> {
        // A long chain of certificates may have filled the buffer.
        self.take_encrypted()?;
        let mut slices = [IoSlice::new(&[]); SLICES];
        let count = from.chunks_vectored(&mut slices);
        let taken = self.tls.writer().write_vectored(&slices[..count])?;
        from.advance(taken);
        self.take_encrypted()?;
        Ok(taken)
    }

    /// As [`Runtime::poll_read`], but decrypts, and may grow `into`. Continues the handshake.
    pub(super) fn poll_read<Rt: Runtime>(
        &mut self,
        stream: &mut Rt::Stream,
        into: &mut BytesMut,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        if !self.early.is_empty() {
            let early = std::mem::take(&mut self.early);
            into.extend_from_slice(&early);
            return Poll::Ready(Ok(early.len()));
        }
        loop {
            if self.tls.wants_write() || self.is_handshaking() {
                let _ = self.poll_flush::<Rt>(stream, cx)?;
            }
            let held = into.len();
            // rustls may hold most of a record from the last read. Without room for that, all of `into` would be copied.
            let room = (into.capacity() - held).saturating_sub(RECORD).clamp(READ.0, READ.1);
            let mut encrypted = BytesMut::with_capacity(room);
            if ready!(Rt::poll_read(stream, &mut encrypted, cx))? == 0 {
                return Poll::Ready(Ok(0));
            }
            let has_ended = match self.receive(&encrypted, into) {
                Ok(has_ended) => has_ended,
                Err(error) => {
                    let _ = self.poll_flush::<Rt>(stream, cx);
                    return Poll::Ready(Err(error));
                }
            };
            self.has_partial = into.len() == held && !has_ended;
            if !self.has_partial {
                return Poll::Ready(Ok(into.len() - held));
            }
        }
    }

    /// As [`Runtime::poll_write`], but encrypts. Before the end of the handshake nothing is written; reading continues it.
    pub(super) fn poll_write<Rt: Runtime>(
        &mut self,
        stream: &mut Rt::Stream,
        from: &mut Outbound,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        if self.is_handshaking() {
            return Poll::Pending;
        }
        // The end of the handshake goes with the first bytes.
        if self.unwritten.remaining() > READ.0 {
            ready!(self.poll_flush::<Rt>(stream, cx))?;
        }
        let taken = self.encrypt(from)?;
        let _ = self.poll_flush::<Rt>(stream, cx)?;
        Poll::Ready(Ok(taken))
    }

    /// Writes what is encrypted. Ready once the stream has accepted it all.
    pub(super) fn poll_flush<Rt: Runtime>(
        &mut self,
        stream: &mut Rt::Stream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        self.take_encrypted()?;
        while self.unwritten.has_remaining() {
            if ready!(Rt::poll_write(stream, &mut self.unwritten, cx))? == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
        }
        Rt::poll_flush(stream, cx)
    }

    /// Encrypted bytes that the stream has not accepted yet.
    pub(super) fn held(&self) -> usize {
        self.unwritten.remaining()
    }

    /// Writes the rest, and that nothing follows. Then the stream can be closed.
    pub(super) fn poll_finish<Rt: Runtime>(
        &mut self,
        stream: &mut Rt::Stream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if !std::mem::replace(&mut self.is_closing, true) {
            self.tls.send_close_notify();
        }
        self.poll_flush::<Rt>(stream, cx)
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("is_handshaking", &self.is_handshaking()).finish_non_exhaustive()
    }
}

fn failed(error: rustls::Error) -> io::Error {
    let kind = match error {
        rustls::Error::NoCertificatesPresented | rustls::Error::InvalidCertificate(_) => {
            io::ErrorKind::PermissionDenied
        }
        // The peer refuses the connection.
        rustls::Error::AlertReceived(_) => io::ErrorKind::ConnectionAborted,
        _ => io::ErrorKind::InvalidData,
    };
    io::Error::new(kind, format!("TLS failed: {}", super::flaws::of_handshake(&error)))
}

/// What reading failed with, if that is this side's refusal of the peer's certificate, or of bytes that are no TLS.
pub(crate) fn refusal(error: &io::Error) -> Option<ConnectionError> {
    let code = match error.kind() {
        io::ErrorKind::PermissionDenied => ErrorCode::AUTH_FAILED,
        io::ErrorKind::InvalidData => ErrorCode::PREFACE,
        _ => return None,
    };
    Some(ConnectionError::Ours { code, text: error.to_string() })
}

/// Queues what rustls writes. Each record has its own memory, which is freed as soon as the stream has accepted it.
struct Copied<'a>(&'a mut Outbound);

impl Write for Copied<'_> {
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        self.0.queue(record.to_vec().into());
        Ok(record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use rustls::ClientConnection;
    use rustls::pki_types::ServerName;

    use super::super::{Tls, TlsSettings};
    use super::*;

    /// A dialler and a listener, each with a certificate that the other does not know.
    fn pair() -> [Session; 2] {
        let tls = || Tls::new(TlsSettings::default(), None).unwrap();
        let name = ServerName::try_from("anything").unwrap();
        let dialler = ClientConnection::new(tls().client(), name).unwrap();
        let accepting = tls().accepting().unwrap();
        [Session::new(dialler), Session::accept(accepting.config()).unwrap()]
    }

    /// Passes on what `from` has to write, in pieces. Returns what `to` decrypts.
    fn pass(from: &mut Session, to: &mut Session, piece: usize) -> io::Result<BytesMut> {
        from.take_encrypted()?;
        let mut plain = BytesMut::new();
        while from.unwritten.has_remaining() {
            let len = from.unwritten.chunk().len().min(piece);
            to.receive(&from.unwritten.copy_to_bytes(len), &mut plain)?;
        }
        Ok(plain)
    }

    fn shake_hands(dialler: &mut Session, listener: &mut Session, piece: usize) {
        for _ in 0..3 {
            assert!(pass(dialler, listener, piece).unwrap().is_empty());
            assert!(pass(listener, dialler, piece).unwrap().is_empty());
        }
        assert!(!dialler.is_handshaking() && !listener.is_handshaking());
    }

    /// NC-TLS-006
    #[test]
    fn both_sides_know_the_binding_of_their_connection_and_no_other() {
        let [mut dialler, mut listener] = pair();
        assert!(dialler.binding().is_err(), "before the end of the handshake");
        shake_hands(&mut dialler, &mut listener, 1);
        assert_eq!(dialler.binding().unwrap(), listener.binding().unwrap());
        assert_eq!(dialler.listener_certificate().unwrap(), listener.listener_certificate().unwrap());
        let [mut other, mut listener] = pair();
        shake_hands(&mut other, &mut listener, 5000);
        assert_ne!(dialler.binding().unwrap(), other.binding().unwrap());
    }

    #[test]
    fn bytes_arrive_in_order_and_few_are_held() {
        let [mut dialler, mut listener] = pair();
        shake_hands(&mut dialler, &mut listener, 5000);
        for piece in [100, 5000, 1 << 20] {
            let (mut from, mut expected, mut arrived) = (Outbound::default(), Vec::new(), Vec::new());
            for len in [1, 100, 3000, 200_000, 16_384, 7, 40_000] {
                let bytes: Vec<u8> = (0..len).map(|at| (at % 251) as u8).collect();
                expected.extend_from_slice(&bytes);
                from.queue(bytes.into());
            }
            while from.has_remaining() {
                assert!(dialler.encrypt(&mut from).unwrap() > 0);
                assert!(dialler.unwritten.remaining() < TLS_WRITE + 200);
                arrived.extend_from_slice(&pass(&mut dialler, &mut listener, piece).unwrap());
            }
            assert!(arrived == expected);
        }
    }

    #[test]
    fn changed_bytes_and_rubbish_end_the_connection_with_an_alert() {
        let [mut dialler, mut listener] = pair();
        shake_hands(&mut dialler, &mut listener, 5000);
        let mut from = Outbound::default();
        from.queue(b"pay 100".to_vec().into());
        dialler.encrypt(&mut from).unwrap();
        let mut bytes = dialler.unwritten.copy_to_bytes(dialler.unwritten.remaining()).to_vec();
        bytes[10] ^= 1;
        let mut plain = BytesMut::new();
        assert!(listener.receive(&bytes, &mut plain).is_err());
        assert!(plain.is_empty() && listener.tls.wants_write());
        let [_, mut listener] = pair();
        assert!(listener.receive(&[0x16, 3, 1, 0, 4, 1, 0, 0, 0], &mut plain).is_err());
        assert!(listener.tls.wants_write());
    }

    #[test]
    fn a_side_learns_that_nothing_follows() {
        let [mut dialler, mut listener] = pair();
        shake_hands(&mut dialler, &mut listener, 5000);
        dialler.tls.send_close_notify();
        dialler.take_encrypted().unwrap();
        let bytes = dialler.unwritten.copy_to_bytes(dialler.unwritten.remaining());
        assert!(listener.receive(&bytes, &mut BytesMut::new()).unwrap());
    }
}
