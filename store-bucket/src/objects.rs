//! The store's four requests as calls of `object_store`.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use netchan_store::bucket::{Reply, Request};
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode};

use crate::failure::Failure;
use crate::folder::Folder;
use crate::http::LONG_TIMEOUT;

pub(crate) struct Objects {
    pub(crate) store: Box<dyn ObjectStore>,
    pub(crate) prefix: Path,
    pub(crate) folder: Option<Arc<Folder>>,
}

impl Objects {
    pub(crate) async fn answer(&self, request: Request) -> Reply {
        let Some(folder) = &self.folder else { return self.perform(request).await };
        let checked = async {
            // Before, so that a folder that has gone is not created anew; after, so that it is not taken for empty.
            folder.check().await?;
            let reply = self.perform(request).await;
            folder.check().await.map(|()| reply)
        };
        match tokio::time::timeout(LONG_TIMEOUT, checked).await {
            Ok(reply) => reply.unwrap_or_else(Failure::into_reply),
            Err(_) => Failure::timeout("the file system", LONG_TIMEOUT).into_reply(),
        }
    }

    async fn perform(&self, request: Request) -> Reply {
        let result = match request {
            Request::Create { name, bytes } => self.create(&name, bytes).await,
            Request::Get { name, range } => match self.get(&self.path(&name), range).await {
                Err(Error::NotFound { .. }) => Ok(Reply::Absent),
                other => other.map(Reply::Bytes),
            },
            Request::List { folder } => self.list(folder).await,
            Request::Delete { names } => self.delete(&names).await,
        };
        result.unwrap_or_else(|error| Failure::of(&error).into_reply())
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }

    async fn create(&self, name: &str, bytes: Bytes) -> Result<Reply, Error> {
        match self.store.put_opts(&self.path(name), bytes.into(), PutMode::Create.into()).await {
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

    async fn list(&self, folder: &str) -> Result<Reply, Error> {
        let folder = folder.trim_end_matches('/');
        let path = self.path(folder);
        let depth = path.parts().count() + 1;
        let mut objects = self.store.list(Some(&path));
        let mut names = Vec::new();
        while let Some(object) = objects.try_next().await? {
            // Deeper objects belong to a directory with a longer prefix.
            let name = object.location.filename().filter(|_| object.location.parts().count() == depth);
            names.extend(name.map(|name| format!("{folder}/{name}")));
        }
        names.sort_unstable();
        Ok(Reply::Names(names))
    }

    async fn delete(&self, names: &[String]) -> Result<Reply, Error> {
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
