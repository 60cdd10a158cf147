//! Channels on disks as people have them: full, read-only, with limits, and shared with other users.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use crate::program::{Output, TestDir, is_missing};

/// Runs a shell script in the test's directory. `$NC` is the program.
pub(crate) fn shell(dir: &TestDir, script: &str) -> Output {
    run_shell(dir, Command::new("sh"), script)
}

fn run_shell(dir: &TestDir, mut command: Command, script: &str) -> Output {
    let program = dir.netchan("");
    for (name, value) in program.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command
        .env("NC", program.get_program())
        .env("NETCHAN_LISTEN", "none")
        .env("XDG_RUNTIME_DIR", dir.path("."));
    command.arg("-c").arg(script).current_dir(dir.path("."));
    dir.spawn_command(command).wait()
}

/// Runs a shell script that may mount file systems. `None` if the system does not allow that, which the script says by exit code 77.
pub(crate) fn with_mounts(dir: &TestDir, script: &str) -> Option<Output> {
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--mount", "sh"]);
    let allowed = Command::new("unshare").args(["--map-root-user", "--mount", "true"]).status();
    let output = allowed.is_ok_and(|status| status.success()).then(|| run_shell(dir, command, script));
    let output = output.filter(|output| output.status.code() != Some(77));
    if output.is_none() {
        assert!(std::env::var_os("NETCHAN_TOOLS").is_none(), "mounts are not allowed");
        netchan_suite::skip("user namespaces that can mount");
    }
    output
}

fn open_to_others(path: &Path, found: &mut Vec<String>) {
    let metadata = std::fs::symlink_metadata(path).unwrap();
    if metadata.permissions().mode() & 0o077 != 0 {
        found.push(path.display().to_string());
    }
    if metadata.is_dir() {
        std::fs::read_dir(path).unwrap().for_each(|entry| open_to_others(&entry.unwrap().path(), found));
    }
}

#[test]
fn channels_are_private_whatever_the_umask() {
    let dir = TestDir::new();
    shell(&dir, "umask 0; seq 9 | $NC send x -q --data-dir new/data").success();
    let mut found = Vec::new();
    open_to_others(&dir.path("new"), &mut found);
    assert!(found.is_empty(), "others can open {found:?}");
    // A directory that exists keeps its mode.
    shell(&dir, "mkdir -m 750 own; seq 9 | $NC send x -q --data-dir own").success();
    let mode = std::fs::metadata(dir.path("own")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o750);
}

#[test]
fn a_full_volume_can_be_read_and_emptied() {
    let dir = TestDir::new();
    let script = "mkdir m && mount -t tmpfs -o size=24m tmpfs m || exit 77
        seq 300000 | $NC send x -q --data-dir m/d || exit 1
        cat /dev/zero >m/fill 2>/dev/null
        $NC recv x --data-dir m/d --from earliest --no-follow | wc -l
        $NC ls --data-dir m/d | wc -l
        $NC recv x --data-dir m/d --cursor c --from earliest --count 5 | wc -l
        yes a line that takes some space | head -n 90000 | $NC send x --data-dir m/d 2>refused; echo $?
        $NC truncate x --before 1000 --yes --data-dir m/d || exit 2
        $NC recv x --data-dir m/d --from earliest --count 1
        $NC rm x --yes --data-dir m/d || exit 3
        rm m/fill; echo more | $NC send x --data-dir m/d || exit 4";
    let Some(output) = with_mounts(&dir, script) else { return };
    let output = output.success();
    assert_eq!(output.lines(), ["300000", "2", "5", "1", "1001"], "{}", output.stderr);
    let refused = std::fs::read_to_string(dir.path("refused")).unwrap();
    assert!(refused.contains("No space left") || refused.contains("is free"), "{refused}");
}

#[test]
fn a_channel_that_removes_its_oldest_records_takes_new_ones_on_a_full_volume() {
    let dir = TestDir::new();
    let script = "mkdir m && mount -t tmpfs -o size=24m tmpfs m || exit 77
        seq 40000 | $NC send s -q --data-dir m/d --when-full trim-oldest || exit 1
        cat /dev/zero >m/fill 2>/dev/null
        for n in 1 2 3; do seq 20000 | $NC send s -q --data-dir m/d || exit 2; done
        $NC recv s --data-dir m/d --from earliest --no-follow | tail -n 1";
    let Some(output) = with_mounts(&dir, script) else { return };
    if output.status.code() != Some(77) {
        let output = output.success();
        assert_eq!(output.lines(), ["20000"], "{}", output.stderr);
    }
}

#[test]
fn records_wait_until_a_full_volume_has_space_if_they_are_to() {
    let dir = TestDir::new();
    let script = "mkdir m && mount -t tmpfs -o size=24m tmpfs m || exit 77
        $NC create blocking --when-full block --data-dir m/d; $NC create failing --data-dir m/d
        cat /dev/zero >m/fill 2>/dev/null
        seq 50000 | $NC send failing --data-dir m/d && exit 1
        seq 50000 | $NC send blocking --data-dir m/d & blocking=$!
        seq 50000 | $NC send failing --wait 50s --data-dir m/d & failing=$!
        sleep 3; rm m/fill; wait $blocking || exit 2; wait $failing || exit 3";
    let Some(output) = with_mounts(&dir, script) else { return };
    if output.status.code() != Some(77) {
        output.success();
    }
}

#[test]
fn send_fails_if_a_node_has_queued_its_records_when_another_program_fills_the_volume() {
    let dir = TestDir::new();
    let script = "mkdir m && mount -t tmpfs -o size=48m tmpfs m || exit 77
        $NC serve --data-dir m/d --listen none & node=$!
        until [ -S m/d/socket ]; do sleep 0.1; done
        mkfifo in; $NC send x --data-dir m/d <in & send=$!
        exec 3>in; echo first >&3
        $NC recv x --data-dir m/d --from earliest --count 1
        cat /dev/zero >m/fill 2>/dev/null
        head -c 6000000 /dev/zero | tr '\\0' x >&3; exec 3>&-
        wait $send; echo $?; kill $node; wait $node; exit 0";
    let Some(output) = with_mounts(&dir, script) else { return };
    let output = output.success();
    assert_eq!(output.lines(), ["first", "1"], "{}", output.stderr);
    assert!(output.stderr.contains("the volume of x is full"), "{}", output.stderr);
}

#[test]
fn a_read_only_medium_can_be_read_by_several_programs_and_says_why_it_cannot_be_written() {
    let dir = TestDir::new();
    let script = "seq 10 | $NC send x -q --data-dir d || exit 1
        mkdir m && mount --bind d m && mount -o remount,ro,bind m || exit 77
        $NC recv x --data-dir m --from earliest >all & sleep 1
        $NC recv x --data-dir m --from earliest --no-follow | wc -l
        $NC info x --data-dir m --json | grep -c next
        echo no | $NC send x --data-dir m; echo $?
        kill $!; wc -l <all";
    let Some(output) = with_mounts(&dir, script) else { return };
    let output = output.success();
    assert_eq!(output.lines(), ["10", "1", "1", "10"], "{}", output.stderr);
    assert!(output.stderr.contains("read-only"), "{}", output.stderr);
}

#[test]
fn a_limit_of_the_file_size_ends_segments_and_no_program() {
    let dir = TestDir::new();
    // 512 KiB: dash counts blocks of 512 bytes.
    let script = "ulimit -f 1024; seq 200000 | $NC send x -q || exit 1
        $NC recv x --from earliest --no-follow | wc -l";
    let output = shell(&dir, script).success();
    assert_eq!(output.lines(), ["200000"], "{}", output.stderr);
    let too_large = "ulimit -f 1024; head -c 3000000 /dev/zero | tr '\\0' x | $NC send y";
    let output = shell(&dir, too_large).code(1);
    assert!(output.stderr.contains("too large"), "{}", output.stderr);
}

#[test]
fn a_command_for_each_record_has_the_limit_of_open_files_that_the_user_had() {
    let dir = TestDir::new();
    let script = "ulimit -S -n 200; echo a | $NC send x -q; $NC recv x --from earliest --count 1 --exec 'ulimit -S -n'";
    assert_eq!(shell(&dir, script).success().lines(), ["200"]);
}

#[test]
fn a_channel_keeps_what_was_asked_and_at_most_twice_that() {
    let dir = TestDir::new();
    let lines: String = (0..1000).map(|number| format!("{number}\n")).collect();
    dir.run_with_stdin("send few --listen none --keep-records 10", lines.as_bytes()).success();
    let kept = dir.run("recv few --from earliest --no-follow").success().lines();
    assert!((10..=20).contains(&kept.len()) && kept.last().is_some_and(|last| last == "999"), "{kept:?}");
    let lines = vec![b'x'; 1000].into_iter().chain(*b"\n").collect::<Vec<u8>>().repeat(20_000);
    dir.run("create small --keep-size 1M --durability os").success();
    dir.run("create full --ceiling 4M --when-full trim-oldest --durability os").success();
    for (channel, range) in [("small", 1 << 20..=3 << 20), ("full", 3 << 20..=4 << 20)] {
        dir.run_with_stdin(&format!("send {channel} --listen none"), &lines).success();
        let info = dir.run(&format!("info {channel} --json")).success().lines();
        let info: serde_json::Value = serde_json::from_str(&info[0]).unwrap();
        assert!(info["next"] == 20_000 && range.contains(&info["bytes"].as_u64().unwrap()), "{info}");
    }
}

#[test]
fn a_cursor_is_behind_by_the_records_that_it_can_still_get() {
    let dir = TestDir::new();
    dir.run_with_stdin("send t --listen none", b"1\n2\n3\n4\n5\n").success();
    dir.run("cursor set t c --from earliest").success();
    let behind = || {
        let cursor = dir.run("cursor show t c --json").success().lines();
        serde_json::from_str::<serde_json::Value>(&cursor[0]).unwrap()["behind"].clone()
    };
    assert_eq!(behind(), 5);
    dir.run("truncate t --before 4 --yes").success();
    assert_eq!(behind(), 1);
}

#[test]
fn a_volume_that_reports_no_size_takes_records() {
    let script = "mkdir m && mount -t ramfs ramfs m || exit 77
        seq 1000 | $NC send x -q --data-dir m/d && $NC recv x --data-dir m/d --last 1 --no-follow";
    let Some(output) = with_mounts(&TestDir::new(), script) else { return };
    assert_eq!(output.success().lines(), ["1000"]);
}

#[test]
fn the_share_that_stays_free_is_an_option() {
    let dir = TestDir::new();
    let said = shell(&dir, "seq 1000000 | $NC send x --min-free-percent 100").code(1).stderr;
    assert!(said.contains("100 %"), "{said}");
    shell(&dir, "echo 1 | $NC send x --min-free-percent 0").success();
    dir.run("send x --min-free-percent 101").code(2);
}

#[test]
fn a_read_only_snapshot_of_btrfs_can_be_read() {
    let script =
        "truncate -s 200M image && mkfs.btrfs -q image >said && mkdir m && mount -o loop image m || exit 77
        btrfs -q subvolume create m/data; seq 3 | $NC send x --data-dir m/data
        btrfs -q subvolume snapshot -r m/data m/backup
        $NC recv x --data-dir m/backup --from earliest --no-follow";
    // A user namespace cannot mount this file system.
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh"]);
    if !rustix::process::geteuid().is_root() || is_missing("mkfs.btrfs") {
        return netchan_suite::skip("root and btrfs-progs");
    }
    match run_shell(&TestDir::new(), command, script) {
        output if output.status.code() == Some(77) => netchan_suite::skip("loop devices and btrfs"),
        output => assert_eq!(output.success().lines(), ["1", "2", "3"]),
    }
}
