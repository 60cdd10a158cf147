//! Dropping what a program holds waits for no disk and starts no thread, however busy the disk is.
//!
//! Its own test binary, because it counts the threads of its process.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::unwrap_used,
    reason = "this is about threads"
)]

#[path = "../../store/tests/all/rig/hooked_disk.rs"]
#[allow(dead_code, reason = "the tests of the store use the rest")]
mod hooked_disk;

use std::sync::mpsc;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use netchan_node::{NodeConfig, NodeCore, Sender};
use netchan_proto::{AsRecord, ChannelName, Offset};
use netchan_store::disk::SimDisk;
use netchan_store::{LogOptions, Store, StoreOptions};

use self::hooked_disk::HookedDisk;

/// Longer than anything here takes on a machine that is slow and busy.
const LONG: Duration = Duration::from_secs(60);

/// One test at a time: threads of the process are counted.
static ALONE: Mutex<()> = Mutex::new(());

fn options() -> StoreOptions {
    StoreOptions { min_free_percent: 0, ..StoreOptions::default() }
}

#[cfg(target_os = "linux")]
fn threads() -> usize {
    std::fs::read_dir("/proc/self/task").unwrap().count()
}

#[cfg(not(target_os = "linux"))]
fn threads() -> usize {
    0
}

#[test]
fn dropping_all_handles_neither_blocks_nor_starts_threads() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let disk = SimDisk::new(1);
    let name = ChannelName::new("dropped").unwrap();
    let stuck = HookedDisk::new(disk.clone());
    let gate = Arc::clone(&stuck.syncs);
    let store = Store::open(Arc::new(stuck), options()).unwrap();
    let node = NodeCore::new(NodeConfig { store: Some(store.clone()), ..NodeConfig::default() }).unwrap();
    let log = node.open_log(&name, &LogOptions::default()).unwrap();
    log.append(&"written".as_record()).unwrap();
    log.sync().unwrap();
    gate.close();
    let sender = Sender::local(log.clone());
    let sent = sender.try_send("under way").unwrap();
    gate.wait_for_one();
    sender.try_send("queued").unwrap();
    let reached = sent.durable();
    let (done, dropped) = mpsc::channel();
    let before = threads();
    let dropping = thread::spawn(move || {
        drop((reached, sent, sender.clone(), node.clone(), log, store));
        drop((node, sender));
        // With this thread; and whoever was idle may have ended.
        done.send(threads() <= before + 1).unwrap();
    });
    let starts_none = dropped.recv_timeout(LONG).expect("it waits for the disk");
    assert!(starts_none);
    gate.open();
    dropping.join().unwrap();
    // The committer is on its way out, and what was sent is written by then.
    let store = loop {
        match Store::open(Arc::new(disk.clone()), options()) {
            Ok(store) => break store,
            Err(_) => thread::yield_now(),
        }
    };
    let log = store.get_open(&name).or_else(|| store.open_existing(&name).unwrap()).unwrap();
    assert_eq!(log.durable(), Offset(3));
}

#[test]
fn concurrent_closes_of_a_store_all_succeed() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let disk = SimDisk::new(2);
    let stuck = HookedDisk::new(disk.clone());
    let gate = Arc::clone(&stuck.syncs);
    let store = Store::open(Arc::new(stuck), options()).unwrap();
    let log = store.create_or_open(&ChannelName::new("closed").unwrap(), &LogOptions::default()).unwrap();
    gate.close();
    log.append(&"under way".as_record()).unwrap();
    gate.wait_for_one();
    let turn = Arc::new(Mutex::new(()));
    let closing = [store.clone(), store].map(|store| {
        let (disk, turn) = (disk.clone(), Arc::clone(&turn));
        thread::spawn(move || {
            store.close();
            let _turn = turn.lock().unwrap();
            // Its lock is given back.
            Store::open(Arc::new(disk), options()).unwrap().close();
        })
    });
    thread::sleep(Duration::from_millis(50)); // so that both are there; nothing that holds depends on it
    gate.open();
    for closing in closing {
        closing.join().unwrap();
    }
}
