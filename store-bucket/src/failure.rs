//! Classifies failed requests, and words their messages.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::time::Duration;

use hyper::StatusCode;
use netchan_store::bucket::Reply;

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    Refused(String),
    #[error("the range begins after the end of the object")]
    AfterEnd,
}

impl Failure {
    pub(crate) fn timeout(peer: &str, after: Duration) -> Failure {
        Failure::Unavailable(format!("{peer} did not answer for {} s", after.as_secs()))
    }

    pub(crate) fn of(error: &(dyn Error + 'static)) -> Failure {
        let cause = root_cause(error);
        if let Some(failure) = cause.downcast_ref::<Failure>() {
            return failure.clone();
        }
        match cause.downcast_ref::<io::Error>().map(io::Error::kind) {
            Some(ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem | ErrorKind::NotADirectory) => {
                Failure::Refused(cause.to_string())
            }
            _ => Failure::Unavailable(cause.to_string()),
        }
    }

    pub(crate) fn of_connection(peer: &str, error: &(dyn Error + 'static)) -> Failure {
        Failure::Unavailable(format!("the connection to {peer} failed: {}", root_cause(error)))
    }

    /// Returns `None` for success, and for answers that say whether the object exists.
    ///
    /// Only the error's code is quoted: the rest of the body may repeat the request, with its session token.
    pub(crate) fn of_response(peer: &str, status: StatusCode, body: &[u8]) -> Option<Failure> {
        if status.is_success() {
            return None;
        }
        let code = error_code(body).or(status.canonical_reason()).unwrap_or_default();
        let answer = format!("{peer} answered {} {code}", status.as_u16());
        let reason = match (status.as_u16(), code) {
            (304 | 412, _) | (404, "NoSuchKey" | "BlobNotFound") | (409, "BlobAlreadyExists") => return None,
            (416, _) => return Some(Failure::AfterEnd),
            (501, _) => "the server lacks a feature, such as conditional writes",
            (307 | 408 | 409 | 429 | 499.., _)
            | (_, "RequestTimeout" | "IncompleteBody" | "BadDigest" | "XAmzContentSHA256Mismatch") => {
                return Some(Failure::Unavailable(answer));
            }
            (_, "NoSuchBucket" | "ContainerNotFound") => "the bucket does not exist",
            (_, "InvalidAccessKeyId") => "the access key is unknown",
            (_, "SignatureDoesNotMatch") => "the secret key is wrong",
            (_, "ExpiredToken") => "the session token has expired",
            (_, "RequestTimeTooSkewed") => "this machine's clock differs from the server's",
            (_, "PermanentRedirect" | "AuthorizationHeaderMalformed") => {
                "AWS_REGION is not the bucket's region"
            }
            (401 | 403, _) => "access is denied",
            _ => return Some(Failure::Refused(answer)),
        };
        Some(Failure::Refused(format!("{reason} ({answer})")))
    }

    pub(crate) fn into_reply(self) -> Reply {
        match self {
            Failure::Refused(reason) => Reply::Refused(reason),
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

fn error_code(body: &[u8]) -> Option<&str> {
    let (code, _) = str::from_utf8(body).ok()?.split_once("<Code>")?.1.split_once("</Code>")?;
    (code.len() <= 64 && code.bytes().all(|byte| byte.is_ascii_alphanumeric())).then_some(code)
}
