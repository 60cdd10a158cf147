//! Kills of the bridge and restarts of the server. `NETCHAN_NATS_RECORDS` and `NETCHAN_NATS_KILLS` set the size.

use std::time::Duration;

use serde_json::{Value, json};

use super::{RUNTIME, Shop};
use crate::program::{Random, assert_same, wait_until};

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().unwrap())
}

fn numbers(range: std::ops::Range<u64>) -> String {
    range.map(|number| number.to_string()).collect::<Vec<_>>().join(" ")
}

fn channel_length(shop: &Shop) -> u64 {
    let info: Value = serde_json::from_slice(&shop.dir.run("info back --json").stdout).unwrap_or_default();
    info["next"].as_u64().unwrap_or(0)
}

/// Every round adds records. In each direction it then kills one bridge, and restarts the server under the next one.
#[test]
fn each_record_arrives_once_and_in_order_in_both_directions() {
    let Some(mut shop) = Shop::open() else { return };
    let (records, kills) = (setting("NETCHAN_NATS_RECORDS", 24_000), setting("NETCHAN_NATS_KILLS", 3));
    let (mut random, mut midway) = (Random(1), [0, 0]);
    for round in 0..kills {
        let (start, end) = (records * round / kills, records * (round + 1) / kills);
        shop.send("out", &numbers(start..end));
        for (way, route) in ["out NATS/shop.a", "NATS/shop.a back"].into_iter().enumerate() {
            let arrived = [Shop::count, channel_length][way];
            // In half of the rounds the bridge holds the data directory, so that the channel's node dies with it.
            let _node = (round % 2 == 1).then(|| shop.serve());
            let bridge = shop.start(&format!("{route} --stream SHOP"));
            let point = start + random.below((end - start) / 4 + 1);
            wait_until("some records", || (arrived(&shop) > point).then_some(()));
            bridge.kill();
            midway[way] += u64::from(arrived(&shop) < end);

            let bridge = shop.start(&format!("{route} --stream SHOP --no-follow --wait 3m"));
            random.pause(Duration::from_millis(40));
            shop.server.stop(if round % 3 == 0 { "TERM" } else { "KILL" });
            shop.start_again();
            bridge.wait().success();
        }
    }
    let expected = numbers(0..records);
    assert_same(shop.payloads().join(" ").as_bytes(), expected.as_bytes(), "the stream");
    assert_same(shop.lines("back").join(" ").as_bytes(), expected.as_bytes(), "the channel");
    println!(
        "each way {records} records, {kills} kills and {kills} restarts; kills with records left: {midway:?}"
    );
}

#[test]
fn other_publishers_cause_no_repeat_and_no_hole() {
    for (own, other) in [("shop.a", "shop.b"), ("shop.a", "shop.a"), ("shop.{key}", "shop.b")] {
        let Some(shop) = Shop::with(json!({ "duplicate_window": 10_000_000_000_u64 })) else { return };
        let (records, client) = (setting("NETCHAN_NATS_RECORDS", 24_000) / 16, shop.client.clone());
        let keyed = format!("a,{}", numbers(0..records).replace(' ', " a,"));
        shop.send("out --key-delimiter ,", &keyed);
        let publisher = RUNTIME.spawn(async move {
            loop {
                let _ = client.request(other, "other".into()).await;
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        });
        let began = std::time::Instant::now();
        for _ in 0..3 {
            let (bridge, before) = (shop.start(&format!("out NATS/{own} --stream SHOP")), shop.count());
            wait_until("some messages", || (shop.count() > before + 100).then_some(()));
            bridge.kill();
        }
        shop.sync(&format!("out NATS/{own}")).success();
        println!("{own} beside {other}: {records} of {} messages in {:.1?}", shop.count(), began.elapsed());
        let bridge = shop.start("NATS/shop.a back --stream SHOP");
        wait_until("some records", || (channel_length(&shop) > 0).then_some(()));
        bridge.kill();
        shop.sync("NATS/shop.a back").success();
        publisher.abort();
        for mut found in [shop.payloads(), shop.lines("back")] {
            found.retain(|payload| payload != "other");
            assert_same(found.join(" ").as_bytes(), numbers(0..records).as_bytes(), own);
        }
    }
}

#[test]
fn a_frozen_bridge_adds_nothing_after_its_successor() {
    let Some(shop) = Shop::open() else { return };
    let _node = shop.serve();
    shop.send("out", &numbers(0..8000));
    for route in ["out NATS/shop.a", "NATS/shop.a back"] {
        let frozen = shop.start(&format!("{route} --stream SHOP --no-follow"));
        frozen.signal("STOP");
        shop.sync(route).success();
        frozen.signal("CONT");
        frozen.wait();
    }
    assert_same(shop.lines("back").join(" ").as_bytes(), numbers(0..8000).as_bytes(), "the channel");
}
