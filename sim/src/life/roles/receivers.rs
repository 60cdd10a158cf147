//! The receiver of one channel, the projection of a pattern, guests that never return, and latecomers that want only new records.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use netchan_node::{
    ChannelPositions, Error, ErrorKind, Event, PatternBuilder, PatternReceiver, ReceiverBuilder,
};
use netchan_proto::{Position, Record, Start};

use super::{GIVE_UP, Outcome, hub};
use crate::life::coverage::{chance, options};
use crate::life::families::Family;
use crate::life::ledger::View;
use crate::life::plan::Flow;
use crate::life::program::Run;
use crate::life::{SECOND, pause};
use crate::runtime::{Sim, lock, now, random, sleep, timeout, wall_time};

/// A reader commits after this time without a record, if it has anything to commit.
const LULL: Duration = Duration::from_secs(3);
/// Every record matches this filter.
const ANY_RECORD: &str = "payload contains ' '";

/// The things that a reader stores itself.
#[derive(Clone, Default)]
pub(in crate::life) struct Saved {
    position: Option<Position>,
    positions: ChannelPositions,
    pub(in crate::life) view: View,
    /// The value of each key at `position`. Only the receiver of prices has any.
    pub(in crate::life) map: BTreeMap<Bytes, Bytes>,
}

impl Run {
    fn saved<T>(&self, flow: Flow, act: impl FnOnce(&mut Saved) -> T) -> T {
        act(lock(&self.life.saved).entry(flow).or_default())
    }

    /// Each commit takes a round trip, so a reader on a long line would fall behind with many.
    fn wants_commit(&self) -> bool {
        chance(if self.life.plan.far.is_some_and(|(machine, _)| machine == self.program.machine()) {
            2
        } else {
            15
        })
    }

    /// Returns a builder for the one channel of this flow.
    pub(super) fn receiver(&self, flow: Flow, position: Option<Position>) -> ReceiverBuilder<Sim> {
        let follows = self.life.plan.readings[&flow].follows;
        options! { self.life, self.node.receiver(self.target(flow.source().pattern()));
            from(position.map_or(Start::ZERO, Start::Resume));
            follow(follows);
            until(wall_time()) if !follows && chance(20);
            wait(false) if chance(10);
            window(20_000) if chance(20);
            give_up_after(GIVE_UP) if chance(15);
            connect_with(hub) if self.dials_itself();
        }
    }

    pub(super) async fn receive(&self, flow: Flow) -> Outcome {
        let reading = self.life.plan.readings[&flow];
        match self.receive_log(flow).await {
            // The position is of no use in the channel's next log, so the program starts anew there (docs/receiving.md).
            Err(error) if error.kind() == ErrorKind::OtherLog => {
                self.life.ledger().told(flow, error)?;
                self.saved(flow, |saved| *saved = Saved::default());
                if reading.saves {
                    self.life.ledger().starts_anew(flow);
                } else {
                    self.node
                        .set_cursor(self.target(flow.source().pattern()), flow.cursor(), Start::ZERO, true)
                        .await?;
                }
                Ok(())
            }
            Err(error) if error.kind() == ErrorKind::Deleted => self.life.ledger().told(flow, error),
            outcome => outcome,
        }
    }

    async fn receive_log(&self, flow: Flow) -> Outcome {
        let reading = self.life.plan.readings[&flow];
        let Saved { position, mut map, .. } = self.saved(flow, |saved| saved.clone());
        let builder = options! { self.life, self.receiver(flow, position);
            cursor(flow.cursor()) if !reading.saves;
            trailing_cursor(flow.cursor()) if reading.saves && reading.has_cursor;
            filter(ANY_RECORD) if chance(20);
        };
        let since = now();
        let mut receiver = builder.open().await?;
        self.life.ledger().opened(flow, since);
        let (mut has_news, mut has_ended) = (false, false);
        while !has_ended {
            let next = until_lull(has_news, receiver.recv()).await;
            let is_lull = next.is_none();
            match next {
                Some(Ok(Some(record))) => {
                    self.hear(now());
                    self.life.ledger().arrived(flow, &record);
                    if flow == Flow::Prices {
                        apply(&mut map, record);
                    }
                }
                // A map cannot take changes back, so it is built again.
                Some(Err(error))
                    if flow == Flow::Prices && matches!(error.kind(), ErrorKind::Truncated { .. }) =>
                {
                    self.saved(flow, |saved| *saved = Saved::default());
                    self.life.ledger().starts_anew(flow);
                    return self.life.ledger().told(flow, error);
                }
                Some(Err(error)) if error.kind().is_loss() => {
                    // The gap may have had deletions, and all current values come after it.
                    map.clear();
                    self.life.ledger().told(flow, error)?;
                }
                Some(Err(error)) => return Err(error),
                Some(Ok(None)) => has_ended = true,
                None => {}
            }
            has_news = !(is_lull || has_ended || self.wants_commit());
            if let Some(position) = receiver.position().filter(|_| !has_news) {
                self.saved(flow, |saved| {
                    saved.position = reading.saves.then_some(position);
                    saved.map.clone_from(&map);
                });
                if reading.has_cursor {
                    receiver.commit_received().await?;
                }
                self.life.ledger().committed(flow);
            }
        }
        if reading.follows {
            self.life.ledger().ended(flow, since, receiver.position());
        }
        Ok(())
    }

    fn receiver_of(&self, pattern: &str, follows: bool) -> PatternBuilder<Sim> {
        options! { self.life, self.node.receiver_of(self.target(pattern));
            from(Start::ZERO);
            follow(follows);
            until(wall_time()) if !follows && chance(20);
            window(20_000) if chance(20);
            filter(ANY_RECORD) if chance(20);
            merge_by_time(SECOND / 10) if chance(15);
            give_up_after(GIVE_UP) if chance(15);
            connect_with(hub) if self.dials_itself();
        }
    }

    /// With its own positions, it stores them together with the view. With a cursor, it stores the view first, and commits now and then.
    pub(super) async fn project(&self, flow: Flow) -> Outcome {
        let reading = self.life.plan.readings[&flow];
        if !reading.follows {
            self.life.wait_for_visitors().await;
        }
        let since = now();
        let Saved { positions, mut view, .. } = self.saved(flow, |saved| saved.clone());
        let builder = options! { self.life, self.receiver_of(flow.source().pattern(), reading.follows);
            resume(positions) if reading.saves;
            cursor(flow.cursor()) if !reading.saves;
            trailing_cursor(flow.cursor()) if reading.saves && reading.has_cursor;
            report_deletions() if reading.reports_deletions;
        };
        let mut receiver = builder.open().await?;
        self.life.ledger().opened(flow, since);
        let (mut has_news, mut has_ended) = (false, false);
        while !has_ended {
            let next = until_lull(has_news, receiver.recv()).await;
            let is_lull = next.is_none();
            match next {
                Some(Ok(Some(received))) => {
                    self.hear(now());
                    let place = self.life.ledger().arrived(flow, &received.record);
                    view.entry(received.channel).or_default().extend(place);
                }
                Some(Err(error)) if error.kind() == ErrorKind::NoChannel && !reading.follows => {
                    self.fail(since, &error);
                    has_ended = true;
                }
                Some(Err(error)) => self.apply_report(flow, &mut view, error).await?,
                Some(Ok(None)) => has_ended = true,
                None => {}
            }
            has_news = !(is_lull || has_ended || self.wants_commit());
            if !(reading.saves && has_news) {
                self.saved(flow, |saved| saved.view.clone_from(&view));
            }
            if !has_news {
                self.commit(flow, &mut receiver).await?;
            }
        }
        if reading.follows {
            self.life.ledger().ended(flow, since, None);
        }
        Ok(())
    }

    async fn apply_report(&self, flow: Flow, view: &mut View, error: Error) -> Outcome {
        self.life.ledger().told(flow, error.clone())?;
        match (error.kind(), error.channel()) {
            (ErrorKind::Deleted, Some(channel)) => drop(view.remove(channel)),
            (ErrorKind::MissedDeletions, _) => {
                let channels = self.node.channels(self.target(flow.source().pattern())).await?;
                // A name may have been used again since.
                let ledger = self.life.ledger();
                let exists =
                    |place: &usize| channels.iter().any(|channel| channel.id == ledger.log_at(*place));
                view.values_mut().for_each(|places| places.retain(exists));
                view.retain(|_, places| !places.is_empty());
            }
            _ => {}
        }
        Ok(())
    }

    async fn commit(&self, flow: Flow, receiver: &mut PatternReceiver<Sim>) -> Outcome {
        let reading = self.life.plan.readings[&flow];
        if reading.saves {
            self.saved(flow, |saved| saved.positions = receiver.positions());
        }
        if reading.has_cursor {
            receiver.commit_received().await?;
        }
        self.life.ledger().committed(flow);
        Ok(())
    }

    /// Leaves cursors that nobody will move again.
    pub(super) async fn visit_once(&self, pattern: &str) -> Outcome {
        sleep(30 * SECOND).await;
        pause(120 * SECOND).await;
        self.life.wait_for_input().await;
        self.life.wait_for_visitors().await;
        let partition = (Family::of(pattern) == Family::Parts).then(|| random(|rng| rng.pick(&[0, 2])));
        let builder = options! { self.life, self.receiver_of(pattern, true);
            cursor(format!("guest-{}", now().0));
            partitions(partition) if partition.is_some();
        };
        let mut receiver = builder.open().await?;
        self.life.ledger().report.count("guests");
        if let Some(Ok(received)) = timeout(LULL, receiver.recv()).await {
            if let Some(other) = received.filter(|it| it.channel.partition() != partition) {
                self.life
                    .ledger()
                    .violate(format!("a guest of the partition {partition:?} gets {}", other.channel));
            }
            receiver.commit_received().await?;
        }
        Ok(())
    }

    /// Begins at the end of each room. It must get the rooms that are created afterwards from their first records.
    pub(super) async fn come_late(&self) -> Outcome {
        self.life.wait_for_input().await;
        let opened = now();
        let builder = self.node.receiver_of(self.target(Family::Rooms.pattern())).from(Start::Latest);
        let builder = options! { self.life, builder;
            report_deletions() if chance(50);
        };
        let mut opening = pin!(builder.open());
        let mut early = None;
        // A room that is listed may have another log by the time at which its stream is opened.
        if self.life.plan.reuses_names && chance(30) {
            early = poll_times(random(|rng| 1 + rng.index(8)), opening.as_mut()).await;
            self.replace_a_room().await?;
        }
        let mut receiver = match early {
            Some(receiver) => receiver?,
            None => opening.await?,
        };
        let mut knew = now();
        // It knew the channels before the deletion of one that it has joined.
        while let Some(Some(event)) = poll_times(1, pin!(poll_fn(|cx| receiver.poll_event(cx)))).await {
            if let Event::Joined { log, .. } = event {
                knew = knew.min(self.life.ledger().gone_at(log).unwrap_or(knew));
            }
        }
        let mut begun = BTreeSet::new();
        while let Some(next) = timeout(SECOND, receiver.recv()).await {
            let (log, offset) = match next {
                Ok(Some(received)) => {
                    (receiver.position(&received.channel).map(|at| at.log), received.record.offset)
                }
                Ok(None) => return Err(Error::new(ErrorKind::Sealed, "a pattern that follows has ended")),
                Err(error) => match error.kind() {
                    ErrorKind::Gap { from, .. } => (error.log(), from),
                    // It knew the channels before this deletion, also if it was still being opened then.
                    ErrorKind::Deleted => {
                        let gone = error.log().and_then(|log| self.life.ledger().gone_at(log));
                        knew = knew.min(gone.unwrap_or(knew));
                        continue;
                    }
                    ErrorKind::Truncated { .. } | ErrorKind::MissedDeletions => return Ok(()),
                    _ => return Err(error),
                },
            };
            if let Some(log) = log.filter(|log| begun.insert(*log)) {
                self.life.ledger().began_late(self.program, opened, knew, log, offset.0);
            }
        }
        Ok(())
    }
}

fn apply(map: &mut BTreeMap<Bytes, Bytes>, record: Record) {
    let key = record.key().cloned().unwrap_or_default();
    if record.is_deletion() {
        map.remove(&key);
    } else {
        map.insert(key, record.payload);
    }
}

/// Polls a future at most so many times, and returns its result if it has one by then.
async fn poll_times<F: Future>(mut times: usize, mut future: Pin<&mut F>) -> Option<F::Output> {
    poll_fn(|cx| {
        times -= 1;
        match future.as_mut().poll(cx) {
            Poll::Pending if times == 0 => Poll::Ready(None),
            polled => polled.map(Some),
        }
    })
    .await
}

/// Waits for the next record, but only for a while if there is news to commit.
async fn until_lull<T>(has_news: bool, next: impl Future<Output = T>) -> Option<T> {
    if has_news { timeout(LULL, next).await } else { Some(next.await) }
}
