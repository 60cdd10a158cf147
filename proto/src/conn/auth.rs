//! Authentication with a shared token (spec/04-handshake.md).
//!
//! The token is never sent. Each side proves that it has it with an HMAC over the first frames of the
//! handshake. The dialler sends its proof first, so that a listener reveals nothing to a peer without the
//! token.

use std::collections::BTreeSet;
use std::fmt;

use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};

use crate::limits::{MAX_HMAC_KEY, MAX_TOKEN, MIN_DIFFERENT_BYTES, MIN_STRONG_TOKEN};
use crate::permissions::Permissions;
pub use crate::types::{Hash, Side};
use crate::wire::RelayedToken;

/// The beginning of the authenticated message. It differs for the two sides, so that one cannot repeat the
/// other's proof.
fn label(side: Side) -> &'static [u8] {
    match side {
        Side::Dialler => b"netchan/1 dialler",
        Side::Listener => b"netchan/1 listener",
    }
}

/// A secret shared by both sides: 1 to 1024 bytes. Its value is never printed.
#[derive(Clone)]
pub struct Token(Box<[u8]>);

impl Token {
    /// Keeps `secret`.
    ///
    /// # Errors
    /// [`InvalidToken`] if it is empty or longer than 1024 bytes.
    pub fn new(secret: impl AsRef<[u8]>) -> Result<Token, InvalidToken> {
        let secret = secret.as_ref();
        if secret.is_empty() || secret.len() > MAX_TOKEN {
            return Err(InvalidToken { len: secret.len() });
        }
        Ok(Token(secret.into()))
    }

    /// Why others could guess it. `None` for a token that is long and varied enough.
    #[must_use]
    pub fn weakness(&self) -> Option<Weakness> {
        let different = self.0.iter().collect::<BTreeSet<_>>().len();
        match self.0.len() {
            ..MIN_STRONG_TOKEN => Some(Weakness::Short),
            _ => (different < MIN_DIFFERENT_BYTES).then_some(Weakness::Uniform),
        }
    }

    /// The key for RELAYED, with which all proofs are the same.
    #[must_use]
    pub fn relayed(&self, may: Permissions) -> RelayedToken {
        let key = if self.0.len() > MAX_HMAC_KEY { payload_hash(&self.0).into() } else { self.0.clone() };
        RelayedToken { may, key }
    }

    /// Whether `given` is the [`proof`] that `side` sends if it has this token. Takes constant time.
    #[must_use]
    pub fn verify(
        &self,
        side: Side,
        hello: &Hash,
        welcome: &Hash,
        binding: Option<&Hash>,
        given: &Hash,
    ) -> bool {
        self.is_proven(side, hello, welcome, binding.map_or(&[], Hash::as_slice), given)
    }

    /// As [`verify`](Token::verify), for a binding of any length.
    pub(super) fn is_proven(
        &self,
        side: Side,
        hello: &Hash,
        welcome: &Hash,
        binding: &[u8],
        given: &Hash,
    ) -> bool {
        self.mac(side, hello, welcome, binding).verify_slice(given).is_ok()
    }

    /// As [`proof`], for a binding of any length.
    pub(super) fn prove(&self, side: Side, hello: &Hash, welcome: &Hash, binding: &[u8]) -> Hash {
        self.mac(side, hello, welcome, binding).finalize().into_bytes().into()
    }

    fn mac(&self, side: Side, hello: &Hash, welcome: &Hash, binding: &[u8]) -> Hmac<Sha256> {
        let mut mac = Hmac::<Sha256>::new_from_slice(&self.0).expect("HMAC takes keys of any length");
        mac.update(label(side));
        mac.update(hello);
        mac.update(welcome);
        // Its presence changes the length, so that no proof without a binding is one with a binding.
        mac.update(binding);
        mac
    }
}

/// A key for `purpose` that can only be computed with the token, and does not reveal it.
pub(crate) fn derived_key(token: &Token, purpose: &[u8]) -> Hash {
    let mut mac = Hmac::<Sha256>::new_from_slice(&token.0).expect("HMAC takes keys of any length");
    mac.update(purpose);
    mac.finalize().into_bytes().into()
}

/// For settings; a peer's is looked at with [`verify`](Token::verify).
impl PartialEq for Token {
    fn eq(&self, other: &Token) -> bool {
        self.0 == other.0
    }
}

impl Eq for Token {}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

/// The hash of the payload of a HELLO or WELCOME frame.
#[must_use]
pub fn payload_hash(payload: &[u8]) -> Hash {
    Sha256::digest(payload).into()
}

/// The proof that `side` has `token`, for the handshake with these payload hashes, on the TLS connection with this channel
/// binding, if there is one.
#[must_use]
pub fn proof(token: &Token, side: Side, hello: &Hash, welcome: &Hash, binding: Option<&Hash>) -> Hash {
    token.prove(side, hello, welcome, binding.map_or(&[], Hash::as_slice))
}

/// The token is empty or too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a token has 1 to {MAX_TOKEN} bytes, not {len}")]
pub struct InvalidToken {
    /// The length given, in bytes.
    pub len: usize,
}

/// Why others could guess a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Weakness {
    /// It is short.
    #[error("it has fewer than {MIN_STRONG_TOKEN} bytes")]
    Short,
    /// It repeats a few bytes.
    #[error("it has fewer than {MIN_DIFFERENT_BYTES} different bytes")]
    Uniform,
}

#[cfg(test)]
mod tests {
    use super::*;

    const HELLO: Hash = [1; 32];
    const WELCOME: Hash = [2; 32];

    /// NC-HSK-018, NC-HSK-019
    #[test]
    fn a_proof_requires_the_token() {
        let token = Token::new("secret").unwrap();
        let given = proof(&token, Side::Dialler, &HELLO, &WELCOME, None);
        assert!(token.verify(Side::Dialler, &HELLO, &WELCOME, None, &given));
        assert!(!Token::new("Secret").unwrap().verify(Side::Dialler, &HELLO, &WELCOME, None, &given));
        for bit in 0..256 {
            let mut wrong = given;
            wrong[bit / 8] ^= 1 << (bit % 8);
            assert!(!token.verify(Side::Dialler, &HELLO, &WELCOME, None, &wrong), "bit {bit}");
        }
    }

    #[test]
    fn a_proof_is_only_valid_for_one_side_and_handshake() {
        let token = Token::new([0xff; 1024]).unwrap();
        let given = proof(&token, Side::Dialler, &HELLO, &WELCOME, None);
        assert!(!token.verify(Side::Listener, &HELLO, &WELCOME, None, &given));
        assert!(!token.verify(Side::Dialler, &WELCOME, &HELLO, None, &given));
        assert!(!token.verify(Side::Dialler, &HELLO, &[3; 32], None, &given));
    }

    /// NC-TLS-006
    #[test]
    fn a_proof_is_only_valid_for_its_tls_connection() {
        let token = Token::new("secret").unwrap();
        let bindings = [None, Some(&[4; 32]), Some(&[5; 32])];
        for bound in bindings {
            let given = proof(&token, Side::Dialler, &HELLO, &WELCOME, bound);
            for other in bindings {
                let holds = token.verify(Side::Dialler, &HELLO, &WELCOME, other, &given);
                assert_eq!(holds, other == bound, "{bound:?}, {other:?}");
            }
        }
    }

    // NC-HSK-029
    #[test]
    fn a_relayed_token_has_the_same_proofs() {
        for len in [1, 64, 65, 1024] {
            let token = Token::new(vec![7; len]).unwrap();
            let relayed = Token::new(token.relayed(Permissions::READ).key).unwrap();
            assert!(relayed.0.len() <= MAX_HMAC_KEY);
            assert_eq!(
                proof(&relayed, Side::Dialler, &HELLO, &WELCOME, None),
                proof(&token, Side::Dialler, &HELLO, &WELCOME, None)
            );
        }
    }

    #[test]
    fn short_and_uniform_tokens_are_weak() {
        for (token, weakness) in [
            ("s3cret", Some(Weakness::Short)),
            ("abcdefghijklmno", Some(Weakness::Short)),
            ("passwordpassword", Some(Weakness::Uniform)),
            ("abcdefghijklmnop", None),
        ] {
            assert_eq!(Token::new(token).unwrap().weakness(), weakness, "{token}");
        }
    }

    /// NC-HSK-016
    #[test]
    fn tokens_have_a_limited_length_and_are_never_printed() {
        assert_eq!(Token::new("").unwrap_err(), InvalidToken { len: 0 });
        assert_eq!(Token::new([0; 1025]).unwrap_err(), InvalidToken { len: 1025 });
        assert_eq!(format!("{:?}", Token::new("secret").unwrap()), "Token(..)");
    }
}
