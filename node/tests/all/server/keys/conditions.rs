//! Appends on the condition that their keys are unchanged.

use netchan_proto::LogId;
use netchan_proto::limits::MAX_CONDITION_KEYS;
use netchan_proto::wire::{Append, Note};

use super::*;

#[derive(Debug, PartialEq)]
enum Answer {
    Stored(u64),
    Duplicate,
    Conflict(u64),
    Error(ErrorCode),
}

fn records(keys: &[&str]) -> Vec<NewRecord> {
    keys.iter().map(|key| record(key, "x")).collect()
}

fn conditional(sequence: u64, count: usize, positions: &[Position]) -> Append {
    let mut append = Append::new(sequence, count as u32, None, None);
    append.keys_unchanged = positions.to_vec();
    append
}

impl Scene {
    /// Opens a stream of the producer 1, and returns it with the producer's next sequence.
    fn open(&mut self) -> (StreamId, u64) {
        let id = self.link.publish_open("a", 1);
        (id, self.link.publish_opened(id).next_sequence)
    }

    fn send(&mut self, id: StreamId, append: &Append, records: &[NewRecord]) {
        self.link.events.clear();
        self.link.peer.append(id, append);
        self.link.peer.publish(id, published(append.first_sequence, records));
    }

    fn answer(&mut self, id: StreamId) -> Option<Answer> {
        self.error(id).map(Answer::Error).or_else(|| {
            self.link.events.iter().find_map(|event| match event {
                Event::PublishAck(_, ack) => {
                    Some(ack.first_offset.map_or(Answer::Duplicate, |first| Answer::Stored(first.0)))
                }
                Event::AppendReply(_, next) => Some(Answer::Conflict(next.0)),
                _ => None,
            })
        })
    }

    /// Appends on a new stream.
    fn append(&mut self, records: &[NewRecord], positions: &[Position]) -> Answer {
        let (id, sequence) = self.open();
        self.send(id, &conditional(sequence, records.len(), positions), records);
        self.answer(id).unwrap()
    }
}

/// NC-KEY-030, NC-KEY-045
#[test]
fn only_a_record_with_one_of_the_keys_is_a_conflict() {
    for keys in [Keys::Indexed, Keys::Latest] {
        let mut scene = Scene::with(keys);
        assert!(scene.link.peer.peer_serves().key_conditions);
        let empty = scene.position();
        assert_eq!(scene.append(&records(&["ann"]), &[empty]), Answer::Stored(0));
        let after_ann = scene.position();
        scene.put("a", [NewRecord::deletion("bob")]);
        let after_bob = scene.position();
        assert_eq!(scene.append(&records(&["ann"]), &[empty]), Answer::Conflict(2));
        assert_eq!(scene.append(&records(&["ann", "bob"]), &[after_bob, after_ann]), Answer::Conflict(2));
        assert_eq!(scene.append(&records(&["ann", "carl"]), &[after_bob, after_ann]), Answer::Stored(2));
        assert_eq!(scene.append(&records(&["bob", "bob"]), &[after_bob]), Answer::Stored(4));
    }
}

/// NC-KEY-032, NC-KEY-045
#[test]
fn a_queued_record_is_a_conflict_after_which_the_stream_continues() {
    let mut scene = Scene::with(Keys::Indexed);
    let (position, (id, _)) = (scene.position(), scene.open());
    append(&scene.log("a"), record("ann", "only queued"));
    let mut noted = conditional(0, 1, &[position]);
    scene.send(id, &noted, &records(&["ann"]));
    assert_eq!(scene.answer(id), Some(Answer::Conflict(1)));
    noted.note = Note::new("refused").ok();
    scene.send(id, &noted, &records(&["ann"]));
    assert_eq!(scene.answer(id), Some(Answer::Conflict(1)));
    scene.send(id, &conditional(0, 1, &[position]), &records(&["bob"]));
    assert_eq!(scene.answer(id), Some(Answer::Stored(1)));
    let (id, next) = scene.open();
    assert_eq!((next, scene.link.publish_opened(id).note), (1, Note::default()));
}

/// NC-KEY-045
#[test]
fn a_position_that_the_log_cannot_vouch_for_is_a_conflict() {
    let mut scene = Scene::with(Keys::Indexed);
    scene.put("a", records(&["bob"; 3]));
    let good = scene.position();
    scene.truncate(2).unwrap();
    for bad in [
        Position { log: LogId([9; 16]), ..good },
        Position { epoch: Epoch(2), ..good },
        Position { offset: Offset(4), ..good },
        Position { offset: Offset::NONE, ..good },
        Position { offset: Offset(1), ..good },
    ] {
        assert_eq!(scene.append(&records(&["ann"]), &[good, bad]), Answer::Conflict(3), "{bad:?}");
    }
    assert_eq!(
        scene.append(&records(&["ann"]), &[Position { offset: Offset(2), ..good }]),
        Answer::Stored(3)
    );
}

/// NC-KEY-045
#[test]
fn an_old_position_is_decided_by_the_index_and_by_what_came_meanwhile() {
    const OTHERS: u64 = 10_000;
    let mut scene = Scene::with(Keys::Indexed);
    scene.put("a", records(&["ann", "carl"]));
    let old = scene.position();
    scene.put("a", records(&["bob"]));
    scene.put("a", (0..OTHERS).map(|number| record(&number.to_string(), "x")));
    for (key, meanwhile, expected) in [
        ("bob", "other", Answer::Conflict(OTHERS + 4)),
        ("carl", "carl", Answer::Conflict(OTHERS + 5)),
        ("ann", "other", Answer::Stored(OTHERS + 6)),
    ] {
        let (id, sequence) = scene.open();
        scene.link.hold_jobs = true;
        scene.send(id, &conditional(sequence, 1, &[old]), &records(&[key]));
        assert_eq!((scene.answer(id), scene.link.jobs.len()), (None, 1), "{key}: the index has to be read");
        scene.link.jobs.pop_front().unwrap().run();
        append(&scene.log("a"), record(meanwhile, "after the search"));
        scene.link.hold_jobs = false;
        assert_eq!(scene.answer(id), Some(expected), "{key}");
    }
}

/// NC-KEY-032, NC-KEY-033
#[test]
fn duplicates_are_checked_before_the_keys_and_the_index() {
    let mut scene = Scene::with(Keys::Indexed);
    let position = scene.position();
    assert_eq!(scene.append(&records(&["ann"]), &[position]), Answer::Stored(0));
    for keys in [Keys::Indexed, Keys::None] {
        scene.change("a", with(keys)).unwrap();
        let (id, _) = scene.open();
        scene.send(id, &conditional(0, 1, &[position]), &records(&["ann"]));
        assert_eq!(scene.answer(id), Some(Answer::Duplicate), "{keys}");
    }
    assert_eq!(scene.append(&records(&["bob"]), &[position]), Answer::Error(ErrorCode::NO_INDEX));
    assert_eq!(scene.log("a").queued(), Offset(1));
}

/// NC-KEY-032
#[test]
fn both_conditions_must_hold_and_records_without_a_key_are_in_neither() {
    let mut scene = Scene::with(Keys::Indexed);
    let (position, (id, _)) = (scene.position(), scene.open());
    scene.put("a", [record("ann", "x"), NewRecord::new("no key")]);
    for (key, if_next, expected) in
        [("ann", 2, Answer::Conflict(2)), ("bob", 1, Answer::Conflict(2)), ("bob", 2, Answer::Stored(2))]
    {
        let mut append = conditional(0, 2, &[position]);
        append.if_next = Some(Offset(if_next));
        scene.send(id, &append, &[record(key, "x"), NewRecord::new("no key")]);
        assert_eq!(scene.answer(id), Some(expected), "{key} at {if_next}");
    }
}

/// NC-KEY-033
#[test]
fn a_condition_covers_at_most_64_different_keys() {
    let mut scene = Scene::with(Keys::Indexed);
    let position = scene.position();
    let of =
        |keys: usize| (0..200).map(|number| record(&(number % keys).to_string(), "x")).collect::<Vec<_>>();
    assert_eq!(scene.append(&of(MAX_CONDITION_KEYS + 1), &[position]), Answer::Error(ErrorCode::DENIED));
    assert_eq!(scene.append(&of(MAX_CONDITION_KEYS), &[position]), Answer::Stored(0));
    assert_eq!(scene.append(&of(200), &[]), Answer::Stored(200));
}
