//! What commands say when they did less than was asked, and that their advice works.

use std::fs;
use std::time::Duration;

use crate::program::{TestDir, wait_until};

#[track_caller]
fn assert_says(stderr: &str, texts: &[&str]) {
    for text in texts {
        assert!(stderr.contains(text), "{text:?} in: {stderr}");
    }
}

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
fn a_first_run_without_a_start_says_where_the_next_one_begins() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\nb\n").success();
    for (words, advice) in [
        ("--cursor f1", "netchan cursor reset x f1 --from earliest"),
        ("--position at", "delete at and add --from earliest"),
    ] {
        let recv = format!("recv x --no-follow {words}");
        let first = dir.run(&recv).success().stderr;
        assert_says(&first, &["nothing was received", "the next run begins there", advice]);
        assert_eq!(dir.run(&recv).success().stderr, "", "{words}: the second run");
    }
    dir.run("cursor reset x f1 --from earliest").success();
    assert_eq!(dir.run("recv x --no-follow --cursor f1").success().stdout, b"a\nb\n");
    fs::remove_file(dir.path("at")).unwrap();
    assert_eq!(dir.run("recv x --no-follow --position at --from earliest").success().stdout, b"a\nb\n");
}

#[test]
fn waiting_for_a_missing_channel_is_said_in_a_script_too() {
    let dir = TestDir::new();
    let mut node = dir.spawn("serve --listen none");
    node.wait_for_line("serving");
    let quiet = dir.spawn("recv shpok --from earliest -q");
    let mut one = dir.spawn("recv shpok --from earliest");
    let mut many = dir.spawn("recv shpok/* --from earliest");
    one.wait_for_line("shpok: there is no such channel; waiting for one");
    many.wait_for_line("shpok/*: no channel matches; waiting for one");
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(quiet.kill().stderr, "");
}

#[test]
fn after_a_failed_command_the_advice_repeats_or_skips_the_record() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\nb\nc\n").success();
    for place in ["--position at", "--cursor w"] {
        let run = |words: &str| {
            let recv = format!("recv x --from earliest --no-follow {place} {words} --exec");
            dir.spawn_with(&recv, "read n; echo $n; test $n != b").wait()
        };
        let failed = run("").code(5);
        assert_eq!(failed.stdout, b"a\nb\n");
        assert_says(&failed.stderr, &["run the same command again", "--on-failure skip --count 1"]);
        assert_eq!(run("").code(5).stdout, b"b\n", "{place}");
        assert_eq!(run("--on-failure skip --count 1").code(5).stdout, b"b\n", "{place}");
        assert_eq!(run("").success().stdout, b"c\n", "{place}");
    }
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
fn a_sealed_channel_without_a_start_says_how_to_receive_its_records() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --seal --listen none", b"a\n").success();
    dir.run_with_stdin("send parts --partitions 2 --seal --listen none", b"a\n").success();
    dir.run("send empty --seal --listen none").success();
    let said = |words: &str| dir.run(&format!("recv {words}")).success().stderr;
    for words in ["x", "parts", "x --position at", "x --cursor c"] {
        assert_says(&said(words), &["the channel is sealed", "--from earliest"]);
    }
    for words in ["empty", "x --from latest", "x --position at", "x --cursor c"] {
        assert_eq!(said(words), "", "{words}");
    }
    assert_says(&said("empty -o beginning"), &["kcat's -o beginning is --from earliest"]);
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
fn a_gap_names_its_first_and_last_offset() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"0\n1\n2\n3\n4\n5\n").success();
    dir.run("truncate x --before 5 --yes").success();
    assert_says(
        &dir.run("recv x --from 3 --no-follow").code(3).stderr,
        &["from offset 3 to 4 are gone", "continues at 5"],
    );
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
fn since_says_that_earlier_records_were_deleted() {
    let dir = TestDir::new();
    dir.run_with_stdin("send logs/x --listen none", b"1\n2\n3\n").success();
    assert_eq!(dir.run("recv logs/x --since 10m --no-follow").success().stderr, "");
    dir.run("truncate logs/x --before 2 --yes").success();
    for target in ["logs/x", "logs/*"] {
        let done = dir.run(&format!("recv {target} --since 10m --no-follow")).success();
        assert_says(&done.stderr, &["logs/x begins at", "earlier records were deleted"]);
    }
    for range in ["--since 10m --by event-time", "--until now"] {
        assert_says(
            &dir.run(&format!("recv logs/x {range} --no-follow")).success().stderr,
            &["logs/x begins at"],
        );
    }
    dir.run("truncate logs/x --before now --yes").success();
    assert_says(&dir.run("recv logs/x --since 10m --no-follow").success().stderr, &["logs/x is empty"]);
}

#[test]
fn a_number_that_is_compared_with_value_suggests_the_json_field() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --listen none", b"{\"value\":31}\n").success();
    let stderr = |filter| {
        dir.spawn_with("recv x --from earliest --no-follow --filter", filter).wait().success().stderr
    };
    assert_says(&stderr("value > 30"), &["json.value"]);
    assert_eq!(stderr("json.value > 30"), "");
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
fn a_command_in_a_hint_names_the_place_that_was_given() {
    let dir = TestDir::new();
    let address = format!("127.0.0.1:{}", crate::sigkill::free_port());
    let mut node = dir.spawn(&format!("serve --listen {address}"));
    node.wait_for_line("serving");
    std::fs::write(dir.path("c.toml"), format!("[places.a]\naddress = '{address}'\n")).unwrap();
    assert_says(
        &dir.run("--config c.toml recv @a/x --last 1 --no-follow").code(1).stderr,
        &["netchan ls @a lists"],
    );
}

#[test]
fn a_missing_token_and_a_misplaced_regular_expression_are_answered_with_what_to_type() {
    let dir = TestDir::new();
    let address = format!("127.0.0.1:{}", crate::sigkill::free_port());
    let mut node = dir.spawn(&format!("serve --listen {address} --token secret"));
    node.wait_for_line("serving");
    fs::write(dir.path("c.toml"), format!("[places.a]\naddress = '{address}'\ntoken = 'secret'\n")).unwrap();
    assert_says(&dir.run(&format!("--config c.toml info {address}/x")).code(1).stderr, &["write @a/x"]);
    assert_says(
        &dir.spawn_with("recv x --filter", r"payload contains '5\d'").wait().code(2).stderr,
        &["write `matches`"],
    );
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
fn a_time_before_all_records_points_to_event_times() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --event-time 2020-01-01T12:00:00Z", b"1\n").success();
    let range = "recv x --since 2020-01-01T00:00:00Z --until 2020-01-02T00:00:00Z";
    assert_says(&dir.run(range).success().stderr, &["after --until; --by event-time"]);
    let found = dir.run(&format!("{range} --by event-time")).success();
    assert_eq!((found.lines().len(), found.stderr.as_str()), (1, ""));
}

#[test]
fn options_that_select_other_records_than_they_seem_to_are_explained() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"{\"value\":95}\n").success();
    let recv = |words: &str| dir.run(&format!("recv x --no-follow --last 1 {words}")).success().stderr;
    assert_says(&recv("--filter json.valeu>90"), &["no record matched", "check its fields"]);
    assert_says(&recv("--each"), &["--each has no effect"]);
    assert_eq!(recv("--filter json.value>90"), "");
    let failed = dir.run("recv x --no-follow --last 1 --filter json.value>90 --exec false").code(5).stderr;
    assert!(!failed.contains("no record matched"), "{failed}");
    assert_eq!(recv("--filter json.value>99 --position at"), "");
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
fn a_start_that_has_no_effect_is_explained() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"1\n2\n").success();
    let recv = |words: &str| dir.run(&format!("recv x --no-follow {words}")).success().stderr;
    assert_eq!(recv("--from 1 --position at"), "");
    assert_says(&recv("--from 1 --position at"), &["overrides --from"]);
    dir.run("truncate x --before 2 --yes").success();
    assert_says(&recv("--last 1"), &["x is empty: its earlier records were deleted"]);
}

#[test]
fn a_command_that_waits_for_a_newline_is_warned_of() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"1\n").success();
    let receiver = dir.spawn_with("recv x --last 1 --no-follow --exec", "while read v; do echo $v; done");
    assert_says(&receiver.wait().success().stderr, &["--format '%s\\n'"]);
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
fn an_output_with_content_but_no_position_is_named() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\n").success();
    for output in ["out", "files/"] {
        let recv = format!("recv x --from earliest --no-follow --position at --output {output}");
        assert_eq!([dir.run(&recv).success().stderr, dir.run(&recv).success().stderr], ["", ""]);
        fs::remove_file(dir.path("at")).unwrap();
        assert_says(&dir.run(&recv).success().stderr, &["is not empty, but no position is saved"]);
        fs::remove_file(dir.path("at")).unwrap();
    }
}

#[test]
fn two_receivers_share_an_output_directory_but_no_file_in_it() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\n").success();
    dir.run_with_stdin("send y", b"b\n").success();
    let _first = dir.spawn("recv x --from earliest --position first --output files/");
    wait_until("the record", || fs::read(dir.path("files/x.log")).ok().filter(|text| text == b"a\n"));
    let second = dir.run("recv x --from earliest --no-follow --position second --output files/").code(1);
    assert_says(&second.stderr, &["files/x.log is in use"]);
    dir.run("recv y --from earliest --no-follow --position third --output files/").success();
    assert_eq!(fs::read(dir.path("files/x.log")).unwrap(), b"a\n");
}

#[test]
fn an_event_time_in_1970_is_named_once() {
    let dir = TestDir::new();
    let said = dir.run_with_stdin("send x --event-time t{ms}", b"{\"t\":1798000000}\n{\"t\":1798000001}\n");
    assert_eq!(said.success().stderr.matches("the event time is 1970-01-21").count(), 1);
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
    let dir = TestDir::new();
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
    let mut serve = dir.spawn("serve --listen 127.0.0.1:0 --token-file token");
    serve.wait_for_line("another program, netchan recv (process ");
    let plain = "netchan: there is no channel typo; netchan ls lists the existing ones\n";
    assert_eq!(dir.run("recv typo --no-follow --last 1").code(1).stderr, plain);
    first.kill();
    wait_until("serve to take over", || (serve.stderr().matches("serving").count() == 2).then_some(()));
    assert_eq!(dir.run("recv typo --no-follow --last 1").code(1).stderr, plain);
}

#[test]
fn a_misspelt_field_is_named_also_while_receiving_goes_on() {
    let dir = TestDir::new();
    dir.run_with_stdin("send s/temp", b"{\"celsius\":31}\n").success();
    dir.run_with_stdin("send s/plain", b"31\n").success();
    dir.spawn("recv s/* --filter json.celcius>30 --cursor alerts")
        .wait_for_line("no field celcius. Did you mean celsius");
    dir.run_with_stdin("send garbled", b"{\"celsius\":31}\nERR\n").success();
    dir.spawn("recv garbled --filter json.celcius>30").wait_for_line("Did you mean celsius");
    dir.spawn("recv garbled --filter json.celsius>30").wait_for_line("the latest record is no JSON");
    dir.run_with_stdin("send comma", b"{\"celsius\":\"33,5\"}\n").success();
    dir.spawn("recv comma --filter json.celsius>30")
        .wait_for_line("json.celsius is \"33,5\" in the latest record");
    dir.spawn("recv s/temp --filter json.celsius>'30'").wait_for_line("leave out the quotes");
    let said = dir.run("recv s/temp --last 1 --no-follow --format %j{json.celsius}").success().stderr;
    assert_says(&said, &["no field json.celsius, but has celsius"]);
    let said = dir.run("recv garbled --from earliest --count 1 --format %j{celcius}").success().stderr;
    assert_says(&said, &["offset 0 has no field celcius, but has celsius"]);
    assert_eq!(
        dir.run("recv s/temp --last 1 --no-follow --format %j{celsius}%j{error}").success().stderr,
        ""
    );
}

#[test]
fn a_second_serve_names_the_first() {
    let dir = TestDir::new();
    let mut first = dir.spawn("serve --listen 127.0.0.1:0");
    let address = first.wait_for_line("serving").rsplit(' ').next().unwrap().to_owned();
    let said = dir.spawn(&format!("serve --listen {address}")).wait_for_line("already");
    assert_says(&said, &["netchan serve (process ", &address]);
}

#[test]
fn serve_names_a_program_before_it_that_is_suspended() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\n").success();
    let first = dir.spawn("recv x --from earliest");
    first.wait_for_stdout(2);
    let mut serve = dir.spawn("serve --listen 127.0.0.1:0");
    serve.wait_for_line("through it");
    first.signal("STOP");
    assert_says(&serve.wait_for_line("does not answer"), &["netchan recv (process "]);
}

#[test]
fn an_output_that_was_deleted_without_its_position_is_named() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\n").success();
    let recv = || dir.run("recv x --from earliest --no-follow --position at --output out").success().stderr;
    recv();
    fs::remove_file(dir.path("out")).unwrap();
    assert_says(&recv(), &["out is new", "delete the position file"]);
}

#[test]
fn one_date_as_both_ends_of_a_range_is_an_error() {
    let said = TestDir::new().run("recv x --since 2026-03-04 --until 2026-03-04").code(1).stderr;
    assert_says(&said, &["the start of that day"]);
}

#[test]
fn a_position_file_that_is_misused_says_how() {
    let dir = TestDir::new();
    dir.run_with_stdin("send s/x", b"a\n").success();
    let recv = |words: &str| dir.run(&format!("recv {words} --from earliest --no-follow"));
    assert_says(&recv("s/x --position f --output ./f").code(1).stderr, &["the same file"]);
    recv("s/x --position one").success();
    recv("s/* --position all").success();
    assert_says(&recv("s/* --position one").code(1).stderr, &["in the channel s/x, not for the pattern"]);
    assert_says(&recv("s/x --position all").code(1).stderr, &["for the pattern s/*, not for the channel"]);
}

#[test]
fn from_earliest_says_that_a_position_began_at_the_end() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\n").success();
    dir.run("recv x --no-follow --position at").success();
    let said = dir.run("recv x --no-follow --position at --from earliest").success().stderr;
    assert_says(&said, &["--from earliest has no effect", "delete at"]);
}

#[test]
fn a_shorter_age_says_that_it_deletes_records() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\n").success();
    assert_eq!(dir.run("set x --keep-age 1d").success().stderr, "");
    assert_says(&dir.run("set x --keep-age 1m").success().stderr, &["for months, write 30d"]);
    wait_until("the record to be too old", || {
        dir.run("set x --keep-age 1s").success().stderr.contains("are deleted").then_some(())
    });
}

#[test]
fn from_earliest_says_that_the_filter_has_changed() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"31\n").success();
    let recv = |limit| {
        dir.run(&format!("recv x --no-follow --position at --from earliest --filter payload>{limit}"))
            .success()
            .stderr
    };
    assert_eq!([recv(300), recv(300)], ["", ""]);
    assert_says(&recv(30), &["the last run had another filter", "delete at"]);
    let recv = |limit| {
        dir.run(&format!("recv x --no-follow --cursor c --from earliest --filter payload>{limit}"))
            .success()
            .stderr
    };
    assert_eq!(recv(300), "");
    assert_says(&recv(30), &["overrides --from", "cursor reset"]);
}

#[test]
fn a_record_for_a_sealed_channel_is_not_in_doubt() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --seal", b"a\n").success();
    let mut node = dir.spawn("serve --listen none");
    node.wait_for_line("serving");
    let said = dir.run_with_stdin("send x", b"b\n").code(1).stderr;
    assert!(said.contains("cannot be undone") && !said.contains("may or may not"), "{said}");
}

#[test]
fn a_misspelt_header_and_a_missing_event_time_are_named() {
    let dir = TestDir::new();
    dir.run_with_stdin("send timed --event-time now", b"a\n").success();
    dir.run_with_stdin("send plain", b"a\n").success();
    let said = |words: &str| dir.run(&format!("recv {words} --no-follow")).success().stderr;
    assert_says(&said("timed --last 1 --filter header.event_time>2020-01-01"), &["Did you mean event-time?"]);
    let plain = said("plain --since 1h --by event-time");
    assert!(plain.contains("has no event time") && !plain.contains("`not`"), "{plain}");
    assert_eq!(said("timed --since 1h --by event-time"), "");
}

#[test]
fn a_time_in_quotes_is_not_compared_as_text_in_silence() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --event-time t", br#"{"t":"2026-01-02T10:00:00Z"}"#).success();
    let found = |filter| dir.spawn_with("recv x --current --no-follow --filter", filter).wait().success();
    for (filter, count) in [
        ("header.event-time > '2026-01-02 11:00 UTC'", 0),
        ("header.event-time < '2026-01-02 11:00 UTC' and time>'1h ago'", 1),
        (r#"payload != " time > 'today'""#, 1),
    ] {
        assert_eq!(found(filter).lines().len(), count, "{filter}");
    }
    assert_says(&found("json.t > '2026-01-02 11:00'").stderr, &["to compare times", "was sent late"]);
}

#[test]
fn a_current_value_that_was_sent_late_is_named_among_many() {
    let dir = TestDir::new();
    dir.run_with_stdin("send s/old --event-time 1h", b"1\n").success();
    for number in 0..9 {
        dir.run_with_stdin(&format!("send s/{number} --event-time now"), b"1\n").success();
    }
    let said = dir.run("recv s/* --current --no-follow --filter time<10m").success().stderr;
    assert_says(&said, &["s/old: the current value has an old event time"]);
}

#[test]
fn a_command_that_succeeds_after_failures_is_reported() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\n").success();
    let receiver = dir.spawn_with("recv x --last 1 --no-follow --on-failure retry --exec", "! mkdir tried");
    assert_says(&receiver.wait().success().stderr, &["retrying", "succeeded after 1 failure"]);
}

#[test]
fn a_misspelt_field_is_named_when_the_first_record_comes() {
    let dir = TestDir::new();
    let mut receiver = dir.spawn("recv x --filter json.celcius>30");
    receiver.wait_for_line("waiting");
    dir.run_with_stdin("send x", b"{\"celsius\":31}\n").success();
    receiver.wait_for_line("Did you mean celsius");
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
fn a_search_that_finds_nothing_names_the_likely_mistake_in_its_expression() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"ERROR 7\n").success();
    for (filter, advice) in [
        ("payload contains 'ERROR|WARN'", "`matches` takes a regular expression"),
        ("payload contains 'error'", "`icontains`"),
        (r"payload matches '\\d'", "are not doubled"),
        ("payload matches 'ERROR.*Timeout'", "(?s)"),
    ] {
        assert_says(
            &dir.spawn_with("recv x --from earliest --no-follow --filter", filter).wait().success().stderr,
            &[advice],
        );
    }
}

#[test]
fn slips_with_keys_and_seconds_are_named() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x -K :", b"cellar:45\nattic:21\n").success();
    assert_says(&dir.run("recv x --current --no-follow").success().stderr, &["x: there are several keys"]);
    assert_says(&dir.run("send x --event-time %Y-%m-%dT%H:%M:%s").code(2).stderr, &["%S the second"]);
}

#[test]
fn a_pattern_names_channels_with_several_keys_and_a_limit_that_nothing_reaches_needs_no_advice() {
    let dir = TestDir::new();
    dir.run_with_stdin("send s/all --key-field s", b"{\"s\":1,\"v\":5}\n{\"s\":2,\"v\":2}\n").success();
    assert_says(
        &dir.run("recv s/* --current --no-follow").success().stderr,
        &["s/all: there are several keys"],
    );
    assert_eq!(dir.run("recv s/all --from earliest --no-follow --filter json.v>9").success().stderr, "");
}

#[test]
fn an_alert_on_a_field_that_no_channel_has_says_so() {
    let dir = TestDir::new();
    dir.run_with_stdin("send s/a", b"{\"celsius\":73}\n").success();
    dir.run_with_stdin("send s/b", b"{\"humidity\":5}\n").success();
    let said = |what: &str| dir.run(&format!("recv {what} --from earliest --no-follow")).success().stderr;
    assert_says(&said("s/a --filter json.temp>30 --position at"), &["no value for json.temp", "\"celsius\""]);
    assert_eq!(said("s/* --filter json.celsius>30"), "");
}

#[test]
fn nul_bytes_before_a_json_object_are_named() {
    let said = TestDir::new().run_with_stdin("send x --key-field id", b"\0\0\0{\"id\":1}\n").code(1).stderr;
    assert_says(&said, &["begins with NUL bytes"]);
}

#[test]
fn a_current_value_that_cannot_be_compared_with_a_limit_is_named() {
    let dir = TestDir::new();
    for (line, filter, expected) in [
        ("46 C", "payload > 30", "no number in payload"),
        ("ERROR", "json.t < 10m ago", "no time in json.t"),
        (r#"{"pm2.5":null}"#, r#"json."pm2.5" > 30"#, r#"no number in json."pm2.5""#),
        (r#"{"v":{"0":5}}"#, r#"json.v."0" > 30"#, ""),
        ("21", "payload > 30 or json.v > 30", ""),
        (r#"{"wet":5}"#, "json.celsius > 30 or json.wet > 80", ""),
        ("46 C", "not payload <= 30", ""),
    ] {
        dir.run_with_stdin("send x", format!("{line}\n").as_bytes()).success();
        let said = dir.spawn_with("recv x --current --no-follow --filter", filter).wait().success().stderr;
        assert!(said.contains(expected) && said.is_empty() == expected.is_empty(), "{filter}: {said}");
    }
}

#[test]
fn an_alert_that_waits_for_a_first_level_is_told_the_pattern() {
    let dir = TestDir::new();
    dir.run_with_stdin("send s/a", b"1\n").success();
    dir.spawn("recv s --filter payload>30 -q").wait_for_line("'s/**' receives s/a");
}

#[test]
fn a_check_of_current_values_that_has_a_saved_position_warns_even_if_it_is_quiet() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"50\n").success();
    let check = "recv x --current --no-follow --filter time<2026-01-01 --position at -q";
    assert_eq!(dir.run(check).success().stderr, "");
    assert_eq!(dir.run(&check.replace("time<2026-01-01", "payload>30")).success().stderr, "");
    assert_says(&dir.run(check).success().stderr, &["overrides --current"]);
    assert_says(&dir.run("recv x --current --until 1m").code(2).stderr, &["--last 1 --each --until"]);
}

#[test]
fn the_wait_for_a_file_ends_aloud_and_a_value_that_is_overwritten_gets_advice() {
    let dir = TestDir::new();
    let mut sender = dir.spawn("send x --follow now.json --listen none");
    sender.wait_for_line("waiting for it");
    dir.run("recv x --from earliest --no-follow --wait 1m").success();
    fs::write(dir.path("now.json"), "21.5\n").unwrap();
    sender.wait_for_line("now.json is there now");
    dir.run("recv x --from earliest --count 1").success();
    // Until the sender has seen that the first value is all, it names a loss.
    wait_until("a value is overwritten", || {
        fs::write(dir.path("now.json"), format!("{:?}\n", std::time::Instant::now())).unwrap();
        std::thread::sleep(Duration::from_millis(300));
        sender.stderr().contains("To send every value, append it").then_some(())
    });
}

#[test]
fn the_other_clock_is_named_only_if_it_selects_other_records() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --event-time now", b"{\"v\":1}\n").success();
    dir.run_with_stdin("send x --event-time 2020-01-01T12:00Z", b"{\"v\":2}\n").success();
    for (words, is_named) in [
        ("--since 1h", true),
        ("--since 1h -q", false),
        ("--since 1h --filter json.v<2", false),
        ("--since 1h --filter json.v>9", false),
        ("--since 1h --filter json.v>9 -q", false),
    ] {
        let said = dir.run(&format!("recv x --no-follow {words}")).success().stderr;
        assert!(if is_named { said.contains("--by event-time") } else { said.is_empty() }, "{words}: {said}");
    }
}

#[test]
fn a_position_that_a_mistyped_name_has_left_can_be_deleted() {
    for (wrong, right) in [("z/*", "s/*"), ("z/*", "s/a"), ("z/a", "s/*")] {
        let dir = TestDir::new();
        dir.run_with_stdin("send s/a", b"1\n").success();
        dir.run(&format!("recv {wrong} --position at --no-follow")).code(1);
        let said = dir.run(&format!("recv {right} --position at --no-follow")).code(1).stderr;
        assert_says(&said, &["delete the file if that name was a mistake"]);
    }
}

#[test]
fn a_position_file_that_is_deleted_under_a_receiver_is_named() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"1\n").success();
    let mut receiver = dir.spawn("recv x --from earliest --position at");
    wait_until("the position is saved", || {
        fs::read_to_string(dir.path("at")).ok()?.contains("\"offset\":1").then_some(())
    });
    fs::remove_file(dir.path("at")).unwrap();
    dir.run_with_stdin("send x", b"2\n").success();
    receiver.wait_for_line("at was deleted, and is created again");
}

#[test]
fn an_empty_search_by_the_time_of_sending_names_event_times() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --event-time 2020-01-01T12:00Z", b"1\n").success();
    let search = "recv x --from earliest --no-follow --filter";
    let said = dir.spawn_with(search, "time > 2020-01-01 and time < 2020-01-02").wait().success().stderr;
    assert_says(&said, &["header.event-time"]);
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
fn a_quiet_check_of_a_value_says_nothing_about_its_time() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --event-time 2020-01-01T12:00Z", b"20\n").success();
    let check = "recv x --current --no-follow --filter payload>30";
    assert_says(&dir.run(check).success().stderr, &["sent late"]);
    assert_eq!(dir.run(&format!("{check} -q")).success().stderr, "");
}

#[test]
fn a_quiet_alert_names_a_misspelt_field_and_a_check_another_sensor() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"{\"sensor\":\"b\",\"celsius\":20}\n").success();
    dir.spawn("recv x --filter json.celcius>30 -q").wait_for_line("Did you mean celsius?");
    let check =
        dir.spawn_with("recv x --current --no-follow --filter", "json.sensor == 'a' and json.celsius > 30");
    assert_says(&check.wait().success().stderr, &["--key-field sensor, and add --each-key"]);
}

#[test]
fn a_channel_that_is_one_letter_away_is_named() {
    let dir = TestDir::new();
    dir.run_with_stdin("send shop/app", b"1\n").success();
    assert_says(&dir.run("recv shop/ap --last 1 --no-follow").code(1).stderr, &["did you mean shop/app?"]);
}

#[test]
fn a_current_value_that_lacks_the_newline_of_the_one_before_may_be_cut_off() {
    let dir = TestDir::new();
    for (values, is_named) in [(&b"35.1\n3"[..], true), (b"35.2", false)] {
        dir.run_with_stdin("send temp", values).success();
        let said = dir.run("recv temp --current --no-follow").success().stderr;
        assert_eq!(said.contains("may be cut off"), is_named, "{said}");
    }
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
fn a_slow_sensor_beside_a_fast_one_or_one_without_a_key_is_not_overlooked() {
    let dir = TestDir::new();
    let fast = "f'ast,20\n".repeat(500);
    for (values, is_named) in [(format!("slow,45\n{fast}"), true), ("a,45\n20\n".into(), true), (fast, false)]
    {
        dir.run_with_stdin("send temp --key-delimiter ,", values.as_bytes()).success();
        let said = dir.run("recv temp --current --no-follow").success().stderr;
        assert_eq!(said.contains("--each-key"), is_named, "{said}");
        dir.run("rm temp --yes").success();
    }
}

#[test]
fn a_search_by_event_time_names_earlier_records_that_have_none() {
    let dir = TestDir::new();
    dir.run_with_stdin("send app", b"Dec 20 10:00:00 old\n").success();
    dir.run_with_stdin("send app --event-time %b-%d-%Y", b"\x1b[1;31mDec-21-2020 new\n").success();
    let search = "recv app --until 2021-01-01 --by event-time --format %o";
    let found = dir.run(search).success();
    assert_eq!(found.lines(), ["1"]);
    assert_says(&found.stderr, &["without an event time, the first at offset 0"]);
    assert_eq!(dir.run(&format!("{search} --filter size>25")).success().stderr.matches("without").count(), 0);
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
        (piped.stderr().contains("no newline yet") && followed.stderr().contains("only line had no newline"))
            .then_some(())
    });
    assert!(!followed.stderr().contains("logrotate"), "{}", followed.stderr());
}

#[test]
fn a_corrected_filter_is_told_that_the_saved_position_overrides_since() {
    let dir = TestDir::new();
    dir.run_with_stdin("send app", b"ERROR\n").success();
    let search = |word| {
        dir.run(&format!("recv app --since 1h --no-follow --position at --filter payload=='{word}'"))
            .success()
            .stderr
    };
    search("EROR");
    dir.run_with_stdin("send app", b"fine\n").success();
    assert_says(&search("ERROR"), &["--since has no effect", "another filter"]);
    assert_eq!(search("ERROR"), "");
}

#[test]
fn a_receiver_that_waits_for_a_mistyped_channel_names_the_right_one() {
    let dir = TestDir::new();
    dir.run_with_stdin("send kitchen", b"1\n").success();
    dir.spawn("recv kitchn").wait_for_line("kitchn does not exist yet: did you mean kitchen?");
}

#[test]
fn a_stray_record_before_a_damaged_one_makes_no_field_look_misspelt() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"{\"celsius\":21}\n{\"Celsius\":22}\n{\"celsius\":2").success();
    let said =
        |field| dir.run(&format!("recv x --from earliest --no-follow --filter json.{field}>30")).stderr;
    assert!(!said("celsius").contains("Did you mean"));
    assert_says(&said("celcius"), &["the latest JSON record has no field celcius"]);
}

#[test]
fn an_alert_on_many_channels_names_the_one_that_lacks_its_field() {
    let dir = TestDir::new();
    dir.run_with_stdin("send s/odd", b"{\"celcius\":90}\n").success();
    for number in 0..9 {
        dir.run_with_stdin(&format!("send s/t{number}"), b"{\"celsius\":20}\n").success();
    }
    dir.spawn("recv s/* --filter json.celsius>30")
        .wait_for_line("s/odd: the latest record has no field celsius");
}

#[test]
fn an_empty_search_before_a_time_names_event_times_and_a_bare_count_gets_a_tip() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --event-time t", b"{\"t\":1700000000}\n").success();
    let search = dir.run("recv x --from earliest --no-follow --filter time<2025-01-01").success();
    assert_says(&search.stderr, &["header.event-time"]);
    assert_says(&dir.run("recv x --count").code(2).stderr, &["wc -l"]);
}

#[test]
fn an_empty_range_of_time_is_named() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"1\n").success();
    let done =
        dir.run("recv x --since 2025-01-01T05:44:00Z --until 2025-01-01T05:44:00Z --no-follow").success();
    assert_says(&done.stderr, &["no record can match"]);
}

#[test]
fn a_sender_whose_data_directory_is_replaced_says_so_and_ends() {
    let dir = TestDir::new();
    std::fs::write(dir.path("a.log"), "1\n").unwrap();
    let mut sender = dir.spawn("send x --follow a.log --acks --listen none");
    sender.wait_for_stdout(2);
    // It must have looked once.
    std::thread::sleep(std::time::Duration::from_secs(2));
    std::fs::rename(dir.path("data"), dir.path("old")).unwrap();
    sender.wait_for_line("was moved or deleted");
    dir.run_with_stdin("send y --listen none", b"1\n").success();
    assert_says(&sender.wait().code(1).stderr, &["was replaced while this command had it open"]);
}

#[test]
fn a_live_check_of_event_times_and_a_stray_zone_get_warnings() {
    let dir = TestDir::new();
    let lines = b"2025-01-01T05:00:01 a\n2025-01-01T05:00:02 +0100 points\n";
    let sent = dir.run_with_stdin("send x --event-time %FT%T", lines).success();
    assert_says(&sent.stderr, &["line 2: the word after the time is read as its zone"]);
    dir.spawn_with("recv x --filter", "not header.event-time >= 10m ago").wait_for_line("stay as they were");
}

#[test]
fn a_filter_for_json_fields_says_that_a_log_is_plain_text() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"ERROR one\n").success();
    let search = dir.run("recv x --from earliest --no-follow --filter json.level=='ERROR'").success();
    assert_says(&search.stderr, &["the latest records are no JSON"]);
}
