//! A byte stream that may use TLS, and the listener's side of finding out: TLS and plain connections come to the same port.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BytesMut;
use netchan_proto::conn::{Outbound, Transport};

use super::config::Listening;
use super::session::Session;
use crate::driver::{Keepalive, Runtime};
use crate::sync::Mutex;
use crate::wake::lock;

/// The first byte of a TLS connection: that of a handshake record.
const TLS: u8 = 0x16;

/// Addresses that are remembered in order to warn of each only once. Strangers must not fill the memory with more.
const MAX_WARNED: usize = 4096;

/// What a listener does with connections of other machines.
#[derive(Debug)]
pub(crate) struct Accepting {
    pub(super) config: Mutex<Listening>,
    /// Peers beyond this machine must use TLS.
    pub(super) is_required: bool,
    /// Those that do not, and that a warning was given about.
    pub(super) warned: Mutex<BTreeSet<IpAddr>>,
}

impl Accepting {
    pub(super) fn config(&self) -> Listening {
        lock(&self.config).clone()
    }
}

/// A peer that has connected, and what keeps strangers out.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Caller {
    /// `None`: it did not come over TCP.
    pub(crate) address: Option<IpAddr>,
    /// Nothing but a certificate does, since the node has no token: not even programs of this machine may connect without TLS.
    pub(crate) needs_certificate: bool,
}

/// How a byte stream is protected.
#[derive(Debug, Default)]
pub(crate) enum Security {
    /// By nothing that this program knows of.
    #[default]
    Plain,
    /// The peer's first byte will tell. Nothing is written before.
    Undecided(Arc<Accepting>, Caller),
    /// By TLS.
    Tls(Box<Session>),
}

/// A byte stream that may use TLS.
#[derive(derive_more::Debug)]
pub(crate) struct TlsStream<Rt: Runtime> {
    #[debug(skip)]
    stream: Rt::Stream,
    security: Security,
    /// To be told to the connection, see [`take_news`](Self::take_news).
    news: Option<News>,
}

/// What has been found out about a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum News {
    /// How it is protected.
    Transport(Transport),
    /// The peer uses no TLS, and this node requires it.
    Refused,
}

impl<Rt: Runtime> TlsStream<Rt> {
    pub(crate) fn new(stream: Rt::Stream, security: Security) -> TlsStream<Rt> {
        let mut stream = TlsStream { stream, security, news: None };
        if let Security::Tls(session) = &stream.security
            && !session.is_handshaking()
        {
            stream.news = session.news().ok();
        }
        stream
    }

    /// What is new since the last call. Tell the connection before it gets the bytes that were read, and before the first ones
    /// are written.
    #[inline]
    pub(crate) fn take_news(&mut self) -> Option<News> {
        if self.news.is_some() { self.news.take() } else { None }
    }

    /// Returns true if encrypted bytes have arrived since the last call that cannot be decrypted yet.
    pub(crate) fn take_partial(&mut self) -> bool {
        let Security::Tls(session) = &mut self.security else { return false };
        std::mem::take(&mut session.has_partial)
    }

    /// Has the system send probes only when a heartbeat of this length is overdue.
    #[cold]
    pub(crate) fn keep_alive_after(&self, heartbeat: Duration) {
        let usual = Keepalive::default();
        Rt::set_keepalive(&self.stream, Keepalive { idle: heartbeat + usual.idle, ..usual });
    }

    /// The listener's certificate, in DER, once the TLS handshake is complete.
    pub(crate) fn listener_certificate(&self) -> Option<&[u8]> {
        let Security::Tls(session) = &self.security else { return None };
        session.listener_certificate()
    }

    /// As [`Runtime::poll_read`], except that TLS may grow `into`.
    #[inline]
    pub(crate) fn poll_read(&mut self, into: &mut BytesMut, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        match &mut self.security {
            Security::Plain => Rt::poll_read(&mut self.stream, into, cx),
            _ => self.poll_read_slow(into, cx),
        }
    }

    fn poll_read_slow(&mut self, into: &mut BytesMut, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let held = into.len();
        if let Security::Undecided(accepting, caller) = &self.security {
            match Rt::poll_read(&mut self.stream, into, cx)? {
                Poll::Ready(count) if count > 0 => {}
                other => return other.map(Ok),
            }
            if into[held] != TLS {
                self.news = Some(accepting.on_plain(*caller));
                self.security = Security::Plain;
                return Poll::Ready(Ok(into.len() - held));
            }
            let first = into.split_off(held);
            let mut session = Box::new(Session::accept(accepting.config())?);
            let received = session.receive(&first, into);
            self.security = Security::Tls(session);
            if let Err(error) = received {
                let _ = self.poll_flush(cx);
                return Poll::Ready(Err(error));
            }
        }
        let Security::Tls(session) = &mut self.security else { return Poll::Pending };
        let was_handshaking = session.is_handshaking();
        let read = session.poll_read::<Rt>(&mut self.stream, into, cx);
        if was_handshaking && !session.is_handshaking() {
            self.news = Some(session.news()?);
        }
        read
    }

    /// As [`Runtime::poll_write`].
    #[inline]
    pub(crate) fn poll_write(
        &mut self,
        from: &mut Outbound,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        match &mut self.security {
            Security::Plain => Rt::poll_write(&mut self.stream, from, cx),
            Security::Undecided(..) => Poll::Pending,
            Security::Tls(session) => session.poll_write::<Rt>(&mut self.stream, from, cx),
        }
    }

    /// The last bytes for a peer that has not begun, without TLS.
    pub(crate) fn stop_waiting(&mut self) {
        if let Security::Undecided(..) = self.security {
            self.security = Security::Plain;
        }
    }

    /// Sends what is buffered.
    #[inline]
    pub(crate) fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.security {
            Security::Tls(session) => session.poll_flush::<Rt>(&mut self.stream, cx),
            _ => Rt::poll_flush(&mut self.stream, cx),
        }
    }

    /// Bytes that were written, but that the peer's side has not accepted.
    #[inline]
    pub(crate) fn held(&self) -> usize {
        match &self.security {
            Security::Tls(session) => session.held(),
            _ => 0,
        }
    }

    /// Ends the writing half. Ready when that has happened; errors are ignored.
    pub(crate) fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Security::Tls(session) = &mut self.security
            && session.poll_finish::<Rt>(&mut self.stream, cx).is_pending()
        {
            return Poll::Pending;
        }
        let _ = Rt::poll_close(&mut self.stream, cx);
        Poll::Ready(())
    }

    /// Reads bytes that nobody needs, as they come.
    pub(crate) fn poll_discard(
        &mut self,
        into: &mut BytesMut,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        Rt::poll_read(&mut self.stream, into, cx)
    }
}

impl Session {
    fn news(&self) -> io::Result<News> {
        Ok(News::Transport(Transport::Tls(self.binding()?)))
    }
}

impl Accepting {
    /// A peer that uses no TLS.
    fn on_plain(&self, Caller { address, needs_certificate }: Caller) -> News {
        if let Some(peer) = address {
            let is_far = !peer.to_canonical().is_loopback();
            if needs_certificate || (is_far && self.is_required) {
                return News::Refused;
            }
            if is_far && self.is_first_warning(peer) {
                tracing::warn!(%peer, "a peer connects without encryption");
            }
        }
        News::Transport(Transport::Declined)
    }

    fn is_first_warning(&self, peer: IpAddr) -> bool {
        let mut warned = lock(&self.warned);
        if warned.len() >= MAX_WARNED {
            warned.clear();
        }
        warned.insert(peer)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Tls, TlsSettings};
    use super::*;

    /// NC-TLS-007, NC-TLS-012
    #[test]
    fn plain_peers_of_other_machines_are_refused_only_if_tls_is_required() {
        for is_required in [false, true] {
            let tls = Tls::new(TlsSettings { is_required, ..TlsSettings::default() }, None).unwrap();
            let accepting = tls.accepting().unwrap();
            let plain = News::Transport(Transport::Declined);
            for (address, is_far) in [
                (None, false),
                (Some("127.0.0.1"), false),
                (Some("::1"), false),
                (Some("::ffff:127.0.0.1"), false),
                (Some("10.0.0.7"), true),
                (Some("2001:db8::1"), true),
            ] {
                let address = address.map(|address| address.parse().unwrap());
                let found = accepting.on_plain(Caller { address, needs_certificate: false });
                assert_eq!(found, if is_required && is_far { News::Refused } else { plain }, "{address:?}");
                let found = accepting.on_plain(Caller { address, needs_certificate: true });
                assert_eq!(found, if address.is_some() { News::Refused } else { plain }, "{address:?}");
            }
        }
    }
}
