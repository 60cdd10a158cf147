//! Finding the nodes that have a channel.

use std::collections::BTreeSet;

use super::Members;
use super::directory::{pack, unpack};
use super::event::{Event, TooManyLookUps};
use super::packet::Content;
use crate::types::{ChannelName, Instant, NodeId};

impl Members {
    /// Looks for the nodes that have a channel: asks all members, and each that joins. Each one that has it is
    /// reported with [`Event::Found`], also if it creates the channel later. This goes on until
    /// [`end_look_up`](Members::end_look_up).
    ///
    /// # Errors
    /// [`TooManyLookUps`] if the node looks for [`MAX_LOOK_UPS`](crate::limits::MAX_LOOK_UPS) others.
    pub fn look_up(&mut self, now: Instant, name: &ChannelName) -> Result<(), TooManyLookUps> {
        let now = self.local(now);
        if self.directory.want(name, now).ok_or(TooManyLookUps)? {
            let nodes: Vec<_> = self.members().map(|member| member.node).collect();
            for node in nodes {
                self.post_names(node, Content::WHO_HAS, std::slice::from_ref(name));
            }
            self.settle(now);
        }
        Ok(())
    }

    /// Stops looking for a channel. What is known about it is kept for a while.
    pub fn end_look_up(&mut self, name: &ChannelName) {
        self.directory.end(name);
    }

    /// The members that have the channel, as far as they have answered.
    pub fn holders(&self, name: &ChannelName) -> impl Iterator<Item = NodeId> {
        self.directory.holders(name)
    }

    /// The channels that other members look for.
    pub fn questions(&self) -> BTreeSet<ChannelName> {
        self.directory.questioned().cloned().collect()
    }

    /// Answers an [`Event::Question`]: this node has these channels. Nothing has to be said about others.
    pub fn answer(&mut self, now: Instant, to: NodeId, names: &[ChannelName]) {
        let now = self.local(now);
        self.post_names(to, Content::HAVE, names);
        self.settle(now);
    }

    /// Tells the members that look for a channel that this node has it, because it was just created.
    pub fn created(&mut self, now: Instant, name: &ChannelName) {
        self.tell_interested(now, name, Content::HAVE);
    }

    /// Tells the members that look for a channel that this node does not have it any more.
    pub fn deleted(&mut self, now: Instant, name: &ChannelName) {
        self.tell_interested(now, name, Content::HAVE_NOT);
    }

    fn tell_interested(&mut self, now: Instant, name: &ChannelName, kind: u8) {
        let now = self.local(now);
        for node in self.directory.interested(name) {
            self.post_names(node, kind, std::slice::from_ref(name));
        }
        self.settle(now);
    }

    /// Asks a member for all channels that this node looks for.
    pub(super) fn ask(&mut self, node: NodeId) {
        for bytes in self.directory.questions() {
            self.post_or_drop(node, Content { kind: Content::WHO_HAS, bytes });
        }
    }

    fn post_names(&mut self, to: NodeId, kind: u8, names: &[ChannelName]) {
        for bytes in pack(names.iter()) {
            self.post_or_drop(to, Content { kind, bytes });
        }
    }

    /// Questions are repeated, so a member with too many unconfirmed messages gets this one later.
    pub(super) fn post_or_drop(&mut self, to: NodeId, content: Content) {
        if self.post(to, content).is_err() {
            self.stats.over_limit += 1;
        }
    }

    /// Handles a message about channels. Those of kinds that later versions add are ignored.
    pub(super) fn handle_names(&mut self, now: Instant, from: NodeId, content: &Content) {
        let Ok(names) = unpack(content) else {
            self.stats.malformed += 1;
            return;
        };
        match content.kind {
            Content::WHO_HAS => {
                names.iter().for_each(|name| self.directory.asked(name, from, now));
                self.events.push_back(Event::Question { from, names });
            }
            Content::HAVE => {
                for name in names {
                    match self.directory.found(&name, from, now) {
                        Some(true) => self.events.push_back(Event::Found { name, node: from }),
                        Some(false) => {}
                        None => self.stats.over_limit += 1,
                    }
                }
            }
            Content::HAVE_NOT => {
                for name in names {
                    if self.directory.lost(&name, from) {
                        self.events.push_back(Event::Lost { name, node: from });
                    }
                }
            }
            _ => {}
        }
    }
}
