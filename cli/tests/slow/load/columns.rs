//! How fields become the values of columns.

use super::*;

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
    dir.send_lines("orders", &lines);
    assert_says(&dir.run(LOAD).code(1), "run CREATE UNIQUE INDEX orders_id ON orders (id)");
    database(&dir).execute_batch("CREATE UNIQUE INDEX orders_id ON orders (id)").unwrap();
    let loaded = dir.run(LOAD).success();
    assert_says(&loaded, "has no column of its own for \"more\"");
    assert_says(&loaded, "which is no number");
    assert_says(&loaded, "CHECK constraint failed");
    let rows = select(&dir, "SELECT concat_ws(' ', number, id, quote(sum), quote(zip), seen) FROM orders");
    assert_eq!(rows, ["1 1 3.0 NULL no", "2 2 NULL '1.10' no"]);
    dir.send_lines("orders", &[r#"{"id":4,"sum":1}"#]);
    dir.run(LOAD).success();
    assert_eq!(select(&dir, "SELECT id FROM orders_rejects"), ["3"]);
}

#[test]
fn a_decimal_comma_is_read_only_if_it_is_announced() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id PRIMARY KEY, n REAL)").unwrap();
    let rows = ["2.500", "4,50", "-1.234,5", "1,234.50", "4.50", "0.125", "1,234"]
        .map(|n| format!(r#"{{"id":"x{n}","n":"{n}"}}"#));
    dir.send_lines("orders", &rows.each_ref().map(String::as_str));
    let numbers = || select(&dir, "SELECT quote(n) FROM orders ORDER BY rowid").join(" ");
    assert_says(&dir.run(LOAD).success(), "--decimal-comma");
    assert_eq!(numbers(), "2.5 1234.5 4.5 0.125");
    dir.send_lines("orders", &[r#"{"id":"y","n":"2.500"}"#]);
    let again = dir.run(&format!("{LOAD} --decimal-comma")).success();
    assert_says(&again, "\"2.500\", which has a point");
    assert_says(&again, "\"1,234\" is loaded as 1.234, not as 1234");
    assert_says(&again, "Its row stays as it was loaded before");
    assert_eq!(numbers(), "2.5 1234.5 4.5 0.125 4.5 -1234.5 1.234");
    dir.send_lines("orders", &[r#"{"id":"z","n":"7,5"}"#]);
    assert_says(&dir.run(LOAD).success(), "going on with --decimal-comma");
    assert!(numbers().ends_with(" 7.5"));
    assert_says(&dir.run(&format!("{LOAD} --from-start")).success(), "going on with --decimal-comma");
    dir.send_lines("orders", &[r#"{"id":"zz","n":"8,5"}"#]);
    assert_says(&dir.run(&format!("{LOAD} --decimal-point")).success(), "has a comma");
    assert_says(&dir.run(&format!("{LOAD} --filter json.m>0")).success(), "no record matched");
}

#[test]
fn an_id_that_its_column_would_round_is_rejected() {
    for (kind, id) in [("REAL", "9007199254740993"), ("STRING", "20261226120000000001")] {
        let dir = TestDir::new();
        database(&dir).execute_batch(&format!("CREATE TABLE orders (id {kind} PRIMARY KEY, body)")).unwrap();
        dir.send_lines("orders", &[r#"{"id":1}"#, &format!(r#"{{"id":{id}}}"#)]);
        assert_says(&dir.run(LOAD).success(), "too many digits");
    }
}

#[test]
fn a_field_finds_its_column_in_any_case_and_a_table_of_an_earlier_release_is_loaded_on() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id TEXT PRIMARY KEY, größe)").unwrap();
    dir.send_lines("orders", &[r#"{"id":1,"GRÖßE":1}"#]);
    dir.run(LOAD).success();
    database(&dir).execute_batch("ALTER TABLE orders_versions RENAME file TO resent_from").unwrap();
    dir.send_lines("orders", &[r#"{"id":2}"#]);
    dir.run(LOAD).success();
    assert_eq!(select(&dir, "SELECT quote(größe) FROM orders"), ["1", "NULL"]);
}

#[test]
fn a_deleted_database_gets_the_columns_and_constraints_of_its_table_again() {
    let dir = TestDir::new();
    let create =
        "CREATE TABLE orders (id TEXT, n CHECK (n > 0), body); CREATE UNIQUE INDEX by_id ON orders (id)";
    database(&dir).execute_batch(create).unwrap();
    dir.send_lines("orders", &[r#"{"id":1,"n":1}"#, r#"{"id":2,"n":0}"#, r#"{"id":3,"n":3}"#]);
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
fn true_is_a_flag_and_no_amount() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id PRIMARY KEY, sum REAL, paid INTEGER)").unwrap();
    dir.send_lines(
        "orders",
        &[r#"{"id":1,"sum":true}"#, r#"{"id":2,"sum":"FALSE"}"#, r#"{"id":3,"paid":"true"}"#],
    );
    assert_says(&dir.run(LOAD).success(), "1 new, 2 rejected");
    assert_eq!(select(&dir, "SELECT quote(paid) FROM orders"), ["1"]);
}

#[test]
fn a_pattern_gets_no_decimal_comma_from_one_of_its_channels() {
    let dir = TestDir::new();
    let load = |words: &str| dir.run(&format!("load {words} shop.db --key-field id --table orders"));
    for (channel, options) in [("k/us", ""), ("k/de", "--decimal-comma")] {
        dir.send_lines(channel, &[r#"{"id":1}"#]);
        load(&format!("{channel} {options}")).success();
    }
    assert_says(&load("k/*").code(1), "only some of these channels");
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
    dir.send_lines("orders", &[r#"{"id":1,"n":"1.5"}"#]);
    let _running = dir.spawn(&format!("{LOAD} --follow"));
    wait_for("1.5");
    dir.run(&format!("{LOAD} --decimal-comma")).success();
    dir.send_lines("orders", &[r#"{"id":2,"n":"2,5"}"#]);
    wait_for("1.5 2.5");
}

#[test]
fn an_id_that_is_a_formula_is_named() {
    let dir = TestDir::new();
    dir.send_lines("orders", &[r#"{"id":"=\"007\""}"#]);
    assert_says(&dir.run(LOAD).success(), "the ID =\"007\" is a spreadsheet's formula");
}

#[test]
fn an_export_that_has_lost_a_column_is_named() {
    let dir = TestDir::new();
    database(&dir).execute("CREATE TABLE orders (id TEXT PRIMARY KEY, amount REAL, note TEXT)", []).unwrap();
    dir.send_lines("orders -H file=a.csv", &[r#"{"id":1,"amount":2}"#]);
    dir.send_lines("orders -H file=b.jsonl", &[r#"{"id":2}"#]);
    dir.send_lines("orders -H file=c.csv", &[r#"{"id":3}"#, r#"{"id":4}"#]);
    let said = dir.run(LOAD).success().stderr;
    let named: Vec<_> = said.lines().filter(|line| line.contains("lacks columns")).collect();
    assert!(matches!(named[..], [line] if line.contains("c.csv") && line.ends_with(": amount")), "{said}");
}

#[test]
fn a_wrong_key_field_that_has_a_column_is_told_the_right_one() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id TEXT PRIMARY KEY, item)").unwrap();
    dir.send_lines("orders", &[r#"{"id":1,"item":"tea"}"#]);
    dir.run(LOAD).success();
    assert_says(&dir.run("load orders shop.db --key-field item").code(1), "was loaded with --key-field id");
}
