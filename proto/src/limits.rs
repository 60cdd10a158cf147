//! Limits of the protocol, of a node and of a store (spec/12-limits.md).

use std::time::Duration;

/// Bytes of a channel's name.
pub const MAX_NAME: usize = 255;
/// Partitions of one channel.
pub const MAX_PARTITIONS: u16 = 1024;
/// Bytes of a channel's payload format ([`Content`](crate::Content)).
pub const MAX_CONTENT: usize = 96;
/// Nesting depth of a JSON, MessagePack or CBOR value.
pub const MAX_NESTING: usize = 128;
/// Bytes of a record's payload: 16 MiB.
pub const MAX_PAYLOAD: usize = 16 << 20;
/// Bytes of a record's key: 64 KiB.
pub const MAX_KEY: usize = 64 << 10;
/// Bytes of a record's encoded headers, in total: 64 KiB.
pub const MAX_HEADERS: usize = 64 << 10;
/// Bytes of a batch's body: room for one record of the maximum size and its length fields.
pub const MAX_BODY: usize = MAX_PAYLOAD + MAX_KEY + MAX_HEADERS + 64;
/// Bytes of a stored batch: header (64), body, padding (8).
pub const MAX_BATCH: usize = 64 + MAX_BODY + 8;
/// Size at which a sender closes a batch, header included. A batch of small records fits in one DATA frame.
pub const BATCH_TARGET: usize = 64 << 10;
/// Records in one batch.
pub const MAX_BATCH_RECORDS: usize = 1 << 16;
/// Bytes of the records of an atomic append, with their length fields: a batch's body without its producer (24).
pub const MAX_APPEND: usize = MAX_BODY - 24;

/// Different keys in an append that depends on its keys, and positions in its condition.
pub const MAX_CONDITION_KEYS: usize = 64;
/// Bytes of a key that can be looked up.
pub const MAX_LOOKUP_KEY: usize = 1024;
/// Bytes of the records in one LOOKUP_REPLY, with their fields: 60 KiB.
pub const LOOKUP_PAGE: usize = 60 << 10;
/// Keys of a channel whose newest records one lookup lists.
pub const MAX_LISTED_KEYS: usize = 4096;
/// Bytes of a key that an index stores as it is. Of a longer one it stores a digest.
pub const MAX_INDEXED_KEY: usize = 256;
/// Memory for the indexes of all channels of a node: 256 MiB.
pub const MAX_KEY_MEMORY: usize = 256 << 20;

/// Bytes of batches in one DATA or PUBLISH frame.
pub const MAX_DATA: usize = 64 << 10;
/// Bytes of a frame's payload, for every frame type.
pub const MAX_FRAME: usize = MAX_DATA + 256;
/// Bytes of a frame's payload until the handshake is complete.
pub const MAX_HANDSHAKE_FRAME: usize = 4 << 10;
/// Streams that are open at the same time on one connection, besides one for each watched channel.
pub const MAX_STREAMS: usize = 256;
/// Bytes of text in an ERROR frame.
pub const MAX_ERROR_TEXT: usize = 512;
/// Channel names in one LIST_REPLY.
pub const MAX_LIST: usize = 128;
/// Receivers and publishers in one READERS_REPLY.
pub const MAX_READERS: usize = 128;
/// Bytes of the text in a READERS_REPLY that gives a peer's address.
pub const MAX_PEER_TEXT: usize = 128;
/// Counters in one STATUS_REPLY.
pub const MAX_COUNTERS: usize = 512;
/// Bytes of a producer's note: application data that is stored with a sequence number.
pub const MAX_NOTE: usize = 256;
/// Unanswered SEEK frames on one stream.
pub const MAX_SEEKS: usize = 64;
/// Notes of one stream that are waiting to be stored.
pub const MAX_NOTES: usize = 64;
/// GAP, TRUNCATED and END events that a receiver queues for its user.
pub const MAX_QUEUED_EVENTS: usize = 1024;
/// Bytes of a filter's text.
pub const MAX_FILTER: usize = 4096;
/// Terms, operators and list items of a filter.
pub const MAX_FILTER_NODES: usize = 64;
/// Nesting depth of parentheses and `not` in a filter.
pub const MAX_FILTER_DEPTH: usize = 8;
/// Steps of one JSON path in a filter.
pub const MAX_FILTER_PATH: usize = 16;
/// Arrays and objects within each other in a payload for which `payload is json` is true.
pub const MAX_FILTER_JSON_DEPTH: usize = 128;
/// Elements of one text pattern in a filter.
pub const MAX_FILTER_PATTERN: usize = 64;
/// Bytes of a JSON text with escapes that a filter converts to a number or a time, without white space around it.
pub const MAX_FILTER_CONVERTED: usize = 64;
/// Bytes of the automata for all regular expressions in one filter.
pub const MAX_FILTER_REGEX: usize = 64 << 10;
/// Steps for evaluating a filter on one record: 16 times the bytes of the largest payload.
pub const MAX_FILTER_STEPS: u64 = 16 * MAX_PAYLOAD as u64;
/// Filter steps that a stream may use before other streams get their turn: 256 Ki. Filters that need more run
/// as a disk job.
pub const FILTER_TURN: u64 = 256 << 10;
/// Filter steps after which a disk job stops at the end of a batch: 64 Mi.
pub const FILTER_JOB: u64 = 64 << 20;
/// Producers whose sequence numbers a log remembers.
pub const MAX_PRODUCERS: usize = 4096;
/// Unanswered AWAIT frames on one stream.
pub const MAX_AWAITS: usize = 64;
/// Bytes of a channel name pattern.
pub const MAX_PATTERN: usize = 255;
/// Bytes of a cursor's name.
pub const MAX_CURSOR_NAME: usize = 64;
/// Logs in which one cursor can have a position.
pub const MAX_CURSOR_POSITIONS: usize = 64;
/// Cursors in one CURSORS_REPLY.
pub const MAX_CURSORS: usize = 24;
/// Cursors of one channel.
pub const MAX_CHANNEL_CURSORS: usize = 1024;
/// Cursors of all existing channels of a node, by default.
pub const MAX_NODE_CURSORS: usize = 1 << 20;
/// Cursors of a node whose channels do not exist. It is also the number of cursors that earlier releases list.
pub const MAX_ORPHANS: usize = 16 << 10;
/// Pattern cursors of a node.
pub const MAX_PATTERN_CURSORS: usize = 1024;
/// Deleted logs that a node remembers.
pub const MAX_DELETIONS: usize = 16 << 10;
/// Bytes that they take, with the offsets of their cursors.
pub const MAX_DELETIONS_BYTES: usize = 8 << 20;
/// Time between two renewals of a pattern cursor. It is below [`HOLD_GRACE`], so that a running receiver never loses its hold.
pub const HOLD_RENEWAL: Duration = Duration::from_secs(1800);
/// Time without a sign of a cursor's receiver after which it keeps no idle channel, and no channel in which it has not begun.
pub const HOLD_SILENCE: Duration = Duration::from_secs(30 * 86_400);
/// Time for which a running node must have found that silence before it acts.
pub const HOLD_GRACE: Duration = Duration::from_secs(3600);
/// Settings in one CREATE, CHANGE or DESCRIPTION.
pub const MAX_SETTINGS: usize = 64;
/// Tokens of a node, each with its own permissions.
pub const MAX_TOKENS: usize = 16;
/// Bytes of a token.
pub const MAX_TOKEN: usize = 1024;
/// Bytes of a token that nobody can guess.
pub const MIN_STRONG_TOKEN: usize = 16;
/// Different bytes that such a token has.
pub const MIN_DIFFERENT_BYTES: usize = 8;
/// Bytes that a node's rights by channel take in RELAYED: 4 for each, and those of its pattern.
pub const MAX_CHANNEL_RIGHTS: usize = 2 << 10;
/// Bytes of a token in RELAYED: the block size of SHA-256, beyond which HMAC replaces a key by its hash.
pub const MAX_HMAC_KEY: usize = 64;
/// Bytes of queued output at which a connection stops accepting more data.
pub const MAX_OUTBOUND_BYTES: usize = 256 << 10;
/// Smallest read from a socket, and the number of unparsed bytes that every connection may hold: 4 KiB.
pub const MIN_READ: usize = 4 << 10;
/// Largest read from a socket: 256 KiB.
pub const MAX_READ: usize = 256 << 10;
/// Read buffers that a client's connection keeps for further use while it receives at full speed: as many as hold what may be on
/// its way to it ([`CREDIT_WINDOW`]).
pub const MAX_FULL_BUFFERS: usize = 4;
/// Control frames that a peer may send per second, after a burst of four times as many. Counted are frames
/// that cost the receiver work out of proportion to their size: requests, PING, ignored frames, and CREDIT
/// that does not follow data.
pub const MAX_CONTROL_RATE: u32 = 500;

/// Time that a listener allows for TLS and then for the whole handshake, and a dialler for each step of it.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time without traffic after which a connection frees the buffers that it no longer needs.
pub const IDLE_TIME: Duration = Duration::from_secs(1);
/// Time without traffic after which a PING is sent.
pub const PING_INTERVAL: Duration = Duration::from_secs(15);
/// The longest such time that a peer can ask for.
pub const MAX_HEARTBEAT: Duration = Duration::from_secs(3600);
/// Time between two PONGs to a peer whose frame arrives slowly.
pub const SIGN_OF_LIFE: Duration = Duration::from_secs(2);
/// Time without an answer to a PING after which a receiver or publisher closes its connection to a node.
pub const PEER_TIMEOUT: Duration = Duration::from_secs(15);
/// Time without an answer to a PING after which a node closes a connection. It is longer than
/// [`PEER_TIMEOUT`] because a receiver answers nothing while its program is processing a record.
pub const SERVED_TIMEOUT: Duration = Duration::from_secs(600);

/// Credit of a new receiver's stream. The receiver grants more as records are consumed: 1 MiB.
pub const CREDIT_WINDOW: u64 = 1 << 20;
/// The size up to which a window grows over a long round trip, unless another limit is set: 32 MiB.
pub const MAX_WINDOW: u64 = 32 << 20;
/// The longest round trip that windows and workers adapt to.
pub const MAX_ROUND_TRIP: Duration = Duration::from_secs(1);
/// Credit of a publisher whose connection already has eight publishers: 64 KiB.
pub const SMALL_WINDOW: u64 = 64 << 10;
/// Credit that the channels of a pattern receiver share, besides the windows of the first eight: 8 MiB.
pub const SHARED_WINDOW: u64 = 8 << 20;
/// Shortest time between two PROGRESS frames of a stream.
pub const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Time that the peer gets to read the final ERROR frame before the byte stream is closed.
pub const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Channels that a pattern receiver reads at the same time if the node allows no more; the others wait for a slot.
pub const MAX_SLOTS: usize = 128;
/// Channels that a pattern receiver tracks in total.
pub const MAX_MATCHES: usize = 16 << 10;
/// Streams of pattern receivers that a node with [`MAX_MEMORY`] serves beyond the first [`MAX_SLOTS`] of each connection.
pub const MAX_PATTERN_STREAMS: usize = 64 << 10;
/// Consecutive records that a pattern receiver takes from one channel while others have records.
pub const SLOT_TURN: usize = 64;
/// Time for which a channel keeps its slot in a pattern receiver while others wait for one, and the delay
/// before a failed channel is tried again.
pub const SLOT_TIME: Duration = Duration::from_secs(1);
/// Delay before the first reconnection attempt.
pub const BACKOFF_FIRST: Duration = Duration::from_millis(50);
/// Longest delay between reconnection attempts.
pub const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// Bytes that a connection encrypts at a time: eight full TLS records. What the peer does not accept of them is held.
pub const TLS_WRITE: usize = 128 << 10;
/// Connections that a node serves at the same time.
pub const MAX_CONNECTIONS: usize = 4096;
/// Connections of a node whose handshake is not complete.
pub const MAX_HANDSHAKES: usize = 256;
/// Connections of a node from one IP address.
pub const MAX_PER_ADDRESS: usize = 2048;
/// Connections over a limit that are being told so with an ERROR frame. Further ones are closed without it.
pub const MAX_REJECTIONS: usize = 64;
/// Memory that a node uses for all its connections, in addition to [`CONNECTION_COST`] for each: 16 MiB.
pub const MAX_MEMORY: usize = 16 << 20;
/// Free read buffers that a node keeps for reuse while others are in use, in addition to [`MAX_MEMORY`]: 4
/// MiB.
pub const MAX_SPARE: usize = 4 << 20;
/// Free read buffers that a node keeps for reuse while none is in use: 2 MiB.
pub const MAX_IDLE_SPARE: usize = 2 << 20;
/// Disk jobs that a node runs for its peers at the same time.
pub const MAX_NODE_JOBS: usize = 8;
/// Memory that every connection may use without it counting towards [`MAX_MEMORY`]. The number of connections
/// bounds it.
pub const CONNECTION_COST: usize = 8 << 10;
/// Memory that one stream counts for in [`MAX_MEMORY`].
pub const STREAM_COST: usize = 1 << 10;
/// Channel names that a WATCH stream compares to its pattern while it holds the lock of the channel list.
pub const WATCH_NAMES: usize = 128;
/// Scans of the channel list that the WATCH streams of a connection may make in one of its turns, in total.
pub const WATCH_SCANS: usize = 4;
/// While memory is short: time in which a connection that holds memory must transfer at least [`HOLD_BYTES`].
pub const HOLD_TIME: Duration = Duration::from_secs(10);
/// See [`HOLD_TIME`].
pub const HOLD_BYTES: usize = 64 << 10;
/// Time in which a batch that is larger than the credit window must arrive while other publishers wait to
/// send one.
pub const LARGE_TIME: Duration = Duration::from_secs(30);

/// Time that a caller has to confirm a result, which is stored otherwise.
pub const CONFIRM_TIME: Duration = Duration::from_secs(1);

/// Bytes of one worker's results that wait for their callers to confirm them.
pub const MAX_UNCONFIRMED_RESULTS: usize = 32 << 20;

/// Time that a worker has to come back after its connection was lost, and keep its jobs.
pub const RETURN_TIME: Duration = Duration::from_secs(1);
/// The longest time for which a worker by key runs its jobs without contact to its node.
pub const KEY_CONTACT_TIME: Duration = Duration::from_secs(5);
/// Jobs that one worker may hold.
pub const MAX_ROOM: u32 = 4096;
/// Time from handing a job out to its answer, besides the round trip, up to which a worker gets more jobs ahead than it works on.
pub const AHEAD_TIME: Duration = Duration::from_millis(50);
/// Jobs of a group that are handed out or wait for their turn. Beyond it, nothing new is handed out.
pub const MAX_GROUP_JOBS: usize = 64 << 10;
/// Jobs of a group by key, or in turn, that are handed out or wait for their worker. Beyond it, the group does not look further
/// for jobs of other workers.
pub const MAX_GROUP_WAITING: usize = 8 << 10;
/// Memory for the unfinished jobs of a group, also those that wait for their key or their time: 64 MiB.
pub const MAX_GROUP_MEMORY: usize = 64 << 20;
/// Runs of unfinished records in the stored state of a group.
pub const MAX_GROUP_RUNS: usize = 128 << 10;
/// Stored calls of one stream that wait for their results. The results of further ones are stored.
pub const MAX_CALLS: usize = 16 << 10;
/// Calls of one stream without an answer, stored or not, beyond which no more are taken in.
pub const MAX_OPEN_CALLS: usize = 3 * MAX_CALLS;
/// Bytes of the calls of one stream that are not stored, while they wait for their results; as many for results that it has not taken.
pub const MAX_CALL_MEMORY: usize = 4 << 20;
/// Bytes of all such calls and results of a node, beyond which each stream has only the next limit.
pub const MAX_NODE_CALL_MEMORY: usize = 64 << 20;
/// See [`MAX_NODE_CALL_MEMORY`].
pub const MIN_CALL_MEMORY: usize = 256 << 10;
/// Logs that one worker has at the same time.
pub const MAX_WORKER_LOGS: usize = 4096;
/// Logs of a worker on one connection. Each may need two of [`MAX_STREAMS`].
pub const MAX_LINK_LOGS: usize = 120;
/// Senders on one connection. Each may need two of [`MAX_STREAMS`].
pub const MAX_LINK_SENDERS: usize = 120;
/// Unacknowledged bytes of each of them. A node stops reading a connection that has it hold much more.
pub const LINK_WINDOW: usize = 256 << 10;
/// Bytes of the records in a published batch that is compressed.
pub const MAX_COMPRESSED: usize = 1 << 20;
/// Time that a worker of many logs waits for a job of the log whose turn it is.
pub const TURN_TIME: Duration = Duration::from_millis(500);
/// Time that a worker of many logs by key gives the other workers to reach a log, before it takes jobs of it.
pub const GATHER_TIME: Duration = Duration::from_secs(2);
/// The same while the log has fewer workers than its other ones.
pub const MAX_GATHER_TIME: Duration = Duration::from_secs(15);
/// Time that the program of a worker of many logs waits for a node that is away.
pub const ANSWER_PATIENCE: Duration = Duration::from_secs(2);
/// Bytes of a worker's name.
pub const MAX_WORKER_NAME: usize = 64;
/// Bytes of the reason why a job has failed.
pub const MAX_REASON: usize = 1024;

/// Bytes of a datagram between members.
pub const MAX_MEMBER_DATAGRAM: usize = 1200;
/// Bytes of a member's name.
pub const MAX_MEMBER_NAME: usize = 64;
/// Addresses of a member.
pub const MAX_MEMBER_ADDRESSES: usize = 4;
/// Bytes of a message between members in a datagram.
pub const MAX_MEMBER_MESSAGE: usize = 900;
/// Bytes of a message between members over a connection.
pub const MAX_LONG_MESSAGE: usize = 1 << 20;
/// Bytes of such a message in one MESSAGE_PART.
pub const MAX_MESSAGE_PART: usize = 48 << 10;
/// Time for sending all its parts, and for which a member keeps parts that nothing follows.
pub const LONG_MESSAGE_TIME: Duration = Duration::from_secs(30);
/// Other nodes that a member knows, including failed ones and those that left.
pub const MAX_MEMBERS: usize = 16 << 10;
/// Addresses at which a member looks for its cluster.
pub const MAX_SEEDS: usize = 64;
/// Datagrams that a member has ready to send, and events that its caller has not taken. Beyond it, datagrams are
/// dropped.
pub const MAX_MEMBER_OUTPUT: usize = 16 << 10;
/// Messages from other members that wait for the program.
pub const MAX_INBOX: usize = 1024;
/// Bytes of those messages.
pub const MAX_INBOX_BYTES: usize = 16 << 20;
/// Messages to one member that it has not confirmed.
pub const MAX_OUTBOX: usize = 64;
/// Messages to all members, in total, that are not confirmed.
pub const MAX_UNCONFIRMED: usize = 32 << 10;
/// Names of channels that a member looks for.
pub const MAX_LOOK_UPS: usize = 1024;
/// Answers that a member keeps, one for each name and node; as many questions of others are remembered.
pub const MAX_ANSWERS: usize = 16 << 10;
/// Replies per second to members that do not know this run of the node yet.
pub const MAX_WELCOMES: u32 = 1000;
/// Datagrams in one DATAGRAMS.
pub const MAX_CARRIED: usize = 48;
/// Nodes in one MEMBERS_REPLY.
pub const MAX_LISTED_MEMBERS: usize = 128;
/// Time for which an answer, or another member's question, is remembered. Members ask again after half of it.
pub const ANSWER_LIFETIME: Duration = Duration::from_secs(60);
/// Time for which a failed node, or one that left, is remembered.
pub const MEMBER_MEMORY: Duration = Duration::from_secs(24 * 60 * 60);

/// Bytes of a segment that have one checksum in a bucket, and are read together.
pub const MAX_EXTENT: u32 = 1 << 20;
/// Bytes of segments in one object of a bucket.
pub const MAX_DATA_OBJECT: u32 = 16 << 20;

/// A disk counts as stalled once a write or sync has waited this long. A healthy one under load takes a second or two at worst.
pub const DISK_STALL: Duration = Duration::from_secs(5);
