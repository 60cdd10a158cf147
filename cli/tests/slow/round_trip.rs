//! The output of `recv` is the input of `send`, byte for byte.

use std::io::Write;

use crate::program::{Random, TestDir, assert_same, write_real_lines};

const LIMIT: usize = 16 << 20;

/// Sends from a file and from a pipe, and receives into both.
fn assert_round_trip(input: &[u8], cut: &str) {
    let dir = TestDir::new();
    std::fs::write(dir.path("input"), input).unwrap();
    dir.run(&format!("send by_file input --seal {cut}")).success();
    dir.run_with_stdin(&format!("send by_pipe --seal {cut}"), input).success();
    let cut = if cut == "--whole" { "" } else { cut };
    for name in ["by_file", "by_pipe"] {
        assert_same(&dir.run(&format!("recv {name} --from earliest {cut}")).success().stdout, input, name);
    }
    dir.run(&format!("recv by_file --from earliest --output output {cut}")).success();
    assert_same(&std::fs::read(dir.path("output")).unwrap(), input, "the output file");
}

#[test]
fn a_real_file_of_more_than_100_000_lines() {
    let dir = TestDir::new();
    let content = write_real_lines(&dir.path("x"), 100_000);
    assert!(content.iter().filter(|&&byte| byte == b'\n').count() > 100_000);
    assert_round_trip(&content, "");
}

#[test]
fn an_empty_input() {
    assert_round_trip(b"", "");
}

#[test]
fn an_input_without_a_newline_at_the_end() {
    assert_round_trip(b"one\ntwo", "");
    assert_round_trip(b"x", "");
}

#[test]
fn empty_lines() {
    assert_round_trip(b"\n\n\na\n\n", "");
    assert_round_trip(b"\n", "");
}

#[test]
fn bytes_that_are_not_utf_8() {
    assert_round_trip(b"\xff\xfe\0\r\n\x80\n", "");
}

#[test]
fn lines_of_16_mib() {
    let mut input = vec![b'x'; LIMIT];
    input.extend_from_slice(b"\nshort\n");
    input.extend(std::iter::repeat_n(b'y', LIMIT));
    assert_round_trip(&input, "");
}

#[test]
fn binary_records_delimited_by_nul() {
    let mut random = Random(5);
    let mut input: Vec<u8> = (0..300_000).map(|_| random.below(256) as u8).collect();
    assert_round_trip(&input, "--null");
    input.push(0);
    assert_round_trip(&input, "--null");
}

#[test]
fn other_delimiters_and_none() {
    assert_round_trip(b"a--b----c-", "--delimiter --");
    assert_round_trip(b"a\r\nb\r\n", r"--delimiter \r\n");
    assert_round_trip(b"all\nof\nit", "--whole");
    assert_round_trip(b"", "--whole");
}

#[test]
fn a_line_over_the_limit_is_refused_and_the_lines_before_it_are_sent() {
    let dir = TestDir::new();
    let mut input = b"one\ntwo\n".to_vec();
    input.extend(std::iter::repeat_n(b'x', LIMIT + 1));
    input.extend_from_slice(b"\nfour\n");
    let done = dir.run_with_stdin("send x", &input).code(1);
    assert!(done.stderr.contains("line 3: it has 16777217 bytes; 16777216 is the most"), "{}", done.stderr);
    assert!(done.stderr.contains("Sent by this run: 2 lines, durable"), "{}", done.stderr);
    assert_same(
        &dir.run("recv x --from earliest --no-follow").success().stdout,
        b"one\ntwo\n",
        "what came before",
    );
}

#[test]
fn a_line_over_the_limit_is_reported_while_its_pipe_stays_open() {
    let dir = TestDir::new();
    for skips in [false, true] {
        let (mut send, mut pipe) = dir.spawn_piped(if skips { "send x --skip-invalid" } else { "send x" });
        let _ = pipe.write_all(&vec![b'x'; LIMIT + (4 << 20)]);
        send.wait_for_line("16777216");
        if !skips {
            send.wait().code(1);
        }
    }
}

#[test]
fn a_line_without_newline_is_separated_from_the_next_input() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x", b"a\nb").success();
    dir.run_with_stdin("send x --seal", b"c\nd").success();
    assert_same(&dir.run("recv x --from earliest").success().stdout, b"a\nb\nc\nd", "two inputs");
}

#[test]
fn each_line_is_delivered_as_soon_as_it_is_written() {
    let dir = TestDir::new();
    let receiver = dir.spawn("recv x --from earliest");
    let (_sender, mut stdin) = dir.spawn_piped("send x");
    let mut expected = Vec::new();
    for line in ["one\n", "two\n", "three\n"] {
        stdin.write_all(line.as_bytes()).unwrap();
        expected.extend_from_slice(line.as_bytes());
        assert_same(&receiver.wait_for_stdout(expected.len()), &expected, "before the pipe is closed");
    }
}
