//! Tables that users have made work as SQLite documents them.

use super::*;

/// Loads the lines into a new database with this schema.
fn load(schema: &str, lines: &[&str]) -> (TestDir, Output) {
    let dir = TestDir::new();
    database(&dir).execute_batch(schema).unwrap();
    dir.send_lines("orders", lines);
    let output = dir.run(LOAD).success();
    (dir, output)
}

fn rejected(dir: &TestDir) -> Vec<String> {
    select(dir, "SELECT id FROM orders_rejects ORDER BY rowid")
}

#[test]
fn a_value_is_stored_by_the_affinity_of_its_column_or_rejected() {
    let cases = [
        ("BIGINT UNSIGNED", r#""n/a""#, None),
        ("TINYINT(4)", r#""1,234.50""#, Some("1234.5")),
        ("UNSIGNED DECIMAL(9)", r#""x""#, None),
        ("FLOATING POINT", "2.0", Some("2")),
        ("DOUBLE PRECISION", "2", Some("2.0")),
        ("DECIMAL_TEXT", r#""1.10""#, Some("'1.10'")),
        ("CODEC", r#""h264""#, Some("'h264'")),
        ("ENUM", r#""red""#, Some("'red'")),
        ("DATE", r#""2026-01-02""#, Some("'2026-01-02'")),
        ("BLOB", r#""true""#, Some("'true'")),
        ("ANY", r#""007""#, Some("7")),
        ("", r#""007""#, Some("'007'")),
        ("", "2.0", Some("2.0")),
        ("INTEGER", "-9223372036854775808", Some("-9223372036854775808")),
        ("INTEGER", "9007199254740993.0", Some("9007199254740993")),
        ("INTEGER", r#""89490200001234567890""#, None),
        ("STRING", r#""89490200001234567890""#, None),
        ("", "89490200001234567890", None),
        ("TEXT", "89490200001234567890", Some("'89490200001234567890'")),
        ("REAL", "9007199254740993", None),
        ("UUID", r#""12e3456""#, None),
    ];
    let columns: String =
        cases.iter().enumerate().map(|(at, (kind, ..))| format!(", c{at} {kind}")).collect();
    let lines: Vec<_> = cases
        .iter()
        .enumerate()
        .map(|(at, (_, json, _))| format!(r#"{{"id":{at},"c{at}":{json}}}"#))
        .collect();
    let (dir, _) = load(&format!("CREATE TABLE orders (id INT PRIMARY KEY{columns})"), &[&lines.join("\n")]);
    for (at, (kind, json, stored)) in cases.into_iter().enumerate() {
        assert_eq!(
            select(&dir, &format!("SELECT quote(c{at}) FROM orders WHERE id = {at}")),
            stored.as_slice(),
            "{kind} {json}"
        );
        assert_eq!(rejected(&dir).contains(&at.to_string()), stored.is_none(), "{kind} {json}");
    }
}

#[test]
fn any_converts_nothing_in_a_strict_table() {
    let (dir, _) =
        load("CREATE TABLE orders (id ANY PRIMARY KEY, v ANY) STRICT", &[r#"{"id":"007","v":""}"#]);
    assert_eq!(select(&dir, "SELECT quote(id) || ' ' || quote(v) FROM orders"), ["'007' ''"]);
}

#[test]
fn a_rounded_fraction_is_named_and_is_no_id() {
    let lines = [
        r#"{"id":1,"third":0.33333333333333333333,"tiny":1e-999,"tenth":0.1}"#,
        r#"{"id":1.00000000000000000001}"#,
    ];
    let (dir, output) =
        load("CREATE TABLE orders (id NUMERIC PRIMARY KEY, third REAL, tiny, tenth REAL)", &lines);
    assert_eq!(
        ["third", "tiny", "tenth"].map(|name| output.stderr.contains(name)),
        [true, true, false],
        "{}",
        output.stderr
    );
    assert_eq!(select(&dir, "SELECT quote(third = 1.0 / 3) FROM orders"), ["1"]);
    assert_eq!(rejected(&dir), ["1.00000000000000000001"]);
}

#[test]
fn a_record_that_the_table_refuses_in_any_way_is_rejected_without_a_trace_and_the_rest_loads() {
    let trigger = |time: &str, body: &str| {
        ["INSERT", "UPDATE"]
            .map(|event| {
                format!("CREATE TRIGGER t{event} {time} {event} ON orders WHEN new.v = '' BEGIN {body}; END;")
            })
            .concat()
    };
    let audit = trigger("BEFORE", "INSERT INTO audit VALUES (1)");
    for (constraint, rest) in [
        ("", "CREATE INDEX shop ON orders (v ->> 'shop')".to_owned()),
        (", shop AS (v ->> 'shop') STORED", String::new()),
        (", CHECK (json(v) NOT NULL)", audit.clone()),
        (", w AS (nullif(v, '')) NOT NULL ON CONFLICT IGNORE", audit),
        ("", trigger("AFTER", "INSERT INTO audit VALUES (1); SELECT RAISE(FAIL, 'no')")),
        ("", trigger("AFTER", "SELECT RAISE(ROLLBACK, 'no')")),
        ("", trigger("AFTER", "INSERT OR ROLLBACK INTO audit VALUES (NULL)")),
        ("", trigger("BEFORE", "SELECT RAISE(IGNORE)")),
    ] {
        let schema = format!(
            "CREATE TABLE audit (n NOT NULL); CREATE TABLE orders (id TEXT PRIMARY KEY, v TEXT{constraint}); {rest}"
        );
        let (dir, _) = load(
            &schema,
            &[r#"{"id":1,"v":{}}"#, r#"{"id":2,"v":""}"#, r#"{"id":1,"v":""}"#, r#"{"id":3,"v":{}}"#],
        );
        assert_eq!(
            select(&dir, "SELECT id || v FROM orders UNION ALL SELECT 'audit' FROM audit"),
            ["1{}", "3{}"],
            "{schema}"
        );
        assert_eq!(rejected(&dir), ["2", "1"], "{schema}");
    }
}

#[test]
fn conflict_clauses_hold_in_triggers_and_those_of_the_table_delete_no_row() {
    let body = "BEGIN INSERT OR IGNORE INTO shops VALUES (new.shop); INSERT OR REPLACE INTO last VALUES (new.shop, new.n); END";
    let schema = format!(
        "CREATE TABLE orders (id TEXT PRIMARY KEY, shop, n UNIQUE ON CONFLICT REPLACE, note DEFAULT none);
        CREATE TABLE shops (name PRIMARY KEY); CREATE TABLE last (shop PRIMARY KEY, n);
        CREATE TRIGGER a AFTER INSERT ON orders {body}; CREATE TRIGGER b AFTER UPDATE ON orders {body}"
    );
    let lines = [
        r#"{"id":1,"shop":"a","n":1,"note":"x"}"#,
        r#"{"id":2,"shop":"a","n":2}"#,
        r#"{"id":1,"shop":"a","n":3}"#,
        r#"{"id":4,"shop":"b","n":2}"#,
    ];
    let (dir, _) = load(&schema, &lines);
    for _ in 0..2 {
        assert_eq!(select(&dir, "SELECT id || note || n FROM orders ORDER BY id"), ["1none3", "2none2"]);
        assert_eq!(select(&dir, "SELECT name || n FROM shops, last"), ["a3"]);
        assert_eq!(rejected(&dir), ["4"]);
        dir.run(&format!("{LOAD} --from-start")).success();
    }
}

#[test]
fn functions_give_what_they_give_in_the_sqlite3_program() {
    if crate::program::is_missing("sqlite3") {
        return;
    }
    let unary = "acos acosh asin asinh atan atanh ceil ceiling cos cosh degrees exp floor ln log log10 log2 radians sin sinh sqrt tan tanh trunc";
    let others = [
        "atan2(v, 2)",
        "log(2, v)",
        "log(v, 8)",
        "mod(v, 2)",
        "pow(v, 2)",
        "power(2, v)",
        "pi()",
        "v REGEXP '^[^[]{,2}$'",
        "v REGEXP '[0&&7~~+--]'",
        r"v REGEXP '^\w+$'",
        "regexpi('^X.y', v)",
    ];
    let calls = unary.split(' ').map(|name| format!("{name}(v)")).chain(others.map(str::to_owned));
    let all = calls
        .map(|call| format!("typeof({call}) || printf('%.10g ', {call})"))
        .collect::<Vec<_>>()
        .join(" || ");
    let dir = TestDir::new();
    let sqlite3 = |sql: &str| {
        let done = std::process::Command::new("sqlite3").arg(dir.path("shop.db")).arg(sql).output().unwrap();
        assert!(done.status.success(), "{done:?}");
        String::from_utf8(done.stdout).unwrap()
    };
    sqlite3(&format!("CREATE TABLE orders (id PRIMARY KEY, v, results AS ({all}) STORED)"));
    let values = ["0", "3", "0.5", "-2.5", r#""7""#, r#""x\ny""#, r#""ä""#, "null"];
    let lines: Vec<_> =
        values.iter().enumerate().map(|(id, v)| format!(r#"{{"id":{id},"v":{v}}}"#)).collect();
    dir.send_lines("orders", &[&lines.join("\n")]);
    dir.run(LOAD).success();
    let stored = sqlite3("SELECT results FROM orders");
    assert_eq!(stored.lines().count(), values.len());
    assert_eq!(stored, sqlite3(&format!("SELECT {all} FROM orders")));
}

#[test]
fn a_function_that_is_missing_stops_the_load_and_rejects_nothing() {
    let schema = "CREATE TABLE orders (id PRIMARY KEY, v); CREATE TRIGGER t AFTER UPDATE ON orders BEGIN SELECT sha3(new.v); END";
    let dir = TestDir::new();
    database(&dir).execute_batch(schema).unwrap();
    dir.send_lines("orders", &[r#"{"id":1}"#]);
    assert_says(&dir.run(LOAD).code(1), "sha3");
    assert_eq!(rejected(&dir), [""; 0]);
}

#[test]
fn an_id_that_a_float_keeps_has_one_row() {
    let lines = [
        r#"{"id":1700000000.123456,"v":1}"#,
        r#"{"id":1700000000.123456,"v":2}"#,
        r#"{"id":9.00719925474101e18}"#,
    ];
    let (dir, _) = load("CREATE TABLE orders (id NUMERIC PRIMARY KEY, v TEXT)", &lines);
    assert_eq!(select(&dir, "SELECT v || (id = 1700000000.123456) FROM orders"), ["21"]);
    assert_eq!(rejected(&dir), ["9.00719925474101e18"]);
}

#[test]
fn a_trigger_that_changes_the_table_decides_which_row_stays() {
    for (trigger, second, rows, rejects) in [
        (
            "AFTER INSERT ON orders BEGIN UPDATE orders SET v = lower(v) WHERE id = new.id; END",
            r#"{"id":2,"v":"A"}"#,
            "1a",
            "2",
        ),
        (
            "BEFORE INSERT ON orders BEGIN DELETE FROM orders WHERE v = new.v; END",
            r#"{"id":2,"v":"a"}"#,
            "2a",
            "",
        ),
        (
            "BEFORE UPDATE ON orders BEGIN INSERT INTO audit VALUES (1); SELECT RAISE(IGNORE); END",
            r#"{"id":1,"v":"b"}"#,
            "1a",
            "1",
        ),
    ] {
        let tables =
            "CREATE TABLE audit (n); CREATE TABLE orders (id PRIMARY KEY, v UNIQUE ON CONFLICT REPLACE)";
        let (dir, _) =
            load(&format!("{tables}; CREATE TRIGGER t {trigger}"), &[r#"{"id":1,"v":"a"}"#, second]);
        assert_eq!(select(&dir, "SELECT id || v FROM orders"), [rows], "{trigger}");
        assert_eq!(rejected(&dir).concat(), rejects, "{trigger}");
    }
}
