//! Checks that a restore to a time in the history gives what the bucket had then.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netchan_proto::Timestamp;
use netchan_proto::bucket::{FileName, Object};
use netchan_store::StoreError;
use netchan_store::bucket::{BucketError, Request, Restore};
use netchan_store::disk::{Disk, SimDisk};

use super::objects::Objects;

/// All that was ever created in the bucket, as an observer of the requests sees it.
#[derive(Default)]
pub(super) struct Archive {
    /// When each entry was first sent, by its name and its checksum.
    sent: BTreeMap<(Object, Bytes), Timestamp>,
    created: BTreeMap<Object, Bytes>,
    /// When the first checkpoint was there, with which a history begins.
    began: Option<Timestamp>,
}

fn checksum(bytes: &Bytes) -> Bytes {
    bytes.slice(bytes.len() - 4..)
}

impl Archive {
    pub(super) fn see_sent(&mut self, request: &Request, now: Timestamp) {
        if let Request::Create { name, bytes } = request
            && let Some(entry @ Object::Entry(_)) = Object::parse(name)
        {
            self.sent.entry((entry, checksum(bytes))).or_insert(now);
        }
    }

    pub(super) fn see_arrived(&mut self, request: &Request, now: Timestamp) {
        let Request::Create { name, bytes } = request else { return };
        match Object::parse(name) {
            Some(Object::Checkpoint(_)) => self.began = self.began.or(Some(now)),
            Some(object) => drop(self.created.entry(object).or_insert_with(|| bytes.clone())),
            None => {}
        }
    }

    /// Restores the state of `ago` before `now`. Returns what has come of it.
    pub(super) fn check(
        &self,
        bucket: &Arc<Objects>,
        history: Duration,
        ago: Duration,
        now: Timestamp,
    ) -> Result<&'static str, String> {
        let time = now.plus_nanos(-(ago.as_nanos() as i64));
        let then = Objects::default();
        for (object, bytes) in &self.created {
            if !matches!(object, Object::Entry(_)) || self.sent[&(*object, checksum(bytes))] <= time {
                then.apply(Request::Create { name: object.to_string(), bytes: bytes.clone() });
            }
        }
        let is_promised = ago <= history && self.began.is_some_and(|began| began <= time);
        match (files(Restore::new(Arc::clone(bucket)).at(time)), files(Restore::new(then))) {
            (Ok(found), Ok(expected)) if found == expected => Ok("restores of earlier times"),
            (Err(_), _) if !is_promised => Ok("times before the history"),
            (Err(error), _) | (_, Err(error)) => Err(format!("a restore of {ago:?} ago: {error}")),
            _ => Err(format!("a restore of {ago:?} ago has other files than the bucket had")),
        }
    }
}

/// The files that a restore gives.
fn files(restore: Restore) -> Result<BTreeMap<String, Vec<u8>>, Box<dyn std::error::Error>> {
    let (disk, mut files) = (SimDisk::new(1), BTreeMap::new());
    match restore.onto(Arc::new(disk.clone()), &mut |_| ()) {
        Err(StoreError::Bucket { source: BucketError::Empty, .. }) => return Ok(files),
        restored => restored.map(|_| disk.lose_all())?,
    }
    for dir in disk.list("channels")?.iter().map(|log| format!("channels/{log}")).chain(["state".to_owned()])
    {
        for path in disk
            .list(&dir)?
            .iter()
            .map(|name| format!("{dir}/{name}"))
            .filter(|path| FileName::parse(path).is_some())
        {
            files.extend(disk.contents(&path).map(|bytes| (path, bytes)));
        }
    }
    Ok(files)
}
