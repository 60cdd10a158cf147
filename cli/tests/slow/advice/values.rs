//! `recv`: current values and alerts.

use super::assert_says;
use crate::program::TestDir;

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
        let done = dir.spawn_with("recv x --current --no-follow --filter", filter).wait();
        let said = done.code(if expected.is_empty() { 0 } else { 3 }).stderr;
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
fn a_current_value_that_lacks_the_newline_of_the_one_before_may_be_cut_off() {
    let dir = TestDir::new();
    for (values, is_named) in [(&b"35.1\n3"[..], true), (b"35.2", false)] {
        dir.run_with_stdin("send temp", values).success();
        let said = dir.run("recv temp --current --no-follow").success().stderr;
        assert_eq!(said.contains("may be cut off"), is_named, "{said}");
    }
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
fn a_live_check_of_event_times_and_a_stray_zone_get_warnings() {
    let dir = TestDir::new();
    let lines = b"2025-01-01T05:00:01 a\n2025-01-01T05:00:02 +0100 points\n";
    let sent = dir.run_with_stdin("send x --event-time %FT%T", lines).success();
    assert_says(&sent.stderr, &["line 2: the word after the time is read as its zone"]);
    dir.spawn_with("recv x --filter", "not header.event-time >= 10m ago").wait_for_line("stay as they were");
}

#[test]
fn a_check_with_a_misspelt_field_does_not_pass() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"{\"celsius\":45}\n").success();
    dir.run("recv x --current --no-follow --filter json.celcius>30").code(3);
    dir.run("recv x --current --no-follow --filter json.celsius>'30'").code(3);
    dir.run("recv x --current --no-follow --filter json.Celsius==45 --filter size>1").code(3);
    dir.spawn_with("recv x --current --no-follow --filter", "json.celsius > 50 or json.Celsius > 50")
        .wait()
        .success();
    dir.spawn_with(
        "recv x --current --no-follow --filter",
        "json.celsius > 0 and json.serviced < 2020-01-01",
    )
    .wait()
    .code(3);
    dir.run_with_stdin("send garbled", b"ERR\n").success();
    dir.run("recv * --current --no-follow --filter json.celcius>30").code(3);
    dir.run("recv * --current --no-follow --filter json.celsius>50").success();
    dir.spawn_with(
        "recv x --current --no-follow --filter",
        "json.celsius > 50 or json.serviced < 2020-01-01",
    )
    .wait()
    .success();
}
