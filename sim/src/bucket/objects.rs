//! A bucket in memory.

use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Mutex;

use bytes::Bytes;
use netchan_store::bucket::{Bucket, Reply, Request};

use super::lock;

#[derive(Debug, Default)]
pub(crate) struct Objects(Mutex<BTreeMap<String, Bytes>>);

impl Objects {
    pub(crate) fn apply(&self, request: Request) -> Reply {
        let mut objects = lock(&self.0);
        match request {
            Request::Create { name, bytes } => match objects.entry(name) {
                Entry::Occupied(_) => Reply::Exists,
                Entry::Vacant(free) => {
                    free.insert(bytes);
                    Reply::Done
                }
            },
            Request::Get { name, range } => objects.get(&name).map_or(Reply::Absent, |bytes| {
                let (range, within) = (range.unwrap_or(0..u64::MAX), |at: u64| bytes.len().min(at as usize));
                Reply::Bytes(bytes.slice(within(range.start)..within(range.end)))
            }),
            Request::List { folder } => {
                Reply::Names(objects.keys().filter(|name| name.starts_with(folder)).cloned().collect())
            }
            Request::Delete { names } => {
                names.iter().for_each(|name| drop(objects.remove(name)));
                Reply::Done
            }
        }
    }
}

impl Bucket for Objects {
    fn url(&self) -> &str {
        "memory:"
    }

    fn send(&self, request: Request, done: Box<dyn FnOnce(Reply) + Send>) {
        done(self.apply(request));
    }
}
