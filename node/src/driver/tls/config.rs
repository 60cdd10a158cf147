//! The configurations for rustls, made from the files that the settings name.

use std::path::Path;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, ring, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::TLS13;
use rustls::{ClientConfig, DigitallySignedStruct, ServerConfig, SignatureScheme};

use super::flaws::{Flaw, unusable};
use super::{ALPN, TlsSettings, identity};
use crate::error::{Error, ErrorKind};

/// The contents of the files at one time.
#[derive(Clone, Debug)]
pub(super) struct Certificates {
    own: Option<Arc<CertifiedKey>>,
    authorities: Option<Arc<rustls::RootCertStore>>,
    pub(super) client: Arc<ClientConfig>,
}

/// The configuration of a listener, and the certificate in it, which rustls does not give back.
#[derive(Clone, Debug)]
pub(super) struct Listening {
    pub(super) config: Arc<ServerConfig>,
    pub(super) own: Arc<CertifiedKey>,
}

impl Certificates {
    /// Reads the files. Blocks.
    pub(super) fn read(settings: &TlsSettings) -> Result<Certificates, Error> {
        let provider = provider();
        let authorities =
            settings.authorities.as_deref().map(identity::authorities).transpose()?.map(Arc::new);
        let own = settings.certificate.as_ref().map(|(certificate, key)| {
            let (chain, secret) = identity::from_files(certificate, key)?;
            CertifiedKey::from_der(chain, secret, &provider)
                .map_err(|error| unusable(&error, certificate, key))
        });
        let own = own.transpose()?.map(Arc::new);
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider));
        let builder = builder.with_protocol_versions(&[&TLS13]).map_err(config_error)?;
        let builder = match authorities.clone() {
            Some(roots) => builder.with_root_certificates(roots),
            None => {
                let anyone = AnyCertificate(provider.signature_verification_algorithms);
                builder.dangerous().with_custom_certificate_verifier(Arc::new(anyone))
            }
        };
        let mut client = match own.clone() {
            Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
            None => builder.with_no_client_auth(),
        };
        client.alpn_protocols = vec![ALPN.to_vec()];
        client.resumption = Resumption::disabled();
        // Without authorities nobody needs to know which name was asked for.
        client.enable_sni = settings.authorities.is_some();
        Ok(Certificates { own, authorities, client: client.into() })
    }

    /// Why peers would refuse this node's certificate now.
    pub(super) fn flaw(&self, is_listener: bool) -> Option<Flaw> {
        Flaw::find(&self.own.as_ref()?.cert, is_listener)
    }

    /// The configuration of a listener. Without a certificate, it reads or makes the node's key, and blocks for that.
    pub(super) fn server(&self, data_dir: Option<&Path>) -> Result<Listening, Error> {
        let provider = provider();
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider));
        let builder = builder.with_protocol_versions(&[&TLS13]).map_err(config_error)?;
        let builder = match self.authorities.clone() {
            Some(roots) => {
                let verifier =
                    WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider)).build();
                builder.with_client_cert_verifier(verifier.map_err(config_error)?)
            }
            None => builder.with_no_client_auth(),
        };
        let own = match self.own.clone() {
            Some(own) => own,
            None => {
                let (chain, key) = identity::own(data_dir)?;
                CertifiedKey::from_der(chain, key, &provider).map_err(config_error)?.into()
            }
        };
        let mut server = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&own))));
        server.alpn_protocols = vec![ALPN.to_vec()];
        // Each connection has a handshake of its own, so that nothing has to be kept for the next one.
        server.send_tls13_tickets = 0;
        server.session_storage = Arc::new(NoServerSessionStorage {});
        Ok(Listening { config: server.into(), own })
    }
}

/// The algorithms of TLS 1.3, the quickest first.
#[allow(
    deprecated,
    reason = "its algorithms are those that ring has; aws-lc-rs has one against quantum computers, and needs cmake"
)]
fn provider() -> Arc<CryptoProvider> {
    let mut provider = ring::default_provider();
    provider.cipher_suites.sort_by_key(|suite| *suite != ring::cipher_suite::TLS13_AES_128_GCM_SHA256);
    provider.into()
}

fn config_error(error: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Config, format!("the settings for TLS do not work: {error}"))
}

/// Accepts any certificate whose key the peer has: the token proves who it is.
#[derive(Debug)]
struct AnyCertificate(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::Error::General("only TLS 1.3 is used".into()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
