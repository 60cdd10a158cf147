//! The channel binding `tls-server-end-point` (RFC 5929), for peers whose TLS library has no exporter.

use sha2::{Digest, Sha256, Sha384, Sha512};

// Object identifiers of signature algorithms (RFC 4055, RFC 5758).
const RSA_SHA384: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0c";
const RSA_SHA512: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0d";
const ECDSA_SHA384: &[u8] = b"\x2a\x86\x48\xce\x3d\x04\x03\x03";
const ECDSA_SHA512: &[u8] = b"\x2a\x86\x48\xce\x3d\x04\x03\x04";

/// The binding for a listener with this certificate, in DER (NC-TLS-015).
pub(super) fn binding(certificate: &[u8]) -> Box<[u8]> {
    match signature_algorithm(certificate) {
        Some(RSA_SHA384 | ECDSA_SHA384) => Sha384::digest(certificate)[..].into(),
        Some(RSA_SHA512 | ECDSA_SHA512) => Sha512::digest(certificate)[..].into(),
        _ => Sha256::digest(certificate)[..].into(),
    }
}

/// A certificate is a sequence of the signed part, the algorithm and the signature (RFC 5280).
fn signature_algorithm(certificate: &[u8]) -> Option<&[u8]> {
    let (fields, _) = split_element(certificate)?;
    let (_signed, rest) = split_element(fields)?;
    let (algorithm, _signature) = split_element(rest)?;
    let (identifier, _parameters) = split_element(algorithm)?;
    Some(identifier)
}

/// The contents of the first DER element, and the bytes after it.
fn split_element(der: &[u8]) -> Option<(&[u8], &[u8])> {
    match *der {
        [_, len @ ..=0x7f, ref rest @ ..] | [_, 0x81, len, ref rest @ ..] => {
            rest.split_at_checked(len.into())
        }
        [_, 0x82, high, low, ref rest @ ..] => rest.split_at_checked(u16::from_be_bytes([high, low]).into()),
        _ => None, // longer than a handshake message may be (NC-TLS-004)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// NC-TLS-015
    #[test]
    fn the_signature_algorithm_selects_the_hash() {
        const ED25519: &[u8] = b"\x2b\x65\x70";
        for (algorithm, hash_len) in
            [(RSA_SHA384, 48), (ECDSA_SHA384, 48), (RSA_SHA512, 64), (ECDSA_SHA512, 64), (ED25519, 32)]
        {
            let len = algorithm.len() as u8;
            let certificate = [&[0x30, len + 6, 0x30, 0, 0x30, len + 2, 6, len], algorithm].concat();
            assert_eq!(binding(&certificate).len(), hash_len, "{algorithm:02x?}");
            for cut in 0..certificate.len() {
                assert_eq!(binding(&certificate[..cut]).len(), 32);
            }
        }
    }
}
