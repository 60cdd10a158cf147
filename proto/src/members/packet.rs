//! The content of a datagram, decoded and encoded (spec/22-members.md).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, TryGetError};
use foca::{Message, State};

use super::config::is_name;
use super::identity::{Identity, Member, is_destination};
use crate::limits::{MAX_MEMBER_ADDRESSES, MAX_MEMBER_MESSAGE, MAX_MEMBER_NAME};
use crate::types::{NodeId, SessionId};

/// Bytes before the part that foca writes: the receiver's session and the digest.
pub(super) const BEFORE_HEAD: usize = 16 + 8;

/// The content breaks a rule of the spec.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed")]
pub(super) struct Malformed;

impl From<TryGetError> for Malformed {
    fn from(_: TryGetError) -> Malformed {
        Malformed
    }
}

/// The numbers of the kinds of datagrams.
pub(super) mod kind {
    macro_rules! kinds {
        ($($name:ident = $number:literal)*) => {
            $(pub(in super::super) const $name: u8 = $number;)*
            /// The name of a kind in the spec.
            pub(in super::super) fn name(kind: u8) -> Option<&'static str> {
                match kind { $($name => Some(stringify!($name)),)* _ => None }
            }
        };
    }
    kinds! {
        PING = 0
        ACK = 1
        PING_REQUEST = 2
        INDIRECT_PING = 3
        INDIRECT_ACK = 4
        FORWARDED_ACK = 5
        ANNOUNCE = 6
        FEED = 7
        GOSSIP = 8
        DEAD = 9
        HELLO = 16
        WELCOME = 17
        CHECK = 18
        HERE = 19
        LEAVE = 20
        SYNC = 21
        PAGE = 22
        MESSAGE = 23
        CONFIRM = 24
    }

    /// Whether the receiver answers a datagram of this kind at once.
    pub(in super::super) fn is_question(kind: u8) -> bool {
        matches!(kind, PING | INDIRECT_PING | ANNOUNCE | HELLO | CHECK | SYNC | MESSAGE)
    }
}

/// The content of a datagram.
#[derive(Debug)]
pub(super) struct Packet {
    /// The run of the node that the sender means, or "none" if it does not know the receiver.
    pub(super) to: SessionId,
    /// See [`Peers::digest`](super::peers::Peers::digest).
    pub(super) digest: u64,
    pub(super) head: Head,
    pub(super) body: Body,
}

/// The description of the sender, and the kind of the datagram.
#[derive(Debug)]
pub(super) struct Head {
    /// The receiver's epoch that the sender knows.
    pub(super) to_epoch: u64,
    pub(super) from: Arc<Member>,
    /// How often the sender has objected to a suspicion in this epoch.
    pub(super) incarnation: u16,
    pub(super) kind: u8,
}

#[derive(Debug)]
pub(super) enum Body {
    /// A message of foca. `head` is the length of what foca decodes itself.
    Swim {
        message: Message<Identity>,
        head: usize,
        updates: Vec<Update>,
    },
    Hello,
    /// The address that a datagram came from, and the newest run of its sender that is known.
    Welcome {
        seen: SocketAddr,
        epoch: u64,
        session: SessionId,
        /// The description of that run, if it is another one.
        other: Option<Member>,
    },
    Check {
        incarnation: u16,
    },
    Here,
    Leave,
    Sync {
        after: NodeId,
    },
    Page {
        after: NodeId,
        more: bool,
        updates: Vec<Update>,
    },
    Message {
        oldest: u64,
        number: u64,
        content: Content,
    },
    Confirm {
        next: u64,
        refused: u64,
    },
    /// Of a later version.
    Unknown,
}

/// What one member tells another in a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Content {
    pub(super) kind: u8,
    pub(super) bytes: Bytes,
}

impl Content {
    /// A message between programs.
    pub(super) const PROGRAM: u8 = 0;
    /// Names of channels that the sender looks for.
    pub(super) const WHO_HAS: u8 = 1;
    /// Names of channels that the sender has.
    pub(super) const HAVE: u8 = 2;
    /// Names of channels that the sender does not have any more.
    pub(super) const HAVE_NOT: u8 = 3;
    /// The receiver is to leave the cluster.
    pub(super) const DISMISSED: u8 = 4;
    /// The id of a message between programs that came over a connection.
    pub(super) const LONG: u8 = 5;
    /// The id of the data directory to whose holder the sender passes connections on.
    pub(super) const RELAYS: u8 = 6;
}

/// News about a member.
#[derive(Clone, Debug)]
pub(super) struct Update {
    pub(super) member: Arc<Member>,
    pub(super) incarnation: u16,
    pub(super) state: State,
    /// Whether "down" means that it left.
    pub(super) left: bool,
}

impl Update {
    pub(super) fn to_foca(&self) -> foca::Member<Identity> {
        let identity = Identity { left: self.left, ..Identity::of(&self.member) };
        foca::Member::new(identity, self.incarnation, self.state)
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_member(&self.member, out);
        out.put_u16_le(self.incarnation);
        out.put_u8(match (self.state, self.left) {
            (State::Alive, _) => 0,
            (State::Suspect, _) => 1,
            (State::Down, false) => 2,
            (State::Down, true) => 3,
        });
    }

    pub(super) fn take(input: &mut impl Buf) -> Result<Update, Malformed> {
        let member = Arc::new(take_member(input)?);
        let incarnation = input.try_get_u16_le()?;
        let (state, left) = match input.try_get_u8()? {
            0 => (State::Alive, false),
            1 => (State::Suspect, false),
            2 => (State::Down, false),
            3 => (State::Down, true),
            _ => return Err(Malformed),
        };
        Ok(Update { member, incarnation, state, left })
    }
}

impl Packet {
    /// Decodes the content of a datagram.
    pub(super) fn decode(content: &[u8]) -> Result<Packet, Malformed> {
        let mut input = content;
        let to = SessionId(take_array(&mut input)?);
        let digest = input.try_get_u64_le()?;
        let head = Head::take(&mut input)?;
        let body = Body::take(&head, content.len(), &mut input)?;
        Ok(Packet { to, digest, head, body })
    }
}

impl Head {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.put_u64_le(self.to_epoch);
        put_member(&self.from, out);
        out.put_u16_le(self.incarnation);
        out.put_u8(self.kind);
    }

    pub(super) fn take(input: &mut impl Buf) -> Result<Head, Malformed> {
        Ok(Head {
            to_epoch: input.try_get_u64_le()?,
            from: Arc::new(take_member(input)?),
            incarnation: input.try_get_u16_le()?,
            kind: input.try_get_u8()?,
        })
    }
}

impl Body {
    fn take(head: &Head, len: usize, input: &mut &[u8]) -> Result<Body, Malformed> {
        Ok(match head.kind {
            kind::PING..=kind::DEAD => {
                let message = take_message(head.kind, input)?;
                let head = len - BEFORE_HEAD - input.len();
                Body::Swim { message, head, updates: take_updates(input)? }
            }
            kind::HELLO => Body::Hello,
            kind::WELCOME => Body::Welcome {
                seen: take_address(input)?,
                epoch: input.try_get_u64_le()?,
                session: SessionId(take_array(input)?),
                other: take_member(input).ok(),
            },
            kind::CHECK => Body::Check { incarnation: input.try_get_u16_le()? },
            kind::HERE => Body::Here,
            kind::LEAVE => Body::Leave,
            kind::SYNC => Body::Sync { after: NodeId(take_array(input)?) },
            kind::PAGE => Body::Page {
                after: NodeId(take_array(input)?),
                more: take_flag(input)?,
                updates: take_updates(input)?,
            },
            kind::MESSAGE => Body::Message {
                oldest: input.try_get_u64_le()?,
                number: input.try_get_u64_le()?,
                content: Content { kind: input.try_get_u8()?, bytes: take_message_bytes(input)? },
            },
            kind::CONFIRM => {
                Body::Confirm { next: input.try_get_u64_le()?, refused: input.try_get_u64_le()? }
            }
            _ => Body::Unknown,
        })
    }
}

/// Writes the fields of a message of foca. `Broadcast` is not used.
pub(super) fn put_message(message: &Message<Identity>, out: &mut Vec<u8>) {
    let mut indirect = |probe: u8, node: &Identity| {
        out.put_u8(probe);
        out.put_slice(&node.node.0);
        out.put_u64_le(node.epoch);
    };
    match message {
        Message::Ping(probe) | Message::Ack(probe) => out.put_u8(*probe),
        Message::PingReq { target, probe_number } => indirect(*probe_number, target),
        Message::IndirectPing { origin, probe_number } => indirect(*probe_number, origin),
        Message::IndirectAck { target, probe_number } => indirect(*probe_number, target),
        Message::ForwardedAck { origin, probe_number } => indirect(*probe_number, origin),
        Message::Announce | Message::Feed | Message::Gossip | Message::Broadcast | Message::TurnUndead => {}
    }
}

/// The number of a message of foca.
pub(super) fn kind_of(message: &Message<Identity>) -> Option<u8> {
    Some(match message {
        Message::Ping(_) => kind::PING,
        Message::Ack(_) => kind::ACK,
        Message::PingReq { .. } => kind::PING_REQUEST,
        Message::IndirectPing { .. } => kind::INDIRECT_PING,
        Message::IndirectAck { .. } => kind::INDIRECT_ACK,
        Message::ForwardedAck { .. } => kind::FORWARDED_ACK,
        Message::Announce => kind::ANNOUNCE,
        Message::Feed => kind::FEED,
        Message::Gossip => kind::GOSSIP,
        Message::TurnUndead => kind::DEAD,
        Message::Broadcast => return None,
    })
}

pub(super) fn take_message(kind: u8, input: &mut impl Buf) -> Result<Message<Identity>, Malformed> {
    fn node(input: &mut impl Buf) -> Result<Identity, Malformed> {
        Ok(Identity::named(NodeId(take_array(input)?), input.try_get_u64_le()?))
    }
    Ok(match kind {
        kind::PING => Message::Ping(input.try_get_u8()?),
        kind::ACK => Message::Ack(input.try_get_u8()?),
        kind::PING_REQUEST => Message::PingReq { probe_number: input.try_get_u8()?, target: node(input)? },
        kind::INDIRECT_PING => {
            Message::IndirectPing { probe_number: input.try_get_u8()?, origin: node(input)? }
        }
        kind::INDIRECT_ACK => {
            Message::IndirectAck { probe_number: input.try_get_u8()?, target: node(input)? }
        }
        kind::FORWARDED_ACK => {
            Message::ForwardedAck { probe_number: input.try_get_u8()?, origin: node(input)? }
        }
        kind::ANNOUNCE => Message::Announce,
        kind::FEED => Message::Feed,
        kind::GOSSIP => Message::Gossip,
        kind::DEAD => Message::TurnUndead,
        _ => return Err(Malformed),
    })
}

/// The incarnation and the kind in a [`Head`] that foca has written, and the length of the head with the fields of its
/// message.
pub(super) fn written_head(bytes: &[u8]) -> Option<(u16, u8, usize)> {
    let mut at = 8 + 16 + 8 + 16;
    at += 1 + usize::from(*bytes.get(at)?);
    let addresses = *bytes.get(at)?;
    at += 1;
    for _ in 0..addresses {
        at += if *bytes.get(at)? == 4 { 7 } else { 19 };
    }
    let kind = *bytes.get(at + 2)?;
    let fields = match kind {
        kind::PING | kind::ACK => 1,
        kind::PING_REQUEST..=kind::FORWARDED_ACK => 25,
        _ => 0,
    };
    let incarnation = u16::from_le_bytes([*bytes.get(at)?, *bytes.get(at + 1)?]);
    Some((incarnation, kind, at + 3 + fields))
}

pub(super) fn put_updates(updates: &[Update], out: &mut Vec<u8>) {
    out.put_u16_le(u16::try_from(updates.len()).unwrap_or(u16::MAX));
    updates.iter().for_each(|update| update.put(out));
}

/// No updates are the same as a count of zero. Memory is allocated only for what has arrived.
fn take_updates(input: &mut &[u8]) -> Result<Vec<Update>, Malformed> {
    if input.is_empty() {
        return Ok(Vec::new());
    }
    (0..input.try_get_u16_le()?).map(|_| Update::take(input)).collect()
}

pub(super) fn put_member(member: &Member, out: &mut Vec<u8>) {
    out.put_slice(&member.node.0);
    out.put_u64_le(member.epoch);
    out.put_slice(&member.session.0);
    // Both lengths were checked when the member was made.
    out.put_u8(u8::try_from(member.name.len()).unwrap_or(0));
    out.put_slice(member.name.as_bytes());
    // A repeated address is the one mark that members of earlier releases pass on.
    let addresses = member.addresses.iter().chain(member.addresses.last().filter(|_| member.is_advertised));
    out.put_u8(u8::try_from(addresses.clone().count()).unwrap_or(0));
    addresses.for_each(|address| put_address(*address, out));
}

fn take_member(input: &mut impl Buf) -> Result<Member, Malformed> {
    let node = NodeId(take_array(input)?);
    let epoch = input.try_get_u64_le()?;
    let session = SessionId(take_array(input)?);
    let mut name = [0; MAX_MEMBER_NAME];
    let len = usize::from(input.try_get_u8()?);
    let name = name.get_mut(..len).ok_or(Malformed)?;
    input.try_copy_to_slice(name)?;
    let name = std::str::from_utf8(name).map_err(|_| Malformed)?.to_owned();
    let count = usize::from(input.try_get_u8()?);
    if node == NodeId::NONE || session == SessionId::NONE || !is_name(&name) || count > MAX_MEMBER_ADDRESSES {
        return Err(Malformed);
    }
    let mut addresses = (0..count).map(|_| take_address(input)).collect::<Result<Vec<_>, _>>()?;
    let is_advertised = matches!(addresses[..], [.., before, last] if before == last);
    addresses.truncate(count - usize::from(is_advertised));
    Ok(Member { node, epoch, session, name, addresses, is_advertised })
}

pub(super) fn put_address(address: SocketAddr, out: &mut Vec<u8>) {
    match address.ip() {
        IpAddr::V4(ip) => {
            out.put_u8(4);
            out.put_slice(&ip.octets());
        }
        IpAddr::V6(ip) => {
            out.put_u8(6);
            out.put_slice(&ip.octets());
        }
    }
    out.put_u16_le(address.port());
}

fn take_address(input: &mut impl Buf) -> Result<SocketAddr, Malformed> {
    let ip: IpAddr = match input.try_get_u8()? {
        4 => Ipv4Addr::from(take_array::<4>(input)?).into(),
        6 => Ipv6Addr::from(take_array::<16>(input)?).into(),
        _ => return Err(Malformed),
    };
    let address = SocketAddr::new(ip, input.try_get_u16_le()?);
    if is_destination(address) { Ok(address) } else { Err(Malformed) }
}

fn take_message_bytes(input: &mut impl Buf) -> Result<Bytes, Malformed> {
    let len = usize::from(input.try_get_u16_le()?);
    if len > MAX_MEMBER_MESSAGE || len > input.remaining() {
        return Err(Malformed);
    }
    Ok(input.copy_to_bytes(len))
}

fn take_flag(input: &mut impl Buf) -> Result<bool, Malformed> {
    match input.try_get_u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(Malformed),
    }
}

fn take_array<const N: usize>(input: &mut impl Buf) -> Result<[u8; N], Malformed> {
    let mut array = [0; N];
    input.try_copy_to_slice(&mut array)?;
    Ok(array)
}
