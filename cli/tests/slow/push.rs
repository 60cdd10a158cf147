//! `netchan copy PATTERN PREFIX/`: a host that only dials out. `suite/devices` is the campaign.

use std::fs;

use netchan_suite::free_port;

use crate::program::{Process, TestDir};

fn start_hub(dir: &TestDir, address: &str) -> Process {
    fs::write(dir.path("grant"), "device").unwrap();
    let access = "--token main --grant publish,create=web1/**=grant";
    dir.serve(&format!("--data-dir hub --listen {address} {access}")).0
}

fn at_hub(dir: &TestDir, what: &str) -> Vec<String> {
    dir.run(&format!("recv web1/{what} --data-dir hub --from earliest")).success().lines()
}

#[test]
fn later_channels_arrive_once_over_an_outage_a_kill_and_a_new_disk() {
    let (dir, address) = (TestDir::new(), format!("127.0.0.1:{}", free_port()));
    let push = format!("copy logs/** {address}/web1/ --append --token device --wait 3m");
    dir.send("logs/app", "a\n");
    dir.send("private", "stays\n");
    let mut following = dir.spawn(&format!("{push} --follow"));
    following.wait_for_line("retrying");
    let hub = start_hub(&dir, &address);
    dir.send("logs/shops --partitions 2 --key k", "b\n");
    assert_eq!(at_hub(&dir, "** --count 2").len(), 2);
    drop(hub);
    dir.send("logs/app", "c\n");
    let _hub = start_hub(&dir, &address);
    assert_eq!(at_hub(&dir, "logs/app --count 2"), ["a", "c"]);

    dir.send("logs/app", "d\n");
    dir.run(&push).success();
    assert!(following.is_running());
    drop(following);
    fs::remove_dir_all(dir.path("data")).unwrap();
    dir.send("logs/app", "e\n");
    let refused = dir.run(&format!("copy logs/** {address}/web1/ --token main")).code(1);
    assert!(refused.stderr.contains("--append"), "{}", refused.stderr);
    dir.run(&push).success();
    // A plain copy is the same producer.
    dir.run(&format!("copy logs/app {address}/web1/logs/app --token main")).success();
    assert_eq!(at_hub(&dir, "logs/app --no-follow"), ["a", "c", "d", "e"]);
    assert_eq!(at_hub(&dir, "logs/shops --no-follow --format %k=%s"), ["k=b"]);
    dir.run("info web1/private --data-dir hub").code(1);
}

#[test]
fn a_push_that_leaves_records_behind_does_not_exit_with_0() {
    let (dir, address) = (TestDir::new(), format!("127.0.0.1:{}", free_port()));
    dir.send("a", "a\n");
    dir.send("b", "b1\nb2\n");
    dir.run("truncate b --before 1 --yes").success();
    let push = |words: &str| dir.run(&format!("copy {} --append", words.replace("HUB", &address)));
    push("* HUB/web1/ --token device").code(1);
    let _hub = start_hub(&dir, &address);
    for words in [
        "* HUB/web1/ --token wrong --follow",
        "* HUB/web2/ --token device",
        "c* HUB/web1/ --token device",
        "* HUB/web*/ --token device",
        "* HUB/web1/ --token device --seal",
        "* HUB/web1 --token device",
    ] {
        push(words).code(1);
    }
    push("b HUB/web1/ --token device --wait 3m").code(3);
    dir.send("b", "b3\n");
    dir.send("web1/a --data-dir hub --seal", "sealed\n");
    push("* HUB/web1/ --token device").code(1);
    assert_eq!(at_hub(&dir, "b --no-follow"), ["b2", "b3"]);
}

#[test]
fn copies_on_the_same_node_are_not_copied_again() {
    let dir = TestDir::new();
    dir.send("app", "a\n");
    for _ in 0..2 {
        dir.run("copy ** backup/").success();
    }
    dir.run("copy backup/** backup/").code(1);
    assert_eq!(
        dir.run("recv ** --from earliest --no-follow --merge --format %c").lines(),
        ["app", "backup/app"]
    );
}

#[test]
fn a_compressed_push_with_a_cursor_lets_its_device_retire() {
    let (dir, address) = (TestDir::new(), format!("127.0.0.1:{}", free_port()));
    let (_hub, line) = (start_hub(&dir, &address), "again ".repeat(1000));
    dir.send("app", &format!("{line}\n"));
    dir.run("retire app --cursor hub --wait 0s").code(1);
    let options = "--append --token device --tls always --cursor hub --heartbeat 5m --compress-uploads";
    dir.run(&format!("copy app {address}/web1/app {options}")).code(2);
    dir.run(&format!("copy app {address}/web1/ {options}")).success();
    dir.run("retire app --cursor hub --wait 0s").success();
    assert_eq!(at_hub(&dir, "app --no-follow"), [line]);
    assert!(dir.run("ls --heartbeat 2h").code(2).stderr.contains("from 15s to 1h"));
}
