//! Channel names with a meaning for a shell or a file system: the channel works under its name, and nothing is written outside
//! the data directory.

use std::collections::BTreeSet;
use std::fs;

use crate::program::{Output, TestDir};
use serde_json::Value;

fn run(dir: &TestDir, words: &str, name: &str, behind: &[&str]) -> Output {
    let mut command = dir.netchan(words);
    command.args(["--", name]).args(behind);
    dir.spawn_command(command).wait()
}

/// The entries of the test's directory, without the files that the test itself writes.
fn entries(dir: &TestDir) -> BTreeSet<String> {
    let names =
        fs::read_dir(dir.path("")).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.filter(|name| !name.starts_with("out.") && !name.starts_with("err.")).collect()
}

#[test]
fn unusual_names_work_with_every_command_and_stay_as_they_were() {
    let dir = TestDir::new();
    let (longest, wide) = ("x".repeat(255), "é".repeat(127));
    let mut names = [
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
        "[a]b",
        "{a,b}",
        "LOCK",
        "node",
        "state",
        "channels",
        "meta.tmp",
        "log",
        "Log",
        "l\u{43e}g",
        "caf\u{e9}",
        "cafe\u{301}",
        "\u{ff4c}og",
        "lo\u{200b}g",
        "\u{202e}gol",
        "CON",
        "con",
        "NUL",
        "nul.txt",
        "COM1",
        "a.",
        "a",
        "a/b",
        "a/CON/b",
        &longest,
        &wide,
    ];
    names.sort_unstable();
    fs::write(dir.path("input"), "").unwrap();
    for name in names {
        fs::write(dir.path("input"), name).unwrap();
        run(&dir, "send", name, &["input"]).success();
    }
    assert_eq!(entries(&dir), BTreeSet::from(["data".to_owned(), "input".to_owned()]));
    let listed = dir.run("ls --json").success();
    let listed: Vec<Value> = listed.lines().iter().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(listed.iter().map(|info| info["name"].as_str().unwrap()).collect::<Vec<_>>(), names);
    let logs: BTreeSet<_> = listed.iter().map(|info| info["log"].as_str().unwrap()).collect();
    assert_eq!(logs.len(), names.len(), "each has a log of its own");
    for (name, info) in names.iter().zip(&listed) {
        let shown: Value =
            serde_json::from_slice(&run(&dir, "info --json", name, &[]).success().stdout).unwrap();
        assert_eq!((&shown["name"], &shown["log"]), (&info["name"], &info["log"]));
        let received = run(&dir, "recv --from earliest --no-follow", name, &[]).success();
        assert_eq!(String::from_utf8(received.stdout).unwrap(), *name);
    }
    let directories = fs::read_dir(dir.path("data/channels")).unwrap();
    let directories: BTreeSet<_> =
        directories.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    assert_eq!(directories.iter().map(String::as_str).collect::<BTreeSet<_>>(), logs);
}

#[test]
fn an_invalid_name_is_refused_before_anything_is_created() {
    let dir = TestDir::new();
    let long = "x".repeat(256);
    for name in [
        "", ".", "..", "../x", "/etc/x", "a/../b", "a//b", "a/", "a b", "a\nb", "a\u{a0}b", "C:x", "a*",
        "a#", &long,
    ] {
        // `info` and `rm` take patterns too.
        let commands: &[&str] =
            if name == "a*" { &["send", "seal"] } else { &["send", "info", "seal", "rm --yes"] };
        for words in commands {
            let done = run(&dir, words, name, &[]);
            assert!(!done.status.success() && !done.stderr.is_empty(), "{words} {name:?}");
        }
    }
    assert!(!dir.path("data/channels").exists(), "nothing was created");
}

#[test]
fn ls_takes_a_pattern_and_reports_the_column_of_an_error_in_it() {
    let dir = TestDir::new();
    for name in ["logs/web", "logs/web/1", "logs/db", "log"] {
        dir.run_with_stdin(&format!("send {name}"), b"x\n").success();
    }
    let mut serve = dir.spawn("serve --listen 127.0.0.1:0 -v");
    let line = serve.wait_for_line("listening");
    let address = line.split_whitespace().find_map(|word| word.split("127.0.0.1:").nth(1)).unwrap();
    let port: String = address.chars().take_while(char::is_ascii_digit).collect();
    let names = |what: String| -> Vec<String> {
        let listed = dir.run(&format!("ls --json {what}")).success();
        let name =
            |line: &String| serde_json::from_str::<Value>(line).unwrap()["name"].as_str().unwrap().to_owned();
        listed.lines().iter().map(name).collect()
    };
    for at in [String::new(), format!("127.0.0.1:{port}/")] {
        assert_eq!(names(format!("{at}logs/*")), ["logs/db", "logs/web"]);
        assert_eq!(names(format!("{at}logs/**")), ["logs/db", "logs/web", "logs/web/1"]);
        assert_eq!(names(format!("{at}*/w*")), ["logs/web"]);
        assert_eq!(names(format!("{at}none/*")), [""; 0]);
    }
    let done = dir.run("ls logs/a**").code(1);
    assert!(
        done.stderr
            .contains("\"logs/a**\" is not a pattern: column 7: ** must be a whole segment between slashes"),
        "{}",
        done.stderr
    );
}
