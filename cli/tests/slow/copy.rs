//! `netchan copy`: the same records in another channel, once each, whatever is killed on the way.
//!
//! By default 20 kills. NETCHAN_KILLS=300 makes a long run.

use std::fs;

use netchan_suite::free_port;

use crate::damage::{flip_bit, segment};
use crate::program::{Process, Random, TestDir, assert_same, wait_until};
use crate::sigkill::{kills, numbered, numbered_line, wait_for_kill};

/// All records with their offsets, keys and headers, but without their times.
fn records(dir: &TestDir, channel: &str) -> Vec<u8> {
    let received =
        dir.run_with_stdin(&format!("recv {channel} --from earliest --no-follow --format %o,%k,%h,%s"), b"");
    received.success().stdout
}

#[test]
fn a_copy_has_the_same_records_at_the_same_offsets() {
    let dir = TestDir::new();
    dir.run_with_stdin("send app --key-delimiter , --header from=test", b"a,one\nb,two\nc,three\n").success();
    dir.run("copy app copy").success();
    assert_same(&records(&dir, "copy"), &records(&dir, "app"), "the copy");
    dir.run("copy app copy").success();
    assert_same(&records(&dir, "copy"), &records(&dir, "app"), "nothing new");
    dir.run_with_stdin("send app --seal", b"four\n").success();
    dir.run("copy app copy --seal").success();
    assert_same(&records(&dir, "copy"), &records(&dir, "app"), "the rest");
    let info = dir.run("info copy --json").success().stdout;
    assert!(String::from_utf8_lossy(&info).contains("\"sealed\":true"));
}

#[test]
fn what_cannot_be_copied_as_asked_is_an_error() {
    let dir = TestDir::new();
    dir.run_with_stdin("send app", b"one\n").success();
    dir.run_with_stdin("send other", b"two\n").success();
    for (command, message) in [
        ("copy app app", "itself"),
        ("copy missing copy", "there is no such channel"),
        ("copy app other", "--append"),
        ("copy app copy --seal", "is not sealed"),
    ] {
        let output = dir.run(command);
        assert!(!output.status.success(), "{command}");
        assert!(output.stderr.contains(message), "{command}: {}", output.stderr);
    }
    dir.run("copy app other --append").success();
    assert_eq!(dir.run("recv other --from earliest --no-follow").success().stdout, b"two\none\n");
}

#[test]
fn a_channel_is_copied_to_another_data_directory_without_a_node() {
    let (dir, other) = (TestDir::new(), TestDir::new());
    dir.run_with_stdin("send app", b"one\ntwo\n").success();
    let to = other.path("data").display().to_string();
    for rest in [&b"three\n"[..], b""] {
        dir.run(&format!("copy app app --to-data-dir {to}")).success();
        assert_same(&records(&other, "app"), &records(&dir, "app"), "the copy");
        dir.run_with_stdin("send app", rest).success();
    }
    dir.run_with_stdin("send shops --partitions 2", b"1\n2\n3\n4\n5\n").success();
    dir.run(&format!("copy shops shops --to-data-dir {to}")).success();
    assert_same(&records(&other, "shops@1"), &records(&dir, "shops@1"), "a partition");

    let data = dir.path("data").display().to_string();
    for (command, message) in [
        (format!("copy app app --to-data-dir {data}"), "itself"),
        (format!("copy app 127.0.0.1:1/app --to-data-dir {to}"), "--to-data-dir"),
        (format!("copy app {to}/app"), "--to-data-dir"),
        (format!("copy {to}/app copy"), "--data-dir"),
        (format!("info {to}/app"), "--data-dir"),
    ] {
        let done = dir.run(&command);
        assert!(!done.status.success() && done.stderr.contains(message), "{command}: {}", done.stderr);
    }
}

#[test]
fn a_gap_is_told_and_copying_continues_after_it() {
    let dir = TestDir::new();
    dir.run_with_stdin("send app", b"one\ntwo\n").success();
    dir.run("copy app copy").success();
    dir.run_with_stdin("send app", b"three\nfour\n").success();
    dir.run("truncate app --before 3 --yes").success();
    assert_eq!(dir.run("copy app copy").status.code(), Some(3));
    dir.run_with_stdin("send app", b"five\n").success();
    dir.run("copy app copy").success();
    assert_eq!(dir.run("recv copy --from earliest --no-follow").success().stdout, b"one\ntwo\nfour\nfive\n");
}

#[test]
fn a_channel_whose_first_records_are_damaged_is_copied_from_the_next_ones() {
    let dir = TestDir::new();
    for line in ["damaged\n", "two\n", "three\n"] {
        dir.run_with_stdin("send app --listen none", line.as_bytes()).success();
    }
    let path = segment(&dir, "app");
    let at = std::fs::read(&path).unwrap().windows(7).position(|seen| seen == b"damaged").unwrap();
    flip_bit(&path, at);
    let first = dir.run("copy app copy").code(3);
    assert!(first.stderr.contains("damaged"), "{}", first.stderr);
    dir.run_with_stdin("send app --listen none", b"four\n").success();
    dir.run("copy app copy").success();
    assert_eq!(dir.run("recv copy --from earliest --no-follow").success().stdout, b"two\nthree\nfour\n");
}

#[test]
fn a_copy_ends_when_its_target_was_restored_from_a_backup_and_the_next_one_fills_the_hole() {
    let dir = TestDir::new();
    let port = free_port();
    let serve = || {
        let (node, _) = dir.serve(&format!("--data-dir b --listen 127.0.0.1:{port}"));
        node
    };
    let stop = |node: Process| {
        node.signal("TERM");
        node.wait().success();
    };
    let send = |line: &str| dir.run_with_stdin("send x --listen none", line.as_bytes()).success();
    let count = |wanted: usize| {
        wait_until("the copy to get on", || {
            let lines = dir.run(&format!("recv 127.0.0.1:{port}/x --from earliest --no-follow")).lines();
            (lines.len() == wanted).then_some(lines)
        })
    };
    send("one\n");
    let node = serve();
    let copy = format!("copy x 127.0.0.1:{port}/x");
    dir.run(&copy).success();
    stop(node);
    let copied = |from: &str, to: &str| {
        assert!(
            std::process::Command::new("cp")
                .arg("-a")
                .arg(dir.path(from))
                .arg(dir.path(to))
                .status()
                .unwrap()
                .success()
        );
    };
    copied("b", "backup");

    let node = serve();
    let running = dir.spawn(&format!("{copy} --follow"));
    send("two\n");
    count(2);
    stop(node);
    std::fs::remove_dir_all(dir.path("b")).unwrap();
    copied("backup", "b");
    let _node = serve();
    send("three\n");
    let ended = running.wait().code(1);
    assert!(ended.stderr.contains("a backup was restored"), "{}", ended.stderr);
    dir.run(&copy).success();
    assert_eq!(count(3), ["one", "two", "three"]);
}

#[test]
fn a_copy_is_exact_although_the_command_and_both_nodes_are_killed() {
    let dir = TestDir::new();
    let mut random = Random(0x636f_7079);
    let (from, to) = (free_port(), free_port());
    numbered(&dir, "input", kills() * 4_000);
    let serve =
        |data: &str, port: u16| dir.spawn(&format!("serve --data-dir {data} --listen 127.0.0.1:{port}"));
    // The copy begins with a backlog, and then follows a channel that grows until the kills are over.
    dir.run("send x input --data-dir a").success();
    let (mut source, mut target) = (serve("a", from), serve("b", to));
    let command = format!("copy 127.0.0.1:{from}/x 127.0.0.1:{to}/x --seal --follow");
    let mut copy = dir.spawn(&command);
    let send = format!("send 127.0.0.1:{from}/x --seal");
    let (sender, input) = dir.spawn_endless(&send, 10_000, |number| numbered_line("more", number));
    let mut copied = 0;
    for _ in 0..kills() {
        wait_for_kill(&mut copy, &mut random, 2_000, |_| {
            // There is no answer while the target starts, or before it has the channel.
            let info = dir.run(&format!("info 127.0.0.1:{to}/x --json")).stdout;
            if let Ok(info) = serde_json::from_slice::<serde_json::Value>(&info) {
                copied = info["next"].as_u64().unwrap();
            }
            copied
        });
        match random.below(3) {
            0 => {
                source.kill();
                source = serve("a", from);
            }
            1 => {
                target.kill();
                target = serve("b", to);
            }
            _ => {
                copy.kill();
                copy = dir.spawn(&command);
            }
        }
    }
    input.end();
    sender.wait().success();
    copy.wait().success();
    let all = |port: u16| records(&dir, &format!("127.0.0.1:{port}/x"));
    assert_same(&all(to), &all(from), "the copy");
}

#[test]
fn a_channel_is_copied_to_and_from_a_place_of_the_configuration_file() {
    let dir = TestDir::new();
    let mut command = dir.netchan("serve --listen 127.0.0.1:0 --token secret");
    command.env("NETCHAN_DATA_DIR", dir.path("other"));
    let mut node = dir.spawn_command(command);
    let address = node.wait_until_serving();
    fs::create_dir_all(dir.path("config/netchan")).unwrap();
    let places = format!(
        "[places.there]\naddress = \"{address}\"\ntoken = \"secret\"\n[places.cmd]\nvia = \"netchan serve --stdio\"\n"
    );
    fs::write(dir.path("config/netchan/config.toml"), places).unwrap();
    dir.run_with_stdin("send app --listen none", b"one\ntwo\n").success();
    dir.run("copy app @there/copy").success();
    dir.run("copy @there/copy back").success();
    assert_same(&records(&dir, "back"), &records(&dir, "app"), "there and back");
    let refused = dir.run("copy @there/copy @there/other").code(1);
    assert!(refused.stderr.contains("only one of FROM and TO"), "{}", refused.stderr);
    let refused = dir.run("copy @cmd/app app2");
    assert!(!refused.status.success(), "a command cannot be copied through");
}

#[test]
fn after_a_roll_back_of_the_source_a_copy_says_which_records_it_keeps() {
    let dir = TestDir::new();
    let send = |lines: &str| dir.run_with_stdin("send x --listen none", lines.as_bytes()).success();
    let copy = || dir.run("copy x y --to-data-dir other");
    send("1\n2\n");
    assert!(
        std::process::Command::new("cp")
            .arg("-a")
            .args([dir.path("data"), dir.path("backup")])
            .status()
            .unwrap()
            .success()
    );
    send("3\n4\n5\n");
    copy().success();
    std::fs::remove_dir_all(dir.path("data")).unwrap();
    std::fs::rename(dir.path("backup"), dir.path("data")).unwrap();
    send("new\n");
    let stderr = copy().code(4).stderr;
    assert!(
        stderr.contains("y keeps the 3 records that it has from there on, before its offset 5"),
        "{stderr}"
    );
    let copied = dir.run("recv y --data-dir other --from earliest --no-follow").success().lines();
    assert_eq!(copied, ["1", "2", "3", "4", "5", "new"]);
}
