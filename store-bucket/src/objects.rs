//! The store's requests as calls of `object_store`.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use netchan_store::bucket::{Reply, Request};
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode};

use crate::failure::Failure;
use crate::folder::Folder;
use crate::http::LONG_TIMEOUT;

/// A listing reads this many names past its end, to notice a server that does not sort as it should.
const NAMES_PAST_END: usize = 100;

pub(crate) enum Job {
    Request(Request),
    ListBetween(&'static str, Range<String>),
}

pub(crate) struct Objects {
    store: Box<dyn ObjectStore>,
    prefix: Path,
    folder: Option<Arc<Folder>>,
    is_sorted: bool,
    checksummed: Option<Box<dyn ObjectStore>>,
    needs_checksums: AtomicBool,
}

impl Objects {
    pub(crate) fn new(store: Box<dyn ObjectStore>, prefix: Path) -> Objects {
        Objects {
            store,
            prefix,
            folder: None,
            is_sorted: false,
            checksummed: None,
            needs_checksums: AtomicBool::new(false),
        }
    }

    pub(crate) fn in_folder(self, folder: Arc<Folder>) -> Objects {
        Objects { folder: Some(folder), ..self }
    }

    /// Sets whether listings come in the order of names, and can begin at any name.
    pub(crate) fn sorted(self, is_sorted: bool) -> Objects {
        Objects { is_sorted, ..self }
    }

    /// Uploads through `store` once the server asks for checksums, as with Object Lock. They cost time, and not every server knows them.
    pub(crate) fn with_checksummed(self, store: Box<dyn ObjectStore>) -> Objects {
        Objects { checksummed: Some(store), ..self }
    }

    pub(crate) async fn answer(&self, job: Job) -> Reply {
        let Some(folder) = &self.folder else { return self.perform(job).await };
        let checked = async {
            // Before, so that a folder that has gone is not created anew; after, so that it is not taken for empty.
            folder.check().await?;
            let reply = self.perform(job).await;
            folder.check().await.map(|()| reply)
        };
        match tokio::time::timeout(LONG_TIMEOUT, checked).await {
            Ok(reply) => reply.unwrap_or_else(Failure::into_reply),
            Err(_) => Failure::timeout("the file system", LONG_TIMEOUT).into_reply(),
        }
    }

    async fn perform(&self, job: Job) -> Reply {
        let result = match job {
            Job::Request(Request::Create { name, bytes }) => self.create(&name, bytes).await,
            Job::Request(Request::Get { name, range }) => match self.get(&self.path(&name), range).await {
                Err(Error::NotFound { .. }) => Ok(Reply::Absent),
                other => other.map(Reply::Bytes),
            },
            Job::Request(Request::List { folder }) => self.list(folder, None).await,
            Job::ListBetween(folder, names) => self.list(folder, Some(&names)).await,
            Job::Request(Request::Delete { names }) => self.delete(&names).await,
        };
        result.unwrap_or_else(|error| Failure::of(&error).into_reply())
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }

    async fn create(&self, name: &str, bytes: Bytes) -> Result<Reply, Error> {
        if let Some(folder) = &self.folder {
            return Ok(folder.create(name, bytes).await);
        }
        let Some(checksummed) = &self.checksummed else { return self.put(&*self.store, name, bytes).await };
        if !self.needs_checksums.load(Ordering::Relaxed) {
            match self.put(&*self.store, name, bytes.clone()).await {
                Err(error) if matches!(Failure::of(&error), Failure::NeedsChecksum(_)) => {}
                other => return other,
            }
        }
        let reply = self.put(&**checksummed, name, bytes).await?;
        self.needs_checksums.store(true, Ordering::Relaxed);
        Ok(reply)
    }

    async fn put(&self, store: &dyn ObjectStore, name: &str, bytes: Bytes) -> Result<Reply, Error> {
        match store.put_opts(&self.path(name), bytes.into(), PutMode::Create.into()).await {
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Ok(Reply::Exists),
            other => other.map(|_| Reply::Done),
        }
    }

    async fn get(&self, path: &Path, range: Option<Range<u64>>) -> Result<Bytes, Error> {
        let Some(range) = range else { return self.store.get(path).await?.bytes().await };
        // A folder's error for a range after the end has no type to recognise it by.
        if range.is_empty() || self.folder.is_some() && self.store.head(path).await?.size <= range.start {
            return Ok(Bytes::new());
        }
        match self.store.get_range(path, range).await {
            Err(error) if matches!(Failure::of(&error), Failure::AfterEnd) => Ok(Bytes::new()),
            other => other,
        }
    }

    async fn list(&self, folder: &str, between: Option<&Range<String>>) -> Result<Reply, Error> {
        let folder = folder.trim_end_matches('/');
        let path = self.path(folder);
        let depth = path.parts().count() + 1;
        let mut objects = match between.map(|names| self.path(&names.start)) {
            // Some servers refuse a start outside of the prefix.
            Some(start) if self.is_sorted && start != path && start.prefix_matches(&path) => {
                self.store.list_with_offset(Some(&path), &start)
            }
            _ => self.store.list(Some(&path)),
        };
        let (mut names, mut previous) = (Vec::new(), String::new());
        let (mut is_sorted, mut past_end) = (self.is_sorted, 0);
        while !(is_sorted && past_end >= NAMES_PAST_END)
            && let Some(object) = objects.try_next().await?
        {
            // Deeper objects belong to a directory with a longer prefix.
            let name = object.location.filename().filter(|_| object.location.parts().count() == depth);
            let Some(name) = name.map(|name| format!("{folder}/{name}")) else { continue };
            is_sorted &= previous < name;
            previous.clone_from(&name);
            match between {
                Some(bounds) if name >= bounds.end => past_end += 1,
                Some(bounds) if name <= bounds.start => {}
                _ => names.push(name),
            }
        }
        names.sort_unstable();
        Ok(Reply::Names(names))
    }

    async fn delete(&self, names: &[String]) -> Result<Reply, Error> {
        if let Some(folder) = &self.folder {
            return Ok(folder.delete(names).await);
        }
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
        let mut results = self.store.delete_stream(stream::iter(paths).boxed());
        while let Some(result) = results.next().await {
            if !matches!(result, Err(Error::NotFound { .. })) {
                result?;
            }
        }
        Ok(Reply::Done)
    }
}
