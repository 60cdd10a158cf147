//! Checks the data directory: which program uses it, free space, the speed of syncs.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use netchan::StoreOptions;
use netchan_proto::limits::DISK_STALL;
use netchan_store::disk::RealDisk;
use netchan_store::has_foreign_journal;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::Finding;
use crate::connect::holder::{Holder, holder};
use crate::terminal::units::bytes;

/// Written before each timed sync; about the size of a small batch of records.
const BLOCK: [u8; 4096] = [b'x'; 4096];
/// Syncs are timed until there are this many, or until this time has passed.
const MAX_SYNCS: usize = 200;
const SYNC_TIME: Duration = Duration::from_secs(1);
/// A median above this is reported, because every acknowledgement waits for a sync.
const SLOW_SYNC: Duration = Duration::from_millis(50);
/// Less free space than this is reported, whatever the percentage.
const LOW_SPACE: u64 = 1 << 30;

/// Checks the directory, and returns the program that uses it. A disk that is stalled keeps a thread, and not the other checks.
pub(crate) async fn check(dir: &Path, options: StoreOptions, all: &mut Vec<Finding>) -> Holder {
    let holder = holder(dir);
    let (owned_dir, user) = (dir.to_owned(), holder_text(&holder));
    let tried = spawn_blocking(move || try_out(&owned_dir, &user, &options));
    match timeout(SYNC_TIME + DISK_STALL, tried).await {
        Ok(Ok(findings)) => all.extend(findings),
        _ => all.push(stalled(&dir.display().to_string(), DISK_STALL)),
    }
    holder
}

/// The finding for a disk on which a write or sync does not return.
pub(super) fn stalled(of: &str, wait: Duration) -> Finding {
    let what =
        format!("the disk of {of} is stalled: a write or sync has been waiting for {} s", wait.as_secs());
    Finding::problem(
        "disk",
        what,
        "look at `dmesg` and at the volume's limits; a node goes on when its disk does",
    )
}

/// Writes to the directory, and times some syncs. `user` says which program uses it.
fn try_out(dir: &Path, user: &str, options: &StoreOptions) -> Vec<Finding> {
    let mut all = Vec::new();
    // If the directory does not exist yet, the checks apply to the one in which it will be created.
    let Some(there) = dir.ancestors().map(above).find(|above| above.exists()) else {
        all.push(Finding::problem("data", format!("{} has no parent directory", dir.display()), OTHER));
        return all;
    };
    let file = tempfile::tempfile_in(&there);
    all.push(match &file {
        _ if there.is_file() => {
            Finding::problem("data", format!("{} is a file", there.display()), "choose another --data-dir")
        }
        Err(error) => {
            Finding::problem("data", format!("cannot write to {}: {error}", there.display()), OTHER)
        }
        Ok(_) if there == dir => Finding::ok("data", format!("{} is writable; {user}", dir.display())),
        Ok(_) => Finding::ok(
            "data",
            format!("{} does not exist yet; it is created when it is needed", dir.display()),
        ),
    });
    if RealDisk::existing(dir).is_ok_and(|disk| has_foreign_journal(&disk).unwrap_or(false)) {
        let what = format!("the commit journal in {} does not belong to the other files", dir.display());
        all.push(Finding::problem("data", what, "restore the backup into an empty directory"));
    }
    all.push(volume(&there, options));
    if let Ok(file) = file {
        all.push(syncs(file));
    }
    all
}

const OTHER: &str = "choose another --data-dir, or give this user write access";

fn above(path: &Path) -> PathBuf {
    if path.as_os_str().is_empty() { PathBuf::from(".") } else { path.to_owned() }
}

fn holder_text(holder: &Holder) -> String {
    match holder {
        Holder::None => "no program uses it now".to_owned(),
        Holder::Some(Some(program)) => format!("{program} uses it"),
        Holder::Some(None) => "another program uses it".to_owned(),
    }
}

fn volume(dir: &Path, options: &StoreOptions) -> Finding {
    let stat = match rustix::fs::statvfs(dir) {
        Ok(stat) => stat,
        Err(error) => {
            return Finding::warning(
                "disk",
                format!("cannot read the size of its file system: {error}"),
                "check the file system",
            );
        }
    };
    let (free, total) = (stat.f_bavail * stat.f_frsize, stat.f_blocks * stat.f_frsize);
    if stat.f_blocks == 0 {
        return Finding::warning("disk", "its file system reports no size", OTHER);
    }
    let percent = free as f64 * 100.0 / total as f64;
    let least = options.min_free(total);
    let kind = file_system(dir);
    let name = kind.as_deref().unwrap_or("an unknown file system");
    let what = format!("{} of {} free ({percent:.0} %), on {name}", bytes(free), bytes(total));
    if stat.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY) {
        return Finding::problem("disk", "its file system is mounted read-only", OTHER);
    }
    if free < least {
        let help = format!("records are refused while less than {} is free: free some space", bytes(least));
        return Finding::problem("disk", what, help);
    }
    if matches!(kind.as_deref(), Some("tmpfs" | "ramfs")) {
        return Finding::warning(
            "disk",
            what,
            "this file system is in memory: a restart of the machine deletes all channels",
        );
    }
    if name.starts_with("fuse")
        || ["nfs", "nfs4", "cifs", "smb3", "9p", "fakeowner", "virtiofs", "vboxsf"].contains(&name)
    {
        return Finding::warning(
            "disk",
            what,
            "this is a network file system or a shared folder, on which syncs and locks may not be reliable: use a local disk, or a named volume",
        );
    }
    if free / 2 < least || free < LOW_SPACE {
        return Finding::warning(
            "disk",
            what,
            "the disk is almost full: free some space, or limit channels with netchan set --keep-size",
        );
    }
    Finding::ok("disk", what)
}

/// The type of the directory's file system, from the list of mounts.
fn file_system(dir: &Path) -> Option<String> {
    let dir = dir.canonicalize().ok()?;
    let mounts = std::fs::read_to_string("/proc/self/mounts").ok()?;
    let mounts = mounts.lines().filter_map(|line| {
        let mut words = line.split(' ').skip(1);
        let (at, kind) = (words.next()?.replace("\\040", " "), words.next()?);
        dir.starts_with(&at).then(|| (at.len(), kind.to_owned()))
    });
    // Of two mounts at the same place the later one is visible.
    mounts.max_by_key(|(length, _)| *length).map(|(_, kind)| kind)
}

fn syncs(mut file: File) -> Finding {
    let mut times = Vec::new();
    let began = Instant::now();
    while times.len() < MAX_SYNCS && (began.elapsed() < SYNC_TIME || times.is_empty()) {
        let timed = file.write_all(&BLOCK).and_then(|()| {
            let begin = Instant::now();
            file.sync_data().map(|()| begin.elapsed())
        });
        match timed {
            Ok(time) => times.push(time),
            Err(error) => {
                return Finding::problem(
                    "sync",
                    format!("a sync of 4 KiB failed: {error}"),
                    "check the disk (dmesg)",
                );
            }
        }
    }
    times.sort();
    let at = |percent: usize| times[(times.len() * percent / 100).min(times.len() - 1)];
    let (median, p99) = (at(50), at(99));
    let what = format!(
        "fdatasync of 4 KiB takes {median:.1?} (p50), {p99:.1?} (p99), measured {} times",
        times.len()
    );
    if median > SLOW_SYNC {
        let help = "every acknowledgement waits for a sync: use a faster disk, or --durability interval if a power failure may \
                    cost the last records";
        return Finding::warning("sync", what, help);
    }
    Finding::ok("sync", what)
}
