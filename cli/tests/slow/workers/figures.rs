//! The numbers by which an operator judges a queue.

use std::process::Command;

use serde_json::Value;

use super::{info, work};
use crate::program::{TestDir, is_missing, wait_until};

/// The field `behind` of the first cursor that the command prints.
fn behind(dir: &TestDir, command: &str) -> Value {
    let lines = dir.run(&format!("cursor {command} --json")).success().lines();
    serde_json::from_str::<Value>(&lines[0]).unwrap()["behind"].take()
}

#[test]
fn a_group_is_behind_only_by_the_jobs_that_are_due_and_not_finished() {
    let dir = TestDir::new();
    let mut node = dir.spawn("serve --listen none --metrics 127.0.0.1:0");
    let line = node.wait_for_line("metrics are at");
    node.wait_for_line("serving");
    dir.send_lines("jobs --queue --delay 1d", &["delayed"]);
    dir.send_lines("jobs", &["due"; 30]);
    let worker = work(&dir, "jobs -j 4", "true");
    wait_until("the jobs", || (info(&dir, "jobs")["groups"][0]["done"] == 30).then_some(()));
    assert_eq!(behind(&dir, "ls"), 0);
    worker.signal("TERM");
    worker.wait().success();

    dir.send_lines("jobs", &["waiting"; 2]);
    dir.send_lines("other", &["record"]);
    dir.run("cursor set other reader --from earliest").success();
    for command in ["ls", "ls jobs", "ls j*", "show jobs workers"] {
        assert_eq!(behind(&dir, command), 2, "{command}");
    }
    let top = dir.run("top --once --interval 100ms").success().lines();
    let [.., head, row] = &top[..] else { panic!("{top:?}") };
    let cells: Vec<_> = head.split_whitespace().zip(row.split_whitespace()).collect();
    assert!(cells.contains(&("WAITING", "2")) && cells.contains(&("DELAYED", "1")), "{top:?}");
    if is_missing("curl") {
        return;
    }
    let url = line.split_whitespace().last().unwrap();
    let metric = r#"netchan_cursor_behind_records{channel="jobs",cursor="workers"} "#;
    let value = wait_until("the metric", || {
        let page =
            String::from_utf8(Command::new("curl").args(["-s", url]).output().unwrap().stdout).unwrap();
        page.lines().find_map(|line| line.strip_prefix(metric)).map(str::to_owned)
    });
    assert_eq!(value, "2");
}

#[test]
fn a_queue_whose_receiver_has_the_name_of_the_usual_group_shows_the_lag_of_that_receiver() {
    let dir = TestDir::new();
    dir.send_lines("jobs --queue", &["job"; 5]);
    dir.run("recv jobs --cursor workers --from earliest --count 3").success();
    assert_eq!(behind(&dir, "ls"), 2);
}
