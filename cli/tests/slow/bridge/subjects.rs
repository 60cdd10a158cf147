//! Bridges from core NATS.

use super::{Shop, assert_says, block_on};
use crate::program::wait_until;

#[test]
fn bridges_of_a_queue_group_share_the_messages() {
    let Some(shop) = Shop::open() else { return };
    let node = shop.serve();
    let bridges = [(); 2].map(|()| shop.start("NATS/shop.* in --queue bridges"));
    for number in 100..200 {
        shop.request("shop.eu", &[("trace", "7")], &number.to_string());
    }
    shop.wait_for_lines("in", 100);
    for bridge in bridges {
        bridge.signal("TERM");
        let stderr = bridge.wait().code(143).stderr;
        assert!(stderr.contains("records passed") && !stderr.contains("100 records"), "{stderr}");
    }
    drop(node);
    let mut records = shop.records("in");
    records.sort();
    let expected = (100..200).map(|number| format!("shop.eu nats-subject=shop.eu trace=7 {number}"));
    assert_eq!(records, expected.collect::<Vec<_>>());
}

#[test]
fn a_worker_answers_requests() {
    let Some(shop) = Shop::open() else { return };
    let _node = shop.serve();
    let _bridges = ["NATS/grep jobs --reply --timeout 3m", "NATS/idle idle --reply --timeout 50ms"]
        .map(|args| shop.start(args));
    let _worker = shop.dir.spawn("work jobs --retries 0 -- grep -o tea");
    let code = |subject| {
        let headers = shop.request(subject, &[], "coffee").headers.unwrap();
        headers.get("Nats-Service-Error-Code").unwrap().to_string()
    };
    assert_eq!([code("grep"), code("idle")], ["500", "504"]);
    assert_eq!(shop.request("grep", &[], "two teas").payload.trim_ascii(), b"tea");
}

#[test]
fn losses_are_reported_and_the_bridges_go_on() {
    let Some(mut shop) = Shop::open() else { return };
    let _node = shop.serve();
    let (mut from, mut to) = (shop.start("NATS/plain in"), shop.spawn("out NATS/shop.a"));
    let mut headers = async_nats::HeaderMap::new();
    headers.insert("large", "x".repeat(65_536));
    block_on(shop.client.publish_with_headers("plain", headers, "".into())).unwrap();
    from.wait_for_line("was dropped");
    to.wait_for_line("waiting");

    shop.server.stop("KILL");
    from.wait_for_line("messages are missed");
    shop.send("out --seal", "late");
    to.wait_for_line("retrying");
    shop.start_again();
    assert_says(to.wait(), 0, "1 record passed");
    wait_until("both directions", || {
        block_on(shop.client.publish("plain", "again".into())).unwrap();
        shop.lines("in").pop().filter(|_| shop.count() > 0)
    });
}
