//! Settings that come through a pipe, such as `--token-file <(vault read …)`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

/// A pipe can be read only once, but a reload reads all files again.
static KEPT: Mutex<BTreeMap<PathBuf, Vec<u8>>> = Mutex::new(BTreeMap::new());

pub(crate) fn is_pipe(file: &Path) -> bool {
    file.exists() && !file.is_file()
}

/// Reads a file with `read`. A pipe gives what it gave the first time.
pub(super) fn read_or_recall(file: &Path, read: impl FnOnce() -> io::Result<Vec<u8>>) -> io::Result<Vec<u8>> {
    let mut kept = KEPT.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(contents) = kept.get(file) {
        return Ok(contents.clone());
    }
    let contents = read()?;
    if is_pipe(file) {
        kept.insert(file.to_owned(), contents.clone());
    }
    Ok(contents)
}
