//! Makes sure that a connection leads to one particular member: addresses change hands. If that member refuses to serve, finds out
//! whether it is the follower of a bucket, which has no logs to miss.

use crate::bucket::BucketRole;
use crate::conn::{Connection, Event};
use crate::wire::{Reply, Request, StreamId};
use crate::{ErrorCode, NodeId};

/// The fate of a frame.
#[derive(Debug)]
pub(super) enum Checked {
    Passed(Event),
    /// The peer has yet to tell its role.
    Held,
    Stranger,
    /// The peer serves no channels now, and gives this reason.
    Refusing(String),
}

#[derive(Debug)]
pub(super) struct PeerCheck {
    expected: NodeId,
    /// The request for the role of a peer that has refused the first stream, and the reason of that.
    pub(super) refused: Option<(StreamId, String)>,
    /// As of the last connection on which it has answered.
    pub(super) is_follower: bool,
}

impl PeerCheck {
    pub(super) fn new(expected: NodeId) -> PeerCheck {
        PeerCheck { expected, refused: None, is_follower: false }
    }

    pub(super) fn is_asking(&self) -> bool {
        self.refused.is_some()
    }

    /// `is_first`: nothing has come since the connection is ready.
    pub(super) fn check(&mut self, frame: Event, is_first: bool, connection: &mut Connection) -> Checked {
        if let Some((asked, why)) = &self.refused {
            self.is_follower = match frame {
                Event::Reply(id, Reply::Bucket(status)) if id == *asked => {
                    status.role == BucketRole::Follower
                }
                Event::StreamError(id, _) if id == *asked => false,
                _ => return Checked::Held,
            };
            return Checked::Refusing(why.clone());
        }
        if let Event::StreamError(_, error) = &frame
            && is_first
            && error.code == ErrorCode::GOING_AWAY
            && let Ok(asked) = connection.request(Request::Bucket)
        {
            self.refused = Some((asked, error.text.to_string()));
            return Checked::Held;
        }
        self.is_follower &= !is_first;
        match frame {
            Event::Ready(peer) if peer.node != self.expected => Checked::Stranger,
            frame => Checked::Passed(frame),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::conn::{ConnectionConfig, Peer};
    use crate::limits::PEER_TIMEOUT;
    use crate::{Instant, Roles, Side, Token};
    use bytes::{Buf, BufMut};

    use super::*;
    use crate::client::reconnect::Reconnect;

    const NOW: Instant = Instant(0);
    const NODE: NodeId = NodeId([7; 16]);

    fn pass(from: &mut Connection, to: &mut Connection) {
        let count = from.outbound().remaining();
        to.read_buf().put(from.outbound());
        to.received(count, NOW);
    }

    /// The first frame of a client that expects a node, at one that requires a token.
    fn first_frame(expected: NodeId) -> Option<Event> {
        let token = Token::new("secret").ok();
        let config = ConnectionConfig {
            side: Side::Listener,
            node: NODE,
            roles: Roles::RECEIVES.and(Roles::ANNOUNCES),
            nonce: [1; 16],
            token,
            grants: Default::default(),
            trusted: false,
            peer_timeout: PEER_TIMEOUT,
        };
        let mut client = Reconnect::new(1);
        client.only_to(expected);
        let dialler = ConnectionConfig {
            side: Side::Dialler,
            node: NodeId::NONE,
            roles: Roles::RECEIVES,
            nonce: [2; 16],
            ..config.clone()
        };
        client.on_connected(dialler, NOW);
        let mut server = Connection::new(config, NOW);
        let first = (0..8).find_map(|_| {
            assert!(!client.is_ready());
            pass(client.connection()?, &mut server);
            while server.poll_event(NOW).unwrap().is_some() {}
            pass(&mut server, client.connection()?);
            client.poll_event(NOW)
        });
        first.unwrap().ok()
    }

    // NC-ALL-002
    #[test]
    fn a_peer_that_requires_a_token_is_known_by_the_id_in_serves() {
        assert!(matches!(first_frame(NODE), Some(Event::Ready(Peer { node: NODE, .. }))));
        assert_eq!([6, 8].map(|other| first_frame(NodeId([other; 16]))), [None, None]);
    }
}
