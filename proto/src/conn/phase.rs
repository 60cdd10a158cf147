//! The progress of a connection through its handshake.

use super::event::Peer;
use crate::types::Hash;

/// The progress of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Waiting for the peer's preface. A dialler has sent a HELLO with this hash.
    Preface { hello: Option<Hash> },
    /// Listener: waiting for HELLO.
    Hello,
    /// Dialler: waiting for WELCOME. `hello` is the hash of its HELLO.
    Welcome { hello: Hash },
    /// Both sides: waiting for the peer's AUTH.
    Auth { hello: Hash, welcome: Hash, peer: Peer },
    /// Both sides: waiting for the SERVES of a peer that announces.
    Serves { peer: Peer },
    /// The handshake is complete.
    Ready,
    /// The connection has ended.
    Over,
}
