//! Explains in plain words why a certificate cannot be used, or would be refused by peers that check it.

use std::path::Path;

use netchan_proto::Timestamp;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{AlertDescription, CertificateError, RootCertStore};

use crate::error::{Error, ErrorKind};

/// A reason for peers to refuse a certificate, whichever authority they trust.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    Expired(UnixTime),
    NotYetValid(UnixTime),
    OfAuthority,
    NotForServers,
    NoNames,
}

impl Flaw {
    /// The first flaw of a certificate, or in the dates of those that vouch for it.
    pub(super) fn find(chain: &[CertificateDer<'_>], is_listener: bool) -> Option<Flaw> {
        let own = Flaw::of(chain.first()?).filter(|flaw| is_listener || !flaw.is_of_listener());
        let is_date = |flaw: &Flaw| matches!(flaw, Flaw::Expired(_) | Flaw::NotYetValid(_));
        own.or_else(|| chain[1..].iter().filter_map(Flaw::of).find(is_date))
    }

    fn of(certificate: &CertificateDer<'_>) -> Option<Flaw> {
        let parsed = ParsedCertificate::try_from(certificate).ok()?;
        // rustls checks the certificate itself before it looks for an authority, and finds none.
        let checked = verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &RootCertStore::empty(),
            &[],
            UnixTime::now(),
            &[],
        );
        let named = verify_server_name(&parsed, &ServerName::try_from("netchan.invalid").ok()?);
        [checked, named].iter().find_map(|result| Flaw::from_error(result.as_ref().err()?))
    }

    fn from_error(error: &rustls::Error) -> Option<Flaw> {
        let rustls::Error::InvalidCertificate(why) = error else { return None };
        Some(match why {
            CertificateError::ExpiredContext { not_after, .. } => Flaw::Expired(*not_after),
            CertificateError::NotValidYetContext { not_before, .. } => Flaw::NotYetValid(*not_before),
            CertificateError::InvalidPurposeContext {
                required: rustls::ExtendedKeyPurpose::ServerAuth,
                ..
            } => Flaw::NotForServers,
            CertificateError::NotValidForNameContext { presented, .. } if presented.is_empty() => {
                Flaw::NoNames
            }
            _ if is_other(error, "CaUsedAsEndEntity") => Flaw::OfAuthority,
            _ => return None,
        })
    }

    /// Whether it only matters for a node that listens.
    pub(super) fn is_of_listener(self) -> bool {
        matches!(self, Flaw::NotForServers | Flaw::NoNames)
    }

    /// What is wrong with the certificate in this file, and what to do.
    pub(super) fn in_file(self, path: &Path) -> String {
        format!("the certificate in {} {}", path.display(), self.text())
    }

    fn text(self) -> String {
        match self {
            Flaw::Expired(at) => format!("expired on {}; renew it", date(at)),
            Flaw::NotYetValid(at) => format!("is not valid before {}; check this machine's clock", date(at)),
            Flaw::OfAuthority => {
                "is that of an authority (CA:TRUE); use one that the authority has issued".to_owned()
            }
            Flaw::NotForServers => {
                "is not for servers; issue it with the extended key usage serverAuth".to_owned()
            }
            Flaw::NoNames => {
                "names no host; issue it with the node's name or address as subjectAltName".to_owned()
            }
        }
    }
}

/// Whether this is an error that rustls has no variant for, and only passes on by its name.
fn is_other(error: &rustls::Error, name: &str) -> bool {
    matches!(error, rustls::Error::InvalidCertificate(CertificateError::Other(other)) if format!("{other:?}").contains(name))
}

fn date(time: UnixTime) -> String {
    let nanos = i64::try_from(time.as_secs()).unwrap_or(i64::MAX).saturating_mul(1_000_000_000);
    format!("{:.19} UTC", Timestamp(nanos).to_string().replace('T', " "))
}

/// The error for a certificate and key with which no connection can be made.
pub(super) fn unusable(error: &rustls::Error, certificate: &Path, key: &Path) -> Error {
    let (certificate, key) = (certificate.display(), key.display());
    let text = match error {
        rustls::Error::InconsistentKeys(_) => {
            format!(
                "the key in {key} does not belong to the first certificate in {certificate}; use the key that it was issued for"
            )
        }
        _ if is_other(error, "UnsupportedCertVersion") => {
            format!(
                "the certificate in {certificate} has the old format X.509 version 1; issue it with a subjectAltName"
            )
        }
        rustls::Error::InvalidCertificate(why) => {
            format!("the certificate in {certificate} is damaged or not supported ({why})")
        }
        _ => format!(
            "the key in {key} is damaged or not supported; use Ed25519, ECDSA with P-256 or P-384, or RSA with 2,048 to 4,096 bits"
        ),
    };
    Error::new(ErrorKind::Config, text)
}

/// Why a handshake has failed.
pub(super) fn of_handshake(error: &rustls::Error) -> String {
    if let Some(flaw) = Flaw::from_error(error) {
        return format!("the peer's certificate {}", flaw.text());
    }
    let why = match error {
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer) => {
            "the peer's certificate is not from a trusted authority"
        }
        rustls::Error::AlertReceived(AlertDescription::CertificateExpired) => {
            "this side's certificate has expired or is not valid yet"
        }
        rustls::Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "the peer requires a certificate"
        }
        rustls::Error::AlertReceived(AlertDescription::UnknownCA) => {
            "the peer does not trust the authority of this side's certificate"
        }
        _ => return error.to_string(),
    };
    format!("{why} ({error})")
}
