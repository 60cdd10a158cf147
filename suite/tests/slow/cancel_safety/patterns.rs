//! Schedules with several channels and a pattern receiver.

use std::collections::BTreeMap;

use netchan_node::api::prelude::{Durability, Event, Start};
use netchan_suite::payload;

use super::async_runtime::AsyncRuntime;
use super::channel::Fixture;
use super::dropping::{DropAfter, Outcome};

/// Runs a schedule. All records of each channel are received once and in order, also of channels that are
/// created in the meantime. A dropped commit may still have moved cursors, and the next one includes it.
pub(crate) async fn gather<A: AsyncRuntime>(fixture: &Fixture<'_, A>, seed: u64) {
    let (pair, counts) = (&fixture.pair, fixture.counts);
    let mut rng = fastrand::Rng::with_seed(seed);
    let pattern = format!("many-{seed}/*");
    let mut receiver = loop {
        let builder = match rng.bool() {
            true => pair.server.receiver_of(&pattern),
            false => pair.client.receiver_of(pair.target(&pattern)),
        };
        let opening = builder.from(Start::Earliest).window(64 << 10).cursor("cut").open();
        let when = DropAfter::random(&mut rng);
        if let Some(opened) = counts.cut("PatternBuilder::open", when, A::future(opening)).await.ready() {
            break opened.unwrap();
        }
    };
    let (mut sent, mut received, mut joined) = (BTreeMap::new(), BTreeMap::<String, u64>::new(), 0);
    let mut count = 0;
    for _ in 0..rng.u64(5..60) {
        let name = format!("many-{seed}/{}", rng.u8(..6));
        let log = pair.server.sender(&name).durability(Durability::Os);
        let log = A::future(log.open()).await.unwrap();
        let of = sent.entry(name).or_insert(0u64);
        for _ in 0..rng.u64(1..10) {
            log.send(payload(*of)).await.unwrap();
            *of += 1;
            count += 1;
        }
        for _ in 0..rng.u8(..8) {
            let is_there = received.values().sum::<u64>() < count;
            let when =
                if is_there { DropAfter::random(&mut rng) } else { DropAfter::random_bounded(&mut rng) };
            if rng.u8(..4) == 0 {
                let when = DropAfter::random_bounded(&mut rng);
                let event = counts.cut("PatternReceiver::next_event", when, receiver.next_event()).await;
                joined += usize::from(matches!(event, Outcome::Ready(Some(Event::Joined { .. }))));
                continue;
            }
            if rng.u8(..4) == 0 {
                let (positions, when) = (receiver.positions(), DropAfter::random(&mut rng));
                let committed = match (rng.u8(..3), positions.iter().next()) {
                    (0, Some((_, position))) => {
                        counts.cut("PatternReceiver::commit", when, receiver.commit(*position)).await
                    }
                    (1, _) => {
                        let committing = receiver.commit_all(&positions);
                        counts.cut("PatternReceiver::commit_all", when, committing).await
                    }
                    _ => {
                        let committing = receiver.commit_received();
                        counts.cut("PatternReceiver::commit_received", when, committing).await
                    }
                };
                committed.ready().map(Result::unwrap);
            }
            let (mut records, most) = (Vec::new(), rng.usize(1..9));
            match rng.u8(..4) {
                0 => {
                    let got = counts.cut("PatternReceiver::recv", when, receiver.recv()).await.ready();
                    records.extend(got.map(|got| got.unwrap().unwrap()));
                }
                1 => {
                    let got = receiver.recv_batch(most);
                    let got = counts.cut("PatternReceiver::recv_batch", when, got).await.ready();
                    records.extend(got.into_iter().flat_map(Result::unwrap));
                }
                2 => {
                    let got = receiver.recv_borrowed(most);
                    if let Some(got) = counts.cut("PatternReceiver::recv_borrowed", when, got).await.ready() {
                        let batch = got.unwrap().unwrap();
                        let owned = batch.iter().map(|record| record.to_record());
                        records.extend(owned.map(|record| netchan_node::Received {
                            channel: batch.channel().clone(),
                            record,
                        }));
                    }
                }
                _ => {
                    let got = receiver.recv_many(&mut records, most);
                    let got = counts.cut("PatternReceiver::recv_many", when, got).await.ready();
                    assert_eq!(got.map_or(0, Result::unwrap), records.len());
                }
            }
            records.into_iter().for_each(|got| take(&mut received, got));
        }
    }
    while received.values().sum::<u64>() < count {
        take(&mut received, receiver.recv().await.unwrap().unwrap());
    }
    assert_eq!(received, sent);
    receiver.commit_received().await.unwrap();
    for (name, count) in &sent {
        let cursors = A::future(pair.server.cursors(name)).await.unwrap();
        assert_eq!(cursors[0].position.only().unwrap().offset.0, *count, "{name}");
    }
    while joined < sent.len() {
        joined += usize::from(matches!(receiver.next_event().await.unwrap(), Event::Joined { .. }));
    }
}

fn take(received: &mut BTreeMap<String, u64>, got: netchan_node::api::prelude::Received) {
    let of = received.entry(got.channel.to_string()).or_default();
    assert_eq!(got.record.offset.0, *of, "{}", got.channel);
    assert!(got.record.payload == payload(*of));
    *of += 1;
}
