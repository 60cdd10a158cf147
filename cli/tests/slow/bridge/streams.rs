//! Bridges with `--stream`.

use std::io::Write;

use netchan::NewRecord;
use serde_json::{Value, json};

use super::{Shop, assert_says};
use crate::program::wait_until;

#[test]
fn keys_headers_and_payloads_come_back() {
    let Some(shop) = Shop::open() else { return };
    let full =
        NewRecord::new(&b"\xff\r\n"[..]).key("k 1").header("a", "1").header("a", "").header("b", "x: y");
    shop.send_records("out", &[full, NewRecord::new("").header("Nats-Rollup", "all")]);
    shop.sync("out NATS/shop.a").success();
    shop.sync("NATS/shop.a same").success();
    assert_eq!(shop.records("same"), [r"k 1 a=1 a= b=x: y \xff\r\n", "- "]);
    shop.sync("NATS/shop.* all").success();
    assert_eq!(shop.records("all")[1], "shop.a nats-subject=shop.a ");
}

#[test]
fn the_stream_alone_tells_the_position_after_its_duplicate_window() {
    let Some(shop) = Shop::open() else { return };
    shop.send("out", "1 2");
    shop.sync("out NATS/shop.a --cursor one").success();
    wait_until("the window to pass", || {
        shop.request("shop.a", &[("Nats-Msg-Id", "same")], "other");
        (shop.count() == 4).then_some(())
    });
    shop.publish("shop.a", &["other"; 300].join(" "));
    shop.send("out", "3");
    shop.sync("out NATS/shop.a --cursor another").success();
    assert_eq!(shop.payloads().concat().replace("other", ""), "123");
}

#[test]
fn following_bridges_outlast_the_server_and_stop_on_sigterm() {
    let Some(mut shop) = Shop::open() else { return };
    let _node = shop.serve();
    let mut out = shop.spawn("out NATS/shop.a --stream SHOP");
    out.wait_for_line("waiting");
    let back = shop.start("NATS/shop.a back --stream SHOP");
    shop.send("out", "1");
    shop.wait_for_lines("back", 1);
    shop.server.stop("TERM");
    out.wait_for_line("retrying");
    shop.send("out", "2");
    shop.start_again();
    assert_eq!(shop.wait_for_lines("back", 2), ["1", "2"]);
    back.signal("TERM");
    assert_says(back.wait(), 143, "2 records passed");
    let impatient = shop.start("NATS/shop.a back --stream SHOP --wait 3s");
    shop.server.stop("KILL");
    out.signal("TERM");
    assert_says(out.wait(), 143, "passed");
    assert_says(impatient.wait(), 1, "connection was lost");
}

#[test]
fn a_record_that_nats_cannot_take_ends_the_bridge_with_its_offset() {
    let good = |payload: &'static str| NewRecord::new(payload).key("k");
    let bad = [
        (NewRecord::new(vec![0; 1 << 20]).key("k"), "max_payload"),
        (good("").header("h", b"\xff"), "not UTF-8"),
        (good("").header("h", "a\r\nb"), "line break"),
        (good("").header("a b", ""), "printable ASCII"),
        (good("").key("a b"), "invalid subject"),
        (good("").key("*"), "wildcard"),
        (NewRecord::new(""), "no key"),
        // Only the stream refuses these two.
        (NewRecord::new(vec![0; 2000]).key("k"), "exceeds maximum"),
        (good("").key("a.b"), "has the subjects"),
    ];
    for (stream, bad) in [("--stream SHOP", &bad[..]), ("", &bad[..7])] {
        let Some(shop) = Shop::with(json!({ "subjects": ["shop.*"], "max_msg_size": 1000 })) else { return };
        let records = bad.iter().flat_map(|(record, _)| [good("good"), record.clone()]);
        shop.send_records("out", &records.chain([good("last")]).collect::<Vec<_>>());
        let mut line = format!("out NATS/shop.{{key}} --no-follow {stream}");
        for (offset, (_, why)) in (1..).step_by(2).zip(bad) {
            let output = shop.spawn(&line).wait();
            assert!(output.stderr.contains(&format!("record at offset {offset} ")), "{}", output.stderr);
            assert_says(output, 1, why);
            line += &format!(" --skip {offset}");
        }
        shop.spawn(&line).wait().success();
        wait_until("the messages", || (shop.count() > bad.len() as u64).then_some(()));
        assert_eq!(shop.payloads().concat(), "good".repeat(bad.len()) + "last");
    }
}

#[test]
fn large_records_pass_beyond_the_limits_of_bytes_in_flight() {
    let Some(shop) = Shop::open() else { return };
    let lines: Vec<_> = (10..34).map(|number| number.to_string().repeat(500_000)).collect();
    shop.send("out", &lines.join(" "));
    for route in ["out NATS/shop.a", "NATS/shop.a back"] {
        shop.sync(route).success();
    }
    assert!(shop.lines("back") == lines);
}

#[test]
fn a_bridge_waits_for_room_in_a_full_stream() {
    let Some(shop) = Shop::with(json!({ "max_msgs": 2, "discard": "new" })) else { return };
    shop.send("out", "0 1 2 3");
    let mut bridge = shop.spawn("out NATS/shop.a --stream SHOP --no-follow --wait 3m");
    bridge.wait_for_line("is full");
    shop.api("PURGE", Value::Null);
    bridge.wait().success();
    assert_eq!(shop.payloads(), ["2", "3"]);
    shop.api("PURGE", Value::Null);
    assert_says(shop.sync("out NATS/shop.a"), 0, "at the cursor, offset 4");
}

#[test]
fn a_second_server_with_the_same_stream_needs_a_site() {
    let (Some(shop), Some(other)) = (Shop::open(), Shop::open()) else { return };
    other.publish("shop.a", "b1 b2");
    shop.publish("shop.a", "a1 a2");
    shop.sync("NATS/shop.a all").success();
    let route = format!("{}/shop.a all", other.server.url());
    assert_says(shop.sync(&route), 1, "--site NAME");
    shop.sync(&format!("{route} --site b")).success();
    assert_eq!(shop.lines("all"), ["a1", "a2", "b1", "b2"]);
}

#[test]
fn a_message_with_binary_headers_ends_the_bridge_with_its_sequence() {
    let Some(shop) = Shop::open() else { return };
    shop.publish("shop.b", "other");
    shop.publish("shop.a", "before");
    let mut socket = std::net::TcpStream::connect(shop.server.url().replace("nats://", "")).unwrap();
    socket
        .write_all(b"CONNECT {\"headers\":true}\r\nHPUB shop.a 18 18\r\nNATS/1.0\r\nh: \xff\r\n\r\n\r\n")
        .unwrap();
    wait_until("the message", || (shop.count() == 3).then_some(()));
    shop.publish("shop.a", "after");
    assert_says(shop.sync("NATS/shop.a back"), 1, "message 3 cannot be stored");
    shop.sync("NATS/shop.a back --skip 3").success();
    assert_eq!(shop.lines("back"), ["before", "after"]);
}

#[test]
fn deletions_on_either_side_are_reported() {
    let Some(shop) = Shop::with(json!({ "max_msgs": 2 })) else { return };
    shop.send("out", "0 1 2");
    shop.sync("out NATS/shop.a").success();
    shop.sync("NATS/shop.a back").success();
    shop.send("out", "3 4 5 6 7 8");
    shop.dir.run("truncate out --before 5 --yes").success();
    shop.sync("out NATS/shop.a").code(3);
    assert_says(shop.sync("NATS/shop.a back"), 3, "messages 4 to 5");
    assert_eq!(shop.lines("back"), ["1", "2", "7", "8"]);

    // Other subjects that the bridge has passed are no loss.
    for _ in 0..2 {
        shop.publish("shop.b", "x y");
        shop.sync("NATS/shop.a back").success();
    }
    shop.publish("shop.a", "purged");
    shop.api("PURGE", Value::Null);
    assert_says(shop.sync("NATS/shop.a back"), 3, "messages 12 to 12");
    shop.sync("NATS/shop.a back").success();

    shop.sync("NATS/shop.> all").success();
    shop.publish("shop.a", "kept deleted");
    shop.api("MSG.DELETE", json!({ "seq": 14 }));
    assert_says(shop.sync("NATS/shop.> all"), 3, "messages 14 to 14");
}

#[test]
fn a_restored_stream_gets_its_records_again_and_its_reader_is_told() {
    let Some(mut shop) = Shop::open() else { return };
    for (words, script) in [("0 1", "cp -a STORE backup"), ("2 3", "rm -r STORE; mv backup STORE")] {
        shop.send("out", words);
        shop.sync("out NATS/shop.a").success();
        shop.sync("NATS/shop.a back").success();
        shop.server.stop("TERM");
        let script = script.replace("STORE", shop.server.store().to_str().unwrap());
        assert!(shop.dir.shell(&script).status().unwrap().success());
        shop.start_again();
    }
    assert_says(shop.sync("out NATS/shop.a"), 0, "from offset 2 on");
    assert_eq!(shop.payloads().concat(), "0123");
    assert_says(shop.sync("NATS/shop.a back"), 4, "sequence 3");

    shop.api("DELETE", Value::Null);
    shop.create(json!({}));
    assert_says(shop.sync("NATS/shop.a back"), 4, "sequence 1");
    shop.sync("out NATS/shop.a").success();
    shop.sync("NATS/shop.a back").success();
    assert_eq!(shop.lines("back").concat(), "0123230123");
}

#[test]
fn an_idle_bridge_fills_a_stream_that_was_created_again() {
    let Some(shop) = Shop::open() else { return };
    let _node = shop.serve();
    shop.send("out", "1 2");
    let _bridge = shop.start("out NATS/shop.a --stream SHOP");
    let wait_for_both = || wait_until("both messages", || (shop.count() == 2).then_some(()));
    wait_for_both();
    // Its cursor shows that it waits for no acknowledgement any more.
    wait_until("the commit", || shop.dir.run("cursor ls out --json").lines().concat().find("\"behind\":0"));
    shop.api("DELETE", serde_json::Value::Null);
    shop.create(json!({}));
    wait_for_both();
    assert_eq!(shop.payloads(), ["1", "2"]);
}

#[test]
fn a_channel_that_was_created_again_needs_a_new_cursor() {
    let Some(shop) = Shop::open() else { return };
    shop.send("out", "old");
    shop.sync("out NATS/shop.a").success();
    shop.dir.run("rm out --yes").success();
    shop.send("out", "0 1");
    shop.api("DELETE", Value::Null);
    shop.create(json!({}));
    assert_says(shop.sync("out NATS/shop.a"), 1, "new --cursor");
    shop.sync("out NATS/shop.a --cursor new").success();
    assert_eq!(shop.payloads(), ["0", "1"]);
}

#[test]
fn a_key_in_the_source_and_a_channel_with_partitions_are_refused() {
    let Some(shop) = Shop::open() else { return };
    assert_says(shop.sync("NATS/shop.{key} back"), 2, "write >");
    shop.dir.run("create parts --partitions 2").success();
    assert_says(shop.sync("parts NATS/shop.a"), 1, "NAME@0");
}

#[test]
fn a_work_queue_can_be_written_and_not_read() {
    let Some(shop) = Shop::with(json!({ "retention": "workqueue" })) else { return };
    shop.send("out", "0 1");
    shop.sync("out NATS/shop.a").success();
    shop.api("MSG.DELETE", json!({ "seq": 2 }));
    shop.send("out", "2");
    shop.sync("out NATS/shop.a").success();
    assert_says(shop.sync("NATS/shop.a back"), 1, "retention policy");
    assert_eq!(shop.count(), 2);
}
