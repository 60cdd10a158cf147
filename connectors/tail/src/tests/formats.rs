//! Producer ids, notes and ledgers as they are stored.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use netchan_proto::ChannelName;
use netchan_proto::limits::MAX_NOTE;

use super::world::World;
use crate::disk::RealDisk;
use crate::ledger::Ledger;
use crate::ledger::note::Note;
use crate::ledger::store::{Store, decode, encode};
use crate::{Identity, Options};

/// NC-FIL-001
#[test]
fn each_file_channel_and_machine_has_its_own_producer() {
    for (identity, round, expected) in [
        (Identity::Local, 0, 0xc2b02f0be4ecb66eaf9f5a81dc618571),
        (Identity::Local, 1, 0x31d505bee4924f6bb29fe53033f488ff),
        (Identity::Machine("m".into()), 0, 0x2dc7059a9bf53a4541134a605ec2c67c),
        (Identity::Source("web".into()), 0, 0x7b0af541a804e5c5892c4031b254a49a),
    ] {
        let producer = identity.producer(&ChannelName::new("x").unwrap(), Path::new("/logs/app.log"), round);
        assert_eq!(u128::from_be_bytes(producer.0), expected, "{identity:?}");
    }
}

/// NC-FIL-002
#[test]
fn the_longest_notes_fit_and_are_read_back() {
    let (most, all) = (i64::MAX, u64::MAX);
    let (hashes, neighbour) =
        (format!("{all:x} {:016x} {all:x}", 1), format!(" j {all:x} {most:x} {most:x} {all:x} {all:x}"));
    let first = format!("place1 {most} {all} {} {most} {most} 4096 {hashes}", i64::MIN);
    let second = format!("place2 {most:x} {all:x} {all:x} {most:x} {most:x} 1000 {hashes} 10000000000");
    for text in [
        first.clone() + &neighbour,
        second.clone() + &neighbour,
        first,
        second,
        format!("place1 0 1 2 3 1 9 {hashes}"),
    ] {
        assert!(text.len() <= MAX_NOTE, "{text}");
        assert_eq!(Note::parse(&text).unwrap().to_string(), text);
    }
    for text in [
        "",
        "place1",
        "place2 1 2 3 4 5 6 7 8 9",
        "place3 1 2 3 4 5 6 7 8 9 10",
        "place1 1 2 3 4 5 6 7 8 9 old 1",
    ] {
        assert_eq!(Note::parse(text), None, "{text}");
    }
}

const SCRIPT: &str = "L.1 + old,; L + 1,; send; rotate; L + 2,; send; L + 3,; send; kill";

/// NC-FIL-006
#[test]
fn a_ledger_that_is_cut_off_anywhere_loses_and_repeats_no_line() {
    for len in (0..5000).step_by(97) {
        let mut world = World::new(0, "app.log");
        world.play(SCRIPT);
        world.disk.files().state.values_mut().for_each(|(bytes, _)| bytes.truncate(len));
        world.play("L + 4,; rotate; L + 5,; send");
        assert_eq!(world.text(), "1 2 3 4 5", "{len}");
    }
}

/// The sample was written by [`SCRIPT`] when the format was new. It must not be made again.
#[test]
fn a_ledger_of_the_first_format_still_tells_what_a_restored_channel_lacks() {
    let mut world = World::new(0, "app.log");
    world.play(SCRIPT);
    let sample = include_bytes!("journal1");
    assert_eq!(decode(sample).unwrap().0.sequence, 3);
    world.disk.files().state.values_mut().for_each(|(bytes, _)| *bytes = sample.into());
    world.channel = Default::default();
    world.send();
    assert_eq!(world.text(), "1 2 3");
}

#[test]
fn a_path_need_not_be_utf_8() {
    let ledger = Ledger { path: OsStr::from_bytes(b"/logs/\xe9\n.log").into(), ..Ledger::default() };
    assert_eq!(decode(&encode(&ledger).unwrap()).unwrap().0, ledger);
}

#[test]
fn an_unfinished_ledger_is_not_read_and_is_removed_after_an_hour() {
    let root = tempfile::tempdir().unwrap();
    let mut options = Options::new(ChannelName::new("x").unwrap(), [root.path().join("app.log")]);
    options.state_dir = Some(root.path().into());
    let store = Store::new(Arc::new(RealDisk), &options).unwrap();
    store.save(1, &Ledger::default()).unwrap();
    let first_in = |dir: &Path| fs::read_dir(dir).unwrap().next().unwrap().unwrap().path();
    let ledger = first_in(&first_in(&root.path().join("journals")));
    let files = [("new7", 59), ("new8", 61), ("since", 61)].map(|(extension, minutes)| {
        let (file, time) =
            (ledger.with_extension(extension), SystemTime::now() - Duration::from_secs(60 * minutes));
        fs::copy(&ledger, &file).unwrap();
        File::open(&file).unwrap().set_modified(time).unwrap();
        file
    });
    assert_eq!(store.load().count(), 1);
    assert_eq!(files.map(|file| file.exists()), [true, false, true]);
}
