//! The trait of a bucket, and the options for using one.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use netchan_proto::bucket::{BucketMode, Reply, Request};
use netchan_proto::limits::MAX_EXTENT;

use crate::{Clock, SystemClock};

/// The limits of the takeover time. The upper one is also that of the time between entries.
const MIN_TAKEOVER: Duration = Duration::from_millis(100);
const MAX_TIME: Duration = Duration::from_secs(24 * 60 * 60);
const DEFAULT_TAKEOVER: Duration = Duration::from_secs(5);

/// A prefix in an object store that can create an object on the condition that its name is free.
pub trait Bucket: Send + Sync + fmt::Debug {
    /// Names the bucket and the prefix in messages, and in the data directory. It has no secret, and at most 2,048 bytes.
    fn url(&self) -> &str;

    /// Begins one attempt of a request, without blocking. Calls `done` with the outcome, at the latest after a timeout.
    fn send(&self, request: Request, done: Box<dyn FnOnce(Reply) + Send>);

    /// Like [`send`](Self::send) with [`Request::List`], but the reply may leave out names that sort before `names.start` or after
    /// `names.end`, and these two. A long history has millions of objects, so implement it if the server can. By default it lists them all.
    fn list_between(&self, folder: &'static str, names: Range<String>, done: Box<dyn FnOnce(Reply) + Send>) {
        let _ = names;
        self.send(Request::List { folder }, done);
    }
}

impl<B: Bucket + ?Sized> Bucket for Arc<B> {
    fn url(&self) -> &str {
        (**self).url()
    }

    fn send(&self, request: Request, done: Box<dyn FnOnce(Reply) + Send>) {
        (**self).send(request, done);
    }

    fn list_between(&self, folder: &'static str, names: Range<String>, done: Box<dyn FnOnce(Reply) + Send>) {
        (**self).list_between(folder, names, done);
    }
}

/// A bucket, and how a node uses it.
#[derive(Clone, derive_more::Debug)]
#[must_use]
pub struct BucketOptions {
    pub(super) bucket: Arc<dyn Bucket>,
    /// The mode and the takeover time that were asked for.
    mode: Option<BucketMode>,
    takeover: Option<Duration>,
    /// Those that the bucket has, which hold otherwise.
    kept_mode: BucketMode,
    kept_takeover: Option<Duration>,
    pub(super) local_size: Option<u64>,
    interval: Option<Duration>,
    pub(super) history: Option<Duration>,
    /// For a restore: its result may continue a backup whose node has not stopped.
    pub(super) takes_over: bool,
    /// A backup does not start without an answer of the bucket.
    pub(super) needs_answer: bool,
    #[debug(skip)]
    pub(super) clock: Arc<dyn Clock>,
    /// The largest extent. The sizes of objects follow from it.
    pub(super) extent_len: u32,
    /// The entries between two checkpoints.
    pub(super) checkpoint_entries: u64,
}

impl BucketOptions {
    /// Uses `bucket` in the mode that it has, with all records on the disk too. A new bucket is a backup.
    pub fn new(bucket: impl Bucket + 'static) -> BucketOptions {
        BucketOptions {
            bucket: Arc::new(bucket),
            mode: None,
            takeover: None,
            kept_mode: BucketMode::Backup,
            kept_takeover: None,
            local_size: None,
            interval: None,
            history: None,
            takes_over: false,
            needs_answer: false,
            clock: Arc::new(SystemClock),
            extent_len: MAX_EXTENT,
            checkpoint_entries: 1000,
        }
    }

    /// Sets whether acknowledgements wait for the bucket, so that another node can take over. The mode stays with the bucket
    /// until an owner sets another one.
    pub fn mode(mut self, mode: BucketMode) -> BucketOptions {
        self.mode = Some(mode);
        self
    }

    /// Keeps about this many bytes of segments on the disk, and reads older ones from the bucket. The newest segment of each channel
    /// stays, and so does all that the bucket lacks.
    pub fn local_size(mut self, bytes: u64) -> BucketOptions {
        self.local_size = Some(bytes);
        self
    }

    /// The least mean time between two uploads of small changes, up to a day. It bounds the number of requests. Default: 1 s in
    /// backup mode, 100 ms in safe mode.
    pub fn interval(mut self, time: Duration) -> BucketOptions {
        self.interval = Some(time.min(MAX_TIME));
        self
    }

    /// The time that this node may be silent in safe mode before a follower takes over, from 100 ms to a day. By default
    /// it is that of the bucket's previous owner, and at first 5 s.
    pub fn takeover(mut self, time: Duration) -> BucketOptions {
        self.takeover = Some(time);
        self
    }

    /// Keeps what is deleted or changed for this long, so that [`Restore::at`](super::Restore::at) can bring back any moment of it. Zero
    /// ends the history. By default the node goes on as the bucket's previous owner did, and a new bucket keeps none.
    pub fn history(mut self, time: Duration) -> BucketOptions {
        self.history = Some(time);
        self
    }

    /// Makes the start fail if the bucket does not answer, also in backup mode.
    #[doc(hidden)]
    pub fn needs_answer(self) -> BucketOptions {
        BucketOptions { needs_answer: true, ..self }
    }

    /// Sets the clock of the history and of the owner's lease, for simulations.
    #[doc(hidden)]
    pub fn clock(self, clock: Arc<dyn Clock>) -> BucketOptions {
        BucketOptions { clock, ..self }
    }

    /// Makes objects small and checkpoints frequent, for simulations.
    #[doc(hidden)]
    pub fn scaled(self, extent_len: u32, checkpoint_entries: u64) -> BucketOptions {
        BucketOptions { extent_len: extent_len.clamp(1, MAX_EXTENT), checkpoint_entries, ..self }
    }

    /// Notes what is known of the bucket's own settings.
    pub(super) fn inherit(&mut self, is_safe: bool, takeover: Option<Duration>) {
        self.kept_mode = if is_safe { BucketMode::Safe } else { BucketMode::Backup };
        self.kept_takeover = takeover;
    }

    pub(super) fn mode_in_use(&self) -> BucketMode {
        self.mode.unwrap_or(self.kept_mode)
    }

    pub(super) fn is_safe(&self) -> bool {
        self.mode_in_use() == BucketMode::Safe
    }

    pub(super) fn takeover_time(&self) -> Duration {
        self.takeover.or(self.kept_takeover).unwrap_or(DEFAULT_TAKEOVER).clamp(MIN_TAKEOVER, MAX_TIME)
    }

    pub(super) fn entry_interval(&self) -> Duration {
        self.interval.unwrap_or(Duration::from_millis(if self.is_safe() { 100 } else { 1000 }))
    }
}

impl<B: Bucket + 'static> From<B> for BucketOptions {
    fn from(bucket: B) -> BucketOptions {
        BucketOptions::new(bucket)
    }
}
