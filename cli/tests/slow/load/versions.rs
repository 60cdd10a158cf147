//! Which version of an ID a row gets: corrections, event times, and files that are sent again.

use super::*;

#[test]
fn an_edited_file_undoes_no_correction_and_an_edit_an_appended_line_or_a_new_file_changes_a_row_back() {
    let dir = TestDir::new();
    fs::create_dir(dir.path("exports")).unwrap();
    let _senders =
        ["exports --csv", "orders.jsonl"].map(|input| dir.spawn(&format!("send orders --follow {input}")));
    let mut load = dir.spawn(&format!("{LOAD} --follow"));
    let save = |name: &str, text: &str, expected: &str| {
        fs::write(dir.path("next"), text).unwrap();
        fs::rename(dir.path("next"), dir.path(name)).unwrap();
        wait_for_states(&dir, expected);
    };
    let line = |id, state| format!("{{\"id\":{id},\"state\":\"{state}\"}}\n");
    save("exports/mon.csv", "id,state\n1,a\n2,a\n", "1a 2a");
    save("orders.jsonl", &(line(1, "b") + &line(3, "a")), "1b 2a 3a");
    save("exports/mon.csv", "id,state\n1,a\n2,b\n", "1b 2b 3a");
    load.wait_for_line("row 1 stays as it is");
    save("exports/mon.csv", "id,state\n1,a\n2,a\n", "1b 2a 3a");
    save("exports/mon.csv", "id,state,shop\n1,a,x\n2,c,x\n", "1b 2c 3a");
    save("exports/mon.csv", "id,state\n1,a\n2,a\n", "1b 2a 3a");
    save("exports/tue.csv", "id,state\n1,a\n", "1a 2a 3a");
    save("orders.jsonl", &(line(1, "b") + &line(3, "b")), "1a 2a 3b");
    let mut file = fs::File::options().append(true).open(dir.path("orders.jsonl")).unwrap();
    file.write_all(line(1, "b").as_bytes()).unwrap();
    wait_for_states(&dir, "1b 2a 3b");
}

#[test]
fn by_event_time_the_latest_version_wins_in_any_order() {
    let dir = TestDir::new();
    let version =
        |(state, time): (&str, u64)| format!(r#"{{"id":1,"state":"{state}","t":{}}}"#, 1_700_000_000 + time);
    let versions = [("b", 2), ("c", 3), ("a", 1)].map(version);
    dir.send_lines("orders --event-time t", &versions.each_ref().map(String::as_str));
    assert_says(&dir.run(&format!("{LOAD} --by event-time")).success(), "1 new, 1 changed, 1 outdated");
    assert_eq!(states(&dir), "1c");
    dir.send_lines("orders", &[r#"{"id":2}"#]);
    assert_says(&dir.run(&format!("{LOAD} --by event-time")).success(), "has no event time");
}

#[test]
fn records_that_are_read_again_or_late_undo_nothing_and_fill_new_columns() {
    let dir = TestDir::new();
    dir.send_lines("old", &[r#"{"id":1,"state":"old"}"#]);
    dir.send_lines("orders", &[r#"{"id":1,"state":"a"}"#]);
    dir.send_lines("orders -H file=b", &[r#"{"id":1,"state":"b"}"#]);
    dir.send_lines("orders -H file=c", &[r#"{"id":1,"state":"c"}"#]);
    dir.send_lines("orders -H may-repeat=b", &[r#"{"State":"b","id":"1"}"#]);
    dir.run(LOAD).success();
    database(&dir).execute_batch("ALTER TABLE orders ADD state").unwrap();
    assert_says(&dir.run(&format!("{LOAD} --from-start")).success(), "1 changed, 2 repeated, 1 outdated");
    dir.run(&format!("{LOAD} --filter json.state=='a'")).success();
    assert_says(
        &dir.run("load old shop.db --key-field id --table orders").success(),
        "since it was sent later",
    );
    assert_eq!((states(&dir), select(&dir, "SELECT state FROM orders")), ("1c".into(), vec!["c".into()]));
}

#[test]
fn the_last_record_wins_in_a_channel_that_is_created_again_and_among_several_channels() {
    let dir = TestDir::new();
    let (a, b) = (r#"{"id":1,"state":"a"}"#, r#"{"id":1,"state":"b"}"#);
    for (words, line, expected) in
        [("", a, "1a"), ("-H file=f", b, "1b"), ("", a, "1a"), ("-H file=g", b, "1b")]
    {
        dir.send_lines(&format!("orders {words}"), &[line]);
        dir.run(LOAD).success();
        assert_eq!(states(&dir), expected);
        dir.run("rm orders --yes").success();
    }
    for (channel, line) in [("one", a), ("two", b), ("one", a)] {
        dir.send_lines(channel, &[line]);
    }
    for channel in ["one", "two"] {
        dir.run(&format!("load {channel} shop.db --key-field id --table orders")).success();
    }
    assert_eq!(states(&dir), "1a");
}

#[test]
fn ids_that_their_column_takes_for_one_share_their_versions() {
    for (column, other) in [("NUMERIC", "007"), ("TEXT", "7.0")] {
        let dir = TestDir::new();
        database(&dir)
            .execute_batch(&format!("CREATE TABLE orders (id {column} PRIMARY KEY, body)"))
            .unwrap();
        let lines = [("7", "a"), (other, "b"), ("7", "a")]
            .map(|(id, state)| format!(r#"{{"id":"{id}","state":"{state}"}}"#));
        dir.send_lines("orders", &lines.each_ref().map(String::as_str));
        dir.send_lines("orders", &[r#"{"id":20261226120000000001}"#]);
        dir.run(LOAD).success();
        assert_eq!(states(&dir), if other == "007" { "7a" } else { "20261226120000000001 7a" });
    }
}

#[test]
fn an_export_that_a_spreadsheet_saves_again_undoes_no_correction_and_has_the_last_word_on_its_own_rows() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id TEXT PRIMARY KEY, sum REAL, body)").unwrap();
    let export = "a.csv --csv --file-header file";
    fs::write(dir.path("a.csv"), "id,state,sum\n1,a,4.50\n2,a,n/a\n3,a,1\n3,b,1\n").unwrap();
    follow(&dir, export, "1a 3b");
    dir.send_lines("orders", &[r#"{"id":1,"state":"b"}"#, r#"{"id":2,"state":"b"}"#]);
    fs::write(dir.path("a.csv"), "id,state,sum\n1,a,4.5\n2,a,n/a\n3,a,1\n4,a,1\n").unwrap();
    follow(&dir, export, "1b 2b 3a 4a");
    assert_eq!(select(&dir, "SELECT body FROM orders_rejects"), [""; 0]);
}

#[test]
fn a_file_that_is_sent_again_over_two_runs_undoes_no_correction() {
    let dir = TestDir::new();
    let rows = |first: &str| {
        let others: String = (2..=6000).map(|id| format!("{id},a,{:900}.\n", "")).collect();
        fs::write(dir.path("a.csv"), format!("id,state,padding\n1,{first},\n{others}")).unwrap();
    };
    let has = |channel_length: u64| {
        let last = dir.run("recv orders --last 1 --no-follow --format %o").stdout;
        String::from_utf8(last).unwrap().trim().parse().is_ok_and(|last: u64| last + 1 >= channel_length)
    };
    let _node = dir.spawn("serve --listen none");
    let run_until = |options: &str, count| {
        let _sender = dir.spawn(&format!("send orders --follow a.csv --csv {options}"));
        wait_until("the rows", || has(count).then_some(()));
    };
    rows("a");
    run_until("", 6000);
    dir.send_lines("orders", &[r#"{"id":6000,"state":"b"}"#]);
    rows("b");
    run_until("--rate 500", 7500);
    run_until("", 12_001);
    dir.run(LOAD).success();
    assert_eq!(select(&dir, "SELECT id FROM orders WHERE body ->> 'state' = 'b' ORDER BY id"), ["1", "6000"]);
}

#[test]
fn the_first_lines_after_a_rotation_change_a_row_back() {
    let dir = TestDir::new();
    let line = |state| format!("{{\"id\":1,\"state\":\"{state}\"}}\n");
    fs::write(dir.path("a.jsonl"), line("a") + &line("b")).unwrap();
    follow(&dir, "a.jsonl", "1b");
    fs::rename(dir.path("a.jsonl"), dir.path("a.jsonl.1")).unwrap();
    fs::write(dir.path("a.jsonl"), line("a")).unwrap();
    follow(&dir, "a.jsonl", "1a");
}

#[test]
fn a_version_without_an_event_time_is_not_replaced_by_an_older_one() {
    let dir = TestDir::new();
    dir.send_lines("orders --event-time t", &[r#"{"id":1,"state":"a","t":1700000005}"#]);
    dir.send_lines("orders", &[r#"{"id":1,"state":"b"}"#]);
    dir.send_lines("orders --event-time t", &[r#"{"id":1,"state":"c","t":1700000001}"#]);
    for options in ["", "--from-start"] {
        dir.run(&format!("{LOAD} --by event-time {options}")).success();
        assert_eq!((states(&dir), select(&dir, "SELECT body FROM orders_versions").len()), ("1b".into(), 3));
    }
}

#[test]
fn a_file_that_is_sent_again_and_has_the_current_version_may_change_it_back() {
    let dir = TestDir::new();
    let [a, b] = [r#"{"id":1,"state":"a"}"#, r#"{"id":1,"state":"b"}"#];
    dir.send_lines("orders", &[a, b]);
    dir.send_lines("orders -H may-repeat=f", &[a, b, a]);
    dir.run(LOAD).success();
    assert_eq!(states(&dir), "1a");
    dir.send_lines("orders", &[b]);
    dir.send_lines("orders -H may-repeat=f", &[a, b, a]);
    dir.run(LOAD).success();
    assert_eq!(states(&dir), "1b");
}

#[test]
fn files_that_are_sent_to_a_channel_that_was_lost_undo_no_correction() {
    let dir = TestDir::new();
    fs::write(dir.path("a.csv"), "id,state\n1,a\n").unwrap();
    let sender = dir.spawn("send orders --follow a.csv --csv --acks");
    sender.wait_for_stdout(2);
    crate::follow::wait_until_saved(&dir, "a.csv", 1);
    drop(sender);
    dir.send_lines("orders", &[r#"{"id":1,"state":"b"}"#]);
    dir.run(LOAD).success();
    dir.run("rm orders --yes").success();
    fs::write(dir.path("a.csv"), "id,state\n1,a\n2,a\n").unwrap();
    follow(&dir, "a.csv --csv", "1b 2a");
}

#[test]
fn a_run_reads_all_records_again_after_one_with_another_clock() {
    let dir = TestDir::new();
    dir.send_lines(
        "orders --event-time t",
        &[r#"{"id":1,"state":"new","t":1700000005}"#, r#"{"id":1,"state":"old","t":1700000001}"#],
    );
    for (options, expected) in [
        ("--by event-time", "1new"),
        ("", "1new"),
        ("--by time", "1old"),
        ("", "1old"),
        ("--by event-time", "1new"),
    ] {
        dir.run(&format!("{LOAD} {options}")).success();
        assert_eq!(states(&dir), expected);
    }
    assert_says(&dir.run(&format!("{LOAD} --by event-time")).success(), "nothing new");
}

#[test]
fn a_named_file_that_comes_again_in_a_new_channel_undoes_no_correction() {
    let dir = TestDir::new();
    let export = || dir.send_lines("orders -H file=a.csv", &[r#"{"id":1,"state":"a"}"#]);
    let loaded = |options| {
        dir.run(&format!("{LOAD} {options}")).success();
        states(&dir)
    };
    export();
    dir.send_lines("orders", &[r#"{"id":1,"state":"b"}"#]);
    assert_eq!(loaded(""), "1b");
    dir.run("rm orders --yes").success();
    export();
    assert_eq!([loaded(""), loaded("--from-start")], ["1b", "1b"]);
    export();
    assert_eq!(loaded(""), "1b");
    dir.send_lines("other -H file=a.csv", &[r#"{"id":1,"state":"a"}"#]);
    dir.run("load other shop.db --key-field id --table orders").success();
    assert_eq!(states(&dir), "1a");
}

#[test]
fn a_file_that_is_sent_again_changes_no_row_back_and_forth() {
    let dir = TestDir::new();
    let create = "CREATE TABLE orders (id PRIMARY KEY, body); CREATE TABLE changes (id);
        CREATE TRIGGER noted AFTER UPDATE ON orders BEGIN INSERT INTO changes VALUES (new.id); END";
    database(&dir).execute_batch(create).unwrap();
    let others = vec![r#"{"id":2}"#; 5000].join("\n");
    let lines = [r#"{"id":1,"state":"a"}"#, &others, r#"{"id":1,"state":"b"}"#];
    dir.send_lines("orders -H file=f", &lines);
    dir.send_lines("orders -H may-repeat=f", &lines);
    dir.run(LOAD).success();
    assert_eq!((states(&dir), select(&dir, "SELECT id FROM changes").len()), ("1b 2".into(), 1));
    dir.send_lines("orders -H may-repeat=f", &lines[..2]);
    assert_says(&dir.run(LOAD).success(), "1 changed, 5000 repeated");
    assert_says(&dir.run(LOAD).success(), "nothing new");
    database(&dir).execute_batch("DELETE FROM orders").unwrap();
    assert_says(&dir.run(LOAD).success(), "--from-start loads them again");
}

#[test]
fn a_held_record_frees_its_unique_value_first_and_outlasts_a_repeat_of_another_file() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id PRIMARY KEY, state UNIQUE, body)").unwrap();
    let [a, b] = [r#"{"id":1,"state":"a"}"#, r#"{"id":1,"state":"b"}"#];
    dir.send_lines("orders -H file=f", &[a, b]);
    dir.send_lines("orders -H may-repeat=f", &[a, r#"{"id":2,"state":"b"}"#]);
    dir.send_lines("orders -H may-repeat=g", &[b]);
    dir.run(LOAD).success();
    assert_eq!(states(&dir), "1a 2b");
}

#[test]
fn a_new_file_that_undoes_a_correction_gets_a_warning() {
    let dir = TestDir::new();
    for (words, state) in [("-H file=a.csv", "a"), ("", "b"), ("-H file=copy.csv", "a")] {
        dir.send_lines(&format!("orders {words}"), &[&format!(r#"{{"id":1,"state":"{state}"}}"#)]);
    }
    assert_says(&dir.run(&format!("{LOAD} -q")).success(), "(copy.csv): row 1 is changed back");
}

#[test]
fn an_export_that_was_brought_up_to_date_can_take_the_correction_back() {
    let dir = TestDir::new();
    for (words, state) in
        [("file=a.csv", "a"), ("file=b.jsonl", "b"), ("may-repeat=a.csv", "b"), ("may-repeat=a.csv", "a")]
    {
        dir.send_lines(&format!("orders -H {words}"), &[&format!(r#"{{"id":1,"state":"{state}"}}"#)]);
    }
    dir.run(LOAD).success();
    assert_eq!(states(&dir), "1a");
}

#[test]
fn a_file_that_is_sent_again_after_a_restore_undoes_no_correction() {
    let dir = TestDir::new();
    let (old, new) = (r#"{"id":1,"state":"a"}"#, r#"{"id":1,"state":"b"}"#);
    dir.send_lines("orders", &[r#"{"id":2}"#]);
    let copy =
        std::process::Command::new("cp").arg("-a").args([dir.path("data"), dir.path("backup")]).status();
    assert!(copy.unwrap().success());
    dir.send_lines("orders -H file=export", &[old]);
    dir.send_lines("orders -H file=lines", &[new]);
    dir.run(LOAD).success();
    fs::remove_dir_all(dir.path("data")).unwrap();
    fs::rename(dir.path("backup"), dir.path("data")).unwrap();
    dir.send_lines("orders -H file=lines", &[new]);
    dir.send_lines("orders -H file=export", &[old]);
    dir.run(LOAD).code(4);
    assert_eq!(states(&dir), "1b 2");
}

#[test]
fn a_new_export_that_undoes_a_correction_is_named_and_a_compressed_one_undoes_none() {
    let dir = TestDir::new();
    let (export, correction) = (r#"{"id":1,"state":"a","day":1}"#, r#"{"id":1,"state":"b"}"#);
    dir.send_lines("orders -H file=a.csv", &[export]);
    dir.send_lines("orders -H file=lines", &[correction]);
    dir.send_lines("orders -H file=a.csv.gz", &[export]);
    dir.run(LOAD).success();
    assert_eq!(states(&dir), "1b");
    dir.send_lines("orders -H file=a.csv", &[r#"{"id":1,"state":"a","day":2}"#]);
    assert_says(&dir.run(LOAD).success(), "row 1 is changed back in state, which undoes a correction");
}

#[test]
fn the_time_of_another_order_does_not_make_a_correction_outdated() {
    for options in ["", "--key-field id"] {
        let dir = TestDir::new();
        let lines = [r#"{"id":1,"t":1700000005}"#, r#"{"id":2,"t":1700000001}"#, r#"{"id":1,"state":"b"}"#];
        dir.send_lines(&format!("orders --event-time t {options}"), &lines);
        assert_says(
            &dir.run(&format!("{LOAD} --by event-time")).success(),
            "row 1 is replaced by the order of sending",
        );
        assert_eq!(states(&dir), "1b 2");
    }
}

#[test]
fn a_version_with_a_time_in_the_future_or_none_can_be_corrected_for_good() {
    let dir = TestDir::new();
    let old = [r#"{"id":1}"#, r#"{"id":2,"t":4102444800}"#];
    let new = [r#"{"id":1,"state":"b","t":1700000000}"#, r#"{"id":2,"state":"b","t":1700000000}"#];
    for lines in [old, new, old] {
        dir.send_lines("orders --event-time t", &lines);
    }
    dir.run(&format!("{LOAD} --by event-time")).success();
    assert_eq!(states(&dir), "1b 2b");
}

#[test]
fn a_row_that_is_appended_after_a_resend_to_a_new_channel_is_meant() {
    let dir = TestDir::new();
    let load = |words: &str, row: &str| {
        dir.run_with_stdin(&format!("send orders {words}"), row.as_bytes()).success();
        dir.run(LOAD).success()
    };
    let first = r#"{"id":1,"n":1}"#;
    load("--header file=a", first);
    load("--header file=b", r#"{"id":1,"n":2}"#);
    dir.run("rm orders --yes").success();
    assert_says(&load("--header file=a --header may-repeat=a", first), "append the row");
    load("--header file=a", first);
    assert_eq!(select(&dir, "SELECT body FROM orders"), [first]);
}

#[test]
fn an_earlier_version_that_cannot_undo_a_later_one_is_named() {
    let dir = TestDir::new();
    let (right, wrong) =
        (r#"{"id":1,"at":"2020-01-01T00:00:00Z"}"#, r#"{"id":1,"at":"2020-01-02T00:00:00Z"}"#);
    dir.send_lines("orders --event-time at", &[right, wrong, right]);
    let done = dir.run(&format!("{LOAD} --by event-time")).success();
    assert_says(&done, "offset 2: row 1 stays as it is, since it has a later event time");
    let untimed = r#"{"id":1}"#;
    dir.send_lines("orders", &[untimed]);
    dir.send_lines("orders --event-time at", &[r#"{"id":1,"at":"2020-01-03T00:00:00Z"}"#]);
    dir.send_lines("orders", &[untimed]);
    assert_says(
        &dir.run(LOAD).success(),
        "offset 5: row 1 stays as it is, since this version has come before",
    );
}
