//! `send --mark-invalid`: all that is not loaded is in the rejects.

use std::fs;

use crate::load::{LOAD, select};
use crate::program::{TestDir, wait_until};

const CSV: &str = "--csv --key-field id --file-header file --mark-invalid";

fn wait_for(dir: &TestDir, query: &str, expected: &[&str]) {
    wait_until(&format!("{expected:?}"), || (select(dir, query) == expected).then_some(()));
}

#[test]
fn invalid_rows_keep_their_place_and_titles_and_totals_are_left_out() {
    let dir = TestDir::new();
    let rows = "Orders of May\n0,early,9\nid,item,n\n1,tea,1\n2,cut\n3,milk,1\nTotal,,2\nExported by Jo\n";
    fs::write(dir.path("a.csv"), rows).unwrap();
    let sent = dir.run(&format!("send orders a.csv --resume {CSV}")).success();
    assert_eq!(sent.stderr.matches("is left out as a").count(), 3, "{}", sent.stderr);
    dir.run(&format!("send orders a.csv --resume {CSV}")).success();
    let keys = dir.run("recv orders --from earliest --no-follow --format %k").success();
    assert_eq!(keys.stdout, b"0\n1\n2\n3\n");
    dir.run(LOAD).success();
    assert_eq!(select(&dir, "SELECT id FROM orders"), ["1", "3"]);
    let rejects = "SELECT body FROM orders_rejects WHERE reason LIKE '%a.csv, row %' ORDER BY id";
    assert_eq!(select(&dir, rejects), ["0,early,9", "2,cut"]);
    dir.run_with_stdin("send orders", b"{\"id\":2}\n").success();
    dir.run(LOAD).success();
    assert_eq!(select(&dir, rejects), ["0,early,9"]);
}

#[test]
fn a_file_that_cannot_be_sent_is_one_reject_until_it_is_corrected() {
    let dir = TestDir::new();
    fs::create_dir(dir.path("in")).unwrap();
    fs::write(dir.path("in/a.csv"), "no,item\n1,tea\n2,milk\n").unwrap();
    fs::write(dir.path("in/b.csv"), b"\xff\xfei\0d\0\n\0").unwrap();
    let _sending = dir.spawn(&format!("send orders --follow in {CSV}"));
    let _loading = dir.spawn(&format!("{LOAD} --follow"));
    let rejects = "SELECT substr(body, -5) FROM orders_rejects ORDER BY body";
    wait_for(&dir, rejects, &["a.csv", "b.csv"]);
    fs::write(dir.path("in/a.csv"), "id,item\n1,tea\n2,milk\n").unwrap();
    fs::write(dir.path("in/b.csv"), "id,item\n3,rum\n").unwrap();
    wait_for(&dir, "SELECT id FROM orders ORDER BY id", &["1", "2", "3"]);
    assert!(select(&dir, rejects).is_empty());
}

#[test]
fn a_line_that_is_too_long_is_marked_with_its_reason_alone() {
    let dir = TestDir::new();
    fs::write(dir.path("a"), format!("a\n{}\nb\n", "x".repeat(17 << 20))).unwrap();
    dir.run("send x a --mark-invalid --seal").success();
    let received = dir.run("recv x --from earliest").success();
    let lines = received.lines();
    assert!(matches!(&lines[..], [a, why, b] if a == "a" && why.contains("line 2") && b == "b"), "{lines:?}");
}

#[test]
fn a_cut_row_with_a_numbered_key_is_neither_a_title_nor_a_footer() {
    let dir = TestDir::new();
    fs::write(dir.path("a.csv"), "1,a\nid,a,b\n#2,x,y\n#3\n# end of file\n").unwrap();
    dir.run(&format!("send orders a.csv {CSV}")).success();
    let marked =
        dir.spawn_with("recv orders --from earliest --no-follow --filter", "header.invalid-line exists");
    assert_eq!(marked.wait().success().lines(), ["1,a", "#3"]);
}

#[test]
fn the_reject_of_a_file_goes_also_after_a_plain_send_of_a_relative_path() {
    let dir = TestDir::new();
    fs::write(dir.path("a.csv"), "no,item\n1,tea\n").unwrap();
    let sent = dir.run(&format!("send orders a.csv {CSV}")).code(1);
    assert!(sent.stderr.contains("only marked records were sent"), "{}", sent.stderr);
    dir.run(LOAD);
    assert_eq!(select(&dir, "SELECT substr(body, -5) FROM orders_rejects"), ["a.csv"]);
    fs::write(dir.path("a.csv"), "id,item\n1,tea\n").unwrap();
    dir.run(&format!("send orders a.csv {CSV}")).success();
    dir.run(LOAD).success();
    assert!(select(&dir, "SELECT body FROM orders_rejects").is_empty());
}

#[test]
fn a_header_of_the_user_named_invalid_is_no_mark() {
    let dir = TestDir::new();
    dir.run_with_stdin("send orders --header invalid=false", b"{\"id\":1}\n").success();
    dir.run(LOAD).success();
    assert_eq!(select(&dir, "SELECT id FROM orders"), ["1"]);
}

#[test]
fn titles_and_totals_are_kept_in_the_file_of_invalid_lines() {
    let dir = TestDir::new();
    fs::write(dir.path("a.csv"), "Orders of May\nid,item,n\n1,tea,1\nTotal,,1\n").unwrap();
    dir.run(&format!("send orders a.csv {CSV} -q --skip-invalid=bad")).success();
    assert_eq!(fs::read_to_string(dir.path("bad")).unwrap(), "Orders of May\nTotal,,1\n");
}

#[test]
fn a_corrected_line_is_not_rejected_again_when_its_file_is_sent_again() {
    let dir = TestDir::new();
    fs::write(dir.path("a.csv"), "id,item,n\n1,tea,1\n2,cut\n3,rum,1\n").unwrap();
    let _sending = dir.spawn(&format!("send orders --follow a.csv {CSV}"));
    let _loading = dir.spawn(&format!("{LOAD} --follow"));
    let rejects = "SELECT body FROM orders_rejects";
    wait_for(&dir, rejects, &["2,cut"]);
    dir.run_with_stdin("send orders", b"{\"id\":2}\n").success();
    wait_for(&dir, rejects, &[]);
    fs::write(dir.path("new"), "id,item,n\n1,milk,1\n2,cut\n3,rum\n").unwrap();
    fs::rename(dir.path("new"), dir.path("a.csv")).unwrap();
    wait_for(&dir, rejects, &["3,rum"]);
}

#[test]
fn a_line_that_is_broken_and_edited_back_leaves_the_rejects() {
    let dir = TestDir::new();
    let save = |rows: &str| {
        fs::write(dir.path("new"), format!("id,item,n\n{rows}")).unwrap();
        fs::rename(dir.path("new"), dir.path("a.csv")).unwrap();
    };
    save("1,tea,1\n2,rum,1\n2,cut\n");
    let _sending = dir.spawn(&format!("send orders --follow a.csv {CSV}"));
    let _loading = dir.spawn(&format!("{LOAD} --follow"));
    let rejects = "SELECT body FROM orders_rejects ORDER BY id";
    wait_for(&dir, rejects, &["2,cut"]);
    save("1,tea\n2,rum,1\n2,cut\n");
    wait_for(&dir, rejects, &["1,tea", "2,cut"]);
    save("1,tea,1\n2,rum,1\n2,cut\n3,end\n");
    wait_for(&dir, rejects, &["2,cut", "3,end"]);
}
