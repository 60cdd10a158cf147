//! The key and certificate with which a node answers TLS connections, and the authorities that it trusts.

use std::fs;
use std::path::Path;

use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};
use rustls::RootCertStore;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::private_file::replace;
use crate::error::{Error, ErrorKind};

/// The node's own key and certificate, in its data directory.
pub(super) const FILE: &str = "tls.pem";
/// The name in certificates that nodes make. Nobody checks it.
const NAME: &str = "netchan";

/// A key, and the certificates that vouch for it, its own first.
pub(super) type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// The node's own identity: from its data directory, or made if it has none there that works. It proves nothing, so a new one
/// is as good, and one that cannot be written is only kept in memory.
///
/// # Errors
/// The system has no random numbers.
pub(super) fn own(data_dir: Option<&Path>) -> Result<Identity, Error> {
    let Some(path) = data_dir.map(|dir| dir.join(FILE)) else { return made(&make()?) };
    match fs::read(&path).map(|pem| parse(&pem)) {
        Ok(Ok(identity)) => return Ok(identity),
        Ok(Err(error)) => tracing::warn!(path = %path.display(), %error, "the node makes a new key for TLS"),
        Err(error) => tracing::debug!(path = %path.display(), %error, "the node makes a key for TLS"),
    }
    let pem = make()?;
    if let Err(error) = replace(&path, pem.as_bytes()) {
        tracing::info!(path = %path.display(), %error, "the node's key for TLS is only kept in memory");
    }
    made(&pem)
}

/// An identity from files that the user has named.
///
/// # Errors
/// A file cannot be read, or does not have what it should.
pub(super) fn from_files(certificate: &Path, key: &Path) -> Result<Identity, Error> {
    let chain = certificates(certificate)?;
    let key_text = read(key)?;
    let found = PrivateKeyDer::from_pem_slice(&key_text);
    if found.is_err() && String::from_utf8_lossy(&key_text).contains("ENCRYPTED") {
        return Err(invalid(key, "private key", &"it has a passphrase; store it without one"));
    }
    Ok((chain, found.map_err(|error| invalid(key, "private key", &error))?))
}

/// The authorities whose certificates are trusted.
///
/// # Errors
/// The file cannot be read, or has no certificate.
pub(super) fn authorities(path: &Path) -> Result<RootCertStore, Error> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots.add(certificate).map_err(|error| invalid(path, "certificate of an authority", &error))?;
    }
    Ok(roots)
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let pem = read(path)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    let found = found.map_err(|error| invalid(path, "certificate", &error))?;
    if found.is_empty() { Err(invalid(path, "certificate", &"there is none")) } else { Ok(found) }
}

fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let cannot_read = |error| format!("cannot read {}: {error}", path.display());
    netchan_store::files::read_settings(path)
        .map_err(|error| Error::new(ErrorKind::Config, cannot_read(error)))
}

fn invalid(path: &Path, what: &str, why: &dyn std::fmt::Display) -> Error {
    Error::new(ErrorKind::Config, format!("{} has no valid {what} in PEM format: {why}", path.display()))
}

/// A new key and certificate as PEM.
fn make() -> Result<String, Error> {
    let pem = || {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::new([NAME.to_owned()])?;
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, NAME);
        Ok(key.serialize_pem() + &params.self_signed(&key)?.pem())
    };
    pem().map_err(|error: rcgen::Error| cannot_make(&error))
}

fn made(pem: &str) -> Result<Identity, Error> {
    parse(pem.as_bytes()).map_err(|error| cannot_make(&error))
}

fn cannot_make(error: &dyn std::fmt::Display) -> Error {
    Error::new(ErrorKind::Io, format!("cannot make a key for TLS connections: {error}"))
}

fn parse(pem: &[u8]) -> Result<Identity, pem::Error> {
    Ok((vec![CertificateDer::from_pem_slice(pem)?], PrivateKeyDer::from_pem_slice(pem)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// NC-TLS-003
    #[test]
    fn a_node_makes_its_key_once_and_keeps_it_to_itself() {
        let dir = tempfile::tempdir().unwrap();
        let first = own(Some(dir.path())).unwrap();
        let again = own(Some(dir.path())).unwrap();
        assert_eq!(first, again);
        assert_ne!(first.0, own(None).unwrap().0);
        let files: Vec<_> =
            fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        assert_eq!(files, [FILE]);
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt;
            let mode = fs::metadata(dir.path().join(FILE)).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, 0o600);
        }
    }

    #[test]
    fn a_damaged_key_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        for damaged in ["", "rubbish", "-----BEGIN CERTIFICATE-----\nMIIB\n"] {
            fs::write(dir.path().join(FILE), damaged).unwrap();
            let made = own(Some(dir.path())).unwrap();
            assert_eq!(own(Some(dir.path())).unwrap(), made);
        }
    }

    #[test]
    fn files_of_the_user_that_are_no_certificates_are_errors() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ca.pem");
        fs::write(&path, "rubbish").unwrap();
        for error in [authorities(&path).unwrap_err(), from_files(&path, &path).unwrap_err()] {
            assert_eq!(error.kind(), ErrorKind::Config);
            assert!(error.to_string().contains("certificate"), "{error}");
        }
        assert!(from_files(&dir.path().join("none"), &path).unwrap_err().to_string().contains("cannot read"));
    }

    #[test]
    fn a_node_that_cannot_write_its_key_has_one_all_the_same() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("file"), "").unwrap();
        assert!(own(Some(&dir.path().join("file"))).is_ok());
    }
}
