//! The bounds on senders, open files, scans and ledgers.

use netchan_proto::limits::MAX_PRODUCERS;

use super::disk::Change;
use super::world::World;
use crate::EventKind;
use crate::disk::{MILLISECOND, SECOND};
use crate::ledger::MAX_PAST;
use crate::ledger::store::{MAX_UNUSED, decode};

pub(super) fn with_files(count: usize) -> World {
    let mut world = World::new(0, "");
    (0..count).for_each(|number| world.append(&format!("day{number:05}.csv"), format!("{number}\n")));
    world.send();
    assert!(world.channel.records.iter().map(|record| record.parse::<usize>().unwrap()).eq(0..count));
    world
}

fn senders(world: &World) -> usize {
    world.run.as_ref().unwrap().senders.len()
}

#[test]
#[ignore = "slow"]
fn finished_files_cost_no_sender_no_descriptor_and_no_more_polling() {
    let calls = [300, 900].map(|count| {
        let mut world = with_files(count);
        let open = world.disk.files().open_files();
        assert!(senders(&world) == 32 && open <= 2 * 32, "{open}");
        let before = world.disk.files().calls;
        world.work(10 * SECOND);
        let calls = world.disk.files().calls - before;
        world.play("day00000.csv + more,; scan");
        assert_eq!(world.channel.records[count..], ["more"]);
        calls
    });
    assert!(calls[1] <= calls[0], "{calls:?}");
}

#[test]
fn of_more_than_256_growing_logs_each_is_sent() {
    let mut world = with_files(300);
    for round in 2..4 {
        (0..300).for_each(|number| world.append(&format!("day{number:05}.csv"), "more\n"));
        world.work(3 * SECOND);
        assert_eq!((world.channel.records.len(), senders(&world)), (300 * round, 256));
    }
}

#[test]
fn a_restored_channel_gets_the_lines_of_all_resting_files_again() {
    let mut world = with_files(300);
    world.kill();
    world.channel = Default::default();
    world.send();
    assert_eq!(world.channel.records.len(), 300);
}

#[test]
#[ignore = "slow"]
fn files_go_on_whose_producers_the_channel_has_forgotten_and_old_ledgers_are_removed() {
    let count = MAX_PRODUCERS + 300;
    let mut world = with_files(count);
    world.kill();
    world.channel.producers.values_mut().for_each(|(count, _)| *count = 0);
    world.play("day00000.csv + more,; send");
    assert_eq!(
        (&world.channel.records[count..], world.channel.producers.len()),
        (&["more".to_owned()][..], count + 1)
    );

    (0..count).for_each(|number| world.play(&format!("rm day{number:05}.csv")));
    world.work(15 * SECOND);
    assert_eq!(world.disk.files().state.values().filter(|(bytes, _)| !bytes.is_empty()).count(), MAX_UNUSED);
}

#[test]
fn only_256_logs_that_are_gone_stay_in_memory_and_the_others_are_known_when_they_return() {
    let mut world = with_files(300);
    let saved = ["day00000.csv", "day00001.csv"].map(|name| world.disk.files().get(name).unwrap());
    (0..300).for_each(|number| world.play(&format!("rm day{number:05}.csv")));
    world.work(15 * SECOND);
    let loaded = world.run.as_ref().unwrap().follower.status().count();
    assert!((256..=256 + senders(&world)).contains(&loaded), "{loaded}");
    for (name, (bytes, time)) in ["day00000.csv", "moved.csv"].into_iter().zip(saved) {
        world.append(name, bytes);
        world.change(Change::Touch(name.into(), Some(time)));
    }
    world.play("send; day00000.csv + a,; scan; moved.csv + b,; scan; day00002.csv + c,; send");
    assert_eq!(world.channel.records[300..], ["a", "b", "c"]);
    assert!(!world.has_loss());
}

#[test]
fn during_an_outage_130_deleted_files_are_kept_and_further_ones_are_reported() {
    let mut world = World::new(0, "app.log");
    world.play("down; send");
    for number in 0..140 {
        world.play(&format!("mv L L.1; L + {number},"));
        world.work(100 * MILLISECOND);
    }
    world.play("up; send");
    assert!(
        world
            .channel
            .records
            .iter()
            .map(|record| record.parse::<u32>().unwrap())
            .eq((0..130).chain(138..140))
    );
    assert_eq!(world.events.iter().filter(|event| matches!(event.kind, EventKind::Lost { .. })).count(), 8);
}

#[test]
fn an_export_above_16_mib_is_not_copied_and_its_loss_is_reported() {
    for (extra, is_lost) in [("", false), ("\n", true)] {
        let mut world = World::new(0, "a.csv");
        world.append("a.csv", format!("{}\n", "x".repeat((1 << 20) - 1)).repeat(16) + extra);
        world.play("down; send; a.csv = new,; scan; up; send");
        assert_eq!((world.channel.records.len(), world.has_loss()), (if is_lost { 1 } else { 17 }, is_lost));
    }
}

#[test]
fn a_ledger_forgets_its_oldest_generations_and_stretches() {
    let mut world = World::new(0, "app.log");
    world.play("L + 1,; send");
    let (mut ledger, _) = decode(&world.disk.files().state.values().next().unwrap().0).unwrap();
    ledger.generations[0].state = crate::ledger::State::Done;
    for number in 0..MAX_PAST as u64 {
        let at = ledger.push(crate::ledger::Generation { number, ..ledger.generations[0].clone() });
        ledger.begin_stretch(at);
    }
    ledger.prune();
    assert_eq!((ledger.generations.len(), ledger.generations[0].number), (MAX_PAST, 0));
    assert_eq!((ledger.stretches.len(), ledger.stretches[0].generation), (MAX_PAST, 0));
}
