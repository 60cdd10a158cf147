//! The program continues from each kind of state that a release has saved. `make-samples` shows what the samples hold.
//!
//! If a test fails, read the old state again: a sample never changes.

mod c293ab1d;
mod cd9c3356;
mod followed;
mod r09152409;
mod r48b19221;
mod r79077e0b;

use std::fs;
use std::process::Command;

use crate::program::TestDir;

/// `records CHANNEL` prints all that a channel has.
const PRELUDE: &str =
    r#"set -e; export NETCHAN_LISTEN=none; records() { netchan recv --from earliest --no-follow "$@"; }"#;

fn unpack(sample: &str) -> TestDir {
    let dir = TestDir::new();
    let archive = format!("{}/tests/slow/released/{sample}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    run(&dir, &format!("tar -xzf '{archive}' --no-same-owner"));
    dir
}

/// The lines that a script prints, joined by spaces.
#[track_caller]
fn run(dir: &TestDir, script: &str) -> String {
    dir.spawn_command(dir.shell(&format!("{PRELUDE}; {script}"))).wait().success().lines().join(" ")
}

/// Runs a script at the path where the sample was made, since that names files and buckets. Its network and processes are its own.
#[track_caller]
fn assert_prints_in_place(dir: &TestDir, script: &str, expected: &str) {
    let unshare = "unshare --map-root-user --mount --net --pid --mount-proc --kill-child";
    let probe = Command::new("sh").args(["-c", &format!("{unshare} ip link set lo up")]).output();
    if !probe.is_ok_and(|done| done.status.success()) {
        return netchan_suite::skip("user namespaces and the program ip");
    }
    // The program itself may be below /mnt.
    let enter = r#"mkdir bin; touch bin/netchan; mount --bind "$(command -v netchan)" bin/netchan
        ip link set lo up; mount --rbind . /mnt; cd /mnt; PATH=/mnt/bin:$PATH NETCHAN_DATA_DIR=data"#;
    fs::write(dir.path("script"), [PRELUDE, enter, script].join("\n")).unwrap();
    assert_eq!(run(dir, &format!("exec {unshare} bash script")), expected);
}

#[test]
fn channels_keep_their_records_and_settings() {
    let dir = unpack("790cca54/channels");
    run(&dir, "netchan verify");
    assert_eq!(run(&dir, "echo 6 | netchan send plain; records plain"), "1 2 3 4 5 6");
    assert_eq!(run(&dir, r#"records plain --filter "key == 'k' and header.h == 'v'""#), "1 2 3 4 5");
    let info: serde_json::Value = serde_json::from_str(&run(&dir, "netchan info plain --json")).unwrap();
    assert_eq!(info["durability"], "os");
    assert_eq!(info["unsealable"], true);
    assert_eq!(info["retention"]["max_records"], 1000);

    dir.run_with_stdin("send sealed --listen none", b"4\n").code(1);
    assert_eq!(run(&dir, "netchan recv sealed --from earliest"), "1 2 3");
    assert_eq!(run(&dir, "echo 6 | netchan send truncated; records truncated --format %o:%s"), "3:4 4:5 5:6");
    assert_eq!(run(&dir, "records shops --format %k%s | sort"), "a1 b2 c3 d4");
}

#[test]
fn cursors_continue() {
    let dir = unpack("790cca54/channels");
    assert_eq!(run(&dir, "records plain --cursor reader"), "3 4 5");
    run(&dir, "echo 5 | netchan send shops --partitions 2 --key a");
    assert_eq!(run(&dir, "records shops --cursor reader"), "5");
}

#[test]
fn a_search_by_time_knows_that_the_clock_was_ahead() {
    let dir = unpack("790cca54/clock");
    let since = |time: &str| run(&dir, &format!("netchan recv x --no-follow --since {time}"));
    assert_eq!(since("2025-01-04T00:00:00Z"), "2025-01-05");
    run(&dir, "echo new | netchan send x");
    assert_eq!(since("2024-12-30"), "2025-01-01 2099-01-01 2025-01-03 2025-01-05 new");
}

#[test]
fn a_group_does_only_its_open_jobs() {
    let dir = unpack("790cca54/groups");
    run(&dir, "echo 7 | netchan send jobs; netchan work jobs --no-follow -- sh -c 'read n; echo $n >>done'");
    assert_eq!(run(&dir, "sort done"), "4 7");
    assert_eq!(run(&dir, "records jobs.dead"), "2");
    run(&dir, "netchan work calls --no-follow -- tr a-z A-Z");
    assert_eq!(run(&dir, "records calls.results | grep ."), "FIRST SECOND");
}

#[test]
fn position_files_continue() {
    let dir = unpack("790cca54/positions");
    run(&dir, "echo 4 | netchan send logs/a; echo 14 | netchan send logs/b");
    // What a killed run has written after its position is removed, and files that were taken do not come again.
    run(&dir, "printf torn >>killed; rm files/*");
    for (script, expected) in [
        ("logs/a --position stdout.at", "4"),
        ("'logs/*' --position pattern.at --format %s | sort -n", "4 14"),
        ("logs/a --position file.at --output file; cat file", "1 2 3 4"),
        ("logs/a --position killed.at --output killed; cat killed", "1 2 3 4"),
        ("'logs/*' --position directory.at --output directory/; cat directory/logs/*", "1 2 3 4 11 12 13 14"),
        ("logs/a --position files.at --output files --files; cat files/*", "4"),
    ] {
        assert_eq!(run(&dir, &format!("records {script}")), expected, "{script}");
    }
}

#[test]
fn a_copy_continues() {
    assert_eq!(
        run(&unpack("790cca54/copy"), "echo 4 | netchan send from; netchan copy from to; records to"),
        "1 2 3 4"
    );
}

#[test]
fn tables_continue_with_their_positions_versions_and_rejects() {
    let dir = unpack("790cca54/load");
    let database = rusqlite::Connection::open(dir.path("shop.db")).unwrap();
    // A load from the start would bring these back.
    database.execute_batch("DELETE FROM orders WHERE id = '2'; DELETE FROM typed WHERE id = 2").unwrap();
    fs::write(dir.path("older"), "{\"id\":1,\"item\":\"milk\"}\n{\"id\":3,\"item\":\"salt\"}\n").unwrap();
    run(&dir, "netchan send orders older --event-time 2025-01-01T00:00:00Z");
    run(&dir, "netchan load orders shop.db --key-field id");
    run(&dir, "netchan load orders shop.db --key-field id --table typed --by event-time");
    let select = |what: &str| -> String {
        database.query_row(&format!("SELECT {what}"), [], |row| row.get(0)).unwrap()
    };
    assert_eq!(select("group_concat(body ->> 'item' ORDER BY id) FROM orders"), "milk,salt");
    assert_eq!(select("group_concat(item ORDER BY id) FROM typed"), "tea,salt");
    assert_eq!(select("CAST(count(*) AS TEXT) FROM typed_rejects"), "1");
}

#[test]
fn a_node_keeps_its_key_and_ignores_the_list_of_nodes_that_it_has_met() {
    let dir = unpack("790cca54/tls");
    let identity = run(&dir, "cksum data/tls.pem data/node");
    let mut node = dir.spawn("serve --listen 127.0.0.1:0");
    let serving = node.wait_for_line("serving");
    let address = serving.rsplit(' ').next().unwrap();
    assert_eq!(run(&dir, &format!("records {address}/x --tls always")), "1 2 3");
    assert_eq!(run(&dir, "cksum data/tls.pem data/node"), identity);
    assert_eq!(run(&dir, "cat data/tls-nodes"), "127.0.0.1:4747");
}
