//! Schedules with a channel of values.

use netchan_node::api::prelude::{ErrorKind, NewRecord, Start};

use super::async_runtime::AsyncRuntime;
use super::channel::Fixture;
use super::dropping::{DropAfter, Outcome};

/// Large values, so that senders have to wait for the disk.
type Weighty = (u64, Vec<u8>);

/// Runs a schedule. Values are received once and in order if the future of sending them was ready, and not at
/// all otherwise.
pub(crate) async fn exchange<A: AsyncRuntime>(fixture: &Fixture<'_, A>, seed: u64) {
    let (pair, counts) = (&fixture.pair, fixture.counts);
    let mut rng = fastrand::Rng::with_seed(seed);
    let (name, target) = (format!("values-{seed}/all"), pair.target(&format!("values-{seed}/all")));
    let is_local = rng.bool();
    let sender = loop {
        let (node, to) = if is_local { (&pair.server, &name) } else { (&pair.client, &target) };
        let opening = A::future(node.sender(to).typed::<Weighty>().open());
        let when = DropAfter::random(&mut rng);
        if let Some(opened) = counts.cut("TypedBuilder::open", when, opening).await.ready() {
            break opened.unwrap();
        }
    };
    let mut receiver = loop {
        let opening = pair.client.receiver(&target).from(Start::Earliest).typed::<Weighty>().open();
        let when = DropAfter::random(&mut rng);
        if let Some(opened) = counts.cut("TypedBuilder::open", when, A::future(opening)).await.ready() {
            break opened.unwrap();
        }
    };
    // If a batch was dropped, a first part of it may have been sent.
    let (mut sent, mut begun, mut received) = (Vec::new(), Vec::<Vec<u64>>::new(), Vec::new());
    for number in 0..rng.u64(5..60) {
        let value = (number, vec![7; rng.usize(..8 << 10)]);
        let when = DropAfter::random(&mut rng);
        if rng.u8(..8) == 0 {
            let batch: Vec<Weighty> =
                (0..5).map(|n| (number * 10 + n, vec![7; rng.usize(..8 << 10)])).collect();
            let numbers = batch.iter().map(|(number, _)| *number);
            match counts.cut("Typed::send_batch", when, sender.send_batch(&batch)).await {
                Outcome::Ready(done) => {
                    done.unwrap().unwrap();
                    sent.extend(numbers);
                }
                Outcome::Dropped { .. } => begun.push(numbers.collect()),
            }
            continue;
        }
        let value = (number * 10, value.1);
        if rng.u8(..8) == 0 {
            // A receiver only reports its progress when it asks for more, and another node does not know the
            // receivers.
            let when = DropAfter::random_bounded(&mut rng);
            match counts.cut("Typed::send_to", when, sender.send_to(1, &value)).await {
                Outcome::Ready(Err(error)) => {
                    assert!(!is_local && error.kind() == ErrorKind::Config, "{error}")
                }
                Outcome::Ready(Ok(_)) => sent.push(number * 10),
                Outcome::Dropped { .. } => begun.push(vec![number * 10]),
            }
            continue;
        }
        let done = match rng.bool() {
            true => counts.cut("Typed::send", when, sender.send(&value)).await,
            false => {
                let with = NewRecord::new("").key("key");
                counts.cut("Typed::send_with", when, sender.send_with(&value, with)).await
            }
        };
        if let Outcome::Ready(done) = done {
            done.unwrap();
            sent.push(number * 10);
        }
        let when = if received.len() < sent.len() {
            DropAfter::random(&mut rng)
        } else {
            DropAfter::random_bounded(&mut rng)
        };
        if rng.u8(..4) == 0 {
            let most = rng.usize(..20);
            if rng.bool() {
                let mut values = Vec::new();
                let count = counts.cut("Typed::recv_many", when, receiver.recv_many(&mut values, most)).await;
                assert_eq!(count.ready().map_or(0, Result::unwrap), values.len());
                received.extend(values.into_iter().map(|value| value.unwrap().value.0));
            } else if let Outcome::Ready(values) =
                counts.cut("Typed::recv_batch", when, receiver.recv_batch(most)).await
            {
                received.extend(values.unwrap().into_iter().map(|value| value.unwrap().value.0));
            }
        } else if let Outcome::Ready(value) = counts.cut("Typed::recv", when, receiver.recv()).await {
            received.push(value.unwrap().unwrap().value.0);
        }
    }
    sender.seal().await.unwrap();
    loop {
        match receiver.recv().await {
            Ok(Some(value)) => received.push(value.value.0),
            Ok(None) => break,
            Err(error) => assert!(matches!(error.kind(), ErrorKind::Gap { .. }), "{error}"),
        }
    }
    let mut of_many = loop {
        let pattern = pair.target(&format!("values-{seed}/*"));
        let builder = pair.client.receiver_of(pattern).from(Start::Earliest).follow(false);
        let when = DropAfter::random(&mut rng);
        let opening = A::future(builder.typed::<Weighty>().open());
        if let Some(opened) = counts.cut("TypedBuilder::open", when, opening).await.ready() {
            break opened.unwrap();
        }
    };
    let mut again = Vec::new();
    loop {
        let when = DropAfter::random(&mut rng);
        match counts.cut("Typed::recv", when, of_many.recv()).await {
            Outcome::Ready(Ok(Some(value))) => again.push(value.value.0),
            Outcome::Ready(Ok(None)) => break,
            Outcome::Ready(Err(error)) => assert!(matches!(error.kind(), ErrorKind::Gap { .. }), "{error}"),
            Outcome::Dropped { .. } => {}
        }
    }
    assert_eq!(again, received, "one of many channels gives the same");
    for batch in begun {
        let count = received.iter().filter(|number| batch.contains(number)).count();
        let at = received.iter().position(|number| *number == batch[0]).unwrap_or(0);
        assert_eq!(received.drain(at..at + count).collect::<Vec<_>>(), batch[..count]);
    }
    assert_eq!(received, sent);
}
