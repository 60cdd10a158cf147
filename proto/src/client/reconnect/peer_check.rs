//! Makes sure that a connection leads to one particular member: addresses change hands. If that member refuses to serve, finds out
//! whether it is the follower of a bucket, which has no logs to miss.

use crate::bucket::BucketRole;
use crate::conn::{Connection, Event, Peer};
use crate::wire::{ListMembers, MemberState, Reply, Request, StreamId};
use crate::{ErrorCode, NodeId};

/// The fate of a frame.
#[derive(Debug)]
pub(super) enum Checked {
    Passed(Event),
    /// The connection is not ready before the peer has answered.
    Held,
    Stranger,
    /// The peer serves no channels now, and gives this reason.
    Refusing(String),
}

#[derive(Debug)]
pub(super) struct PeerCheck {
    expected: NodeId,
    /// The request for the id of a peer whose handshake has none: earlier releases leave it out if they require a token.
    pub(super) asked: Option<(StreamId, Peer)>,
    /// The request for the role of a peer that has refused the first stream, and the reason of that.
    pub(super) refused: Option<(StreamId, String)>,
    /// As of the last connection on which it has answered.
    pub(super) is_follower: bool,
}

impl PeerCheck {
    pub(super) fn new(expected: NodeId) -> PeerCheck {
        PeerCheck { expected, asked: None, refused: None, is_follower: false }
    }

    pub(super) fn is_asking(&self) -> bool {
        self.asked.is_some() || self.refused.is_some()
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
        match (frame, self.asked) {
            (Event::Ready(peer), _) if peer.node == NodeId::NONE => {
                let after = NodeId(u128::from_be_bytes(self.expected.0).saturating_sub(1).to_be_bytes());
                let asked = connection.request(Request::Members(ListMembers { after, channel: None }));
                self.asked = asked.ok().map(|id| (id, peer));
                if self.asked.is_some() { Checked::Held } else { Checked::Stranger }
            }
            (Event::Ready(peer), _) if peer.node != self.expected => Checked::Stranger,
            (Event::Reply(id, Reply::Members(page)), Some((asked, peer))) if id == asked => {
                self.asked = None;
                match page.members.iter().find(|member| member.state == MemberState::Replies) {
                    Some(itself) if itself.node == self.expected => {
                        Checked::Passed(Event::Ready(Peer { node: itself.node, ..peer }))
                    }
                    _ => Checked::Stranger,
                }
            }
            (Event::StreamError(id, _), Some((asked, _))) if id == asked => Checked::Stranger,
            (frame, _) => Checked::Passed(frame),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::conn::ConnectionConfig;
    use crate::limits::PEER_TIMEOUT;
    use crate::wire::{MemberInfo, MembersReply};
    use crate::{Instant, Roles, Side, Timestamp, Token};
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

    /// The first frame of a client that expects a node, at one whose handshake has no id.
    fn first_frame(expected: NodeId) -> Option<Event> {
        let token = Token::new("secret").ok();
        let config = ConnectionConfig {
            side: Side::Listener,
            node: NODE,
            roles: Roles::RECEIVES,
            nonce: [1; 16],
            token,
            grants: Default::default(),
            trusted: false,
            peer_timeout: PEER_TIMEOUT,
        };
        let mut client = Reconnect::new(1);
        client.only_to(expected);
        let dialler =
            ConnectionConfig { side: Side::Dialler, node: NodeId::NONE, nonce: [2; 16], ..config.clone() };
        client.on_connected(dialler, NOW);
        let mut server = Connection::new(config, NOW);
        let first = (0..8).find_map(|_| {
            assert!(!client.is_ready());
            pass(client.connection()?, &mut server);
            while let Some(frame) = server.poll_event(NOW).unwrap() {
                if let Event::Request(id, Request::Members(asked)) = frame {
                    let itself = MemberInfo {
                        node: NODE,
                        state: MemberState::Replies,
                        is_carried: false,
                        since: Timestamp(0),
                        name: String::new(),
                        addresses: Vec::new(),
                    };
                    let members = (asked.after < NODE).then_some(itself).into_iter().collect();
                    server.reply(id, Reply::Members(MembersReply { more: false, members }));
                }
            }
            pass(&mut server, client.connection()?);
            client.poll_event(NOW)
        });
        first.unwrap().ok()
    }

    // NC-ALL-002
    #[test]
    fn a_peer_whose_handshake_has_no_id_is_asked_for_it() {
        assert!(matches!(first_frame(NODE), Some(Event::Ready(Peer { node: NODE, .. }))));
        assert_eq!([6, 8].map(|other| first_frame(NodeId([other; 16]))), [None, None]);
    }
}
