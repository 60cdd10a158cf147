//! The data directories that nodes of this program hold.
//!
//! A lock only says that a directory is in use. This says whether by this program, and whether the node is gone and its
//! store is closing.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// Entries of nodes that are gone are dropped above this number.
const MAX_ENTRIES: usize = 256;

static HELD: Mutex<BTreeMap<PathBuf, Weak<dyn Send + Sync>>> = Mutex::new(BTreeMap::new());

/// Who has locked a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Holder {
    OtherProgram,
    /// A node of this program, which lives.
    ThisProgram,
    /// A node of this program that was dropped.
    Closing,
}

/// Notes that this program has locked `dir`, for as long as `node` lives. Blocks.
pub(crate) fn hold(dir: &Path, node: &Arc<impl Send + Sync + 'static>) {
    let (dir, node) = (canonical(dir), Arc::downgrade(node));
    let mut held = HELD.lock().unwrap_or_else(PoisonError::into_inner);
    if held.len() >= MAX_ENTRIES {
        held.retain(|_, node| node.strong_count() > 0);
    }
    held.insert(dir, node);
}

/// Notes that this program gives `dir` to another one. Blocks.
pub(crate) fn release(dir: &Path) {
    let dir = canonical(dir);
    HELD.lock().unwrap_or_else(PoisonError::into_inner).remove(&dir);
}

/// Who has locked `dir`, which is locked. Blocks.
pub(crate) fn holder(dir: &Path) -> Holder {
    let dir = canonical(dir);
    match HELD.lock().unwrap_or_else(PoisonError::into_inner).get(&dir) {
        None => Holder::OtherProgram,
        Some(node) if node.strong_count() > 0 => Holder::ThisProgram,
        Some(_) => Holder::Closing,
    }
}

fn canonical(dir: &Path) -> PathBuf {
    fs::canonicalize(dir).unwrap_or_else(|_| dir.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_known_by_any_path_until_its_node_is_gone() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(holder(dir.path()), Holder::OtherProgram);
        let node = Arc::new(());
        hold(dir.path(), &node);
        assert_eq!(holder(&dir.path().join(".")), Holder::ThisProgram);
        drop(node);
        assert_eq!(holder(dir.path()), Holder::Closing);
    }
}
