//! Real faults outside the program: full disks, read-only directories, closed streams. Each ends with one clear message (what
//! happened, where, what to do) and the right exit code, and loses no durable record.

use std::fs;
use std::io::Write;
use std::net::TcpListener;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::program::{Output, TestDir, wait_until};

/// The user `nobody`, to whom permissions apply.
const NOBODY: &str = "65534";

/// Runs the program in a shell, which can close its streams and limit its resources.
fn shell(dir: &TestDir, line: &str) -> Output {
    let program = dir.netchan("");
    let mut command = Command::new("bash");
    command.args(["-c", line]).env("N", env!("CARGO_BIN_EXE_netchan")).current_dir(dir.path("."));
    for (name, value) in program.get_envs() {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command.stdin(Stdio::null());
    dir.spawn_command(command).wait()
}

/// Asserts that the program printed one message of its own, the last one, with all `words`. Log lines may come before.
#[track_caller]
fn assert_message(done: &Output, words: &[&str]) {
    let own: Vec<_> =
        done.stderr.lines().filter(|line| !line.contains(" WARN ") && !line.contains(" ERROR ")).collect();
    assert_eq!(own.len(), 1, "one message: {}", done.stderr);
    for word in words {
        assert!(own[0].contains(word), "{word:?} is missing: {}", own[0]);
    }
    assert!(!done.stderr.contains("panicked"), "{}", done.stderr);
}

/// The number of durable records, from the output of `--acks`.
fn acknowledged(done: &Output) -> usize {
    done.lines().last().map_or(0, |line| line.parse().unwrap())
}

/// Asserts that the first `durable` lines of `numbers` can be received from `x`.
#[track_caller]
fn assert_stored(dir: &TestDir, durable: usize) {
    let lines = dir.run("recv x --from earliest --no-follow").success().lines();
    assert!(lines.len() >= durable, "{} lines, but {durable} were acknowledged", lines.len());
    for (number, line) in lines.iter().enumerate().take(durable) {
        assert_eq!(*line, format!("line {number}"));
    }
}

fn numbers(count: usize) -> Vec<u8> {
    (0..count).flat_map(|number| format!("line {number}\n").into_bytes()).collect()
}

/// A mounted file system of 8 MiB.
struct Volume(PathBuf);

impl Volume {
    /// Mounts it at the data directory. `None` if this user may not mount, and the test is skipped.
    fn mount(dir: &TestDir) -> Option<Volume> {
        let data = dir.path("data");
        fs::create_dir(&data).unwrap();
        let mounted =
            Command::new("mount").args(["-t", "tmpfs", "-o", "size=8m", "none"]).arg(&data).output();
        match mounted {
            Ok(done) if done.status.success() => Some(Volume(data)),
            other => {
                assert!(!is_root(), "root cannot mount a tmpfs here: {other:?}");
                netchan_suite::skip("root, to mount a tmpfs");
                None
            }
        }
    }

    fn again(&self, options: &str) {
        let done = Command::new("mount").args(["-o", options]).arg(&self.0).status().unwrap();
        assert!(done.success(), "mount -o {options}");
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[test]
fn a_full_disk_ends_the_sender_and_keeps_all_durable_records() {
    let dir = TestDir::new();
    fs::write(dir.path("input"), numbers(1_000_000)).unwrap();
    let done = match Volume::mount(&dir) {
        Some(volume) => {
            let done = dir.run("send x input --acks --listen none").code(1);
            // The reason depends on whether the records that were queued still fit.
            let reason = match done.stderr.contains("nothing more can be written") {
                true => "No space left on device",
                false => "x: less than 5 % of the volume is free",
            };
            assert_message(&done, &[reason, "free space", "Sent by this run: ", " line"]);
            assert_stored(&dir, acknowledged(&done));
            // With more space, sending works again.
            volume.again("remount,size=64m");
            dir.run("send x input --listen none").success();
            assert_stored(&dir, acknowledged(&done));
            drop(volume);
            done
        }
        // Files are limited to 4 MiB, so that a write fails here too.
        None => {
            let line = "trap '' XFSZ; ulimit -f 4096; exec $N send x input --acks --listen none";
            let done = shell(&dir, line).code(1);
            assert_message(&done, &["x: ", "Sent by this run: "]);
            assert_stored(&dir, acknowledged(&done));
            done
        }
    };
    assert!(acknowledged(&done) > 0, "nothing was sent before the disk was full");
}

#[test]
fn a_nearly_full_disk_ends_the_sender_and_takes_the_queued_records() {
    let dir = TestDir::new();
    let Some(volume) = Volume::mount(&dir) else { return };
    // The last 5 % have room for a full queue of 8 MiB.
    volume.again("remount,size=256m");
    fs::write(volume.0.join("filler"), vec![0; 241 << 20]).unwrap();
    fs::write(dir.path("input"), numbers(1_000_000)).unwrap();
    let done = dir.run("send x input --acks --listen none").code(1);
    assert_message(
        &done,
        &["x: less than 5 % of the volume is free", "free space", "Sent by this run: ", " line"],
    );
    assert!(acknowledged(&done) > 0 && !done.stderr.contains("not all"), "{}", done.stderr);
    assert_stored(&dir, acknowledged(&done));
}

#[test]
fn an_output_keeps_no_part_of_a_record_that_could_not_be_written() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("--listen none");
    let lines = numbers(300);
    dir.run_with_stdin("send x", &lines).success();
    for (output, file) in [("out", "out"), ("logs/", "logs/x.log")] {
        let words = format!("recv x --from earliest --no-follow --output {output}");
        shell(&dir, &format!("trap '' XFSZ; ulimit -f 1; exec $N {words}")).code(1);
        assert_eq!(fs::read(dir.path(file)).unwrap(), b"");
        dir.run(&words).success();
        assert_eq!(fs::read(dir.path(file)).unwrap(), lines);
    }
}

#[test]
fn an_unfinished_line_is_ended_also_after_a_first_run_that_could_not_write() {
    let dir = TestDir::new();
    let (_node, _) = dir.serve("--listen none");
    let lines = numbers(300);
    dir.run_with_stdin("send x", &lines).success();
    fs::write(dir.path("out"), "half").unwrap();
    let words = "recv x --from earliest --no-follow --position at --output out";
    shell(&dir, &format!("trap '' XFSZ; ulimit -f 1; exec $N {words}")).code(1);
    dir.run(words).success();
    assert_eq!(fs::read(dir.path("out")).unwrap(), [b"half\n", &lines[..]].concat());
}

#[test]
fn a_limit_of_the_file_size_only_makes_segments_smaller() {
    let dir = TestDir::new();
    fs::write(dir.path("input"), numbers(1_000_000)).unwrap();
    let done = shell(&dir, "ulimit -f 4096; exec $N send x input --acks --listen none").success();
    assert_eq!(acknowledged(&done), 1_000_000);
    assert_stored(&dir, 1_000_000);
}

#[test]
fn a_disk_filled_by_other_programs_keeps_all_durable_records() {
    let dir = TestDir::new();
    let Some(volume) = Volume::mount(&dir) else { return };
    fs::write(dir.path("input"), numbers(10_000)).unwrap();
    let sent = dir.run("send x input --acks --listen none").success();
    assert_eq!(acknowledged(&sent), 10_000);
    let mut filler = fs::File::create(volume.0.join("filler")).unwrap();
    while filler.write_all(&[1; 4096]).is_ok() {}
    assert_stored(&dir, 10_000);
    let more: Vec<u8> =
        (10_000..200_000).flat_map(|number| format!("line {number}\n").into_bytes()).collect();
    fs::write(dir.path("more"), more).unwrap();
    let done = dir.run("send x more --acks --listen none").code(1);
    assert_message(&done, &["x: ", "free", " line"]);
    let reports = done.stderr.matches("the volume is nearly full").count();
    assert!(reports <= 2, "the channel's log and the node's state log report it once each: {}", done.stderr);
    // A sender through another program's node gets the error too.
    let (node, _) = dir.serve("--listen none");
    while filler.write_all(&[1; 4096]).is_ok() {}
    let through = dir.run("send x more --listen none").code(1);
    assert_message(
        &through,
        &["x: ", "DISK_FULL", "--wait", " line", " read, but not all are known to be durable"],
    );
    drop(node);
    drop(filler);
    fs::remove_file(volume.0.join("filler")).unwrap();
    assert_stored(&dir, 10_000 + acknowledged(&done));
    dir.run_with_stdin("send x --listen none", b"more\n").success();
}

#[test]
fn an_unwritable_data_directory_is_reported_with_a_hint() {
    if is_root() && crate::program::is_missing("setpriv") {
        return;
    }
    let dir = TestDir::new();
    dir.run_with_stdin("send x --listen none", &numbers(100)).success();
    // Everybody may read, only this user may write.
    for path in [dir.path("."), dir.path("data")] {
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }
    for line in ["send x input --listen none", "recv x --no-follow --last 1", "ls", "serve --listen none"] {
        fs::write(dir.path("input"), "one\n").unwrap();
        let done = as_nobody(&dir, line).code(1);
        assert_message(&done, &["data: locking LOCK failed: Permission denied", "use another --data-dir"]);
    }
    assert_stored(&dir, 100);
}

#[test]
fn a_read_only_volume_can_be_read_and_refuses_records() {
    let dir = TestDir::new();
    let Some(volume) = Volume::mount(&dir) else { return };
    dir.run_with_stdin("send x --listen none", &numbers(100)).success();
    volume.again("remount,ro");
    let done = dir.run_with_stdin("send x --listen none", b"more\n").code(1);
    assert_message(&done, &["x: ", "file system is read-only"]);
    assert_eq!(dir.run("recv x --no-follow --last 1").success().lines().len(), 1);
    assert_eq!(dir.run("ls --json").success().lines().len(), 1);
    volume.again("remount,rw");
    assert_stored(&dir, 100);
}

fn is_root() -> bool {
    let id = Command::new("id").arg("-u").output().unwrap();
    id.stdout == b"0\n"
}

/// Runs the program as a user to whom permissions apply: any but root.
fn as_nobody(dir: &TestDir, words: &str) -> Output {
    if !is_root() {
        fs::set_permissions(dir.path("data"), fs::Permissions::from_mode(0o555)).unwrap();
        let locked = fs::Permissions::from_mode(0o444);
        fs::set_permissions(dir.path("data/LOCK"), locked).unwrap();
        let done = dir.run(words);
        fs::set_permissions(dir.path("data"), fs::Permissions::from_mode(0o755)).unwrap();
        fs::set_permissions(dir.path("data/LOCK"), fs::Permissions::from_mode(0o644)).unwrap();
        return done;
    }
    // The user may not read the build directory.
    let program = dir.path("netchan");
    if !program.exists() {
        fs::copy(env!("CARGO_BIN_EXE_netchan"), &program).unwrap();
    }
    shell(dir, &format!("exec setpriv --reuid {NOBODY} --regid {NOBODY} --clear-groups ./netchan {words}"))
}

#[test]
fn a_data_directory_open_in_a_hanging_program_is_reported() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --listen none", &numbers(100)).success();
    let lock = fs::File::options().write(true).open(dir.path("data/LOCK")).unwrap();
    lock.try_lock().unwrap();
    for command in ["recv x --no-follow --last 1", "ls", "info x"].map(|line| dir.spawn(line)) {
        let done = command.wait().code(1);
        let error = done.stderr.lines().last().unwrap();
        assert!(
            error.contains("the program that has the data directory open") && error.contains("--data-dir"),
            "{error}"
        );
    }
    // Commands that may wait say what they wait for.
    for line in ["send x input --listen none", "recv x"] {
        fs::write(dir.path("input"), "one\n").unwrap();
        let mut waits = dir.spawn(line);
        waits.wait_for_line("does not answer: waiting for it");
        assert!(waits.is_running(), "{line}");
        let done = waits.kill();
        assert_message(&done, &["another program, ", "(process ", "data open"]);
    }
    let mut node = dir.spawn("serve --listen none");
    node.wait_for_line("serve takes over when that program returns it or ends");
    drop(lock);
    // The waiting node takes over.
    node.wait_for_line("serving");
    assert_stored(&dir, 100);
}

#[test]
fn damaged_records_are_reported_and_not_delivered() {
    let dir = TestDir::new();
    // Each run writes a batch of its own.
    for round in 0..20 {
        dir.run_with_stdin("send x --listen none", format!("line {round}\n").repeat(50).as_bytes()).success();
    }
    dir.run("seal x").success();
    let path = segment(&dir.path("data/channels"));
    let file = fs::File::options().read(true).write(true).open(&path).unwrap();
    let mut byte = [0];
    let content = fs::read(&path).unwrap();
    // In the middle of the records: the end of the file may be preallocated space.
    let at = content.windows(7).position(|seen| seen == b"line 10").unwrap() as u64;
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 0x40], at).unwrap();
    let done = dir.run("recv x --from earliest --no-follow");
    assert!(matches!(done.status.code(), Some(1 | 3)), "{:?}: {}", done.status, done.stderr);
    assert!(done.stderr.contains("damaged"), "names the damage: {}", done.stderr);
    assert!(done.stderr.contains(".log"), "names the file: {}", done.stderr);
    for line in done.lines() {
        let number: u32 = line.strip_prefix("line ").unwrap().parse().unwrap();
        assert!(number < 20, "{line}");
    }
    assert!(done.lines().len() < 1000, "damaged records were delivered");
    // The records after the damage are still there.
    let last = dir.run("recv x --last 10 --no-follow").success();
    assert!(last.lines().iter().all(|line| line == "line 19") && last.lines().len() == 10);
}

fn segment(dir: &Path) -> PathBuf {
    let mut dirs = vec![dir.to_owned()];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                dirs.push(path);
            } else if path.extension().is_some_and(|extension| extension == "log") {
                return path;
            }
        }
    }
    panic!("no segment")
}

#[test]
fn a_used_port_is_reported_with_a_hint() {
    let dir = TestDir::new();
    let other = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = other.local_addr().unwrap();
    for line in [format!("serve --listen {address}"), format!("send x --listen {address}")] {
        let done = dir.run(&line).code(1);
        assert_message(
            &done,
            &[&format!("cannot listen on {address}"), "in use", "choose another address with --listen"],
        );
    }
}

#[test]
fn an_unknown_channel_is_reported_with_a_hint_to_list_channels() {
    let dir = TestDir::new();
    dir.run("create x").success();
    for line in ["info y", "recv y --no-follow", "seal y", "rm y --yes"] {
        let done = dir.run(line).code(1);
        assert_message(&done, &["there is no channel y", "netchan ls"]);
    }
}

#[test]
fn invalid_arguments_and_settings_end_with_exit_code_2() {
    let dir = TestDir::new();
    fs::write(dir.path("bad.toml"), "[defaults]\ndata_dir = \n").unwrap();
    fs::write(dir.path("wrong.toml"), "[places.p]\naddres = 'a:1'\n").unwrap();
    for (line, words) in [
        ("recv x --frm earliest", &["--frm", "--from"][..]),
        ("recv x --from newest", &["newest", "--from", "earliest"]),
        ("sned x", &["sned", "send"]),
        ("ls --config bad.toml", &["bad.toml", "line 2"]),
        ("ls --config wrong.toml", &["wrong.toml", "line 2", "addres", "address"]),
        ("ls --config missing.toml", &["cannot read the configuration file", "missing.toml"]),
        ("ls @prod", &["@prod", "no configuration file", "netchan config --example"]),
    ] {
        let done = dir.run(line).code(2);
        for word in words {
            assert!(done.stderr.contains(word), "{line}: {word:?} is missing: {}", done.stderr);
        }
    }
    let mut command = dir.netchan("send x");
    command.env("NETCHAN_DURABILITY", "always");
    let done = dir.spawn_command(command).wait().code(2);
    assert_message(&done, &["NETCHAN_DURABILITY", "always", "sync, interval, os"]);
    assert!(!dir.path("data").exists(), "nothing was created");
}

#[test]
fn a_closed_stdin_is_an_error_and_not_an_empty_input() {
    let dir = TestDir::new();
    let done = shell(&dir, "$N send x --listen none <&-").code(1);
    assert_message(&done, &["stdin is closed", "FILE"]);
    shell(&dir, "$N send x --listen none </dev/null").success();
}

#[test]
fn an_output_that_cannot_be_written_is_an_error_and_does_not_move_the_position() {
    let dir = TestDir::new();
    dir.run_with_stdin("send x --seal --listen none", &numbers(100)).success();
    for (line, word) in [
        ("$N recv x --from earliest --position at >&-", "stdout is closed"),
        ("$N recv x --from earliest --position at >/dev/full", "No space left on device"),
        ("$N ls >&-", "stdout is closed"),
        ("$N ls >/dev/full", "the output cannot be written: No space left on device"),
        ("$N info x >/dev/full", "the output cannot be written: No space left on device"),
    ] {
        let done = shell(&dir, line).code(1);
        assert_message(&done, &[word]);
    }
    let lines = dir.run("recv x --from earliest --position at").success().lines();
    assert_eq!(lines.len(), 100, "the position moved although nothing was written");
    // A closed pipe is no error, and a closed or full stderr changes nothing.
    shell(&dir, "set -o pipefail; $N recv x --from earliest | head -1").success();
    shell(&dir, "$N recv x --from earliest >/dev/null 2>&-").success();
    shell(&dir, "$N recv x --from earliest -v >/dev/null 2>/dev/full").success();
}

#[test]
fn sending_continues_if_acknowledgements_cannot_be_written_and_ends_with_an_error() {
    let dir = TestDir::new();
    fs::write(dir.path("input"), numbers(1000)).unwrap();
    shell(&dir, "$N send x input --acks --listen none >/dev/full").code(1);
    assert_stored(&dir, 1000);
}

#[test]
fn an_unreachable_node_is_reported() {
    let dir = TestDir::new();
    let nobody = {
        let gone = TcpListener::bind("127.0.0.1:0").unwrap();
        gone.local_addr().unwrap()
    };
    for line in [format!("ls {nobody}"), format!("info {nobody}/x"), format!("recv {nobody}/x --no-follow")] {
        let done = dir.run(&line).code(1);
        assert_message(&done, &[&nobody.to_string(), "refused"]);
    }
    for input in ["", "one\n"] {
        for settings in ["", "--keep-age 7d"] {
            let done = dir.run_with_stdin(&format!("send {nobody}/x --wait 0s {settings}"), input.as_bytes());
            assert!(done.code(1).stderr.contains("refused"), "{input:?} {settings}");
        }
    }
    // A listening program that never answers.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    let mut asking = dir.spawn(&format!("ls {address}"));
    let _held = silent.accept().unwrap();
    wait_until("ls to give up", || (!asking.is_running()).then_some(()));
    assert_message(&asking.wait().code(1), &[&address.to_string()]);
}
