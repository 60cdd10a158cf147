//! Schedules with lookups.

use netchan_node::api::prelude::{Keys, MapChange, NewRecord, Settings};

use super::async_runtime::AsyncRuntime;
use super::channel::Fixture;
use super::dropping::DropAfter;

/// Runs a schedule. No lookup gets the answer of one that was dropped before it.
pub(crate) async fn look_up<A: AsyncRuntime>(fixture: &Fixture<'_, A>, seed: u64) {
    let (pair, counts) = (&fixture.pair, fixture.counts);
    let rng = &mut fastrand::Rng::with_seed(seed);
    let target = pair.target(&format!("keys-{seed}"));
    let opening = pair.client.sender(&target).settings(Settings::default().keys(Keys::Indexed));
    let sender = A::future(opening.json::<u64>().open()).await.unwrap();
    let plain = loop {
        let opening = A::future(pair.client.lookup(&target).open());
        if let Some(opened) = counts.cut("LookupBuilder::open", DropAfter::random(rng), opening).await.ready()
        {
            break opened.unwrap();
        }
    };
    let typed = A::future(pair.client.lookup(&target).json::<u64>().open()).await.unwrap();
    let mut map = loop {
        let opening = A::future(pair.client.receiver(&target).open_map());
        if let Some(opened) =
            counts.cut("ReceiverBuilder::open_map", DropAfter::random(rng), opening).await.ready()
        {
            break opened.unwrap();
        }
    };
    for number in 0..rng.u64(5..20) {
        let key = number.to_string();
        sender.append_with([(number, NewRecord::default().key(key.clone()))]).await.unwrap();
        loop {
            match counts.cut("MapReader::next", DropAfter::random(rng), A::future(map.next())).await.ready() {
                Some(Ok(Some(MapChange::Put(put, _)))) => break assert_eq!(put, key),
                other => assert!(matches!(other, None | Some(Ok(Some(_)))), "{other:?}"),
            }
        }
        let when = DropAfter::random(rng);
        if let Some(newest) = counts.cut("Lookup::get", when, A::future(plain.get(&key))).await.ready() {
            assert_eq!(newest.unwrap().record.unwrap().payload, key);
        }
        if let Some(all) = counts.cut("Lookup::history", when, A::future(plain.history(&key))).await.ready() {
            assert_eq!(all.unwrap().records[0].payload, key);
        }
        let within = A::future(plain.history_within(&key, 1 << 20));
        if let Some(all) = counts.cut("Lookup::history_within", when, within).await.ready() {
            assert_eq!(all.unwrap().records[0].1.payload, key);
        }
        if let Some(all) = counts.cut("Lookup::each_key", when, A::future(plain.each_key())).await.ready() {
            assert_eq!(all.unwrap().records.len() as u64, number + 1);
        }
        if let Some(newest) = counts.cut("Typed::get", when, A::future(typed.get(&key))).await.ready() {
            assert_eq!(newest.unwrap().record.unwrap().value, number);
        }
        if let Some(all) = counts.cut("Typed::history", when, A::future(typed.history(&key))).await.ready() {
            assert_eq!(all.unwrap().records[0].value, number);
        }
        let deleted = counts.cut("Sender::delete_key", DropAfter::random(rng), sender.delete_key(&key)).await;
        sender.flush().await.unwrap();
        let is_gone = A::future(plain.get(&key)).await.unwrap().record.is_none();
        assert!(if is_gone { deleted.has_begun() } else { deleted.ready().is_none() });
    }
}
