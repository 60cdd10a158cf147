//! `netchan load`: a row for each ID, whatever is sent again, killed or restored.

mod columns;
mod rejects;
mod tables;
mod versions;

use std::fs;
use std::io::Write;

use netchan_suite::free_port;
use rusqlite::Connection;

use crate::program::{Output, Process, Random, TestDir, wait_until};
use crate::sigkill::{kills, wait_for_kill};

pub(crate) const LOAD: &str = "load orders shop.db --key-field id";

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

/// Follows the input until `orders` has these states.
fn follow(dir: &TestDir, input: &str, expected: &str) {
    let _sender = dir.spawn(&format!("send orders --follow {input}"));
    let _load = dir.spawn(&format!("{LOAD} --follow"));
    wait_for_states(dir, expected);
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
    dir.send_lines("orders", &lines);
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
fn a_mistyped_channel_leaves_nothing_and_a_corrected_field_loads_what_was_rejected() {
    let dir = TestDir::new();
    dir.send_lines("orders", &[r#"{"id":1}"#]);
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
    dir.send_lines("orders", &[r#"{"id":1}"#]);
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
    dir.send_lines("orders", &[r#"{"id":1}"#]);
    wait_for_states(&dir, "1");
    database(&dir).execute("VACUUM INTO ?1", [dir.path("backup").to_str()]).unwrap();
    let holder = database(&dir);
    holder.execute_batch("BEGIN IMMEDIATE").unwrap();
    dir.send_lines("orders", &[r#"{"id":2}"#]);
    load.wait_for_line("has shop.db locked");
    drop(holder);
    wait_for_states(&dir, "1 2");
    fs::rename(dir.path("backup"), dir.path("shop.db")).unwrap();
    load.wait_for_line("was restored");
    wait_for_states(&dir, "1 2");
    dir.send_lines("orders --seal", &[r#"{"id":3}"#]);
    load.wait().success();
    assert_eq!(states(&dir), "1 2 3");
}

#[test]
fn a_table_of_another_program_ends_the_command_and_loses_nothing() {
    let dir = TestDir::new();
    dir.send_lines("orders", &[r#"{"id":1}"#, r#"{"id":2}"#, r#"{"id":3}"#]);
    let run = |sql| database(&dir).execute_batch(sql).unwrap();
    run("CREATE TABLE orders_rejects (who); INSERT INTO orders_rejects VALUES ('me')");
    assert_says(&dir.run(&format!("{LOAD} --follow")).code(1), "the table orders_rejects exists");
    assert_eq!(select(&dir, "SELECT who FROM orders_rejects"), ["me"]);
    run("DROP TABLE orders_rejects");
    dir.run(LOAD).success();
    assert_eq!(states(&dir), "1 2 3");
}

#[test]
fn partitions_patterns_and_a_channel_that_is_created_again_are_loaded() {
    let dir = TestDir::new();
    dir.send_lines("orders --partitions 2", &[r#"{"id":1}"#, r#"{"id":2}"#]);
    dir.run(LOAD).success();
    assert_says(&dir.run(LOAD).success(), "nothing new");
    let pattern = "load shops/* shop.db --key-field id";
    dir.send_lines("shops/a", &[r#"{"id":3}"#]);
    assert_says(&dir.run(pattern).code(1), "--table");
    dir.run(&format!("{pattern} --table orders")).success();
    dir.run("rm shops/a --yes").success();
    dir.send_lines("shops/a", &[r#"{"id":4}"#]);
    assert_says(&dir.run(&format!("{pattern} --table orders")).success(), "created again");
    assert_eq!(states(&dir), "1 2 3 4");
}

#[test]
fn records_that_were_deleted_before_they_were_loaded_are_a_gap() {
    let dir = TestDir::new();
    dir.send_lines("orders", &[r#"{"id":1}"#, r#"{"id":2}"#]);
    dir.run("truncate orders --before 1 --yes").success();
    dir.run(LOAD).code(3);
    dir.run(LOAD).success();
    assert_eq!(states(&dir), "2");
}

/// Each record changes one of a few rows, so a record that is loaded twice, or not at all, shows in the versions.
#[test]
fn each_record_is_loaded_once_although_the_command_and_the_node_are_killed() {
    let dir = TestDir::new();
    let mut random = Random(0x6c6f_6164);
    let port = free_port();
    let serve = || dir.spawn(&format!("serve --data-dir node --listen 127.0.0.1:{port}"));
    let command = format!("load 127.0.0.1:{port}/orders shop.db --key-field id --follow -q");
    let mut node = serve();
    let mut load = dir.spawn(&command);
    let send = format!("send 127.0.0.1:{port}/orders --seal");
    let (sender, input) = dir.spawn_endless(&send, 1_000, |n| format!("{{\"id\":{},\"n\":{n}}}", n % 7));
    let loaded = |_: &Process| {
        let count = select(&dir, "SELECT CAST(count(*) AS TEXT) FROM orders_versions");
        count.first().map_or(0, |count| count.parse().unwrap())
    };
    for _ in 0..kills() {
        wait_for_kill(&mut load, &mut random, 150, loaded);
        if random.below(4) == 0 {
            node.kill();
            node = serve();
        } else {
            load.kill();
            load = dir.spawn(&command);
        }
    }
    let input = String::from_utf8(input.end()).unwrap();
    sender.wait().success();
    load.wait().success();
    assert!(select(&dir, "SELECT body FROM orders_versions ORDER BY rowid").iter().eq(input.lines()));
    assert_eq!(select(&dir, "SELECT body FROM orders").len(), 7);
}

#[test]
fn a_mistyped_key_field_fails_in_a_shared_table_too_and_can_be_corrected() {
    let dir = TestDir::new();
    dir.send_lines("orders", &[r#"{"id":1}"#]);
    dir.send_lines("more", &[r#"{"id":2}"#]);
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
fn from_start_names_a_row_whose_edit_it_overwrites() {
    let dir = TestDir::new();
    database(&dir)
        .execute_batch("CREATE TABLE orders (id INT PRIMARY KEY, n REAL, name TEXT COLLATE NOCASE)")
        .unwrap();
    dir.send_lines("orders", &[r#"{"id":1,"n":"2","name":"a"}"#, r#"{"id":2,"n":3,"name":7}"#]);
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
fn a_repeat_of_a_deleted_row_and_a_row_of_csv_are_explained() {
    let dir = TestDir::new();
    dir.send_lines("orders", &[r#"{"id":1}"#]);
    dir.run(LOAD).success();
    database(&dir).execute_batch("DELETE FROM orders").unwrap();
    dir.send_lines("orders", &[r#"{"id":1}"#, "2,tea"]);
    let done = dir.run(LOAD).success();
    assert_says(&done, "row 1 was loaded before and then deleted");
    assert_says(&done, "send CSV files with --csv");
    assert_eq!(states(&dir), "");
}
