//! Finding the nodes that have a channel.

use std::time::Duration;

use netchan_proto::ChannelName;
use netchan_proto::limits::{ANSWER_LIFETIME, MAX_LOOK_UPS};
use netchan_proto::members::{Event, TooManyLookUps};

use super::net::{Net, address, id};

const SECOND: Duration = Duration::from_secs(1);

fn name(name: &str) -> ChannelName {
    ChannelName::new(name).unwrap()
}

/// Lets a node that has `channels` answer all questions, for a time.
fn run_with(net: &mut Net, node: u8, channels: &[ChannelName], time: Duration) {
    let end = net.now.plus(time);
    while net.now < end {
        let seen = net.events.len();
        net.run(SECOND / 50);
        let questions: Vec<_> = net.events[seen..]
            .iter()
            .filter_map(|(at, _, event)| match event {
                Event::Question { from, names } if *at == address(node) => Some((*from, names.clone())),
                _ => None,
            })
            .collect();
        let now = net.now;
        for (from, names) in questions {
            let held: Vec<_> = names.into_iter().filter(|name| channels.contains(name)).collect();
            net.node(node).answer(now, from, &held);
        }
    }
}

fn found(net: &Net) -> Vec<Event> {
    let events = net.events.iter().map(|(_, _, event)| event.clone());
    events.filter(|event| matches!(event, Event::Found { .. } | Event::Lost { .. })).collect()
}

/// NC-MEM-060
#[test]
fn a_member_that_has_the_channel_answers() {
    let mut net = Net::of(1..=5);
    let (log, now) = (name("my_log"), net.now);
    net.node(1).look_up(now, &log).unwrap();
    run_with(&mut net, 4, std::slice::from_ref(&log), SECOND / 5);
    assert_eq!(found(&net), [Event::Found { name: log.clone(), node: id(4) }]);
    assert_eq!(net.node(1).holders(&log).collect::<Vec<_>>(), [id(4)]);
    assert_eq!(net.node(1).holders(&name("other")).count(), 0);
}

/// NC-MEM-061
#[test]
fn a_node_that_joins_later_is_asked() {
    let mut net = Net::of(1..=3);
    let (log, now) = (name("my_log"), net.now);
    net.node(1).look_up(now, &log).unwrap();
    net.run(SECOND * 5);
    net.start(4, &[address(2)]);
    run_with(&mut net, 4, std::slice::from_ref(&log), SECOND);
    assert_eq!(found(&net), [Event::Found { name: log, node: id(4) }]);
}

/// NC-MEM-062
#[test]
fn a_channel_that_is_created_later_is_told_at_once() {
    let mut net = Net::of(1..=3);
    let (log, now) = (name("my_log"), net.now);
    net.node(1).look_up(now, &log).unwrap();
    net.run(ANSWER_LIFETIME + SECOND * 10);
    let now = net.now;
    net.node(3).created(now, &log);
    net.run(SECOND / 100);
    assert_eq!(found(&net), [Event::Found { name: log.clone(), node: id(3) }]);
    let now = net.now;
    net.node(3).deleted(now, &log);
    net.run(SECOND / 100);
    assert_eq!(found(&net).last(), Some(&Event::Lost { name: log, node: id(3) }));
}

/// NC-MEM-061
#[test]
fn a_member_that_was_taken_for_failed_asks_again_when_it_learns_of_that() {
    let mut net = Net::of(1..=3);
    let (log, now) = (name("my_log"), net.now);
    net.node(1).look_up(now, &log).unwrap();
    net.run(SECOND);
    // It is paused, so it does not take the others for failed, and they do not join it anew.
    let paused = net.nodes.remove(&address(1)).unwrap();
    net.run(SECOND * 10);
    assert_eq!(net.node(3).members().count(), 1);
    net.nodes.insert(address(1), paused);
    run_with(&mut net, 3, std::slice::from_ref(&log), SECOND * 8);
    assert_eq!(net.node(1).holders(&log).collect::<Vec<_>>(), [id(3)]);
}

/// NC-MEM-063
#[test]
fn an_answer_is_dropped_with_its_node_or_after_its_lifetime() {
    let mut net = Net::of(1..=4);
    let (log, now) = (name("my_log"), net.now);
    net.node(1).look_up(now, &log).unwrap();
    net.run(SECOND / 10);
    let now = net.now;
    net.node(3).created(now, &log);
    net.node(4).created(now, &log);
    net.run(SECOND / 10);
    assert_eq!(net.node(1).holders(&log).count(), 2);
    net.kill(3);
    net.run(SECOND * 10);
    assert_eq!(net.node(1).holders(&log).collect::<Vec<_>>(), [id(4)]);
    // Node 4 does not answer the questions that follow, as if it had lost the channel.
    net.run(ANSWER_LIFETIME + SECOND * 10);
    assert_eq!(net.node(1).holders(&log).count(), 0);
    let lost = |node| Event::Lost { name: log.clone(), node: id(node) };
    assert_eq!(found(&net)[2..], [lost(3), lost(4)]);
}

#[test]
fn many_names_are_looked_up_in_few_datagrams() {
    let mut net = Net::of(1..=2);
    let now = net.now;
    let names: Vec<_> = (0..MAX_LOOK_UPS).map(|at| name(&format!("channel/{at}"))).collect();
    for part in names.chunks(32) {
        let now = net.now;
        part.iter().for_each(|name| net.node(1).look_up(now, name).unwrap());
        net.run(SECOND / 10);
    }
    assert_eq!(net.node(1).look_up(now, &name("one_more")), Err(TooManyLookUps));
    assert_eq!(net.node(1).look_up(now, &names[0]), Ok(()), "again");
    net.node(1).end_look_up(&names[0]);
    assert_eq!(net.node(1).look_up(now, &name("one_more")), Ok(()));
    net.events.clear();
    net.start(3, &[address(1)]);
    net.run(SECOND);
    let asked = net.events.iter().filter_map(|(at, _, event)| match event {
        Event::Question { names, .. } if *at == address(3) => Some(names.len()),
        _ => None,
    });
    let asked: Vec<_> = asked.collect();
    assert_eq!(asked.iter().sum::<usize>(), MAX_LOOK_UPS);
    assert!(asked.len() < 20, "{} messages", asked.len());
}
