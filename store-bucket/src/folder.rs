//! A folder as a bucket: writes private files, and tells a missing folder, such as an unmounted one, from an empty one.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use netchan_store::bucket::Reply;

use crate::failure::Failure;
use crate::os;

/// After this many names, a denied access is not put down to other writers that are deleting their staged files.
const MAX_RIVALS: u16 = 16;

/// The folder of a `file://` URL. Like a prefix it need not exist at first; its parent, like a bucket, must.
pub(crate) struct Folder {
    path: PathBuf,
    has_existed: AtomicBool,
    /// Held until a new directory is synced, so that no object in it is reported as durable before.
    creating: Mutex<()>,
}

impl Folder {
    pub(crate) fn new(path: PathBuf) -> Arc<Folder> {
        Arc::new(Folder { path, has_existed: AtomicBool::new(false), creating: Mutex::default() })
    }

    pub(crate) async fn check(self: &Arc<Self>) -> Result<(), Failure> {
        let folder = Arc::clone(self);
        tokio::task::spawn_blocking(move || folder.check_blocking())
            .await
            .map_err(|error| Failure::of(&error))?
    }

    /// Creates an object if its name is free. `object_store` would leave its permissions to the umask.
    pub(crate) async fn create(self: &Arc<Self>, name: &str, bytes: Bytes) -> Reply {
        let (folder, name) = (Arc::clone(self), object_store::path::Path::from(name));
        let created =
            tokio::task::spawn_blocking(move || folder.create_blocking(name.as_ref(), &bytes)).await;
        created
            .unwrap_or_else(|error| Err(error.into()))
            .unwrap_or_else(|error| Failure::of(&error).into_reply())
    }

    /// Deletes objects durably, in order. `object_store` would fail where a directory cannot be synced.
    pub(crate) async fn delete(self: &Arc<Self>, names: &[String]) -> Reply {
        let name_of = |name: &String| object_store::path::Path::from(name.as_str());
        let paths: Vec<_> = names.iter().map(|name| self.path.join(name_of(name).as_ref())).collect();
        let delete = |path: &PathBuf| match fs::remove_file(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| path.parent().map_or(Ok(()), os::sync_dir)),
        };
        let deleted = tokio::task::spawn_blocking(move || paths.iter().try_for_each(delete)).await;
        deleted
            .unwrap_or_else(|error| Err(error.into()))
            .map_or_else(|error| Failure::of(&error).into_reply(), |()| Reply::Done)
    }

    fn create_blocking(&self, name: &str, bytes: &[u8]) -> io::Result<Reply> {
        let mut dir = self.path.clone();
        self.create_dir(&dir)?;
        for part in Path::new(name).parent().into_iter().flatten() {
            dir.push(part);
            self.create_dir(&dir)?;
        }
        let path = self.path.join(name);
        let (mut file, staged) = stage(&path)?;
        let written = file.write_all(bytes).and_then(|()| file.sync_all());
        drop(file);
        // Unlike a rename, a link fails if the name is taken.
        let reply =
            written.map(|()| fs::hard_link(&staged, &path).map_or_else(link_failure, |()| Reply::Done));
        let _ = fs::remove_file(&staged);
        os::sync_dir(&dir)?;
        reply
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        let _creating = self.creating.lock().unwrap_or_else(PoisonError::into_inner);
        let Ok(found) = dir.metadata() else {
            return match os::create_dir(dir) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
                _ => os::sync_dir(&dir.join("..")),
            };
        };
        // The top folder may have other uses. Those within it are ours, and may hold readable objects of an earlier version.
        if dir != self.path && found.is_dir() {
            os::make_private(dir, &found);
        }
        Ok(())
    }

    fn check_blocking(&self) -> Result<(), Failure> {
        let has_existed = self.has_existed.load(Ordering::Acquire);
        match self.path.metadata() {
            Ok(found) if found.is_dir() => {
                self.has_existed.store(true, Ordering::Release);
                Ok(())
            }
            Err(error) if error.kind() != ErrorKind::NotFound => Err(Failure::of(&error)),
            _ if has_existed => Err(Failure::Unavailable("the folder has disappeared".into())),
            Ok(_) => Err(Failure::Refused("it is not a folder".into())),
            Err(_) => match self.path.parent().filter(|parent| !parent.is_dir()) {
                Some(parent) => {
                    Err(Failure::Refused(format!("the folder {} does not exist", parent.display())))
                }
                None => Ok(()),
            },
        }
    }
}

/// Creates a file `PATH#NUMBER`. The listings of `object_store` leave such names out.
fn stage(path: &Path) -> io::Result<(File, PathBuf)> {
    for number in 1..=u16::MAX {
        let mut staged = path.as_os_str().to_owned();
        staged.push(format!("#{number}"));
        match os::create_file(staged.as_ref()) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            Err(error) if number <= MAX_RIVALS && os::may_be_pending_delete(&error) => {}
            opened => return Ok((opened?, staged.into())),
        }
    }
    Err(ErrorKind::AlreadyExists.into())
}

fn link_failure(error: io::Error) -> Reply {
    match error.kind() {
        ErrorKind::AlreadyExists => Reply::Exists,
        _ if os::has_no_hard_links(&error) => Reply::Refused(format!(
            "the folder's file system has no hard links; use one that has, or s3:// ({error})"
        )),
        _ => Reply::Unavailable(format!("cannot create a hard link: {error}")),
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_file_system_without_hard_links_is_refused_by_name() {
        for (code, name) in [(1, "EPERM"), (38, "ENOSYS"), (95, "EOPNOTSUPP")] {
            let reply = link_failure(io::Error::from_raw_os_error(code));
            assert!(matches!(reply, Reply::Refused(text) if text.contains("no hard links")), "{name}");
        }
    }
}
