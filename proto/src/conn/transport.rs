//! How the bytes of a connection are protected on their way.

use crate::types::Hash;

/// How the bytes of a connection are protected on their way (spec/24-tls.md).
#[derive(Clone, Copy, Default, PartialEq, Eq, derive_more::Debug)]
pub enum Transport {
    /// By nothing that the connection knows of.
    #[default]
    Plain,
    /// By TLS, with this channel binding: `tls-exporter` of RFC 9266. The proofs of the token cover it, so that nobody can pass
    /// them on to another TLS connection.
    #[debug("Tls")]
    Tls(Hash),
    /// By nothing, although this listener speaks TLS: the dialler began without it. If the dialler says that it was kept from TLS,
    /// somebody between them has answered in the listener's place, and the listener refuses the connection.
    Declined,
}

impl Transport {
    /// What the proofs of the token cover besides the handshake.
    #[must_use]
    pub fn binding(&self) -> Option<&Hash> {
        match self {
            Transport::Tls(binding) => Some(binding),
            Transport::Plain | Transport::Declined => None,
        }
    }
}
