//! An option that has no effect beside another one gets a warning, and the command runs.

use std::fs;

use crate::program::{Output, TestDir};

const RECV: &str = "netchan recv x --from earliest --no-follow";
const VIA: &str = "--via 'netchan serve --stdio'";

fn with_channel() -> TestDir {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --listen none", b"a\nb\n").success();
    dir
}

fn run(dir: &TestDir, script: &str) -> Output {
    dir.spawn_command(dir.shell(script)).wait()
}

#[track_caller]
fn assert_warns(done: &Output, option: &str) {
    let name = option.split(' ').next().unwrap();
    assert!(done.stderr.contains(&format!("{name} has no effect")), "{option}: {}", done.stderr);
}

#[test]
fn recv_gives_the_records_as_without_the_option() {
    let dir = with_channel();
    for (option, beside, expected) in [
        ("--token secret", VIA, "a\nb\n"),
        ("--token-file missing", VIA, "a\nb\n"),
        ("--data-dir missing", VIA, "a\nb\n"),
        ("--join 127.0.0.1:1", VIA, "a\nb\n"),
        ("--epoch", "--format %o", "0\n1\n"),
        ("--epoch", "--null", "a\0b\0"),
        ("--commit-every 1h", "--position at", "a\nb\n"),
        ("--on-failure skip", "--delimiter ,", "a,b,"),
        ("--on-failure skip", "--output file && cat file", "a\nb\n"),
        ("--files", "--exec 'tr -d \"\\n\"'", "ab"),
        ("--null", "--output files --files && cat files/*", "ab"),
    ] {
        let done = run(&dir, &format!("{RECV} {option} {beside}")).success();
        assert_eq!(String::from_utf8_lossy(&done.stdout), expected, "{option} {beside}");
        assert_warns(&done, option);
    }
}

#[test]
fn send_ignores_a_token_beside_via_and_beside_a_place_that_has_it() {
    let dir = with_channel();
    fs::write(dir.path("c.toml"), "[places.far]\nvia = 'netchan serve --stdio'\n").unwrap();
    for to in [&format!("x {VIA}"), "@far/x --config c.toml"] {
        assert_warns(
            &run(&dir, &format!("echo c | netchan send {to} --token-file missing")).success(),
            "--token-file",
        );
    }
    assert_eq!(run(&dir, RECV).lines(), ["a", "b", "c", "c"]);
}

#[test]
fn variables_beside_via_are_ignored_without_a_warning() {
    let via = "--via 'env -u NETCHAN_TOKEN -u NETCHAN_TOKEN_FILE netchan serve --stdio'";
    let done = run(&with_channel(), &format!("NETCHAN_TOKEN=a NETCHAN_TOKEN_FILE=b {RECV} {via}")).success();
    assert_eq!((&*done.stdout, &*done.stderr), (&b"a\nb\n"[..], ""));
}

#[test]
fn unsealable_beside_seal_holds_only_for_a_new_channel() {
    let dir = with_channel();
    for (channel, exit, expected) in [("x", 0, "abc"), ("new", 1, "cd")] {
        let send = format!("send {channel} --listen none");
        assert_warns(
            &dir.run_with_stdin(&format!("{send} --seal --unsealable"), b"c\n").code(exit),
            "--unsealable",
        );
        dir.run_with_stdin(&send, b"d\n");
        assert_eq!(
            dir.run(&format!("recv {channel} --from earliest --no-follow")).lines().concat(),
            expected
        );
    }
}
