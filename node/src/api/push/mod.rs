//! Pushes all channels that match a pattern to a hub. [`run`] decides which logs are copied now, and [`log`] runs the lane of one.
//! [`progress`] keeps the cursors, [`finished`] the logs that have ended, and [`deletions`] reports those that are gone.

mod deletions;
mod finished;
mod log;
mod progress;
mod run;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use netchan_proto::{CursorName, Pattern, Settings};

use self::progress::Progress;
use crate::api::time_limit::RunInTime;
use crate::client::publisher::MemoryBudget;
use crate::driver::{NodeRuntime, Runtime};
use crate::error::{Error, ErrorCause, ErrorKind};
use crate::sync::Mutex;
use crate::target::{Remote, parse_pattern, parse_prefix};
use crate::wake::lock;

/// The unacknowledged records of all channels, beyond 64 KiB for each. One channel gets up to half of it.
const MEMORY: usize = 16 << 20;

type Listener = Box<dyn FnMut(Error) + Send>;

/// Settings of a push. Made by [`Node::push`](crate::Node::push).
///
/// The hub stores how far each log is copied, so a push continues exactly after an outage or a kill. A replaced disk has new logs,
/// whose records follow the earlier ones. Copies keep their keys, headers, codec and partitions, and get the hub's offsets and times.
///
/// # Examples
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let hub = netchan::Node::builder().data_dir(directory.path().join("hub")).listen("127.0.0.1:0").start().await?;
/// # let address = hub.local_addr().ok_or("not listening")?;
/// # let device = netchan::Node::builder().data_dir(directory.path().join("device")).start().await?;
/// device.sender("logs/app").open().await?.send("started").await?.durable().await?;
///
/// let to = format!("{address}/hosts/web1/");
/// assert_eq!(device.push("logs/**", &to).follow(false).run().await?, 1);
/// assert_eq!(hub.info("hosts/web1/logs/app").await?.records(), 1);
///
/// // The next push sends only what is new.
/// assert_eq!(device.push("logs/**", &to).follow(false).run().await?, 0);
/// # Ok(()) }
/// ```
#[must_use = "nothing happens before run()"]
pub struct PushBuilder<Rt: Runtime> {
    runtime: Arc<NodeRuntime<Rt>>,
    from: String,
    to: String,
    options: Options,
    on_error: Option<Listener>,
}

#[derive(Debug)]
struct Options {
    follows: bool,
    appends: bool,
    cursor: Option<String>,
    patience: Option<Duration>,
    settings: Settings,
}

impl<Rt: Runtime> PushBuilder<Rt> {
    pub(crate) fn new(runtime: Arc<NodeRuntime<Rt>>, from: &str, to: &str) -> PushBuilder<Rt> {
        let options = Options {
            follows: true,
            appends: true,
            cursor: None,
            patience: None,
            settings: Settings::default(),
        };
        PushBuilder { runtime, from: from.to_owned(), to: to.to_owned(), options, on_error: None }
    }

    /// Sets whether it goes on with new records and channels (the default), up to 1,024 channels at a time. Otherwise it
    /// ends once the present records are durable on the hub.
    pub fn follow(mut self, follow: bool) -> PushBuilder<Rt> {
        self.options.follows = follow;
        self
    }

    /// Sets whether a new copy may follow other records on the hub (the default), with a warning. Otherwise its channel fails with [`ErrorKind::Exists`], and
    /// the token needs the right to read.
    pub fn append(mut self, append: bool) -> PushBuilder<Rt> {
        self.options.appends = append;
        self
    }

    /// Shows in a cursor of each channel how far its records are durable on the hub. [`Retention::hold_cursors`](netchan_store::Retention::hold_cursors) then keeps
    /// the others, in a new channel from its first record, and [`Node::retire`](crate::Node::retire) can wait for them. The cursor does not decide where the push continues.
    ///
    /// A channel whose copy was replaced by other records then stops with [`ErrorKind::Exists`], until that copy or the cursor is deleted.
    pub fn cursor(mut self, name: impl AsRef<str>) -> PushBuilder<Rt> {
        self.options.cursor = Some(name.as_ref().to_owned());
        self
    }

    /// Adds settings of the channels that it creates. An existing copy that lacks their protection is refused with
    /// [`ErrorKind::Unprotected`]. By default a new copy has its source's mode of keys, and is a queue if that is one.
    /// The hub chooses the other settings.
    pub fn settings(mut self, settings: Settings) -> PushBuilder<Rt> {
        self.options.settings = self.options.settings.and(settings);
        self
    }

    /// Ends with [`ErrorKind::Unreachable`] after this time without a connection. By default it tries forever.
    pub fn give_up_after(mut self, time: Duration) -> PushBuilder<Rt> {
        self.options.patience = Some(time);
        self
    }

    /// Passes the errors after which the push goes on to `listener`, instead of logging them as warnings. A loss that no log would show
    /// otherwise goes to stderr.
    ///
    /// - [`ErrorKind::Gap`] and [`ErrorKind::Truncated`] tell of records that the source no longer has.
    /// - [`ErrorKind::Deleted`] and [`ErrorKind::MissedDeletions`] come as for a [receiver](crate::PatternBuilder::report_deletions), after
    ///   a gap for the records that the hub lacks. That includes the deletions since the last run. If the hub has no copy of such a
    ///   channel, only a [cursor](Self::cursor) tells whether it was pushed. Without one, there is no gap, and the deletion has the
    ///   cause [`UnknownEnd`](crate::ErrorCause::UnknownEnd).
    /// - [`ErrorKind::Unreachable`] comes once for each channel in an outage, or while the hub is full.
    /// - The cause [`RecordsLost`](crate::ErrorCause::RecordsLost) tells that the hub has lost records. They are sent again.
    /// - [`ErrorKind::Exists`] may only warn that a new copy follows other records.
    /// - Any other error has stopped one channel, or the cursors. A push that follows tries again, at least once a minute.
    pub fn on_error(self, listener: impl FnMut(Error) + Send + 'static) -> PushBuilder<Rt> {
        PushBuilder { on_error: Some(Box::new(listener)), ..self }
    }

    /// Runs the push, and returns the number of records that it has sent. One that follows ends only with an error.
    ///
    /// # Errors
    /// [`ErrorKind::Target`] for an invalid pattern or prefix; [`ErrorKind::Auth`] if the hub refuses the token; [`ErrorKind::Closed`] after a
    /// shutdown. One that does not follow also fails if no channel matches and no deleted one has matched its wildcard, and with the first error of a channel after it has copied the others.
    /// Without a [listener](Self::on_error), it likewise fails with the first loss that it has met. The next run continues after that.
    ///
    /// # Cancel safety
    /// Cancel safe: the next push continues after the records that have reached the hub.
    pub fn run(self) -> Rt::Output<Result<u64, Error>> {
        let PushBuilder { runtime, from, to, options, on_error } = self;
        Rt::try_run(async move {
            let ((source, pattern), (hub, prefix)) = (parse_pattern(&from)?, parse_prefix(&to)?);
            let prefix = prefix.as_str().to_owned();
            if !to.ends_with('/') || netchan_proto::ChannelName::new(&format!("{prefix}a")).is_err() {
                let text = format!("{to:?} is no prefix for names, such as HOST:PORT/hosts/web1/");
                return Err(Error::new(ErrorKind::Target, text));
            }
            runtime.require_port(&from).await?;
            runtime.require_port(&to).await?;
            if source.is_none() {
                let pushing = Arc::clone(&runtime);
                Rt::spawn_blocking(move || pushing.begin_upkeep()).await?;
            }
            let (on_error, sent) = (Mutex::new(on_error), AtomicU64::new(0));
            let cursor = options.cursor.as_deref().map(CursorName::new).transpose()?;
            let (memory, progress) = (MemoryBudget::new(MEMORY), Mutex::default());
            let mut push = Push {
                runtime,
                source,
                pattern,
                hub,
                prefix,
                cursor,
                pattern_cursor: None,
                options,
                on_error,
                untold_loss: Mutex::new(None),
                sent,
                memory,
                progress,
            };
            push.pattern_cursor = push.pattern_cursor_for(&to).await?;
            let push = Arc::new(push);
            let sent = run::run(Arc::clone(&push)).await?;
            lock(&push.untold_loss).take().map_or(Ok(sent), Err)
        })
    }
}

/// The state that the copies of all logs share.
struct Push<Rt: Runtime> {
    runtime: Arc<NodeRuntime<Rt>>,
    source: Option<Remote>,
    pattern: Pattern,
    hub: Option<Remote>,
    prefix: String,
    cursor: Option<CursorName>,
    pattern_cursor: Option<(Pattern, CursorName)>,
    options: Options,
    on_error: Mutex<Option<Listener>>,
    /// The first loss, if there is no listener.
    untold_loss: Mutex<Option<Error>>,
    sent: AtomicU64,
    memory: MemoryBudget,
    progress: Mutex<Progress>,
}

/// The consequence of an error for a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    /// Records are gone, or may be.
    Loss,
    /// All channels would meet it, so the push ends.
    Fatal,
    /// A node has not answered for the channel, and may do so later.
    Unanswered,
    /// It concerns one channel.
    OfChannel,
}

impl<Rt: Runtime> Push<Rt> {
    fn class_of(&self, error: &Error) -> Class {
        match error.kind() {
            kind if kind.is_loss() || error.why() == Some(ErrorCause::UnknownEnd) => Class::Loss,
            ErrorKind::MissedDeletions => Class::Loss,
            ErrorKind::Auth | ErrorKind::Version | ErrorKind::Config => Class::Fatal,
            ErrorKind::Unreachable if self.options.patience.is_some() => Class::Fatal,
            ErrorKind::Unreachable | ErrorKind::Closed => Class::Unanswered,
            _ if error.is_retryable() => Class::Unanswered,
            _ => Class::OfChannel,
        }
    }

    fn report(&self, error: Error) {
        if let Some(listener) = &mut *lock(&self.on_error) {
            return listener(error);
        }
        if self.class_of(&error) == Class::Loss {
            self.runtime.warn_of_loss(&error);
            lock(&self.untold_loss).get_or_insert(error);
        } else {
            tracing::warn!(%error, "the push goes on after an error");
        }
    }

    /// Repeats a request while its node cannot be reached, as long as the options allow.
    async fn patiently<T, F: Future<Output = Result<T, Error>>>(
        &self,
        request: impl Fn() -> F,
    ) -> Result<T, Error> {
        let (since, mut is_reported) = (self.runtime.now(), false);
        loop {
            let reply = request().await;
            let has_time = self.options.patience.is_none_or(|time| self.runtime.now().since(since) < time);
            match reply {
                Err(error) if error.is_retryable() && has_time => {
                    if !std::mem::replace(&mut is_reported, true) {
                        self.report(error);
                    }
                }
                reply => return reply,
            }
            self.runtime.pause(run::INTERVAL).await;
        }
    }
}

impl<Rt: Runtime> fmt::Debug for PushBuilder<Rt> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PushBuilder").field("from", &self.from).field("to", &self.to).finish_non_exhaustive()
    }
}
