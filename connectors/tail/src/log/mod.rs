//! One log during a run: it carries out what the planner decides.
//!
//! [`look`] brings the ledger up to date with the files, and [`answer`] with the channel. [`read`] turns a generation into steps, and [`finish`]
//! ends it. [`hold`] keeps unsent files open.

mod answer;
mod finish;
mod hold;
mod look;
mod measure;
mod read;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use netchan_proto::ProducerId;

pub(crate) use self::hold::MAX_HELD_BYTES;
use self::read::Reading;
use crate::disk::{Disk, SECOND, Time, between};
use crate::event::{Event, EventKind};
use crate::fs::content::Content;
use crate::fs::inputs::Inputs;
use crate::fs::listing::Listings;
use crate::fs::snapshot::{Held, Scanner};
use crate::ledger::store::{Saved, Store};
use crate::ledger::{Generation, Key, Kind, Ledger, Location, Position, State};
use crate::options::Options;
use crate::plan::schedule::{Action, Schedule};
use crate::step::Step;

/// The things that all logs of a follower share.
pub(crate) struct Context {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) options: Options,
    pub(crate) store: Option<Store>,
    pub(crate) inputs: Inputs,
    pub(crate) listings: Listings,
    /// The logs of this run, by their paths.
    pub(crate) heads: BTreeMap<PathBuf, Key>,
    /// The logs that are gone and whose ledgers are only on disk, each with the time of its last line.
    pub(crate) unloaded: BTreeMap<Key, Time>,
    /// The log of each producer that has a sender.
    pub(crate) senders: BTreeMap<u128, Key>,
    pub(crate) steps: VecDeque<(ProducerId, Step)>,
    pub(crate) events: VecDeque<Event>,
}

impl Context {
    pub(crate) fn report(&mut self, path: &Path, kind: EventKind) {
        self.events.push_back(Event { path: path.to_owned(), kind });
    }

    /// Returns true if another command follows a ledger's log now.
    pub(crate) fn is_followed_by_other(&self, ledger: &Ledger) -> bool {
        ledger.command != self.options.command
            && self.store.as_ref().and_then(|store| store.follower(ledger)).is_some()
    }

    fn scanner(&mut self) -> Scanner<'_> {
        Scanner { disk: &*self.disk, listings: &mut self.listings, inputs: &self.inputs, heads: &self.heads }
    }
}

/// The part that a ledger has in this run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Duty {
    /// It only tells what another command has sent.
    #[default]
    None,
    /// Its files are aligned, to find the given rotations that are still to be added.
    Observe,
    Send,
    /// The same for a file that a link has pointed to before, if the channel has that or an earlier one.
    SendIfBegun,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Sender {
    #[default]
    Closed,
    Asked,
    Open,
}

/// The part of a ledger that its file lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Unsaved {
    #[default]
    Nothing,
    /// The progress of the generation at this index.
    Progress(usize),
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    Busy,
    /// It waits for the channel.
    Blocked,
    /// It waits for a later scan.
    Waiting,
    Idle,
}

/// The terms on which a run sends a log.
#[derive(Debug, Default)]
pub(crate) struct Terms {
    pub(crate) duty: Duty,
    /// The path from which its producer is derived, and the one that its records name, if these are not its own.
    pub(crate) known_as: Option<PathBuf>,
    pub(crate) part_of: Option<PathBuf>,
    /// A first run sends all its rotated files: it has appeared in a directory that was followed before.
    pub(crate) sends_rotated: bool,
    pub(crate) from_start: bool,
    /// It was not there at the start.
    pub(crate) has_appeared: bool,
    /// Bytes of an added rotation. Its log sends the later ones.
    pub(crate) limit: Option<u64>,
    /// An added rotation may be a second backup of another one.
    pub(crate) may_be_backup: bool,
}

/// The outcome of the last look at the files.
#[derive(Debug, Default)]
pub(crate) struct Sight {
    /// `None` before the first one, and after the generations were replaced.
    time: Option<Time>,
    /// A hash of the snapshot, and the serial of its listing.
    signature: u64,
    listing: u64,
    /// The ledger does not fit the files until the next look.
    pub(crate) is_stale: bool,
    /// Files have come or gone.
    pub(crate) has_changed: bool,
    /// The snapshot has files that are no generations. Among them are the copies, each with its original.
    pub(crate) has_others: bool,
    pub(crate) copies: Vec<(PathBuf, PathBuf)>,
    /// The ledger has all older files, and not just the two of a note.
    is_ledger_whole: bool,
    /// The reason why the file under the log's name is not read.
    obstacle: Option<String>,
    /// Once there was a look: the last generation that a first run leaves out.
    before_start: Option<Option<u64>>,
}

#[derive(Default)]
pub(crate) struct Log {
    pub(crate) key: Key,
    pub(crate) ledger: Ledger,
    saved: Option<Saved>,
    saved_at: Time,
    unsaved: Unsaved,
    pub(crate) terms: Terms,
    pub(crate) sight: Sight,
    held: Vec<Held>,

    pub(crate) sender: Sender,
    /// The producer's records in the channel, once that has answered.
    count: Option<u64>,
    /// The channel has no note from which a run without the ledger could go on.
    needs_note: bool,
    reading: Option<Box<Reading>>,
    /// The serials of the last checkpoint, and of the last one that was acknowledged.
    issued: u64,
    acknowledged: u64,
    pub(crate) acknowledged_at: Time,
    /// The last time at which a scan has found more lines than the one before.
    pub(crate) grown_at: Time,

    /// The ledger was not used with this channel before.
    pub(crate) is_first_run: bool,
    /// It has had nothing more to read at some moment of its turn.
    pub(crate) has_caught_up: bool,
    pub(crate) has_lost: bool,
    /// The channel has lost acknowledged records of it.
    pub(crate) is_restored: bool,
    /// The kinds of event that a run reports once, and has.
    reported: Vec<std::mem::Discriminant<EventKind>>,
}

impl Log {
    pub(crate) fn new(key: Key, ledger: Ledger, saved: Option<Saved>) -> Log {
        Log {
            key,
            ledger,
            saved,
            sight: Sight { is_ledger_whole: saved.is_some(), ..Sight::default() },
            ..Log::default()
        }
    }

    /// Makes it a log of this run. An answer that it has got before says nothing about its files.
    pub(crate) fn take_up(&mut self, terms: Terms) {
        self.count.take_if(|_| self.sender == Sender::Closed);
        self.terms = terms;
    }

    /// Returns the path that its records name.
    pub(crate) fn name(&self) -> &Path {
        self.terms.part_of.as_ref().unwrap_or(&self.ledger.path)
    }

    pub(crate) fn sends(&self) -> bool {
        matches!(self.terms.duty, Duty::Send | Duty::SendIfBegun)
    }

    pub(crate) fn is_answered(&self) -> bool {
        self.count.is_some() && self.sender != Sender::Asked
    }

    /// Returns true if the ledger has all that was read.
    pub(crate) fn is_settled(&self) -> bool {
        self.issued == self.acknowledged && self.reading.as_ref().is_none_or(|reading| reading.pass.is_none())
    }

    /// Returns true if the channel has records after the ledger's position.
    pub(crate) fn is_ahead(&self) -> bool {
        self.count > Some(self.ledger.sequence)
    }

    fn next_action(&self, options: &Options) -> Action {
        self.schedule(options).next()
    }

    fn schedule<'a>(&'a self, options: &'a Options) -> Schedule<'a> {
        let (now, is_complete) = (
            self.sight.time.unwrap_or_default(),
            options.is_complete || self.terms.duty == Duty::SendIfBegun,
        );
        Schedule { ledger: &self.ledger, options, now, is_complete, is_ahead: self.is_ahead() }
    }

    pub(crate) fn has_work(&self, options: &Options) -> bool {
        self.sight.is_stale || self.next_action(options) != Action::Idle
    }

    pub(crate) fn has_looked(&self) -> bool {
        self.sight.before_start.is_some()
    }

    /// Returns true if its newest generation ends with an open record.
    pub(crate) fn has_rest(&self) -> bool {
        self.ledger.generations.last().is_some_and(|last| last.rest().is_some())
    }

    pub(crate) fn can_be_forgotten(&self) -> bool {
        self.sender == Sender::Closed && (self.terms.duty == Duty::None || self.is_answered())
    }

    /// Returns true if it is a log that has had files, and its saved ledger has all that is known of it.
    pub(crate) fn can_be_unloaded(&self) -> bool {
        let Ledger { kind, generations, .. } = &self.ledger;
        *kind == Kind::Log && !generations.is_empty() && self.saved.is_some() && !self.has_lost
    }

    /// Returns true if the channel has all records that its files give without a further change.
    pub(crate) fn is_drained(&self, options: &Options) -> bool {
        !self.sends() || self.is_settled() && !self.sight.is_stale && self.schedule(options).is_exhausted()
    }

    pub(crate) fn can_rest(&self, cx: &Context) -> bool {
        self.sender != Sender::Asked
            && self.is_settled()
            && !self.has_work(&cx.options)
            && !self.is_note_behind(cx)
    }

    fn push(&self, cx: &mut Context, step: Step) {
        cx.steps.push_back((ProducerId(self.ledger.producer.unwrap_or_default().to_be_bytes()), step));
    }

    pub(crate) fn report_once(&mut self, cx: &mut Context, kind: EventKind) {
        if !self.reported.contains(&std::mem::discriminant(&kind)) {
            self.reported.push(std::mem::discriminant(&kind));
            cx.report(&self.ledger.path, kind);
        }
    }

    /// Opens the file of a generation. Fails with `NotFound` if that has moved since the last look.
    pub(crate) fn content(&self, cx: &Context, at: usize) -> io::Result<Content> {
        let it = &self.ledger.generations[at];
        let is_its = |held: &&Held| {
            (held.generation, held.stat.id) == (it.number, it.version.id)
                && (!held.is_copy || it.location == Location::Held)
        };
        if let Some(held) = self.held.iter().find(is_its) {
            return Content::new(Arc::clone(&held.file), cx.options.unpacks());
        }
        let content = Content::open(&*cx.disk, &it.path, cx.options.unpacks())?;
        if content.file.stat()?.id == it.version.id {
            Ok(content)
        } else {
            Err(io::ErrorKind::NotFound.into())
        }
    }

    pub(crate) fn set_changed(&mut self) {
        self.unsaved = Unsaved::All;
    }

    fn set_progress(&mut self, at: usize) {
        let is_only_change = [Unsaved::Nothing, Unsaved::Progress(at)].contains(&self.unsaved);
        self.unsaved = if is_only_change { Unsaved::Progress(at) } else { Unsaved::All };
    }

    /// Saves the ledger, but the progress of a long file only once a second: the channel's note has that too.
    pub(crate) fn save_if_due(&mut self, cx: &mut Context) {
        let is_long = |at: usize| self.ledger.generations[at].sent.mark.len > 1 << 16;
        if !matches!(self.unsaved, Unsaved::Progress(at) if is_long(at) && between(cx.disk.now(), self.saved_at) < SECOND)
        {
            self.save(cx);
        }
    }

    pub(crate) fn save(&mut self, cx: &mut Context) {
        let Some(store) = cx.store.as_ref().filter(|_| self.sends() && self.has_looked()) else { return };
        let saved = match (std::mem::take(&mut self.unsaved), self.saved) {
            (Unsaved::Nothing, _) => return,
            (Unsaved::Progress(at), Some(saved)) => store.update(self.key, &self.ledger, at, saved),
            _ => store.save(self.key, &self.ledger),
        };
        (self.saved, self.saved_at) = (saved.as_ref().ok().copied(), cx.disk.now());
        // The next run finds that the channel's note is ahead of the ledger, and goes by the note.
        if let Err(error) = saved {
            self.report_once(cx, EventKind::NotSaved(error));
        }
    }

    pub(crate) fn is_reading(&self, at: usize) -> bool {
        self.ledger.current() == Some(at) && (self.reading.is_some() || !self.is_settled())
    }

    /// Has a generation go on where another producer has left it.
    pub(crate) fn jump(&mut self, at: usize, twin: &Generation) {
        let is_current = self.ledger.current() == Some(at);
        let generation = &mut self.ledger.generations[at];
        generation.read_from(Position { is_adopted: true, ..twin.sent });
        (generation.ahead, generation.repeats_until) = (twin.ahead, twin.repeats_until);
        if is_current {
            self.ledger.sequence = self.count.unwrap_or(self.ledger.sequence);
            self.ledger.begin_stretch(at);
        }
        self.set_changed();
    }

    /// Leaves generations to the log that has their files now.
    pub(crate) fn give_up(&mut self, cx: &mut Context, numbers: &[u64]) {
        for at in numbers.iter().filter_map(|number| self.ledger.index(*number)).collect::<Vec<_>>() {
            let generation = &mut self.ledger.generations[at];
            if !generation.is_in_place() && generation.state.is_followed() {
                (generation.state, generation.has_file) = (State::Moved, false);
                self.set_changed();
                if self.is_reading(at) {
                    self.stop_reading(cx);
                }
            }
        }
    }

    /// Returns true while its last position in such a generation is not known.
    pub(crate) fn is_giving_up(&self) -> bool {
        let is_moved =
            self.ledger.current().is_some_and(|at| self.ledger.generations[at].state == State::Moved);
        is_moved && !self.is_settled()
    }

    /// Gives up its sender and its files. It must be settled.
    pub(crate) fn rest(&mut self, cx: &mut Context) {
        self.save(cx);
        self.close_sender(cx);
        self.release(|_| true);
        self.has_caught_up = false;
    }
}
