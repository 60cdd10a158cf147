//! Uses strace to test the order of system calls, and errors that no ordinary file system gives.
#![cfg(target_os = "linux")]

use crate::disks::shell;
use crate::program::{Output, TestDir, is_missing};

/// A directory for a test, unless it must be skipped.
fn dir() -> Option<TestDir> {
    (!is_missing("strace")).then(TestDir::new)
}

/// Runs `netchan ARGS` with two lines on stdin under `strace OPTIONS`, and returns the trace too.
fn traced(dir: &TestDir, options: &str, args: &str) -> (Output, String) {
    let output = shell(dir, &format!("seq 2 | strace -f -y -qq -o trace {options} $NC {args}"));
    (output, std::fs::read_to_string(dir.path("trace")).unwrap())
}

/// Asserts that these calls, each with a text in its arguments, begin in this order.
#[track_caller]
fn assert_order(trace: &str, calls: &[(&str, &str)]) {
    let mut lines = trace.lines();
    for (call, text) in calls {
        assert!(lines.any(|line| line.contains(call) && line.contains(text)), "{call} {text} in:\n{trace}");
    }
}

#[test]
fn the_output_is_synced_before_the_cursor_is_committed() {
    let Some(dir) = dir() else { return };
    shell(&dir, "seq 2 | $NC send x").success();
    for every in ["0s", "1h"] {
        let recv =
            format!("recv x --from earliest --no-follow --cursor {every} --commit-every {every} -o out");
        let (output, trace) = traced(&dir, "", &recv);
        output.success();
        assert_order(&trace, &[("write(", "/out>"), ("sync(", "/out>"), ("pwrite", "/state/")]);

        dir.run(&format!("cursor rm x {every}")).success();
        traced(&dir, "-P \"$PWD/out\" -e inject=fdatasync:error=EIO", &recv).0.code(1);
        assert_eq!(dir.received(&format!("x --cursor {every}")).lines(), ["1", "2"], "nothing was committed");
    }
}

#[test]
fn a_new_data_directory_is_synced_with_its_parents_and_its_socket_is_never_open() {
    let Some(dir) = dir() else { return };
    let (output, trace) = traced(&dir, "", "send x --data-dir a/b/d");
    output.success();
    for parent in [".", "a", "a/b"] {
        let parent = format!("<{}>", dir.path(parent).canonicalize().unwrap().display());
        assert_order(&trace, &[("mkdir", "a/b\""), ("fsync(", &parent), ("pwrite", "/channels/")]);
    }
    // It listens in a private directory until it has its mode.
    assert_order(
        &trace,
        &[
            ("mkdir", "socket.d\", 0700"),
            ("bind(", "socket.d/s"),
            ("chmod", "socket.d/s\", 0600"),
            ("rename", "/socket\""),
        ],
    );
}

#[test]
fn directories_that_cannot_be_synced_are_no_error() {
    let Some(dir) = dir() else { return };
    for args in ["send x", "recv x --from earliest --no-follow --cursor c -o out"] {
        // Files are synced by fdatasync.
        let (output, trace) = traced(&dir, "-e trace=fsync -e inject=fsync:error=EINVAL", args);
        output.success();
        assert!(trace.contains("INJECTED"), "{trace}");
    }
    assert_eq!(std::fs::read(dir.path("out")).unwrap(), b"1\n2\n");
}

#[test]
fn over_the_quota_records_are_refused_and_channels_can_be_read_and_deleted() {
    let Some(dir) = dir() else { return };
    shell(&dir, "echo 0 | $NC send x && echo 0 | $NC send y").success();
    let over_quota = |args| traced(&dir, "-e inject=fallocate,pwritev,pwrite64:error=EDQUOT", args).0;
    let said = over_quota("send x").code(1).stderr;
    assert!(said.to_lowercase().contains("quota exceeded"), "{said}");
    assert_eq!(over_quota("recv x --from earliest --no-follow").success().lines(), ["0"]);
    over_quota("rm y --yes").success();
    shell(&dir, "echo 3 | $NC send x").success();
    assert_eq!(dir.received("x").lines(), ["0", "3"]);
}

#[test]
fn a_node_on_a_file_system_without_sockets_is_reached_by_other_commands() {
    let Some(dir) = dir() else { return };
    shell(&dir, "echo 0 | $NC send x && rm -f data/socket").success();
    // The receiver is the node while its command sends.
    let recv = "recv x --from earliest -n 1 --exec 'ls netchan-*.socket && echo 1 | $NC send x --wait 20s'";
    traced(&dir, "-e trace=bind -e inject=bind:error=EOPNOTSUPP:when=1", recv).0.success();
    assert_eq!(dir.received("x").lines(), ["0", "1"]);
}

#[test]
fn the_peer_timeout_sets_the_keepalive_of_connections() {
    let Some(dir) = dir() else { return };
    let (_node, address) = dir.serve("");
    for (option, idle, interval) in [("", "[15]", "[3]"), ("--peer-timeout 20s", "[10]", "[2]")] {
        let (output, trace) = traced(&dir, "-e trace=setsockopt", &format!("send {address}/x {option}"));
        output.success();
        assert_order(&trace, &[("TCP_KEEPIDLE", idle), ("TCP_KEEPINTVL", interval), ("TCP_KEEPCNT", "[5]")]);
    }
    assert!(dir.run("ls --peer-timeout 1s").code(2).stderr.contains("from 6s to 1h"));
}

const NO_LOCKS: &str = "-e trace=flock -e inject=flock:retval=0";

/// NC-DSK-137
#[test]
fn without_locks_the_first_program_is_found_at_a_path_too_long_for_a_socket() {
    let Some(dir) = dir() else { return };
    let at = format!("--data-dir {}", "d".repeat(120));
    let send = format!("strace -f -o /dev/null {NO_LOCKS} $NC send x {at}");
    let input = format!("echo 0; until [ -s acks ]; do sleep 0.02; done; seq 2 | {send}; echo 3");
    shell(&dir, &format!("({input}) | {send} --acks >acks")).success();
    assert_eq!(dir.received(&format!("x {at}")).lines(), ["0", "1", "2", "3"]);
}

/// NC-DSK-137
#[test]
fn where_locks_exclude_nobody_a_second_program_works_through_the_first() {
    let Some(dir) = dir() else { return };
    let (node, address) = dir.serve("");
    dir.run_with_stdin(&format!("send {address}/x"), b"0\n").success();
    traced(&dir, NO_LOCKS, "send x").0.success();
    dir.run_with_stdin(&format!("send {address}/x"), b"3\n").success();
    node.kill();
    assert_eq!(dir.received("x").lines(), ["0", "1", "2", "3"]);
}

/// NC-DSK-137
#[test]
fn without_locks_and_a_socket_the_first_program_stops_writing() {
    let Some(dir) = dir() else { return };
    let send = format!("strace -f -o /dev/null {NO_LOCKS} $NC send x");
    let input =
        format!("echo 0; until [ -s acks ]; do sleep 0.02; done; rm data/socket; seq 2 | {send}; echo 3");
    let said = shell(&dir, &format!("({input}) | {send} --acks >acks")).code(1).stderr;
    assert!(said.contains("locks do not work"), "{said}");
    assert_eq!(dir.received("x").lines(), ["0", "1", "2"]);
}

#[test]
fn without_sockets_and_a_runtime_directory_a_private_temporary_one_is_used() {
    let Some(dir) = dir() else { return };
    let send = |error: &str| {
        let options = format!(
            "-E XDG_RUNTIME_DIR -E TMPDIR=\"$PWD\" -e trace=bind -e inject=bind:error={error}:when=1"
        );
        traced(&dir, &options, "send x").0
    };
    send("EOPNOTSUPP").success();
    send("EIO").success();
    shell(&dir, "test -S \"$(cat data/socket.at)\" && chmod 777 netchan-$(id -u)").success();
    assert!(send("EIO").code(1).stderr.contains("is not private"));
}

#[test]
fn a_sender_outlasts_a_refused_open_of_its_idle_segment() {
    let Some(dir) = dir() else { return };
    let script = "mkfifo in; $NC send x --wait 1m --acks <in >acks & sender=$!; exec 4>in; echo 1 >&4
        until [ -s acks ]; do sleep 0.02; done; segment=$(echo $PWD/data/channels/*/*.log)
        while ls -l /proc/$sender/fd | grep -q $segment; do sleep 0.5; done
        strace -f -o trace -p $sender -P $segment -e trace=openat -e inject=openat:error=EACCES:when=1 2>said 4>&- &
        until [ -s said ]; do sleep 0.02; done; grep -q attached said || exit 77
        echo 2 >&4; exec 4>&-; wait $sender && wait && grep -q INJECTED trace";
    match shell(&dir, script) {
        output if output.status.code() == Some(77) => {
            return netchan_suite::skip("the right to trace a process");
        }
        output => output.success(),
    };
    assert_eq!(dir.received("x").lines(), ["1", "2"]);
}

/// NC-DSK-138
#[test]
fn a_channel_whose_directory_cannot_be_renamed_is_deleted_also_over_a_kill() {
    let Some(dir) = dir() else { return };
    for kill in ["", "-P data/channels/*/*.log -e inject=/^unlink:signal=KILL"] {
        shell(&dir, "seq 2 | $NC send x").success();
        let options = format!("-P data/channels/* -e inject=/^rename:error=EXDEV {kill}");
        let (output, trace) = traced(&dir, &options, "rm x --yes");
        assert!(trace.contains("EXDEV") && output.status.success() == kill.is_empty(), "{trace}");
        dir.run("info x").code(1);
        assert_eq!(std::fs::read_dir(dir.path("data/channels")).unwrap().count(), 0);
    }
}

#[test]
fn a_bucket_works_in_a_folder_that_cannot_be_synced() {
    let Some(dir) = dir() else { return };
    let script = "set -e; seq 2 | $NC send x; mkdir b
        for run in 1 2; do
            strace -f -o trace -P $PWD/b -P $PWD/b/journal -P $PWD/b/checkpoint -e trace=fsync -e inject=fsync:error=EINVAL \
                sh -c 'echo $$ >pid; exec $NC serve --bucket file://$PWD/b' 2>log$run &
            until grep -qs serving log$run; do kill -0 $!; sleep 0.02; done
            kill $(cat pid); wait $!; grep -q INJECTED trace
        done
        rm -r data; $NC restore file://$PWD/b";
    shell(&dir, script).success();
    assert_eq!(dir.received("x").lines(), ["1", "2"]);
}
