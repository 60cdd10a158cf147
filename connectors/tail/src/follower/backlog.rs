//! Adds the given rotations that a log has gone past: those from before its first run, and lost ones that were put back.
//!
//! Each gets a ledger and a producer of its own, so it can be added while another process follows the log.

use std::collections::BTreeSet;

use netchan_formats::encoding;

use super::Follower;
use crate::disk::SECOND;
use crate::event::{Error, ErrorKind, EventKind, Reason};
use crate::ledger::{Generation, Key, Kind, Ledger, Location, Position, State, legacy};
use crate::log::{Duty, Log, Terms};
use crate::mark::{WINDOW, long_hash};
use crate::names::{Rotation, Style};

/// Unused numbers in a row that set restored files apart. Fewer may be those of rotated files that were deleted by hand.
const APART: u64 = 4;

/// The reason to add a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ground {
    /// The ledger shows that its lines are missing.
    Missing,
    /// The user seems to have put it there for that.
    PutBack,
}

/// Returns `None` for a file with unknown lines that may be a rotation which was sent, and then edited.
fn ground(ledger: &Ledger, file: &Generation, is_alone: bool) -> Option<Ground> {
    let ordered: Vec<_> = ledger.generations.iter().filter(|it| it.state != State::Stray).collect();
    let mut losses =
        ordered.windows(2).filter(|pair| pair[0].state == State::Lost && pair[0].written <= file.written);
    let numbers: BTreeSet<u64> =
        ledger.generations.iter().filter(|it| it.has_file).filter_map(|it| it.number_in_name).collect();
    let is_apart =
        file.number_in_name > (1..).find(|first| numbers.range(*first..first + APART).next().is_none());
    let is_infix = Rotation::of(&file.path, &ledger.path).is_some_and(|it| it.style != Style::Suffix);
    let is_unsent = file.skipped.is_none() && ledger.known_since.is_none_or(|since| file.written > since);
    match file.state {
        State::LeftOut | State::Lost => Some(Ground::Missing),
        State::Stray if losses.clone().any(|pair| file.written < pair[1].written) => Some(Ground::Missing),
        State::Stray if is_alone || losses.next().is_some() || is_unsent && (is_apart || is_infix) => {
            Some(Ground::PutBack)
        }
        _ => None,
    }
}

impl Follower {
    /// Puts such files into the queue before their log, and reports the other given ones that are not sent.
    pub(super) fn add_backlog(&mut self, key: Key) -> Result<(), Error> {
        let log = &self.logs[&key];
        if let Some((file, why)) = log.blocking_file().filter(|_| log.sends()) {
            return Err(Error::new(&file.path, ErrorKind::Unreadable(why.text())));
        }
        let (ledger, duty, is_alone) = (log.ledger.clone(), log.terms.duty, self.cx.inputs.all.len() == 1);
        let is_given = |it: &Generation| {
            it.has_file
                && it.location == Location::Rotated
                && it.version.size > 0
                && self.cx.inputs.has(&it.path)
        };
        let mut given: Vec<_> =
            ledger.generations.iter().enumerate().filter(|(_, it)| is_given(it)).collect();
        if given.iter().any(|(_, it)| it.state == State::Stray) {
            given.sort_by_key(|(_, it)| it.written);
        }
        let left_out =
            self.cx.store.as_ref().map(|store| legacy::left_out(store.legacy(), key)).unwrap_or_default();
        let mut added = Vec::new();
        for &(at, file) in
            given.iter().filter(|(_, it)| matches!(it.state, State::LeftOut | State::Lost | State::Stray))
        {
            let read = |log: &Log| log.content(&self.cx, at)?.bytes(0, WINDOW);
            let head = read(&self.logs[&key]).unwrap_or_default();
            let hash = format!("{:032x}", long_hash(&[&head]));
            let label = format!("{hash}-{}", file.written.div_euclid(SECOND));
            let is_alone = is_alone && self.cx.inputs.is_named(&file.path);
            match (
                left_out.contains(&label).then_some(Ground::Missing).or(ground(&ledger, file, is_alone)),
                encoding::Kind::of(&head),
            ) {
                // Its loss was reported.
                _ if file.state == State::Lost && file.obstacle.is_some() => {}
                (None, _) => {
                    self.cx.report(&file.path, EventKind::LeftOut(Reason::Stray(ledger.path.clone())))
                }
                (Some(_), Some(kind @ encoding::Kind::Packed { .. })) => {
                    return Err(Error::new(&file.path, ErrorKind::Unreadable(kind.advice())));
                }
                (Some(_), _) if self.logs[&key].has_other_split(&self.cx) => {
                    return Err(Error::new(&ledger.path, ErrorKind::OtherSplit));
                }
                (Some(ground), _) => added.push(self.add(key, at, label, ground)?),
            }
        }
        if duty == Duty::Observe {
            let has_others = !added.is_empty()
                || self
                    .logs
                    .values()
                    .any(|log| log.sends() && log.ledger.generations.iter().any(|it| it.has_file));
            self.report_observed(&ledger, &given.iter().map(|(_, it)| *it).collect::<Vec<_>>(), has_others)?;
        }
        self.awake.extend(&added);
        added.into_iter().rev().for_each(|key| self.queue.push_front(key));
        Ok(())
    }

    /// Makes the generation of a log at an index a log of its own.
    fn add(&mut self, of: Key, at: usize, mut label: String, ground: Ground) -> Result<Key, Error> {
        let log = &self.logs[&of];
        let (path, mut file) = (log.ledger.path.clone(), log.ledger.generations[at].clone());
        let is_taken = |other: &Log| {
            other.sends()
                || !other
                    .ledger
                    .generations
                    .last()
                    .is_none_or(|it| log.content(&self.cx, at).is_ok_and(|file| file.has(&it.seen)))
        };
        while self.logs.get(&self.cx.options.key(&path.join(&label))).is_some_and(|other| is_taken(other)) {
            label.push('~');
        }
        let (known_as, limit) = (path.join(label), file.skipped.filter(|_| file.is_read()));
        if file.state != State::Lost {
            file.read_from(Position::default());
        }
        let (key, file) = (
            self.cx.options.key(&known_as),
            Generation { state: State::Pending, longest: 0, is_measured: false, ..file },
        );
        let added = self.logs.entry(key).or_insert_with(|| {
            Box::new(Log::new(key, Ledger { generations: vec![file.clone()], ..Ledger::default() }, None))
        });
        added.ledger.kind = Kind::Added;
        added.ledger.path = file.path;
        added
            .ledger
            .generations
            .iter_mut()
            .for_each(|it| (it.location, it.is_aside) = (Location::Head, false));
        let may_be_backup = ground == Ground::PutBack;
        added.take_up(Terms {
            duty: Duty::Send,
            known_as: Some(known_as),
            part_of: Some(path),
            limit,
            may_be_backup,
            ..Terms::default()
        });
        self.unannounced.insert(key);
        self.with(key, Log::look).map(|_| key)
    }

    /// Says why a log or its `given` rotations are not sent. That is an error if the run `has_others` neither.
    fn report_observed(
        &mut self,
        ledger: &Ledger,
        given: &[&Generation],
        has_others: bool,
    ) -> Result<(), Error> {
        let log = &ledger.path;
        if let Some(process) = self
            .cx
            .store
            .as_ref()
            .and_then(|store| store.follower(ledger))
            .filter(|_| self.cx.inputs.has(log))
        {
            if self.cx.options.seals || !has_others && given.is_empty() {
                return Err(Error::new(log, ErrorKind::Followed(process)));
            }
            self.cx.report(log, EventKind::LeftOut(Reason::Followed(process)));
        } else if let Some(file) =
            given.iter().rfind(|it| matches!(it.state, State::Pending | State::Done | State::Passed))
        {
            // The user may have meant one of the files that can be added.
            let has_missed =
                ledger.generations.iter().any(|it| matches!(it.state, State::LeftOut | State::Lost));
            if !has_others && (file.unsent() > 0 || has_missed) {
                return Err(Error::new(&file.path, ErrorKind::PartOf(log.clone())));
            }
            self.cx.report(&file.path, EventKind::LeftOut(Reason::PartOf(log.clone())));
        }
        Ok(())
    }
}
