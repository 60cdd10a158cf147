//! Atomic appends over a wire that is cut, and to a node that does not declare them.

use netchan_node::api::sender::{Append, Appended};
use netchan_node::{ErrorKind, Machine, PublisherCore, PublisherOptions, Sender};
use netchan_proto::wire::Note;
use netchan_proto::{Epoch, Keys, NewRecord, Offset, Position};

use crate::publishing::{now, options, poll, publisher, send};
use crate::served_node::ServedNode;
use crate::test_node::{TestNode, name};
use crate::wire::Wire;

struct Scene {
    core: PublisherCore,
    sender: Sender,
    wire: Wire,
    peer: ServedNode,
}

impl Scene {
    fn connected(is_old: bool) -> Scene {
        let (mut core, _, sender) = publisher(PublisherOptions { resume: true, ..options() });
        let (mut wire, mut peer) = (Wire::new(), ServedNode::new(TestNode::new()));
        peer.is_old = is_old;
        wire.run(&mut core, &mut peer);
        Scene { core, sender, wire, peer }
    }

    fn finish(&mut self, mut append: Append) -> Result<Appended, ErrorKind> {
        for _ in 0..3 {
            if let std::task::Poll::Ready(result) = poll(&mut append) {
                return result.map_err(|error| error.kind());
            }
            self.wire.run(&mut self.core, &mut self.peer);
        }
        panic!("the append is not answered");
    }

    /// Gives the channel an index, and returns an append on the condition that its key has no record.
    fn first_of_key(&self) -> Append {
        self.peer.node.store.change_keys(&name("orders"), Keys::Indexed).unwrap();
        let start = Position { log: self.peer.node.log("orders").id(), epoch: Epoch(0), offset: Offset(0) };
        self.sender.append([NewRecord::new("x").key("ann")]).if_keys_unchanged(start)
    }

    fn stored(&self) -> u64 {
        self.peer.node.log("orders").queued().0
    }
}

/// NC-APP-002
#[test]
fn an_append_to_an_older_node_is_unsupported_and_the_sender_stays_usable() {
    let mut scene = Scene::connected(true);
    assert_eq!(scene.finish(scene.sender.append(["a", "b"])), Err(ErrorKind::Unsupported));
    send(&scene.sender, 0..1);
    scene.wire.run(&mut scene.core, &mut scene.peer);
    assert_eq!(scene.stored(), 1);

    (scene.peer.is_old, scene.peer.served) = (false, None);
    scene.wire.run(&mut scene.core, &mut scene.peer);
    assert_eq!(scene.finish(scene.sender.append(["a", "b"])).unwrap().first, Some(Offset(1)));
}

/// NC-APP-002
#[test]
fn a_publisher_ends_if_its_unanswered_append_meets_an_older_node() {
    let kinds: [fn(Append) -> Append; 2] = [|plain| plain, |append| append.if_next(Offset(0))];
    for kind in kinds {
        let mut scene = Scene::connected(false);
        (scene.peer.is_old, scene.wire.to_peer) = (true, 1);
        assert_eq!(scene.finish(kind(scene.sender.append(["a", "b"]))), Err(ErrorKind::Unsupported));
        assert!(scene.core.is_over());
        assert_eq!(scene.stored(), 0);
    }
}

/// NC-APP-031, NC-APP-032
#[test]
fn appends_have_the_same_results_wherever_the_wire_is_cut() {
    let note = |text: &'static str| Note::new(text).unwrap();
    for is_towards_node in [true, false] {
        for at in 1.. {
            let mut scene = Scene::connected(false);
            let (sender, dials) = (scene.sender.clone(), scene.wire.dials);
            *(if is_towards_node { &mut scene.wire.to_peer } else { &mut scene.wire.to_client }) = at;
            let at_start = |text| sender.append(["a", "b"]).if_next(Offset(0)).note(note(text));
            assert_eq!(scene.finish(at_start("stored")).unwrap().next, Some(Offset(2)), "{at}");
            assert_eq!(
                scene.finish(at_start("refused")),
                Err(ErrorKind::Conflict { next: Offset(2) }),
                "{at}"
            );
            scene.finish(sender.append([""; 0]).note(note("alone"))).unwrap();
            scene.finish(sender.append(["c"])).unwrap();
            let producer = now(sender.producer()).unwrap().unwrap();
            assert_eq!(
                (scene.stored(), producer.next_sequence, producer.note),
                (3, 3, note("alone")),
                "{at}"
            );
            if scene.wire.dials == dials {
                break;
            }
        }
    }
}

/// NC-KEY-030
#[test]
fn a_node_that_declares_only_appends_gets_no_condition_on_keys() {
    let mut scene = Scene::connected(false);
    (scene.peer.is_old, scene.peer.old_serves.appends, scene.peer.served) = (true, true, None);
    scene.wire.run(&mut scene.core, &mut scene.peer);
    assert_eq!(scene.finish(scene.first_of_key()), Err(ErrorKind::Unsupported));
    assert_eq!(scene.finish(scene.sender.append(["a"]).if_next(Offset(0))).unwrap().first, Some(Offset(0)));

    (scene.peer.is_old, scene.peer.served) = (false, None);
    scene.wire.run(&mut scene.core, &mut scene.peer);
    assert_eq!(scene.finish(scene.first_of_key()).unwrap().first, Some(Offset(1)));
}

/// NC-KEY-030
#[test]
fn a_publisher_ends_if_its_unanswered_condition_on_keys_meets_an_older_node() {
    let mut scene = Scene::connected(false);
    (scene.peer.is_old, scene.peer.old_serves.appends, scene.wire.to_peer) = (true, true, 1);
    assert_eq!(scene.finish(scene.first_of_key()), Err(ErrorKind::Unsupported));
    assert!(scene.core.is_over());
    assert_eq!(scene.stored(), 0);
}

/// NC-KEY-032
#[test]
fn a_condition_on_keys_holds_once_wherever_the_wire_is_cut() {
    for is_towards_node in [true, false] {
        for at in 1.. {
            let mut scene = Scene::connected(false);
            let dials = scene.wire.dials;
            *(if is_towards_node { &mut scene.wire.to_peer } else { &mut scene.wire.to_client }) = at;
            assert_eq!(scene.finish(scene.first_of_key()).map(drop), Ok(()), "{at}");
            assert_eq!(
                scene.finish(scene.first_of_key()),
                Err(ErrorKind::Conflict { next: Offset(1) }),
                "{at}"
            );
            assert_eq!(scene.stored(), 1, "{at}");
            if scene.wire.dials == dials {
                break;
            }
        }
    }
}
