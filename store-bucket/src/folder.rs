//! The check that tells a missing folder, such as an unmounted one, from an empty one.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::failure::Failure;

/// The folder of a `file://` URL. Like a prefix it need not exist at first; its parent, like a bucket, must.
pub(crate) struct Folder {
    path: PathBuf,
    has_existed: AtomicBool,
}

impl Folder {
    pub(crate) fn new(path: PathBuf) -> Arc<Folder> {
        Arc::new(Folder { path, has_existed: AtomicBool::new(false) })
    }

    pub(crate) async fn check(self: &Arc<Self>) -> Result<(), Failure> {
        let folder = Arc::clone(self);
        tokio::task::spawn_blocking(move || folder.check_blocking())
            .await
            .map_err(|error| Failure::of(&error))?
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
