//! The example of an index file in the spec, for a log that is written by hand so that none of its bytes is left to the store.

use std::io::IoSlice;

use netchan_proto::LogId;
use netchan_proto::batch::header_crc;
use netchan_proto::crc::crc32c;
use netchan_store::disk::{Disk, Open, SimDisk};

use super::*;

const LOG: LogId = LogId(*b"Log\0\0\0\0\0\0\0\0\0\0\0\0\x01");
const NEW_YEAR: Timestamp = Timestamp(1_767_225_600_000_000_000);
const SEGMENT: &str = "00000000000000000000.log";
const FILE: &str = "00000000000000000000.keys";

fn example() -> Vec<u8> {
    let page = include_str!("../../../../../spec/33-keys.md");
    let lines = page.lines().skip_while(|line| *line != "```keys").skip(1).take_while(|line| *line != "```");
    let digits = lines.flat_map(|line| line.split('#').next().unwrap().split_whitespace());
    digits.map(|byte| u8::from_str_radix(byte, 16).unwrap()).collect()
}

fn path(file: &str) -> String {
    format!("channels/{LOG}/{file}")
}

fn write(disk: &SimDisk, file: &str, bytes: &[u8]) {
    disk.open(&path(file), Open::CreateNew).unwrap().write_all_at(&[IoSlice::new(bytes)], 0).unwrap();
}

/// The head of a segment of the channel `a`, which has one epoch.
fn head(base: u64, previous_crc: u32) -> Vec<u8> {
    let mut head = vec![0; 4092];
    let previous_time =
        base.checked_sub(1).map_or(Timestamp::MIN, |last| NEW_YEAR.plus_nanos(last.cast_signed()));
    let fields: [(usize, &[u8]); 11] = [
        (0, b"NCSEG001"),
        (8, &4096u32.to_le_bytes()),
        (12, &previous_crc.to_le_bytes()),
        (16, &LOG.0),
        (32, &base.to_le_bytes()),
        (40, &previous_time.0.to_le_bytes()),
        (48, &NEW_YEAR.0.to_le_bytes()),
        (56, &[1]),
        (68, &[1]),
        (80, &[1]),
        (3152, b"a"),
    ];
    for (at, field) in fields {
        head[at..at + field.len()].copy_from_slice(field);
    }
    head.extend(crc32c(&head).to_le_bytes());
    head
}

/// A disk with the segment of the example, and an empty one after it.
fn disk() -> SimDisk {
    let (mut segment, mut previous_crc) = (head(0, 0), 0);
    for (base, records) in [(0, &[record("ann", "10"), record("bob", "5")][..]), (2, &[record("ann", "7")])] {
        let mut builder = BatchBuilder::new(Offset(base), None);
        for (offset, record) in (base..).zip(records) {
            builder.push(NEW_YEAR.plus_nanos(offset.cast_signed()), &record.as_record());
        }
        let (_, batch) = builder.finish(Stamp {
            seed: &LOG.0,
            epoch: Epoch(1),
            durable_offset: Offset(base),
            previous_crc,
        });
        previous_crc = header_crc(&batch);
        segment.extend(batch);
    }
    let disk = SimDisk::new(1);
    disk.create_dir("channels").unwrap();
    disk.create_dir(&format!("channels/{LOG}")).unwrap();
    write(&disk, SEGMENT, &segment);
    write(&disk, "00000000000000000003.log", &head(3, previous_crc));
    disk
}

fn indexed(disk: SimDisk) -> Scene {
    let mut scene = Scene::on(TestNode::on(disk, None, |_| ()));
    scene.change("a", with(Keys::Indexed)).unwrap();
    scene
}

/// NC-KEY-044, NC-KEY-046
#[test]
fn the_store_writes_the_example_and_the_entry_in_the_state_log() {
    let mut scene = indexed(disk());
    assert_eq!(scene.found(history("a", "ann")), Ok(vec![0, 2]));
    assert_eq!(scene.node.disk.contents(&path(FILE)), Some(example()));
    let entry = scene.node.store.state().get(&[b"note/", &LOG.0[..], b"#"].concat());
    assert_eq!(entry.as_deref(), Some(&[1][..]));
}

/// NC-KEY-047
#[test]
fn no_changed_byte_of_a_file_changes_an_answer() {
    for at in 0..example().len() {
        let (disk, mut file) = (disk(), example());
        file[at] ^= 0x12;
        write(&disk, FILE, &file);
        let mut scene = indexed(disk);
        let found = [history("a", "ann"), newest("a", "bob"), each_key("a")].map(|asked| scene.found(asked));
        assert_eq!(found, [Ok(vec![0, 2]), Ok(vec![1]), Ok(vec![1, 2])], "byte {at}");
    }
}

/// NC-KEY-047: the first batch is damaged, so only the file can tell that a key is absent.
#[test]
fn a_file_is_used_only_for_the_batches_that_its_head_names() {
    let changed = [7, 8, 24, 32, 40, 48, 56, 64, 80].map(|at| (Some(at), Err(ErrorCode::DAMAGED)));
    for (at, expected) in [(None, Ok(vec![]))].into_iter().chain(changed) {
        let (disk, mut file) = (disk(), example());
        let mut segment = disk.contents(&path(SEGMENT)).unwrap();
        segment[4096 + 80] ^= 1;
        disk.overwrite(&path(SEGMENT), segment);
        at.into_iter().for_each(|at: usize| file[at] ^= 1);
        let crc = crc32c(&file[..84]);
        file[84..88].copy_from_slice(&crc.to_le_bytes());
        write(&disk, FILE, &file);
        assert_eq!(indexed(disk).found(newest("a", "carl")), expected, "byte {at:?}");
    }
}
