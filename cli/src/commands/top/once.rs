//! `--once`: prints one sample as text or JSON.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use netchan::{Counter, QueueInfo, ReaderKind, Timestamp};
use netchan_formats::time;
use serde_json::{Map, Value, json};
use unicode_width::UnicodeWidthStr;

use super::model::{Channel, Lag, Model, NodeRow, PeerRow};
use super::poll::{Failed, Poller};
use super::text;
use crate::args;
use crate::commands::{bucket, groups};
use crate::exit::Exit;
use crate::terminal::blocking::Blocking;
use crate::terminal::units::bytes;

pub(crate) async fn run(args: &args::Top) -> Result<Exit> {
    let poller = Poller::new(args).await?;
    let mut model = Model::new(poller.place().to_owned(), args.interval);
    let mut unreadable = None;
    // Rates need two samples.
    for sample in 0..2 {
        if sample > 0 {
            tokio::time::sleep(model.interval).await;
        }
        let sample: Result<_, Failed> = poller.poll(args.interval).await;
        let sample = sample.map_err(|failed| failed.error)?;
        model.update(&sample);
        unreadable = sample.unreadable;
    }
    let node = model.node.as_ref().context("the node sent no status")?;
    let text = if args.json {
        format!("{}\n", as_json(&model, node))
    } else {
        as_text(&model, node, poller.prefix())
    };
    match Blocking(io::stdout().lock()).write_all(text.as_bytes()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => bail!("stdout: {error}"),
        _ => unreadable.map_or(Ok(Exit::Done), |error| Err(error.into())),
    }
}

/// Aligns rows in columns: the first `texts` columns to the left, the others to the right.
fn aligned(rows: &[Vec<String>], texts: usize) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width =
        |at: usize| rows.iter().filter_map(|row| row.get(at)).map(|cell| cell.width()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..columns).map(width).collect();
    let mut out = String::new();
    for row in rows {
        let cells = row.iter().zip(&widths).enumerate();
        let cells: Vec<String> =
            cells.map(|(at, (cell, &width))| text::pad(cell, width, at >= texts)).collect();
        out += cells.join("  ").trim_end();
        out.push('\n');
    }
    out
}

fn as_text(model: &Model, node: &NodeRow, prefix: &str) -> String {
    let status = &node.status;
    let up = text::span(nanos(status.uptime()));
    let count = |counter| node.count(counter).unwrap_or(0);
    let rate = |counter| node.rate(counter).unwrap_or(0.0);
    let syncs = node.syncs().0.sync_quantile(0.99);
    let mut out = format!(
        "{}  node {}  {}  up {up}\n",
        text::escaped(&model.place),
        status.node,
        text::escaped(&status.version)
    );
    out += &format!(
        "in {} rec/s {}/s  out {} rec/s {}/s  syncs {}/s p99 {}\n",
        text::short(rate(Counter::RECORDS_APPENDED)),
        bytes(rate(Counter::BYTES_APPENDED) as u64),
        text::short(rate(Counter::RECORDS_DELIVERED)),
        bytes(rate(Counter::BYTES_DELIVERED) as u64),
        text::short(rate(Counter::SYNCS)),
        syncs.map_or("-".into(), |time| text::moment(nanos(time))),
    );
    let is_out_of_service = node.bucket.is_some() && node.count(Counter::CHANNELS).is_none();
    if !is_out_of_service {
        out += &format!(
            "connections {}  readers {}  publishers {}  disk {} free of {}, {} in {} channels\n",
            count(Counter::CONNECTIONS_OPEN),
            count(Counter::READERS),
            count(Counter::PUBLISHERS),
            bytes(count(Counter::VOLUME_FREE)),
            bytes(count(Counter::VOLUME_TOTAL)),
            bytes(count(Counter::BYTES_ON_DISK)),
            model.channel_count(),
        );
    }
    out.extend(node.bucket.as_ref().map(|status| format!("bucket: {}\n", bucket::line(status))));
    let (channels, peers) = (model.shown_channels(), model.shown_peers());
    if channels.is_empty() {
        out += &match prefix {
            _ if is_out_of_service => "\nthe node serves no channels now\n".to_owned(),
            "" => "\nthe node has no channels yet\n".to_owned(),
            prefix => format!("\nno channel has a name that begins with {}\n", text::escaped(prefix)),
        };
    } else {
        let head = [
            "CHANNEL",
            "REC/S",
            "BYTES/S",
            "NEXT",
            "RECORDS",
            "SIZE",
            "UNSYNCED",
            "READERS",
            "LAG",
            "BEHIND",
            "CURSOR-LAG",
            "STATE",
        ];
        let rows = std::iter::once(head.map(str::to_owned).to_vec())
            .chain(channels.iter().map(|row| channel_text(row)));
        out += &format!("\n{}", aligned(&rows.collect::<Vec<_>>(), 1));
    }
    if !peers.is_empty() {
        let head =
            ["CHANNEL", "ROLE", "FROM", "OFFSET", "LAG", "BEHIND", "REC/S", "BYTES/S", "BYTES", "SINCE"];
        let now = status.now;
        let rows = std::iter::once(head.map(str::to_owned).to_vec())
            .chain(peers.iter().map(|row| peer_text(row, now)));
        out += &format!("\n{}", aligned(&rows.collect::<Vec<_>>(), 3));
    }
    if !model.groups().is_empty() {
        let head = ["CHANNEL", "GROUP", "WORKERS", "OPEN", "WAITING", "DELAYED", "DONE", "FAILED"];
        let rows =
            std::iter::once(head.map(str::to_owned).to_vec()).chain(model.groups().iter().map(group_text));
        out += &format!("\n{}", aligned(&rows.collect::<Vec<_>>(), 2));
    }
    out
}

fn lag_text(lag: Option<Lag>) -> (String, String) {
    let none = || "-".to_owned();
    let records = lag.map_or_else(none, |lag| lag.records.to_string());
    (records, lag.and_then(|lag| lag.nanos).map_or_else(none, text::span))
}

fn channel_text(row: &Channel) -> Vec<String> {
    let (records, time) = lag_text(row.lag);
    vec![
        row.name.clone(),
        text::short(row.records.unwrap_or(0.0)),
        bytes(row.bytes.unwrap_or(0.0) as u64),
        row.info.next.to_string(),
        row.held().to_string(),
        bytes(row.info.bytes),
        row.unsynced().to_string(),
        row.readers.to_string(),
        records,
        time,
        row.cursor_lag.map_or("-".into(), |lag| lag.to_string()),
        if row.info.sealed { "sealed" } else { "open" }.to_owned(),
    ]
}

fn peer_text(row: &PeerRow, now: Timestamp) -> Vec<String> {
    let (records, time) = lag_text(row.lag);
    vec![
        row.channel.clone(),
        text::role(row.peer.kind).to_owned(),
        row.address.clone(),
        row.peer.offset.map_or("-".into(), |at| at.to_string()),
        records,
        time,
        text::short(row.records.unwrap_or(0.0)),
        bytes(row.bytes.unwrap_or(0.0) as u64),
        bytes(row.peer.bytes),
        text::span(nanos(now.since(row.peer.since))),
    ]
}

fn group_text(group: &QueueInfo) -> Vec<String> {
    let names = [text::escaped(group.key.channel.as_str()), group.key.cursor.to_string()];
    let numbers = [group.workers, group.open, group.waiting, group.delayed, group.done, group.failed];
    names.into_iter().chain(numbers.map(|number| number.to_string())).collect()
}

/// The value of `does` in JSON.
fn does(kind: ReaderKind) -> &'static str {
    match kind {
        ReaderKind::Reads => "reads",
        ReaderKind::Publishes => "publishes",
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

fn seconds(nanos: Option<u64>) -> Option<f64> {
    nanos.map(|nanos| nanos as f64 / 1e9)
}

fn as_json(model: &Model, node: &NodeRow) -> Value {
    let status = &node.status;
    let mut counters = Map::new();
    for (counter, value) in status.counters.iter() {
        counters.insert(counter.name().to_owned(), value.into());
    }
    let mut rates = Map::new();
    for (counter, _) in status.counters.iter() {
        if let Some(rate) = node.rate(counter) {
            rates.insert(counter.name().to_owned(), rate.into());
        }
    }
    let channel = |row: &&Channel| {
        let info = &row.info;
        json!({
            "name": info.name.as_str(),
            "log": info.id.to_string(),
            "epoch": info.epoch.0,
            "durability": info.durability.to_string(),
            "sealed": info.sealed,
            "first": info.first.0,
            "next": info.next.0,
            "durable": info.durable.0,
            "bytes": info.bytes,
            "segments": info.segments,
            "records_per_second": row.records,
            "bytes_per_second": row.bytes,
            "readers": row.readers,
            "publishers": row.publishers,
            "lag": row.lag.map(|lag| lag.records),
            "lag_seconds": seconds(row.lag.and_then(|lag| lag.nanos)),
            "cursor_lag": row.cursor_lag,
            "quiet_seconds": seconds(row.quiet),
        })
    };
    let peer = |row: &&PeerRow| {
        json!({
            "id": row.peer.id,
            "channel": row.peer.channel.as_str(),
            "does": does(row.peer.kind),
            "from": row.peer.peer,
            "node": row.peer.node.to_string(),
            "since": time::rfc3339(row.peer.since),
            "offset": row.peer.offset.map(|at| at.0),
            "lag": row.lag.map(|lag| lag.records),
            "lag_seconds": seconds(row.lag.and_then(|lag| lag.nanos)),
            "lag_bytes": row.peer.behind,
            "credit": row.peer.credit,
            "records": row.peer.records,
            "bytes": row.peer.bytes,
            "records_per_second": row.records,
            "bytes_per_second": row.bytes,
        })
    };
    let group = |group: &QueueInfo| {
        let mut value = groups::json(group);
        value["channel"] = json!(group.key.channel.as_str());
        value
    };
    json!({
        "node": status.node.to_string(),
        "version": status.version,
        "started": time::rfc3339(status.started),
        "now": time::rfc3339(status.now),
        "bucket": node.bucket.as_ref().map(bucket::json),
        "counters": counters,
        "per_second": rates,
        "channels": model.shown_channels().iter().map(channel).collect::<Vec<_>>(),
        "peers": model.shown_peers().iter().map(peer).collect::<Vec<_>>(),
        "groups": model.groups().iter().map(group).collect::<Vec<_>>(),
    })
}
