//! A follower, the program that takes its steps, and a channel that gets them with a delay.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use netchan_proto::{ChannelName, LogId, ProducerId};

use super::disk::{Change, STATE, SimDisk, path};
use crate::disk::{MILLISECOND, SECOND, Time};
use crate::{Checkpoint, Event, EventKind, Follower, Identity, Options, Step};

#[derive(Clone, Debug, Default)]
pub(super) struct Channel {
    pub(super) records: Vec<String>,
    /// The count and the note of each.
    pub(super) producers: BTreeMap<ProducerId, (u64, String)>,
}

enum Frame {
    Open,
    Record(String),
    Note(String),
    Flush(Box<Checkpoint>, u64),
}

pub(super) struct Run {
    pub(super) follower: Follower,
    /// For each open producer: the sequence number of the next record that is read, and of the next one that is sent.
    pub(super) senders: BTreeMap<ProducerId, (u64, u64)>,
    wire: VecDeque<(ProducerId, Frame)>,
}

pub(super) struct World {
    pub(super) disk: SimDisk,
    pub(super) random: fastrand::Rng,
    pub(super) options: Options,
    pub(super) channel: Channel,
    pub(super) is_reachable: bool,
    pub(super) run: Option<Run>,
    pub(super) events: Vec<Event>,
}

impl World {
    pub(super) fn new(seed: u64, input: &str) -> World {
        let mut options = Options::new(ChannelName::new("x").unwrap(), [path(input)]);
        (options.state_dir, options.identity) = (Some(STATE.into()), Identity::Local);
        let (disk, random) = (SimDisk::new(seed), fastrand::Rng::with_seed(seed));
        World {
            disk,
            random,
            options,
            channel: Channel::default(),
            is_reachable: true,
            run: None,
            events: Vec::new(),
        }
    }

    /// Makes a change at once, and lets the clock tick.
    pub(super) fn change(&self, change: Change) {
        self.disk.files().apply(change);
        self.pass(10 * MILLISECOND);
    }

    pub(super) fn append(&self, name: &str, text: impl AsRef<[u8]>) {
        self.change(Change::Append(name.into(), text.as_ref().to_vec()));
    }

    pub(super) fn pass(&self, time: Time) {
        self.disk.files().now += time;
    }

    pub(super) fn start(&mut self) {
        if self.run.is_none() {
            let follower = Follower::on(Arc::new(self.disk.clone()), self.options.clone()).unwrap();
            self.run = Some(Run { follower, senders: BTreeMap::new(), wire: VecDeque::new() });
        }
    }

    pub(super) fn kill(&mut self) {
        if let Some(mut run) = self.run.take() {
            self.events.extend(std::iter::from_fn(|| run.follower.next_event()));
        }
    }

    /// Takes one step, or delivers one frame. Returns false if there is neither.
    pub(super) fn step(&mut self) -> bool {
        (self.random.u8(..4) > 0 && self.deliver()) || self.poll() || self.deliver()
    }

    fn poll(&mut self) -> bool {
        let Some(Run { follower, senders, wire }) = &mut self.run else { return false };
        let step = follower.poll().unwrap();
        self.events.extend(std::iter::from_fn(|| follower.next_event()));
        let Some((producer, step)) = step else { return false };
        assert_eq!(senders.contains_key(&producer), !matches!(step, Step::Open), "{step:?}");
        let (next, count) = senders.entry(producer).or_default();
        match step {
            Step::Open => wire.push_back((producer, Frame::Open)),
            Step::Begin(begin) => *next = begin.sequence,
            Step::Records(records) => {
                for piece in records.chunk.pieces() {
                    assert!(next <= count);
                    if next == count {
                        wire.push_back((
                            producer,
                            Frame::Record(String::from_utf8_lossy(piece.payload).into()),
                        ));
                        *count += 1;
                    }
                    *next += 1;
                }
            }
            Step::Checkpoint(checkpoint) => {
                let note = checkpoint
                    .note(*next)
                    .filter(|_| next == count)
                    .map(|note| (producer, Frame::Note(note)));
                // A flush does not wait for a note.
                wire.extend([(producer, Frame::Flush(checkpoint, *next))].into_iter().chain(note));
            }
            Step::Close => drop(senders.remove(&producer)),
            step => panic!("{step:?}"),
        }
        true
    }

    fn deliver(&mut self) -> bool {
        let Some(run) = self.run.as_mut().filter(|_| self.is_reachable) else { return false };
        let Some((producer, frame)) = run.wire.pop_front() else { return false };
        let (count, note) = self.channel.producers.entry(producer).or_default();
        match frame {
            Frame::Open => {
                run.senders.entry(producer).and_modify(|sender| *sender = (*count, *count));
                run.follower.opened(producer, LogId([1; 16]), *count, note.as_bytes()).unwrap();
            }
            Frame::Record(record) => {
                self.channel.records.push(record);
                *count += 1;
            }
            Frame::Note(text) => *note = text,
            Frame::Flush(checkpoint, sequence) => run.follower.acknowledge(&checkpoint, sequence),
        }
        true
    }

    /// Lets the follower do all that it can in some time.
    pub(super) fn work(&mut self, time: Time) {
        for _ in 0..time / (100 * MILLISECOND) {
            self.pass(100 * MILLISECOND);
            assert!((0..1_000_000).any(|_| !self.step()), "the follower never waits");
            self.disk.files().drain();
        }
    }

    /// Starts a follower unless one runs, and waits for longer than it does.
    pub(super) fn send(&mut self) {
        self.start();
        self.work(12 * SECOND);
    }

    pub(super) fn lines(&self) -> Vec<String> {
        self.channel.records.iter().flat_map(|record| record.split('\n')).map(str::to_owned).collect()
    }

    pub(super) fn has_event(&self, is_it: impl Fn(&EventKind) -> bool) -> bool {
        self.events.iter().any(|event| is_it(&event.kind))
    }
}
