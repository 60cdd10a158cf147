//! `netchan recv --output DIR/`: a file for each channel.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use crate::program::{Output, TestDir, wait_until};

const WORDS: &str = "--from earliest --no-follow";

fn send_to_any_name(dir: &TestDir, name: &str, lines: &[&str]) {
    let mut command = dir.netchan("send");
    command.args(["--", name, "input"]);
    fs::write(dir.path("input"), format!("{}\n", lines.join("\n"))).unwrap();
    dir.spawn_command(command).wait().success();
}

/// All files below a directory, by relative path.
fn below(dir: &Path) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut left = vec![dir.to_owned()];
    while let Some(next) = left.pop() {
        for entry in fs::read_dir(next).unwrap().map(Result::unwrap) {
            if entry.file_type().unwrap().is_dir() {
                left.push(entry.path());
            } else {
                let path = entry.path();
                let name = path.strip_prefix(dir).unwrap().to_str().unwrap().to_owned();
                found.insert(name, fs::read_to_string(path).unwrap());
            }
        }
    }
    found
}

fn files(expected: &[(&str, &str)]) -> BTreeMap<String, String> {
    expected.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect()
}

/// The entries of the test's directory, without the files that the test itself writes.
fn entries(dir: &TestDir) -> BTreeSet<String> {
    let names =
        fs::read_dir(dir.path("")).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| !name.starts_with("out.") && !name.starts_with("err.") && name != "stdin").collect()
}

#[test]
fn each_channel_has_its_own_file() {
    let dir = TestDir::new();
    send_to_any_name(&dir, "logs/web", &["w0", "w1"]);
    send_to_any_name(&dir, "logs/web/deep", &["deep"]);
    send_to_any_name(&dir, "logs/db", &["d0"]);
    assert!(dir.run(&format!("recv logs/** {WORDS} --output copy/")).success().stdout.is_empty());
    let lines = [("logs/db.log", "d0\n"), ("logs/web.log", "w0\nw1\n"), ("logs/web/deep.log", "deep\n")];
    assert_eq!(below(&dir.path("copy")), files(&lines));

    dir.run(&format!("recv logs/web {WORDS} --output alone/")).success();
    assert_eq!(below(&dir.path("alone")), files(&[("logs/web.log", "w0\nw1\n")]));

    let mut command = dir.netchan(&format!("recv logs/* {WORDS} --output copy"));
    command.args(["--format", "%c:%o "]);
    dir.spawn_command(command).wait().success();
    let found = below(&dir.path("copy"));
    assert_eq!(found["logs/web.log"], "w0\nw1\nlogs/web:0 \nlogs/web:1 \n", "behind what is there");

    dir.run(&format!("recv logs/* {WORDS} --output bytes/ --delimiter=")).success();
    assert_eq!(below(&dir.path("bytes"))["logs/web.log"], "w0w1", "nothing is mixed up");
    let refused = dir.run(&format!("recv logs/* {WORDS} --output each/ --files")).code(1);
    assert!(refused.stderr.contains("--files works for one channel"), "{}", refused.stderr);
}

#[test]
fn each_partition_has_its_own_file() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --partitions 3", b"a\nb\nc\nd\n").success();
    dir.run(&format!("recv x {WORDS} --output copy/")).success();
    let found = below(&dir.path("copy"));
    let names: Vec<_> = found.keys().map(String::as_str).collect();
    assert!(names.iter().all(|name| ["x@0.log", "x@1.log", "x@2.log"].contains(name)), "{names:?}");
    let mut lines: Vec<_> = found.values().flat_map(|text| text.lines()).collect();
    lines.sort_unstable();
    assert_eq!(lines, ["a", "b", "c", "d"]);
}

#[test]
fn unusual_names_have_separate_files_inside_the_directory() {
    let dir = TestDir::new();
    let (longest, wide) = ("x".repeat(255), "é".repeat(127));
    let deep = format!("a/{}", "b/".repeat(126)) + "c";
    let names = [
        "...",
        ".a",
        "-rf",
        "--",
        "~",
        "$HOME",
        "%2e%2e%2f",
        "..\\..\\etc",
        "a\\b",
        "a'b\"c",
        "Log",
        "log",
        "LOG",
        "l\u{43e}g",
        "caf\u{e9}",
        "cafe\u{301}",
        "\u{ff4c}og",
        "lo\u{200b}g",
        "CON",
        "con",
        "NUL",
        "nul.txt",
        "COM1",
        "a.",
        "a",
        "a/b",
        "A/b",
        "a.log",
        "a.log/b",
        "a/CON/b",
        "a/con/b",
        &longest,
        &wide,
        &deep,
    ];
    for name in names {
        send_to_any_name(&dir, name, &[name]);
    }
    dir.run(&format!("recv ** {WORDS} --output copy/")).success();
    let found = below(&dir.path("copy"));
    assert_eq!(found.len(), names.len());
    let texts: BTreeSet<_> = found.values().map(|text| text.trim_end_matches('\n')).collect();
    assert_eq!(texts, names.into_iter().collect(), "each has what is its own, alone");
    let folded: BTreeSet<_> = found.keys().map(|path| path.to_lowercase()).collect();
    assert!(folded.len() == names.len() && found.keys().all(|path| path.is_ascii()), "also without case");
    assert_eq!(entries(&dir), ["copy", "data", "input"].map(str::to_owned).into());
}

#[test]
fn a_symbolic_link_in_the_directory_is_not_followed() {
    let dir = TestDir::new();
    send_to_any_name(&dir, "logs/web", &["w0"]);
    for name in ["outside", "copy"] {
        fs::create_dir(dir.path(name)).unwrap();
    }
    symlink(dir.path("outside"), dir.path("copy/logs")).unwrap();
    for target in ["logs/*", "logs/web"] {
        let refused = dir.run(&format!("recv {target} {WORDS} --output copy/")).code(1);
        assert!(refused.stderr.contains("symbolic links are not followed"), "{}", refused.stderr);
    }
    assert!(below(&dir.path("outside")).is_empty());
    // The path to the directory itself may have one.
    symlink(dir.path("outside"), dir.path("way")).unwrap();
    dir.run(&format!("recv logs/* {WORDS} --output way/")).success();
    assert_eq!(below(&dir.path("outside")), files(&[("logs/web.log", "w0\n")]));
}

fn kept(dir: &TestDir, target: &str, output: &str) -> Output {
    dir.run(&format!("recv {target} {WORDS} --position at --output {output}")).success()
}

/// Makes the position file one of a run that was killed between its output and the saved position.
pub(crate) fn as_if_killed(dir: &TestDir) {
    let text = fs::read_to_string(dir.path("at")).unwrap();
    assert!(text.contains(r#""closed":true"#), "{text}");
    fs::write(dir.path("at"), text.replace(r#""closed":true"#, r#""closed":false"#)).unwrap();
}

#[test]
fn with_a_position_each_file_is_truncated_to_it() {
    let dir = TestDir::new();
    send_to_any_name(&dir, "logs/web", &["w0"]);
    fs::create_dir_all(dir.path("copy/logs")).unwrap();
    fs::write(dir.path("copy/logs/db.log"), "was there\n").unwrap();
    kept(&dir, "logs/*", "copy/");
    as_if_killed(&dir);
    fs::write(dir.path("copy/logs/web.log"), "w0\nw1\nhalf").unwrap();
    send_to_any_name(&dir, "logs/web", &["w1"]);
    send_to_any_name(&dir, "logs/db", &["d0"]);
    kept(&dir, "logs/*", "copy/");
    let expected = files(&[
        ("logs/db.log", "was there\nd0\n"),
        ("logs/web.log", "w0\nw1\n"),
        ("logs/.web.log.removed", "w1\nhalf"),
    ]);
    assert_eq!(below(&dir.path("copy")), expected);
    kept(&dir, "logs/*", "copy/");
    assert_eq!(below(&dir.path("copy")), expected, "nothing twice");
    fs::write(dir.path("copy/logs/web.log"), "w0").unwrap();
    let refused = dir.run(&format!("recv logs/* {WORDS} --position at --output copy/")).code(1);
    assert!(refused.stderr.contains("not the output that was written"), "{}", refused.stderr);
}

#[test]
fn with_a_position_the_file_of_a_single_channel_is_truncated_too() {
    let dir = TestDir::new();
    send_to_any_name(&dir, "web", &["w0"]);
    kept(&dir, "web", "copy/");
    as_if_killed(&dir);
    fs::write(dir.path("copy/web.log"), "w0\nw1\nhalf").unwrap();
    send_to_any_name(&dir, "web", &["w1"]);
    kept(&dir, "web", "copy/");
    assert_eq!(below(&dir.path("copy")), files(&[("web.log", "w0\nw1\n"), (".web.log.removed", "w1\nhalf")]));
}

/// Kills several runs at random moments. Then each file has its old content, and each record of its channel once, in order.
#[test]
fn after_sigkill_no_record_is_missing_or_duplicated() {
    let dir = TestDir::new();
    let names = ["many/a", "many/b", "many/c"];
    let lines: Vec<String> = (0..2000).map(|number| format!("{number:0100}")).collect();
    let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    for name in names {
        send_to_any_name(&dir, name, &lines);
    }
    fs::create_dir_all(dir.path("copy/many")).unwrap();
    fs::write(dir.path("copy/many/a.log"), "was there\n").unwrap();
    let length = || -> u64 {
        let of =
            |name: &&str| fs::metadata(dir.path(&format!("copy/{name}.log"))).map_or(0, |file| file.len());
        names.iter().map(of).sum()
    };
    let words = format!("recv many/* {WORDS} --position at --output copy/");
    for round in 1..=6_u64 {
        let mut running = dir.spawn(&words);
        wait_until("some output", || (length() > round * 60_000 || !running.is_running()).then_some(()));
        running.kill();
    }
    dir.run(&words).success();
    let expected = lines.join("\n") + "\n";
    let behind = format!("was there\n{expected}");
    let expected = [("many/a.log", &*behind), ("many/b.log", &*expected), ("many/c.log", &*expected)];
    let mut written = below(&dir.path("copy"));
    written.retain(|name, _| !name.ends_with(".log.removed"));
    assert!(written == files(&expected));
}

#[test]
fn a_position_in_an_empty_channel_is_continued() {
    let dir = TestDir::new();
    dir.run_with_stdin("send web", b"").success();
    kept(&dir, "web", "copy/");
    send_to_any_name(&dir, "web", &["w0"]);
    kept(&dir, "web", "copy/");
    assert_eq!(below(&dir.path("copy")), files(&[("web.log", "w0\n")]));
}
