//! Brings the journal up to date with the channel.

use netchan_formats::Split;
use netchan_proto::limits::MAX_PRODUCERS;
use sha2::{Digest, Sha256};

use super::{Context, Duty, Log, Sender};
use crate::event::{ErrorKind, EventKind};
use crate::journal::note::{FirstNote, Note, Relation};
use crate::journal::{Agreement, Ahead, Kind, Location, Loss, Position, State};
use crate::mark::{Mark, hash, hash_of_split};
use crate::options::Identity;
use crate::step::{Checkpoint, Step};

impl Log {
    /// Has the program open a sender, unless that is done.
    pub(crate) fn ask(&mut self, cx: &mut Context) {
        let journal = &mut self.journal;
        let identity = match &cx.options.identity {
            _ if self.sender != Sender::Closed => return,
            Identity::Machine(id) if id.is_empty() => {
                Identity::Machine(format!("directory {:x}", journal.directory))
            }
            identity => identity.clone(),
        };
        let derived = identity.producer(
            &cx.options.channel,
            self.terms.known_as.as_ref().unwrap_or(&journal.path),
            journal.round,
        );
        let producer = *journal.producer.get_or_insert(u128::from_be_bytes(derived.0));
        self.sender = Sender::Asked;
        cx.senders.insert(producer, self.key);
        self.push(cx, Step::Open);
    }

    pub(crate) fn close_sender(&mut self, cx: &mut Context) {
        self.reading = None;
        if std::mem::take(&mut self.sender) != Sender::Closed {
            cx.senders.remove(&self.journal.producer.unwrap_or_default());
            self.push(cx, Step::Close);
        }
    }

    /// Takes the state of its producer in a channel: the `count` of its records, and its note.
    pub(crate) fn answer(
        &mut self,
        cx: &mut Context,
        channel: u128,
        mut count: u64,
        text: &str,
    ) -> Result<(), ErrorKind> {
        let (before, is_first_answer) = (self.journal.clone(), self.count.is_none());
        (self.sender, self.count) = (Sender::Open, Some(count));
        let mut note = Note::parse(text).or_else(|| Some(self.convert(cx, FirstNote::parse(text)?, count)));
        // An empty file was sent as an empty record, whatever it has now.
        if let Some(note) = note
            .as_mut()
            .filter(|it| cx.options.split == Split::Whole && (it.seen.len, it.position.line) == (0, 0))
        {
            note.record_len = Some(0);
        }
        if note.is_none()
            && (count > 0 || !text.is_empty())
            && self.journal.kind != Kind::Once
            && !self.terms.from_start
        {
            return Err(ErrorKind::NoNote);
        }
        self.is_first_run |= self.journal.channel != Some(channel) && note.is_none();
        if self.journal.channel.take_if(|known| *known != channel).is_some() {
            self.begin_anew(!self.journal.has_records(), 0);
            self.journal.command = cx.options.command.clone();
            (self.journal.twins, self.journal.known_since) = (Vec::new(), None);
        }
        // Without records, only the node knows that it has forgotten a producer. So many logs make that likely.
        let is_forgotten = note.is_some_and(|note| note.sequence > count);
        let may_be_forgotten =
            note.is_some() && count == 0 && cx.heads.len() + cx.unloaded.len() > MAX_PRODUCERS / 2;
        if let Some(note) = note.filter(|_| is_forgotten) {
            count = note.sequence.max(self.journal.sequence);
        }
        let is_restored = count < self.journal.sequence;
        self.is_restored |= is_restored;
        if self.terms.from_start {
            self.begin_anew(true, count);
            self.journal
                .generations
                .iter_mut()
                .filter(|_| count > 0)
                .for_each(|it| it.repeats_until = u64::MAX);
            self.terms.from_start = is_forgotten || may_be_forgotten;
        } else {
            self.reconcile(count, note.as_ref());
        }
        (self.journal.channel, self.count, self.needs_note) = (Some(channel), Some(count), note.is_none());
        if self.terms.duty == Duty::None {
            return Ok(());
        }
        self.retry_rejected(hash(cx.options.rules.as_bytes()));
        if self.journal != before {
            self.set_changed();
        }
        self.look_if_needed(cx)?;
        if is_restored && self.sends() && self.journal.generations.iter().any(|it| it.has_file) {
            cx.report(&self.journal.path, EventKind::Restored);
        }
        if self.has_other_split(cx) && self.sends() && is_first_answer {
            if self.is_ahead() {
                return Err(ErrorKind::OtherSplit);
            }
            cx.report(&self.journal.path, EventKind::OtherSplit);
        }
        if is_forgotten || may_be_forgotten {
            self.replace_producer(cx, is_forgotten && before.sequence < count);
        }
        Ok(())
    }

    /// Has the channel's next record be the first of the file with which this run has begun.
    fn begin_anew(&mut self, has_older: bool, count: u64) {
        let before = self.sight.before_start.flatten().and_then(|number| self.journal.index(number));
        self.journal.begin_at(before.map_or(0, |before| before + 1), has_older);
        self.journal.sequence = count;
    }

    fn reconcile(&mut self, count: u64, note: Option<&Note>) {
        let agreement = self.journal.reconcile(count, note);
        if let Some(note) = note.filter(|_| agreement == Agreement::Foreign) {
            self.release(|it| it.location != Location::Held);
            self.journal.import(note);
            (self.sight.time, self.sight.listing, self.sight.is_journal_whole, self.sight.is_stale) =
                (None, 0, false, true);
        }
        let (Some(at), Kind::Log | Kind::Added) = (self.journal.current(), self.journal.kind) else { return };
        let (records, current) =
            (count.saturating_sub(self.journal.sequence), &mut self.journal.generations[at]);
        let note = note.filter(|_| agreement != Agreement::Journal && records > 0);
        current.ahead = Ahead { records, first_len: note.and_then(|note| note.record_len) };
        let joined = note.and_then(|note| note.neighbour).filter(|other| other.relation == Relation::Joined);
        current.joined = joined.map(|other| other.mark).or(current.joined);
        if current.location == Location::Head && current.sent.mark.len > current.seen.len {
            current.distrust_file();
        }
    }

    /// Looks again if a generation is to be read whose length is not known.
    pub(crate) fn look_if_needed(&mut self, cx: &mut Context) -> Result<(), ErrorKind> {
        self.sight.is_stale |= self
            .journal
            .generations
            .iter()
            .any(|it| it.has_file && !it.is_measured && it.state == State::Pending);
        if self.sight.is_stale { self.look(cx) } else { Ok(()) }
    }

    /// Has the log read again if none of its lines was valid by other rules. That repeats no record.
    fn retry_rejected(&mut self, rules: u64) {
        let journal = &mut self.journal;
        let has_other_rules = journal.rules.replace(rules).is_some_and(|before| before != rules);
        if let Some(at) =
            journal.current().filter(|_| has_other_rules && self.count == Some(0) && !journal.has_records())
        {
            let first = journal.stretches.iter().find(|it| it.generation == journal.generations[at].number);
            let start = first.map(|it| it.start).filter(|_| self.saved.is_some());
            journal.generations[at].read_from(start.unwrap_or_default());
            journal.stretches.clear();
        }
    }

    pub(crate) fn has_other_split(&self, cx: &Context) -> bool {
        let current = self.journal.current().map(|at| &self.journal.generations[at]);
        current.is_some_and(|it| {
            (it.sent.line > 0 || self.is_ahead()) && it.sent.split != hash_of_split(&cx.options.split)
        })
    }

    /// The node refuses a producer that it has forgotten. Another one goes on when there is something to send.
    fn replace_producer(&mut self, cx: &mut Context, may_repeat: bool) {
        self.close_sender(cx);
        if self.has_work(&cx.options) {
            if may_repeat {
                self.report_once(cx, EventKind::Forgotten);
            }
            let journal = &mut self.journal;
            journal.loss = journal
                .loss
                .filter(|loss| loss.sequence >= journal.sequence)
                .map(|loss| Loss { sequence: 0, ..loss });
            (journal.producer, journal.round, journal.sequence) = (None, journal.round.saturating_add(1), 0);
            journal.stretches.clear();
            self.set_changed();
            self.ask(cx);
        }
    }

    /// Finds the file that a note of the first release names. If there is none, no file has the result's mark.
    fn convert(&self, cx: &Context, first: FirstNote<'_>, count: u64) -> Note {
        let find = |at: usize| {
            let (content, mut digest) = (self.content(cx, at).ok()?, Sha256::new());
            content.for_blocks(first.len, |block| digest.update(block)).ok()?;
            let text: String = digest.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
            (text == first.sha256)
                .then_some((self.journal.generations[at].version, content.ends(first.len).ok()?.mark()))
        };
        let (id, written, seen) = match (0..self.journal.generations.len()).rev().find_map(find) {
            Some((version, mark)) => (version.id, version.modified, mark),
            None => (0, cx.disk.now(), Mark::new(first.len, 0, 0)),
        };
        let (mark, line) = if count == first.records { (seen, count) } else { (Mark::default(), 0) };
        let position = Position { mark, line, written, split: first.split, is_adopted: false };
        Note { sequence: line, id, position, seen, ..Note::default() }
    }

    /// All records before a checkpoint are durable. `sequence` is that of the next one.
    pub(crate) fn acknowledge(&mut self, cx: &mut Context, checkpoint: &Checkpoint, sequence: u64) {
        let position = checkpoint.note.position;
        if checkpoint.is_after_loss && Some(sequence) >= self.count {
            self.journal.loss = Some(Loss { sequence, since: Some(position.written) });
            self.set_changed();
        }
        if checkpoint.serial <= self.acknowledged {
            return;
        }
        let count = self.count.unwrap_or(0).max(sequence);
        (self.acknowledged, self.acknowledged_at, self.count) =
            (checkpoint.serial, cx.disk.now(), Some(count));
        let Some(at) = self.journal.current() else { return };
        let current = &mut self.journal.generations[at];
        if (current.sent.mark.len, current.sent.line) != (position.mark.len, position.line) {
            (current.sent, current.ahead) = (position, Ahead { records: count - sequence, first_len: None });
            self.journal.sequence = sequence;
            self.set_progress(at);
            self.save_if_due(cx);
        }
    }
}
