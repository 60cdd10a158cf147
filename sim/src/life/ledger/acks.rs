//! Checks that each acknowledged record is stored once and in order, that an append is stored whole and on its condition,
//! and that a sender whose node has lost one never reports success again.

use std::ops::Range;

use netchan_proto::{ChannelName, Durability, Instant, Offset, Record};

use super::Ledger;
use super::cleaning::is_moved;
use super::excuses::first_excuse;
use super::logs::Place;
use super::removals::Removal;
use crate::life::families::Family;
use crate::runtime::{note, now};

/// The promise that a sender has got for a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::life) enum Ack {
    /// It survives a power cut only if its channel syncs.
    Written,
    Durable,
}

pub(super) struct Sent {
    pub(super) family: Family,
    pub(super) sender: usize,
    pub(super) at: Instant,
    /// Set in the first record of an append.
    append: Option<Append>,
    /// The payload is the id, so many times.
    words: usize,
    pub(super) ack: Option<Ack>,
    /// The time of its first acknowledgement.
    pub(super) acknowledged: Option<Instant>,
    pub(super) places: Vec<usize>,
}

#[derive(Clone)]
struct Append {
    ids: Range<usize>,
    if_next: Option<Offset>,
    has_conflict: bool,
}

pub(super) struct Sender {
    /// The run of a program that has opened it.
    pub(super) run: usize,
    pub(super) channel: ChannelName,
    pub(super) opened: Instant,
    /// It creates its channel if there is none.
    pub(super) creates: bool,
    pub(super) last: Option<usize>,
    /// Its program has got an error from it.
    pub(super) is_told: bool,
    /// Those of its records that a node has lost.
    pub(super) lost: Vec<usize>,
    /// The place of the record that was stored last.
    stored: Option<usize>,
}

impl Ledger {
    pub(in crate::life) fn new_run(&mut self) -> usize {
        self.runs += 1;
        self.runs
    }

    pub(in crate::life) fn new_sender(
        &mut self,
        run: usize,
        channel: &ChannelName,
        opened: Instant,
        creates: bool,
    ) -> usize {
        let channel = channel.clone();
        self.senders.push(Sender {
            run,
            channel,
            opened,
            creates,
            last: None,
            is_told: false,
            lost: Vec::new(),
            stored: None,
        });
        self.senders.len() - 1
    }

    pub(in crate::life) fn begin_append(&mut self, ids: &[usize], if_next: Option<Offset>) {
        let ids = ids[0]..ids[0] + ids.len();
        note(&format!("{ids:?} are one append, if the next offset is {if_next:?}"));
        self.sent[ids.start].append = Some(Append { ids: ids.clone(), if_next, has_conflict: false });
    }

    /// Judges that the append which begins with this record has a conflict with a log that ends at `next`.
    pub(in crate::life) fn refused(&mut self, id: usize, next: Offset) {
        self.report.count("conflicts of offsets");
        let Some(append) = &mut self.sent[id].append else { return };
        append.has_conflict = true;
        let is_true = append.if_next.is_some_and(|expected| expected != next);
        let is_stored = |place: &Place| place.lost.is_none() && self.logs[place.log].gone.is_none();
        if !is_true || self.places_in(self.sent[id].family, id).any(is_stored) {
            self.violate(format!("the append of #{id} has a conflict at {next}, but is stored or should be"));
        }
    }

    /// Judges a batch that is about to be added to this log.
    pub(super) fn check_appends(&mut self, log: usize, batch: &[Record]) {
        for (at, record) in batch.iter().enumerate() {
            let id = self.identify(record);
            let is_original = self.sent[id].family == self.logs[log].family && !is_moved(record);
            let Some(append) = self.sent[id].append.clone().filter(|_| is_original) else { continue };
            if !batch[at..].iter().take(append.ids.len()).map(|record| self.identify(record)).eq(append.ids) {
                self.violate(format!("the append of #{id} is not stored as one batch"));
            }
            if append.has_conflict || append.if_next.is_some_and(|expected| expected != record.offset) {
                self.violate(format!(
                    "the append of #{id} is stored at {} against its condition",
                    record.offset
                ));
            }
        }
    }

    /// Judges that a sender's record is about to get this place in a log.
    pub(super) fn check_sequence(&mut self, id: usize, log: usize, place: usize) {
        if self.sent[id].family != self.logs[log].family {
            return;
        }
        let before =
            self.senders[self.sent[id].sender].stored.replace(place).map(|place| &self.places[place]);
        if let Some(later) = before.filter(|it| it.log == log && it.lost.is_none() && it.id > id) {
            self.violate(format!("#{id} is stored after #{} of the same sender", later.id));
        }
    }

    /// Returns the id and the payload of a new record.
    pub(in crate::life) fn new_record(
        &mut self,
        channel: &ChannelName,
        sender: usize,
        words: Option<usize>,
    ) -> (usize, String) {
        let id = self.sent.len();
        note(&format!("#{id} is sent to {channel} by sender {sender}"));
        let words = words.unwrap_or(if id % 97 == 50 { 3_000 } else { 1 + id % 40 });
        self.sent.push(Sent {
            family: Family::of(channel.as_str()),
            sender,
            at: now(),
            append: None,
            words,
            ack: None,
            acknowledged: None,
            places: Vec::new(),
        });
        self.senders[sender].last = Some(id);
        (id, format!("{id} ").repeat(words))
    }

    pub(super) fn identify(&self, record: &Record) -> usize {
        let word = record.payload.split(|byte| *byte == b' ').next().unwrap_or_default();
        let id = String::from_utf8_lossy(word).parse::<usize>().ok();
        id.filter(|id| {
            self.sent.get(*id).is_some_and(|sent| record.payload == format!("{id} ").repeat(sent.words))
        })
        .expect("nobody has sent this record")
    }

    pub(in crate::life) fn acknowledge(&mut self, id: usize, ack: Ack) {
        note(&format!("#{id} is acknowledged as {ack:?}"));
        self.sent[id].ack = Some(ack);
        self.sent[id].acknowledged.get_or_insert(now());
        self.report.count("acknowledged records");
    }

    pub(in crate::life) fn told_sender(&mut self, sender: usize) {
        self.senders[sender].is_told = true;
    }

    /// The places of a record in the channels of one family.
    pub(super) fn places_in(&self, family: Family, id: usize) -> impl Iterator<Item = &Place> {
        let places = self.sent[id].places.iter().map(|place| &self.places[*place]);
        places.filter(move |place| self.logs[place.log].family == family)
    }

    /// Judges that a call of a sender has succeeded, for which it had to hear from its node after `since`.
    pub(in crate::life) fn succeeded(&mut self, sender: usize, since: Instant, call: &str) {
        let is_lost = |id: &&usize| {
            let mut places = self.places_in(self.sent[**id].family, **id);
            self.sent[**id].ack.is_some() && places.all(|place| place.lost.is_some_and(|(at, _)| at < since))
        };
        if let Some(id) = self.senders[sender].lost.iter().find(is_lost) {
            self.violate(format!("{call} of sender {sender} succeeds, although its node has lost #{id}"));
        }
    }

    /// Judges that a record is about to get a place in this log.
    pub(super) fn check_duplicate(&mut self, id: usize, log: usize) {
        let (origin, history) = (self.sent[id].family, &self.logs[log]);
        // Each run of a job has a result, and `jobs` judges the runs.
        if history.family == Family::Results {
            return;
        }
        // A record that was lost and sent again is another one to those who copy it.
        let originals = if origin == history.family { 1 } else { self.places_in(origin, id).count() };
        let stored =
            || self.places_in(history.family, id).filter(|place| place.log == log && place.lost.is_none());
        if stored().count() >= originals {
            // The node finds a call that is sent again by reading the channel and its results (NC-WRK-056).
            let is_gone = |place: &Place| place.offset < history.first || place.is_damaged;
            let is_forgotten_call = stored()
                .all(|place| place.record.headers().call().is_some() && is_gone(place))
                && !self.keeps_result_of(id);
            let text = format!("#{id} is stored twice in {}", history.name);
            self.judge(
                first_excuse([(
                    "excuse: a call's job is removed before it is sent again",
                    is_forgotten_call,
                )]),
                || text,
            );
        }
    }

    /// Describes an acknowledged record that no log has taken, or that a crash has taken away against the promise.
    pub(super) fn unstored(&self) -> Option<String> {
        let (id, sent) = self.sent.iter().enumerate().find(|(id, sent)| {
            let keeps_promise = |place: &Place| match place.lost {
                None | Some((_, Removal::Restore)) => true,
                Some((_, cause)) => {
                    let syncs =
                        self.logs[place.log].options.is_some_and(|it| it.durability == Durability::Sync);
                    matches!(cause, Removal::PowerCut | Removal::Failure)
                        && sent.ack == Some(Ack::Written)
                        && !syncs
                }
            };
            sent.ack.is_some() && !self.places_in(sent.family, *id).any(keeps_promise)
        })?;
        Some(format!("#{id} is acknowledged, but not stored in {:?}", sent.family))
    }
}
