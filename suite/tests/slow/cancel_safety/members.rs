//! Schedules in which two nodes form a cluster and send each other messages.

use netchan_node::api::prelude::{ErrorKind, MemberEvent};
use netchan_node::{Node, NodeBuilder};
use netchan_proto::{Epoch, LogId, Offset, Position};
use tempfile::tempdir;

use super::async_runtime::AsyncRuntime;
use super::channel::Fixture;
use super::dropping::DropAfter;

/// Runs a schedule. No event is lost, and messages arrive in order, at most once, and surely if they were confirmed.
pub(crate) async fn talk<A: AsyncRuntime>(fixture: &Fixture<'_, A>, seed: u64) {
    let (counts, rng) = (fixture.counts, &mut fastrand::Rng::with_seed(seed));
    let (near_dir, far_dir) = (tempdir().unwrap(), tempdir().unwrap());
    let token = near_dir.path().display().to_string(); // keeps the nodes of other schedules out
    let builder = || NodeBuilder::<A>::default().listen("127.0.0.1:0").token(&token);
    let near = A::future(builder().data_dir(near_dir.path()).join([""; 0]).start()).await.unwrap();
    let seeds = [near.local_addr().unwrap().to_string()];
    let far = A::future(builder().data_dir(far_dir.path()).join(seeds).start()).await.unwrap();
    let (sender, receiver) = (near.members().unwrap(), far.members().unwrap());
    for (members, other) in [(&sender, &far), (&receiver, &near)] {
        let event = loop {
            let waiting = A::future(members.next_event());
            if let Some(event) =
                counts.cut("Members::next_event", DropAfter::random(rng), waiting).await.ready()
            {
                break event.unwrap();
            }
        };
        assert!(matches!(&event, MemberEvent::Joined(member) if member.node == other.id()), "{event:?}");
    }
    check_list(fixture, &near, &far, rng).await;
    let idle = counts.cut("Members::recv", DropAfter::Polled(rng.u32(1..100)), A::future(receiver.recv()));
    assert!(idle.await.ready().is_none());

    let (count, mut confirmed) = (rng.u8(2..50), Vec::new());
    for number in 0..count {
        let when = if number == count - 1 { DropAfter::Never } else { DropAfter::random(rng) };
        let is_delivered = if rng.bool() {
            let sending = A::future(sender.send(far.id(), vec![number]));
            counts.cut("Members::send", when, sending).await.ready().map(Result::unwrap)
        } else {
            let sending = A::future(sender.broadcast(vec![number]));
            let failed = counts.cut("Members::broadcast", when, sending).await.ready();
            failed.map(|failed| assert!(failed.is_empty(), "{failed:?}"))
        };
        confirmed.extend(is_delivered.map(|()| number));
    }
    let mut received = Vec::new();
    while received.last() != Some(&(count - 1)) {
        let waiting = A::future(receiver.recv());
        let message = counts.cut("Members::recv", DropAfter::random_bounded(rng), waiting).await.ready();
        received.extend(message.map(|message| message.unwrap().bytes[0]));
    }
    assert!(received.is_sorted_by(|one, next| one < next), "{received:?}");
    assert!(confirmed.iter().all(|number| received.contains(number)), "{confirmed:?} of {received:?}");
}

async fn check_list<A: AsyncRuntime>(
    fixture: &Fixture<'_, A>,
    near: &Node<A>,
    far: &Node<A>,
    rng: &mut fastrand::Rng,
) {
    for _ in 0..rng.u8(1..4) {
        let place = if rng.bool() { String::new() } else { far.local_addr().unwrap().to_string() };
        let listing = A::future(near.list_members(place));
        let listed = fixture.counts.cut("Node::list_members", DropAfter::random(rng), listing).await.ready();
        assert!(listed.is_none_or(|listed| listed.unwrap().len() == 2));
    }
    let (counts, target) = (fixture.counts, format!("{}/missing", far.local_addr().unwrap()));
    let position = Position { log: LogId([1; 16]), epoch: Epoch(1), offset: Offset::ZERO };
    let plain = A::future(near.locate(&target));
    let by_cursor = A::future(near.locate_cursor(&target, "cursor"));
    let by_position = A::future(near.locate_position(&target, position));
    let results = [
        counts.cut("Node::locate", DropAfter::random(rng), plain).await.ready(),
        counts.cut("Node::locate_cursor", DropAfter::random(rng), by_cursor).await.ready(),
        counts.cut("Node::locate_position", DropAfter::random(rng), by_position).await.ready(),
    ];
    assert!(results.into_iter().flatten().all(|found| found.unwrap_err().kind() == ErrorKind::NoChannel));
}
