//! The crate `foca`, which probes members and spreads news about them, with its timers.

use std::collections::BTreeMap;
use std::num::{NonZeroU8, NonZeroUsize};

use bytes::{Buf, BufMut, Bytes};
use foca::{AccumulatingRuntime, Foca, Member, NoCustomBroadcast, OwnedNotification, Timer};
use rand::rngs::Xoshiro256PlusPlus;

use super::config::Timing;
use super::identity::Identity;
use super::key::OVERHEAD;
use super::packet::{BEFORE_HEAD, Head, Malformed, Update, kind_of, put_message, take_message};
use crate::limits::MAX_MEMBER_DATAGRAM;
use crate::types::{Instant, NodeId};

/// How many others are asked to reach a member that does not answer, and how many get news at a time.
const FAN_OUT: NonZeroUsize = NonZeroUsize::new(3).expect("not zero");

/// Foca, its output, and its timers.
pub(super) struct Swim {
    foca: Foca<Identity, Codec, Xoshiro256PlusPlus, NoCustomBroadcast>,
    config: foca::Config,
    runtime: AccumulatingRuntime<Identity>,
    timers: BTreeMap<(Instant, u64), Timer<Identity>>,
    /// The number of the next timer: those of the same time are handled in the order in which they were set.
    serial: u64,
}

/// Errors of foca are dropped: those about input concern one datagram, and it recovers from the others itself.
impl Swim {
    pub(super) fn new(me: Identity, timing: &Timing, rng: Xoshiro256PlusPlus) -> Swim {
        let config = foca::Config {
            probe_period: timing.probe_interval,
            probe_rtt: timing.ping_timeout,
            num_indirect_probes: FAN_OUT,
            max_transmissions: transmissions(0),
            suspect_to_down_after: timing.suspicion,
            remove_down_after: None, // `forget` does that
            max_packet_size: NonZeroUsize::new(MAX_MEMBER_DATAGRAM - OVERHEAD - BEFORE_HEAD)
                .expect("positive"),
            notify_down_members: true,
            periodic_announce: None, // `sync` does that
            periodic_announce_to_down_members: None,
            periodic_gossip: None, // `gossip` is called when there is news
        };
        let codec = Codec { own: me.node };
        Swim {
            foca: Foca::new(me, config.clone(), rng, codec),
            config,
            runtime: AccumulatingRuntime::new(),
            timers: BTreeMap::new(),
            serial: 0,
        }
    }

    /// This node as the others know it.
    pub(super) fn me(&self) -> &Identity {
        self.foca.identity()
    }

    /// Handles a message: the part of a datagram from `to_epoch` to its fields, without the updates.
    pub(super) fn receive(&mut self, head: &[u8]) {
        let _ = self.foca.handle_data(head, &mut self.runtime);
        self.resume_probing();
    }

    /// Applies news about members; `spread` it if it is new here.
    pub(super) fn apply(&mut self, updates: impl Iterator<Item = Member<Identity>>, spread: bool) {
        let _ = self.foca.apply_many(updates, spread, &mut self.runtime);
    }

    /// Asks a node to take this one as a member.
    pub(super) fn announce(&mut self, to: Identity) {
        let _ = self.foca.announce(to, &mut self.runtime);
    }

    /// Changes what the others know about this node. Its epoch must be higher than before.
    pub(super) fn change(&mut self, me: Identity) {
        let _ = self.foca.change_identity(me, &mut self.runtime);
        self.resume_probing();
    }

    /// Foca stops probing when it takes another identity, also because it was declared dead. By itself it would go on
    /// only after another datagram, which may never arrive.
    fn resume_probing(&mut self) {
        self.apply(std::iter::empty(), true);
    }

    /// Whether there is news that was not sent often enough.
    pub(super) fn has_news(&self) -> bool {
        self.foca.updates_backlog() > 0
    }

    /// Sends news to some members.
    pub(super) fn gossip(&mut self) {
        let _ = self.foca.gossip(&mut self.runtime);
    }

    /// Forgets a node that is not a member.
    pub(super) fn forget(&mut self, node: Identity) {
        let _ = self.foca.handle_timer(Timer::RemoveDown(node), &mut self.runtime);
    }

    /// Adapts to the number of members: the more there are, the more often news is sent.
    pub(super) fn resize(&mut self, members: usize) {
        let transmissions = transmissions(members);
        if transmissions != self.config.max_transmissions {
            self.config.max_transmissions = transmissions;
            let _ = self.foca.set_config(self.config.clone());
        }
    }

    /// When [`handle_due`](Swim::handle_due) should be called.
    pub(super) fn next_timer(&self) -> Option<Instant> {
        self.timers.first_key_value().map(|((at, _), _)| *at)
    }

    /// Handles one timer that is due; returns false if there is none. Members for which `is_heard` holds are not
    /// declared dead: they may not get this node's datagrams, but they live.
    pub(super) fn handle_due(&mut self, now: Instant, is_heard: impl Fn(NodeId) -> bool) -> bool {
        let Some(first) = self.timers.first_entry().filter(|first| first.key().0 <= now) else {
            return false;
        };
        let timer = first.remove();
        let is_alive =
            matches!(&timer, Timer::ChangeSuspectToDown { member_id, .. } if is_heard(member_id.node));
        if !is_alive {
            let _ = self.foca.handle_timer(timer, &mut self.runtime);
        }
        true
    }

    /// The next event.
    pub(super) fn notification(&mut self) -> Option<OwnedNotification<Identity>> {
        self.runtime.to_notify()
    }

    /// The next message to send.
    pub(super) fn message(&mut self) -> Option<(Identity, Bytes)> {
        self.runtime.to_send()
    }

    /// Sets the timers that were asked for. Returns members that did not answer a probe.
    pub(super) fn set_timers(&mut self, now: Instant) -> Vec<(NodeId, u16)> {
        let mut suspects = Vec::new();
        while let Some((after, timer)) = self.runtime.to_schedule() {
            if let Timer::ChangeSuspectToDown { member_id, incarnation, .. } = &timer {
                suspects.push((member_id.node, *incarnation));
            }
            if matches!(timer, Timer::ProbeRandomMember(_)) {
                // Foca ignores an earlier one. Others could make it set any number of them.
                self.timers.retain(|_, timer| !matches!(timer, Timer::ProbeRandomMember(_)));
            }
            self.timers.insert((now.plus(after), self.serial), timer);
            self.serial += 1;
        }
        suspects
    }
}

/// How often a member sends each piece of news: enough to reach all others with some datagrams lost. A member that
/// knows few others may only have begun to know them.
fn transmissions(members: usize) -> NonZeroU8 {
    let count = (3 + (members + 1).checked_ilog2().unwrap_or(0)).max(8);
    u8::try_from(count).ok().and_then(NonZeroU8::new).unwrap_or(NonZeroU8::MAX)
}

/// Foca's messages in the format of the spec.
struct Codec {
    own: NodeId,
}

impl foca::Codec<Identity> for Codec {
    type Error = Malformed;

    fn encode_header(&mut self, header: &foca::Header<Identity>, out: impl BufMut) -> Result<(), Malformed> {
        let from = header.src.member.clone().ok_or(Malformed)?;
        let kind = kind_of(&header.message).ok_or(Malformed)?;
        let head = Head { to_epoch: header.dst.epoch, from, incarnation: header.src_incarnation, kind };
        let mut bytes = Vec::with_capacity(256);
        head.put(&mut bytes);
        put_message(&header.message, &mut bytes);
        put_whole(&bytes, out)
    }

    fn decode_header(&mut self, mut input: impl Buf) -> Result<foca::Header<Identity>, Malformed> {
        let head = Head::take(&mut input)?;
        Ok(foca::Header {
            src: Identity::of(&head.from),
            src_incarnation: head.incarnation,
            dst: Identity::named(self.own, head.to_epoch),
            message: take_message(head.kind, &mut input)?,
        })
    }

    fn encode_member(&mut self, member: &Member<Identity>, out: impl BufMut) -> Result<(), Malformed> {
        let id = member.id();
        let about = id.member.clone().ok_or(Malformed)?;
        let update =
            Update { member: about, incarnation: member.incarnation(), state: member.state(), left: id.left };
        let mut bytes = Vec::with_capacity(256);
        update.put(&mut bytes);
        put_whole(&bytes, out)
    }

    fn decode_member(&mut self, mut input: impl Buf) -> Result<Member<Identity>, Malformed> {
        Update::take(&mut input).map(|update| update.to_foca())
    }
}

/// Appends all of `bytes`, or nothing if they do not fit.
fn put_whole(bytes: &[u8], mut out: impl BufMut) -> Result<(), Malformed> {
    if out.remaining_mut() < bytes.len() {
        return Err(Malformed);
    }
    out.put_slice(bytes);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use rand::SeedableRng;

    use super::super::identity::Member as Description;
    use super::*;
    use crate::types::SessionId;

    fn identity(node: u8, epoch: u64) -> Identity {
        let (node, session) = (NodeId([node; 16]), SessionId([node; 16]));
        Identity::of(&Arc::new(Description {
            node,
            epoch,
            session,
            name: String::new(),
            addresses: vec![],
            is_advertised: false,
        }))
    }

    #[test]
    fn a_node_that_changes_often_has_few_timers() {
        let rng = Xoshiro256PlusPlus::from_seed([1; 32]);
        let mut swim = Swim::new(identity(1, 0), &Timing::lan(), rng);
        swim.apply(std::iter::once(Member::new(identity(2, 0), 0, foca::State::Alive)), true);
        for epoch in 1..100 {
            swim.change(identity(1, epoch));
            swim.set_timers(Instant(epoch));
        }
        assert_eq!(swim.timers.len(), 1);
        let probe = Instant(99).plus(Timing::lan().probe_interval);
        assert_eq!(swim.next_timer(), Some(probe));
        assert!(swim.handle_due(probe.plus(Duration::from_millis(1)), |_| false));
        assert!(std::iter::from_fn(|| swim.message()).any(|(to, _)| to == identity(2, 0)), "it is probed");
    }
}
