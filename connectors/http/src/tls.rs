//! The certificate of a server, which can be read again while it runs.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use netchan::files::read_settings;
use netchan::{Error, ErrorKind};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;

use crate::lock::lock;

#[derive(Debug)]
pub(crate) struct Certificate {
    chain: PathBuf,
    key: PathBuf,
    config: Mutex<Arc<ServerConfig>>,
}

impl Certificate {
    pub(crate) fn read(chain: PathBuf, key: PathBuf) -> Result<Certificate, Error> {
        Ok(Certificate { config: Mutex::new(config(&chain, &key)?), chain, key })
    }

    pub(crate) fn reload(&self) -> Result<(), Error> {
        let config = config(&self.chain, &self.key)?;
        *lock(&self.config) = config;
        Ok(())
    }

    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        Arc::clone(&lock(&self.config)).into()
    }
}

#[allow(deprecated, reason = "the node uses `ring` too, and a program should need only one provider")]
fn config(chain: &Path, key: &Path) -> Result<Arc<ServerConfig>, Error> {
    let unusable = |path: &Path, what: &str, error: &dyn Display| {
        Error::new(
            ErrorKind::Config,
            format!("cannot use {} as the {what} for HTTPS: {error}", path.display()),
        )
    };
    let read = |path, what| read_settings(path).map_err(|error| unusable(path, what, &error));
    let certificates = CertificateDer::pem_slice_iter(&read(chain, "certificate")?).collect::<Result<_, _>>();
    let certificates = certificates.map_err(|error| unusable(chain, "certificate", &error))?;
    let key = PrivateKeyDer::from_pem_slice(&read(key, "private key")?)
        .map_err(|error| unusable(key, "private key", &error))?;
    ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(certificates, key))
        .map(Arc::new)
        .map_err(|error| unusable(chain, "certificate", &error))
}
