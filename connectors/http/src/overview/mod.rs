//! `/v1/node`: the state of the node as JSON, for its page. A token sees what it would see on the wire.

mod selection;
mod settings;

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use netchan::{
    BucketStatus, ChannelName, Counter, CursorInfo, Error, LogInfo, MemberInfo, Node, NodeStatus,
    Permissions, QueueInfo, ReaderInfo, ReaderKind, Rights, Timestamp,
};
use netchan_formats::time::rfc3339;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use self::selection::{Channel, Selection};
use crate::access::Client;
use crate::cache::Cached;
use crate::members;
use crate::response::{JSON, Refusal, Response, typed};

#[derive(Debug)]
pub(crate) struct Overview {
    node: Node,
    snapshot: Cached<Arc<Snapshot>>,
}

impl Overview {
    pub(crate) fn new(node: &Node) -> Overview {
        let (asked, last) = (node.clone(), Arc::new(Mutex::new(Arc::<Snapshot>::default())));
        let snapshot = Cached::new(move || {
            let (node, last) = (asked.clone(), Arc::clone(&last));
            async move {
                let mut last = last.lock().await;
                *last = Arc::new(Snapshot::take(&node, &last).await.map_err(|error| error.to_string())?);
                Ok(Arc::clone(&last))
            }
        });
        Overview { node: node.clone(), snapshot }
    }

    pub(crate) async fn get(&self, client: &Client, query: &str) -> Result<Response, Refusal> {
        let rights = client.rights()?;
        if !rights.anywhere().has(Permissions::READ) && !rights.anywhere().has(Permissions::STATUS) {
            return Err(Refusal::forbidden("the token lacks the right `read` or `status`"));
        }
        let selection = Selection::parse(query)?;
        let mut settings = Value::Null;
        if let Some(name) = selection.channel.as_ref().and_then(|name| ChannelName::new(name).ok()) {
            match client.require(Permissions::READ, &name) {
                Ok(()) => {
                    settings = self
                        .node
                        .settings(format!("./{name}"))
                        .await
                        .ok()
                        .map(|it| settings::json(&it.settings, it.content.as_ref()))
                        .into()
                }
                Err(refusal) if client.is_signed() => return Err(refusal),
                // A grant gets empty lists, so that the page can still show the node and say which right is missing.
                Err(_) => {}
            }
        }
        let snapshot = self.snapshot.get().await.map_err(Refusal::unavailable)?;
        // Many channels take too long for a thread that serves records.
        let text =
            tokio::task::spawn_blocking(move || snapshot.json(&rights, &selection, settings).to_string())
                .await;
        Ok(typed(StatusCode::OK, JSON, text.map_err(Refusal::unavailable)?))
    }
}

#[derive(Debug, Default)]
struct Snapshot {
    status: NodeStatus,
    bucket: Option<BucketStatus>,
    members: Vec<MemberInfo>,
    /// Sorted by name.
    channels: Vec<Channel>,
    /// The errors of the channels that cannot be opened.
    unreadable: Vec<Error>,
    /// The time since the snapshot before.
    span: Duration,
    readers: Vec<ReaderInfo>,
    /// The ids of the readers that are workers, in order.
    workers: Vec<u64>,
    cursors: Vec<CursorInfo>,
    groups: Vec<QueueInfo>,
}

impl Snapshot {
    async fn take(node: &Node, last: &Snapshot) -> Result<Snapshot, Error> {
        let (bucket, members) = (node.own_bucket_status(), node.list_members("").await.unwrap_or_default());
        if bucket.is_some() && !node.is_holder() {
            return Ok(Snapshot { status: node.own_status().await?, bucket, members, ..Snapshot::default() });
        }
        let status = node.status("").await?;
        let grown = |info: LogInfo| {
            let before = last.info(&info.name).filter(|before| before.id == info.id);
            Channel { growth: before.map_or(0, |before| info.next.0.saturating_sub(before.next.0)), info }
        };
        let entries = node.channel_entries("").await?;
        Ok(Snapshot {
            bucket,
            members,
            span: status.now.since(last.status.now),
            status,
            unreadable: entries.iter().filter_map(|entry| entry.as_ref().err()).cloned().collect(),
            channels: entries.into_iter().flatten().map(grown).collect(),
            readers: node.readers("").await?.readers,
            workers: node.gateway().map(|gateway| gateway.workers()).unwrap_or_default(),
            cursors: node.cursors("").await?,
            groups: node.queues("").await?,
        })
    }

    fn info(&self, name: &ChannelName) -> Option<&LogInfo> {
        let found = self.channels.binary_search_by(|channel| channel.info.name.cmp(name));
        found.ok().map(|index| &self.channels[index].info)
    }

    fn json(&self, rights: &Rights, selection: &Selection, settings: Value) -> Value {
        let (status, sees_node) = (&self.status, rights.sees_all(Permissions::STATUS));
        let counter = |counter| status.counters.get(counter).filter(|_| sees_node);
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
        all["settings"] = settings;
        all["members"] = members.map(members::json).collect();
        self.add_channels(&mut all, rights, selection);
        self.add_consumers(&mut all, rights, selection);
        all
    }

    fn add_channels(&self, all: &mut Value, rights: &Rights, selection: &Selection) {
        let mut channels: Vec<_> =
            self.channels.iter().filter(|it| rights.sees(Permissions::READ, &it.info.name)).collect();
        let sum =
            |value: fn(&Channel) -> u64| channels.iter().copied().map(value).fold(0, u64::saturating_add);
        all["totals"] = json!({
            "channels": channels.len(),
            "records": sum(|it| it.info.records()),
            "bytes": sum(|it| it.info.bytes),
            "rate": sum(|it| it.growth) as f64 / self.span.as_secs_f64(),
        });
        all["unreadable"] = self
            .unreadable
            .iter()
            .filter_map(|error| Some((error.channel()?, error)))
            .filter(|(name, _)| rights.sees(Permissions::READ, name))
            .map(|(name, error)| json!({ "name": name.as_str(), "error": error.to_string() }))
            .collect();
        channels.retain(|it| selection.has(&it.info.name, &[]));
        all["matching_channels"] = channels.len().into();
        all["channels"] = selection.page(&mut channels).iter().map(|it| channel(&it.info)).collect();
    }

    fn add_consumers(&self, all: &mut Value, rights: &Rights, selection: &Selection) {
        let shows =
            |right, channel, kind, name| rights.sees(right, channel) && selection.has(channel, &[kind, name]);
        // The cursor of a group is shown as that group.
        let cursors = self
            .cursors
            .iter()
            .filter(|it| self.groups.binary_search_by(|group| group.key.cmp(&it.key)).is_err());
        let mut cursors: Vec<_> = cursors
            .filter(|it| shows(Permissions::READ, &it.key.channel, "cursor", it.key.cursor.as_str()))
            .collect();
        let mut groups: Vec<_> = self
            .groups
            .iter()
            .filter(|it| shows(Permissions::READ, &it.key.channel, "group", it.key.cursor.as_str()))
            .collect();
        let mut readers: Vec<_> = self
            .readers
            .iter()
            .filter(|it| shows(Permissions::STATUS, &it.channel, "receiver", &it.peer))
            .collect();
        let omitted = selection.cut(&mut cursors, |it| it.behind(self.info(&it.key.channel)?))
            + selection.cut(&mut groups, |it| it.open.checked_add(it.waiting))
            + selection.cut(&mut readers, |it| it.lag());
        all["omitted_consumers"] = omitted.into();
        all["readers"] = readers.into_iter().map(|reader| self.reader(reader)).collect();
        all["cursors"] = cursors.into_iter().map(|cursor| self.cursor(cursor)).collect();
        all["groups"] = groups.into_iter().map(group).collect();
    }

    fn reader(&self, reader: &ReaderInfo) -> Value {
        json!({
            "id": reader.id,
            "channel": reader.channel.as_str(),
            "kind": if reader.kind == ReaderKind::Reads { "receiver" } else { "publisher" },
            "worker": self.workers.binary_search(&reader.id).is_ok(),
            "peer": reader.peer,
            "since": time(reader.since),
            "records": reader.records,
            "lag": reader.lag(),
            "lag_seconds": reader.lag_time(self.status.now).map(|age| age.as_secs_f64()),
        })
    }

    fn cursor(&self, cursor: &CursorInfo) -> Value {
        let info = self.info(&cursor.key.channel);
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

fn group(group: &QueueInfo) -> Value {
    json!({
        "channel": group.key.channel.as_str(),
        "name": group.key.cursor.as_str(),
        "workers": group.workers,
        "open": group.open,
        "waiting": group.waiting,
        "delayed": group.delayed,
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
