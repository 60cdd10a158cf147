//! Files that are new to the channel by their paths, though this machine has sent some of their lines.

use crate::disks::shell;
use crate::follow::{after_losses, ask_until, wait_until_saved};
use crate::program::{Process, TestDir, has_line_with};

fn run(dir: &TestDir, script: &str) -> String {
    shell(dir, &format!("set -e; {script}")).success().stderr
}

fn received(dir: &TestDir) -> String {
    dir.received("x").lines().join(" ")
}

/// Follows `what` until the channel has as many lines as are expected, and kills the command.
#[track_caller]
fn follow_until(dir: &TestDir, what: &str, expected: &str) -> String {
    let sender = follow(dir, what);
    wait_for(dir, expected);
    sender.kill().stderr
}

fn follow(dir: &TestDir, what: &str) -> Process {
    dir.spawn(&format!("send x --follow {what} --listen none"))
}

#[track_caller]
fn wait_for(dir: &TestDir, expected: &str) {
    let count = expected.split(' ').count();
    assert_eq!(
        dir.run(&format!("recv x --from earliest --count {count}")).success().lines().join(" "),
        expected
    );
}

fn with_node() -> (TestDir, Process, String) {
    let dir = TestDir::new();
    let (node, address) = dir.serve("");
    (dir, node, address)
}

#[test]
fn resume_and_follow_go_on_after_a_plain_send() {
    let (dir, _node, address) = with_node();
    let said = run(
        &dir,
        &format!(
            "seq 2 >a.log; $NC send {address}/x a.log; echo 3 >>a.log; $NC send {address}/x a.log --resume"
        ),
    );
    assert!(has_line_with(&said, &["a.log", "--from-start"]), "{said}");
    assert_eq!(run(&dir, &format!("$NC send {address}/x a.log --resume")), "");
    run(&dir, "seq 4 5 >b.log; $NC send x b.log; echo 6 >>b.log; mv b.log b.log.1; echo 7 >b.log");
    follow_until(&dir, "b.log", "1 2 3 4 5 6 7");
    run(&dir, "$NC send x b.log* --resume; $NC send x b.log --resume --from-start");
    assert_eq!(received(&dir), "1 2 3 4 5 6 7 7");
}

#[test]
fn what_a_plain_send_has_not_put_into_this_channel_is_sent() {
    for (first, expected) in [
        ("$NC send x a; $NC rm x --yes", "1 2"),
        ("$NC send y a", "1 2"),
        ("$NC send x a --key-field k --skip-invalid || true", "1 2"),
        ("$NC send x a --whole", "1 2  1 2"),
        ("mkdir d; cp a d; touch -d @9 a d/a; $NC send x d/a; rm -r d", "1 2 1 2"),
        ("cp -p a b; $NC send x b", "1 2 1 2"),
        ("echo 0 >a; $NC send x a; seq 2 >a", "0 1 2"),
    ] {
        let dir = TestDir::new();
        run(&dir, &format!("seq 2 >a; {first}; $NC send x a --resume"));
        assert_eq!(received(&dir), expected, "{first}");
    }
}

#[test]
fn a_log_goes_on_after_its_directory_was_moved() {
    let rotate = "echo 4 >>d/a.log; mv d/a.log d/a.log.1; echo 5 >d/a.log";
    for (moving, given) in [
        ("mv d e", "e/a.log"),
        ("mv d e; ln -s e d", "d/a.log"),
        ("cp -a d e; rm -r d; ln -s e d", "d/a.log"),
        ("cp -r d e; rm -r d; ln -s e d", "d"),
    ] {
        let (dir, _node, _) = with_node();
        run(&dir, "mkdir d; seq 2 >d/a.log");
        let sender = follow(&dir, &given.replace("e/", "d/"));
        wait_for(&dir, "1 2");
        run(&dir, "echo 3 >>d/a.log");
        wait_for(&dir, "1 2 3");
        sender.kill();
        run(&dir, &format!("{rotate}; {moving}"));
        follow_until(&dir, given, "1 2 3 4 5");
        run(&dir, "echo 6 >>e/a.log; $NC send x e/a.log* --resume");
        assert_eq!(received(&dir), "1 2 3 4 5 6", "{moving}");
    }
}

#[test]
fn a_channel_may_be_given_with_another_address() {
    let (dir, _node, address) = with_node();
    run(&dir, &format!("seq 2 >a; $NC send x a --resume; echo 3 >>a; $NC send {address}/x a --resume"));
    assert_eq!(received(&dir), "1 2 3");
}

#[test]
fn rotated_files_that_were_reported_as_lost_can_be_added_without_a_repeat() {
    let (dir, _node, _) = with_node();
    run(&dir, "seq 2 >a.log; touch -d @1000 a.log");
    follow_until(&dir, "a.log", "1 2");
    run(
        &dir,
        "mkdir old; echo 3 >>a.log; gzip <a.log >old/a.log.2.gz; echo 4 >old/a.log.1; rm a.log; echo 5 >a.log",
    );
    run(&dir, "touch -d @2000 old/a.log.2.gz; touch -d @3000 old/a.log.1");
    let said = {
        let sender = follow(&dir, "a.log");
        wait_for(&dir, "1 2 5");
        sender.signal("TERM");
        sender.wait().stderr
    };
    assert!(said.contains("a.log"), "{said}");
    assert_eq!(after_losses(&dir, "x"), ["5"]);
    run(
        &dir,
        "mv old/* .; $NC send x a.log* --resume; mv a.log.2.gz a.log.3.gz; mv a.log.1 a.log.2; $NC send x a.log* --resume",
    );
    assert_eq!(received(&dir), "1 2 5 3 4");
}

#[test]
fn a_new_export_of_the_same_name_is_sent_and_an_edited_one_holds_up_no_other() {
    let dir = TestDir::new();
    let send = "$NC send x d --resume";
    run(&dir, &format!("mkdir d; printf 'id\\n1\\n2\\n' >d/a.csv; {send}"));
    let said = run(&dir, &format!("printf 'id\\n3\\n4\\n' >d/a.csv; {send}"));
    assert!(said.contains("a.csv"), "{said}");
    let said =
        shell(&dir, &format!("printf 'id\\nthree\\n4\\n' >d/a.csv; echo 5 >d/b.csv; {send}")).code(1).stderr;
    assert!(said.contains("a.csv") && said.contains(" 1 line"), "{said}");
    assert_eq!(received(&dir), "id 1 2 id 3 4 5");
}

#[test]
fn dated_exports_are_sent_though_the_file_of_their_name_is_archived_to_such_names() {
    let (dir, _node, _) = with_node();
    run(&dir, "mkdir d; printf 'id\\n1\\n' >d/o.csv");
    let sender = follow(&dir, "d");
    wait_for(&dir, "id 1");
    run(&dir, "mv d/o.csv d/o-20260107.csv; printf 'id\\n2\\n' >d/o.csv");
    wait_for(&dir, "id 1 id 2");
    run(&dir, "printf 'id\\n3\\n' >d/o-20260108.csv");
    wait_for(&dir, "id 1 id 2 id 3");
    sender.signal("TERM");
    sender.wait();
    run(
        &dir,
        "gzip d/o-20260107.csv; printf 'id\\n4\\n' | gzip >d/o-20251229.csv.gz; touch -d @1000 d/o-20251229.csv.gz",
    );
    follow_until(&dir, "d", "id 1 id 2 id 3 id 4");
    run(&dir, "$NC send x d --resume; gunzip d/*.gz; $NC send x d --resume");
    assert_eq!(received(&dir), "id 1 id 2 id 3 id 4");
}

#[test]
fn a_restored_channel_gets_again_what_a_plain_send_has_sent_since_the_backup() {
    let (dir, node, address) = with_node();
    let away = TestDir::new();
    run(&away, &format!("echo 0 | $NC send {address}/x"));
    node.kill();
    run(&dir, "cp -a data backup");
    let (node, _) = dir.serve(&format!("--listen {address}"));
    run(&away, &format!("seq 2 >a; $NC send {address}/x a"));
    node.kill();
    run(&dir, "rm -r data; mv backup data");
    let _node = dir.serve(&format!("--listen {address}"));
    run(&away, &format!("$NC send {address}/x a --resume"));
    assert_eq!(received(&dir), "0 1 2");
}

#[test]
fn each_file_of_which_a_restored_channel_has_lost_lines_is_named_once() {
    let (dir, node, address) = with_node();
    let away = TestDir::new();
    let resume = format!("$NC send {address}/x in --resume");
    run(&away, &format!("mkdir in; echo 0 >in/early; echo 1 >in/stays; {resume}"));
    node.kill();
    run(&dir, "cp -a data backup");
    let (node, _) = dir.serve(&format!("--listen {address}"));
    run(
        &away,
        &format!("echo 2 >>in/stays; seq 3 5 >in/goes; seq 7 8 >in/moves; {resume}; rm in/goes in/early"),
    );
    assert_eq!(run(&away, &resume), "");
    run(&away, &format!("echo 6 >>in/stays; {resume}"));
    node.kill();
    run(&dir, "rm -r data; mv backup data");
    let _node = dir.serve(&format!("--listen {address}"));
    let said = run(&away, &format!("cp in/moves in/z; rm in/moves; {resume} -q"));
    assert!(said.contains("in/stays") && has_line_with(&said, &["in/goes", " 6 B"]), "{said}");
    assert_eq!((said.lines().count(), &*received(&dir)), (3, "0 1 2 6 7 8"), "{said}");
    assert_eq!(run(&away, &resume), "");
}

#[test]
fn each_line_arrives_once_whichever_command_has_sent_some() {
    let all = "$NC send x d/a.log* --resume";
    for (script, expected) in [
        // A job writes the same lines each time.
        (
            format!("seq 2 >d/a.log; touch -d @1 d/a.log; {all}; mv d/a.log a.log.3; seq 2 >a.log.2; touch -d @2 a.log.2; \
                     echo 3 >d/a.log.1; touch -d @3 d/a.log.1; echo 4 >d/a.log; {all} || true; mv a.log.* d"),
            "1 2 3 4 1 2",
        ),
        ("seq 3 >d/a.log.1; touch -d @1 d/a.log.1; seq 2 >d/a.log; $NC send x d/a.log --resume".into(), "1 2 1 2 3"),
        ("mkdir e; echo 1 >e/a.log.1; touch -d @1 e/a.log.1; echo 2 >e/a.log; $NC send x e/a.log --resume; rmdir d; mv e d".into(), "2 1"),
        ("seq 2 >d/a.log.1; touch -d @1 d/a.log.1; seq 3 4 >d/a.log; $NC send x d/a.log.1 d/a.log".into(), "1 2 3 4"),
        ("seq 2 >d/a.log.1; touch -d @1 d/a.log.1; seq 3 4 >d/a.log; $NC send x d/a.log".into(), "3 4 1 2"),
        ("seq 2 >d/a.log.1; touch -d @1 d/a.log.1; seq 3 4 >d/a.log; $NC send x d/a.log.1".into(), "1 2 3 4"),
        ("printf '1\\n2' >d/a.log; $NC send x d/a.log; printf '\\n3\\n' >>d/a.log".into(), "1 2 3"),
        (format!("seq 2 >d/a.log; {all}; mv d e; echo 3 >>e/a.log; $NC send x e/a.log --resume; mv e d; echo 4 >>d/a.log"), "1 2 3 4"),
    ] {
        let dir = TestDir::new();
        run(&dir, &format!("mkdir d; {script}; {all}; {all}"));
        assert_eq!(received(&dir), expected, "{script}");
    }
}

#[test]
fn rows_of_a_table_that_was_rotated_away_can_be_added() {
    let dir = TestDir::new();
    run(
        &dir,
        "printf 'id\\n1\\n' >m.csv; touch -d @1 m.csv; $NC send x m.csv --resume; echo 2 >>m.csv; touch -d @2 m.csv",
    );
    run(&dir, "mv m.csv away; printf 'id\\n3\\n' >m.csv; mkdir o; mv away o; $NC send x m.csv --resume");
    run(&dir, "mv o/away m.csv.1; $NC send x m.csv* --resume");
    assert_eq!(received(&dir), "id 1 id 3 2");
}

#[test]
fn a_complete_file_that_is_overwritten_keeps_its_last_row_and_a_spreadsheet_is_left_out() {
    let (dir, _node, _) = with_node();
    run(&dir, r"mkdir d; printf 'PK\003\004\n' >d/a.xlsx; printf 'id\n1\n2' >d/e.csv");
    let mut sender = follow(&dir, "d --complete");
    sender.wait_for_line("a.xlsx");
    wait_for(&dir, "id 1");
    run(&dir, r"printf 'id\n3\n' >d/e.csv");
    wait_for(&dir, "id 1 2 id 3");
}

#[test]
fn an_export_that_was_renamed_and_compressed_is_not_sent_again_after_a_kill() {
    let (dir, _node, _) = with_node();
    run(&dir, r"mkdir d; printf 'id\n1\n2\n' >d/a.csv");
    let mut sender = follow(&dir, "d --complete --verbose");
    wait_for(&dir, "id 1 2");
    run(&dir, "mv d/a.csv d/mon.csv");
    sender.wait_for_line_with(&["following", "mon.csv"]);
    run(&dir, r"printf 'id\n3\n' >d/a.csv");
    wait_for(&dir, "id 1 2 id 3");
    sender.kill();
    run(&dir, r"gzip d/mon.csv; printf 'id\n4\n' >d/z.csv");
    let sender = follow(&dir, "d --complete");
    wait_for(&dir, "id 1 2 id 3 id 4");
    sender.signal("TERM");
    sender.wait();
    assert_eq!(received(&dir), "id 1 2 id 3 id 4");
}

#[test]
fn an_export_that_was_put_away_by_gzip_between_runs_is_not_sent_again() {
    let (dir, send) = (TestDir::new(), "$NC send x d --resume --complete");
    run(&dir, &format!(r"mkdir d; printf 'id\n1\n' >d/z.csv; {send}; mv d/z.csv d/mon.csv; gzip d/mon.csv"));
    run(&dir, &format!(r"printf 'id\n2\n' >d/z.csv; {send}; {send}"));
    assert_eq!(received(&dir), "id 1 id 2");
}

#[test]
fn a_file_without_a_valid_row_is_marked_once_in_each_new_channel() {
    let (dir, _node, _) = with_node();
    run(&dir, r"mkdir d; printf 'number,item\n1,tea\n' >d/a.csv");
    let send = "$NC send x d --resume --csv --key-field id --complete --mark-invalid || true";
    for _ in 0..2 {
        run(&dir, &format!("{send}; {send}"));
        let marks = dir.run("recv x --from earliest --no-follow --json").success();
        assert!(matches!(&marks.lines()[..], [mark] if mark.contains("invalid-line")), "{:?}", marks.lines());
        dir.run("rm x --yes").success();
    }
}

#[test]
fn a_late_line_of_a_rotation_without_a_valid_one_reaches_a_new_channel() {
    let (dir, _node, address) = with_node();
    let send = format!("$NC send {address}/x a.log --resume --key-field id --skip-invalid || true");
    run(
        &dir,
        &format!("seq 2 >a.log; {send}; sleep 0.05; mv a.log a.log.1; echo z >a.log; {send}; $NC rm x --yes"),
    );
    run(&dir, &format!(r#"echo '{{"id":1}}' >>a.log.1; echo '{{"id":2}}' >>a.log; {send}; {send}"#));
    assert_eq!(received(&dir), r#"{"id":2} {"id":1}"#);
}

#[test]
fn rotated_files_are_not_added_in_another_form_than_their_log() {
    let dir = TestDir::new();
    run(
        &dir,
        "printf '1\\n a\\n' >a.log.1; touch -d @1 a.log.1; echo 2 >a.log; $NC send x a.log --resume --multiline '^[0-9]'",
    );
    let said = shell(&dir, "$NC send x a.log* --resume").code(1).stderr;
    assert!(said.contains("--multiline") && received(&dir) == "2", "{said}");
    run(&dir, "$NC rm x --yes; $NC send x a.log* --resume");
    assert_eq!(dir.run("recv x --from earliest --no-follow").success().lines(), ["1", " a", "2"]);
}

#[test]
fn a_file_that_differs_in_its_middle_from_what_a_plain_send_has_sent_is_new() {
    let dir = TestDir::new();
    run(&dir, "seq 5000 >a; $NC send x a; seq 5001 | sed s/^2500$/XXXX/ >a; $NC send x a --resume");
    assert_eq!(dir.run("recv x --from earliest --no-follow").success().lines().len(), 10_001);
}

#[test]
fn of_given_rotated_files_only_one_that_was_missed_is_named() {
    let dir = TestDir::new();
    run(&dir, "echo 1 >a.log; touch -d @1 a.log; $NC send x a.log --resume; mv a.log a.log.1; echo 3 >a.log");
    assert_eq!(run(&dir, "$NC send x a.log* --resume; $NC send x a.log* --resume"), "");
    let said =
        run(&dir, "mv a.log.1 a.log.2; echo 2 >a.log.1; touch -d @2 a.log.1; $NC send x a.log* --resume");
    assert!(said.contains("a.log.1"), "{said}");
    run(&dir, "$NC send x a.log.1 --resume");
    assert_eq!(received(&dir), "1 3 2");
}

#[test]
fn a_copy_that_lacks_the_last_lines_before_the_truncation_is_not_sent_again() {
    let lines = |last: u32| (1..=last).map(|line| line.to_string()).collect::<Vec<_>>().join(" ");
    for (count, stop, packs) in
        [(3, "", ""), (2000, "", "gzip a.log.1;"), (2000, "TERM", ""), (2000, "KILL", "")]
    {
        let (dir, _node, _) = with_node();
        run(&dir, &format!("seq {count} >a.log"));
        let mut sender = follow(&dir, "a.log");
        wait_for(&dir, &lines(count));
        run(&dir, &format!("cp a.log a.log.1; echo {} >>a.log", count + 1));
        wait_for(&dir, &lines(count + 1));
        let rotate = format!("touch a.log.1; {packs} : >a.log; echo {} >>a.log", count + 2);
        if stop.is_empty() {
            run(&dir, &rotate);
        } else {
            sender.signal(stop);
            sender.wait();
            run(&dir, &rotate);
            sender = follow(&dir, "a.log");
        }
        wait_for(&dir, &lines(count + 2));
        sender.kill();
        assert!(after_losses(&dir, "x").is_empty());
        run(&dir, "$NC send x a.log* --resume");
        assert_eq!(received(&dir), lines(count + 2), "{count} {stop}");
    }
}

#[test]
fn a_sender_that_was_suspended_says_that_rotated_files_may_be_lost() {
    let (dir, _node, _) = with_node();
    run(&dir, "echo 1 >a.log");
    let mut sender = follow(&dir, "a.log");
    wait_for(&dir, "1");
    sender.signal("STOP");
    run(&dir, "echo 3 >a.log.1; echo 4 >new; mv new a.log");
    sender.signal("CONT");
    sender.wait_for_line("a.log.1");
    wait_for(&dir, "1 3 4");
    assert_eq!(after_losses(&dir, "x"), ["3"]);
    ask_until(&sender, &["a.log", " all ", "lost"]);
}

#[test]
fn rotated_files_that_were_left_out_are_named_and_added_in_their_order() {
    for (older, newer) in
        [("a.log.2", "a.log.1"), ("a.2.log", "a.1.log"), ("a-20260101.log", "a-20260102.log")]
    {
        let dir = TestDir::new();
        run(&dir, &format!("echo 1 >{older}; gzip {older}; echo 2 >{newer}; touch -d @9 a*; echo 3 >a.log"));
        let said = run(&dir, "$NC send x a.log --resume");
        assert!(has_line_with(&said, &[newer, "--resume"]), "{said}");
        run(&dir, "$NC send x a* --resume");
        assert_eq!(received(&dir), "3 1 2", "{said}");
    }
}

#[test]
fn a_followed_export_that_differs_only_in_its_middle_is_sent_whole() {
    let (dir, _node, _) = with_node();
    let export = |count, new| run(&dir, &format!("seq {count} | sed s/^2500$/{new}/ >new; mv new a.csv"));
    let wait = |count: u32| dir.run(&format!("recv x --from earliest --count {count}")).success().lines();
    export(5000, "2500");
    let sender = follow(&dir, "a.csv");
    wait(5000);
    export(5001, "AAAA");
    assert_eq!(wait(10_001)[7499], "AAAA");
    wait_until_saved(&dir, "a.csv", 10_001);
    sender.kill();
    export(5002, "BBBB");
    let mut sender = follow(&dir, "a.csv");
    sender.wait_for_line("a.csv");
    assert_eq!(wait(15_003)[12_500], "BBBB");
}

#[test]
fn a_rotated_file_under_an_unusual_name_is_not_called_modified() {
    let dir = TestDir::new();
    run(
        &dir,
        "seq 5000 >a.log; $NC send x a.log --resume; mv a.log a.log.1; echo new >a.log; $NC send x a.log --resume",
    );
    let said = run(&dir, "mv a.log.1 a.log.1-2026122605.backup; $NC send x a.log* --resume");
    assert!(said.lines().count() == 1 && has_line_with(&said, &[".backup", "5000"]), "{said}");
}

#[test]
fn rotated_files_are_said_to_be_late_only_in_a_channel_that_has_later_lines() {
    let dir = TestDir::new();
    run(&dir, "echo 1 >a.log.1; touch -d yesterday a.log.1; echo 2 >a.log");
    follow_until(&dir, "a.log", "2");
    assert!(!run(&dir, "$NC send other a.log* --resume").contains("a.log.1"));
    assert!(run(&dir, "$NC send x a.log* --resume").contains("a.log.1"));
    run(&dir, "echo 1 >b.log.1; touch -d yesterday b.log.1; echo 2 >b.log");
    follow_until(&dir, "b.log", "2 1 2");
    assert!(!run(&dir, ": >b.log; $NC send other b.log* --resume").contains("b.log.1"));
}

#[test]
fn a_value_that_is_written_again_is_said_not_to_be_sent() {
    for write in ["echo 35 >new; mv new v", "echo 35 1<>v"] {
        let dir = TestDir::new();
        run(&dir, "echo 35 >v; touch -d '1 minute ago' v");
        let mut sender = follow(&dir, "v");
        wait_for(&dir, "35");
        run(&dir, write);
        sender.wait_for_line("/v ");
    }
}

#[test]
fn a_log_is_followed_after_a_damaged_archive_of_the_file_that_was_being_sent() {
    let dir = TestDir::new();
    run(
        &dir,
        "seq 2000 >a.log; $NC send x a.log --resume; seq 2001 90000 >>a.log; mv a.log a.log.1; gzip a.log.1",
    );
    run(&dir, "cp -p a.log.1.gz whole; truncate -s 20000 a.log.1.gz; echo new >a.log");
    let refused = shell(&dir, "$NC send x a.log --resume").code(1).stderr;
    assert!(refused.contains("a.log.1.gz"), "{refused}");
    let mut sender = follow(&dir, "a.log");
    sender.wait_for_line("a.log.1.gz");
    dir.run("recv x --from earliest --count 1 --filter payload^='n'").success();
    sender.kill();
    run(&dir, "echo newer >>a.log; $NC send x a.log --resume");
    run(&dir, "cp -p whole a.log.1.gz; $NC send x a.log* --resume");
    let all = received(&dir).replace(" new newer", "");
    let numbers: Vec<_> = all.split(' ').collect();
    assert!(
        numbers.len() == 90_000 && numbers.iter().zip(1..).all(|(line, number)| *line == number.to_string())
    );
}

#[test]
fn an_export_that_is_edited_in_place_while_it_is_followed_is_sent_again() {
    for more in ["", "; echo 9999 >>a.csv"] {
        let dir = TestDir::new();
        run(&dir, "seq 1000 5999 >a.csv");
        let mut sender = follow(&dir, "a.csv");
        wait_until_saved(&dir, "a.csv", 5000);
        run(&dir, &format!("printf AAAA | dd of=a.csv bs=1 seek=12500 conv=notrunc{more}"));
        sender.wait_for_line("a.csv");
        dir.run("recv x --from earliest --count 1 --filter payload=='AAAA'").success();
    }
}

#[test]
fn rotated_files_in_another_directory_are_continued_if_some_of_their_lines_were_sent() {
    let dir = TestDir::new();
    run(&dir, "mkdir old; seq 2 >a.log");
    follow_until(&dir, "a.log", "1 2");
    run(
        &dir,
        "echo 3 >>a.log; mv a.log old/a.log.2; sleep 0.05; echo 4 >old/a.log.1; sleep 0.05; echo 5 >a.log",
    );
    follow_until(&dir, "a.log", "1 2 5");
    run(&dir, "$NC send x old/* a.log --resume");
    assert_eq!(received(&dir), "1 2 5 3 4");
    run(&dir, "mv old/* .; $NC send x a.log* --resume");
    assert_eq!(received(&dir), "1 2 5 3 4");
}

#[test]
fn a_compressed_export_that_is_overwritten_in_place_is_sent_when_it_is_whole() {
    for finish in ["tail -c +15 next >>a.csv.gz; touch -d tomorrow a.csv.gz", "mv next a.csv.gz"] {
        let dir = TestDir::new();
        run(&dir, "seq 1 2 | gzip >a.csv.gz; seq 3 5 | gzip >next");
        let mut sender = follow(&dir, "a.csv.gz");
        wait_for(&dir, "1 2");
        run(&dir, "head -c 14 next >a.csv.gz");
        sender.wait_for_line("a.csv.gz");
        run(&dir, finish);
        wait_for(&dir, "1 2 3 4 5");
    }
}

#[test]
fn rotated_files_that_are_added_later_are_named_by_their_log() {
    let dir = TestDir::new();
    run(&dir, "echo 1 >a.log.1; touch -d yesterday a.log.1; echo 2 >a.log");
    follow_until(&dir, "a.log --file-header file", "2");
    run(&dir, "$NC send x a.log* --resume --file-header file");
    let named = dir.run("recv x --from earliest --no-follow --filter header.file$='/a.log'").success();
    assert_eq!(named.lines(), ["2", "1"]);
}

#[test]
fn an_export_that_is_replaced_by_longer_ones_again_and_again_is_sent_once() {
    let dir = TestDir::new();
    run(&dir, "seq 2 >a.csv");
    let sender = follow(&dir, "a.csv");
    wait_for(&dir, "1 2");
    // Each version must be seen: a file that was made after the one before had gone may be another log (docs/files.md).
    for all in ["1 2 3", "1 2 3 4", "1 2 3 4 5"] {
        run(&dir, &format!("printf '%s\\n' {all} >new; mv new a.csv"));
        wait_for(&dir, all);
    }
    sender.kill();
    assert!(after_losses(&dir, "x").is_empty());
}

#[test]
fn an_export_that_is_moved_away_while_the_node_is_down_is_sent() {
    let (dir, far) = (TestDir::new(), TestDir::new());
    let address = netchan_suite::free_address().to_string();
    run(&far, "mkdir in archive; seq 2 >in/a.csv");
    let mut sender = far.spawn(&format!("send {address}/x --follow in"));
    sender.wait_for_line("retrying");
    run(&far, "mv in/a.csv archive");
    let _node = dir.serve(&format!("--listen {address}"));
    wait_for(&dir, "1 2");
}

#[test]
fn a_compressed_rotation_is_continued_after_a_rename_of_its_directory_or_a_plain_send() {
    for (option, moved, log) in [("--resume", "mv d e", "e/app.log"), ("", "true", "d/app.log")] {
        let dir = TestDir::new();
        std::fs::create_dir(dir.path("d")).unwrap();
        std::fs::write(dir.path("d/app.log"), "1\n2\n").unwrap();
        dir.run(&format!("send x d/app.log --listen none {option}")).success();
        run(
            &dir,
            &format!(
                "cd d; echo 3 >>app.log; mv app.log app.log.1; gzip app.log.1; echo 4 >app.log; cd ..; {moved}"
            ),
        );
        let said = follow_until(&dir, log, "1 2 3 4");
        assert!(!said.contains("app.log.1"), "{said}");
    }
}

#[test]
fn a_log_goes_on_when_its_source_is_added_changed_and_dropped() {
    let dir = TestDir::new();
    for (line, source) in (1..).zip(["", "--source a", "--source b", "--source a", "", "--source b"]) {
        run(&dir, &format!("echo {line} >>a.log; $NC send x a.log --resume {source}"));
    }
    assert_eq!(received(&dir), "1 2 3 4 5 6");
}

#[test]
fn a_plain_send_between_two_runs_is_not_repeated_and_hides_no_rotated_lines() {
    for (between, expected) in [("", "1 1 2 3"), ("echo 9 >>a.log; mv a.log a.log.1;", "1 2 9 3")] {
        let dir = TestDir::new();
        let resume = "$NC send x a.log --resume";
        run(&dir, &format!("echo 1 >a.log; {resume}; {between} echo 2 >>a.log; $NC send x a.log"));
        run(&dir, &format!("echo 3 >>a.log; {resume}; {resume}"));
        assert_eq!(received(&dir), expected);
    }
}

#[test]
fn a_file_of_which_all_was_skipped_can_be_corrected() {
    let dir = TestDir::new();
    let send = "$NC send x a.csv --resume --csv --key-field id --skip-invalid";
    shell(&dir, &format!(r"printf 'order,item\n1,a\n' >a.csv; {send}")).code(1);
    assert_eq!(run(&dir, &format!("sed -i s/order/id/ a.csv; {send}; {send}")), "");
    assert_eq!(received(&dir), r#"{"id":"1","item":"a"}"#);
}

#[test]
fn an_empty_log_that_has_left_its_directory_is_named() {
    let (dir, _node, _) = with_node();
    run(&dir, ": >a.log; $NC send x a.log --resume; echo 1 >>a.log; mkdir old; mv a.log old; echo 2 >a.log");
    assert!(run(&dir, "$NC send x a.log --resume").contains("a.log"));
    assert_eq!(run(&dir, "$NC send x a.log --resume"), "");
}

#[test]
fn a_change_of_the_source_or_a_plain_send_loses_no_line() {
    for (script, expected) in [
        ("echo 1 >a; r; mv a a.1; echo 2 >a; r; echo late >>a.1; echo 3 >>a; s; r", "1 2 2 3 late"),
        ("echo 1 >a; r --json --skip-invalid || true; r --source B", "1"),
        ("echo 1 >a; r --source A; rm a; sleep 0.02; seq 2 >a; r --source B", "1 1 2"),
        ("echo 1 >a; r --source A; echo 2 >>a; mv a a.1; echo 3 >a; s; r --source B", "1 3 2"),
        ("seq 2 >a; r; seq 3 >t; mv t a; r --source A", "1 2 3"),
        ("echo 1 >a; r --source A; echo 2 >>a; s; r --source A", "1 1 2"),
        ("echo 1 >a; r --source A; r --source B; echo 2 >>a; r --source A; r --source B", "1 2"),
    ] {
        let dir = TestDir::new();
        run(&dir, &format!(r#"s() {{ $NC send x a "$@"; }}; r() {{ s --resume "$@"; }}; {script}"#));
        assert_eq!(received(&dir), expected, "{script}");
    }
}

#[test]
fn a_new_log_that_leaves_the_directory_with_its_first_lines_is_sent() {
    let (dir, _node, _) = with_node();
    run(&dir, "mkdir old; echo 1 >a.log");
    let sender = follow(&dir, "a.log");
    wait_for(&dir, "1");
    // A late line shows that the sender has looked at the new log, which is still empty.
    run(&dir, ": >new; ln a.log old/1; mv new a.log; echo 2 >>old/1");
    wait_for(&dir, "1 2");
    run(&dir, "echo 3 >>old/1");
    wait_for(&dir, "1 2 3");
    run(&dir, "echo 4 >>a.log; mv a.log old/2; echo 5 >a.log");
    wait_for(&dir, "1 2 3 4 5");
    assert!(sender.kill().stderr.contains("a.log"));
}

#[test]
fn rotations_with_the_number_before_the_extension_are_parts_of_their_log() {
    let dir = TestDir::new();
    let send = "$NC send x a*.log --resume";
    run(
        &dir,
        "echo 1 >a.2.log; touch -d @1000 a.2.log; echo 2 >a.1.log; touch -d @2000 a.1.log; echo 3 >a.log",
    );
    run(&dir, &format!("{send}; echo 4 >>a.log; mv a.2.log a.3.log; mv a.1.log a.2.log; mv a.log a.1.log"));
    run(&dir, &format!("echo 5 >a.log; {send}; {send}"));
    assert_eq!(received(&dir), "1 2 3 4 5");
}

#[test]
fn numbered_logs_that_are_written_side_by_side_lose_no_line() {
    for orders in [["1 2", "2 1", "1 2"], ["2 1", "1 2", "2 1"]] {
        let dir = TestDir::new();
        for (turn, order) in orders.into_iter().enumerate() {
            let write = format!(
                "for n in {order}; do echo ${{n}}{turn} >>w.$n.log; sleep 0.02; done; echo 0{turn} >>w.log"
            );
            run(&dir, &format!("{write}; $NC send x w.log w.1.log w.2.log --resume"));
        }
        let mut lines: Vec<_> = received(&dir).split(' ').map(String::from).collect();
        lines.sort();
        assert_eq!(lines.join(" "), "00 01 02 10 11 12 20 21 22", "{orders:?}");
    }
}

#[test]
fn lost_files_that_are_copied_back_with_new_times_are_added_once() {
    let rotate = "for n in 5 4 3 2 1; do if [ -e a.log.$n ]; then mv a.log.$n a.log.$((n + 1)); fi; done; mv a.log a.log.1";
    for (is_followed, before, expected) in [
        (true, String::new(), "1 2 6 7 3 4 5"),
        (false, String::new(), "1 2 6 7 3 4 5"),
        (false, format!("{rotate}; seq 8 9 >a.log; {rotate}; : >a.log; "), "1 2 6 7 3 4 5 8 9"),
    ] {
        let (dir, _node, _) = with_node();
        run(&dir, "seq 2 >a.log; touch -d @1000 a.log; $NC send x a.log --resume");
        run(&dir, "mkdir old; echo 3 >>a.log; cp a.log old/2; seq 4 5 >old/1; rm a.log; seq 6 7 >a.log");
        let sender = follow(&dir, "a.log");
        wait_for(&dir, "1 2 6 7");
        let sender = if is_followed {
            Some(sender)
        } else {
            sender.signal("TERM");
            sender.wait();
            None
        };
        let add = "cp old/2 a.log.5; cp old/1 a.log.4; $NC send x a.log* --resume";
        run(&dir, &format!("{before}{add}; {add}"));
        assert_eq!(received(&dir), expected, "{is_followed} {before}");
        let _sender = sender.unwrap_or_else(|| follow(&dir, "a.log"));
        run(&dir, &format!("{rotate}; echo new >a.log"));
        wait_for(&dir, &format!("{expected} new"));
        run(&dir, "for n in 5 6; do gzip <a.log.$n >a.log.$n.gz; rm a.log.$n; done; touch -d '1 hour' *.gz");
        run(&dir, "$NC send x a.log* --resume");
        assert_eq!(received(&dir), format!("{expected} new"));
    }
}

#[test]
fn a_file_that_was_added_is_not_sent_again_after_the_next_loss() {
    let dir = TestDir::new();
    let follow_until = |expected: &str| {
        let sender = follow(&dir, "a.log");
        wait_for(&dir, expected);
        sender.signal("TERM");
        sender.wait();
    };
    run(&dir, "seq 2 >a.log; touch -d @1000 a.log; $NC send x a.log --resume; rm a.log; seq 5 6 >a.log");
    follow_until("1 2 5 6");
    run(&dir, "seq 4 >a.log.9; $NC send x a.log* --resume; rm a.log; seq 7 8 >a.log.1; echo 9 >a.log");
    follow_until("1 2 5 6 3 4 7 8 9");
}

#[test]
fn an_old_file_from_a_backup_is_added_once_and_an_edited_rotation_is_not() {
    let dir = TestDir::new();
    let send = "$NC send x a.log* --resume";
    run(
        &dir,
        &format!("seq 5 6 >a.log.1; seq 7 8 >a.log; {send}; sed -i s/5/x/ a.log.1; mv a.log.1 a.log.3"),
    );
    run(&dir, &format!("seq 3 4 >a.log.9; {send}; {send}"));
    assert_eq!(received(&dir), "5 6 7 8 3 4");
    run(
        &dir,
        &format!("seq 2 >a.log.9; echo 9 >>a.log; {send}; $NC send x a.log.9 --resume || true; {send}"),
    );
    assert_eq!(received(&dir), "5 6 7 8 3 4 1 2 9");
}

#[test]
fn the_options_of_a_deleted_channel_are_not_asked_for() {
    let dir = TestDir::new();
    run(&dir, "seq 2 >a.log");
    let sender = follow(&dir, "a.log --file-header file");
    wait_for(&dir, "1 2");
    sender.signal("TERM");
    sender.wait();
    run(&dir, "$NC rm x --yes; $NC send x a.log --resume; echo 3 >>a.log; $NC send x a.log --resume");
    assert_eq!(received(&dir), "1 2 3");
}

#[test]
fn of_two_backups_of_one_lost_file_each_line_is_added_once() {
    let send = "$NC send x a.log* --resume";
    for (first, second) in [(3, 6), (3000, 6000)] {
        for (name, time) in [("90", "now"), ("91", "now"), ("91", "@1000"), ("91.gz", "1 hour")] {
            let dir = TestDir::new();
            let pack = if name.ends_with("gz") { "gzip" } else { "cat" };
            run(&dir, &format!("echo 0 >a.log; {send}; seq {first} >a.log.90; {send}; rm a.log.90"));
            run(
                &dir,
                &format!(
                    "seq {second} | {pack} >a.log.{name}; touch -d '{time}' a.log.{name}; {send}; {send}"
                ),
            );
            let all: Vec<String> = (0..=second).map(|line| line.to_string()).collect();
            assert!(received(&dir) == all.join(" "), "{first} {second} {name} {time}");
        }
    }
}

#[test]
fn backups_are_added_under_a_name_that_was_used_and_beside_their_twins() {
    let (dir, send) = (TestDir::new(), "$NC send x a.log* --resume");
    run(&dir, &format!("echo 0 >a.log; {send}"));
    for (count, name) in [(3, 90), (6, 91), (9, 90)] {
        run(
            &dir,
            &format!("seq {count} >a.log.{name}; touch -d @{count}000 a.log.{name}; {send}; rm a.log.{name}"),
        );
    }
    run(&dir, &format!("seq 10 11 >a.log.92; cp a.log.92 a.log.93; {send}; {send}"));
    assert_eq!(received(&dir), "0 1 2 3 4 5 6 7 8 9 10 11");
}

#[test]
fn a_file_with_the_number_zero_that_no_rotation_renames_disturbs_no_order() {
    let rotate = "for n in 7 6 5 4 3 2 1; do if [ -e a.log.$n ]; then mv a.log.$n a.log.$((n + 1)); fi; done; mv a.log a.log.1";
    let send = "$NC send x a.log --resume";
    for (start, first) in [
        (format!("echo old >a.log.0; touch -d @1000 a.log.0; echo a >a.log; {send}"), "a"),
        (
            "echo old >a.log.0; touch -d @1000 a.log.0; echo a >a.log; $NC send x a.log* --resume".into(),
            "old a",
        ),
        (
            format!(
                "echo a >a.log; {send}; echo back >a.log.0; $NC send x a.log.0; sleep 0.02; echo b >>a.log; {send}"
            ),
            "a back b",
        ),
    ] {
        let dir = TestDir::new();
        run(&dir, &start);
        for lines in ["1 2", "3", "4", "5 6 7"] {
            run(
                &dir,
                &format!("for line in {lines}; do sleep 0.02; {rotate}; echo $line >a.log; done; {send}"),
            );
        }
        assert_eq!(received(&dir), format!("{first} 1 2 3 4 5 6 7"));
    }
}

#[test]
fn the_sent_part_of_a_lost_file_is_known_with_a_source_too() {
    let dir = TestDir::new();
    let send = "$NC send x a.log* --resume --source s";
    run(&dir, &format!("seq 2 >a.log; touch -d @1000 a.log; {send}; seq 3 >kept; rm a.log; seq 6 7 >a.log"));
    let sender = follow(&dir, "a.log --source s");
    wait_for(&dir, "1 2 6 7");
    sender.signal("TERM");
    sender.wait();
    run(&dir, &format!("cp kept a.log.1; {send}"));
    assert_eq!(received(&dir), "1 2 6 7 3");
}

#[test]
fn a_first_run_sends_all_rotations_though_the_oldest_has_a_new_time() {
    let dir = TestDir::new();
    run(&dir, "for n in 1 2 3; do echo $n >a.log.$((4 - n)); sleep 0.02; done; echo 4 >a.log; touch a.log.3");
    run(&dir, "$NC send x a.log* --resume");
    assert_eq!(received(&dir), "1 2 3 4");
}
