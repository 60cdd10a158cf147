//! The content of a datagram as text.

use std::fmt::Write;

use super::key::Key;
use super::packet::{Body, Packet, Update, kind};

/// Describes a datagram in one line, for logs and tests. Returns `None` if it was not made with this key, or breaks
/// the specification.
#[must_use]
pub fn inspect(key: &Key, datagram: &[u8]) -> Option<String> {
    let opened = key.open(datagram)?;
    let Packet { to, digest, head, body } = Packet::decode(&opened.content).ok()?;
    let kind = kind::name(head.kind).map_or_else(|| format!("type {:#04x}", head.kind), str::to_owned);
    let from = &head.from;
    let mut text = format!(
        "{kind} {} {{ to: {to}, to_epoch: {}, digest: {digest}, node: {}, epoch: {}, session: {}, name: {:?}, \
         addresses: {:?}, incarnation: {}",
        opened.counter,
        head.to_epoch,
        from.node,
        from.epoch,
        from.session,
        from.name,
        from.addresses.iter().map(ToString::to_string).collect::<Vec<_>>(),
        head.incarnation,
    );
    let fields = match &body {
        Body::Swim { message, updates, .. } => match message {
            foca::Message::Ping(probe) | foca::Message::Ack(probe) => {
                format!(", probe: {probe}{}", list(updates))
            }
            foca::Message::PingReq { target: node, probe_number: probe }
            | foca::Message::IndirectPing { origin: node, probe_number: probe }
            | foca::Message::IndirectAck { target: node, probe_number: probe }
            | foca::Message::ForwardedAck { origin: node, probe_number: probe } => {
                format!(", probe: {probe}, other: {node:?}, other_epoch: {}{}", node.epoch, list(updates))
            }
            _ => list(updates),
        },
        Body::Welcome { seen, epoch, session, .. } => {
            format!(", seen: \"{seen}\", known_epoch: {epoch}, known_session: {session}")
        }
        Body::Check { incarnation } => format!(", suspected: {incarnation}"),
        Body::Sync { after } => format!(", after: {after}"),
        Body::Page { after, more, updates } => format!(", after: {after}, more: {more}{}", list(updates)),
        Body::Message { oldest, number, content } => {
            let bytes = String::from_utf8_lossy(&content.bytes);
            format!(", oldest: {oldest}, number: {number}, content: {}, bytes: {bytes:?}", content.kind)
        }
        Body::Confirm { next, refused } => format!(", next: {next}, refused: {refused}"),
        Body::Hello | Body::Here | Body::Leave | Body::Unknown => String::new(),
    };
    write!(text, "{fields} }}").ok()?;
    Some(text)
}

fn list(updates: &[Update]) -> String {
    let updates = updates.iter().map(|update| {
        let state = if update.left { "Left".to_owned() } else { format!("{:?}", update.state) };
        let Update { member, incarnation, .. } = update;
        format!(
            "{{ node: {}, epoch: {}, session: {}, name: {:?}, incarnation: {incarnation}, state: {state} }}",
            member.node, member.epoch, member.session, member.name
        )
    });
    format!(", updates: [{}]", updates.collect::<Vec<_>>().join(", "))
}
