//! `recv --exec --batch`.

use std::collections::BTreeSet;
use std::fs;

use crate::disks::shell;
use crate::program::TestDir;

fn receive(dir: &TestDir, words: &str, command: &str) -> crate::program::Output {
    shell(dir, &format!("$NC recv {words} --from earliest --no-follow --exec '{command}'"))
}

#[test]
fn a_command_gets_whole_lines_up_to_the_size_of_a_batch_and_the_count() {
    let dir = TestDir::new();
    shell(&dir, "printf '1\\n2\\n3\\n4\\n5' | $NC send x").success();
    let show = "echo x$NETCHAN_OFFSET $(tr \"\\n\" ,)";
    assert_eq!(receive(&dir, "x --batch 2", show).success().lines(), ["x 1,2,", "x 3,4,", "x 5,"]);
    assert_eq!(receive(&dir, "x --batch 2 --count 3", show).success().lines(), ["x 1,2,", "x 3,"]);
    assert!(receive(&dir, "x --batch 2 --on-failure skip", show).code(1).stderr.contains("a whole batch"));
}

#[test]
fn a_batch_does_not_wait_for_more_records() {
    let dir = TestDir::new();
    shell(&dir, "echo 1 | $NC send x").success();
    dir.spawn("recv x --from earliest --batch 100 --exec cat").wait_for_stdout(2);
}

#[test]
fn a_batch_ends_at_its_limit_of_bytes() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --listen none", format!("{}\n", "x".repeat(1 << 20)).repeat(20).as_bytes())
        .success();
    let counts = receive(&dir, "x --batch 100", "wc -l").success().lines();
    let counts: Vec<u32> = counts.iter().map(|count| count.trim().parse().unwrap()).collect();
    assert!(counts.iter().all(|count| *count <= 4) && counts.iter().sum::<u32>() == 20, "{counts:?}");
}

#[test]
fn a_failed_batch_comes_again_whole_and_no_other() {
    for place in ["--position at", "--cursor c"] {
        let dir = TestDir::new();
        shell(&dir, "seq 1 5 | $NC send s/a; seq 6 9 | $NC send s/b").success();
        let words = format!("'s/*' --batch 3 --format %c:%s {place}");
        for bad in [2, 7, 5, 9] {
            let load = format!("cat >in; ! grep -q {bad} in && cat in >>loaded");
            receive(&dir, &words, &load);
        }
        receive(&dir, &words, "cat >>loaded").success();
        let loaded = shell(&dir, "sort -s -t: -k1,1 loaded").success().lines().join(" ");
        assert_eq!(loaded, "s/a:1 s/a:2 s/a:3 s/a:4 s/a:5 s/b:6 s/b:7 s/b:8 s/b:9", "{place}");
    }
}

#[test]
fn no_record_is_lost_when_the_receiver_is_killed_within_a_batch() {
    for place in ["--position at", "--cursor c --commit-every 0s"] {
        let dir = TestDir::new();
        shell(&dir, "seq 1 500 | $NC send s/a; seq 501 1000 | $NC send s/b").success();
        // Every third command kills the receiver before it has done its work.
        let load =
            "echo >>runs; if [ $(($(wc -l <runs) % 3)) = 0 ]; then kill -9 $(cat pid); else cat >>loaded; fi";
        let run = format!(
            "echo $$ >pid; exec $NC recv 's/*' --from earliest --no-follow --batch 70 {place} --exec '{load}'"
        );
        fs::write(dir.path("run"), run).unwrap();
        shell(&dir, "for run in $(seq 50); do sh run && exit; done; false").success();
        let loaded = fs::read_to_string(dir.path("loaded")).unwrap();
        assert_eq!(loaded.lines().collect::<BTreeSet<_>>().len(), 1000, "{place}");
    }
}

#[test]
fn the_records_of_a_channel_whose_cursor_is_moved_leave_the_batch_that_is_retried() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("--listen none");
    shell(&dir, "echo a0 | $NC send s/a; printf 'bad\\nb1\\n' | $NC send s/b; echo a1 | $NC send s/a")
        .success();
    for (cursor, batch) in [("one", ""), ("many", "--batch 10")] {
        let words = format!(
            "recv s/* --from earliest --no-follow --cursor {cursor} {batch} --on-failure retry --exec"
        );
        let mut receiver = dir.spawn_with(&words, "cat >in; ! grep -q bad in && grep . in");
        receiver.wait_for_line("retrying");
        dir.run(&format!("cursor set s/b {cursor} --from 1")).success();
        let mut lines = receiver.wait().success().lines();
        lines.sort();
        assert_eq!(lines, ["a0", "a1", "b1"], "{cursor}");
    }
}
