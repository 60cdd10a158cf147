//! Remembers which files a log has been, while its reader waits for the channel: some may be deleted before they are read.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use super::place::{Hash, Place, WINDOW, begins_with};
use super::versions::{MAX_TOTAL, Versions};
use super::{Beginning, POLL_INTERVAL};
use crate::input::content::{Content, FileId, Version};

/// Files of one log that are remembered. Of more, the oldest are forgotten.
const MAX_FILES: usize = 10_000;

/// A log that was not looked at for so long may have been files that were not seen.
const PAUSE: Duration = Duration::from_secs(1);

/// A file that had the name of the log.
#[derive(Debug)]
struct Seen {
    id: FileId,
    version: Version,
    /// Its length when it was noticed first.
    first_len: u64,
    /// Length and hash of its first bytes, which a copy or a compressed file has too.
    head: (u64, Hash),
    is_read: bool,
    /// When it was seen last.
    seen_at: Instant,
    /// It was noticed only a [`PAUSE`] after the file before it was seen last.
    is_after_pause: bool,
}

impl Seen {
    fn is_head_of(&self, content: &Content) -> bool {
        self.head.0 > 0 && begins_with(content, self.head).unwrap_or(false)
    }
}

/// The files that a log has been since the last one that was read, the oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct History(Arc<Mutex<Vec<Seen>>>);

/// A thread that looks at logs ten times a second, as long as their histories are in use.
#[derive(Debug)]
pub(crate) struct Watcher(mpsc::Sender<Watched>);

/// A log, its history and its copies.
type Watched = (PathBuf, Weak<Mutex<Vec<Seen>>>, Versions);

impl Watcher {
    /// # Errors
    /// The thread could not be started.
    pub(crate) fn start() -> io::Result<Watcher> {
        let (watcher, added) = mpsc::channel::<Watched>();
        let watch = move || {
            let mut logs = Vec::new();
            while let Ok(first) = added.recv() {
                logs.push(first);
                while !logs.is_empty() {
                    logs.extend(added.try_iter());
                    logs.retain(|(path, files, _)| {
                        files.upgrade().map(|files| History(files).look(path)).is_some()
                    });
                    let mut total: u64 = logs.iter().map(|(.., versions)| versions.len()).sum();
                    for (path, _, versions) in &logs {
                        let before = versions.len();
                        versions.look(path, MAX_TOTAL.saturating_sub(total));
                        total = (total + versions.len()).saturating_sub(before);
                    }
                    thread::sleep(POLL_INTERVAL);
                }
            }
        };
        thread::Builder::new().name("log-history".to_owned()).spawn(watch)?;
        Ok(Watcher(watcher))
    }

    pub(crate) fn add(&self, log: &Path, Beginning { history, versions, .. }: &Beginning) {
        // The thread runs as long as this value lives.
        let _ = self.0.send((log.to_owned(), Arc::downgrade(&history.0), versions.clone()));
    }
}

impl History {
    /// Looks at the file that has the name of the log.
    pub(super) fn look(&self, log: &Path) {
        let Ok(metadata) = fs::metadata(log) else { return };
        let (id, version) = (FileId::of(&metadata), Version::of(&metadata));
        let mut files = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_overwritten = |last: &Seen| {
            // It may be truncated this moment, which the next look finds.
            let has_other_head = |now: Content| {
                begins_with(&now, last.head).is_ok_and(|is_same| !is_same)
                    && now.version().is_ok_and(|now| now == version)
            };
            !last.is_read && last.version != version && Content::open(log, true).is_ok_and(has_other_head)
        };
        // A shorter one was truncated after a copy of it was made.
        if files
            .last()
            .is_none_or(|last| last.id != id || version.len < last.version.len || is_overwritten(last))
        {
            if files.len() == MAX_FILES {
                files.remove(0);
            }
            let (first_len, version) = (version.len, Version { len: 0, ..version });
            let is_after_pause = files.last().is_none_or(|last| last.seen_at.elapsed() >= PAUSE);
            let (head, seen_at) = ((0, Hash::of(b"")), Instant::now());
            files.push(Seen { id, version, first_len, head, is_read: false, seen_at, is_after_pause });
        }
        let Some(last) = files.last_mut() else { return };
        if last.head.0 < WINDOW as u64 && version.len > last.version.len {
            let head = Content::open(log, true).and_then(|content| content.bytes(0, WINDOW));
            last.head = head.map_or(last.head, |head| (head.len() as u64, Hash::of(&head)));
        }
        (last.version, last.seen_at) = (version, Instant::now());
    }

    /// Counts the files as read that `content` begins like: an export is written anew with more rows.
    pub(super) fn pass(&self, content: &Content) {
        let len = content.version().map_or(0, |version| version.len);
        self.pass_all(|seen| seen.version.len <= len && seen.is_head_of(content));
    }

    /// Counts a file as read if an earlier run has read it up to `place`, which is its end.
    pub(super) fn pass_sent(&self, place: &Place) {
        self.pass_all(|seen| seen.head == place.head && seen.version.len == place.offset);
    }

    /// Counts the files as read that were surely the log before `content` was. That may have been seen only while it was empty.
    pub(super) fn pass_before(&self, content: &Content) {
        let mut files = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let modified = content.version().map_or(i64::MIN, |version| version.modified);
        let is_older = |count: &usize| files[..*count].iter().all(|seen| seen.version.modified < modified);
        let blank = || files.iter().position(|seen| seen.head.0 == 0).filter(is_older);
        let count = files.iter().position(|seen| seen.is_head_of(content)).or_else(blank).unwrap_or(0);
        files.iter_mut().take(count).for_each(|seen| seen.is_read = true);
    }

    fn pass_all(&self, is_read: impl Fn(&Seen) -> bool) {
        let mut files = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        files.iter_mut().for_each(|seen| seen.is_read = seen.is_read || is_read(seen));
    }

    /// Whether the file of which `offset` bytes were read has become shorter than that since, or empty, whatever it has now.
    pub(super) fn is_truncated(&self, id: FileId, offset: u64) -> bool {
        let files = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let read = files.iter().rposition(|seen| seen.is_read && seen.id == id);
        read.is_some_and(|at| has_shrunk(&files[at..], id, offset))
    }

    /// The same for a file that an earlier run has read, since this one began.
    pub(super) fn is_truncated_since_start(&self, id: FileId, offset: u64) -> bool {
        has_shrunk(&self.0.lock().unwrap_or_else(PoisonError::into_inner), id, offset)
    }

    /// Whether the log was seen to be truncated or replaced, and nothing was read since of what it has now.
    pub(super) fn is_new(&self, log: &Path) -> bool {
        self.look(log);
        let files = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        files.len() > 1 && files.last().is_some_and(|seen| !seen.is_read)
    }

    /// Returns whether another file has had the name of the log last.
    pub(super) fn has_other_than(&self, id: FileId) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).last().is_some_and(|last| last.id != id)
    }

    /// Forgets the files of a log that is gone. Returns how many were not read.
    pub(super) fn take_unread(&self) -> usize {
        let mut files = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        files.drain(..).filter(|seen| !seen.is_read && seen.head.0 > 0).count()
    }

    /// Returns whether the log was looked at all the time, since the last file that was read.
    pub(super) fn is_complete(&self, log: &Path) -> bool {
        self.look(log);
        let files = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        files.len() > 1 && files[1..].iter().all(|seen| !seen.is_after_pause)
    }

    /// Returns whether a file was seen only while it was empty, after the last one that was read and before the present log.
    pub(super) fn has_blank(&self) -> bool {
        let files = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        matches!(&files[..], [_, between @ .., _] if between.iter().any(|seen| seen.head.0 == 0))
    }

    /// Returns whether the file was seen while it was the log.
    pub(super) fn has_seen(&self, content: &Content) -> bool {
        let files = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        files.iter().any(|seen| seen.is_head_of(content))
    }

    /// A file is read. Returns how many files that came before are gone, if it `is_log` and so the newest.
    pub(super) fn read(&self, content: &Content, log: &Path, is_log: bool) -> usize {
        self.look(log);
        let mut files = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !is_log {
            let is_it = |seen: &Seen| !seen.is_read && seen.is_head_of(content);
            // It may have got its first lines after it was looked at.
            let at =
                files.iter().position(is_it).or_else(|| files.iter().rposition(|seen| seen.id == content.id));
            if let Some(seen) = at.and_then(|at| files.get_mut(at)) {
                seen.is_read = true;
            }
            return 0;
        }
        let at = files.iter().rposition(|seen| seen.id == content.id).unwrap_or(files.len());
        let gone = files.drain(..at).filter(|seen| !seen.is_read && seen.head.0 > 0).count();
        if let Some(seen) = files.first_mut() {
            seen.is_read = true;
        }
        gone
    }
}

/// Whether the file became shorter than `offset`, or empty, after the first of `files`.
fn has_shrunk(files: &[Seen], id: FileId, offset: u64) -> bool {
    files.iter().skip(1).any(|seen| seen.id == id && seen.first_len < offset.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_is_complete_unless_a_file_came_during_a_pause() {
        let (dir, now) = (tempfile::tempdir().unwrap(), Instant::now());
        let log = dir.path().join("a.csv");
        for (seen_at, is_complete) in [(now + 3600 * PAUSE, true), (now.checked_sub(PAUSE).unwrap(), false)] {
            let history = History::default();
            fs::write(&log, "one\n").unwrap();
            history.look(&log);
            history.0.lock().unwrap()[0].seen_at = seen_at;
            fs::write(&log, "2\n").unwrap();
            assert_eq!(history.is_complete(&log), is_complete);
        }
    }
}
