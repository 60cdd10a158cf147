//! Checks that the times of this machine's records are not ahead of its clock.

use std::path::Path;
use std::time::Duration;

use netchan_formats::time;
use netchan_store::channels_ahead;
use netchan_store::disk::RealDisk;

use super::Finding;
use crate::terminal::units::{age, counted};

/// Reports the channel whose times are furthest ahead, and how many others there are. Nothing if there is no data directory.
pub(crate) fn check(dir: &Path) -> Option<Finding> {
    let disk = RealDisk::existing(dir).ok()?;
    let ahead = channels_ahead(&disk, time::now()).ok()?;
    let Some((name, by)) = ahead.iter().max_by_key(|(_, by)| *by) else {
        return Some(Finding::ok("times", "no channel's times are ahead of the clock"));
    };
    let others = match ahead.len() as u64 - 1 {
        0 => String::new(),
        count => format!(", and those of {}", counted(count, "other channel")),
    };
    Some(Finding::warning(
        "times",
        format!("new records of {name} get times that are {} ahead of the clock{others}", rounded(*by)),
        "the clock was ahead when records were sent, or is behind, and times only increase within a channel. Set the clock first. \
         --since and --keep-age go by the clock all the same, but --until goes by the times that records show: choose by offset in \
         its place, or begin a new channel",
    ))
}

/// A duration of years, days, hours or less, without smaller units.
fn rounded(time: Duration) -> String {
    const HOUR: u64 = 3600;
    const DAY: u64 = 24 * HOUR;
    const YEAR: u64 = 365 * DAY;
    match time.as_secs().max(1) {
        seconds if seconds >= YEAR => counted(seconds / YEAR, "year"),
        seconds if seconds >= DAY => counted(seconds / DAY, "day"),
        seconds if seconds >= HOUR => counted(seconds / HOUR, "hour"),
        seconds => age(Duration::from_secs(seconds)),
    }
}
