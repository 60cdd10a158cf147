//! A channel is found by its name among members that are two seconds from each other, with default settings.

use std::time::Duration;

use netchan_node::Node;
use netchan_node::api::MemberEvent;
use netchan_proto::Start;
use netchan_sim::runtime::{DATA_DIR, Machine, Sim, block_on, now, sleep, terminated, timeout};

use super::{SECOND, builder, fill, on};

const ROUND_TRIP: Duration = Duration::from_secs(2);
/// The one address that all programs know. It does not have the channel.
const SEED: Machine = Machine(1);
const HOLDER: Machine = Machine(2);
const BYSTANDER: Machine = Machine(3);
const ASKER: Machine = Machine(4);
/// The time that a search may take. It needs a few connections, each of a few round trips.
const PATIENCE: Duration = Duration::from_secs(90);

#[derive(Clone, Copy)]
enum Asker {
    Member,
    /// It is no member, and asks the seed.
    Outsider,
}

async fn member(machine: Machine) -> Node<Sim> {
    let builder = builder().data_dir(DATA_DIR).listen(machine.address().to_string());
    builder.join([SEED.address().to_string()]).start().await.unwrap()
}

async fn start(asker: Asker) -> Node<Sim> {
    if matches!(asker, Asker::Outsider) {
        return builder().find_through([SEED.address().to_string()]).start().await.unwrap();
    }
    let node = member(ASKER).await;
    let members = node.members().unwrap();
    while members.list().len() < 3 {
        timeout(PATIENCE, members.next_event()).await.flatten().expect("the members find each other");
    }
    node
}

/// Runs a program beside three members, of which one has `orders` with three records.
fn in_far_cluster<F: Future<Output = ()> + Send + 'static>(asker: Asker, program: fn(Node<Sim>) -> F) {
    block_on(0, false, async move {
        for machine in [SEED, HOLDER, BYSTANDER] {
            machine.set_round_trip(ROUND_TRIP);
            machine.start(async move {
                let node = member(machine).await;
                if machine == HOLDER {
                    fill(&node, "orders", 0..3).await;
                }
                terminated().await;
            });
        }
        sleep(15 * SECOND).await;
        on(ASKER, async move {
            let (node, since) = (start(asker).await, now());
            program(node).await;
            println!("it took {:?}", now().since(since));
        })
        .await;
    });
}

async fn in_time<T>(work: impl Future<Output = T>) -> T {
    timeout(PATIENCE, work).await.expect("the search ends in time")
}

async fn wait_for_records(node: Node<Sim>) {
    let mut receiver = in_time(node.receiver("orders").from(Start::ZERO).open()).await.unwrap();
    for offset in 0..3 {
        assert_eq!(in_time(receiver.recv()).await.unwrap().unwrap().offset.0, offset);
    }
}

async fn read_to_the_end(node: Node<Sim>) {
    let mut receiver = in_time(node.receiver("orders").from(Start::ZERO).follow(false).open()).await.unwrap();
    let mut records = 0;
    while in_time(receiver.recv()).await.unwrap().is_some() {
        records += 1;
    }
    assert_eq!(records, 3);
}

async fn locate(node: Node<Sim>) {
    let located = in_time(node.locate("orders")).await.unwrap();
    assert_eq!(located.target.to_string(), format!("{}/orders", HOLDER.address()));
}

async fn send_by_name(node: Node<Sim>) {
    let sender = in_time(node.sender("orders").in_cluster().open()).await.unwrap();
    in_time(super::send(&sender, 3..5)).await;
    let info = node.info(format!("{}/orders", HOLDER.address())).await.unwrap();
    assert_eq!(info.records(), 5, "the records are in the holder's log");
}

#[test]
fn far_members_do_not_declare_each_other_failed() {
    in_far_cluster(Asker::Member, |node| async move {
        let (members, since) = (node.members().unwrap(), now());
        let mut failures = 0;
        while now().since(since) < 60 * SECOND {
            let event = timeout(SECOND, members.next_event()).await.flatten();
            failures += usize::from(matches!(event, Some(MemberEvent::Failed(_))));
        }
        assert_eq!((failures, members.list().len()), (0, 3));
    });
}

#[test]
fn a_waiting_receiver_on_a_member_finds_the_channel() {
    in_far_cluster(Asker::Member, wait_for_records);
}

#[test]
fn a_waiting_receiver_outside_finds_the_channel() {
    in_far_cluster(Asker::Outsider, wait_for_records);
}

#[test]
fn a_receiver_on_a_member_that_does_not_follow_finds_the_channel() {
    in_far_cluster(Asker::Member, read_to_the_end);
}

#[test]
fn a_receiver_outside_that_does_not_follow_finds_the_channel() {
    in_far_cluster(Asker::Outsider, read_to_the_end);
}

#[test]
fn a_member_locates_the_channel() {
    in_far_cluster(Asker::Member, locate);
}

#[test]
fn a_program_outside_locates_the_channel() {
    in_far_cluster(Asker::Outsider, locate);
}

#[test]
fn a_sender_on_a_member_finds_the_channel_and_creates_none() {
    in_far_cluster(Asker::Member, send_by_name);
}

#[test]
fn a_sender_outside_finds_the_channel() {
    in_far_cluster(Asker::Outsider, send_by_name);
}
