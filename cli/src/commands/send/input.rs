//! The input of `send`, and the thread that reads it.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::{Result, anyhow};
use netchan::Target;
use netchan_formats::{LineFormat, RecordBuilder, RecordDefaults};
use netchan_pipeline::follow::{self, Logs};
use netchan_proto::batch::known_headers::JOB_DELAY;
use netchan_tail::{Options, names};
use tokio::sync::mpsc;

use super::file_events::Wording;
use super::followed::{self, MAX_FILES};
use super::following::Following;
use super::forgotten;
use super::options::{split, written};
use super::sender::{Channel, ChannelSender};
use crate::args;
use crate::input::files::{self, Reading, Source};
use crate::input::{Step, on_a_thread};
use crate::terminal::progress::{Progress, Unit};
use crate::terminal::status::Status;

/// Steps that the reading thread may be ahead of the sender.
const READ_AHEAD: usize = 8;

/// The steps of an [`Input`].
pub(super) enum Steps {
    Once(mpsc::Receiver<Result<Step>>),
    Logs(Logs),
}

pub(super) enum Input {
    /// Read from beginning to end.
    Once(Vec<Source>),
    /// Files that are sent over several runs. Their steps wait for [`read`](Self::read).
    Logs(Following, Option<follow::Steps>),
}

impl Input {
    /// Looks at the inputs that the command line names.
    ///
    /// # Errors
    /// One cannot be read, or not from its beginning though that is needed.
    pub(super) fn open(
        options: &Options,
        args: &args::Send,
        target: &Target,
        status: Status,
    ) -> Result<Input> {
        if args.resume || args.follow {
            let (following, steps) = Following::start(options.clone(), args, target, status)?;
            return Ok(Input::Logs(following, Some(steps)));
        }
        let files = files::inputs(&args.files, &written(args), status)?;
        mention_order(&files[..files.len().min(MAX_FILES)], status);
        files::sources(&files).map(Input::Once)
    }

    /// Prints the messages about files that are sent over several runs.
    pub(super) fn wording(&self) -> Option<Arc<Wording>> {
        match self {
            Input::Once(_) => None,
            Input::Logs(following, _) => Some(Arc::clone(&following.wording)),
        }
    }

    /// Returns true if a part of it can be read only once.
    pub(super) fn is_piped(&self) -> bool {
        matches!(self, Input::Once(sources) if sources.iter().any(|source| source.len().is_none()))
    }

    /// Returns a progress bar over the files, if a person watches and their length is known.
    pub(super) fn progress(&self, args: &args::Send, status: Status) -> Progress {
        let total: Option<u64> = match self {
            _ if !status.is_watched() || args.follow => None,
            Input::Once(sources) => sources.iter().map(Source::len).sum(),
            Input::Logs(following, _) => Some(following.unsent),
        };
        total.map_or_else(Progress::none, |total| Progress::new(Some(total), Unit::Bytes))
    }

    /// Returns the steps. For files that are sent over several runs, it waits until `sender` has reached the channel.
    ///
    /// # Errors
    /// The channel is closed, or the command contradicts an earlier one.
    pub(super) async fn read(
        &mut self,
        sender: &ChannelSender,
        channel: Channel<'_>,
        options: &Options,
        status: Status,
    ) -> Result<Steps> {
        let sources = match self {
            Input::Once(sources) => std::mem::take(sources),
            Input::Logs(following, steps) => {
                sender.reached().await?;
                let id = channel.id(sender).await?;
                forgotten::check_logs(channel, options, &following.followed, id)?;
                following.wording.has_records.store(sender.has_records().await, Ordering::Relaxed);
                let steps = steps.take().ok_or_else(|| anyhow!("the input was read already"))?;
                return Ok(Steps::Logs(Logs::new(following.reader.clone(), steps, id)));
            }
        };
        let files: Vec<_> = sources.iter().filter_map(Source::path).collect();
        followed::check(&files, options, channel, sender, status).await?;
        let Options { split, limit, needs_utf8, skips_invalid: skips, .. } = options.clone();
        let steps = on_a_thread(READ_AHEAD, move |out| {
            let mut give =
                |step| out.blocking_send(Ok(step)).map_err(|_| anyhow!("the input is not needed any more"));
            // Nobody is left to tell if the sender has gone.
            if let Err(error) =
                files::read(sources, &Reading { split, limit, needs_utf8, skips, status }, &mut give)
            {
                let _ = out.blocking_send(Err(error));
            }
        })?;
        Ok(Steps::Once(steps))
    }

    /// Has the steps of `--follow` end after the lines that the files have. [`stop`](Self::stop) then names the unsent ones.
    pub(super) fn drain(&self) {
        if let Input::Logs(following, _) = self {
            following.drain();
        }
    }

    /// Stops following. Returns true if a warning has said that this loses lines.
    pub(super) async fn stop(&self) -> bool {
        matches!(self, Input::Logs(following, _) if following.stop().await)
    }
}

/// Says so if a log is given before one of its rotated files, as a shell's `app.log*` does it.
fn mention_order(files: &[PathBuf], status: Status) {
    let is_late =
        |(at, file): &(usize, &PathBuf)| files[..*at].iter().any(|log| names::is_rotation(file, log));
    if let Some((_, file)) = files.iter().enumerate().find(is_late) {
        status.tell(format_args!("the files are sent in the given order, so {} comes after its log: --resume sends the oldest first", file.display()));
    }
}

/// How records are built from the input.
pub(super) fn record_builder(args: &args::Send) -> RecordBuilder {
    let format = match (&args.key_delimiter, &args.key_field) {
        (Some(delimiter), _) => LineFormat::Keyed(delimiter.0.clone()),
        // The name of a column may have dots.
        (None, Some(path)) if args.csv => LineFormat::KeyField(vec![path.0.join(".")]),
        (None, Some(path)) => LineFormat::KeyField(path.0.clone()),
        (None, None) if args.json => LineFormat::Json,
        (None, None) => LineFormat::Payload,
    };
    let mut defaults = RecordDefaults::default();
    defaults.key = args.key.clone();
    defaults.headers = args.headers.clone();
    let millis = args.delay.map(|delay| u64::try_from(delay.as_millis()).unwrap_or(u64::MAX));
    defaults.headers.extend(millis.map(|millis| (JOB_DELAY.to_owned(), millis.to_string())));
    defaults.event_time = args.event_time.clone();
    defaults.allows_bad_time = args.allow_bad_time;
    defaults.content_type = args.content_type.clone().map(String::from);
    RecordBuilder::new(format, split(args).is_lines(), defaults)
}
