//! What goes into the table of rejects, and when it leaves.

use super::*;

#[test]
fn a_repeat_does_not_remove_the_reject_of_an_ambiguous_number() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id PRIMARY KEY, n INT)").unwrap();
    for words in ["orders", "orders -H may-repeat=f"] {
        dir.send_lines(words, &[r#"{"id":1,"n":"1.000"}"#]);
    }
    dir.run(LOAD).success();
    dir.run(&format!("{LOAD} --decimal-comma")).success();
    assert_eq!(select(&dir, "SELECT id FROM orders_rejects"), ["1"]);
}

#[test]
fn a_reject_stays_corrected_when_its_channel_is_created_again() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id PRIMARY KEY, n INT)").unwrap();
    let (bad, good) = (r#"{"id":1,"n":"two"}"#, r#"{"id":1,"n":2}"#);
    dir.send_lines("orders -H file=a.csv", &[r#"{"id":2}"#, bad]);
    dir.run(LOAD).success();
    dir.run("rm orders --yes").success();
    dir.send_lines("orders", &[good]);
    dir.send_lines("orders -H file=a.csv", &[bad]);
    dir.run(LOAD).success();
    assert_eq!(select(&dir, "SELECT body FROM orders_rejects"), [""; 0]);
}

#[test]
fn a_damaged_record_leaves_the_rejects_when_it_is_repaired() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id INTEGER PRIMARY KEY, item, itme)").unwrap();
    dir.send_lines("orders", &[r#"{"id":1,"item":"te"#, r#"{"id":"x"}"#, r#"{"id":1,"item":"tea"}"#]);
    let done = dir.run(LOAD).success();
    assert_says(&done, "no field for these columns of the table orders: itme\n");
    assert_says(&done, "2 rejected. orders_rejects has 1 row now");
    assert_says(&dir.run(&format!("{LOAD} --decimal-comma")).success(), "repaired are named again");
    assert_eq!(select(&dir, "SELECT id || substr(reason, 7, 13) FROM orders_rejects"), ["x is no number"]);
}

#[test]
fn an_older_version_leaves_a_newer_one_in_the_rejects_also_of_an_earlier_release() {
    let dir = TestDir::new();
    database(&dir).execute_batch("CREATE TABLE orders (id PRIMARY KEY, n REAL)").unwrap();
    let rejects = |lines: &[&str]| {
        dir.send_lines("orders --event-time t", lines);
        dir.run(&format!("{LOAD} --by event-time")).success();
        select(&dir, "SELECT id FROM orders_rejects").len()
    };
    assert_eq!(rejects(&[r#"{"id":2,"t":1700000000}"#]), 0);
    database(&dir).execute_batch("ALTER TABLE orders_rejects DROP event_time").unwrap();
    assert_eq!(rejects(&[r#"{"id":1,"n":"x","t":1700000005}"#, r#"{"id":1,"n":1,"T":1700000001}"#]), 1);
    assert_eq!(rejects(&[r#"{"id":1,"n":2,"t":1700000005}"#]), 0);
}

#[test]
fn a_repaired_line_that_undoes_a_correction_from_another_file_is_named() {
    let dir = TestDir::new();
    dir.send_lines("orders -H file=a.csv -H invalid-line=bad --key 6", &["6,M?ller"]);
    dir.send_lines("orders -H file=b.jsonl", &[r#"{"id":6,"state":"paid"}"#]);
    dir.send_lines("orders -H file=a.csv -H may-repeat=a.csv", &[r#"{"id":6,"state":"new"}"#]);
    assert_says(&dir.run(LOAD).success(), "undoes a correction");
    assert_eq!(states(&dir), "6new");
}

#[test]
fn a_line_after_nul_bytes_can_be_read_in_the_rejects_until_it_is_sent_again() {
    let dir = TestDir::new();
    let rejects = || {
        dir.run(LOAD).success();
        select(&dir, "SELECT id || body FROM orders_rejects")
    };
    dir.send_lines("orders", &[r#"{"id":1}"#, "\0\0\0{\"id\":7}"]);
    assert_eq!(rejects(), [r#"7{"id":7}"#]);
    dir.send_lines("orders", &[r#"{"id":7}"#]);
    assert_eq!((rejects().len(), states(&dir)), (0, "1 7".into()));
}

#[test]
fn lines_that_a_sender_has_lost_stay_in_the_rejects_until_the_user_deletes_them() {
    let dir = TestDir::new();
    dir.send_lines("orders --header after-loss=o.jsonl --header file=o.jsonl", &[r#"{"id":1}"#]);
    dir.send_lines("orders --header file=o.jsonl", &[r#"{"id":1,"state":"paid"}"#]);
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
    dir.send_lines("orders --csv --key-field id --mark-invalid", &rows);
    let corrections =
        ["101", "103", "105", "A-99", "f207", "ORD107", "108"].map(|id| format!(r#"{{"id":"{id}"}}"#));
    dir.send_lines("orders", &corrections.each_ref().map(String::as_str));
    dir.run(LOAD).success();
    assert_eq!(select(&dir, "SELECT body FROM orders_rejects ORDER BY body"), joined);
}
