//! Classifies failed requests, and words their messages.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::time::Duration;

use hyper::Uri;
use hyper::http::response::Parts;
use netchan_store::bucket::Reply;

use crate::quote;

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    NeedsChecksum(String),
    #[error("the range begins after the end of the object")]
    AfterEnd,
}

impl Failure {
    pub(crate) fn timeout(peer: &str, after: Duration) -> Failure {
        Failure::Unavailable(format!("{peer} did not answer for {} s", after.as_secs()))
    }

    pub(crate) fn no_authorities(peer: &str) -> Failure {
        Failure::Refused(format!(
            "no certificate authority was found with which to check {peer}; install the system's certificates, or name a file with them in SSL_CERT_FILE or AWS_CA_BUNDLE"
        ))
    }

    /// With the bucket's name twice in the path, the server takes the second one for the name of an object.
    pub(crate) fn listing_as_object(peer: &str) -> Failure {
        Failure::Refused(format!(
            "{peer} takes a listing for the read of an object; remove the bucket's name from the end of AWS_ENDPOINT_URL"
        ))
    }

    pub(crate) fn of(error: &(dyn Error + 'static)) -> Failure {
        let cause = root_cause(error);
        if let Some(failure) = cause.downcast_ref::<Failure>() {
            return failure.clone();
        }
        let text = quote::line(&cause.to_string(), &[]);
        match cause.downcast_ref::<io::Error>().map(io::Error::kind) {
            Some(ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem | ErrorKind::NotADirectory) => {
                Failure::Refused(text)
            }
            _ => Failure::Unavailable(text),
        }
    }

    pub(crate) fn of_connection(peer: &str, error: &(dyn Error + 'static)) -> Failure {
        Failure::Unavailable(format!("the connection to {peer} failed: {}", root_cause(error)))
    }

    /// Returns `None` for success, and for answers that say whether the object exists.
    pub(crate) fn of_response(peer: &str, head: &Parts, body: &[u8], secrets: &[String]) -> Option<Failure> {
        let status = head.status;
        if status.is_success() {
            return None;
        }
        let code = error_code(body).or(status.canonical_reason()).unwrap_or_default();
        let message = quote::message(body, secrets).map(|text| format!(": {text}")).unwrap_or_default();
        let answer = format!("{peer} answered {} {code}{message}", status.as_u16());
        let reason = match (status.as_u16(), code) {
            (304 | 412, _) | (404, "NoSuchKey" | "BlobNotFound") | (409, "BlobAlreadyExists") => return None,
            (416, _) => return Some(Failure::AfterEnd),
            (501, _) => "the server lacks a feature, such as conditional writes",
            (408 | 409 | 429 | 499.., _)
            | (_, "RequestTimeout" | "IncompleteBody" | "BadDigest" | "XAmzContentSHA256Mismatch") => {
                return Some(Failure::Unavailable(answer));
            }
            (_, "NoSuchBucket" | "ContainerNotFound") => "the bucket does not exist",
            (_, "InvalidAccessKeyId") => "the access key is unknown",
            (_, "SignatureDoesNotMatch") => "the secret key is wrong",
            (_, "ExpiredToken") => "the session token has expired",
            (_, "RequestTimeTooSkewed") => "this machine's clock differs from the server's",
            (_, "AuthorizationHeaderMalformed") => "AWS_REGION is not the bucket's region",
            (300..400, _) => &quote::line(&redirect(head), secrets),
            (400, _) if message.contains("checksum") || message.contains("Content-MD5") => {
                return Some(Failure::NeedsChecksum(answer));
            }
            (401 | 403, _) => "access is denied",
            _ => return Some(Failure::Refused(answer)),
        };
        Some(Failure::Refused(format!("{reason} ({answer})")))
    }

    pub(crate) fn into_reply(self) -> Reply {
        match self {
            Failure::Refused(reason) | Failure::NeedsChecksum(reason) => Reply::Refused(reason),
            other => Reply::Unavailable(other.to_string()),
        }
    }
}

/// The errors around it repeat its text, and add the request's URL, which may have a signature.
fn root_cause<'a>(mut error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    while let Some(source) = error.source() {
        error = source;
    }
    error
}

/// A redirect is not followed: the signature holds for one host, and records go only where the user has said.
fn redirect(head: &Parts) -> String {
    let header = |name| head.headers.get(name)?.to_str().ok();
    let location = header("location").and_then(|text| text.parse::<Uri>().ok());
    let target = location.as_ref().and_then(Uri::host).map(|host| format!(" to {host}")).unwrap_or_default();
    let region = header("x-amz-bucket-region").map(|name| format!(", in {name}")).unwrap_or_default();
    format!(
        "a redirect{target} is not followed; set AWS_REGION or AWS_ENDPOINT_URL to where the bucket is{region}"
    )
}

fn error_code(body: &[u8]) -> Option<&str> {
    let code = quote::element(body, "Code")?;
    (code.len() <= 64 && code.bytes().all(|byte| byte.is_ascii_alphanumeric())).then_some(code)
}
