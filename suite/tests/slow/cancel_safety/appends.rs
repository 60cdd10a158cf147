//! Schedules with atomic appends.

use netchan_node::api::prelude::{ErrorKind, NewRecord, Note, Offset, ProducerId, Start};

use super::async_runtime::AsyncRuntime;
use super::channel::Fixture;
use super::dropping::DropAfter;

/// Runs a schedule. A dropped append stores its three records and its note or nothing, and `producer` tells which.
pub(crate) async fn append<A: AsyncRuntime>(fixture: &Fixture<'_, A>, seed: u64) {
    let (pair, counts) = (&fixture.pair, fixture.counts);
    let rng = &mut fastrand::Rng::with_seed(seed);
    let target = pair.target(&format!("appends-{seed}"));
    let opening = pair.client.sender(&target).producer(ProducerId([1; 16])).json::<u64>().open();
    let (sender, mut stored) = (A::future(opening).await.unwrap(), Vec::new());
    for number in 0..rng.u64(5..20) {
        let (when, is_stale, text) = (DropAfter::random(rng), rng.u8(..4) == 0, number.to_string());
        let (next, note) = (Offset(stored.len() as u64), Note::new(text.clone()).unwrap());
        let set =
            |append: netchan_tokio::Append| append.if_next(next.plus(is_stale.into())).note(note.clone());
        let done = match rng.u8(..3) {
            0 => counts.cut("Sender::append", when, set((*sender).append([&text; 3]))).await,
            1 => counts.cut("Typed::append", when, set(sender.append([number; 3]))).await,
            _ => {
                counts
                    .cut(
                        "Typed::append_with",
                        when,
                        set(sender.append_with(vec![(number, NewRecord::default()); 3])),
                    )
                    .await
            }
        };
        let is_stored = sender.producer().await.unwrap().note == note;
        assert!(!is_stored || done.has_begun() && !is_stale);
        if let Some(done) = done.ready() {
            assert_eq!(
                done.err().map(|error| error.kind()),
                is_stale.then_some(ErrorKind::Conflict { next })
            );
            assert_eq!(is_stored, !is_stale);
        }
        stored.extend([number; 3].into_iter().filter(|_| is_stored));
    }
    sender.seal().await.unwrap();
    let mut receiver =
        A::future(pair.client.receiver(&target).from(Start::Earliest).json::<u64>().open()).await.unwrap();
    for expected in stored.into_iter().map(Some).chain([None]) {
        assert_eq!(receiver.recv().await.unwrap().map(|it| it.value), expected);
    }
}
