//! Membership: which nodes form a cluster, messages between them, and which of them has a channel
//! (spec/22-members.md).
//!
//! [`Members`] is the state machine of one node. Its caller has a UDP socket, a timer and a clock, and does what the
//! machine says:
//!
//! ```
//! use netchan_proto::members::{Config, Event, Members, Timing};
//! use netchan_proto::{Instant, NodeId, Token};
//!
//! let config = |node, seed| Config {
//!     node: NodeId([node; 16]),
//!     epoch: 1_767_225_600_000, // the time in milliseconds
//!     name: format!("node {node}"),
//!     addresses: vec![],
//!     token: Some(Token::new("secret").unwrap()),
//!     timing: Timing::lan(),
//!     seed: [seed; 32], // from the operating system, new at each start
//! };
//! let mut now = Instant(0);
//! let (a, b) = (([10, 0, 0, 1], 4747).into(), ([10, 0, 0, 2], 4747).into());
//! let mut first = Members::new(config(1, 1), now)?;
//! let mut second = Members::new(config(2, 2), now)?;
//! second.set_seeds(now, &[a]);
//!
//! // What a socket and a timer do.
//! while first.members().count() == 0 || second.members().count() == 0 {
//!     while let Some(datagram) = second.poll_transmit() {
//!         first.handle_datagram(now, b, &datagram.bytes);
//!     }
//!     while let Some(datagram) = first.poll_transmit() {
//!         second.handle_datagram(now, a, &datagram.bytes);
//!     }
//!     now = first.poll_timeout().into_iter().chain(second.poll_timeout()).min().unwrap();
//!     first.handle_timeout(now);
//!     second.handle_timeout(now);
//! }
//! assert!(matches!(first.poll_event(), Some(Event::Joined(member)) if member.name == "node 2"));
//! # Ok::<(), netchan_proto::members::InvalidConfig>(())
//! ```
//!
//! # The way of a datagram
//!
//! `key` decrypts it and `packet` decodes it. `receive` drops it if it is repeated, or meant for another run of this
//! node, and hands it on: probes and news to `swim`, messages to `messages`, and so on. They change `peers`, and queue
//! events and answers, which `send` encrypts.
//!
//! | module | contents |
//! |---|---|
//! | `identity`, `config`, `event` | what the caller gives and gets |
//! | `key`, `window`, `packet` | encryption, replay protection, format |
//! | `clock` | a clock without the pauses of the process |
//! | `peers` | the table of the other nodes |
//! | `swim` | the crate foca, which probes members and spreads news |
//! | `checks` | members whose death was rumoured |
//! | `seeds`, `recall` | addresses at which the cluster is looked for; members of the earlier run |
//! | `known` | nodes that count as down until they retire |
//! | `relays` | members that serve the data directory of another program |
//! | `clones` | other running nodes with this node's id |
//! | `mail`, `inbox`, `directory` | unconfirmed messages; unread ones; which nodes have which channels |
//! | `receive`, `send`, `upkeep` | datagrams in and out, and what happens from time to time |
//! | `address`, `reach` | this node's addresses; those at which members answer |
//! | `routes` | addresses that only a connection reaches |
//! | `changes` | members that join, change and go |
//! | `sync`, `messages`, `look_up`, `leave` | the other conversations between members |

mod address;
mod changes;
mod checks;
mod clock;
mod clones;
mod config;
mod directory;
mod event;
mod identity;
mod inbox;
mod inspect;
mod key;
mod known;
mod leave;
mod look_up;
mod mail;
mod messages;
mod packet;
mod peers;
mod reach;
mod recall;
mod receive;
mod relays;
mod routes;
mod seeds;
mod send;
mod swim;
mod sync;
mod upkeep;
mod window;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use address::Observed;
use checks::Checks;
use clock::Clock;
use clones::OtherSession;
pub use config::{Config, InvalidConfig, Timing};
use directory::Directory;
pub use event::{Event, Message, MessageId, SendError, Stats, TooManyLookUps, Transmit, Undelivered};
use identity::{Identity, canonical, is_destination};
pub use identity::{Member, Standing};
use inbox::Inbox;
pub use inspect::inspect;
pub use key::{Key, Opened};
pub use known::KnownNode;
use peers::Peers;
use rand::SeedableRng;
use rand::rngs::Xoshiro256PlusPlus;
use recall::Recalled;
pub use routes::Routes;
use seeds::Seeds;
use sha2::{Digest, Sha256};
use swim::Swim;
use sync::Sync;

use crate::conn::auth::Token;
use crate::types::{Instant, NodeId, SessionId};

/// This node as a member of a cluster.
///
/// After each call of a method that takes the time, take all [datagrams](Members::poll_transmit), all
/// [events](Members::poll_event) and the new [deadline](Members::poll_timeout).
pub struct Members {
    key: Key,
    /// Keys that others may use, besides `key`.
    other_keys: Vec<Key>,
    session: SessionId,
    /// The run of this node whose place this one has taken. It still says farewell.
    session_before: SessionId,
    /// Datagrams encrypted so far: the last one's number.
    counter: u64,
    clock: Clock,
    timing: Timing,
    rng: Xoshiro256PlusPlus,
    swim: Swim,
    /// This node as `swim` describes it.
    me: Arc<Member>,
    incarnation: u16,
    observed: Observed,
    peers: Peers,
    seeds: Seeds,
    recalled: Recalled,
    /// Known nodes from before this run or from over a day ago, with the time since which they are down. `peers` overrides it.
    absent: BTreeMap<NodeId, (KnownNode, Instant)>,
    /// The data directory to whose holder this node passes connections on.
    relays_to: Option<NodeId>,
    other_sessions: Vec<OtherSession>,
    checks: Checks,
    sync: Sync,
    directory: Directory,
    inbox: Inbox,
    /// Members with unconfirmed messages, and the number of these messages.
    recipients: BTreeSet<NodeId>,
    unconfirmed: usize,
    /// Rounds of farewells still to be sent.
    leaving: Option<u32>,
    ticked: Instant,
    /// When the next tick is due, as [`Members::plan`] found after the last change.
    tick_at: Option<Instant>,
    expire_at: Instant,
    retry_at: Instant,
    /// When another run of this node last forced a higher epoch.
    overtaken: Option<Instant>,
    /// When a WELCOME was last answered with another one.
    corrected: Instant,
    /// Replies to members that do not know this run, since a time.
    welcomes: (Instant, u32),
    output: VecDeque<Transmit>,
    events: VecDeque<Event>,
    stats: Stats,
}

impl Members {
    /// A node without any other member. To find some, it needs [seeds](Members::set_seeds), or has to be one.
    ///
    /// # Errors
    /// [`InvalidConfig`] tells what cannot be used.
    pub fn new(config: Config, now: Instant) -> Result<Members, InvalidConfig> {
        // Different at each start even if the random bytes were not.
        let mut hash = Sha256::new().chain_update(config.seed).chain_update(config.node.0);
        hash.update(config.epoch.to_le_bytes());
        let hash: [u8; 32] = hash.finalize().into();
        let mut session = SessionId::NONE;
        session.0.copy_from_slice(&hash[..16]);
        let me = Arc::new(config.member(session)?);
        let mut rng = Xoshiro256PlusPlus::from_seed(Sha256::digest(hash).into());
        let timing = config.timing;
        let for_swim = Xoshiro256PlusPlus::from_rng(&mut rng);
        Ok(Members {
            key: Key::new(config.token.as_ref()),
            other_keys: Vec::new(),
            session,
            session_before: SessionId::NONE,
            counter: 0,
            clock: Clock::new(timing.ping_timeout),
            timing,
            rng,
            swim: Swim::new(Identity::of(&me), &timing, for_swim),
            me,
            incarnation: 0,
            observed: Observed::new(now),
            peers: Peers::default(),
            seeds: Seeds::default(),
            recalled: Recalled::default(),
            absent: BTreeMap::new(),
            relays_to: None,
            other_sessions: Vec::new(),
            checks: Checks::default(),
            sync: Sync::new(now),
            directory: Directory::default(),
            inbox: Inbox::default(),
            recipients: BTreeSet::new(),
            unconfirmed: 0,
            leaving: None,
            ticked: now,
            tick_at: Some(now),
            expire_at: now,
            retry_at: now,
            overtaken: None,
            corrected: now,
            welcomes: (now, 0),
            output: VecDeque::new(),
            events: VecDeque::new(),
            stats: Stats::default(),
        })
    }

    /// Replaces the secret that all members share. While they change to another one, each accepts both: datagrams are encrypted
    /// with `token`, and those of others may be with any of `others` too.
    pub fn set_tokens<'a>(&mut self, token: Option<&Token>, others: impl IntoIterator<Item = &'a Token>) {
        self.key = Key::new(token);
        self.other_keys = others.into_iter().map(|token| Key::new(Some(token))).collect();
    }

    /// Sets the addresses at which to look for the cluster: those of any of its members. They are tried for ever,
    /// with growing pauses, unless a member is known there. Call this again when their names resolve to other
    /// addresses. Addresses beyond [`MAX_SEEDS`](crate::limits::MAX_SEEDS) are ignored.
    pub fn set_seeds(&mut self, now: Instant, addresses: &[SocketAddr]) {
        let now = self.local(now);
        let addresses = addresses.iter().copied().map(canonical).filter(|address| is_destination(*address));
        self.seeds.set(addresses, now, self.timing.gossip_interval * 2);
        self.plan(now);
    }

    /// This node as the others know it.
    #[must_use]
    pub fn me(&self) -> &Arc<Member> {
        &self.me
    }

    /// The other members, ordered by id. None once this node leaves.
    pub fn members(&self) -> impl Iterator<Item = &Arc<Member>> {
        self.peers.members().filter(|_| self.leaving.is_none())
    }

    /// The other nodes, including those that failed or left in the last 24 hours, and since when that is so.
    pub fn nodes(&self) -> impl Iterator<Item = (&Arc<Member>, Standing, Instant)> {
        let standing = |of: Standing| match of {
            Standing::Alive if self.leaving.is_some() => Standing::Left,
            standing => standing,
        };
        self.peers
            .iter()
            .map(move |peer| (&peer.member, standing(peer.standing), self.clock.outside(peer.since)))
    }

    /// Where a node can be reached, in the order in which to try: the addresses that it was last seen at, and those that it
    /// tells; or only those that it [advertises](Members::advertise). Loopback addresses are left out unless it is known to be on this machine.
    #[must_use]
    pub fn addresses(&self, node: NodeId) -> Vec<SocketAddr> {
        let Some(peer) = self.peers.get(node) else { return Vec::new() };
        let is_remote = |address: &SocketAddr| !address.ip().is_loopback();
        // One that was never seen may tell the loopback address of another machine, where this one has another node.
        let is_elsewhere = peer.seen().next().is_none() || peer.seen().any(|seen| is_remote(&seen));
        let all = peer.listens_at();
        all.into_iter().filter(|address| !is_elsewhere || is_remote(address)).collect()
    }

    /// The next datagram to send.
    #[must_use]
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.output.pop_front()
    }

    /// The next event.
    #[must_use]
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// When to call [`handle_timeout`](Members::handle_timeout). `None` once this node has left.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        Some(self.clock.outside(self.due()?))
    }

    /// Counts of datagrams.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.stats
    }

    /// The time without the pauses of this process.
    fn local(&mut self, now: Instant) -> Instant {
        let due = self.due();
        self.clock.local(now, due)
    }

    fn is_member(&self, node: NodeId) -> bool {
        self.peers.get(node).is_some_and(peers::Peer::is_alive)
    }
}

impl fmt::Debug for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Members").field("me", &self.me).field("members", &self.peers.alive()).finish()
    }
}
