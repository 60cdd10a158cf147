//! Encryption of each value with a shared key. `spec/16-values.md` has the format, and what it does and does not protect.

use std::fmt;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use chacha20poly1305::aead::AeadInOut;
use chacha20poly1305::{KeyInit, XChaCha20Poly1305, XNonce};

use super::{Beside, CodecError, ENCRYPTION, Transform};

/// Bytes of a key.
const KEY_LEN: usize = 32;
/// Bytes of a nonce: 16 of a sealer's own, then its count of values.
const NONCE_LEN: usize = 24;
/// What the associated data begins with.
const DOMAIN: &[u8] = b"netchan value 1\0";
/// Results have their own, so that a job cannot pass for one.
const RESULT_DOMAIN: &[u8] = b"netchan reply 1\0";
/// The key length that says "no key".
const NO_KEY: u32 = u32::MAX;

/// A secret of 32 random bytes that senders and receivers share. A password is not a key.
#[derive(Clone)]
pub struct EncryptionKey([u8; KEY_LEN]);

impl EncryptionKey {
    /// A key of these bytes.
    #[must_use]
    pub fn new(bytes: [u8; KEY_LEN]) -> EncryptionKey {
        EncryptionKey(bytes)
    }

    /// A new key of the operating system's random numbers.
    ///
    /// # Errors
    /// The operating system has none.
    pub fn random() -> Result<EncryptionKey, CodecError> {
        let mut bytes = [0; KEY_LEN];
        getrandom::fill(&mut bytes).map_err(no_randomness)?;
        Ok(EncryptionKey(bytes))
    }

    /// The key's bytes. Keep them secret.
    #[must_use]
    pub fn bytes(&self) -> &[u8; KEY_LEN] {
        &self.0
    }
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EncryptionKey(..)")
    }
}

/// Encrypts and authenticates each value with XChaCha20-Poly1305. Nodes that store or forward the channel do
/// not need the key. Its name is `xchacha20poly1305`.
///
/// The record's key and headers stay readable, but the value is bound to them and to the channel's name. If
/// any of them or the value is changed, or the encryption key is another, the receiver gets an error with the
/// record's offset. It does not notice whether a node omits, repeats or reorders values.
///
/// Calls, results and dead jobs stay bound to the channel of their jobs; the headers that netchan adds to them are not
/// authenticated. The reader of a copy names its [`origin`](crate::api::TypedBuilder::origin).
pub struct Encryption {
    cipher: XChaCha20Poly1305,
    /// What this sealer's nonces begin with, drawn when the first is wanted.
    own: OnceLock<[u8; 16]>,
    sealed: AtomicU64,
}

impl Encryption {
    /// Encrypts with this key.
    #[must_use]
    pub fn new(key: &EncryptionKey) -> Encryption {
        let cipher = XChaCha20Poly1305::new(&key.0.into());
        Encryption { cipher, own: OnceLock::new(), sealed: AtomicU64::new(0) }
    }

    /// A nonce that was never used with this key.
    fn nonce(&self) -> Result<[u8; NONCE_LEN], CodecError> {
        let own = match self.own.get() {
            Some(own) => own,
            None => {
                let mut own = [0; 16];
                getrandom::fill(&mut own).map_err(no_randomness)?;
                self.own.get_or_init(|| own)
            }
        };
        let mut nonce = [0; NONCE_LEN];
        nonce[..16].copy_from_slice(own);
        nonce[16..].copy_from_slice(&self.sealed.fetch_add(1, Ordering::Relaxed).to_le_bytes());
        Ok(nonce)
    }
}

impl Transform for Encryption {
    fn name(&self) -> &str {
        ENCRYPTION
    }

    fn apply(&self, beside: &Beside<'_>, bytes: &mut Vec<u8>) -> Result<(), CodecError> {
        let nonce = self.nonce()?;
        let sealed = self.cipher.encrypt_in_place(&XNonce::from(nonce), &bound_to(beside), bytes);
        sealed.map_err(|_| CodecError::new("too long to encrypt"))?;
        bytes.extend_from_slice(&nonce);
        Ok(())
    }

    fn undo(&self, beside: &Beside<'_>, bytes: &mut Vec<u8>) -> Result<(), CodecError> {
        let (sealed, nonce) = bytes.split_last_chunk::<NONCE_LEN>().ok_or(CodecError::new("incomplete"))?;
        let (len, nonce) = (sealed.len(), XNonce::from(*nonce));
        bytes.truncate(len);
        self.cipher.decrypt_in_place(&nonce, &bound_to(beside), bytes).map_err(|_| {
            CodecError::new("cannot decrypt: wrong encryption key, or the value was moved or changed")
        })
    }
}

impl fmt::Debug for Encryption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Encryption").finish_non_exhaustive()
    }
}

/// The authenticated data: a value that is moved to another channel, key or headers does not decrypt.
fn bound_to(beside: &Beside<'_>) -> Vec<u8> {
    let name = beside.channel.as_str().as_bytes();
    let key = beside.key.unwrap_or_default();
    let mut bytes = Vec::with_capacity(DOMAIN.len() + 5 + name.len() + key.len() + beside.headers.len());
    bytes.extend_from_slice(if beside.is_result { RESULT_DOMAIN } else { DOMAIN });
    bytes.push(u8::try_from(name.len()).unwrap_or(u8::MAX));
    bytes.extend_from_slice(name);
    let key_len = beside.key.map_or(NO_KEY, |key| u32::try_from(key.len()).unwrap_or(NO_KEY - 1));
    bytes.extend_from_slice(&key_len.to_le_bytes());
    bytes.extend_from_slice(key);
    bytes.extend_from_slice(beside.headers);
    bytes
}

fn no_randomness(error: getrandom::Error) -> CodecError {
    CodecError::new(format_args!("no random numbers from the operating system: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    // NC-VAL-020
    #[test]
    fn a_result_has_the_associated_data_of_the_spec() {
        let channel = &"demo".parse().unwrap();
        let result = Beside { channel, key: Some(b"k"), headers: &[], is_result: true };
        assert_eq!(bound_to(&result), b"netchan reply 1\0\x04demo\x01\0\0\0k");
    }
}
