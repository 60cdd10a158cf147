//! `serve --bucket`, `restore` and `repair` with a bucket in a folder, and what other commands show of it.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::Value;

use crate::damage::{flip_bit, segment};
use crate::program::{Output, Process, TestDir, has_line_with, wait_until};

const SAFE: &str = "--bucket-mode safe --takeover-after 10m";
const ALL: &str = "recv app --from earliest --no-follow";

fn url(dir: &TestDir) -> String {
    format!("file://{}", dir.path("mount/bucket").display())
}

/// Starts `serve`, waits for its line with `says`, and returns its address.
fn serve(dir: &TestDir, options: &str, says: &str) -> (Process, String) {
    fs::create_dir_all(dir.path("mount")).unwrap();
    let mut node = dir.spawn(&format!("serve --listen 127.0.0.1:0 --bucket {} {options}", url(dir)));
    let address = node.wait_for_line(says).rsplit(' ').next().unwrap().to_owned();
    (node, address)
}

fn stop(node: Process) -> Output {
    node.signal("TERM");
    node.wait()
}

/// Takes the bucket away. A file is left, so that a write that is under way cannot create the folder again.
fn unmount(dir: &TestDir) {
    fs::rename(dir.path("mount"), dir.path("away")).unwrap();
    while fs::write(dir.path("mount"), "").is_err() {
        let _ = fs::remove_dir_all(dir.path("mount"));
    }
}

fn mount(dir: &TestDir) {
    fs::remove_file(dir.path("mount")).unwrap();
    fs::rename(dir.path("away"), dir.path("mount")).unwrap();
}

fn json(dir: &TestDir, args: &str) -> Value {
    serde_json::from_slice(&dir.run(&format!("{args} --json")).success().stdout).unwrap()
}

#[track_caller]
fn assert_prints(dir: &TestDir, args: &str, parts: &[&str]) {
    let output = dir.run(args);
    let text = output.lines().join("\n");
    assert!(has_line_with(&text, parts), "{text}\n{}", output.stderr);
}

#[track_caller]
fn assert_fails(dir: &TestDir, args: &str, code: i32, says: &str) {
    let stderr = dir.run(args).code(code).stderr;
    assert!(stderr.contains(says), "{args}: {stderr}");
}

#[test]
fn a_restore_brings_back_channels_cursors_groups_and_producers() {
    let dir = TestDir::new();
    let (node, _) = serve(&dir, "--bucket-interval 1h", "serving");
    fs::write(dir.path("app.log"), "1\n2\n").unwrap();
    dir.run("send app app.log --resume").success();
    dir.run(&format!("{ALL} --cursor c")).success();
    dir.run_with_stdin("send jobs --seal", b"a\nb\n").success();
    dir.run("work jobs -- tee -a done").success();
    let restore = format!("restore {}", url(&dir));
    assert_fails(&dir, &restore, 1, "stop it first");
    stop(node).success();
    fs::remove_dir_all(dir.path("data")).unwrap();

    assert!(json(&dir, &restore)["fetched_bytes"].as_u64() > Some(0));
    dir.run("verify").success();
    let (node, _) = serve(&dir, "", "serving");
    fs::write(dir.path("app.log"), "1\n2\n3\n").unwrap();
    dir.run("send app app.log --resume").success();
    assert_eq!(dir.run(ALL).success().lines(), ["1", "2", "3"]);
    assert_eq!(dir.run(&format!("{ALL} --cursor c")).code(4).lines(), ["3"]);
    assert_eq!(dir.run(&format!("{ALL} --cursor c")).success().text(), "");
    dir.run("work jobs -- tee -a again").success();
    assert!(dir.path("done").exists() && !dir.path("again").exists());
    stop(node).success();
}

#[test]
fn a_drill_leaves_the_backup_alone_and_the_refusal_names_the_way_to_take_it_over() {
    let dir = TestDir::new();
    dir.run_with_stdin("send app --listen none", b"1\n").success();
    stop(serve(&dir, "", "serving").0).success();
    let (node, _) = serve(&dir, "", "serving");
    wait_for_upload(&dir);
    let restore = format!("restore {} --data-dir b", url(&dir));
    dir.run(&restore).success();
    let serve_restored = format!("serve --listen none --data-dir b --bucket {}", url(&dir));
    assert_fails(&dir, &serve_restored, 1, "netchan restore --take-over");

    node.kill();
    dir.run(&format!("{restore} --take-over")).success();
    let (node, _) = serve(&dir, "--data-dir b", "serving");
    dir.run_with_stdin("send app --data-dir b", b"2\n").success();
    stop(node).success();
    dir.run(&format!("restore {} --data-dir c", url(&dir))).success();
    assert_eq!(dir.run(&format!("{ALL} --data-dir c")).success().lines(), ["1", "2"]);
}

fn copy_directory(dir: &TestDir, to: &str) {
    dir.spawn_command(dir.shell(&format!("cp -a data {to}"))).wait().success();
}

fn wait_for_upload(dir: &TestDir) {
    wait_until("the upload", || (json(dir, "info app")["bucket"]["lag_bytes"] == 0).then_some(()));
}

fn restored_records(dir: &TestDir, into: &str) -> Vec<String> {
    dir.run(&format!("restore {} --data-dir {into}", url(dir))).success();
    dir.run(&format!("{ALL} --data-dir {into}")).success().lines()
}

// NC-BKT-047
#[test]
fn a_copy_of_the_directory_continues_a_backup_only_after_its_stop_or_a_take_over() {
    let dir = TestDir::new();
    let with_bucket = |name: &str| format!("serve --listen none --data-dir {name} --bucket {}", url(&dir));
    let (node, _) = serve(&dir, "", "serving");
    dir.run_with_stdin("send app", b"1\n").success();
    wait_for_upload(&dir);
    node.kill();
    copy_directory(&dir, "early");
    assert_fails(&dir, &with_bucket("early"), 1, "netchan restore --take-over");

    // The original needs no step after its kill, also under another name.
    fs::rename(dir.path("data"), dir.path("renamed")).unwrap();
    stop(serve(&dir, "--data-dir renamed", "serving").0).success();
    fs::rename(dir.path("renamed"), dir.path("data")).unwrap();

    copy_directory(&dir, "changed");
    dir.run_with_stdin("send app --listen none --data-dir changed", b"2\n").success();
    assert_fails(&dir, &with_bucket("changed"), 1, "a copy with changes");
    copy_directory(&dir, "moved");
    stop(serve(&dir, "--data-dir moved", "serving").0).success();

    dir.run(&format!("restore {} --data-dir changed --take-over", url(&dir))).success();
    stop(serve(&dir, "--data-dir changed", "serving").0).success();
    assert_eq!(restored_records(&dir, "b"), ["1", "2"]);
}

// NC-BKT-047
#[test]
fn a_copy_of_a_safe_owner_follows() {
    let dir = TestDir::new();
    let (node, _) = serve(&dir, SAFE, "serving");
    dir.run_with_stdin("send app", b"1\n").success();
    copy_directory(&dir, "b");
    let (mut copy, _) = serve(&dir, "--data-dir b", "follower of");
    dir.run_with_stdin("send app", b"2\n").success();
    stop(node).success();
    copy.wait_for_line("serving");
    assert_eq!(dir.run(&format!("{ALL} --data-dir b")).success().lines(), ["1", "2"]);
}

#[test]
fn serve_goes_on_with_the_bucket_of_its_directory_but_not_with_that_of_a_copy() {
    let dir = TestDir::new();
    stop(serve(&dir, "", "serving").0).success();
    let send = |options: &str, record: &str| {
        let (node, _) = dir.serve(&format!("--listen none {options}"));
        let data_dir = if options.starts_with("--data-dir") { options } else { "" };
        dir.run_with_stdin(&format!("send app {data_dir}"), record.as_bytes()).success();
        stop(node).success().stderr
    };
    assert!(send("", "1").contains("going on with the bucket"));
    assert_eq!(restored_records(&dir, "drill"), ["1"]);
    copy_directory(&dir, "copy");
    for other in ["--data-dir drill", "--data-dir copy"] {
        assert!(send(other, "other").contains("nothing is uploaded"), "{other}");
    }
    assert!(!send("--bucket none", "2").contains(&url(&dir)));
    assert_eq!(restored_records(&dir, "b"), ["1"]);

    unmount(&dir);
    assert_fails(&dir, "serve --listen none", 1, &url(&dir));
}

#[test]
fn a_follower_shows_its_role_and_takes_over() {
    let dir = TestDir::new();
    let (owner, _) = serve(&dir, SAFE, "serving");
    dir.run_with_stdin("send app", b"1\n").success();
    let (mut follower, address) =
        serve(&dir, &format!("{SAFE} --data-dir b --metrics 127.0.0.1:0"), "follower of");
    assert_eq!(json(&dir, "info app")["bucket"]["role"], "owner");
    assert_prints(&dir, "info app", &["bucket", "owner", "safe", &url(&dir)]);
    assert_fails(&dir, &format!("info {address}/app"), 1, "follower");
    let top = format!("top {address} --once --interval 100ms");
    assert_eq!(json(&dir, &top)["bucket"]["role"], "follower");
    assert_prints(&dir, &top, &["bucket", "follower"]);
    assert_prints(&dir, &format!("doctor {address}"), &["ok", "bucket", &address, "follower"]);
    let metrics = follower.wait_for_line("metrics are at");
    let mut stream = TcpStream::connect(metrics.split('/').nth(2).unwrap()).unwrap();
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    let mut page = String::new();
    stream.read_to_string(&mut page).unwrap();
    for line in ["owner 0", "follower 1", "error 0", "lag_seconds ", "lag_bytes ", "requests_total "] {
        assert!(page.contains(&format!("\nnetchan_bucket_{line}")), "{line}: {page}");
    }

    let mut receiver = dir.spawn(&format!("recv {address}/app --from earliest --no-follow --wait 3m -v"));
    receiver.wait_for_line("follower");
    stop(owner).success();
    follower.wait_for_line("owner of");
    assert_eq!(receiver.wait().success().lines(), ["1"]);
    stop(follower).success();
}

#[test]
fn a_bucket_keeps_its_mode_until_another_one_is_given() {
    let dir = TestDir::new();
    for (options, mode) in [(SAFE, "safe"), ("", "safe"), ("--bucket-mode backup", "backup"), ("", "backup")]
    {
        let (node, _) = serve(&dir, options, "serving");
        dir.run_with_stdin("send app", b"1\n").success();
        assert_eq!(json(&dir, "info app")["bucket"]["mode"], mode, "{options}");
        stop(node).success();
    }
}

#[test]
fn a_frozen_owner_is_replaced_and_follows() {
    let dir = TestDir::new();
    let options = "--bucket-mode safe --takeover-after 2s";
    let (mut first, _) = serve(&dir, options, "serving");
    dir.run_with_stdin("send app", b"1\n").success();
    first.signal("STOP");
    let (second, address) = serve(&dir, &format!("{options} --data-dir b"), "serving");
    dir.run_with_stdin(&format!("send {address}/app"), b"2\n").success();
    first.signal("CONT");
    first.wait_for_line("replaced");
    first.wait_for_line("follower of");
    second.kill();
    wait_until("the second takeover", || {
        (first.stderr().split("follower of").last()?.contains("serving")).then_some(())
    });
    assert_eq!(dir.run(ALL).success().lines(), ["1", "2"]);
}

#[test]
fn a_serve_without_the_bucket_ends_when_the_safe_node_that_it_waits_for_does() {
    let dir = TestDir::new();
    let (node, _) = serve(&dir, SAFE, "serving");
    let mut waiting = dir.spawn("serve --bucket none");
    waiting.wait_for_line("takes over");
    stop(node).success();
    assert!(waiting.wait().code(1).stderr.contains(&url(&dir)));
}

#[test]
fn without_the_safe_node_new_commands_fail_and_running_ones_wait() {
    let dir = TestDir::new();
    let (node, _) = serve(&dir, SAFE, "serving");
    let (sender, mut input) = dir.spawn_piped("send app --seal");
    let mut receiver = dir.spawn("recv app --from earliest -v");
    writeln!(input, "1").unwrap();
    receiver.wait_for_stdout(2);
    node.kill();
    writeln!(input, "2").unwrap();
    assert_fails(&dir, "info app", 1, &url(&dir));
    assert!(receiver.is_running());
    let (node, _) = serve(&dir, SAFE, "serving");
    drop(input);
    sender.wait().success();
    assert_eq!(receiver.wait().success().lines(), ["1", "2"]);
    // Waiting commands lock the directory for moments, and `serve` would take one of them for its holder.
    node.kill();
    assert_fails(&dir, "serve --listen none --bucket none", 1, &url(&dir));
}

#[test]
fn a_backup_that_is_away_is_reported_and_catches_up() {
    let dir = TestDir::new();
    let (mut node, _) = serve(&dir, "", "serving");
    unmount(&dir);
    dir.run_with_stdin("send app", b"1\n").success();
    node.wait_for_line("trouble with the bucket");
    assert!(json(&dir, "info app")["bucket"]["error"].is_string());
    assert_prints(&dir, "doctor", &["problem", "bucket"]);
    assert!(stop(node).code(1).stderr.contains("may lack"));
    assert_prints(&dir, "doctor", &["warning", "bucket"]);
    dir.run_with_stdin("send app --listen none", b"2\n").success();

    mount(&dir);
    fs::write(dir.path("config.toml"), format!("[defaults]\nbucket = '{}'", url(&dir))).unwrap();
    let (node, _) = dir.serve("--listen none --config config.toml --bucket-interval 2s");
    stop(node).success();
    dir.run(&format!("restore {} --data-dir b", url(&dir))).success();
    assert_eq!(dir.run(&format!("{ALL} --data-dir b")).success().lines(), ["1", "2"]);
}

#[test]
fn repair_mends_from_the_bucket_and_loses_records_only_if_told_to() {
    let dir = TestDir::new();
    for record in ["one", "two", "three"] {
        dir.run_with_stdin("send app --listen none", record.as_bytes()).success();
    }
    stop(serve(&dir, "", "serving").0).success();
    let segment = segment(&dir, "app");
    let two = fs::read(&segment).unwrap().windows(3).rposition(|bytes| bytes == b"two").unwrap();
    flip_bit(&segment, two);
    dir.run("repair --dry-run").success();
    dir.run("verify").code(1);
    assert!(dir.run("repair").success().stderr.contains("mended"));
    assert_eq!(dir.run(ALL).success().lines(), ["one", "two", "three"]);

    flip_bit(&segment, two);
    fs::remove_dir_all(dir.path("mount")).unwrap();
    assert_fails(&dir, "repair", 1, "--without-bucket");
    dir.run("verify").code(1);
    dir.run("repair --without-bucket").success();
    assert_eq!(dir.run(ALL).code(3).lines(), ["one", "three"]);
}

#[test]
fn wrong_options_and_wrong_buckets_are_errors() {
    let dir = TestDir::new();
    let (url, serve_with) = (url(&dir), "serve --listen none");
    for (options, code, says) in [
        ("--bucket-mode safe", 2, "needs --bucket"),
        ("--local-size 1G", 2, "needs --bucket"),
        ("--bucket backup", 2, "file:///"),
        ("--bucket URL --takeover-after 9s", 2, "--bucket-mode safe"),
        ("--bucket URL --bucket-mode safe --takeover-after 999ms", 2, "1s to 1h"),
        ("--bucket URL --bucket-mode safe --takeover-after 61m", 2, "1s to 1h"),
        ("--bucket URL --bucket-interval 61m", 2, "at most 1h"),
        ("--bucket URL", 1, "does not exist"),
    ] {
        assert_fails(&dir, &format!("{serve_with} {}", options.replace("URL", &url)), code, says);
    }
    fs::create_dir(dir.path("mount")).unwrap();
    assert_fails(&dir, &format!("restore {url} --data-dir empty"), 1, &url);

    dir.run_with_stdin("send app --listen none", b"1\n").success();
    stop(serve(&dir, "", "serving").0).success();
    dir.run_with_stdin("send app --listen none --data-dir other", b"other\n").success();
    assert_fails(&dir, &format!("{serve_with} --bucket {url} --data-dir other"), 1, &url);
    assert_fails(&dir, &format!("restore {url} --data-dir other"), 1, &url);
    assert_eq!(dir.run(&format!("{ALL} --data-dir other")).success().lines(), ["other"]);
}

#[test]
fn a_restore_that_misses_an_object_names_the_salvage_which_names_the_lost_offsets() {
    let dir = TestDir::new();
    let (node, _) = serve(&dir, SAFE, "serving");
    dir.run_with_stdin("send debug", ("x".repeat(1 << 20) + "\n").as_bytes()).success();
    dir.run_with_stdin("send debug", b"after\n").success();
    dir.run_with_stdin("send app", b"whole\n").success();
    stop(node).success();
    let objects = fs::read_dir(dir.path("mount/bucket/data")).unwrap().map(|object| object.unwrap().path());
    objects
        .filter(|path| path.metadata().unwrap().len() >= 1 << 20)
        .for_each(|path| fs::remove_file(path).unwrap());

    let restore = |options: &str| dir.run(&format!("restore {} {options}", url(&dir)));
    assert!(restore("--salvage").code(1).stderr.contains("--data-dir"));
    fs::remove_dir_all(dir.path("data")).unwrap();
    assert!(restore("").code(1).stderr.contains("--salvage"));
    let salvaged = restore("--salvage --json").code(3);
    assert!(salvaged.stderr.contains("debug: the record at offset 0 is lost"), "{}", salvaged.stderr);
    let result: Value = serde_json::from_slice(&salvaged.stdout).unwrap();
    assert_eq!(result["lost"], serde_json::json!([{"channel": "debug", "from": 0, "to": 1}]));
    assert_eq!(dir.run(ALL).success().lines(), ["whole"]);
    assert_eq!(dir.run("recv debug --from 0 --no-follow").code(3).lines(), ["after"]);
    restore("--channel app --data-dir one").success();
    assert!(restore("--at 1s --data-dir then").code(1).stderr.contains("--bucket-history"));
    restore("--salvage --newest").code(2);
}

#[test]
fn a_restore_of_an_earlier_time_prints_the_command_that_puts_the_expiry_back() {
    let dir = TestDir::new();
    dir.run("create app --expire-idle 2d --expire-at 2200-01-01").success();
    let expiry = |options: &str| {
        let info = json(&dir, &format!("info app {options}"));
        [info["expire_idle_ns"].clone(), info["expire_at"].clone()]
    };
    stop(serve(&dir, "--bucket-history 1h", "serving").0);
    let said = dir.run(&format!("restore {} --at now --data-dir earlier", url(&dir))).success().stderr;
    assert_eq!(expiry("--data-dir earlier"), [Value::Null, Value::Null]);
    dir.spawn_command(dir.shell(said.split('`').nth(1).unwrap())).wait().success();
    assert_eq!(expiry("--data-dir earlier"), expiry(""));
}
