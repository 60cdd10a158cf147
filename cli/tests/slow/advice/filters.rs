//! `recv`: filters that cannot match.

use super::assert_says;
use crate::program::TestDir;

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
fn options_that_select_other_records_than_they_seem_to_are_explained() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"{\"value\":95}\n").success();
    let recv = |words: &str| dir.run(&format!("recv x --no-follow --last 1 {words}")).success().stderr;
    assert_says(&recv("--filter json.heat>90"), &["no record matched", "check its fields"]);
    assert!(recv("--filter json.valeu>90").ends_with("Did you mean value?\n"));
    assert_says(
        &recv("--filter time<10m"),
        &["`10m ago`, so that this comparison is true for older records"],
    );
    assert_says(&recv("--each"), &["--each has no effect"]);
    assert_eq!(recv("--filter json.value>90"), "");
    let failed = dir.run("recv x --no-follow --last 1 --filter json.value>90 --exec false").code(5).stderr;
    assert!(!failed.contains("no record matched"), "{failed}");
    assert_eq!(recv("--filter json.value>99 --position at"), "");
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
fn a_misspelt_field_is_named_when_the_first_record_comes() {
    let dir = TestDir::new();
    let mut receiver = dir.spawn("recv x --filter json.celcius>30");
    receiver.wait_for_line("waiting");
    dir.run_with_stdin("send x", b"{\"celsius\":31}\n").success();
    receiver.wait_for_line("Did you mean celsius");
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
fn an_empty_search_by_the_time_of_sending_names_event_times() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --event-time 2020-01-01T12:00Z", b"1\n").success();
    let search = "recv x --from earliest --no-follow --filter";
    let said = dir.spawn_with(search, "time > 2020-01-01 and time < 2020-01-02").wait().success().stderr;
    assert_says(&said, &["header.event-time"]);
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
fn a_stray_record_before_a_damaged_one_makes_no_field_look_misspelt() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"{\"celsius\":21}\n{\"Celsius\":22}\n{\"celsius\":2").success();
    let said =
        |field| dir.run(&format!("recv x --from earliest --no-follow --filter json.{field}>30")).stderr;
    assert!(!said("celsius").contains("Did you mean"));
    assert_says(&said("celcius"), &["the latest JSON record has no field celcius"]);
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
fn a_filter_for_json_fields_says_that_a_log_is_plain_text() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"ERROR one\n").success();
    let search = dir.run("recv x --from earliest --no-follow --filter json.level=='ERROR'").success();
    assert_says(&search.stderr, &["the latest records are not JSON"]);
}
