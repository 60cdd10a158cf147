//! Counts of accepted and rejected connections, and how they ended.

use netchan_proto::ErrorCode;
use netchan_proto::conn::ConnectionError;

use super::counters::counters;
use crate::machine::DisconnectReason;

counters! {
    /// What is counted once per connection.
    AcceptStats {
        /// Connections that were served, however they ended.
        accepted = CONNECTIONS_ACCEPTED,
        /// Rejected: too many connections.
        turned_away_full = TURNED_AWAY_FULL,
        /// Closed in the handshake: too many others were in theirs.
        turned_away_unproven = TURNED_AWAY_UNPROVEN,
        /// Rejected: too many connections from one address.
        turned_away_address = TURNED_AWAY_ADDRESS,
        /// The operating system failed to accept a connection.
        accepts_failed = ACCEPTS_FAILED,
        /// Completed handshakes.
        proven = HANDSHAKES_DONE,
        /// Handshakes without a token, a certificate or TLS that the node requires, or with a wrong one.
        denied = HANDSHAKES_DENIED,
        /// Handshakes in another protocol, or malformed.
        foreign = HANDSHAKES_FOREIGN,
        /// Handshakes that took too long.
        late = HANDSHAKES_LATE,
        /// Peers that disconnected during the handshake.
        left = HANDSHAKES_LEFT,
        /// Peers that broke the protocol after the handshake.
        at_fault = PEERS_AT_FAULT,
        /// Peers that were silent for too long after the handshake.
        silent = PEERS_SILENT,
    }
}

impl AcceptStats {
    /// Counts how a connection ended. `proven`: its handshake was done.
    pub(crate) fn record_end(&self, why: &DisconnectReason, proven: bool) {
        let (ours, theirs) = match why {
            DisconnectReason::Connection(ConnectionError::Ours { code, .. }) => (Some(*code), None),
            DisconnectReason::Connection(ConnectionError::Theirs { code, .. }) => (None, Some(*code)),
            _ => (None, None),
        };
        let count = match (ours, theirs, proven) {
            (Some(ErrorCode::GOING_AWAY), ..) | (None, _, true) => return,
            (Some(ErrorCode::TIMEOUT), _, true) => &self.silent,
            (Some(_), _, true) => &self.at_fault,
            // A peer without a token ends the connection itself.
            (Some(ErrorCode::AUTH_FAILED | ErrorCode::AUTH_REQUIRED | ErrorCode::DENIED), ..)
            | (_, Some(ErrorCode::AUTH_REQUIRED), _) => &self.denied,
            (Some(ErrorCode::TIMEOUT), ..) => &self.late,
            // Its permit was revoked.
            (Some(ErrorCode::CALM), ..) => &self.turned_away_unproven,
            (Some(_), ..) => &self.foreign,
            (None, ..) => &self.left,
        };
        count.add(1);
    }
}
