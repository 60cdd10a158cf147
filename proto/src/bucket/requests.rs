//! Requests to a bucket, which are repeated until their outcome is known.
//!
//! A creation that failed may have taken effect, or may do so later. So it is repeated with the same bytes, and an object that exists
//! is read: it may be this node's own.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use super::status::{BucketError, BucketStatus};
use crate::types::Instant;

/// The pause after the first failure of a request. It doubles up to the second value.
const FIRST_PAUSE: Duration = Duration::from_millis(25);
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// A request without an answer counts as trouble after this time.
const SLOW: Duration = Duration::from_secs(10);

/// A request to a bucket. Names are relative to the prefix. Reads and listings must show all finished creations.
#[derive(Clone, derive_more::Debug, PartialEq, Eq)]
pub enum Request {
    /// Creates an object durably, and only if its name is free. The reply is [`Done`](Reply::Done) or [`Exists`](Reply::Exists).
    Create {
        /// The object.
        name: String,
        /// Its contents.
        #[debug("{} bytes", bytes.len())]
        bytes: Bytes,
    },
    /// Reads an object. The reply is [`Bytes`](Reply::Bytes) or [`Absent`](Reply::Absent).
    Get {
        /// The object.
        name: String,
        /// The part to read; `None` for all of it.
        range: Option<Range<u64>>,
    },
    /// Lists objects. The reply is [`Names`](Reply::Names).
    List {
        /// The part of their names before the slash.
        folder: &'static str,
    },
    /// Deletes those of up to 1,000 objects that exist. The reply is [`Done`](Reply::Done).
    Delete {
        /// The objects.
        names: Vec<String>,
    },
}

/// The outcome of one attempt of a [`Request`].
#[derive(Clone, derive_more::Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reply {
    /// The object was created, or the objects are gone.
    Done,
    /// The name is taken.
    Exists,
    /// The bytes; fewer if the object ends before the range does.
    Bytes(#[debug("{} bytes", _0.len())] Bytes),
    /// The bucket exists, and has no such object.
    Absent,
    /// All names in the folder, each with the folder, in any order.
    Names(Vec<String>),
    /// A failure that may pass. The request may have taken effect, or may do so later.
    Unavailable(String),
    /// A failure that somebody has to mend: the keys are wrong, or the bucket does not exist.
    Refused(String),
}

/// Connects a reply with its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(u64);

#[derive(Debug)]
struct Open<T> {
    purpose: T,
    request: Request,
    /// The time when it was first sent.
    since: Option<Instant>,
    /// The time to send it; `None` while it is on its way.
    due: Option<Instant>,
    pause: Duration,
    /// The object to create exists, and is being read.
    compares: bool,
    failure: Option<BucketError>,
}

/// The requests whose outcome is not known, each with its purpose.
#[derive(Debug)]
pub(super) struct Requests<T> {
    open: BTreeMap<RequestId, Open<T>>,
    made: u64,
    attempts: u64,
    failures: u64,
    uploaded: u64,
}

impl<T> Requests<T> {
    pub(super) fn new() -> Requests<T> {
        Requests { open: BTreeMap::new(), made: 0, attempts: 0, failures: 0, uploaded: 0 }
    }

    /// Adds a request that is first sent at `due`.
    pub(super) fn add(&mut self, purpose: T, request: Request, due: Instant) -> RequestId {
        self.made += 1;
        let open = Open {
            purpose,
            request,
            since: None,
            due: Some(due),
            pause: FIRST_PAUSE,
            compares: false,
            failure: None,
        };
        self.open.insert(RequestId(self.made), open);
        RequestId(self.made)
    }

    pub(super) fn has(&self, is_meant: impl Fn(&T) -> bool) -> bool {
        self.open.values().any(|open| is_meant(&open.purpose))
    }

    pub(super) fn purpose(&self, id: RequestId) -> Option<&T> {
        self.open.get(&id).map(|open| &open.purpose)
    }

    /// Ignores the replies to these requests.
    pub(super) fn cancel(&mut self, is_meant: impl Fn(&T) -> bool) {
        self.open.retain(|_, open| !is_meant(&open.purpose));
    }

    pub(super) fn poll(&mut self, now: Instant) -> Option<(RequestId, Request)> {
        let (id, open) = self.open.iter_mut().find(|(_, open)| open.due.is_some_and(|due| due <= now))?;
        open.due = None;
        open.since.get_or_insert(now);
        self.attempts += 1;
        Some(match &open.request {
            Request::Create { name, .. } if open.compares => {
                (*id, Request::Get { name: name.clone(), range: None })
            }
            request => (*id, request.clone()),
        })
    }

    /// Returns the outcome of a request, once it is known. [`Reply::Exists`] then means that the object has other bytes.
    pub(super) fn handle(&mut self, id: RequestId, reply: Reply, now: Instant) -> Option<(T, Reply)> {
        let open = self.open.get_mut(&id)?;
        let outcome = match (&open.request, std::mem::take(&mut open.compares), reply) {
            (Request::Create { .. }, false, Reply::Exists) => {
                (open.compares, open.due) = (true, Some(now));
                return None;
            }
            (Request::Create { bytes, .. }, true, Reply::Bytes(found)) if found != bytes => Ok(Reply::Exists),
            (Request::Create { bytes, .. }, true, Reply::Bytes(_))
            | (Request::Create { bytes, .. }, false, Reply::Done) => {
                self.uploaded += bytes.len() as u64;
                Ok(Reply::Done)
            }
            (Request::Get { .. }, _, reply @ (Reply::Bytes(_) | Reply::Absent))
            | (Request::List { .. }, _, reply @ Reply::Names(_))
            | (Request::Delete { .. }, _, reply @ Reply::Done) => Ok(reply),
            (_, _, Reply::Refused(why)) => Err(BucketError::Refused(why)),
            (_, _, Reply::Unavailable(why)) => Err(BucketError::Unavailable(why)),
            (_, true, Reply::Absent) => {
                Err(BucketError::Unavailable("another upload holds the name".to_owned()))
            }
            (_, _, reply) => Err(BucketError::Unavailable(format!("unexpected reply {reply:?}"))),
        };
        match outcome {
            Ok(reply) => self.open.remove(&id).map(|open| (open.purpose, reply)),
            Err(failure) => {
                self.failures += 1;
                (open.failure, open.due) = (Some(failure), Some(now.plus(open.pause)));
                open.pause = MAX_PAUSE.min(open.pause * 2);
                None
            }
        }
    }

    /// The time when a request is to be sent again.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.open.values().filter_map(|open| open.due).min()
    }

    /// The error of the oldest request that has failed or is slow.
    pub(super) fn trouble(&self, now: Instant) -> Option<BucketError> {
        let is_slow =
            || self.open.values().filter_map(|open| open.since).any(|since| now.since(since) >= SLOW);
        let failure = self.open.values().find_map(|open| open.failure.clone());
        failure.or_else(|| is_slow().then(|| BucketError::Unavailable("no answer".to_owned())))
    }

    pub(super) fn count(&self, status: &mut BucketStatus) {
        (status.requests, status.failed_requests) = (self.attempts, self.failures);
        status.uploaded_bytes = self.uploaded;
    }
}
