//! `netchan restore`: fetches a data directory from its bucket.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use netchan::bucket::{LostRecords, Restore, Restored};
use netchan::{BucketError, BucketStatus};
use netchan_formats::time;
use netchan_store::StoreError;
use netchan_store::disk::RealDisk;
use serde_json::json;

use super::data_dir::{in_use, lost};
use crate::exit::Exit;
use crate::terminal::progress::{Progress, Unit};
use crate::terminal::status::Status;
use crate::terminal::stdout::print;
use crate::terminal::units::bytes;
use crate::{args, limits};

/// The time between two lines of progress where there is no bar.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) fn run(args: &args::Restore, status: Status) -> Result<Exit> {
    limits::raise_descriptors();
    let (bucket, dir) = (netchan::bucket::open(&args.url)?, args.home.data_dir()?);
    let now = time::now();
    let at = args.at.map(|at| at.at(now));
    if let Some(at) = at.filter(|at| *at > now) {
        bail!(
            "--at {} is in the future; for a time of yesterday, write --at 'yesterday HH:MM'",
            time::in_message(at)
        );
    }
    let disk = Arc::new(RealDisk::new(&dir).with_context(|| format!("cannot create {}", dir.display()))?);
    let restore = at.into_iter().fold(Restore::new(bucket), Restore::at);
    let restore = args.channels.iter().cloned().fold(restore, Restore::channels);
    let restore = if args.salvage { restore.salvage() } else { restore };
    let restore = if args.newest { restore.newest() } else { restore };
    let restore = if args.take_over { restore.take_over() } else { restore };
    let restored =
        restore.onto(disk, &mut progress(status)).map_err(|error| not_restored(error, &dir, args))?;

    let BucketStatus { url, entry, fetched_bytes, .. } = &restored.status;
    let dir = dir.display().to_string();
    report_losses(&restored, status);
    for (channel, before) in &restored.lifted {
        let age = before
            .max_age
            .map(|age| format!(" --keep-age {}s", age.as_secs_f64().ceil()))
            .unwrap_or_default();
        let free = before.min_free.map(|bytes| format!(" --keep-free {bytes}")).unwrap_or_default();
        status.warn(format_args!(
            "the records of {channel} do not expire in this directory; if you serve it, run `netchan set {channel}{age}{free} --data-dir {dir:?}`"
        ));
    }
    report_lifted_expiry(&restored, &dir, status);
    if args.newest {
        status.tell("this directory can only be served with the bucket");
    } else if is_selective(args) {
        status.tell("this directory does not belong to the bucket: copy channels from it, or serve it with a new prefix");
    }
    if args.json {
        let lost = |lost: &LostRecords| json!({"channel": lost.channel.as_str(), "from": lost.from.0, "to": lost.to.map(|to| to.0)});
        let mut result =
            json!({"url": url, "directory": dir, "entry": entry, "fetched_bytes": fetched_bytes});
        if let Some(at) = restored.uploaded_at {
            result["uploaded_at_ns"] = at.0.into();
        }
        if args.salvage {
            result["damaged"] = json!(restored.damaged);
            result["lost"] = restored.lost.iter().map(lost).collect();
            result["lacks_state"] = restored.lacks_state.into();
            result["cut_short"] = restored.is_cut_short.into();
        }
        print(&[result.to_string()])?;
    } else {
        let then = restored
            .uploaded_at
            .map(|at| format!(" up to its upload at {}", time::in_message(at)))
            .unwrap_or_default();
        status.tell(format_args!("restored {dir} from {url}{then}: fetched {}", bytes(*fetched_bytes)));
    }
    Ok(if restored.is_whole() { Exit::Done } else { Exit::Gap })
}

fn is_selective(args: &args::Restore) -> bool {
    args.at.is_some() || args.salvage || !args.channels.is_empty()
}

fn not_restored(error: StoreError, dir: &Path, args: &args::Restore) -> anyhow::Error {
    let advice = match &error {
        StoreError::Locked { .. } if is_selective(args) => "; name a new directory with --data-dir",
        StoreError::Locked { .. } => return in_use(dir),
        StoreError::Bucket { source, .. } => match source {
            BucketError::Damaged { .. } if !args.salvage => "; --salvage restores all that is whole",
            BucketError::NoHistory => "; `serve --bucket-history` begins one",
            BucketError::NoMatch(_) => "; if it was deleted, give a time before that with --at",
            BucketError::NeedsNewDirectory => "; name one with --data-dir",
            _ => "",
        },
        _ => "",
    };
    let error = if advice.is_empty() { error.into() } else { anyhow!("{error}{advice}") };
    anyhow::Error::context(error, format!("{} was not restored", dir.display()))
}

fn report_lifted_expiry(restored: &Restored, dir: &str, status: Status) {
    for (channel, before) in &restored.lifted_expiry {
        // `set` refuses a date that has passed.
        let passed = before.expires_at().filter(|date| *date <= time::now());
        let idle = before.expires_idle().map(|idle| format!(" --expire-idle {}s", idle.as_secs_f64().ceil()));
        let date = before.expires_at().filter(|_| passed.is_none());
        let date = date.map(|date| format!(" --expire-at {}", time::rfc3339(date)));
        let options: String = idle.into_iter().chain(date).collect();
        let mut text = format!("{channel} does not expire in this directory");
        if let Some(date) = passed {
            text += &format!(", though its date {} has passed", time::in_message(date));
        }
        if !options.is_empty() {
            text += &format!("; if you serve it, run `netchan set {channel}{options} --data-dir {dir:?}`");
        }
        status.warn(text);
    }
}

fn report_losses(restored: &Restored, status: Status) {
    if let [first, others @ ..] = &restored.damaged[..] {
        let others =
            if others.is_empty() { String::new() } else { format!(", and so are {} more", others.len()) };
        let harm = if restored.is_whole() { ", but nothing is lost" } else { "" };
        status.warn(format_args!("the object {first} is missing or damaged{others}{harm}"));
    }
    if restored.is_cut_short {
        status.warn(format_args!(
            "all changes after entry {} of the chain are lost, also new channels",
            restored.status.entry
        ));
    }
    for LostRecords { channel, from, to, .. } in &restored.lost {
        match to {
            Some(to) => status.warn(format_args!("{channel}: {}", lost((*from, *to)))),
            None => status.warn(format_args!("{channel}: any records from offset {from} on may be lost")),
        }
    }
    if restored.lacks_state {
        status.warn("cursors, groups and the places of senders may be missing or outdated: check them before their programs start");
    }
}

/// Shows how much was fetched: as a bar on a terminal, or else in a line from time to time.
pub(super) fn progress(status: Status) -> impl FnMut(&BucketStatus) {
    let mut bar = if status.is_watched() { Progress::new(Some(0), Unit::Bytes) } else { Progress::none() };
    let mut reported = Instant::now();
    move |now| {
        let total = now.fetched_bytes.saturating_add(now.lag_bytes);
        bar.set_total(total);
        bar.set(now.fetched_bytes);
        if reported.elapsed() >= REPORT_INTERVAL {
            reported = Instant::now();
            match &now.error {
                Some(error) => status.warn(error),
                None if status.is_watched() => {}
                None => status.tell(format_args!("fetched {} of {}", bytes(now.fetched_bytes), bytes(total))),
            }
        }
    }
}
