//! A disk that hangs.

use std::sync::Arc;

use netchan_proto::Offset;
use netchan_store::disk::SimDisk;
use netchan_store::{LogOptions, Store, StoreOptions};

use super::numbered;
use crate::rig::{HookedDisk, append, name, texts};

// 30
#[test]
fn while_preallocation_hangs_appends_are_queued_and_what_is_there_is_read() {
    let disk = HookedDisk::new(SimDisk::new(1));
    let gate = Arc::clone(&disk.allocations);
    let options = StoreOptions { min_free_percent: 0, ..StoreOptions::default() };
    let store = Store::open(Arc::new(disk), options).unwrap();
    let log = store.create_or_open(&name("a"), &LogOptions::default()).unwrap();
    append(&log, "0");
    log.sync().unwrap();
    gate.close();
    // More than the room that is reserved: whoever writes it hangs, and nobody else.
    let sent = numbered(400, 1000);
    for text in &sent {
        append(&log, text);
    }
    gate.wait_for_one();
    assert_eq!((log.queued(), texts(&log)[0].as_str()), (Offset(401), "0"));
    assert!(log.durable() < Offset(401));
    gate.open();
    assert_eq!(log.sync().unwrap(), Offset(401));
    assert_eq!(texts(&log)[1..], sent);
    store.close();
}
