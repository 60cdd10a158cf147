//! A node whose syncs take long or never return, since strace holds them up.

use std::fs;
use std::process::Command;

use crate::program::{Output, Process, TestDir, has_line_with, is_missing, wait_until};

/// The directory, unless the test must be skipped. On a busy disk, real stalls would mix with those that a test makes.
fn dir() -> Option<TestDir> {
    (!is_missing("strace") && !is_missing("curl")).then(TestDir::in_memory)
}

fn run(dir: &TestDir, script: &str) -> Output {
    dir.spawn_command(dir.shell(script)).wait()
}

/// Starts a node on which each sync of a channel's segment takes this long. Returns it with the URL of its HTTP port.
fn serve(dir: &TestDir, delay: &str) -> (Process, String) {
    let script = format!(
        r#"exec strace -D -f -qq -o calls $(printf -- '-P %s ' "$PWD"/data/channels/*/*.log) \
           -e trace=fdatasync -e inject=fdatasync:delay_enter={delay} netchan serve --http 127.0.0.1:0"#
    );
    let mut node = dir.spawn_command(dir.shell(&script));
    let url = node.wait_for_url();
    (node, url)
}

/// A field of the system's status of a process.
fn status(node: &Process, name: &str) -> String {
    let status = fs::read_to_string(format!("/proc/{}/status", node.child.id())).unwrap();
    let value = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap().trim().to_owned()
}

/// The strace of a node. Dropping it kills it, which ends a stall: until then nobody can wait for the node.
struct Tracer(String);

impl Tracer {
    fn of(node: &Process) -> Tracer {
        let id = status(node, "TracerPid");
        // To `kill`, 0 would mean every process of this group.
        assert_ne!(id, "0", "the node is not traced");
        Tracer(id)
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        let _ = Command::new("kill").args(["-KILL", &self.0]).status();
    }
}

fn get(dir: &TestDir, url: &str) -> String {
    run(dir, &format!("curl -qs --noproxy '*' -w ' %{{http_code}}' {url}")).lines().join("\n")
}

fn metric(dir: &TestDir, url: &str, name: &str) -> f64 {
    let page = get(dir, &format!("{url}/metrics"));
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no {name} in {page}")).parse().unwrap()
}

/// Leaves so many channels that have to be recovered, each with a group.
fn kill_a_node_with(dir: &TestDir, channels: usize) {
    let mut node = dir.spawn("serve");
    node.wait_for_line("serving");
    let fill = "echo one | netchan send c$n; netchan work c$n --no-follow -- true";
    run(dir, &format!("for n in $(seq {channels}); do {fill}; done")).success();
    node.kill();
}

#[test]
fn a_sync_that_hangs_shows_everywhere_and_a_stop_says_that_it_gives_up() {
    let Some(dir) = dir() else { return };
    run(&dir, "echo one | netchan send x").success();
    let (mut node, url) = serve(&dir, "3600s");
    let tracer = Tracer::of(&node);
    wait_until("readiness", || get(&dir, &format!("{url}/ready")).ends_with(" 200").then_some(()));
    let _sender = dir.spawn_command(dir.shell("exec netchan send x <<<two"));

    node.wait_for_line("the disk is stalled");
    assert!(metric(&dir, &url, "netchan_disk_wait_seconds") >= 5.0);
    let ready = get(&dir, &format!("{url}/ready"));
    assert!(ready.contains("stalled") && ready.ends_with(" 503"), "{ready}");
    let findings = dir.run("doctor").code(1).lines().join("\n");
    assert!(has_line_with(&findings, &["problem", "the disk of this node is stalled"]), "{findings}");

    node.signal("TERM");
    node.wait_for_line_with(&["giving up the clean stop", "the disk"]);
    wait_until("the node to exit while its sync hangs", || {
        status(&node, "State").starts_with('Z').then_some(())
    });
    drop(tracer);
    node.wait().code(143);
}

#[test]
fn metrics_do_not_wait_for_the_recovery_of_channels_and_have_them_afterwards() {
    let Some(dir) = dir() else { return };
    kill_a_node_with(&dir, 3);
    let (_node, url) = serve(&dir, "4s");
    assert_eq!(metric(&dir, &url, "netchan_channels_omitted"), 3.0);
    wait_until("all channels", || (metric(&dir, &url, "netchan_channels_omitted") == 0.0).then_some(()));
}

#[test]
fn a_stop_that_advances_is_not_given_up() {
    let Some(dir) = dir() else { return };
    // With three logs, one thread releases their reserved space in turn, which takes longer than a stop may stand still.
    run(&dir, "for n in 1 2 3; do echo one | netchan send c$n; done").success();
    let (node, _) = serve(&dir, "4s");
    run(&dir, "for n in 1 2 3; do printf '%09000d\n' 0 | netchan send c$n & done; wait").success();
    node.signal("TERM");
    let stopped = node.wait().success();
    assert!(!stopped.stderr.contains("giving up"), "{}", stopped.stderr);
}
