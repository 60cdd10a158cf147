//! The frames of the handshake (spec/04-handshake.md).
//!
//! [`crate::conn`] has the rules for when they are sent and accepted.

use std::fmt;
use std::time::Duration;

use nom::number::complete::{le_u8, le_u16};

use super::params::{
    RelayedParams, params, put_grease, put_relayed_address, put_relayed_params, relayed_params,
};
use super::parse::{Parsed, Put, array, bytes8, invalid, millis};
use super::token_rights::TokenRights;
use crate::batch::compression::{Compression, Readable};
use crate::error_code::ErrorCode;
use crate::limits::{MAX_HMAC_KEY, MAX_TOKENS};
use crate::permissions::Permissions;
use crate::rights::Rights;
use crate::types::{Hash, NodeId, Side};

/// The protocol version of this crate.
pub const VERSION: u16 = 1;
/// Versions in one HELLO or REJECT.
pub const MAX_VERSIONS: usize = 8;

/// A set of roles that a node has on a connection. Bits that version 1 does not define are ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Roles(pub u16);

impl Roles {
    /// No role.
    pub const NONE: Roles = Roles(0);
    /// Has channels that peers can receive from.
    pub const SENDS: Roles = Roles(1);
    /// Receives from channels.
    pub const RECEIVES: Roles = Roles(2);
    /// Publishes to channels.
    pub const PUBLISHES: Roles = Roles(4);
    /// Reports what its application has received when asked with AWAIT.
    pub const TELLS: Roles = Roles(8);
    /// Cannot read batches that are compressed with LZ4.
    pub const NO_LZ4: Roles = Roles(16);
    /// Cannot read batches that are compressed with Zstandard.
    pub const NO_ZSTD: Roles = Roles(32);
    /// Speaks TLS, but connects without it, since the peer seemed not to understand it. Diallers up to 0.1.2 do that.
    pub const FELL_BACK: Roles = Roles(64);
    /// Sends SERVES after the handshake.
    pub const ANNOUNCES: Roles = Roles(128);
    /// Token proofs cover the listener's certificate, since one side's TLS library has no exporter.
    pub const BINDS_CERTIFICATE: Roles = Roles(256);

    /// The roles by which a receiver announces the compressions that this build cannot read.
    #[must_use]
    pub fn of_this_build() -> Roles {
        let missing = LACKS.iter().filter(|(_, compression)| !compression.is_known());
        missing.fold(Roles::NONE, |roles, (role, _)| roles.and(*role))
    }

    /// The compressions that a side with these roles can read.
    #[must_use]
    pub fn readable(self) -> Readable {
        let missing = LACKS.iter().filter(|(role, _)| self.has(*role));
        missing.fold(Readable::ALL, |readable, (_, compression)| readable.without(*compression))
    }

    /// Whether all of `roles` are in the set.
    #[must_use]
    pub fn has(self, roles: Roles) -> bool {
        self.0 & roles.0 == roles.0
    }

    /// The union of both sets.
    #[must_use]
    pub fn and(self, roles: Roles) -> Roles {
        Roles(self.0 | roles.0)
    }
}

/// The roles that say what a side cannot read.
const LACKS: [(Roles, Compression); 2] =
    [(Roles::NO_LZ4, Compression::Lz4), (Roles::NO_ZSTD, Compression::Zstd)];

/// HELLO: the dialler's versions and roles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// Its protocol versions, in order of preference: 1 to 8. Further ones are not sent.
    pub versions: Vec<u16>,
    /// Its roles.
    pub roles: Roles,
    /// Its node id.
    pub node: NodeId,
    /// Random bytes, new for each connection.
    pub nonce: [u8; 16],
}

impl Hello {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Hello> {
        let (input, versions) = versions(input)?;
        if versions.is_empty() {
            return invalid("versions");
        }
        let (input, roles) = le_u16(input)?;
        let (input, node) = array(input)?;
        let (input, nonce) = array(input)?;
        let (input, ()) = params(input)?;
        Ok((input, Hello { versions, roles: Roles(roles), node: NodeId(node), nonce }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_versions(&self.versions, out);
        out.u16(self.roles.0);
        out.all(&self.node.0);
        out.all(&self.nonce);
        put_grease(&self.nonce, out);
    }
}

fn versions(input: &[u8]) -> Parsed<'_, Vec<u16>> {
    let (mut input, count) = le_u8(input)?;
    if usize::from(count) > MAX_VERSIONS {
        return invalid("versions");
    }
    let mut versions = Vec::with_capacity(count.into());
    for _ in 0..count {
        let version;
        (input, version) = le_u16(input)?;
        versions.push(version);
    }
    Ok((input, versions))
}

fn put_versions(versions: &[u16], out: &mut Vec<u8>) {
    let versions = &versions[..versions.len().min(MAX_VERSIONS)];
    out.u8(u8::try_from(versions.len()).unwrap_or(u8::MAX));
    versions.iter().for_each(|&version| out.u16(version));
}

/// How the dialler must authenticate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum AuthMethod {
    /// Authentication is not required.
    None,
    /// With a proof that it has the token.
    Token,
}

/// WELCOME: the listener accepts the connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Welcome {
    /// The protocol version, chosen from those in the HELLO.
    pub version: u16,
    /// The listener's roles.
    pub roles: Roles,
    /// The listener's node id; [`NodeId::NONE`] if authentication is required.
    pub node: NodeId,
    /// Random bytes, new for each connection.
    pub nonce: [u8; 16],
    /// How the dialler must authenticate.
    pub auth: AuthMethod,
    /// The hash of the HELLO's payload as the listener received it.
    pub hello: Hash,
}

impl Welcome {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Welcome> {
        let (input, version) = le_u16(input)?;
        let (input, roles) = le_u16(input)?;
        let (input, node) = array(input)?;
        let (input, nonce) = array(input)?;
        let (input, auth) = match le_u8(input)? {
            (input, 0) => (input, AuthMethod::None),
            (input, 1) => (input, AuthMethod::Token),
            _ => return invalid("auth"),
        };
        let (input, hello) = array(input)?;
        let (input, ()) = params(input)?;
        Ok((input, Welcome { version, roles: Roles(roles), node: NodeId(node), nonce, auth, hello }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.u16(self.version);
        out.u16(self.roles.0);
        out.all(&self.node.0);
        out.all(&self.nonce);
        out.u8(match self.auth {
            AuthMethod::None => 0,
            AuthMethod::Token => 1,
        });
        out.all(&self.hello);
        put_grease(&self.nonce, out);
    }
}

/// REJECT: the peers have no common version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reject {
    /// The error code.
    pub code: ErrorCode,
    /// The listener's protocol versions: at most 8. Further ones are not sent.
    pub versions: Vec<u16>,
    /// When to try again, in whole milliseconds; zero if not specified.
    pub retry_after: Duration,
}

impl Reject {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Reject> {
        let (input, code) = le_u16(input)?;
        let (input, versions) = versions(input)?;
        let (input, retry_after) = millis(input)?;
        Ok((input, Reject { code: ErrorCode(code), versions, retry_after }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.u16(self.code.0);
        put_versions(&self.versions, out);
        out.millis(self.retry_after);
    }
}

/// AUTH: a proof that one side has the token. The dialler sends its proof first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Auth {
    /// The side that sends the proof.
    pub side: Side,
    /// The result of [`proof`](crate::conn::auth::proof).
    pub proof: Hash,
}

const METHOD_TOKEN: u8 = 1;

impl Auth {
    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Auth> {
        let (input, method) = le_u8(input)?;
        if method != METHOD_TOKEN {
            return invalid("method");
        }
        let (input, side) = match le_u8(input)? {
            (input, 1) => (input, Side::Dialler),
            (input, 2) => (input, Side::Listener),
            _ => return invalid("step"),
        };
        let (input, len) = le_u16(input)?;
        if usize::from(len) != size_of::<Hash>() {
            return invalid("proof");
        }
        let (input, proof) = array(input)?;
        Ok((input, Auth { side, proof }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.u8(METHOD_TOKEN);
        out.u8(match self.side {
            Side::Dialler => 1,
            Side::Listener => 2,
        });
        out.bytes16(&self.proof);
    }
}

/// RELAYED: a program of this machine passes a peer's connection on to the node that holds the data directory. What follows
/// are the peer's bytes.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Relayed {
    /// The tokens that the peer may use: at most 16. Without any, it needs none.
    pub tokens: Vec<RelayedToken>,
    /// What their holders may do with some channels only.
    pub by_channel: TokenRights,
    /// The channel binding of the peer's TLS connection, which the program that passes it on has with the peer.
    pub binding: Option<Hash>,
    /// The peer's address, for people: at most 128 bytes.
    pub address: Option<Box<str>>,
}

/// A token that a relayed peer may use.
#[derive(Clone, PartialEq, Eq)]
pub struct RelayedToken {
    /// What its holder may do with all channels.
    pub may: Permissions,
    /// The token as a key of HMAC-SHA256: 1 to 64 bytes, since longer keys are replaced by their hash.
    pub key: Box<[u8]>,
}

impl fmt::Debug for RelayedToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{ may: {} }}", self.may)
    }
}

/// Shows the rights of each token, and no token.
impl fmt::Debug for Relayed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        struct Shown(Rights);
        impl fmt::Debug for Shown {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{{ may: {} }}", self.0)
            }
        }
        let tokens: Vec<_> = self.rights().map(Shown).collect();
        f.debug_struct("Relayed")
            .field("tokens", &tokens)
            .field("binding", &self.binding)
            .field("address", &self.address)
            .finish()
    }
}

impl Relayed {
    /// What the holder of each token may do, in their order.
    pub fn rights(&self) -> impl Iterator<Item = Rights> {
        self.tokens.iter().enumerate().map(|(number, token)| self.by_channel.of(number, token.may))
    }

    pub(super) fn parse(input: &[u8]) -> Parsed<'_, Relayed> {
        let (mut input, count) = le_u8(input)?;
        if usize::from(count) > MAX_TOKENS {
            return invalid("tokens");
        }
        // A first pass, so that a false count allocates nothing.
        (0..count).try_fold(input, |rest, _| relayed_token(rest).map(|(rest, _)| rest))?;
        let mut tokens = Vec::with_capacity(usize::from(count));
        for _ in 0..count {
            let (may, key);
            (input, (may, key)) = relayed_token(input)?;
            tokens.push(RelayedToken { may: Permissions::from_bits(may), key: key.into() });
        }
        let (input, RelayedParams { rights, binding, address }) = relayed_params(input, tokens.len())?;
        Ok((input, Relayed { tokens, by_channel: rights.unwrap_or_default(), binding, address }))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let tokens = &self.tokens[..self.tokens.len().min(MAX_TOKENS)];
        out.u8(u8::try_from(tokens.len()).unwrap_or(u8::MAX));
        for token in tokens {
            out.u16(token.may.bits());
            out.bytes8(&token.key);
        }
        put_relayed_params(&self.by_channel, self.binding.as_ref(), out);
        put_relayed_address(self.address.as_deref(), out);
    }
}

/// The permissions and the key of a token in RELAYED.
fn relayed_token(input: &[u8]) -> Parsed<'_, (u16, &[u8])> {
    let (input, may) = le_u16(input)?;
    let (input, key) = bytes8(input)?;
    if key.is_empty() || key.len() > MAX_HMAC_KEY {
        return invalid("key");
    }
    Ok((input, (may, key)))
}
