//! The page of metrics: those of the node, of its channels and of the process.
//!
//! A counter of the node has its name from `spec/13-status.md`, after `netchan_`, and its unit if the name does not say it. The
//! durations of syncs are one histogram.

use std::collections::HashMap;
use std::fmt;

use netchan::{ChannelName, CursorInfo, Error, LogInfo, MemberInfo, Node, QueueInfo, Timestamp};
use netchan_proto::wire::{Counter, CounterKind, CounterUnit, NodeStatus, ReaderKind, ReadersReply};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeGaugeValue, EncodeMetric, NoLabelSet, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Registry, Unit};

use super::gauge::{encode_gauge, unix_seconds};
use super::lister::Lister;
use super::process::Process;
use super::traffic::Traffic;
use crate::members::state;

/// Channels, cursors and groups of workers with metrics of their own. With more, the page would have megabytes.
const MAX_CHANNELS: usize = 4096;

/// The state of a node and its channels at one moment.
#[derive(Debug)]
pub(super) struct Snapshot {
    status: NodeStatus,
    channels: Vec<Channel>,
    /// The number of other channels.
    omitted: usize,
    groups: Vec<QueueInfo>,
    /// Empty if the node is no member.
    members: Vec<MemberInfo>,
}

#[derive(Debug)]
struct Channel {
    info: LogInfo,
    readers: Readers,
    cursors: Vec<CursorInfo>,
}

/// Streams that read or publish to a channel.
#[derive(Clone, Copy, Debug, Default)]
struct Readers {
    reading: u64,
    publishing: u64,
    /// Of the slowest reader.
    lag: Option<u64>,
    lag_bytes: Option<u64>,
    lag_seconds: Option<f64>,
}

impl Snapshot {
    /// Asks the node. If another process has the data directory open, the channels are in the metrics of that process. While
    /// the disk is stalled, they are left out, so that the page can tell of that.
    pub(super) async fn take(node: &Node, lister: &Lister) -> Result<Snapshot, Error> {
        let status = node.own_status().await?;
        let (infos, readers, groups, mut cursors) = if node.is_holder() && node.disk_stall().is_none() {
            // Channels come first: their list recovers many logs at a time, and that of groups one after the other.
            let infos = lister.channels(node).await?;
            (infos, node.readers("").await?, lister.groups(node).await?, node.own_cursors().await?)
        } else {
            Default::default()
        };
        cursors.truncate(MAX_CHANNELS);
        let all = usize::try_from(status.counters.channels().unwrap_or(0)).unwrap_or(usize::MAX);
        let omitted = all.max(infos.len()) - infos.len().min(MAX_CHANNELS);
        let mut readers = readers_by_channel(&readers);
        let mut by_channel: HashMap<ChannelName, Vec<CursorInfo>> = HashMap::new();
        for cursor in cursors {
            by_channel.entry(cursor.key.channel.clone()).or_default().push(cursor);
        }
        let channels = infos.into_iter().take(MAX_CHANNELS).map(|info| {
            let readers = readers.remove(&info.name).unwrap_or_default();
            let cursors = by_channel.remove(&info.name).unwrap_or_default();
            Channel { info, readers, cursors }
        });
        let channels = channels.collect();
        let members =
            if node.members().is_ok() { node.list_members("").await.unwrap_or_default() } else { Vec::new() };
        Ok(Snapshot { status, channels, omitted, groups, members })
    }

    pub(super) fn text(self, http: Option<Traffic>) -> Result<String, fmt::Error> {
        let mut process = Registry::with_prefix("process");
        process.register_collector(Box::new(Process::read(self.status.started)));
        let mut node = Registry::with_prefix("netchan");
        node.register_collector(Box::new(self));
        if let Some(http) = http {
            node.register_collector(Box::new(http));
        }
        let mut page = String::new();
        text::encode_registry(&mut page, &node)?;
        text::encode_registry(&mut page, &process)?;
        text::encode_eof(&mut page)?;
        Ok(page)
    }

    fn info(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let help = "The id of the node and the version of its program";
        let mut info = encoder.encode_descriptor("node", help, None, MetricType::Info)?;
        let (node, version) = (self.status.node.to_string(), self.status.version.as_str());
        info.encode_info(&[("node", node.as_str()), ("version", version)])
    }

    fn counters(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        for (counter, value) in self.status.counters.iter().filter(|(counter, _)| !is_sync_step(*counter)) {
            let unit = unit_of(counter);
            let (name, help) = (counter.name(), counter.meaning());
            let kind = match counter.kind() {
                CounterKind::Counter => MetricType::Counter,
                CounterKind::Gauge => MetricType::Gauge,
            };
            let metric = encoder.encode_descriptor(name, help, unit.as_ref(), kind)?;
            match (counter.kind(), counter.unit()) {
                (CounterKind::Counter, CounterUnit::Nanos) => {
                    ConstCounter::new(seconds(value)).encode(metric)?
                }
                (CounterKind::Counter, _) => ConstCounter::new(value).encode(metric)?,
                (CounterKind::Gauge, CounterUnit::Nanos) => ConstGauge::new(seconds(value)).encode(metric)?,
                (CounterKind::Gauge, _) => ConstGauge::new(value).encode(metric)?,
            }
        }
        Ok(())
    }

    /// The node counts the syncs up to each duration. Here each bucket has its own count, and the last one those that took
    /// longer.
    fn syncs(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let get = |counter| self.status.counters.get(counter);
        let (Some(count), Some(time)) = (get(Counter::SYNCS), get(Counter::SYNC_TIME)) else { return Ok(()) };
        let mut within = 0;
        let mut buckets = Vec::new();
        for (step, nanos) in Counter::sync_steps() {
            // The counters are not read at the same moment, so that a later one may be behind.
            let until_here = get(step).unwrap_or(0).max(within);
            buckets.push((seconds(nanos), until_here - within));
            within = until_here;
        }
        buckets.push((f64::INFINITY, count.saturating_sub(within)));
        let (help, unit) = ("Durations of syncs of logs", Some(Unit::Seconds));
        let mut metric =
            encoder.encode_descriptor("sync_duration", help, unit.as_ref(), MetricType::Histogram)?;
        metric.encode_histogram::<NoLabelSet>(seconds(time), count.max(within), &buckets, None)
    }

    /// Writes one gauge for every channel that has a value.
    fn each_channel<N: EncodeGaugeValue>(
        &self,
        encoder: &mut DescriptorEncoder<'_>,
        (name, unit, help): (&str, Option<Unit>, &str),
        value: impl Fn(&Channel) -> Option<N>,
    ) -> fmt::Result {
        let mut family = encoder.encode_descriptor(name, help, unit.as_ref(), MetricType::Gauge)?;
        for channel in &self.channels {
            if let Some(value) = value(channel) {
                let labels = [("channel", channel.info.name.as_str())];
                ConstGauge::new(value).encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }

    fn channels(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let what = ("channel_first_offset", None, "Offset of the channel's oldest record.");
        self.each_channel(encoder, what, |channel| Some(channel.info.first.0))?;
        let what = ("channel_next_offset", None, "Offset that the channel's next record will have.");
        self.each_channel(encoder, what, |channel| Some(channel.info.next.0))?;
        let what = ("channel_durable_offset", None, "Offset before which all records are durable.");
        self.each_channel(encoder, what, |channel| Some(channel.info.durable.0))?;
        let what = ("channel_size", Some(Unit::Bytes), "Size of the channel on disk.");
        self.each_channel(encoder, what, |channel| Some(channel.info.bytes))?;
        let what = ("channel_segments", None, "Segment files of the channel.");
        self.each_channel(encoder, what, |channel| Some(channel.info.segments))?;
        let what = ("channel_sealed", None, "1 if the channel is sealed, else 0.");
        self.each_channel(encoder, what, |channel| Some(u64::from(channel.info.sealed)))?;
        let help = "Time of the channel's last record, since 1970.";
        let what = ("channel_last_record_timestamp", Some(Unit::Seconds), help);
        self.each_channel(encoder, what, |channel| unix_seconds(channel.info.last_time))?;
        let what = ("channel_readers", None, "Streams that read the channel.");
        self.each_channel(encoder, what, |channel| Some(channel.readers.reading))?;
        let what = ("channel_publishers", None, "Streams that publish to the channel.");
        self.each_channel(encoder, what, |channel| Some(channel.readers.publishing))?;
        let help = "Records that were not sent to the slowest reader yet. Missing without readers.";
        self.each_channel(encoder, ("channel_lag_records", None, help), |channel| channel.readers.lag)?;
        let help = "Approximate bytes of the log that were not sent to the slowest reader yet.";
        let what = ("channel_lag", Some(Unit::Bytes), help);
        self.each_channel(encoder, what, |channel| channel.readers.lag_bytes)?;
        let help = "Age of the oldest record that was not sent to every reader yet.";
        let what = ("channel_lag", Some(Unit::Seconds), help);
        self.each_channel(encoder, what, |channel| channel.readers.lag_seconds)
    }
}

impl Snapshot {
    /// These also count while no receiver runs.
    fn cursors(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let behind = "Records after the cursor that its receiver can still get; for a group, jobs that are due and not finished.";
        let missed = "Records that were deleted before the cursor had passed them.";
        type Value = fn(&CursorInfo, &LogInfo, &[QueueInfo]) -> Option<u64>;
        let metrics: [(&str, &str, Value); 2] = [
            ("cursor_behind_records", behind, CursorInfo::backlog),
            ("cursor_missed_records", missed, |cursor, channel, _| Some(cursor.missed(channel))),
        ];
        for (name, help, value) in metrics {
            let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            for Channel { info, cursors, .. } in &self.channels {
                for cursor in cursors {
                    let Some(value) = value(cursor, info, &self.groups) else { continue };
                    let labels = [("channel", info.name.as_str()), ("cursor", cursor.key.cursor.as_str())];
                    ConstGauge::new(value).encode(family.encode_family(&labels)?)?;
                }
            }
        }
        Ok(())
    }

    fn members(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Nodes of the cluster by their state, including this one.";
        let mut family = encoder.encode_descriptor("members", help, None, MetricType::Gauge)?;
        for word in ["member", "failed", "left"].into_iter().filter(|_| !self.members.is_empty()) {
            let count = self.members.iter().filter(|member| state(member.state) == word).count();
            ConstGauge::new(count as u64).encode(family.encode_family(&[("state", word)])?)?;
        }
        let help = "Members whose datagrams go over TCP, because UDP does not pass.";
        let carried =
            self.members.iter().filter(|member| member.state.is_running() && member.is_carried).count();
        encode_gauge(encoder, "members_without_udp", help, None, carried as u64)
    }

    /// Writes a metric for every group of workers that has a value.
    fn each_group<M: EncodeMetric>(
        &self,
        encoder: &mut DescriptorEncoder<'_>,
        (name, unit, help): (&str, Option<Unit>, &str),
        kind: MetricType,
        metric: impl Fn(&QueueInfo) -> Option<M>,
    ) -> fmt::Result {
        let mut family = encoder.encode_descriptor(name, help, unit.as_ref(), kind)?;
        for group in self.groups.iter().take(MAX_CHANNELS) {
            if let Some(metric) = metric(group) {
                let labels = [("channel", group.key.channel.as_str()), ("group", group.key.cursor.as_str())];
                metric.encode(family.encode_family(&labels)?)?;
            }
        }
        Ok(())
    }

    fn groups(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let (gauge, counter) = (MetricType::Gauge, MetricType::Counter);
        let what = ("group_workers", None, "Workers of the group that are connected.");
        self.each_group(encoder, what, gauge, |group| Some(ConstGauge::new(group.workers)))?;
        let what = ("group_open", None, "Jobs that workers of the group have.");
        self.each_group(encoder, what, gauge, |group| Some(ConstGauge::new(group.open)))?;
        let what = ("group_waiting", None, "Jobs that are due, and that no worker of the group has.");
        self.each_group(encoder, what, gauge, |group| Some(ConstGauge::new(group.waiting)))?;
        let what = ("group_delayed", None, "Jobs whose delay is not over.");
        self.each_group(encoder, what, gauge, |group| Some(ConstGauge::new(group.delayed)))?;
        let what = ("group_done", None, "Jobs that are done, since the group began.");
        self.each_group(encoder, what, counter, |group| Some(ConstCounter::new(group.done)))?;
        let what = ("group_failed", None, "Jobs that have failed too often, since the group began.");
        self.each_group(encoder, what, counter, |group| Some(ConstCounter::new(group.failed)))?;
        let what =
            ("group_oldest", Some(Unit::Seconds), "Time since which the oldest job that is not done is due.");
        self.each_group(encoder, what, gauge, |group| {
            let is_known = group.oldest != Timestamp::MIN && group.open + group.waiting > 0;
            is_known.then(|| ConstGauge::new(self.status.now.since(group.oldest).as_secs_f64()))
        })
    }
}

impl Collector for Snapshot {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let encoder = &mut encoder;
        self.info(encoder)?;
        self.counters(encoder)?;
        self.syncs(encoder)?;
        let help = "Channels without metrics of their own, because there are too many, they wait for the disk, or they cannot be opened.";
        encode_gauge(encoder, "channels_omitted", help, None, self.omitted as u64)?;
        self.channels(encoder)?;
        self.cursors(encoder)?;
        self.groups(encoder)?;
        self.members(encoder)
    }
}

fn readers_by_channel(reply: &ReadersReply) -> HashMap<ChannelName, Readers> {
    let mut channels: HashMap<ChannelName, Readers> = HashMap::new();
    for reader in &reply.readers {
        let readers = channels.entry(reader.channel.clone()).or_default();
        match reader.kind {
            ReaderKind::Publishes => readers.publishing += 1,
            ReaderKind::Reads => {
                readers.reading += 1;
                let Some(lag) = reader.lag() else { continue };
                readers.lag = readers.lag.max(Some(lag));
                readers.lag_bytes = readers.lag_bytes.max(Some(reader.behind));
                let age = reader.lag_time(reply.now).map(|age| age.as_secs_f64());
                readers.lag_seconds = match (readers.lag_seconds, age) {
                    (Some(a), Some(b)) => Some(a.max(b)),
                    (a, b) => a.or(b),
                };
            }
        }
    }
    channels
}

fn is_sync_step(counter: Counter) -> bool {
    Counter::sync_steps().any(|(step, _)| step == counter)
}

/// The unit to add to the counter's name.
fn unit_of(counter: Counter) -> Option<Unit> {
    match counter.unit() {
        CounterUnit::Bytes if !counter.name().contains("bytes") => Some(Unit::Bytes),
        CounterUnit::Nanos => Some(Unit::Seconds),
        _ => None,
    }
}

#[expect(clippy::cast_precision_loss, reason = "microseconds are enough")]
fn seconds(nanos: u64) -> f64 {
    nanos as f64 / 1e9
}
