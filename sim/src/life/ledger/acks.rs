//! Checks that each acknowledged record is stored once, and that a sender whose node has lost one never reports success again.

use netchan_proto::{ChannelName, Durability, Instant, Record};

use super::Ledger;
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
    /// The payload is the id, so many times.
    words: usize,
    pub(super) ack: Option<Ack>,
    /// The time of its first acknowledgement.
    pub(super) acknowledged: Option<Instant>,
    pub(super) places: Vec<usize>,
}

impl Ledger {
    pub(in crate::life) fn new_sender(&mut self) -> usize {
        self.lost_by_sender.push(Vec::new());
        self.lost_by_sender.len() - 1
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
            words,
            ack: None,
            acknowledged: None,
            places: Vec::new(),
        });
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
        if let Some(id) = self.lost_by_sender[sender].iter().find(is_lost) {
            self.violate(format!("{call} of sender {sender} succeeds, although its node has lost #{id}"));
        }
    }

    /// Judges that a record is about to get a place in this log.
    pub(super) fn check_duplicate(&mut self, id: usize, log: usize) {
        let (origin, history) = (self.sent[id].family, &self.logs[log]);
        // A record that was lost and sent again is another one to those who copy it.
        let originals = if origin == history.family { 1 } else { self.places_in(origin, id).count() };
        if self.places_in(history.family, id).filter(|place| place.log == log && place.lost.is_none()).count()
            >= originals
        {
            self.violate(format!("#{id} is stored twice in {}", history.name));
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
                    cause == Removal::PowerCut && sent.ack == Some(Ack::Written) && !syncs
                }
            };
            sent.ack.is_some() && !self.places_in(sent.family, *id).any(keeps_promise)
        })?;
        Some(format!("#{id} is acknowledged, but not stored in {:?}", sent.family))
    }
}
