//! The output of a command, which has the limit of a result.

use std::process::Command;

use super::{exists, header, payloads, records, work};
use crate::program::{TestDir, wait_until};

#[test]
fn a_command_that_prints_more_than_a_result_can_have_is_killed() {
    let dir = TestDir::new();
    let jobs = ["head -c 16777216 /dev/zero", "head -c 16777217 /dev/zero", "yes; touch went-on"];
    dir.send_lines("jobs --seal", &jobs);
    dir.run("work jobs --retries 0 -- sh").success();
    assert_eq!(dir.run("recv jobs.results --from earliest").success().stdout.len(), (16 << 20) + 1);
    let dead = records(&dir, "jobs.dead");
    assert_eq!(dead.len(), 2);
    for job in &dead {
        assert!(header(job, "reason").starts_with("the command printed more than the 16"), "{job}");
    }
    assert!(exists(&dir, "went-on").is_none());
}

#[test]
fn a_program_that_a_command_leaves_behind_can_print_and_adds_nothing_to_the_result() {
    let dir = TestDir::new();
    assert!(Command::new("mkfifo").arg(dir.path("gate")).status().unwrap().success());
    dir.send_lines("jobs", &["job"]);
    let script = "(read _ <gate; head -c 20000000 /dev/zero && touch printed) & echo result";
    let _worker = work(&dir, "jobs", script);
    dir.run("recv jobs.results --from earliest --count 1").success();
    std::fs::write(dir.path("gate"), "\n").unwrap();
    wait_until("the output", || exists(&dir, "printed"));
    assert_eq!(payloads(&dir, "jobs.results"), ["result".to_owned()].into());
}

#[test]
fn a_command_that_takes_too_long_can_print_while_it_ends() {
    let dir = TestDir::new();
    dir.send_lines("jobs --seal", &["job"]);
    let script = "trap 'head -c 1000000 /dev/zero; touch ended' TERM; tail -f /dev/null & wait";
    work(&dir, "jobs --retries 0 --timeout 2s", script).wait().success();
    assert!(exists(&dir, "ended").is_some());
}
