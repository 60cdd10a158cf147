//! Input with keys, headers and JSON; output by format, into files and to commands.

use std::fs;
use std::process::Command;

use crate::program::{Output, Random, TestDir, assert_same, wait_until};

/// The output of `recv WORDS --from earliest --no-follow LAST`.
fn recv_with(dir: &TestDir, words: &str, last: &str) -> String {
    let done = dir.spawn_with(&format!("recv {words} --from earliest --no-follow"), last).wait().success();
    assert!(done.stderr.is_empty(), "{}", done.stderr);
    String::from_utf8(done.stdout).unwrap()
}

fn formatted(dir: &TestDir, name: &str, format: &str) -> String {
    recv_with(dir, name, &format!("--format={format}"))
}

#[test]
fn key_and_headers_come_from_the_command_line_a_delimiter_or_a_field() {
    let dir = TestDir::new();
    dir.run_with_stdin("send a --key k --header n=1 --header m=x=y", b"one\ntwo").success();
    assert_eq!(formatted(&dir, "a", "%o %k %h{n} %h{m} %s"), "0 k 1 x=y one\n1 k 1 x=y two\n");
    assert_same(
        &dir.run("recv a --from earliest --no-follow").success().stdout,
        b"one\ntwo",
        "a missing last newline stays missing, with headers too",
    );

    dir.run_with_stdin("send b --key-delimiter :", b"k:v:w\nplain\n:empty\n").success();
    assert_eq!(formatted(&dir, "b", "%k{json} %s"), "\"k\" v:w\nnull plain\n\"\" empty\n");

    let lines = "{\"user\": {\"id\": 12345678901234567890123}, \"x\":1}\n{\"user\":{\"id\":\"text\"}}\n{}\n";
    dir.run_with_stdin("send c --key-field user.id --key none", lines.as_bytes()).success();
    assert_eq!(formatted(&dir, "c", "%k"), "12345678901234567890123\ntext\nnone\n");
    assert_eq!(formatted(&dir, "c", "%s"), lines, "payloads stay as they were");
}

#[test]
fn an_invalid_line_is_reported_by_number_and_the_lines_before_it_are_durable() {
    let dir = TestDir::new();
    for (words, line, why) in [
        ("--json", "nonsense", "not JSON"),
        ("--json", "{\"paylod\":\"x\"}", "unknown field `paylod`"),
        ("--key-field id", "nonsense", "not JSON"),
        ("--json", "{\"payload\":\"x\",\"key\":\"KEY\"}", "key too large: 70000 bytes"),
    ] {
        let line = line.replace("KEY", &"k".repeat(70_000));
        let good = "{\"payload\":\"good\"}\n";
        let done = dir
            .run_with_stdin(&format!("send x {words}"), format!("{good}{line}\n{good}").as_bytes())
            .code(1);
        assert!(done.stderr.contains("line 2: ") && done.stderr.contains(why), "{}", done.stderr);
        assert!(done.stderr.contains("Sent by this run: 1 line, durable"), "{}", done.stderr);
    }
    assert_eq!(dir.run("recv x --from earliest --no-follow").success().lines().len(), 4);
}

#[test]
fn send_reads_the_json_of_recv_without_loss() {
    let dir = TestDir::new();
    let mut random = Random(0x6a73_6f6e);
    let mut bytes = |most| (0..random.below(most)).map(|_| random.below(256) as u8).collect::<Vec<_>>();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let sent: Vec<netchan::NewRecord> = (0..500)
        .map(|number| {
            let mut record = netchan::NewRecord::new(match number % 3 {
                0 => String::from_utf8_lossy(&bytes(60)).into_owned().into_bytes(),
                _ => bytes(60),
            });
            if number % 2 == 0 {
                record = record.key(bytes(10));
            }
            for _ in 0..number % 4 {
                record = record.header(&String::from_utf8_lossy(&bytes(5)), bytes(5));
            }
            record
        })
        .collect();
    runtime.block_on(async {
        let node = netchan::Node::builder().data_dir(dir.path("data")).start().await.unwrap();
        let sender = node.sender("a").open().await.unwrap();
        for record in &sent {
            sender.send(record).await.unwrap();
        }
        sender.flush().await.unwrap();
        node.shutdown(std::time::Duration::from_secs(1)).await.unwrap();
    });
    let first = dir.run("recv a --from earliest --no-follow --json").success();
    dir.run_with_stdin("send b --json", &first.stdout).success();
    let second = dir.run("recv b --from earliest --no-follow --json").success();
    dir.run_with_stdin("send c --json", &second.stdout).success();
    let third = dir.run("recv c --from earliest --no-follow --json").success();

    let values = |done: &Output| -> Vec<serde_json::Value> {
        done.lines().iter().map(|line| serde_json::from_str(line).unwrap()).collect()
    };
    let (first, second, third) = (values(&first), values(&second), values(&third));
    assert_eq!((first.len(), second.len()), (sent.len(), sent.len()));
    for ((before, after), last) in first.iter().zip(&second).zip(&third) {
        for field in ["offset", "key", "key_base64", "payload", "payload_base64"] {
            assert_eq!(before.get(field), after.get(field), "{field}");
        }
        // The event time is added to the headers.
        let mut headers = before.get("headers").and_then(|list| list.as_array()).cloned().unwrap_or_default();
        headers.push(serde_json::json!({"name": "event-time", "value": before["time"]}));
        assert_eq!(after["headers"], serde_json::Value::Array(headers));
        assert_eq!(after["headers"], last["headers"], "the second round adds nothing");
    }
    let times = |name| formatted(&dir, name, "%e");
    assert_eq!(times("a"), times("c"), "the event time stays the same");
    assert_eq!(formatted(&dir, "a", "%s{hex}"), formatted(&dir, "c", "%s{hex}"));
}

#[test]
fn the_largest_payload_can_be_written_and_read_as_json() {
    let dir = TestDir::new();
    // Each of these bytes has six characters in JSON.
    let input = vec![1; 16 << 20];
    dir.run_with_stdin("send a --whole", &input).success();
    let json = dir.run("recv a --from earliest --no-follow --json").success().stdout;
    assert!(json.len() > 90 << 20);
    dir.run_with_stdin("send b --json", &json).success();
    assert_same(&dir.run("recv b --from earliest --no-follow").success().stdout, &input, "the payload");
}

#[test]
fn format_time_and_delimiter_flags_are_applied() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"one\ntwo\n").success();
    let times = formatted(&dir, "x", "%t");
    let (first, second) = times.split_once('\n').unwrap();
    assert_eq!(recv_with(&dir, "x", "-t"), format!("{first} one\n{} two\n", second.trim_end()));
    assert_eq!(formatted(&dir, "x", r"%o:\t%S%%\x21"), "0:\t3%!\n1:\t3%!\n");
    assert_eq!(recv_with(&dir, "x -f %o", "--null"), "0\x001\0");
    assert_eq!(recv_with(&dir, "x", "--delimiter="), "onetwo");
    let done = dir.spawn_with("recv x --no-follow --format", "%q").wait().code(2);
    assert!(done.stderr.contains("%s payload"), "{}", done.stderr);
}

#[test]
fn with_files_each_record_has_its_own_file() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"one\n\nthree").success();
    let words = "recv x --from earliest --no-follow --output records/ --files --position at";
    assert!(dir.run(words).success().stdout.is_empty());
    dir.run_with_stdin("send x", b"four\n").success();
    dir.run(words).success();
    let read = |offset: u64| fs::read_to_string(dir.path(&format!("records/{offset:020}"))).unwrap();
    assert_eq!([read(0), read(1), read(2), read(3)], ["one", "", "three", "four"]);
    assert_eq!(fs::read_dir(dir.path("records")).unwrap().count(), 4);

    dir.run_with_stdin("send y", b"other\n").success();
    let done = dir.run("recv y --from earliest --no-follow --output records --files").code(1);
    assert!(done.stderr.contains("a directory for each channel"), "{}", done.stderr);
    assert_eq!(read(0), "one", "existing files are not replaced");
}

#[test]
fn with_files_the_records_after_each_roll_back_take_the_places_of_the_lost_ones() {
    let dir = TestDir::new();
    let copy = |from: &str, to: &str| {
        let _ = fs::remove_dir_all(dir.path(to));
        assert!(
            Command::new("cp").arg("-a").args([dir.path(from), dir.path(to)]).status().unwrap().success()
        );
    };
    let words = "recv x --from earliest --no-follow --output records/ --files --position at";
    dir.run_with_stdin("send x", b"kept\n").success();
    copy("data", "backup");
    for (line, code) in [("first\n", 0), ("second\n", 4), ("third\n", 4)] {
        copy("backup", "data");
        dir.run_with_stdin("send x", line.as_bytes()).success();
        dir.run(words).code(code);
    }
    dir.run(words).success();
    let read = |name: String| fs::read_to_string(dir.path(&format!("records/{name}"))).unwrap();
    let [kept, new] = [0, 1].map(|offset| format!("{offset:020}"));
    let names = [kept, format!(".rolled-back/{new}"), format!(".rolled-back/{new}.2"), new];
    assert_eq!(names.map(read), ["kept", "first", "second", "third"]);
}

#[test]
fn a_command_gets_each_record_in_order_with_its_fields_in_the_environment() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --key k --header n=1", b"one\ntwo\n").success();
    let command = "--exec=printf '%s %s %s %s ' $NETCHAN_CHANNEL $NETCHAN_OFFSET $NETCHAN_KEY $NETCHAN_HEADERS; cat; echo";
    let list = r#"[{"name":"n","value":"1"}]"#;
    assert_eq!(recv_with(&dir, "x", command), format!("x 0 k {list} one\nx 1 k {list} two\n"));
    let json = recv_with(&dir, "x --json", "--exec=cat");
    assert_eq!(json, recv_with(&dir, "x", "--json"), "stdin has the chosen format");
    assert_eq!(recv_with(&dir, "x", "--exec=true"), "", "a command need not read its stdin");
}

#[test]
fn the_epoch_of_a_record_is_in_its_json_and_in_the_environment_of_its_command() {
    let dir = TestDir::new();
    for payload in [b"one\n", b"two\n"] {
        dir.run_with_stdin("send x --listen none", payload).success();
    }
    let epochs = |target: &str| -> Vec<u64> {
        let lines = recv_with(&dir, &format!("{target} --epoch"), "--json");
        let epoch =
            |line| serde_json::from_str::<serde_json::Value>(line).unwrap()["epoch"].as_u64().unwrap();
        lines.lines().map(epoch).collect()
    };
    let found = epochs("x");
    assert!(found.len() == 2 && found[0] < found[1], "each run of a node that appends begins one: {found:?}");
    assert_eq!(epochs("x*"), found);
    let variables = recv_with(&dir, "x", "--exec=echo $NETCHAN_EPOCH");
    assert_eq!(variables, format!("{}\n{}\n", found[0], found[1]));
}

#[test]
fn a_failed_command_ends_recv_and_the_position_stays_before_its_record() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"one\ntwo\nthree\n").success();
    let words = "recv x --from earliest --no-follow --position at --exec";
    let unless = "cat; test $NETCHAN_OFFSET != 1 || test -e mended";
    let done = dir.spawn_with(words, unless).wait().code(5);
    assert_eq!(String::from_utf8(done.stdout).unwrap(), "onetwo");
    assert!(done.stderr.contains("exit code 1 for the record at offset 1"), "{}", done.stderr);
    assert_eq!(done.stderr.lines().count(), 1, "{}", done.stderr);
    dir.spawn_with(words, unless).wait().code(5);
    fs::write(dir.path("mended"), "").unwrap();
    let done = dir.spawn_with(words, unless).wait().success();
    assert_eq!(
        String::from_utf8(done.stdout).unwrap(),
        "twothree",
        "it continues with the record that failed"
    );
    assert_eq!(dir.spawn_with(words, unless).wait().success().stdout, b"");
}

#[test]
fn on_failure_skips_the_record_or_runs_the_command_again() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"one\ntwo\nthree\n").success();
    let words = "recv x --from earliest --no-follow --exec";
    let skipping = format!("{words} false --on-failure");
    let done = dir.spawn_with(&skipping, "skip").wait().code(5);
    assert_eq!(done.stderr.matches("skipped").count(), 3, "{}", done.stderr);
    fs::write(
        dir.path("command"),
        "cat\ntest $NETCHAN_OFFSET != 1 && exit 0\ntest -e tried && exit 0\n: > tried\nexit 7\n",
    )
    .unwrap();
    let mut command = dir.netchan("recv x --from earliest --no-follow --on-failure retry --exec");
    command.arg("sh ./command");
    let done = dir.spawn_command(command).wait().success();
    assert_eq!(String::from_utf8(done.stdout).unwrap(), "onetwotwothree");
    assert!(done.stderr.contains("exit code 7") && done.stderr.contains("retrying in"), "{}", done.stderr);
}

#[test]
fn ctrl_c_waits_for_the_command_and_reports_where_to_continue() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"one\ntwo\n").success();
    let receiver = dir.spawn_with(
        "recv x --from earliest -v --position at --exec",
        // Nothing shows when the signal has been handled.
        "cat; until test -e go; do sleep 0.01; done; sleep 0.5",
    );
    receiver.wait_for_stdout(3);
    receiver.signal("INT");
    fs::write(dir.path("go"), "").unwrap();
    let done = receiver.wait().code(130);
    assert_eq!(done.stdout, b"one");
    assert!(
        done.stderr.contains("stopped after 1 record; to continue, run the same command again"),
        "{}",
        done.stderr
    );
    let rest = dir.spawn_with("recv x --no-follow --position at --exec", "cat").wait().success();
    assert_eq!(rest.stdout, b"two");
}

#[test]
fn a_closed_pipe_ends_recv_and_its_commands() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", &b"line\n".repeat(1000)).success();
    let program = env!("CARGO_BIN_EXE_netchan");
    let line =
        format!("{program} recv x --from earliest --position at --exec 'cat; echo' | head -1; echo $?");
    let mut shell = std::process::Command::new("bash");
    shell.args(["-o", "pipefail", "-c", &line]).current_dir(dir.path(""));
    shell.env("NETCHAN_DATA_DIR", dir.path("data")).stdin(std::process::Stdio::null());
    let done = dir.spawn_command(shell).wait().success();
    assert_eq!(String::from_utf8(done.stdout).unwrap(), "line\n0\n", "{}", done.stderr);
}

#[test]
fn a_missing_node_or_channel_is_an_error_after_the_given_wait() {
    let dir = TestDir::new();
    let address = netchan_suite::free_address().to_string();
    for words in ["--no-follow", "--wait 0s", "--no-follow --wait 100ms", "--wait 100ms"] {
        let done = dir.run(&format!("recv {address}/x {words}")).code(1);
        assert!(
            done.stderr.contains(&address) && done.stderr.contains("refused"),
            "{words}: {}",
            done.stderr
        );
    }
    for words in ["--wait 0s", "--wait 100ms --resume", "--wait 100ms --acks --seal"] {
        fs::write(dir.path("input"), "one\n").unwrap();
        let done = dir.run(&format!("send {address}/x input {words}")).code(1);
        assert!(done.stderr.contains("refused"), "{words}: {}", done.stderr);
        assert!(done.stderr.to_lowercase().contains("nothing was sent"), "{words}: {}", done.stderr);
    }
    // The node exists, the channel does not.
    let done = dir.run("recv x --no-follow").code(1);
    assert!(done.stderr.contains("there is no channel x"), "{}", done.stderr);
    let done = dir.run("recv x --wait 100ms").code(1);
    assert!(done.stderr.contains("x: there is no such channel; waited 100ms"), "{}", done.stderr);
}

#[test]
fn with_wait_a_node_or_channel_may_start_later() {
    let dir = TestDir::new();
    let receiver = dir.spawn("recv x --from earliest --wait 1m");
    dir.run_with_stdin("send x --seal", b"one\n").success();
    assert_same(&receiver.wait().success().stdout, b"one\n", "a channel that was created later");
    let address = netchan_suite::free_address().to_string();
    let receiver = dir.spawn(&format!("recv {address}/x --from earliest --no-follow --wait 1m"));
    let _node = dir.spawn(&format!("serve --listen {address}"));
    assert_same(&receiver.wait().success().stdout, b"one\n", "a node that started later");
}

#[test]
fn a_failed_via_command_is_reported_with_its_exit_code() {
    let dir = TestDir::new();
    for (command, why) in [
        ("exit 7", "exit status: 7"),
        ("no-such-command", "exit status: 127"),
        ("true", "closed"),
        ("echo hello; exit 3", "x:"),
    ] {
        for words in ["recv x --via", "recv x --no-follow --via", "send x --via", "send x --seal --via"] {
            fs::write(dir.path("stdin"), "one\n").unwrap();
            let mut netchan = dir.netchan(words);
            netchan.arg(command).stdin(fs::File::open(dir.path("stdin")).unwrap());
            let done = dir.spawn_command(netchan).wait().code(1);
            assert!(done.stderr.contains(why), "{words} {command}: {}", done.stderr);
        }
    }
}

/// Runs the program with a pseudoterminal as stdout and stderr, and returns what it wrote there.
fn on_a_terminal(dir: &TestDir, words: &str) -> String {
    use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
    let screen = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
    grantpt(&screen).unwrap();
    unlockpt(&screen).unwrap();
    let name = ptsname(&screen, Vec::new()).unwrap().into_string().unwrap();
    let terminal = fs::OpenOptions::new().read(true).write(true).open(name).unwrap();
    let mut modes = rustix::termios::tcgetattr(&terminal).unwrap();
    modes.make_raw();
    rustix::termios::tcsetattr(&terminal, rustix::termios::OptionalActions::Now, &modes).unwrap();
    let mut command = dir.netchan(words);
    command.stdout(terminal.try_clone().unwrap()).stderr(terminal);
    let mut child = command.spawn().unwrap();
    drop(command);
    let status = wait_until("it to end", || child.try_wait().unwrap());
    assert!(status.success(), "{words}");
    let mut text = Vec::new();
    // The read ends with an error once no process has the terminal open.
    let _ = std::io::Read::read_to_end(&mut fs::File::from(screen), &mut text);
    String::from_utf8(text).unwrap()
}

#[test]
fn control_characters_in_records_are_escaped_on_a_terminal_only() {
    let dir = TestDir::new();
    let evil = "\x1b[2J\u{202e}key";
    let mut send = dir.netchan("send x --key");
    fs::write(dir.path("stdin"), "\x1b]0;title\x07 tab\there \u{202e}txt\n").unwrap();
    send.arg(evil).stdin(fs::File::open(dir.path("stdin")).unwrap());
    dir.spawn_command(send).wait().success();
    let recv = "recv x --from earliest --no-follow -q";
    assert_eq!(on_a_terminal(&dir, recv), "\\u{1b}]0;title\\u{7} tab\there \\u{202e}txt\n");
    assert_eq!(on_a_terminal(&dir, &format!("{recv} --format %k")), "\\u{1b}[2J\\u{202e}key\n");
    let json = on_a_terminal(&dir, &format!("{recv} --json"));
    assert!(json.is_ascii() && json.contains(r#""key":"\u001b[2J\u202ekey""#), "{json}");
    assert_eq!(
        on_a_terminal(&dir, &format!("{recv} --raw")),
        "\x1b]0;title\x07 tab\there \u{202e}txt\n",
        "--raw writes it as it was sent"
    );
    assert_eq!(formatted(&dir, "x", "%k"), format!("{evil}\n"), "in a pipe nothing is changed");
}

#[test]
fn a_progress_bar_appears_on_a_terminal_only() {
    let dir = TestDir::new();
    let lines: String = (0..3_000).map(|line| format!("line {line}\n")).collect();
    fs::write(dir.path("input"), &lines).unwrap();
    let seen = on_a_terminal(&dir, "send x input --rate 3000 --listen none");
    assert!(seen.contains("B/s") && seen.contains("left"), "{seen:?}");
    // Records that go into a file do not appear on the terminal.
    let seen = on_a_terminal(&dir, "recv x --from earliest --count 3000 --output out");
    assert!(!seen.contains("line 7"), "{seen:?}");
    assert_same(&fs::read(dir.path("out")).unwrap(), lines.as_bytes(), "the output");
    let done = dir.run("send y input --rate 3000 --listen none").success();
    assert!(done.stdout.is_empty() && done.stderr.is_empty(), "{}", done.stderr);
}

#[test]
fn a_single_record_reaches_the_command_at_once() {
    let dir = TestDir::new();
    let receiver = dir.spawn_with("recv x --from earliest --exec", "cat; echo");
    let (_sender, mut stdin) = dir.spawn_piped("send x");
    for count in 1..4 {
        std::io::Write::write_all(&mut stdin, b"line\n").unwrap();
        receiver.wait_for_stdout(5 * count);
    }
}

#[test]
fn an_empty_file_is_sent_whole_once_and_again_when_it_has_content() {
    let dir = TestDir::new();
    let count = || {
        dir.run("send x done --whole --resume --listen none").success();
        let done = dir.run("recv x --from earliest --no-follow --json").success();
        done.stdout.iter().filter(|&&byte| byte == b'\n').count()
    };
    fs::write(dir.path("done"), "").unwrap();
    assert_eq!([count(), count(), count()], [1, 1, 1]);
    fs::write(dir.path("done"), "text").unwrap();
    assert_eq!([count(), count()], [2, 2]);
}

#[test]
fn fields_of_json_payloads_are_printed_as_csv() {
    let dir = TestDir::new();
    let lines = [
        r#"{"user":{"id":7},"note":"a, \"b\""}"#,
        r#"{"h":NaN,"note":"NaN","user":{"id":-Infinity}}"#,
        "no JSON\n",
    ]
    .join("\n");
    dir.run_with_stdin("send x --listen none", lines.as_bytes()).success();
    let rows =
        dir.run("recv x --from earliest --no-follow --format %j{user.id},%j{note}{csv}").success().lines();
    assert_eq!(rows, [r#"7,"a, ""b""""#, ",NaN", ","]);
    let row = dir.run("recv x --from earliest --count 1 --format %c{json},%o{csv},%o{%c}").success().lines();
    assert_eq!(row, [r#""x",0,0{x}"#]);
    dir.run("recv x --format %j").code(2);
}

#[test]
fn a_stop_says_that_a_slow_command_may_run_again() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"1\n").success();
    std::fs::write(dir.path("slow"), "echo begun >&2; until [ -e end ]; do sleep 0.1; done").unwrap();
    crate::disks::shell(&dir, "chmod +x slow").success();
    let mut receiver = dir.spawn("recv x --from earliest --exec ./slow");
    receiver.wait_for_line("begun");
    receiver.signal("TERM");
    receiver.wait_for_line("the next run gets its records again");
    std::fs::write(dir.path("end"), "").unwrap();
    receiver.wait();
}

#[test]
fn csv_has_no_formula_and_keeps_numbers_and_raw_csv_keeps_all() {
    let cases = [
        ("=1+1", "'=1+1", "=1+1"),
        ("@SUM(1)", "'@SUM(1)", "@SUM(1)"),
        ("-2+3", "'-2+3", "-2+3"),
        ("+49 30 1", "'+49 30 1", "+49 30 1"),
        ("-inf", "'-inf", "-inf"),
        (" ＝A1", "' ＝A1", " ＝A1"),
        ("\t=F(\"a\")", "\"'\t=F(\"\"a\"\")\"", "\"\t=F(\"\"a\"\")\""),
        ("a\t=1", "\"a\t=1\"", "\"a\t=1\""),
        ("-3.5", "-3.5", "-3.5"),
        ("+1e-3", "+1e-3", "+1e-3"),
        ("-1.234,5", "\"-1.234,5\"", "\"-1.234,5\""),
        ("-", "-", "-"),
    ];
    let dir = TestDir::new();
    let input = cases.map(|(text, ..)| format!("{}\n", serde_json::json!({ "v": text }))).concat();
    dir.run_with_stdin("send x --key-field v", input.as_bytes()).success();
    let written =
        dir.run("recv x --from earliest --no-follow --format %j{v}{csv}|%k{csv}|%j{v}{raw-csv}").success();
    assert_eq!(written.lines(), cases.map(|(_, csv, raw)| format!("{csv}|{csv}|{raw}")));
}
