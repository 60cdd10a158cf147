//! `netchan doctor` reports problems with their solutions, and changes nothing.

use std::fs;
use std::net::TcpListener;
use std::process::Command;

use crate::program::{Output, TestDir};
use serde_json::Value;

/// The findings of `netchan doctor --json` with these words.
fn findings(done: &Output) -> Vec<Value> {
    done.lines().iter().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// The findings of one check, each with its verdict and its text.
fn of(done: &Output, check: &str) -> Vec<(String, String)> {
    let all = findings(done);
    let own = all.iter().filter(|finding| finding["check"] == check);
    own.map(|finding| {
        let text = |key: &str| finding[key].as_str().unwrap().to_owned();
        assert_eq!(
            text("help").is_empty(),
            finding["verdict"] == "ok",
            "only warnings and problems have a solution: {finding}"
        );
        (text("verdict"), format!("{}: {}", text("what"), text("help")))
    })
    .collect()
}

#[track_caller]
fn says(done: &Output, check: &str, verdict: &str, words: &[&str]) {
    let all = of(done, check);
    let found = all.iter().any(|(is, text)| is == verdict && words.iter().all(|word| text.contains(word)));
    assert!(found, "{check}: {verdict} {words:?} is not in {all:?}");
}

/// The test ignores how full the disk is.
#[test]
fn a_machine_without_problems_gets_a_line_for_each_check() {
    let dir = TestDir::new();
    let done = dir.run(&format!("doctor --json --listen {}", netchan_suite::free_address()));
    for check in ["config", "data", "clock", "port"] {
        assert!(
            of(&done, check).iter().all(|(verdict, _)| verdict == "ok"),
            "{check}: {:?}",
            of(&done, check)
        );
    }
    for check in ["disk", "sync", "limits"] {
        assert_eq!(of(&done, check).len(), 1, "{check}");
    }
    says(&done, "sync", "ok", &["fdatasync of 4 KiB", "p50", "p99"]);
    let problems = findings(&done).iter().filter(|finding| finding["verdict"] == "problem").count();
    assert_eq!(done.status.code(), Some(i32::from(problems > 0)), "{}", done.stderr);
    assert!(!dir.path("data").exists(), "doctor created the directory");
    // Without --json there is a line for each finding.
    let text = dir.run(&format!("doctor --listen {}", netchan_suite::free_address()));
    assert_eq!(text.lines().len(), findings(&done).len());
    assert!(text.lines()[0].starts_with("ok       config  "), "{:?}", text.lines());
}

#[test]
fn a_problem_is_reported_with_its_solution_and_exit_code_1() {
    if !netchan_suite::is_in_own_network() {
        return;
    }
    let dir = TestDir::new();
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = other.local_addr().unwrap().to_string();
    let done = dir.run(&format!("doctor --json --listen {taken}")).code(1);
    says(&done, "port", "problem", &[&taken, "choose another --listen"]);
    if cfg!(target_os = "linux") {
        says(&done, "port", "problem", &[&format!("process {}", std::process::id())]);
    }
    assert_eq!(done.stderr.lines().count(), 1, "{}", done.stderr);

    let done = dir.run("doctor --json --listen 0.0.0.0:0").code(1);
    says(&done, "port", "problem", &["beyond loopback", "token"]);
    dir.run("doctor --json --listen 0.0.0.0:0 --insecure");

    fs::write(dir.path("file"), "no directory").unwrap();
    let done = dir.run("doctor --json --listen none --data-dir file").code(1);
    says(&done, "data", "problem", &["file is a file", "choose another --data-dir"]);

    fs::write(dir.path("bad.toml"), "[places.p]\naddres = 'a:1'\n").unwrap();
    let done = dir.run("doctor --json --listen none --config bad.toml").code(1);
    says(&done, "config", "problem", &["bad.toml, line 2", "address"]);

    let done = dir.run("doctor --json --listen none @prod").code(1);
    says(&done, "place", "problem", &["no place @prod"]);

    let mut few = Command::new("sh");
    few.args(["-c", "ulimit -n 100; exec \"$0\" doctor --json --listen none", env!("CARGO_BIN_EXE_netchan")]);
    few.envs(dir.netchan("").get_envs().filter_map(|(name, value)| Some((name, value?))));
    let done = dir.spawn_command(few).wait().code(1);
    says(&done, "limits", "problem", &["may open 100 files", "LimitNOFILE"]);
}

#[test]
fn other_nodes_must_answer_and_accept_the_token() {
    let dir = TestDir::new();
    let (node, address) = dir.serve("--token s3cret");
    let gone = netchan_suite::free_address().to_string();
    let program = env!("CARGO_BIN_EXE_netchan");
    let config = format!(
        "[places.good]\naddress = '{address}'\ntoken = 's3cret'\n\
         [places.wrong]\naddress = '{address}'\ntoken = 'other'\n\
         [places.gone]\naddress = '{gone}'\n\
         [places.pipe]\nvia = '{program} serve --stdio'\n\
         [places.fails]\nvia = 'false'\n"
    );
    fs::write(dir.path("config.toml"), config).unwrap();
    let done = dir.run(&format!("doctor --json --config config.toml --listen {address}")).code(1);
    let all = of(&done, "place");
    assert_eq!(all.len(), 5, "{all:?}");
    says(&done, "place", "ok", &["@good", &address, "its clock is"]);
    says(&done, "place", "ok", &["@pipe", "its clock is"]);
    says(&done, "place", "problem", &["@wrong", "wrong token"]);
    says(&done, "place", "problem", &["@gone", &gone, "refused", "netchan serve"]);
    says(&done, "place", "problem", &["@fails", "netchan serve --stdio"]);
    assert!(!done.stderr.contains("s3cret") && !String::from_utf8_lossy(&done.stdout).contains("s3cret"));
    // This machine's node uses the directory and the port.
    says(&done, "node", "ok", &["answers"]);
    if cfg!(target_os = "linux") {
        says(&done, "data", "ok", &["netchan", &format!("process {}", node.child.id()), "uses it"]);
        says(&done, "port", "ok", &["belongs to this machine's node"]);
    }
    dir.run(&format!("doctor @good --config config.toml --listen {}", netchan_suite::free_address()));
    let done = dir.run(&format!("doctor {address} --json --token s3cret --listen none"));
    assert_eq!(of(&done, "place")[0].0, "ok");
}

#[test]
fn a_program_that_locks_the_directory_and_does_not_answer_is_a_problem() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --listen none", b"one\n").success();
    let lock = fs::File::options().write(true).open(dir.path("data/LOCK")).unwrap();
    lock.try_lock().unwrap();
    let done = dir.run("doctor --json --listen none").code(1);
    says(&done, "node", "problem", &["uses", "does not answer", "--data-dir"]);
    drop(lock);
    let done = dir.run("doctor --json --listen none");
    assert!(of(&done, "node").is_empty(), "no program uses it");
}

#[test]
fn a_grant_without_its_file_is_a_problem() {
    let done = TestDir::new().run("doctor --listen none --grant read=missing").code(1);
    assert!(done.lines().iter().any(|line| line.starts_with("problem  tokens")), "{:?}", done.lines());
}

#[test]
fn an_address_on_which_the_running_node_does_not_listen_is_a_warning() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --listen none", b"one\n").success();
    let receiver = dir.spawn("recv x --from earliest");
    receiver.wait_for_stdout(4);
    says(
        &dir.run(&format!("doctor --json --listen {}", netchan_suite::free_address())),
        "port",
        "warning",
        &["nothing listens", "netchan serve"],
    );
}
