//! The ledger of a log: its generations, and the sequence number at which each stretch of one begins.
//!
//! The ledger is synced before the first record of a stretch, and a stretch begins only when the last one is acknowledged. The channel's count of
//! records then says exactly what was sent, after a kill as after a restore: see [`Ledger::reconcile`].

mod generation;
pub(crate) mod legacy;
pub(crate) mod note;
mod path;
pub(crate) mod store;

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

pub(crate) use self::generation::{
    Ahead, Attempt, End, Generation, Location, Obstacle, Position, Rest, State, Version,
};
use self::note::{Neighbour, Note, Relation};
use crate::disk::Time;

/// Generations without a file, and stretches, that a ledger keeps. The oldest are forgotten.
pub(crate) const MAX_PAST: usize = 512;

/// The name of a ledger.
pub(crate) type Key = u128;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    #[default]
    Log,
    /// An old rotation that was added on its own.
    Added,
    /// A file that was sent without notes.
    Once,
}

/// Records of one generation that follow each other in the producer's sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stretch {
    pub(crate) generation: u64,
    /// The file that its notes name.
    pub(crate) id: u64,
    pub(crate) sequence: u64,
    pub(crate) start: Position,
}

/// The generation `theirs` of another ledger has the same bytes as `ours`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Twin {
    pub(crate) ledger: Key,
    pub(crate) theirs: u64,
    pub(crate) ours: u64,
}

/// Lines may be lost before the record with this sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Loss {
    pub(crate) sequence: u64,
    pub(crate) since: Option<Time>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ledger {
    pub(crate) kind: Kind,
    #[serde(with = "path")]
    pub(crate) path: PathBuf,
    /// The id of its directory, which may be renamed.
    pub(crate) directory: u64,
    pub(crate) has_source: bool,
    /// The lock of the command that has followed it last.
    pub(crate) command: Option<String>,
    /// A hash of the rules for valid records.
    pub(crate) rules: Option<u64>,

    /// `None` until the channel has answered.
    pub(crate) channel: Option<u128>,
    pub(crate) producer: Option<u128>,
    /// The number of producers before this one, which the channel has forgotten.
    pub(crate) round: u32,
    /// The producer's records before the `sent` positions of the generations.
    pub(crate) sequence: u64,
    pub(crate) loss: Option<Loss>,

    /// The oldest first.
    pub(crate) generations: Vec<Generation>,
    /// Older files than this may have been sent, though no generation says so.
    pub(crate) known_since: Option<Time>,
    pub(crate) stretches: Vec<Stretch>,
    pub(crate) twins: Vec<Twin>,
}

/// The relation of the channel's note to the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Agreement {
    /// The ledger has the later position.
    Ledger,
    /// The note lies in the last stretch, which has its position now.
    Note,
    /// The note comes from a run that this ledger does not know of.
    Foreign,
}

impl Ledger {
    pub(crate) fn index(&self, number: u64) -> Option<usize> {
        self.generations.iter().rposition(|it| it.number == number)
    }

    /// Returns the index of the generation that was read last.
    pub(crate) fn current(&self) -> Option<usize> {
        self.index(self.stretches.last()?.generation)
    }

    /// Returns true if the channel has records from this ledger.
    pub(crate) fn has_records(&self) -> bool {
        self.sequence > 0 || self.round > 0
    }

    /// Returns the time of its newest generation.
    pub(crate) fn written(&self) -> Time {
        self.generations.last().map_or(Time::MIN, |last| last.written)
    }

    /// Adds a generation with its number, or the next free one.
    pub(crate) fn push(&mut self, mut generation: Generation) -> usize {
        while self.index(generation.number).is_some() {
            generation.number = generation.number.wrapping_add(1);
        }
        // Most logs of a large directory never get a second one.
        self.generations.reserve_exact(1);
        self.generations.push(generation);
        self.generations.len() - 1
    }

    /// Has the next records come from a generation, after what was sent of it.
    pub(crate) fn begin_stretch(&mut self, at: usize) {
        let Generation { number, version, sent, .. } = self.generations[at];
        self.stretches.drain(..self.stretches.len().saturating_sub(MAX_PAST - 1));
        self.stretches.reserve_exact(1);
        self.stretches.push(Stretch {
            generation: number,
            id: version.id,
            sequence: self.sequence,
            start: sent,
        });
    }

    /// Forgets the oldest finished generations that have no file.
    pub(crate) fn prune(&mut self) {
        let is_past = |it: &Generation| !it.has_file && it.state != State::Pending;
        self.generations.retain(|it| !(is_past(it) && it.is_blank()));
        let excess = self.generations.iter().filter(|it| is_past(it)).count().saturating_sub(MAX_PAST);
        self.generations.extract_if(.., |it| is_past(it)).take(excess).for_each(drop);
    }

    /// Brings the ledger to the last position that a channel with `count` records and this note vouches for. Unless the note is
    /// foreign, `count - self.sequence` records after that position are in the channel too.
    pub(crate) fn reconcile(&mut self, count: u64, note: Option<&Note>) -> Agreement {
        self.cut_back(count);
        let Some(note) = note else { return Agreement::Ledger };
        if self.sequence > count || self.channel.is_none() {
            return Agreement::Foreign;
        }
        let otherwise = match count > self.sequence && note.sequence >= self.sequence {
            true => Agreement::Foreign,
            false => Agreement::Ledger,
        };
        // Before the first record of a stretch, the note may still be that of the last one.
        let stretch = self.stretches.last().filter(|it| it.id == note.id && count > it.sequence);
        let (Some(_), Some(at), Some(records)) =
            (stretch, self.current(), note.sequence.checked_sub(self.sequence))
        else {
            return otherwise;
        };
        let (sent, noted) = (&mut self.generations[at].sent, note.position);
        if noted.mark.len >= sent.mark.len && noted.line >= sent.line.saturating_add(records) {
            (*sent, self.sequence) = (noted, note.sequence);
            return Agreement::Note;
        }
        // Only invalid lines lie between the note and the ledger's position.
        if records == 0 && noted.written <= sent.written { Agreement::Ledger } else { otherwise }
    }

    /// Undoes the stretches of which the channel lacks records.
    fn cut_back(&mut self, count: u64) {
        while self.sequence > count
            && let Some(stretch) = self.stretches.last().copied()
        {
            if let Some(at) = self.current() {
                rewind(&mut self.generations[at], stretch.start);
            }
            self.sequence = stretch.sequence;
            self.stretches.pop_if(|_| stretch.sequence > count);
        }
        if self.sequence > count && (count == 0 || self.kind == Kind::Once) {
            self.generations.retain(|it| it.has_file || it.state != State::Passed);
            self.generations
                .iter_mut()
                .filter(|it| it.is_sent_from_start())
                .for_each(|it| rewind(it, Position::default()));
            self.sequence = 0;
        }
    }

    /// Continues from a foreign note, which gives one or two generations. Older ones count as passed.
    pub(crate) fn import(&mut self, note: &Note) {
        let position = note.position;
        let is_named = |it: &Generation| note.neighbour.is_some_and(|other| other.id == it.version.id);
        let was_reached = self.channel.is_some();
        self.generations.retain(|it| was_reached && it.written < position.written && !is_named(it));
        for older in &mut self.generations {
            older.is_aside = true;
            if older.state.is_followed() {
                older.state = State::Passed;
            }
        }
        let mut own = Generation {
            seen: note.seen,
            ..Generation::at(note.id, position, State::Pending, Location::Head)
        };
        let mut newer = None;
        if let Some(Neighbour { relation, id, mark, line }) = note.neighbour {
            let position = Position { mark, line, written: Time::MIN, ..position };
            let other = |state, location| Generation::at(id, position, state, location);
            self.known_since = (line > 0).then_some(own.written);
            match relation {
                Relation::Older if line == 0 => {
                    self.push(Generation {
                        skipped: Some(mark.len),
                        ..other(State::Stray, Location::Rotated)
                    });
                }
                Relation::Older => drop(self.push(other(State::Done, Location::Rotated))),
                Relation::Newer => {
                    (own.state, own.location) = (State::Done, Location::Rotated);
                    newer = Some(other(State::Pending, Location::Head));
                }
                Relation::Joined => {
                    (own.joined, own.location, own.is_copied) = (Some(mark), Location::Rotated, true)
                }
            }
        }
        let at = self.push(own);
        newer.map(|newer| self.push(newer));
        (self.sequence, self.stretches) = (note.sequence, Vec::new());
        self.begin_stretch(at);
    }

    /// Begins anew with the generation at `first`. Unless the channel `has_older` ones, these are left out.
    pub(crate) fn begin_at(&mut self, first: usize, has_older: bool) {
        for (at, generation) in self.generations.iter_mut().enumerate() {
            if at >= first && generation.has_file && generation.state != State::Copy {
                rewind(generation, Position::default());
                generation.read_from(Position::default());
            } else if !has_older && !matches!(generation.state, State::Stray | State::Copy) {
                generation.leave_out();
            } else if generation.state == State::Pending {
                generation.state = State::Lost;
            }
        }
        (self.stretches, self.loss) = (Vec::new(), None);
    }

    /// Returns the generation that notes in the one at `at` name too.
    pub(crate) fn neighbour(&self, at: usize) -> Option<Neighbour> {
        let named = |relation, it: &Generation| Neighbour {
            relation,
            id: it.version.id,
            mark: it.sent.mark,
            line: it.sent.line,
        };
        let is_begun =
            |it: &&Generation| it.sent.mark.len > 0 && !it.is_aside && (it.is_read() || it.skipped.is_some());
        let (older, newer) = (&self.generations[..at], &self.generations[at + 1..]);
        let joined = self.generations[at].joined.zip(newer.iter().find(|it| !it.is_blank()));
        let newest = newer
            .iter()
            .filter(|it| !it.sent.is_adopted)
            .rfind(is_begun)
            .map(|it| named(Relation::Newer, it));
        newest
            .or_else(|| joined.map(|(mark, it)| Neighbour { mark, ..named(Relation::Joined, it) }))
            .or_else(|| older.iter().rfind(is_begun).map(|it| named(Relation::Older, it)))
    }
}

/// Moves a generation back, since the channel lacks its later lines.
fn rewind(generation: &mut Generation, to: Position) {
    generation.repeats_until = generation.repeats_until.max(generation.sent.line);
    match generation.state {
        State::Moved | State::LeftOut | State::Stray => {
            (generation.sent, generation.ahead, generation.attempt) = (to, Ahead::default(), None)
        }
        _ => generation.read_from(to),
    }
}
