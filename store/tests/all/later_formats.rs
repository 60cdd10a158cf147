//! The files of a later release are refused by name, and never replaced.

use std::io::IoSlice;

use netchan_proto::Durability;
use netchan_proto::crc::crc32c;
use netchan_store::disk::{Disk, Open, SimDisk};
use netchan_store::{repair, verify};

use crate::rig::*;

/// NC-DSK-136
#[test]
fn opening_verifying_and_repairing_leave_such_a_file_alone() {
    let before = SimDisk::new(1);
    let store = open(&before);
    let log = store.create_or_open(&name("a"), &small(Durability::Sync)).unwrap();
    append(&log, "x");
    store.close();
    before.create_dir("replica").unwrap();
    for (path, format, len) in [
        (format!("channels/{}/meta", log.id()), "NCMETA04", 200),
        (format!("channels/{}/clock", log.id()), "NCCLOCK3", 40),
        (segment(&log, 0), "NCSEG002", 4092),
        (segment(&log, 1), "NCSEG010", 4092),
        ("state/meta".into(), "NCMETA99", 200),
        ("node".into(), "NCNODE03", 24),
        ("replica/link".into(), "NCLINK02", 60),
    ] {
        let (disk, mut bytes) = (before.fork(1), format!("{format:len$}").into_bytes());
        bytes.extend(crc32c(&bytes).to_le_bytes());
        let _ = disk.remove_file(&path);
        disk.open(&path, Open::CreateNew).unwrap().write_all_at(&[IoSlice::new(&bytes)], 0).unwrap();

        let mut errors = Vec::new();
        if format != "NCLINK02" {
            errors.push(verify(&disk, &[], drop, |_| ()).unwrap_err().to_string());
            errors.push(repair(&disk, &[], false, drop, |_| ()).unwrap_err().to_string());
        }
        errors
            .push(try_open(&disk).and_then(|store| store.open_existing(&name("a"))).unwrap_err().to_string());
        assert!(errors.iter().all(|error| error.contains(&path) && error.contains(format)), "{errors:?}");
        assert_eq!(disk.contents(&path), Some(bytes));
    }
}
