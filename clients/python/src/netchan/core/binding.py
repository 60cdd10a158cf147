"""The channel binding `tls-server-end-point` (RFC 5929, spec/24-tls.md)."""

import hashlib

_HASHES = {
    "2a864886f70d01010c": "sha384",  # sha384WithRSAEncryption
    "2a864886f70d01010d": "sha512",  # sha512WithRSAEncryption
    "2a8648ce3d040303": "sha384",  # ecdsa-with-SHA384
    "2a8648ce3d040304": "sha512",  # ecdsa-with-SHA512
}


def _split(der: bytes) -> tuple[bytes, bytes]:
    """Return the content of the first DER value, and the bytes after it."""
    start, length = 2, int.from_bytes(der[1:2])
    if length & 0x80:
        start += length & 0x7F
        length = int.from_bytes(der[2:start])
    return der[start : start + length], der[start + length :]


def server_end_point(certificate: bytes) -> bytes:
    """Hash a certificate in DER with the function that its signatureAlgorithm selects."""
    fields, _ = _split(certificate)
    _, after_signed_part = _split(fields)
    algorithm, _ = _split(after_signed_part)
    identifier, _ = _split(algorithm)
    return hashlib.new(_HASHES.get(identifier.hex(), "sha256"), certificate).digest()
