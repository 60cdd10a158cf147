//! Opening a store after a power cut, with its commit journal or its catalogue changed: it returns the records that were appended, or
//! an error.

use std::sync::Arc;

use netchan_proto::crc::crc32c;
use netchan_proto::{AsRecord, ChannelName, Timestamp};
use netchan_store::disk::SimDisk;
use netchan_store::{LogOptions, Store, repair, shrink_tables, verify};

use crate::Operations;
use crate::recovery::{change, options, payload, read_all};

const CHANNELS: usize = 4;
const ROUNDS: u64 = 3;
const ROUNDS_AT: usize = 8192;

/// Changes the files, and may give the rounds their checksums again, so that their entries are read.
pub fn commit_journal(data: &[u8]) {
    shrink_tables(true);
    let (mut input, disk) = (Operations::new(data), after_power_cut());
    let (is_forged, tool) = (input.byte() & 1 == 1, input.byte() % 4);
    for _ in 0..8 {
        if input.is_empty() {
            break;
        }
        let path = ["journal.0", "journal.1", "catalogue"][usize::from(input.byte()) % 3];
        let mut bytes = disk.contents(path).expect("the store has written it");
        change(&mut bytes, &mut input);
        if is_forged {
            mend_checksums(&mut bytes);
        }
        disk.overwrite(path, bytes);
    }
    // A forged place would otherwise fill the memory with zeros.
    disk.set_capacity(1 << 20);
    match tool {
        0 => drop(verify(&disk, &[], drop, |_| ())),
        1 => drop(repair(&disk, &[], false, drop, |_| ())),
        _ => {}
    }
    for _ in 0..2 {
        let Ok(store) = Store::open(Arc::new(disk.clone()), options()) else { break };
        for name in (0..CHANNELS).map(name) {
            assert!(store.contains(&name), "a channel is gone");
            store.open_existing(&name).ok().flatten().iter().for_each(read_all);
        }
        store.close();
    }
    shrink_tables(false);
}

fn name(channel: usize) -> ChannelName {
    ChannelName::new(&format!("c{channel}")).expect("a valid name")
}

/// A disk on which only the journal has the records. The catalogue is never synced, so it is put back.
fn after_power_cut() -> SimDisk {
    let disk = SimDisk::new(1);
    let store = Store::open(Arc::new(disk.clone()), options()).expect("an empty disk can be opened");
    let create =
        |channel| store.create_or_open(&name(channel), &LogOptions::default()).expect("a log can be made");
    let logs: Vec<_> = (0..CHANNELS).map(create).collect();
    for number in 0..ROUNDS {
        logs.iter().for_each(|log| _ = log.append(&payload(number).as_record()).expect("there is room"));
        store.run_commits(Timestamp(1));
    }
    let catalogue = disk.contents("catalogue").expect("the store has written it");
    disk.lose_all();
    disk.overwrite("catalogue", catalogue);
    disk
}

fn mend_checksums(file: &mut [u8]) -> Option<()> {
    let mut rest = file.get_mut(ROUNDS_AT..)?;
    loop {
        let len = u32::from_le_bytes(*rest.get(12..)?.first_chunk()?) as usize;
        let (round, later) = rest.split_at_mut_checked(len.checked_add(16)?)?;
        let crc = crc32c(&round[12..]);
        round[8..12].copy_from_slice(&crc.to_le_bytes());
        rest = later;
    }
}
