//! `send`: its input, and what it leaves out.

use std::fs;
use std::io::Write;
use std::time::Duration;

use super::assert_says;
use crate::program::{TestDir, wait_until};

#[test]
fn a_field_that_no_line_has_is_named() {
    let dir = TestDir::new();
    let lines = b"{\"id\":1}\n{\"id\":2}\n{\"id\":3}\n";
    let send = |words: &str| dir.run_with_stdin(&format!("send x {words}"), lines).success().stderr;
    for (words, text) in [
        ("--key-field idd", "3 of 3 lines have no field idd: sent without a key"),
        ("--key-delimiter ;", "3 of 3 lines have no key delimiter \";\": sent without a key"),
        ("--event-time at.t", "line 1: no field 'at.t'"),
    ] {
        assert_says(&send(words), &[text]);
    }
    for words in ["--key-field id", "--key-field idd --key all", "--key-delimiter :"] {
        assert_eq!(send(words), "", "{words}");
    }
    for option in ["--event-time", "--key-field"] {
        let said = dir.run_with_stdin(&format!("send x {option} ts"), b"{}\n").success().stderr;
        assert!(said.lines().count() == 1 && !said.contains("1 of 1"), "{said}");
    }
    assert!(dir.run("info x").success().lines().iter().any(|line| line.ends_with("in 1 segment")));
    let many = "{\"id\":1}\n".repeat(1001);
    fs::write(dir.path("log"), many).unwrap();
    let mut sender = dir.spawn("send x log --follow --key-field idd");
    sender.wait_for_line("log, line 1: no field idd");
    sender.wait_for_line("none of the first 1000 lines has the field idd: they are sent without a key");
}

#[test]
fn after_an_invalid_line_the_advice_sends_no_line_twice() {
    let dir = TestDir::new();
    let text = "{\"payload\":1}\n{\"payload\":2}\nno\n{\"payload\":3}\n";
    fs::write(dir.path("in"), text).unwrap();
    let plain = dir.run("send plain in --json").code(1).stderr;
    assert_says(&plain, &["Sent by this run: 2 lines, durable", "from in, line 3 on", "--skip-invalid"]);
    let resumed = dir.run("send x in --json --resume").code(1).stderr;
    assert_says(
        &resumed,
        &["Sent by this run: 2 lines, durable", "run the same command again with --skip-invalid"],
    );
    dir.run("send x in --json --resume --skip-invalid").success();
    assert_eq!(dir.run("recv x --from earliest --no-follow").success().stdout, b"1\n2\n3\n");

    let lines = b"{\"id\":1,\"time\":\"soon\"}\n{\"id\":2}\n";
    let done = dir.run_with_stdin("send y --json", lines).code(1).stderr;
    assert_says(&done, &["For plain JSON Lines, leave out --json"]);
    assert!(!done.contains("--skip-invalid"), "{done}");
    let done = dir.run_with_stdin("send y --json --skip-invalid --seal", lines).code(1).stderr;
    assert_says(&done, &["2 invalid lines were not sent", "no line of the input is valid"]);
    dir.run_with_stdin("send y --json --skip-invalid", b"").success();
}

#[test]
fn a_multiline_pattern_that_matches_no_line_is_reported() {
    let dir = TestDir::new();
    std::fs::write(dir.path("a.log"), "[2026-12-25] up\n".repeat(10)).unwrap();
    for mode in ["--resume", ""] {
        let stderr = |regex| {
            let channel = format!("x{}", str::len(regex));
            dir.run(&format!("send {channel} a.log {mode} --multiline {regex} --listen none"))
                .success()
                .stderr
        };
        assert_says(&stderr("^2026"), &["a.log", "--multiline"]);
        assert!(!stderr("^.2026").contains("--multiline"));
    }
}

#[test]
fn a_file_after_skip_invalid_is_not_taken_as_input_in_silence() {
    let dir = TestDir::new();
    fs::write(dir.path("in"), "1\n").unwrap();
    fs::write(dir.path("bad"), "").unwrap();
    assert_says(&dir.run("send x in --skip-invalid bad").code(1).stderr, &["--skip-invalid=bad"]);
    assert_says(&dir.run("send x --skip-invalid new in").code(1).stderr, &["--skip-invalid=new"]);
    assert_eq!(dir.run("send x --skip-invalid in").success().stderr, "");
}

#[test]
fn an_unfinished_file_of_a_directory_is_sent_once_under_its_final_name() {
    let dir = TestDir::new();
    fs::create_dir(dir.path("in")).unwrap();
    fs::write(dir.path("in/a"), "1\n").unwrap();
    fs::write(dir.path("in/b.tmp"), "2\n").unwrap();
    assert_says(&dir.run("send x in --resume").success().stderr, &["b.tmp is not sent before"]);
    fs::rename(dir.path("in/b.tmp"), dir.path("in/b")).unwrap();
    dir.run("send x in --resume").success();
    assert_eq!(dir.run("recv x --from earliest --no-follow").success().lines(), ["1", "2"]);
}

#[test]
fn an_event_time_in_1970_is_named_once() {
    let dir = TestDir::new();
    let said = dir.run_with_stdin("send x --event-time t{ms}", b"{\"t\":1798000000}\n{\"t\":1798000001}\n");
    assert_eq!(said.success().stderr.matches("the event time is 1970-01-21").count(), 1);
}

#[test]
fn a_record_for_a_sealed_channel_is_not_in_doubt() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --seal", b"a\n").success();
    let (_node, _) = dir.serve("--listen none");
    let said = dir.run_with_stdin("send x", b"b\n").code(1).stderr;
    assert!(said.contains("cannot be undone") && !said.contains("may or may not"), "{said}");
}

#[test]
fn a_device_whose_lines_end_with_carriage_returns_is_named_while_it_runs() {
    let dir = TestDir::new();
    let (mut sender, mut stdin) = dir.spawn_piped("send x --listen none");
    std::io::Write::write_all(&mut stdin, b"1\r2\r3\r").unwrap();
    sender.wait_for_line("carriage returns but no newline");
    drop(stdin);
    assert_eq!(sender.wait().success().stderr.matches("carriage returns").count(), 1);
}

#[test]
fn nul_bytes_before_a_json_object_are_named() {
    let said = TestDir::new().run_with_stdin("send x --key-field id", b"\0\0\0{\"id\":1}\n").code(1).stderr;
    assert_says(&said, &["begins with NUL bytes"]);
}

#[test]
fn the_wait_for_a_file_ends_aloud_and_a_value_that_is_overwritten_is_named() {
    let dir = TestDir::new();
    let mut sender = dir.spawn("send x --follow now.json --listen none");
    sender.wait_for_line("waiting for it");
    dir.run("recv x --from earliest --no-follow --wait 1m").success();
    fs::write(dir.path("now.json"), "21.5\n").unwrap();
    sender.wait_for_line("following the new file");
    dir.run("recv x --from earliest --count 1").success();
    // Until the sender has seen that the first value is all, it names a loss.
    wait_until("a value is overwritten", || {
        fs::write(dir.path("now.json"), format!("{:?}\n", std::time::Instant::now())).unwrap();
        std::thread::sleep(Duration::from_millis(300));
        sender.stderr().contains("now.json was emptied or edited").then_some(())
    });
}

#[test]
fn a_count_of_the_rows_is_named_like_totals() {
    let said = TestDir::new()
        .run_with_stdin("send y --csv --key-field id", b"id,item\n1,a\n(1 row),\n")
        .code(1)
        .stderr;
    assert_says(&said, &["line of totals"]);
}

#[test]
fn a_followed_file_whose_lines_end_with_carriage_returns_is_named_while_it_grows() {
    let dir = TestDir::new();
    let mut file = std::fs::File::create(dir.path("serial.log")).unwrap();
    let sender = dir.spawn("send temp --follow serial.log");
    crate::program::wait_until("the warning", || {
        std::io::Write::write_all(&mut file, b"35.5\r").unwrap();
        std::thread::sleep(std::time::Duration::from_millis(400));
        sender.stderr().contains("add --delimiter").then_some(())
    });
}

#[test]
fn readings_without_newlines_are_named_in_a_pipe_and_in_a_file_that_is_overwritten() {
    let dir = TestDir::new();
    let (piped, mut pipe) = dir.spawn_piped("send piped --data-dir other");
    let followed = dir.spawn("send temp --follow value");
    let mut value = 20;
    crate::program::wait_until("both notices", || {
        value += 1;
        std::io::Write::write_all(&mut pipe, b"35.5").unwrap();
        std::fs::write(dir.path("value"), format!("{value}.5")).unwrap();
        std::thread::sleep(std::time::Duration::from_millis(700));
        (piped.stderr().contains("no newline yet") && followed.stderr().contains("value: lines may be lost"))
            .then_some(())
    });
    assert!(!followed.stderr().contains("logrotate"), "{}", followed.stderr());
}

#[test]
fn a_sender_whose_data_directory_is_replaced_says_so_and_ends() {
    let dir = TestDir::new();
    std::fs::write(dir.path("a.log"), "1\n").unwrap();
    let sender = dir.spawn("send x --follow a.log --acks --listen none");
    sender.wait_for_stdout(2);
    std::fs::rename(dir.path("data"), dir.path("old")).unwrap();
    dir.run_with_stdin("send y --listen none", b"1\n").success();
    assert_says(&sender.wait().code(1).stderr, &["was deleted, moved or replaced"]);
}

#[test]
fn a_node_whose_data_directory_is_deleted_takes_no_record_and_ends() {
    let (dir, device) = (TestDir::new(), TestDir::new());
    let (node, address) = dir.serve("");
    let send = format!("send {address}/orders --wait 2s");
    device.run_with_stdin(&send, b"1\n").success();
    std::fs::remove_dir_all(dir.path("data")).unwrap();
    device.run_with_stdin(&send, b"2\n").code(1);
    assert_says(&node.wait().code(1).stderr, &["was deleted, moved or replaced"]);
}

#[test]
fn json_over_several_lines_is_named() {
    assert_says(&TestDir::new().run_with_stdin("send x", b"{\n  \"a\": 1\n}\n").success().stderr, &["jq -c"]);
}

#[test]
fn the_sender_of_a_quiet_pipe_ends_when_its_channel_is_deleted() {
    let dir = TestDir::new();
    let (sender, mut stdin) = dir.spawn_piped("send x --listen none");
    stdin.write_all(b"one\n").unwrap();
    wait_until("the line", || {
        (dir.run("recv x --from earliest --no-follow").stdout == b"one\n").then_some(())
    });
    dir.run("rm x --yes").success();
    let said = sender.wait().code(1).stderr;
    assert_says(&said, &["the channel was deleted", "the rest is not sent"]);
    assert!(!said.contains("durable"), "{said}");
}
