//! Receivers and workers of all members, with a round trip of four seconds and default settings.

use super::*;

const SEED: Machine = Machine(1);
const HOLDER: Machine = Machine(2);
const ASKER: Machine = Machine(4);

/// Runs a program beside two members, of which the second has three records. If another program holds its data directory, its id is temporary, so it counts as
/// unlikely to answer.
fn in_far_cluster<F: Future<Output = ()> + Send + 'static>(program: fn(Node<Sim>, bool) -> F) {
    for (seed, (is_relay, follows)) in (0..).zip([(false, false), (false, true), (true, false), (true, true)])
    {
        println!("relay: {is_relay}, follows: {follows}");
        block_on(seed, false, async move {
            for machine in [SEED, HOLDER] {
                machine.set_round_trip(4 * SECOND);
                machine.start(async move {
                    let local = || builder().data_dir(DATA_DIR).shared(true);
                    let owner = if is_relay && machine == HOLDER {
                        Some(local().start().await.unwrap())
                    } else {
                        None
                    };
                    if let Some(owner) = &owner {
                        owner.hold().await.unwrap();
                    }
                    let member =
                        local().listen(machine.address().to_string()).join([SEED.address().to_string()]);
                    let node = member.start().await.unwrap();
                    node.hold().await.unwrap();
                    if machine == HOLDER {
                        fill(owner.as_ref().unwrap_or(&node), "orders", 0..3).await;
                    }
                    terminated().await;
                });
            }
            sleep(60 * SECOND).await;
            on(ASKER, async move {
                let node = builder().find_through([SEED.address().to_string()]).start().await.unwrap();
                timeout(300 * SECOND, program(node, follows)).await.expect("the program ends in time");
            })
            .await;
        });
    }
}

#[test]
fn a_receiver_of_all_gets_the_records_of_far_members() {
    in_far_cluster(|node, follows| async move {
        let mut receiver =
            node.receiver_of("orders").all().from(Start::ZERO).follow(follows).open().await.unwrap();
        for offset in 0..3 {
            assert_eq!(receiver.recv().await.unwrap().unwrap().record.offset.0, offset);
        }
        assert!(follows || receiver.recv().await.unwrap().is_none());
    });
}

#[test]
fn a_worker_of_all_does_the_jobs_of_far_members() {
    in_far_cluster(|node, follows| async move {
        let worker = node.worker("orders").all().follow(follows).wait(follows).open().await.unwrap();
        for _ in 0..3 {
            worker.next().await.unwrap().unwrap().done().await.unwrap();
        }
        assert!(follows || worker.next().await.unwrap().is_none());
    });
}
