//! Says how far sending is behind the files: at SIGUSR1, and when a file goes that is not sent.
//!
//! Bytes count until their records are durable in the channel, so that a channel out of reach is noticed too.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use anyhow::Result;
use netchan::AckFuture;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::continuing::Begin;
use super::directories::{Paths, Unopened};
use super::logs::TailInput;
use super::rejected::Rejected;
use crate::input::follow::{Log, Place, SavedPlace};
use crate::terminal::status::Status;
use crate::terminal::units::{bytes, counted, files_are};

/// Places of a file that are remembered until the records before them are durable.
const MAX_PLACES: usize = 1024;
/// A channel that is within reach acknowledges a record sooner.
const LONG_WAIT: Duration = Duration::from_secs(1);

/// Of more files, those that are sent whole are only counted.
const MAX_LISTED: usize = 8;
const ALL_SENT: &str = "all of it is in the channel";

/// How far each file is sent.
#[derive(Clone)]
pub(super) struct Lag {
    files: Arc<Mutex<BTreeMap<usize, File>>>,
    unopened: Unopened,
}

struct File {
    path: PathBuf,
    /// All before it is durable. Until the channel has told how far earlier runs got, it is what this machine remembers of that.
    durable: Option<Place>,
    /// The channel has told it.
    is_reached: bool,
    /// Lines of it were reported as lost.
    has_lost: bool,
    /// Since when some of its records have not been durable, until that is reported.
    waits_since: Option<Instant>,
    /// An earlier run has skipped all its lines, and this one has sent none.
    is_rejected: bool,
    /// Invalid lines of this run.
    skipped: u64,
    /// A file that exists once any run has skipped one.
    skip_mark: Option<SavedPlace>,
    /// The place after the last record that was sent.
    sent: Option<Place>,
    /// The places that are not durable yet, each with its acknowledgement and its bytes since the place before.
    pending: VecDeque<(AckFuture, Place, u64)>,
}

impl Lag {
    /// Prints the lag of each file when the signal comes.
    ///
    /// # Errors
    /// The signal cannot be handled.
    pub(super) fn report_on_signal(
        tails: Option<&[TailInput]>,
        all: Option<Paths>,
        unopened: Unopened,
        status: Status,
    ) -> Result<Lag> {
        let Some(tails) = tails else { return Ok(Lag { files: Arc::default(), unopened }) };
        tails.iter().for_each(|tail| unopened.add_versions(tail));
        let files = tails.iter().map(|tail| File::new(tail.log.path.clone(), tail.place.clone()));
        let lag = Lag { files: Arc::new(Mutex::new(files.enumerate().collect())), unopened };
        let mut asked = signal(SignalKind::user_defined1())?;
        let reported = lag.clone();
        tokio::spawn(async move {
            while asked.recv().await.is_some() {
                let all = all.as_ref().map(|all| all.borrow().clone());
                reported.report(&all.unwrap_or_default(), status);
            }
        });
        tokio::spawn(lag.clone().mention_removed(status));
        Ok(lag)
    }

    /// A sender begins with its file.
    pub(super) fn open(&self, at: usize, begin: &Begin) {
        if let Some(log) = &begin.log {
            let mut files = self.files();
            // It may have the sender that it had before gzip.
            files.retain(|other, file| *other == at || file.path != *log || file.is_reached);
            let file = files.entry(at).or_insert_with(|| File::new(log.clone(), None));
            file.skip_mark = begin.saved.as_ref().map(SavedPlace::skip_mark);
            file.is_rejected = begin.rejected.as_ref().is_some_and(Rejected::is_set);
        }
        begin.place.iter().for_each(|place| self.set_place(at, place));
    }

    pub(super) fn close(&self, at: usize) {
        self.files().remove(&at);
    }

    pub(super) fn set_lost(&self, at: usize) {
        self.files().entry(at).and_modify(|file| file.has_lost = true);
    }

    pub(super) fn add_skipped(&self, at: usize) {
        let mut files = self.files();
        let Some(file) = files.get_mut(&at) else { return };
        if let (0, Some(mark)) = (file.skipped, &file.skip_mark) {
            // Without it, only SIGUSR1 knows less after a restart.
            let _ = mark.write(b"", false);
        }
        file.skipped += 1;
    }

    /// The next record of a file is at this place.
    pub(super) fn set_place(&self, at: usize, place: &Place) {
        if let Some(file) = self.files().get_mut(&at) {
            file.sent = Some(place.clone());
            if !std::mem::replace(&mut file.is_reached, true) {
                file.durable = Some(place.clone());
            }
        }
    }

    /// So many more bytes of a file were sent, and are durable when `durable` is ready.
    pub(super) fn add(&self, at: usize, count: usize, durable: AckFuture) {
        let mut files = self.files();
        let Some(file) = files.get_mut(&at) else { return };
        let Some(sent) = &mut file.sent else { return };
        file.is_rejected = false;
        sent.pass(count as u64);
        let sent = sent.clone();
        file.forget_durable();
        if file.pending.is_empty() {
            file.waits_since = Some(Instant::now());
        }
        let merged = if file.pending.len() == MAX_PLACES { file.pending.pop_back() } else { None };
        file.pending.push_back((durable, sent, count as u64 + merged.map_or(0, |(.., count)| count)));
    }

    /// An export is read from its first row. Warns once if the rows of the one before have been waiting for the channel.
    pub(super) fn mention_held(&self, at: usize, status: Status) {
        let mut files = self.files();
        let Some(file) = files.get_mut(&at) else { return };
        file.forget_durable();
        if !file.pending.is_empty()
            && file.waits_since.take_if(|since| since.elapsed() >= LONG_WAIT).is_some()
        {
            status.warn(format_args!(
                "{}: rows of its earlier versions are not in the channel yet. They are kept for it, but only while this command runs",
                file.path.display()
            ));
        }
    }

    /// Names each file whose lines only this command still has, once it has been so at two looks.
    async fn mention_removed(self, status: Status) {
        let (mut gone, mut named) = (BTreeSet::new(), BTreeSet::new());
        loop {
            sleep(LONG_WAIT).await;
            let mut waiting = self.unsent_logs(true);
            for file in self.files().values_mut() {
                file.forget_durable();
                waiting.extend((!file.pending.is_empty()).then(|| file.path.clone()));
            }
            named.retain(|log| waiting.contains(log));
            waiting.retain(|log| !named.contains(log) && !has_files(log));
            for log in waiting.intersection(&gone) {
                status.warn_often("removed", format_args!(
                    "{} was moved or removed before the channel had it: unless it is still among the given files, it is lost if this command ends first",
                    log.display()
                ));
                named.insert(log.clone());
            }
            gone = waiting;
        }
    }

    /// Names the logs that have appeared while the channel did not answer.
    pub(super) fn mention_unopened(&self, status: Status) {
        if let Some(files) = files_are(&self.unopened_logs(true)) {
            status.warn(format_args!(
                "{files} not sent yet, since the channel has not answered: keep such files"
            ));
        }
        self.mention_gone(status);
    }

    /// The command ends: names the files of which it has read records that are neither known to be durable nor in a file any more.
    pub(super) fn mention_dropped(&self, status: Status) {
        let mut files = self.files();
        let paths: Vec<PathBuf> = files.values().map(|file| file.path.clone()).collect();
        for file in files.values_mut() {
            file.forget_durable();
            let read = file.bytes_pending();
            if read > 0
                && Place::bytes_after(file.durable.as_ref(), &file.path, &paths).is_ok_and(|left| left < read)
            {
                status.warn(format_args!(
                    "{}: lines that were read from files which are gone, moved or replaced now were not acknowledged, and may be lost",
                    file.path.display()
                ));
            }
        }
    }

    /// Returns whether a log is gone or replaced of which nothing was sent.
    pub(super) fn has_gone(&self) -> bool {
        !self.unopened_logs(false).is_empty() || !self.unopened.replaced().is_empty()
    }

    fn mention_gone(&self, status: Status) {
        if let Some(files) = files_are(&self.unopened.replaced()) {
            status.warn(format_args!(
                "{files} replaced, and earlier versions are not sent yet: when this command ends, they are lost"
            ));
        }
        if let Some(files) = files_are(&self.unopened_logs(false)) {
            status.warn(format_args!(
                "{files} gone, and not sent yet: when this command ends, such files are lost"
            ));
        }
    }

    fn unopened_logs(&self, exist: bool) -> Vec<PathBuf> {
        self.unsent_logs(!exist).into_iter().filter(|log| has_files(log) == exist).collect()
    }

    /// The logs that have appeared while the channel did not answer, and `with_first` those from the start that it has nothing of.
    fn unsent_logs(&self, with_first: bool) -> BTreeSet<PathBuf> {
        let mut logs = self.unopened.paths().clone();
        let is_unsent =
            |file: &&File| !file.is_reached && file.durable.as_ref().is_some_and(Place::is_before_content);
        logs.extend(
            self.files().values().filter(|file| with_first && is_unsent(file)).map(|file| file.path.clone()),
        );
        logs
    }

    /// `all` are the logs of followed directories, of which some may have no sender yet.
    fn report(&self, all: &[PathBuf], status: Status) {
        self.mention_gone(status);
        let mut files = self.files();
        let paths: Vec<PathBuf> = files.values().map(|file| file.path.clone()).collect();
        for log in all.iter().filter(|log| !paths.contains(log) && log.exists()) {
            if let Ok(left) = Place::bytes_after(None, log, all) {
                status.warn(format_args!(
                    "{}: up to {} are not in the channel: it has just appeared, the channel has not answered, or an earlier message says why it is left out",
                    log.display(),
                    bytes(left)
                ));
            }
        }
        if files.is_empty() && all.is_empty() {
            status.warn("there are no files to send yet");
        }
        let mut whole = 0;
        for file in files.values_mut() {
            file.forget_durable();
            let path = file.path.display();
            let when_sent = match file.skipped {
                0 if file.is_rejected => {
                    "none of it is in the channel: an earlier run has skipped all its lines as invalid".into()
                }
                0 if file.skip_mark.as_ref().is_some_and(|mark| mark.read().is_some()) => {
                    "an earlier run has skipped invalid lines under this name; nothing else waits to be sent"
                        .into()
                }
                0 => ALL_SENT.into(),
                skipped => format!(
                    "this run has skipped {}; nothing else waits to be sent",
                    counted(skipped, "invalid line")
                ),
            };
            let read = file.bytes_pending();
            match Place::bytes_after(file.durable.as_ref(), &file.path, &paths) {
                Ok(left) if left < read => status.warn(format_args!(
                    "{path}: at least {} are not in the channel yet. Some are from files that are gone, and are lost if this command stops",
                    bytes(read)
                )),
                Ok(0) if file.has_lost => status.warn(format_args!("{path}: {when_sent}, apart from what was reported as lost")),
                Ok(0) if when_sent == ALL_SENT && paths.len() > MAX_LISTED => whole += 1,
                Ok(0) => status.warn(format_args!("{path}: {when_sent}")),
                Ok(left) if !file.is_reached => status.warn(format_args!(
                    "{path}: up to {} are not in the channel, which has not been reached yet. Rotated files that are deleted before that are neither counted nor sent",
                    bytes(left)
                )),
                Ok(left) => status.warn(format_args!("{path}: {} are not in the channel yet", bytes(left))),
                Err(error) => status.warn(format_args!("{path} cannot be read: {error}")),
            }
        }
        if whole > 0 {
            status.warn(format_args!(
                "all lines of {whole} {}files are in the channel",
                if whole < paths.len() { "other " } else { "" }
            ));
        }
    }

    fn files(&self) -> MutexGuard<'_, BTreeMap<usize, File>> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns whether the log or one of its rotated files exists.
fn has_files(log: &Path) -> bool {
    log.exists() || !Log::alone(log.to_owned()).with_all_rotated(&[]).rotated.is_empty()
}

impl File {
    fn new(path: PathBuf, durable: Option<Place>) -> File {
        File {
            path,
            durable,
            is_reached: false,
            has_lost: false,
            is_rejected: false,
            waits_since: None,
            skipped: 0,
            skip_mark: None,
            sent: None,
            pending: VecDeque::new(),
        }
    }

    fn bytes_pending(&self) -> u64 {
        self.pending.iter().map(|(.., count)| count).sum()
    }

    fn forget_durable(&mut self) {
        let mut context = Context::from_waker(Waker::noop());
        while let Some((durable, ..)) = self.pending.front_mut()
            && matches!(Pin::new(durable).poll(&mut context), Poll::Ready(Ok(())))
        {
            self.durable = self.pending.pop_front().map(|(_, place, _)| place);
            self.waits_since = Some(Instant::now());
        }
    }
}
