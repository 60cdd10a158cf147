//! Nodes, channels and their names.

use std::fs;
use std::time::{Duration, Instant};

use super::assert_says;
use crate::program::{TestDir, wait_until};

#[test]
fn waiting_for_a_missing_channel_is_said_in_a_script_too() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("--listen none");
    // These two end by their own clocks, so they have waited equally long, however late they have started.
    let quiet = dir.spawn("recv shpok --from earliest --wait 3s -q");
    let loud = dir.spawn("recv shpok --from earliest --wait 3s");
    let mut one = dir.spawn("recv shpok --from earliest");
    let mut many = dir.spawn("recv shpok/* --from earliest");
    one.wait_for_line("shpok: there is no such channel; waiting for one");
    many.wait_for_line("shpok/*: no channel matches; waiting for one");
    assert_says(&loud.wait().code(1).stderr, &["waiting for one", "waited 3s"]);
    let said = quiet.wait().code(1).stderr;
    assert_says(&said, &["waited 3s"]);
    assert_eq!(said.lines().count(), 1, "only the error: {said}");
}

#[test]
fn partitions_that_a_channel_does_not_have_are_refused() {
    let dir = TestDir::new();
    dir.run_with_stdin("send parts --partitions 4", b"a\nb\nc\nd\n").success();
    dir.run_with_stdin("send whole", b"a\n").success();
    for words in ["--no-follow", ""] {
        let done = dir.run(&format!("recv parts --partition 0,7 {words}")).code(1).stderr;
        assert_says(&done, &["parts has no partition 7: its partitions are 0 to 3"]);
        let done = dir.run(&format!("recv whole --partition 0 {words}")).code(1).stderr;
        assert_says(&done, &["whole has no partitions"]);
        let done = dir.run(&format!("recv parts@7 {words}")).code(1).stderr;
        assert_says(&done, &["parts has no partition 7"]);
    }
    let all = "recv parts --partition 0,3 --from earliest --no-follow --cursor w";
    assert_eq!(dir.run(all).success().lines().len(), 2);

    let listed = dir.run("cursor ls parts").success().lines();
    assert!(listed.len() == 3 && listed[1].starts_with("parts@0"), "{listed:?}");
    assert!(dir.run("cursor ls parts@1").success().stdout.is_empty());
    assert!(dir.run("cursor ls whole").success().stdout.is_empty());
    assert_says(&dir.run("cursor ls nosuch").code(1).stderr, &["there is no channel nosuch"]);
}

#[test]
fn errors_suggest_what_was_probably_meant() {
    let dir = TestDir::new();
    dir.run_with_stdin("send logs/a", b"a\n").success();
    for (words, code, text) in [
        ("recv logs/a --since 22:00 --until 06:00", 1, "--since 'yesterday 22:00'"),
        ("recv logs/a --since 22:00 --until 06:00 --by event-time", 2, "--since 'yesterday 22:00'"),
        ("recv logs/a --since 2020-01-02 --until 2020-01-01", 1, "--since 2020-01-02 00:00:00 "),
        ("recv logs/a --filter ERROR", 2, "payload contains 'ERROR'"),
        ("recv * --no-follow", 1, "'**' matches all levels"),
        ("set logs/a --keep-age 1M", 2, "expected a duration, such as 30s, 10m, 12h or 7d\n"),
    ] {
        assert_says(&dir.run(words).code(code).stderr, &[text]);
    }
    assert!(!dir.run("recv logs/a --filter level==1").code(2).stderr.contains("payload contains"));
}

#[test]
fn a_tiny_keep_size_is_accepted_with_a_warning() {
    let dir = TestDir::new();
    for command in ["create a", "set a", "send b"] {
        assert_says(&dir.run(&format!("{command} --keep-size 500")).success().stderr, &["add a unit: 500M"]);
    }
    for size in ["1K", "500M", "1000000", "none"] {
        assert_eq!(dir.run(&format!("set a --keep-size {size}")).success().stderr, "");
    }
}

#[test]
fn options_of_kcat_get_their_counterpart_as_the_only_tip() {
    for (option, ours) in [("-e", "--no-follow"), ("-o -10", "--last 10")] {
        let said = TestDir::new().run(&format!("recv x {option}")).code(2).stderr;
        assert_says(&said, &[&format!("kcat's {option} is {ours} here")]);
        assert_eq!(said.matches("tip:").count(), 1, "{said}");
    }
}

#[test]
fn a_command_in_a_hint_names_the_place_that_was_given() {
    let dir = TestDir::new();
    let address = netchan_suite::free_address().to_string();
    let (_node, _) = dir.serve(&format!("--listen {address}"));
    std::fs::write(dir.path("c.toml"), format!("[places.a]\naddress = '{address}'\n")).unwrap();
    assert_says(
        &dir.run("--config c.toml recv @a/x --last 1 --no-follow").code(1).stderr,
        &["netchan ls @a lists"],
    );
}

#[test]
fn a_missing_token_and_a_misplaced_regular_expression_are_answered_with_what_to_type() {
    let dir = TestDir::new();
    let address = netchan_suite::free_address().to_string();
    let (_node, _) = dir.serve(&format!("--listen {address} --token secret"));
    fs::write(dir.path("c.toml"), format!("[places.a]\naddress = '{address}'\ntoken = 'secret'\n")).unwrap();
    assert_says(&dir.run(&format!("--config c.toml info {address}/x")).code(1).stderr, &["write @a/x"]);
    assert_says(
        &dir.spawn_with("recv x --filter", r"payload contains '5\d'").wait().code(2).stderr,
        &["write `matches`"],
    );
}

#[test]
fn a_node_with_limits_names_a_channel_that_has_none() {
    let dir = TestDir::new();
    dir.run_with_stdin("send early --listen none", b"1\n").success();
    dir.spawn("serve --listen none --keep-size 1M").wait_for_line("early keeps everything");

    let dir = TestDir::new();
    fs::write(dir.path("log"), "1\n").unwrap();
    let _sender = dir.spawn("send running --follow log --listen none");
    dir.run("recv running --from earliest --count 1").success();
    dir.spawn("serve --listen none --keep-size 1M").wait_for_line("running keeps everything");
}

#[test]
fn a_name_with_channels_below_it_gets_a_pattern() {
    let dir = TestDir::new();
    dir.run_with_stdin("send sensors/temp", b"21\n").success();
    let said = dir.run("recv sensors --last 1 --no-follow").code(1).stderr;
    assert_says(&said, &["netchan recv 'sensors/**' receives sensors/temp"]);
}

#[test]
fn a_token_for_a_channel_of_this_machine_suggests_an_address() {
    let dir = TestDir::listening();
    dir.run("token --file token").success();
    assert_says(&dir.run_with_stdin("send x --token-file token", b"a\n").success().stderr, &["HOST:PORT/x"]);
}

#[test]
fn a_lone_serve_beside_another_program_is_no_cluster() {
    let dir = TestDir::new();
    dir.run("token --file token").success();
    dir.run_with_stdin("send x", b"a\n").success();
    let first = dir.spawn("recv x --from earliest");
    first.wait_for_stdout(2);
    // Otherwise it may return the data directory before it is named.
    first.signal("STOP");
    let mut serve = dir.spawn("serve --listen 127.0.0.1:0 --token-file token");
    serve.wait_for_line("another program, netchan recv (process ");
    first.signal("CONT");
    let plain = "netchan: there is no channel typo; netchan ls lists the existing ones. On another machine, it would be HOST:PORT/typo\n";
    assert_eq!(dir.run("recv typo --no-follow --last 1").code(1).stderr, plain);
    first.kill();
    wait_until("serve to take over", || (serve.stderr().matches("serving").count() == 2).then_some(()));
    assert_eq!(dir.run("recv typo --no-follow --last 1").code(1).stderr, plain);
}

#[test]
fn a_second_serve_names_the_first() {
    let dir = TestDir::new();
    let (_first, address) = dir.serve("");
    let said = dir.spawn(&format!("serve --listen {address}")).wait_for_line("already");
    assert_says(&said, &["netchan serve (process ", &address]);
}

#[test]
fn serve_names_a_program_before_it_that_is_suspended() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\n").success();
    let first = dir.spawn("recv x --from earliest");
    first.wait_for_stdout(2);
    first.signal("STOP");
    let mut serve = dir.spawn("serve --listen 127.0.0.1:0");
    serve.wait_for_line("through it");
    assert_says(&serve.wait_for_line("does not answer"), &["netchan recv (process "]);
}

#[test]
fn a_shorter_age_says_that_it_deletes_records() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\n").success();
    assert_eq!(dir.run("set x --keep-age 1d").success().stderr, "");
    assert_says(&dir.run("set x --keep-age 1m").success().stderr, &["for months, write 30d"]);
    // The record has to age first. Under the short limit it could expire between two commands, and neither would mention it.
    let sent = Instant::now();
    wait_until("the record to be too old", || (sent.elapsed() > Duration::from_millis(1100)).then_some(()));
    assert_says(&dir.run("set x --keep-age 1s").success().stderr, &["are deleted"]);
}

#[test]
fn a_channel_that_is_one_letter_away_is_named() {
    let dir = TestDir::new();
    dir.run_with_stdin("send shop/app", b"1\n").success();
    assert_says(&dir.run("recv shop/ap --last 1 --no-follow").code(1).stderr, &["did you mean shop/app?"]);
}

#[test]
fn a_receiver_that_waits_for_a_mistyped_channel_names_the_right_one() {
    let dir = TestDir::new();
    dir.run_with_stdin("send kitchen", b"1\n").success();
    dir.spawn("recv kitchn").wait_for_line("kitchn does not exist yet: did you mean kitchen?");
}
