//! Keeps copies of an export while the channel has not told where to begin in it: the next export may replace it before that.
//!
//! The copies are files without a name in the data directory, so they end with the command.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::backup::is_start_of;
use super::place::Note;
use super::{Known, Place, SavedPlace, SentLog, packed};
use crate::input::content::{Content, Version};
use crate::terminal::status::Status;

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
    /// A file that ends at this place was sent, and needs no copy.
    sent: Option<Place>,
    /// The places in any file up to which the channel has its rows.
    reached: Vec<Place>,
    has_warned: bool,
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
        Versions(Arc::new(Mutex::new(Some(Copies {
            dir,
            sent,
            reached: Vec::new(),
            has_warned: false,
            since: Instant::now(),
            status,
            last: None,
            all: Vec::new(),
        }))))
    }

    /// Notes which rows the channel has, as it knows or one of this machine's `lists` does. Blocks.
    pub(crate) fn set_reached(&self, known: &Known, lists: impl FnOnce() -> Vec<SentLog>) {
        let mut copies = self.copies();
        let Some(copies) = copies.as_mut().filter(|copies| !copies.all.is_empty()) else { return };
        let mut places: Vec<_> = lists()
            .into_iter()
            .flat_map(|mut list| list.files.pop())
            .map(|sent| (sent.place, sent.more))
            .collect();
        if let Ok(Note::Place { sequence, place }) = known.note.parse() {
            places.push((place, known.sequence.saturating_sub(sequence)));
        }
        // After a kill, the channel has an unknown number of lines after the place. The history reports such a copy as lost.
        let is_doubtful = |copy: &Content| places.iter().any(|(place, more)| *more > 0 && has(copy, place));
        copies.all.retain(|copy| !is_doubtful(copy));
        copies.reached = places.into_iter().map(|(place, _)| place).filter(|place| place.line > 1).collect();
    }

    /// Ends the copying. Returns the copies, the oldest first, and the places up to which the channel has rows.
    pub(super) fn take(&self) -> Option<(Vec<Content>, Vec<Place>)> {
        self.copies().take().map(|copies| (copies.all, copies.reached))
    }

    /// Returns whether copies are still made.
    pub(crate) fn is_open(&self) -> bool {
        self.copies().is_some()
    }

    /// Returns whether it has the copy of a version that another one has replaced.
    pub(crate) fn has_earlier(&self) -> bool {
        self.copies().as_ref().is_some_and(|copies| copies.all.len() > 1)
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
        if is_whole && !self.sent.as_ref().is_some_and(|place| ends_at(&copy, place)) {
            self.all.pop_if(|last| is_start_of(last, &copy));
            self.all.push(copy);
            if self.all.len() > 1 && !std::mem::replace(&mut self.has_warned, true) {
                self.status.warn(format_args!(
                    "{} was replaced while the channel is out of reach: its earlier versions are kept for it, but only while this command runs",
                    log.display()
                ));
            }
        }
        Ok(())
    }
}

pub(super) fn has(copy: &Content, place: &Place) -> bool {
    place.is_in(copy).unwrap_or(false)
}

pub(super) fn ends_at(copy: &Content, place: &Place) -> bool {
    copy.len().is_ok_and(|len| len == place.offset) && has(copy, place)
}
