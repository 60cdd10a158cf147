//! The formats that the release c293ab1d has added.

use serde_json::{Value, json};

use super::{run, unpack};
use crate::program::{TestDir, wait_until};

fn json(dir: &TestDir, args: &str) -> Value {
    serde_json::from_str(&run(dir, &format!("netchan {args} --json"))).unwrap()
}

#[test]
fn channels_keep_their_expiry_and_an_idle_one_expires() {
    let dir = unpack("c293ab1d/expiry");
    let _node = dir.serve("");
    wait_until("the expiry", || {
        (run(&dir, "netchan info brief >/dev/null || echo gone") == "gone").then_some(())
    });
    assert_eq!(run(&dir, "echo 4 | netchan send lasting; records lasting"), "1 2 3 4");
    let [lasting, lifted] = ["info lasting", "info lifted"].map(|args| json(&dir, args));
    assert_eq!(lasting["expire_idle_ns"], json!(36_500 * 86_400 * 1_000_000_000_u64));
    assert!(lasting["expire_at"].as_str().unwrap().starts_with("2200-01-01T00:00:00"));
    assert_eq!([&lifted["expire_idle_ns"], &lifted["expire_at"]], [&Value::Null; 2]);
}

#[test]
fn a_push_continues_from_its_mark_and_its_cursor() {
    let dir = unpack("c293ab1d/marks");
    let (_hub, address) = dir.serve("--data-dir hub");
    assert_eq!(json(&dir, "cursor show logs/a hub")["offset"], 3);
    let pushed = dir.run(&format!("copy logs/* {address}/web1/ --cursor hub")).success();
    assert!(!pushed.stderr.contains("warning"), "{}", pushed.stderr);
    assert_eq!(run(&dir, &format!("records {address}/web1/logs/a | grep -v other")), "1 2 3 4");
    assert_eq!(json(&dir, "cursor show logs/a hub")["offset"], 4);
}

#[test]
fn a_receiver_whose_cursor_was_dropped_skips_nothing_in_a_younger_channel() {
    let script =
        "for name in older younger; do netchan recv $name --cursor mine --from latest --no-follow; done";
    assert_eq!(run(&unpack("c293ab1d/first_uses"), script), "young");
}

#[test]
fn the_number_of_an_earlier_owner_keeps_nobody_out() {
    let script = "test -s data/LOCK.owner; echo 4 | netchan send x; netchan verify >/dev/null; records x";
    assert_eq!(run(&unpack("c293ab1d/owner"), script), "1 2 3 4");
}
