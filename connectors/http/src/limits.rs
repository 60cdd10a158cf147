//! The limits that a client can meet. `docs/http.md` lists them.

use std::time::Duration;

/// Connections of a server, unless the program sets another number.
pub(crate) const MAX_CONNECTIONS: usize = 16_384;
/// Patterns in a signed token, and of public channels.
pub(crate) const MAX_PATTERNS: usize = 64;
/// Keys for signed tokens, and the least bytes of each (RFC 7518, section 3.2).
pub(crate) const MAX_KEYS: usize = 16;
pub(crate) const MIN_KEY: usize = 32;
/// Bytes of a request's line and headers.
pub(crate) const MAX_HEAD: usize = 32 << 10;
/// Bytes of a request's body, which is the most that a record can have.
pub(crate) const MAX_BODY: usize = netchan_proto::limits::MAX_PAYLOAD;
/// Bytes of the bodies of all current requests.
pub(crate) const BODY_MEMORY: usize = 128 << 20;
/// Bytes of the large values and histories of keys that are being sent.
pub(crate) const VALUE_MEMORY: usize = 128 << 20;
/// Bytes that the records of a history take in memory. The largest record must fit.
pub(crate) const MAX_HISTORY: usize = 2 * MAX_BODY;
/// Lookups in one channel at the same time. Each may hold a whole history, and further ones wait.
pub(crate) const LOOKUPS: usize = 8;
/// Jobs in one take, and answers in one request.
pub(crate) const MAX_JOBS: u32 = 1000;
/// A take gets no more jobs once it has this many bytes.
pub(crate) const JOB_PAGE: usize = 8 << 20;
/// Jobs that all clients together have and have not answered, and their bytes.
pub(crate) const MAX_OPEN_JOBS: usize = 65_536;
pub(crate) const JOB_MEMORY: usize = 128 << 20;
/// Groups whose jobs clients take at the same time. Each has a connection to the node.
pub(crate) const MAX_WORKERS: usize = 1024;
/// Bytes of a media type, of `Stream-Seq` and of `Producer-Id`. A note has room for one of them.
pub(crate) const MAX_TEXT: usize = 200;
/// The answer to a long poll takes no more records once it has this many bytes. Longer responses are sent in such parts.
pub(crate) const CHUNK: usize = 256 << 10;
/// The same for an event.
pub(crate) const EVENT: usize = 64 << 10;
/// Readers that use large buffers at the same time, of about 1 MiB each.
pub(crate) const FAST_READERS: usize = 32;
/// The size of chunks and events for the others.
pub(crate) const SMALL_CHUNK: usize = 16 << 10;
/// The time for a request's head, and for storing its body. A client that reads nothing for this long is disconnected.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// The bytes of a body that must arrive in each such time.
pub(crate) const MIN_UPLOAD: usize = 16 << 10;
/// The bytes of a refused body that are read and dropped, within that time.
pub(crate) const MAX_DISCARDED: usize = 2 * MAX_BODY;
/// The time for a proxy's next request. Google's load balancer keeps a connection for 600 seconds, and fails a request that meets its end.
pub(crate) const PROXY_TIMEOUT: Duration = Duration::from_secs(620);
/// The time after which an event stream ends if its client's machine has vanished. It resumes exactly, so that costs little.
pub(crate) const VANISHED: Duration = Duration::from_secs(30);
/// The time before a browser asks a sealed channel for events again. Its timers overflow after 24 days.
pub(crate) const SEALED_RETRY: Duration = Duration::from_secs(20 * 86_400);
/// How long a long poll waits, unless the program sets another time.
pub(crate) const LONG_POLL: Duration = Duration::from_secs(20);
/// The longest silence between server-sent events.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(10);
/// The time for finding the length of a response that cannot be broken off. nginx waits 60 seconds for its headers.
pub(crate) const MEASURING: Duration = Duration::from_secs(30);
