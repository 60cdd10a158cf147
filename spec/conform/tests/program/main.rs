//! The cases and the program, with peers that are plainly wrong. `suite/tests/slow/conformance` has the real ones.
#![allow(clippy::unwrap_used, reason = "a panic here is a failed test")]

mod statements;

use std::collections::HashSet;
use std::io::{self, Write};
use std::net::{Shutdown, TcpListener};
use std::process::Command;
use std::{fs, thread};

use netchan_conform::{cases, seeded_cases, statement};

const PREFACE: &[u8] = b"\x89NCH\r\n\x1a\n";
const PING: &str = "server/NC-FRM-023";

/// Returns the exit status and all output.
fn kit(arguments: &[&str]) -> (i32, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_netchan-conform")).args(arguments).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Starts a server that sends these bytes on each connection, and ends it.
fn server(bytes: Vec<u8>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            let _ = socket.write_all(&bytes).and_then(|()| socket.shutdown(Shutdown::Write));
            let _ = io::copy(&mut socket, &mut io::sink());
        }
    });
    address
}

fn frame(kind: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let header = [payload.len() as u32, kind.into(), stream].map(u32::to_le_bytes).concat();
    let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &header) as u32;
    [&header, &crc.to_le_bytes()[..], payload].concat()
}

#[track_caller]
fn assert_ends((status, output): (i32, String), expected: i32, parts: &[&str]) {
    assert_eq!(status, expected, "{output}");
    for part in parts {
        assert!(output.contains(part), "{part:?} is missing from:\n{output}");
    }
}

#[test]
fn each_case_has_a_name_of_its_own_with_an_existing_statement() {
    let mut names = HashSet::new();
    for case in cases().iter().chain(seeded_cases()) {
        assert!(statement(case.statement).is_some(), "{case} names no statement");
        assert!(names.insert(case.to_string()), "{case} exists twice");
    }
}

#[test]
fn at_least_half_of_at_least_150_different_cases_are_negative() {
    let different: HashSet<_> =
        cases().iter().map(|case| (case.is_negative, case.statement, &case.title)).collect();
    let negative = different.iter().filter(|(is_negative, ..)| *is_negative).count();
    assert!(different.len() >= 150 && negative * 2 >= different.len(), "{negative} of {}", different.len());
}

#[test]
fn every_file_of_cases_is_embedded() {
    for file in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/cases")).unwrap() {
        let text = fs::read_to_string(file.unwrap().path()).unwrap();
        for head in text.lines().filter_map(|line| {
            ["positive ", "negative ", "strict "].iter().find_map(|word| line.strip_prefix(word))
        }) {
            assert!(
                cases().iter().any(|case| head == format!("{} \"{}\"", case.statement, case.title)),
                "{head}"
            );
        }
    }
}

#[test]
fn a_failure_shows_the_statements_and_the_bytes_as_text_and_as_junit() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let (address, path) = (server(b"<html>".into()), file.path().to_str().unwrap());
    let parts =
        ["PING is answered by PONG with the same token.", "The first eight bytes", "3c 68 74 6d 6c 3e"];
    assert_ends(kit(&["server", &address, "--only", PING, "--timeout", "120", "--junit", path]), 1, &parts);
    let xml = fs::read_to_string(path).unwrap();
    for part in parts.iter().chain(&[r#"tests="1" failures="1" skipped="0""#, "<failure message=", "&quot;"])
    {
        assert!(xml.contains(part), "{part:?} is missing from:\n{xml}");
    }
}

#[test]
fn a_passed_case_is_a_success() {
    let address = server([PREFACE, &frame(0x03, 0, &[0x01, 0x02, 1, 1, 0, 0, 0, 0, 0])].concat());
    assert_ends(
        kit(&["server", &address, "--only", "NC-HSK-015", "--timeout", "120"]),
        0,
        &["1 passed, 0 failed"],
    );
}

#[test]
fn invalid_and_endless_input_fails_with_its_reason() {
    for (bytes, reason) in [
        (vec![0xff; 16], "header.zero of FRAME_HEADER is 65535"),
        (vec![0; 16], "a frame has a wrong CRC"),
        (frame(0x8b, 0, &[0; 65_793]), "a frame has 65793 bytes"),
        (frame(0x6f, 0, &[]), "the unexpected type 0x6f"),
        (frame(0x02, 0, &[1, 0, 1]), "roles of WELCOME is incomplete"),
        (frame(0x15, 9, &[0; 9]), "stream 9 was never opened"),
        (frame(0x8b, 0, &[0; 65_536]).repeat(129), "over 8388608 bytes"),
        ([frame(0x28, 2, b"\x01a"), frame(0x1b, 2, &[]).repeat(4097)].concat(), "over 4096 items"),
    ] {
        let address = server([PREFACE, &bytes].concat());
        assert_ends(kit(&["server", &address, "--only", PING, "--timeout", "120"]), 1, &[reason]);
    }
}

#[test]
fn a_silent_peer_fails_after_the_timeout() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    assert_ends(
        kit(&["server", &address, "--only", PING, "--timeout", "1"]),
        1,
        &["expected WELCOME within 1s"],
    );
}

#[test]
#[ignore = "slow"]
fn a_driver_that_does_nothing_passes_no_case() {
    let ended = kit(&["client", "--strict", "--timeout", "120", "--", "sh", "-c", "echo sorry >&2; exit 1"]);
    assert_ends(ended, 1, &["\n0 passed", " 0 skipped", "stderr: sorry"]);
}

#[test]
fn strict_cases_only_run_on_request() {
    assert_ends(
        kit(&["client", "--only", "strict publisher/", "--", "true"]),
        2,
        &["0 skipped", "no case ran"],
    );
    assert_ends(kit(&["client", "--strict", "--only", "strict publisher/", "--", "true"]), 1, &["2 failed"]);
}

#[test]
fn a_missing_driver_is_named() {
    assert_ends(
        kit(&["client", "--only", "worker/", "--", "./missing"]),
        1,
        &["cannot start [\"./missing\"]"],
    );
}

#[test]
fn a_run_without_a_case_is_an_error() {
    assert_ends(kit(&["client", "--only", "no such case", "--", "true"]), 2, &["no case ran"]);
    let skipped = kit(&["client", "--only", "NC-HSK-021", "--without", "tokens", "--", "true"]);
    assert_ends(skipped, 2, &["6 skipped", "no case ran"]);
}

#[test]
fn seeded_runs_need_a_seed_and_skip_the_verbs_that_a_driver_lacks() {
    assert_ends(kit(&["client", "--only", "seeded", "--", "false"]), 2, &[" 0 skipped", "no case ran"]);
    let skipped = kit(&["client", "--only", "seeded", "--seeds", "2", "--", "false"]);
    assert_ends(skipped, 2, &["0 failed, 18 skipped", "lacks `append`"]);
}

#[test]
fn a_seeded_run_names_the_loss_and_the_way_to_repeat_it() {
    let driver = "echo verbs publish receive; [ $0 = publish ] || echo record 0 invented";
    let ended =
        kit(&["client", "--only", "seeded", "--seed", "7", "--timeout", "120", "--", "sh", "-c", driver]);
    let again = "netchan-conform client --seed 7 --only 'publish with faults'";
    assert_ends(
        ended,
        1,
        &["2 failed, 7 skipped", "; lost: ", "records from \"p1", "seed 7: wrong: ", again],
    );
}
