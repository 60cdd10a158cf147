//! The end of a run that follows.

use netchan_formats::Split;
use regex::bytes::Regex;

use super::limits::with_files;
use super::world::World;
use crate::Follower;
use crate::disk::MILLISECOND;

fn follower(world: &mut World) -> &mut Follower {
    &mut world.run.as_mut().unwrap().follower
}

/// Drains and stops, and calls `tick` meanwhile. Returns the number of these calls, and the unsent bytes.
fn drain_with(world: &mut World, tick: impl Fn(&mut World)) -> (u32, u64) {
    let ticks = (1..100).find(|_| {
        follower(world).drain().unwrap();
        tick(world);
        follower(world).is_done()
    });
    while world.step() {}
    follower(world).stop();
    (ticks.unwrap(), follower(world).status().map(|log| log.unsent).sum())
}

fn drain(world: &mut World) -> (u32, u64) {
    drain_with(world, |world| world.work(100 * MILLISECOND))
}

/// NC-FIL-007
#[test]
fn a_drain_sends_the_whole_lines_and_the_next_run_goes_on() {
    for (script, sent, most_ticks, unsent, later) in [
        ("", "1", 1, 0, "x"),
        ("L + 2,3,", "1 2 3", 1, 0, "x"),
        ("new.log + 2,", "1 2", 1, 0, "x"),
        ("L + 2,; rotate; L + 3,", "1 2 3", 5, 0, "x"),
        ("L + 2,; truncate; L + 3,", "1 2 3", 5, 0, "x"),
        ("L + 2; rotate; L + 3,", "1 2 3", 55, 0, "x"),
        ("L + 2,; rm L", "1 2", 1, 0, "x"),
        ("L + 2,half", "1 2", 1, 4, "halfx"),
    ] {
        let mut world = World::new(0, "");
        world.play(&format!("L + 1,; send; {script}"));
        let (ticks, left) = drain(&mut world);
        assert_eq!((&*world.text(), left), (sent, unsent), "{script}");
        assert!(ticks <= most_ticks, "{script}: {ticks}");
        world.play("kill; L + x,; send");
        assert_eq!(world.text(), format!("{sent} {later}"), "{script}");
    }
}

#[test]
fn a_drain_waits_for_a_held_record_as_a_running_follower_does() {
    let digit = Regex::new("^[0-9]").unwrap();
    for (text, is_complete, sent, unsent) in
        [("1,a,", false, "1,a", 0), ("1,a,b", false, "1,a", 1), ("1,a,b", true, "1,a,b", 0)]
    {
        let mut world = World::new(0, "app.log");
        world.options.split = Split::Before(digit.clone().into());
        world.options.is_complete = is_complete;
        world.play(&format!("send; L + {text}"));
        assert_eq!((drain(&mut world).1, &*world.text()), (unsent, sent));
    }
}

#[test]
fn a_drain_finds_the_lines_of_resting_logs() {
    let mut world = with_files(300);
    (0..300).step_by(10).for_each(|number| world.append(&format!("day{number:05}.csv"), "last\n"));
    assert_eq!((drain(&mut world), world.channel.records.len()), ((1, 0), 330));
}

#[test]
fn a_drain_ends_after_six_seconds_if_the_channel_is_silent() {
    let mut world = World::new(0, "");
    world.play("L + 1,; send; down; L + 2,; new.log + 3,");
    assert_eq!((drain(&mut world), Follower::DRAIN_TIME.as_secs()), ((60, 4), 6));
}

#[test]
fn a_drain_ends_though_the_writer_stays_ahead() {
    let mut world = World::new(0, "app.log");
    world.play("send; L + x,");
    let (ticks, unsent) = drain_with(&mut world, |world| {
        world.play("L + x,");
        world.pass(90 * MILLISECOND);
        world.step();
    });
    assert!(unsent > 0);
    assert_eq!(world.channel.records.len() as u64 + unsent / 2, u64::from(ticks) + 1);
    world.play("kill; send");
    assert_eq!(world.channel.records.len(), ticks as usize + 1);
}
