//! Turns the failures of proto's clients into the errors that programs see.

use netchan_proto::client::ClientError;
use netchan_proto::subscription::SubscriptionError;
use netchan_proto::{ChannelName, ErrorCode};

use crate::core::node::content_error;
use crate::error::{Error, ErrorCause, ErrorKind};
use crate::machine::connection_error;

pub(super) fn client_error(error: &ClientError, name: &ChannelName) -> Error {
    let kind = match error {
        ClientError::Connection(error) => return connection_error(error, name),
        ClientError::Refused(error) => return Error::refusal(error.code, error.at, &error.text, name),
        ClientError::Content { found, wanted } => return content_error(found.as_ref(), wanted).of(name),
        ClientError::Recreated | ClientError::Subscription(SubscriptionError::OtherLog) => {
            return Error::refusal(ErrorCode::OTHER_LOG, None, &error.to_string(), name);
        }
        ClientError::Unreachable | ClientError::StreamClosed => ErrorKind::Unreachable,
        ClientError::Subscription(SubscriptionError::Digest { .. }) => ErrorKind::Damaged,
        ClientError::Compression(_) | ClientError::RecordsLost { .. } => ErrorKind::Config,
        ClientError::ForeignRecords { .. } | ClientError::ForeignNote => ErrorKind::Superseded,
        ClientError::Forgotten { .. } => ErrorKind::Forgotten,
        ClientError::NoAppends | ClientError::NoKeyConditions => ErrorKind::Unsupported,
        _ => ErrorKind::Protocol,
    };
    let cause = matches!(error, ClientError::RecordsLost { .. }).then_some(ErrorCause::RecordsLost);
    Error::new(kind, error.to_string()).of(name).with_cause(cause)
}
