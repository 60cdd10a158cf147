//! `netchan restore`: fetches a data directory from its bucket.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use netchan::BucketStatus;
use netchan_store::StoreError;
use netchan_store::bucket::{restore, restore_newest};
use netchan_store::disk::RealDisk;
use serde_json::json;

use super::data_dir::in_use;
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
    let disk = RealDisk::new(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let restore = if args.newest { restore_newest } else { restore };
    let restored = restore(Arc::new(disk), Arc::new(bucket), &mut progress(status));
    let BucketStatus { url, entry, fetched_bytes, .. } = restored.map_err(|error| match error {
        StoreError::Locked { .. } => in_use(&dir),
        error => anyhow::Error::new(error).context(format!("{} was not restored", dir.display())),
    })?;
    if args.newest {
        status.warn("this directory can only be served with the bucket, and then takes it over: the first node must be gone");
    }
    let dir = dir.display().to_string();
    if args.json {
        let result = json!({"url": url, "directory": dir, "entry": entry, "fetched_bytes": fetched_bytes});
        return print(&[result.to_string()]);
    }
    status.tell(format_args!("restored {dir} from {url}: fetched {}", bytes(fetched_bytes)));
    Ok(Exit::Done)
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
