//! A channel to which records were sent while the machine's clock was ahead or behind.

use std::sync::Arc;
use std::time::Duration;

use netchan::Timestamp;
use netchan_proto::{AsRecord, ChannelName, LogOptions};
use netchan_store::disk::RealDisk;
use netchan_store::{Clock, Store, StoreOptions, SystemClock};

use crate::program::{TestDir, assert_same};

/// A clock that stands still.
struct Stopped(Timestamp);

impl Clock for Stopped {
    fn now(&self) -> Timestamp {
        self.0
    }
}

/// Sends a record as a program does whose clock shows `time`.
fn send_at(dir: &TestDir, time: Timestamp, text: &str) {
    let disk = RealDisk::new(dir.path("data")).unwrap();
    let options = StoreOptions { clock: Arc::new(Stopped(time)), ..StoreOptions::default() };
    let store = Store::open(Arc::new(disk), options).unwrap();
    let log = store.create_or_open(&ChannelName::new("x").unwrap(), &LogOptions::default()).unwrap();
    log.append(&text.as_record()).unwrap();
    store.close();
}

#[test]
fn since_goes_by_the_clock_after_it_was_ahead_and_doctor_names_the_channel() {
    let dir = TestDir::new();
    let ago = |time: Duration| SystemClock.now().plus_nanos(-i64::try_from(time.as_nanos()).unwrap());
    send_at(&dir, ago(Duration::from_secs(7200)), "before");
    let doctor = || dir.run("doctor --listen none").lines().join("\n");
    assert!(doctor().contains("ok       times   "), "{}", doctor());
    send_at(&dir, Timestamp(4_070_908_800_000_000_000), "in 2099");
    send_at(&dir, ago(Duration::from_secs(3600)), "an hour ago");
    dir.run_with_stdin("send x -q", b"new\n").success();

    let since = |time: &str| dir.run(&format!("recv x --no-follow --since {time}")).success().stdout;
    assert_same(&since("10m"), b"new\n", "of the last ten minutes");
    assert_same(&since("90m"), b"in 2099\nan hour ago\nnew\n", "of the last 90 minutes");
    assert_same(&since("3h"), b"before\nin 2099\nan hour ago\nnew\n", "all");

    let found = doctor();
    let line = found.lines().find(|line| line.contains(" times ")).unwrap();
    assert!(line.starts_with("warning  times   new records of x get times that are 7"), "{line}");
    assert!(line.contains(" years ahead of the clock: "), "{line}");

    // It asks before it deletes, although the times that the records show are later.
    dir.run("truncate x --before 10m").code(1);
    assert_same(&since("3h"), b"before\nin 2099\nan hour ago\nnew\n", "nothing was deleted");
    dir.run("truncate x --before 10m --yes").success();
    assert_same(&since("10m"), b"new\n", "none of these was deleted");
    assert_same(
        &dir.run("recv x --no-follow --since 3h").code(3).stdout,
        b"new\n",
        "the others were deleted",
    );
}

#[test]
fn a_start_with_the_clock_at_1970_changes_no_later_times() {
    let dir = TestDir::new();
    send_at(&dir, SystemClock.now().plus_nanos(-7_200_000_000_000), "before");
    for boot in 1..4_i64 {
        send_at(&dir, Timestamp(boot * 10_000_000_000), "boot");
        dir.run_with_stdin("send x -q", b"after\n").success();
    }
    let found = dir.run("recv x --no-follow --since 10m --until now").success().stdout;
    assert_same(&found, &b"boot\nafter\n".repeat(3), "of the last ten minutes");
    let doctor = dir.run("doctor --listen none").lines().join("\n");
    assert!(doctor.contains("ok       times   "), "{doctor}");
}
