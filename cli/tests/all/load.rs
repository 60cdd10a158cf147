//! `netchan load`: a row for each ID, whatever is sent again, killed or restored.

use std::fs;
use std::io::Write;
use std::time::Duration;

use rusqlite::Connection;

use crate::program::{Output, Random, TestDir, wait_until};
use crate::sigkill::{assert_interrupted, free_port, kills};

pub(crate) const LOAD: &str = "load orders shop.db --key-field id";

fn send(dir: &TestDir, words: &str, lines: &[&str]) {
    dir.run_with_stdin(&format!("send {words} --listen none"), (lines.join("\n") + "\n").as_bytes())
        .success();
}

fn database(dir: &TestDir) -> Connection {
    Connection::open(dir.path("shop.db")).unwrap()
}

/// The rows of a query for one text. None while the table is missing.
pub(crate) fn select(dir: &TestDir, query: &str) -> Vec<String> {
    let connection = database(dir);
    let Ok(mut statement) = connection.prepare(query) else { return Vec::new() };
    statement.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap).collect()
}

fn states(dir: &TestDir) -> String {
    select(dir, "SELECT id || coalesce(body ->> 'state', '') FROM orders ORDER BY id").join(" ")
}

fn wait_for_states(dir: &TestDir, expected: &str) {
    wait_until(expected, || (states(dir) == expected).then_some(()));
}

#[track_caller]
fn assert_says(output: &Output, text: &str) {
    assert!(output.stderr.contains(text), "{}", output.stderr);
}

#[test]
fn each_id_gets_one_row_and_other_records_are_kept_with_their_reasons() {
    let dir = TestDir::new();
    let lines = [
        "\u{feff}{\"id\":7,\"n\":2}\r",
        r#"{"n":"2.0","ID":"7"}"#,
        r#"{"id":"a'b","n":NaN}"#,
        "",
        "{\"id",
        "{}",
        "{}",
    ];
    send(&dir, "orders", &lines);
    dir.run_with_stdin("send orders", b"\xff\n").success();
    assert_says(&dir.run(LOAD).success(), "2 new, 1 repeated, 4 rejected");
    assert_says(&dir.run(LOAD).success(), "nothing new");
    dir.run(&format!("{LOAD} --from-start")).success();
    assert_eq!(select(&dir, "SELECT body FROM orders"), [r#"{"id":7,"n":2}"#, r#"{"id":"a'b","n":null}"#]);
    assert_eq!(
        select(
            &dir,
            "SELECT times || ' ' || quote(body) || ' ' || substr(reason, 1, 14) FROM orders_rejects"
        ),
        ["1 '{\"id' it is not JSON", "2 '{}' it has no fiel", "1 X'FF' it is not UTF-"]
    );
}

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
    send(&dir, "orders --event-time t", &versions.each_ref().map(String::as_str));
    assert_says(&dir.run(&format!("{LOAD} --by event-time")).success(), "1 new, 1 changed, 1 outdated");
    assert_eq!(states(&dir), "1c");
    send(&dir, "orders", &[r#"{"id":2}"#]);
    assert_says(&dir.run(&format!("{LOAD} --by event-time")).success(), "has no event time");
}

#[test]
fn a_table_of_the_user_gets_the_fields_in_its_columns_and_may_refuse_a_row() {
    let dir = TestDir::new();
    let create = "CREATE TABLE orders (number INTEGER PRIMARY KEY, id TEXT, sum REAL CHECK (sum >= 0), zip TEXT, seen DEFAULT 'no')";
    database(&dir).execute_batch(create).unwrap();
    let lines = [
        r#"{"id":1,"Sum":"2.50","zip":"007"}"#,
        r#"{"id":2,"sum":"","zip":1.10,"more":0}"#,
        r#"{"id":3,"sum":"-1"}"#,
        r#"{"id":4,"sum":"n/a"}"#,
        r#"{"id":1,"sum":3}"#,
    ];
    send(&dir, "orders", &lines);
    assert_says(&dir.run(LOAD).code(1), "run CREATE UNIQUE INDEX orders_id ON orders (id)");
    database(&dir).execute_batch("CREATE UNIQUE INDEX orders_id ON orders (id)").unwrap();
    let loaded = dir.run(LOAD).success();
    assert_says(&loaded, "has no column of its own for \"more\"");
    assert_says(&loaded, "which is no number");
    assert_says(&loaded, "CHECK constraint failed");
    let rows = select(&dir, "SELECT concat_ws(' ', number, id, quote(sum), quote(zip), seen) FROM orders");
    assert_eq!(rows, ["1 1 3.0 NULL no", "2 2 NULL '1.10' no"]);
    send(&dir, "orders", &[r#"{"id":4,"sum":1}"#]);
    dir.run(LOAD).success();
    assert_eq!(select(&dir, "SELECT id FROM orders_rejects"), ["3"]);
}

#[test]
fn a_mistyped_channel_leaves_nothing_and_a_corrected_field_loads_what_was_rejected() {
    let dir = TestDir::new();
    send(&dir, "orders", &[r#"{"id":1}"#]);
    assert_says(&dir.run("load ordrs shop.db --key-field id").code(1), "there is no channel ordrs");
    assert!(!dir.path("shop.db").exists());
    assert_says(&dir.run("load orders shop.db --key-field di").code(1), "it has no field di");
    dir.run("load orders shop.db --key-field di").code(1);
    assert_says(&dir.run(LOAD).success(), "1 new");
    assert_eq!((states(&dir), select(&dir, "SELECT body FROM orders_rejects")), ("1".into(), vec![]));
    assert_says(&dir.run("load orders shop.db --key-field item").code(1), "was loaded with --key-field id");
}

#[test]
fn deleted_rows_come_back_only_with_from_start_or_a_new_table() {
    let dir = TestDir::new();
    send(&dir, "orders", &[r#"{"id":1}"#]);
    dir.run(LOAD).success();
    for (sql, words, expected) in [
        ("DELETE FROM orders", "", ""),
        ("", "--decimal-comma", ""),
        ("", "--from-start", "1"),
        ("DROP TABLE orders; CREATE TABLE orders (id UNIQUE, body)", "", "1"),
        (
            "DROP TABLE orders; CREATE TABLE orders (id UNIQUE, body); INSERT INTO orders VALUES ('0', '{}')",
            "",
            "0 1",
        ),
    ] {
        database(&dir).execute_batch(sql).unwrap();
        dir.run(&format!("{LOAD} {words}")).success();
        assert_eq!(states(&dir), expected, "{sql}");
    }
}

#[test]
fn a_running_command_fills_a_database_that_is_restored_waits_for_a_lock_and_ends_with_the_seal() {
    let dir = TestDir::new();
    let mut load = dir.spawn(&format!("{LOAD} --follow"));
    let mut serve = dir.spawn("serve --listen 127.0.0.1:0");
    serve.wait_for_line("netchan: serving");
    send(&dir, "orders", &[r#"{"id":1}"#]);
    wait_for_states(&dir, "1");
    database(&dir).execute("VACUUM INTO ?1", [dir.path("backup").to_str()]).unwrap();
    let holder = database(&dir);
    holder.execute_batch("BEGIN IMMEDIATE").unwrap();
    send(&dir, "orders", &[r#"{"id":2}"#]);
    load.wait_for_line("has shop.db locked");
    drop(holder);
    wait_for_states(&dir, "1 2");
    fs::rename(dir.path("backup"), dir.path("shop.db")).unwrap();
    load.wait_for_line("was restored");
    wait_for_states(&dir, "1 2");
    send(&dir, "orders --seal", &[r#"{"id":3}"#]);
    load.wait().success();
    assert_eq!(states(&dir), "1 2 3");
}

#[test]
fn records_that_are_read_again_or_late_undo_nothing_and_fill_new_columns() {
    let dir = TestDir::new();
    send(&dir, "old", &[r#"{"id":1,"state":"old"}"#]);
    send(&dir, "orders", &[r#"{"id":1,"state":"a"}"#]);
    send(&dir, "orders -H file=b", &[r#"{"id":1,"state":"b"}"#]);
    send(&dir, "orders -H file=c", &[r#"{"id":1,"state":"c"}"#]);
    send(&dir, "orders -H may-repeat=b", &[r#"{"State":"b","id":"1"}"#]);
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
fn a_table_of_another_program_and_a_trigger_that_rolls_back_end_the_command_and_lose_nothing() {
    let dir = TestDir::new();
    send(&dir, "orders", &[r#"{"id":1}"#, r#"{"id":2}"#, r#"{"id":3}"#]);
    let run = |sql| database(&dir).execute_batch(sql).unwrap();
    run("CREATE TABLE orders_rejects (who); INSERT INTO orders_rejects VALUES ('me')");
    assert_says(&dir.run(&format!("{LOAD} --follow")).code(1), "the table orders_rejects exists");
    assert_eq!(select(&dir, "SELECT who FROM orders_rejects"), ["me"]);
    run("DROP TABLE orders_rejects; CREATE TABLE orders (id UNIQUE, body);
        CREATE TRIGGER no BEFORE INSERT ON orders WHEN new.id = '2' BEGIN SELECT RAISE(ROLLBACK, 'no'); END");
    assert_says(&dir.run(LOAD).code(1), "rolled the transaction back at the ID 2");
    run("DROP TRIGGER no");
    dir.run(LOAD).success();
    assert_eq!(states(&dir), "1 2 3");
}

#[test]
fn a_decimal_comma_is_read_only_if_it_is_announced() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id PRIMARY KEY, n REAL)").unwrap();
    let rows = ["2.500", "4,50", "-1.234,5", "1,234.50", "4.50", "0.125", "1,234"]
        .map(|n| format!(r#"{{"id":"x{n}","n":"{n}"}}"#));
    send(&dir, "orders", &rows.each_ref().map(String::as_str));
    let numbers = || select(&dir, "SELECT quote(n) FROM orders ORDER BY rowid").join(" ");
    assert_says(&dir.run(LOAD).success(), "--decimal-comma");
    assert_eq!(numbers(), "2.5 1234.5 4.5 0.125");
    send(&dir, "orders", &[r#"{"id":"y","n":"2.500"}"#]);
    let again = dir.run(&format!("{LOAD} --decimal-comma")).success();
    assert_says(&again, "\"2.500\", which has a point");
    assert_says(&again, "\"1,234\" is loaded as 1.234, not as 1234");
    assert_says(&again, "Its row stays as it was loaded before");
    assert_eq!(numbers(), "2.5 1234.5 4.5 0.125 4.5 -1234.5 1.234");
    send(&dir, "orders", &[r#"{"id":"z","n":"7,5"}"#]);
    assert_says(&dir.run(LOAD).success(), "going on with --decimal-comma");
    assert!(numbers().ends_with(" 7.5"));
    assert_says(&dir.run(&format!("{LOAD} --from-start")).success(), "going on with --decimal-comma");
    send(&dir, "orders", &[r#"{"id":"zz","n":"8,5"}"#]);
    assert_says(&dir.run(&format!("{LOAD} --decimal-point")).success(), "has a comma");
    assert_says(&dir.run(&format!("{LOAD} --filter json.m>0")).success(), "no record matched");
}

#[test]
fn the_last_record_wins_in_a_channel_that_is_created_again_and_among_several_channels() {
    let dir = TestDir::new();
    let (a, b) = (r#"{"id":1,"state":"a"}"#, r#"{"id":1,"state":"b"}"#);
    for (words, line, expected) in
        [("", a, "1a"), ("-H file=f", b, "1b"), ("", a, "1a"), ("-H file=g", b, "1b")]
    {
        send(&dir, &format!("orders {words}"), &[line]);
        dir.run(LOAD).success();
        assert_eq!(states(&dir), expected);
        dir.run("rm orders --yes").success();
    }
    for (channel, line) in [("one", a), ("two", b), ("one", a)] {
        send(&dir, channel, &[line]);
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
        send(&dir, "orders", &lines.each_ref().map(String::as_str));
        send(&dir, "orders", &[r#"{"id":20261226120000000001}"#]);
        dir.run(LOAD).success();
        assert_eq!(states(&dir), if other == "007" { "7a" } else { "20261226120000000001 7a" });
    }
}

#[test]
fn partitions_patterns_and_a_channel_that_is_created_again_are_loaded() {
    let dir = TestDir::new();
    send(&dir, "orders --partitions 2", &[r#"{"id":1}"#, r#"{"id":2}"#]);
    dir.run(LOAD).success();
    assert_says(&dir.run(LOAD).success(), "nothing new");
    let pattern = "load shops/* shop.db --key-field id";
    send(&dir, "shops/a", &[r#"{"id":3}"#]);
    assert_says(&dir.run(pattern).code(1), "--table");
    dir.run(&format!("{pattern} --table orders")).success();
    dir.run("rm shops/a --yes").success();
    send(&dir, "shops/a", &[r#"{"id":4}"#]);
    assert_says(&dir.run(&format!("{pattern} --table orders")).success(), "created again");
    assert_eq!(states(&dir), "1 2 3 4");
}

#[test]
fn records_that_were_deleted_before_they_were_loaded_are_a_gap() {
    let dir = TestDir::new();
    send(&dir, "orders", &[r#"{"id":1}"#, r#"{"id":2}"#]);
    dir.run("truncate orders --before 1 --yes").success();
    dir.run(LOAD).code(3);
    dir.run(LOAD).success();
    assert_eq!(states(&dir), "2");
}

/// Each record changes one of a few rows, so a record that is loaded twice, or not at all, shows in the versions.
#[test]
fn each_record_is_loaded_once_although_the_command_and_the_node_are_killed() {
    let dir = TestDir::new();
    let (mut random, port, count) = (Random(0x6c6f_6164), free_port(), kills() * 200);
    let input: String = (0..count).map(|n| format!("{{\"id\":{},\"n\":{n}}}\n", n % 7)).collect();
    fs::write(dir.path("input"), &input).unwrap();
    let serve = || dir.spawn(&format!("serve --data-dir node --listen 127.0.0.1:{port}"));
    let command = format!("load 127.0.0.1:{port}/orders shop.db --key-field id --follow -q");
    let (mut node, mut load, mut middle) = (serve(), dir.spawn(&command), 0);
    let sender = dir.spawn(&format!("send 127.0.0.1:{port}/orders input --seal --rate 2000"));
    for _ in 0..kills() {
        std::thread::sleep(Duration::from_micros(random.below(200_000)));
        middle += u64::from(load.is_running());
        if random.below(4) == 0 {
            node.kill();
            node = serve();
        } else {
            load.kill();
            load = dir.spawn(&command);
        }
    }
    sender.wait().success();
    load.wait().success();
    assert_interrupted(middle);
    assert!(select(&dir, "SELECT body FROM orders_versions ORDER BY rowid").iter().eq(input.lines()));
    assert_eq!(select(&dir, "SELECT body FROM orders").len(), 7);
}

/// Follows the input until `orders` has these states.
fn follow(dir: &TestDir, input: &str, expected: &str) {
    let _sender = dir.spawn(&format!("send orders --follow {input}"));
    let _load = dir.spawn(&format!("{LOAD} --follow"));
    wait_for_states(dir, expected);
}

#[test]
fn an_export_that_a_spreadsheet_saves_again_undoes_no_correction_and_has_the_last_word_on_its_own_rows() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id TEXT PRIMARY KEY, sum REAL, body)").unwrap();
    let export = "a.csv --csv --file-header file";
    fs::write(dir.path("a.csv"), "id,state,sum\n1,a,4.50\n2,a,n/a\n3,a,1\n3,b,1\n").unwrap();
    follow(&dir, export, "1a 3b");
    send(&dir, "orders", &[r#"{"id":1,"state":"b"}"#, r#"{"id":2,"state":"b"}"#]);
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
    send(&dir, "orders", &[r#"{"id":6000,"state":"b"}"#]);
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
fn a_mistyped_key_field_fails_in_a_shared_table_too_and_can_be_corrected() {
    let dir = TestDir::new();
    send(&dir, "orders", &[r#"{"id":1}"#]);
    send(&dir, "more", &[r#"{"id":2}"#]);
    dir.run(LOAD).success();
    let more = "load more shop.db --table orders --key-field";
    let mut follower = dir.spawn(&format!("{more} idd --follow"));
    follower.wait_for_line("no field idd");
    follower.signal("TERM");
    follower.wait().code(143);
    assert_says(&dir.run(&format!("{more} idd")).code(1), "check --key-field");
    dir.run(&format!("{more} id")).success();
    assert_eq!(states(&dir), "1 2");
}

#[test]
fn an_id_that_its_column_would_round_is_rejected() {
    for (kind, id) in [("REAL", "9007199254740993"), ("STRING", "20261226120000000001")] {
        let dir = TestDir::new();
        database(&dir).execute_batch(&format!("CREATE TABLE orders (id {kind} PRIMARY KEY, body)")).unwrap();
        send(&dir, "orders", &[r#"{"id":1}"#, &format!(r#"{{"id":{id}}}"#)]);
        assert_says(&dir.run(LOAD).success(), "too many digits");
    }
}

#[test]
fn a_version_without_an_event_time_is_not_replaced_by_an_older_one() {
    let dir = TestDir::new();
    send(&dir, "orders --event-time t", &[r#"{"id":1,"state":"a","t":1700000005}"#]);
    send(&dir, "orders", &[r#"{"id":1,"state":"b"}"#]);
    send(&dir, "orders --event-time t", &[r#"{"id":1,"state":"c","t":1700000001}"#]);
    for options in ["", "--from-start"] {
        dir.run(&format!("{LOAD} --by event-time {options}")).success();
        assert_eq!((states(&dir), select(&dir, "SELECT body FROM orders_versions").len()), ("1b".into(), 3));
    }
}

#[test]
fn a_field_finds_its_column_in_any_case_and_a_table_of_an_earlier_release_is_loaded_on() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id TEXT PRIMARY KEY, größe)").unwrap();
    send(&dir, "orders", &[r#"{"id":1,"GRÖßE":1}"#]);
    dir.run(LOAD).success();
    database(&dir).execute_batch("ALTER TABLE orders_versions RENAME file TO resent_from").unwrap();
    send(&dir, "orders", &[r#"{"id":2}"#]);
    dir.run(LOAD).success();
    assert_eq!(select(&dir, "SELECT quote(größe) FROM orders"), ["1", "NULL"]);
}

#[test]
fn a_file_that_is_sent_again_and_has_the_current_version_may_change_it_back() {
    let dir = TestDir::new();
    let [a, b] = [r#"{"id":1,"state":"a"}"#, r#"{"id":1,"state":"b"}"#];
    send(&dir, "orders", &[a, b]);
    send(&dir, "orders -H may-repeat=f", &[a, b, a]);
    dir.run(LOAD).success();
    assert_eq!(states(&dir), "1a");
    send(&dir, "orders", &[b]);
    send(&dir, "orders -H may-repeat=f", &[a, b, a]);
    dir.run(LOAD).success();
    assert_eq!(states(&dir), "1b");
}

#[test]
fn files_that_are_sent_to_a_channel_that_was_lost_undo_no_correction() {
    let dir = TestDir::new();
    fs::write(dir.path("a.csv"), "id,state\n1,a\n").unwrap();
    let sender = dir.spawn("send orders --follow a.csv --csv --acks");
    sender.wait_for_stdout(2);
    let has_place = |file: fs::DirEntry| {
        file.path().extension().is_none()
            && fs::read(file.path()).is_ok_and(|text| text.starts_with(b"place1 1 "))
    };
    wait_until("the place", || {
        fs::read_dir(dir.path("data/followed")).ok()?.flatten().any(has_place).then_some(())
    });
    drop(sender);
    send(&dir, "orders", &[r#"{"id":1,"state":"b"}"#]);
    dir.run(LOAD).success();
    dir.run("rm orders --yes").success();
    fs::write(dir.path("a.csv"), "id,state\n1,a\n2,a\n").unwrap();
    follow(&dir, "a.csv --csv", "1b 2a");
}

#[test]
fn a_deleted_database_gets_the_columns_and_constraints_of_its_table_again() {
    let dir = TestDir::new();
    let create =
        "CREATE TABLE orders (id TEXT, n CHECK (n > 0), body); CREATE UNIQUE INDEX by_id ON orders (id)";
    database(&dir).execute_batch(create).unwrap();
    send(&dir, "orders", &[r#"{"id":1,"n":1}"#, r#"{"id":2,"n":0}"#, r#"{"id":3,"n":3}"#]);
    let mut load = dir.spawn(&format!("{LOAD} --follow"));
    wait_for_states(&dir, "1 3");
    fs::remove_file(dir.path("shop.db")).unwrap();
    load.wait_for_line("restored or deleted");
    wait_for_states(&dir, "1 3");
    assert_eq!(select(&dir, "SELECT quote(n) FROM orders"), ["1", "3"]);
    database(&dir).execute_batch("ALTER TABLE orders RENAME TO old").unwrap();
    wait_for_states(&dir, "1 3");
}

#[test]
fn a_repeat_does_not_remove_the_reject_of_an_ambiguous_number() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id PRIMARY KEY, n INT)").unwrap();
    for words in ["orders", "orders -H may-repeat=f"] {
        send(&dir, words, &[r#"{"id":1,"n":"1.000"}"#]);
    }
    dir.run(LOAD).success();
    dir.run(&format!("{LOAD} --decimal-comma")).success();
    assert_eq!(select(&dir, "SELECT id FROM orders_rejects"), ["1"]);
}

#[test]
fn a_run_reads_all_records_again_after_one_with_another_clock() {
    let dir = TestDir::new();
    send(
        &dir,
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
    let export = || send(&dir, "orders -H file=a.csv", &[r#"{"id":1,"state":"a"}"#]);
    let loaded = |options| {
        dir.run(&format!("{LOAD} {options}")).success();
        states(&dir)
    };
    export();
    send(&dir, "orders", &[r#"{"id":1,"state":"b"}"#]);
    assert_eq!(loaded(""), "1b");
    dir.run("rm orders --yes").success();
    export();
    assert_eq!([loaded(""), loaded("--from-start")], ["1b", "1b"]);
    export();
    assert_eq!(loaded(""), "1b");
    send(&dir, "other -H file=a.csv", &[r#"{"id":1,"state":"a"}"#]);
    dir.run("load other shop.db --key-field id --table orders").success();
    assert_eq!(states(&dir), "1a");
}

#[test]
fn from_start_names_a_row_whose_edit_it_overwrites() {
    let dir = TestDir::new();
    database(&dir)
        .execute_batch("CREATE TABLE orders (id INT PRIMARY KEY, n REAL, name TEXT COLLATE NOCASE)")
        .unwrap();
    send(&dir, "orders", &[r#"{"id":1,"n":"2","name":"a"}"#, r#"{"id":2,"n":3,"name":7}"#]);
    dir.run(LOAD).success();
    database(&dir).execute_batch("UPDATE orders SET name = 'A' WHERE id = 1").unwrap();
    let again = dir.run(&format!("{LOAD} --from-start")).success();
    assert_says(&again, "row 1 is written again");
    assert_says(&again, "1 changed, 1 repeated");
}

#[test]
fn an_export_that_begins_with_only_its_header_is_no_rotation_of_its_namesake() {
    let dir = TestDir::new();
    fs::create_dir(dir.path("exports")).unwrap();
    fs::write(dir.path("exports/till.csv"), "id,state\n1,a\n").unwrap();
    let _sender = dir.spawn("send orders --follow exports --csv");
    let _load = dir.spawn(&format!("{LOAD} --follow"));
    wait_for_states(&dir, "1a");
    fs::write(dir.path("exports/till-2.csv"), "id,state\n").unwrap();
    fs::write(dir.path("exports/web.csv"), "id,state\n2,a\n").unwrap();
    wait_for_states(&dir, "1a 2a");
    fs::write(dir.path("exports/till-2.csv"), "id,state\n3,a\n").unwrap();
    wait_for_states(&dir, "1a 2a 3a");
}

#[test]
fn a_file_that_is_sent_again_changes_no_row_back_and_forth() {
    let dir = TestDir::new();
    let create = "CREATE TABLE orders (id PRIMARY KEY, body); CREATE TABLE changes (id);
        CREATE TRIGGER noted AFTER UPDATE ON orders BEGIN INSERT INTO changes VALUES (new.id); END";
    database(&dir).execute_batch(create).unwrap();
    let others = vec![r#"{"id":2}"#; 5000].join("\n");
    let lines = [r#"{"id":1,"state":"a"}"#, &others, r#"{"id":1,"state":"b"}"#];
    send(&dir, "orders -H file=f", &lines);
    send(&dir, "orders -H may-repeat=f", &lines);
    dir.run(LOAD).success();
    assert_eq!((states(&dir), select(&dir, "SELECT id FROM changes").len()), ("1b 2".into(), 1));
    send(&dir, "orders -H may-repeat=f", &lines[..2]);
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
    send(&dir, "orders -H file=f", &[a, b]);
    send(&dir, "orders -H may-repeat=f", &[a, r#"{"id":2,"state":"b"}"#]);
    send(&dir, "orders -H may-repeat=g", &[b]);
    dir.run(LOAD).success();
    assert_eq!(states(&dir), "1a 2b");
}

#[test]
fn a_new_file_that_undoes_a_correction_gets_a_warning() {
    let dir = TestDir::new();
    for (words, state) in [("-H file=a.csv", "a"), ("", "b"), ("-H file=copy.csv", "a")] {
        send(&dir, &format!("orders {words}"), &[&format!(r#"{{"id":1,"state":"{state}"}}"#)]);
    }
    assert_says(&dir.run(&format!("{LOAD} -q")).success(), "(copy.csv): row 1 is changed back");
}

#[test]
fn an_export_that_was_brought_up_to_date_can_take_the_correction_back() {
    let dir = TestDir::new();
    for (words, state) in
        [("file=a.csv", "a"), ("file=b.jsonl", "b"), ("may-repeat=a.csv", "b"), ("may-repeat=a.csv", "a")]
    {
        send(&dir, &format!("orders -H {words}"), &[&format!(r#"{{"id":1,"state":"{state}"}}"#)]);
    }
    dir.run(LOAD).success();
    assert_eq!(states(&dir), "1a");
}

#[test]
fn a_reject_stays_corrected_when_its_channel_is_created_again() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id PRIMARY KEY, n INT)").unwrap();
    let (bad, good) = (r#"{"id":1,"n":"two"}"#, r#"{"id":1,"n":2}"#);
    send(&dir, "orders -H file=a.csv", &[r#"{"id":2}"#, bad]);
    dir.run(LOAD).success();
    dir.run("rm orders --yes").success();
    send(&dir, "orders", &[good]);
    send(&dir, "orders -H file=a.csv", &[bad]);
    dir.run(LOAD).success();
    assert_eq!(select(&dir, "SELECT body FROM orders_rejects"), [""; 0]);
}

#[test]
fn true_is_a_flag_and_no_amount() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id PRIMARY KEY, sum REAL, paid INTEGER)").unwrap();
    send(
        &dir,
        "orders",
        &[r#"{"id":1,"sum":true}"#, r#"{"id":2,"sum":"FALSE"}"#, r#"{"id":3,"paid":"true"}"#],
    );
    assert_says(&dir.run(LOAD).success(), "1 new, 2 rejected");
    assert_eq!(select(&dir, "SELECT quote(paid) FROM orders"), ["1"]);
}

#[test]
fn a_file_that_is_sent_again_after_a_restore_undoes_no_correction() {
    let dir = TestDir::new();
    let (old, new) = (r#"{"id":1,"state":"a"}"#, r#"{"id":1,"state":"b"}"#);
    send(&dir, "orders", &[r#"{"id":2}"#]);
    let copy =
        std::process::Command::new("cp").arg("-a").args([dir.path("data"), dir.path("backup")]).status();
    assert!(copy.unwrap().success());
    send(&dir, "orders -H file=export", &[old]);
    send(&dir, "orders -H file=lines", &[new]);
    dir.run(LOAD).success();
    fs::remove_dir_all(dir.path("data")).unwrap();
    fs::rename(dir.path("backup"), dir.path("data")).unwrap();
    send(&dir, "orders -H file=lines", &[new]);
    send(&dir, "orders -H file=export", &[old]);
    dir.run(LOAD).code(4);
    assert_eq!(states(&dir), "1b 2");
}

#[test]
fn a_new_export_that_undoes_a_correction_is_named_and_a_compressed_one_undoes_none() {
    let dir = TestDir::new();
    let (export, correction) = (r#"{"id":1,"state":"a","day":1}"#, r#"{"id":1,"state":"b"}"#);
    send(&dir, "orders -H file=a.csv", &[export]);
    send(&dir, "orders -H file=lines", &[correction]);
    send(&dir, "orders -H file=a.csv.gz", &[export]);
    dir.run(LOAD).success();
    assert_eq!(states(&dir), "1b");
    send(&dir, "orders -H file=a.csv", &[r#"{"id":1,"state":"a","day":2}"#]);
    assert_says(&dir.run(LOAD).success(), "row 1 is changed back in state, which undoes a correction");
}

#[test]
fn a_damaged_record_leaves_the_rejects_when_it_is_repaired() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id INTEGER PRIMARY KEY, item, itme)").unwrap();
    send(&dir, "orders", &[r#"{"id":1,"item":"te"#, r#"{"id":"x"}"#, r#"{"id":1,"item":"tea"}"#]);
    let done = dir.run(LOAD).success();
    assert_says(&done, "no field for these columns of the table orders: itme\n");
    assert_says(&done, "2 rejected. orders_rejects has 1 row now");
    assert_says(&dir.run(&format!("{LOAD} --decimal-comma")).success(), "repaired are named again");
    assert_eq!(select(&dir, "SELECT id || substr(reason, 7, 13) FROM orders_rejects"), ["x is no number"]);
}

#[test]
fn a_repeat_of_a_deleted_row_and_a_row_of_csv_are_explained() {
    let dir = TestDir::new();
    send(&dir, "orders", &[r#"{"id":1}"#]);
    dir.run(LOAD).success();
    database(&dir).execute_batch("DELETE FROM orders").unwrap();
    send(&dir, "orders", &[r#"{"id":1}"#, "2,tea"]);
    let done = dir.run(LOAD).success();
    assert_says(&done, "row 1 was loaded before and then deleted");
    assert_says(&done, "send CSV files with --csv");
    assert_eq!(states(&dir), "");
}

#[test]
fn the_time_of_another_order_does_not_make_a_correction_outdated() {
    for options in ["", "--key-field id"] {
        let dir = TestDir::new();
        let lines = [r#"{"id":1,"t":1700000005}"#, r#"{"id":2,"t":1700000001}"#, r#"{"id":1,"state":"b"}"#];
        send(&dir, &format!("orders --event-time t {options}"), &lines);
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
        send(&dir, "orders --event-time t", &lines);
    }
    dir.run(&format!("{LOAD} --by event-time")).success();
    assert_eq!(states(&dir), "1b 2b");
}

#[test]
fn a_pattern_gets_no_decimal_comma_from_one_of_its_channels() {
    let dir = TestDir::new();
    let load = |words: &str| dir.run(&format!("load {words} shop.db --key-field id --table orders"));
    for (channel, options) in [("k/us", ""), ("k/de", "--decimal-comma")] {
        send(&dir, channel, &[r#"{"id":1}"#]);
        load(&format!("{channel} {options}")).success();
    }
    assert_says(&load("k/*").code(1), "only some of these channels");
}

#[test]
fn an_older_version_leaves_a_newer_one_in_the_rejects_also_of_an_earlier_release() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id PRIMARY KEY, n REAL)").unwrap();
    let rejects = |lines: &[&str]| {
        send(&dir, "orders --event-time t", lines);
        dir.run(&format!("{LOAD} --by event-time")).success();
        select(&dir, "SELECT id FROM orders_rejects").len()
    };
    assert_eq!(rejects(&[r#"{"id":2,"t":1700000000}"#]), 0);
    database(&dir).execute_batch("ALTER TABLE orders_rejects DROP event_time").unwrap();
    assert_eq!(rejects(&[r#"{"id":1,"n":"x","t":1700000005}"#, r#"{"id":1,"n":1,"T":1700000001}"#]), 1);
    assert_eq!(rejects(&[r#"{"id":1,"n":2,"t":1700000005}"#]), 0);
}

#[test]
fn a_running_command_takes_the_decimal_comma_of_a_run_beside_it() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id TEXT PRIMARY KEY, n REAL)").unwrap();
    let wait_for = |expected: &str| {
        wait_until(expected, || {
            (select(&dir, "SELECT '' || n FROM orders").join(" ") == expected).then_some(())
        });
    };
    send(&dir, "orders", &[r#"{"id":1,"n":"1.5"}"#]);
    let _running = dir.spawn(&format!("{LOAD} --follow"));
    wait_for("1.5");
    dir.run(&format!("{LOAD} --decimal-comma")).success();
    send(&dir, "orders", &[r#"{"id":2,"n":"2,5"}"#]);
    wait_for("1.5 2.5");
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
fn a_repaired_line_that_undoes_a_correction_from_another_file_is_named() {
    let dir = TestDir::new();
    send(&dir, "orders -H file=a.csv -H invalid-line=bad --key 6", &["6,M?ller"]);
    send(&dir, "orders -H file=b.jsonl", &[r#"{"id":6,"state":"paid"}"#]);
    send(&dir, "orders -H file=a.csv -H may-repeat=a.csv", &[r#"{"id":6,"state":"new"}"#]);
    assert_says(&dir.run(LOAD).success(), "undoes a correction");
    assert_eq!(states(&dir), "6new");
}

#[test]
fn an_id_that_is_a_formula_is_named() {
    let dir = TestDir::new();
    send(&dir, "orders", &[r#"{"id":"=\"007\""}"#]);
    assert_says(&dir.run(LOAD).success(), "the ID =\"007\" is a spreadsheet's formula");
}

#[test]
fn a_line_after_nul_bytes_can_be_read_in_the_rejects_until_it_is_sent_again() {
    let dir = TestDir::new();
    let rejects = || {
        dir.run(LOAD).success();
        select(&dir, "SELECT id || body FROM orders_rejects")
    };
    send(&dir, "orders", &[r#"{"id":1}"#, "\0\0\0{\"id\":7}"]);
    assert_eq!(rejects(), [r#"7{"id":7}"#]);
    send(&dir, "orders", &[r#"{"id":7}"#]);
    assert_eq!((rejects().len(), states(&dir)), (0, "1 7".into()));
}

#[test]
fn an_export_that_has_lost_a_column_is_named() {
    let dir = TestDir::new();
    database(&dir).execute("CREATE TABLE orders (id TEXT PRIMARY KEY, amount REAL, note TEXT)", []).unwrap();
    send(&dir, "orders -H file=a.csv", &[r#"{"id":1,"amount":2}"#]);
    send(&dir, "orders -H file=b.jsonl", &[r#"{"id":2}"#]);
    send(&dir, "orders -H file=c.csv", &[r#"{"id":3}"#, r#"{"id":4}"#]);
    let said = dir.run(LOAD).success().stderr;
    let named: Vec<_> = said.lines().filter(|line| line.contains("lacks columns")).collect();
    assert!(matches!(named[..], [line] if line.contains("c.csv") && line.ends_with(": amount")), "{said}");
}

#[test]
fn lines_that_a_sender_has_lost_stay_in_the_rejects_until_the_user_deletes_them() {
    let dir = TestDir::new();
    send(&dir, "orders --header after-loss=o.jsonl --header file=o.jsonl", &[r#"{"id":1}"#]);
    send(&dir, "orders --header file=o.jsonl", &[r#"{"id":1,"state":"paid"}"#]);
    for load in [LOAD.to_owned(), format!("{LOAD} --from-start")] {
        dir.run(&load).success();
        let reasons = select(&dir, "SELECT reason FROM orders_rejects");
        assert!(
            matches!(&reasons[..], [one] if one.contains("lines of o.jsonl may be missing")),
            "{reasons:?}"
        );
    }
    assert_eq!(states(&dir), "1paid");
}

#[test]
fn two_rows_that_have_run_together_stay_in_the_rejects_when_the_first_is_corrected() {
    let dir = TestDir::new();
    let joined = [
        "101,a,2.5102,b,3",
        "103,a104,b,3",
        r#"105,"Lee, A106,"Lee, B",3"#,
        "A-99,a,2.5A-100,b,3",
        "f207,Annc0fe,b,3",
    ];
    let rows = [&["id,name,sum"], &joined[..], &["ORD107,Lee, Ann,3", "108,a,1,,", "109,a,1"]].concat();
    send(&dir, "orders --csv --key-field id --mark-invalid", &rows);
    let corrections =
        ["101", "103", "105", "A-99", "f207", "ORD107", "108"].map(|id| format!(r#"{{"id":"{id}"}}"#));
    send(&dir, "orders", &corrections.each_ref().map(String::as_str));
    dir.run(LOAD).success();
    assert_eq!(select(&dir, "SELECT body FROM orders_rejects ORDER BY body"), joined);
}

#[test]
fn an_earlier_version_that_cannot_undo_a_later_one_is_named() {
    let dir = TestDir::new();
    let (right, wrong) =
        (r#"{"id":1,"at":"2020-01-01T00:00:00Z"}"#, r#"{"id":1,"at":"2020-01-02T00:00:00Z"}"#);
    send(&dir, "orders --event-time at", &[right, wrong, right]);
    let done = dir.run(&format!("{LOAD} --by event-time")).success();
    assert_says(&done, "offset 2: row 1 stays as it is, since it has a later event time");
    let untimed = r#"{"id":1}"#;
    send(&dir, "orders", &[untimed]);
    send(&dir, "orders --event-time at", &[r#"{"id":1,"at":"2020-01-03T00:00:00Z"}"#]);
    send(&dir, "orders", &[untimed]);
    assert_says(
        &dir.run(LOAD).success(),
        "offset 5: row 1 stays as it is, since this version has come before",
    );
}

#[test]
fn a_wrong_key_field_that_has_a_column_is_told_the_right_one() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id TEXT PRIMARY KEY, item)").unwrap();
    send(&dir, "orders", &[r#"{"id":1,"item":"tea"}"#]);
    dir.run(LOAD).success();
    assert_says(&dir.run("load orders shop.db --key-field item").code(1), "was loaded with --key-field id");
}
