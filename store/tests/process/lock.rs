//! The lock of a data directory belongs to one process.

use std::fs;
use std::io::{Read, Write};
use std::process::{Command, Stdio};
use std::sync::Arc;

use netchan_store::disk::{Disk, RealDisk};
use netchan_store::{Store, StoreError};

use crate::alone;
use crate::rig::{HandClock, options};

// Pitfall 23
#[test]
#[cfg_attr(windows, ignore = "the lock file cannot be removed on Windows, and there is no cat")]
fn a_lock_is_held_though_its_file_is_removed_and_is_not_handed_to_a_child() {
    let _alone = alone();
    let dir = tempfile::tempdir().unwrap();
    let open = || {
        let disk = Arc::new(RealDisk::new(dir.path()).unwrap());
        Store::open(disk, options(&HandClock::default()))
    };
    let store = open().unwrap();
    let mut child =
        Command::new("cat").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("there is cat");
    // Until it answers it may be this process still, with its locks.
    child.stdin.as_ref().unwrap().write_all(b"x").unwrap();
    child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    fs::remove_file(dir.path().join("LOCK")).unwrap();
    assert!(matches!(open(), Err(StoreError::Locked { .. })));
    store.close();
    let again = open();
    child.kill().unwrap();
    child.wait().unwrap();
    again.unwrap().close();
}

#[test]
#[cfg_attr(windows, ignore = "there is no program true")]
fn a_released_lock_is_free_at_once_while_another_thread_starts_programs() {
    let _alone = alone();
    let dir = tempfile::tempdir().unwrap();
    let disk = RealDisk::new(dir.path()).unwrap();
    std::thread::scope(|scope| {
        let starts = scope.spawn(|| (0..200).all(|_| Command::new("true").status().unwrap().success()));
        while !starts.is_finished() {
            assert!(disk.try_lock("LOCK").unwrap().is_some());
        }
        assert!(starts.join().unwrap());
    });
}
