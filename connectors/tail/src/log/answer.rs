//! Brings the ledger up to date with the channel.

use netchan_formats::Split;
use netchan_proto::limits::MAX_PRODUCERS;
use sha2::{Digest, Sha256};

use super::{Context, Duty, Log, Sender};
use crate::event::{ErrorKind, EventKind};
use crate::ledger::note::{FirstNote, Note, Relation};
use crate::ledger::{Agreement, Ahead, Kind, Location, Loss, Position, State};
use crate::mark::{Mark, hash, hash_of_split};
use crate::options::Identity;
use crate::step::{Checkpoint, Step};

impl Log {
    /// Has the program open a sender, unless that is done.
    pub(crate) fn ask(&mut self, cx: &mut Context) {
        let ledger = &mut self.ledger;
        let identity = match &cx.options.identity {
            _ if self.sender != Sender::Closed => return,
            Identity::Machine(id) if id.is_empty() => {
                Identity::Machine(format!("directory {:x}", ledger.directory))
            }
            identity => identity.clone(),
        };
        let derived = identity.producer(
            &cx.options.channel,
            self.terms.known_as.as_ref().unwrap_or(&ledger.path),
            ledger.round,
        );
        let producer = *ledger.producer.get_or_insert(u128::from_be_bytes(derived.0));
        self.sender = Sender::Asked;
        cx.senders.insert(producer, self.key);
        self.push(cx, Step::Open);
    }

    pub(crate) fn close_sender(&mut self, cx: &mut Context) {
        self.reading = None;
        if std::mem::take(&mut self.sender) != Sender::Closed {
            cx.senders.remove(&self.ledger.producer.unwrap_or_default());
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
        let (before, is_first_answer) = (self.ledger.clone(), self.count.is_none());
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
            && self.ledger.kind != Kind::Once
            && !self.terms.from_start
        {
            return Err(ErrorKind::NoNote);
        }
        self.is_first_run |= self.ledger.channel != Some(channel) && note.is_none();
        if self.ledger.channel.take_if(|known| *known != channel).is_some() {
            self.begin_anew(!self.ledger.has_records(), 0);
            self.ledger.command = cx.options.command.clone();
            (self.ledger.twins, self.ledger.known_since) = (Vec::new(), None);
        }
        // Without records, only the node knows that it has forgotten a producer. So many logs make that likely.
        let is_forgotten = note.is_some_and(|note| note.sequence > count);
        let may_be_forgotten =
            note.is_some() && count == 0 && cx.heads.len() + cx.unloaded.len() > MAX_PRODUCERS / 2;
        if let Some(note) = note.filter(|_| is_forgotten) {
            count = note.sequence.max(self.ledger.sequence);
        }
        let is_restored = count < self.ledger.sequence;
        self.is_restored |= is_restored;
        if self.terms.from_start {
            self.begin_anew(true, count);
            self.ledger
                .generations
                .iter_mut()
                .filter(|_| count > 0)
                .for_each(|it| it.repeats_until = u64::MAX);
            self.terms.from_start = is_forgotten || may_be_forgotten;
        } else {
            self.reconcile(count, note.as_ref());
        }
        (self.ledger.channel, self.count, self.needs_note) = (Some(channel), Some(count), note.is_none());
        if self.terms.duty == Duty::None {
            return Ok(());
        }
        self.retry_rejected(hash(cx.options.rules.as_bytes()));
        if self.ledger != before {
            self.set_changed();
        }
        self.look_if_needed(cx)?;
        if is_restored && self.sends() && self.ledger.generations.iter().any(|it| it.has_file) {
            cx.report(&self.ledger.path, EventKind::Restored);
        }
        if self.has_other_split(cx) && self.sends() && is_first_answer {
            if self.is_ahead() {
                return Err(ErrorKind::OtherSplit);
            }
            cx.report(&self.ledger.path, EventKind::OtherSplit);
        }
        if is_forgotten || may_be_forgotten {
            self.replace_producer(cx, is_forgotten && before.sequence < count);
        }
        Ok(())
    }

    /// Has the channel's next record be the first of the file with which this run has begun.
    fn begin_anew(&mut self, has_older: bool, count: u64) {
        let before = self.sight.before_start.flatten().and_then(|number| self.ledger.index(number));
        self.ledger.begin_at(before.map_or(0, |before| before + 1), has_older);
        self.ledger.sequence = count;
    }

    fn reconcile(&mut self, count: u64, note: Option<&Note>) {
        let agreement = self.ledger.reconcile(count, note);
        if let Some(note) = note.filter(|_| agreement == Agreement::Foreign) {
            self.release(|it| it.location != Location::Held);
            self.ledger.import(note);
            (self.sight.time, self.sight.listing, self.sight.is_ledger_whole, self.sight.is_stale) =
                (None, 0, false, true);
        }
        let (Some(at), Kind::Log | Kind::Added) = (self.ledger.current(), self.ledger.kind) else { return };
        let (records, current) =
            (count.saturating_sub(self.ledger.sequence), &mut self.ledger.generations[at]);
        let note = note.filter(|_| agreement != Agreement::Ledger && records > 0);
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
            .ledger
            .generations
            .iter()
            .any(|it| it.has_file && !it.is_measured && it.state == State::Pending);
        if self.sight.is_stale { self.look(cx) } else { Ok(()) }
    }

    /// Has the log read again if none of its lines was valid by other rules. That repeats no record.
    fn retry_rejected(&mut self, rules: u64) {
        let ledger = &mut self.ledger;
        let has_other_rules = ledger.rules.replace(rules).is_some_and(|before| before != rules);
        if let Some(at) =
            ledger.current().filter(|_| has_other_rules && self.count == Some(0) && !ledger.has_records())
        {
            let first = ledger.stretches.iter().find(|it| it.generation == ledger.generations[at].number);
            let start = first.map(|it| it.start).filter(|_| self.saved.is_some());
            ledger.generations[at].read_from(start.unwrap_or_default());
            ledger.stretches.clear();
        }
    }

    pub(crate) fn has_other_split(&self, cx: &Context) -> bool {
        let current = self.ledger.current().map(|at| &self.ledger.generations[at]);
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
            let ledger = &mut self.ledger;
            ledger.loss = ledger
                .loss
                .filter(|loss| loss.sequence >= ledger.sequence)
                .map(|loss| Loss { sequence: 0, ..loss });
            (ledger.producer, ledger.round, ledger.sequence) = (None, ledger.round.saturating_add(1), 0);
            ledger.stretches.clear();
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
                .then_some((self.ledger.generations[at].version, content.ends(first.len).ok()?.mark()))
        };
        let (id, written, seen) = match (0..self.ledger.generations.len()).rev().find_map(find) {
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
            self.ledger.loss = Some(Loss { sequence, since: Some(position.written) });
            self.set_changed();
        }
        if checkpoint.serial <= self.acknowledged {
            return;
        }
        let count = self.count.unwrap_or(0).max(sequence);
        (self.acknowledged, self.acknowledged_at, self.count) =
            (checkpoint.serial, cx.disk.now(), Some(count));
        let Some(at) = self.ledger.current() else { return };
        let current = &mut self.ledger.generations[at];
        if (current.sent.mark.len, current.sent.line) != (position.mark.len, position.line) {
            (current.sent, current.ahead) = (position, Ahead { records: count - sequence, first_len: None });
            self.ledger.sequence = sequence;
            self.set_progress(at);
            self.save_if_due(cx);
        }
    }
}
