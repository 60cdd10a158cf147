//! Schedules in which a channel is created, changed, truncated and described, on its node and remotely.

use netchan_node::api::prelude::{Before, NewRecord, Offset, Settings};
use netchan_suite::payload;

use super::async_runtime::AsyncRuntime;
use super::channel::Fixture;
use super::dropping::DropAfter;

/// Runs a schedule. The settings are always some that were requested, and only truncated records are missing.
pub(crate) async fn keep<A: AsyncRuntime>(fixture: &Fixture<'_, A>, seed: u64) {
    let (pair, counts) = (&fixture.pair, fixture.counts);
    let rng = &mut fastrand::Rng::with_seed(seed);
    let (name, target) = (format!("kept-{seed}"), pair.target(&format!("kept-{seed}")));
    let (node, name_there) = if rng.bool() { (&pair.server, &name) } else { (&pair.client, &target) };
    let kept = |most: u64| Settings::default().max_records(Some(most));
    loop {
        let making = A::future(node.create(name_there, kept(1000)));
        if let Some(made) = counts.cut("Node::create", DropAfter::random(rng), making).await.ready() {
            assert_eq!(
                made.unwrap().settings.apply_to(&Default::default()).retention.max_records,
                Some(1000)
            );
            break;
        }
    }
    let log = A::future(pair.server.sender(&name).open()).await.unwrap();
    let count = rng.u64(1..30);
    for number in 0..count {
        log.send(NewRecord::new(payload(number))).await.unwrap();
    }
    log.flush().await.unwrap();
    let (mut most, mut start) = (vec![1000], vec![0]);
    for _ in 0..rng.u8(3..20) {
        let when = DropAfter::random(rng);
        // A dropped request may still be executed later.
        let told = match rng.u8(..3) {
            0 => {
                let asked = rng.u64(100..1000);
                most.push(asked);
                let changing = A::future(node.change(name_there, kept(asked)));
                counts.cut("Node::change", when, changing).await.ready()
            }
            1 => {
                let asked = rng.u64(start[start.len() - 1]..=count);
                let cutting = A::future(node.truncate(name_there, Before::Offset(Offset(asked))));
                start.push(asked);
                counts.cut("Node::truncate", when, cutting).await.ready()
            }
            _ => counts.cut("Node::settings", when, A::future(node.settings(name_there))).await.ready(),
        };
        if let Some(told) = told {
            let told = told.unwrap();
            let limit = told.settings.apply_to(&Default::default()).retention.max_records.unwrap();
            assert!(most.contains(&limit), "{limit} of {most:?}");
            assert!(start.contains(&told.start.0), "{} of {start:?}", told.start);
        }
    }
    drop(log);
    A::future(pair.server.delete(&name)).await.unwrap();
}
