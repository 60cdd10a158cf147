//! A tmpfs that gets full, at any page: appends are refused cleanly, what is durable is read, and once there is room the log
//! goes on by itself, without a gap.

use std::fs;
use std::io::IoSlice;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use netchan_proto::Durability;
use netchan_store::disk::{Disk, Open, RealDisk};
use netchan_store::{LogOptions, Store};

use crate::alone;
use crate::rig::full::{fill, goes_on, is_stuck};
use crate::rig::{HandClock, name, options, small, texts};

const PAGE: u64 = 4096;
const WINDOW: usize = 1 << 20;
const NAME: &str =
    "tmpfs::a_tmpfs_that_is_full_at_any_page_refuses_cleanly_and_the_log_goes_on_without_a_gap";
const DIR: &str = "NETCHAN_TMPFS";

/// Runs this test once more in namespaces of its own, with a small tmpfs at `dir`. False if the system allows none.
fn again_with_a_tmpfs(dir: &Path) -> bool {
    let script = "mount -t tmpfs -o size=8m tmpfs \"$0\" || exit 77; exec \"$1\" --exact \"$2\" --nocapture";
    let status = Command::new("unshare")
        .args(["--map-root-user", "--mount", "sh", "-c", script])
        .arg(dir)
        .arg(std::env::current_exe().unwrap())
        .arg(NAME)
        .env(DIR, dir)
        .status();
    match status {
        Ok(status) if status.success() => true,
        Ok(status) if status.code() == Some(101) => panic!("it failed there"),
        other => {
            let required = std::env::var_os("NETCHAN_TOOLS").is_some();
            assert!(!required, "no tmpfs of its own: {other:?}");
            crate::skip::skip("user namespaces that can mount a tmpfs");
            false
        }
    }
}

#[test]
fn a_tmpfs_that_is_full_at_any_page_refuses_cleanly_and_the_log_goes_on_without_a_gap() {
    let _alone = alone();
    let Some(dir) = std::env::var_os(DIR) else {
        again_with_a_tmpfs(tempfile::tempdir().unwrap().path());
        return;
    };
    for pages in 0..6 {
        written_short(Path::new(&dir), pages);
    }
    for page in 0..WINDOW as u64 / PAGE {
        full_at(Path::new(&dir), page);
    }
    println!("full at each of {} pages of a tmpfs", WINDOW as u64 / PAGE);
}

/// A write for which there is room in part only: it says so, what is there is a beginning of it, and once there is room
/// it can be written whole.
fn written_short(dir: &Path, pages: u64) {
    let disk = RealDisk::existing(dir).unwrap();
    assert_eq!(disk.root(), dir);
    let file = disk.open("short", Open::CreateNew).unwrap();
    let (filler, rest) = (dir.join("filler"), disk.space().unwrap().free - pages * PAGE);
    rustix::fs::fallocate(fs::File::create(&filler).unwrap(), rustix::fs::FallocateFlags::empty(), 0, rest)
        .unwrap();
    let bytes: Vec<u8> = (0..30_000_u32).map(|n| (n % 251) as u8).collect();
    let parts: Vec<IoSlice<'_>> = bytes.chunks(3001).map(IoSlice::new).collect();
    let full = file.write_all_at(&parts, 0).unwrap_err();
    assert_eq!(full.kind(), std::io::ErrorKind::StorageFull, "{full}");
    let there = fs::read(dir.join("short")).unwrap();
    assert!(there.len() as u64 <= pages * PAGE && bytes.starts_with(&there), "{}", there.len());
    fs::remove_file(&filler).unwrap();
    file.write_all_at(&parts, 0).unwrap();
    assert_eq!(fs::read(dir.join("short")).unwrap(), bytes);
    assert_eq!(disk.size("short").unwrap(), 30_000);
    disk.remove_file("short").unwrap();
}

fn full_at(dir: &Path, page: u64) {
    let data = dir.join("data");
    let disk = Arc::new(RealDisk::new(&data).unwrap());
    let open = || Store::open(Arc::clone(&disk) as Arc<dyn Disk>, options(&HandClock::default())).unwrap();
    let kept = LogOptions { segment_bytes: 96 << 10, ..small(Durability::Sync) };
    let store = open();
    let log = store.create_or_open(&name("a"), &kept).unwrap();
    let filler = dir.join("filler");
    let rest = disk.space().unwrap().free - page * PAGE;
    let file = fs::File::create(&filler).unwrap();
    rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, rest).unwrap();
    drop(file);
    assert_eq!(disk.space().unwrap().free, page * PAGE);
    let mut sent = fill(&store, &log, 3000, WINDOW);
    is_stuck(&log, &sent);
    fs::remove_file(&filler).unwrap();
    goes_on(&store, &log, &mut sent);
    store.close();
    drop((store, log));
    let store = open();
    assert_eq!(texts(&store.open_existing(&name("a")).unwrap().unwrap()), sent, "page {page}");
    store.close();
    fs::remove_dir_all(&data).unwrap();
}
