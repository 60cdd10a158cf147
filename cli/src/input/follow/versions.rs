//! Keeps copies of an export while the channel has not told where to begin in it: the next export may replace it before that.
//!
//! The copies are files without a name in the data directory, so they end with the command.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Result;

use super::backup::is_start_of;
use super::current::{Current, End};
use super::place::Note;
use super::{Known, Out, Place, SavedPlace, SentLog, Tail, packed, rotation, rows};
use crate::input::Step;
use crate::input::content::{Content, Version};
use crate::terminal::status::Status;
use crate::terminal::units::counted;

/// A channel that is within reach has answered by then.
const WAIT: Duration = Duration::from_secs(1);
/// Bytes of one copy, and of those of all exports.
const MAX_LEN: u64 = 16 << 20;
pub(super) const MAX_TOTAL: u64 = 256 << 20;
/// Each copy has a file descriptor, and counts as so many bytes at least.
const MIN_LEN: u64 = 2 << 20;

/// The copies of one export. By default none are made.
#[derive(Clone, Debug, Default)]
pub(crate) struct Versions(Arc<Mutex<Option<Copies>>>);

#[derive(Debug)]
struct Copies {
    dir: SavedPlace,
    /// A file with this place was sent, at least in part.
    sent: Option<Place>,
    since: Instant,
    status: Status,
    /// The export at the last look, and whether that version was dealt with.
    last: Option<(Version, bool)>,
    /// The oldest first.
    all: Vec<Content>,
}

impl Versions {
    /// For the export whose place is saved in `dir`, and was `sent` when the command began.
    pub(crate) fn keep(dir: SavedPlace, sent: Option<Place>, status: Status) -> Versions {
        let sent = sent.filter(|place| place.offset > 0);
        Versions(Arc::new(Mutex::new(Some(Copies {
            dir,
            sent,
            since: Instant::now(),
            status,
            last: None,
            all: Vec::new(),
        }))))
    }

    /// Drops the copies of which the channel has rows, as it knows or one of this machine's `lists` does. Blocks.
    pub(crate) fn drop_sent(&self, known: &Known, lists: impl FnOnce() -> Vec<SentLog>) {
        let mut copies = self.copies();
        let Some(Copies { all, .. }) = copies.as_mut().filter(|copies| !copies.all.is_empty()) else {
            return;
        };
        let lists = lists();
        let is_noted = |copy: &Content| match known.note.parse() {
            Ok(Note::Place { sequence, place }) => {
                (place.offset > 0 || known.sequence > sequence) && place.is_in(copy).unwrap_or(false)
            }
            _ => false,
        };
        let is_listed = |copy: &Content| {
            lists
                .iter()
                .flat_map(|list| &list.files)
                .any(|sent| sent.place.line + sent.more > 1 && sent.is_start_of(copy))
        };
        all.retain(|copy| !is_noted(copy) && !is_listed(copy));
    }

    /// Bytes that the copies count as.
    pub(super) fn len(&self) -> u64 {
        self.copies()
            .iter()
            .flat_map(|copies| &copies.all)
            .flat_map(Content::version)
            .map(|copy| copy.len.max(MIN_LEN))
            .sum()
    }

    /// Copies the export if it is as it was at the last look, and has at most `room` bytes. Blocks.
    pub(super) fn look(&self, log: &Path, room: u64) {
        let mut copies = self.copies();
        let Some((copies, metadata)) =
            copies.as_mut().and_then(|copies| Some((copies, fs::metadata(log).ok()?)))
        else {
            return;
        };
        let version = Version::of(&metadata);
        if copies.last.is_none_or(|(last, _)| last != version) {
            copies.last = Some((version, false));
        } else if copies.last == Some((version, false)) && copies.since.elapsed() >= WAIT {
            copies.last = Some((version, true));
            if room >= MIN_LEN && (1..=MAX_LEN.min(room)).contains(&version.len) {
                // Without the copy, the history reports the loss.
                let _ = copies.add(log, version);
            }
        }
    }

    fn copies(&self) -> MutexGuard<'_, Option<Copies>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Copies {
    fn add(&mut self, log: &Path, version: Version) -> io::Result<()> {
        let (file, mut copy) = (File::open(log)?, self.dir.unnamed()?);
        io::copy(&mut (&file).take(version.len), &mut copy)?;
        let copy = Content::new(copy, true)?;
        let is_whole = Version::of(&file.metadata()?) == version && packed::damage(&copy, log).is_none();
        if is_whole && !self.sent.as_ref().map_or(Ok(false), |place| place.is_in(&copy))? {
            self.all.pop_if(|last| is_start_of(last, &copy));
            self.all.push(copy);
            if self.all.len() == 2 {
                self.status.warn(format_args!(
                    "{} was replaced while the channel is out of reach: its earlier versions are kept for it, but only while this command runs",
                    log.display()
                ));
            }
        }
        Ok(())
    }
}

impl Tail {
    /// Ends the copying, and hands over the rows of the copies that no file has any more. To be called before the log is read.
    pub(super) fn read_versions(&mut self, out: Out<'_>) -> Result<()> {
        let Some(Copies { all: mut rest, .. }) = self.versions.copies().take() else { return Ok(()) };
        if rest.is_empty()
            || self.is_left.load(Ordering::Relaxed)
            || !rows::is_export(&self.path, &self.options)
            || !rotation::rotated(&self.path, &self.options.files)?.is_empty()
        {
            return Ok(());
        }
        let log = self.open_log()?.map(|(content, _)| content).or(self.first_file.take());
        // An export may be caught while it is written, or come again with more rows.
        let mut all = Vec::new();
        while let Some(copy) = rest.pop() {
            match log.iter().chain(&all).any(|later| is_start_of(&copy, later)) {
                true => self.history.pass(&copy),
                false => all.insert(0, copy),
            }
        }
        // A file that was removed is still open.
        self.first_file = log.filter(|log| !all.iter().any(|copy| is_start_of(log, copy)));
        let (path, count) = (self.path.display(), counted(all.len() as u64, "earlier version"));
        match (all.is_empty(), &self.current) {
            (true, _) => {}
            (false, Some(_)) => {
                return out(Step::Lost(format!(
                    "{path} has the sent rows again: the channel lacks {count} from while it was out of reach"
                )));
            }
            (false, None) => self.options.status.tell(format_args!(
                "{path}: sending {count} from while the channel was out of reach, each whole"
            )),
        }
        let mut name = self.path.clone();
        name.as_mut_os_string().push(" (earlier version)");
        for copy in all {
            self.history.pass(&copy);
            Current::after(i64::MAX, copy, name.clone(), false)?.read(&self.options, End::Last, out)?;
        }
        Ok(())
    }
}
