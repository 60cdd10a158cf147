//! Schedules with a channel with partitions and one sender to all of them.

use netchan_node::api::PartitionedSender;
use netchan_node::api::prelude::{Durability, NewRecord, Offset, Start};
use netchan_suite::payload;

use super::async_runtime::AsyncRuntime;
use super::channel::Fixture;
use super::dropping::DropAfter;

/// Runs a schedule. Sent records are in the partition of their key, or without one in the given partition, once and in order.
pub(crate) async fn split<A: AsyncRuntime>(fixture: &Fixture<'_, A>, seed: u64) {
    let (pair, counts) = (&fixture.pair, fixture.counts);
    let rng = &mut fastrand::Rng::with_seed(seed);
    let (name, partitions) = (format!("parts-{seed}"), rng.u16(1..5));
    let sender: PartitionedSender<A> = loop {
        let builder = match rng.bool() {
            true => pair.server.sender(&name),
            false => pair.client.sender(pair.target(&name)),
        };
        let opening = builder.durability(Durability::Os).partitions(partitions).open();
        let when = DropAfter::random(rng);
        if let Some(opened) = counts.cut("PartitionedBuilder::open", when, A::future(opening)).await.ready() {
            break opened.unwrap();
        }
    };
    let mut sent = vec![Vec::new(); usize::from(partitions)];
    let heavy = if rng.u8(..4) == 0 { 20_000 } else { 10 };
    for number in 0..rng.u64(5..150) {
        let key = format!("{}", rng.u8(..7));
        let bytes = [payload(number), vec![0; heavy]].concat();
        let record = NewRecord::new(bytes.clone()).key(key.clone());
        let when = DropAfter::random(rng);
        if rng.u8(..8) == 0 {
            // A batch of one record is sent exactly if it is ready.
            if let Some(done) =
                counts.cut("PartitionedSender::send_batch", when, sender.send_batch([record])).await.ready()
            {
                done.unwrap();
                sent[usize::from(sender.count().of_key(key.as_bytes()))].push(number);
            }
            continue;
        }
        let (partition, done) = if rng.u8(..3) == 0 {
            let partition = rng.u16(..partitions);
            let record = NewRecord::new(bytes);
            let sending = sender.send_to_partition(partition, record);
            (partition, counts.cut("PartitionedSender::send_to_partition", when, sending).await)
        } else {
            let partition = sender.count().of_key(key.as_bytes());
            (partition, counts.cut("PartitionedSender::send", when, sender.send(record)).await)
        };
        if let Some(done) = done.ready() {
            done.unwrap();
            sent[usize::from(partition)].push(number);
        }
        if rng.u8(..10) == 0 {
            let flushed =
                counts.cut("PartitionedSender::flush", DropAfter::random(rng), sender.flush()).await;
            flushed.ready().unwrap_or(Ok(())).unwrap();
        }
    }
    let ends: Vec<_> = sent.iter().map(|sent| Offset(sent.len() as u64)).collect();
    let when = DropAfter::random(rng);
    let mut is_sealed = false;
    if rng.bool() {
        let sealed = counts.cut("PartitionedSender::seal", when, sender.seal()).await.ready();
        is_sealed = sealed.is_some();
        assert_eq!(sealed.map_or(ends.clone(), Result::unwrap), ends);
    } else {
        let closed = counts.cut("PartitionedSender::close", when, sender.close()).await;
        closed.ready().unwrap_or(Ok(())).unwrap();
    }
    for (number, sent) in (0u16..).zip(sent) {
        let partition = format!("{name}@{number}");
        let mut receiver =
            A::future(pair.server.receiver(&partition).from(Start::Earliest).open()).await.unwrap();
        for number in sent {
            let record = receiver.recv().await.unwrap().expect("more was sent");
            assert!(record.payload.starts_with(&payload(number)), "{partition}: {record:?}");
        }
        let end = A::future(pair.server.seal(&partition)).await.unwrap();
        assert_eq!(end, ends[usize::from(number)], "{partition}, sealed before: {is_sealed}");
        assert!(receiver.recv().await.unwrap().is_none());
        drop(receiver);
        A::future(pair.server.delete(&partition)).await.unwrap();
    }
}
