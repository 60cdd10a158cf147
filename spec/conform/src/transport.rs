//! The bytes of a connection with or without TLS. A client's first byte says which it uses (NC-TLS-001).

use std::error::Error;
use std::io::{ErrorKind, Read, Write};
use std::sync::{Arc, LazyLock};

use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, SignatureAlgorithm};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ServerConfig, ServerConnection};
use sha2::{Digest, Sha256, Sha384};

const TLS_HANDSHAKE: u8 = 0x16;

/// Connections take turns with these, so that a client has to choose the hash by the certificate (NC-TLS-015).
static IDENTITIES: LazyLock<[Result<Identity, String>; 2]> = LazyLock::new(|| {
    [Identity::new::<Sha384>(&PKCS_ECDSA_P384_SHA384), Identity::new::<Sha256>(&PKCS_ECDSA_P256_SHA256)]
        .map(|identity| identity.map_err(|error| format!("the kit cannot make a certificate: {error}")))
});

pub(crate) struct Identity {
    config: Arc<ServerConfig>,
    certificate_hash: Vec<u8>,
}

impl Identity {
    #[allow(deprecated, reason = "ring needs no cmake, and the kit keeps no secrets")]
    fn new<Hash: Digest>(algorithm: &'static SignatureAlgorithm) -> Result<Identity, Box<dyn Error>> {
        let key = KeyPair::generate_for(algorithm)?;
        let certificate = CertificateParams::new(["netchan-conform".to_owned()])?.self_signed(&key)?;
        let mut config = ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into())
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_no_client_auth()
            .with_single_cert(
                vec![certificate.der().clone()],
                PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
            )?;
        config.alpn_protocols = vec![b"netchan/1".to_vec()];
        Ok(Identity { config: config.into(), certificate_hash: Hash::digest(certificate.der()).to_vec() })
    }
}

pub(crate) enum Transport {
    /// The client's connection with this number has sent nothing yet.
    Undecided(usize),
    Plain,
    Tls(Box<ServerConnection>, &'static Identity),
}

impl Transport {
    /// Returns the peer's own bytes within those of the socket. TLS may have an answer afterwards.
    pub(crate) fn decrypt(&mut self, mut bytes: &[u8]) -> Result<Vec<u8>, String> {
        let failed = |error: &dyn Error| format!("TLS has failed: {error} (NC-TLS-002)");
        match (&*self, bytes.first()) {
            (Transport::Undecided(number), Some(&TLS_HANDSHAKE)) => {
                let identity = IDENTITIES[number % IDENTITIES.len()].as_ref()?;
                let mut tls =
                    ServerConnection::new(identity.config.clone()).map_err(|error| failed(&error))?;
                tls.set_buffer_limit(None);
                *self = Transport::Tls(Box::new(tls), identity);
            }
            (Transport::Undecided(_), Some(_)) => *self = Transport::Plain,
            _ => {}
        }
        let Transport::Tls(tls, _) = self else { return Ok(bytes.to_vec()) };
        let mut plain = Vec::new();
        while !bytes.is_empty() && tls.read_tls(&mut bytes).map_err(|error| failed(&error))? > 0 {
            tls.process_new_packets().map_err(|error| failed(&error))?;
            match tls.reader().read_to_end(&mut plain) {
                Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(failed(&error)),
                _ => {}
            }
        }
        Ok(plain)
    }

    /// Returns the bytes for the socket: these, after what TLS itself has to send.
    pub(crate) fn encrypt(&mut self, bytes: Vec<u8>) -> Vec<u8> {
        let Transport::Tls(tls, _) = self else { return bytes };
        let mut records = Vec::new();
        // Both write to memory without a limit.
        let _ = tls.writer().write_all(&bytes);
        while tls.write_tls(&mut records).is_ok_and(|size| size > 0) {}
        records
    }

    /// Returns `tls-server-end-point` or `tls-exporter` (NC-TLS-006, NC-TLS-015). Without TLS, both are empty.
    pub(crate) fn binding(&self, is_of_certificate: bool) -> Vec<u8> {
        match self {
            Transport::Tls(_, identity) if is_of_certificate => identity.certificate_hash.clone(),
            Transport::Tls(tls, _) => {
                tls.export_keying_material(vec![0; 32], b"EXPORTER-Channel-Binding", None).unwrap_or_default()
            }
            _ => Vec::new(),
        }
    }
}
