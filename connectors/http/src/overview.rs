//! `/v1/node`: the state of the node as JSON, for its page. A token sees what it would see on the wire.

use std::sync::Arc;

use hyper::StatusCode;
use netchan::{
    BucketStatus, Counter, CursorInfo, Error, GroupInfo, LogInfo, MemberInfo, Node, NodeStatus, Permissions,
    ReaderInfo, ReaderKind, Rights, Timestamp,
};
use netchan_formats::time::rfc3339;
use serde_json::{Value, json};

use crate::cache::Cached;
use crate::members;
use crate::response::{JSON, Refusal, Response, typed};

#[derive(Debug)]
pub(crate) struct Overview(Cached<Arc<Snapshot>>);

impl Overview {
    pub(crate) fn new(node: &Node) -> Overview {
        let node = node.clone();
        Overview(Cached::new(move || {
            let node = node.clone();
            async move { Snapshot::take(&node).await.map(Arc::new).map_err(|error| error.to_string()) }
        }))
    }

    pub(crate) async fn get(&self, rights: Rights) -> Result<Response, Refusal> {
        if !rights.anywhere().has(Permissions::READ) && !rights.anywhere().has(Permissions::STATUS) {
            return Err(Refusal::forbidden("the token lacks the right `read` or `status`"));
        }
        let snapshot = self.0.get().await.map_err(Refusal::unavailable)?;
        // Many channels take too long for a thread that serves records.
        let text = tokio::task::spawn_blocking(move || snapshot.json(&rights).to_string()).await;
        Ok(typed(StatusCode::OK, JSON, text.map_err(Refusal::unavailable)?))
    }
}

#[derive(Debug, Default)]
struct Snapshot {
    status: NodeStatus,
    bucket: Option<BucketStatus>,
    members: Vec<MemberInfo>,
    /// Sorted by name.
    channels: Vec<LogInfo>,
    readers: Vec<ReaderInfo>,
    cursors: Vec<CursorInfo>,
    groups: Vec<GroupInfo>,
}

impl Snapshot {
    async fn take(node: &Node) -> Result<Snapshot, Error> {
        let (bucket, members) = (node.own_bucket_status(), node.list_members("").await.unwrap_or_default());
        if bucket.is_some() && !node.is_holder() {
            return Ok(Snapshot { status: node.own_status().await?, bucket, members, ..Snapshot::default() });
        }
        Ok(Snapshot {
            bucket,
            members,
            status: node.status("").await?,
            channels: node.channels("").await?,
            readers: node.readers("").await?.readers,
            cursors: node.cursors("").await?,
            groups: node.groups("").await?,
        })
    }

    fn json(&self, rights: &Rights) -> Value {
        let reads = |name| rights.sees(Permissions::READ, name);
        let (status, sees_node) = (&self.status, rights.sees_all(Permissions::STATUS));
        let counter = |counter| status.counters.get(counter).filter(|_| sees_node);
        // The cursor of a group is shown as that group.
        let is_group =
            |cursor: &CursorInfo| self.groups.binary_search_by(|group| group.key.cmp(&cursor.key)).is_ok();
        let cursors = self.cursors.iter().filter(|cursor| reads(&cursor.key.channel) && !is_group(cursor));
        let readers = self.readers.iter().filter(|reader| rights.sees(Permissions::STATUS, &reader.channel));
        let members = self.members.iter().filter(|_| rights.anywhere().has(Permissions::READ));
        let mut all = json!({
            "node": status.node.to_string(),
            "version": status.version,
            "started": time(status.started),
            "now": time(status.now),
            "rights": rights.to_string(),
            "volume_free": counter(Counter::VOLUME_FREE),
            "volume_total": counter(Counter::VOLUME_TOTAL),
            "bucket": self.bucket.as_ref().filter(|_| sees_node).map(bucket),
        });
        all["members"] = members.map(members::json).collect();
        all["channels"] = self.channels.iter().filter(|info| reads(&info.name)).map(channel).collect();
        all["readers"] = readers.map(|reader| self.reader(reader)).collect();
        all["cursors"] = cursors.map(|cursor| self.cursor(cursor)).collect();
        all["groups"] = self.groups.iter().filter(|group| reads(&group.key.channel)).map(group).collect();
        all
    }

    fn reader(&self, reader: &ReaderInfo) -> Value {
        json!({
            "id": reader.id,
            "channel": reader.channel.as_str(),
            "kind": if reader.kind == ReaderKind::Reads { "receiver" } else { "publisher" },
            "peer": reader.peer,
            "since": time(reader.since),
            "records": reader.records,
            "lag": reader.lag(),
            "lag_seconds": reader.lag_time(self.status.now).map(|age| age.as_secs_f64()),
        })
    }

    fn cursor(&self, cursor: &CursorInfo) -> Value {
        let found = self.channels.binary_search_by(|info| info.name.cmp(&cursor.key.channel));
        let info = found.ok().map(|index| &self.channels[index]);
        json!({
            "channel": cursor.key.channel.as_str(),
            "name": cursor.key.cursor.as_str(),
            "moved": time(cursor.moved),
            "lag": info.and_then(|info| cursor.behind(info)),
            "missed": info.map(|info| cursor.missed(info)),
        })
    }
}

fn channel(info: &LogInfo) -> Value {
    json!({
        "name": info.name.as_str(),
        "log": info.id.to_string(),
        "first": info.first.0,
        "next": info.next.0,
        "bytes": info.bytes,
        "sealed": info.sealed,
        "last_time": time(info.last_time),
    })
}

fn group(group: &GroupInfo) -> Value {
    json!({
        "channel": group.key.channel.as_str(),
        "name": group.key.cursor.as_str(),
        "workers": group.workers,
        "open": group.open,
        "waiting": group.waiting,
        "done": group.done,
        "failed": group.failed,
        "oldest": time(group.oldest).filter(|_| group.open > 0 || group.waiting > 0),
    })
}

fn bucket(bucket: &BucketStatus) -> Value {
    json!({
        "url": bucket.url,
        "mode": bucket.mode.to_string(),
        "role": bucket.role.to_string(),
        "lag_bytes": bucket.lag_bytes,
        "lag_seconds": bucket.lag.as_secs_f64(),
        "local_bytes": bucket.local_bytes,
        "evicted_bytes": bucket.evicted_bytes,
        "error": bucket.error,
    })
}

fn time(time: Timestamp) -> Option<String> {
    (time != Timestamp::MIN).then(|| rfc3339(time))
}
