//! `send --resume` and `--follow` of files that were compressed, renamed or deleted since the last run.

use std::fs;

use crate::disks::shell;
use crate::follow::after_losses;
use crate::program::{TestDir, has_line_with};

/// A log `d/a` with the lines 1 and 2, of which the first is sent.
fn begun() -> TestDir {
    let dir = TestDir::new();
    let first =
        shell(&dir, "mkdir d; echo 1 >d/a; touch -d @1000.5 d/a; $NC send x d --resume; echo 2 >>d/a");
    assert_eq!(first.success().stderr, "");
    dir
}

fn received(dir: &TestDir) -> String {
    dir.received("x").lines().concat()
}

/// Follows `a.log` until the channel has a line of it, and kills the command.
fn follow_briefly(dir: &TestDir) {
    let sender = dir.spawn("send x a.log --follow --listen none");
    dir.run("recv x --from earliest --count 1").success();
    sender.kill();
}

#[test]
fn resume_stays_before_a_rotated_file_until_it_is_unpacked() {
    for (name, ending, tool, magic, time) in [
        ("a.2", "xz", "xz", &b"\xfd7zXZ\0"[..], "1000.7"),
        ("a.2", "bz2", "bzip2", b"BZh9", "1000"),
        ("a.1", "zst", "zstd", b"\x28\xb5\x2f\xfd", "2000"),
    ] {
        let (dir, packed) = (begun(), format!("d/{name}.{ending}"));
        fs::write(dir.path(&packed), magic).unwrap();
        let rotate = "mv d/a d/a.2; echo 3 >d/a.1; echo 4 >d/a";
        shell(&dir, &format!("{rotate}; mv d/{name} .; touch -d @{time} {packed}; cp -a data copy"))
            .success();
        for input in ["d/a", "d"] {
            let said = shell(&dir, &format!("$NC send x {input} --resume")).code(1).stderr;
            assert!(said.contains(&packed) && said.contains(&format!("`{tool} -d /")), "{said}");
        }
        dir.spawn("send x d/a --follow --listen none --data-dir copy")
            .wait_for_line(&format!("`{tool} -d /"));
        shell(&dir, &format!("rm {packed}; cp {name} d; $NC send x d/a --resume")).success();
        assert_eq!(received(&dir), "1234");
    }
}

#[test]
fn a_missing_number_among_rotated_files_is_a_gap() {
    let dir = begun();
    let said =
        shell(&dir, "mv d/a d/a.3; echo 4 >d/a.1; echo 5 >d/a; $NC send x d/a --resume").code(3).stderr;
    assert!(has_line_with(&said, &["d/a.3", "d/a.1"]), "{said}");
    shell(&dir, "$NC send x d/a --resume").success();
    assert_eq!(received(&dir), "1245");
}

#[test]
fn a_file_is_continued_after_gzip_and_another_of_that_name_is_new() {
    let dir = begun();
    assert_eq!(
        shell(&dir, "gzip d/a; $NC send x d --resume && $NC send x d/a.gz --resume").success().stderr,
        ""
    );
    assert_eq!(received(&dir), "12");
    shell(&dir, "echo 3 | gzip >d/a.gz; $NC send x d --resume").success();
    assert_eq!(received(&dir), "123");
}

#[test]
fn a_file_that_may_have_been_sent_under_another_name_is_named() {
    let dir = begun();
    let said = shell(&dir, "cp d/a d/b; rm d/a; $NC send x d --resume").success().stderr;
    assert!(said.contains("d/b"), "{said}");
    assert_eq!(shell(&dir, "$NC send x d --resume").success().stderr, "");
    shell(&dir, "mkdir e; cp d/b e").success();
    dir.spawn("send x e --follow --source t --listen none").wait_for_line("e/b");
}

#[test]
fn a_run_that_fills_the_channel_says_how_many_lines_are_durable() {
    let dir = TestDir::new();
    let said =
        shell(&dir, "seq -f %0199g 9000 >a; $NC send x a --resume --ceiling 1M --rate 5000").code(1).stderr;
    let count = said.split("(at least ").nth(1).and_then(|rest| rest.split(' ').next()).expect(&said);
    assert!(count.parse::<usize>().unwrap() <= received(&dir).len() / 199, "{said}");
}

/// Sends the directory `d` twice after each of the scripts, which run in it, and returns the lines in the channel.
fn after_each(scripts: &[&str]) -> String {
    let dir = TestDir::new();
    for script in scripts {
        let send = "$NC send x d --resume";
        shell(&dir, &format!("set -e; mkdir -p d; (cd d; {script}); {send}; {send}")).success();
    }
    received(&dir)
}

#[test]
fn files_that_are_only_named_like_rotations_are_sent_once() {
    for (log, other) in [("o.csv", "o-20260101.csv"), ("o.log", "o-20260101.log"), ("o.log", "o-1.log")] {
        for scripts in [
            ["echo 1 >$L", "echo 2 >$O", "echo 3 >>$O; gzip $O; echo 4 >>$L"],
            ["echo 1 >$O", "echo 2 >$L", "echo 3 >>$O; echo 4 >>$L"],
            ["echo 1 >$O; echo 2 >$L", "rm $L", "seq 3 4 >o-20260102.${L#o.}"],
        ] {
            let scripts = scripts.map(|script| format!("L={log} O={other}; {script}"));
            assert_eq!(after_each(&scripts.each_ref().map(String::as_str)), "1234", "{scripts:?}");
        }
    }
}

#[test]
fn rotations_and_other_files_with_dates_can_alternate() {
    let scripts = [
        "echo 1 >o-20260101.csv; echo 2 >o.csv",
        "echo 3 >>o.csv; mv o.csv o-20260102.csv; echo 4 >o.csv",
        "echo 5 >o-20260109.csv",
        "gzip o-*; mv o.csv o-20260103.csv; echo 6 >o.csv",
    ];
    assert_eq!(after_each(&scripts), "123456");
}

#[test]
fn numbered_files_that_turn_out_to_be_rotations_are_not_sent_again() {
    let rotate = "mv o-1.csv o-2.csv; echo 3 >>o.csv; mv o.csv o-1.csv; echo 4 >o.csv";
    assert_eq!(after_each(&["echo 1 >o-1.csv; touch -d @9 o-1.csv; echo 2 >o.csv", rotate]), "1234");
}

#[test]
fn rotated_files_are_not_sent_again_while_their_log_is_missing() {
    let scripts = ["echo 1 >a.1; echo 2 >a", "echo 3 >>a; mv a.1 a.2; mv a a.1", "echo 4 >a", "rm a"];
    assert_eq!(after_each(&scripts), "1234");
    assert_eq!(after_each(&["echo 1 >a.1", "echo 2 >a", "mv a.1 a.2; mv a a.1; echo 3 >a"]), "123");
}

#[test]
fn a_given_file_that_is_left_out_as_an_old_rotation_is_named() {
    // Older than the last run, than the log's last line, and than neither.
    for time in [500, 1500, 2000, 3000] {
        let (dir, times) = (begun(), format!("touch -d @2000 d/a; touch -d @{time} d/a.1"));
        let said = shell(&dir, &format!("echo 0 >d/a.1; {times}; $NC send x d --resume")).success().stderr;
        assert!(said.contains("d/a.1"), "{time}: {said}");
    }
    let dir = begun();
    let said = shell(&dir, "echo 0 >d/a.1; echo 3 >>d/a; $NC send x d --resume").success().stderr;
    assert!(said.contains("d/a.1") && said.contains("--resume"), "{said}");
    shell(&dir, "$NC send x d/a.1 --resume").success();
    assert_eq!(received(&dir), "1230");
}

#[test]
fn lines_of_files_with_numbers_or_dates_arrive_once_and_the_oldest_first() {
    for scripts in [
        // The log is empty at each run.
        &[
            ": >a.log",
            "echo 1 >a.log; mv a.log a.1.log; : >a.log",
            "mv a.1.log a.2.log; seq 2 3 >a.log; mv a.log a.1.log; : >a.log",
        ][..],
        &["echo 1 >a-2.log; touch -d @9 a-2.log; echo 2 >a-1.log; echo 3 >a.log"],
        &["echo 1 >a-2026-01-01-9.json; echo 2 >a-2026-01-01-10.json; echo 3 >a.json"],
        &["touch $(seq -f a-2026-01-01-%g.json 300); echo 1 >a-2026-01-02.json; seq 2 3 >a.json"],
        &["echo 1 >a-20260101.json; seq 2 3 >a.json", "gzip -k a-*; echo BZh9 >a-20260101.json.bz2"],
        &["echo 1 >o.csv", "echo 2 >o-20260101.csv; mv o.csv o-20260102.csv; echo 3 >o.csv"],
        &["echo 1 >w-1.log", "echo 2 >>w-1.log; mv w-1.log w-1-20260101.log", "echo 3 >w-1.log"],
        &["echo 1 >a.log.1", "mv a.log.1 a.log.2; echo 2 >a.log.1", "echo 3 >a.log"],
        &[
            "echo 1 >o.csv",
            "mv o.csv o-20260102.csv; echo 2 >o.csv",
            "echo 3 >o-20260101.csv; touch -d @9 o-20260101.csv",
        ],
        &["seq 2 >a.csv; ln -s a.csv latest", "echo 3 >b.csv; ln -sf b.csv latest"],
        &["seq 2 | gzip >a.csv.gz", "gunzip a.csv.gz; echo 3 >>a.csv"],
        &["echo 1 >o.csv", "mv o.csv o-20260102.csv; echo 2 >o.csv", "echo 3 | gzip >o-20260101.csv.gz"],
        &["seq 2 >a.csv", "gzip -k a.csv; echo 3 >>a.csv"],
        &["echo 1 >a", "mv a a.2.bak; echo 2 >a.1.bak; gzip a.*; echo 3 >a"],
        &["echo 1 >a", "mv a a-2026-W51; echo 2 >a-2026-W52; echo 3 >a"],
        &["echo 1 >a", "mv a a-2026-Nov-09; echo 2 >a-2026-Dec-01; echo 3 >a"],
        &["echo 1 >w.log.1; echo 2 >w.log", "rm w.log; echo 3 >w-1.log"],
    ] {
        assert_eq!(after_each(scripts), "123", "{scripts:?}");
    }
}

#[test]
fn a_file_with_the_header_row_of_the_log_is_no_copy_of_it() {
    assert_eq!(after_each(&["echo 0 >o.csv", "seq 0 1 >o-20260101.csv", "echo 2 >>o.csv"]), "0012");
}

#[test]
fn a_rotation_to_a_name_without_an_order_gives_a_warning() {
    let dir = begun();
    let said = shell(&dir, "mv d/a d/a.monday; echo 3 >d/a; $NC send x d/a --resume").success().stderr;
    assert!(said.contains("a.monday"), "{said}");
    assert_eq!(received(&dir), "123");
}

#[test]
fn an_export_that_is_copied_to_a_fixed_name_is_sent_once() {
    for (input, copy) in
        [("d", "cp $f d/o.csv"), ("d/o.csv", "cp $f d/o.csv"), ("d/o.csv", "cp $f t; mv t d/o.csv")]
    {
        let (dir, send) = (TestDir::new(), format!("$NC send x {input} --resume"));
        let day = format!("f=d/o-2026010$i.csv; echo $i >$f; sleep 0.02; {copy}; {send}; {send}");
        shell(&dir, &format!("set -e; mkdir d; for i in 1 2 3; do {day}; done")).success();
        assert_eq!(received(&dir), "123", "{input}: {copy}");
    }
}

#[test]
fn an_invalid_line_that_ended_a_run_can_be_corrected() {
    let dir = TestDir::new();
    let (_node, address) = dir.serve("");
    for channel in ["x --data-dir own".to_owned(), format!("{address}/x")] {
        let send = format!("$NC send {channel} a --resume --key-field id");
        shell(&dir, r#"seq -f '{"id":%g}' 900 >good; sed '1s/}//; 2s/}//; 50s/}//; 800s/}//' good >a"#)
            .success();
        for line in [1, 2, 50, 800] {
            let said = shell(&dir, &send).code(1).stderr;
            assert!(said.contains(&format!("line {line}:")), "{said}");
            shell(&dir, &format!("sed -i '{line}s/$/}}/' a")).success();
        }
        shell(&dir, &format!("{send} && $NC recv {channel} --from earliest --no-follow | cmp - good"))
            .success();
    }
}

#[test]
fn a_first_run_that_does_not_reach_the_node_keeps_its_place_over_a_rotation() {
    let dir = TestDir::new();
    let send = r#"$NC send x a --resume --via "test -e up && $NC serve --stdio""#;
    shell(&dir, &format!("echo 1 >a; {send}")).code(1);
    shell(&dir, &format!("mv a a.1; gzip a.1; echo 2 >a; touch up; {send}")).success();
    assert_eq!(received(&dir), "12");
}

#[test]
fn a_link_whose_earlier_targets_cannot_be_found_gives_a_warning() {
    let said = shell(&begun(), "echo 3 >b; ln -s b latest; $NC send x latest --resume -q").success().stderr;
    assert!(said.contains("latest"), "{said}");
}

#[test]
fn a_damaged_rotated_file_is_a_gap_and_does_not_stop_later_ones() {
    let dir = begun();
    shell(&dir, "mv d/a d/a.2; seq 900 | gzip | head -c 99 >d/a.1.gz; echo 3 >d/a").success();
    assert!(shell(&dir, "$NC send x d/a --resume").code(3).stderr.contains("a.1.gz"));
    shell(&dir, "$NC send x d/a --resume").success();
    assert_eq!(received(&dir), "123");
}

#[test]
fn complete_files_are_sent_with_their_last_lines_once() {
    let dir = TestDir::new();
    std::fs::create_dir(dir.path("exports")).unwrap();
    for name in ["a", "b"] {
        std::fs::write(dir.path(&format!("exports/{name}.csv")), format!("{name}1\n{name}2")).unwrap();
        for _ in 0..2 {
            let done = dir.run("send exports ./exports --resume --complete --quiet --listen none").success();
            assert_eq!(done.stderr, "");
        }
    }
    assert_eq!(
        dir.run("recv exports --from earliest --no-follow").success().lines(),
        ["a1", "a2", "b1", "b2"]
    );
}

#[test]
fn a_log_that_was_empty_and_whose_first_rotation_may_be_gone_is_named() {
    let dir = TestDir::new();
    std::fs::write(dir.path("x.log"), "").unwrap();
    dir.run("send x x.log --resume --listen none").success();
    std::fs::write(dir.path("x.log.2"), "3\n").unwrap();
    std::fs::write(dir.path("x.log.1"), "4\n").unwrap();
    std::fs::write(dir.path("new"), "5\n").unwrap();
    std::fs::rename(dir.path("new"), dir.path("x.log")).unwrap();
    let stderr = dir.run("send x x.log --resume --listen none").success().stderr;
    assert!(stderr.contains("x.log.2"), "{stderr}");
    assert_eq!(dir.run("send x x.log --resume --listen none").success().stderr, "");
}

#[test]
fn a_row_that_is_added_to_a_complete_file_is_the_only_new_record() {
    let dir = TestDir::new();
    for text in ["id\r\n1", "id\r\n1\r\n2", "id\r\n1\r\n2\r\n", "id\r\n1\r\n2\r\n3"] {
        std::fs::write(dir.path("e.csv"), text).unwrap();
        dir.run("send x e.csv --resume --complete --listen none").success();
    }
    assert_eq!(
        dir.run("recv x --from earliest --no-follow --format %s").success().stdout,
        b"id\r\n1\n2\n3\n"
    );
}

#[test]
fn a_delimiter_of_windows_warns_of_utf16_and_of_other_line_ends() {
    let dir = TestDir::new();
    std::fs::write(dir.path("wide"), b"\xff\xfea\0\r\0\n\0").unwrap();
    std::fs::write(dir.path("unix"), "a\nb\n").unwrap();
    for mode in ["--resume --complete", ""] {
        for (file, warning) in [("wide", "UTF-16"), ("unix", "--delimiter")] {
            let stderr = dir.run(&format!(r"send x {file} {mode} -d \r\n --listen none")).success().stderr;
            assert!(has_line_with(&stderr, &[file, warning]), "{file} {mode}: {stderr}");
        }
    }
}

#[test]
fn an_edit_in_the_middle_that_keeps_the_length_gives_a_notice() {
    let dir = TestDir::new();
    let text: String = (10_000..14_000).map(|number| format!("{number}\n")).collect();
    let send = || dir.run("send x e.csv --resume --quiet --listen none").success();
    std::fs::write(dir.path("e.csv"), &text).unwrap();
    send();
    assert_eq!(dir.run("send x e.csv --resume --listen none").success().stderr, "");
    std::fs::write(dir.path("e.csv"), text.replace("12000", "92000")).unwrap();
    let stderr = dir.run("send x e.csv --resume --listen none").success().stderr;
    assert!(stderr.contains("e.csv"), "{stderr}");
    assert_eq!(send().stderr, "");
}

#[test]
fn an_export_that_lay_beside_a_file_when_that_was_sent_from_its_start_is_sent_later() {
    let dir = TestDir::new();
    let write = |name: &str, text: &str| std::fs::write(dir.path(name), text).unwrap();
    let send = |words: &str| dir.run(&format!("send x {words} --resume --listen none")).success();
    write("orders.csv", "1\n");
    send("orders.csv");
    write("orders-2026-12-24.csv", "2\n");
    write("orders.csv", "3\n");
    send("orders.csv --from-start");
    for _ in 0..2 {
        send("orders.csv orders-2026-12-24.csv");
    }
    assert_eq!(dir.run("recv x --from earliest --no-follow").success().lines(), ["1", "3", "2"]);
}

#[test]
fn a_last_line_that_grows_after_it_was_sent_as_complete_gives_a_warning() {
    let dir = TestDir::new();
    let sent = ["2,1", "2,15"].map(|text| {
        std::fs::write(dir.path("e.csv"), text).unwrap();
        dir.run("send x e.csv --resume --complete --listen none").success().stderr
    });
    assert!(sent[1].contains("e.csv"), "{sent:?}");
    std::fs::write(dir.path("mac.csv"), "1\r2\r3\r4").unwrap();
    assert!(dir.run("send x mac.csv --listen none").success().stderr.contains(r"--delimiter '\r'"));
}

#[test]
fn a_file_that_has_changed_is_new_under_another_name() {
    let dir = begun();
    shell(&dir, "echo 3 >d/a; $NC send x d --resume").code(1);
    shell(&dir, "mv d/a d/b; $NC send x d --resume").success();
    assert_eq!(received(&dir), "13");
}

#[test]
fn a_copy_is_not_sent_when_its_original_is_gone() {
    let dir = begun();
    shell(
        &dir,
        "cp d/a 'd/a (1)'; cp d/a 'd/a - Copy'; $NC send x d --resume; rm d/a; $NC send x d --resume",
    )
    .success();
    assert_eq!(received(&dir), "12");
}

#[test]
fn a_rotated_file_that_was_followed_is_not_sent_again_on_its_own() {
    let dir = TestDir::new();
    shell(&dir, "seq 3 >a.log").success();
    let sender = dir.spawn("send x a.log --follow --listen none");
    dir.run("recv x --from earliest --count 3").success();
    shell(&dir, "mv a.log a.log.1; echo 4 >a.log").success();
    dir.run("recv x --from earliest --count 4").success();
    sender.signal("TERM");
    sender.wait();
    assert!(dir.run("send x a.log.1 --resume").success().stderr.contains("a.log.1"));
    shell(&dir, "echo 5 >>a.log; mv a.log a.log.2; echo 6 >a.log").success();
    assert!(dir.run("send x a.log.2 --resume").code(1).stderr.contains("a.log.2"));
    assert_eq!(received(&dir), "1234");
}

#[test]
fn files_that_were_rotated_before_the_first_run_are_added_once_under_any_name() {
    let dir = TestDir::new();
    shell(
        &dir,
        "echo 1 >a.log.2; touch -d @1000 a.log.2; echo 2 >a.log.1; touch -d @2000 a.log.1; echo 3 >a.log",
    )
    .success();
    let mut sender = dir.spawn("send x a.log --follow --listen none");
    sender.wait_for_line("a.log.1");
    dir.run("recv x --from earliest --count 1").success();
    let rotate = "for n in 4 3 2 1; do for e in '' .gz; do mv a.log.$n$e a.log.$((n+1))$e; done; done; mv a.log a.log.1; gzip a.log.3";
    shell(&dir, &format!("{rotate}; echo 4 >a.log")).success();
    dir.run("recv x --from earliest --count 2").success();
    let said = shell(&dir, "$NC send x a.log* --resume").success().stderr;
    assert!(has_line_with(&said, &["a.log", &sender.child.id().to_string()]), "{said}");
    assert_eq!(received(&dir), "3412");
    shell(&dir, &format!("{rotate}; echo 5 >a.log; $NC send x a.log.* --resume")).success();
    dir.run("recv x --from earliest --count 5").success();
    assert!(sender.is_running());
    sender.kill();
    shell(&dir, "$NC send x a.log* --resume").success();
    assert!(shell(&dir, "$NC send x a.log.1 --resume").code(1).stderr.contains("a.log.1"));
    assert_eq!(received(&dir), "34125");
    dir.run("send y a.log --resume").success();
    assert!(shell(&dir, "$NC send y a.log").success().stderr.contains("a.log"));
    assert!(!shell(&dir, "$NC rm y --yes && $NC send y a.log").success().stderr.contains("a.log"));
}

#[test]
fn empty_rotations_with_the_same_time_hold_up_no_other() {
    let dir = TestDir::new();
    shell(
        &dir,
        "echo 1 >a.log.3; : >a.log.1; gzip <a.log.1 >a.log.2.gz; touch -d @1000 a.log.*; echo 2 >a.log",
    )
    .success();
    follow_briefly(&dir);
    shell(&dir, "$NC send x a.log* --resume").success();
    assert_eq!(received(&dir), "21");
}

#[test]
fn the_cut_off_last_line_of_an_old_rotation_is_added_once() {
    let dir = TestDir::new();
    shell(
        &dir,
        "printf '1\\n2' | gzip >a.log.2.gz; printf 3 >a.log.1; touch -d @1000 a.log.*; echo 4 >a.log",
    )
    .success();
    follow_briefly(&dir);
    shell(&dir, "$NC send x a.log* --resume && $NC send x a.log* --resume").success();
    assert_eq!(received(&dir), "4123");
    let said = shell(&dir, "$NC rm x --yes && $NC send x a.log* --resume").success().stderr;
    assert_eq!(received(&dir), "1234", "{said}");
    // This one may still be written.
    let said = shell(&dir, "printf 5 >a.log.90; touch -d tomorrow a.log.90; $NC send x a.log* --resume")
        .success()
        .stderr;
    assert_eq!(received(&dir), "1234", "{said}");
}

#[test]
fn a_log_that_began_after_the_backup_of_its_channel_is_sent_again_with_its_rotations() {
    let (dir, address) = (TestDir::new(), netchan_suite::free_address().to_string());
    let run = |script: &str| {
        let node = dir.spawn(&format!("serve --listen {address} --data-dir node"));
        let done =
            shell(&dir, &format!("send() {{ $NC send {address}/x a.log --resume --wait 30s; }}; {script}"))
                .success();
        node.signal("TERM");
        node.wait().success();
        done
    };
    let rotate = "for n in 3 2 1; do mv a.log.$n a.log.$((n+1)); done; mv a.log a.log.1; sleep 0.05";
    run(&format!("echo 0 | $NC send {address}/x --wait 30s; echo old >a.log.1; touch -d @1000 a.log.1"));
    shell(&dir, "cp -a node backup").success();
    run(&format!(
        "echo 1 >a.log; send; {rotate}; echo 2 >a.log; send; {rotate}; echo 3 >a.log; {rotate}; echo 4 >a.log"
    ));
    shell(&dir, "rm -r node; cp -a backup node").success();
    let done = run(&format!("send; send; $NC recv {address}/x --from earliest --no-follow"));
    assert_eq!(done.lines().concat(), "01234", "{}", done.stderr);
    shell(&dir, "rm -r node; cp -a backup node; cp -a data data.kept").success();
    let by_hand = format!("$NC send {address}/x a.log.3 a.log.2 a.log.1 --wait 30s");
    let done = run(&format!("{by_hand}; send; $NC recv {address}/x --from earliest --no-follow"));
    assert_eq!(done.lines().concat(), "01234", "{}", done.stderr);
    // Another restore takes those too.
    shell(&dir, "rm -r node; cp -a backup node").success();
    let done = run(&format!("send; $NC recv {address}/x --from earliest --no-follow"));
    assert_eq!(done.lines().concat(), "01234", "{}", done.stderr);
    shell(&dir, "rm -r data; mv data.kept data").success();
    // A new time on the oldest file changes nothing.
    shell(&dir, "rm -r node; mv backup node; touch a.log.4").success();
    let done = run(&format!("send; $NC recv {address}/x --from earliest --no-follow"));
    assert_eq!(done.lines().concat(), "01234", "{}", done.stderr);
}

#[test]
fn a_lost_rotation_is_added_although_the_list_of_sent_files_is_not_whole() {
    let dir = TestDir::new();
    let outage = "mkdir away; mv a.log away; echo 3 >a.log.1; sleep 0.05; echo 4 >a.log";
    shell(
        &dir,
        &format!("seq 1 >a.log; $NC send x a.log --resume; sleep 0.05; {outage}; $NC send x a.log --resume"),
    )
    .code(3);
    // The channel's note knows only the last two files.
    shell(&dir, "rm -r data/followed; sleep 0.05").success();
    shell(&dir, "echo 2 >a.log.90; $NC send x a.log* --resume && $NC send x a.log* --resume").success();
    assert_eq!(received(&dir), "1342");
    // One from before the loss may have been sent and forgotten.
    shell(&dir, "echo 0 >a.log.91; touch -d @1000 a.log.91; $NC send x a.log* --resume");
    assert_eq!(received(&dir), "1342");
}

#[test]
fn follow_marks_a_rotation_whose_number_is_missing() {
    let dir = TestDir::new();
    shell(&dir, "echo 1 >a.log; $NC send x a.log --resume; sleep 0.05; mv a.log a.log.2; echo 3 >a.log")
        .success();
    let _sender = dir.spawn("send x a.log --follow --listen none");
    let done = dir.run("recv x --from earliest --count 2").success();
    assert!(done.stderr.contains("a.log"), "{}", done.stderr);
    assert_eq!(after_losses(&dir, "x"), ["3"]);
}

#[test]
fn a_log_that_is_moved_away_and_back_is_not_taken_for_edited() {
    let dir = TestDir::new();
    shell(&dir, "seq 10000 13999 >a.log").success();
    let mut sender = dir.spawn("send x a.log --follow --listen none");
    dir.run("recv x --from earliest --count 4000").success();
    shell(&dir, "mv a.log oops; sleep 0.3; echo 1 >>oops").success();
    dir.run("recv x --from 4000 --count 1").success();
    shell(&dir, "mv oops a.log; sleep 0.5; echo 2 >>a.log").success();
    dir.run("recv x --from 4001 --count 1").success();
    let said = std::fs::read_to_string(&sender.stderr).unwrap();
    assert!(!said.contains("a.log"), "{said}");
    shell(
        &dir,
        "mv a.log oops; printf 9 | dd of=oops bs=1 seek=12000 conv=notrunc; sleep 0.5; mv oops a.log",
    )
    .success();
    sender.wait_for_line("a.log");
}

#[test]
fn an_export_that_was_edited_and_has_grown_is_named_once() {
    let dir = TestDir::new();
    shell(&dir, "seq 10000 14000 >a.csv; $NC send x a.csv --resume").success();
    let grow = "echo 1 >>a.csv; $NC send x a.csv --resume";
    assert_eq!(shell(&dir, grow).success().stderr, "");
    let said = shell(&dir, &format!("sed -i s/12000/88888/ a.csv; {grow}")).success().stderr;
    assert!(said.contains("a.csv"), "{said}");
    assert_eq!(shell(&dir, grow).success().stderr, "");
    let said = shell(&dir, "cp a.csv v2.csv; $NC send x *.csv --resume").success().stderr;
    assert!(has_line_with(&said, &["v2.csv", "a.csv"]), "{said}");
}

#[test]
fn an_export_that_was_overwritten_and_renamed_is_new() {
    let dir = begun();
    shell(&dir, "echo 3 >d/a; mv d/a d/b; $NC send x d --resume").success();
    assert_eq!(received(&dir), "13");
}

#[test]
fn renames_copies_and_old_rotations_together_repeat_no_line() {
    for (script, expected) in [
        ("echo 1 >a.log.1; echo 2 >a.log; S a.log.1; S a.log; S a.log.1", "12"),
        ("seq 2 >a.log; cp a.log a.log.1; echo 3 >>a.log; S a.log; S a.log*", "123"),
        ("seq 2 >a-backup.log; S a-backup.log; gzip a-backup.log; S a-backup.log.gz", "12"),
        ("seq 2 >a.log.1; gzip -k a.log.1; echo 3 >a.log; S a.log; S a.log*; S a.log*", "312"),
        ("echo 1 >a.csv; S a.csv; rm a.csv; seq 2 >'a (1).csv'; (echo 1; echo 3) >'a (2).csv'; S a*", "123"),
        ("echo 1 >a; S a; mv a b; S b; echo 2 >a; S a; echo 3 >>a; F a; echo 4 >>a; F 'a*'", "1234"),
    ] {
        let dir = TestDir::new();
        let follow = "F() { $NC send x --follow \"$1\" & until $NC recv x --last 1 --no-follow | grep -qx $(tail -1 a); do :; done; kill $!; wait; }";
        shell(&dir, &format!("set -e; S() {{ $NC send x \"$@\" --resume; }}; {follow}; {script}")).success();
        assert_eq!(received(&dir), expected, "{script}");
    }
}

#[test]
fn a_second_download_is_not_called_sent() {
    let dir = TestDir::new();
    shell(&dir, "mkdir d; echo 1 >d/a.csv; touch -d @1000 d/a.csv; $NC send x d --resume").success();
    let said = shell(&dir, "echo 2 >d/a.csv.1; $NC send x d --resume").success().stderr;
    assert!(has_line_with(&said, &["a.csv.1", "rename"]), "{said}");
    assert_eq!(received(&dir), "1");
}

#[test]
fn a_missing_newest_rotation_is_reported() {
    let dir = begun();
    let said = shell(&dir, "mv d/a d/a.2; echo 4 >d/a; $NC send x d/a --resume").code(3).stderr;
    assert!(said.contains("d/a.2"), "{said}");
    shell(&dir, "$NC send x d/a --resume").success();
    assert_eq!(received(&dir), "124");
}

#[test]
fn a_log_that_was_compressed_or_copied_by_hand_is_sent_once() {
    let dir = TestDir::new();
    let resume = "$NC send x a.log* --resume";
    shell(
        &dir,
        &format!(
            "echo 1 >a.log; {resume}; cp a.log a.log.bak; echo 2 >>a.log; gzip a.log; echo 3 >a.log; {resume}"
        ),
    )
    .success();
    shell(&dir, &format!("echo 4 >>a.log; {resume}")).success();
    assert_eq!(received(&dir), "1234");
}

#[test]
fn adding_rotated_files_again_beside_the_follower_is_no_failure() {
    let dir = TestDir::new();
    shell(
        &dir,
        "echo 1 >a.log.1; touch -d @1000 a.log.1; echo 2 >a.log; $NC send x a.log* --resume; echo 3 >>a.log",
    )
    .success();
    let sender = dir.spawn("send x a.log --follow --listen none");
    dir.run("recv x --from earliest --count 3").success();
    let said = shell(&dir, "$NC send x a.log* --resume").success().stderr;
    assert!(has_line_with(&said, &["a.log", &sender.child.id().to_string()]), "{said}");
    assert!(shell(&dir, "$NC send x a.log --resume").code(1).stderr.contains("a.log"));
    assert_eq!(received(&dir), "123");
}

/// Returns the records after a script in which `send` stands for `netchan send x --resume`.
fn received_after(script: &str) -> Vec<String> {
    let dir = TestDir::new();
    shell(&dir, &format!("set -e; send() {{ $NC send x --resume \"$@\"; }}; mkdir d; {script}")).success();
    let output = dir.run("recv x --from earliest --no-follow -f %s;").success().lines().join("\n");
    output.split(';').map(|record| record.trim().to_owned()).filter(|record| !record.is_empty()).collect()
}

#[test]
fn a_log_with_a_source_goes_on_in_a_copy_of_its_directory() {
    let script = "seq 2 >d/a; send d/a --source s; cp -a d e; echo 3 >>e/a; send e/a --source s";
    assert_eq!(received_after(script), ["1", "2", "3"]);
}

#[test]
fn whole_files_are_not_joined() {
    assert_eq!(
        received_after("echo 2 >d/a; sleep .05; echo 1 >d/a.1; send d --whole --complete"),
        ["1", "2"]
    );
}

#[test]
fn an_added_rotation_is_not_sent_again_after_a_move_or_with_a_source() {
    for then in ["mv d e; send e", "send d --source s"] {
        let script = format!("echo 0 >d/a.log.1; sleep .05; echo 1 >d/a.log; send d/a.log; send d; {then}");
        assert_eq!(received_after(&script), ["1", "0"]);
    }
}

#[test]
fn without_a_journal_a_numbered_log_is_not_taken_for_an_old_rotation() {
    let script = "echo 1 >d/w.log; send d; mv d/w.log d/w.log.1; echo 9 >d/w-2.log; sleep .05; echo 2 >d/w.log; send d/w.log";
    assert_eq!(received_after(&format!("{script}; rm -r data/followed; send d")), ["1", "2", "9"]);
}

#[tokio::test]
async fn the_library_and_the_program_continue_each_other() {
    let dir = begun();
    let node = netchan::Node::builder().data_dir(dir.path("data")).start().await.unwrap();
    let mut options = netchan_pipeline::follow::Options::new("x".parse().unwrap(), [dir.path("d")]);
    options.files.follows = false;
    netchan_pipeline::follow::run(&node, options, std::future::pending(), |_| {}).await.unwrap();
    node.shutdown(std::time::Duration::from_secs(10)).await.unwrap();
    assert_eq!(received(&dir), "12");
    shell(&dir, "echo 3 >>d/a; $NC send x d --resume").success();
    assert_eq!(received(&dir), "123");
}
