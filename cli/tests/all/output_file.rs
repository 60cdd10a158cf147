//! `netchan recv --output`: files that have an unfinished line, are deleted, or are written by two commands.

use std::fs;

use crate::program::{TestDir, wait_until};

const ONCE: &str = "--from earliest --no-follow";

/// `--output FILE` and `--output DIR/`, with the file of the channel `x`.
const OUTPUTS: [(&str, &str); 2] = [("out", "out"), ("logs/", "logs/x.log")];

fn text(dir: &TestDir, name: &str) -> String {
    fs::read_to_string(dir.path(name)).unwrap_or_default()
}

#[test]
fn a_record_does_not_continue_the_unfinished_line_of_an_earlier_run() {
    for (output, file) in OUTPUTS {
        let dir = TestDir::new();
        let run = || dir.run(&format!("recv x {ONCE} --cursor c --output {output}")).success();
        dir.send("x", "one\ntwo");
        run();
        run();
        assert_eq!(text(&dir, file), "one\ntwo", "nothing is added before there is another record");
        dir.send("x", "three\n");
        run();
        assert_eq!(text(&dir, file), "one\ntwo\nthree\n");
    }
}

#[test]
fn a_kill_after_the_first_write_to_a_new_file_neither_repeats_nor_cuts_off_a_record() {
    for (output, file) in OUTPUTS {
        let dir = TestDir::new();
        let words = format!("recv x --from earliest --position at --output {output}");
        // The next position cannot be saved, as if the command was killed before.
        let obstacle = dir.path("at.next");
        dir.send("x", "a long first line\n");
        dir.run(&format!("{words} --no-follow")).success();
        fs::remove_file(dir.path(file)).unwrap();
        dir.send("x", "two\n");
        fs::create_dir(&obstacle).unwrap();
        dir.run(&format!("{words} --no-follow")).code(1);
        fs::remove_dir(&obstacle).unwrap();

        let running = dir.spawn(&words);
        wait_until("the second line", || (text(&dir, file) == "two\n").then_some(()));
        wait_until("its position", || text(&dir, "at").contains(r#""offset":2"#).then_some(()));
        fs::remove_file(dir.path(file)).unwrap();
        fs::create_dir(&obstacle).unwrap();
        dir.send("x", "3\n");
        running.wait().code(1);
        fs::remove_dir(&obstacle).unwrap();
        dir.run(&format!("{words} --no-follow")).success();
        assert_eq!(text(&dir, file), "3\n");
    }
}

#[test]
fn a_file_that_was_emptied_while_it_was_written_is_continued_after_a_kill() {
    for (output, file) in OUTPUTS {
        let dir = TestDir::new();
        let words = format!("recv x --from earliest --position at --output {output}");
        let obstacle = dir.path("at.next");
        dir.send("x", "a long first line\n");
        let running = dir.spawn(&words);
        wait_until("the position", || text(&dir, "at").contains(r#""offset":1"#).then_some(()));
        fs::write(dir.path(file), "").unwrap();
        // The next position cannot be saved, as if the command was killed before.
        fs::create_dir(&obstacle).unwrap();
        dir.send("x", "two\n");
        running.wait().code(1);
        fs::remove_dir(&obstacle).unwrap();
        dir.run(&format!("{words} --no-follow")).success();
        assert_eq!(text(&dir, file), "two\n");
    }
}

#[test]
fn a_second_run_with_the_same_position_file_is_refused() {
    let dir = TestDir::new();
    dir.send("x", "one\n");
    let words = "recv x --from earliest --position at --output out";
    let first = dir.spawn(words);
    wait_until("the first line", || (text(&dir, "out") == "one\n").then_some(()));
    let refused = dir.run(&format!("{words} --no-follow")).code(1);
    assert!(refused.stderr.contains(" at is in use"), "{}", refused.stderr);
    first.kill();
    dir.run(&format!("{words} --no-follow")).success();
    assert_eq!(text(&dir, "out"), "one\n");
}

#[test]
fn what_others_wrote_after_a_run_that_ended_is_kept() {
    for (output, file) in OUTPUTS {
        let dir = TestDir::new();
        let words = format!("recv x {ONCE} --position at --output {output}");
        for line in ["one", "two", "three"] {
            dir.send("x", &format!("{line}\n"));
            dir.run(&words).success();
            dir.run(&words).success();
            fs::write(dir.path(file), text(&dir, file) + "by hand").unwrap();
        }
        assert_eq!(text(&dir, file), "one\nby hand\ntwo\nby hand\nthree\nby hand");
    }
}

#[test]
fn two_channels_with_a_position_each_take_turns_in_one_file_but_not_at_the_same_time() {
    let dir = TestDir::new();
    let words = |name: &str| format!("recv {name} --from earliest --position {name}.at --output all");
    for round in ["1", "2"] {
        for name in ["a", "b"] {
            let line = format!("{name}{round}\n");
            dir.run_with_stdin(&format!("send {name} --listen none"), line.as_bytes()).success();
            dir.run(&format!("{} --no-follow", words(name))).success();
        }
    }
    assert_eq!(text(&dir, "all"), "a1\nb1\na2\nb2\n");
    let running = dir.spawn(&words("a"));
    dir.run_with_stdin("send a --listen none", b"a3\n").success();
    wait_until("the last line", || text(&dir, "all").ends_with("a3\n").then_some(()));
    let refused = dir.run(&format!("{} --no-follow", words("b"))).code(1);
    assert!(refused.stderr.contains(" all is in use"), "{}", refused.stderr);
    running.kill();
}

#[test]
fn a_look_at_the_current_value_leaves_the_position_of_an_output_alone() {
    let dir = TestDir::new();
    let export = "recv x --from earliest --no-follow --position at --output out";
    dir.run_with_stdin("send x", b"1\n").success();
    dir.run(export).success();
    dir.run_with_stdin("send x", b"2\n").success();
    assert!(
        dir.run("recv x --current --no-follow --position at").code(1).stderr.contains("leave out --position")
    );
    dir.run(export).success();
    assert_eq!(std::fs::read(dir.path("out")).unwrap(), b"1\n2\n");
    assert!(dir.run("recv x --no-follow --position at").success().stderr.contains("would lack the records"));
}
