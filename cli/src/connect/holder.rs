//! Finds the program of this machine that has a data directory or a port open, as far as the system shows it.

use std::fs::{File, TryLockError};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The program that uses the data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Holder {
    None,
    /// `None` if the system does not show which program it is.
    Some(Option<Program>),
}

/// A process of this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Program {
    pub(crate) pid: u32,
    pub(crate) name: String,
}

impl Program {
    pub(crate) fn of(pid: u32) -> Program {
        let name = std::fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        let line = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let is_command =
            |word: &&str| name.trim() == "netchan" && word.bytes().all(|byte| byte.is_ascii_lowercase());
        let words = [Some(name.trim()), line.split('\0').nth(1).filter(is_command)];
        Program { pid, name: words.into_iter().flatten().collect::<Vec<_>>().join(" ") }
    }
}

impl std::fmt::Display for Program {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} (process {})", self.name, self.pid)
    }
}

/// Names the program that has `dir` open, as the subject of a message.
pub(crate) fn name(dir: &Path) -> String {
    match holder(dir) {
        Holder::Some(Some(program)) => format!("another program, {program},"),
        _ => "another program".to_owned(),
    }
}

pub(crate) fn holder(dir: &Path) -> Holder {
    let Ok(lock) = File::open(dir.join("LOCK")) else { return Holder::None };
    match lock.try_lock_shared() {
        Err(TryLockError::WouldBlock) => Holder::Some(locker(&lock)),
        _ => Holder::None,
    }
}

/// The program that has locked the file, if the system shows it.
pub(crate) fn locker(lock: &File) -> Option<Program> {
    let inode = format!(":{}", lock.metadata().ok()?.ino());
    let locks = std::fs::read_to_string("/proc/locks").ok()?;
    let pid =
        locks.lines().filter(|line| line.contains("FLOCK") && line.contains("WRITE")).find_map(|line| {
            let words: Vec<_> = line.split_whitespace().collect();
            let at = words.iter().position(|word| *word == "WRITE")?;
            words.get(at + 2)?.ends_with(&inode).then(|| words.get(at + 1)?.parse::<u32>().ok())?
        })?;
    (pid != 0).then(|| Program::of(pid))
}

/// The program that listens on the address, if the system shows it.
pub(crate) fn listener(address: &SocketAddr) -> Option<Program> {
    let port = format!(":{:04X}", address.port());
    let inodes: Vec<String> = ["/proc/net/tcp", "/proc/net/tcp6"]
        .iter()
        .filter_map(|path| std::fs::read_to_string(path).ok())
        .flat_map(|text| {
            text.lines()
                .map(|line| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
                // 0A is the state LISTEN.
                .filter(|words| words.len() > 9 && words[1].ends_with(&port) && words[3] == "0A")
                .map(|words| format!("socket:[{}]", words[9]))
                .collect::<Vec<_>>()
        })
        .collect();
    let processes = std::fs::read_dir("/proc").ok()?.flatten();
    let mut pids = processes.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let has = |pid: &u32| {
        let files = std::fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        files
            .filter_map(|file| std::fs::read_link(file.path()).ok())
            .any(|link| link.to_str().is_some_and(|link| inodes.iter().any(|inode| inode == link)))
    };
    pids.find(has).map(Program::of)
}
