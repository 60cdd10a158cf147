//! Error codes that peers send each other (spec/11-errors.md).
//!
//! The frame that carries a code determines whether it ends a stream or the connection.

use std::fmt;

/// An error code of the protocol. Codes that this version does not know keep their number; codes from 0x8000
/// belong to applications.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ErrorCode(pub u16);

macro_rules! registry {
    ($($(#[$doc:meta])* $name:ident = $number:literal;)*) => {
        impl ErrorCode {
            $($(#[$doc])* pub const $name: ErrorCode = ErrorCode($number);)*

            /// Every code with its name, by number.
            pub const ALL: &'static [(ErrorCode, &'static str)] = &[$((ErrorCode($number), stringify!($name)),)*];

            /// The name as the spec writes it; `None` for a code it does not know.
            pub fn name(self) -> Option<&'static str> {
                match self.0 {
                    $($number => Some(stringify!($name)),)*
                    _ => None,
                }
            }
        }
    };
}

registry! {
    /// No error: the stream or connection ends because its side is finished.
    NONE = 0x0000;
    /// The first eight bytes are not netchan's preface.
    PREFACE = 0x0101;
    /// A frame cannot be decoded.
    MALFORMED = 0x0102;
    /// A valid frame that is not allowed here or in this state.
    PROTOCOL = 0x0103;
    /// A frame exceeds the size limit.
    FRAME_TOO_LARGE = 0x0104;
    /// An unknown frame type or parameter that must not be ignored.
    UNKNOWN_CRITICAL = 0x0105;
    /// The peer did not answer in time.
    TIMEOUT = 0x0106;
    /// Too many control frames in too short a time.
    CALM = 0x0107;
    /// An internal error of the sender of this code.
    INTERNAL = 0x0108;
    /// The sender of this code is shutting down.
    GOING_AWAY = 0x0109;
    /// The sender of this code does not support the request, or something that it asks for.
    UNSUPPORTED = 0x010A;
    /// The peers have no protocol version in common.
    VERSION = 0x0201;
    /// The peer requires a token.
    AUTH_REQUIRED = 0x0202;
    /// The token is wrong.
    AUTH_FAILED = 0x0203;
    /// The peer is not allowed to connect.
    DENIED = 0x0204;
    /// The peer's token lacks the permission.
    PERMISSION = 0x0205;
    /// There is no channel with this name.
    NO_CHANNEL = 0x0301;
    /// A channel with this name already exists.
    EXISTS = 0x0302;
    /// The connection has its maximum number of streams.
    TOO_MANY_STREAMS = 0x0303;
    /// The filter is invalid, unsupported, or too expensive for a record.
    FILTER = 0x0304;
    /// The stream cannot do this in its current state.
    BAD_STATE = 0x0305;
    /// The channel is sealed and takes no more records.
    SEALED = 0x0306;
    /// The channel was deleted.
    DELETED = 0x0307;
    /// A newer stream of the same producer has replaced this one.
    SUPERSEDED = 0x0308;
    /// The channel has a different payload format.
    CONTENT = 0x0309;
    /// The channel has no cursor with this name.
    NO_CURSOR = 0x030A;
    /// Another receiver has taken over the cursor.
    CURSOR_TAKEN = 0x030B;
    /// The cursor was set to another position.
    CURSOR_MOVED = 0x030C;
    /// The commit is behind the cursor's position.
    CURSOR_BACK = 0x030D;
    /// The channel or node has its maximum number of cursors.
    TOO_MANY_CURSORS = 0x030E;
    /// The channel has a different number of partitions.
    PARTITIONED = 0x030F;
    /// The node no longer knows which records of this producer are in the channel.
    FORGOTTEN = 0x0310;
    /// The channel has no index of its keys.
    NO_INDEX = 0x0311;
    /// The channel lacks a protection that the publisher requires.
    UNPROTECTED = 0x0312;
    /// More bytes than the credit allows, or bytes at another position than announced.
    FLOW = 0x0401;
    /// The start position is after the channel's end.
    OFFSET_BEYOND_END = 0x0501;
    /// The position belongs to another log of the same name.
    OTHER_LOG = 0x0502;
    /// Stored records cannot be read.
    DAMAGED = 0x0503;
    /// The volume has too little space to append.
    DISK_FULL = 0x0701;
    /// The node cannot write to the log.
    READ_ONLY = 0x0702;
    /// A write or sync failed earlier. The log rejects appends until the next OPEN or PUBLISH_OPEN reopens
    /// it.
    POISONED = 0x0703;
    /// The disk reported an error.
    IO = 0x0704;
}

impl ErrorCode {
    /// The first code that belongs to applications.
    pub const APPLICATION: ErrorCode = ErrorCode(0x8000);

    /// Whether the same request may succeed later without a change by the caller.
    #[must_use]
    pub fn is_retryable(self) -> bool {
        matches!(
            self,
            ErrorCode::TIMEOUT
                | ErrorCode::CALM
                | ErrorCode::INTERNAL
                | ErrorCode::GOING_AWAY
                | ErrorCode::TOO_MANY_STREAMS
                | ErrorCode::SUPERSEDED
                | ErrorCode::DISK_FULL
                | ErrorCode::POISONED
        )
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => f.write_str(name),
            None => write!(f, "code {:#06x}", self.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// NC-ERR-010
    #[test]
    fn codes_have_names_and_a_retryable_flag() {
        assert_eq!(ErrorCode::CALM.to_string(), "CALM");
        assert_eq!(ErrorCode(0x9999).to_string(), "code 0x9999");
        let retryable: Vec<_> =
            ErrorCode::ALL.iter().filter(|(code, _)| code.is_retryable()).map(|(_, name)| *name).collect();
        assert_eq!(
            retryable,
            [
                "TIMEOUT",
                "CALM",
                "INTERNAL",
                "GOING_AWAY",
                "TOO_MANY_STREAMS",
                "SUPERSEDED",
                "DISK_FULL",
                "POISONED"
            ]
        );
    }
}
