//! A stop costs a job nothing, however it arrives. `NETCHAN_TEST_DEPLOYS=100` makes the campaign a long one.

use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

use rustix::process::{Pid, Signal, kill_process};

use super::{payloads, records, written_pid};
use crate::program::{TestDir, wait_until};

/// It leaves an orphan that ends at once, and runs until its deploy lets it finish. Every other one handles SIGTERM, and fails then.
const JOB: &str = r#"
    [ $((DEPLOY / 4 % 2)) = 0 ] || trap 'exit 1' TERM
    (sh -c 'echo $$ >orphan.$DEPLOY' &)
    until [ -e finish.$DEPLOY ]; do sleep 0.05; done
    echo "attempt $NETCHAN_ATTEMPT"
"#;
const AS_PROCESS_ONE: &str = "unshare --map-root-user --pid --fork --kill-child --mount-proc";

fn children(parent: Pid) -> Vec<Pid> {
    let threads = fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten();
    let lists: String =
        threads.filter_map(|it| fs::read_to_string(it.path().join("children")).ok()).collect();
    lists.split_whitespace().filter_map(|id| Pid::from_raw(id.parse().ok()?)).collect()
}

/// A process and its descendants, the oldest first, as systemd signals them.
fn tree(root: Pid) -> Vec<Pid> {
    let mut all = vec![root];
    all.extend(children(root).into_iter().flat_map(tree));
    all
}

fn is_zombie(id: &Pid) -> bool {
    fs::read_to_string(format!("/proc/{id}/stat")).is_ok_and(|stat| stat.contains(") Z "))
}

fn deploy(dir: &TestDir, address: &str, number: usize) {
    dir.send_lines(&format!("{address}/q"), &["job"]);
    let work =
        format!("DEPLOY={number} exec {AS_PROCESS_ONE} netchan -v work {address}/q --retries 0 -- sh job");
    let mut worker = dir.spawn_command(dir.shell(&format!("echo $$ >pid; {work}")));
    wait_until("a job", || dir.path(&format!("orphan.{number}")).exists().then_some(()));
    let launcher = Pid::from_raw(fs::read_to_string(dir.path("pid")).unwrap().trim().parse().unwrap());
    let init = children(launcher.unwrap())[0];
    // Without a process that collects it, the orphan would stay for ever. Its ID is one of the worker's namespace.
    let orphan = wait_until("the ID of the orphan", || written_pid(dir, &format!("orphan.{number}")));
    let entry = format!("/proc/{init}/root/proc/{orphan}");
    assert!(fs::exists(format!("/proc/{init}/root/proc/1")).unwrap());
    wait_until("the orphan to be collected", || (!fs::exists(&entry).unwrap()).then_some(()));
    wait_until("the end of all zombies", || (!tree(init).iter().any(is_zombie)).then_some(()));

    let all = tree(init);
    let signal = |ids: &[Pid], signal| ids.iter().for_each(|id| _ = kill_process(*id, signal));
    match number % 4 {
        0 | 1 => signal(&all[..1], Signal::TERM),
        // As Ctrl-C goes to a launcher and to the worker, and the launcher passes it on.
        2 => signal(&all[..2], Signal::INT),
        _ => signal(&all, Signal::TERM),
    }
    worker.wait_for_line("finishing");
    thread::sleep(Duration::from_millis(500));
    match number % 4 {
        1 => signal(&all[..1], Signal::TERM),
        _ => fs::write(dir.path(&format!("finish.{number}")), "").unwrap(),
    }
    worker.wait().code(if number % 4 == 1 { 143 } else { 0 });
}

// NC-WRK-092
#[test]
fn no_kind_of_stop_costs_a_job_an_attempt_and_process_one_leaves_no_zombie() {
    let is_allowed = Command::new("sh").args(["-c", &format!("{AS_PROCESS_ONE} true")]).status();
    if !is_allowed.is_ok_and(|status| status.success()) || fs::metadata("/proc/thread-self/children").is_err()
    {
        return netchan_suite::skip("namespaces for processes, and their lists of children");
    }
    let deploys = std::env::var("NETCHAN_TEST_DEPLOYS").map_or(16, |count| count.parse().unwrap());
    let dir = TestDir::new();
    fs::write(dir.path("job"), JOB).unwrap();
    let (_node, address) = dir.serve("");
    (0..deploys).for_each(|number| deploy(&dir, &address, number));

    let results =
        || Vec::from_iter(records(&dir, "q.results").into_iter().map(|mut it| it["payload"].take()));
    assert_eq!(results().len(), deploys / 2, "the gentle stops have let their jobs finish");
    let rest = "touch finish.0; DEPLOY=0 netchan work q --retries 0 --no-follow -- sh job";
    dir.spawn_command(dir.shell(rest)).wait().success();
    assert_eq!(results(), vec!["attempt 1"; deploys]);
}

#[test]
fn a_job_that_stops_its_worker_and_fails_is_dead_in_the_end() {
    let dir = TestDir::new();
    let (_node, address) = dir.serve("");
    dir.send_lines("q", &["poison"]);
    let work = format!(
        "netchan work {address}/q --retries 1 --retry-delay 0s -- sh -c 'kill $PPID; sleep 0.3; kill $$'"
    );
    dir.spawn_command(dir.shell(&format!("{work} && {work}"))).wait().success();
    assert_eq!(Vec::from_iter(payloads(&dir, "q.dead")), ["poison"]);
}
