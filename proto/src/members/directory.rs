//! Which nodes have which channels: questions and answers.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes};

use super::packet::{Content, Malformed};
use crate::limits::{ANSWER_LIFETIME, MAX_ANSWERS, MAX_LOOK_UPS, MAX_MEMBER_MESSAGE};
use crate::types::{ChannelName, Instant, NodeId};

/// The names that this node looks for, the answers, and the questions of others.
#[derive(Debug, Default)]
pub(super) struct Directory {
    wanted: BTreeSet<ChannelName>,
    /// When all members are asked again.
    refresh: Instant,
    answers: Pairs,
    questions: Pairs,
}

/// Pairs of a name and a node, each until a time.
#[derive(Debug, Default)]
struct Pairs(BTreeMap<(ChannelName, NodeId), Instant>);

impl Pairs {
    /// Returns whether the pair is new, or `None` if there are too many.
    fn add(&mut self, name: ChannelName, node: NodeId, until: Instant) -> Option<bool> {
        let len = self.0.len();
        let pair = (name, node);
        if len >= MAX_ANSWERS && !self.0.contains_key(&pair) {
            return None;
        }
        Some(self.0.insert(pair, until).is_none())
    }

    fn nodes(&self, name: &ChannelName) -> impl Iterator<Item = NodeId> {
        let all = (name.clone(), NodeId::NONE)..=(name.clone(), NodeId([0xff; 16]));
        self.0.range(all).map(|((_, node), _)| *node)
    }

    fn remove_where(&mut self, remove: impl Fn(&NodeId, &Instant) -> bool) -> Vec<(ChannelName, NodeId)> {
        let mut removed = Vec::new();
        self.0.retain(|pair, until| {
            let keep = !remove(&pair.1, until);
            if !keep {
                removed.push(pair.clone());
            }
            keep
        });
        removed
    }
}

impl Directory {
    /// Starts to look for a name. Returns whether it is a new one, or `None` if there are too many.
    pub(super) fn want(&mut self, name: &ChannelName, now: Instant) -> Option<bool> {
        if self.wanted.contains(name) {
            return Some(false);
        }
        if self.wanted.len() >= MAX_LOOK_UPS {
            return None;
        }
        if self.wanted.is_empty() {
            self.refresh = now.plus(ANSWER_LIFETIME / 2);
        }
        Some(self.wanted.insert(name.clone()))
    }

    pub(super) fn end(&mut self, name: &ChannelName) {
        self.wanted.remove(name);
    }

    /// All names that this node looks for, as contents of messages.
    pub(super) fn questions(&self) -> Vec<Bytes> {
        pack(self.wanted.iter())
    }

    /// When to ask all members again.
    pub(super) fn refresh_at(&self) -> Option<Instant> {
        (!self.wanted.is_empty()).then_some(self.refresh)
    }

    pub(super) fn refresh_soon(&mut self, now: Instant) {
        self.refresh = self.refresh.min(now);
    }

    pub(super) fn refreshed(&mut self, now: Instant) {
        self.refresh = now.plus(ANSWER_LIFETIME / 2);
    }

    /// The nodes that have the channel, as far as it is known.
    pub(super) fn holders(&self, name: &ChannelName) -> impl Iterator<Item = NodeId> {
        self.answers.nodes(name)
    }

    /// Records an answer to a question of this node. Returns whether it is news; `None` if there are too many
    /// answers.
    pub(super) fn found(&mut self, name: &ChannelName, node: NodeId, now: Instant) -> Option<bool> {
        if !self.wanted.contains(name) {
            return Some(false);
        }
        self.answers.add(name.clone(), node, now.plus(ANSWER_LIFETIME))
    }

    /// Records that a node does not have the channel any more. Returns whether it had it.
    pub(super) fn lost(&mut self, name: &ChannelName, node: NodeId) -> bool {
        self.answers.0.remove(&(name.clone(), node)).is_some()
    }

    /// Remembers that a member looks for the channel. Beyond the limit nothing is remembered: it asks again.
    pub(super) fn asked(&mut self, name: &ChannelName, node: NodeId, now: Instant) {
        self.questions.add(name.clone(), node, now.plus(ANSWER_LIFETIME));
    }

    /// The members that look for the channel.
    pub(super) fn interested(&self, name: &ChannelName) -> Vec<NodeId> {
        self.questions.nodes(name).collect()
    }

    /// The channels that members look for, each once for every member.
    pub(super) fn questioned(&self) -> impl Iterator<Item = &ChannelName> {
        self.questions.0.keys().map(|(name, _)| name)
    }

    /// Forgets a node, and returns the channels that it had.
    pub(super) fn remove_node(&mut self, node: NodeId) -> Vec<ChannelName> {
        self.questions.remove_where(|other, _| *other == node);
        let lost = self.answers.remove_where(|other, _| *other == node);
        lost.into_iter().map(|(name, _)| name).collect()
    }

    /// Drops what was not renewed in time, and returns the answers among it.
    pub(super) fn expire(&mut self, now: Instant) -> Vec<(ChannelName, NodeId)> {
        self.questions.remove_where(|_, until| *until <= now);
        self.answers.remove_where(|_, until| *until <= now)
    }
}

/// The names as contents of messages: as many messages as are needed.
pub(super) fn pack<'a>(names: impl Iterator<Item = &'a ChannelName>) -> Vec<Bytes> {
    let mut packed: Vec<Vec<u8>> = Vec::new();
    for name in names {
        let bytes = name.as_str().as_bytes();
        if packed.last().is_none_or(|last| last.len() + 1 + bytes.len() > MAX_MEMBER_MESSAGE) {
            packed.push(Vec::new());
        }
        if let (Some(last), Ok(len)) = (packed.last_mut(), u8::try_from(bytes.len())) {
            last.put_u8(len);
            last.put_slice(bytes);
        }
    }
    packed.into_iter().map(Bytes::from).collect()
}

/// The names in a message.
pub(super) fn unpack(content: &Content) -> Result<Vec<ChannelName>, Malformed> {
    let (mut rest, mut names) = (&content.bytes[..], Vec::new());
    while let Ok(len) = rest.try_get_u8() {
        let (name, after) = rest.split_at_checked(len.into()).ok_or(Malformed)?;
        let name = std::str::from_utf8(name).map_err(|_| Malformed)?;
        names.push(ChannelName::new(name).map_err(|_| Malformed)?);
        rest = after;
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_and_answers_are_limited() {
        let mut directory = Directory::default();
        let name = ChannelName::new("my_log").unwrap();
        directory.want(&name, Instant(0)).unwrap();
        let node = |number: usize| {
            let mut node = NodeId([1; 16]);
            node.0[..8].copy_from_slice(&(number as u64).to_be_bytes());
            node
        };
        for number in 0..MAX_ANSWERS {
            assert_eq!(directory.found(&name, node(number), Instant(0)), Some(true));
            directory.asked(&name, node(number), Instant(0));
        }
        assert_eq!(directory.found(&name, node(MAX_ANSWERS), Instant(0)), None);
        assert_eq!(directory.found(&name, node(1), Instant(0)), Some(false));
        directory.asked(&name, node(MAX_ANSWERS), Instant(0));
        assert_eq!(directory.interested(&name).len(), MAX_ANSWERS);
        assert_eq!(directory.expire(Instant(0).plus(ANSWER_LIFETIME)).len(), MAX_ANSWERS);
        assert!(directory.interested(&name).is_empty());
    }

    #[test]
    fn names_are_packed_into_few_messages_and_read_again() {
        let names: Vec<_> = (0..100).map(|at| ChannelName::new(&"x".repeat(at + 1)).unwrap()).collect();
        let packed = pack(names.iter());
        assert!(packed.len() < 8 && packed.iter().all(|bytes| bytes.len() <= MAX_MEMBER_MESSAGE));
        let read =
            packed.into_iter().flat_map(|bytes| unpack(&Content { kind: Content::HAVE, bytes }).unwrap());
        assert_eq!(read.collect::<Vec<_>>(), names);
        for bad in [&[3, b'a'][..], &[0], &[1, b'#'], &[1, 0xff]] {
            assert!(unpack(&Content { kind: Content::HAVE, bytes: Bytes::copy_from_slice(bad) }).is_err());
        }
    }
}
