//! `send --resume` and `--follow` of files that were compressed, renamed or deleted since the last run.

use std::fs;

use crate::disks::shell;
use crate::program::TestDir;

/// A log `d/a` with the lines 1 and 2, of which the first is sent.
fn begun() -> TestDir {
    let dir = TestDir::new();
    let first =
        shell(&dir, "mkdir d; echo 1 >d/a; touch -d @1000.5 d/a; $NC send x d --resume; echo 2 >>d/a");
    assert_eq!(first.success().stderr, "");
    dir
}

fn received(dir: &TestDir) -> String {
    dir.run("recv x --from earliest --no-follow").success().lines().concat()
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
            .wait_for_line(&format!("`{tool} -dc /"));
        shell(&dir, &format!("rm {packed}; cp {name} d; $NC send x d/a --resume")).success();
        assert_eq!(received(&dir), "1234");
    }
}

#[test]
fn a_missing_number_among_rotated_files_gives_a_warning() {
    let dir = begun();
    let said =
        shell(&dir, "mv d/a d/a.3; echo 4 >d/a.1; echo 5 >d/a; $NC send x d/a --resume").success().stderr;
    assert!(said.contains("is missing between"), "{said}");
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
    for script in ["$NC send x d --resume --source s", "mv d/a d/b; $NC send x d --resume"] {
        assert!(shell(&dir, script).success().stderr.contains("new to x"), "{script}");
    }
    assert_eq!(shell(&dir, "$NC send x d --resume").success().stderr, "");
    dir.spawn("send x d --follow --source t --listen none").wait_for_line("new to x");
}

#[test]
fn a_run_that_fills_the_channel_says_how_many_lines_are_durable() {
    let dir = TestDir::new();
    let said =
        shell(&dir, "seq -f %0199g 9000 >a; $NC send x a --resume --ceiling 1M --rate 5000").code(1).stderr;
    let count = said.split("(at least ").nth(1).and_then(|rest| rest.split(' ').next()).expect(&said);
    assert!(count.parse::<usize>().unwrap() <= received(&dir).len() / 199, "{said}");
}

#[test]
fn files_that_count_as_rotations_are_named_in_one_line_for_each_log() {
    let dir = TestDir::new();
    let run = |script: &str| shell(&dir, script).success().stderr;
    assert_eq!(run("mkdir d; echo 1 >d/a.csv; : >d/b.csv; $NC send x d --resume"), "");
    run("echo 2 >d/a-20260101.csv; echo 3 >d/a-20260102.csv; : >d/b-20260101.csv");
    for input in ["d", "d/*.csv"] {
        let said = run(&format!("$NC send x {input} --resume"));
        assert!(said.contains("a-20260101.csv and 1 more are not sent separately"), "{said}");
        assert!(said.contains("b-20260101.csv is not sent separately"), "{said}");
        assert_eq!(said.matches("one `netchan send` per file").count(), 2, "{said}");
    }
    assert_eq!(run("$NC send x d --resume --quiet"), "");
    run("for file in d/*; do $NC send x $file --resume || exit; done");
    assert_eq!(received(&dir), "123");
}
