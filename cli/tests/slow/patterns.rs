//! Patterns: `netchan recv` of several channels, and commands that change or delete them.

use std::collections::BTreeMap;

use crate::output_directory::as_if_killed;
use crate::program::{TestDir, wait_until};
use serde_json::Value;
use std::io::Write;

fn channels() -> TestDir {
    let dir = TestDir::new();
    dir.send_lines("logs/web", &["w0", "w1", "w2"]);
    dir.send_lines("logs/db", &["d0", "d1"]);
    dir.send_lines("logs/web/deep", &["deep"]);
    dir.send_lines("other", &["no"]);
    dir
}

/// The payloads of each channel, in the order of arrival. A line is `CHANNEL OFFSET PAYLOAD`.
fn by_channel(lines: &[String]) -> BTreeMap<&str, Vec<&str>> {
    let mut found = BTreeMap::<&str, Vec<&str>>::new();
    for line in lines {
        let [channel, offset, payload] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let of = found.entry(channel).or_default();
        assert_eq!(offset, of.len().to_string(), "{line}");
        of.push(payload);
    }
    found
}

const WORDS: &str = "--from earliest --no-follow";

fn recv_with_offsets(dir: &TestDir, pattern: &str, words: &str) -> Vec<String> {
    let mut command = dir.netchan(&format!("recv {pattern} {words}"));
    command.args(["--format", "%c %o %s"]);
    dir.spawn_command(command).wait().success().lines()
}

#[test]
fn all_matching_channels_are_received_with_their_names() {
    let dir = channels();
    let lines = recv_with_offsets(&dir, "logs/*", WORDS);
    let expected = BTreeMap::from([("logs/db", vec!["d0", "d1"]), ("logs/web", vec!["w0", "w1", "w2"])]);
    assert_eq!(by_channel(&lines), expected);
    assert_eq!(by_channel(&recv_with_offsets(&dir, "**", WORDS)).len(), 4);
    assert_eq!(recv_with_offsets(&dir, "logs/**", &format!("{WORDS} --count 4")).len(), 4);
    assert_eq!(
        recv_with_offsets(&dir, "logs/*", "--no-follow --last 1"),
        ["logs/db 1 d1"],
        "the newest of all"
    );
    assert_eq!(recv_with_offsets(&dir, "logs/*", "--no-follow --last 3").len(), 3);
    let json = dir.run(&format!("recv logs/* {WORDS} --json")).success();
    for line in json.lines() {
        let line: Value = serde_json::from_str(&line).unwrap();
        let (channel, payload) = (line["channel"].as_str().unwrap(), line["payload"].as_str().unwrap());
        assert_eq!(&channel[5..6], &payload[..1], "{line}");
    }
    dir.run_with_stdin("send again --json", &json.stdout).success();
    assert_eq!(dir.run("recv again --from earliest --no-follow").success().lines().len(), 5);
    assert_eq!(
        dir.run("recv logs/db --from earliest --no-follow --format %c").success().lines(),
        ["logs/db"; 2]
    );
    let json = dir.run("recv logs/db --from earliest --no-follow --json").success();
    assert!(json.lines()[0].starts_with(r#"{"channel":"logs/db""#), "the fields of one channel are the same");
}

#[test]
fn arguments_that_do_not_fit_the_target_are_refused_with_an_alternative() {
    let dir = channels();
    for (words, expected) in [
        ("recv logs/* --output records/ --files", "--files works for one channel"),
        ("recv logs/* --delimiter=", "could not be told apart"),
        ("recv host:1/logs/* --via cat", "give the PATTERN alone"),
        ("recv logs/a**", "column 7: ** must be a whole segment between slashes"),
        ("recv none/* --no-follow", "no channel on this machine matches none/*"),
        ("send logs/*", "'*'"),
    ] {
        let done = dir.run(words).code(1);
        assert!(done.stderr.contains(expected), "{words}: {}", done.stderr);
    }
    let format = dir.run("recv logs/* --from earliest --no-follow --delimiter= --format %c,").success();
    assert_eq!(
        format.stdout.iter().filter(|&&byte| byte == b',').count(),
        5,
        "a format can separate the records"
    );
}

#[test]
fn settings_truncation_and_deletion_apply_to_all_matching_channels() {
    let dir = channels();
    let run = |words: &str, expected: &[&str]| {
        let done = dir.run(words).success();
        for line in expected {
            assert!(done.stderr.contains(line), "{words}: {line:?} is missing in {}", done.stderr);
        }
    };
    run("set logs/* --keep-records 7", &["logs/db keeps about 7", "logs/web keeps about 7"]);
    let settings = |pattern: &str| {
        let lines = dir.run(&format!("info {pattern} --json")).success().lines();
        let limit =
            |line: &String| serde_json::from_str::<Value>(line).unwrap()["retention"]["max_records"].clone();
        lines.iter().map(limit).collect::<Vec<_>>()
    };
    assert_eq!((settings("logs/*"), settings("other")), (vec![7.into(); 2], vec![Value::Null]));

    run("truncate logs/* --before now --yes", &["logs/db starts at offset 2", "logs/web starts at offset 3"]);
    let mut left = recv_with_offsets(&dir, "**", WORDS);
    left.sort();
    assert_eq!(left, ["logs/web/deep 0 deep", "other 0 no"]);
    for (words, expected) in [
        ("truncate logs/** --before 1 --yes", "give a time instead"),
        ("truncate logs/** --before now", "add --yes"),
        ("truncate none/* --before now --yes", "no channel matches none/*"),
        ("set none/* --keep-records 1", "no channel matches none/*"),
        ("rm none/* --yes", "no channel matches none/*"),
    ] {
        let refused = dir.run(words).code(1);
        assert!(refused.stderr.contains(expected), "{words}: {}", refused.stderr);
    }

    let listed = dir.run("rm logs/*").code(1);
    assert!(listed.stderr.contains("2 channels") && listed.stderr.contains("--yes"), "{}", listed.stderr);
    let names: Vec<_> =
        listed.lines().iter().map(|line| line.split(' ').next().unwrap().to_owned()).collect();
    assert_eq!(names, ["NAME", "logs/db", "logs/web"]);
    run("rm logs/* --yes", &["logs/db is deleted", "logs/web is deleted"]);
    assert_eq!(dir.run("ls --json").success().lines().len(), 2);
}

#[test]
fn a_channel_that_cannot_be_changed_does_not_stop_the_others() {
    let dir = channels();
    dir.run("set logs/db --ceiling 1G").success();
    let done = dir.run("set logs/* --keep-size 1G").code(1);
    assert!(
        done.stderr.contains("logs/db: ") && done.stderr.contains("1 of the 2 channels"),
        "{}",
        done.stderr
    );
    assert!(done.stderr.contains("logs/web keeps about 1.00 GiB"), "{}", done.stderr);
}

#[test]
fn an_error_in_one_channel_is_reported_and_the_others_continue() {
    let dir = channels();
    dir.send_lines("logs/web", &["w3", "w4"]);
    for (words, lines) in [("--no-follow", &["w3", "w4"][..]), ("--count 1", &["w3"])] {
        let done = dir.run(&format!("recv logs/* --from 3 {words}")).code(1);
        assert_eq!(done.lines(), lines, "{words}");
        assert!(done.stderr.contains("logs/db"), "{words}: {}", done.stderr);
    }
    let done = dir.run("recv logs/d* --from 3 --no-follow").code(1);
    assert_eq!(done.stderr.matches("logs/db").count(), 1, "reported once: {}", done.stderr);
}

#[test]
fn channels_that_are_created_or_deleted_meanwhile_join_or_leave() {
    let dir = channels();
    let mut command = dir.netchan("recv logs/* --count 4 -v");
    command.args(["--format", "%c %o %s"]);
    let mut running = dir.spawn_command(command);
    running.wait_for_line("receiving from logs/web");
    dir.send_lines("logs/new", &["n0", "n1"]);
    running.wait_for_line("receiving from logs/new");
    dir.run("rm logs/db --yes").success();
    running.wait_for_line("logs/db was deleted");
    dir.send_lines("logs/web", &["w3"]);
    dir.send_lines("logs/db", &["again"]);
    let done = running.wait().success();
    let mut lines = done.lines();
    lines.sort();
    assert_eq!(lines, ["logs/db 0 again", "logs/new 0 n0", "logs/new 1 n1", "logs/web 3 w3"]);
}

#[test]
fn saved_positions_of_all_channels_continue_without_duplicates_in_the_output() {
    let dir = channels();
    let words = "--from earliest --no-follow --position at --output out";
    recv_with_offsets(&dir, "logs/*", &format!("{words} --count 3"));
    let output = || -> Vec<String> {
        String::from_utf8(std::fs::read(dir.path("out")).unwrap())
            .unwrap()
            .lines()
            .map(str::to_owned)
            .collect()
    };
    assert_eq!(output().len(), 3);
    let kept: Value = serde_json::from_slice(&std::fs::read(dir.path("at")).unwrap()).unwrap();
    assert_eq!((&kept["pattern"], kept["channels"].as_array().unwrap().len()), (&"logs/*".into(), 2));
    as_if_killed(&dir);
    let mut out = std::fs::OpenOptions::new().append(true).open(dir.path("out")).unwrap();
    out.write_all(b"logs/web 9 half").unwrap();
    dir.send_lines("logs/new", &["n0"]);
    recv_with_offsets(&dir, "logs/*", words);
    let expected = BTreeMap::from([
        ("logs/db", vec!["d0", "d1"]),
        ("logs/new", vec!["n0"]),
        ("logs/web", vec!["w0", "w1", "w2"]),
    ]);
    assert_eq!(by_channel(&output()), expected);
    recv_with_offsets(&dir, "logs/*", words);
    assert_eq!(output().len(), 6, "no duplicates");
    let done = dir.run("recv logs/** --position at").code(1);
    assert!(done.stderr.contains("positions for the pattern logs/*"), "{}", done.stderr);
}

/// Kills several runs at random moments. Then the output has each record once, in the order of its channel.
#[test]
fn after_sigkill_no_record_is_missing_or_duplicated() {
    let dir = TestDir::new();
    let names = ["many/a", "many/b", "many/c"];
    let lines: Vec<String> = (0..2000).map(|number| format!("{number:0100}")).collect();
    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    for name in names {
        dir.send_lines(name, &lines);
    }
    let length = || std::fs::metadata(dir.path("out")).map_or(0, |file| file.len());
    for round in 1..=6u64 {
        let mut command = dir.netchan("recv many/* --from earliest --no-follow --position at --output out");
        command.args(["--format", "%c %o %s"]);
        let mut running = dir.spawn_command(command);
        wait_until("some output", || (length() > round * 60_000 || !running.is_running()).then_some(()));
        running.kill();
    }
    recv_with_offsets(&dir, "many/*", "--from earliest --no-follow --position at --output out");
    let output = String::from_utf8(std::fs::read(dir.path("out")).unwrap()).unwrap();
    let output: Vec<String> = output.lines().map(str::to_owned).collect();
    let found = by_channel(&output);
    assert!(found.len() == 3 && found.values().all(|of| *of == lines));
}

#[test]
fn a_pattern_works_with_another_node_and_through_a_command() {
    let dir = channels();
    let mut serve = dir.spawn("serve --listen 127.0.0.1:0 -v");
    let line = serve.wait_for_line("listening");
    let address = line.split_whitespace().find_map(|word| word.split("127.0.0.1:").nth(1)).unwrap();
    let port: String = address.chars().take_while(char::is_ascii_digit).collect();
    assert_eq!(recv_with_offsets(&dir, &format!("127.0.0.1:{port}/logs/*"), WORDS).len(), 5);
    let mut command = dir.netchan("recv logs/* --from earliest --no-follow --via");
    command.arg(format!("{} serve --stdio", env!("CARGO_BIN_EXE_netchan")));
    assert_eq!(dir.spawn_command(command).wait().success().lines().len(), 5);
    let (sender, mut stdin) = dir.spawn_piped(&format!("send 127.0.0.1:{port}/logs/far"));
    let running = dir.spawn(&format!("recv 127.0.0.1:{port}/logs/far* --from earliest --count 1"));
    stdin.write_all(b"hello\n").unwrap();
    assert_eq!(running.wait().success().lines(), ["hello"]);
    drop(stdin);
    sender.wait().success();
}

#[test]
fn merged_records_are_in_the_order_of_time() {
    let dir = TestDir::new();
    for number in 0..12 {
        dir.send_lines(["logs/a", "logs/b", "logs/c/d"][number * 7 % 3], &[&format!("{number}")]);
    }
    let format = ["--format", "%s"];
    let mut command = dir.netchan("recv logs/** --from earliest --no-follow --merge");
    command.args(format);
    let expected: Vec<String> = (0..12).map(|number| number.to_string()).collect();
    assert_eq!(dir.spawn_command(command).wait().success().lines(), expected);
    let mut command = dir.netchan("recv logs/** --from earliest --count 12 --merge=50ms");
    command.args(format);
    assert_eq!(dir.spawn_command(command).wait().success().lines(), expected, "also while it follows");
}

#[test]
fn a_command_gets_each_record_with_the_name_of_its_channel() {
    let dir = channels();
    let mut command = dir.netchan(&format!("recv logs/* {WORDS} --position at --exec"));
    command.arg("echo $NETCHAN_CHANNEL $NETCHAN_OFFSET $(cat)");
    let lines = dir.spawn_command(command).wait().success().lines();
    let expected = BTreeMap::from([("logs/db", vec!["d0", "d1"]), ("logs/web", vec!["w0", "w1", "w2"])]);
    assert_eq!(by_channel(&lines), expected);
    dir.send_lines("logs/web", &["w3"]);
    let mut command = dir.netchan(&format!("recv logs/* {WORDS} --position at --exec"));
    command.arg("false");
    let done = dir.spawn_command(command).wait().code(5);
    assert!(done.stderr.contains("logs/web: the command ended with exit code 1"), "{}", done.stderr);
    let mut command = dir.netchan(&format!("recv logs/* {WORDS} --position at --exec"));
    command.arg("cat; echo");
    assert_eq!(dir.spawn_command(command).wait().success().lines(), ["w3"], "a failed record comes again");
}

#[test]
fn the_last_records_of_each_channel_come_before_the_new_ones() {
    let dir = TestDir::new();
    for (room, values) in [("a", ["1", "2", "3"]), ("b", ["4", "5", "6"])] {
        dir.send_lines(&format!("site/{room}/temp"), &values);
    }
    let last = |words| recv_with_offsets(&dir, "site/*/temp", &format!("--no-follow --last 1 {words}"));
    assert_eq!(last("--each"), ["site/a/temp 2 3", "site/b/temp 2 6"]);
    assert_eq!(last(""), ["site/b/temp 2 6"]);
}

#[test]
fn the_current_value_of_a_channel_is_its_newest_record_whatever_the_filter_says() {
    let dir = TestDir::new();
    dir.send_lines("cooled", &["35", "20"]);
    let time = jiff::Timestamp::now();
    dir.send_lines("hot", &["36", "20", "37"]);
    let current = |words: &str| recv_with_offsets(&dir, "*", &format!("--no-follow --current {words}"));
    assert_eq!(current(""), ["cooled 1 20", "hot 2 37"]);
    assert_eq!(current("--filter payload>30"), ["hot 2 37"]);
    assert_eq!(current(&format!("--filter time<{time}")), ["cooled 1 20"]);
    assert_eq!(current("--filter time<10m"), [""; 0]);
    assert_eq!(dir.run("recv cooled --current --no-follow --filter payload>30").success().stderr, "");
    dir.run_with_stdin("send odd", br#"{"celsius":NaN}"#).success();
    let none = dir.run("recv odd --current --no-follow --filter json.celsius>30").code(3).stderr;
    assert!(none.contains("no number in json.celsius"), "{none}");
    dir.run_with_stdin("send warm", br#"{"celsius":40}"#).success();
    let blank = dir.run("recv warm --current --no-follow --format %j{rh}").success().stderr;
    assert!(blank.contains("has nothing in the field rh"), "{blank}");
    let quiet = dir.run("recv warm --current --no-follow -q --filter json.celcius>30").code(3).stderr;
    assert!(quiet.contains("Did you mean celsius?") && quiet.lines().count() == 1, "{quiet}");
    assert!(dir.run("recv odd --current --no-follow").success().stdout.ends_with(b"}\n"));
    dir.run("recv hot --current --since 1h").code(2);
    dir.run("create new").success();
    assert!(dir.run("recv * --current --no-follow").success().stderr.contains("new has no current value"));
    assert!(
        dir.run("recv * --current --no-follow -q --filter size>0")
            .code(3)
            .stderr
            .contains("new has no current")
    );
    dir.spawn("recv * --filter time<10m").wait_for_line("at intervals");
}

#[test]
fn the_last_records_of_each_channel_are_counted_among_the_selected_ones() {
    let dir = TestDir::new();
    dir.send_lines("a", &["1", "2"]);
    // The search has to go back more than once, although it finds one match at once.
    dir.send_lines("a", &vec!["9"; 3000]);
    dir.send_lines("a", &["3"]);
    dir.send_lines("b", &["4", "5", "6"]);
    let time = jiff::Timestamp::now();
    dir.send_lines("b", &["8"]);
    dir.send_lines("c", &["7", "8", "9"]);
    let last = |words: &str| recv_with_offsets(&dir, "*", &format!("--no-follow --last 2 --each {words}"));
    assert_eq!(last("--filter payload<7"), ["a 1 2", "a 3002 3", "b 1 5", "b 2 6"]);
    for by in ["time", "event-time"] {
        assert_eq!(last(&format!("--by {by} --until {time}")), ["a 3001 9", "a 3002 3", "b 1 5", "b 2 6"]);
        assert_eq!(last(&format!("--by {by} --since {time}")), ["b 3 8", "c 1 8", "c 2 9"]);
    }
    assert_eq!(last("--from 2"), ["a 3001 9", "a 3002 3", "b 2 6", "b 3 8", "c 2 9"]);
}

#[test]
fn a_channel_that_was_deleted_between_two_runs_is_named_once() {
    let dir = TestDir::new();
    dir.send_lines("s/a", &["1"]);
    dir.send_lines("s/b", &["2"]);
    let run = || dir.run("recv s/* --from earliest --no-follow --position at").success().stderr;
    assert_eq!(run(), "");
    dir.run("rm s/b --yes").success();
    let said = run();
    assert!(said.matches("s/b was deleted").count() == 1 && !said.contains("s/a"), "{said}");
    assert_eq!(run(), "");
}

#[test]
fn commands_exit_with_3_only_for_the_unread_records_of_deleted_channels() {
    let dir = TestDir::new();
    let commands = [
        "recv s/* --from earliest --no-follow --position at",
        "recv s/* --from earliest --no-follow --cursor c",
        "copy s/* copies/ --cursor hub",
        "load s/* db --table t --key-field id",
    ];
    let run = |code| commands.map(|command| dir.run(command).code(code).stderr);
    for channel in ["s/stays", "s/read", "s/grown"] {
        dir.send_lines(channel, &[r#"{"id":1}"#]);
    }
    run(0);
    dir.run("rm s/read --yes").success();
    run(0);
    for channel in ["s/grown", "s/unseen"] {
        dir.send_lines(channel, &[r#"{"id":2}"#]);
        dir.run(&format!("rm {channel} --yes")).success();
    }
    for said in run(3) {
        assert!(said.contains("s/grown: the record at offset 1 is gone"), "{said}");
        assert!(said.contains("s/unseen: the record at offset 0 is gone"), "{said}");
    }
    assert!(run(0).iter().all(|said| !said.contains("deleted")));
}
