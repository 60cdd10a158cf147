//! What a node announces, and the limits that follow from it.

use netchan_proto::wire::{Serves, WatchedChannel};

use super::*;

/// A pair whose listener has yet to send its SERVES.
fn unannounced() -> Pair {
    let mut listener = config(Side::Listener, Some("secret"));
    listener.roles = listener.roles.and(Roles::ANNOUNCES);
    let mut pair = Pair::new(config(Side::Dialler, Some("secret")), listener);
    pair.listener.stop_when_ready(true);
    assert_eq!(pair.run().dialler, []);
    pair.listener.stop_when_ready(false);
    pair
}

fn announced(change: impl FnOnce(&mut Serves)) -> Pair {
    let (mut pair, mut serves) = (unannounced(), Serves::of_this_build());
    change(&mut serves);
    pair.listener.announce(serves);
    assert!(matches!(pair.run().dialler[..], [Event::Ready(peer)] if peer.node == NodeId([2; 16])));
    pair
}

/// A pair whose listener allows `allowed` channels, and has reported 100.
fn watching(allowed: u32) -> Pair {
    let mut pair = announced(|serves| serves.channels = allowed);
    let id = pair.dialler.watch(&Watch { pattern: Pattern::new("*").unwrap() }).unwrap();
    pair.run();
    let channels = vec![WatchedChannel { name: name(), log: LogId([9; 16]) }; 100];
    pair.listener.watched(id, &Watched { complete: true, channels });
    pair.run();
    pair
}

/// The number of copies of `message` that a connection accepts at once.
fn burst(connection: &mut Connection, message: &Message) -> usize {
    (0..10_000).take_while(|_| feed(connection, &frame(0, message), Instant(0)).is_ok()).count()
}

/// NC-EXT-018
#[test]
fn either_side_announces_the_table_of_frames() {
    let [dialler, listener] = [Side::Dialler, Side::Listener].map(|side| {
        let mut config = config(side, None);
        config.roles = Roles::ANNOUNCES;
        config
    });
    let mut pair = Pair::new(dialler, listener);
    pair.cut = 1;
    pair.run();
    for connection in [&mut pair.dialler, &mut pair.listener] {
        feed(connection, &frame(0, &Message::Serves(Serves::default())), Instant(0)).unwrap();
        assert_eq!(connection.peer_serves().types, Serves::of_this_build().types);
    }
    let late = unannounced().dialler.handle_timeout(Instant(0).plus(HANDSHAKE_TIMEOUT));
    assert_eq!(late.unwrap_err().code(), Some(ErrorCode::TIMEOUT));
}

/// NC-EXT-011
#[test]
fn a_type_that_is_not_announced_is_not_sent() {
    let mut pair = announced(|serves| serves.types = vec![FrameType::STAT, FrameType(0x6e)]);
    let ids = [pair.dialler.request(Request::Status).unwrap(), pair.dialler.open(&open(10)).unwrap()];
    pair.dialler.close_stream(ids[1]);
    assert!(!pair.dialler.has_outbound());
    for (id, kind) in ids.into_iter().zip(["STATUS", "OPEN"]) {
        let text = format!("the node does not serve {kind} requests; upgrade it");
        let refusal = Event::StreamError(id, ErrorFrame::new(ErrorCode::UNSUPPORTED, text));
        assert_eq!(pair.dialler.poll_event(pair.now), Ok(Some(refusal)));
    }
    for mut pair in [pair, Pair::ready(), announced(|serves| *serves = Serves::default())] {
        let id = pair.dialler.request(Request::Stat(name())).unwrap();
        assert_eq!(pair.run().listener, [Event::Request(id, Request::Stat(name()))]);
    }
}

/// NC-PAT-032
#[test]
fn each_watched_channel_allows_one_more_receiving_stream() {
    for (allowed, more) in [(0, 0), (60, 60), (u32::MAX, 100)] {
        let mut pair = watching(allowed);
        assert_eq!(
            std::iter::from_fn(|| pair.dialler.request(Request::Status).ok()).count(),
            MAX_STREAMS - 1
        );
        assert_eq!(std::iter::from_fn(|| pair.dialler.open(&open(10)).ok()).count(), more);
        assert_eq!(pair.run().listener.len(), MAX_STREAMS - 1 + more);
        assert_eq!(feed(&mut pair.listener, &frame(9999, &Message::Open(open(10))), pair.now), Ok(vec![]));
    }
}

/// NC-PAT-033
#[test]
fn each_watched_channel_allows_more_control_frames() {
    let (mut without, mut with, pong) = (watching(0), watching(60), Message::Pong(0));
    assert_eq!(burst(&mut with.listener, &pong), burst(&mut without.listener, &pong) + 8 * 60);
    assert_eq!(burst(&mut with.dialler, &pong), burst(&mut without.dialler, &pong) + 8 * 60);
}

/// NC-FLW-013, NC-FLW-014
#[test]
fn shared_credit_returns_as_data_is_processed() {
    let mut pair = announced(|_| {});
    assert!(pair.listener.has_shared_credit());
    pair.dialler.grant_shared(100, 0);
    let id = pair.dialler.open(&open(1000)).unwrap();
    pair.run();
    pair.listener.opened(id, &opened());
    pair.listener.data(id, vec![0; 120].into());
    assert_eq!(pair.run().dialler_error, None);
    for (held, has_credit) in [(120, false), (50, true)] {
        pair.dialler.grant_shared(100, held);
        pair.run();
        assert_eq!(pair.listener.has_shared_credit(), has_credit);
    }
    assert!(burst(&mut pair.listener, &Message::SharedCredit(0)) < 4 * MAX_CONTROL_RATE as usize);
}
