//! `netchan work` and `call`: several processes share the records of a channel, also when some of them are killed.

#[cfg(target_os = "linux")]
mod deploys;
mod figures;
#[cfg(target_os = "linux")]
mod lost_jobs;
mod one_name;
mod output;
mod queues;

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use serde_json::Value;

use crate::program::{Output, Process, TestDir, wait_until};

/// Starts `netchan work ARGS -- sh -c SCRIPT`.
fn work(dir: &TestDir, args: &str, script: &str) -> Process {
    dir.spawn_with(&format!("work {args} -- sh -c"), script)
}

fn records(dir: &TestDir, channel: &str) -> Vec<Value> {
    let lines = dir.run(&format!("recv {channel} --from earliest --no-follow --json")).success().lines();
    lines.iter().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn header<'a>(record: &'a Value, name: &str) -> &'a str {
    let headers = record["headers"].as_array().unwrap();
    headers.iter().find(|header| header["name"] == name).unwrap()["value"].as_str().unwrap()
}

fn payloads(dir: &TestDir, channel: &str) -> BTreeSet<String> {
    records(dir, channel).iter().map(|record| record["payload"].as_str().unwrap().to_owned()).collect()
}

fn exists(dir: &TestDir, name: &str) -> Option<()> {
    dir.path(name).exists().then_some(())
}

/// The process ID that a command has written to a file, once the line is complete.
fn written_pid(dir: &TestDir, name: &str) -> Option<u32> {
    fs::read_to_string(dir.path(name)).ok()?.strip_suffix('\n')?.parse().ok()
}

/// Waits until a process is gone, or is a zombie: in a container, nothing may collect an orphan.
fn wait_for_end(pid: u32) {
    wait_until("the process to be killed", || {
        let state = Command::new("ps").args(["-o", "stat=", "-p", &pid.to_string()]).output().unwrap().stdout;
        matches!(state.trim_ascii().first(), None | Some(b'Z')).then_some(())
    });
}

fn info(dir: &TestDir, channel: &str) -> Value {
    serde_json::from_slice(&dir.run(&format!("info {channel} --json")).success().stdout).unwrap()
}

#[test]
fn workers_on_several_machines_share_the_jobs_and_end_when_all_are_done() {
    let (dir, away) = (TestDir::new(), TestDir::new());
    let (_node, address) = dir.serve("");
    let workers = [
        work(&away, &format!("{address}/jobs -j 3"), "sed s/^/away-/"),
        work(&dir, "jobs", "sed s/^/here-/"),
    ];
    let lines: Vec<String> = (0..40).map(|number| number.to_string()).collect();
    dir.send_lines("jobs --seal", &lines);
    for worker in workers {
        worker.wait().success();
    }
    let results = payloads(&dir, "jobs.results");
    let done: BTreeSet<_> = results.iter().map(|result| result.split_once('-').unwrap().1).collect();
    assert_eq!((results.len(), done.len()), (40, 40), "each job once: {results:?}");
    let of_job = &records(&dir, "jobs.results")[0];
    let job: usize = header(of_job, "job").parse().unwrap();
    assert!(of_job["payload"].as_str().unwrap().ends_with(&format!("-{job}")), "{of_job}");

    // Another group gets every job. What prints nothing has no result.
    dir.run("work jobs --group other -- true").success();
    assert_eq!(records(&dir, "jobs.results").len(), 40);
    let groups = &info(&dir, "jobs")["groups"];
    assert_eq!((&groups[0]["group"], &groups[0]["done"]), (&"other".into(), &40.into()), "{groups}");
    assert_eq!((&groups[1]["group"], &groups[1]["done"]), (&"workers".into(), &40.into()), "{groups}");
}

#[test]
fn a_worker_that_is_killed_in_the_middle_of_a_command_loses_no_job() {
    let dir = TestDir::new();
    let (_node, address) = dir.serve("");
    dir.send_lines("jobs --seal", &["a", "b", "c"]);
    let slow = "read job; touch began.$job; sleep 2; echo slow-$job";
    let killed = work(&dir, &format!("{address}/jobs -j 2"), slow);
    wait_until("two commands to run", || exists(&dir, "began.a").and(exists(&dir, "began.b")));
    killed.kill();
    work(&dir, "jobs", "echo $(cat)-$NETCHAN_ATTEMPT").wait().success();
    assert_eq!(payloads(&dir, "jobs.results"), ["a-2", "b-2", "c-1"].map(String::from).into());
}

#[test]
fn a_command_runs_once_although_the_node_is_killed_meanwhile() {
    let (dir, away) = (TestDir::new(), TestDir::new());
    let (node, address) = dir.serve("");
    dir.send_lines("jobs --seal", &["a"]);
    let script = "echo begun >> runs; until [ -e finish ]; do sleep 0.01; done; echo $NETCHAN_ATTEMPT";
    let workers = [(); 2].map(|()| work(&away, &format!("{address}/jobs"), script));
    wait_until("the command to run", || exists(&away, "runs"));
    node.kill();
    let _node = dir.spawn(&format!("serve --listen {address}"));
    wait_until("the workers to be back", || (info(&dir, "jobs")["groups"][0]["workers"] == 2).then_some(()));
    fs::write(away.path("finish"), "").unwrap();
    for worker in workers {
        worker.wait().success();
    }
    assert_eq!(fs::read_to_string(away.path("runs")).unwrap(), "begun\n");
    assert_eq!(payloads(&dir, "jobs.results"), ["1".to_owned()].into());
}

#[test]
fn a_job_that_fails_too_often_is_moved_to_the_dead_ones_with_the_reason() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("");
    dir.send_lines("jobs --seal --key k", &["good", "bad"]);
    let script = "read job; echo working on $job >&2; echo >&2; [ $job = good ] || exit 7";
    let done = work(&dir, "jobs --retries 1", script).wait().success();
    assert_eq!(
        done.stderr.matches("working on bad").count(),
        2 + 2,
        "passed on, and reported: {}",
        done.stderr
    );
    let dead = records(&dir, "jobs.dead");
    assert_eq!((dead.len(), &dead[0]["payload"], &dead[0]["key"]), (1, &"bad".into(), &"k".into()));
    assert_eq!((header(&dead[0], "job"), header(&dead[0], "attempts")), ("1", "2"));
    assert_eq!(header(&dead[0], "reason"), "the command ended with exit code 7: working on bad");
    let group = &info(&dir, "jobs")["groups"][0];
    assert_eq!((&group["done"], &group["failed"], &group["waiting"]), (&1.into(), &1.into(), &0.into()));
}

#[test]
fn a_command_that_takes_too_long_is_killed_with_what_it_has_started() {
    // The child would outlast the wait for its end.
    let script = "sleep 300 & echo $! > child; wait";
    // On a busy machine the time may be over before the shell has a child. Such a run shows nothing.
    let child = wait_until("a command that has started a child", || {
        let dir = TestDir::new();
        dir.send_lines("jobs --seal", &["a"]);
        work(&dir, "jobs --retries 0 --timeout 200ms", script).wait().success();
        let dead = records(&dir, "jobs.dead");
        assert_eq!(header(&dead[0], "reason"), "the command took longer than 200ms");
        written_pid(&dir, "child")
    });
    wait_for_end(child);
}

#[test]
fn a_command_that_takes_longer_than_the_lease_keeps_its_job() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("");
    dir.send_lines("jobs --seal", &["a"]);
    let workers = [(); 2].map(|()| work(&dir, "jobs --lease 600ms", "sleep 2; echo $NETCHAN_ATTEMPT"));
    for worker in workers {
        worker.wait().success();
    }
    assert_eq!(payloads(&dir, "jobs.results"), ["1".to_owned()].into());
}

/// A group is listed once it has had a job.
fn wait_for_two_workers(dir: &TestDir) {
    wait_until("two workers", || (info(dir, "jobs")["groups"][0]["workers"] == 2).then_some(()));
}

#[test]
fn jobs_with_a_key_are_done_in_order_and_by_one_worker() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("");
    let script =
        "read job; [ $job != 3 -o $NETCHAN_ATTEMPT = 2 ] || exit 1; echo $NETCHAN_KEY $job $0 >> done";
    let worker = |name: &str| {
        let mut command = dir.netchan(&format!("work jobs --by-key -j 4 --name {name} -- sh -c"));
        command.args([script, name]);
        dir.spawn_command(command)
    };
    let workers = ["one", "two"].map(worker);
    dir.send_lines("jobs --key first", &["0"]);
    wait_for_two_workers(&dir);
    let lines: Vec<String> = (0..60).map(|job| format!("k{},{job}", job % 6)).collect();
    dir.send_lines("jobs --seal --key-delimiter ,", &lines);
    for worker in workers {
        worker.wait().success();
    }
    let done = fs::read_to_string(dir.path("done")).unwrap();
    let mut names = BTreeSet::new();
    for key in 0..6 {
        let of_key: Vec<Vec<&str>> = done
            .lines()
            .filter(|line| line.starts_with(&format!("k{key} ")))
            .map(|line| line.split(' ').collect())
            .collect();
        let jobs: Vec<u64> = of_key.iter().map(|words| words[1].parse().unwrap()).collect();
        assert_eq!(jobs, (0..10).map(|job| key + 6 * job).collect::<Vec<_>>(), "{done}");
        assert!(of_key.iter().all(|words| words[2] == of_key[0][2]), "one worker: {done}");
        names.insert(of_key[0][2]);
    }
    assert!(!names.is_empty());
}

#[test]
fn jobs_go_to_the_workers_in_strict_turn() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("");
    dir.send_lines("jobs", &["0"]);
    let workers = ["b", "a"].map(|name| {
        let mut command = dir.netchan(&format!("work jobs --in-turn --name {name} -- sed"));
        command.arg(format!("s/$/{name}/"));
        dir.spawn_command(command)
    });
    wait_for_two_workers(&dir);
    let refused = dir.run("work jobs -- cat").code(1);
    assert!(refused.stderr.contains("all must agree"), "{}", refused.stderr);
    dir.send_lines("jobs --seal", &["1", "2", "3", "4"]);
    for worker in workers {
        worker.wait().success();
    }
    let mut results = payloads(&dir, "jobs.results");
    results.retain(|result| !result.starts_with('0')); // whoever was there first
    assert_eq!(results, ["1b", "2a", "3b", "4a"].map(String::from).into());
}

#[test]
fn a_stopped_worker_finishes_what_it_has_and_a_second_signal_kills_the_command() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("");
    for (signal, code) in [("TERM", 143), ("INT", 130)] {
        let jobs = format!("jobs-{signal}");
        dir.send_lines(&jobs, &["1", "2", "3"]);
        let script = "read job; touch $NETCHAN_CHANNEL.$job; sleep 1; echo $job";
        let worker = work(&dir, &jobs, script);
        wait_until("the first command", || exists(&dir, &format!("{jobs}.1")));
        worker.signal(signal);
        worker.wait().success();
        assert_eq!(payloads(&dir, &format!("{jobs}.results")), ["1".to_owned()].into());

        let script = "read job; echo $$ > again.$NETCHAN_CHANNEL; sleep 300; true";
        let mut worker = work(&dir, &format!("{jobs} -v"), script);
        let command = wait_until("the second command", || written_pid(&dir, &format!("again.{jobs}")));
        worker.signal(signal);
        worker.wait_for_line("finishing 1 job");
        std::thread::sleep(std::time::Duration::from_millis(500)); // or it would be the same request
        worker.signal(signal);
        worker.wait().code(code);
        wait_for_end(command);
        let group = &info(&dir, &jobs)["groups"][0];
        assert_eq!((&group["workers"], &group["open"], &group["waiting"]), (&0.into(), &0.into(), &2.into()));
    }
}

#[test]
fn the_command_gets_the_job_and_its_environment() {
    let dir = TestDir::new();
    dir.send_lines("a/jobs --seal --key k --header n=1", &["the job"]);
    let script = "cat; echo; env | grep ^NETCHAN_ | grep -v -e DATA_DIR -e LISTEN | sort";
    work(&dir, "a/jobs --group g", script).wait().success();
    let results = payloads(&dir, "a/jobs.results");
    let lines: Vec<&str> = results.first().unwrap().lines().collect();
    let names: Vec<&str> = lines[1..].iter().map(|line| line.split('=').next().unwrap()).collect();
    let expected =
        ["ATTEMPT", "CHANNEL", "GROUP", "HEADERS", "JOB_MARK", "KEY", "KEY_BASE64", "OFFSET", "TIME"];
    assert_eq!(names, expected.map(|name| format!("NETCHAN_{name}")), "{lines:?}");
    for line in
        ["the job", "NETCHAN_ATTEMPT=1", "NETCHAN_CHANNEL=a/jobs", "NETCHAN_GROUP=g", "NETCHAN_OFFSET=0"]
    {
        assert!(lines.contains(&line), "{line}: {lines:?}");
    }
}

#[test]
fn a_missing_channel_is_waited_for_and_a_missing_program_is_an_error() {
    let dir = TestDir::new();
    let error = dir.run("work jobs --lease 99ms -- true").code(2).stderr;
    assert!(error.contains("at least 100ms"), "{error}");
    let done = dir.run("work jobs --wait 0s -- cat").code(1);
    assert!(done.stderr.contains("no such channel"), "{}", done.stderr);
    let done = dir.run("work jobs -- no-such-program x").code(1);
    assert!(done.stderr.contains("there is no program no-such-program"), "{}", done.stderr);
    for (variable, words) in [("PATH", "needs the program sh"), ("TMPDIR", "needs a file in")] {
        let output =
            dir.netchan("work jobs -- /bin/cat").env(variable, dir.path("missing")).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains(words), "{output:?}");
    }
    let done = dir.spawn_with("work jobs --", "wc -w").wait().code(1);
    assert!(done.stderr.contains("sh -c \"wc -w\""), "{}", done.stderr);
    let mut worker = dir.spawn("work jobs -- cat");
    worker.wait_for_line("waiting for one");
    dir.send_lines("jobs --seal", &["a"]);
    worker.wait().success();
    assert_eq!(payloads(&dir, "jobs.results"), ["a".to_owned()].into());
    // Also while it waits.
    let worker = dir.spawn("work other -v -- cat");
    wait_until("it to wait", || worker.stderr().contains("does not exist yet").then_some(()));
    worker.signal("INT");
    worker.wait().success();
}

/// Runs `netchan call ARGS` with these lines.
fn call(dir: &TestDir, args: &str, input: &str) -> Output {
    dir.run_with_stdin(&format!("call {args}"), input.as_bytes())
}

#[test]
fn results_of_calls_are_printed_in_the_order_of_the_lines() {
    let (dir, away) = (TestDir::new(), TestDir::new());
    let (_node, address) = dir.serve("");
    dir.run("create sums").success();
    // The later ones are done first.
    let script = "read n; sleep 0.$((9 - n)); [ $n != 5 ] || exit 1; echo $((n * n))";
    let _workers = [(); 2].map(|()| work(&away, &format!("{address}/sums -j 4 --retries 0"), script));
    for (target, stored) in [("sums".to_owned(), ""), (format!("{address}/sums"), "--in-memory")] {
        let done = call(&away, &format!("{address}/sums {stored}"), "1\n2\n3\n4\n").success();
        assert_eq!(done.lines(), ["1", "4", "9", "16"], "{target}");
        let done = call(&dir, &format!("{target} {stored} -j 2"), "4\n5\n6").code(5);
        assert_eq!(done.lines(), ["16", "36"], "{target}");
        assert!(done.stderr.contains("line 2") && done.stderr.contains("exit code 1"), "{}", done.stderr);
    }
    assert_eq!(info(&dir, "sums")["next"], 7, "jobs in memory are not stored");
}

/// NC-WRK-120
#[test]
fn the_results_that_a_killed_call_has_not_printed_are_stored() {
    let dir = TestDir::new();
    let _node = dir.serve("");
    dir.run("create sums").success();
    let _worker = work(
        &dir,
        "sums -j 2",
        "read n; until [ $n = 2 ] || [ -e go ]; do sleep 0.1; done; touch $n; echo $n",
    );
    fs::write(dir.path("jobs"), "1\n2\n").unwrap();
    let calling = dir.spawn("call sums jobs -j 2");
    wait_until("the second job to be done", || exists(&dir, "2"));
    drop(calling);
    fs::write(dir.path("go"), "").unwrap();
    let results = dir.run("recv sums.results --from earliest --count 2 --wait 60s").success().lines();
    assert_eq!(BTreeSet::from_iter(results), ["1", "2"].map(String::from).into());
}

#[test]
fn calls_take_the_inputs_of_send_and_give_up_after_a_time() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("");
    dir.run("create texts").success();
    let _worker = work(&dir, "texts --group other", "wc -l");
    let lines = |done: Output| done.lines().iter().map(|line| line.trim().to_owned()).collect::<Vec<_>>();
    assert_eq!(lines(call(&dir, "texts --group other --whole", "a\nb\nc\n").success()), ["3"]);
    let done = call(&dir, "texts --group other -0", "a\nb\n\0c").success();
    assert_eq!(done.stdout.iter().filter(|byte| **byte == 0).count(), 2);
    fs::write(dir.path("one"), "a\n").unwrap();
    fs::write(dir.path("two"), "b\nc\n").unwrap();
    assert_eq!(lines(dir.run("call texts --group other one two --whole").success()), ["1", "2"]);
    // Nobody works in this group.
    let done = call(&dir, "texts --timeout 2500ms", "a").code(5);
    assert!(done.stderr.contains("waiting for a worker of the group workers"), "{}", done.stderr);
    assert!(done.stderr.contains("no worker has answered in time"), "{}", done.stderr);
    let done = dir.run("call 127.0.0.1:1/texts --wait 0s").code(1);
    assert!(done.stderr.contains("127.0.0.1:1"), "{}", done.stderr);
}

#[test]
fn call_does_not_take_its_own_results_for_jobs() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("");
    dir.run("create texts").success();
    let _worker = work(&dir, "texts", "cat");
    fs::create_dir(dir.path("in")).unwrap();
    fs::write(dir.path("in/a"), "1\n2\n").unwrap();
    let call = |files: &str| {
        let results = fs::File::create(dir.path("in/results")).unwrap();
        let done = dir.netchan(&format!("call texts {files}")).stdout(results).output().unwrap();
        (done.status.code(), String::from_utf8(done.stderr).unwrap())
    };
    let (code, warning) = call("in");
    assert!(code == Some(0) && warning.contains("in/results is not sent"), "{code:?} {warning}");
    assert_eq!(fs::read_to_string(dir.path("in/results")).unwrap(), "1\n2\n");
    let (code, refused) = call("in/results");
    assert!(code == Some(1) && refused.contains("cannot be the input too"), "{code:?} {refused}");
}

#[test]
fn a_job_that_is_too_large_is_an_error_with_its_size_and_the_limit() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("");
    dir.run("create photos").success();
    fs::File::create(dir.path("photo")).unwrap().set_len(17_000_000).unwrap();
    let done = dir.run("call photos photo --whole").code(1);
    for part in ["photo", "17000000", "16777216"] {
        assert!(done.stderr.contains(part), "{}", done.stderr);
    }
}

#[test]
fn groups_are_shown_by_info_top_and_metrics() {
    let dir = TestDir::new();
    let mut node = dir.spawn("serve --listen 127.0.0.1:0 --metrics 127.0.0.1:0");
    let url = node.wait_for_line("metrics are at").rsplit(' ').next().unwrap().to_owned();
    dir.send_lines("jobs", &["a", "b", "c"]);
    assert_eq!(info(&dir, "jobs")["groups"], Value::Array(Vec::new()));
    let _worker =
        work(&dir, "jobs", "touch began; for i in $(seq 300); do [ -e end ] && break; sleep 0.1; done");
    wait_until("the first command", || exists(&dir, "began"));
    let group = &info(&dir, "jobs")["groups"][0];
    let numbers =
        ["workers", "open", "waiting", "done", "failed", "position"].map(|name| group[name].clone());
    assert_eq!(numbers, [1, 1, 2, 0, 0, 0].map(Value::from));
    assert!(group["oldest"].as_str().unwrap().starts_with("20"), "{group}");
    let lines = dir.run("info jobs").success().lines();
    let line = lines.iter().find(|line| line.starts_with("group")).unwrap();
    assert!(line.contains("workers: 1 worker, 1 open, 2 waiting, the oldest for "), "{line}");
    assert!(line.ends_with(", 0 done, 0 failed"), "{line}");

    let top: Value = serde_json::from_slice(&dir.run("top --once --json").success().stdout).unwrap();
    assert_eq!((&top["groups"][0]["channel"], &top["groups"][0]["workers"]), (&"jobs".into(), &1.into()));
    let lines = dir.run("top --once").success().lines();
    assert!(
        lines.iter().any(|line| line.split_whitespace().take(3).eq(["jobs", "workers", "1"])),
        "{lines:?}"
    );

    if crate::program::is_missing("curl") {
        return;
    }
    let mut curl = std::process::Command::new("curl");
    curl.args(["-sf", &url]);
    let page = dir.spawn_command(curl).wait().success().lines();
    for (name, value) in
        [("workers", "1"), ("open", "1"), ("waiting", "2"), ("done_total", "0"), ("failed_total", "0")]
    {
        let line = format!("netchan_group_{name}{{channel=\"jobs\",group=\"workers\"}} {value}");
        assert!(page.contains(&line), "{line}: {page:#?}");
    }
    assert!(page.iter().any(|line| line.starts_with("netchan_group_oldest_seconds{")), "{page:#?}");
    fs::write(dir.path("end"), "").unwrap();
    wait_until("the jobs to be done", || (info(&dir, "jobs")["groups"][0]["done"] == 3).then_some(()));
}

#[test]
fn no_follow_ends_after_the_jobs_that_are_there_and_their_retries() {
    let dir = TestDir::new();
    dir.run("create jobs").success();
    dir.run("work missing --no-follow -- cat").code(1);
    dir.run("work jobs --no-follow -- cat").success();
    dir.send_lines("jobs --listen none", &["a", "bad"]);
    let script = "[ $NETCHAN_ATTEMPT = 2 ] && grep -v bad";
    work(&dir, "jobs --no-follow --retries 1", script).wait().success();
    assert_eq!((records(&dir, "jobs.results").len(), records(&dir, "jobs.dead").len()), (1, 1));
    dir.run("work jobs --no-follow -- touch ran").success();
    assert!(exists(&dir, "ran").is_none());

    // Each job sends another one, so that the group always has work.
    let (_node, address) = dir.serve("");
    dir.send_lines("jobs --listen none", &["b"]);
    let script = format!("echo more | {} send {address}/jobs; cat", env!("CARGO_BIN_EXE_netchan"));
    work(&TestDir::new(), &format!("{address}/jobs --no-follow"), &script).wait().success();
    assert!(payloads(&dir, "jobs.results").contains("b"));
}

#[test]
fn no_follow_takes_over_the_job_of_a_worker_that_is_killed() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("");
    dir.send_lines("jobs --listen none", &["a"]);
    let killed = work(&dir, "jobs", "touch began; while [ -e began ]; do sleep 0.1; done");
    wait_until("the command to run", || exists(&dir, "began"));
    let mut worker = work(&dir, "jobs -v --no-follow", "cat");
    worker.wait_for_line("working");
    killed.kill();
    worker.wait().success();
    assert_eq!(payloads(&dir, "jobs.results"), ["a".to_owned()].into());
}

#[test]
fn call_without_a_node_says_how_workers_elsewhere_can_reach_it() {
    let (dir, away) = (TestDir::new(), TestDir::new());
    fs::write(dir.path("input"), "a\n").unwrap();
    let mut caller = dir.spawn("call jobs input");
    caller.wait_for_line("workers on other machines cannot reach the channel");
    let address = netchan_suite::free_address();
    let _node = dir.spawn(&format!("serve --listen {address}"));
    let _worker = work(&away, &format!("{address}/jobs"), "cat");
    assert_eq!(caller.wait().success().stdout, b"a\n");
}

#[test]
fn a_worker_says_why_jobs_are_not_done() {
    let dir = TestDir::new();
    let says = |args: &str, code, text: &str| {
        let stderr = dir.run(args).code(code).stderr;
        assert!(stderr.contains(text), "{args}: {stderr}");
    };
    dir.send_lines("jobs --seal --listen none", &["a", "b", "c"]);
    dir.run("recv jobs --cursor billing --from earliest -n 2").success();
    says("work jobs --group billing -- cat", 1, "belongs to a receiver");
    dir.run("cursor set jobs billing --from 2").success();
    assert_eq!(dir.run("work jobs --group billing -- cat").success().stderr, "");
    assert_eq!(dir.run("work jobs --group billing -- cat").success().stderr, "");
    says("work jobs --group late -- cat", 1, "netchan copy jobs.results NEW");
    dir.send_lines("parts --partitions 2 --seal --listen none", &["a", "b"]);
    says("work parts@2 -- cat", 1, "netchan info parts");
    says("work parts@0 --retries 0 -- false", 0, "moved to parts.dead");
    assert_eq!(records(&dir, "parts.dead").len(), 1);
}

#[test]
fn an_operator_moves_a_group_to_a_position_and_readers_stay_refused() {
    let dir = TestDir::new();
    dir.send_lines("jobs --listen none", &["a", "b", "c"]);
    dir.run("work jobs --no-follow -- true").success();
    let first = dir.run("recv jobs --from earliest -n 1 --json --epoch").success().lines().remove(0);
    let first: serde_json::Value = serde_json::from_str(&first).unwrap();
    dir.run(&format!("cursor set jobs workers --from {}", first["position"].as_str().unwrap())).success();
    for reader in ["recv jobs --no-follow", "copy jobs hub/", "copy jobs --all all"] {
        let said = dir.run(&format!("{reader} --cursor workers")).code(1).stderr;
        assert!(said.contains("belongs to a group of workers"), "{reader}: {said}");
    }
    dir.run("work jobs --no-follow -- cat").success();
    assert_eq!(records(&dir, "jobs.results").len(), 2);
}

#[test]
fn a_worker_names_a_node_that_is_down_once_and_says_when_it_is_back() {
    let dir = TestDir::new();
    let (node, address) = dir.serve("");
    dir.run("create jobs").success();
    node.kill();
    let mut worker = work(&dir, &format!("{address}/jobs"), "true");
    let said = worker.wait_for_line("retrying");
    assert_eq!((said.matches(&address).count(), said.matches("jobs").count()), (1, 1), "{said}");
    let node = dir.spawn(&format!("serve --listen {address}"));
    worker.wait_for_line("jobs: connected");
    dir.run_with_stdin(&format!("call {address}/jobs"), b"a\n").success();
    node.kill();
    let twice = |text| wait_until(text, || (worker.stderr().matches(text).count() == 2).then_some(()));
    twice("retrying");
    let _node = dir.spawn(&format!("serve --listen {address}"));
    twice("jobs: connected");
}
