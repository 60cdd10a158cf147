//! The state that all actors of a run share, and the driver of their connections.

use std::sync::Arc;
use std::time::Duration;

use netchan_node::{DisconnectReason, Machine, NodeConfig, NodeCore};
use netchan_proto::limits::{MAX_DATA, MAX_FRAME, MAX_OUTBOUND_BYTES};
use netchan_proto::wire::{FRAME_HEADER_LEN, FrameType, Message, Start};
use netchan_proto::{ChannelName, Durability, ErrorCode, Instant, Token};

use netchan_store::Retention;

use crate::clock::{Schedule, Wakes, WallClock};
use crate::network::{Ending, LinkId, Network, Read, Socket, Wake};
use crate::oracle::{Checked, violated};
use crate::rng::Rng;
use crate::trace::{Counters, Trace};
use crate::workload::Plan;

/// A participant that runs when an event concerns it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Actor {
    /// A connection that the node serves.
    Served(LinkId),
    /// The appender in the node's process, in this generation.
    Appender(usize),
    /// A remote program.
    Remote(Party),
}

/// A remote program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party {
    /// A receiver, by number.
    Receiver(usize),
    /// A publisher, by number.
    Publisher(usize),
    /// A pattern receiver, by number.
    PatternReceiver(usize),
    /// A sender to a channel with partitions, by number, and its connection for one partition.
    PartitionSender(usize, u16),
    /// A worker, by number.
    Worker(usize),
    /// A caller, by number.
    Caller(usize),
}

/// An event.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// An actor was woken or has more to do.
    Run(Actor),
    /// An actor's deadline may have passed.
    Alarm(Actor),
    /// Something happened at one end of a connection.
    Wire(Socket),
    /// The committer of this node process runs.
    Commit(u64),
    /// A job of the node runs.
    Job {
        /// The node's process.
        life: usize,
        /// The job's number.
        job: u64,
    },
    /// The channel is created if it does not exist.
    Create,
    /// A connection attempt of a remote program ends.
    Dialled {
        /// The program.
        party: Party,
        /// The number of the attempt.
        attempt: u64,
    },
    /// The node connects to a remote program.
    Call {
        /// The program.
        party: Party,
        /// The node's process.
        life: usize,
    },
    /// A receiver starts or restarts.
    Join(usize),
    /// A pattern receiver starts or restarts.
    Gather(usize),
    /// A worker starts or restarts.
    Hire(usize),
    /// Jobs are appended in this node process.
    Fill(u64),
    /// A channel is created, filled or deleted in this node process.
    Turnover(u64),
    /// Partitions are deleted in this node process.
    Unmake(u64),
    /// A producer may send more records.
    Burst(Actor),
    /// One of the plan's faults.
    Fault(usize),
    /// The node's process starts.
    Start,
    /// Check whether the run is complete.
    Look,
}

/// The state that all actors share.
#[derive(Debug)]
pub struct Env {
    /// The plan of the seed.
    pub plan: Plan,
    /// The random number generator.
    pub rng: Rng,
    /// The event queue.
    pub schedule: Schedule<Event>,
    /// The actors that were woken.
    pub wakes: Wakes<Actor>,
    /// The machine's wall clock.
    pub clock: Arc<WallClock>,
    /// For each process of the node, the newest generation of the log in it.
    pub lives: Vec<usize>,
    /// Whether the disk has failed before.
    pub disk_failed: bool,
    /// All connections.
    pub network: Network,
    /// The history of the run.
    pub trace: Trace,
    /// Statistics of the run.
    pub counters: Counters,
    /// The name of the main channel.
    pub name: ChannelName,
    /// The token that peers need, if any.
    pub token: Option<Token>,
    /// Whether the channel is sealed.
    pub is_sealed: bool,
    /// Until this time, no connection attempt succeeds.
    pub refuses_until: Instant,
    /// The current actor was not woken, so it should only send frames that depend on time.
    pub is_unwoken: bool,
    wire_wakes: Vec<Wake>,
    /// The highest sequence number that each publisher has sent, to count retransmissions.
    sent: Vec<u64>,
}

/// An actor's end of its connection.
#[derive(Debug, Default)]
pub struct Endpoint {
    /// The byte stream, if there is one.
    pub socket: Option<Socket>,
    /// The time of the next alarm, if one is set.
    pub(crate) alarm: Option<Instant>,
}

impl Env {
    /// The initial state of a run.
    pub fn new(plan: Plan, prints: bool) -> Env {
        let rng = Rng::new(plan.seed);
        let sent = vec![0; plan.publishers.len()];
        let token = plan.has_token.then(|| Token::new(b"a shared secret").ok()).flatten();
        Env {
            plan,
            rng,
            schedule: Schedule::default(),
            wakes: Wakes::default(),
            clock: Arc::default(),
            lives: Vec::new(),
            disk_failed: false,
            network: Network::default(),
            trace: Trace::new(prints),
            counters: Counters::default(),
            name: ChannelName::new("the/channel").unwrap_or_else(|_| unreachable!("a fixed, valid name")),
            token,
            is_sealed: false,
            refuses_until: Instant(0),
            is_unwoken: false,
            wire_wakes: Vec::new(),
            sent,
        }
    }

    /// A node without channels, for a remote receiver or publisher.
    ///
    /// # Errors
    /// The node cannot be created.
    pub fn remote_node(&mut self) -> Result<NodeCore, crate::oracle::Violation> {
        let config = NodeConfig {
            token: self.token.clone(),
            clock: Arc::clone(&self.clock) as Arc<_>,
            seed: Some(self.rng.number()),
            ..NodeConfig::default()
        };
        match NodeCore::new(config) {
            Ok(node) => Ok(node),
            Err(error) => violated!("a node does not start: {error}"),
        }
    }

    /// The number of the node's current or last process.
    pub fn life(&self) -> usize {
        self.lives.len().saturating_sub(1)
    }

    /// The newest generation of the log in a node process.
    pub fn generation_of(&self, life: usize) -> usize {
        self.lives.get(life).copied().unwrap_or(0)
    }

    /// The current time.
    pub fn now(&self) -> Instant {
        self.schedule.now()
    }

    /// Records an event.
    pub fn note(&mut self, what: &'static str, numbers: &[u64]) {
        self.trace.note(self.schedule.now(), what, numbers);
    }

    /// A random scheduling delay of a thread or task.
    pub fn turn(&mut self) -> Duration {
        let most = if self.rng.percent(5) { Duration::from_millis(20) } else { Duration::from_micros(60) };
        self.rng.time(Duration::from_micros(1), most)
    }

    /// A random delay of the disk.
    pub fn disk_turn(&mut self) -> Duration {
        let most = self.plan.disk_delay;
        self.rng.time(Duration::from_micros(20), most.max(Duration::from_micros(20)))
    }

    /// Schedules the events that the network reported.
    pub fn flush_wakes(&mut self) {
        for (at, socket) in self.wire_wakes.drain(..) {
            self.schedule.at(at, Event::Wire(socket));
        }
    }

    /// Closes an actor's byte stream, if it has one.
    pub fn hang_up(&mut self, endpoint: &mut Endpoint, ending: Ending) {
        if let Some(socket) = endpoint.socket.take() {
            self.network.close(socket, ending, self.schedule.now(), &mut self.wire_wakes);
            self.flush_wakes();
        }
    }

    /// The machine at this end loses power.
    pub fn vanish(&mut self, endpoint: &mut Endpoint, answers_from: Instant) {
        if let Some(socket) = endpoint.socket.take() {
            self.network.vanish(socket, answers_from, &mut self.wire_wakes);
            self.flush_wakes();
        }
    }

    /// Interrupts a connection.
    pub fn cut(&mut self, link: LinkId) {
        self.network.cut(link, self.schedule.now(), &mut self.rng, &mut self.wire_wakes);
        self.flush_wakes();
    }

    /// Stalls a connection in one direction.
    pub fn stall(&mut self, link: LinkId, until: Instant) {
        self.network.stall(link, until, &mut self.rng, &mut self.wire_wakes);
        self.flush_wakes();
    }

    /// Transfers bytes between a connection and its byte stream, once in each direction. Returns whether
    /// anything happened.
    ///
    /// # Errors
    /// The guarantee that was violated.
    pub fn pump(
        &mut self,
        actor: Actor,
        endpoint: &mut Endpoint,
        machine: &mut dyn Machine,
    ) -> Result<bool, crate::oracle::Violation> {
        let now = self.now();
        let Some(socket) = endpoint.socket else { return Ok(false) };
        let Some(connection) = machine.connection() else {
            self.hang_up(endpoint, Ending::Eof);
            machine.disconnected(DisconnectReason::Eof, now);
            return Ok(true);
        };
        let mut moved = false;
        let is_unwoken = std::mem::take(&mut self.is_unwoken);
        let waiting = connection.outbound();
        let len = bytes::Buf::remaining(waiting);
        if len > MAX_OUTBOUND_BYTES + 2 * MAX_DATA {
            violated!("{actor:?} has {len} bytes to write: more than its limit");
        }
        if len > 0 {
            match self.network.write(socket, waiting, now, &mut self.rng, &mut self.wire_wakes) {
                Ok(count) => moved |= count > 0,
                Err(_) => return Ok(self.lose(endpoint, machine, "writing failed: reset by the peer")),
            }
            self.is_unwoken = is_unwoken;
            self.overhear(actor, socket)?;
            self.is_unwoken = false;
        }
        if connection.wants_read() {
            let into = connection.read_buf();
            match self.network.read(socket, into, now, &mut self.rng, &mut self.wire_wakes) {
                Read::Bytes(count) => {
                    connection.received(count, now);
                    moved = true;
                }
                Read::Nothing => {}
                Read::Ended(Ending::Eof) => {
                    connection.end_of_stream();
                    moved = true;
                }
                Read::Ended(Ending::Reset) => {
                    return Ok(self.lose(endpoint, machine, "reading failed: reset by the peer"));
                }
            }
            let held = connection.read_buf().len();
            if held > FRAME_HEADER_LEN + MAX_FRAME + (512 << 10) {
                violated!("{actor:?} holds {held} bytes that it read: more than its limit");
            }
        }
        if connection.is_over() && !connection.has_outbound() {
            self.hang_up(endpoint, Ending::Eof);
            machine.disconnected(DisconnectReason::Eof, now);
            moved = true;
        }
        self.flush_wakes();
        Ok(moved)
    }

    fn lose(&mut self, endpoint: &mut Endpoint, machine: &mut dyn Machine, why: &str) -> bool {
        self.hang_up(endpoint, Ending::Reset);
        machine.disconnected(DisconnectReason::Io(why.to_owned()), self.now());
        true
    }

    /// Calls the timeout handler if the deadline has passed and all received bytes were read. Returns whether
    /// it has.
    ///
    /// # Errors
    /// The deadline has passed twice in one turn, so it does not advance.
    pub fn tell_time(
        &mut self,
        actor: Actor,
        machine: &mut dyn Machine,
        was_told: &mut bool,
    ) -> Result<bool, crate::oracle::Violation> {
        let now = self.now();
        let is_due = machine.deadline().is_some_and(|deadline| deadline <= now);
        if is_due {
            if std::mem::replace(was_told, true) {
                violated!(
                    "{actor:?}: after handle_timeout at {now:?} the deadline is {:?}",
                    machine.deadline()
                );
            }
            machine.handle_timeout(now);
        }
        Ok(is_due)
    }

    /// Schedules the actor at its deadline.
    pub fn set_alarm(&mut self, actor: Actor, endpoint: &mut Endpoint, deadline: Option<Instant>) {
        if let Some(deadline) = deadline
            && endpoint.alarm.is_none_or(|alarm| alarm > deadline)
        {
            endpoint.alarm = Some(deadline);
            self.schedule.at(deadline, Event::Alarm(actor));
        }
    }

    /// Whether the deadline has passed when an alarm fires. If not, a new alarm is set.
    pub fn is_due(&mut self, actor: Actor, endpoint: &mut Endpoint, deadline: Option<Instant>) -> bool {
        let now = self.now();
        if endpoint.alarm.is_some_and(|alarm| alarm <= now) {
            endpoint.alarm = None;
        }
        if deadline.is_some_and(|deadline| deadline <= now) {
            return true;
        }
        self.set_alarm(actor, endpoint, deadline);
        false
    }

    /// Checks the frames that an actor has just written.
    fn overhear(&mut self, actor: Actor, socket: Socket) -> Checked {
        let now = self.now();
        let Some(tap) = self.network.tap(socket) else { return Ok(()) };
        if tap.is_lost() {
            violated!("{actor:?} wrote something that is no frame");
        }
        for heard in tap.heard() {
            let kind = heard.header.kind;
            self.trace.say(now, || {
                let link = socket.link.0;
                match heard.message() {
                    Some(message) => format!("    {actor:?} on {link}: {message:?}"),
                    None => {
                        let (stream, len) = (heard.header.stream, heard.header.len);
                        let base = heard.base_offset();
                        format!("    {actor:?} on {link}: {kind} on {stream}, {len} bytes, batch {base:?}")
                    }
                }
            });
            // An empty batch is sent after a delay, to report that no record matched the filter.
            let tells_of_nothing = kind == FrameType::DATA && heard.header.len == EMPTY_BATCH;
            // When a lease or a delay is over, jobs are handed out, and workers that have left get the end.
            let is_timed = self.plan.jobs.is_some();
            if self.is_unwoken && follows_news(kind) && !tells_of_nothing && !is_timed {
                violated!("{actor:?} had {kind} to send, but was not woken");
            }
            match kind {
                FrameType::PING => self.counters.pings += 1,
                FrameType::OPEN => {
                    if let Some(Message::Open(open)) = heard.message()
                        && matches!(open.start, Start::Resume(_))
                    {
                        self.counters.resumes += 1;
                    }
                }
                FrameType::PUBLISH => {
                    if let (Some(base), Actor::Remote(Party::Publisher(number))) =
                        (heard.base_offset(), actor)
                        && let Some(sent) = self.sent.get_mut(number)
                    {
                        self.counters.resends += u64::from(base < *sent);
                        *sent = base.max(*sent) + 1;
                    }
                }
                FrameType::ERROR => {
                    if let Some(Message::Error(error)) = heard.message() {
                        self.judge(actor, socket, error.code, &error.text)?;
                    }
                }
                FrameType::REJECT => violated!("{actor:?} rejects an honest peer: {:?}", heard.message()),
                _ => {}
            }
        }
        Ok(())
    }

    fn trims(&self) -> bool {
        self.plan.retention != Retention::default()
            || self.plan.names.as_ref().is_some_and(|names| names.trims > 0)
    }

    fn has_cursors(&self) -> bool {
        self.plan.receivers.iter().any(|receiver| receiver.by_cursor)
    }

    /// Checks an error: between correct peers only few are expected.
    fn judge(&mut self, actor: Actor, socket: Socket, code: ErrorCode, text: &str) -> Checked {
        match code {
            ErrorCode::NONE | ErrorCode::GOING_AWAY => Ok(()),
            ErrorCode::TIMEOUT if self.network.is_troubled(socket.link) => {
                self.counters.timeouts += 1;
                Ok(())
            }
            // Retention removed a batch that was partly sent to a slow receiver. It opens a new stream and is
            // told about the gap.
            ErrorCode::INTERNAL if self.trims() => {
                self.counters.trimmed_mid_batch += 1;
                Ok(())
            }
            // Acknowledged records may be sent again, for their second acknowledgement, after the channel was
            // sealed.
            ErrorCode::SEALED if self.is_sealed => Ok(()),
            // The log is reopened, and a retry succeeds. Workers and callers begin again.
            ErrorCode::POISONED | ErrorCode::CURSOR_MOVED if self.disk_failed => Ok(()),
            // The commit of a received record that was lost in a power failure or with the failed log.
            ErrorCode::OFFSET_BEYOND_END
                if self.has_cursors() && (self.plan.durability != Durability::Sync || self.disk_failed) =>
            {
                Ok(())
            }
            // Sent to a receiver that no longer exists; an existing one would refuse it.
            ErrorCode::CURSOR_TAKEN if self.has_cursors() => Ok(()),
            // Sent to a pattern receiver: the channel was deleted or recreated.
            ErrorCode::DELETED | ErrorCode::NO_CHANNEL | ErrorCode::OTHER_LOG
                if self.plan.names.is_some() || self.plan.parts.is_some() =>
            {
                Ok(())
            }
            // Sent to a publisher that no longer exists or has already reconnected.
            ErrorCode::SUPERSEDED => Ok(()),
            code => violated!("{actor:?} tells its peer {code}: {text}"),
        }
    }
}

/// Length of a DATA frame with an empty batch.
const EMPTY_BATCH: u32 = 8 + netchan_proto::batch::HEADER_LEN as u32;

/// Whether a frame of this type is only sent after an event that wakes its sender.
fn follows_news(kind: FrameType) -> bool {
    matches!(
        kind,
        FrameType::DATA
            | FrameType::PUBLISH
            | FrameType::GAP
            | FrameType::TRUNCATED
            | FrameType::END
            | FrameType::OPENED
            | FrameType::SEEKED
            | FrameType::WATCHED
    )
}
